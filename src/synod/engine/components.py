# SPDX-License-Identifier: LGPL-2.1-or-later
"""Creates the components of a node and connects them.

A constructor receives only components that were created before it, so the order below is also the order of
their dependencies. Components call each other directly. node.py passes events to them, and calls their
reconcile() methods, which compare the current state with the desired state and act on the difference.
"""

from collections.abc import Callable
from typing import Final, Protocol

from synod.base.ids import Epoch, UnitName
from synod.base.usec import Usec, sooner
from synod.engine.alarms import LocalAlarms
from synod.engine.cluster.authorization import Authorization
from synod.engine.cluster.departure import Departure
from synod.engine.cluster.leader import LeaderTasks
from synod.engine.cluster.log_adapter import LogAdapter
from synod.engine.cluster.peers import Peers
from synod.engine.cluster.replica import Replica
from synod.engine.cluster.suspicion import Suspicions
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.dependencies.publisher import Publisher
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.recheck import Rechecks
from synod.engine.dependencies.remote_jobs import RemoteJobs
from synod.engine.dependencies.restart_deps import RestartDependencies
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import StopCauses
from synod.engine.fencing.failure_detector import FailureDetector
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.lease import Lease, LeaseTiming
from synod.engine.fencing.lease_need import LeaseNeed
from synod.engine.fencing.manual import ManualFencing
from synod.engine.fencing.pause import PauseControl
from synod.engine.fencing.stop_failure import StopFailures
from synod.engine.fencing.two_node import TieBreak
from synod.engine.fencing.watchdog import WatchdogControl
from synod.engine.inhibitors import DelayExpiry
from synod.engine.jobs.move import MoveReplies
from synod.engine.jobs.prefetch import Prefetch
from synod.engine.jobs.start import StartRequests
from synod.engine.jobs.stop import StopRequests
from synod.engine.jobs.stop_inactive import PendingStarts
from synod.engine.locks import Locks
from synod.engine.request_router import RequestRouter
from synod.engine.sites.agent_stop import AgentStop
from synod.engine.sites.deadman import Deadman
from synod.engine.sites.owner import SiteOwner
from synod.engine.sites.tenures import Tenures
from synod.engine.sites.ticket_leases import TicketLeases
from synod.engine.units.controllers import Controllers
from synod.engine.units.exclusive import ExclusiveController
from synod.engine.units.gates import Gates, StartLocks
from synod.engine.units.health import HealthFailures
from synod.engine.units.on_exit import ExitReporter
from synod.engine.units.per_node import PerNodeController
from synod.engine.units.reporter import Reporter
from synod.engine.units.rogue import RogueInstances
from synod.engine.units.spec_drift import SpecDrift
from synod.log.protocol.interface import LogCore
from synod.model.saved_state import SavedState


class Ticking(Protocol):
    """A component with a timer."""

    @property
    def deadline(self) -> Usec | None:
        """The time at which tick() must be called; None if no timer is running."""

    def tick(self) -> None:
        """Handle the timers that have expired."""


