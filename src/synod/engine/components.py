# SPDX-License-Identifier: LGPL-2.1-or-later
"""Creates the components of a node and connects them.

A constructor receives only components that were created before it, so the order below is also the order of
their dependencies. Components call each other directly. node.py passes events to them, and calls their
reconcile() methods, which compare the current state with the desired state and act on the difference.
"""

from typing import Final, Protocol

from synod.base.ids import Epoch, UnitName
from synod.base.usec import Usec, sooner
from synod.engine.administration import Administration
from synod.engine.alarms import LocalAlarms
from synod.engine.cluster.admission import Admission
from synod.engine.cluster.authorization import Authorization
from synod.engine.cluster.departure import Departure
from synod.engine.cluster.leader import LeaderTasks
from synod.engine.cluster.log_adapter import Lag, LogAdapter
from synod.engine.cluster.peers import Peers
from synod.engine.cluster.planning import Planning
from synod.engine.cluster.replica import Replica
from synod.engine.cluster.roles import RoleRequests
from synod.engine.cluster.suspicion import Suspicions
from synod.engine.context.budget import Budget
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.dependencies.provider_starts import ProviderStarts
from synod.engine.dependencies.publisher import Publisher
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.recheck import Rechecks
from synod.engine.dependencies.remote_jobs import RemoteJobs
from synod.engine.dependencies.restart_deps import RestartDependencies
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import StopCauses
from synod.engine.fencing.anchors import Anchors
from synod.engine.fencing.failure_detector import FailureDetector
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.lease import Lease, LeaseTiming
from synod.engine.fencing.lease_need import LeaseNeed
from synod.engine.fencing.manual import ManualFencing
from synod.engine.fencing.pause import PauseControl
from synod.engine.fencing.silence import Silences
from synod.engine.fencing.stop_failure import StopFailures
from synod.engine.fencing.switch_off import SwitchOff
from synod.engine.fencing.two_node import TieBreak
from synod.engine.fencing.unresponsive import UnresponsiveManager
from synod.engine.fencing.watchdog import WatchdogControl
from synod.engine.floating.contacts import Contacts
from synod.engine.floating.controller import FloatingUnits
from synod.engine.floating.members import Members
from synod.engine.inhibitors import DelayExpiry
from synod.engine.jobs.intents import Intents
from synod.engine.jobs.move import MoveReplies
from synod.engine.jobs.prefetch import Prefetch
from synod.engine.jobs.rolling import RollingRestarts
from synod.engine.jobs.start import StartRequests
from synod.engine.jobs.stop import StopRequests
from synod.engine.jobs.stop_inactive import PendingStarts
from synod.engine.locks import Locks
from synod.engine.sites.agent_stop import AgentStop
from synod.engine.sites.clients import SiteClients
from synod.engine.sites.confirmation import Confirmation
from synod.engine.sites.deadman import Deadman
from synod.engine.sites.outages import SiteOutages
from synod.engine.sites.owner import SiteOwner
from synod.engine.sites.tenures import Tenures
from synod.engine.sites.ticket_leases import TicketLeases
from synod.engine.units.controllers import Controllers
from synod.engine.units.data import LocalData
from synod.engine.units.disks import LocalDisks
from synod.engine.units.elections import Elections
from synod.engine.units.exclusive import GrantPermit
from synod.engine.units.fail_counts import FailCounts
from synod.engine.units.gates import Gates
from synod.engine.units.health import FirstChecks, HealthFailures
from synod.engine.units.job_notes import JobNotes
from synod.engine.units.late import LateInstances
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.node_checks import NodeChecks
from synod.engine.units.on_exit import ExitReporter
from synod.engine.units.outages import Outages
from synod.engine.units.per_node import NodePermit
from synod.engine.units.reporter import Reporter
from synod.engine.units.retries import Retries
from synod.engine.units.rogue import RogueInstances
from synod.engine.units.set_aside import SetAsideUnits
from synod.engine.units.spec_drift import SpecDrift
from synod.engine.units.timers import MissedRuns
from synod.log.protocol.interface import LogCore
from synod.model.saved_state import SavedState
from synod.planner.units.plan import granted_nodes


