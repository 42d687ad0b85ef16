# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells a member from a copy of its disk, which has the same certificate (docs/safety.md, 4.7)."""

from collections.abc import Callable
from typing import Final

from synod.base.ids import NodeName
from synod.net.links.connection import Connection
from synod.net.links.stream import Stream

HEARD_SEC: Final = 1.0
"""A process that was heard within this time counts as running. Longer than the usual heartbeat intervals."""


class CopyDetector:
    """Compares the process of an incoming connection with the other processes of the same node."""

    def __init__(self, on_copy: Callable[[NodeName, str], None]) -> None:
        """``on_copy`` gets the node and the copy's address when two processes have provably run at once."""
        self._on_copy = on_copy
        self.answered: dict[NodeName, tuple[bytes, float]] = {}
        """The process that last answered at one of each node's addresses, and the loop time."""
        self._newcomers: dict[NodeName, tuple[bytes, float]] = {}
        """For each peer, the last process that differed from the known process, and when it first came."""

    def note_answer(self, outgoing: Connection) -> None:
        """Record the process that has answered a connection to its node's address."""
        self.answered[outgoing.peer] = outgoing.theirs.process, outgoing.heard

    def forget(self, peer: NodeName) -> None:
        """Forget the processes of a node that was removed or has other addresses."""
        self.answered.pop(peer, None)
        self._newcomers.pop(peer, None)

    def is_taken(self, incoming: Connection, current: Stream | None) -> bool:
        """Return whether another process of the same node has a stream, and may still be running."""
        if current is None or self._is_same(incoming, current.process, current.heard):
            return False
        is_idle = any(connection.is_peer_idle for connection in current.connections.values())
        return is_idle or incoming.heard - current.heard < HEARD_SEC

    def has_answered(self, incoming: Connection) -> bool:
        """Return whether the connection's process is the last that answered at its node's address."""
        answer = self.answered.get(incoming.peer)
        return answer is not None and self._is_same(incoming, *answer)

    def _is_same(self, incoming: Connection, process: bytes, heard: float) -> bool:
        """Compare with a process that may have just died. Report a copy only if it outlived the arrival."""
        if process == incoming.theirs.process:
            return True
        newcomer, since = self._newcomers.get(incoming.peer, (None, 0.0))
        if newcomer != incoming.theirs.process:
            self._newcomers[incoming.peer] = incoming.theirs.process, incoming.heard
        elif heard > since + HEARD_SEC:
            self._on_copy(incoming.peer, incoming.address)
        return False
