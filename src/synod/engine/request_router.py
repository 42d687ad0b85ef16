# SPDX-License-Identifier: LGPL-2.1-or-later
"""The front desk: each request of a local client to the part that answers it."""

from collections.abc import Callable
from typing import Final, assert_never

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.departure import Farewell
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import Desk
from synod.engine.dependencies.remote_jobs import Orders
from synod.engine.dependencies.start_check import Judge
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.two_node import TieBreak
from synod.engine.jobs.start import Clients
from synod.engine.jobs.stop import Holds
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import (
    Admit,
    Adopt,
    ConfirmOff,
    Drain,
    FoundCluster,
    KeepToken,
    Leave,
    LeaveForShutdown,
    MoveLog,
    MoveTo,
    PassReload,
    PauseAll,
    Place,
    ReleaseHold,
    Remove,
    Request,
    RestartUnits,
    SayAttribute,
    SayProperty,
    SayTicket,
    StartUnits,
    StopUnits,
    Unmanage,
    Want,
)
from synod.model.commands import (
    AddToken,
    AdoptSpec,
    CloseLog,
    Command,
    DrainNode,
    Fenced,
    Found,
    Join,
    MoveUnit,
    NodeState,
    Pause,
    Proof,
    RemoveNode,
    SetAttribute,
    SetProperty,
    SetTicket,
)
from synod.model.state import Change
from synod.planner.units.move_check import stranded

PATIENCE_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long an administrator's command waits to be committed: several elections."""


