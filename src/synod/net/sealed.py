# SPDX-License-Identifier: LGPL-2.1-or-later
"""Authenticated encryption of packets between members, with protection against replays.

Only members can create and read a packet, and only its intended receiver accepts it, once. This module does
not interpret payloads; keychain.py provides the keys.

AES-256-GCM (NIST SP 800-38D) is insecure if a nonce is reused with the same key. With a single key for the
cluster and random nonces, that risk would become relevant within days. So each sender derives its own key
(HKDF, RFC 5869) from the cluster's key, its name and its session, and uses a counter as the nonce. A session
is the lifetime of a Sealer and not a boot, because a restarted agent resets its counter.

Layout, with sizes in bytes and big-endian integers: version (1), key id (4), sequence (8), session (16),
length of the name (1), name, ciphertext with its tag (16). The header is authenticated, and so are two
values that are not transmitted: the cluster's name, and the receiver's name, so that a packet cannot be
replayed to another node.
"""

import os
import struct
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from synod.base.codec import TooLargeError
from synod.base.ids import NodeName, is_node_name

SECRET_BYTES: Final = 32
"""The size of a cluster key, as AES-256 requires."""

SESSION_BYTES: Final = 16
KEYS_MAX: Final = 2
"""The most keys in a ring: the primary key, and its predecessor or successor."""

WINDOW: Final = 1024
"""How far below the highest sequence number a packet is still accepted. Real reordering is far less."""

_VERSION: Final = 1
_HEADER = struct.Struct(f">BIQ{SESSION_BYTES}sB")
_TAG_BYTES: Final = 16
_NAME_BYTES_MAX: Final = 63
_PURPOSE: Final = b"synod gossip 1\0"

OVERHEAD_BYTES_MAX: Final = _HEADER.size + _NAME_BYTES_MAX + _TAG_BYTES
"""The bytes that sealing adds, for the longest name."""

PACKET_BYTES_MAX: Final = 1400
"""The largest sealed packet. With all headers it is below any usual MTU, so it is not fragmented."""

PAYLOAD_BYTES_MAX: Final = PACKET_BYTES_MAX - OVERHEAD_BYTES_MAX
"""Largest payload, whatever the sender's name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GossipKey:
    """A key of the cluster, known to its members only."""

    id: int
    """The 32-bit id of the key in packets. A new key has a new id."""
    secret: bytes = field(repr=False)

    def __post_init__(self) -> None:
        if not 0 <= self.id < 1 << 32 or len(self.secret) != SECRET_BYTES:
            raise ValueError(f"a gossip key has an id of 32 bits and {SECRET_BYTES} secret bytes")


@dataclass(frozen=True, slots=True, kw_only=True)
class Keyring:
    """The keys of a cluster.

    To rotate: add the new key after the current key on all nodes, then make it the first key on all nodes,
    then drop the old key. Nodes that are at most one step apart can read each other's packets.
    """

    label: str
    """Name of the cluster."""
    keys: tuple[GossipKey, ...]
    """The first key encrypts, and all keys decrypt."""

    def __post_init__(self) -> None:
        ids = [key.id for key in self.keys]
        if not 1 <= len(ids) <= KEYS_MAX or len(set(ids)) != len(ids):
            raise ValueError(f"a keyring holds 1 to {KEYS_MAX} keys with different ids")

    def key(self, number: int) -> GossipKey | None:
        """Return the key of an id, or None."""
        return next((key for key in self.keys if key.id == number), None)


class Rejection(StrEnum):
    """The reason why a packet is rejected."""

    MALFORMED = "malformed"
    UNKNOWN_SENDER = "unknown sender"
    UNKNOWN_KEY = "unknown key"
    OLD_SESSION = "old session"
    REPLAYED = "replayed"
    """A duplicate, or a packet too old for the replay window."""
    FORGED = "forged"
    """Authentication failed. The packet may also be for another cluster or another receiver."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Opened:
    """The sender and the payload of an authenticated packet."""

    sender: NodeName
    payload: bytes


