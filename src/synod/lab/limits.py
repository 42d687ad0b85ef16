# SPDX-License-Identifier: LGPL-2.1-or-later
"""Raises the kernel limits that all nodes share. They are the only host settings that the lab changes.

- Each systemd uses about a dozen of root's inotify instances. The default of 128 is enough for about ten
  nodes (inotify(7)).
- All network namespaces share one neighbour table, in which each node has an entry for every other. The
  default of 1,024 entries is enough for 32 nodes; beyond that, the kernel drops packets (arp(7)).

The previous values are restored when the last lab is removed.
"""

from pathlib import Path
from typing import Final

from synod.lab.state import RUN

_INOTIFY: Final = Path("/proc/sys/fs/inotify/max_user_instances")
_NEIGHBOURS_SOFT: Final = Path("/proc/sys/net/ipv4/neigh/default/gc_thresh2")
_NEIGHBOURS_HARD: Final = _NEIGHBOURS_SOFT.with_name("gc_thresh3")
_INOTIFY_PER_NODE: Final = 64
_INOTIFY_RESERVE: Final = 1024


def make_room(nodes: int) -> None:
    """Raise each limit that is too low for a lab of this many nodes."""
    _raise(_INOTIFY, _INOTIFY_RESERVE + _INOTIFY_PER_NODE * nodes)
    if _NEIGHBOURS_SOFT.exists():  # only in the initial network namespace
        _raise(_NEIGHBOURS_HARD, 4 * nodes**2)
        _raise(_NEIGHBOURS_SOFT, 2 * nodes**2)


def restore() -> None:
    """Restore the limits that applied before the first lab."""
    for setting in (_INOTIFY, _NEIGHBOURS_SOFT, _NEIGHBOURS_HARD):
        if (saved := RUN / setting.name).exists():
            setting.write_text(saved.read_text(encoding="ascii"), encoding="ascii")
            saved.unlink()


def _raise(setting: Path, wanted: int) -> None:
    before = int(setting.read_text(encoding="ascii"))
    if before < wanted:
        if not (saved := RUN / setting.name).exists():
            saved.write_text(str(before), encoding="ascii")
        setting.write_text(str(wanted), encoding="ascii")
