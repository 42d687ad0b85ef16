# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts synod-health@ beside each active unit that has HealthCheck=, and supplies its settings.

The agent starts synod-health@ itself, because a generated dependency could not add a check to a running
unit. PID 1 stops synod-health@. engine/units/health.py handles its reports.
"""

import asyncio
import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from synod.api.replies import HealthCheck
from synod.base.errors import SynodError, UsageError
from synod.base.ids import UnitName
from synod.config.annotation import Annotation
from synod.config.load import LoadedUnit, host_below
from synod.config.terms import split_command
from synod.host.systemd.durations import start_limit
from synod.host.systemd.manager import Manager
from synod.loop.tasks import spawn
from synod.model.unit_state import DOWN_STATES, health_check_of

RETRY_SEC: Final = 5.0
"""The pause after PID 1 has refused the start of a check; half of the default interval of checks."""

_logger = logging.getLogger(__name__)


class HealthChecks:
    """Keeps the checks of this node's active units running."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._units: dict[UnitName, Annotation] = {}
        """The units whose checks are on."""
        self._retrying: set[UnitName] = set()

    def load(self, units: Mapping[UnitName, LoadedUnit]) -> None:
        """Replace this node's annotations."""
        known = self._units
        self._units = {
            name: one
            for name, unit in units.items()
            if (one := unit.annotation) and one.spec and one.spec.health_check and one.spec.has_checks_on
        }
        for unit in [unit for unit in self._units if unit not in known]:
            self.reconcile(unit)

    def reconcile(self, unit: UnitName) -> None:
        """Start the check of a unit that was last seen active. This does not affect a running check."""
        if self._needs_check(unit):
            spawn(self._start(unit))

    def _needs_check(self, unit: UnitName) -> bool:
        state = self._manager.last_state(unit) if unit in self._units else None
        return state is not None and state.active_state == "active" and not state.job_id

    async def _start(self, unit: UnitName) -> None:
        """Start the check, and repeat a call that fails: the unit may never change its state again."""
        error = await self._request(unit)
        if error is None or unit in self._retrying:
            return
        _logger.warning("Cannot start the health check of '%s', retrying: %s", unit, error)
        self._retrying.add(unit)
        while error is not None:
            await asyncio.sleep(RETRY_SEC)
            error = await self._request(unit) if self._needs_check(unit) else None
        self._retrying.remove(unit)

    async def _request(self, unit: UnitName) -> SynodError | None:
        check = health_check_of(unit)
        try:
            # Job mode "fail" keeps the start from replacing a stop job that the unit has just propagated.
            await self._manager.start_unit(check, "fail")
            # A stop that was enqueued before this start has not reached the check.
            if (await self._manager.fresh_state(unit)).active_state in DOWN_STATES:
                await self._manager.stop_unit(check)
                self.reconcile(unit)  # it may be up again by now
        except SynodError as error:
            return error
        return None

    async def settings(self, unit: UnitName, *, is_starting: bool) -> HealthCheck | None:
        """Return the settings for monitor/health.py, or None if the unit has no check.

        They are from this node's own annotation: root runs the command, so it must not come from the log.
        Raises UsageError if a specifier cannot be expanded for the unit's name.
        """
        annotation = self._units.get(unit)
        if annotation is None or (spec := annotation.spec) is None:
            return None
        try:
            argv = split_command(annotation.health_check, unit, host_below(Path("/")))
        except ValueError as error:
            raise UsageError(f"HealthCheck= of '{unit}': {error}") from None
        settings: HealthCheck = {
            "argv": list(argv),
            "interval_usec": spec.health_interval_usec,
            "timeout_usec": spec.health_timeout_usec,
            "threshold": spec.health_threshold,
        }
        if spec.node_check:
            settings["rise"] = spec.health_rise
        if is_starting:
            limit = start_limit(await self._manager.properties(unit))
            settings["start_usec"] = limit or spec.health_threshold * spec.health_interval_usec
        return settings
