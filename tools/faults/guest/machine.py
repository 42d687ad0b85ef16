# SPDX-License-Identifier: LGPL-2.1-or-later
"""A QEMU guest under software emulation, on the bridge of a lab. It uses no watchdog of this machine.

The watchdog is the TCO timer of the emulated Intel chipset. QEMU exits when the guest is reset.
"""

import contextlib
import json
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, TextIO

from faults.guest import image
from synod.base.errors import SynodError, TimedOutError
from synod.lab.state import LabState, namespace_file

NAME: Final = "guest"
ADDRESS: Final = "10.77.0.100"
TICKS: Final = "/dev/ttyS2"
WAIT_SEC: Final = 150.0
# An agent in a container raises its priority on this machine. The guest's agent cannot, so QEMU does.
_START: Final = """set -e
ip tuntap add guest mode tap
ip link set guest master br0 up
echo -10 >/proc/self/autogroup || true
exec nice -n -10 "$@"
"""
_KERNEL_OPTIONS: Final = (
    "console=ttyS0 quiet panic=0 systemd.journald.forward_to_console=1 "
    # Emulation is slow and uneven.
    "no_timer_check tsc=reliable systemd.service_watchdogs=0 "
    # These save time. With random addresses, QEMU would translate the libraries again for each process.
    "norandmaps mitigations=off init_on_alloc=0 audit=0 apparmor=0 cryptomgr.notests"
)


class Guest:
    """A running guest. Each wait raises TimedOutError after WAIT_SEC, and SynodError if QEMU has exited."""

    def __init__(self, shell: TextIO, monitor: TextIO, ticks: Path) -> None:
        self._shell, self._monitor, self._ticks = shell, monitor, ticks
        self.control("qmp_capabilities")
        self._result("the boot")

    @property
    def last_tick(self) -> float:
        """When a program last wrote to TICKS, in seconds since 1970 by this machine's clock."""
        return self._ticks.stat().st_mtime

    def begin(self, script: str) -> None:
        """Start a shell script of one line."""
        print(script, file=self._shell, flush=True)

    def ok(self, script: str) -> str:
        """Run a shell script of one line, and return its output. Raises SynodError if it fails."""
        self.begin(script)
        return self._result(script)

    def control(self, command: str) -> None:
        """Run a command of the QEMU Machine Protocol."""
        print(json.dumps({"execute": command}), file=self._monitor, flush=True)
        while "return" not in json.loads(_line(self._monitor, command)):
            pass

    def wait_for_watchdog(self) -> float:
        """Wait until the hardware watchdog resets the guest; return when, in seconds since 1970."""
        message: dict[str, Any] = {}
        while message.get("event") != "WATCHDOG":
            message = json.loads(_line(self._monitor, "the wait for its watchdog"))
        return float(message["timestamp"]["seconds"] + message["timestamp"]["microseconds"] / 1e6)

    def _result(self, what: str) -> str:
        output = ""
        while not (line := _line(self._shell, what)).startswith("status="):
            output += line
        if line.strip() != "status=0":
            raise SynodError(f"'{what}' failed in the guest: {' '.join(output.split())}")
        return output.strip()


def _line(stream: TextIO, what: str) -> str:
    try:
        line = stream.readline()
    except TimeoutError as error:
        raise TimedOutError(f"the guest was silent for {WAIT_SEC:g} s during: {what}") from error
    if not line:
        raise SynodError(f"the guest was reset, or QEMU failed, during: {what}")
    return line


@contextlib.contextmanager
def boot_guest(lab: LabState, directory: Path, files: Mapping[str, str]) -> Iterator[Guest]:
    """Boot a guest with the root of a lab's nodes, and further ``files`` by their relative paths.

    ``directory`` has the kernel, and gets console.log.
    """
    with contextlib.ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory.absolute())))
        image.make_disk(scratch / "disk", lab.layers, NAME, ADDRESS, files)
        (shell, its_shell), (monitor, its_monitor) = socket.socketpair(), socket.socketpair()
        argv = (
            "setsid",
            "setpriv",
            "--pdeathsig",
            "KILL",
            "nsenter",
            f"--net={namespace_file(lab.name, 'lan')}",
            "sh",
            "-c",
            _START,
            "sh",
            "qemu-system-x86_64",
            "-nodefaults",
            "-display",
            "none",
            "-accel",
            "tcg",
            "-m",
            "512",
            "-machine",
            "q35",
            "-global",
            "ICH9-LPC.noreboot=off",
            "-no-reboot",
            "-kernel",
            f"{directory}/vmlinuz",
            "-initrd",
            f"{directory}/initrd",
            "-append",
            _KERNEL_OPTIONS,
            "-drive",
            f"file={scratch}/disk,format=raw,if=virtio,cache=unsafe",
            "-nic",
            "tap,ifname=guest,script=no,downscript=no,model=virtio-net-pci",
            "-chardev",
            f"socket,id=shell,fd={its_shell.fileno()}",
            "-chardev",
            f"socket,id=monitor,fd={its_monitor.fileno()}",
            "-mon",
            "monitor,mode=control",
            "-serial",
            f"file:{directory}/console.log",
            "-serial",
            "chardev:shell",
            "-serial",
            f"file:{scratch}/ticks",
        )
        with its_shell, its_monitor:
            passed = (its_shell.fileno(), its_monitor.fileno())
            qemu = stack.enter_context(subprocess.Popen(argv, stdin=subprocess.DEVNULL, pass_fds=passed))
        stack.callback(qemu.kill)
        streams = []
        for ours in (shell, monitor):
            stack.enter_context(ours).settimeout(WAIT_SEC)
            streams.append(stack.enter_context(ours.makefile("rw", encoding="utf-8", errors="replace")))
        yield Guest(streams[0], streams[1], scratch / "ticks")
