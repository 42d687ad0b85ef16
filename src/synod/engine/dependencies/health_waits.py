# SPDX-License-Identifier: LGPL-2.1-or-later
"""Judges the local instance that a step of ``synodctl restart --rolling`` has restarted.

The instance is healthy when it has stayed up for SETTLE_USEC, and its HealthCheck=, if any, has succeeded.
Nothing is saved for the next agent: the requesting node then reports an unknown outcome.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.model.job_notes import JobNote
from synod.model.spec import UnitSpec

SETTLE_USEC: Final = Usec(2 * USEC_PER_SEC)
"""A service of Type=simple is active before it has read its configuration, and may exit just after that."""
SPARE_USEC: Final = Usec(10 * USEC_PER_SEC)
"""The time for the start of synod-health@ and for its reports, beyond that of the checks themselves."""


def health_usec(spec: UnitSpec | None) -> Usec:
    """Return the time after a restart by which a unit's check has succeeded, or reported a failure."""
    if spec is None or not _is_checked(spec):
        return SPARE_USEC
    return Usec(SPARE_USEC + spec.health_threshold * (spec.health_interval_usec + spec.health_timeout_usec))


def _is_checked(spec: UnitSpec | None) -> bool:
    return spec is not None and bool(spec.health_check) and spec.has_checks_on


@dataclass(slots=True, eq=False)
class HealthWait:
    """The wait for one restart. It exists before the job ends, because a check may be reported sooner."""

    unit: UnitName
    done: Callable[[str], None]
    """Gets "done" if the instance is healthy, and otherwise the reason."""
    since: Usec | None = None
    """When the restart job succeeded."""
    restarts: int = 0
    """``LocalUnit.restarts`` at that time."""
    has_passed: bool = False
    failure: str = ""


class HealthWaits:
    """The restarts on this node whose result includes the health of the instance."""

    def __init__(self, view: NodeView, readiness: Readiness) -> None:
        self._view = view
        self._readiness = readiness
        self._waits: list[HealthWait] = []

    def begin(self, unit: UnitName, done: Callable[[str], None]) -> HealthWait:
        """Begin a wait. Call this when the restart job is requested."""
        self._waits.append(HealthWait(unit, done))
        return self._waits[-1]

    def job_done(self, wait: HealthWait, result: str) -> None:
        """Record the result of the restart job."""
        wait.since, wait.restarts = self._view.now, self._view.observed(wait.unit).restarts
        wait.failure = "" if result == "done" else result
        self._view.after(wait, SETTLE_USEC)

    def checked(self, unit: UnitName, failure: str | None) -> None:
        """Record a report of synod-health@ or of another monitor; ``failure`` is None for a success."""
        for wait in (one for one in self._waits if one.unit == unit):
            wait.has_passed = failure is None
            if failure is not None and not wait.failure:  # job_done() drops a report about the old run
                wait.failure = f"its health check failed ({failure})"

    def reconcile(self) -> None:
        """End the waits that have a result."""
        for wait in list(self._waits):
            if wait.since is not None and (result := wait.failure or self._result(wait, wait.since)):
                self._waits.remove(wait)
                self._view.timers.set(wait, None)
                wait.done(result)

    def _result(self, wait: HealthWait, since: Usec) -> str:
        view, seen, spec = self._view, self._view.observed(wait.unit), self._view.specs.get(wait.unit)
        if not seen.is_unclear and (not seen.is_up or seen.restarts != wait.restarts):
            return "it did not stay up"
        if view.now < since + SETTLE_USEC or wait.unit in view.unproven:
            return ""
        if (wait.has_passed or not _is_checked(spec)) and self._readiness.exported(wait.unit):
            return "done"
        if error := view.row(wait.unit).job_notes.get(view.me, JobNote()).check_error:
            return f"it is not checked: {error}"
        limit = health_usec(spec)
        view.timers.set(wait, Usec(since + limit))
        return f"it was not healthy after {format_span(limit)}" if view.now >= since + limit else ""
