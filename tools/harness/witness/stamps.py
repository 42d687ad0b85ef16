# SPDX-License-Identifier: LGPL-2.1-or-later
"""A service that writes timestamps while it runs, and the reader of these timestamps.

Every copy appends the time to a file on its node's disk, from its first instruction to its last. The files
are read from outside, also while the node is off or cut off. This evidence trusts neither Synod nor systemd.
"""

from dataclasses import dataclass
from pathlib import Path

from synod.lab.cluster import Lab
from synod.lab.machine import disk

STAMPS = "/var/log/copies"
"""Not below /var/lib, where the stamps would bind their unit to its node."""
_ON_HOST = "/var/log/journal/copies"
"""Of a node with its own kernel, the host sees only the journal's directory."""
PERIOD_SEC = 0.02

COPY = f"""#!/usr/bin/python3 -ISE
import os, signal, socket, sys, time
name, stop_sec = sys.argv[1], float(sys.argv[2])
os.makedirs({STAMPS!r}, exist_ok=True)
out = open({STAMPS!r} + "/" + name, "ab", buffering=0)
run = os.urandom(6).hex()  # process numbers come again after a boot
until = []
signal.signal(signal.SIGTERM, lambda *_: until.append(time.monotonic() + stop_sec))
def stamp():
    out.write(b"%s %.6f %.6f\\n" % (run.encode(), time.monotonic(), time.time()))
stamp()
address = os.environ.get("NOTIFY_SOCKET")
if address:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
        notify.sendto(b"READY=1", address)
while not until or time.monotonic() < until[0]:
    stamp()
    time.sleep({PERIOD_SEC})
stamp()
"""
"""A service that stamps while it runs; its second argument says how long it takes to stop."""


@dataclass(frozen=True)
class Copy:
    """One process of a unit, in seconds of the clock that copies() was asked for."""

    node: str
    run: str
    since: float
    until: float


def install(lab: Lab, node: str) -> None:
    """Put the service's program on a node."""
    lab.write(node, "/usr/local/bin/copy", COPY)
    lab.exec(node, ["chmod", "755", "/usr/local/bin/copy"])
    if lab.state.has_kernels:
        lab.exec(node, ["sh", "-ec", f"mkdir -p {_ON_HOST}; ln -s {_ON_HOST} {STAMPS}; sync"])


def _file(lab: Lab, node: str, unit: str) -> Path:
    directory = _ON_HOST if lab.state.has_kernels else STAMPS
    return disk(lab.state, node) / "upper" / directory.lstrip("/") / unit


def last_write(lab: Lab, node: str, unit: str) -> float:
    """Return when a unit last wrote on a node, or 0. It reads no time stamp, so it suits polling."""
    path = _file(lab, node, unit)
    return path.stat().st_mtime if path.exists() else 0.0


def copies(lab: Lab, unit: str, *, monotonic: bool = False) -> list[Copy]:
    """List the runs of a unit on all nodes, in the order in which they began.

    The times are of CLOCK_REALTIME, like the journal's. For a duration, ask for CLOCK_MONOTONIC, which
    containers share with the host and which nobody can set.
    """
    found: dict[tuple[str, str], list[float]] = {}
    for node in lab.state.nodes:
        path = _file(lab, node, unit)
        lines = path.read_text().splitlines() if path.exists() else []
        for line in lines:
            words = line.split()
            if len(words) == 3 and words[2].count(".") == 1:
                found.setdefault((node, words[0]), []).append(float(words[1 if monotonic else 2]))
    rows = [Copy(node, run, min(times), max(times)) for (node, run), times in found.items()]
    return sorted(rows, key=lambda row: row.since)


def overlaps(rows: list[Copy]) -> list[tuple[Copy, Copy]]:
    """List the pairs of runs on different nodes that were at the same time."""
    return [
        (one, other)
        for index, one in enumerate(rows)
        for other in rows[index + 1 :]
        if one.node != other.node and one.since <= other.until and other.since <= one.until
    ]
