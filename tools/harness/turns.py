# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures the turns of an agent's loop from outside, as the times for which it reads no socket.

A thread sends single blanks to the agent's socket. A request without its end is only read, so it adds next
to nothing to a turn. A figure is too high by at most the interval of the blanks.
"""

import contextlib
import fcntl
import socket
import struct
import termios
import threading
import time
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple

from harness import usage
from harness.cluster import Cluster
from synod.base.errors import SynodError

_CONNECTION_SEC: Final = 2.0
"""The interval of new connections. The agent waits 10 s for the first line of a request."""
_ABSENT_SEC: Final = 0.5
"""The pause while the node is off or has no agent."""


class Turn(NamedTuple):
    """The length of a turn. Only ``wall_sec`` includes blocking calls, and the load of this machine."""

    cpu_sec: float = 0.0
    wall_sec: float = 0.0


class Probe:
    """Follows the agent of a node, also across restarts and power losses."""

    def __init__(self, cluster: Cluster, node: str, interval_sec: float) -> None:
        self._cluster, self._node, self._interval_sec = cluster, node, interval_sec
        self._turns: deque[Turn] = deque()
        self._is_over = threading.Event()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Measure for the time of a block."""
        with ThreadPoolExecutor(1) as pool:
            following = pool.submit(self._follow)
            try:
                yield
            finally:
                self._is_over.set()
            following.result()

    def take(self) -> list[Turn]:
        """Return the turns that have ended since the last call."""
        return [self._turns.popleft() for _ in range(len(self._turns))]

    def _follow(self) -> None:
        while not self._is_over.is_set():
            connections: deque[socket.socket] = deque()
            try:
                self._sample(usage.Usage(self._cluster, self._node).agent(), connections)
            except (OSError, ValueError, SynodError):
                self._is_over.wait(_ABSENT_SEC)
            finally:
                for connection in connections:
                    connection.close()

    def _sample(self, agent: int, connections: deque[socket.socket]) -> None:
        """Begin with the first read, because a new agent has no loop yet."""
        before, connect_at = None, 0.0
        while not self._is_over.is_set():
            if time.monotonic() > connect_at:
                # The last one stays in use, because the agent needs several turns to accept a connection.
                if len(connections) > 1:
                    connections.popleft().close()
                connections.append(self._cluster.lab.connect(self._node, "/run/synod/agent.sock"))
                connect_at = time.monotonic() + _CONNECTION_SEC
            for connection in connections:
                connection.send(b" ")
            while not self._is_over.wait(self._interval_sec) and all(map(_count_unread, connections)):
                usage.process_cpu_sec(agent)  # raises OSError if the agent has ended
            after = usage.process_cpu_sec(agent), time.monotonic()
            if before is not None:
                self._turns.append(Turn(after[0] - before[0], after[1] - before[1]))
            before = after


def _count_unread(connection: socket.socket) -> int:
    """Return a size that is 0 once the other end has read all that was sent (SIOCOUTQ in unix(7))."""
    (size,) = struct.unpack("i", fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4)))
    return int(size)
