# SPDX-License-Identifier: LGPL-2.1-or-later
"""The clusters that the contract tests use: their members can be started, crashed and disconnected."""

import asyncio
import shutil
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from logdriver.driver import Driver
from logdriver.embedded import Peer, RaftExecutor, open_log
from logdriver.ordered import BEGINNING, Entry, Event, OrderedLog, Position
from synod.base.ids import NodeName
from synod.log.runtime.writer import FILE, create_log
from synod.log.wal.frames import Identity
from synod.log.wal.snapshots import snapshot_of
from synod.net.authority import create_authority, create_key, create_request, fingerprint, issue
from synod.net.keys import TlsIdentity
from synod.net.streams import PeerAddress

LOOPBACK = "127.0.0.1"
NAMES = tuple(NodeName(f"node{number}") for number in (1, 2, 3))
POLL_SEC = 0.01
LIMIT_SEC = 20.0
"""For any single wait: a hundred times what it takes."""
AUTHORITY = create_authority("prod")

EventT = TypeVar("EventT", bound=Event)


class Cluster(ABC):
    """Three members of one engine."""

    names = NAMES

    @abstractmethod
    async def start(self, name: NodeName) -> None:
        """Start a member, or start it again with what its disk holds."""

    @abstractmethod
    async def crash(self, name: NodeName) -> None:
        """End a member as a power cut does: what was not written by now is lost."""

    @abstractmethod
    async def kept(self, name: NodeName) -> None:
        """Wait until the first snapshot that a member was given would survive its crash."""

    @abstractmethod
    def cut(self, name: NodeName) -> None:
        """Let no other member hear this one, nor the other way round."""

    @abstractmethod
    def heal(self, name: NodeName) -> None:
        """Undo a cut."""

    @abstractmethod
    def log(self, name: NodeName) -> OrderedLog:
        """Return a running member's end."""

    @abstractmethod
    async def close(self) -> None:
        """End everything."""

    @property
    @abstractmethod
    def running(self) -> tuple[NodeName, ...]:
        """Members that run."""

    async def until(self, condition: Callable[[], bool]) -> None:
        """Wait for a condition."""
        async with asyncio.timeout(LIMIT_SEC):
            while not condition():
                await _pause()

    async def settled(self) -> NodeName:
        """Wait until all who run follow one leader with a majority; return it."""

        def agree() -> bool:
            seen = [self.log(name).status for name in self.running]
            views = {(one.epoch, one.leader) for one in seen}
            return all(one.is_quorate for one in seen) and len(views) == 1 and seen[0].leader in self.running

        await self.until(agree)
        leader = self.log(self.running[0]).status.leader
        assert leader is not None
        return leader

    async def follower(self) -> NodeName:
        """Return a member that does not lead."""
        leader = await self.settled()
        return next(name for name in self.running if name != leader)


class EmbeddedCluster(Cluster):
    """Raft in one process, over TLS on loopback, with files below ``directory``."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._identities = {name: _new_identity(name) for name in self.names}
        self._addresses: dict[NodeName, PeerAddress] = {}
        self._members: dict[NodeName, tuple[RaftExecutor, Driver]] = {}
        self._cut: set[NodeName] = set()

    async def start(self, name: NodeName) -> None:
        directory = self._directory / name
        if not directory.exists():
            create_log(directory, Identity(cluster="prod", node=name))
        listen = self._addresses.get(name, PeerAddress(host=LOOPBACK, port=0))
        executor = RaftExecutor(directory, "prod", self._identities[name], listen)
        log = open_log(executor, self.names)
        log.start()
        self._addresses[name] = PeerAddress(host=LOOPBACK, port=executor.pool.server.port)
        self._members[name] = executor, log
        self._introduce()

    async def crash(self, name: NodeName) -> None:
        directory, saved = self._directory / name, self._directory / f"{name}.saved"
        saved.mkdir()
        for file in _files(directory):
            if file.exists():
                shutil.copy(file, saved)
        _, log = self._members.pop(name)
        await log.stop()  # writes what was queued, which a power cut would not
        shutil.rmtree(directory)
        saved.rename(directory)

    async def kept(self, name: NodeName) -> None:
        await self.until(_files(self._directory / name)[1].exists)

    def cut(self, name: NodeName) -> None:
        self._cut.add(name)
        self._introduce()

    def heal(self, name: NodeName) -> None:
        self._cut.remove(name)
        self._introduce()

    def log(self, name: NodeName) -> OrderedLog:
        return self._members[name][1]

    async def close(self) -> None:
        for _, log in self._members.values():
            await log.stop()

    @property
    def running(self) -> tuple[NodeName, ...]:
        return tuple(self._members)

    def _introduce(self) -> None:
        for name, (executor, _) in self._members.items():
            executor.set_peers(
                {
                    peer: Peer(
                        address=address, fingerprint=fingerprint(self._identities[peer].certificate_pem)
                    )
                    for peer, address in self._addresses.items()
                    if peer != name and not self._cut & {peer, name}
                }
            )


def _files(directory: Path) -> tuple[Path, Path]:
    """Name log and snapshot; copied in this order they fit together, whatever is being written."""
    return directory / FILE, snapshot_of(directory / FILE)


def _new_identity(name: NodeName) -> TlsIdentity:
    key = create_key()
    certificate = issue(AUTHORITY, name, create_request(name, key), [LOOPBACK])
    return TlsIdentity(authority_pem=AUTHORITY.certificate_pem, certificate_pem=certificate, key_pem=key)


async def _pause() -> None:
    await asyncio.sleep(POLL_SEC)


async def take(log: OrderedLog, count: int, after: Position = BEGINNING) -> list[Entry]:
    """Return the next entries, waiting for them."""
    found: list[Entry] = []
    async with asyncio.timeout(LIMIT_SEC):
        async for event in log.stream(after):
            if isinstance(event, Entry):
                found.append(event)
                if len(found) == count:
                    break
    return found


async def find(log: OrderedLog, kind: type[EventT]) -> EventT:
    """Return the next event of a kind, waiting for it."""
    async with asyncio.timeout(LIMIT_SEC):
        async for event in log.stream():
            if isinstance(event, kind):
                return event
    raise AssertionError("the log has ended")
