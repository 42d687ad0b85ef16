# SPDX-License-Identifier: LGPL-2.1-or-later
"""Passes what the host reports about local units, their jobs and their annotations to the components."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import assert_never

from synod.base.ids import UnitName
from synod.engine.components import Components
from synod.engine.context.defects import Confinement
from synod.engine.context.view import NodeView
from synod.engine.protocol import events
from synod.model.spec import UnitSpec
from synod.model.unit_state import LocalUnit, hold_of, subject_of


class UnitRouter:
    """Routes the events about local units."""

    def __init__(self, view: NodeView, components: Components) -> None:
        self._view = view
        self._components = components
        self._removed: dict[UnitName, None] = {}

    def handle(
        self, event: events.UnitObserved | events.UnitRefreshed | events.JobDone | events.SpecsLoaded
    ) -> None:
        """Record the states of units that an event reports, and queue those units."""
        components = self._components
        match event:
            case events.UnitObserved(unit=unit):
                self._observe(unit)
            case events.UnitRefreshed(refresh_id=refresh_id, unit=unit, origin=origin):
                self._observe(unit)
                if origin is not None:
                    with self._confine(unit):
                        components.stop_requests.origin_found(unit.unit, origin)
                self._view.jobs.refreshed(refresh_id)
            case events.JobDone(job=job, result=result, unit=unit):
                self._observe(unit)
                # The job tracker must forget the job last, because the next two checks query it for the
                # job's type.
                with self._confine(unit):
                    components.stop_failures.job_done(job, result, unit)
                    if self._view.jobs.is_automatic_start(job):
                        components.start_requests.stale_awaits.start_ended(unit.unit)
                # If the read was refused too, the refusal says nothing about the unit, and the job is lost.
                is_lost = result == "error" and unit.is_unclear
                done = replace(event, result="unknown") if is_lost else event
                with self._confine(unit):
                    components.job_notes.job_done(self._view.jobs.verb(job), done)
                with self._confine(unit):
                    self._view.jobs.job_done(done)
            case events.SpecsLoaded(specs=specs, units=units, errors=errors, started=started):
                components.late.loaded(started)
                components.data.load(event.services)
                now = {spec.unit: spec for spec in specs}
                changed = self._changed(event, now)
                self._view.set_specs(now, errors)
                components.reporter.annotations.specs_loaded()
                self._view.set_triggers(event.triggers)
                components.fail_counts.forget(event.edited)
                components.retries.reset(event.edited)
                for seen in units:
                    self._observe(seen)
                self._view.set_units_read()
                if changed:
                    components.mirrors.reread()
                self._view.outbox.enqueue(changed)
            case _:
                assert_never(event)

    def note_removed(self, units: Iterable[UnitName]) -> None:
        """Record those of an entry's units whose rows it has removed."""
        self._removed |= {unit: None for unit in units if unit not in self._view.state.rows}

    def discard_forgotten(self) -> None:
        """Free the memory and the files of the instances that have lost their rows and their annotations."""
        view = self._view
        is_reconciled = view.is_current and view.are_units_read and not self._components.budget.has_postponed
        for unit in list(self._removed) if is_reconciled else ():
            if unit in view.state.rows:
                del self._removed[unit]
            elif unit not in view.specs and view.observed(unit).is_gone and not view.may_be_starting(unit):
                del self._removed[unit]
                self._components.discard(unit)
                view.discard(unit)

    def _changed(self, event: events.SpecsLoaded, specs: Mapping[UnitName, UnitSpec]) -> list[UnitName]:
        """List the units that an event changes, and those that their old or new annotations name."""
        view = self._view
        if not view.are_units_read:
            return [*specs, *event.errors, *view.state.rows]
        changed = [*_differing(view.specs, specs), *_differing(view.errors, event.errors), *event.edited]
        changed += _differing(view.triggers, event.triggers)
        versions = (one.get(unit) for unit in changed for one in (view.specs, specs))
        return [*changed, *(name for spec in versions if spec is not None for name in spec.named)]

    def _confine(self, unit: LocalUnit) -> Confinement:
        return self._view.defects.confine(subject_of(unit.unit))

    def _observe(self, unit: LocalUnit) -> None:
        """Record a state. The watchdog relies on that, so an error on the way there is not confined."""
        was_stopping = self._view.observed(unit.unit).job == "stop"
        unit = self._components.stop_failures.proofs.observe(unit)
        subject = subject_of(unit.unit)
        with self._view.defects.confine(subject):
            self._components.first_checks.observe(unit)
        self._view.set_observed(unit)
        with self._view.defects.confine(subject):
            self._follow(unit, was_stopping=was_stopping)
        self._view.outbox.enqueue([subject])
        self._components.barriers.advance_served(subject)

    def _follow(self, unit: LocalUnit, *, was_stopping: bool) -> None:
        is_over = self._view.jobs.unmark_if_stop_ended(unit) and was_stopping and unit.is_up
        # If the unit's hold is still stopping, the unit's stop job was canceled before it could run. That is
        # not a failed stop.
        if is_over and self._view.observed(hold_of(unit.unit)).active != "deactivating":
            # The unit has survived its stop job. An earlier agent requested that job, so this agent gets no
            # JobDone event for it.
            self._components.stop_failures.survived_stop(unit.unit)
            self._components.per_node.reopen_request(unit.unit)
        elif was_stopping and unit.is_up:
            self._components.stop_failures.other_stop_ended(unit.unit)
        self._components.late.seen(unit)
        self._components.reporter.observations.unit_seen(unit.unit)


def _differing(old: Mapping[UnitName, object], new: Mapping[UnitName, object]) -> list[UnitName]:
    pairs = ((unit, old.get(unit), new.get(unit)) for unit in {**old, **new})
    return [unit for unit, before, now in pairs if before is not now and before != now]
