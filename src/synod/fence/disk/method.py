# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the methods of fencing through a disk have in common.

A disk cannot switch a node off. The node *watches* the disk instead: a watchdog device resets it unless it
keeps reading there that it is not fenced. To fence it, another node changes the disk, and waits until that
watchdog must have fired. The wait proves nothing about a node that does not watch. Hence:

1. A node puts a *mark* with its boot on the disk, and only after its watchdog runs.
2. It then watches until it is reset, or until its shutdown has stopped all exclusive units.
3. A request names a boot, and fails unless the disk has had the mark of that boot.
4. A node first touches the disk after the cluster has registered its boot. So a fenced node that boots into
   a partition stays fenced, and does not replace the mark that another node still needs.
5. A node that is fenced itself gives no proof.
6. A renewal of its lease counts like a read, so that the loss of the disk alone resets no node. The cluster
   therefore takes the wait for a proof only after an equally long silence (engine/fencing/silence.py).
7. A disk may lose a mark, as a SCSI target does that restarts. The node marks it again only after a later
   renewal of its lease, which shows that it was not fenced meanwhile.

A node pings its watchdog for FRESH_SEC after the beginning of a read or a renewal. Each method's wait is
longer than that and the watchdog's timeout together, and at least twice that timeout.
"""

import hashlib
import os
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path
from typing import Final, Protocol

from synod.base.errors import ConfigError, NoSuchObjectError, RefusedError, TimedOutError

UNIT: Final = "synod-fence-disk.service"
WATCHDOG: Final = "/dev/watchdog"
WATCHDOG_SEC: Final = 5
"""The default of the option watchdog_timeout, as in sbd."""
WATCHDOG_SEC_RANGE: Final = range(3, 256)
"""A node reads once a second, and a key has one byte for this time."""
FRESH_SEC: Final = 3
"""For how long a read or a renewal lets a node ping its watchdog. sbd gives a read the same time."""
COMMAND_SEC: Final = 10.0
"""The limit on one command for a disk."""
MARGIN_SEC: Final = 5
"""The time that TimeoutSec= must leave for the commands before and after the wait."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The [Options] of a device."""

    disks: tuple[str, ...]
    watchdog: str
    watchdog_sec: int
    """Only for SCSI reservations. An sbd disk has this time in its header."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Boot:
    """A boot of a node."""

    node: str
    """The device's port for the node."""
    id: str
    """Empty in a query from outside a cluster, for which any boot counts."""


class Reading(Enum):
    """What a disk says about this node."""

    UNMARKED = auto()
    MARKED = auto()
    FENCED = auto()


class Method(Protocol):
    """A way to use the disks. A failure is a SynodError whose line says what to do."""

    def check(self, settings: Settings) -> None:
        """Require that the disks are fit for this method. It writes nothing."""

    def quorum(self, settings: Settings) -> int:
        """Return the number of disks that a peer changes for a proof."""

    def prepare(self, settings: Settings, me: Boot) -> int:
        """Do what precedes the watchdog's start, and return its timeout in seconds. It writes no mark."""

    def read(self, disk: str) -> Reading:
        """Read a disk. It may hang with that disk, and may run beside a call for another disk."""

    def mark(self, disk: str) -> None:
        """Try to put this node's mark on a disk that is UNMARKED. Call this only while the watchdog runs."""

    def locate(self, settings: Settings, target: Boot, limit_sec: int) -> int:
        """Require the target's mark, and return a wait in seconds that fits into TimeoutSec=."""

    def fence(self, settings: Settings, target: Boot) -> None:
        """Change the disks, and wait. Call locate() first."""


def read_settings(options: Mapping[str, str]) -> Settings:
    """Raises ConfigError for an invalid option."""
    disks = tuple(dict.fromkeys(filter(None, map(str.strip, options.get("devices", "").split(",")))))
    if not disks or not all(disk.startswith("/") for disk in disks):
        raise ConfigError("the option devices= needs the paths of the disks, separated by commas")
    text, valid = options.get("watchdog_timeout", str(WATCHDOG_SEC)), WATCHDOG_SEC_RANGE
    if not text.isdecimal() or int(text) not in valid:
        raise ConfigError(f"the option watchdog_timeout= takes {valid[0]} to {valid[-1]} seconds")
    return Settings(disks=disks, watchdog=options.get("watchdog", WATCHDOG), watchdog_sec=int(text))


def digest(text: str, digits: int) -> str:
    """Return a short form of a name or a boot id, in hexadecimal digits."""
    return hashlib.sha256(text.encode()).hexdigest()[:digits]


def require_disk(disk: str) -> None:
    """Raises NoSuchObjectError unless a path is a block device."""
    if not Path(disk).is_block_device():
        raise NoSuchObjectError(f"{disk} is missing, or is no block device; check the option devices=")


def require_time(wait_sec: int, limit_sec: int) -> int:
    """Return a wait. Raises ConfigError unless it fits into TimeoutSec=."""
    if limit_sec < wait_sec + MARGIN_SEC:
        raise ConfigError(f"a proof takes {wait_sec} s; set TimeoutSec={wait_sec + MARGIN_SEC} or more")
    return wait_sec


def not_watching(node: str) -> RefusedError:
    """Return the error for a node without a mark."""
    return RefusedError(f"'{node}' does not watch these disks; run there: systemctl enable --now {UNIT}")


def fenced_itself() -> RefusedError:
    """Return the error for rule 5."""
    return RefusedError("another node has fenced this one first")


def no_answer(disk: str) -> TimedOutError:
    """Return the error for a disk that hangs."""
    return TimedOutError(f"{disk} does not answer; check the path to the disk")


def begin(argv: Sequence[str], package: str) -> subprocess.Popen[str]:
    """Start a program in a process group of its own. Raises NoSuchObjectError if it is not installed."""
    try:
        return subprocess.Popen(
            argv,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            env={"PATH": os.environ["PATH"], "LANG": "C.UTF-8"},
            process_group=0,
        )
    except FileNotFoundError:
        raise NoSuchObjectError(f"{argv[0]} is not installed; try: apt install {package}") from None


def finish(child: subprocess.Popen[str], disk: str, limit_sec: float = COMMAND_SEC) -> tuple[int, str]:
    """Return a program's exit status and output. Raises TimedOutError after the limit."""
    try:
        output, _ = child.communicate(timeout=limit_sec)
    except subprocess.TimeoutExpired:
        child.kill()  # no wait: it may be stuck in the kernel
        raise no_answer(disk) from None
    return child.returncode, output
