# SPDX-License-Identifier: LGPL-2.1-or-later
# SPDX-License-Identifier: LGPL-2.1-or-later
"""An instance with HealthCheck= is up only when it has passed a check (docs/safety.md, 5.3).

Until then it is *unproven*: PID 1 and the life cycle see it running, but it is not exported, and the log has
it as activating. The monitor measures its time, and reports a failure at the end (monitor/health.py).

A check that does not run holds nothing up, so that a mistyped command stops no service.
"""

from functools import partial
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.engine.context.view import NodeView
from synod.engine.dependencies.health_waits import SPARE_USEC
from synod.engine.units.observations import Observations
from synod.model.spec import Reaction
from synod.model.unit_state import UP_STATES, LocalUnit


class FirstChecks:
    """Owns ``view.unproven``."""

    def __init__(self, view: NodeView, observations: Observations) -> None:
        self._view = view
        self._observations = observations
        self._unproven: Final[dict[UnitName, Usec]] = view.unit_table()
        view.share_unproven(self._unproven)
        self._inherited: Final[dict[UnitName, None]] = view.unit_table()
        """The units that were up before this agent, which has yet to look them up in the log."""

    def observe(self, seen: LocalUnit) -> None:
        """Take the state of a unit, before the view does."""
        view, unit = self._view, seen.unit
        if seen.is_unclear or not self._is_checked(unit):
            return
        before = view.observed(unit)
        if seen.active not in UP_STATES:
            self._forget(unit)
        elif unit not in view.observed_units or before.is_unclear:
            self._inherited[unit] = None
        elif (
            before.active not in UP_STATES
            or before.restarts != seen.restarts
            or _has_restarted(before, seen)
        ):
            self._await_word(unit)

    def reconcile(self, unit: UnitName) -> None:
        """Follow the log, which must be current."""
        if unit in self._inherited:
            del self._inherited[unit]
            if self._view.row(unit).observed.get(self._view.me) == "activating":
                self._await_word(unit)
                self._observations.unit_seen(unit)
        if unit in self._unproven and not self._is_checked(unit):
            self.end(unit)

    def heard(self, unit: UnitName, error: str) -> None:
        """Record that the monitor is about to run a check, or why it cannot."""
        if unit in self._unproven:
            (self.end if error else self._await_word)(unit)

    def end(self, unit: UnitName) -> None:
        """Let an instance count as up."""
        if unit in self._unproven:
            self._forget(unit)
            self._observations.unit_seen(unit)
            self._view.outbox.enqueue([unit])

    def _is_checked(self, unit: UnitName) -> bool:
        """Whether a failed check would stop the unit."""
        spec = self._view.specs.get(unit)
        if spec is None or not (spec.health_check and spec.has_checks_on) or spec.node_check:
            return False
        return spec.when_failed is not Reaction.IGNORE and not self._view.row(unit).is_left_alone

    def _await_word(self, unit: UnitName) -> None:
        view = self._view
        if (spec := view.specs.get(unit)) is not None:
            self._unproven.setdefault(unit, Usec(view.now + spec.health_interval_usec))
            silent_at = Usec(view.now + SPARE_USEC + spec.health_timeout_usec)
            view.timers.set((self, unit), silent_at, partial(self.end, unit))

    def _forget(self, unit: UnitName) -> None:
        self._unproven.pop(unit, None)
        self._inherited.pop(unit, None)
        self._view.timers.set((self, unit), None)


def _has_restarted(before: LocalUnit, seen: LocalUnit) -> bool:
    """Whether a restart was too fast to show the unit down."""
    return before.job == "restart" and seen.jobs_done != before.jobs_done
