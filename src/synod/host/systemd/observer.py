# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the client of the service manager tells its owner."""

from typing import Protocol

from synod.base.ids import UnitName
from synod.host.systemd.jobs import JobResult
from synod.host.systemd.unitstate import UnitState


class Observer(Protocol):
    """Who is told. Nothing here may wait; an exception from on_unit_changed() ends run()."""

    def on_connected(self) -> None:
        """Take note: signals flow from now on, and every watched unit will be reported anew."""

    def on_disconnected(self) -> None:
        """Take note: PID 1 is out of sight, jobs that were waited for end as unknown."""

    def on_unit_changed(self, unit: UnitName, state: UnitState) -> None:
        """Take the state of a watched unit, the first one and every different one."""

    def on_job_new(self, unit: UnitName) -> None:
        """Note that any unit of this host has got a job, of whatever type."""

    def on_job_removed(self, job: JobResult) -> None:
        """Take the end of any job on this host."""

    def on_reloading(self, is_reloading: bool) -> None:
        """Note that daemon-reload began (True) or ended (False)."""

    def on_boot_over(self) -> None:
        """Note that the boot transaction is done, once."""

    def on_stopping(self) -> None:
        """Note that this host shuts down."""

    def on_staying(self) -> None:
        """Note that it does not: somebody has cancelled the shutdown."""
