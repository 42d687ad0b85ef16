# SPDX-License-Identifier: LGPL-2.1-or-later
"""A stream: a sequence of frames in each direction, over one connection on each working link.

Every frame is sent on all connections, and the receiver uses the copy that arrives first, as in the active
mode of corosync.conf(5). So the loss of a link delays no frame, and nothing is acknowledged or sent again.
Frames carry no numbers. Each end tells a new connection how many frames it has sent before, and both count.
"""

from collections.abc import Iterator

from synod.net.frames import Frame
from synod.net.links.connection import Connection


class Stream:
    """The connections of a stream, and its position in each direction."""

    def __init__(self, first: Connection) -> None:
        """Take the stream's properties from a confirmed connection, without attaching it."""
        self.kind = first.kind
        self.process = first.theirs.process
        self.own_id, self.peer_id = first.ours.stream, first.theirs.stream
        self.connections: dict[int, Connection] = {}
        """The connection on each link."""
        self._sent = self._received = 0
        self._early: dict[int, Frame] = {}
        """Frames of a new connection that have overtaken earlier frames on an older connection."""

    @property
    def heard(self) -> float:
        """The loop time at which data last arrived from the peer."""
        return max(connection.heard for connection in self.connections.values())

    def is_named_by(self, connection: Connection) -> bool:
        """Return whether the peer's hello on a connection names this stream."""
        hello = connection.theirs
        return (hello.process, hello.stream, connection.kind) == (self.process, self.peer_id, self.kind)

    def attach(self, connection: Connection) -> None:
        """Send all later frames on a connection too. It replaces an older connection on its link."""
        older = self.connections.get(connection.link)
        self.connections[connection.link] = connection
        if self._sent:
            connection.send_position(self._sent)
        if older is not None:
            older.close("replaced by a newer connection")

    def detach(self, connection: Connection) -> None:
        """Forget a closed connection, and the early frames that no other connection has received."""
        del self.connections[connection.link]
        end = max((other.position for other in self.connections.values()), default=0)
        self._early = {number: frame for number, frame in self._early.items() if number < end}

    def send(self, frame: bytes) -> bool:
        """Queue an encoded frame on all connections, and return whether the stream still exists."""
        self._sent += 1
        for connection in tuple(self.connections.values()):
            connection.send(frame)
        return bool(self.connections)

    def is_behind(self, connection: Connection) -> bool:
        """Return whether a frame is missing that was sent before the connection's first frame."""
        return self._received < connection.position

    def receive(self, number: int, frame: Frame) -> Iterator[Frame]:
        """Yield the frames that are now in order, each once, for as long as the stream exists."""
        if number >= self._received:
            self._early[number] = frame
        while self._received in self._early:
            self._received += 1
            yield self._early.pop(self._received - 1)
