# SPDX-License-Identifier: LGPL-2.1-or-later
"""The processes of a resource agent's actions, and their output."""

import os
import re
import select
import signal
import sys
from contextlib import suppress
from typing import Final

from synod.base.usec import USEC_PER_MSEC
from synod.early.system_calls import pidfd_open, spawn_in_session
from synod.ocf.peers import notify_variables
from synod.ocf.protocol import NOT_INSTALLED, Finished, Run
from synod.ocf.saved import Saved

KILL_SEC: Final = 1
"""How long a killed action gets to exit. One that is blocked on a dead disk must not prevent the stop."""
_REASON: Final = "ocf-exit-reason:"
_REASON_LENGTH_MAX: Final = 300
_PIPE_BYTES: Final = 1 << 16
"""The capacity of a pipe, so a single read gets everything that an action wrote before its exit."""


def command_of(saved: Saved, run: Run, runner_pid: int) -> tuple[list[str], dict[str, str]]:
    """Return the arguments and the environment of an action. ``runner_pid`` is the unit's main process."""
    meta = dict(run.meta)
    if (notification := run.notification) is not None:
        meta |= notify_variables(notification, saved.environment["OCF_RESOURCE_INSTANCE"])
        if run.action == "notify":
            meta["notify_type"] = "post" if notification.is_post else "pre"
            meta["notify_operation"] = notification.operation.value
    environment = {
        **{f"OCF_RESKEY_CRM_meta_{name}": value for name, value in meta.items()},
        **saved.environment,
        "SYNOD_OCF_RUNNER": str(runner_pid),
        "SYNOD_OCF_ENDING": "1" if run.is_ending else "",
        "OCF_RESKEY_CRM_meta_name": run.action,
        "OCF_RESKEY_CRM_meta_timeout": str(run.timeout_usec // USEC_PER_MSEC),
        "OCF_RESKEY_CRM_meta_interval": str(run.interval_usec // USEC_PER_MSEC),
    }
    argv = [saved.program, run.action]
    if saved.wrapper and run.action in ("start", "monitor", "promote") and not run.is_ending:
        argv = [saved.wrapper, run.action, saved.program]
    return argv, environment


def not_executed(saved: Saved, cause: str | None) -> Finished:
    """Return the result of an action whose program could not be executed."""
    return Finished(NOT_INSTALLED, f"cannot execute {saved.program}: {cause}")


class Actions:
    """Runs one action at a time. ``output`` and ``pidfd`` are descriptors for select().

    All actions share a pipe that stays open, because daemons inherit it and may keep writing.
    """

    def __init__(self, saved: Saved, pipe: tuple[int, int] | None = None) -> None:
        """``pipe`` is that of an earlier program of this process, if any."""
        self._saved = saved
        self.output, self.writer = pipe or os.pipe()
        os.set_blocking(self.output, False)
        self.pidfd: int | None = None
        self._pid = 0
        self._killed: list[int] = []
        self._partial_line = b""
        self._reason = ""
        lines = (line.strip() for secret in saved.secrets for line in secret.splitlines())
        self.secrets = sorted(filter(None, lines), key=len, reverse=True)
        """The texts that the output must not show, the longest first."""

    def begin(self, run: Run) -> None:
        """Start an action in a new session. Raises OSError if the resource agent cannot be executed."""
        self._reason = ""
        argv, environment = command_of(self._saved, run, os.getpid())
        variables = [os.fsencode(f"{name}={value}") for name, value in environment.items()]
        self._pid = spawn_in_session([*map(os.fsencode, argv)], variables, self.writer)
        self.pidfd = pidfd_open(self._pid)

    def finish(self) -> Finished:
        """Return the result of the action, after ``pidfd`` has become readable."""
        _, status = os.waitpid(self._pid, 0)
        self._close()
        return Finished(os.waitstatus_to_exitcode(status), self._reason)

    def kill(self) -> None:
        """Kill the process group of the action, and wait for KILL_SEC at most."""
        assert self.pidfd is not None
        os.killpg(self._pid, signal.SIGKILL)
        select.select([self.pidfd], [], [], KILL_SEC)
        self._killed.append(self._pid)
        self._close()

    def _close(self) -> None:
        if self.pidfd is not None:
            os.close(self.pidfd)
        self.pidfd = None
        self._killed = [pid for pid in self._killed if not os.waitpid(pid, os.WNOHANG)[0]]
        self.copy_output(is_complete=True)

    def copy_output(self, *, is_complete: bool = False) -> None:
        """Copy the available lines to the journal without the secrets, and remember the last reason."""
        with suppress(BlockingIOError):
            self._partial_line += os.read(self.output, _PIPE_BYTES)
        *lines, rest = self._partial_line.split(b"\n")
        if is_complete or len(rest) > _PIPE_BYTES:
            lines, rest = [*lines, rest], b""
        self._partial_line = rest
        for line in filter(None, lines):
            text = os.fsdecode(line)
            for secret in self.secrets:
                text = text.replace(secret, "***")
            text = re.sub(r"[\x00-\x1f\udc80-\udcff]", " ", text)
            if text.startswith(_REASON):
                self._reason = text.removeprefix(_REASON).strip()[:_REASON_LENGTH_MAX]
            log(text)


def log(text: str) -> None:
    """Write a line to the journal. A journal that is gone must not end the runner."""
    with suppress(OSError):
        os.write(sys.stderr.fileno(), f"{text}\n".encode(errors="replace"))
