# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs programs in a node that has its own kernel, where nsenter(1) cannot reach.

This module is the program of both ends. A node may lack Synod, so it gets a copy of the FILES.
Without arguments it is the server in the node, and listens on the socket that systemd passes. With the
arguments ``PID PROGRAM...`` it is the client on the host: it runs the program in the node, relays the
standard streams, and ends as the program does. When the kernel's process PID ends, the program is killed.

Each request has a TCP connection of its own. A frame is a ``Tag``, a length of four bytes, and the data.
There is no authentication: only the node's network namespace on the host reaches the link.
"""

import contextlib
import errno
import fcntl
import json
import os
import select
import signal
import socket
import struct
import subprocess
import termios
import threading
import time
import tty
from collections.abc import Callable, Sequence
from enum import IntEnum

from synod.early.system_calls import pidfd_open

HOST_ADDRESS = "169.254.77.1"
NODE_ADDRESS = "169.254.77.2"
PORT = 8472
ENVIRONMENT = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME": "/root",
    "LANG": "C.UTF-8",
}
"""With TERM, the whole environment of a program in a node of any kind."""
LOST = 255
"""The client's exit status if the outcome is unknown, as for ssh(1)."""
FILES = ("synod/__init__.py", "synod/early/system_calls.py", "synod/lab/channel.py")
"""All that this program needs besides the standard library, relative to a directory of sys.path."""

_HEADER = struct.Struct("!BI")
_CHUNK_BYTES = 1 << 16
_DRAIN_READS_MAX = 64
"""Enough to empty a pipe or a terminal. A process in the background could fill it forever."""
_BOOT_SEC = 120.0
"""How long the client waits for the server of a node that is booting."""
_CONNECT_SEC = 2.0
_RETRY_SEC = 0.2
_LISTEN_FD = 3
"""See sd_listen_fds(3)."""


class Tag(IntEnum):
    """The kinds of frame."""

    RUN = 1
    """To the node, in JSON: the arguments, the value of TERM, and whether the program gets a terminal."""
    CONNECT = 2
    """To the node: the path of a Unix socket. After the STATUS 0, both sides send plain bytes."""
    STDIN = 3
    """To the node. No data means the end of the input."""
    WINDOW = 4
    """To the node: a ``struct winsize``."""
    STDOUT = 5
    STDERR = 6
    STATUS = 7
    """From the node, in decimal: ``Popen.returncode`` after RUN, and 0 or an errno after CONNECT."""


class _Link:
    """A connection on which several threads may send frames."""

    def __init__(self, connection: socket.socket) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.connection = connection
        self._lock = threading.RLock()

    def send(self, tag: Tag, data: bytes) -> None:
        with self._lock:
            self.connection.sendall(_HEADER.pack(tag, len(data)) + data)

    def receive(self) -> tuple[int, bytes]:
        """Return the next frame. Raises ConnectionError if the peer has gone."""
        tag, length = _HEADER.unpack(self._read(_HEADER.size))
        return tag, self._read(length)

    def _read(self, length: int) -> bytes:
        data = b""
        while len(data) < length:
            if not (more := self.connection.recv(length - len(data))):
                raise ConnectionResetError(errno.ECONNRESET, os.strerror(errno.ECONNRESET))
            data += more
        return data


def redirect(connection: socket.socket, path: str) -> None:
    """Turn a new connection to the server into one to a Unix socket of the node. Raises OSError."""
    link = _Link(connection)
    link.send(Tag.CONNECT, os.fsencode(path))
    if number := int(link.receive()[1]):
        raise OSError(number, os.strerror(number), path)


