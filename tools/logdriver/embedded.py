# SPDX-License-Identifier: LGPL-2.1-or-later
"""The embedded backend on its own: Raft with a write-ahead log and TLS streams between the members.

``set_peers``, not the log, determines which nodes may connect, because only the caller knows the
fingerprints of their certificates. The agent uses the same Raft, writer and streams, but also sends its own
messages over those streams.
"""

import asyncio
import logging
import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from logdriver.driver import Driver
from synod.base.codec import MalformedError
from synod.base.ids import Index, NodeName
from synod.log.protocol.codec import decode_message, encode_message
from synod.log.protocol.effects import Effect, Persist, Send
from synod.log.protocol.events import (
    Event,
    PeerDoubted,
    PeerLost,
    Persisted,
    PersistFailed,
    Receive,
    SnapshotPersisted,
)
from synod.log.protocol.membership import Configuration
from synod.log.protocol.messages import AppendEntries, Message
from synod.log.protocol.timing import Timing
from synod.log.raft.machine import Raft
from synod.log.runtime.writer import LogWriter
from synod.log.wal.frames import Identity
from synod.loop.clock import SystemEntropy
from synod.net.keys import TlsIdentity
from synod.net.links.loss import Loss
from synod.net.settings import StreamSettings
from synod.net.streams import PeerAddress, StreamPool

MESSAGE_KIND: Final = 1
"""The frame kind of the log's messages, the same as between agents."""

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class Peer:
    """Another member."""

    address: PeerAddress
    fingerprint: str
    """The fingerprint of its certificate."""


class RaftExecutor:
    """The disk and the streams of a member."""

    def __init__(
        self,
        directory: Path,
        cluster: str,
        identity: TlsIdentity,
        listen: PeerAddress,
        settings: StreamSettings | None = None,
    ) -> None:
        """Open the log. Raise StorageError if it is missing, damaged, or belongs to another node."""
        owner = Identity(cluster=cluster, node=identity.node)
        self._writer = LogWriter(
            directory, owner, persisted=self._persisted, saved=self._saved, failed=self._failed
        )
        self.durable: Final = self._writer.durable
        self.pool: Final = StreamPool(
            identity, self, self._is_allowed, replace(settings or StreamSettings(), is_doubting=True)
        )
        self._listen = listen
        self._peers: Mapping[NodeName, Peer] = {}
        self._held: dict[NodeName, Message] = {}
        self._encoded: tuple[Message | None, bytes] = None, b""
        self._feed: Callable[[Event], None]

    def set_peers(self, peers: Mapping[NodeName, Peer]) -> None:
        """Keep streams to exactly these peers, and refuse all others."""
        self._peers = peers
        self.pool.set_peers({name: peer.address for name, peer in peers.items()})

    def start(self, feed: Callable[[Event], None]) -> None:
        """Listen, and pass events to ``feed``. Raise SynodError if the port is in use."""
        self._feed = feed
        self.pool.start(self._listen.host, self._listen.port)

    def perform(self, effect: Effect) -> None:
        """Execute a Persist or a Send."""
        match effect:
            case Persist():
                self._writer.put(effect)
            case Send(peer=peer, message=message, can_wait=True):
                self._hold(peer, message)
            case Send(peer=peer, message=message):
                if isinstance(message, AppendEntries):
                    self._held.pop(peer, None)
                self._transmit(peer, message)

    def _hold(self, peer: NodeName, message: Message) -> None:
        """Delay a message that only carries the commit index, so that callers can propose again first.

        The next AppendEntries then carries the commit index. This halves the number of messages for a caller
        that waits for each commit.
        """
        if not self._held:
            loop = asyncio.get_running_loop()
            # Callers propose in the next iteration of the loop, and Raft handles that in the iteration
            # after.
            loop.call_soon(loop.call_soon, self._release)
        self._held[peer] = message

    def _release(self) -> None:
        held, self._held = self._held, {}
        for peer, message in held.items():
            self._transmit(peer, message)

    def _transmit(self, peer: NodeName, message: Message) -> None:
        if message != self._encoded[0]:  # up-to-date peers get the same message in turn: encode it once
            self._encoded = message, encode_message(message)
        self.pool.send(peer, MESSAGE_KIND, self._encoded[1])

    async def stop(self) -> None:
        """Finish the queued writes and messages, then close the log and the streams."""
        await self._writer.close()
        self._release()
        await self.pool.stop()

    def _persisted(self, seq: int) -> None:
        self._feed(Persisted(seq=seq))

    def _saved(self, index: Index) -> None:
        self._feed(SnapshotPersisted(index=index))

    def _failed(self, seq: int, reason: str) -> None:
        _logger.error("Failed to write the log, this member no longer votes: %s", reason)
        self._feed(PersistFailed(seq=seq))

    def _is_allowed(self, name: NodeName, fingerprint: str) -> bool:
        peer = self._peers.get(name)
        return peer is not None and peer.fingerprint == fingerprint

    # Callbacks of the stream pool

    def on_connected(self, peer: NodeName) -> None:
        """Do nothing: Raft notices the peer by its messages."""

    def on_message(self, peer: NodeName, kind: int, data: bytes) -> None:
        """Pass a message to Raft. Ignore it if it cannot be decoded, because the peer may be newer."""
        try:
            message = decode_message(data)
        except MalformedError as error:
            _logger.warning("Failed to decode a message from '%s', ignoring: %s", peer, error)
            return
        if kind == MESSAGE_KIND:
            self._feed(Receive(peer=peer, message=message))

    def on_doubted(self, peer: NodeName) -> None:
        """Report PeerDoubted to Raft."""
        self._feed(PeerDoubted(peer=peer))

    def on_lost(self, peer: NodeName, loss: Loss) -> None:
        """Report PeerLost to Raft."""
        _logger.info("Stream to '%s' lost: %s", peer, loss.text)
        self._feed(PeerLost(peer=peer))

    def on_copy(self, node: NodeName, address: str) -> None:
        """Do nothing. The pool has refused the copy."""

    def on_displaced(self) -> None:
        """Do nothing. This host does not check its own address."""

    def on_refused(self, address: str, reason: str) -> None:
        """Log a refused connection."""
        _logger.warning("Refused a connection from %s: %s", address, reason)


def open_log(executor: RaftExecutor, founders: tuple[NodeName, ...], timing: Timing | None = None) -> Driver:
    """Return this member's log, which the caller must start.

    ``founders`` are the initial voters, and must be the same at every start. They are empty on a node that
    is added later.
    """
    name = executor.pool.node
    core = Raft(
        name=name,
        entropy=SystemEntropy(),
        timing=timing,
        durable=executor.durable,
        initial=Configuration.of(voters=founders),
    )
    return Driver(core, executor, name=name, boot=secrets.token_hex(8))
