# SPDX-License-Identifier: LGPL-2.1-or-later
"""A runner's connection repeats its request to each new daemon."""

import socket
from contextlib import closing

from synod.ocf.link import RECONNECT_USEC, Link


def test_each_daemon_gets_the_request(tmp_path_factory):
    path = tmp_path_factory.mktemp("r") / "socket"
    with closing(Link(path, b"hello\n")) as link, socket.socket(socket.AF_UNIX) as listener:
        assert (link.receive(0), link.descriptor, link.deadline) == ([], None, RECONNECT_USEC)
        listener.bind(str(path))
        listener.listen()
        for now in (RECONNECT_USEC, 2 * RECONNECT_USEC):
            assert (link.receive(now - 1), link.descriptor) == ([], None)
            assert (link.receive(now), link.deadline) == ([], None)
            with listener.accept()[0] as daemon:
                assert daemon.recv(100) == b"hello\n"
                daemon.sendall(b"view\n")
                assert link.receive(now) == [b"view"]
            assert (link.receive(now), link.descriptor) == ([], None)
