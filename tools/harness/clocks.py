# SPDX-License-Identifier: LGPL-2.1-or-later
"""Gives an agent a wrong time of day. Containers share CLOCK_REALTIME, so this takes libfaketime."""

import shutil
from pathlib import Path
from typing import Final

from harness.cluster import Cluster
from synod.lab.process import LabError

LIBRARY: Final = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None)
_COPY: Final = "/usr/local/lib/libfaketime.so"


def shift_agent_clock(cluster: Cluster, node: str, offset: str) -> None:
    """Restart a node's agent with an offset such as ``+5h``; see faketime(1). Raises SynodError."""
    if LIBRARY is None:
        raise LabError("cannot shift a clock; try: apt install libfaketime")
    shutil.copy(LIBRARY, cluster.path(node, _COPY))
    variables = f"LD_PRELOAD={_COPY} FAKETIME={offset} FAKETIME_DONT_FAKE_MONOTONIC=1"
    # Otherwise Python's threads spin, and the agent stalls for seconds: findings/libfaketime-timed-waits.sh
    variables += " FAKETIME_FORCE_MONOTONIC_FIX=0"
    cluster.write_units({"synod.service.d/clock.conf": f"[Service]\nEnvironment={variables}\n"}, [node])
    # With libfaketime 0.9.10, time.sleep() raises EINVAL. A starting agent sometimes calls it.
    cluster.wait(lambda: cluster.systemctl(node, "restart", "synod.service") == 0, f"{node}'s agent starts")
