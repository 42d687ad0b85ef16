# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node as a machine: what all kinds of machine share, and the interface of what differs.

container.py and kernel.py are the two kinds, and kinds.py selects one. runner.py decides when a node boots.
"""

import os
import re
import socket
import subprocess
import sys
import uuid
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar, Final

from synod.lab import cgroup
from synod.lab.state import OUTSIDE, LabState, namespace_file

JOIN: Final = 'set -eu; while [ "$1" != -- ]; do echo $$ >"$1"; shift; done; shift; '
"""The start of a shell script whose arguments begin with the files of ``cgroup.make()`` and ``--``."""
WRITE: Final = 'mkdir -p "$(dirname "$1")" && cat >"$1"'
"""A shell script that copies its standard input to the file $1."""
SETUP_SEC: Final = 30.0
"""The timeout of a step that changes a node's disk."""

_FENCE_AGENT = Path(__file__).with_name("fence_synod_lab")


def group(lab: str, node: str) -> str:
    """Return the control group of a node."""
    return f"{lab}/{node}"


def disk(state: LabState, node: str) -> Path:
    """Return the directory with the node's writable overlay layer and its console log."""
    return Path(state.directory, state.name, node)


def is_container_init(pid: int) -> bool:
    """Return whether a process of the host has the PID 1 in a container."""
    try:
        status = Path(f"/proc/{pid}/status").read_text(encoding="utf-8", errors="replace")
        program = Path(f"/proc/{pid}/exe").readlink().name
    except OSError:
        return False
    # Until it executes the node's init, the process is systemd-nspawn and sees the host's files.
    return bool(re.search(r"^NSpid:\t\d+\t1$", status, re.MULTILINE)) and program != "systemd-nspawn"


class Machine(ABC):
    """A node of a lab. Its *leader* is the host process that exists exactly while the node is on."""

    NETWORKS: ClassVar[int]
    """The default number of networks."""
    BOOT_SEC: ClassVar[float]
    """The timeout of a boot."""
    POLL_SEC: ClassVar[float]
    """The interval at which a booting node is asked for its state. Each question slows it down."""
    SYNC: ClassVar[str]
    """The shell command after which the files of the root file system survive a power loss."""

    def __init__(self, state: LabState, node: str) -> None:
        self.state = state
        self.node = node
        self.disk = disk(state, node)
        self.group = f"{group(state.name, node)}/machine"
        """The control group of the machine itself."""
        self.runner = f"{group(state.name, node)}/runner"
        """The control group of its supervisor."""

    @classmethod
    @abstractmethod
    def check_host(cls) -> None:
        """Raise NotConfiguredError if the host lacks something that this kind needs."""

    @classmethod
    @abstractmethod
    def layers(cls, release: str, packages: Sequence[str], deb: Path | None) -> tuple[str, ...]:
        """Return what ``rootfs.prepare()`` does, with the packages and layers that this kind adds."""

    def format(self) -> None:
        """Create the node's disk, with its host name, a new machine ID, /etc/hosts and the fence agent."""
        for name in ("upper", "work", "root"):
            (self.disk / name).mkdir(parents=True)
        hosts = "".join(f"{self.state.address(other)} {other}\n" for other in (*self.state.nodes, OUTSIDE))
        self.install("etc/hosts", f"127.0.0.1 localhost\n{hosts}")
        self.install("etc/hostname", f"{self.node}\n")
        # Not "uninitialized": systemd would treat that as a first boot and enable all units (machine-id(5)).
        self.install("etc/machine-id", f"{uuid.uuid4().hex}\n")
        # The nodes have only the packages of a production node, and those lack the lab's fence agent.
        self.install(f"usr/sbin/{_FENCE_AGENT.name}", _FENCE_AGENT.read_text(encoding="utf-8"), mode=0o755)

    def install(self, path: str, text: str, *, mode: int = 0o644) -> None:
        """Put a file into the top layer of the overlay, which must not be mounted. ``path`` is relative."""
        upper = self.disk / "upper"
        (upper / path).parent.mkdir(parents=True, exist_ok=True)
        (upper / path).write_text(text, encoding="utf-8")
        (upper / path).chmod(mode)
        for directory in Path(path).parents:
            (upper / directory).chmod(0o755)

    def leader(self) -> int | None:
        """Return the host PID of the leader, or None if the node is off or has no leader yet."""
        return next(filter(self.is_leader, cgroup.members(self.group)), None)

    @abstractmethod
    def is_leader(self, pid: int) -> bool:
        """Return whether a process in the machine's control group is its leader, and is not exiting."""

    @abstractmethod
    def boot_command(self) -> tuple[str, ...]:
        """Return the command that boots the node and exits when it goes off, with 0 after a poweroff."""

    @abstractmethod
    def enter_command(self, leader: int, argv: Sequence[str]) -> tuple[str, ...]:
        """Return the command that runs ``argv`` as root in the node, and is killed if the node goes off."""

    @abstractmethod
    def connect(self, leader: int, path: str, timeout: float) -> socket.socket:
        """Return root's connection to a Unix stream socket of the node. Raises OSError."""

    @abstractmethod
    def root(self, leader: int) -> Path:
        """Return where the host sees the files of the running node. Raises LabError if it cannot."""

    @abstractmethod
    def write_while_off(self, path: str, text: str) -> None:
        """Write a file that the node finds at its next boot. Missing directories are created."""


def host_command(state: LabState, port: str, argv: Sequence[str]) -> tuple[str, ...]:
    """Return the command that runs the host program ``argv`` in the network namespace of a bridge port."""
    files = (str(file) for file in cgroup.make(group(state.name, port)))
    return (
        "sh",
        "-c",
        JOIN + 'exec "$@"',
        "sh",
        *files,
        "--",
        "nsenter",
        f"--net={namespace_file(state.name, port)}",
        "--",
        *argv,
    )


def start_runner(state: LabState, node: str) -> None:
    """Start the process that boots and supervises the node. It is in the node's control group on return."""
    files = (str(file) for file in cgroup.make(f"{group(state.name, node)}/runner"))
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])}
    with (disk(state, node) / "console.log").open("ab") as log:
        runner = (sys.executable, "-P", "-m", "synod.lab.runner", state.name, node)
        subprocess.run(
            ("sh", "-c", JOIN + 'exec setsid --fork "$@"', "sh", *files, "--", *runner),
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            check=True,
        )
