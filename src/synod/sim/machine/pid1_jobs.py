# SPDX-License-Identifier: LGPL-2.1-or-later
"""Jobs and transactions of PID 1: what one request pulls in, what merges, what waits for what.

The rules are those of systemd(1) and systemd.unit(5) ("Requires=", "BindsTo=", "PartOf=", "After=");
of two ordered units a stop goes first, whatever their order.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import UnitName
from synod.model.unit_state import DOWN_STATES
from synod.sim.machine.unit_files import UnitFiles

Listener = Callable[[str], None]
"""Told the result of a job, in systemd's words."""

FIRST: Final = ("stop", "restart")
"""Of two ordered units with jobs the later one goes first when its job is one of these."""


@dataclass(slots=True, eq=False)
class Job:
    """One unit's job."""

    unit: UnitName
    verb: str
    is_running: bool = False
    is_put_off: bool = False
    """It could not be begun as the unit is; tried again when that changes."""
    listeners: list[Listener] = field(default_factory=list)


def merge(known: str | None, verb: str) -> str:
    """Return the verb that does both; a stop and a start cannot be merged, the newer one wins."""
    if known is not None and "stop" not in (known, verb) and known != verb:
        return "restart"
    return verb


def is_conflicting(known: str, verb: str) -> bool:
    """Whether a new job cancels the one that there is."""
    return known != verb and "stop" in (known, verb)


def _is_redundant(verb: str, active: str) -> bool:
    """Whether a unit is already what a job would make of it."""
    return (verb == "start" and active == "active") or (verb == "stop" and active in DOWN_STATES)


def outcome(job: Job, active: str) -> tuple[str, bool]:
    """Return the result that a new ActiveState gives a job, if any, and whether the job explains it."""
    if job.verb == "start":
        if active == "active":
            return "done", True
        if job.is_running and active in DOWN_STATES:
            return "failed" if active == "failed" else "done", False
        return "", not job.is_running or active == "activating"
    if active in DOWN_STATES:
        return "done", True
    return ("failed", False) if job.is_running and active != "deactivating" else ("", True)


def transaction(
    anchors: Mapping[UnitName, str],
    files: UnitFiles,
    state_of: Callable[[UnitName], str],
    jobs: Mapping[UnitName, Job],
) -> dict[UnitName, str]:
    """Return the jobs that a request installs, by the ActiveState of units and the jobs that there are.

    One that would change nothing is dropped, and with it all that only this one has pulled in: see
    transaction_drop_redundant() and transaction_collect_garbage() of systemd.
    """
    plan: dict[UnitName, str] = {}

    def pull_in(unit: UnitName, verb: str) -> None:
        merged, file = merge(plan.get(unit), verb), files.get(unit)
        is_against = unit in jobs and is_conflicting(jobs[unit].verb, merged)
        is_idle = _is_redundant(merged, state_of(unit)) and not is_against and unit not in anchors
        if file is None or plan.get(unit) == merged or is_idle:
            return
        plan[unit] = merged
        if merged != "stop":
            for name in (*file.requires, *file.binds_to, *file.wants):
                pull_in(name, "start")
        if merged != "start":
            back = files.reverse(unit)
            for name in (*back.required_by, *back.bound_by, *back.consists_of):
                if merged == "stop" or state_of(name) in ("active", "activating"):  # a try-restart
                    pull_in(name, merged)

    for unit, verb in anchors.items():
        pull_in(unit, verb)
        plan.setdefault(unit, verb)  # of a unit whose file is gone, the one that is loaded counts
    return plan


def blockers(files: UnitFiles, jobs: dict[UnitName, Job], job: Job) -> Iterator[Job]:
    """Yield the jobs that a job has to wait for."""
    file, back = files.get(job.unit), files.reverse(job.unit)
    for name in (*(file.after if file is not None else ()), *back.after):
        if name in jobs and job.verb not in FIRST:
            yield jobs[name]
    for name in (*(file.before if file is not None else ()), *back.before):
        if name in jobs and jobs[name].verb in FIRST:
            yield jobs[name]
