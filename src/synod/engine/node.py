# SPDX-License-Identifier: LGPL-2.1-or-later
"""The node: a state machine without I/O, which both the agent and the simulator drive.

A *step* handles one event. It then repeats *rounds* until no work is left. Each round performs the first of
these tasks that has pending work:

1. Pass the queued events to the log, and apply the entries that the log has committed.
2. Reconcile the queued units: compare each unit with its grants, its desired state and its providers, and
   start or stop it accordingly. Units beyond the step's budget wait for later ticks (context/budget.py).
3. Reply to waiting clients and update the watchdog. On the leader, also check the other nodes for failures,
   and *plan*: propose the grants to make and to revoke.

An event that only the log handles, such as a heartbeat, skips these rounds if the log does nothing but send
messages and no timer of a component has expired. So does gossip about a peer on a child.

An exception in the work for a single unit sets it aside (context/defects.py), and one in applying an entry
leaves that entry out (cluster/replica.py). One in a request fails it, and one in a Dispensable component
skips that. Any other ends the agent.

Invariants:

- The node decides about a unit from the applied log, the readiness that agents report, its lease and the
  unit's state in PID 1. An entry that is not applied yet grants nothing. Every step ends by reconciling the
  units that it affected, or by postponing them.
- The node does not know which backend (Raft or etcd) keeps its log. It proposes commands, and applies the
  committed entries in order.
- Each agent *registers* when it starts: it proposes an entry that lists its node as online. Until that entry
  is applied, the entries are a *replay* of the past, and the node does not act on them, except
  that it stops its exclusive units if an armed watchdog would otherwise reset the machine.
"""

from collections import Counter
from collections.abc import Hashable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Final, assert_never

from synod.base.exits import ExitStatus
from synod.base.ids import Epoch, Index, NodeName, Term, UnitName
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.usec import Usec, sooner
from synod.engine.cluster.log_adapter import GROWTH_BYTES_MIN, Compaction, LogAdapter
from synod.engine.cluster.replica import (
    ApplyEntry,
    Replica,
    apply_entry,
    find_culprits,
    read_entry,
    read_snapshot,
)
from synod.engine.cluster.suspicion import Suspicions
from synod.engine.cluster.voters import first_voters
from synod.engine.components import Components, Dispensable
from synod.engine.context.budget import UNITS_MAX
from synod.engine.context.defects import is_confinable
from synod.engine.context.timers import Action
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.fencing.lease import Lease, LeaseTiming
from synod.engine.peer_router import PeerRouter
from synod.engine.protocol import events
from synod.engine.protocol.effects import Effect, LogClosed, Reply
from synod.engine.protocol.messages import LeaseReply
from synod.engine.protocol.requests import (
    ConfirmOff,
    FenceNode,
    HoldRequest,
    Leave,
    LeaveForShutdown,
    Request,
    StopAgent,
)
from synod.engine.request_router import route_request
from synod.engine.unit_router import UnitRouter
from synod.engine.units.instance import RunState
from synod.engine.units.outages import Outages
from synod.engine.units.reset import reset_local_units
from synod.log.protocol import events as log_events
from synod.log.protocol.effects import Committed, Install
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Answered
from synod.log.protocol.interface import Backend
from synod.log.relay.machine import RelayedLog
from synod.model.commands import (
    AskRegistry,
    CloseLog,
    Command,
    Fenced,
    NodeState,
    NoOp,
    Origin,
    PreferParent,
    ReportUnnamed,
    RequestedRole,
    ResetFailed,
    SaveMember,
    SetNode,
)
from synod.model.encoding import encode_command
from synod.model.levels import SUPPORTED_LEVEL
from synod.model.local_locks import LocalLock
from synod.model.saved_state import SavedState
from synod.model.snapshot import encode_state
from synod.model.state import Change, ClusterState

ROUNDS_MAX: Final = 10_000
"""The limit on rounds in one step. The work that an event causes is finite, so reaching it is a defect."""
_VITAL: Final = (ConfirmOff, FenceNode, Leave, LeaveForShutdown, StopAgent)
"""The requests that act on fencing or the watchdog, whose state must not be left half changed."""


def _skipped(component: object) -> str:
    return f"skip some of its work ({type(component).__name__})"


