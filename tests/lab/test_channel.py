# SPDX-License-Identifier: LGPL-2.1-or-later
"""Both ends of the channel, over loopback. tests/nodes/lab/test_kernel.py uses it with real nodes."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pexpect
import pytest

from synod.lab import channel
from synod.lab.process import Identity, wait_until

START = "import socket, sys; sys.path.insert(0, sys.argv[1]); from synod.lab import channel; "
# A test run in the background of a shell script inherits an ignored SIGINT. PID 1 would not pass that on.
SERVER = (
    START
    + "import signal; signal.signal(signal.SIGINT, signal.SIG_DFL); channel.serve(socket.socket(fileno=0))"
)
CLIENT = (
    f"{START}channel.NODE_ADDRESS, channel.PORT = '127.0.0.1', int(sys.argv[2]); "
    "sys.exit(channel.main(sys.argv[3:]))"
)
DIRECTORY = str(Path(channel.__file__).parents[2])


@dataclass
class Node:
    """A server whose process also stands for the node's kernel."""

    server: subprocess.Popen[bytes]
    port: int

    def command(self, *argv: str) -> list[str]:
        return [sys.executable, "-IBc", CLIENT, DIRECTORY, str(self.port), str(self.server.pid), *argv]

    def run(self, *argv: str, stdin: bytes = b"") -> tuple[int, bytes, bytes]:
        done = subprocess.run(self.command(*argv), input=stdin, capture_output=True, timeout=60, check=False)
        return done.returncode, done.stdout, done.stderr


@pytest.fixture
def node() -> Iterator[Node]:
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        subprocess.Popen((sys.executable, "-IBc", SERVER, DIRECTORY), stdin=listener.fileno()) as server,
    ):
        yield Node(server, listener.getsockname()[1])
        server.kill()


def test_streams_and_status_arrive_unchanged(node: Node) -> None:
    data = bytes(range(256)) * 20_000
    assert node.run("sh", "-c", 'cat; printf %s "$0" >&2; exit 7', "a 'b'\n", stdin=data) == (
        7,
        data,
        b"a 'b'\n",
    )
    assert node.run("echo", "unread", stdin=data) == (0, b"unread\n", b"")
    assert node.run("sh", "-c", "kill -TERM $$")[0] == -signal.SIGTERM
    assert node.run("missing") == (127, b"", b"missing: No such file or directory\n")


def test_a_process_in_the_background_stays_and_delays_nothing(node: Node) -> None:
    status, output, _ = node.run("sh", "-c", "sleep 100 & echo $!")
    assert (status, Identity.of(int(output)) is not None) == (0, True)
    os.kill(int(output), signal.SIGKILL)


def test_a_program_ends_with_its_client(node: Node) -> None:
    command = node.command("sh", "-c", "sleep 100 & echo $!; wait")
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as client:
        pid = int(client.stdout.readline())
        client.kill()
    assert wait_until(lambda: Identity.of(pid) is None, timeout=30)


def test_a_broken_connection_is_an_unknown_outcome(node: Node) -> None:
    command = node.command("sh", "-c", f"kill -KILL {node.server.pid}")
    command[-4] = str(os.getpid())  # the kernel outlives the server
    done = subprocess.run(command, input="", capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == channel.LOST
    assert done.stderr.endswith("; the outcome is unknown\n")


def test_a_terminal_has_its_size_and_signals(node: Node) -> None:
    script = "trap 'stty size' WINCH; trap 'exit 9' INT; stty size; while sleep 0.1; do :; done"
    program, *arguments = node.command("sh", "-c", script)
    with pexpect.spawn(program, arguments, dimensions=(11, 33), timeout=30) as terminal:
        terminal.expect("11 33")
        terminal.setwinsize(22, 44)
        terminal.expect("22 44")
        terminal.sendintr()
        terminal.expect(pexpect.EOF)
    assert terminal.exitstatus == 9


def test_a_connection_is_redirected_to_a_unix_socket(node: Node, tmp_path: Path) -> None:
    path = str(tmp_path / "socket")
    with socket.create_connection(("127.0.0.1", node.port), 30) as early, pytest.raises(FileNotFoundError):
        channel.redirect(early, path)
    with (
        socket.create_server(path, family=socket.AF_UNIX) as listener,
        socket.create_connection(("127.0.0.1", node.port), 30) as near,
    ):
        channel.redirect(near, path)
        near.sendall(b"question")
        with listener.accept()[0] as far:
            far.sendall(far.recv(8).upper())
        assert (near.recv(8), near.recv(8)) == (b"QUESTION", b"")
