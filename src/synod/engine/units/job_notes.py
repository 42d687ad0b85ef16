# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps this node's notes in the log (model/job_notes.py): the jobs that are slow, and those refused.

A refusal is written to the journal once, however often the job is repeated. It ends when such a job
succeeds, when the job is no longer needed, or with ``synodctl reset-failed``.
"""

from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Any, Final

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import ReadTimeout
from synod.engine.protocol.events import JobDone, TimeoutRead
from synod.engine.units.per_node import NodePermit
from synod.model.commands import Change
from synod.model.job_notes import REFUSAL_LENGTH_MAX, JobNote, NoteJobs
from synod.model.spec import UnitSpec
from synod.model.unit_state import (
    AUTO_RESTART,
    MOVING_STATES,
    UP_STATES,
    is_address,
    ocf_stop_of,
    subject_of,
)

SLOW_USEC: Final = Usec(5 * USEC_PER_SEC)
"""A start or stop that ends sooner costs no query and no entry. It is well below any time to start."""

RESOURCE_SILENCE_USEC: Final = Usec(60 * USEC_PER_SEC)
"""How long the failure of an address or OCF resource is shown after its last report."""

_BLANK: Final = JobNote()


class JobNotes:
    """Compares the notes in the log with the local jobs, and proposes the differences."""

    def __init__(self, view: NodeView, proposals: Proposals, per_node: NodePermit) -> None:
        self._per_node = per_node
        self._view = view
        self._proposals = proposals
        self._moving: dict[UnitName, str] = {}
        """The units that are activating or deactivating, each with that state."""
        self._timeouts: dict[UnitName, JobNote] = {}
        self._refusals: dict[UnitName, dict[tuple[str, UnitName], str]] = {}
        """For each annotated unit: the texts, by the type of the job and by the unit or its helper."""
        self._check_errors: dict[UnitName, str] = {}
        """What the monitor or a stub has last told this agent. For other units, the log's note stays."""
        self._check_failures: dict[UnitName, str] = {}
        """For each check that fails without a reaction: the reason, until its timer ends."""
        self._foreign: dict[UnitName, None] = {}

    def _read_timeout(self, unit: UnitName) -> None:
        """Ask for the timeout of a slow job. The request is repeated until it is answered."""
        self._view.after((self, "slow", unit), SLOW_USEC, partial(self._read_timeout, unit))
        self._view.outbox.put(ReadTimeout(unit=unit, is_stop=self._moving[unit] == "deactivating"))

    def timeout_read(self, event: TimeoutRead) -> None:
        """Record a timeout, unless the unit has changed its state since the request."""
        if self._moving.get(event.unit) == ("deactivating" if event.is_stop else "activating"):
            self._view.timers.set((self, "slow", event.unit), None)
            self._timeouts[event.unit] = JobNote(timeout_usec=event.usec, is_working=event.is_working)
            self._view.outbox.enqueue([event.unit])

    def job_done(self, verb: str, done: JobDone) -> None:
        """Record or forget a refusal. In a shutdown PID 1 refuses most jobs, and that is no fault."""
        view, name, unit = self._view, done.unit.unit, subject_of(done.unit.unit)
        if done.result == "done":
            self._refusals.get(unit, {}).pop((verb, name), None)
        cause = done.refusal or ("its job has failed" if (verb, done.result) == ("reload", "failed") else "")
        if not cause or view.is_shutting_down or unit not in view.specs or not self._is_needed(verb, name):
            return
        known = self._refusals.setdefault(unit, {})
        text = f"systemd on {view.me} could not {verb} {name}: {cause}"
        if known.get((verb, name)) != text:
            known[verb, name] = text
            view.outbox.report(MessageId.JOB_REFUSED, PRIORITY_WARNING, f"{text}.", unit)

    def note_check_error(self, unit: UnitName, error: str) -> None:
        """Record why a unit's health check cannot be executed, or with an empty text that it can."""
        self._check_errors[unit] = error
        self._view.outbox.enqueue([unit])

    def note_check_failure(self, spec: UnitSpec, reason: str) -> None:
        """Record a failed check that starts no recovery. Its report is repeated for as long as it fails."""
        two_checks = 2 * spec.health_interval_usec + spec.health_timeout_usec
        silence = two_checks if spec.health_check else RESOURCE_SILENCE_USEC
        self._check_failures[spec.unit] = reason
        self._view.wake(self, spec.unit, Usec(self._view.now + silence))
        self._view.outbox.enqueue([spec.unit])

    def note_foreign(self, units: Iterable[UnitName]) -> None:
        """Record all addresses that another program has added to this node."""
        before, self._foreign = self._foreign, dict.fromkeys(units)
        self._view.outbox.enqueue([*before, *self._foreign])

    def reset(self, units: Iterable[UnitName]) -> None:
        """Forget the refusals of these units, or of all if none is given."""
        for unit in list(units) or list(self._refusals):
            self._refusals.pop(unit, None)
            self._view.outbox.enqueue([unit])

    def _is_needed(self, verb: str, name: UnitName) -> bool:
        seen, row = self._view.observed(name), self._view.row(subject_of(name))
        if verb != "start":
            return not seen.is_down
        runs_elsewhere = name == row.unit and row.is_seen_up and self._view.me not in row.hosts()
        return row.is_wanted and seen.active not in UP_STATES and not runs_elsewhere

    def reconcile(self, unit: UnitName) -> None:
        """Follow a change of a unit, here or in the log."""
        view, seen = self._view, self._view.observed(unit)
        if seen.is_unclear or unit not in view.specs or not view.are_units_read:
            return
        active = "activating" if unit in view.unproven else seen.active
        is_moving = active in MOVING_STATES and not seen.sub.startswith(AUTO_RESTART)
        if self._moving.get(unit) != (active if is_moving else None):
            self._moving.pop(unit, None)
            self._timeouts.pop(unit, None)
            view.timers.set((self, "slow", unit), None)
            if is_moving:
                self._moving[unit] = active
                view.after((self, "slow", unit), SLOW_USEC, partial(self._read_timeout, unit))
        logged = view.row(unit).job_notes.get(view.me, _BLANK)
        # Until the read, the timeout in the log may be an earlier agent's note about the same job.
        note = self._timeouts.get(unit, logged if is_moving else _BLANK)
        if needed := {
            job: text for job, text in self._refusals.pop(unit, {}).items() if self._is_needed(*job)
        }:
            self._refusals[unit] = needed
        if needed or note.refusal:
            note = replace(note, refusal="; ".join(needed.values())[:REFUSAL_LENGTH_MAX])
        spec = view.specs[unit]
        is_monitored = (spec.health_check and spec.has_checks_on) or is_address(unit) or ocf_stop_of(unit)
        if not (seen.active in UP_STATES and is_monitored):
            self._check_errors.pop(unit, None)
            self._check_failures.pop(unit, None)
            check_error = ""
        else:
            check_error = self._check_errors.get(unit, logged.check_error)
        if view.timers.at((self, unit)) is None:
            self._check_failures.pop(unit, None)
        found: dict[str, Any] = {
            "check_error": check_error,
            "check_failure": self._check_failures.get(unit, ""),
            "stopped_revision": self._per_node.stopped_revision(unit),
            "is_frozen": seen.is_frozen,
            "is_foreign": unit in self._foreign and seen.is_down,
        }
        if any(getattr(note, name) != value for name, value in found.items()):  # replace() is slow
            note = replace(note, **found)
        if note != logged and view.me in view.row(unit).reports:
            self._propose(NoteJobs(node=view.me, unit=unit, note=note))

    def _propose(self, command: NoteJobs) -> None:
        def settled(change: Change | None) -> None:
            if change is None or not change.refusal:
                self._view.outbox.enqueue([command.unit])

        self._proposals.ensure((self, command.unit), command, settled)
