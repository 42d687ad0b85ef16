# SPDX-License-Identifier: LGPL-2.1-or-later
"""The timeouts and limits of streams. The defaults suit a local network."""

from dataclasses import dataclass
from typing import Final

from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.net.frames import FRAME_BYTES_MAX

HEARTBEAT_USEC: Final = Usec(125 * USEC_PER_MSEC)
"""With STALL_USEC, a silent stream ends after 0.63 s, so a takeover by fencing can end within a second."""
CALM_HEARTBEAT_USEC: Final = Usec(275 * USEC_PER_MSEC)
"""The interval if every takeover waits for a lease. It is long enough that the log's heartbeats suffice."""
IDLE_HEARTBEAT_USEC: Final = Usec(USEC_PER_SEC)
"""The interval between a parent and a child without a lease. No takeover waits for that timeout."""
STALL_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""A shorter time would report a machine as lost when its scheduler or disk stalls."""
CHECK_USEC: Final = Usec(25 * USEC_PER_MSEC)
"""The shortest interval between checks of all streams. A timeout may be detected this much later."""
DIAL_USEC: Final = Usec(2 * USEC_PER_SEC)
"""Allows for one lost SYN, which Linux retransmits after 1 s."""
REDIAL_USEC: Final = Usec(230 * USEC_PER_MSEC)
"""No divisor of TCP's 1 s: a retransmitted SYN and a new SYN would open two connections at the same time."""
FAST_REDIAL_USEC: Final = Usec(15 * USEC_PER_SEC)
"""Longer than the default lease. After that, the peer is probably off."""
HANDSHAKE_USEC: Final = Usec(5 * USEC_PER_SEC)
HANDSHAKE_TURN_USEC: Final = Usec(100 * USEC_PER_MSEC)
JOIN_USEC: Final = Usec(30 * USEC_PER_SEC)
"""A join waits for a commit, and may have to wait for an election first."""
BACKOFF_USEC_MIN: Final = Usec(50 * USEC_PER_MSEC)
BACKOFF_USEC_MAX: Final = Usec(1 * USEC_PER_SEC)
USER_TIMEOUT_USEC: Final = Usec(3 * USEC_PER_SEC)


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamSettings:
    """The limits and timeouts of streams."""

    heartbeat_usec: Usec = HEARTBEAT_USEC
    """A node sends a heartbeat when it has sent nothing for about this long."""
    idle_heartbeat_usec: Usec = IDLE_HEARTBEAT_USEC
    """That time on the stream of a child that holds no lease."""
    stall_usec: Usec = STALL_USEC
    """A peer whose heartbeat is overdue by this time is lost. The next check detects that."""
    check_usec: Usec = CHECK_USEC
    """The shortest interval between checks of all streams. A check runs only when a stream needs it."""
    is_doubting: bool = False
    """Whether to report a peer whose kernel stops acknowledging data, long before it is lost.

    All streams are then checked every ``check_usec``.
    """
    dial_usec: Usec = DIAL_USEC
    """The timeout for connecting and the handshake together."""
    redial_usec: Usec = REDIAL_USEC
    """The longest time between two SYNs soon after a stream was lost. An outage lasts that much longer."""
    fast_redial_usec: Usec = FAST_REDIAL_USEC
    """For how long after the loss of a stream ``redial_usec`` applies."""
    handshake_usec: Usec = HANDSHAKE_USEC
    """The timeout for the handshake of an incoming connection."""
    join_usec: Usec = JOIN_USEC
    """The timeout for a whole join."""
    backoff_usec_min: Usec = BACKOFF_USEC_MIN
    """The delay before the second attempt to connect. Every failure doubles it."""
    backoff_usec_max: Usec = BACKOFF_USEC_MAX
    """The longest delay. Each delay is randomly shortened by up to half, so that nodes do not align."""
    user_timeout_usec: Usec = USER_TIMEOUT_USEC
    """TCP_USER_TIMEOUT of tcp(7): data not acknowledged for that long ends the connection."""
    frame_bytes_max: int = FRAME_BYTES_MAX
    """The limit on kind and payload of a frame, sent or received."""
    queue_bytes_max: int = 2 * FRAME_BYTES_MAX
    """The limit on the send queue of a peer. It must be large enough for the largest frame."""
    child_queue_bytes_max: int = 6 << 20
    """A longer send queue closes a child's connection. It must exceed the window of the relayed log."""
    handshakes_max: int = 8
    """The most concurrent handshakes with members outside the mesh. Each takes a few ms of CPU time."""
    handshake_turn_usec: Usec = HANDSHAKE_TURN_USEC
    """For how long a handshake counts towards that limit, so that slow clients do not block the others."""
    strangers_max: int = 64
    """The most unauthenticated connections from all unknown addresses."""
    strangers_per_address_max: int = 16
    """The most unauthenticated connections from any single address."""
