# SPDX-License-Identifier: LGPL-2.1-or-later
"""The time of ``synodctl simulate --each-failure`` for 5 nodes and 50 units. The target is under 20 s."""

import json
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import synod
from synod.base.errors import SynodError
from synod.lab import process

NODES: Final = tuple(f"node{number}" for number in range(1, 6))
APPLICATIONS: Final = 10
UNITS: Final = {
    "disk": "Prefer={node}:100",
    "db": "Requires=disk{n}.service\nAfter=disk{n}.service\nColocateWith=disk{n}.service",
    "cache": "SeparateFrom=db{n}.service",
    "web": "BindsTo=db{n}.service\nWants=cache{n}.service\nAfter=db{n}.service cache{n}.service",
    "proxy": "Requires=web{n}.service\nAfter=web{n}.service\nColocateWith=web{n}.service",
}
"""The annotations of one application."""
TIMEOUT_SEC: Final = 300


def write_units(directory: Path) -> None:
    """Write the unit files of the applications, whose databases are spread over all nodes."""
    for number in range(APPLICATIONS):
        for name, keys in UNITS.items():
            annotation = keys.format(n=number, node=NODES[number % len(NODES)])
            text = f"[Service]\nExecStart=/bin/sleep infinity\n[X-Synod]\n{annotation}\n"
            (directory / f"{name}{number}.service").write_text(text, encoding="utf-8")


def measure() -> float:
    """Return the seconds of the whole command. Raises SynodError unless it predicts all failovers."""
    with TemporaryDirectory(prefix="synod-bench-") as directory:
        write_units(Path(directory))
        argv = [
            "env",
            f"PYTHONPATH={Path(synod.__file__).parents[1]}",
            sys.executable,
            "-B",
            "-m",
            "synod",
            "simulate",
            "--each-failure",
            "--json=short",
            "--nodes",
            ",".join(NODES),
            directory,
        ]
        begun = time.monotonic()
        printed = process.run(argv, timeout=TIMEOUT_SEC, what="run synodctl simulate")
        seconds = time.monotonic() - begun
    report = json.loads(printed)
    failovers = sum(bool(failure["units"]) for failure in report["failures"])
    if report["inactive"] or report["single_points_of_failure"] or failovers != 2 * len(NODES):
        raise SynodError("synodctl simulate has not predicted a complete failover for each failure")
    return seconds
