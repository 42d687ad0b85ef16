# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node with its own kernel: Debian's user-mode-linux, which is an ordinary process of the host.

The node sees the overlay of rootfs.py through hostfs, and puts an ext4 disk on top of it for its changes. So
these nodes use the same cache as containers, and need no disk image. Killing the process drops the page
cache; a write that has reached a disk is kept.

The kernel runs in the node's network namespace, where a bridge joins each of its tap devices to the veth
pair that a container would use. A further tap device leads to the server of channel.py.

The options are described in the kernel's Documentation/virt/uml/user_mode_linux_howto_v2.rst.
"""

import os
import platform
import shlex
import socket
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar, Final

from synod.base.errors import NotConfiguredError
from synod.lab import cgroup, channel, rootfs
from synod.lab.machine import JOIN, SETUP_SEC, WRITE, Machine, disk
from synod.lab.process import LabError, require_programs, run
from synod.lab.state import PREFIX_LENGTH, LabState, namespace, namespace_file

SHARED_DISKS: Final = ("/dev/ubdb", "/dev/ubdc", "/dev/ubdd")
"""Each of these is the same disk on all nodes."""
PRIVATE_DISKS: Final = ("/dev/ubde", "/dev/ubdf", "/dev/ubdg")
DISK_BYTES: Final = 512 << 20
"""The size of each of those disks. XFS needs 300 MiB. The files are sparse."""

_PACKAGES: Final = ("e2fsprogs", "kmod", "udev")
_ROOT_DISK: Final = "/dev/ubda"
_ROOT_BYTES: Final = 4 << 30
_MEMORY: Final = "768M"
_PROGRAM: Final = "/usr/bin/linux.uml"
_SOURCE: Final = Path(channel.__file__).parents[2]
_FILES: Final = "usr/lib/synod-lab"
_TUN: Final = Path("/dev/net/tun")

_OPTIONS: Final = (
    f"mem={_MEMORY}",
    "seccomp=auto",  # faster than ptrace(2), if the host allows it
    "uml_dir=/run",
    "hostfs=/run/root",
    "root=/dev/root",
    "rootfstype=hostfs",
    "rw",
    f"init=/{_FILES}/init",
    "con=null",
    "ssl=null",
    "con0=null,fd:1",
    "initcall_blacklist=harddog_miscdev_init",  # it would take /dev/watchdog from softdog
    "net.ifnames=0",
    # These only shorten the boot.
    "lpj=10000000",
    "audit=0",
    "selinux=0",
    "apparmor=0",
    "brd.rd_nr=0",
    "pty.legacy_count=0",
)

# Runs on the host, in a new mount namespace and the node's network namespace.
# - A call of hostfs stops the whole node, so "volatile" keeps journald from waiting for the host's disk.
# - The kernel keeps the node's memory in a file in /dev/shm.
# - The kernel and its processes take turns, which is much faster on a single processor.
# - The agent's Nice= has no effect on the host, so the whole node gets a priority (sched(7), "autogroup").
#   The kernel would lose it by calling setsid(2), unless it leads a session already.
# - For a reset, the kernel executes its argv[0]. That is a script that fails, so the runner decides. It
#   would do the same at its start, to switch address randomization off, unless setarch(8) has done so.
# - The environment is not the caller's, whose TMPDIR may be missing here. It must not be empty either.
_BOOT: Final = (
    """disk=$1 layers=$2 kernel=$3 links=$4 processor=$5
shift 5
"""
    + JOIN
    + """
cd "$disk"
rm -rf volatile
mkdir volatile
mount -t overlay overlay -o "volatile,lowerdir=$layers,upperdir=$disk/upper,workdir=$disk/volatile" root
echo 1 2>/dev/null >/proc/sys/net/ipv6/conf/all/disable_ipv6 || true
mount --bind /dev root/dev
echo "$links" | chroot root /usr/bin/env PATH=/usr/sbin:/usr/bin:/sbin:/bin ip -batch -
cd "root/$kernel"
mount -t tmpfs tmpfs run
mkdir run/root run/lab
printf '%s\\n' '#!/usr/bin/bash' 'exit 1' >run/reset
chmod 755 run/reset
mount --bind "$disk/root" run/root
mount --bind "$disk/.." run/lab
mount --bind /dev dev
mount -t tmpfs tmpfs dev/shm
mount -t proc proc proc
ulimit -c 0
exec taskset -c "$processor" setarch -R setsid env -i "PATH=$PATH" chroot . /usr/bin/bash -c \\
    'echo -10 2>/dev/null >/proc/self/autogroup; exec -a /run/reset "$0" "$@"' "$@"
