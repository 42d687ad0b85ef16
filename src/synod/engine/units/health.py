# SPDX-License-Identifier: LGPL-2.1-or-later
"""An instance with HealthCheck= is up when it has passed a check, and fails with it (synod-unit(5)).

Until then it is *unproven*: PID 1 and the life cycle see it running, but it is not exported, and the log has
it as activating. The monitor measures that time, and reports a failure at its end (monitor/health.py). A
check that does not run holds nothing up, so that a mistyped command stops no service.

synod-health@ repeats its report for as long as the check fails. So a report that cannot be acted on now is
only shown in the unit's health (job_notes.py), and nothing is saved for the next agent.

Invariants:

1. A failed check stops a unit only with a job of this agent, so the stop is never taken for a user's.
   A kill would cost a clean shutdown, and Restart=always would hide it.
2. It stops no unit that the cluster could not start again because of a pause or a missing quorum.
"""

from functools import partial
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.saved_state import NO_CHECK, SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.health_waits import SPARE_USEC
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import HealthCheckFailed
from synod.engine.units.job_notes import JobNotes
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.observations import Observations
from synod.engine.units.on_exit import ExitReporter
from synod.model.commands import AlarmKind
from synod.model.saved_state import SavedCheck
from synod.model.spec import Reaction, UnitSpec
from synod.model.unit_state import UP_STATES, LocalUnit

HEAD_START_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long an address waits for a preferred instance while another is up. Prefer= must not be a race."""
_UNPROVEN: Final = SavedCheck(is_unproven=True)


class FirstChecks:
    """Follows each instance from its start to its first successful check. Owns ``view.unproven``.

    A unit is saved as unproven while it is still down, because it may come up while no agent runs. One that
    is found up without that record counts as up, like a unit that gains its check while it runs.
    """

    def __init__(self, view: NodeView, observations: Observations, saved: SavedStates) -> None:
        self._view = view
        self._observations = observations
        self._saved = saved
        self._unproven: Final[dict[UnitName, Usec]] = view.unit_table()
        view.share_unproven(self._unproven)

    def observe(self, seen: LocalUnit) -> None:
        """Take the state of a unit, before the view does."""
        view, unit = self._view, seen.unit
        if seen.is_unclear or not self._is_checked(unit):
            return
        before = view.observed(unit)
        if seen.active not in UP_STATES:
            self._forget(unit, _UNPROVEN)
        elif unit in view.observed_units and not before.is_unclear and _is_new_run(before, seen):
            self._await_monitor(unit)
        elif unit not in self._unproven and self._saved.check(unit).is_unproven:
            self._await_monitor(unit, is_asleep=True)

    def reconcile(self, unit: UnitName) -> None:
        """Follow the unit's annotation and the log, which must be current."""
        if not self._view.are_units_read:
            return
        if not self._is_checked(unit):
            self.end(unit)
            self._saved.save(unit, NO_CHECK)
        elif unit in self._view.observed_units:
            self.observe(self._view.observed(unit))

    def heard(self, unit: UnitName, error: str) -> None:
        """Record that the monitor is about to run a check, or why it cannot."""
        if unit in self._unproven:
            (self.end if error else self._await_monitor)(unit)

    def end(self, unit: UnitName) -> None:
        """Let an instance count as up."""
        if unit in self._unproven:
            self._forget(unit, NO_CHECK)
            self._observations.unit_seen(unit)
            self._view.outbox.enqueue([unit])

    def _is_checked(self, unit: UnitName) -> bool:
        """Whether a failed check would stop the unit."""
        spec = self._view.specs.get(unit)
        if spec is None or not (spec.health_check and spec.has_checks_on) or spec.node_check:
            return False
        return spec.when_failed is not Reaction.IGNORE and not self._view.row(unit).is_left_alone

    def _await_monitor(self, unit: UnitName, *, is_asleep: bool = False) -> None:
        """Wait for the monitor. With ``is_asleep``, it may not ask again before an interval has passed."""
        view = self._view
        if (spec := view.specs.get(unit)) is not None:
            self._saved.save(unit, _UNPROVEN)
            self._unproven.setdefault(unit, Usec(view.now + HEAD_START_USEC))
            silence = SPARE_USEC + spec.health_timeout_usec + (spec.health_interval_usec if is_asleep else 0)
            view.timers.set((self, unit), Usec(view.now + silence), partial(self.end, unit))

    def _forget(self, unit: UnitName, record: SavedCheck) -> None:
        self._unproven.pop(unit, None)
        self._saved.save(unit, record)
        self._view.timers.set((self, unit), None)


