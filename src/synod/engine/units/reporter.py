# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reports this node to the log: its registration, its annotations, its fence devices and its units' states.

The first report of every agent is its registration. Until that entry is applied, the replicated state is a
replay of the past, and the node does not act on it.

The state of a unit is reported as an *observation*. Observations are collected for OBSERVE_USEC and proposed
in a single entry, except that those for which another unit may be waiting are proposed immediately.

Every node applies every report. So a node does not send an annotation that the cluster has already adopted,
nor the state of an exclusive unit that it has never run.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from synod.base.codec import TooLargeError
from synod.base.ids import UnitName
from synod.base.node_map import to_bitmap
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.dependencies.conflicts import is_contested
from synod.engine.protocol.events import DevicesLoaded, HardwareRead
from synod.engine.units.late import LateInstances
from synod.engine.units.per_node import PerNodeController
from synod.model.adoption import UNHEARD, adopted_digest, checksum
from synod.model.commands import (
    Command,
    NodeState,
    Observation,
    Observe,
    ReportDevices,
    ReportSpecs,
    ReportUnnamed,
    SetNode,
    SpecReport,
)
from synod.model.encoding import encode_command
from synod.model.rows import VIRTUAL_LEVEL, NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.spec_index import PIECE_UNITS, first_piece
from synod.model.state import Change
from synod.model.unit_state import AUTO_RESTART, DOWN_STATES, UP_STATES, is_address

