# SPDX-License-Identifier: LGPL-2.1-or-later
"""The cluster of ``make faults``: the cluster of bench-failover, with units that write timestamps.

The timestamps on the nodes' disks show when each unit ran, and can be read while a node is off or cut off.
The checks therefore trust neither Synod nor systemd.
"""

import json
import time
from typing import ClassVar, Final

from bench.failover.ours import Ours
from bench.failover.system import APP, DB
from harness.cluster import NODES
from harness.witness.stamps import STAMPS, Copy, copies, install

PAIR: Final = (DB, APP)
_FRESH_SEC: Final = 0.2
"""A copy that stamped this recently runs."""
_UNIT: Final = """# SPDX-License-Identifier: LGPL-2.1-or-later
[Unit]
Description={name} of the fault runs
StartLimitIntervalSec=0
[X-Synod]
{section}
[Service]
Type=notify
ExecStart=/usr/local/bin/copy {unit} {stop}
TimeoutStopSec=30
Restart=always
RestartSec=100ms
"""
_SECTIONS: Final = {DB: "Instances=1", APP: f"Requires={DB}\nAfter={DB}\nColocateWith={DB}"}
_CLEAR: Final = f'for file in {STAMPS}/*; do [ ! -e "$file" ] || : >"$file"; done'
_READY_SEC: Final = 30.0


class Testbed(Ours):
    """The cluster that things happen to."""

    lab_name: ClassVar[str] = "faults"
    is_fast: ClassVar[bool] = True

    def set_up(self) -> None:
        """Install the program that both units run, then set up as the benchmark does."""
        for node in NODES:
            install(self.cluster.lab, node)
        super().set_up()

    def unit_files(self, stop_sec: int = 0) -> dict[str, str]:
        """Return the unit files of the pair; db takes ``stop_sec`` seconds to stop."""
        stops = {DB: stop_sec, APP: 0}
        return {
            unit: _UNIT.format(name=unit, unit=unit, section=_SECTIONS[unit], stop=stops[unit])
            for unit in PAIR
        }

    def let_stop_take(self, seconds: int) -> None:
        """Restart db so that its next stop takes this long, and settle."""
        self.cluster.write_units(self.unit_files(seconds))
        self.cluster.ok(self.holder(), "synodctl", "restart", DB)
        self.settle()

    def bound(self, *, led: bool) -> float:
        """Return how long app may be away by ``synodctl bounds``, in seconds; ``led``: its node led."""
        rows = json.loads(self.cluster.ok(NODES[0], "synodctl", "bounds", "--json=short"))
        row = next(row for row in rows if row["unit"] == APP)
        return float(row["lease_of_leader_usec" if led else "lease_usec"]) / 1e6

    # The witness

    def copies(self, unit: str) -> list[Copy]:
        """List the runs of a unit since the stamps were cleared, in the order in which they began."""
        return copies(self.cluster.lab, unit)

    def newest(self, unit: str) -> Copy:
        """Return the run of a unit that began last."""
        return self.copies(unit)[-1]

    def runs(self, unit: str) -> bool:
        """Return whether the newest run of a unit still stamps."""
        rows = self.copies(unit)
        return bool(rows) and time.time() - rows[-1].until < _FRESH_SEC

    def clear_stamps(self) -> None:
        """Forget the stamps of the past; every node is on, and what runs stamps on."""
        self.cluster.everywhere("sh", "-c", _CLEAR)
        self.cluster.wait(lambda: all(map(self.runs, PAIR)), "both units stamp", timeout=_READY_SEC)
