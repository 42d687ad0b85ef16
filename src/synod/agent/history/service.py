# SPDX-License-Identifier: LGPL-2.1-or-later
"""Saves this node's history, completes it from other nodes, and answers the method ``history``.

The store works in a thread of its own, so a stalled disk delays only the history. The nodes of the mesh copy
from each other after changes. A child copies only when it is queried, which keeps the voters' load small.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from synod.agent.history.recorder import Recorder
from synod.agent.history.store import (
    PAGE_RECORDS,
    TIME_MAX,
    Changes,
    Mark,
    Precision,
    Query,
    Record,
    Store,
)
from synod.agent.local.clock import wall_clock
from synod.agent.member.calls import DATA_BYTES_MAX, Calls
from synod.agent.member.membership import Member
from synod.api.dates import format_date
from synod.api.parameters import HistoryParams
from synod.api.replies import History, HistoryEvent
from synod.base.codec import Codec, MalformedError
from synod.base.errors import NoSuchObjectError, StorageError, SynodError
from synod.base.ids import NodeName, is_node_name, node_name
from synod.engine.node import Node
from synod.engine.status.event_history import EventHistory
from synod.loop.tasks import keep_trying, note_defect, spawn
from synod.model.commands import RequestedRole

SAVE_SEC: Final = 2.0
"""Records are collected for this long, so that few writes compete with the commits of the log."""
COPY_SEC: Final = 30.0
"""The delay between a new record and the copying, in the mesh."""
COPY_PAUSE_SEC: Final = 0.2
"""The pause between two pages of a peer, which leaves the processor to the engine."""
QUERY_WAIT_SEC: Final = 3.0
"""How long a query waits for the copying. It is well below the timeouts of synodctl and the bus service."""
OUTAGE_WARNINGS_MAX: Final = 3
PAGES: Final = Codec({1: Mark, 2: Changes}, max_bytes=DATA_BYTES_MAX)

_COPYING: Final = "the copying of the history"
_Value = TypeVar("_Value")
_logger: Final = logging.getLogger(__name__)


class HistoryService:
    """The history of a running member."""

    def __init__(self, node: Node, events: EventHistory, calls: Calls, path: Path, keep_usec: int) -> None:
        """``node`` must not have applied an entry yet. Records are kept for ``keep_usec``."""
        self._node, self._calls, self._keep_usec = node, calls, keep_usec
        self._recorder = Recorder(node, events, wall_clock)
        self._store, self._thread = Store(path), ThreadPoolExecutor(1, "history")
        self._unsaved, self._uncopied = asyncio.Event(), asyncio.Event()
        self._copies: dict[NodeName, asyncio.Task[bool]] = {}
        self._trouble = ""
        with contextlib.suppress(OSError):  # the first write reports the problem
            path.parent.mkdir(mode=0o700, exist_ok=True)
        calls.handlers["history"] = self._serve_peer

    def notice(self) -> None:
        """Follow a step of the engine, after the EventHistory has observed it."""
        self._recorder.observe()
        if self._recorder.has_news:
            self._unsaved.set()

    async def run(self) -> None:
        """Save and copy until cancelled. The next agent derives the unsaved records of entries again."""
        copying = spawn(keep_trying(_COPYING, self._keep_copying))
        try:
            while await self._unsaved.wait():
                await asyncio.sleep(SAVE_SEC)
                self._unsaved.clear()
                await self._save()
        finally:
            for task in (copying, *self._copies.values()):
                task.cancel()

    async def query(self, params: HistoryParams) -> History:
        """Return the data of synod-history(7), JSON OUTPUT. Raises SynodError."""
        query, state = _as_query(params), self._node.state
        await self._save()
        warnings = [] if params.get("before") else await self._copy_and_warn()
        found = await self._in_thread(lambda: self._store.find(query))
        if not (
            found.is_name_known or not query.name or query.name in state.rows or query.name in state.nodes
        ):
            raise NoSuchObjectError(
                f"'{query.name:.80}' is neither a unit nor a node of this cluster; see: synodctl status"
            )
        until, kept = query.before[0], f"this node keeps the history since {format_date(found.kept_since)}"
        if until <= found.kept_since and not found.records and not params.get("before"):
            raise NoSuchObjectError(
                f"that period is no longer kept: {kept}; see HistorySec= in synod.conf(5)"
            )
        if 0 < query.since < found.kept_since:
            warnings.append(f"Earlier events are missing: {kept}.")
        warnings += [_gap_text(*gap) for gap in found.gaps if query.since < gap[1] and gap[0] < until]
        warnings += [
            f"The cluster had no quorum from {format_date(begin)} to {format_date(end)}. "
            "Units may have been down for longer than shown."
            for begin, end in found.outages[-OUTAGE_WARNINGS_MAX:]
        ]
        first = found.records[0] if len(found.records) == query.lines else None
        before = [first.time, first.entry, first.place] if first else None
        return {
            "events": [_event(one, found.losses.get(one)) for one in found.records],
            "kept_since": found.kept_since,
            "warnings": warnings,
            "is_current": self._is_following() and not self._trouble,
            "before": before,
        }

    def _is_following(self) -> bool:
        return self._node.log_core.quorate and self._node.view.is_registered

    async def _copy_and_warn(self) -> list[str]:
        """Copy from the other nodes for a short time. Return why the history may still be incomplete."""
        copies = self._copy_all()
        if copies:
            await asyncio.wait(copies.values(), timeout=QUERY_WAIT_SEC)
        late = [
            name for name, task in copies.items() if not task.done() or task.cancelled() or not task.result()
        ]
        warnings = [f"Recent events are missing: {self._trouble}."] if self._trouble else []
        if not self._is_following():
            warnings.append("This node has no quorum, so recent events may be missing; ask another node.")
        if late and not self._trouble:
            warnings.append(f"The history of {', '.join(late)} is not copied yet, so events may be missing.")
        return warnings

    async def _save(self) -> None:
        if not self._recorder.has_news and not self._trouble:
            return
        (records, spans), oldest = self._recorder.take(), self._oldest()
        if records:
            self._uncopied.set()
        try:
            await self._in_thread(lambda: self._store.add(records, spans, oldest))
        except StorageError as error:
            if str(error) != self._trouble:
                _logger.warning(
                    "Cannot save the history; it will be copied from other nodes later: %s", error
                )
            self._trouble = str(error)
        else:
            self._trouble = ""

    async def _keep_copying(self) -> None:
        while await self._uncopied.wait():
            await asyncio.sleep(COPY_SEC)
            self._uncopied.clear()
            if not self._node.state.is_child(self._node.view.me):
                self._copy_all()

    def _copy_all(self) -> dict[NodeName, asyncio.Task[bool]]:
        """Copy from each reachable node of the mesh. A satellite could invent events, and is left out."""
        view, state = self._node.view, self._node.state
        self._copies = {name: task for name, task in self._copies.items() if not task.done()}
        for name in state.mesh or state.nodes:
            is_trusted = name in state.nodes and state.nodes[name].role is not RequestedRole.SATELLITE
            if is_trusted and name != view.me and view.is_in_contact(name) and name not in self._copies:
                self._copies[name] = spawn(self._copy(name), partial(note_defect, _COPYING))
        return dict(self._copies)

    async def _copy(self, peer: NodeName) -> bool:
        with contextlib.suppress(SynodError, MalformedError):
            while await self._copy_page(peer):  # noqa: ASYNC110 (it is no polling)
                await asyncio.sleep(COPY_PAUSE_SEC)
            return True
        return False

    async def _copy_page(self, peer: NodeName) -> bool:
        """Copy the next page, and return whether another may follow."""
        mark = await self._in_thread(lambda: self._store.mark(peer))
        answer = await self._calls.call(peer, "history", PAGES.encode(mark))
        changes, oldest = await self._in_thread(lambda: PAGES.decode(answer.data)), self._oldest()
        if not isinstance(changes, Changes):
            raise MalformedError("expected a page of the history")
        await self._in_thread(lambda: self._store.copy(peer, changes, oldest))
        return len(changes.records) == PAGE_RECORDS

    async def _serve_peer(self, _: Member, arguments: bytes) -> bytes:
        mark = PAGES.decode(arguments)
        if not isinstance(mark, Mark):
            raise MalformedError("expected a mark")
        await self._save()
        return await self._in_thread(lambda: PAGES.encode(self._store.changes(mark)))

    def _oldest(self) -> int:
        return max(wall_clock() - self._keep_usec, 0)

    def _in_thread(self, work: Callable[[], _Value]) -> asyncio.Future[_Value]:
        return asyncio.get_running_loop().run_in_executor(self._thread, work)


def _as_query(params: HistoryParams) -> Query:
    name, since, lines = params.get("name", ""), params.get("since", 0), params.get("lines", 0)
    name = node_name(name) if is_node_name(name) else name
    time, entry, place = params.get("before") or [(params.get("until") or TIME_MAX - 2) + 1, 0, 0]
    return Query(
        name=name, since=since, before=(time, entry, place), lines=min(lines, PAGE_RECORDS) or PAGE_RECORDS
    )


def _event(record: Record, lost_since: int | None = None) -> HistoryEvent:
    event: HistoryEvent = {
        "time": record.time,
        "clock": record.clock,
        "kind": record.kind,
        "text": record.text,
        "node": record.node,
        "unit": record.unit,
        "ticket": record.ticket,
        "source": record.source,
        "reason": record.reason,
        "cause": record.cause,
        "requester": record.requester,
        "index": record.entry,
        "is_time_exact": record.precision != Precision.REPLAY,
    }
    if lost_since is not None:
        event["lost_since"] = lost_since
    return event


def _gap_text(begin: int, end: int) -> str:
    since = format_date(begin) if begin else "the beginning"
    until = format_date(end) if end < TIME_MAX else "now"
    return f"Events from {since} to {until} may be missing, because no reachable node has them."
