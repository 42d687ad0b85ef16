# SPDX-License-Identifier: LGPL-2.1-or-later
"""The interface of the lab: a disposable cluster of real systemd nodes on this machine.

Each node is a container or a User-mode Linux kernel, with its own disk, network namespace and control group.
The nodes are connected by an isolated bridge. This module orders the steps, and the others implement them.
"""

import contextlib
import os
import signal
import socket
import subprocess
import threading
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from synod.base.errors import NoSuchObjectError, TimedOutError, UsageError
from synod.lab import cgroup, limits, machine, network, remains, rootfs, state
from synod.lab.kinds import kind, machine_of
from synod.lab.machine import SETUP_SEC, WRITE, Machine
from synod.lab.process import Identity, LabError, require_programs, require_root, wait_until
from synod.lab.state import OUTSIDE

DIRECTORY = Path("/var/lib/synod-lab")
_STATE_SEC = 5.0
_SETTLE_SEC = 10.0
_CONTINUE_SEC = 0.5
_BOOTING_MAX = 6
"""How many nodes boot at once. Dozens would share the processors until their start jobs time out."""
_BOOTED = ("running", "degraded")


class Lab:
    """A lab, identified by its name.

    As a context manager, it removes the lab that up() created when the block ends. If the process dies
    first, the lab becomes an orphan (remains.py). The methods raise SynodError with a one-line message, and
    every wait has a timeout.
    """

    def __init__(self, name: str = "synod", *, directory: Path = DIRECTORY) -> None:
        require_root()
        self.name = state.check_name(name)
        self._directory = directory
        self._owner: Identity | None = None
        self._leaders: dict[str, Identity | None] = {}
        """The last known leader of each node. A search reads all of the node's control groups."""
        self._is_ours = False
        """Whether this object's up() created the lab. Only then does leaving the context remove it."""

    @classmethod
    def attach(cls, name: str = "synod") -> Self:
        """Return an existing lab, which another process may have created. Raises NoSuchObjectError."""
        lab = cls(name)
        lab._directory = Path(lab.state.directory)
        return lab

    def __enter__(self) -> Self:
        self._owner = Identity.of(os.getpid())
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._is_ours:
            self.down()

    @property
    def state(self) -> state.LabState:
        """The lab's recorded state: node names, addresses and network cuts."""
        return state.load(self.name)

    def up(
        self,
        nodes: int = 3,
        release: str = "bookworm",
        packages: Sequence[str] = (),
        deb: Path | None = None,
        on_reset: str = "stay",
        networks: int | None = None,
        setup: str = "",
        *,
        kernel: bool = False,
    ) -> None:
        """Create ``node1`` to ``nodeN``, and wait until all have booted. On failure, the lab is removed.

        ``packages`` are additional Debian packages for the nodes, and ``deb`` is the file of the package
        synod, or of synod-fence for nodes without the agent; see ``rootfs.package_files()``.
        ``on_reset`` is ``boot`` if a node that resets itself boots again, or ``stay`` if it stays off. An
        orphaned lab of the same name is removed first. ``networks`` is 1 or 2. ``setup`` is a shell script
        that runs in a chroot on each node's disk before its first boot, with the node's name as $1.
        With ``kernel``, each node has its own kernel and disks (kernel.py), and two networks by default.
        """
        if not 1 <= nodes <= state.NODES_MAX:
            raise UsageError(f"a lab has 1 to {state.NODES_MAX} nodes, not {nodes}")
        if on_reset not in ("boot", "stay"):
            raise UsageError(f"on_reset must be 'boot' or 'stay', not '{on_reset}'")
        machines = kind(has_kernels=kernel)
        networks = machines.NETWORKS if networks is None else networks
        if not 1 <= networks <= state.NETWORKS_MAX:
            raise UsageError(f"a lab has 1 to {state.NETWORKS_MAX} networks, not {networks}")
        require_programs("nft", "unshare", "nsenter", "setsid")
        machines.check_host()
        if self.name in remains.orphans():
            self.down()
        layers = machines.layers(release, packages, deb)
        state.create(
            state.LabState(
                name=self.name,
                directory=str(self._directory),
                layers=layers,
                on_reset=on_reset,
                nodes=tuple(f"node{number}" for number in range(1, nodes + 1)),
                networks=networks,
                has_kernels=kernel,
                owner=self._owner or Identity.of(os.getpid()),
            )
        )
        self._is_ours = True
        try:
            self._build(setup)
        except BaseException:
            self.down()
            raise

    def exec(
        self, node: str, argv: Sequence[str], *, timeout: float = 60.0, check: bool = True, stdin: str = ""
    ) -> subprocess.CompletedProcess[str]:
        """Run a program as root in a node, and return its status and output. ``timeout`` is in seconds.

        Raises TimedOutError after the timeout. With ``check``, a non-zero exit status raises LabError with
        the last line of the program's output.
        """
        return _communicate(self.command(node, argv), f"{node}: {argv[0]}", timeout, stdin, check=check)

    def popen(self, node: str, argv: Sequence[str], **options: Any) -> subprocess.Popen[Any]:
        """Start a program as root in a node. It is killed when the node goes off."""
        return subprocess.Popen(self.command(node, argv), **options)

    def command(self, node: str, argv: Sequence[str]) -> tuple[str, ...]:
        """Return the host command line that runs ``argv`` in a node or in ``outside``."""
        if node == OUTSIDE:
            return machine.host_command(self.state, OUTSIDE, argv)
        return self.machine(node).enter_command(self.pid(node), argv)

    def connect(self, node: str, path: str, *, timeout: float = 60.0) -> socket.socket:
        """Return root's connection to a Unix stream socket in a node. Raises OSError if that fails."""
        return self.machine(node).connect(self.pid(node), path, timeout)

    def machine(self, node: str) -> Machine:
        """Return a node as a machine. Raises NoSuchObjectError."""
        self._check(node)
        return machine_of(self.state, node)

    def outside(
        self, argv: Sequence[str], *, timeout: float = 60.0, check: bool = True, stdin: str = ""
    ) -> subprocess.CompletedProcess[str]:
        """Run a host program as a client on the lab's network, with the address of ``outside``."""
        return self.exec(OUTSIDE, argv, timeout=timeout, check=check, stdin=stdin)

    def outside_popen(self, argv: Sequence[str], **options: Any) -> subprocess.Popen[Any]:
        """Start a host program as a client on the lab's network. The caller must terminate it."""
        return self.popen(OUTSIDE, argv, **options)

    def write(self, node: str, path: str, text: str) -> None:
        """Write a file in a node that is on or off, with its directories. It survives a power loss."""
        found, leader = self.machine(node), self._leader(node)
        if leader is None:
            found.write_while_off(path, text)
        else:
            argv = found.enter_command(leader, ("sh", "-c", f"{WRITE} && {found.SYNC}", "sh", path))
            _communicate(argv, f"write {path} on {node}", SETUP_SEC, text, check=True)

    def pid(self, node: str) -> int:
        """Return the host PID of the node's init process or kernel. Raises LabError if the node is off."""
        leader = self._leader(node)
        if leader is None:
            raise LabError(f"{node} is off; try: synodctl lab boot {node}")
        return leader

    def is_on(self, node: str) -> bool:
        """Return whether the node's init process or kernel is running."""
        return self._leader(node) is not None

    def status(self, node: str) -> str:
        """Return the node's ``systemctl is-system-running``, or ``off``, ``booting`` or ``unknown``."""
        leader = self._leader(node)
        if leader is None:
            return "off"
        try:
            done = _communicate(
                self.machine(node).enter_command(leader, ("systemctl", "is-system-running")),
                node,
                _STATE_SEC,
                "",
                check=False,
            )
        except TimedOutError:
            return "unknown"
        return done.stdout.strip() or "booting"

    def kill(self, node: str) -> None:
        """Cut the node's power. Its link goes down before its processes die, so no FIN or RST is sent."""
        self._check(node)
        network.cut_power_of(self.name, node)
        cgroup.destroy(machine.group(self.name, node))

    def boot(self, node: str, *, wait: bool = True) -> None:
        """Power the node on if it is off. With ``wait``, wait until it has booted."""
        # A node that has just reset itself still has a runner, which will either exit or boot it again.
        wait_until(lambda: self.is_on(node) or not self._is_powered(node), timeout=_SETTLE_SEC)
        if not self._is_powered(node):
            network.plug(self.state, node)
            machine.start_runner(self.state, node)
        if wait:
            self.wait_booted(node)

    def wait_booted(self, node: str, *, timeout: float | None = None) -> None:
        """Wait until the node's systemd is ``running`` or ``degraded``. ``timeout`` is in seconds."""
        found = self.machine(node)
        log, timeout = found.disk / "console.log", timeout or found.BOOT_SEC
        if not wait_until(
            lambda: self.status(node) in _BOOTED or not self._is_powered(node),
            timeout=timeout,
            poll=found.POLL_SEC,
        ):
            status = self.status(node)
            raise TimedOutError(f"{node} did not boot within {timeout:g} s (state '{status}'); see {log}")
        if not self._is_powered(node):
            raise LabError(f"{node} powered off while booting; see {log}")

    def cut(self, source: str, target: str, *, one_way: bool = False, only: int | None = None) -> None:
        """Drop all traffic from ``source`` to ``target``, and in reverse unless ``one_way`` is set.

        Either may be a node or ``outside``. With ``only``, just that network is cut.
        """
        for name in (source, target):
            if name != OUTSIDE:
                self._check(name)
        numbers = [number for number in range(self.state.networks) if only in (None, number)]
        if not numbers:
            raise NoSuchObjectError(f"lab '{self.name}' has no network {only}; see --networks of 'lab up'")
        port = network.bridge_port
        pairs = tuple((port(source, one), port(target, one)) for one in numbers)
        pairs += () if one_way else tuple((far, near) for near, far in pairs)
        with state.changed(self.name, lambda old: replace(old, cuts=old.cuts + pairs)) as new:
            network.apply_cuts(new)

    def heal(self) -> None:
        """Undo every cut."""
        with state.changed(self.name, lambda old: replace(old, cuts=())) as new:
            network.apply_cuts(new)

    def down(self) -> None:
        """Remove the lab, regardless of its state. It is no error if the lab does not exist."""
        remains.remove(self.name, self._directory)

    def _build(self, setup: str) -> None:
        made = self.state
        limits.make_room(len(made.nodes))
        network.make_lan(self.name, made.networks)
        network.plug(made, OUTSIDE)
        for number, node in enumerate(made.nodes):
            if number >= _BOOTING_MAX:
                self.wait_booted(made.nodes[number - _BOOTING_MAX])
            machine_of(made, node).format()
            if setup:
                argv, disk = ("chroot", ".", "sh", "-ec", setup, "sh", node), machine.disk(made, node)
                rootfs.in_overlay(made.layers, disk, argv, what=f"set up {node}", timeout=SETUP_SEC)
            network.plug(made, node)
            machine.start_runner(made, node)
        for node in made.nodes[-_BOOTING_MAX:]:
            self.wait_booted(node)
        with state.changed(self.name, lambda old: replace(old, complete=True, owner=self._owner)):
            pass

    def _is_powered(self, node: str) -> bool:
        """Return whether the node has a runner. During a reset it has a runner but no leader."""
        self._check(node)
        return bool(cgroup.members(machine.group(self.name, node)))

    def _leader(self, node: str) -> int | None:
        found, known = self.machine(node), self._leaders.get(node)
        if known is not None and known.is_alive() and found.is_leader(known.pid):
            return known.pid
        pid = found.leader()
        self._leaders[node] = None if pid is None else Identity.of(pid)
        return pid

    def _check(self, node: str) -> None:
        if node not in (nodes := self.state.nodes):
            raise NoSuchObjectError(f"lab '{self.name}' has no node '{node}'; it has {', '.join(nodes)}")


