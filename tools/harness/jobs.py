# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the stops and starts of a planned move from the journals, and computes the move's overhead."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from harness.cluster import Cluster
from harness.witness import journal
from synod.base.errors import SynodError
from synod.host import unit_messages

TIMED: Final = ("bash", "-c", 'echo "${EPOCHREALTIME/[.,]/}"; exec "$@" >&2', "bash")
"""Prints the time in microseconds, and executes its arguments."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """A stop or start of a unit, with PID 1's times in microseconds."""

    text: str
    begin: int
    end: int


def read_jobs(cluster: Cluster, units: Sequence[str], begin: int) -> list[Job]:
    """Return the jobs of the move that began at ``begin``; see ``jobs``."""
    matches = (*(f"UNIT={unit}" for unit in units), "_PID=1")
    texts = (cluster.read_journal(node, journal.reader, begin, *matches) for node in cluster.members)
    return jobs((one for text in texts for one in journal.entries(text)), units, begin)


def jobs(entries: Iterable[dict[str, str]], units: Sequence[str], begin: int) -> list[Job]:
    """Return the stops and then the starts of ``units``, which are listed in their start order.

    Raises SynodError if the journal entries from ``begin`` on lack a job, or show another order.
    """
    times: Mapping[tuple[str, str], int] = {
        (one["UNIT"], one.get("MESSAGE_ID", "")): unit_messages.stamp(one)
        for one in entries
        if unit_messages.stamp(one) >= begin
    }
    expected = [("stop", unit, unit_messages.STOPPING, unit_messages.STOPPED) for unit in reversed(units)]
    expected += [("start", unit, unit_messages.STARTING, unit_messages.STARTED) for unit in units]
    found: list[Job] = []
    for verb, unit, first, last in expected:
        job = Job(text=f"{verb} {unit}", begin=times.get((unit, first), 0), end=times.get((unit, last), 0))
        if not (found[-1].end if found else begin) <= job.begin <= job.end:
            raise SynodError(f"the journals do not show '{job.text}' at its place in the move")
        found.append(job)
    return found


def waits(found: Sequence[Job], begin: int) -> dict[str, float]:
    """Return for each job the seconds since the end of the job before it. Their sum is the overhead."""
    ends = (begin, *(job.end for job in found))
    return {job.text: (job.begin - end) / 1e6 for job, end in zip(found, ends, strict=False)}
