# SPDX-License-Identifier: LGPL-2.1-or-later
"""Raises fs.inotify.max_user_instances (inotify(7)), the only host setting that the lab changes.

All nodes share root's inotify instances, and each systemd uses about a dozen. The default of 128 is thus
enough for only about ten nodes. The previous value is restored when the last lab is removed.
"""

from pathlib import Path
from typing import Final

from synod.lab.state import RUN

_SETTING: Final = Path("/proc/sys/fs/inotify/max_user_instances")
_SAVED: Final = RUN / "max_user_instances"
_PER_NODE: Final = 64
_RESERVE: Final = 1024


def make_room(nodes: int) -> None:
    """Raise the limit if it is too low for a lab of this many nodes."""
    before = int(_SETTING.read_text(encoding="ascii"))
    wanted = _RESERVE + _PER_NODE * nodes
    if before < wanted:
        if not _SAVED.exists():
            _SAVED.write_text(str(before), encoding="ascii")
        _SETTING.write_text(str(wanted), encoding="ascii")


def restore() -> None:
    """Restore the limit that applied before the first lab."""
    if _SAVED.exists():
        _SETTING.write_text(_SAVED.read_text(encoding="ascii"), encoding="ascii")
        _SAVED.unlink()
