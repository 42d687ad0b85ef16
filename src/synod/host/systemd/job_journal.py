# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the jobs whose signals the agent has missed, in PID 1's queue and in the journal.

PID 1 logs the beginning and the end of a job with JOB_ID= and JOB_TYPE=, unless the job has nothing to do.
The timestamps of the units would not do: they do not tell "systemctl stop engine" from "systemctl stop app
engine", and are lost when a unit is unloaded. Times are microseconds since 1970.
"""

import asyncio
import json
import logging
import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC
from synod.loop import process

READ_SEC: Final = 5.0
"""The timeout of journalctl, for which a stop waits."""
ENTRIES_MAX: Final = 20_000
"""Only the newest entries are read, so that parsing them does not delay the renewal of the lease."""
_ENTRY_BYTES_MAX: Final = 1024
_FUTURE: Final = 1 << 63

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class MissedJob:
    """A job, with the times of its first and last entries. Both are in the future if it still exists."""

    job_id: int
    unit: UnitName
    job_type: str
    begun_at: int = _FUTURE
    ended_at: int = _FUTURE


class JobJournal:
    """Runs one journalctl at a time, because an isolate makes the holds of all units ask at once."""

    def __init__(self, list_jobs: Callable[[], Awaitable[list[tuple[int, UnitName, str]]]]) -> None:
        self._list_jobs = list_jobs
        self._lock = asyncio.Lock()
        self._asked = 0
        self._last: tuple[int, int, list[MissedJob]] = (0, 0, [])
        """The last read: the number of calls before it, the second from which it has read, and its jobs."""

    async def since(self, usec: int) -> list[MissedJob]:
        """List the jobs that had not ended before a time, by id. Raises the errors of Bus.call()."""
        self._asked += 1
        number, second = self._asked, usec // USEC_PER_SEC
        async with self._lock:
            if number > self._last[0] or second < self._last[1]:
                asked = self._asked
                # The queue comes first, so that a job that ends meanwhile is not missed.
                queued = {row[0]: MissedJob(*row) for row in await self._list_jobs()}
                jobs = await _read(f"--since=@{second}", f"--lines={ENTRIES_MAX}") | queued
                self._last = (asked, second, [jobs[one] for one in sorted(jobs)])
            return [job for job in self._last[2] if job.ended_at >= usec]

    async def latest(self, units: Sequence[UnitName]) -> MissedJob | None:
        """Return the newest job that the journal has of any of these units."""
        async with self._lock:
            jobs = await _read(f"--lines={2 * len(units)}", *(f"UNIT={unit}" for unit in units))
        return max(
            (job for job in jobs.values() if job.unit in units), key=lambda job: job.job_id, default=None
        )


async def _read(*selection: str) -> dict[int, MissedJob]:
    """Return the selected jobs of this boot by id; none if the journal cannot be read."""
    # In a container with systemd 252, the sandbox has the host's boot id. So synod.service passes PID 1's.
    boot = f"_BOOT_ID={os.environ['SYNOD_BOOT_ID']}" if "SYNOD_BOOT_ID" in os.environ else "--boot"
    argv = ["journalctl", "--quiet", boot, "--reverse", "--output=json"]
    argv += ["--output-fields=UNIT,JOB_ID,JOB_TYPE,_SOURCE_REALTIME_TIMESTAMP", *selection]
    argv += ["_PID=1", "JOB_TYPE=start", "JOB_TYPE=stop", "JOB_TYPE=restart"]
    environment, kept = {"PATH": os.environ.get("PATH", os.defpath)}, ENTRIES_MAX * _ENTRY_BYTES_MAX
    done = None
    with suppress(OSError):
        done = await process.run(argv, stdin="", environment=environment, seconds=READ_SEC, kept=kept)
    if not isinstance(done, process.Ended) or done.status:
        _logger.warning("Cannot read the journal: a stop that the agent has missed counts as a request.")
        return {}
    jobs: dict[int, MissedJob] = {}
    for line in done.stdout.splitlines():
        with suppress(ValueError, KeyError, TypeError):
            entry = json.loads(line)
            job_id, at = (
                int(entry["JOB_ID"]),
                int(entry.get("_SOURCE_REALTIME_TIMESTAMP") or entry["__REALTIME_TIMESTAMP"]),
            )
            ended_at = jobs[job_id].ended_at if job_id in jobs else at
            jobs[job_id] = MissedJob(job_id, entry["UNIT"], entry["JOB_TYPE"], at, ended_at)
    return jobs
