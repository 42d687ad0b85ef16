# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs programs on the host, and identifies processes so that the lab can recognize them after a crash.

PIDs are reused, so a process is identified by its PID and its start time (field 22 of proc_pid_stat(5)).
"""

import os
import shutil
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from synod.base.errors import NotConfiguredError, NotPermittedError, SynodError, TimedOutError
from synod.base.exits import ExitStatus

_PACKAGES: Mapping[str, str] = {
    "systemd-nspawn": "systemd-container",
    "mmdebstrap": "mmdebstrap",
    "mke2fs": "e2fsprogs",
    "nft": "nftables",
    "nsenter": "util-linux",
    "unshare": "util-linux",
    "setsid": "util-linux",
}


class LabError(SynodError):
    """A step of the lab failed. The message names the step and the node."""

    exit_status: ClassVar[ExitStatus] = ExitStatus.FAILURE


@dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    """Identifies a process, and distinguishes it from any later process with the same PID."""

    pid: int
    started: int
    """Clock ticks between boot and the start of the process."""

    @classmethod
    def of(cls, pid: int) -> "Identity | None":
        """Return the identity of a running process, or None if it does not exist or is a zombie."""
        try:
            text = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8", errors="replace")
        except OSError:
            return None
        state, *rest = text.rpartition(")")[2].split()
        # Field 3 is the state, and field 22 the start time.
        return None if state in "ZX" else cls(pid=pid, started=int(rest[18]))

    def is_alive(self) -> bool:
        """Return whether this process is still running."""
        return Identity.of(self.pid) == self


def require_root() -> None:
    """Raise NotPermittedError unless this process is root, as namespaces, mounts and cgroups require."""
    if os.geteuid() != 0:
        raise NotPermittedError("the lab creates namespaces, mounts and cgroups; run it as root")


def require_programs(*names: str) -> None:
    """Raise NotConfiguredError if a program is missing. The message names the Debian packages to install."""
    missing = sorted({_PACKAGES[name] for name in names if shutil.which(name) is None})
    if missing:
        raise NotConfiguredError(f"required programs are missing; try: apt install {' '.join(missing)}")


def run(
    argv: Sequence[str],
    *,
    what: str,
    timeout: float,
    stdin: str = "",
    environment: Mapping[str, str] | None = None,
) -> str:
    """Run a program until it exits, and return its standard output.

    ``what`` completes "cannot ..." in the error message, and ``timeout`` is in seconds. Raises LabError if
    the program fails, and TimedOutError, with an unknown outcome, if it times out. ``environment``
    replaces the environment of this process.
    """
    try:
        done = subprocess.run(
            argv,
            input=stdin,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout,
            check=False,
            env=environment,
        )
    except subprocess.TimeoutExpired as error:
        raise TimedOutError(f"cannot {what}: {argv[0]} did not end within {timeout:g} s") from error
    except OSError as error:
        raise LabError(f"cannot {what}: {argv[0]}: {error.strerror}") from error
    if done.returncode != 0:
        reason = _reason(done.stderr) or f"{argv[0]} exited with {done.returncode}"
        raise LabError(f"cannot {what}: {reason}")
    return done.stdout


def wait_until(condition: Callable[[], bool], *, timeout: float, poll: float = 0.02) -> bool:
    """Return whether the condition became true within ``timeout`` seconds. ``poll`` is the interval."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() >= deadline:
            return False
        time.sleep(poll)
    return True


def _reason(text: str) -> str:
    """Return the line of a program's standard error that most likely states the cause."""
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    errors = [line for line in lines if "error" in line.lower() or line.startswith("E:")]
    return next(iter(errors or lines[-1:]), "")
