# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps the devices equal to the files in fence.d, and logs the errors in those files.

The files' status is compared before each request. Unlike inotify(7), that follows symbolic links, and lets
no request overtake a change that was made before it.
"""

import contextlib
import os
import socket
import time
from collections.abc import Sequence
from typing import Final

from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.config.finding import Finding, Severity
from synod.fence.config import DIRECTORY, SUFFIX, SUFFIXES
from synod.fence.devices import FenceDevices
from synod.host.journal import Journal, Priority
from synod.host.paths import Paths

METADATA_RETRY_SEC: Final = 15.0
"""How often a fence agent that gives no metadata is asked again. It may be installed after its file."""


class DeviceFiles:
    """Decides when the devices are loaded."""

    def __init__(self, paths: Paths, devices: FenceDevices, journal: Journal) -> None:
        self._paths = paths
        self._devices = devices
        self._journal = journal
        self._logged: set[Finding] = set()
        self._retry_at = 0.0
        self.members: Sequence[NodeName] = ()
        """The cluster's nodes, beginning with this one; empty unless synodd has named them."""
        self.generation = 0
        """The number of finished loads."""
        self._versions = self._scan()
        devices.on_loaded = self._loaded
        self.reload()

    @property
    def host(self) -> NodeName:
        """The name of this machine in messages."""
        return self.members[0] if self.members else NodeName(socket.gethostname())

    @property
    def exist(self) -> bool:
        """Whether there is a device file, valid or not."""
        return any(name.endswith(SUFFIX) for name in self._versions)

    def refresh(self) -> None:
        """Begin a load if one is due."""
        if self._versions != (versions := self._scan()):
            self._versions = versions
            self.reload()
        elif self._devices.lacks_metadata and self._retry_at <= time.monotonic():
            self.reload()
        with contextlib.suppress(OSError):  # the next call tries again
            if self.exist:
                self._paths.fence_configured.touch()
            else:
                self._paths.fence_configured.unlink()

    def reload(self) -> None:
        """Begin a load."""
        self._retry_at = time.monotonic() + METADATA_RETRY_SEC
        self._devices.begin_load(self.members)

    def set_members(self, members: Sequence[NodeName]) -> None:
        """Judge the files for these nodes too."""
        if members != self.members:
            self.members = members
            self.reload()

    def _scan(self) -> dict[str, tuple[int, ...]]:
        versions: dict[str, tuple[int, ...]] = {}
        with contextlib.suppress(OSError), os.scandir(self._paths.root / DIRECTORY) as entries:
            for entry in entries:
                if entry.name.endswith(SUFFIXES) and not entry.name.startswith("."):
                    versions[entry.name] = _version(entry)
        return versions

    def _loaded(self) -> None:
        findings = self._devices.findings
        self.generation += 1
        for found in findings:
            if found in self._logged:
                continue
            if found.severity is Severity.INFO:
                self._journal.send(str(found))
            else:
                self._journal.send(
                    str(found), priority=Priority.WARNING, message_id=MessageId.FENCING_FAILED
                )
        self._logged = set(findings)


def _version(entry: os.DirEntry[str]) -> tuple[int, ...]:
    try:
        status = entry.stat()
    except OSError:
        return ()
    return status.st_ino, status.st_ctime_ns, status.st_size, status.st_mode
