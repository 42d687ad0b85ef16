# SPDX-License-Identifier: LGPL-2.1-or-later
"""Gives an agent a wrong time of day. Containers share CLOCK_REALTIME, so this takes libfaketime."""

import shutil
from pathlib import Path
from typing import Final

from harness.cluster import UNIT_DIRECTORY, Cluster
from synod.lab.process import LabError

LIBRARY: Final = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None)
_COPY: Final = "/usr/local/lib/libfaketime.so"
_SLEEP_WITH_SELECT: Final = (
    "import functools, select, time; time.sleep = functools.partial(select.select, (), (), ())\n"
)
"""With libfaketime 0.9.10, time.sleep() raises EINVAL. The agent calls it when it waits for a program."""
_JOURNALD: Final = "SystemCallFilter=\nSystemCallFilter=~setsockopt:0 timerfd_settime:0\nWatchdogSec=0\n"
"""Lets two system calls succeed without an effect.

With SO_TIMESTAMP, the kernel would add the true time to each message. libfaketime 0.9.10 subtracts the
offset from monotonic timers too, which gives EINVAL while the host's uptime is less than the offset.
"""


def shift_agent_clock(cluster: Cluster, node: str, offset: str) -> None:
    """Restart a node's agent with an offset such as ``+5h``; see faketime(1). Raises SynodError."""
    if LIBRARY is None:
        raise LabError("cannot shift a clock; try: apt install libfaketime")
    shutil.copy(LIBRARY, cluster.path(node, _COPY))
    variables = f"LD_PRELOAD={_COPY} FAKETIME={offset} FAKETIME_DONT_FAKE_MONOTONIC=1"
    # Otherwise threads spin, and the agent stalls for seconds: tools/findings/libfaketime-timed-waits.sh
    variables += " FAKETIME_FORCE_MONOTONIC_FIX=0"
    cluster.write_units({"synod.service.d/clock.conf": f"[Service]\nEnvironment={variables}\n"}, [node])
    cluster.lab.write(node, "/usr/lib/python3/dist-packages/faketime.pth", _SLEEP_WITH_SELECT)
    cluster.wait(lambda: cluster.systemctl(node, "restart", "synod.service") == 0, f"{node}'s agent starts")


def shift_journal_clock(cluster: Cluster, node: str, offset: str) -> None:
    """Like shift_agent_clock(), and give the node's journal the same offset. The node boots again."""
    shift_agent_clock(cluster, node, offset)
    shifted = cluster.path(node, f"{UNIT_DIRECTORY}/synod.service.d/clock.conf").read_text()
    files = {
        "systemd-journald.service.d/clock.conf": shifted + _JOURNALD,
        "systemd-journald.socket.d/clock.conf": "[Socket]\nTimestamping=off\n",
    }
    cluster.write_units(files, [node])
    cluster.lab.kill(node)
    cluster.lab.boot(node)