def new_session() -> bytes:
    """Return a unique session id that is newer than all earlier ids of this machine.

    The id begins with the time, so ids sort by age. See ``Opener.forget`` for a clock that was set back.
    """
    return struct.pack(">Q", time.time_ns() // 1000) + os.urandom(SESSION_BYTES - 8)


class Sealer:
    """Encrypts this node's packets, within one session."""

    def __init__(self, keyring: Keyring, node: NodeName, session: bytes) -> None:
        """``session`` must come from ``new_session``, and must never be reused."""
        if not is_node_name(node) or len(session) != SESSION_BYTES:
            raise ValueError(f"a sealer needs a node name and a session id of {SESSION_BYTES} bytes")
        self._node = node
        self._session = session
        self._sequence = 0
        self.set_keyring(keyring)

    def set_keyring(self, keyring: Keyring) -> None:
        """Use another keyring from now on. The sequence numbers continue."""
        self._keyring = keyring
        self._cipher = _cipher(keyring.keys[0], self._node, self._session)

    def seal(self, receiver: NodeName, payload: bytes) -> bytes:
        """Return a packet for a receiver; raise TooLargeError beyond PAYLOAD_BYTES_MAX."""
        if len(payload) > PAYLOAD_BYTES_MAX:
            raise TooLargeError(f"a payload of {len(payload)} bytes, the limit is {PAYLOAD_BYTES_MAX}")
        self._sequence += 1
        name = self._node.encode()
        key = self._keyring.keys[0].id
        header = _HEADER.pack(_VERSION, key, self._sequence, self._session, len(name)) + name
        bound = _bound(header, receiver, self._keyring.label)
        return header + self._cipher.encrypt(_nonce(self._sequence), payload, bound)


class Opener:
    """Decrypts packets for this node. Any input yields Opened or a Rejection, never an exception."""

    def __init__(self, keyring: Keyring, node: NodeName) -> None:
        self._keyring = keyring
        self._node = node
        self._senders: dict[NodeName, _Session | None] = {}

    def set_keyring(self, keyring: Keyring) -> None:
        """Accept these keys from now on. The replay windows are kept."""
        self._keyring = keyring
        for session in self._senders.values():
            if session is not None:
                session.ciphers.clear()

    def set_senders(self, names: Iterable[NodeName]) -> None:
        """Accept packets from exactly these nodes from now on, except for this node itself."""
        self._senders = {name: self._senders.get(name) for name in names if name != self._node}

    def forget(self, sender: NodeName) -> None:
        """Accept any session in the sender's next packet, even an older session.

        Call this when the sender is authenticated by other means, such as a new stream. Its clock may have
        been set back between two starts.
        """
        if sender in self._senders:
            self._senders[sender] = None

    def open(self, packet: bytes, *, is_tracked: bool = True) -> Opened | Rejection:
        """Return the sender and the payload of a packet, or the reason for its rejection.

        Unless ``is_tracked``, a packet of a newer session does not end the sender's current session.
        """
        parsed = _parse(packet)
        if parsed is None:
            return Rejection.MALFORMED
        name, key_id, sequence, session_id, body = parsed
        if name not in self._senders:
            return Rejection.UNKNOWN_SENDER
        key = self._keyring.key(key_id)
        if key is None:
            return Rejection.UNKNOWN_KEY
        session = self._senders[name]
        if session is None or session.id < session_id:
            session = _Session(session_id)
        if session.id > session_id:
            return Rejection.OLD_SESSION
        if not session.window.is_fresh(sequence):
            return Rejection.REPLAYED
        cipher = session.ciphers.get(key_id) or _cipher(key, name, session_id)
        bound = _bound(packet[:body], self._node, self._keyring.label)
        try:
            payload = cipher.decrypt(_nonce(sequence), packet[body:], bound)
        except InvalidTag:
            return Rejection.FORGED
        # Update the state only now: an unauthenticated packet must not change it.
        session.ciphers[key_id] = cipher
        session.window.mark(sequence)
        if is_tracked:
            self._senders[name] = session
        return Opened(sender=name, payload=payload)


class ReplayWindow:
    """The sequence numbers that were received, as in RFC 4303, section 3.4.3."""

    def __init__(self) -> None:
        self._highest = 0
        self._seen = 0  # bit n: highest - n

    def is_fresh(self, sequence: int) -> bool:
        """Return whether a number is new, and not too old for the window."""
        age = self._highest - sequence
        return age < 0 or (age < WINDOW and not self._seen >> age & 1)

    def mark(self, sequence: int) -> None:
        """Record a new number as received."""
        ahead = sequence - self._highest
        if ahead > 0:
            # A jump beyond the window clears it. Shifting that far would only waste memory.
            self._seen = (self._seen << ahead if ahead < WINDOW else 0) & ((1 << WINDOW) - 1)
            self._highest = sequence
        self._seen |= 1 << self._highest - sequence


class _Session:
    """The replay window and the derived keys of a sender's session."""

    def __init__(self, session_id: bytes) -> None:
        self.id = session_id
        self.window = ReplayWindow()
        self.ciphers: dict[int, AESGCM] = {}


def _parse(packet: bytes) -> tuple[NodeName, int, int, bytes, int] | None:
    """Return sender, key id, sequence, session and ciphertext offset, or None if malformed."""
    if not _HEADER.size < len(packet) <= PACKET_BYTES_MAX:
        return None
    version, key_id, sequence, session_id, length = _HEADER.unpack_from(packet)
    body = _HEADER.size + length
    if version != _VERSION or sequence == 0 or len(packet) < body + _TAG_BYTES:
        return None
    name = packet[_HEADER.size : body].decode("latin-1")
    return (NodeName(name), key_id, sequence, session_id, body) if is_node_name(name) else None


def _cipher(key: GossipKey, node: NodeName, session_id: bytes) -> AESGCM:
    derivation = HKDF(algorithm=SHA256(), length=32, salt=session_id, info=_PURPOSE + node.encode())
    return AESGCM(derivation.derive(key.secret))


def _nonce(sequence: int) -> bytes:
    return sequence.to_bytes(12, "big")


def _bound(header: bytes, receiver: NodeName, label: str) -> bytes:
    """Return the associated data. A node name contains no NUL, so the fields are unambiguous."""
    return header + receiver.encode() + b"\0" + label.encode()
