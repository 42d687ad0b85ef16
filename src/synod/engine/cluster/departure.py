# SPDX-License-Identifier: LGPL-2.1-or-later
"""Orderly departures: the machine shuts down, the agent stops, or the node leaves the cluster permanently.

A node that just disappears is declared lost and is fenced. So each departure first commits the node's new
state to the log, and only then lets units stop or the watchdog be disarmed (docs/safety.md, 4.1 and 4.2).
Every wait has a timeout, so that a machine can shut down without a quorum.

- Shutdown: commit ``leaving``, let PID 1 stop the units, and keep the agent running until the log has
  recorded that they are down. The node keeps its lease and its watchdog meanwhile, in case it fails. If a
  stop has failed, the node declares itself lost: the expiry of its lease is then the proof.
- Agent stop: commit ``unattended`` and wait until the watchdog is disarmed. The units keep running. Without
  that commit the watchdog stays armed, and the exclusive units stop when the lease expires.
- ``synodctl leave``: see DepartureState, which docs/state-machines.md draws.
- ``synodctl poweroff``: a single entry lists all nodes as leaving, and each then begins its own shutdown.

If departures end the quorum, the remaining nodes withdraw their watchdogs, and the departing voter waits for
those entries (docs/safety.md, 4.8). A voter that shuts down also waits for an online node to get its vote.

Departures can overlap: a machine may shut down during a leave. A shutdown cannot be undone and an agent
stop is a single wait, so only the leave needs a state machine.
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.transitions import Transitions
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.cluster.voters import replaces_voters
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Extend, Left, PowerOffMachine, Reply, ShowStatus
from synod.log.protocol.quorum import majority
from synod.model.commands import NodeState, RequestedRole, SetNode
from synod.model.locks import leave_obstacle
from synod.model.rows import NodeRow
from synod.model.state import Change
from synod.model.tickets import is_ending_use

AGENT_STOP_USEC: Final = Usec(15 * USEC_PER_SEC)
"""Timeout of an agent stop; shorter than TimeoutStopSec= of synod.service."""
QUORUM_USEC: Final = Usec(2 * USEC_PER_SEC)
"""Timeout of each of the two waits of a shutdown."""
START_USEC: Final = Usec(15 * USEC_PER_SEC)
"""How long a shutdown waits for an agent that it has started: 1,000 annotations take 10 s to read."""
EXTENSION_USEC: Final = Usec(20 * USEC_PER_SEC)
"""The time for which synod.service may go on stopping, each time that a voter stays for another node."""
LEAVE_USEC: Final = Usec(300 * USEC_PER_SEC)
"""Timeout of ``synodctl leave``, which has to wait for this node's units to stop."""
NO_QUORUM_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long a leave that has begun waits for a lost quorum; long enough for several elections."""
CHECK_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The interval at which a waiting leave looks for a reason to fail, and updates its status line."""
LOCK_GRACE_USEC: Final = Usec(7 * USEC_PER_SEC)
"""The time that a departure gives the holders of locks. With QUORUM_USEC, less than synod-wait's 10 s."""
NO_QUORUM_TEXT: Final = (
    "no quorum: this node cannot reach a majority of the voters, and has not left; if it was removed or its "
    "cluster no longer exists, run: synodctl leave --force"
)
VOTE_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long the end of a shutdown waits for another node to get its vote; enough for several such changes."""
LINGER_USEC: Final = Usec(300 * USEC_PER_MSEC)
"""How long a leader whose stop ends the quorum stays after the commit; longer than a heartbeat interval.

