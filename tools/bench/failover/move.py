# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures a planned move of the group, in the same way for both systems.

The clock starts just before the administrator's command is executed, so it includes that program's start.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from bench.failover.system import GROUP_ADDRESS, SERVICE, System
from bench.failover.trial import RECOVERY_SEC, is_served, read_replies
from harness.cluster import NODES
from harness.witness import journal, silence
from synod.base.errors import SynodError

_TIMED: Final = ("bash", "-c", 'echo "${EPOCHREALTIME/[.,]/}"; exec "$@" >&2', "bash")
"""Prints the time in microseconds, and executes its arguments."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """A stop or start of a unit, with PID 1's times in microseconds."""

    text: str
    begin: int
    end: int


def move_group(system: System, replies: Path) -> tuple[int, float]:
    """Move the group to the next node.

    Return when the command began, in microseconds, and the seconds until the client was answered again.
    """
    cluster = system.cluster
    cluster.wait(lambda: is_served(replies), "the group's client is served", RECOVERY_SEC)
    system.settle()
    (source,) = cluster.active(SERVICE)
    target = NODES[(NODES.index(source) + 1) % len(NODES)]
    begin = int(cluster.ok(NODES[0], *_TIMED, *system.move_command(target)))
    if cluster.active(SERVICE) != [target] or f" {GROUP_ADDRESS}/" not in cluster.ok(target, "ip", "addr"):
        raise SynodError(f"{system.name}: the move has ended, but the group does not run on {target}")
    cluster.wait(lambda: is_served(replies), "the group's client is served again", RECOVERY_SEC)
    gap = silence.longest(read_replies(replies), begin)
    if gap is None:
        raise SynodError(f"{system.name}: the client got no reply before the move")
    return begin, (gap.end - begin) / 1e6


def read_jobs(system: System, units: Sequence[str], begin: int) -> list[Job]:
    """Return the jobs of the move that began at ``begin``; see ``jobs``."""
    matches = (*(f"UNIT={unit}" for unit in units), "_PID=1")
    texts = (system.cluster.read_journal(node, journal.reader, begin, *matches) for node in NODES)
    return jobs((one for text in texts for one in journal.entries(text)), units, begin)


def jobs(entries: Iterable[dict[str, str]], units: Sequence[str], begin: int) -> list[Job]:
    """Return the stops and then the starts of ``units``, which are listed in their start order.

    Raises SynodError if the journal entries from ``begin`` on lack a job, or show another order.
    """
    times: Mapping[tuple[str, str], int] = {
        (one["UNIT"], one.get("MESSAGE_ID", "")): journal.stamp(one)
        for one in entries if journal.stamp(one) >= begin
    }  # fmt: skip
    expected = [("stop", unit, journal.STOPPING, journal.STOPPED) for unit in reversed(units)]
    expected += [("start", unit, journal.STARTING, journal.STARTED) for unit in units]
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