def run(connection: socket.socket, argv: Sequence[str], kernel: int) -> int:
    """Run a program with the standard streams of this process; return its ``Popen.returncode``.

    It gets a terminal if both standard input and standard output are one. ``kernel`` is a pidfd of the
    node's kernel. Raises OSError if the connection breaks. Closing the connection kills the program.
    """
    link, has_terminal = _Link(connection), os.isatty(0) and os.isatty(1)
    link.send(Tag.RUN, json.dumps([list(argv), os.environ.get("TERM", "dumb"), has_terminal]).encode())

    def send_window(*_: object) -> None:
        link.send(Tag.WINDOW, fcntl.ioctl(0, termios.TIOCGWINSZ, bytes(8)))

    def send_input() -> None:
        with contextlib.suppress(OSError):
            while data := os.read(0, _CHUNK_BYTES):
                link.send(Tag.STDIN, data)
        link.send(Tag.STDIN, b"")

    def hang_up() -> None:
        _has_ended(kernel, None)
        connection.shutdown(socket.SHUT_RDWR)

    with contextlib.ExitStack() as stack:
        if has_terminal:
            stack.callback(termios.tcsetattr, 0, termios.TCSADRAIN, termios.tcgetattr(0))
            tty.setraw(0, termios.TCSADRAIN)
            send_window()
            signal.signal(signal.SIGWINCH, send_window)
        _start(send_input)
        _start(hang_up)
        try:
            return _print_output(link)
        except OSError:
            if _has_ended(kernel, 0):
                return -signal.SIGKILL
            raise


def _print_output(link: _Link) -> int:
    while True:
        tag, data = link.receive()
        if tag == Tag.STATUS:
            return int(data)
        try:
            _write(1 if tag == Tag.STDOUT else 2, data)
        except BrokenPipeError:
            return -signal.SIGPIPE


def serve(listener: socket.socket) -> None:
    """Serve each connection in a thread, forever."""
    while True:
        _start(_answer, listener.accept()[0])


def _answer(connection: socket.socket) -> None:
    with connection:
        link = _Link(connection)
        tag, data = link.receive()
        if tag == Tag.CONNECT:
            _connect(link, data)
        else:
            argv, term, has_terminal = json.loads(data)
            status = _execute(link, argv, ENVIRONMENT | {"TERM": term}, has_terminal=has_terminal)
            link.send(Tag.STATUS, b"%d" % status)
            # A close with unread input would reset the connection, and the last frames could be lost.
            while connection.recv(_CHUNK_BYTES):
                pass


