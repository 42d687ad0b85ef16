# SPDX-License-Identifier: LGPL-2.1-or-later
"""Routes each request of a local client to the component that replies to it.

The clients are synodctl and the processes of the gate, await and hold units. This module handles most
administrative commands itself: it proposes a command to the log, and replies when that command is applied.
Without a quorum it refuses them immediately, with ExitStatus.NOT_QUORATE.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, assert_never

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.admission import Admission
from synod.engine.cluster.departure import Departure
from synod.engine.cluster.roles import RoleRequests
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.dependencies.remote_jobs import RemoteJobs
from synod.engine.fencing.busy_mounts import BusyMounts
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.manual import ManualFencing
from synod.engine.fencing.pause import PauseControl
from synod.engine.fencing.two_node import TieBreak
from synod.engine.jobs.move import MoveReplies
from synod.engine.jobs.start import StartRequests
from synod.engine.jobs.stop import StopRequests
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import (
    Acknowledge,
    Admit,
    Adopt,
    AttributeRequest,
    AwaitRequest,
    Commit,
    ConfirmOff,
    Drain,
    DropToken,
    FenceNode,
    GateRequest,
    HealthCheckFailed,
    HoldRequest,
    InitRequest,
    KeepToken,
    Leave,
    LeaveForShutdown,
    MountBusy,
    MoveLog,
    MoveTo,
    PassReload,
    PauseAll,
    PowerOffAll,
    PropertyRequest,
    Remove,
    Request,
    ResetFailures,
    RestartUnits,
    RoleRequest,
    SiteRequest,
    StartUnits,
    StopUnits,
    TicketRequest,
    Unmanage,
)
from synod.engine.sites.agent_stop import AgentStop
from synod.engine.sites.clients import SiteClients
from synod.engine.units.health import HealthFailures
from synod.engine.units.reset import failed_stops
from synod.log.protocol.interface import LogCore
from synod.model.commands import (
    AcknowledgeAlarms,
    AddToken,
    AdoptSpec,
    CloseLog,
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
    RevokeToken,
    SetAttribute,
    SetProperty,
    SetTicket,
)
from synod.model.state import Change
from synod.planner.units.move import plan_move

TIMEOUT_USEC: Final = Usec(10 * USEC_PER_SEC)
"""The timeout for the commit of an administrator's command; long enough for several elections."""


