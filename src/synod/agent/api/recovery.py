# SPDX-License-Identifier: LGPL-2.1-or-later
"""Connects events, inhibitors and the history to the running member, and serves their methods."""

from collections.abc import Mapping
from typing import Final, TypeVar

from synod.agent.api.events import EventStreams
from synod.agent.api.inhibitors import HolderWatch
from synod.agent.history.diagnostics import DIAGNOSTIC_METHODS, Diagnostics
from synod.agent.history.service import HistoryService
from synod.agent.local.clock import wall_clock
from synod.agent.local.control_socket import Client, Json
from synod.agent.member.runtime import RunningMember
from synod.base.errors import NoSuchObjectError, NotQuorateError, RefusedError, UsageError
from synod.engine.protocol.requests import Commit
from synod.engine.status.event_history import EventHistory
from synod.host.paths import Paths
from synod.log.wal.wal import FILE
from synod.model.events.records import NOW, Cursor
from synod.model.inhibitors import AcknowledgeFencing, AddInhibitor

RECOVERY_METHODS: Final = ("events", "inhibit", "acknowledge-fencing", "history", *DIAGNOSTIC_METHODS)
CATCH_UP_SEC: Final = 10.0
"""How long a request waits for a new agent's replay. Enough for several elections."""

_Value = TypeVar("_Value", int, str)


class RecoveryService:
    """The agent's side of synod-events(7) and synod-history(7)."""

    def __init__(self, paths: Paths, history_usec: int) -> None:
        self._history_usec = history_usec
        self._paths = paths
        self._holders: HolderWatch | None = None

    def attach(self, member: RunningMember) -> None:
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
        self._diagnostics = Diagnostics(node.view.me, member.calls)
        member.run_until_stopped(self._history.run())
        member.observe(self._notice)

    def _notice(self) -> None:
        if self._events.observe() and self._holders is not None:
            self._holders.notice()
            self._streams.notice()
            self._history.notice()

    async def serve(self, client: Client, method: str, params: Mapping[str, Json]) -> None:
        """Serve one of RECOVERY_METHODS for the attached member. Raises SynodError.

        The reply to a change has the cursor from before that change.
        """
        if method == "events":
            self._streams.serve(client, params.get("cursor", ""))
        elif method == "history":
            client.answer(0, data=await self._history.query(params))
        elif method in DIAGNOSTIC_METHODS:
            client.answer(0, data=await self._diagnostics.fetch(method, params))
        else:
            await self._change_inhibitors(client, method, params)

    async def _change_inhibitors(self, client: Client, method: str, params: Mapping[str, Json]) -> None:
        member = self._member
        if not await member.catch_up(CATCH_UP_SEC):
            raise NotQuorateError("this node has not reached a majority of the voters; nothing was changed")
        command = self._addition(params) if method == "inhibit" else self._acknowledgment(params)
        _, cursor = self._events.read(Cursor(NOW))
        status, text = (0, "") if command is None else await member.ask(Commit(command=command))
        client.answer(status, text, str(cursor))

    def _addition(self, params: Mapping[str, Json]) -> AddInhibitor:
        view = self._member.node.view
        command = AddInhibitor(
            node=view.me,
            boot=view.boot,
            id=_value(params, "id", str),
            uid=_value(params, "uid", int),
            who=_value(params, "who", str),
            why=_value(params, "why", str),
            delay_usec=_value(params, "delay_usec", int),
        )
        if refusal := view.state.applications.inhibitors.refusal(command, view.state.nodes):
            raise UsageError(refusal) if command.problem else RefusedError(refusal)
        return command

    def _acknowledgment(self, params: Mapping[str, Json]) -> AcknowledgeFencing | None:
        """Return the command, or None if no delay waits for it. So repeated calls add nothing to the log."""
        view, name, index = self._member.node.view, _value(params, "id", str), _value(params, "index", int)
        table = view.state.applications.inhibitors
        inhibitor, uid = table.by_id.get(name), _value(params, "uid", int)
        if inhibitor is None or inhibitor.node != view.me or uid not in (0, inhibitor.uid):
            raise NoSuchObjectError(f"user {uid} has no inhibitor '{name:.40}' here; it may have ended")
        if index > view.state.applied:
            raise UsageError(f"this node has not applied entry {index}; use the index of a received event")
        is_awaited = any(delay.index <= index and name in delay.awaited for delay in table.delays)
        return AcknowledgeFencing(node=view.me, id=name, index=index) if is_awaited else None


def _value(params: Mapping[str, Json], name: str, kind: type[_Value]) -> _Value:
    value = params.get(name)
    if not isinstance(value, kind) or isinstance(value, bool) or not str(value).isprintable():
        raise UsageError(f"'{name}' must be {'a number' if kind is int else 'printable text'}")
    if isinstance(value, int) and not 0 <= value < 1 << 63:
        raise UsageError(f"'{name}' is out of range")
    return value
