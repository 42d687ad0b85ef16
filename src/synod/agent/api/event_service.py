# SPDX-License-Identifier: LGPL-2.1-or-later
"""Connects events, inhibitors and the history to the running member, and serves their methods."""

from typing import Final

from synod.agent.api.calls import PENDING, Call, Pending, serves
from synod.agent.api.events import EventStreams
from synod.agent.api.inhibitors import HolderWatch
from synod.agent.history.diagnostics import Diagnostics
from synod.agent.history.service import HistoryService
from synod.agent.local.clock import wall_clock
from synod.agent.local.unit_monitor import UnitMonitor
from synod.agent.member.placement_lines import PlacementLines
from synod.agent.member.runtime import RunningMember
from synod.api import methods
from synod.api.parameters import (
    CursorParams,
    DiagnosticParams,
    FencingAcknowledgmentParams,
    HistoryParams,
    InhibitParams,
    UnitLogParams,
)
from synod.api.replies import Collected, EventBatch, History, LimitExceeded
from synod.api.wire import Reply
from synod.base.errors import NoSuchObjectError, NotQuorateError, UsageError
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import Commit
from synod.engine.status.event_history import EventHistory
from synod.host.journal import Journal
from synod.host.paths import Paths
from synod.log.wal.wal import FILE
from synod.model.events.records import NOW, Cursor
from synod.model.inhibitors import AcknowledgeFencing, AddInhibitor

CATCH_UP_SEC: Final = 10.0
"""How long a request waits for a new agent's replay. Enough for several elections."""


class EventService:
    """The agent's side of synod-events(7) and synod-history(7)."""

    def __init__(self, paths: Paths, history_usec: int, *, shares_output: bool) -> None:
        self._history_usec, self._shares_output = history_usec, shares_output
        self._paths = paths
        self._holders: HolderWatch | None = None

    def attach(self, member: RunningMember, unit_monitor: UnitMonitor, journal: Journal) -> None:
        """Follow a new member, which must not have applied an entry yet."""
        node, paths = member.node, self._paths
        self._events = EventHistory(node, member.membership.cluster_id, wall_clock)
        log = paths.record if node.log_core.is_external else paths.log
        self._streams = EventStreams(self._events, log / FILE)
        if self._holders is not None:
            self._holders.stop()
        self._member, self._holders = member, HolderWatch(node.view, member.ask, paths.inhibitors)
        node.apply_entry = self._events.apply_entry
        self._history = HistoryService(node, self._events, member.calls, paths.history, self._history_usec)
        self._diagnostics = Diagnostics(node.view.me, member.calls, shares_output=self._shares_output)
        member.run_optional("the history", self._history.run)
        member.observe(self._notice)
        lines = PlacementLines(node.view, self._events, journal)
        unit_monitor.job_done = lines.job_done
        member.run_optional("the journal lines about placements", lines.run)
        member.observe(lines.notice)

    def _notice(self) -> None:
        if self._events.observe() and self._holders is not None:
            self._holders.notice()
            self._streams.notice()
            self._history.notice()

    @serves(methods.EVENTS)
    async def events(self, call: Call, params: CursorParams) -> Pending[EventBatch]:
        """Begin a stream of events."""
        call.agent.require_member()
        self._streams.serve(call.client, params.get("cursor", ""))
        return PENDING

    @serves(methods.HISTORY)
    async def history(self, call: Call, params: HistoryParams) -> History:
        """Return a page of past events."""
        call.agent.require_member()
        return await self._history.query(params)

    @serves(methods.JOURNAL)
    async def journal(self, call: Call, params: DiagnosticParams) -> Collected:
        """Fetch entries from the journal of any node."""
        call.agent.require_member()
        return await self._diagnostics.fetch(methods.JOURNAL.name, params)

    @serves(methods.UNIT_LOG)
    async def unit_log(self, call: Call, params: UnitLogParams) -> Collected:
        """Fetch the entries of a unit from the journal of any node."""
        call.agent.require_member()
        return await self._diagnostics.fetch_unit_log(params)

    @serves(methods.REPORT)
    async def report(self, call: Call, params: DiagnosticParams) -> Collected:
        """Fetch the part of any node in ``synodctl report``."""
        call.agent.require_member()
        return await self._diagnostics.fetch(methods.REPORT.name, params)

    @serves(methods.INHIBIT)
    async def inhibit(self, call: Call, params: InhibitParams) -> Reply[str | LimitExceeded]:
        """Add a recovery inhibitor."""
        await _catch_up(call.member)
        view, command = self._member.node.view, self._addition(params)
        if command.problem:
            raise UsageError(command.problem)
        refusal = view.state.applications.inhibitors.refusal(command, view.state.nodes)
        status, text, cursor = (
            Reply(ExitStatus.REFUSED, refusal, "") if refusal else await self._commit(command)
        )
        # Look at the limits only now, because a concurrent request may have taken the last place.
        is_full = status == ExitStatus.REFUSED and view.state.applications.inhibitors.limit_refusal(command)
        return Reply(status, text, LimitExceeded(is_limit_exceeded=True) if is_full else cursor)

    @serves(methods.ACKNOWLEDGE_FENCING)
    async def acknowledge_fencing(self, call: Call, params: FencingAcknowledgmentParams) -> Reply[str]:
        """Let the takeovers that wait for an inhibitor continue."""
        await _catch_up(call.member)
        return await self._commit(self._acknowledgment(params))

    async def _commit(self, command: AddInhibitor | AcknowledgeFencing | None) -> Reply[str]:
        """Commit a change, and return the cursor from before it."""
        _, cursor = self._events.read(Cursor(NOW))
        status, text = (0, "") if command is None else await self._member.ask(Commit(command=command))
        return Reply(status, text, str(cursor))

    def _addition(self, params: InhibitParams) -> AddInhibitor:
        view = self._member.node.view
        return AddInhibitor(
            node=view.me,
            boot=view.boot,
            id=params["id"],
            uid=params["uid"],
            who=params["who"],
            why=params["why"],
            delay_usec=params["delay_usec"],
        )

    def _acknowledgment(self, params: FencingAcknowledgmentParams) -> AcknowledgeFencing | None:
        """Return the command, or None if no delay waits for it. So repeated calls add nothing to the log."""
        view, name, index = self._member.node.view, params["id"], params["index"]
        table = view.state.applications.inhibitors
        inhibitor, uid = table.by_id.get(name), params["uid"]
        if inhibitor is None or inhibitor.node != view.me or uid not in (0, inhibitor.uid):
            raise NoSuchObjectError(f"user {uid} has no inhibitor '{name:.40}' here; it may have ended")
        if index > view.state.applied:
            raise UsageError(f"this node has not applied entry {index}; use the index of a received event")
        is_awaited = any(delay.index <= index and name in delay.awaited for delay in table.delays)
        return AcknowledgeFencing(node=view.me, id=name, index=index) if is_awaited else None


async def _catch_up(member: RunningMember) -> None:
    if not await member.catch_up(CATCH_UP_SEC):
        raise NotQuorateError("this node has not reached a majority of the voters; nothing was changed")
