# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns a failed health check into a failure of its unit (HealthCheck= in synod-unit(5)).

synod-health@ repeats its report for as long as the check fails. So a report that cannot be acted on now is
only shown in the unit's health (job_notes.py), and nothing is saved for the next agent.

Invariants:

1. A failed check stops a unit only with a job of this agent, so the stop is never taken for a user's.
2. It stops no unit that the cluster could not start again because of a pause or a missing quorum.
"""

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import HealthCheckFailed
from synod.engine.units.job_notes import JobNotes
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.on_exit import ExitReporter
from synod.model.commands import AlarmKind
from synod.model.spec import Reaction, UnitSpec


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
        if self._view.is_outrun(unit):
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
