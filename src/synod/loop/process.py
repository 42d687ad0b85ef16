# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs a program that may hang, leave children behind, or produce unlimited output.

After a timeout, the program's whole process group is killed. Its output is read continuously, so that it
cannot block, and only the end is kept. The exit is detected with pidfd_open(2) rather than by end-of-file,
because a child process may keep the pipes open. Nothing here is specific to fencing.
"""

import asyncio
import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from synod.early.system_calls import memfd_create, pidfd_open

OUTPUT_BYTES_MAX: Final = 4096
"""How much of the end of each stream is kept. The reason for a failure is usually at the end."""

_READ_BYTES: Final = 65536
_DRAIN_READS_MAX: Final = 32
_REAP_SEC: Final = 1.0
"""How long to wait after SIGKILL. Only a process in uninterruptible sleep takes longer to die."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ended:
    """The program ended before the timeout. A negative status is the signal that killed it."""

    status: int
    stdout: str
    stderr: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Killed:
    """The program timed out and was killed. ``is_gone`` is false if it survived SIGKILL."""

    is_gone: bool


async def run(
    argv: Sequence[str],
    *,
    stdin: str,
    environment: Mapping[str, str],
    seconds: float,
    kept: int = OUTPUT_BYTES_MAX,
) -> Ended | Killed:
    """Run a program for at most ``seconds``, and return the last ``kept`` bytes of each output stream.

    Cancelling kills the program. Raises OSError if the program cannot be started.
    """
    with contextlib.ExitStack() as stack:
        process = _start(argv, stdin, environment)
        stack.callback(_end, process)
        watch = pidfd_open(process.pid)
        stack.callback(os.close, watch)
        assert process.stdout is not None
        assert process.stderr is not None
        outputs = (_Tail(process.stdout.fileno(), kept), _Tail(process.stderr.fileno(), kept))
        for output in outputs:
            output.follow()
            stack.callback(output.close)
        if not await _readable(watch, seconds):
            _kill(process)
            return Killed(is_gone=await _readable(watch, _REAP_SEC))
        # The process is still a zombie, so its process group id cannot have been reused.
        _kill(process)
        return Ended(status=process.wait(), stdout=outputs[0].drain(), stderr=outputs[1].drain())


class _Tail:
    """The last bytes of a stream."""

    def __init__(self, descriptor: int, kept: int) -> None:
        os.set_blocking(descriptor, False)
        self._descriptor = descriptor
        self._kept = kept
        self._bytes = b""

    def follow(self) -> None:
        asyncio.get_running_loop().add_reader(self._descriptor, self._read)

    def drain(self) -> str:
        """Read the pending output and return the tail. The reads are limited, as a child may still write."""
        for _ in range(_DRAIN_READS_MAX):
            if not self._read():
                break
        return self._bytes.decode("utf-8", "replace")

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._descriptor)

    def _read(self) -> bool:
        try:
            data = os.read(self._descriptor, _READ_BYTES)
        except BlockingIOError:
            return False
        self._bytes = (self._bytes + data)[-self._kept :]
        if not data:
            self.close()
        return bool(data)


def _start(argv: Sequence[str], stdin: str, environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
    """Start a program in a new session. This blocks only for the fork and the exec."""
    with _file_of(stdin) as source:
        return subprocess.Popen(
            argv,
            stdin=source,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd="/",
            env=dict(environment),
            start_new_session=True,
        )


def _kill(process: subprocess.Popen[bytes]) -> None:
    """Kill the process group of a program that has not been reaped yet."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)


def _end(process: subprocess.Popen[bytes]) -> None:
    """Kill the program if it has not been reaped, and close its pipes."""
    if process.returncode is None:
        _kill(process)
        # If the process does not die immediately, the next Popen() reaps it.
        process.poll()
    for stream in (process.stdout, process.stderr):
        if stream is not None:
            stream.close()


async def _readable(descriptor: int, seconds: float) -> bool:
    """Return whether a descriptor became readable within ``seconds``."""
    loop = asyncio.get_running_loop()
    ready = asyncio.Event()
    loop.add_reader(descriptor, ready.set)
    try:
        # wait_for() of Python 3.11 can lose a cancellation, and delays the kill that follows it.
        async with asyncio.timeout(seconds):
            await ready.wait()
    except TimeoutError:
        return False
    finally:
        loop.remove_reader(descriptor)
    return True


@contextlib.contextmanager
def _file_of(text: str) -> Iterator[int]:
    """Yield a descriptor from which the text can be read. It is a memfd, as the text may hold passwords."""
    descriptor = memfd_create("options")
    try:
        with open(descriptor, "wb", closefd=False) as file:
            file.write(text.encode())
        os.lseek(descriptor, 0, os.SEEK_SET)
        yield descriptor
    finally:
        os.close(descriptor)
