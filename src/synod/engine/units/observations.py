# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reports the states of this node's units to the log, as *observations*.

Observations are collected for OBSERVE_USEC and proposed in a single entry, except that those for which
another unit may be waiting are proposed immediately. Only one entry is pending, so that they stay in order.

Every node applies every report. So a node omits the state of an exclusive unit that it has never run.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, Usec, sooner
from synod.engine.context.proposals import Proposals, Settled
from synod.engine.context.view import NodeView
from synod.engine.dependencies.conflicts import is_contested
from synod.engine.units.per_node import NodePermit
from synod.model.adoption import UNHEARD
from synod.model.commands import Desired, Observation, Observe
from synod.model.rows import Row
from synod.model.state import Change
from synod.model.unit_state import AUTO_RESTART, DOWN_STATES, UP_STATES

OBSERVE_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""Observations within this span are committed together, because few decisions depend on them."""
RECOVERY_USEC: Final = Usec(1000 * USEC_PER_MSEC)
"""How long an instance that was stopped as failed keeps its role while its next start is not observed."""

Amend = Callable[[Observe, Settled], tuple[Observe, Settled]]
"""Adds to a report that is about to be proposed, and to the callback for its outcome."""


class Observations:
    """Compares the states of the local units with the log. Owns the view's ``releasing_claims``."""

    def __init__(self, view: NodeView, proposals: Proposals, per_node: NodePermit, amend: Amend) -> None:
        self._view = view
        self._proposals = proposals
        self._per_node = per_node
        self._amend = amend
        self._oneshot_results = per_node.oneshot_results
        self._observed: dict[UnitName, str] = view.unit_table()
        self._changed: dict[UnitName, None] = view.unit_table()
        """Units whose state the log may not have. A report checks only these, not every unit."""
        self._omitted: dict[UnitName, None] = view.unit_table()
        """Units whose state was not reported because of _is_unused()."""
        self._stopped: dict[UnitName, None] = view.unit_table()
        """Instances of per-node units that have had a stop job since they were last up."""
        self._releasing_claims: dict[UnitName, None] = {}
        view.share_releasing_claims(self._releasing_claims)
        self._observe_at: Usec | None = None
        view.defects.observe(lambda _: self._report_within(OBSERVE_USEC))

    @property
    def is_complete(self) -> bool:
        """Whether this node can report on its units: it is registered and has read them."""
        return self._view.is_current and self._view.are_units_read

    def _report_within(self, usec: int) -> None:
        self._observe_at = sooner(self._observe_at, Usec(self._view.now + usec))
        if not self._proposals.is_pending(self):
            self._view.timers.set(self, self._observe_at, self._report)

    def catch_up(self, annotated: list[UnitName]) -> None:
        """Queue the states that may have changed while this agent had no annotation for their units."""
        view = self._view
        outdated = [unit for unit in view.specs if self._observed.get(unit) != self._state(unit)]
        for unit in (*annotated, *outdated):
            is_running_instance = view.row(unit).is_per_node and view.observed(unit).is_up
            if view.me in view.row(unit).observed or unit in self._omitted or is_running_instance:
                with view.defects.confine(unit):
                    self.unit_seen(unit)

    def report_claims(self) -> None:
        """Queue the states of the instances whose start waits for its claim."""
        for unit in self._per_node.pending_claims:
            with self._view.defects.confine(unit):
                self.unit_seen(unit)
        self._per_node.claims_reported()

    def report_again(self) -> None:
        """Report the units whose state the log dropped while this node was lost, even if unchanged."""
        view = self._view
        for unit, row in view.state.rows.items():
            if row.observed.get(view.me) == UNHEARD and view.me not in row.found:
                self._observe(unit, self._state(unit))
                self._report_within(OBSERVE_USEC)

    def unit_seen(self, unit: UnitName) -> None:
        """Queue a unit's state for the next report, unless the state could not be read from PID 1."""
        if self._view.observed(unit).is_unclear:
            return
        self._note_stop(unit)
        self._note_recovery(unit)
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
            self._report_within(0 if is_urgent else OBSERVE_USEC)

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

    def _note_recovery(self, unit: UnitName) -> None:
        """Hide the gap between a fault's stop and the next start, or a worse copy would get the role."""
        view, row = self._view, self._view.row(unit)
        has_ended = view.observed(unit).is_down and self._observed.get(unit) in (*UP_STATES, "deactivating")
        if has_ended and row.is_per_node and row.is_recovered and self._per_node.has_fault(unit):
            followers = map(view.spec, view.state.edges.followed_by.get(unit, ()))
            if any(one and unit in one.needed and one.attributes for one in followers):
                view.after((self, unit), RECOVERY_USEC, partial(self.unit_seen, unit))

    def _is_stopped(self, unit: UnitName) -> bool:
        """Return ``Observation.is_stopped`` for a unit.

        For a stop that the log requested, the value is true only while the instance is still up. A later
        report must not propagate the stop again: the units that stopped with it may have been started since.
        """
        row, is_up = self._view.row(unit), self._observed[unit] in UP_STATES
        if unit in self._per_node.requested_stops:
            return is_up
        # The stop job may have to wait, as for the unit's barrier.
        is_due = row.is_per_node and row.desired is Desired.STOPPED and not self._per_node.is_handled(unit)
        return unit in self._stopped or (is_due and is_up)

    def _state(self, unit: UnitName) -> str:
        """Return the state to report. A unit is not reported as down while it has a process.

        A per-node unit that is down and has a start job is reported as activating in these cases:

        - It is in the middle of a restart. No grant shows that it will be up again.
        - Other units are ordered after it.
        - It has Conflicts=, and its start waits only for its claim.

        So is an instance that has yet to pass its health check, and one that _note_recovery() has found.
        """
        seen = self._view.observed(unit)
        if seen.sub == AUTO_RESTART:
            return AUTO_RESTART
        if unit in self._view.unproven:
            return "activating"
        has_run = self._observed.get(unit, "inactive") not in DOWN_STATES
        edges, claims = self._view.state.edges, self._per_node.pending_claims
        is_awaited = has_run or unit in (claims if unit in edges.conflicts else edges.before)
        if is_awaited and seen.is_still and seen.is_called and not self._view.is_exclusive(unit):
            return "activating"
        if seen.is_down and seen.is_populated:
            return "activating" if seen.has_busy_part and seen.job == "start" else "deactivating"
        is_recovering = seen.is_down and self._view.timers.at((self, unit)) is not None
        return "activating" if is_recovering else seen.active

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
            self._report_within(OBSERVE_USEC)

    def note_waiting(self, unit: UnitName) -> None:
        """Report at once that an instance waits for its follower, and soon that it no longer does."""
        view, is_waiting = self._view, self._per_node.is_waiting(unit)
        if is_waiting != (view.me in view.row(unit).waiting_on) and not view.observed(unit).is_unclear:
            self._observe(unit, self._state(unit))
            self._report_within(0 if is_waiting else OBSERVE_USEC)

    def recheck(self, unit: UnitName) -> None:
        """Check a queued unit at the next report, and report the state of a pre-existing instance.

        The log also assumes a pre-existing instance on a node that was unreachable. The unit may no longer
        be annotated here; the agent then reads its state only because the log lists the instance.
        """
        view, row = self._view, self._view.row(unit)
        if unit in self._observed:
            self._changed[unit] = None  # the log may have dropped the last report
        if unit in self._omitted and not self._is_unused(unit):
            del self._omitted[unit]
            self._report_within(OBSERVE_USEC)
        is_unread = unit not in view.observed_units or view.may_be_starting(unit)
        if view.me not in row.found or not self.is_complete or is_unread:
            return
        is_awaited = view.observed(unit).is_gone or row.observed.get(view.me) == UNHEARD
        if is_awaited and self._observe_at is None:
            self._observe(unit, self._state(unit))
            self._report_within(OBSERVE_USEC)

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

    def _report(self) -> None:
        """Propose the queued observations."""
        self._observe_at = None
        if not self.is_complete:
            self._report_within(OBSERVE_USEC)
            return
        view = self._view
        unused = dict.fromkeys(filter(self._is_unused, self._changed))
        self._omitted |= unused
        known = [unit for unit in self._changed if unit in view.state.rows and unit not in unused]
        to_report = view.defects.each(self, self._news, known)
        self._changed.clear()
        self._changed |= {item.unit: None for item in to_report}
        changed = tuple(item for item in to_report if not self._is_early(item.unit, item.active))
        if changed:
            ended = (item.unit for item in changed if item.active in DOWN_STATES)
            self._releasing_claims.update({unit: None for unit in ended if is_contested(view, unit)})
            report = Observe(node=view.me, observations=changed, applied=view.state.applied)
            report, settled = self._amend(report, self._settled)
            self._proposals.ensure(self, report, settled)
        if len(changed) < len(to_report):
            self._report_within(OBSERVE_USEC)

    def _news(self, unit: UnitName) -> Observation | None:
        if not self._is_unreported(self._view.state.rows[unit], self._observed[unit]):
            return None
        return Observation(
            unit=unit,
            active=self._observed[unit],
            is_stopped=self._is_stopped(unit),
            oneshot_result=self._oneshot_results.unreported(unit),
            is_waiting=self._per_node.is_waiting(unit),
        )

    def _settled(self, change: Change | None) -> None:
        """Allow the next report; schedule a retry if the outcome of this report is unknown."""
        self._view.timers.set(self, self._observe_at, self._report)
        if change is None:
            self._report_within(OBSERVE_USEC)
        else:
            self._releasing_claims.clear()
