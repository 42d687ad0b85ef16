# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands of an administrator: checks a request, proposes its entry, and replies when that is applied.

request_router.py has already refused the requests that need a quorum if this node has none.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName, state_word
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals, loss_time_usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.pause import PauseControl
from synod.engine.fencing.two_node import TieBreak
from synod.engine.jobs.move import MoveReplies
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import (
    AttributeRequest,
    ConfirmOff,
    Drain,
    InitRequest,
    KeepToken,
    MoveTo,
    PowerOffAll,
    Remove,
)
from synod.engine.units.reset import failed_stops
from synod.model.commands import (
    AcknowledgeAlarms,
    AddToken,
    Command,
    DrainNode,
    Fenced,
    InitCluster,
    NodeState,
    Pause,
    PowerOff,
    Proof,
    RemoveNode,
    ResetFailed,
    SetAttribute,
)
from synod.model.members import two_machines
from synod.model.state import Change
from synod.planner.units.move import plan_forced_move, plan_move

TIMEOUT_USEC: Final = Usec(10 * USEC_PER_SEC)
"""The timeout for the commit of an administrator's command; long enough for several elections."""


class Administration:
    """Each method that takes a ``client`` causes exactly one Reply, in this step or in a later step."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        moves: MoveReplies,
        pause: PauseControl,
        fencing: Fencing,
        tiebreak: TieBreak,
        is_quorate: Callable[[], bool],
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._moves = moves
        self._pause = pause
        self._fencing = fencing
        self._tiebreak = tiebreak
        self._is_quorate = is_quorate
        self._confirming: dict[int, ConfirmOff] = {}
        """confirm-off requests for the other of two voters. They wait for the resulting quorum."""

    def init_cluster(self, client: int, request: InitRequest) -> None:
        """Found a cluster with this node as its only member."""
        command = InitCluster(
            cluster=request.cluster,
            cluster_id=request.cluster_id,
            node=self._view.me,
            address=request.address,
            port=request.port,
            fingerprint=request.fingerprint,
        )
        self.commit(client, command)

    def add_token(self, client: int, request: KeepToken) -> None:
        """Record a join token that this node has made."""
        command = AddToken(
            token=request.token,
            secret_hash=request.secret_hash,
            node=self._view.me,
            role=request.role,
            at_usec=request.at_usec,
            expires_usec=request.expires_usec,
        )
        self.commit(client, command)

    def move(self, client: int, request: MoveTo) -> None:
        """Move a group, but only to a node that may run it now: a user does not expect a delayed move."""
        view = self._view
        reachable = list(filter(view.is_reachable, view.state.nodes))
        if request.is_forced and request.node is not None:
            move = plan_forced_move(view.state, request.unit, request.node, reachable)
        else:
            move = plan_move(view.state, request.unit, request.node, reachable)
        if isinstance(move, str):
            self._reply(client, ExitStatus.REFUSED, move)
        else:
            reply = partial(self._moves.moved, client, move, is_waiting=request.is_waiting)
            self.propose(client, move, reply)

    def drain(self, client: int, request: Drain) -> None:
        """Drain or undrain a node. With ``--wait``, a drain gets its reply when the units have moved."""
        command = DrainNode(node=request.node, is_drained=request.is_drained)
        if request.is_drained and request.is_waiting:
            self.propose(client, command, partial(self._moves.drained, client, request.node))
        else:
            self.commit(client, command)

    def set_attribute(self, client: int, request: AttributeRequest) -> None:
        """Set an attribute of a node. A runtime attribute is bound to the node's present boot."""
        view, row, boot = self._view, self._view.state.nodes.get(request.node), ""
        if request.is_runtime and request.node == view.me:
            boot = view.boot  # after a crash, the log lists the previous boot for the length of a lease
        elif request.is_runtime:
            if row is None or row.state is not NodeState.ONLINE:
                text = f"'{request.node}' is not an online node, so its boot is unknown; omit --runtime"
                self._reply(client, ExitStatus.REFUSED, text)
                return
            boot = row.boot
        command = SetAttribute(
            node=request.node,
            name=request.name,
            value=request.value,
            boot=boot,
            is_by_program=request.is_by_program,
        )
        self.commit(client, command)

    def remove_node(self, client: int, request: Remove) -> None:
        """Remove a node, unless it is departing and still connected."""
        row = self._view.state.nodes.get(request.node)
        if row is None:
            text = f"'{request.node}' is not a node of this cluster"
            self._reply(client, ExitStatus.NO_SUCH_UNIT, text)
        elif row.state in (NodeState.LEFT, NodeState.LEAVING) and self._view.is_reachable(request.node):
            self._reply(
                client, ExitStatus.REFUSED, f"'{request.node}' is still connected; try again in a moment"
            )
        else:
            self.commit(client, RemoveNode(node=request.node))

    def reset_failed(self, client: int, units: tuple[UnitName, ...]) -> None:
        """Forget the failures of these units; of every unit if none is named. Failed stops remain."""
        stops = failed_stops(self._view.state, units)
        if unknown := [unit for unit in units if not self._view.state.is_adopted(unit)]:
            self._reply(client, ExitStatus.NO_SUCH_UNIT, self._view.state.absence(unknown[0]))
        elif stops and units:
            self._reply(client, ExitStatus.REFUSED, f"a failed stop must be repaired on its node: {stops}")
        else:
            self.commit(client, ResetFailed(units=units), stops and f"Failed stops were not reset: {stops}")

    def acknowledge(self, client: int, indexes: tuple[int, ...]) -> None:
        """Acknowledge the alarms of these entries; every alarm if none is named."""
        known = tuple(index for index, _ in self._view.state.alarms)
        if unknown := [index for index in indexes if index not in known]:
            text = f"there is no alarm {unknown[0]}; nothing was changed; see: synodctl status"
            self._reply(client, ExitStatus.NO_SUCH_UNIT, text)
        else:
            self.commit(client, AcknowledgeAlarms(indexes=indexes or known))

    def power_off(self, client: int, request: PowerOffAll) -> None:
        """Power all nodes off, unless a node that may run units cannot be told."""
        view, nodes = self._view, self._view.state.nodes
        online = [name for name, row in nodes.items() if row.state is NodeState.ONLINE]
        told = tuple(name for name in online if view.is_reachable(name))
        missing = ", ".join(
            f"{name} ({'unreachable' if name in online else state_word(row.state)})"
            for name, row in sorted(nodes.items())
            if name not in told and row.state not in (NodeState.LEAVING, NodeState.LEFT, NodeState.FENCED)
        )
        if missing and not request.is_forced:
            text = f"cannot power off {missing}; nothing was changed; to continue anyway, add --force"
            self._reply(client, ExitStatus.REFUSED, text)
            return
        fenced = [
            f"{name} ({row.state_text})" for name, row in nodes.items() if row.state is NodeState.FENCED
        ]
        spared = ", ".join(filter(None, (missing, *fenced)))
        text = f"Powering off {', '.join(sorted(told))}{f', but not {spared}' if spared else ''}."
        self.commit(client, PowerOff(nodes=told), text)

    def confirm_off(self, client: int, request: ConfirmOff) -> None:
        """Accept an administrator's confirmation as proof of fencing, unless the node is still connected."""
        view, name = self._view, request.node
        row = view.state.nodes.get(name)
        if row is None:
            self._reply(client, ExitStatus.NO_SUCH_UNIT, f"'{name}' is not a node of this cluster")
        elif view.is_reachable(name) and not row.has_copy:
            text = f"'{name}' is not off: it is connected; to move its units, run: synodctl drain {name}"
            self._reply(client, ExitStatus.REFUSED, text)
        else:
            text = f"an administrator ran synodctl confirm-off on {view.me}"
            command = Fenced(
                node=name,
                boot=row.boot,
                proof=Proof.OPERATOR,
                by=view.me,
                text=text,
                since=row.since,
                at_usec=loss_time_usec(view, self._proposals),
            )
            self.commit(client, command)

    def may_break_tie(self, request: ConfirmOff) -> bool:
        """Whether a confirm-off takes effect before its commit, by restoring the quorum."""
        view, tiebreak = self._view, self._tiebreak
        is_other = request.node != view.me and request.node in two_machines(view.state.nodes)
        is_possible = request.node == tiebreak.partner or (
            request.is_forced and is_other and tiebreak.may_be_forced
        )
        return is_possible and not self._is_quorate() and not view.is_witness

    def break_tie(self, client: int, request: ConfirmOff) -> None:
        """Treat the other of two voters as off, and commit that when the quorum is restored."""
        if self._tiebreak.partner is None:
            self._tiebreak.force()
        self._fencing.confirm_off(request.node)
        self._confirming[client] = request

    def reconcile(self) -> None:
        """Continue the confirm-off requests that wait for the quorum and for the loss of their node."""
        for client, request in list(self._confirming.items()):
            row = self._view.state.nodes.get(request.node)
            is_connected = self._view.is_in_contact(request.node)
            if is_connected or row is None or (self._is_quorate() and row.state is not NodeState.ONLINE):
                del self._confirming[client]
                self.confirm_off(client, request)

    def commit(self, client: int, command: Command, success: str = "") -> None:
        """Propose a command, and reply with the text ``success`` when it has taken effect."""
        self.propose(client, command, partial(self._reply, client, ExitStatus.SUCCESS, success))

    def propose(self, client: int, command: Command, on_success: Callable[[], None]) -> None:
        """Propose a command, and call ``on_success`` when it has taken effect. That must send the reply.

        The client gets REFUSED if the command was refused, and OUTCOME_UNKNOWN after TIMEOUT_USEC. The
        reply to a successful Pause comes from fencing/pause.py instead.
        """

        def settled(change: Change | None) -> None:
            if change is None:
                text = "the change was not committed in time but may still take effect; see: synodctl status"
                self._reply(client, ExitStatus.OUTCOME_UNKNOWN, text)
            elif change.refusal:
                self._reply(client, ExitStatus.REFUSED, change.refusal)
            elif isinstance(command, Pause):
                self._pause.committed(client)
            else:
                on_success()

        if self._view.is_registered and (obstacle := self._view.level_obstacle(command)):
            self._reply(client, ExitStatus.REFUSED, f"the request {obstacle}")
        else:
            self._proposals.put(command, settled, timeout_usec=TIMEOUT_USEC)

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._view.outbox.put(Reply(client=client, status=status, text=text))
