# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the disks of this node, and decides whether its watchdog may be pinged (the rules in method.py).

Each disk has a thread of its own, because a read may hang with its disk.
"""

import logging
import math
import threading
import time
from collections.abc import Callable
from typing import Final

from synod.base.errors import SynodError
from synod.fence.disk.method import FRESH_SEC, Method, Reading, Settings

READ_SEC: Final = 1.0
"""The pause between two reads of a disk."""
UNREAD_SEC: Final = 2 * FRESH_SEC
"""After this time without a successful read, ``synodctl status`` warns of a disk."""

_logger: Final = logging.getLogger(__name__)


class Watcher:
    """The last reads of each disk. Times are in seconds of CLOCK_BOOTTIME."""

    def __init__(self, method: Method, settings: Settings, renewed_at: Callable[[], float]) -> None:
        """``renewed_at`` returns the time from which the age of this node's lease counts."""
        self.method: Final = method
        self._renewed_at = renewed_at
        self._quorum = method.quorum(settings)
        self._read_at = dict.fromkeys(settings.disks, -math.inf)
        """When the last read began that found this node not fenced."""
        self._begun_at = -math.inf
        self._marked: set[str] = set()
        """The disks that have had the mark."""
        self._lost_at: dict[str, float] = {}
        """When each of them was found without it."""
        self.fenced: Final = threading.Event()
        """Set once any disk has said that this node is fenced."""

    def start(self) -> None:
        """Begin to read and to mark the disks. The watchdog must be running."""
        self._begun_at = _now()
        for disk in self._read_at:
            threading.Thread(target=self._keep_reading, args=(disk,), daemon=True).start()

    @property
    def is_marked(self) -> bool:
        """Whether enough disks have had the mark for a peer to fence this node."""
        return len(self._marked) >= self._quorum

    @property
    def reads_disks(self) -> bool:
        """Whether so many disks were read lately that a peer must change one of them."""
        return sum(not _is_fresh(moment) for moment in self._read_at.values()) < self._quorum

    @property
    def unread(self) -> list[str]:
        """The disks that have failed or hung for UNREAD_SEC."""
        since = _now() - UNREAD_SEC
        return [disk for disk, moment in self._read_at.items() if max(moment, self._begun_at) < since]

    @property
    def may_ping(self) -> bool:
        """Whether no peer can take this node for reset before a watchdog fires that is pinged now."""
        return not self.fenced.is_set() and (self.reads_disks or _is_fresh(self._renewed_at()))

    def read(self, disk: str) -> None:
        """Read a disk once, and mark it if that is due. Raises SynodError."""
        begin = _now()
        reading = self.method.read(disk)
        if reading is Reading.FENCED:
            self.fenced.set()
        elif reading is Reading.MARKED:
            self._read_at[disk] = begin
            self._marked.add(disk)
            self._lost_at.pop(disk, None)
        elif disk not in self._marked:
            self._read_at[disk] = begin
            self.method.mark(disk)
        elif self._lost_at.setdefault(disk, _now()) < self._renewed_at():
            _logger.warning("%s has lost this node's mark. Marking it again.", disk)
            del self._lost_at[disk]
            self.method.mark(disk)

    def _keep_reading(self, disk: str) -> None:
        problem = ""
        while not self.fenced.is_set():
            try:
                self.read(disk)
            except SynodError as error:
                if str(error) != problem:
                    _logger.warning("Cannot watch a disk, retrying: %s", error)
                problem = str(error)
            else:
                if problem:
                    _logger.info("Watching %s again.", disk)
                problem = ""
            time.sleep(READ_SEC)


def _now() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def _is_fresh(moment: float) -> bool:
    return _now() - moment <= FRESH_SEC
