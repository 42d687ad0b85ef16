# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's methods for synod-groups.service. No message of a group passes through them.

``group-view`` streams ``{"update": ViewUpdate in base64}`` after each change, with null for no quorum, and
``{}`` as a heartbeat. ``group-commit`` commits a GroupCommand of this node, given in base64.
"""

import asyncio
import contextlib
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import Final

from synod.agent.api.calls import PENDING, Call, Pending, serves
from synod.agent.local.control_socket import Client
from synod.agent.member.runtime import RunningMember
from synod.api import methods
from synod.api.parameters import GroupCommandParams, NoParams
from synod.api.replies import GroupUpdate
from synod.base.errors import RefusedError, UsageError
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.node import Node
from synod.engine.protocol.events import RequestReceived
from synod.engine.protocol.requests import Commit
from synod.loop.clock import now
from synod.loop.tasks import spawn
from synod.model.encoding import decode_command
from synod.model.groups import (
    UPDATE_SEC,
    UPDATES,
    AddGroupDaemon,
    GroupCommand,
    GroupView,
    ViewUpdate,
)

COMMAND_LENGTH_MAX: Final = 1024
"""In base64. It fits the longest certificate."""
REGISTRATIONS: Final = 10, 60
"""The burst of registrations, and the seconds for each further one. Each causes two view changes at most."""
OTHER_ENTRIES: Final = 200, 1
"""The same for all other commands. It suffices for the view changes that 30 nodes can cause."""


class EntryLimit:
    """A token bucket, which keeps a daemon from pushing the cluster's history out of the log."""

    def __init__(self, burst: int, interval_sec: int) -> None:
        self._burst, self._interval_usec = burst, interval_sec * USEC_PER_SEC
        self._full_at = 0

    def take(self, at: Usec) -> None:
        """Count an entry, or raise RefusedError."""
        full_at = max(self._full_at, at) + self._interval_usec
        if (early := full_at - at - self._burst * self._interval_usec) > 0:
            raise RefusedError(
                f"this node has changed the view of the groups too often; try again in "
                f"{early // USEC_PER_SEC + 1} s, and see: journalctl -u synod-groups.service"
            )
        self._full_at = full_at


class GroupService:
    """Serves a single daemon, and does nothing before that daemon's first request."""

    def __init__(self, running: Callable[[], RunningMember | None]) -> None:
        self._running = running
        self._registrations, self._others = EntryLimit(*REGISTRATIONS), EntryLimit(*OTHER_ENTRIES)
        self._observed: RunningMember | None = None
        self._reader: Client | None = None
        self._view: GroupView | None = None
        self._changed = asyncio.Event()

    @serves(methods.GROUP_COMMIT)
    async def group_commit(self, call: Call, params: GroupCommandParams) -> Pending[None]:
        """Commit a command of the daemon. Raises UsageError, or RefusedError above the permitted rate."""
        member, command = call.member, parse_command(params["command"])
        (self._registrations if isinstance(command, AddGroupDaemon) else self._others).take(now())
        member.feed(RequestReceived(client=call.client.number, request=Commit(command=command)))
        return PENDING

    @serves(methods.GROUP_VIEW)
    async def group_view(self, call: Call, _: NoParams) -> Pending[GroupUpdate]:
        """Begin the stream of views, and end that of an earlier daemon."""
        member, client = call.member, call.client
        if member is not self._observed:
            self._observed = member
            member.observe(lambda: self._notice(member.node))
        self._reader = client
        spawn(self._stream(member, client), client.fail)
        return PENDING

    def _notice(self, node: Node) -> None:
        if _current_view(node) is not self._view:
            self._changed.set()

    async def _stream(self, member: RunningMember, client: Client) -> None:
        sent: str | None = ""
        while client is self._reader and client.is_waiting and member is self._running():
            self._changed.clear()
            self._view = _current_view(member.node)
            update = None if self._view is None else _encode(member, self._view)
            client.send(GroupUpdate() if update == sent else GroupUpdate(update=update))
            sent = update
            if not await client.drain(UPDATE_SEC):
                break
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._changed.wait(), UPDATE_SEC)
        client.disconnect()


def parse_command(text: str) -> GroupCommand:
    """Decode the parameter of ``group-commit``. Raises UsageError for anything but a GroupCommand."""
    if len(text) <= COMMAND_LENGTH_MAX:
        with contextlib.suppress(ValueError):
            if isinstance(command := decode_command(b64decode(text)), GroupCommand):
                return command
    raise UsageError("'command' is not a command of a group daemon")


def _current_view(node: Node) -> GroupView | None:
    """Return None without a quorum, and during a replay, whose views are older than the daemon's."""
    return node.state.applications.groups.view if node.view.is_registered and node.log_core.quorate else None


def _encode(member: RunningMember, view: GroupView) -> str:
    rows = [member.node.state.nodes[daemon.node] for daemon in view.daemons]
    update = ViewUpdate(
        node=member.membership.node,
        port=member.membership.port,
        view=view,
        addresses=tuple(row.address for row in rows),
        ports=tuple(row.port for row in rows),
    )
    return b64encode(UPDATES.encode(update)).decode()
