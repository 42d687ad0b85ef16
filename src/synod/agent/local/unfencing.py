# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's side of synod-fence-disk.service (docs/safety.md, 3.20).

That service may touch its disks only after the cluster has registered this boot. Exclusive units wait until
it has done so, or has given up: a disk may reject their writes, and no other node could fence this one.
The service also gets the time of the lease's last renewal, by which the node outlasts the loss of its disks.
"""

from collections.abc import Callable
from contextlib import suppress

from synod.base.errors import StorageError
from synod.base.usec import Usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.lease import Lease
from synod.engine.fencing.silence import age_for_disk
from synod.engine.protocol.events import Event, UnfencingChecked
from synod.host.paths import Paths
from synod.model.rows import boot_of
from synod.net.files import write_file


class UnfencingMonitor:
    """Feeds UnfencingChecked whenever the result changes."""

    def __init__(self, paths: Paths, view: NodeView, lease: Lease, feed: Callable[[Event], None]) -> None:
        self._paths = paths
        self._view = view
        self._lease = lease
        self._feed = feed
        self._is_admitted = False

    def check(self, now: Usec) -> None:
        """Call this at the start, and then about twice a second. ``now`` is of CLOCK_BOOTTIME."""
        view, paths = self._view, self._paths
        is_running = paths.fence_disk.exists()
        if is_running and view.is_registered and not self._is_admitted:
            with suppress(StorageError):  # the next call tries again
                write_file(paths.admitted, f"{view.me} {boot_of(view.boot)}\n".encode())
                self._is_admitted = True
        # A leader of level 1 takes a disk's confirmation for a proof at once (engine/fencing/silence.py).
        is_counted = is_running and not view.awaits_upgrade
        if is_counted and (age := age_for_disk(view, self._lease, now)) is not None:
            with suppress(StorageError):  # the node then depends on its disks
                write_file(paths.renewed, f"{now - age}\n".encode())
        is_pending = is_running and not paths.fence_disk_settled.exists()
        if is_pending != view.awaits_unfencing:
            self._feed(UnfencingChecked(is_pending=is_pending))


def disk_warning(paths: Paths) -> str:
    """Return what the service says about disks that it cannot watch, or ""."""
    with suppress(OSError):
        return paths.fence_disk_warning.read_text(encoding="utf-8", errors="replace")
    return ""
