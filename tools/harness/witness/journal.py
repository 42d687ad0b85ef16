# SPDX-License-Identifier: LGPL-2.1-or-later
"""Builds journalctl commands for the journal on a node's disk, and parses their output.

The journal can be read while the node is off. PID 1 timestamps its own messages, so their order does not
depend on when journald processed them.
"""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from harness.witness.copies import Event, Step
from synod.host.unit_messages import ENDED, INACTIVE, STARTED, STARTING, STOPPED, is_skipped, stamp
from synod.lab import machine
from synod.lab.state import LabState

_STEPS: Final = {
    STARTING: Step.STARTING,
    STARTED: Step.ACTIVE,
    STOPPED: Step.GONE,
    INACTIVE: Step.GONE,
    ENDED: Step.GONE,
}
_LAST_LINES: Final = 20


def directory(lab: LabState, node: str) -> Path:
    """Return where the journal of a node is on this machine, also while the node is off."""
    return machine.disk(lab, node) / "upper/var/log/journal"


def reader(place: Path, since: int, *matches: str) -> tuple[str, ...]:
    """Return the program that prints, for programs, what was written from ``since`` (microseconds) on."""
    return (
        "journalctl",
        f"--directory={place}",
        "--output=json",
        "--no-pager",
        "--quiet",
        f"--since=@{since // 1_000_000}",
        *matches,
    )


def command(place: Path, units: Sequence[str], since: int) -> tuple[str, ...]:
    """Return the program that prints what PID 1 wrote on the units, from ``since`` (microseconds) on."""
    matches = (*(f"UNIT={unit}" for unit in units), *(f"MESSAGE_ID={step}" for step in _STEPS), "_PID=1")
    fields = "MESSAGE,MESSAGE_ID,UNIT,_BOOT_ID,_SOURCE_REALTIME_TIMESTAMP"
    return reader(place, since, f"--output-fields={fields}", *matches)


def last_command(place: Path, units: Sequence[str]) -> tuple[str, ...]:
    """Return the program that prints, for people, the last lines of and on the units."""
    return (
        "journalctl",
        f"--directory={place}",
        f"--lines={_LAST_LINES}",
        "--output=short-precise",
        "--no-hostname",
        "--no-pager",
        "--quiet",
        *(f"--unit={unit}" for unit in units),
    )


def text_command(place: Path, since: int = 0) -> tuple[str, ...]:
    """Return the program that prints the whole journal as text, from ``since`` (microseconds) on."""
    return (
        "journalctl",
        f"--directory={place}",
        "--output=short-precise",
        "--no-pager",
        "--quiet",
        f"--since=@{since // 1_000_000}",
    )


def events(node: str, text: str) -> list[Event]:
    """Read what ``command`` printed on behalf of a node."""
    return [
        Event(
            usec=stamp(entry),
            node=node,
            boot=entry["_BOOT_ID"],
            unit=entry["UNIT"],
            step=_STEPS[entry["MESSAGE_ID"]],
        )
        for entry in entries(text)
        if not is_skipped(entry)
    ]


def entries(text: str) -> list[dict[str, str]]:
    """Read what a ``reader`` printed."""
    return [json.loads(line) for line in text.splitlines() if line.startswith("{")]
