# SPDX-License-Identifier: LGPL-2.1-or-later
"""Admits joining nodes. A request without a valid token never reaches the log.

Anybody can send a join request, so the token is compared with the local state first. That state may lag
behind the entry that made the token. So a request is refused only if it still fails after a read barrier,
which writes nothing.
"""

from collections.abc import Callable
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import Admit
from synod.model.adoption import copies_of, exceeded_limit
from synod.model.commands import Command, Join, RequestedRole
from synod.model.state import ClusterState

NAME_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long a request waits for the name of a removed node; long enough for several elections."""


class Admission:
    """The join requests that wait for a read barrier, or for their node name to become available."""

    def __init__(
        self,
        view: NodeView,
        read: Callable[[int], None],
        commit: Callable[[int, Command], None],
        is_following: Callable[[NodeName], bool],
    ) -> None:
        """``read`` starts a read barrier with a negative token, whose result must reach barrier_ended().

        ``commit`` proposes a command and replies to a client. ``is_following`` returns whether the log's own
        membership lists a node, as it still does shortly after a removal.
        """
        self._view = view
        self._read = read
        self._commit = commit
        self._is_following = is_following
        self._token = 0
        self._reading: dict[int, tuple[int, Admit]] = {}
        """The client and the request that wait for each read barrier."""
        self._naming: dict[int, tuple[Join, Usec]] = {}
        """The command of each client that waits for its node name, with its deadline."""

    def handle(self, client: int, request: Admit) -> None:
        """Handle a join request. The client gets exactly one Reply."""
        if self._view.state.join_refusal(_command(request)):
            self._token -= 1
            self._reading[self._token] = (client, request)
            self._read(self._token)
        else:
            self._accept(client, request)

    def barrier_ended(self, token: int, *, is_ready: bool) -> None:
        """Decide a request. With ``is_ready``, the state has all entries from before its arrival."""
        if token not in self._reading:
            return
        client, request = self._reading.pop(token)
        refusal = self._view.state.join_refusal(_command(request))
        if not refusal:
            self._accept(client, request)
        elif is_ready:
            self._reply(client, ExitStatus.REFUSED, refusal)
        else:
            text = "the token cannot be checked, because the leader did not answer; try again"
            self._reply(client, ExitStatus.NOT_QUORATE, text)

    def _accept(self, client: int, request: Admit) -> None:
        if request.is_trial:
            surplus = _surplus(self._view.state, request)
            self._reply(client, ExitStatus.REFUSED if surplus else ExitStatus.SUCCESS, surplus)
        else:
            self._naming[client] = (_command(request), Usec(self._view.now + NAME_USEC))

    def reconcile(self) -> None:
        """Propose the admission of the nodes whose names are available.

        The name of a removed node is unavailable until the log's membership has dropped it too. Otherwise
        the leader would mistake the new node's empty disk for the disk of the removed voter.
        """
        for client, (command, until) in list(self._naming.items()):
            if command.node in self._view.state.nodes or not self._is_following(command.node):
                del self._naming[client]
                self._commit(client, command)
            elif until <= self._view.now:
                del self._naming[client]
                text = f"the removal of the earlier node '{command.node}' is not complete; try again shortly"
                self._reply(client, ExitStatus.REFUSED, text)

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._view.outbox.put(Reply(client=client, status=status, text=text))


def _surplus(state: ClusterState, request: Admit) -> str:
    """Return the refusal for a node that runs a unit of which the cluster allows no further instance, or "".

    Debian starts a service when it is installed. A witness gets no annotations, so its units are its own.
    """
    token, found = state.tokens.get(request.token), dict[str, str]()
    if RequestedRole.WITNESS in (request.role, token and token.role):
        return ""
    for row in filter(None, map(state.rows.get, request.running)):
        if row.is_masked:
            found[row.unit] = "which is masked in the cluster"
        elif most := exceeded_limit(row.spec, len(nodes := copies_of(row)) + 1):
            found[row.unit] = f"which has Instances={most} and runs on {', '.join(nodes)}"
    if not found:
        return ""
    return (
        f"this machine runs {', and '.join(f'{unit}, {why}' for unit, why in found.items())}; "
        f"nothing was changed; add --force, or first run here: systemctl stop {' '.join(found)}"
    )


def _command(request: Admit) -> Join:
    return Join(
        token=request.token,
        secret_hash=request.secret_hash,
        node=request.node,
        address=request.address,
        port=request.port,
        fingerprint=request.fingerprint,
        role=request.role,
        level=request.level,
        at_usec=request.at_usec,
    )
