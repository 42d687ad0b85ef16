# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps a member's reserves of space filled, and warns before a full file system stops the agent."""

import asyncio
from contextlib import suppress
from pathlib import Path
from typing import Final

from synod.base.errors import StorageError
from synod.base.messages import MessageId
from synod.host.journal import Journal, Priority
from synod.host.paths import Paths
from synod.log.wal import reserve

LOG_BYTES: Final = 8 << 20
"""The log is compacted after 1 MiB. This leaves room for that, and for two snapshots of a large cluster."""
RUNTIME_BYTES: Final = 1 << 20
"""A grant takes three files of a page each, so this is enough for about 80 grants."""
REFILL_SEC: Final = 10.0


class Reserves:
    """The reserves in /run/synod and next to the log. A machine that is not a member has none."""

    def __init__(self, paths: Paths, journal: Journal) -> None:
        self._paths = paths
        self._journal = journal
        self._sizes: dict[Path, int] = {}
        self._is_due = asyncio.Event()

    def keep_for(self, *, has_log: bool) -> None:
        """Keep the reserves of a member from now on. ``has_log`` is false if etcd keeps the log."""
        self._sizes = {self._paths.runtime: RUNTIME_BYTES}
        if has_log:
            self._sizes[self._paths.log] = LOG_BYTES
        self._is_due.set()

    def forget(self) -> None:
        """Stop filling the reserves."""
        self._sizes = {}

    def shortages(self) -> list[str]:
        """Return a warning for each file system that is almost full."""
        return [text for path, size in self._sizes.items() if (text := reserve.shortage(path, size))]

    def require_runtime(self) -> None:
        """Raise StorageError if no grant file could be written."""
        reserve.require_room(self._paths.runtime)

    async def can_write_log(self) -> bool:
        """Return whether the log's disk accepts and syncs a write."""
        try:
            await asyncio.to_thread(reserve.require_room, self._paths.log)
        except StorageError:
            return False
        return True

    async def keep_filled(self) -> None:
        """Fill the reserves, and log each new shortage, until cancelled."""
        known = 0
        while True:
            self._is_due.clear()
            for path, size in self._sizes.items():
                await asyncio.to_thread(reserve.refill, path, size)  # the disk may be stalled
            texts = self.shortages()
            for text in texts if len(texts) > known else ():
                self._journal.send(text, priority=Priority.WARNING, message_id=MessageId.LOW_SPACE)
            known = len(texts)
            with suppress(TimeoutError):
                async with asyncio.timeout(REFILL_SEC):
                    await self._is_due.wait()
