# SPDX-License-Identifier: LGPL-2.1-or-later
"""Migrates a cluster's log into etcd, or back, while units run (synodctl cluster-log migrate).

An entry closes the old log, and no later entry takes effect. A node that applies this entry has the state
with which the new log begins, so nothing is lost. The next step depends on the direction. In neither
direction does a node wait for another node.

- Into etcd: the first node writes that state to etcd. All nodes poll etcd twice a second, so a node that has
  missed the entry also follows, even if the old log has lost its quorum.
- Out of etcd: each node writes the same state to its own disk. The entry stays in etcd for nodes that are
  late.

The agent then re-executes itself, which units survive like any restart of the agent. Each migration gives
the log a new key prefix in etcd, so that keys from an earlier period are not mistaken for the current log.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from synod.agent.member.log_backend import PLACES, open_gateway, prefix_of
from synod.agent.member.membership import Membership, MembershipFiles, remove_tree
from synod.base.codec import MalformedError
from synod.base.errors import IndefiniteError, NotQuorateError, RefusedError, SynodError
from synod.base.ids import NodeName
from synod.config.schema import EMBEDDED, ETCD, Settings
from synod.engine.protocol.effects import LogClosed
from synod.log.etcd.keys import Anchor, Keys, encode_value, end_of
from synod.log.etcd.requests import TXN, Json, is_created_at, put, read, txn
from synod.log.etcd.responses import Response, parse_response
from synod.log.etcd.timing import PART_BYTES_MAX, TIMEOUT_USEC
from synod.log.protocol.effects import Ask, Persist
from synod.log.protocol.entries import HardState
from synod.log.protocol.events import Answered, Outcome
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot, encode_snapshot
from synod.log.runtime.writer import create_log
from synod.log.wal import snapshots
from synod.log.wal.files import reporting
from synod.log.wal.frames import Identity
from synod.log.wal.wal import FILE, Wal

LOOK_SEC: Final = 0.5
"""The polling interval of a node that is ready to migrate."""

_logger = logging.getLogger(__name__)


class Etcd:
    """A client for etcd whose requests can be awaited."""

    def __init__(self, settings: Settings) -> None:
        """Create the client. Raises ConfigError if the settings for etcd are missing or unusable."""
        self._gateway = open_gateway(settings, self._answered)
        self._waiting: dict[int, asyncio.Future[Answered]] = {}
        self._count = 0

    async def ask(self, *then: Json, when: tuple[Json, ...] = ()) -> Response:
        """Execute the operations ``then`` in a single transaction if the comparisons ``when`` hold.

        Raises NotQuorateError if etcd does not confirm the transaction, and IndefiniteError if its response
        cannot be parsed.
        """
        self._count += 1
        answer: asyncio.Future[Answered] = asyncio.get_running_loop().create_future()
        self._waiting[self._count] = answer
        question = txn(*then, when=when)
        self._gateway.ask(Ask(call=self._count, path=TXN, body=question, timeout_usec=TIMEOUT_USEC))
        answered = await answer
        if answered.status is not Outcome.DONE:
            raise NotQuorateError(f"etcd: {answered.body.get('message')}")
        try:
            return parse_response(answered.body)
        except MalformedError as error:
            raise IndefiniteError(f"cannot parse the response from etcd: {error}") from None

    async def close(self) -> None:
        """Disconnect. No request may be pending."""
        await self._gateway.stop()

    def _answered(self, event: Answered) -> None:
        waiting = self._waiting.pop(event.call, None)
        if waiting is not None and not waiting.done():
            waiting.set_result(event)


class Migration:
    """This node's part in a migration of the log."""

    def __init__(
        self,
        settings: Settings,
        files: MembershipFiles,
        membership: Membership,
        moved: Callable[[Membership], None],
    ) -> None:
        """Prepare for run(). After a migration, ``moved`` is called with this node's new membership."""
        self._moved = moved
        self._settings = settings
        self._files = files
        self._membership = membership
        self._next = replace(membership, is_founder=False, moves=membership.moves + 1)
        prefix = prefix_of(settings, self._next)
        self._keys = Keys(prefix)
        self._ready = f"{prefix}/ready/"
        self._is_ready = settings.log != membership.log
        self._etcd: Etcd | None = None
        self._closed: LogClosed | None = None
        self._is_closed = asyncio.Event()

    def closed(self, effect: LogClosed) -> None:
        """Record the closing of the old log, with the state with which the new log begins."""
        self._closed = effect
        self._is_closed.set()

    async def run(self) -> None:
        """Wait, without a timeout, until the log has been migrated; then call ``moved``."""
        trouble = ""
        try:
            while True:
                try:
                    log = await self._try_to_move()
                except SynodError as error:
                    log = ""
                    if str(error) != trouble:
                        _logger.warning("Cannot migrate the log, retrying: %s", error)
                    trouble = str(error)
                if log:
                    return self._moved(replace(self._next, log=log))
                await self._pause()
        finally:
            if self._etcd is not None:
                await self._etcd.close()

    async def _try_to_move(self) -> str:
        """Return the new backend if the log has been migrated, else ""."""
        if self._closed is not None:
            await self._begin(self._closed)
            return self._closed.successor
        return ETCD if self._is_ready and await self._poll() else ""

    async def _pause(self) -> None:
        """Wait until the next attempt. A node that is not ready waits only for the closing entry."""
        if self._closed is not None:
            await asyncio.sleep(LOOK_SEC)
            return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LOOK_SEC if self._is_ready else None):
                await self._is_closed.wait()

    def _reach(self) -> Etcd:
        if self._etcd is None:
            self._etcd = Etcd(self._settings)
        return self._etcd

    async def _poll(self) -> bool:
        """Record in etcd that this node is ready, and return whether the new log already exists there."""
        ready = put(f"{self._ready}{self._membership.node}")
        answer = await self._reach().ask(ready, read(self._keys.anchor))
        return bool(answer.pairs)

    # The check before a migration

    async def require_ready(self, nodes: Sequence[NodeName]) -> str:
        """Return the backend to migrate to.

        Raises RefusedError if this node or one of ``nodes`` is not ready.
        """
        here, there = self._membership.log, self._settings.log
        if not self._is_ready:
            other = ETCD if here == EMBEDDED else EMBEDDED
            raise RefusedError(
                f"the log is already {PLACES[here]}, as set in synod.conf; to migrate it, set Log={other} "
                "on every node and restart the agents one after the other"
            )
        before = await self._signs()
        await asyncio.sleep(3 * LOOK_SEC)
        after = await self._signs()
        for name in nodes:
            if after.get(name, 0) <= before.get(name, 0):
                raise RefusedError(
                    f"'{name}' is not ready: set Log={there} in its synod.conf, copy this node's [Etcd] "
                    "section there, restart its agent, and check that it can reach etcd"
                )
        return there

    async def _signs(self) -> dict[str, int]:
        """Return how often each node has recorded in etcd that it is ready."""
        answer = await self._reach().ask(read(self._ready, end_of(self._ready)))
        return {pair.key.removeprefix(self._ready): pair.version for pair in answer.pairs}

    # The beginning of the new log

    async def _begin(self, closed: LogClosed) -> None:
        if closed.successor == ETCD:
            await self._begin_in_etcd(closed)
        else:
            snapshot = _snapshot(closed, Configuration.of(voters=closed.voters))
            await asyncio.to_thread(replace_log, self._files.log, self._membership.log_identity, snapshot)

    async def _begin_in_etcd(self, closed: LogClosed) -> None:
        """Write the state to etcd, unless another node has already done so."""
        etcd, keys = self._reach(), self._keys
        # The revision of this write gives the pieces key names that no other node uses.
        mine = await etcd.ask(put(f"{self._ready}{self._membership.node}"), read(keys.anchor))
        if mine.pairs:
            return
        data, is_first = encode_snapshot(_snapshot(closed, Configuration())), is_created_at(keys.anchor, 0)
        for number, begin in enumerate(range(0, len(data), PART_BYTES_MAX)):
            piece = put(f"{keys.parts(mine.revision)}{number:04x}", data[begin : begin + PART_BYTES_MAX])
            await etcd.ask(piece, when=(is_first,))
        anchor = Anchor(revision=mine.revision, batches=0, index=closed.index, base=closed.term)
        await etcd.ask(put(keys.anchor, encode_value(anchor)), when=(is_first,))


def replace_log(directory: Path, owner: Identity, snapshot: Snapshot) -> None:
    """Write a log that begins with a snapshot, after removing any earlier log. Raises StorageError."""
    with reporting(f"replacing '{directory}'"):
        remove_tree(directory)
        create_log(directory, owner)
    first = Persist(seq=1, hard_state=HardState(term=snapshot.term), truncate_from=None, entries=())
    wal, _ = Wal.open(directory / FILE, owner)
    with wal:
        wal.append([first])
        snapshots.stage(directory / FILE, owner, snapshot)
        wal.begin_after(snapshot)


def _snapshot(closed: LogClosed, members: Configuration) -> Snapshot:
    """Build the new log's snapshot. It needs no request ids: all agents restart, and repeat no request."""
    return Snapshot(
        index=closed.index, term=closed.term, configuration=members, requests=(), state=closed.state
    )
