# SPDX-License-Identifier: LGPL-2.1-or-later
"""The records that a daemon leaves to its successor. They are in /run, so a boot begins without any."""

import sqlite3
from pathlib import Path

from synod.dlm.core.data import RECORDS, Record
from synod.dlm.core.effects import Save


class Store:
    """A table of records by key. All methods raise sqlite3.Error."""

    def __init__(self, path: Path) -> None:
        self._database = sqlite3.connect(path)
        for pragma in "locking_mode=EXCLUSIVE", "journal_mode=WAL", "synchronous=OFF":
            self._database.execute(f"PRAGMA {pragma}")
        self._database.execute("CREATE TABLE IF NOT EXISTS records (key TEXT PRIMARY KEY, data BLOB)")

    def load(self) -> list[Record]:
        """Return all records. Also raises MalformedError."""
        decoded = (RECORDS.decode(data) for (data,) in self._database.execute("SELECT data FROM records"))
        return [record for record in decoded if isinstance(record, Record)]

    def save(self, change: Save) -> None:
        """Make all of a change, or none of it if the process is killed."""
        with self._database:
            stored = [(record.key, RECORDS.encode(record)) for record in change.stored]
            self._database.executemany("REPLACE INTO records VALUES (?, ?)", stored)
            self._database.executemany(
                "DELETE FROM records WHERE key = ?", [(one.key,) for one in change.deleted]
            )
