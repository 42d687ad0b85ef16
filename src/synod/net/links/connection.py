# SPDX-License-Identifier: LGPL-2.1-or-later
"""A connection to an authenticated peer: sends and receives frames, and exchanges heartbeats.

This module decides when a connection is lost. It does not interpret frames, and leaves the consequences of a
loss to its owner. It uses an asyncio protocol and not asyncio's streams, so that data is recorded in the
iteration of the loop in which it arrives. A stalled loop therefore does not mistake its own delay for a
heartbeat timeout.

Each heartbeat says whether its sender is *idle*, and so uses the long interval from then on. The receiver's
timeout follows only that announcement, so a change of the interval cannot cause a timeout. A child decides
whether it is idle, and its parent follows.

A silent connection is closed, because TCP's growing retransmission timeout makes a new one faster.
"""

import asyncio
from collections.abc import Callable
from typing import Final, Protocol

from synod.base.codec import MalformedError
from synod.base.ids import NodeName
from synod.base.streams import StreamKind
from synod.base.usec import USEC_PER_SEC, Usec
from synod.net.frames import Frame, FrameDecoder, encode_frame
from synod.net.links.hello import Hello, Purpose, decode_hello, encode_hello
from synod.net.links.loss import Loss, LossKind
from synod.net.settings import StreamSettings
from synod.net.sockets import is_answered, plain_address

CONTROL: Final = 0
"""The kind of the frames that are not passed to the owner: the hello, and then those that begin as below."""
_HEARTBEAT, _IDLE_HEARTBEAT, _GOODBYE, _POSITION = b"", b"\1", b"\2", b"\3"
_POSITION_BYTES: Final = 8

NEARLY: Final = 0.85
"""The fraction of its interval after which a heartbeat is sent early, if the loop is awake anyway."""
_PARENT_LEAD: Final = 0.95
"""Shortens a parent's idle interval, so that the child's heartbeat is a reply and carries TCP's ACK."""


UNANSWERED_MAX: Final = 9
"""Consecutive checks without a TCP acknowledgement before a peer is doubted.

They take 0.23 s, by which time TCP has retransmitted a lost segment.
"""


class ConnectionOwner(Protocol):
    """The receiver of a connection's events."""

    def confirmed(self, connection: "Connection") -> None:
        """Handle the arrival of the hello. The owner may close the connection."""

    def received(self, connection: "Connection", number: int, frame: Frame) -> None:
        """Handle the frame that has this position in the stream, counted from 0."""

    def has_read(self, connection: "Connection") -> None:
        """Handle that all data of one read has been processed."""

    def pace_changed(self, connection: "Connection") -> None:
        """Handle a change of ``is_idle`` or ``is_peer_idle``."""

    def doubted(self, connection: "Connection") -> None:
        """Handle that the peer's kernel has stopped acknowledging data, which may be temporary."""

    def closed(self, connection: "Connection", loss: Loss) -> None:
        """Handle the end of the connection. This is called once."""


