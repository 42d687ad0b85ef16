# SPDX-License-Identifier: LGPL-2.1-or-later
"""The records of the last requests. A thread reads and writes their file, so no request waits for the disk.

The daemon never takes a proof from a record. The fields are described in fencectl(1), "Records".
"""

import asyncio
import json
import logging
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from synod.base.errors import NotConfiguredError, StorageError, UnknownVersionError
from synod.fence.core.results import Outcome
from synod.loop.tasks import spawn
from synod.net.files import read_json, write_file

RECORDS_MAX: Final = 250
"""Few enough to rewrite the whole file for each change."""
RUNNING: Final = "running"
_FILE_BYTES_MAX: Final = 8 << 20

_logger: Final = logging.getLogger(__name__)


@dataclass(kw_only=True, eq=False)
class Record:
    """A request and its result, without the output of fence agents. Times are of CLOCK_REALTIME, or 0."""

    node: str
    action: str
    program: str
    uid: int
    pid: int
    requested_usec: int
    outcome: str = RUNNING
    """RUNNING or an Outcome."""
    text: str = ""
    proved: str = ""
    proved_by: str = ""
    proved_usec: int = 0
    silence_usec: int = 0
    """As in ``Result``."""
    level: int = 0
    devices: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    power_on: str = ""
    """Like ``outcome``, for the second half of a reboot; empty if there is none."""


class History:
    """The records, oldest first."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._records: list[Record] = []
        self._is_saved = self._may_write = True
        self._problem = ""
        self._loading = self._writing = spawn(self._load())

    async def records(self) -> list[Record]:
        """Return the records, once those of earlier daemons are read."""
        await asyncio.wait([self._loading])
        return self._records

    def add(self, record: Record) -> None:
        """Append a record. Call changed() after each later change of it."""
        self._records.append(record)
        while len(self._records) > RECORDS_MAX:
            # A cluster repeats a failed request every few seconds, which must not displace all proofs.
            failed = [one for one in self._records if one.outcome in (Outcome.FAILED, Outcome.UNKNOWN)]
            self._records.remove((failed if len(failed) > RECORDS_MAX // 2 else self._records)[0])
        self.changed()

    def changed(self) -> None:
        """Have the records written."""
        self._is_saved = False
        self.flush()

    def flush(self) -> asyncio.Task[None]:
        """Write what is not saved, also after an error. The task ends when that has succeeded or failed."""
        if not self._is_saved and (self._writing is self._loading or self._writing.done()):
            self._writing = spawn(self._save())
        return self._writing

    async def _load(self) -> None:
        try:
            records = await asyncio.to_thread(read_json, self._file, _FILE_BYTES_MAX, _build)
            self._records[:0] = records
        except NotConfiguredError:
            pass
        except UnknownVersionError as error:
            self._may_write = False
            _logger.warning("Not saving the history: %s", error)
        except (StorageError, ValueError) as error:
            _logger.warning("Cannot use %s, beginning a new history: %s", self._file, error)

    async def _save(self) -> None:
        records = await self.records()
        try:
            while self._may_write and not self._is_saved:
                self._is_saved = True
                await asyncio.to_thread(write_file, self._file, json.dumps(records, default=vars).encode())
            self._problem = ""
        except StorageError as error:
            if str(error) != self._problem:
                _logger.warning("Cannot save the history, retrying: %s", error)
            self._is_saved, self._problem = False, str(error)


def _build(rows: Any) -> list[Record]:
    return [_restored(Record(**row)) for row in rows]


def _restored(record: Record) -> Record:
    if record.outcome == RUNNING:
        record.outcome, record.text = Outcome.UNKNOWN, "synod-fenced ended before it had recorded a result"
    if record.power_on == RUNNING:
        record.power_on = Outcome.UNKNOWN
    return record