class RequestRouter:
    """Routes requests, and immediately refuses requests that cannot succeed."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        moves: MoveReplies,
        start_requests: StartRequests,
        stop_requests: StopRequests,
        remote_jobs: RemoteJobs,
        health: HealthFailures,
        busy_mounts: BusyMounts,
        departure: Departure,
        pause: PauseControl,
        agent_stop: AgentStop,
        fencing: Fencing,
        manual_fencing: ManualFencing,
        tiebreak: TieBreak,
        log_core: LogCore,
        is_following: Callable[[NodeName], bool],
        read: Callable[[int], None],
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._moves = moves
        self._start_requests = start_requests
        self._stop_requests = stop_requests
        self._remote_jobs = remote_jobs
        self._health = health
        self._busy_mounts = busy_mounts
        self._departure = departure
        self._agent_stop = agent_stop
        self._pause = pause
        self._fencing = fencing
        self._manual_fencing = manual_fencing
        self._tiebreak = tiebreak
        self._log_core = log_core
        self.roles: Final = RoleRequests(view, log_core, self._propose)
        self.admission: Final = Admission(view, read, self._commit, is_following)
        self.sites: Final = SiteClients(view, proposals)
        self._confirming: dict[int, ConfirmOff] = {}
        """confirm-off requests for the other of two voters. They wait for the resulting quorum."""

    def handle(self, client: int, request: Request) -> None:  # noqa: C901 (a table)
        """Handle one request. The client gets exactly one Reply, in this step or in a later step."""
        match request:
            case GateRequest() | AwaitRequest():
                self._start_requests.handle(client, request)
            case HoldRequest():
                self._stop_requests.handle(client, request)
            case PassReload():
                self._remote_jobs.pass_reload(client, request.unit)
            case HealthCheckFailed():
                self._health.handle(client, request, is_quorate=self._is_quorate())
            case MountBusy():
                self._busy_mounts.handle(client, request)
            case LeaveForShutdown():
                self._departure.shut_down(client)
            case Unmanage():
                self._agent_stop.handle(client, is_final=request.is_final)
            case Leave():
                is_forced = request.is_forced and not self._is_quorate()
                self._departure.leave(client, is_forced=is_forced, is_trial=request.is_trial)
            case InitRequest():
                self._commit(
                    client,
                    InitCluster(
                        cluster=request.cluster,
                        cluster_id=request.cluster_id,
                        node=self._view.me,
                        address=request.address,
                        port=request.port,
                        fingerprint=request.fingerprint,
                    ),
                )
            case ConfirmOff() if self._may_break_tie(request.node):
                self._fencing.confirm_off(request.node)
                self._confirming[client] = request
            case _:
                if not self._is_quorate():
                    text = "no quorum: this node cannot reach a majority of the voters; nothing was changed"
                    self._reply(client, ExitStatus.NOT_QUORATE, text)
                elif isinstance(request, SiteRequest):
                    self.sites.handle(client, request)
                elif isinstance(request, FenceNode):
                    self._manual_fencing.handle(client, request)
                else:
                    self._handle_quorate(client, request)

    def _is_quorate(self) -> bool:
        return self._log_core.quorate

    def _may_break_tie(self, node: NodeName) -> bool:
        """Whether a confirm-off of ``node`` takes effect before its commit, by restoring the quorum."""
        return not self._is_quorate() and node == self._tiebreak.partner and not self._view.is_witness

    def _handle_quorate(  # noqa: C901 (a table, one case per kind)
        self,
        client: int,
        request: KeepToken
        | DropToken
        | Admit
        | Commit
        | StartUnits
        | StopUnits
        | RestartUnits
        | MoveTo
        | Drain
        | Adopt
        | ResetFailures
        | Acknowledge
        | Remove
        | ConfirmOff
        | AttributeRequest
        | TicketRequest
        | PauseAll
        | PowerOffAll
        | PropertyRequest
        | RoleRequest
        | MoveLog,
    ) -> None:
        match request:
            case KeepToken():
                token = AddToken(
                    token=request.token,
                    secret_hash=request.secret_hash,
                    node=self._view.me,
                    role=request.role,
                    at_usec=request.at_usec,
                    expires_usec=request.expires_usec,
                )
                self._commit(client, token)
            case DropToken():
                self._commit(client, RevokeToken(token=request.token))
            case Commit():
                self._commit(client, request.command)
            case Admit():
                self.admission.handle(client, request)
            case Drain():
                self._drain(client, request)
            case RoleRequest():
                self.roles.handle(client, request)
            case ResetFailures():
                self._reset_failed(client, request.units)
            case Acknowledge():
                self._acknowledge(client, request.indexes)
            case Remove():
                self._remove(client, request)
            case ConfirmOff():
                self._confirm_off(client, request)
            case PowerOffAll():
                self._power_off(client, request)
            case AttributeRequest():
                self._set_attribute(client, request)
            case TicketRequest() if not self.sites.is_local(request):
                self.sites.handle_ticket(client, request)
            case TicketRequest() | PauseAll() | PropertyRequest() | MoveLog():
                self._commit(client, _command_for(request))
            case _:
                self._handle_unit(client, request)

    def _handle_unit(
        self, client: int, request: StartUnits | StopUnits | RestartUnits | MoveTo | Adopt
    ) -> None:
        if not self._is_known(request.unit) and not isinstance(request, Adopt):
            self._reply(client, ExitStatus.NO_SUCH_UNIT, self._view.state.absence(request.unit))
            return
        match request:
            case StartUnits() | StopUnits():
                self._start_requests.handle(client, request)
            case RestartUnits():
                if not self._remote_jobs.submit(client, request.unit, "restart"):
                    # As with systemctl, restarting a unit that is not running starts it.
                    start = StartUnits(unit=request.unit, is_waiting=True, user=request.user)
                    self._start_requests.handle(client, start)
            case MoveTo():
                self._move(client, request)
            case Adopt():
                self._commit(client, AdoptSpec(unit=request.unit, node=request.node))
            case _:
                assert_never(request)

    def _move(self, client: int, request: MoveTo) -> None:
        """Move a group, but only to a node that may run it now: a user does not expect a delayed move."""
        view = self._view
        reachable = list(filter(view.is_reachable, view.state.nodes))
        move = plan_move(view.state, request.unit, request.node, reachable)
        if isinstance(move, str):
            self._reply(client, ExitStatus.REFUSED, move)
        else:
            reply = partial(self._moves.moved, client, move, is_waiting=request.is_waiting)
            self._propose(client, move, reply)

    def _drain(self, client: int, request: Drain) -> None:
        command = DrainNode(node=request.node, is_drained=request.is_drained)
        if request.is_drained and request.is_waiting:
            self._propose(client, command, partial(self._moves.drained, client, request.node))
        else:
            self._commit(client, command)

    def _set_attribute(self, client: int, request: AttributeRequest) -> None:
        view, row, boot = self._view, self._view.state.nodes.get(request.node), ""
        if request.is_runtime and request.node == view.me:
            boot = view.boot  # after a crash, the log lists the previous boot for the length of a lease
        elif request.is_runtime:
            if row is None or row.state is not NodeState.ONLINE:
                text = f"'{request.node}' is not an online node, so its boot is unknown; omit --runtime"
                self._reply(client, ExitStatus.REFUSED, text)
                return
            boot = row.boot
        command = SetAttribute(node=request.node, name=request.name, value=request.value, boot=boot)
        self._commit(client, command)

    def _remove(self, client: int, request: Remove) -> None:
        row = self._view.state.nodes.get(request.node)
        if row is None:
            text = f"'{request.node}' is not a node of this cluster"
            self._reply(client, ExitStatus.NO_SUCH_UNIT, text)
        elif row.state in (NodeState.LEFT, NodeState.LEAVING) and self._view.is_reachable(request.node):
            self._reply(
                client, ExitStatus.REFUSED, f"'{request.node}' is still connected; try again in a moment"
            )
        else:
            self._commit(client, RemoveNode(node=request.node))

    def _reset_failed(self, client: int, units: tuple[UnitName, ...]) -> None:
        stops = failed_stops(self._view.state, units)
        if unknown := [unit for unit in units if not self._is_known(unit)]:
            self._reply(client, ExitStatus.NO_SUCH_UNIT, self._view.state.absence(unknown[0]))
        elif stops and units:
            self._reply(client, ExitStatus.REFUSED, f"a failed stop must be repaired on its node: {stops}")
        else:
            self._commit(client, ResetFailed(units=units), stops and f"Failed stops were not reset: {stops}")

    def _acknowledge(self, client: int, indexes: tuple[int, ...]) -> None:
        known = tuple(index for index, _ in self._view.state.alarms)
        if unknown := [index for index in indexes if index not in known]:
            text = f"there is no alarm {unknown[0]}; nothing was changed; see: synodctl status"
            self._reply(client, ExitStatus.NO_SUCH_UNIT, text)
        else:
            self._commit(client, AcknowledgeAlarms(indexes=indexes or known))

    def _power_off(self, client: int, request: PowerOffAll) -> None:
        """Power all nodes off, unless a node that may run units cannot be told."""
        view, nodes = self._view, self._view.state.nodes
        online = [name for name, row in nodes.items() if row.state is NodeState.ONLINE]
        told = tuple(name for name in online if view.is_reachable(name))
        missing = ", ".join(
            f"{name} ({'unreachable' if name in online else row.state})"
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
        self._commit(client, PowerOff(nodes=told), text)

    def _confirm_off(self, client: int, request: ConfirmOff) -> None:
        """Accept an administrator's confirmation as proof of fencing, unless the node is still connected."""
        view, name = self._view, request.node
        row = view.state.nodes.get(name)
        if row is None:
            self._reply(client, ExitStatus.NO_SUCH_UNIT, f"'{name}' is not a node of this cluster")
        elif (name == view.me or view.is_in_contact(name)) and not row.has_copy:
            self._reply(client, ExitStatus.REFUSED, f"'{name}' is not off: this node is connected to it")
        else:
            text = f"an administrator ran synodctl confirm-off on {view.me}"
            command = Fenced(
                node=name, boot=row.boot, proof=Proof.OPERATOR, by=view.me, text=text, since=row.since
            )
            self._commit(client, command)

    def reconcile(self) -> None:
        """Continue the requests that wait for a quorum, a node's loss or name, a remote job or a move."""
        self._moves.reconcile()
        self._remote_jobs.reconcile()
        self.admission.reconcile()
        self.sites.reconcile()
        for client, request in list(self._confirming.items()):
            row = self._view.state.nodes.get(request.node)
            is_connected = self._view.is_in_contact(request.node)
            if is_connected or row is None or (self._is_quorate() and row.state is not NodeState.ONLINE):
                del self._confirming[client]
                self._confirm_off(client, request)

    def _is_known(self, unit: UnitName) -> bool:
        row = self._view.state.rows.get(unit)
        return row is not None and row.spec is not None

    def _commit(self, client: int, command: Command, success: str = "") -> None:
        self._propose(client, command, partial(self._reply, client, ExitStatus.SUCCESS, success))

    def _propose(self, client: int, command: Command, on_success: Callable[[], None]) -> None:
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

        self._proposals.put(command, settled, timeout_usec=TIMEOUT_USEC)

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._view.outbox.put(Reply(client=client, status=status, text=text))


def _command_for(
    request: TicketRequest | PauseAll | PropertyRequest | MoveLog,
) -> Command:
    """Return the command for a request that is validated only when its entry is applied."""
    match request:
        case TicketRequest():
            return SetTicket(ticket=request.ticket, verb=request.verb, at_usec=request.at_usec)
        case PauseAll():
            return Pause(is_paused=request.is_paused)
        case PropertyRequest():
            return SetProperty(name=request.name, value=request.value)
        case MoveLog():
            return CloseLog(successor=request.successor)
