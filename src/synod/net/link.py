# SPDX-License-Identifier: LGPL-2.1-or-later
"""A stream to an authenticated peer: sends and receives frames, and exchanges heartbeats.

This module decides when a stream is lost. It does not interpret frames, and leaves the consequences of a
loss to its owner. It uses an asyncio protocol and not asyncio's streams, so that data is recorded in the
iteration of the loop in which it arrives. A stalled loop therefore does not mistake its own delay for a
heartbeat timeout.
"""

import asyncio
from collections.abc import Callable
from typing import Final, Protocol

from synod.base.codec import MalformedError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.net.frames import FrameDecoder, encode_frame
from synod.net.settings import StreamSettings
from synod.net.sockets import is_answered, plain_address

HEARTBEAT: Final = 0
"""The frame kind of a heartbeat, which is not passed to the owner.

The first confirms the connection, and carries the id of the sender's process.
"""
PROCESS_BYTES: Final = 16
"""The size of a process id. It is random, so it tells two machines with the same certificate apart."""


SILENCE: Final = "no heartbeat"
"""The prefix of the reason for a heartbeat timeout. Any other reason implies that the machine is running."""
HUNG: Final = "although its kernel answers"
"""The suffix of that reason if the peer's machine is running, so that only its agent is silent."""


NEARLY: Final = 0.85
"""The fraction of its interval after which a heartbeat is sent early, if the loop is awake anyway."""


UNANSWERED_MAX: Final = 9
"""Consecutive checks without a TCP acknowledgement before a peer is doubted.

They take 0.23 s, by which time TCP has retransmitted a lost segment.
"""


class LinkOwner(Protocol):
    """The receiver of a link's events."""

    def link_confirmed(self, link: "PeerLink") -> None:
        """Handle the arrival of the first frame. The owner may close the link."""

    def link_received(self, link: "PeerLink", kind: int, data: bytes) -> None:
        """Handle a frame other than a heartbeat. Frames arrive in order."""

    def link_doubted(self, link: "PeerLink") -> None:
        """Handle that the peer's kernel has stopped acknowledging data, which may be temporary."""

    def link_closed(self, link: "PeerLink", reason: str) -> None:
        """Handle the end of the link. This is called once."""


class PeerLink(asyncio.Protocol):
    """A stream to ``peer``, which is open from its creation until ``link_closed``."""

    def __init__(
        self,
        peer: NodeName,
        certificate_fingerprint: str,
        transport: asyncio.Transport,
        owner: LinkOwner,
        settings: StreamSettings,
        *,
        is_outgoing: bool,
    ) -> None:
        self.peer = peer
        self.is_outgoing = is_outgoing
        self.address = plain_address((transport.get_extra_info("peername") or ("-",))[0])
        self.process = b""
        """The id of the peer's process, once the link is confirmed."""
        self.certificate_fingerprint = certificate_fingerprint
        self.is_confirmed = False
        self._transport = transport
        self._owner = owner
        self._settings = settings
        self._now: Callable[[], float] = asyncio.get_running_loop().time
        self._decoder = FrameDecoder(settings.frame_bytes_max)
        self._is_closed = False
        self._unanswered = 0
        self._heard = self._sent = self._checked = self._now()

    @property
    def heard(self) -> float:
        """The loop time at which data last arrived from the peer."""
        return self._heard

    def send(self, kind: int, data: bytes) -> bool:
        """Queue a frame, and return whether it was queued.

        Never blocks, and never drops a single frame. If the queue is full, the whole link is closed: a peer
        recovers from a lost connection by resynchronising, but cannot detect a missing message. Raises
        TooLargeError if the frame exceeds the size limit.
        """
        frame = encode_frame(kind, data, self._settings.frame_bytes_max)
        if self._is_closed:
            return False
        waiting = self._transport.get_write_buffer_size()
        if waiting + len(frame) > self._settings.queue_bytes_max:
            self.close(f"the peer is not reading: {waiting} bytes are queued")
            return False
        self._sent = self._now()
        self._transport.write(frame)
        return True

    def check(self, heartbeat_usec: Usec) -> float:
        """Send a heartbeat if idle, and close the link on a timeout. Return the time of the next check."""
        now, interval = self._now(), heartbeat_usec / USEC_PER_SEC
        stall = self._settings.stall_usec / USEC_PER_SEC
        if now - self._checked > interval + stall / 4:
            # This loop stalled and read nothing, so give the peer one more interval.
            self._heard = max(self._heard, now - stall)
        passed, self._checked = now - self._checked, now
        if now - self._heard > interval + stall:
            # A machine that has lost its power acknowledged nothing for at least the stall time.
            is_hung = is_answered(self._transport.get_extra_info("socket"), stall * 3 / 4)
            self.close(f"{SILENCE} for {now - self._heard:.1f}s" + (f", {HUNG}" if is_hung else ""))
            return now
        if self.is_confirmed and now - self._sent > NEARLY * interval:
            self.send(HEARTBEAT, b"")
        if self._settings.is_doubting:
            self._look_for_answers(passed)
            return now
        return min(self._sent, self._heard + stall) + interval

    def _look_for_answers(self, passed: float) -> None:
        """Report the peer as doubted after UNANSWERED_MAX checks without a TCP acknowledgement."""
        if is_answered(self._transport.get_extra_info("socket"), passed):
            self._unanswered = 0
            return
        self._unanswered += 1  # Count checks, not time: a stalled loop has sent nothing to be acknowledged.
        if self._unanswered == UNANSWERED_MAX:
            self._owner.link_doubted(self)

    def close(self, reason: str) -> None:
        """Abort the link immediately, and discard the queued frames."""
        if self._is_closed:
            return
        self._is_closed = True
        self._transport.abort()
        self._owner.link_closed(self, reason)

    def close_when_sent(self) -> None:
        """Close the link after sending the queue, if the peer reads it soon. The owner is not notified."""
        self._is_closed = True
        self._transport.close()

    def data_received(self, data: bytes) -> None:
        """Record the arrival time, and pass complete frames to the owner."""
        self._heard = self._now()
        try:
            frames = self._decoder.feed(data)
        except MalformedError as error:
            self.close(f"the peer violated the protocol: {error}")
            return
        for kind, payload in frames:
            if self._is_closed:
                return
            if not self.is_confirmed:
                self.is_confirmed, self.process = True, payload[:PROCESS_BYTES]
                self._owner.link_confirmed(self)
            if kind != HEARTBEAT and not self._is_closed:
                self._owner.link_received(self, kind, payload)

    def eof_received(self) -> bool:
        """Close the link when the peer closes its direction."""
        self.close("the peer closed the connection")
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        """Close the link because the connection broke."""
        self.close("the connection broke" if exc is None else f"the connection broke: {exc}")