class Node:
    """A member of a cluster, or a node that is about to become a member."""

    def __init__(
        self,
        *,
        name: NodeName,
        boot: str,
        agent: int,
        log_core: Backend,
        is_booting: bool,
        gates: Mapping[UnitName, Epoch],
        up_files: tuple[UnitName, ...],
        stops: tuple[UnitName, ...] = (),
        saved_states: Mapping[UnitName, SavedState] | None = None,
        watchdog_deadline: Usec | None = None,
        lease: LeaseTiming | None = None,
        origin: Origin | None = None,
        growth_bytes_min: int = GROWTH_BYTES_MIN,
        units_max: int = UNITS_MAX,
        level: int = SUPPORTED_LEVEL,
        members: Mapping[NodeName, RequestedRole] | None = None,
    ) -> None:
        """Create a node. ``log_core`` must not have handled any event yet.

        ``boot`` identifies the node's *incarnation*, which lasts until the node reboots or returns after it
        was fenced. ``agent`` identifies this agent process, and increases with every start of the agent.

        Five arguments hold the files that an earlier agent of this boot left in /run/synod: ``gates`` (the
        grant files, with their epochs), ``up_files`` (the providers that were up), ``stops`` (the units for
        which it had requested a stop job), ``saved_states`` (see context/saved_state.py) and
        ``watchdog_deadline`` (None if the watchdog is disarmed).

        The log is not compacted before it has grown by ``growth_bytes_min`` bytes. ``level`` is the feature
        level that the agent supports. ``members`` are the saved members, which a joining node contacts.
        ``units_max`` is the budget of a step.
        """
        self.view = NodeView(
            me=name,
            boot=boot,
            agent=agent,
            is_booting=is_booting,
            has_log=log_core.is_founded,
            stops=stops,
            origin=origin,
            level=level,
        )
        self.log_core: Final = RelayedLog(
            log_core, agent, lambda peer: peer == name or peer in self.view.connected
        )
        self.apply_entry: ApplyEntry = apply_entry
        self.trouble = ""
        """The reason why this node can no longer use the log; empty while the log works."""
        self._log = LogAdapter(self.view, self.log_core)
        self._compaction = Compaction(self.view, self._log.post, growth_bytes_min)
        self._components = Components(
            self.view,
            self.log_core,
            self._log,
            open_gates=dict(gates),
            up_files=up_files,
            saved_states=dict(saved_states or {}),
            lease=lease or LeaseTiming(),
            watchdog_deadline=watchdog_deadline,
            units_max=units_max,
        )
        self._was_complete = False
        """Whether this node could report on its units when the current step began."""
        self.commit_latency: Final = self._components.proposals.latency
        self.fencings: Final[Counter[tuple[NodeName, str]]] = Counter()
        """The number of Fenced entries outside a replay, by node and proof."""
        self._unit_router = UnitRouter(self.view, self._components)
        self._peer_router = PeerRouter(self.view, self._components, self._log, members or {})
        self.tiers: Final = self._peer_router.tiers
        self._components_deadline: Usec | None = Usec(0)
        """The earliest computed deadline of the components, as of the last step that reconciled them."""

    @property
    def readiness(self) -> Readiness:
        """The component that records which units are up on which nodes."""
        return self._components.readiness

    @property
    def start_check(self) -> StartCheck:
        """The component that decides whether a unit may start, has to wait, or cannot start."""
        return self._components.start_check

    @property
    def outages(self) -> Outages:
        """The component that decides whether a unit is down past its time to start."""
        return self._components.outages

    def run_state(self, unit: UnitName) -> RunState | None:
        """Return the state of an exclusive unit on this node; None unless this node holds its grant."""
        return self._components.exclusive.run_state(unit)

    def awaits_dependents(self, unit: UnitName) -> bool:
        """Whether the stop of a local unit waits for the units that depend on it."""
        return self._components.barriers.is_awaited(unit)

    @property
    def is_failback_delayed(self) -> bool:
        """Whether this node will move a group when its FailbackDelaySec= is over."""
        return self._components.planning.is_failback_delayed or self._components.floating.is_failback_delayed

    @property
    def lease(self) -> Lease:
        """This node's lease."""
        return self._components.lease

    @property
    def watchdog_state(self) -> str:
        """The state of this node's watchdog for ``synodctl status``: armed, disarmed or missing."""
        if self.view.is_watchdog_running is False:
            return "missing"
        return "armed" if self._components.watchdog.may_fire or self.view.ticket_deadlines else "disarmed"

    @property
    def log_obstacle(self) -> str:
        """What keeps the log from taking this node's writes, other than absent voters; empty if unknown."""
        return self.trouble or self.log_core.obstacle

    @property
    def quorum_problem(self) -> str:
        """Why this node has no quorum, as the answer to a request; empty if it has one."""
        cause = self.log_obstacle or "this node cannot reach a majority of the voters"
        return "" if self.log_core.quorate else f"no quorum: {cause}"

    @property
    def may_be_forced_alone(self) -> bool:
        """Whether this node has booted without its partner, and a forced confirm-off would let it go on."""
        return self._components.tiebreak.may_be_forced

    @property
    def tie(self) -> str:
        """Why this voter waits for the other of two voters, and what to do; empty if it does not wait."""
        return self._components.tiebreak.advice

    @property
    def suspicions(self) -> Suspicions:
        """The results of gossip about the peers."""
        return self._components.suspicions

    @property
    def refused_messages(self) -> int:
        """The number of messages that this agent has refused because their senders lacked the right."""
        return self._components.authorization.refusals.count

    @property
    def replica(self) -> Replica:
        """The comparison of this node's state with that of its peers."""
        return self._components.replica

    @property
    def state(self) -> ClusterState:
        """This node's copy of the replicated state."""
        return self.view.state

    @property
    def tracked_units(self) -> tuple[UnitName, ...]:
        """The units that the host must watch until they stop, even if their local annotation is removed.

        These are the units that have a grant or a pre-existing instance on this node, or that this node has
        announced as up, or that have the deadline of a ticket, or whose first annotation it has missed.
        """
        me, exported = self.view.me, self._components.readiness.exported
        is_watched = self._components.late.is_watched
        listed = (
            unit
            for unit, row in self.state.rows.items()
            if row.grant_on(me) is not None or me in row.found or exported(unit) or is_watched(unit)
        )
        return tuple(dict.fromkeys([*listed, *self.view.ticket_deadlines]))

    @property
    def requested_units(self) -> set[UnitName]:
        """The units for which a start or stop request is waiting."""
        return {request.unit for request in self._components.start_requests.waiters.waiting.values()}

    @property
    def may_run_exclusive(self) -> bool:
        """Whether an exclusive unit may be running on this node."""
        return not self.view.are_units_read or self._components.exclusive.may_run_any

    @property
    def has_ended(self) -> bool:
        """Whether a shutdown has stopped all exclusive units of the incarnation that the log lists.

        The host then saves ``view.boot`` on disk, and passes it to the next boot as ``Origin.ended``.
        """
        view, row = self.view, self.state.nodes.get(self.view.me)
        is_down = not self.may_run_exclusive
        return view.is_shutting_down and is_down and row is not None and row.boot == view.boot

    @property
    def deadline(self) -> Usec | None:
        """The time at which the host must call step() with a Tick; None if no timer is running."""
        return sooner(self.log_core.deadline, self._own_deadline)

    @property
    def _own_deadline(self) -> Usec | None:
        return sooner(self._components_deadline, self.view.timers.deadline)

    def resume_locks(self, locks: tuple[LocalLock, ...]) -> None:
        """Take over the descriptors of an earlier agent. The host must call this before the first step."""
        for lock in locks:
            self._components.locks.handle(events.LockOpened(lock=lock))

    def set_boot_time(self, usec: int) -> None:
        """Set when CLOCK_BOOTTIME was 0, in microseconds since 1970. Only the times of alarms use it."""
        self._components.proposals.set_boot_time(usec)

    def step(self, event: events.Event, now: Usec) -> tuple[Effect, ...]:
        """Handle one event, and return the effects in the order in which they must be executed.

        ``now`` is the time on CLOCK_BOOTTIME, and must never decrease. After any exception, including the
        ReplicaError of cluster/replica.py, the node must not be used again.
        """
        self.view.set_time(now)
        self._components.proposals.set_time(now)
        self._components.budget.begin_step()
        self.view.defects.begin_step()
        self._was_complete = self._components.reporter.observations.is_complete
        deadline = self._own_deadline
        is_early = deadline is None or now < deadline
        self._handle(event)
        is_minor = events.is_for_the_log(event) or (self.view.is_child and events.is_about_a_peer(event))
        if is_early and is_minor and not self._log.drive(self):
            return self.view.outbox.take()
        for _ in range(ROUNDS_MAX):
            if not self._advance():
                self._components_deadline = self._components.deadline
                return self.view.outbox.take()
        raise AssertionError(f"the step has not converged after {ROUNDS_MAX} rounds")

    # Events

    def _handle(self, event: events.Event) -> None:  # noqa: C901 (a table, one case per kind)
        components = self._components
        match event:
            case events.Tick():
                self._tick()
            case events.Batch():
                for one in event.events:
                    self._handle(one)
            case events.Received(peer=peer, message=message):
                self._peer_router.receive(peer, message)
            case events.PeerConnected(peer=peer, role=role, kind=kind):
                self._peer_router.connected(peer, role, kind)
            case events.PeerLost(peer=peer, is_silent=is_silent, is_hung=is_hung):
                self._peer_router.lost(peer, is_silent=is_silent, is_hung=is_hung)
            case events.Persisted(seq=seq):
                self._log.post(log_events.Persisted(seq=seq))
            case events.SnapshotPersisted(index=index):
                self._log.post(log_events.SnapshotPersisted(index=index))
            case events.PersistFailed(seq=seq, reason=reason):
                text = f"a write failed ({reason}), so this node has stopped voting until the disk works"
                self._log.post(log_events.PersistFailed(seq=seq, reason=text))
            case Answered():
                self._log.post(event)
            case events.UnitObserved() | events.UnitRefreshed() | events.JobDone() | events.SpecsLoaded():
                self._unit_router.handle(event)
            case events.UnitsEnded():
                components.watchdog.forced_stops.note_ended(event)
            case events.LockOpened() | events.LockClosed():
                components.locks.handle(event)
            case events.SiteReceived() | events.SiteLinkLost():
                components.site.handle(event)
            case events.GateQueued(unit=unit):
                with self.view.defects.confine(unit):
                    components.prefetch.gate_queued(unit)
                    components.start_requests.gate_queued(unit)
            case events.JobDropped(unit=unit, is_late=is_late):
                with self.view.defects.confine(unit):
                    components.start_requests.cancellations.job_dropped(unit)
                    components.start_requests.restarts.job_dropped(unit, is_late=is_late)
                    components.stop_requests.job_dropped(unit, is_late=is_late)
                    components.per_node.job_dropped(unit)
            case (
                events.PeerStatusChanged()
                | events.PeerAnsweredProbe()
                | events.PeerFacts()
                | events.PeerRoundTrip()
                | events.NodeStalled()
                | events.OwnLinkChanged()
            ):
                components.failure_detector.observe(event)
                if isinstance(event, events.NodeStalled):
                    components.floating.contacts.stalled()
            case events.DevicesLoaded():
                components.reporter.devices.load(event)
            case events.DisksSeen():
                components.disks.handle(event, is_quorate=self.log_core.quorate)
            case events.DataSeen():
                components.data.handle(event)
            case events.OrdersDone():
                components.disks.reservations.handle(event)
            case events.TimeoutRead():
                components.job_notes.timeout_read(event)
            case events.ForeignAddresses(units=units):
                components.job_notes.note_foreign(units)
            case events.TimerRead():
                components.missed_runs.handle(event)
            case events.WatchdogChecked():
                components.watchdog.checked(event)
            case events.UnfencingChecked():
                self.view.set_awaits_unfencing(is_pending=event.is_pending)
                self.view.outbox.enqueue(self.view.specs)
            case events.MembershipRefused():
                components.floating.set_refused(is_refused=event.is_refused)
            case events.HardwareRead():
                components.reporter.registration.note_hardware(event)
            case events.ManagerChecked():
                components.unresponsive.checked(event)
            case events.JobsListed():
                components.departure.shutdown.note_other_jobs(has_others=event.has_others)
            case events.Forged(text=text):
                components.rogues.forged(text)
            case events.CopyRefused(node=node, address=address):
                components.rogues.copy_refused(node, address)
            case events.FenceReported():
                components.fencing.reported(event)
            case events.StopPropagated(job=job, units=units):
                components.stop_causes.propagated(job, units)
            case events.StopFollowed():
                components.stop_requests.followed(event)
            case events.BootOver():
                self.view.set_booted()
                components.mirrors.boot_over()
                components.start_requests.boot_over()
            case events.ShutdownBegun(is_rescue=is_rescue):
                components.departure.shutdown.begin(is_rescue=is_rescue)
            case events.RequestReceived(client=client, request=request):
                self._serve(client, request)
            case events.ClientGone(client=client):
                components.moves.gone(client)
                components.rolling.gone(client)
                if not components.start_requests.gone(client):
                    components.stop_requests.gone(client)
            case _:
                assert_never(event)

    def _serve(self, client: int, request: Request) -> None:
        """Handle a request. After a defect, fail it, but let a stop proceed."""
        view, unit = self.view, getattr(request, "unit", None)
        try:
            route_request(view, self._components, client, request, quorum_problem=self.quorum_problem)
        except Exception as error:
            if isinstance(request, _VITAL) or not is_confinable(error):
                raise
            if unit is None:
                text = view.defects.warn(error, "fail a request")
            else:
                view.defects.blame((unit,), error)
                text = view.defects.aside[unit]
            self._handle(events.ClientGone(client=client))
            status = ExitStatus.SUCCESS if isinstance(request, HoldRequest) else ExitStatus.OUTCOME_UNKNOWN
            view.outbox.put(Reply(client=client, status=status, text=text))

    def _tick(self) -> None:
        now, deadline = self.view.now, self.log_core.deadline
        if deadline is not None and deadline <= now:
            self._log.post(log_events.Tick())
        self.view.timers.fire(now, self._run_timer)
        if self._components_deadline is not None and self._components_deadline <= now:
            self._components.tick(now)
        if self.view.is_witness:
            self._log.hand_over_from_witness()

    def _run_timer(self, key: Hashable, action: Action) -> None:
        """Call an action. If its key is a component and a unit, a defect sets that unit aside."""
        if isinstance(key, tuple) and key[-1] in self.view.specs:
            with self.view.defects.confine(key[-1]):
                action()
        elif (owner := key[0] if isinstance(key, tuple) else key) in self._components.dispensable:
            with self.view.defects.tolerate(_skipped(owner)):
                action()
        else:
            action()

    # One round

    def _advance(self) -> bool:
        """Run one round; return whether another round is needed."""
        if not self._log.is_idle:
            self._log.drive(self)
            return True
        if self.view.outbox.has_work or self._components.budget.has_dependents:
            self._reconcile_units()
            return True
        self._reconcile_node()
        return not self._log.is_idle or self.view.outbox.has_work

    def _reconcile_units(self) -> None:
        """Reconcile the queued units, and the units whose start they affect."""
        components, defects = self._components, self.view.defects
        # The lease may have aged since the last step, and no unit may start under its former state.
        components.watchdog.refresh()
        queued = self.view.outbox.take_work()
        # What follows a unit without acting on it is never postponed.
        components.lease_need.note(queued)
        components.anchors.note(queued)
        components.floating.note(queued)
        defects.confine_each(queued, components.pending_starts.note)
        # Likewise for the leases of tickets: the start check and stop_lapsed() read their state.
        components.deadman.note(queued)
        self.tiers.subscription.note(queued)
        components.start_requests.note_changed(queued)
        touched = components.budget.admit(defects.count_round(queued), self._is_urgent, are_changed=True)
        affected = touched | components.budget.take_dependents()
        providers: set[UnitName] = set()  # each is reconciled once, because that visits all its users
        for unit in touched:
            with defects.confine(unit):
                components.mirrors.reconcile(unit)
                components.start_requests.stale_awaits.reconcile(unit)
                components.start_requests.restarts.reconcile(unit)
            with defects.confine(unit):
                affected |= components.start_check.affected_by(unit)
            spec = self.view.spec(unit)
            pulled_in = spec.pulled_in if spec is not None else ()
            for provider in (*pulled_in, *self.state.edges.bound_to.get(unit, ())):
                if provider not in providers:
                    providers.add(provider)
                    with defects.confine(provider):
                        components.mirrors.reconcile(provider)
        around = components.budget.admit(affected, self._is_urgent_dependent, are_changed=False)
        components.floating.wake(filter(self.view.is_floating, around))
        # Detect a user's stop of a waiting unit before the life cycle can start that unit.
        defects.confine_each(around, components.pending_starts.reconcile)
        if self.view.is_current:
            self._reconcile_current(touched, around)
        elif self.view.must_stop_exclusive and self.view.are_units_read and components.watchdog.may_fire:
            for unit in around:
                with defects.confine(unit):
                    components.exclusive.stop_for_lease(unit)
        components.controllers.reconcile_independent(around)
        components.controllers.stop_lapsed(around)
        if defects.aside:
            components.aside.reconcile(around | queued, is_armed=components.watchdog.may_fire)
        defects.confine_each(affected | queued, components.outages.note)

    def _reconcile_current(self, touched: dict[UnitName, None], around: dict[UnitName, None]) -> None:
        """Do the part of _reconcile_units() that needs a current state. ``around`` adds the dependents."""
        components, defects = self._components, self.view.defects
        defects.confine_each(around, components.stop_requests.resume)
        for unit in around:
            with defects.confine(unit):
                # Check for an exit before the life cycle can release the grant under which the unit ran.
                components.exit_reporter.reconcile(unit)
                components.first_checks.reconcile(unit)
                components.health.reconcile(unit)
        defects.confine_each(around, components.data.reconcile)
        defects.confine_each(around, partial(components.disks.reconcile, is_quorate=self.log_core.quorate))
        for unit in around:
            components.controllers.reconcile(unit)
            with defects.confine(unit):
                components.rechecks.reconcile(unit)
                components.reporter.observations.note_waiting(unit)
        for unit in touched:
            with defects.confine(unit):
                components.drift.reconcile(unit)
                components.missed_runs.note(unit)
                components.stop_failures.reconcile(unit)
                components.reporter.recheck(unit)
                components.job_notes.reconcile(unit)
                # Only after the life cycle has had its turn is it known that a unit stays down.
                if components.per_node.is_handled(unit):
                    components.reporter.observations.stays_down(unit)

    def _is_urgent(self, unit: UnitName) -> bool:
        """Whether a unit must not be postponed (docs/safety.md, 3.21)."""
        view = self.view
        if view.must_stop_for_lease(unit) or self._components.start_requests.waiters.is_awaited(unit):
            return True
        if view.jobs.is_own_stop(unit):
            return True  # its permit saves the cause of the stop, which the next agent needs
        if self._was_complete:
            return False
        # The peers take this node's first announcement as the truth about all of its units.
        return unit in view.live_units or unit in view.open_gates or self.readiness.exported(unit)

    def _is_urgent_dependent(self, unit: UnitName) -> bool:
        """Like _is_urgent(), for a unit whose provider has changed.

        Its gate may have to close before that provider stops, or to open before the provider's await ends.
        """
        return unit in self.view.open_gates or bool(self.view.observed(unit).job) or self._is_urgent(unit)

    def _reconcile_node(self) -> None:
        """Reconcile everything but units. The log is idle, and no unit is queued.

        Only work for the log or a queued unit causes another round. So a component that reads the result
        of another comes after it, or it might not see that result before the next event. The comments name
        the known cases. Any other change of the order still changes the order of effects and proposals.
        """
        components = self._components
        components.site.reconcile()
        components.barriers.recheck()
        components.start_requests.reconcile()
        components.stop_requests.reconcile()
        components.node_checks.reconcile()
        # After the stop requests, because a user's stop must not be undone, and after the checks.
        components.floating.reconcile()
        components.stop_failures.proofs.reconcile()
        components.elections.reconcile()
        self._reconcile_dispensable((components.provider_starts,))

        components.unresponsive.reconcile()
        components.lag.reconcile()
        components.deadman.reconcile()
        # After the deadman: the agent may stop only when no unit has the deadline of a ticket.
        components.agent_stop.reconcile()
        # After agent_stop, which passes its clients on to the departure.
        components.departure.reconcile()
        components.tiebreak.note_voters()
        # After these two, which find out whether the quorum is ending or depends on two voters. The watchdog
        # may then be withdrawn.
        components.anchors.reconcile()
        components.watchdog.reconcile()
        components.anchors.propose()
        # After the watchdog, which must be disarmed before the agent exits.
        components.departure.agent_exit.reconcile()
        # After the watchdog: like a gate, a lock is granted and revoked by the state of the lease.
        components.locks.reconcile()
        components.tenures.reconcile()
        # After the watchdog, which must be disarmed before a new incarnation begins.
        if components.watchdog.recover_from_fencing():
            components.reporter.registration.register_again()
            self._peer_router.greet_again()
        # After both: the reporter announces the watchdog once that is safe, and registers the incarnation.
        components.reporter.reconcile()
        # After the reporter, whose registration stays pending.
        if not self.view.is_registered and components.tiebreak.has_final_state:
            components.reporter.registration.end_replay()
            components.peers.replayed()
        # After the watchdog, which must be disarmed before a pause is confirmed.
        components.pause.reconcile()
        self._reconcile_dispensable((components.alarms,))

        components.fencing.review_held()
        components.manual_fencing.reconcile()
        components.failure_detector.reconcile()
        # After manual fencing: no node is switched off until a manual request for it has ended.
        components.switch_off.reconcile()
        components.tiebreak.reconcile()

        self._reconcile_dispensable(components.dispensable)
        self._unit_router.discard_forgotten()

        self._peer_router.greet()
        # After the watchdog, which begins and suspends the lease. The streams are idle without a lease.
        self.tiers.reconcile()
        # Earlier rounds have applied every committed entry, so the state is that of the commit index.
        self._compaction.reconcile(self.log_core.commit_index)

    def _reconcile_dispensable(self, components: Iterable[Dispensable]) -> None:
        for component in components:
            try:
                component.reconcile()
            except Exception as error:
                if not is_confinable(error):
                    raise
                self.view.defects.warn(error, _skipped(component))

    # Effects of the log (the Consumer protocol of cluster/log_adapter.py)

    def applied(self, entry: Committed) -> None:
        """Apply one committed entry to the replicated state, and queue the units that it changed."""
        components = self._components
        self._compaction.committed(entry)
        if entry.duplicate:
            # The entry repeats a proposal that was already applied. If the proposer still waits, the first
            # copy arrived inside a snapshot, so its result is unknown.
            components.proposals.settle(entry.req, None)
            return
        self.view.set_has_log()
        was_replay, level = not self.view.is_registered, self.state.level
        applied, (state, command, change) = self._apply(entry)
        self.view.set_state(state, change.nodes)
        testers = self.view.testers_of(change.attributes)
        nodes = change.nodes if change.is_about_nodes else ()
        self.view.set_rows_changed(state.rows if nodes else (*change.units, *change.offered, *testers))
        components.replica.state_changed((command, change))
        components.lease_need.note_locks()
        self._compaction.applied(applied, command, change)
        components.reporter.annotations.applied(command, change)
        components.fail_counts.applied(command, change)
        components.floating.wake(change.offered)
        self.view.outbox.enqueue((*change.units, *testers))
        for unit in change.units:
            components.start_requests.grace.note_entry(unit)
        self.view.outbox.enqueue([unit for name in nodes for unit in components.readiness.exports_of(name)])
        for name in change.nodes:
            row = self.state.nodes.get(name)
            if row is not None and row.state is NodeState.ONLINE:
                components.lease.registered(name)
        if self.view.me in nodes or state.level > level:  # a report may have waited for the level
            self.view.outbox.enqueue(self.view.specs)
        if state.level > level:
            self._log.level_changed()
        self._carry_out(command, change, entry)
        self.log_core.avoids_leading = self.view.is_witness
        components.leader_tasks.note(change)
        components.planning.note(change, testers)
        # Settling this agent's registration ends the replay, so the check for that comes afterwards.
        if applied is entry:  # the proposal of an entry that was left out ends after a pause
            components.proposals.settle(entry.req, change)
        if self.view.is_registered and was_replay:
            components.peers.replayed()
        elif nodes:
            components.peers.reconcile(nodes)
            components.outages.nodes_changed(nodes)

    def _apply(self, entry: Committed) -> tuple[Committed, tuple[ClusterState, Command, Change]]:
        """Apply an entry. If that raises, apply it without the host's additions, or else apply a NoOp.

        Returns the applied entry, and the result of apply_entry().
        """
        try:
            return entry, self.apply_entry(self.state, entry)
        except Exception as error:
            if not is_confinable(error):
                raise
            first = error
        view, components, kind = self.view, self._components, type(read_entry(entry)).__name__
        state = self._compaction.rebuild()
        try:
            result = apply_entry(state, entry)
        except Exception as error:
            if not is_confinable(error):
                raise
            state = self._compaction.rebuild()
            view.set_state(state)
            view.defects.warn(error, f"leave an entry of the log ({kind}) without effect")
            components.proposals.blame(entry.req, error, partial(find_culprits, state, entry.index))
            components.replica.left_out(entry.index, self._compaction.hasten)
            entry = replace(entry, payload=encode_command(NoOp()))
            return entry, self.apply_entry(state, entry)
        view.set_state(state)
        view.defects.warn(first, f"omit an entry of the log ({kind}) from its events and its history")
        return entry, result

    def _carry_out(self, command: Command, change: Change, entry: Committed) -> None:
        """Perform the local action of a command that does more than change the replicated state."""
        if isinstance(command, ResetFailed):
            reset_local_units(self.view, change.units)
            self._components.retries.reset(command.units or None)
            self._components.job_notes.reset(command.units)
            self._components.start_requests.failed_helpers.reset(command.units)
        elif isinstance(command, AskRegistry) and not change.refusal:
            self._components.site.asked(command)
        elif isinstance(command, SaveMember) and not change.refusal:
            self._components.site_clients.answered(command.answers)
        elif isinstance(command, ReportUnnamed):
            self._unit_router.note_removed(change.units)
        elif isinstance(command, PreferParent):
            self.tiers.attachment.reconsider()
        elif isinstance(command, CloseLog) and not change.refusal:
            self._close(entry.index, entry.term)
        elif isinstance(command, SetNode) and not change.refusal:
            self._components.failure_detector.applied(command)
            if command.state is NodeState.ONLINE and command.has_watchdog is None:  # an agent has started
                self._components.retries.reset()
        elif isinstance(command, Fenced) and not change.refusal and self.view.is_registered:
            self._count_fencing(command)

    def _count_fencing(self, command: Fenced) -> None:
        if self.state.nodes[command.node].state is NodeState.FENCED:
            self.fencings[command.node, command.proof.value] += 1

    def denied(self, req: ReqId, reason: str) -> None:
        """Settle a proposal that the leader will never accept."""
        self._components.proposals.settle(req, Change(refusal=reason))

    def installed(self, snapshot: Install) -> None:
        """Continue from the state of a snapshot, as a new agent would.

        The snapshot may be out of date, so the node does not act on it until this agent has registered
        again. A departing node does not register: it starts nothing, and continues to stop its units.
        """
        view, components = self.view, self._components
        before = view.state
        view.set_state(read_snapshot(snapshot, before))
        units = [*before.rows, *view.state.rows]
        view.set_rows_changed(units)
        view.outbox.enqueue(units)
        view.set_has_log()
        self._log.level_changed()
        if not (view.is_shutting_down or view.is_leaving):
            components.reporter.registration.register_again()
        self.log_core.avoids_leading = view.is_witness
        components.replica.state_changed()
        components.lease_need.note_locks()
        self._compaction.installed(snapshot)
        components.reporter.annotations.compare_again()
        for unit in view.state.rows:
            components.start_requests.grace.note_entry(unit)
        components.peers.reconcile()
        if view.state.successor:
            self._close(snapshot.index, snapshot.term)

    def _close(self, index: Index, term: Term) -> None:
        """Emit LogClosed, with the state and the voters for the log that a migration begins."""
        self.leader_changed(None, is_leading=False, confirmed_at=Usec(0))
        state, voters = self.state, tuple(first_voters(self.state.nodes, self.state.mesh))
        image = encode_state(replace(state, successor=""))
        closed = LogClosed(successor=state.successor, index=index, term=term, voters=voters, state=image)
        self.view.outbox.put(closed)

    def child_stalled(self, child: NodeName) -> None:
        """Disconnect a child that does not keep up with the log."""
        self.tiers.stalls.disconnect(child)

    def log_failed(self, text: str) -> None:
        """Report the failure and stop renewing the lease, because this node can no longer follow the log."""
        self.trouble = text
        self.view.outbox.report(MessageId.STORAGE_FAILED, PRIORITY_ERROR, text)
        self._components.lease.abandon()

    def leader_changed(self, leader: NodeName | None, *, is_leading: bool, confirmed_at: Usec) -> None:
        """Start or stop the leader's tasks, and send pending requests to the new leader.

        A log that a migration has closed has no leader. The leader of the next log counts
        leases from the beginning of that log.
        """
        if self.state.successor:
            leader, is_leading = None, False
        components, was_leading = self._components, self.view.is_leading
        self.view.set_leading(is_leading=is_leading)
        if is_leading and not was_leading:
            components.leader_tasks.became_leader()
            components.planning.begin_again()
            components.drift.became_leader()
        components.lease.leader_changed(leader, is_leading=is_leading, confirmed_at=confirmed_at)
        if not is_leading:
            components.failure_detector.step_down()
        if leader is not None:
            components.proposals.retry_all()

    def confirmed(self, token: int, *, is_ready: bool, is_leaderless: bool) -> None:
        """Answer what waited for a read barrier: a join if the token is negative, else lease requests."""
        if token < 0:
            self._components.admission.barrier_ended(token, is_ready=is_ready)
            return
        # The leader of the next log does not know of renewals in a closed log.
        is_leading = (is_ready and self.view.is_leading) or (is_leaderless and not self.state.successor)
        for nonce in self._components.lease.confirmed(token, is_leading=is_leading):
            self._peer_router.renewed(LeaseReply(nonce=nonce))
