# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ends the run of a synod-address@ unit without PID 1, and finds whether it has ended (docs/safety.md, 3.7).

PID 1 starts two programs for the stop of each address, and needs longer for hundreds of them than a lease
leaves. The main process has its address removed at SIGTERM, which takes a millisecond or two.
"""

import os
import signal
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from synod.base.ids import UnitName
from synod.early.address.presence import is_removed
from synod.early.unit_names import split_name
from synod.host.systemd.manager import Manager


@dataclass(frozen=True, slots=True)
class AddressRun:
    """A run of an address that has no stop command but that of the template."""

    unit: UnitName
    invocation_id: str
    main_pid: int

    def terminate(self) -> None:
        """Send SIGTERM to the main process, unless it has ended."""
        with suppress(OSError):
            process = os.pidfd_open(self.main_pid)
            try:
                # The pid may be that of another process by now.
                if f"/{self.unit}\n".encode() in Path(f"/proc/{self.main_pid}/cgroup").read_bytes():
                    for number in (signal.SIGTERM, signal.SIGCONT):
                        signal.pidfd_send_signal(process, number)
            finally:
                os.close(process)

    def is_released(self) -> bool:
        """Return whether the run has ended, and no interface has its address."""
        with suppress(OSError, ValueError):
            return is_removed(split_name(self.unit).instance or "", self.invocation_id)
        return False


async def read_run(manager: Manager, unit: UnitName) -> AddressRun | None:
    """Return the current run of an address; None if it has other stop commands. Raises like Bus.call()."""
    invocation_id, main_pid, stops = await manager.service_run(unit)
    is_plain = len(stops) == 1 and "/synod-address stop " in stops[0]
    return AddressRun(unit, invocation_id, main_pid) if is_plain else None
