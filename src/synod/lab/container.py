# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node in a container of systemd-nspawn(1), which shares the host's kernel and has no block devices.

The overlay is mounted in a mount namespace that ends with the node, so nothing has to be unmounted.
"""

import os
import socket
import struct
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar

from synod.lab import cgroup, rootfs
from synod.lab.channel import ENVIRONMENT
from synod.lab.machine import JOIN, SETUP_SEC, WRITE, Machine, is_container_init
from synod.lab.process import require_programs
from synod.lab.state import namespace_file

# Joins the control group, mounts the disk, and executes systemd-nspawn. A killed systemd-nspawn leaves its
# runtime files behind, so the tmpfs confines them to the mount namespace.
# On a host with the hybrid layout of cgroups(7), systemd-nspawn is shown only the unified hierarchy: Debian
# uses that layout, and systemd 258 and later boot with no other. It is a bind mount, because a new mount of
# cgroup2 would change the options of the host's hierarchy.
_BOOT = (
    """disk=$1 layers=$2
shift 2
"""
    + JOIN
    + """
mount -t overlay overlay -o "lowerdir=$layers,upperdir=$disk/upper,workdir=$disk/work" "$disk/root"
mkdir -p /run/systemd/nspawn
mount -t tmpfs tmpfs /run/systemd/nspawn
if [ -e /sys/fs/cgroup/unified/cgroup.procs ]; then mount --bind /sys/fs/cgroup/unified /sys/fs/cgroup; fi
exec "$@"
"""
)


class Container(Machine):
    """A node in a container. Its leader is its init process."""

    NETWORKS: ClassVar = 1
    BOOT_SEC: ClassVar = 60.0
    POLL_SEC: ClassVar = 0.1
    SYNC: ClassVar = "true"

    @classmethod
    def check_host(cls) -> None:
        """Require systemd-nspawn."""
        require_programs("systemd-nspawn")

    @classmethod
    def layers(cls, release: str, packages: Sequence[str], deb: Path | None) -> tuple[str, ...]:
        """Return the layers of ``rootfs.prepare()``; a container needs no more."""
        return rootfs.prepare(release, packages, deb)

    def boot_command(self) -> tuple[str, ...]:
        """Return the command that mounts the overlay and executes systemd-nspawn."""
        return (
            *("unshare", "--mount", "--propagation", "private", "--", "sh", "-c", _BOOT, "sh"),
            str(self.disk),
            ":".join(self.state.layers),
            *map(str, cgroup.make(self.group)),
            "--",
            "systemd-nspawn",
            "--quiet",
            f"--directory={self.disk}/root",
            f"--machine={self.state.name}-{self.node}",
            f"--hostname={self.node}",
            "--boot",
            f"--network-namespace-path={namespace_file(self.state.name, self.node)}",
            "--register=no",
            "--keep-unit",
            "--capability=CAP_NET_ADMIN,CAP_IPC_LOCK",
            "--resolv-conf=off",
            "--timezone=off",
            "--link-journal=no",
            "--console=pipe",
        )

    def is_leader(self, pid: int) -> bool:
        """Return whether the process has the PID 1 in the container."""
        return is_container_init(pid)

    def enter_command(self, leader: int, argv: Sequence[str]) -> tuple[str, ...]:
        """Return a command of nsenter(1)."""
        return (
            "nsenter",
            f"--target={leader}",
            *(
                "--mount",
                "--uts",
                "--ipc",
                "--net",
                "--pid",
                "--cgroup",
                "--root",
                "--wd",
                "--",
                "env",
                "-i",
            ),
            *(f"{name}={value}" for name, value in ENVIRONMENT.items()),
            f"TERM={os.environ.get('TERM', 'dumb')}",
            *argv,
        )

    def connect(self, leader: int, path: str, timeout: float) -> socket.socket:
        """Connect to the socket below ``root()``."""
        connection = socket.socket(socket.AF_UNIX)
        try:
            # With a timeout of Python, connect(2) would not wait for room in the backlog.
            timeval = struct.pack("@ll", *divmod(round(timeout * 1e6), 10**6))
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, timeval)
            connection.connect(f"{self.root(leader)}{path}")
        except BaseException:
            connection.close()
            raise
        return connection

    def root(self, leader: int) -> Path:
        """Return the root directory of the init process."""
        return Path(f"/proc/{leader}/root")

    def write_while_off(self, path: str, text: str) -> None:
        """Mount the overlay and write the file."""
        argv, what = ("chroot", ".", "sh", "-c", WRITE, "sh", path), f"write {path} on {self.node}"
        rootfs.in_overlay(self.state.layers, self.disk, argv, what=what, timeout=SETUP_SEC, stdin=text)
