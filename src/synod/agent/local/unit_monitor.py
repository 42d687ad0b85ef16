# SPDX-License-Identifier: LGPL-2.1-or-later
"""Monitors this machine for the agent: unit states, daemon-reloads, the end of the boot, and shutdown.

States are read, because PID 1's signals lack the type of the job and may be older than the last read.
"""

import asyncio
import contextlib
import logging
import os
from collections.abc import Callable, Mapping
from typing import Any, Final

from synod.agent.local.activation import ActivationFilter
from synod.agent.local.annotations import Annotations
from synod.agent.local.device_waits import DeviceWaits
from synod.agent.local.jobs import JobRunner
from synod.agent.local.shutdown_order import ShutdownOrder
from synod.agent.local.watched_units import WatchedUnits
from synod.base.errors import IndefiniteError, SynodError
from synod.base.ids import UnitName, node_of_host
from synod.engine.protocol.events import (
    BootOver,
    Event,
    GateQueued,
    JobDropped,
    JobsListed,
    ShutdownBegun,
)
from synod.host.generated import Generated
from synod.host.journal import Journal
from synod.host.runtime_files import GateFiles
from synod.host.systemd.activation import Activation
from synod.host.systemd.bus import Bus, NotDeliveredError
from synod.host.systemd.jobs import JobResult
from synod.host.systemd.manager import Manager
from synod.host.systemd.unitstate import UnitState
from synod.model.unit_state import (
    subject_of,
)

POWEROFF: Final = UnitName("poweroff.target")
JOBS_SEC: Final = 0.5
"""The interval at which PID 1's jobs are listed during a shutdown."""

_logger = logging.getLogger(__name__)


class UnitMonitor:
    """Handles the signals of PID 1, and owns the parts of the agent that call it."""

    def __init__(
        self,
        bus: Bus,
        generated: Generated,
        gate_files: GateFiles,
        journal: Journal,
        feed: Callable[[Event], None],
        defaults: Mapping[str, Any],
    ) -> None:
        self.manager = Manager(bus, self)
        self.activation_filter = ActivationFilter(Activation(bus), self.manager, journal)
        self.jobs = JobRunner(self.manager, feed)
        self.watched = WatchedUnits(self.manager, self.jobs, gate_files)
        self.annotations = Annotations(
            self.manager, self.jobs, self.watched, generated, journal, feed, defaults
        )
        self.shutdown_order = ShutdownOrder(self.manager)
        self._device_waits = DeviceWaits(self.manager)
        self._gate_files = gate_files
        self._feed = feed
        self.job_done: Callable[[UnitName], None] = lambda _: None
        """Gets each watched unit of which a job has succeeded."""
        self.called_off = asyncio.Event()
        """Set when a shutdown that had begun is canceled."""
        self.must_power_off = asyncio.Event()
        self._is_stopping = asyncio.Event()

    async def power_off_on_request(self) -> None:
        """Wait for ``must_power_off``, then start poweroff.target as systemctl does without logind."""
        await self.must_power_off.wait()
        _logger.warning("Powering off, as requested by synodctl poweroff.")
        while True:
            try:
                await self.manager.start_unit(POWEROFF, "replace-irreversibly", urgent=True)
                break
            except (IndefiniteError, NotDeliveredError):  # a repeated job is merged with the first
                await asyncio.sleep(1)
            except SynodError as error:
                _logger.error("Cannot power off this machine: %s", error)
                break
        self.called_off.set()  # a job that succeeds does not end before this process

    async def report_jobs(self) -> None:
        """Wait for a shutdown, and then feed JobsListed at intervals."""
        await self._is_stopping.wait()
        while True:
            with contextlib.suppress(SynodError):
                units = await self.manager.running_jobs()
                self._feed(JobsListed(has_others=any(unit != "synod.service" for unit in units)))
            await asyncio.sleep(JOBS_SEC)

    @property
    def is_stopping(self) -> bool:
        """Whether a shutdown has begun."""
        return self._is_stopping.is_set()

    async def running(self) -> list[UnitName]:
        """List the units that are up or starting here, except devices, scopes and slices."""
        units = (row.unit for row in await self.manager.list_units(["*"]) if row.is_running)
        return [unit for unit in units if not unit.endswith((".device", ".scope", ".slice"))]

    # Signals from PID 1

    def on_connected(self) -> None:
        """Look for changes, because the signal of a reload may have been missed."""
        self.on_reloading(is_reloading=False)
        self._device_waits.review()

    def on_disconnected(self) -> None:
        """Do nothing. A lost bus connection allows no conclusion about the units."""

    def on_unit_changed(self, unit: UnitName, state: UnitState) -> None:
        """Pass on the state change of a watched unit."""
        if unit in self.watched or self.jobs.parts.owners(unit):
            self.jobs.seen(state)
            self.annotations.health_checks.reconcile(unit)

    def on_job_new(self, unit: UnitName) -> None:
        """Watch a new part. Report a gate's new job, because the gate is likely to send a request soon."""
        self.jobs.parts.add(unit)
        if unit.startswith("synod-gate@"):
            self._feed(GateQueued(unit=subject_of(unit)))
        elif unit.endswith(".device"):
            self._device_waits.review()

    def on_job_removed(self, job: JobResult) -> None:
        """Report the end of a watched unit's job. The engine gets the results of its own from JobRunner."""
        if job.result in ("canceled", "timeout") and job.unit in self.watched:
            self._feed(JobDropped(unit=job.unit, is_late=job.result == "timeout"))
        if job.result == "done" and job.unit in self.watched:
            self.job_done(job.unit)
        if job.unit not in self.watched:
            self.shutdown_order.note_job(job.unit)
        if job.unit.startswith("synod-gate@"):
            self._device_waits.on_gate_ended()

    def on_reloading(self, is_reloading: bool) -> None:
        """Read the annotations when a reload has ended."""
        if not is_reloading:
            self.annotations.note_reload()
            self.shutdown_order.note_reload()

    def on_boot_over(self) -> None:
        """Record the end of the boot, after which gates wait for the cluster."""
        self._gate_files.mark_booted()
        self._feed(BootOver())

    def on_stopping(self) -> None:
        """Report a shutdown, which may not have begun with the stop of the drain service."""
        self._feed(ShutdownBegun(is_rescue=self.manager.is_rescuing))
        self._is_stopping.set()

    def on_staying(self) -> None:
        """Make the agent re-execute itself, because the cluster still regards this node as leaving."""
        self.called_off.set()


def host_name() -> str:
    """Return this machine's name in the cluster: the first label of its host name."""
    return node_of_host(os.uname().nodename)