OBSERVE_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""Observations within this span are committed together, because few decisions depend on them."""
REGISTRATION_TIMEOUT_USEC: Final = Usec(365 * 86400 * USEC_PER_SEC)
"""The timeout of a registration: in effect unlimited, so that it is retried until there is a quorum."""


class Reporter:
    """Compares the log with this node's own state, and proposes entries for the differences."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        per_node: PerNodeController,
        late: LateInstances,
        lease: Usec,
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._per_node = per_node
        self._late = late
        self._oneshot_results = per_node.oneshot_results
        self._lease = lease
        self._devices: ReportDevices | None = None
        """Nodes that this node can fence; None until its devices have been queried."""
        self._hardware: HardwareRead | None = None
        self._is_registering = False
        self._is_reporting = False
        self._compared: Mapping[UnitName, UnitSpec] | None = None
        """The local annotations that were last compared with the log, so that they are compared once."""
        self._removed: set[UnitName] = set()
        """The instances that have lost their rows since the last SpecsLoaded. The host may yet drop them."""
        self._level = view.state.level
        """The cluster's feature level at that comparison."""
        self._observed: dict[UnitName, str] = {}
        self._changed: dict[UnitName, None] = {}
        """Units whose state the log may not have. A report checks only these, not every unit."""
        self._omitted: dict[UnitName, None] = {}
        """Units whose state was not reported because of _is_unused()."""
        self._stopped: dict[UnitName, None] = {}
        """Instances of per-node units that have had a stop job since they were last up."""
        self._releasing_claims: dict[UnitName, None] = {}
        view.share_releasing_claims(self._releasing_claims)
        self._observe_at: Usec | None = None
        self._is_observing = False
        """Whether an Observe proposal is pending. The next waits for it, so that the two stay in order."""

    @property
    def deadline(self) -> Usec | None:
        """When the next observations must be proposed."""
        return None if self._is_observing else self._observe_at

    @property
    def is_complete(self) -> bool:
        """Whether this node can report on its units: it is registered and has read them."""
        return self._view.is_current and self._view.are_units_read

    def set_devices(self, loaded: DevicesLoaded) -> None:
        """Record the nodes for which this node has a fence device. Those of a satellite are not used."""
        self._devices = ReportDevices(
            node=self._view.me,
            targets=loaded.targets,
            auxiliary=loaded.auxiliary,
            timeout_usec=loaded.timeout_usec,
            delays=loaded.delays,
            disks=loaded.disks,
        )

    def set_hardware(self, hardware: HardwareRead) -> None:
        """Record what the host has read about this machine."""
        self._hardware = hardware

    def end_replay(self) -> None:
        """Let this agent act on the state: its registration is applied, or it is alone (two_node.py)."""
        view = self._view
        view.set_registered(is_registered=True)
        view.outbox.enqueue([*view.specs, *view.state.rows])
        self._report_again()

    def register_again(self) -> None:
        """Treat the state as a replay until a new registration of this agent is applied."""
        self._view.set_registered(is_registered=False)

    def reconcile(self) -> None:
        """Propose the registration, annotations and fence devices if the log does not have them."""
        view = self._view
        row = view.state.nodes.get(view.me)
        if row is None or view.is_leaving or (view.is_shutting_down and view.is_registered):
            self._report_in_shutdown()
            return
        if row.state is NodeState.FENCED and row.boot == view.boot:
            return  # it registers as a new incarnation when its units are down (fencing/watchdog.py)
        if row.newcomer == view.origin.hardware and view.state.awaits_proof(row, view.boot, view.origin):
            return  # it registers when the leader has fenced the previous incarnation
        if not view.is_registered:
            self._register()
        elif row.state is NodeState.LOST or row.boot != view.boot:
            self.register_again()
            self._register()
        elif view.are_units_read and view.is_current:
            self._report_watchdog(row)
            self._report_specs()
            if not view.is_satellite:
                self._report_devices()
            for unit in self._per_node.pending_claims:
                self.unit_seen(unit)
            self._per_node.claims_reported()

    def _report_in_shutdown(self) -> None:
        view = self._view
        if view.is_shutting_down and view.is_current and view.are_units_read and view.is_departure_committed:
            self._report_watchdog(view.state.nodes[view.me])

    def _report_watchdog(self, row: NodeRow) -> None:
        """Announce the watchdog only while it is armed or no unit needs it; withdraw it at any time.

        The units of a node without a watchdog keep running without a quorum.
        """
        view = self._view
        has_watchdog = not view.may_withdraw_watchdog and view.is_watchdog_running is not False
        has_new_timeout = (
            self._hardware is not None and self._hardware.timeout_usec != row.hardware_watchdog_usec
        )
        has_changed = (
            row.has_watchdog != has_watchdog or has_new_timeout or self._machine_news(row) is not None
        )
        if has_changed and (view.may_announce_watchdog or not has_watchdog) and not view.ends_with_lease:
            self._register(has_watchdog=has_watchdog)

    def _machine_news(self, row: NodeRow) -> str | None:
        """Return what kind of machine this is, or None if the log knows that or cannot record it."""
        if self._hardware is None or self._view.state.level < VIRTUAL_LEVEL:
            return None
        return None if self._hardware.machine == row.machine else self._hardware.machine

    def _register(self, *, has_watchdog: bool | None = None) -> None:
        view = self._view
        stays_lost = view.is_yielding or (view.is_self_fencing and view.has_partner)
        if self._is_registering or (stays_lost and view.state.nodes[view.me].state is NodeState.LOST):
            return  # a yielding node registers when PID 1 answers again (fencing/unresponsive.py)
        self._is_registering = True
        view.set_announcing_watchdog(is_announcing=bool(has_watchdog))

        def settled(change: Change | None) -> None:
            self._is_registering = False
            view.set_announcing_watchdog(is_announcing=False)
            if change is not None and not change.refusal and view.state.nodes[view.me].boot == view.boot:
                self.end_replay()

        row = view.state.nodes[view.me]
        command = SetNode(
            node=view.me,
            state=NodeState.LEAVING if view.is_shutting_down else NodeState.ONLINE,
            boot=view.boot,
            has_watchdog=has_watchdog,
            # The announcement is valid only for this agent, which may die before it is committed.
            since=row.since if has_watchdog is not None else None,
            lease_usec=self._lease,
            origin=view.origin,
            level=view.level,
            is_shutdown=view.is_shutting_down,
            hardware_watchdog_usec=None if self._hardware is None else self._hardware.timeout_usec,
            machine=self._machine_news(row),
        )
        self._proposals.put(command, settled, timeout_usec=REGISTRATION_TIMEOUT_USEC)

    def _report_again(self) -> None:
        """Report the units whose state the log dropped while this node was lost, even if unchanged."""
        view = self._view
        for unit, row in view.state.rows.items():
            if row.observed.get(view.me) == UNHEARD and view.me not in row.found:
                self._observe(unit, self._state(unit))
                self._observe_at = self._observe_at or Usec(view.now + OBSERVE_USEC)

    def discard(self, unit: UnitName) -> None:
        """Drop what is known of a forgotten template instance."""
        for table in (self._observed, self._changed, self._omitted, self._stopped):
            table.pop(unit, None)

    def specs_loaded(self) -> None:
        """Report the removed instances that the host has kept, because they are being started."""
        self._removed = set()

    def compare_again(self) -> None:
        """Compare the annotations again at the next reconcile(), because the log may have changed."""
        self._compared = None

    def applied(self, command: Command, change: Change) -> None:
        """Follow an entry that concerns this node's annotations, possibly one from an earlier agent."""
        view = self._view
        is_own = isinstance(command, ReportSpecs) and command.node == view.me
        if is_own:
            view.outbox.enqueue(change.offered)
        if isinstance(command, ReportUnnamed):
            self._removed.update(unit for unit in change.units if unit not in view.state.rows)
        nodes = change.nodes if change.is_about_nodes else ()
        is_borrowed = view.errors and (nodes or any(unit in view.errors for unit in change.units))
        if isinstance(command, ReportSpecs) or nodes:
            is_borrowed = is_borrowed or any(
                map(self._lacking_owners, view.specs if nodes else change.units)
            )
        # An instance may get a new row before the host has dropped the annotation of the removed one.
        is_missing = isinstance(command, ReportSpecs) and any(
            unit in view.specs and view.me not in view.row(unit).reports for unit in change.units
        )
        if is_own or is_borrowed or is_missing or view.me in nodes or self._level != view.state.level:
            self.compare_again()

    def _report_specs(self) -> None:
        view = self._view
        if self._is_reporting or self._compared is view.specs:
            return
        is_unprotected = view.state.nodes[view.me].has_watchdog and not view.may_announce_watchdog
        if is_unprotected and not view.needs_lease(view.me):
            return  # this child had no lease, and reports a running instance once its watchdog is armed
        self._compared, self._level = view.specs, view.state.level
        known = {
            unit: row.reports[view.me] for unit, row in view.state.rows.items() if view.me in row.reports
        }
        index = view.state.specs
        changed = [
            unit
            for unit in view.specs
            if not index.is_same(known.get(unit, ""), self._spec_to_report(unit))
            or view.row(unit).errors.get(view.me) != view.errors.get(unit)
        ]
        # An annotation with a key that some member does not know waits for that member's upgrade.
        changed = [unit for unit in changed if not view.level_obstacle(view.specs[unit])]
        changed = [unit for unit in changed if unit in view.state.rows or unit not in self._removed]
        gone = [unit for unit in known if unit not in view.specs]
        gone += [unit for unit in view.live_units if self._late.is_unreported(unit)]
        outdated = [unit for unit in view.specs if self._observed.get(unit) != self._state(unit)]
        for unit in (*changed, *outdated):
            is_running_instance = view.row(unit).is_per_node and view.observed(unit).is_up
            if view.me in view.row(unit).observed or unit in self._omitted or is_running_instance:
                self.unit_seen(unit)  # it may have changed while this agent had no annotation for it
        to_report = [unit for unit in sorted([*changed, *gone]) if not view.jobs.is_stale(unit)]
        if len(to_report) < len(changed) + len(gone):
            self._compared = None  # compare again when the stale units have been read
        if not to_report:
            return
        self._is_reporting = True

        def settled(_: Change | None) -> None:
            self._is_reporting, self._compared = False, None

        self._proposals.put(self._next_report(to_report), settled)

    def _spec_to_report(self, unit: UnitName) -> UnitSpec:
        """Return this node's annotation, or that of the others if an error keeps the unit from running here.

        Files with an error may lack a whole drop-in. Their annotation must not delay the adoption of the
        right one, or lower Instances= for the other nodes. The same holds for an address of which this node
        has only the template, because it lacks the unit with Address=. If all nodes have an error, the
        adopted annotation stays: a mistyped Ticket= must not free a running unit from its ticket.
        """
        view, own, owners = self._view, self._view.specs[unit], self._lacking_owners(unit)
        if not (owners or unit in view.errors):
            return own
        row = view.row(unit)
        others = [view.state.nodes[name] for name in sorted(row.offered_by) if name != view.me]
        if owners:
            others = [node for node in others if any(node.name in view.row(one).reports for one in owners)]
        sound = [node for node in others if node.is_worker and node.state is NodeState.ONLINE]
        if owners:  # while their nodes are away, the address must not become free to run without them
            sound += [node for node in others if node.is_worker]
        if not sound:
            return row.spec if row.spec is not None and unit in view.errors else own
        is_in_use = self._is_running(unit) or view.grant(unit) is not None
        return own if is_in_use else view.state.specs.get(row.reports[sound[0].name])

    def _lacking_owners(self, unit: UnitName) -> list[UnitName]:
        """List the units that this node lacks, and that an address follows only on other nodes."""
        view, own = self._view, self._view.specs.get(unit)
        if own is None or not is_address(unit) or own.colocate_with:
            return []
        reported = map(view.state.specs.get, view.row(unit).reports.groups)
        return [name for one in reported for name in one.colocate_with if name not in view.specs]

    def _next_report(self, units: list[UnitName]) -> ReportSpecs:
        """Return the entry that reports these units, or the first piece of them if many need their spec."""
        view = self._view
        digests = {unit: text for unit in units if (text := self._adopted_digest(unit))}
        if len(units) - len(digests) > PIECE_UNITS:
            units = first_piece(units, view.specs)
        same = frozenset(unit for unit in units if unit in digests)
        reports = tuple(
            SpecReport(
                unit=unit,
                spec=self._spec_to_report(unit) if unit in view.specs else None,
                is_running=self._is_running(unit),
                error=view.errors.get(unit, ""),
                is_late=self._is_running(unit) and self._late.is_late(unit),
            )
            for unit in units
            if unit not in same
        )
        is_first = any(not view.row(unit).reports for unit in units)
        online = [
            name for name, row in view.state.nodes.items() if is_first and row.state is NodeState.ONLINE
        ]
        return _limit_size(
            ReportSpecs(
                node=view.me,
                reports=reports,
                adopted=to_bitmap(view.state.rows, same),
                checksum=checksum(digests[unit] for unit in view.state.rows if unit in same),
                at_usec=self._proposals.boot_time_usec + view.now if is_first else 0,
                unreachable=tuple(name for name in online if not view.is_reachable(name)),
            )
        )

    def _adopted_digest(self, unit: UnitName) -> str:
        """Return the digest of a unit's annotation if ``ReportSpecs.adopted`` can report it; else ""."""
        view, row = self._view, self._view.row(unit)
        is_plain = view.me not in row.reports and unit not in view.errors and not self._is_running(unit)
        return adopted_digest(row, view.state.specs) if is_plain and row.spec == view.specs.get(unit) else ""

    def _is_running(self, unit: UnitName) -> bool:
        """Whether the unit runs here, and is annotated here, was adopted as a per-node unit or is watched.

        Whether a grant covers the instance is decided when the report is applied, because the grant may have
        ended by then.
        """
        view, adopted = self._view, self._view.row(unit).spec
        was_per_node = adopted is not None and not adopted.is_exclusive
        is_known = unit in view.specs or was_per_node or self._late.is_watched(unit)
        return is_known and not view.observed(unit).is_still

    def _report_devices(self) -> None:
        view, devices = self._view, self._devices
        if devices is not None and view.state.level < VIRTUAL_LEVEL:
            devices = replace(devices, disks=())
        if devices is None or self._is_reporting or view.state.nodes[view.me].devices == devices:
            return
        self._is_reporting = True

        def settled(_: Change | None) -> None:
            self._is_reporting = False

        self._proposals.put(devices, settled)

    def unit_seen(self, unit: UnitName) -> None:
        """Queue a unit's state for the next report, unless the state could not be read from PID 1."""
        if self._view.observed(unit).is_unclear:
            return
        self._note_stop(unit)
        active = self._state(unit)
        view = self._view
        if unit in view.specs and (
            unit in self._per_node.pending_claims or self._observed.get(unit) != active
        ):
            self._observe(unit, active)
            is_awaited = active == "activating" and unit in view.state.edges.before
            is_urgent = is_contested(view, unit) or (is_awaited and not view.is_exclusive(unit))
            # The log propagates a stop only from a unit that it has recorded as up. Report that immediately,
            # because the next agent could not report it afterwards.
            may_propagate = unit in self._stopped or (active in UP_STATES and not view.is_exclusive(unit))
            is_urgent = is_urgent or (may_propagate and unit in view.state.edges.stopped_with)
            deadline = Usec(view.now + (0 if is_urgent else OBSERVE_USEC))
            self._observe_at = deadline if self._observe_at is None else min(deadline, self._observe_at)

    def _observe(self, unit: UnitName, active: str) -> None:
        self._observed[unit], self._changed[unit] = active, None
        self._omitted.pop(unit, None)

    def _note_stop(self, unit: UnitName) -> None:
        """Record whether an instance has a stop job, to distinguish a stop from a crash.

        A stop during a shutdown is ignored, because the unit will start again.
        """
        view, seen = self._view, self._view.observed(unit)
        if unit in self._per_node.requested_stops:
            self._stopped.pop(unit, None)
        elif (
            seen.job == "stop"
            and unit in view.specs
            and not (view.is_exclusive(unit) or view.is_shutting_down)
        ):
            self._stopped[unit] = None
        elif seen.is_up:
            self._stopped.pop(unit, None)

    def _is_stopped(self, unit: UnitName) -> bool:
        """Return ``Observation.is_stopped`` for a unit.

        For a stop that the log requested, the value is true only while the instance is still up. A later
        report must not propagate the stop again: the units that stopped with it may have been started since.
        """
        if unit in self._per_node.requested_stops:
            return self._observed[unit] in UP_STATES
        return unit in self._stopped

    def _state(self, unit: UnitName) -> str:
        """Return the state to report. A unit is not reported as down while it has a process.

        A per-node unit that is down and has a start job is reported as activating in these cases:

        - It is in the middle of a restart. No grant shows that it will be up again.
        - Other units are ordered after it.
        - It has Conflicts=, and its start waits only for its claim.
        """
        seen = self._view.observed(unit)
        if seen.sub == AUTO_RESTART:
            return AUTO_RESTART
        has_run = self._observed.get(unit, "inactive") not in DOWN_STATES
        edges, claims = self._view.state.edges, self._per_node.pending_claims
        is_awaited = has_run or unit in (claims if unit in edges.conflicts else edges.before)
        if is_awaited and seen.is_still and seen.is_called and not self._view.is_exclusive(unit):
            return "activating"
        if seen.is_down and seen.is_populated:
            return "activating" if seen.has_busy_part and seen.job == "start" else "deactivating"
        return seen.active

    def stays_down(self, unit: UnitName) -> None:
        """Report a per-node instance that will not come up here, if the log waits for its state.

        Its start was skipped, or was requested while this node had no agent, so its state does not change.
        """
        view, row = self._view, self._view.row(unit)
        is_awaited = row.is_wanted and (
            view.me not in row.observed or self._oneshot_results.unreported(unit) is not None
        )
        if is_awaited and view.observed(unit).is_gone and not view.jobs.is_being_started(unit):
            self._observe(unit, self._state(unit))
            self._observe_at = self._observe_at or Usec(view.now + OBSERVE_USEC)

    def note_waiting(self, unit: UnitName) -> None:
        """Report at once that an instance waits for its follower, and soon that it no longer does."""
        view, is_waiting = self._view, self._per_node.is_waiting(unit)
        if is_waiting != (view.me in view.row(unit).waiting_on) and not view.observed(unit).is_unclear:
            self._observe(unit, self._state(unit))
            self._observe_at = view.now if is_waiting else self._observe_at or Usec(view.now + OBSERVE_USEC)

    def recheck(self, unit: UnitName) -> None:
        """Check a queued unit at the next report, and report the state of a pre-existing instance.

        The log also assumes a pre-existing instance on a node that was unreachable. The unit may no longer
        be annotated here; the agent then reads its state only because the log lists the instance.
        """
        view, row = self._view, self._view.row(unit)
        if self._late.is_unreported(unit):
            self.compare_again()
        if unit in self._observed:
            self._changed[unit] = None  # the log may have dropped the last report
        if unit in self._omitted and not self._is_unused(unit):
            del self._omitted[unit]
            self._observe_at = self._observe_at or Usec(view.now + OBSERVE_USEC)
        is_unread = unit not in view.observed_units or view.may_be_starting(unit)
        if view.me not in row.found or not self.is_complete or is_unread:
            return
        is_awaited = view.observed(unit).is_gone or row.observed.get(view.me) == UNHEARD
        if is_awaited and self._observe_at is None:
            self._observe(unit, self._state(unit))
            self._observe_at = Usec(view.now + OBSERVE_USEC)

    def _is_unused(self, unit: UnitName) -> bool:
        """Whether an exclusive unit has only been inactive here, and no decision depends on that.

        The planner must know of a unit that stays down under a grant.
        """
        view, row = self._view, self._view.row(unit)
        is_listed = view.me in row.observed or view.me in row.found or unit in self._releasing_claims
        if is_listed or row.spec is None or row.is_per_node or self._observed[unit] != "inactive":
            return False
        return row.grant_on(view.me) is None or view.jobs.is_being_started(unit)

    def _is_unreported(self, row: Row, active: str) -> bool:
        """Whether the state must be reported. For a pre-existing instance, "down" is always reported."""
        me = self._view.me
        is_unsure = row.unit in self._releasing_claims or (me in row.found and active in DOWN_STATES)
        is_changed = row.observed.get(me) != active
        is_changed = is_changed or (me in row.waiting_on) != self._per_node.is_waiting(row.unit)
        return is_changed or is_unsure or self._oneshot_results.unreported(row.unit) is not None

    def _is_early(self, unit: UnitName, active: str) -> bool:
        """Whether it is too early to report a unit as down, because a start may not have been observed yet.

        A conflicting unit must not start while a start may pass this unit's gate. Also, the planner takes
        the first report of an instance as the outcome of its start, and would move colocated units away.
        """
        view = self._view
        if active not in DOWN_STATES:
            return False
        if is_contested(view, unit) and (unit in view.open_gates or view.jobs.is_stale(unit)):
            return True
        is_first = view.me not in view.row(unit).observed and not view.is_exclusive(unit)
        return is_first and view.jobs.is_being_started(unit) and not view.observed(unit).job

    def tick(self) -> None:
        """Propose the queued observations if their deadline has passed."""
        if self.deadline is None or self.deadline > self._view.now:
            return
        if not self.is_complete:
            self._observe_at = Usec(self._view.now + OBSERVE_USEC)
            return
        self._observe_at = None
        view, unreported = self._view, self._oneshot_results.unreported
        unused = dict.fromkeys(filter(self._is_unused, self._changed))
        self._omitted |= unused
        known = ((unit, self._observed[unit]) for unit in self._changed if unit in view.state.rows)
        to_report = [
            Observation(
                unit=unit,
                active=active,
                is_stopped=self._is_stopped(unit),
                oneshot_result=unreported(unit),
                is_waiting=self._per_node.is_waiting(unit),
            )
            for unit, active in known
            if unit not in unused and self._is_unreported(view.state.rows[unit], active)
        ]
        self._changed = {item.unit: None for item in to_report}
        changed = tuple(item for item in to_report if not self._is_early(item.unit, item.active))
        if len(changed) < len(to_report):
            self._observe_at = Usec(view.now + OBSERVE_USEC)
        if changed:
            self._is_observing = True
            ended = (item.unit for item in changed if item.active in DOWN_STATES)
            self._releasing_claims.update({unit: None for unit in ended if is_contested(view, unit)})
            report = Observe(node=view.me, observations=changed, applied=view.state.applied)
            self._proposals.put(report, self._observed_settled)

    def _observed_settled(self, change: Change | None) -> None:
        """Allow the next report; schedule a retry if the outcome of this report is unknown."""
        self._is_observing = False
        if change is None:
            self._observe_at = self._observe_at or Usec(self._view.now + OBSERVE_USEC)
        else:
            self._releasing_claims.clear()


def _limit_size(command: ReportSpecs) -> ReportSpecs:
    """Leave reports for the next entry until the command fits into one. A single annotation always fits."""
    while len(command.reports) > 1:
        try:
            encode_command(command)
            break
        except TooLargeError:
            command = replace(command, reports=command.reports[: len(command.reports) // 2])
    return command
