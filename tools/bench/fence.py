# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures the time that synod-fenced adds to a fence agent, and the daemon's peak memory.

The fence agent is a shell script, because the start of a Python agent varies by more than the daemon adds.
Its own time is that of "off" and "status", run directly. The daemon has a device for each of 32 nodes, and a
full history. The exit status is 1 if a target is missed.
"""

import argparse
import asyncio
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from harness.command import make_parser, positive, run
from harness.fence_daemon import FenceDaemon
from harness.results import last_line, table
from synod.base.errors import SynodError
from synod.fenced.history import RECORDS_MAX
from synod.fenced.protocol import ask

ADDED_MSEC_MAX: Final = 50
MEMORY_MB_MAX: Final = 35
NODES: Final = 32
AGENT: Final = """#!/bin/sh
read -r action
case $action in
*=metadata) echo '<resource-agent name="fence_bench"><parameters><parameter name="port"/></parameters>
    <actions><action name="off"/><action name="status"/></actions></resource-agent>' ;;
*=status) [ -e "$0.on" ] || exit 2 ;;
esac
"""


def _msec(work: Callable[[], object]) -> float:
    begun = time.perf_counter()
    work()
    return (time.perf_counter() - begun) * 1000


def _measure(daemon: FenceDaemon, rounds: int) -> dict[str, float]:
    agent = daemon.paths.root / "fence_bench"
    agent.write_text(AGENT)
    agent.chmod(0o755)
    for number in range(NODES):
        daemon.write(f"d{number}.fence", f"[Device]\nAgent={agent}\nNodes=node{number}\n")
    agent.with_suffix(".on").touch()
    daemon.fencectl("verify").check_returncode()
    agent.with_suffix(".on").unlink()

    def directly() -> None:
        for action in ("off", "status"):
            subprocess.run(agent, input=f"action={action}\n", capture_output=True, text=True)

    def through_daemon() -> None:
        record = asyncio.run(ask(daemon.paths.fence_socket, "Switch", {"node": "node1", "action": "off"}))
        if record["outcome"] != "confirmed":
            raise SynodError(record["text"])

    for _ in range(RECORDS_MAX):
        through_daemon()
    pairs = [(_msec(directly), _msec(through_daemon)) for _ in range(rounds)]
    own = statistics.median(direct for direct, _ in pairs)
    added = [total - own for _, total in pairs]
    commands = [_msec(lambda: daemon.fencectl("off", "node1").check_returncode()) for _ in range(5)]
    for verb in ("verify", "history"):
        daemon.fencectl(verb).check_returncode()
    (peak,) = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{daemon.process.pid}/status").read_text())
    return {
        "agent_msec": own,
        "added_msec": statistics.median(added),
        "added_max_msec": max(added),
        "fencectl_msec": statistics.median(commands),
        "memory_mb": int(peak) * 1024 / 1e6,
    }


def _work(options: argparse.Namespace) -> int:
    with tempfile.TemporaryDirectory() as root, FenceDaemon(Path(root)) as daemon:
        figures = {name: round(value, 1) for name, value in _measure(daemon, options.rounds).items()}
    rows = [
        ("the fence agent alone, median", figures["agent_msec"], "ms", ""),
        ("added by the daemon, median", figures["added_msec"], "ms", f"at most {ADDED_MSEC_MAX}"),
        ("added by the daemon, maximum", figures["added_max_msec"], "ms", ""),
        ("fencectl off, with its own start", figures["fencectl_msec"], "ms", ""),
        ("the daemon's peak RSS", figures["memory_mb"], "MB", f"below {MEMORY_MB_MAX}"),
    ]
    text = "\n".join([*table(("", "value:.1f", "", "goal"), rows), last_line("fence", figures)])
    (options.output / "fence.txt").write_text(f"{text}\n")
    print(text)
    return int(figures["added_msec"] > ADDED_MSEC_MAX or figures["memory_mb"] >= MEMORY_MB_MAX)


if __name__ == "__main__":
    parser = make_parser("bench-fence", __doc__, "bench")
    parser.add_argument("--rounds", type=positive, default=100, help="timed requests (default: 100)")
    sys.exit(run(parser, _work))
