# SPDX-License-Identifier: LGPL-2.1-or-later
"""The monitor's end of the connection to libexec/synod-stub.

A message is a line of words with a space between them. In a word, ``%xx`` stands for a byte. A stub sends:

    KIND UNIT WAS_ALONE DETAIL...   first; WAS_ALONE is "1" if it has told the agent that no monitor runs
    ended STATUS ERRNO TEXT         once for each "run"; see Ended
    stop                            an OCF unit has got SIGTERM; any other stub just exits
    request WORD                    a packet from the control socket of an OCF unit

ocf/runner.py sends only the first, with the kind "clone", and gets no order.
The monitor sends the orders of Stub, each after an empty line, which wakes a stub that rests. A stub
outlives an upgrade, so a later monitor must understand its messages. A stub ignores unknown orders.
"""

import math
import os
import re
import select
import socket
import struct
import time
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.early.agent_call import call

_SILENCE_USEC: Final = 5 * USEC_PER_SEC
"""How long a stub may take for a kill. It needs up to a second, and may be suspended for 2.5 s."""
REPORT_SEC: Final = 0.5
"""How long the agent may take for a report. A stub that is to stop waits a second for the monitor."""
_READ_BYTES: Final = 4096
_LINE_BYTES_MAX: Final = 16 << 20
"""More than the environment of a program can hold."""
_POLL_MSEC_MAX: Final = 2**31 - 1
_CREDENTIALS: Final = struct.Struct("iII")
"""struct ucred of unix(7)."""


class GoneError(Exception):
    """The stub has exited, or has gone on without this monitor."""


@dataclass(frozen=True)
class Ended:
    """The end of a command."""

    code: int | None
    """The exit status or the negated signal number; None if the stub has killed the command."""
    error: str
    """Why the command could not be executed, or ""."""
    text: str
    """The last 2 KiB of a check's output, or the reason that a resource agent has given."""

    @classmethod
    def parse(cls, words: Sequence[str]) -> "Ended":
        """Parse the words of an "ended" message. Raises ValueError."""
        _, status, errno, text = words
        code = os.waitstatus_to_exitcode(int(status)) if status else None
        return cls(
            code, os.strerror(int(errno)) if errno else "", os.fsencode(text).decode(errors="replace")
        )


def now() -> Usec:
    """Read the clock of poll(2) and of systemd's timeouts."""
    return Usec(time.monotonic_ns() // 1000)


class Stub:
    """The main process of a unit. Each method that sends or receives raises GoneError."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection: Final = connection
        peer = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
        self.pid: Final[int] = _CREDENTIALS.unpack(peer)[0]
        self._poll = select.poll()
        self._poll.register(connection, select.POLLIN)
        self._lines: deque[bytes] = deque()
        self._partial_line = b""

    def receive(self, deadline: int | None) -> list[str] | None:
        """Return the words of the next message, or None at a deadline on the clock of now().

        A message that has arrived is returned even after the deadline, so a monitor that was not scheduled
        takes no command for late. One from a stub that has gone is not: the unit may have a new run by now.
        """
        while not self._lines:
            left = math.inf if deadline is None else max(deadline - now(), 0) / USEC_PER_MSEC
            if events := self._poll.poll(min(left, _POLL_MSEC_MAX)):
                self._read(is_open=events[0][1] == select.POLLIN)
            elif left <= _POLL_MSEC_MAX:
                return None
        return [
            os.fsdecode(re.sub(rb"%(..)", lambda code: bytes([int(code[1], 16)]), word))
            for word in self._lines.popleft().split(b" ")
        ]

    def _read(self, *, is_open: bool) -> None:
        try:
            data = self.connection.recv(_READ_BYTES) if is_open else b""
        except ConnectionError:
            data = b""
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        if not data or len(self._partial_line) > _LINE_BYTES_MAX:
            raise GoneError
        self._lines += lines

    def receive_or_kill(self, deadline: int | None, unit: str, own_unit: str) -> tuple[list[str], bool]:
        """Return the next message while a command runs, and kill the command at its deadline.

        Only the stub knows whether the command is late, or the stub itself was held up by the journal.
        While the stub in ``own_unit`` does not answer, tell the agent that ``unit`` is not checked. The
        second result is whether that has happened.
        """
        if (words := self.receive(deadline)) is not None:
            return words, False
        self.kill()
        error = f"{own_unit} does not answer; if it is frozen, run on that node: systemctl thaw {own_unit}"
        was_silent = False
        while (words := self.receive(now() + _SILENCE_USEC)) is None:
            was_silent = True
            call("health-check", {"unit": unit, "error": error}, REPORT_SEC)
        if was_silent:
            call("health-check", {"unit": unit}, REPORT_SEC)
        return words, was_silent

    def run(
        self,
        argv: Sequence[str],
        timeout_usec: int,
        environment: Mapping[str, str] | None = None,
        *,
        is_ending: bool = False,
    ) -> None:
        """Start a command in a new process group, by default with the unit's environment.

        The caller enforces the timeout. In case it dies, the stub does so too, a second or two later. A
        command that ``is_ending`` belongs to a stop, which the stub does not interrupt for SIGTERM.
        """
        variables = (f"{name}={value}" for name, value in (environment or {}).items())
        limit_sec = timeout_usec // USEC_PER_SEC + 2
        self._send("run", str(limit_sec), str(int(is_ending)), str(len(argv)), *argv, *variables)

    def kill(self) -> None:
        """Kill the process group of the command, unless it has ended."""
        self._send("kill")

    def log(self, text: str) -> None:
        """Write to the unit's journal."""
        self._send("log", text)

    def notify(self, text: str) -> None:
        """Send a notification of the unit to PID 1."""
        self._send("notify", text)

    def reply(self, text: str) -> None:
        """Answer the last request."""
        self._send("reply", text)

    def rest(self) -> None:
        """Let a shell wait in the stub's place. No command may run, and SIGTERM ends the unit at once."""
        self._send("rest")

    def resume(self, *arguments: str) -> None:
        """Replace the stub by the unit's own program."""
        self._send("resume", *arguments)

    def exit(self, status: int, removed: Iterable[str]) -> None:
        """Remove files and empty directories, and end the unit."""
        self._send("exit", str(status), *removed)

    def _send(self, *words: str) -> None:
        line = b" ".join(
            re.sub(rb"[% \n]", lambda one: b"%%%02x" % one[0][0], os.fsencode(w)) for w in words
        )
        try:
            self.connection.sendall(b"\n" + line + b"\n")
        except ConnectionError:
            raise GoneError from None
