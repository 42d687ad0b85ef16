# SPDX-License-Identifier: LGPL-2.1-or-later
"""The recorded state of a lab: the JSON file /run/synod-lab/NAME/state.json, which is replaced atomically.

The file is in /run because a reboot ends every lab. It does not record whether a node is running; cgroup.py
reads that from the kernel. This module also defines the valid lab names.
"""

import fcntl
import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

from synod.base.errors import NoSuchObjectError, UsageError
from synod.lab.process import Identity, LabError, wait_until

RUN = Path("/run/synod-lab")
NAMESPACE_PREFIX = "synod-lab-"
NETWORKS_MAX = 2
"""Network N is 10.77.N.0/24, on the interface ethN of each node."""
PREFIX_LENGTH = 24
OUTSIDE = "outside"
OUTSIDE_HOST = 254
NODES_MAX = 250
"""Each lab uses the same /24 network in its own namespaces. The host number 254 is ``outside``."""

_NAME = re.compile(r"[a-z][a-z0-9]{0,15}")
_LOCK_SEC = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class LabState:
    """The configuration and the network cuts of a lab."""

    name: str
    directory: str
    """The directory that contains the nodes' file systems."""
    layers: tuple[str, ...]
    """The overlay layers of the read-only root file system, topmost first."""
    nodes: tuple[str, ...]
    on_reset: str
    """``boot`` or ``stay``."""
    owner: Identity | None
    """The process whose exit makes the lab an orphan; None for a lab that stays until ``down``."""
    complete: bool = False
    """Set once all nodes have booted."""
    cuts: tuple[tuple[str, str], ...] = ()
    """The pairs of bridge ports (source, target) between which all traffic is dropped."""
    networks: int = 1
    has_kernels: bool = False
    """Whether each node has its own kernel. Otherwise the nodes are containers."""

    def address(self, node: str, network: int = 0) -> str:
        """Return the IPv4 address of a node or of ``outside``."""
        host = OUTSIDE_HOST if node == OUTSIDE else self.nodes.index(node) + 1
        return f"10.77.{network}.{host}"

    def mac(self, node: str, network: int) -> str:
        """Return the MAC address of a node or of ``outside``, which is the same at each boot."""
        return "02:00:" + ":".join(f"{int(part):02x}" for part in self.address(node, network).split("."))


def namespace(lab: str, port: str) -> str:
    """Return the name of the network namespace of a node, as ip-netns(8) lists it."""
    return f"{NAMESPACE_PREFIX}{lab}-{port}"


def namespace_file(lab: str, port: str) -> str:
    """Return the path of a node's network namespace, for nsenter(1)."""
    return f"/run/netns/{namespace(lab, port)}"


def check_name(name: str) -> str:
    """Return ``name`` if it can be part of namespace, cgroup and file names; else raise UsageError."""
    if _NAME.fullmatch(name) is None:
        raise UsageError(
            f"invalid lab name '{name}'; use at most 16 lower-case letters and digits, "
            "beginning with a letter"
        )
    return name


def load(name: str) -> LabState:
    """Read the state of a lab. Raises NoSuchObjectError if the lab does not exist."""
    try:
        fields = json.loads(_path(name).read_text(encoding="utf-8"))
    except FileNotFoundError as error:
        raise NoSuchObjectError(f"there is no lab '{name}'; try: synodctl lab list") from error
    owner = Identity(**owner) if (owner := fields.pop("owner")) else None
    cuts = tuple((source, target) for source, target in fields.pop("cuts"))
    layers, nodes = tuple(fields.pop("layers")), tuple(fields.pop("nodes"))
    return LabState(**fields, layers=layers, nodes=nodes, cuts=cuts, owner=owner)


def create(state: LabState) -> None:
    """Write the state of a new lab. Raises LabError if the name is in use."""
    with _locked():
        path = _path(state.name)
        if path.exists():
            raise LabError(f"lab '{state.name}' already exists; try: synodctl lab down --name {state.name}")
        path.parent.mkdir(parents=True, exist_ok=True)
        _write(state)


@contextmanager
def changed(name: str, change: Callable[[LabState], LabState]) -> Iterator[LabState]:
    """Yield the changed state while holding the lock, and write it if the block succeeds."""
    with _locked():
        state = change(load(name))
        yield state
        _write(state)


def names() -> tuple[str, ...]:
    """Return the sorted names of the labs that have a state directory."""
    return tuple(sorted(path.name for path in RUN.iterdir() if path.is_dir())) if RUN.is_dir() else ()


def forget(name: str) -> None:
    """Remove the state of a lab; it may be incomplete or absent."""
    directory = RUN / name
    for path in directory.iterdir() if directory.is_dir() else ():
        path.unlink(missing_ok=True)
    if directory.is_dir():
        directory.rmdir()


def _path(name: str) -> Path:
    return RUN / name / "state.json"


def _write(state: LabState) -> None:
    path = _path(state.name)
    draft = path.with_suffix(".new")
    draft.write_text(json.dumps(asdict(state), indent=1) + "\n", encoding="utf-8")
    draft.rename(path)


@contextmanager
def _locked() -> Iterator[None]:
    RUN.mkdir(parents=True, exist_ok=True)
    with (RUN / "lock").open("a", encoding="utf-8") as file:
        if not wait_until(lambda: try_lock(file.fileno()), timeout=_LOCK_SEC):
            raise LabError(f"{RUN}/lock is held by another command; try again")
        yield


def try_lock(descriptor: int) -> bool:
    """Try to lock a file without blocking; return whether that succeeded. Closing the file unlocks it."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