def _keep_running(process: subprocess.Popen[str], done: threading.Event) -> None:
    """Send SIGCONT at intervals until ``done``.

    A node that shuts down stops all its processes for a moment. nsenter(1) suspends itself with its child,
    and the node's SIGCONT cannot reach it outside the PID namespace.
    """
    while not done.wait(_CONTINUE_SEC):
        process.send_signal(signal.SIGCONT)


def _communicate(
    argv: Sequence[str], what: str, timeout: float, stdin: str, *, check: bool
) -> subprocess.CompletedProcess[str]:
    """Run a program until it exits. After the timeout, kill it and its children."""
    with subprocess.Popen(
        argv,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        errors="replace",
        start_new_session=True,
    ) as process:
        done = threading.Event()
        threading.Thread(target=_keep_running, args=(process, done), daemon=True).start()
        try:
            stdout, stderr = process.communicate(stdin, timeout=timeout)
        except BaseException as error:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            if isinstance(error, subprocess.TimeoutExpired):
                raise TimedOutError(f"{what} did not end within {timeout:g} s") from error
            raise
        finally:
            done.set()
    if check and process.returncode != 0:
        last = (stderr.strip() or stdout.strip() or "no output").splitlines()[-1]
        raise LabError(f"{what} exited with {process.returncode}: {last}")
    return subprocess.CompletedProcess(argv, process.returncode, stdout, stderr)