class Timed(Protocol):
    """A component that computes its deadline from its state."""

    @property
    def deadline(self) -> Usec | None:
        """The time at which the component has work; None if no timer is running."""

    def tick(self) -> None:
        """Do that work."""


class Dispensable(Protocol):
    """A component that only proposes entries and replies to clients, so that no safety rests on it."""

    def reconcile(self) -> None:
        """Do its pending work."""


class Components:
    """The components of one node. ``Node`` describes the arguments."""

    def __init__(
        self,
        view: NodeView,
        log_core: LogCore,
        log: LogAdapter,
        *,
        open_gates: dict[UnitName, Epoch],
        up_files: tuple[UnitName, ...],
        saved_states: dict[UnitName, SavedState],
        lease: LeaseTiming,
        watchdog_deadline: Usec | None,
        units_max: int,
    ) -> None:
        self.budget: Final = Budget(view, units_max)
        placed = view.add_index(granted_nodes)

        # The log and the peers
        self.proposals: Final = Proposals(view, f"{view.boot}/{view.agent}", log.propose)
        self.suspicions: Final = Suspicions(view)
        self.replica: Final = Replica(view, lambda: log_core.leader)
        self.lag: Final = Lag(view, self.proposals, log.core)
        self.prefetch: Final = Prefetch(view, placed)
        self.peers: Final = Peers(view, self.suspicions)
        self.authorization: Final = Authorization(view, log_core, self.peers, self.prefetch.start_command)

        # Dependencies across nodes
        self.readiness: Final = Readiness(view, up_files, open_gates)
        self.barriers: Final = StopBarriers(view, self.readiness, log_core)
        self._saved = saved = SavedStates(view, saved_states)
        self.stop_causes: Final = StopCauses(view, self.readiness, self.barriers, saved)
        self.start_check: Final = StartCheck(view, self.readiness, self.barriers, self.stop_causes)
        restart_deps = RestartDependencies(view, self.readiness, self.barriers, self.proposals)
        publisher = Publisher(view, self.readiness, self.barriers, restart_deps)
        self.mirrors: Final = Mirrors(view, self.readiness, publisher, self.barriers, up_files, saved)

        # Local units
        self.drift: Final = SpecDrift(view, self.proposals)
        self.late: Final = LateInstances(view, self.proposals)
        self.stops: Final = self.barriers.stops
        self.rogues: Final = RogueInstances(view, self.stops, self.proposals, self.late)
        gates = Gates(view, self.proposals, open_gates)
        self.fail_counts: Final = FailCounts(view, self.proposals)
        self.retries: Final = Retries(view, self.fail_counts)
        self.life: Final = LifeCycle(view, gates, self.stops, self.barriers, self.proposals, saved)
        self.per_node: Final = NodePermit(
            view,
            self.life,
            gates,
            self.stops,
            self.barriers,
            self.stop_causes,
            self.start_check,
            saved,
            self.retries,
        )
        self.exclusive: Final = GrantPermit(
            view,
            self.life,
            gates,
            self.per_node,
            self.barriers,
            self.start_check,
            self.proposals,
            self.rogues,
            saved,
            self.fail_counts,
            self.retries,
        )
        self.controllers: Final = Controllers(
            view, self.life, self.exclusive, self.per_node, publisher, self.barriers, self.start_check, saved
        )
        self.aside: Final = SetAsideUnits(view, self.life, gates, self.stops, self.per_node)
        self.exit_reporter: Final = ExitReporter(view, self.proposals, saved)
        self.job_notes: Final = JobNotes(view, self.proposals, self.per_node)
        self.health: Final = HealthFailures(
            view, self.life, self.exit_reporter, self.proposals, self.job_notes
        )
        self.node_checks: Final = NodeChecks(view, self.proposals)
        self.outages: Final = Outages(view, self.readiness, self.start_check)
        self.elections: Final = Elections(view, self.per_node)
        self.missed_runs: Final = MissedRuns(view, self.proposals, self.per_node.start_later)
        self.provider_starts: Final = ProviderStarts(
            view, self.proposals, lambda: (*self.per_node.pending, *self.barriers.stopped_by)
        )
        self.rechecks: Final = Rechecks(view, self.start_check)

        # Jobs
        intents = Intents(view, self.life, self.stop_causes, self.proposals, saved)
        self.start_requests: Final = StartRequests(
            view,
            self.readiness,
            self.start_check,
            self.stop_causes,
            self.life,
            intents,
            self.exclusive,
            self.per_node,
            self.mirrors,
            self.proposals,
            self.prefetch,
            saved,
        )
        self.pending_starts: Final = PendingStarts(
            view,
            self.barriers,
            self.stop_causes,
            self.controllers,
            self.retries,
            intents,
            self.proposals,
            saved,
        )
        self.stop_requests: Final = StopRequests(
            view,
            self.barriers,
            self.stop_causes,
            self.controllers,
            self.proposals,
            saved,
            self.life,
            intents,
            self.exit_reporter,
            self.pending_starts,
            restart_deps,
            self.rogues,
        )
        self.moves: Final = MoveReplies(view, self.readiness, self.start_check, lambda: log_core.quorate)
        self.remote_jobs: Final = RemoteJobs(view, self.readiness)
        self.rolling: Final = RollingRestarts(
            view, self.readiness, self.remote_jobs, lambda: log_core.quorate
        )

        # Floating units
        members = Members(
            view,
            self.life,
            gates,
            self.barriers,
            self.readiness,
            self.start_check,
            self.retries,
            self.node_checks,
            self.proposals,
        )
        contacts = Contacts(view, self.suspicions.has_answered_probe)
        self.floating: Final = FloatingUnits(
            view, contacts, members, self.node_checks, lambda: log_core.quorate
        )
        self.proposals.observe(self.floating.wake)

        # This node: its registration, lease, watchdog and departure
        self.anchors: Final = Anchors(view, self.proposals, saved)
        self.reporter: Final = Reporter(
            view, self.proposals, self.per_node, self.late, lease.asked, self.anchors.add_to
        )
        self.first_checks: Final = FirstChecks(view, self.reporter.observations, saved)
        self.lease: Final = Lease(
            view, lease, log.confirm, watchdog_deadline, lambda: log.core.backend.is_leaderless
        )
        self.lease_need: Final = LeaseNeed(view, self.lease, lambda: log_core.quorate)
        self.watchdog: Final = WatchdogControl(
            view, self.stops, self.lease, self.lease_need, self.exclusive, watchdog_deadline
        )
        self.pause: Final = PauseControl(view, self.proposals, lambda: self.watchdog.may_fire)
        self.stop_failures: Final = StopFailures(
            view,
            self.stops,
            self.lease,
            self.watchdog.forced_stops.freezing,
            self.proposals,
            lambda: log_core.voters,
        )
        self.alarms: Final = LocalAlarms(view, self.proposals, self.stop_failures, self.drift, self.life)
        self.data: Final = LocalData(view, self.proposals, self.start_check, self.life)
        self.disks: Final = LocalDisks(
            view,
            self.proposals,
            self.start_check,
            self.life,
            self.exclusive,
            self.per_node,
            self.health,
            self.stop_failures.stop_hangs,
        )
        self.departure: Final = Departure(
            view,
            self.stops,
            self.proposals,
            hand_over=log.hand_over,
            voters=lambda: log_core.electors,
            is_quorate=lambda: log_core.quorate,
            is_needed=lambda: log.is_needed,
            is_committing=lambda: log_core.last_index > log_core.commit_index,
            may_run_any=lambda: self.exclusive.may_run_any,
            may_watchdog_fire=lambda: self.watchdog.may_fire,
            stop_problem=self.stop_failures.problem,
            is_freeing_mount=lambda: self.stop_failures.is_freeing_mount,
        )
        self.unresponsive: Final = UnresponsiveManager(
            view,
            self.proposals,
            self.departure,
            log.hand_over,
            lambda: self.stop_failures.have_others_quorum,
        )

        # Tickets and locks
        self.tenures: Final = Tenures(view, self.proposals)
        self.ticket_leases: Final = TicketLeases(view, self.proposals, self.tenures, lambda: log_core.leader)
        self.deadman: Final = Deadman(view, self.ticket_leases, self.watchdog.forced_stops, saved)
        self.agent_stop: Final = AgentStop(
            view, self.proposals, self.departure, lambda: self.floating.is_handing_over
        )
        confirmation = Confirmation(view, self.readiness, lambda: log_core.voters)
        site_outages = SiteOutages(view, self.outages, self.start_check)
        self.site: Final = SiteOwner(view, self.proposals, self.tenures, confirmation, site_outages)
        self.locks: Final = Locks(
            view,
            self.proposals,
            self.lease,
            self.watchdog,
            self.departure,
            lambda: log_core.quorate,
        )

        # Other nodes: their failures, and the tasks of the leader
        silences = Silences(view, self.lease, lambda: log_core.partner)
        self.fencing: Final = Fencing(view, self.proposals, self.authorization, silences)
        self.manual_fencing: Final = ManualFencing(view, self.proposals, self.fencing, log_core, log)
        self.failure_detector: Final = FailureDetector(
            view,
            self.lease,
            self.suspicions,
            self.proposals,
            self.fencing,
            log.hand_over_to,
            log.offer_to,
            lambda: log_core.voters,
        )
        self.tiebreak: Final = TieBreak(view, log, self.proposals, self.lease, self.fencing)
        self.switch_off: Final = SwitchOff(view, self.failure_detector, self.tiebreak, self.fencing)
        self.delays: Final = DelayExpiry(view, self.proposals)
        self.leader_tasks: Final = LeaderTasks(view, self.proposals, log)
        self.planning: Final = Planning(view, self.proposals, placed, units_max)

        # Requests of administrators
        self.administration: Final = Administration(
            view,
            self.proposals,
            self.moves,
            self.pause,
            self.fencing,
            self.tiebreak,
            lambda: log_core.quorate,
        )
        self.roles: Final = RoleRequests(view, log_core, self.administration.propose)
        self.admission: Final = Admission(
            view,
            log.confirm,
            self.administration.commit,
            is_following=lambda name: name in log_core.voters or name in log_core.learners,
        )
        self.site_clients: Final = SiteClients(view, self.proposals)

        self.dispensable: Final[tuple[Dispensable, ...]] = (
            self.moves,
            self.remote_jobs,
            self.admission,
            self.site_clients,
            self.administration,
            self.delays,
            self.planning,
        )
        """The last components of a round, in their order."""
        self._computed: Final[tuple[Timed, ...]] = (
            self.ticket_leases,
            self.lease,
            self.watchdog.forced_stops,
            self.deadman,
        )
        """The components for which a stale timer would be unsafe. All others use ``view.timers``."""

    @property
    def deadline(self) -> Usec | None:
        """The earliest of the computed deadlines."""
        first: Usec | None = None
        for component in self._computed:
            if (deadline := component.deadline) is not None:
                first = sooner(first, deadline)
        return first

    def discard(self, unit: UnitName) -> None:
        """Drop what the components know of a forgotten template instance."""
        self._saved.discard(unit)
        self.proposals.discard(unit)

    def tick(self, now: Usec) -> None:
        """Run the timers of each component whose deadline has passed."""
        for component in self._computed:
            if (deadline := component.deadline) is not None and deadline <= now:
                component.tick()
