# SPDX-License-Identifier: LGPL-2.1-or-later
"""The reasons for which the agent replaces its process by a new one, as after an upgrade.

The new agent begins from the files, so no part needs code to start again while it runs.
"""

import asyncio
import logging
import os
import sys
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Final, NoReturn

from synod.agent.local.port import Port
from synod.agent.local.reserves import Reserves
from synod.agent.local.startup import Startup
from synod.agent.local.unit_monitor import UnitMonitor
from synod.agent.member.log_backend import PLACES
from synod.agent.member.membership import Membership, MembershipFiles
from synod.agent.member.runtime import RunningMember
from synod.base.errors import (
    SynodError,
)
from synod.host.watchdog import WatchdogFiles
from synod.model.unit_state import SHUTDOWN

REPLY_SEC: Final = 0.05
"""The time to send the last replies. It is short, as no lease is renewed until the new agent works."""
WRITE_SEC: Final = 1.0
"""The interval between attempts to write to a disk that has failed."""

_logger = logging.getLogger(__name__)


class Reexecution:
    """Each ``after_`` method waits for one reason, and then does not return."""

    def __init__(
        self,
        startup: Startup,
        port: Port,
        member: Callable[[], RunningMember | None],
        stop: Callable[[], Awaitable[None]],
    ) -> None:
        """``stop`` closes the control socket and the log."""
        self._startup = startup
        self._port = port
        self._member = member
        self._stop = stop
        self.moved: Final = asyncio.Queue[Membership]()
        """Gets the membership that applies after a log migration."""
        self.has_write_failed: Final = asyncio.Event()
        """Is set when a write to the embedded log has failed."""

    async def now(self) -> NoReturn:
        """Re-execute the agent at once."""
        await self._stop()
        self._execute()

    async def after_migration(self, files: MembershipFiles) -> None:
        """Wait for a log migration, then re-execute the agent with the new log."""
        membership = await self.moved.get()
        _logger.info("The cluster's log was migrated and is now kept %s.", PLACES[membership.log])
        await asyncio.sleep(REPLY_SEC)
        own = member.membership if (member := self._member()) is not None else membership
        await self._stop()
        files.save(replace(membership, address=own.address, address_serial=own.address_serial))
        self._execute()

    async def after_recovery(self, is_committed: asyncio.Event) -> None:
        """Wait until a new generation is committed, then re-execute the agent, which completes it."""
        await is_committed.wait()
        await asyncio.sleep(REPLY_SEC)
        await self.now()

    async def after_canceled_shutdown(self, unit_monitor: UnitMonitor) -> None:
        """Wait until a shutdown is canceled, then re-execute the agent, so that it registers again."""
        await unit_monitor.called_off.wait()
        _logger.warning("The shutdown was canceled: this node stays in the cluster.")
        # The stop of the drain service requested this agent's departure. If that stop were still running, it
        # would send the same request to the next agent.
        try:
            await unit_monitor.manager.start_unit(SHUTDOWN)
        except SynodError as error:
            _logger.warning("Cannot start %s, so the next shutdown may not be orderly: %s", SHUTDOWN, error)
        await self.now()

    async def after_disk_recovery(self, reserves: Reserves, watchdog: WatchdogFiles) -> None:
        """Wait until a write to the log has failed. Begin anew from the disk as soon as it works again.

        Meanwhile the engine keeps its streams, so that no device fences this node, and stops the units that
        depend on the lease. A restart would interrupt those stops, so re-execute only while the lease is
        fresh or the watchdog is disarmed. The first case also requires a registered agent: otherwise
        repeated restarts could renew the lease although every write fails.
        """
        while await self.has_write_failed.wait():
            await asyncio.sleep(WRITE_SEC)
            if await reserves.can_write_log() and (member := self._member()) is not None:
                node = member.node
                if watchdog.deadline is None or (node.view.is_registered and node.lease.is_fresh):
                    break
        _logger.info("The disk accepts writes again, reading the log anew.")
        await self.now()

    def _execute(self) -> NoReturn:
        self._startup.worked()
        self._port.keep_across_exec()
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 (no shell is wanted)
