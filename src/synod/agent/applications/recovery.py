# SPDX-License-Identifier: LGPL-2.1-or-later
"""Connects the events of synod-events(7) to the running member, and serves their methods."""

from collections.abc import Mapping
from typing import Final

from synod.agent.applications.events import EventStreams
from synod.agent.local.clock import wall_clock
from synod.agent.local.control_socket import Client, Json
from synod.agent.member.runtime import RunningMember
from synod.engine.event_history import EventHistory
from synod.host.paths import Paths
from synod.log.wal.wal import FILE

RECOVERY_METHODS: Final = ("events",)


class RecoveryService:
    """The agent's side of org.synod1.Recovery."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths

    def attach(self, member: RunningMember) -> None:
        """Follow a new member, which must not have applied an entry yet."""
        node, paths = member.node, self._paths
        self._history = EventHistory(node, member.membership.cluster_id, wall_clock)
        log = paths.record if node.log_core.is_external else paths.log
        self._streams = EventStreams(self._history, log / FILE)
        node.apply_entry = self._history.apply_entry
        member.observe(self._notice)

    def _notice(self) -> None:
        if self._history.observe():
            self._streams.notice()

    async def serve(self, client: Client, method: str, params: Mapping[str, Json]) -> None:
        """Serve one of RECOVERY_METHODS for the attached member. Raises SynodError."""
        if method == "events":
            self._streams.serve(client, params.get("cursor", ""))
