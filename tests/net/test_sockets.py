# SPDX-License-Identifier: LGPL-2.1-or-later
"""The options that are set on sockets, and error messages without error numbers."""

import asyncio
import contextlib
import errno
import os
import socket
import ssl
import subprocess
import sys
from pathlib import Path

import pytest

from synod.base.usec import USEC_PER_SEC, Usec
from synod.net.sockets import connect, connect_repeatedly, explain, plain_address
from tests.net.conftest import LOOPBACK
from tests.paths import SRC


async def test_a_connected_socket_is_tuned_against_delay_and_vanished_peers() -> None:
    with socket.create_server((LOOPBACK, 0)) as listener:
        connection = await connect(LOOPBACK, listener.getsockname()[1], Usec(3 * USEC_PER_SEC))
        assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY) != 0
        assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 3000
        assert not connection.getblocking()
        connection.close()


async def test_giving_up_leaves_no_descriptor_behind() -> None:
    with socket.socket() as full:
        full.bind((LOOPBACK, 0))
        full.listen(0)
        waiting = [await attempt(full) for _ in range(2)]  # a backlog of 0 takes one; SYNs are dropped then
        before = descriptors()
        assert await attempt(full) is None
        assert descriptors() == before
        for connection in waiting:
            if connection is not None:
                connection.close()


async def test_an_unanswered_syn_is_followed_by_another_and_only_one_connection_remains() -> None:
    with socket.socket() as full:
        full.bind((LOOPBACK, 0))
        full.listen(0)
        with socket.create_connection(full.getsockname()):  # further SYNs are dropped
            before, second = descriptors(), Usec(USEC_PER_SEC)
            call = asyncio.create_task(connect_repeatedly(*full.getsockname(), second, Usec(second // 20)))
            async with asyncio.timeout(10):
                while descriptors() < before + 3:  # noqa: ASYNC110 (there is no signal)
                    await asyncio.sleep(0.01)
                full.accept()[0].close()
                with await call:
                    while descriptors() > before + 1:  # noqa: ASYNC110
                        await asyncio.sleep(0.01)


def descriptors() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


async def attempt(listener: socket.socket) -> socket.socket | None:
    """Return a connection, or None when there is none within 100 ms."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(0.1):
            return await connect(LOOPBACK, listener.getsockname()[1], Usec(USEC_PER_SEC))
    return None


@pytest.mark.parametrize(
    ("error", "words"),
    [
        (ConnectionRefusedError(errno.ECONNREFUSED, "('192.0.2.1', 1)"), "connection refused"),
        (ConnectionResetError(), "the connection broke"),
        (ConnectionAbortedError("SSL handshake is taking longer"), "SSL handshake is taking longer"),
        (socket.gaierror(socket.EAI_NONAME, "Name or service not known"), "name or service not known"),
        (ssl.SSLError(1, "the handshake was cut short"), "the handshake was cut short"),
    ],
)
def test_a_failure_is_words(error: OSError, words: str) -> None:
    assert explain(error) == words


def test_an_address_mapped_into_the_other_family_is_shown_as_users_write_it() -> None:
    assert plain_address("::ffff:192.0.2.1") == "192.0.2.1"
    assert plain_address("192.0.2.1") == "192.0.2.1"
    assert plain_address("2001:db8::1") == "2001:db8::1"


VANISHING = """
import socket, subprocess, time
from synod.net.sockets import is_answered

def nft(text):
    subprocess.run(["nft", text], check=True)

def wait_until(answered):
    end = time.monotonic() + 5
    while is_answered(one, 0.2) is not answered and time.monotonic() < end:
        time.sleep(0.01)
    print(is_answered(one, 0.2))

subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
listener = socket.create_server(("127.0.0.1", 0))
one = socket.create_connection(listener.getsockname())
one.sendall(b"nobody reads it, the kernel answers")
time.sleep(0.5)
print(is_answered(one, 0.2))
nft("add table ip lost; add chain ip lost every { type filter hook input priority 0; policy drop; }")
one.sendall(b"lost")
wait_until(False)
nft("delete table ip lost")
wait_until(True)
"""


@pytest.mark.root
def test_a_busy_machine_answers_and_one_that_vanished_does_not() -> None:
    result = subprocess.run(
        ("unshare", "--net", sys.executable, "-B", "-c", VANISHING),
        text=True,
        env=os.environ | {"PYTHONPATH": str(SRC)},
        capture_output=True,
        timeout=30,
        check=True,
    )
    assert result.stdout.split() == ["True", "False", "True"]
