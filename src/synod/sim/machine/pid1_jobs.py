# SPDX-License-Identifier: LGPL-2.1-or-later
"""The jobs and transactions of PID 1: which jobs a request pulls in, and how jobs merge and are ordered.

The rules are those of systemd(1) and systemd.unit(5) ("Requires=", "BindsTo=", "PartOf=", "After="). If one
of two ordered units stops and the other starts, the stop runs first, regardless of the order.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import UnitName
from synod.base.walks import Steps, call, run
from synod.model.stop_origin import OriginKind, StopOrigin
from synod.model.unit_state import DOWN_STATES
from synod.sim.machine.unit_files import UnitFiles, is_helper

Listener = Callable[[str], None]
"""Called with the result of a job, such as "done" or "canceled"."""

FIRST: Final = ("stop", "restart")
"""The job types that run in reverse order: such a job of a later unit precedes an earlier unit's job."""


@dataclass(slots=True, eq=False)
class Job:
    """One unit's job."""

    unit: UnitName
    verb: str
    is_running: bool = False
    is_put_off: bool = False
    """Whether the job cannot begin in the unit's current state. It is retried when that changes."""
    listeners: list[Listener] = field(default_factory=list)
    origin: StopOrigin | None = None
    """For a stop job: what host/systemd/stop_origins.py would find when the job is new."""
    is_named: bool = False
    """Whether a user's request for the unit was merged into the job."""
    is_by_user: bool = False
    """Whether a user's request for the unit has created the job."""


def merge(known: str | None, verb: str) -> str:
    """Return the job type that covers both jobs. A stop cannot be merged, so the newer job wins."""
    if known is not None and "stop" not in (known, verb) and known != verb:
        return "restart"
    return verb


def is_conflicting(known: str, verb: str) -> bool:
    """Whether a new job cancels the existing job."""
    return known != verb and "stop" in (known, verb)


def _is_redundant(verb: str, active: str) -> bool:
    """Whether a unit is already in the state that a job would bring it to."""
    return (verb == "start" and active == "active") or (verb == "stop" and active in DOWN_STATES)


def outcome(job: Job, active: str) -> tuple[str, bool]:
    """Return the job result that a new ActiveState causes, or "", and whether the job expected it."""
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
    parents: dict[UnitName, UnitName] | None = None,
) -> dict[UnitName, str]:
    """Return the jobs that a request installs, given the units' ActiveState and the existing jobs.

    A redundant job is dropped, together with the jobs that only it has pulled in. See systemd's
    transaction_drop_redundant() and transaction_collect_garbage(). ``parents`` receives, for each
    other job than an anchor's, the unit whose job has pulled it in.
    """
    plan: dict[UnitName, str] = {}

    def pull_in(unit: UnitName, verb: str, parent: UnitName | None = None) -> Steps[None]:
        merged, file = merge(plan.get(unit), verb), files.get(unit)
        is_against = unit in jobs and is_conflicting(jobs[unit].verb, merged)
        is_idle = _is_redundant(merged, state_of(unit)) and not is_against and unit not in anchors
        if file is None or plan.get(unit) == merged or is_idle:
            return
        if parents is not None and parent is not None and unit not in plan:
            parents[unit] = parent
        plan[unit] = merged
        if merged != "stop":
            conflicts = (*file.conflicts, *files.reverse(unit).conflicted_by)
            for name in (*file.requires, *file.binds_to, *file.wants, *conflicts):
                yield from call(pull_in(name, "stop" if name in conflicts else "start", unit))
        if merged != "start":
            back = files.reverse(unit)
            for name in (*back.required_by, *back.bound_by, *back.consists_of):
                if merged == "stop" or state_of(name) in ("active", "activating"):  # a try-restart
                    yield from call(pull_in(name, merged, unit))

    for unit, verb in anchors.items():
        run(pull_in(unit, verb))
        plan.setdefault(unit, verb)  # a loaded unit gets its job even if its file is gone
    return plan


def origin_in(
    plan: Mapping[UnitName, str],
    parents: Mapping[UnitName, UnitName],
    unit: UnitName,
    cause: StopOrigin | None,
) -> StopOrigin | None:
    """Return the origin of a stop job in a transaction. ``cause`` is that of the transaction's anchors."""
    through: list[UnitName] = []
    while unit in parents and not is_helper(parents[unit]):
        unit = parents[unit]
        if plan[unit] != "stop":
            return StopOrigin(kind=OriginKind.CONFLICTING, source=unit, through=tuple(through))
        through.append(unit)
    if cause is not None and unit not in parents:
        return StopOrigin(kind=cause.kind, source=cause.source, through=tuple(through))
    if not through:
        return None
    return StopOrigin(kind=OriginKind.STOPPED, source=unit, through=tuple(through[:-1]))


def blockers(files: UnitFiles, jobs: dict[UnitName, Job], job: Job) -> Iterator[Job]:
    """Yield the jobs that a job has to wait for."""
    file, back = files.get(job.unit), files.reverse(job.unit)
    for name in (*(file.after if file is not None else ()), *back.after):
        if name in jobs and job.verb not in FIRST:
            yield jobs[name]
    for name in (*(file.before if file is not None else ()), *back.before):
        if name in jobs and jobs[name].verb in FIRST:
            yield jobs[name]
