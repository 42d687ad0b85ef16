# SPDX-License-Identifier: LGPL-2.1-or-later
"""A small ext4 file system for each member, on which a full disk and a power loss can be simulated.

A power loss is simulated by shutting the file system down, as xfstests do. After that no write reaches the
disk, not even the journal's, and data that was not synced is gone at the next mount.

A container would keep such data in the host's page cache.
"""

import errno
import fcntl
import os
import struct
from pathlib import Path
from typing import Final

from synod.lab import process

_IMAGE_BYTES: Final = 1 << 30
"""Sparse; etcd takes 128 MB before the first entry, and 350 MB after 100 runs."""
_FILL_BYTES: Final = 1 << 20
_BLOCK_BYTES: Final = 4096
_COMMAND_SEC: Final = 30.0
_SHUTDOWN: Final = 0x8004587D
"""EXT4_IOC_SHUTDOWN of fs/ext4/ext4.h: _IOR('X', 125, __u32)."""
_NO_LOG_FLUSH: Final = 2
_MOUNT: Final = "disk"


class Disk:
    """The disk of one member; ``path`` is where it is mounted."""

    def __init__(self, place: Path) -> None:
        """Make an empty one below ``place``, and mount it."""
        self._image = place / "disk.img"
        self.path: Final = place / _MOUNT
        self.path.mkdir()
        with self._image.open("wb") as image:
            image.truncate(_IMAGE_BYTES)
        _run("mkfs.ext4", "-q", "-m", "0", str(self._image))
        self.mount()

    def mount(self) -> None:
        """Mount it, as after a power cut if there was one: the journal is replayed.

        Each time from a copy: whatever takes a mount namespace of its own meanwhile, as every node of a lab
        does, keeps the old file system alive, and the same image would bring that one back, shut down.
        """
        copy = self._image.with_suffix(".copy")
        _run("cp", "--sparse=always", str(self._image), str(copy))
        copy.replace(self._image)
        _run("mount", "-o", "loop", str(self._image), str(self.path))

    def unmount(self) -> None:
        """Unmount it; nobody uses it any more."""
        _run("umount", str(self.path))

    def cut_power(self) -> None:
        """Let nothing reach the disk from now on."""
        directory = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.ioctl(directory, _SHUTDOWN, struct.pack("I", _NO_LOG_FLUSH))
        finally:
            os.close(directory)

    def fill(self) -> None:
        """Leave no block free."""
        with self._ballast.open("ab", buffering=0) as file:
            size = _FILL_BYTES
            while size >= _BLOCK_BYTES:
                try:
                    os.posix_fallocate(file.fileno(), file.seek(0, os.SEEK_END), size)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    size //= 2

    def free(self) -> None:
        """Make room again."""
        self._ballast.unlink(missing_ok=True)

    @property
    def _ballast(self) -> Path:
        return self.path / "ballast"


def release(lab: str) -> None:
    """Unmount the disks of all members of a lab; they are in use until its last process is gone."""
    for line in Path("/proc/self/mounts").read_text(encoding="utf-8").splitlines():
        path = Path(line.split()[1])
        if path.name == _MOUNT and path.parent.parent.name == lab:
            _run("umount", "--lazy", str(path))


def _run(*argv: str) -> None:
    process.run(argv, timeout=_COMMAND_SEC, what=f"prepare the disk '{argv[-1]}'")
