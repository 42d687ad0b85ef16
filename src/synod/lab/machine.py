# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node as a machine: its disk, and the commands that boot it with systemd-nspawn(1) and enter it.

The overlay is mounted in a mount namespace that ends with the node, so nothing has to be unmounted.
runner.py decides when a node boots.
"""

import os
import re
import subprocess
import sys
import uuid
from collections.abc import Sequence
from pathlib import Path

from synod.lab import cgroup
from synod.lab.state import OUTSIDE, LabState, namespace_file

_FENCE_AGENT = Path(__file__).with_name("fence_synod_lab")
_PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

_JOIN = 'set -eu; while [ "$1" != -- ]; do echo $$ >"$1"; shift; done; shift; '

# Joins the control group, mounts the disk, and executes systemd-nspawn. A killed systemd-nspawn leaves its
# runtime files behind, so the tmpfs confines them to the mount namespace.
# On a host with the hybrid layout of cgroups(7), systemd-nspawn is shown only the unified hierarchy: Debian
# uses that layout, and systemd 258 and later boot with no other. It is a bind mount, because a new mount of
# cgroup2 would change the options of the host's hierarchy.
_BOOT = (
    """disk=$1 layers=$2
shift 2
"""
    + _JOIN
    + """
mount -t overlay overlay -o "lowerdir=$layers,upperdir=$disk/upper,workdir=$disk/work" "$disk/root"
mkdir -p /run/systemd/nspawn
mount -t tmpfs tmpfs /run/systemd/nspawn
if [ -e /sys/fs/cgroup/unified/cgroup.procs ]; then mount --bind /sys/fs/cgroup/unified /sys/fs/cgroup; fi
exec "$@"
"""
)


def group(lab: str, node: str) -> str:
    """Return the control group of a node."""
    return f"{lab}/{node}"


def disk(state: LabState, node: str) -> Path:
    """Return the directory with the node's writable overlay layer and its console log."""
    return Path(state.directory, state.name, node)


def format_disk(state: LabState, node: str) -> None:
    """Create the node's disk, with its host name, a new machine ID, /etc/hosts and the fence agent."""
    etc = disk(state, node) / "upper/etc"
    etc.mkdir(parents=True)
    for name in ("work", "root"):
        (disk(state, node) / name).mkdir()
    hosts = "".join(f"{state.address(other)} {other}\n" for other in (*state.nodes, OUTSIDE))
    (etc / "hosts").write_text(f"127.0.0.1 localhost\n{hosts}", encoding="utf-8")
    (etc / "hostname").write_text(f"{node}\n", encoding="utf-8")
    # Not "uninitialized": systemd would treat that as a first boot and enable all units (machine-id(5)).
    (etc / "machine-id").write_text(f"{uuid.uuid4().hex}\n", encoding="utf-8")
    # The nodes have only the packages of a production node, and those lack the lab's fence agent.
    agent = disk(state, node) / "upper/usr/sbin" / _FENCE_AGENT.name
    agent.parent.mkdir(parents=True)
    agent.write_bytes(_FENCE_AGENT.read_bytes())
    for path in (agent, *agent.parents[:2]):
        path.chmod(0o755)


def boot_command(state: LabState, node: str) -> tuple[str, ...]:
    """Return the command that boots the node and exits when it goes off, with 0 after a poweroff."""
    files = (str(file) for file in cgroup.make(f"{group(state.name, node)}/machine"))
    place = disk(state, node)
    return (
        "unshare",
        "--mount",
        "--propagation",
        "private",
        "--",
        "sh",
        "-c",
        _BOOT,
        "sh",
        str(place),
        ":".join(state.layers),
        *files,
        "--",
        "systemd-nspawn",
        "--quiet",
        f"--directory={place}/root",
        f"--machine={state.name}-{node}",
        f"--hostname={node}",
        "--boot",
        f"--network-namespace-path={namespace_file(state.name, node)}",
        "--register=no",
        "--keep-unit",
        "--capability=CAP_NET_ADMIN,CAP_IPC_LOCK",
        "--resolv-conf=off",
        "--timezone=off",
        "--link-journal=no",
        "--console=pipe",
    )


def enter_command(leader: int, argv: Sequence[str]) -> tuple[str, ...]:
    """Return the command that runs ``argv`` as root in the node whose init has the host PID ``leader``."""
    return (
        "nsenter",
        f"--target={leader}",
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
        _PATH,
        "HOME=/root",
        "LANG=C.UTF-8",
        f"TERM={os.environ.get('TERM', 'dumb')}",
        *argv,
    )


def host_command(state: LabState, port: str, argv: Sequence[str]) -> tuple[str, ...]:
    """Return the command that runs the host program ``argv`` in the network namespace of a bridge port."""
    files = (str(file) for file in cgroup.make(group(state.name, port)))
    return (
        "sh",
        "-c",
        _JOIN + 'exec "$@"',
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
            ("sh", "-c", _JOIN + 'exec setsid --fork "$@"', "sh", *files, "--", *runner),
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            check=True,
        )


def leader(lab: str, node: str) -> int | None:
    """Return the host PID of the node's init process, or None if the node is off or has no init yet."""
    return next(filter(is_init, cgroup.members(f"{group(lab, node)}/machine")), None)


def is_init(pid: int) -> bool:
    """Return whether a process of the host is the init of a node, and is not exiting."""
    try:
        status = Path(f"/proc/{pid}/status").read_text(encoding="utf-8", errors="replace")
        program = Path(f"/proc/{pid}/exe").readlink().name
    except OSError:
        return False
    # Until it executes the node's init, the process is systemd-nspawn and sees the host's files.
    return bool(re.search(r"^NSpid:\t\d+\t1$", status, re.MULTILINE)) and program != "systemd-nspawn"