"""
)

# The node's first process, which does the work of an initrd. The journal stays on hostfs, so that the host
# can read it while the node is off. The link to the host gets a network namespace of its own, so that
# nothing in the node sees it or can cut it.
_INIT: Final = """#!/bin/sh -eu
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
mount -t proc proc /proc
modprobe overlay
mount -t tmpfs tmpfs /mnt
cd /mnt
mkdir disk root
mount -t ext4 {root_disk} disk
mkdir -p disk/upper disk/work
mount --bind / /media
mount -t overlay overlay -o lowerdir=/media,upperdir=/mnt/disk/upper,workdir=/mnt/disk/work root
mount --bind /var/log/journal root/var/log/journal
for write in /{files}/writes/*; do
    [ -e "$write" ] || break
    chroot root sh -c '{write}' sh "$(cat "$write/path")" <"$write/text" || true
    sync -f root
    rm -r "$write"
done
mount --move /dev root/dev
mount --move /proc root/proc
cd root
pivot_root . mnt
umount --lazy mnt
mount -t tmpfs -o mode=755,nosuid,nodev tmpfs /run
ip -batch - <<END
netns add lab
link set vec{hidden} netns lab
{links}
END
ip -netns lab -batch - <<END
address add {address}/30 dev vec{hidden}
link set vec{hidden} up
END
exec /sbin/init
"""

_UNIT: Final = """[Unit]
Description=Commands from synodctl lab
DefaultDependencies=no
IgnoreOnIsolate=yes
StartLimitIntervalSec=0
"""
_SYSTEM_FILES: Final = {
    "usr/lib/systemd/system/lab-exec.socket": f"""{_UNIT}
[Socket]
ListenStream={channel.NODE_ADDRESS}:{channel.PORT}
NetworkNamespacePath=/run/netns/lab
""",
    "usr/lib/systemd/system/lab-exec.service": f"""{_UNIT}
[Service]
ExecStart={shlex.join(channel.command("/usr/bin/python3", f"/{_FILES}"))}
KillMode=process
OOMPolicy=continue
TasksMax=infinity
""",
    "usr/lib/systemd/journald.conf.d/lab.conf": "[Journal]\nSyncIntervalSec=1\n",
    # Only the first process makes these mounts, so they must outlast a soft reboot. The journal also gets
    # the last messages of a shutdown.
    **{
        f"usr/lib/systemd/system/{name}.mount.d/lab.conf": "[Unit]\nDefaultDependencies=no\n"
        for name in ("var-log-journal", "run-netns", "run-netns-lab")
    },
    "usr/lib/systemd/system/systemd-journal-flush.service.d/lab.conf": "[Service]\nExecStop=\n",
}

# The masked units cost seconds at a boot, and have nothing to do here.
_PREPARE: Final = """set -eu
mkdir -p var/log/journal
ln -sf ../lab-exec.socket usr/lib/systemd/system/sysinit.target.wants/
rm -f etc/systemd/system/systemd-modules-load.service
for unit in getty.target ldconfig.service e2scrub_reap.service systemd-firstboot.service \\
    modprobe@drm.service modprobe@efi_pstore.service systemd-binfmt.service \\
    systemd-hwdb-update.service systemd-journal-catalog-update.service; do
    ln -sf /dev/null "etc/systemd/system/$unit"
done
"""


def disk_file(state: LabState, node: str, device: str) -> Path:
    """Return the host's file for one of SHARED_DISKS or PRIVATE_DISKS. A node reads its size at boot."""
    directory = disk(state, node).parent if device in SHARED_DISKS else disk(state, node)
    return directory / f"{Path(device).name}.img"


class Kernel(Machine):
    """A node that runs in User-mode Linux. Its leader is the process of the kernel."""

    NETWORKS: ClassVar = 2
    BOOT_SEC: ClassVar = 240.0
    POLL_SEC: ClassVar = 1.0
    SYNC: ClassVar = "sync -f /"

    @classmethod
    def check_host(cls) -> None:
        """Require mke2fs, tap devices, and the architecture for which Debian builds the kernel."""
        require_programs("mke2fs")
        if (architecture := platform.machine()) != "x86_64":
            raise NotConfiguredError(f"user-mode-linux does not run on {architecture}; try without --kernel")
        if not _TUN.is_char_device():
            raise NotConfiguredError(f"nodes with their own kernel need {_TUN}; try: modprobe tun")

    @classmethod
    def layers(cls, release: str, packages: Sequence[str], deb: Path | None) -> tuple[str, ...]:
        """Return the layers of a root file system with udev, above that of the kernel."""
        return (*rootfs.prepare(release, (*packages, *_PACKAGES), deb), rootfs.kernel_layer())

    def format(self) -> None:
        """Also add the first process and the channel's server, and create the disks that are missing."""
        super().format()
        program = {f"{_FILES}/{name}": (_SOURCE / name).read_text("utf-8") for name in channel.FILES}
        files = {**_SYSTEM_FILES, **program, f"{_FILES}/init": self._init()}
        for path, text in files.items():
            self.install(path, text, mode=0o755 if text.startswith("#!") else 0o644)
        argv, what = ("sh", "-c", _PREPARE), f"prepare the disk of {self.node}"
        rootfs.in_overlay(self.state.layers, self.disk, argv, what=what, timeout=SETUP_SEC)
        for device in (_ROOT_DISK, *SHARED_DISKS, *PRIVATE_DISKS):
            if not (path_on_host := disk_file(self.state, self.node, device)).exists():
                path_on_host.touch(mode=0o600)
                os.truncate(path_on_host, _ROOT_BYTES if device == _ROOT_DISK else DISK_BYTES)
        root = str(disk_file(self.state, self.node, _ROOT_DISK))
        run(("mke2fs", "-q", "-t", "ext4", "-E", "lazy_journal_init", root), what=what, timeout=SETUP_SEC)

    def boot_command(self) -> tuple[str, ...]:
        """Return the command that mounts the overlay, connects the tap devices and executes the kernel."""
        processors = sorted(os.sched_getaffinity(0))
        return (
            *self._in_network(),
            *("unshare", "--mount", "--propagation", "private", "--", "sh", "-c", _BOOT, "sh"),
            str(self.disk),
            ":".join(self.state.layers),
            rootfs.KERNEL_ROOT,
            self._host_links(),
            str(processors[self.state.nodes.index(self.node) % len(processors)]),
            *map(str, cgroup.make(self.group)),
            "--",
            _PROGRAM,
            *_OPTIONS,
            *self._device_options(),
        )

    def is_leader(self, pid: int) -> bool:
        """Return whether the process is the kernel that the runner has started."""
        # The kernel's helpers, and the processes of the node, run the same program.
        try:
            parent = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1]
            program = Path(f"/proc/{pid}/exe").readlink().name
        except (OSError, IndexError):
            return False
        return program == Path(_PROGRAM).name and int(parent) in cgroup.members(self.runner)

    def enter_command(self, leader: int, argv: Sequence[str]) -> tuple[str, ...]:
        """Return the command of the channel's client."""
        return (*self._in_network(), *channel.command(sys.executable, str(_SOURCE)), str(leader), *argv)

    def connect(self, leader: int, path: str, timeout: float) -> socket.socket:
        """Connect through the channel's server."""
        # Imported late, because the runner does not need it, and the import delays a boot.
        from synod.lab import network

        with network.entered(namespace(self.state.name, self.node)):
            connection = socket.socket()
        try:
            connection.settimeout(timeout)
            connection.connect((channel.NODE_ADDRESS, channel.PORT))
            channel.redirect(connection, path)
        except BaseException:
            connection.close()
            raise
        return connection

    def root(self, leader: int) -> Path:
        """Raise LabError."""
        raise LabError(
            f"the files of {self.node} are visible only to its own kernel; try: synodctl lab exec"
        )

    def write_while_off(self, path: str, text: str) -> None:
        """Leave the file to the node's first process, because the node's own disk may hide the overlay's."""
        writes = self.disk / "upper" / _FILES / "writes"
        number = max((int(write.name) for write in writes.glob("*")), default=0) + 1
        for name, content in (("path", path), ("text", text)):
            self.install(f"{_FILES}/writes/{number:09}/{name}", content, mode=0o600)

    def _in_network(self) -> tuple[str, ...]:
        return ("nsenter", f"--net={namespace_file(self.state.name, self.node)}", "--")

    def _init(self) -> str:
        links = (
            f"link set vec{number} name eth{number}\n"
            f"address add {self.state.address(self.node, number)}/{PREFIX_LENGTH} dev eth{number}\n"
            f"link set eth{number} up"
            for number in range(self.state.networks)
        )
        return _INIT.format(
            root_disk=_ROOT_DISK,
            files=_FILES,
            write=WRITE,
            hidden=self.state.networks,
            address=channel.NODE_ADDRESS,
            links="\n".join(links),
        )

    def _host_links(self) -> str:
        """Return the commands of ip(8) for the node's namespace. The veth pairs give up their addresses."""
        hidden = self.state.networks
        lines = [f"tuntap add tap{number} mode tap vnet_hdr" for number in range(hidden + 1)]
        for number in range(hidden):
            lines += (
                f"address flush dev eth{number}",
                f"link add br{number} up type bridge mcast_snooping 0",
                f"link set eth{number} address 02:01:00:00:00:0{number} master br{number}",
                f"link set tap{number} master br{number} up",
            )
        lines += (f"address add {channel.HOST_ADDRESS}/30 dev tap{hidden}", f"link set tap{hidden} up")
        return "\n".join(lines)

    def _device_options(self) -> list[str]:
        options = []
        for number in range(self.state.networks + 1):
            # Without gro=1, the driver drops large frames, and TCP stalls for seconds.
            mac = self.state.mac(self.node, number)
            options.append(f"vec{number}:transport=tap,gro=1,ifname=tap{number},mac={mac}")
        for device in (_ROOT_DISK, *SHARED_DISKS, *PRIVATE_DISKS):
            file = disk_file(self.state, self.node, device).relative_to(self.disk.parent)
            flag = "c" if device in SHARED_DISKS else ""  # "cluster": the file is not locked
            options.append(f"ubd{ord(device[-1]) - ord('a')}{flag}=/run/lab/{file}")
        return options
