# SPDX-License-Identifier: LGPL-2.1-or-later
import asyncio
import os
import socket

import pytest

from synod.host.notify import Notifier


@pytest.fixture
def notifier(monkeypatch):
    """Makes a Notifier in an environment with these variables and no others of systemd."""

    def make(environ):
        for name in ("NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"):
            monkeypatch.delenv(name, raising=False)
        for name, value in environ.items():
            monkeypatch.setenv(name, value)
        return Notifier()

    return make


@pytest.fixture(params=["path", "abstract"])
def address(request, tmp_path):
    return request.param, str(tmp_path / "notify")


@pytest.mark.parametrize(
    ("say", "datagram"),
    [
        (lambda n: n.ready("waiting for a quorum"), "READY=1\nSTATUS=waiting for a quorum"),
        (lambda n: n.ready(), "READY=1"),
        (lambda n: n.status("two\nlines"), "STATUS=two lines"),
        (lambda n: n.stopping(), "STOPPING=1"),
        (lambda n: n.watchdog(), "WATCHDOG=1"),
        (lambda n: n.watchdog(3_000_000), "WATCHDOG_USEC=3000000\nWATCHDOG=1"),
    ],
)
def test_each_message_is_one_datagram(notifier, address, say, datagram):
    kind, path = address
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(path if kind == "path" else "\0" + path)
        server.settimeout(5)
        assert say(notifier({"NOTIFY_SOCKET": path if kind == "path" else "@" + path})) is True
        assert server.recv(4096).decode() == datagram


@pytest.mark.parametrize("environ", [{}, {"NOTIFY_SOCKET": ""}, {"NOTIFY_SOCKET": "no address"}])
def test_nobody_listens_and_nothing_happens(notifier, environ):
    assert notifier(environ).ready() is False


async def test_what_finds_the_queue_full_is_sent_when_there_is_room(notifier, tmp_path):
    path = str(tmp_path / "notify")
    sender = notifier({"NOTIFY_SOCKET": path})
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as server:
        server.bind(path)
        queued = next(count for count in range(100_000) if not sender.watchdog())
        sender.ready("old")
        sender.status("new")
        async with asyncio.timeout(5):
            said = [await asyncio.get_running_loop().sock_recv(server, 4096) for _ in range(queued + 1)]
    assert said[-1] == b"WATCHDOG=1\nREADY=1\nSTATUS=new"


def test_a_socket_that_went_away_is_no_error(notifier, tmp_path, caplog):
    assert notifier({"NOTIFY_SOCKET": str(tmp_path / "none")}).watchdog() is False
    assert caplog.messages == ["Cannot notify the service manager, ignoring: No such file or directory"]


@pytest.mark.parametrize(
    ("environ", "expected"),
    [
        ({}, None),
        ({"WATCHDOG_USEC": "10000000"}, 10_000_000),
        ({"WATCHDOG_USEC": "10000000", "WATCHDOG_PID": str(os.getpid())}, 10_000_000),
        ({"WATCHDOG_USEC": "10000000", "WATCHDOG_PID": "1"}, None),
        ({"WATCHDOG_USEC": "0"}, None),
        ({"WATCHDOG_USEC": "soon"}, None),
    ],
)
def test_the_watchdog_is_ours_only_when_it_names_us(notifier, environ, expected):
    assert notifier(environ).watchdog_usec == expected
