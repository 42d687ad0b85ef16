# SPDX-License-Identifier: LGPL-2.1-or-later
"""Holds the cluster's TCP and UDP port from one agent to the next.

Any user may bind a port above 1023 while it is free, and would keep a restarted agent from renewing its
lease. So PID 1 keeps both sockets in the file descriptor store of synod.service, until the service is
stopped. A socket unit cannot do this, because the port is chosen when the node joins.

Source: systemd.service(5), FileDescriptorStoreMax=; sd_listen_fds(3); sd_notify(3), FDSTORE=.
"""

import os
import socket
from typing import Final

from pystemd.daemon import LISTEN_FDS_START

from synod.base.errors import SynodError
from synod.early.notify import notify
from synod.net.sockets import bind_datagrams, listen

NAME: Final = "port"
"""The name of both sockets in the store."""
INHERITED: Final = "SYNOD_PORT_FDS"
"""The variable that lists the descriptors when the agent re-executes itself."""
STORE_SEC: Final = 0.1
"""How long to wait for room in the queue of PID 1's notification socket. The loop is blocked meanwhile."""


class Port:
    """The sockets of the cluster's port, which outlive the agent's process."""

    def __init__(self) -> None:
        """Take over the previous agent's sockets, and hide them from later calls of sd_listen_fds(3)."""
        inherited = [int(word) for word in os.environ.pop(INHERITED, "").split()]
        self._sockets = {one.type: one for one in map(_adopt, inherited or _stored())}

    def open(self, port: int) -> tuple[socket.socket, socket.socket]:
        """Return duplicates of the TCP and the UDP socket. Raises SynodError if the port is in use."""
        if [one.getsockname()[1] for one in self._sockets.values()] != [port, port]:
            self.release()
            try:
                self._sockets[socket.SOCK_STREAM] = listen("", port)
                self._sockets[socket.SOCK_DGRAM] = bind_datagrams("", port)
            except SynodError as error:
                self.release()
                raise SynodError(f"{error}; to see its user: ss -tulpn sport = {port}") from None
            descriptors = tuple(one.fileno() for one in self._sockets.values())
            # A failure is ignored, because the agent also works without the store.
            notify(f"FDSTORE=1\nFDNAME={NAME}\nFDPOLL=0", descriptors, wait_sec=STORE_SEC)
        return self._sockets[socket.SOCK_STREAM].dup(), self._sockets[socket.SOCK_DGRAM].dup()

    def release(self) -> None:
        """Close the sockets here and in PID 1."""
        if self._sockets:
            notify(f"FDSTOREREMOVE=1\nFDNAME={NAME}", wait_sec=STORE_SEC)
        while self._sockets:
            self._sockets.popitem()[1].close()

    def keep_across_exec(self) -> None:
        """Let the program that this process executes next take the sockets over."""
        for one in self._sockets.values():
            one.set_inheritable(True)
        os.environ[INHERITED] = " ".join(str(one.fileno()) for one in self._sockets.values())


def _stored() -> range:
    """Return the descriptors from the store. PID 1 passes them after those of a socket unit."""
    names = os.environ.get("LISTEN_FDNAMES", "").split(":")
    if os.environ.get("LISTEN_PID") != str(os.getpid()) or NAME not in names:
        return range(0)
    others = names[: names.index(NAME)]
    os.environ.update(LISTEN_FDS=str(len(others)), LISTEN_FDNAMES=":".join(others))
    if not others:
        del os.environ["LISTEN_PID"]
    return range(LISTEN_FDS_START + len(others), LISTEN_FDS_START + len(names))


def _adopt(descriptor: int) -> socket.socket:
    os.set_inheritable(descriptor, False)
    return socket.socket(fileno=descriptor)