The end of a stream may discard the message that tells the peer of the commit. That peer has no quorum to
find it out later, and one of two machines would fence this node.
"""
FOR_EVER: Final = Usec(365 * 86400 * USEC_PER_SEC)
OUTCOME_UNKNOWN_TEXT: Final = "the change was not committed in time; this node may or may not have left"

Clients = dict[int, Usec]
"""Clients that wait for a reply, each with the time at which its wait ends."""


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
# It cannot arrive in STAYING: the proposal times out before a forced leave that began later, and
# Components.ticking runs the proposals' timers before this component's. A failed stop does not end such a
# leave early.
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


class Departure:
    """Handles departures, and owns the view's fields about them."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        *,
        hand_over: Callable[[], None],
        voters: Callable[[], tuple[NodeName, ...]],
        is_quorate: Callable[[], bool],
        is_needed: Callable[[], bool],
        is_committing: Callable[[], bool],
        may_run_any: Callable[[], bool],
        may_watchdog_fire: Callable[[], bool],
        stop_problem: Callable[[UnitName], str],
        is_freeing_mount: Callable[[], bool],
    ) -> None:
        """Store the callbacks into other components.

        - ``hand_over`` transfers the leadership, if this node has it.
        - ``is_needed`` returns whether this node is one of two voters, and the other voter has no majority
          without it.
        - ``is_committing`` returns whether the log has entries that are not committed yet.
        - ``may_run_any`` returns whether an exclusive unit may be running here.
        - ``stop_problem`` returns why a unit cannot be stopped, or "".
        - ``is_freeing_mount`` returns whether the users of a mount are being ended, or its stop is checked.
        """
        self._view = view
        self._proposals = proposals
        self._hand_over = hand_over
        self._voters = voters
        self._is_quorate = is_quorate
        self._is_needed = is_needed
        self._is_committing = is_committing
        self._may_run_any = may_run_any
        self._may_watchdog_fire = may_watchdog_fire
        self._stop_problem = stop_problem
        self._is_freeing_mount = is_freeing_mount
        self._freeing_until = Usec(0)
        """Until when the end of a shutdown waits for the release of a mount that was being freed."""
        self._ready_by = Usec(0)
        """Until when a shutdown waits for this agent, which is new, to register and to read its units."""
        self._has_other_jobs = False
        self._is_lost_proposed = False
        self._state = DepartureState.STAYING
        self._shutdown_clients: Final[Clients] = {}
        """Clients that wait, at the beginning of a shutdown, until ``leaving`` is committed."""
        self._final_clients: Final[Clients] = {}
        """Clients that keep the agent running, at the end of a shutdown, until the stops are committed."""
        self._agent_stop_clients: Final[Clients] = {}
        self._is_stop_proposed = False
        """Whether ``unattended`` was proposed for the waiting clients."""
        self._linger_until: Usec | None = None
        self._leave_clients: Final[Clients] = {}
        self._leaving_proposal = 0
        """The number of the pending proposal of ``leaving`` for a leave, or 0."""
        self._is_left_proposed = False
        self._check_at = self._quorate_at = self._stay_until = self._vote_until = Usec(0)
        self._shown = ""

    @property
    def deadline(self) -> Usec | None:
        """When the first client's wait ends or a leave is checked; None if no client waits."""
        if not (
            self._shutdown_clients or self._final_clients or self._agent_stop_clients or self._leave_clients
        ):
            return None
        tables = (self._shutdown_clients, self._final_clients, self._agent_stop_clients, self._leave_clients)
        first = min(until for clients in tables for until in clients.values())
        if self._linger_until is not None and self._linger_until > self._view.now:
            first = min(first, self._linger_until)
        return min(first, self._check_at) if self._leave_clients else first

    @property
    def ends_locks(self) -> bool:
        """Whether the locks must end now: this node leaves, or a shutdown has come to stop the agent."""
        return self._view.is_leaving or bool(self._final_clients)

    @property
    def _has_claims(self) -> bool:
        state, me = self._view.state, self._view.me
        is_user = any(me in ticket.users for ticket in state.tickets.values())
        return is_user or bool(state.applications.locks.claims_of(me))

    def reconcile(self) -> None:
        """Reply to the clients whose condition now holds, and advance a leave."""
        view = self._view
        view.set_quorum_ending(is_ending=self._is_quorum_ending())
        if view.state.poweroff and not view.is_shutting_down:
            self._power_off_if_requested()
        is_committed = view.is_departure_committed and view.can_classify_stops
        if self._shutdown_clients and is_committed and not self._is_awaited():
            self._reply_all(self._shutdown_clients)
        if self._final_clients and view.now < self._stay_until and self._is_freeing_mount():
            self._freeing_until = Usec(view.now + QUORUM_USEC)
        if view.ends_with_lease and view.is_current and not self._is_lost_proposed:
            self._declare_lost()
        if self._final_clients and self._is_done() and not self._is_awaited() and not self._must_stay():
            self._reply_all(self._final_clients)
        if self._state is not DepartureState.STAYING:
            self._reconcile_leave()

    def tick(self) -> None:
        """Reply to the clients whose wait has ended. A shutdown or an agent stop then continues anyway."""
        success = ExitStatus.SUCCESS
        text = "shutting down without notifying the cluster: the change was not committed in time"
        text = "" if self._view.is_departure_committed else text
        self._reply_overdue(self._shutdown_clients, success, text)
        must_stay = self._final_clients and self._is_done() and self._must_stay()
        must_stay = must_stay or self._view.now < self._freeing_until or self._stays_for_failed_stop()
        must_renew = self._must_renew() and self._is_quorate()
        for clients, stays in (self._final_clients, must_stay), (self._agent_stop_clients, must_renew):
            for client in clients if stays else ():
                clients[client] = Usec(self._view.now + QUORUM_USEC)
                self._view.outbox.put(Extend(client=client, span=EXTENSION_USEC))
        text = "shutting down although the cluster still lists units as running on this node"
        self._reply_overdue(self._final_clients, success, "" if self._is_done() else text)
        text = "the agent's stop was not committed and units still run: the watchdog will reset this node"
        self._reply_overdue(self._agent_stop_clients, success, text if self._may_watchdog_fire() else "")
        if self._leave_clients and self._check_at <= self._view.now:
            self._check_leave()
        if self._state is DepartureState.LEAVE_PROPOSED:
            self._reply_overdue(self._leave_clients, ExitStatus.OUTCOME_UNKNOWN, OUTCOME_UNKNOWN_TEXT)
        else:
            self._reply_overdue(self._leave_clients, ExitStatus.TIMEOUT, self._explain_timeout())
        if not self._leave_clients and (self._is_forced or self._state is DepartureState.LEAVING):
            self._time_out_leave()

    # Shutdown and agent stop

    def shut_down(self, client: int) -> None:
        """Begin a shutdown, and reply when the log lists this node as leaving.

        The units are still running, and their stop jobs wait for the reply. Their stop barriers then stop
        the dependents on other nodes.
        """
        self.shutdown_begun()
        self._shutdown_clients[client] = Usec(max(self._view.now + QUORUM_USEC, self._ready_by))

    def shutdown_begun(self, *, is_rescue: bool = False) -> None:
        """Record that the machine is shutting down, and propose ``leaving``. Later calls do nothing."""
        if is_rescue:  # synod-shutdown.service may have called first
            self._view.set_rescuing()
            self._view.outbox.enqueue(self._view.specs)
        if self._view.is_shutting_down:
            return
        self._view.set_shutting_down()
        if not self._view.are_units_read and not self._view.is_booting:
            self._ready_by = Usec(self._view.now + START_USEC)
        self._view.outbox.enqueue(self._view.specs)
        if self._view.is_member:
            self._hand_over()
            # Retry indefinitely: the planner uses this node as long as the log lists it as online.
            self._propose(NodeState.LEAVING, FOR_EVER)

    def set_other_jobs(self, *, has_others: bool) -> None:
        """Record whether PID 1 is still stopping other units than the agent."""
        self._has_other_jobs = has_others

    def _stays_for_failed_stop(self) -> bool:
        """Whether the last wait of a shutdown is repeated, because an exclusive unit has not stopped.

        The agent stays while other units stop. They may have the resource, and the watchdog must not cut
        their stops short. The watchdog is of no use without a quorum, or if a device replaces it.
        """
        view = self._view
        is_over = any(until <= view.now for until in self._final_clients.values())
        if not is_over or view.ends_with_lease or self._is_done() or not self._may_run_any():
            return False
        if self._has_other_jobs and view.now < self._stay_until:
            return True
        if (
            view.is_watchdog_running
            and self._is_quorate()
            and (view.is_self_fencing or not view.is_lease_useless)
        ):
            view.set_ends_with_lease()
        return view.ends_with_lease

    def end_with_lease(self) -> None:
        """Let the watchdog end a shutdown that PID 1 does not continue."""
        self._view.set_ends_with_lease()

    def _declare_lost(self) -> None:
        """Announce the watchdog once it is armed, and let the lease run out (docs/safety.md, 4.2)."""
        view = self._view
        if self._may_watchdog_fire():
            self._is_lost_proposed = True
            since = view.state.nodes[view.me].since
            command = SetNode(
                node=view.me, state=NodeState.LOST, boot=view.boot, has_watchdog=True, since=since
            )
            self._proposals.put(command, lambda _: self._reply_all(self._final_clients))
            text = "A unit has not stopped. The machine is reset unless it is off before its lease expires."
            view.outbox.report(MessageId.STOP_FAILED, PRIORITY_ERROR, text)

    def _power_off_if_requested(self) -> None:
        """Power this machine off if the last entry about this node is that of ``synodctl poweroff``."""
        view = self._view
        if view.is_current and view.state.nodes[view.me].since == view.state.poweroff:
            self.shutdown_begun()  # the barriers of other nodes may arrive before PID 1's signal
            view.outbox.put(PowerOffMachine())

    def stop_agent(self, client: int) -> None:
        """Reply when the agent may exit. Outside a shutdown, first commit ``unattended``."""
        view = self._view
        self._stay_until, self._vote_until = Usec(view.now + LEAVE_USEC), Usec(view.now + VOTE_USEC)
        if not view.has_log or (view.is_shutting_down and not view.is_current):
            self._reply(client, ExitStatus.SUCCESS, "")
        elif view.is_shutting_down:
            grace = LOCK_GRACE_USEC if view.enforced_locks else 0
            self._final_clients[client] = Usec(view.now + grace + QUORUM_USEC)
        else:
            self._agent_stop_clients[client] = Usec(view.now + AGENT_STOP_USEC)
            self._is_stop_proposed, self._linger_until = False, None

    def reconcile_agent_stop(self) -> None:
        """Propose ``unattended`` for the clients of an agent stop, and reply once the agent may exit."""
        if not self._agent_stop_clients:
            return
        # Wait for the registration, which would otherwise list this node as online again.
        if self._view.is_current and not self._is_stop_proposed:
            self._is_stop_proposed = True
            self._hand_over()
            self._propose(NodeState.UNATTENDED, AGENT_STOP_USEC)
        if self._may_agent_stop():
            self._reply_all(self._agent_stop_clients)

    def _may_agent_stop(self) -> bool:
        view = self._view
        if self._may_watchdog_fire():
            return False
        if not self._is_stop_proposed and view.are_units_read and not self._may_run_any():
            return True  # it is not registered, and there is nothing to protect
        row = view.state.nodes.get(view.me)
        if view.is_registered and (row is None or row.state is NodeState.UNATTENDED):
            is_releasing = view.is_agent_ending and not self._proposals.is_idle
            is_releasing = is_releasing and (self._is_quorate() or not view.is_quorum_ending)
            self._linger_until = self._linger_until or Usec(view.now + LINGER_USEC)
            is_lingering = view.now < self._linger_until and view.is_leading and self._peers_that_need_me()
            return not (self._is_awaited() or self._must_renew() or is_releasing or is_lingering)
        # With an expiring lease, a disarmed watchdog means that all exclusive units have stopped.
        if view.must_stop_exclusive or (view.is_alone and view.keeps_grants):
            return True
        return view.is_quorum_ending and not self._is_quorate()

    def _is_voter(self) -> bool:
        return self._view.me in self._voters()

    def _is_quorum_ending(self) -> bool:
        """Whether a voter has announced its departure, and the online voters are no majority.

        The members of etcd may run on the nodes. So with etcd, a shutdown counts each node as a voter.
        """
        nodes, voters = self._view.state.nodes, self._voters()
        if not voters and self._view.is_shutting_down:
            rows = (row for row in nodes.values() if row.state is not NodeState.LEFT)
            voters = tuple(row.name for row in rows if row.role is not RequestedRole.SATELLITE)
        states = [nodes[name].state for name in voters if name in nodes]
        is_planned = NodeState.LEAVING in states or NodeState.UNATTENDED in states
        return is_planned and states.count(NodeState.ONLINE) < majority(len(voters))

    def _peers_that_need_me(self) -> list[NodeRow]:
        """List the nodes in contact if this node votes and the quorum is ending."""
        view = self._view
        if not (view.is_quorum_ending and self._is_voter()):
            return []
        return [row for name, row in view.state.nodes.items() if view.is_in_contact(name)]

    def _is_awaited(self) -> bool:
        """Whether this node's vote is needed to make it a learner, or to withdraw a peer's watchdog."""
        peers = self._peers_that_need_me() if self._is_quorate() else ()
        states = [row.state for row in peers if row.has_watchdog]
        return self._is_needed() or NodeState.ONLINE in states or NodeState.LEAVING in states

    def _must_stay(self) -> bool:
        """Whether a peer that shuts down needs this node as its parent, or its vote to release its grants.

        That peer's own timeouts limit the wait: it disconnects at most QUORUM_USEC after its stop jobs.
        """
        leaving = (row.name for row in self._peers_that_need_me() if row.state is NodeState.LEAVING)
        is_needed = any(name in self._view.children or name in self._view.grant_holders for name in leaving)
        return is_needed or self._must_renew() or self._must_pass_vote()

    def _must_pass_vote(self) -> bool:
        """Whether the quorum would end with this voter, although a promotion or a demotion can save it.

        The leader's own list of voters includes a change that it has not sent yet.
        """
        view, voters = self._view, self._voters()
        online = [row for row in self._peers_that_need_me() if row.state is NodeState.ONLINE]
        has_learner = any(row.name not in voters and row.voting_role.may_administer for row in online)
        is_one_too_many = 2 * sum(row.name in voters for row in online) == len(voters) > 0
        is_possible = replaces_voters(view.state) and view.now < self._vote_until and self._is_quorate()
        return (
            has_learner or is_one_too_many or (view.is_leading and self._is_committing())
        ) and is_possible

    def _must_renew(self) -> bool:
        """Whether a peer needs this vote to renew a ticket while its units stop (docs/safety.md, 3.15)."""
        state = self._view.state
        peers = self._peers_that_need_me() if state.tickets and self._view.now < self._stay_until else []
        return any(is_ending_use(row, state.tickets, state.rows) for row in peers)

    def _is_done(self) -> bool:
        """Whether the log has recorded the stops of this node's shutdown."""
        is_listed = self._view.state.may_run_exclusive(self._view.me) or self._has_claims
        return not is_listed and not self._has_unreported_ends()

    def _has_unreported_ends(self) -> bool:
        """Whether a local instance of a per-node unit is down or stopping, but the log lists it as running.

        If the agent exited now, the log would be wrong until this node returns.
        """
        view = self._view
        rows = (view.row(unit) for unit in view.specs if not view.is_exclusive(unit))
        listed = (row.unit for row in rows if view.me in row.observed and not row.has_ended_on(view.me))
        return any(not seen.is_up or seen.job == "stop" for seen in map(view.observed, listed))

    # Leaving the cluster

    def leave(self, client: int, *, is_forced: bool = False, is_trial: bool = False) -> None:
        """Stop this node's units, leave the cluster permanently, and reply. A trial changes nothing.

        A forced leave commits nothing, so the other nodes still list this node. The reply is NOT_CONFIGURED
        if this node is not a member, NOT_QUORATE without a quorum, FAILURE if a unit cannot be stopped,
        TIMEOUT after LEAVE_USEC, REFUSED if no administrator or no quorum would remain, a unit is left
        alone, a lock is bound or the log refuses ``left``, and OUTCOME_UNKNOWN if the commit of ``left`` was
        not seen.
        """
        view = self._view
        is_first = not is_forced and self._state is DepartureState.STAYING
        if is_first and view.has_log and not self._is_quorate():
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
        self._leave_clients[client] = Usec(view.now + LEAVE_USEC)
        self._check_at, self._quorate_at, self._shown = Usec(view.now + CHECK_USEC), view.now, ""
        if is_forced:
            if not self._is_forced:
                self._apply(DepartureInput.FORCE)
            view.outbox.enqueue(view.specs)
        elif self._state is DepartureState.STAYING:
            self._apply(DepartureInput.LEAVE)
            view.outbox.enqueue(view.specs)
            self._leaving_proposal = self._propose(NodeState.LEAVING, LEAVE_USEC, self._leaving_settled)

    def _leaving_settled(self, _: Change | None) -> None:
        self._leaving_proposal = 0

    def _check_leave(self) -> None:
        """End a leave that cannot succeed, or tell its clients what it waits for."""
        view = self._view
        self._check_at = Usec(view.now + CHECK_USEC)
        if self._is_quorate() or self._state is not DepartureState.LEAVING:
            self._quorate_at = view.now
        if self._quorate_at + NO_QUORUM_USEC <= view.now:
            self._reply_all(self._leave_clients, ExitStatus.NOT_QUORATE, NO_QUORUM_TEXT)
        elif not self._is_left_proposed and (failure := self._failed_stop(is_forced=self._is_forced)):
            self._reply_all(self._leave_clients, ExitStatus.FAILURE, failure)
        elif (text := f"waiting for {self._awaited()}") != self._shown:
            self._shown = text
            for client in self._leave_clients:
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
        view, others = self._view, [name for name in self._voters() if name != self._view.me]
        absent = [name for name in others if name not in view.connected]
        would_lose_quorum = absent and len(others) - len(absent) < majority(len(others))
        if would_lose_quorum and self._is_voter():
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

    def _reconcile_leave(self) -> None:
        if self._is_forced:
            self._reconcile_forced()
            return
        may_go = self._state is DepartureState.LEAVING and not self._has_claims
        if may_go and self._view.is_departure_committed and not self._units_to_stop(is_forced=False):
            if self._is_last():
                self._apply(DepartureInput.LAST_NODE)
            elif not self._is_voter() or self._has_successor():
                self._apply(DepartureInput.GRANTS_RELEASED)
                self._hand_over()
                self._is_left_proposed = True
                self._propose(NodeState.LEFT, LEAVE_USEC, self._left_settled)
        if self._state is DepartureState.LEAVE_COMMITTED and (not self._is_voter() or self._is_last()):
            self._finish_leave(DepartureInput.NOT_NEEDED_AS_VOTER)

    def _reconcile_forced(self) -> None:
        view = self._view
        if not view.are_units_read:
            return
        for unit, spec in view.specs.items():
            seen = view.observed(unit)
            is_waiting = seen.active == "deactivating" or seen.job or unit in view.stop_failed
            if spec.is_exclusive and not seen.is_down and not is_waiting:
                view.jobs.stop(unit)
        if not (self._may_run_any() or self._may_watchdog_fire() or view.ticket_deadlines or view.claimed):
            self._finish_leave(DepartureInput.UNITS_STOPPED)

    def _left_settled(self, change: Change | None) -> None:
        if change is not None and not change.refusal:
            self._apply(DepartureInput.COMMITTED)
            return
        self._is_left_proposed = False
        self._apply(DepartureInput.NOT_COMMITTED)
        self._propose_online()
        if self._is_forced:
            return  # a forced leave keeps its clients, because their deadline is its timeout
        if change is None:
            self._reply_all(self._leave_clients, ExitStatus.OUTCOME_UNKNOWN, OUTCOME_UNKNOWN_TEXT)
        else:
            text = f"this node has not left the cluster: {change.refusal}"
            self._reply_all(self._leave_clients, ExitStatus.REFUSED, text)

    def _time_out_leave(self) -> None:
        row = self._view.state.nodes.get(self._view.me)
        # A forced leave proposes nothing, but an ordinary leave before it may have committed ``leaving``.
        needs_undo = not self._is_forced or (row is not None and row.state is NodeState.LEAVING)
        if self._leaving_proposal:
            needs_undo = True
            self._proposals.withdraw(self._leaving_proposal)  # a retry could be committed after the undo
        self._apply(DepartureInput.TIMED_OUT)
        if needs_undo and self._state is DepartureState.STAYING:
            self._propose_online()

    def _finish_leave(self, cause: DepartureInput) -> None:
        self._apply(cause)
        self._reply_all(self._leave_clients)
        self._view.outbox.put(Left())

    def _propose_online(self) -> None:
        """Undo the ``leaving`` entry of a leave that has failed, unless a shutdown needs that entry."""
        self._view.outbox.enqueue(self._view.specs)
        if not self._view.is_shutting_down:
            self._propose(NodeState.ONLINE, FOR_EVER)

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
        if not self._is_forced and not self._is_quorate():
            return "a quorum; to leave without it, run: synodctl leave --force"
        units = self._units_to_stop(is_forced=self._is_forced) or list(self._view.lapsed)
        if self._view.enforced_locks and not units:
            return "the holders of locks; see: synodctl list-locks"
        if units or self._is_forced:
            return f"the stop of {', '.join(units) or 'the exclusive units'}"
        is_uncommitted = self._leaving_proposal or self._state is DepartureState.LEAVE_PROPOSED
        return "the commit of the request" if is_uncommitted else "another node to replace this voter"

    # Proposals and replies

    def _propose(
        self, state: NodeState, timeout_usec: Usec, settled: Callable[[Change | None], None] | None = None
    ) -> int:
        """Propose this node's new state, and withdraw the announcement of its watchdog unless it shuts down.

        A node that stays must arm the watchdog before announcing it again. Returns the proposal's number.
        """
        view = self._view
        command = SetNode(
            node=view.me,
            state=state,
            boot=view.boot,
            has_watchdog=None if view.is_shutting_down and state is NodeState.LEAVING else False,
            origin=view.origin,
            is_shutdown=view.is_shutting_down and state is NodeState.LEAVING,
        )
        return self._proposals.put(command, settled or (lambda _: None), timeout_usec=timeout_usec)

    def _reply_all(self, clients: Clients, status: ExitStatus = ExitStatus.SUCCESS, text: str = "") -> None:
        for client in clients:
            self._reply(client, status, text)
        clients.clear()

    def _reply_overdue(self, clients: Clients, status: ExitStatus, text: str) -> None:
        for client in [client for client, until in clients.items() if until <= self._view.now]:
            del clients[client]
            self._reply(client, status, text)

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._view.outbox.put(Reply(client=client, status=status, text=text))
