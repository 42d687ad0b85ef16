# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl leave``: this node leaves the cluster permanently. docs/state-machines.md draws its states."""

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.transitions import Transitions
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.departing import FOR_EVER, LEAVE_USEC, Clients, DepartingNode
from synod.engine.context.proposals import Proposals, Settled
from synod.engine.context.stops import Stops
from synod.engine.protocol.effects import Left, Reply, ShowStatus
from synod.log.protocol.quorum import majority
from synod.model.commands import NodeState, RequestedRole
from synod.model.locks import leave_obstacle
from synod.model.state import Change

NO_QUORUM_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long a leave that has begun waits for a lost quorum; long enough for several elections."""
CHECK_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The interval at which a waiting leave looks for a reason to fail, and updates its status line."""
NO_QUORUM_TEXT: Final = (
    "no quorum: this node cannot reach a majority of the voters, and has not left; if it was removed or its "
    "cluster no longer exists, run: synodctl leave --force"
)
OUTCOME_UNKNOWN_TEXT: Final = "the change was not committed in time; this node may or may not have left"


class DepartureState(Enum):
    """The progress of ``synodctl leave``. Units start on this node only in STAYING."""

    STAYING = auto()
    LEAVING = auto()
    """``leaving`` is proposed.

    The node waits for the commit, for the release of its grants and, if it votes, for an online node that
    can replace it.
    """
    LEAVE_PROPOSED = auto()
    """``left`` is proposed."""
    LEAVE_COMMITTED = auto()
    """The node waits until it is not a voter: without it, the other voters might lose their quorum."""
    FORCED = auto()
    """The node leaves without a quorum, once no exclusive unit runs here and the watchdog is disarmed."""
    FORCED_AFTER_COMMIT = auto()
    """As FORCED, but an earlier leave was committed, so a timeout cannot return to STAYING."""
    LEFT = auto()
    """The Left effect was emitted, which makes the agent delete the log and the keys."""


class DepartureInput(Enum):
    """A request or a result that changes the DepartureState."""

    LEAVE = auto()
    FORCE = auto()
    GRANTS_RELEASED = auto()
    LAST_NODE = auto()
    """As GRANTS_RELEASED, but all other nodes have left, so there is nothing to commit."""
    COMMITTED = auto()
    NOT_COMMITTED = auto()
    """``left`` was refused, or its outcome is unknown."""
    NOT_NEEDED_AS_VOTER = auto()
    UNITS_STOPPED = auto()
    TIMED_OUT = auto()
    """The wait of the last client has ended."""


# A forced leave does not withdraw the proposal of ``left``, so its result may arrive in FORCED or in LEFT.
# It cannot arrive in STAYING: a forced leave that began later times out later, and then withdraws the
# proposal if the timer of that has not fired yet. A failed stop does not end such a leave early.
DEPARTURE_TRANSITIONS: Final = Transitions({
    DepartureState.STAYING: {
        DepartureInput.LEAVE: DepartureState.LEAVING,
        DepartureInput.FORCE: DepartureState.FORCED,
    },
    DepartureState.LEAVING: {
        DepartureInput.GRANTS_RELEASED: DepartureState.LEAVE_PROPOSED,
        DepartureInput.LAST_NODE: DepartureState.LEAVE_COMMITTED,
        DepartureInput.TIMED_OUT: DepartureState.STAYING,
        DepartureInput.FORCE: DepartureState.FORCED,
    },
    DepartureState.LEAVE_PROPOSED: {
        DepartureInput.COMMITTED: DepartureState.LEAVE_COMMITTED,
        DepartureInput.NOT_COMMITTED: DepartureState.STAYING,
        DepartureInput.FORCE: DepartureState.FORCED,
    },
    DepartureState.LEAVE_COMMITTED: {
        DepartureInput.NOT_NEEDED_AS_VOTER: DepartureState.LEFT,
        DepartureInput.FORCE: DepartureState.FORCED_AFTER_COMMIT,
    },
    DepartureState.FORCED: {
        DepartureInput.UNITS_STOPPED: DepartureState.LEFT,
        DepartureInput.TIMED_OUT: DepartureState.STAYING,
        DepartureInput.COMMITTED: DepartureState.FORCED_AFTER_COMMIT,
        DepartureInput.NOT_COMMITTED: DepartureState.FORCED,
    },
    DepartureState.FORCED_AFTER_COMMIT: {
        DepartureInput.UNITS_STOPPED: DepartureState.LEFT,
        DepartureInput.TIMED_OUT: DepartureState.LEAVE_COMMITTED,
    },
    DepartureState.LEFT: {
        DepartureInput.COMMITTED: DepartureState.LEFT,
        DepartureInput.NOT_COMMITTED: DepartureState.LEFT,
        DepartureInput.FORCE: DepartureState.FORCED,
    },
})  # fmt: skip