class Connection(asyncio.Protocol):
    """A TLS connection to ``peer``, which is open from its creation until the owner's ``closed``."""

    def __init__(
        self,
        peer: NodeName,
        fingerprints: tuple[str, ...],
        transport: asyncio.Transport,
        owner: ConnectionOwner,
        settings: StreamSettings,
        *,
        is_outgoing: bool,
    ) -> None:
        self.peer = peer
        self.is_outgoing = is_outgoing
        self.address = plain_address((transport.get_extra_info("peername") or ("-",))[0])
        self.fingerprints = fingerprints
        self.ours = self.theirs = Hello()
        """The hello of each end, once it is sent or received."""
        self.kind = StreamKind.MESH
        self.is_confirmed = self.is_closed = False
        self.is_idle = self.is_peer_idle = False
        self.position = 0
        """The number in the stream of the next frame that arrives."""
        self._transport = transport
        self._owner = owner
        self._settings = settings
        self._now: Callable[[], float] = asyncio.get_running_loop().time
        self._decoder = FrameDecoder(settings.frame_bytes_max)
        self._unanswered = 0
        self.opened = self._heard = self._sent = self._checked = self._now()
        self.arrived = self.opened
        """Like ``heard``, but a stall of the loop does not advance it."""

    @property
    def heard(self) -> float:
        """The loop time at which data last arrived from the peer."""
        return self._heard

    @property
    def purpose(self) -> Purpose:
        """The purpose in the client's hello."""
        return (self.ours if self.is_outgoing else self.theirs).purpose

    @property
    def link(self) -> int:
        """The number of the link in the client's hello."""
        return (self.ours if self.is_outgoing else self.theirs).link

    def send(self, frame: bytes) -> None:
        """Queue an encoded frame.

        Never blocks, and never drops a single frame. If the queue is full, the whole connection is closed: a
        peer recovers from a lost stream by resynchronising, but cannot detect a missing message.
        """
        if self.is_closed:
            return
        waiting = self._transport.get_write_buffer_size()
        is_slow_child = waiting > self._settings.child_queue_bytes_max and self.kind is StreamKind.CHILD
        if is_slow_child or waiting + len(frame) > self._settings.queue_bytes_max:
            self.close(f"the peer is not reading: {waiting} bytes are queued")
            return
        self._sent = self._now()
        self._transport.write(frame)

    def send_hello(self, hello: Hello) -> None:
        """Send the first frame."""
        self.ours = hello
        self.send(encode_frame(CONTROL, encode_hello(hello)))

    def send_position(self, number: int) -> None:
        """Tell the peer the number in the stream of the next frame."""
        self.send(encode_frame(CONTROL, _POSITION + number.to_bytes(_POSITION_BYTES)))

    def set_idle(self, *, is_idle: bool) -> None:
        """Announce the long or the usual interval, and use it from now on."""
        if is_idle != self.is_idle and not self.is_closed:
            self.is_idle = is_idle
            self._owner.pace_changed(self)
            self._send_heartbeat()

    def _send_heartbeat(self) -> None:
        self.send(encode_frame(CONTROL, _IDLE_HEARTBEAT if self.is_idle else _HEARTBEAT))

    def keep_alive(self, usual_usec: Usec) -> None:
        """Send a heartbeat if one is due. Unlike check(), this does not judge the peer."""
        if self.is_confirmed and self._now() - self._sent > NEARLY * self._intervals(usual_usec)[0]:
            self._send_heartbeat()

    def _intervals(self, usual_usec: Usec) -> tuple[float, float]:
        """Return the heartbeat intervals of this end and of the peer, in seconds."""
        usual, idle = usual_usec / USEC_PER_SEC, self._settings.idle_heartbeat_usec / USEC_PER_SEC
        own = (idle if self.is_outgoing else _PARENT_LEAD * idle) if self.is_idle else usual
        return own, idle if self.is_peer_idle else usual

    def due(self, usual_usec: Usec) -> float:
        """Return the loop time at which check() is needed."""
        if self._settings.is_doubting:
            return self._checked
        own, expected = self._intervals(usual_usec)
        overdue, stall = self._heard + expected, self._settings.stall_usec / USEC_PER_SEC
        return min(self._sent + own, overdue + (stall / 4 if self._must_test_kernel(overdue) else stall))

    def _must_test_kernel(self, overdue: float) -> bool:
        """Whether an extra heartbeat is needed to tell a hung agent from a dead machine at the timeout."""
        return self.is_idle and self._sent < overdue

    def check(self, usual_usec: Usec) -> None:
        """Send a heartbeat if one is nearly due, and close the connection on a timeout."""
        if self.is_closed:
            return
        now, (own, expected) = self._now(), self._intervals(usual_usec)
        stall = self._settings.stall_usec / USEC_PER_SEC
        if now - self._checked > own + stall / 4:
            # This loop stalled and read nothing, so give the peer one more interval.
            self._heard = max(self._heard, now - stall)
        passed, self._checked = now - self._checked, now
        overdue = self._heard + expected
        if now > overdue + stall:
            # A machine that has lost its power acknowledged nothing for at least the stall time.
            text = f"no heartbeat for {now - self._heard:.1f}s"
            if is_answered(self._transport.get_extra_info("socket"), stall * 3 / 4):
                self.close(f"{text}, although its kernel answers", LossKind.HUNG)
            else:
                self.close(text, LossKind.SILENT)
            return
        is_due = now - self._sent > NEARLY * own or (now > overdue and self._must_test_kernel(overdue))
        if self.is_confirmed and is_due:
            self._send_heartbeat()
        if self._settings.is_doubting:
            self._look_for_answers(passed)

    def _look_for_answers(self, passed: float) -> None:
        """Report the peer as doubted after UNANSWERED_MAX checks without a TCP acknowledgement."""
        if is_answered(self._transport.get_extra_info("socket"), passed):
            self._unanswered = 0
            return
        self._unanswered += 1  # Count checks, not time: a stalled loop has sent nothing to be acknowledged.
        if self._unanswered == UNANSWERED_MAX:
            self._owner.doubted(self)

    def close(self, reason: str, kind: LossKind = LossKind.BROKEN) -> None:
        """Abort the connection immediately, and discard the queued frames."""
        if not self.is_closed:
            self.is_closed = True
            self._transport.abort()
            self._owner.closed(self, Loss(kind, reason))

    def close_when_sent(self, reason: str, kind: LossKind = LossKind.BROKEN) -> None:
        """Close the connection now, but still send the queue if the peer reads it soon."""
        if not self.is_closed:
            self.is_closed = True
            self._transport.close()
            self._owner.closed(self, Loss(kind, reason))

    def close_on_purpose(self, reason: str, kind: LossKind = LossKind.CLOSED) -> None:
        """Close the connection. Unless frames must be discarded, tell the peer that nothing has failed."""
        reason = f"closed by this node: {reason}"
        if self.is_closed or not self.ours.process or self._transport.get_write_buffer_size():
            self.close(reason, kind)
        else:
            self.send(encode_frame(CONTROL, _GOODBYE))
            self.close_when_sent(reason, kind)

    def data_received(self, data: bytes) -> None:
        """Record the arrival time, and pass complete frames to the owner."""
        self._heard = self.arrived = self._now()
        try:
            frames = self._decoder.feed(data)
            hello = decode_hello(frames.pop(0).payload) if frames and not self.is_confirmed else None
        except MalformedError as error:
            self.close(f"the peer violated the protocol: {error}")
            return
        if hello is not None and not self.is_closed:
            self.is_confirmed, self.theirs = True, hello
            if self.purpose is Purpose.PARENT:
                self.kind = StreamKind.PARENT if self.is_outgoing else StreamKind.CHILD
            self._owner.confirmed(self)
        for frame in frames:
            if self.is_closed:
                return
            if frame.kind == CONTROL:
                self._control(frame.payload)
            else:
                self.position += 1
                self._owner.received(self, self.position - 1, frame)
        if self.is_confirmed and not self.is_closed:
            self._owner.has_read(self)

    def _control(self, payload: bytes) -> None:
        if payload == _GOODBYE:
            self.close("closed by the peer", LossKind.CLOSED_BY_PEER)
        elif payload.startswith(_POSITION):
            self.position = max(self.position, int.from_bytes(payload[1:][:_POSITION_BYTES]))
        elif self.kind is not StreamKind.MESH and (payload == _IDLE_HEARTBEAT) != self.is_peer_idle:
            self.is_peer_idle = not self.is_peer_idle
            self._owner.pace_changed(self)
            if self.kind is StreamKind.CHILD:
                self.set_idle(is_idle=self.is_peer_idle)

    def eof_received(self) -> bool:
        """Close the connection when the peer closes its direction."""
        self.close("the peer closed the connection")
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        """Report that the connection broke."""
        self.close("the connection broke" if exc is None else f"the connection broke: {exc}")
