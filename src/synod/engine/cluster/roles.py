# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl set-role``: refuses a role that cannot take effect now, and waits for the new voters.

The command only records the role. The leader then changes the voters, and keeps the quorum whatever roles
the log has (voters.py). So the checks here need not be atomic with the commit.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.cluster.voters import choose_voters
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import RoleRequest
from synod.log.protocol.interface import LogCore
from synod.log.protocol.quorum import majority
from synod.log.protocol.timing import VOTERS_MAX
from synod.model.attributes import voters_min
from synod.model.commands import Command, NodeState, NoOp, RequestedRole, SetRole

WAIT_USEC: Final = Usec(20 * USEC_PER_SEC)
"""How long a client waits for the new voters: enough for new streams and several elections."""
CHECK_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""The interval between checks while a client waits. A change of the voters causes no event in the engine."""

Propose = Callable[[int, Command, Callable[[], None]], None]
"""Proposes a command for a client. Calls back after a success, and replies to the client otherwise."""


class RoleRequests:
    """The clients of ``set-role``."""

    def __init__(self, view: NodeView, log_core: LogCore, propose: Propose) -> None:
        self._view = view
        self._log_core = log_core
        self._propose = propose
        self._waiting: Final[dict[int, tuple[RoleRequest, Usec]]] = {}
        """The committed request of each client, with the time at which its wait ends."""

    def handle(self, client: int, request: RoleRequest) -> None:
        """Handle a request. REFUSED changes nothing; after TIMEOUT, the role is set but not in effect."""
        # A commit brings this node's state up to date for the checks.
        self._propose(client, NoOp(), partial(self._check, client, request))

    def _check(self, client: int, request: RoleRequest) -> None:
        if request.node not in self._view.state.nodes:
            text = f"'{request.node}' is not a node of this cluster; see: synodctl list-nodes"
            self._reply(client, ExitStatus.NO_SUCH_UNIT, text)
        elif refusal := self._refusal(request.node, request.role):
            self._reply(client, ExitStatus.REFUSED, refusal)
        else:
            command = SetRole(node=request.node, role=request.role)
            self._propose(client, command, partial(self._committed, client, request))

    def _refusal(self, name: NodeName, role: RequestedRole) -> str:
        """Try the role on a copy of the node's row, and return why the result is not acceptable, or ""."""
        row, voters = replace(self._view.state.nodes[name]), self._log_core.voters
        if refusal := row.assign_role(role):
            return refusal
        if role is RequestedRole.VOTER and row.state is not NodeState.ONLINE:
            return f"'{name}' is {row.state_text}, and only an online node can become a voter; bring it back"
        nodes = self._view.state.nodes | {name: row}
        minimum = voters_min(self._view.state.properties)
        wanted = choose_voters(nodes, voters, leader=self._log_core.leader, minimum=minimum)
        is_last = any(nodes[one].voting_role is RequestedRole.SATELLITE for one in wanted)
        if role is RequestedRole.SATELLITE and is_last and (name in voters or not voters):
            return f"no online node can replace '{name}'; first add a node with the role voter or automatic"
        if not voters:
            return ""
        if role is RequestedRole.VOTER and name not in wanted:
            return (
                f"'{name}' would not vote, because the number of voters must be odd and at most "
                f"{VOTERS_MAX}; first give a voter the role automatic"
            )
        absent = sorted(one for one in wanted if not self._is_online(one))
        if len(wanted) - len(absent) < majority(len(wanted)):
            return f"the new voters would have no quorum; first bring back or remove: {', '.join(absent)}"
        missing = [one for one in absent if one not in voters]
        if missing and name in voters and name not in wanted:
            return f"no online node can replace '{name}'; first bring back or remove: {', '.join(missing)}"
        return ""

    def _is_online(self, name: NodeName) -> bool:
        return self._view.state.nodes[name].state is NodeState.ONLINE

    def _committed(self, client: int, request: RoleRequest) -> None:
        if self._log_core.voters:
            self._waiting[client] = (request, Usec(self._view.now + WAIT_USEC))
            self._view.timers.set(self, self._view.now, self._check_voters)
        else:
            text = "With Log=etcd no node votes; the role only affects the choice of the parents."
            self._reply(client, ExitStatus.SUCCESS, text + self._rights_note(request))

    def _check_voters(self) -> None:
        """Reply to the clients whose role has taken effect, or whose wait has ended."""
        view, voters = self._view, self._log_core.voters
        wanted = choose_voters(view.state.nodes, voters, minimum=voters_min(view.state.properties))
        is_settled = {*voters} == {name for name in wanted if name in voters or self._is_online(name)}
        listed = ", ".join(voters)
        for client, (request, until) in list(self._waiting.items()):
            opposite = RequestedRole.SATELLITE if request.node in voters else RequestedRole.VOTER
            if is_settled and request.role is not opposite:
                del self._waiting[client]
                alone = f"The only voter is {listed}: if it fails, the cluster loses its quorum."
                text = f"The voters are {listed}." if len(voters) > 1 else alone
                reply = partial(self._reply, client, ExitStatus.SUCCESS, text + self._rights_note(request))
                # A configuration is in effect before its commit. A later entry shows that it is committed.
                self._propose(client, NoOp(), reply)
            elif until <= view.now:
                del self._waiting[client]
                text = (
                    f"the role of '{request.node}' was set, but the voters are still {listed}; the leader "
                    "changes them when it can; see: synodctl list-nodes"
                )
                self._reply(client, ExitStatus.TIMEOUT, text)
        if self._waiting:
            view.timers.set(self, Usec(view.now + CHECK_USEC), self._check_voters)

    def _rights_note(self, request: RoleRequest) -> str:
        row = self._view.state.nodes.get(request.node)
        if row is None or row.assigned_role is not RequestedRole.SATELLITE:
            return ""
        return f" '{row.name}' keeps its keys and its right to administer the cluster."

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._view.outbox.put(Reply(client=client, status=status, text=text))
