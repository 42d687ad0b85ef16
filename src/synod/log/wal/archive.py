# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps replaced logs for ``synodctl why --at``, so that applications do not erase the cluster's history.

The entries of applications can cause a snapshot every minute. So a log that has such entries is kept, by
hard links, in a directory named after its last entry. A log that has no other entries is skipped: the units
were then placed as at the end of the previous log. For that to hold, any other gap empties the archive.

No decision depends on these files, so nothing is synced and no error is raised.
"""

import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from synod.base.ids import Index
from synod.log.protocol.entries import Entry
from synod.log.protocol.snapshot import Snapshot
from synod.log.wal.snapshots import snapshot_of
from synod.log.wal.times import times_of
from synod.model.encoding import is_of_application

LOGS_MAX: Final = 16
"""Each takes 1 to 2 MiB, or twice the size of a larger state."""


def _archive_of(log: Path) -> Path:
    return log.with_name(log.name + ".archive")


def archived(log: Path) -> list[tuple[Index, Path]]:
    """List the predecessors of a log, newest first, each after the index of its last committed entry."""
    folders = [folder for folder in _archive_of(log).glob("*") if folder.name.isdecimal()]
    return sorted(((Index(int(folder.name)), folder / log.name) for folder in folders), reverse=True)


def clear(log: Path) -> None:
    """Delete the predecessors of a log."""
    shutil.rmtree(_archive_of(log), ignore_errors=True)


def keep(log: Path, entries: Sequence[Entry], snapshot: Snapshot) -> None:
    """Update the archive before ``snapshot`` replaces a log that has these entries."""
    covered = [entry for entry in entries if entry.index <= snapshot.index]
    kinds = {is_of_application(entry.payload) for entry in covered if entry.payload}
    if True not in kinds or (covered[-1].index, covered[-1].term) != (snapshot.index, snapshot.term):
        clear(log)
        return
    try:
        if False in kinds or not archived(log):
            folder = _archive_of(log) / str(snapshot.index)
            folder.mkdir(mode=0o700, parents=True)
            for path in filter(Path.exists, (snapshot_of(log), times_of(log), log)):
                (folder / path.name).hardlink_to(path)
        for _, old in archived(log)[LOGS_MAX:]:
            shutil.rmtree(old.parent)
    except OSError:
        clear(log)
