# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses the nodes' journals for the demo: systemd's messages on its units, and Synod's on nodes."""

import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from demo.record import Change, Gap, Mark, Moment, Step
from harness.witness import journal
from synod.base.messages import MessageId
from synod.host import unit_messages

_STEPS: Final = {
    unit_messages.STARTING: Step.STARTING,
    unit_messages.STARTED: Step.STARTED,
    unit_messages.STOPPING: Step.STOPPING,
    unit_messages.STOPPED: Step.STOPPED,
    unit_messages.FAILED: Step.FAILED,
}
_CHANGES: Final = {
    MessageId.NODE_LOST.value: Change.LOST,
    MessageId.NODE_FENCED.value: Change.FENCED,
}
_ON_A_NODE: Final = re.compile(r"'(?P<node>[^']+)' [^:]*: (?P<reason>.*)\.")
_AGENT: Final = "synod.service"


def moments_command(place: Path, units: Sequence[str], since: int) -> tuple[str, ...]:
    """Return the program that prints what systemd did to the units, from ``since`` (microseconds) on."""
    matches = (*(f"UNIT={unit}" for unit in units), *(f"MESSAGE_ID={step}" for step in _STEPS), "_PID=1")
    return journal.reader(place, since, *matches)


def messages_command(place: Path, unit: str, since: int) -> tuple[str, ...]:
    """Return the program that prints what a unit, and systemd and Synod about it, wrote."""
    return journal.reader(place, since, f"--unit={unit}")


def marks_command(place: Path, since: int) -> tuple[str, ...]:
    """Return the program that prints what the agent of a node said of other nodes."""
    changes = (f"MESSAGE_ID={change}" for change in _CHANGES)
    return journal.reader(place, since, f"_SYSTEMD_UNIT={_AGENT}", *changes)


def moments(node: str, text: str) -> list[Moment]:
    """Read what ``moments_command`` printed on behalf of a node."""
    return [
        Moment(usec=unit_messages.stamp(entry), node=node, unit=entry["UNIT"], step=_step(entry))
        for entry in journal.entries(text)
    ]


def messages(text: str, since: int) -> list[str]:
    """Read the texts that ``messages_command`` printed, from ``since`` on."""
    return [
        str(entry.get("MESSAGE", ""))
        for entry in journal.entries(text)
        if unit_messages.stamp(entry) >= since
    ]


def marks(text: str) -> list[Mark]:
    """Read what ``marks_command`` printed on behalf of any node."""
    found = [(entry, _ON_A_NODE.fullmatch(entry["MESSAGE"])) for entry in journal.entries(text)]
    return [
        Mark(
            usec=unit_messages.stamp(entry),
            node=said["node"],
            change=_CHANGES[entry["MESSAGE_ID"]],
            reason=said["reason"],
        )
        for entry, said in found
        if said is not None
    ]


def gap(found: Iterable[Moment], first: tuple[str, Step], then: tuple[str, Step], text: str) -> Gap | None:
    """Return how long after the last moment of one kind the first of another came, if there are both."""
    found = sorted(found, key=lambda moment: moment.usec)
    before = [moment for moment in found if (moment.unit, moment.step) == first]
    after = [moment for moment in found if (moment.unit, moment.step) == then]
    return Gap(first=before[-1], then=after[0], text=text) if before and after else None


def _step(entry: dict[str, str]) -> Step:
    step = _STEPS[entry["MESSAGE_ID"]]
    if step is Step.FAILED and entry.get("JOB_RESULT") == "dependency":
        return Step.REFUSED
    return Step.SKIPPED if unit_messages.is_skipped(entry) else step
