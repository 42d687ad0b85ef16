# SPDX-License-Identifier: LGPL-2.1-or-later
"""Descriptors and full queues. tests/host/test_notify.py covers the forms of the address."""

import errno
import os
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from synod.early.notify import notify


@pytest.fixture
def manager(tmp_path, monkeypatch):
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(str(tmp_path / "notify"))
        server.settimeout(60)
        yield server


def test_descriptors_arrive_in_order(manager):
    with socket.socket() as one, socket.socket() as other:
        sent = one.fileno(), other.fileno()
        assert notify("FDSTORE=1", sent) == 1
        text, received, _, _ = socket.recv_fds(manager, 100, 5)
        assert (text, list(map(os.path.sameopenfile, sent, received))) == (b"FDSTORE=1", [True, True])
    for descriptor in received:
        os.close(descriptor)


def test_by_default_a_full_queue_drops_nothing(manager):
    queued = next(count for count in range(100_000) if notify("STATUS=", wait_sec=0) == -errno.EAGAIN)
    with ThreadPoolExecutor() as threads:
        ready = threads.submit(notify, "READY=1")
        assert notify("STATUS=", wait_sec=0.05) == -errno.EAGAIN
        assert [manager.recv(100) for _ in range(queued + 1)][-1] == b"READY=1"
        assert ready.result() == 1