def _connect(link: _Link, path: bytes) -> None:
    def copy(source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(_CHUNK_BYTES):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    with socket.socket(socket.AF_UNIX) as peer:
        number = peer.connect_ex(path)
        link.send(Tag.STATUS, b"%d" % number)
        if number == 0:
            requests = _start(copy, link.connection, peer)
            copy(peer, link.connection)
            requests.join()


def _execute(link: _Link, argv: list[str], environment: dict[str, str], *, has_terminal: bool) -> int:
    if has_terminal:
        master, slave = os.openpty()
        argv, theirs = ["setsid", "--ctty", "--", *argv], [slave, slave, slave]
        stdin, outputs = os.dup(master), {master: Tag.STDOUT}
    else:
        (their_stdin, stdin), (stdout, their_stdout), (stderr, their_stderr) = (os.pipe() for _ in range(3))
        theirs, outputs = [their_stdin, their_stdout, their_stderr], {stdout: Tag.STDOUT, stderr: Tag.STDERR}
    with contextlib.ExitStack() as stack:
        for descriptor in outputs:
            stack.callback(os.close, descriptor)
        try:
            child = subprocess.Popen(
                argv,
                stdin=theirs[0],
                stdout=theirs[1],
                stderr=theirs[2],
                cwd="/",
                env=environment,
                start_new_session=not has_terminal,
            )
        except OSError as error:
            os.close(stdin)
            link.send(Tag.STDERR, os.fsencode(f"{argv[0]}: {error.strerror}\n"))
            return 127 if error.errno == errno.ENOENT else 126  # as env(1) does
        finally:
            for descriptor in set(theirs):
                os.close(descriptor)
        stack.callback(child.wait)
        stack.callback(_kill, child)
        stack.callback(os.close, ended := pidfd_open(child.pid))
        _start(_feed, link, child, stdin)
        _forward(link, outputs, ended)
        return child.wait()


def _feed(link: _Link, child: "subprocess.Popen[bytes]", stdin: int) -> None:
    """Pass the client's input to the program, and kill the program if the client goes away."""
    try:
        with open(stdin, "wb", buffering=0):
            while (frame := link.receive()) != (Tag.STDIN, b""):
                with contextlib.suppress(OSError):  # the program need not read its input
                    if frame[0] == Tag.WINDOW:
                        fcntl.ioctl(stdin, termios.TIOCSWINSZ, frame[1])
                    else:
                        _write(stdin, frame[1])
        while True:
            link.receive()
    finally:
        _kill(child)


def _forward(link: _Link, outputs: dict[int, Tag], ended: int) -> None:
    """Send the program's output until ``ended`` is readable, and then what is left of it."""
    poll = select.poll()
    for descriptor in (*outputs, ended):
        poll.register(descriptor, select.POLLIN)
    reads_left = _DRAIN_READS_MAX
    while reads_left:
        ready = [descriptor for descriptor, _ in poll.poll()]
        if ended in ready:
            ready.remove(ended)
            reads_left = reads_left - 1 if ready else 0
        for descriptor in ready:
            try:
                data = os.read(descriptor, _CHUNK_BYTES)
            except OSError:  # a terminal ends with EIO
                data = b""
            if data:
                link.send(outputs[descriptor], data)
            else:
                poll.unregister(descriptor)


def _kill(child: "subprocess.Popen[bytes]") -> None:
    """Kill a program that is still running, with its process group. What it has left behind stays."""
    if child.poll() is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(child.pid, signal.SIGKILL)


def _write(descriptor: int, data: bytes) -> None:
    while data:
        data = data[os.write(descriptor, data) :]


def _start(work: Callable[..., None], *arguments: object) -> threading.Thread:
    def main() -> None:
        with contextlib.suppress(OSError):  # the other end may go away at any moment
            work(*arguments)

    thread = threading.Thread(target=main, daemon=True)
    thread.start()
    return thread


def _has_ended(pidfd: int, timeout: float | None) -> bool:
    return bool(select.select([pidfd], [], [], timeout)[0])


def _dial(kernel: int) -> socket.socket:
    deadline = time.monotonic() + _BOOT_SEC
    while True:
        connection = socket.socket()
        connection.settimeout(_CONNECT_SEC)
        try:
            connection.connect((NODE_ADDRESS, PORT))
        except OSError:
            connection.close()
            if _has_ended(kernel, _RETRY_SEC) or time.monotonic() > deadline:
                raise
        else:
            connection.settimeout(None)
            return connection


def command(python: str, directory: str) -> tuple[str, ...]:
    """Return the command line of this program, whose FILES are below ``directory``."""
    code = "import sys; sys.path.append(sys.argv.pop(1)); from synod.lab.channel import main; "
    return python, "-BISc", f"{code}sys.exit(main(sys.argv[1:]))", directory


def main(argv: Sequence[str]) -> int:
    """Be the client for ``argv``, or the server if that is empty; return the exit status."""
    if not argv:
        os.set_inheritable(_LISTEN_FD, False)
        serve(socket.socket(fileno=_LISTEN_FD))
    # The connection must not take the place of a standard stream that is closed.
    while os.open(os.devnull, os.O_RDWR) <= 2:
        pass
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    try:
        kernel = pidfd_open(int(argv[0]))
        status = run(_dial(kernel), argv[1:], kernel)
    except OSError as error:
        reason = error.strerror or str(error)
        _write(2, f"lab: no answer from the node ({reason}); the outcome is unknown\n".encode())
        return LOST
    if status < 0:
        with contextlib.suppress(OSError):  # SIGKILL has no handler to reset
            signal.signal(-status, signal.SIG_DFL)
        signal.raise_signal(-status)
    return status