def _is_new_run(before: LocalUnit, seen: LocalUnit) -> bool:
    """Whether a unit that is up has started since its last report. A restart may be too fast to show."""
    has_restarted = before.job == "restart" and seen.jobs_done != before.jobs_done
    return before.active not in UP_STATES or before.restarts != seen.restarts or has_restarted


class HealthFailures:
    """Handles the reports of synod-health@."""

    def __init__(
        self,
        view: NodeView,
        life: LifeCycle,
        exits: ExitReporter,
        proposals: Proposals,
        notes: JobNotes,
    ) -> None:
        self._view = view
        self._life = life
        self._exits = exits
        self._proposals = proposals
        self._notes = notes

    def handle(self, client: int, request: HealthCheckFailed, *, is_quorate: bool) -> None:
        """Reply at once, and begin the recovery of the unit if the cluster manages it now."""
        self._view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS))
        if (spec := self._view.spec(request.unit)) and self._is_exempt(spec):
            self._notes.note_check_failure(spec, request.reason)
        self.fail(request.unit, f"its health check failed ({request.reason})", is_quorate=is_quorate)

    def fail(self, unit: UnitName, reason: str, *, is_quorate: bool) -> None:
        """Begin the recovery of a unit that is up and does not work, if the cluster manages it now."""
        view, spec = self._view, self._view.spec(unit)
        if spec is None or self._is_exempt(spec):
            return
        has_job = view.jobs.is_being_started(unit) or view.jobs.is_being_stopped(unit)
        may_restart = ((is_quorate or view.keeps_grants) and view.is_current) or unit in view.claimed
        if has_job or not (may_restart and view.observed(unit).is_up):
            return
        self._life.fail(unit, reason, rules_out_node=unit in view.unproven)  # like any failed start
        if not spec.is_exclusive:
            self._fail_instance(spec, reason)

    def _is_exempt(self, spec: UnitSpec) -> bool:
        return spec.when_failed is Reaction.IGNORE or self._view.row(spec.unit).is_left_alone

    def reconcile(self, unit: UnitName) -> None:
        """Keep no address waiting for an instance that may never be up."""
        if self._view.is_check_late(unit):
            self._move_addresses(unit, "has not passed")

    def _move_addresses(self, unit: UnitName, verb: str) -> None:
        for name in self._view.state.edges.followed_by.get(unit, ()):
            follower = self._view.spec(name)
            if follower is not None and follower.is_address_of(unit) and not self._is_exempt(follower):
                self._life.lose(name, f"{unit} {verb} its health check", rules_out_node=True)

    def _fail_instance(self, spec: UnitSpec, reason: str) -> None:
        """Do for an instance without a grant what the release of a grant would."""
        view, unit = self._view, spec.unit
        self._exits.expect_failure(unit)
        # After a quick restart the instance is up, but may still not work.
        if any(node != view.me for node in view.row(unit).running_on):
            self._move_addresses(unit, "has failed")
        if not view.row(unit).is_recovered:
            text = f"'{unit}' was stopped on {view.me}: {reason}; repair it, then start it there."
            alarm(view, self._proposals, MessageId.UNIT_UNHEALTHY, text, unit, kind=AlarmKind.UNHEALTHY)