class Front:
    """Takes requests; answers at once what is impossible."""

    def __init__(
        self,
        desk: Desk,
        proposals: Proposals,
        judge: Judge,
        clients: Clients,
        holds: Holds,
        orders: Orders,
        farewell: Farewell,
        fencing: Fencing,
        tiebreak: TieBreak,
        is_quorate: Callable[[], bool],
        is_following: Callable[[NodeName], bool],
    ) -> None:
        self._desk = desk
        self._proposals = proposals
        self._judge = judge
        self._clients = clients
        self._holds = holds
        self._orders = orders
        self._farewell = farewell
        self._fencing = fencing
        self._tiebreak = tiebreak
        self._is_quorate = is_quorate
        self._is_following = is_following
        """Whether a node has the log, or had it a moment ago."""
        self._confirming: dict[int, ConfirmOff] = {}
        """Words that make this node's majority, and are committed once it has one."""
        self._admitting: dict[int, tuple[Admit, Usec]] = {}
        """Nodes that want a name that the log has not let go yet, and until when they may wait."""

    def ask(self, client: int, request: Request) -> None:
        """Take one request; exactly one Reply follows, now or later."""
        match request:
            case Place() | Want():
                self._clients.ask(client, request)
            case ReleaseHold():
                self._holds.ask(client, request)
            case PassReload():
                self._orders.pass_reload(client, request.unit)
            case LeaveForShutdown():
                self._farewell.shut_down(client)
            case Unmanage():
                self._farewell.unmanage(client)
            case Leave():
                self._farewell.leave(client, is_forced=request.is_forced and not self._is_quorate())
            case FoundCluster():
                self._commit(
                    client,
                    Found(
                        cluster=request.cluster,
                        cluster_id=request.cluster_id,
                        node=self._desk.me,
                        address=request.address,
                        port=request.port,
                        fingerprint=request.fingerprint,
                    ),
                )
            case ConfirmOff() if not self._is_quorate() and request.node == self._tiebreak.partner:
                self._fencing.take_word(request.node)
                self._confirming[client] = request
            case _:
                if not self._is_quorate():
                    self._reply(
                        client, ExitStatus.NOT_QUORATE, "no majority of voters answers; nothing was changed"
                    )
                else:
                    self._ask_quorate(client, request)

    def _ask_quorate(
        self,
        client: int,
        request: KeepToken
        | Admit
        | StartUnits
        | StopUnits
        | RestartUnits
        | MoveTo
        | Drain
        | Adopt
        | Remove
        | ConfirmOff
        | SayAttribute
        | SayTicket
        | PauseAll
        | SayProperty
        | MoveLog,
    ) -> None:
        match request:
            case KeepToken():
                self._commit(client, AddToken(token=request.token, secret_hash=request.secret_hash))
            case Admit():
                self._admitting[client] = (request, Usec(self._desk.now + PATIENCE_USEC))
                self._admit()
            case Drain():
                self._commit(client, DrainNode(node=request.node, is_drained=request.is_drained))
            case Remove():
                self._remove(client, request)
            case ConfirmOff():
                self._confirm_off(client, request)
            case SayAttribute() | SayTicket() | PauseAll() | SayProperty() | MoveLog():
                self._commit(client, _word(request))
            case _:
                self._ask_unit(client, request)

    def _admit(self) -> None:
        """Let those join whose names are free.

        The leader would take a new disk under an old name for that of the voter that was removed.
        """
        for client, (request, until) in list(self._admitting.items()):
            is_free = request.node in self._desk.state.nodes or not self._is_following(request.node)
            if not is_free and self._desk.now < until:
                continue
            del self._admitting[client]
            if not is_free:
                text = f"'{request.node}' is still a member of the log; try again in a moment"
                self._reply(client, ExitStatus.REFUSED, text)
                continue
            command = Join(
                token=request.token, secret_hash=request.secret_hash, node=request.node,
                address=request.address, port=request.port, fingerprint=request.fingerprint,
                role=request.role,
            )  # fmt: skip
            self._commit(client, command)

    def _ask_unit(
        self, client: int, request: StartUnits | StopUnits | RestartUnits | MoveTo | Adopt
    ) -> None:
        if not self._is_known(request.unit) and not isinstance(request, Adopt):
            self._reply(client, ExitStatus.NO_SUCH_UNIT, self._desk.state.absence(request.unit))
            return
        match request:
            case StartUnits() | StopUnits():
                self._clients.ask(client, request)
            case RestartUnits():
                if not self._orders.give(client, request.unit, "restart"):
                    # As systemctl: restarting what does not run starts it.
                    self._clients.ask(client, StartUnits(unit=request.unit, is_waiting=True))
            case MoveTo():
                self._move(client, request)
            case Adopt():
                self._commit(client, AdoptSpec(unit=request.unit, node=request.node))
            case _:
                assert_never(request)

    def _move(self, client: int, request: MoveTo) -> None:
        """Send a unit to a node that may run it now: nobody expects that it goes there some day."""
        row = self._desk.row(request.unit)
        is_another_try = row.is_given_up_on(request.node) or row.grant_on(request.node) is not None
        obstacle = "" if is_another_try else self._judge.places.obstacle(request.unit, request.node)
        if row.spec is not None and row.spec.instances != 1:
            text = f"'{request.unit}' has several instances, and only one can be moved; drain a node instead"
            self._reply(client, ExitStatus.REFUSED, text)
        elif obstacle:
            text = f"'{request.unit}' may not run on '{request.node}': {obstacle}"
            self._reply(client, ExitStatus.REFUSED, text)
        elif row.grant_on(request.node) is None and (lack := stranded(self._desk.state, request.unit)):
            user, provider = lack
            text = f"'{user}' would not come back: it needs '{provider}', which is down; start that first"
            self._reply(client, ExitStatus.REFUSED, text)
        else:
            self._commit(client, MoveUnit(unit=request.unit, node=request.node))

    def _remove(self, client: int, request: Remove) -> None:
        row = self._desk.state.nodes.get(request.node)
        if row is None:
            text = f"'{request.node}' is not a node of this cluster"
            self._reply(client, ExitStatus.NO_SUCH_UNIT, text)
        elif row.state is NodeState.LEFT and request.node in self._desk.connected:
            self._reply(
                client, ExitStatus.REFUSED, f"'{request.node}' is still connected; try again in a moment"
            )
        else:
            self._commit(client, RemoveNode(node=request.node))

    def _confirm_off(self, client: int, request: ConfirmOff) -> None:
        """Take an administrator's word for a proof, unless the machine itself says otherwise."""
        desk, name = self._desk, request.node
        row = desk.state.nodes.get(name)
        if row is None:
            self._reply(client, ExitStatus.NO_SUCH_UNIT, f"'{name}' is not a node of this cluster")
        elif name == desk.me or name in desk.connected:
            self._reply(client, ExitStatus.REFUSED, f"'{name}' is not off: this node hears it")
        else:
            text = f"an administrator said so on {desk.me}"
            command = Fenced(
                node=name, boot=row.boot, proof=Proof.OPERATOR, by=desk.me, text=text, since=row.since
            )
            self._commit(client, command)

    def look(self) -> None:
        """Go on with what had to wait: for a majority, for a node's loss, for a name, or for an answer."""
        self._orders.look()
        self._admit()
        for client, request in list(self._confirming.items()):
            row = self._desk.state.nodes.get(request.node)
            is_heard = request.node in self._desk.connected
            if is_heard or row is None or (self._is_quorate() and row.state is not NodeState.ONLINE):
                del self._confirming[client]
                self._confirm_off(client, request)

    def _is_known(self, unit: UnitName) -> bool:
        row = self._desk.state.rows.get(unit)
        return row is not None and row.spec is not None

    def _commit(self, client: int, command: Command) -> None:
        def settled(change: Change | None) -> None:
            if change is None:
                text = "the log did not accept it in time; it may still take effect"
                self._reply(client, ExitStatus.OUTCOME_UNKNOWN, text)
            else:
                self._reply(
                    client, ExitStatus.REFUSED if change.refusal else ExitStatus.SUCCESS, change.refusal
                )

        self._proposals.put(command, settled, patience=PATIENCE_USEC)

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._desk.put(Reply(client=client, status=status, text=text))


def _word(request: SayAttribute | SayTicket | PauseAll | SayProperty | MoveLog) -> Command:
    """Return what is said to the log when it is for the log to judge."""
    match request:
        case SayAttribute():
            return SetAttribute(node=request.node, name=request.name, value=request.value)
        case SayTicket():
            return SetTicket(ticket=request.ticket, verb=request.verb, at_usec=request.at_usec)
        case PauseAll():
            return Pause(is_paused=request.is_paused)
        case SayProperty():
            return SetProperty(name=request.name, value=request.value)
        case MoveLog():
            return CloseLog(successor=request.successor)