class Components:
    """The components of one node. ARCHITECTURE.md describes them."""

    def __init__(
        self,
        view: NodeView,
        log_core: LogCore,
        log: LogAdapter,
        *,
        gates: dict[UnitName, Epoch],
        up_files: tuple[UnitName, ...],
        saved_states: dict[UnitName, SavedState],
        lease: LeaseTiming,
        watchdog_deadline: Usec | None,
    ) -> None:
        self.proposals: Final = Proposals(view, f"{view.boot}/{view.agent}", log.propose)
        self.suspicions: Final = Suspicions(view)
        self.replica: Final = Replica(view, lambda: log_core.leader)
        self.prefetch: Final = Prefetch(view)
        self.peers: Final = Peers(view, self.suspicions)
        self.authorization: Final = Authorization(view, log_core, self.peers, self.prefetch.start_command)
        self.readiness: Final = Readiness(view, up_files, gates)
        self.barriers: Final = StopBarriers(view, self.readiness, log_core)
        kept = SavedStates(view, saved_states)
        self.stop_causes: Final = StopCauses(view, self.readiness, self.barriers, kept)
        self.start_check: Final = StartCheck(view, self.readiness, self.barriers, self.stop_causes)
        restart_deps = RestartDependencies(view, self.readiness, self.barriers, self.proposals)
        publisher = Publisher(view, self.readiness, self.barriers, restart_deps)
        self.mirrors: Final = Mirrors(view, self.readiness, publisher, self.barriers, up_files, kept)
        self.drift: Final = SpecDrift(view, self.proposals)
        self.rogues: Final = RogueInstances(view, self.proposals)
        self.controllers: Final = self._controllers(view, publisher, gates, kept)
        self.exclusive: Final = self.controllers.exclusive
        self.per_node: Final = self.controllers.per_node
        self.exit_reporter: Final = ExitReporter(view, self.proposals, kept)
        self.health: Final = HealthFailures(view, self.exclusive, self.exit_reporter, self.proposals)
        self.rechecks: Final = Rechecks(view, self.start_check)
        self.start_requests: Final = StartRequests(
            view,
            self.readiness,
            self.start_check,
            self.stop_causes,
            self.exclusive,
            self.per_node,
            self.mirrors,
            self.proposals,
            self.prefetch,
            kept,
        )
        self.pending_starts: Final = self._pending_starts(view, kept)
        self.stop_requests: Final = StopRequests(
            view,
            self.barriers,
            self.stop_causes,
            self.exclusive,
            self.proposals,
            kept,
            self.start_requests.restarts,
            self.exit_reporter,
            self.pending_starts,
            restart_deps,
        )
        self.moves: Final = MoveReplies(view, self.readiness, self.start_check, lambda: log_core.quorate)
        self.remote_jobs: Final = RemoteJobs(view, self.readiness)
        self.reporter: Final = Reporter(view, self.proposals, self.per_node, lease.asked)
        self.lease: Final = Lease(view, lease, log.confirm, watchdog_deadline)
        self.lease_need: Final = LeaseNeed(view, self.lease, lambda: log_core.quorate)
        self.watchdog: Final = WatchdogControl(
            view, self.lease, self.lease_need, self.exclusive, watchdog_deadline
        )
        self.pause: Final = PauseControl(view, self.proposals, lambda: self.watchdog.may_fire)
        self.stop_failures: Final = StopFailures(view, self.lease, self.proposals, lambda: log_core.voters)
        self.departure: Final = self._departure(view, log_core, log)
        self.tenures, self.ticket_leases, self.deadman, self.agent_stop = self._tickets(view, log_core, kept)
        self.site: Final = SiteOwner(view, self.proposals, self.tenures)
        self.locks: Final = self._locks(view, lambda: log_core.quorate)
        self.alarms: Final = LocalAlarms(view, self.proposals, self.stop_failures, self.drift)
        self.fencing: Final = Fencing(view, self.proposals, self.authorization)
        self.manual_fencing: Final = ManualFencing(view, self.proposals, self.fencing, log_core, log)
        self.failure_detector: Final = self._failure_detector(view, log_core, log)
        self.tiebreak: Final = TieBreak(view, log_core, self.failure_detector, self.fencing, log.peer_off)
        self.delays: Final = DelayExpiry(view, self.proposals)
        self.leader_tasks: Final = LeaderTasks(view, self.proposals, log.change_members)
        self.request_router: Final = self._request_router(view, log_core, log)
        self.ticking: Final = self._ticking()

    def _ticking(self) -> tuple[Ticking, ...]:
        return (
            self.proposals,
            self.barriers,
            self.mirrors,
            self.rechecks,
            self.start_requests,
            self.moves,
            self.stop_requests,
            self.remote_jobs,
            self.departure,
            self.reporter,
            self.stop_failures,
            self.lease,
            self.pending_starts,
            self.replica,
            self.watchdog.forced_stops,
            self.pause,
            self.request_router.roles,
            self.delays,
            self.tenures,
            self.ticket_leases,
            self.deadman,
            self.agent_stop,
        )

    def _controllers(
        self, view: NodeView, publisher: Publisher, open_gates: dict[UnitName, Epoch], saved: SavedStates
    ) -> Controllers:
        gates, start_locks = Gates(view, self.proposals, open_gates), StartLocks(view, self.proposals)
        per_node = PerNodeController(view, gates, self.barriers, self.stop_causes, self.start_check, saved)
        exclusive = ExclusiveController(
            view,
            gates,
            per_node,
            self.barriers,
            self.start_check,
            self.proposals,
            self.rogues,
            start_locks,
            open_gates,
            saved,
        )
        return Controllers(view, exclusive, per_node, publisher, self.barriers, self.start_check, saved)

    def _pending_starts(self, view: NodeView, saved: SavedStates) -> PendingStarts:
        return PendingStarts(view, self.barriers, self.stop_causes, self.controllers, self.proposals, saved)

    def _failure_detector(self, view: NodeView, log_core: LogCore, log: LogAdapter) -> FailureDetector:
        return FailureDetector(
            view,
            self.lease,
            self.suspicions,
            self.proposals,
            self.fencing,
            log.hand_over_to,
            log.offer_to,
            lambda: log_core.voters,
        )

    def _departure(self, view: NodeView, log_core: LogCore, log: LogAdapter) -> Departure:
        return Departure(
            view,
            self.proposals,
            hand_over=log.hand_over,
            voters=lambda: log_core.electors,
            is_quorate=lambda: log_core.quorate,
            is_needed=lambda: log.is_needed,
            may_run_any=lambda: self.exclusive.may_run_any,
            may_watchdog_fire=lambda: self.watchdog.may_fire,
            stop_problem=self.stop_failures.problem,
        )

    def _tickets(
        self, view: NodeView, log_core: LogCore, saved: SavedStates
    ) -> tuple[Tenures, TicketLeases, Deadman, AgentStop]:
        tenures = Tenures(view, self.proposals)
        leases = TicketLeases(view, self.proposals, tenures, lambda: log_core.leader)
        deadman = Deadman(view, leases, self.watchdog.forced_stops, saved)
        return tenures, leases, deadman, AgentStop(view, self.proposals, self.departure)

    def _locks(self, view: NodeView, is_quorate: Callable[[], bool]) -> Locks:
        forced_stops = self.watchdog.forced_stops
        return Locks(view, self.proposals, self.lease, forced_stops, self.departure, is_quorate)

    def _request_router(self, view: NodeView, log_core: LogCore, log: LogAdapter) -> RequestRouter:
        return RequestRouter(
            view,
            self.proposals,
            self.moves,
            self.start_requests,
            self.stop_requests,
            self.remote_jobs,
            self.health,
            self.stop_failures.busy_mounts,
            self.departure,
            self.pause,
            self.agent_stop,
            self.fencing,
            self.manual_fencing,
            self.tiebreak,
            log_core,
            lambda name: name in log_core.voters or name in log_core.learners,
            log.confirm,
        )

    @property
    def deadline(self) -> Usec | None:
        """The earliest deadline of any component."""
        first = sooner(self.leader_tasks.deadline, self.locks.deadline)
        first = sooner(first, self.manual_fencing.deadline)
        first = sooner(first, sooner(self.site.deadline, self.request_router.sites.deadline))
        for component in self.ticking:
            if (deadline := component.deadline) is not None:
                first = sooner(first, deadline)
        return sooner(first, sooner(self.failure_detector.deadline, self.tiebreak.deadline))

    def tick(self, now: Usec) -> None:
        """Run the timers of each component whose deadline has passed."""
        for component in self.ticking:
            if (deadline := component.deadline) is not None and deadline <= now:
                component.tick()
