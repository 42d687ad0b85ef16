# SPDX-License-Identifier: LGPL-2.1-or-later
"""The callbacks through which Manager reports events to its owner."""

from typing import Protocol

from synod.base.ids import UnitName
from synod.host.systemd.jobs import JobResult
from synod.host.systemd.unitstate import UnitState


class Observer(Protocol):
    """Receives Manager's events. No method may block; an exception from on_unit_changed() ends run()."""

    def on_connected(self) -> None:
        """Handle a new connection: signals arrive from now on, and every watched unit is reported again."""

    def on_disconnected(self) -> None:
        """Handle the loss of the connection to PID 1. The results of awaited jobs may be unknown."""

    def on_unit_changed(self, unit: UnitName, state: UnitState) -> None:
        """Handle the first state of a watched unit, and every change of it."""

    def on_job_new(self, unit: UnitName) -> None:
        """Handle a new job, of any type, for any unit of this host."""

    def on_job_removed(self, job: JobResult) -> None:
        """Handle the end of any job on this host."""

    def on_reloading(self, is_reloading: bool) -> None:
        """Handle the beginning (True) or the end (False) of a daemon-reload."""

    def on_boot_over(self) -> None:
        """Handle the end of the boot transaction. This is called only once."""

    def on_stopping(self) -> None:
        """Handle the beginning of this host's shutdown."""

    def on_staying(self) -> None:
        """Handle the cancellation of the shutdown."""