class Leave:
    """Owns the view's ``is_leaving``."""

    def __init__(
        self,
        node: DepartingNode,
        stops: Stops,
        proposals: Proposals,
        stop_problem: Callable[[UnitName], str],
    ) -> None:
        """``stop_problem`` returns why a unit cannot be stopped, or ""."""
        self._view = node.view
        self._node = node
        self._stops = stops
        self._proposals = proposals
        self._stop_problem = stop_problem
        self._state = DepartureState.STAYING
        self._clients: Final = Clients(node.view)
        self._is_left_proposed = False
        """Whether ``left`` is proposed or committed."""
        self._check_at = self._quorate_at = Usec(0)
        self._shown = ""

    def reconcile(self) -> None:
        """Advance a leave that is in progress."""
        if self._is_forced:
            self._reconcile_forced()
        elif self._state is not DepartureState.STAYING:
            self._reconcile_ordinary()
        end = self._clients.first_end
        self._view.timers.set(self, None if end is None else min(end, self._check_at), self._review)

    def _review(self) -> None:
        """Reply to the clients whose wait has ended, and give the leave up after the last."""
        if self._check_at <= self._view.now:
            self._check_leave()
        if self._state is DepartureState.LEAVE_PROPOSED:
            self._clients.reply_overdue(ExitStatus.OUTCOME_UNKNOWN, OUTCOME_UNKNOWN_TEXT)
        else:
            self._clients.reply_overdue(ExitStatus.TIMEOUT, self._explain_timeout())
        if not self._clients.until and (self._is_forced or self._state is DepartureState.LEAVING):
            self._time_out_leave()

    def handle(self, client: int, *, is_forced: bool = False, is_trial: bool = False) -> None:
        """Stop this node's units, leave the cluster permanently, and reply. A trial changes nothing.

        A forced leave commits nothing, so the other nodes still list this node. The reply is NOT_CONFIGURED
        if this node is not a member, NOT_QUORATE without a quorum, FAILURE if a unit cannot be stopped,
        TIMEOUT after LEAVE_USEC, REFUSED if no administrator or no quorum would remain, a unit is left
        alone, a lock is bound or the log refuses ``left``, and OUTCOME_UNKNOWN if the commit of ``left`` was
        not seen.
        """
        view = self._view
        is_first = not is_forced and self._state is DepartureState.STAYING
        if is_first and view.has_log and not self._node.is_quorate():
            self._reply(client, ExitStatus.NOT_QUORATE, NO_QUORUM_TEXT)
        elif not is_forced and not view.is_member:
            self._reply(client, ExitStatus.NOT_CONFIGURED, "this node is not a member of a cluster")
        elif reason := leave_obstacle(view.enforced_locks.values()) or (is_first and self._leave_refusal()):
            self._reply(client, ExitStatus.REFUSED, f"this node has not left the cluster: {reason}")
        elif failure := self._failed_stop(is_forced=is_forced):
            self._reply(client, ExitStatus.FAILURE, failure)
        elif is_trial:
            self._reply(client, ExitStatus.SUCCESS, "")
        else:
            self._begin_leave(client, is_forced=is_forced)

    def _begin_leave(self, client: int, *, is_forced: bool) -> None:
        view = self._view
        self._clients.wait(client, LEAVE_USEC)
        self._check_at, self._quorate_at, self._shown = Usec(view.now + CHECK_USEC), view.now, ""
        if is_forced:
            if not self._is_forced:
                self._apply(DepartureInput.FORCE)
            view.outbox.enqueue(view.specs)
        elif self._state is DepartureState.STAYING:
            self._apply(DepartureInput.LEAVE)
            view.outbox.enqueue(view.specs)
            self._propose(NodeState.LEAVING)

    def _check_leave(self) -> None:
        """End a leave that cannot succeed, or tell its clients what it waits for."""
        view = self._view
        self._check_at = Usec(view.now + CHECK_USEC)
        if self._node.is_quorate() or self._state is not DepartureState.LEAVING:
            self._quorate_at = view.now
        if self._quorate_at + NO_QUORUM_USEC <= view.now:
            self._clients.reply(ExitStatus.NOT_QUORATE, NO_QUORUM_TEXT)
        elif not self._is_left_proposed and (failure := self._failed_stop(is_forced=self._is_forced)):
            self._clients.reply(ExitStatus.FAILURE, failure)
        elif (text := f"waiting for {self._awaited()}") != self._shown:
            self._shown = text
            for client in self._clients.until:
                view.outbox.put(ShowStatus(client=client, text=text))

    def _units_to_stop(self, *, is_forced: bool) -> list[UnitName]:
        view = self._view
        if is_forced:
            return [*(unit for unit in view.live_units if view.is_exclusive(unit)), *view.claimed]
        granted = (unit for unit, row in view.state.rows.items() if row.grant_on(view.me) is not None)
        return [*granted, *view.claimed]

    def _failed_stop(self, *, is_forced: bool) -> str:
        for unit in self._units_to_stop(is_forced=is_forced):
            if problem := self._stop_problem(unit):
                return f"this node has not left the cluster, because '{unit}' cannot be stopped: {problem}"
        return ""

    def _leave_refusal(self) -> str:
        """Return why the other nodes could not work without this node, or an empty string."""
        if self._is_last_administrator():
            return (
                "only satellites and witnesses would remain, and they cannot admit or remove a node; "
                "let them leave first, or join another node"
            )
        view, others = self._view, [name for name in self._node.voters() if name != self._view.me]
        absent = [name for name in others if name not in view.connected]
        would_lose_quorum = absent and len(others) - len(absent) < majority(len(others))
        if would_lose_quorum and self._node.is_voter():
            return f"the other voters would have no quorum; first bring back or remove: {', '.join(absent)}"
        rows = map(view.row, self._units_to_stop(is_forced=False))
        stranded = ", ".join(row.unit for row in rows if row.is_left_alone and row.is_wanted)
        if stranded and not self._is_last():
            cause = "before 'synodctl resume'" if view.state.is_paused else "with Manage=no"
            return f"no node takes over {stranded} {cause}; first use 'synodctl move' or 'synodctl stop'"
        return ""

    def _apply(self, cause: DepartureInput) -> None:
        self._state = DEPARTURE_TRANSITIONS.next(self._state, cause)
        self._view.set_leaving(is_leaving=self._state is not DepartureState.STAYING)

    @property
    def _is_forced(self) -> bool:
        return self._state in (DepartureState.FORCED, DepartureState.FORCED_AFTER_COMMIT)

    def _reconcile_ordinary(self) -> None:
        may_go = self._state is DepartureState.LEAVING and not self._node.has_claims
        if may_go and self._view.is_departure_committed and not self._units_to_stop(is_forced=False):
            if self._is_last():
                self._apply(DepartureInput.LAST_NODE)
            elif not self._node.is_voter() or self._has_successor():
                self._apply(DepartureInput.GRANTS_RELEASED)
                self._node.hand_over()
                self._is_left_proposed = True
                self._propose(NodeState.LEFT, self._left_settled)
        if self._state is DepartureState.LEAVE_COMMITTED and (not self._node.is_voter() or self._is_last()):
            self._finish_leave(DepartureInput.NOT_NEEDED_AS_VOTER)

    def _reconcile_forced(self) -> None:
        view = self._view
        if not view.are_units_read:
            return
        for unit, spec in view.specs.items():
            if spec.is_exclusive:
                self._stops.demand(unit, is_ordered=False)
        if not (
            self._node.may_run_any()
            or self._node.may_watchdog_fire()
            or view.ticket_deadlines
            or view.claimed
        ):
            self._finish_leave(DepartureInput.UNITS_STOPPED)

    def _left_settled(self, change: Change | None) -> None:
        if change is not None and not change.refusal:
            self._apply(DepartureInput.COMMITTED)
            return
        self._is_left_proposed = False
        self._apply(DepartureInput.NOT_COMMITTED)
        self._proposals.withdraw_keyed((self, NodeState.LEAVING))  # the next leave needs its own entry
        self._propose_online()
        if self._is_forced:
            return  # a forced leave keeps its clients, because their deadline is its timeout
        if change is None:
            self._clients.reply(ExitStatus.OUTCOME_UNKNOWN, OUTCOME_UNKNOWN_TEXT)
        else:
            text = f"this node has not left the cluster: {change.refusal}"
            self._clients.reply(ExitStatus.REFUSED, text)

    def _time_out_leave(self) -> None:
        self._proposals.withdraw_keyed((self, NodeState.LEFT))
        row = self._view.state.nodes.get(self._view.me)
        # A forced leave proposes nothing, but an ordinary leave before it may have committed ``leaving``.
        needs_undo = not self._is_forced or (row is not None and row.state is NodeState.LEAVING)
        needs_undo = needs_undo or self._proposals.is_pending((self, NodeState.LEAVING))
        self._proposals.withdraw_keyed(
            (self, NodeState.LEAVING)
        )  # a retry could be committed after the undo
        self._apply(DepartureInput.TIMED_OUT)
        if needs_undo and self._state is DepartureState.STAYING:
            self._propose_online()

    def _finish_leave(self, cause: DepartureInput) -> None:
        self._apply(cause)
        self._clients.reply()
        self._view.outbox.put(Left())

    def _propose_online(self) -> None:
        """Undo the ``leaving`` entry of a leave that has failed, unless a shutdown needs that entry."""
        self._view.outbox.enqueue(self._view.specs)
        if not self._view.is_shutting_down:
            self._proposals.put(self._node.entry(NodeState.ONLINE), lambda _: None, timeout_usec=FOR_EVER)

    def _is_last(self) -> bool:
        """Whether all other nodes have left, so that the cluster ends with this node."""
        return all(
            name == self._view.me or node.state is NodeState.LEFT
            for name, node in self._view.state.nodes.items()
        )

    def _is_last_administrator(self) -> bool:
        """Whether this node is the only member that may administer the cluster, but not the only member."""
        members = (row for row in self._view.state.nodes.values() if row.state is not NodeState.LEFT)
        administrators = [row.name for row in members if row.role.may_administer]
        return administrators == [self._view.me] and not self._is_last()

    def _has_successor(self) -> bool:
        """Whether another node is online that can vote in place of this node."""
        return any(
            name != self._view.me
            and node.state is NodeState.ONLINE
            and node.role is not RequestedRole.SATELLITE
            for name, node in self._view.state.nodes.items()
        )

    def _explain_timeout(self) -> str:
        if self._state in (DepartureState.LEAVE_COMMITTED, DepartureState.FORCED_AFTER_COMMIT):
            return "this node has left, but is still a voter; keep it running until another node replaces it"
        return f"this node has not left the cluster: timed out while waiting for {self._awaited()}"

    def _awaited(self) -> str:
        """Return what a leave waits for, to follow "waiting for"."""
        if not self._is_forced and not self._node.is_quorate():
            return "a quorum; to leave without it, run: synodctl leave --force"
        units = self._units_to_stop(is_forced=self._is_forced) or list(self._view.lapsed)
        if self._view.enforced_locks and not units:
            return "the holders of locks; see: synodctl list-locks"
        if units or self._is_forced:
            return f"the stop of {', '.join(units) or 'the exclusive units'}"
        is_uncommitted = self._proposals.is_pending((self, NodeState.LEAVING))
        is_uncommitted = is_uncommitted or self._state is DepartureState.LEAVE_PROPOSED
        return "the commit of the request" if is_uncommitted else "another node to replace this voter"

    def _propose(self, state: NodeState, settled: Settled | None = None) -> None:
        self._proposals.ensure((self, state), self._node.entry(state), settled, timeout_usec=LEAVE_USEC)

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._view.outbox.put(Reply(client=client, status=status, text=text))
