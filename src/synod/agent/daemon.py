# SPDX-License-Identifier: LGPL-2.1-or-later
"""The daemon: the parts of the agent that run on members and non-members, its start, and degraded mode.

The daemon reports that it is ready as soon as its socket listens, long before there is a quorum, because the
boot must never wait for the cluster.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Mapping
from typing import Final

from synod.agent.api import networks, survey
from synod.agent.api.dispatch import Dispatcher
from synod.agent.api.enrollment import EnrollmentService
from synod.agent.api.event_service import EventService
from synod.agent.api.locks import LockService
from synod.agent.api.restricted import Restricted
from synod.agent.local.clock import CoalescedTimer, boot_id
from synod.agent.local.control_socket import Client, ControlServer
from synod.agent.local.installer import Installer
from synod.agent.local.manager_monitor import ManagerMonitor
from synod.agent.local.mask import DEPARTURE_SEC, is_masked
from synod.agent.local.port import Port
from synod.agent.local.reserves import Reserves
from synod.agent.local.startup import Startup
from synod.agent.local.unit_monitor import UnitMonitor
from synod.agent.member.degraded import DegradedMode, message_id_of
from synod.agent.member.log_backend import contradiction, open_log
from synod.agent.member.log_migration import Migration
from synod.agent.member.membership import Membership, MembershipFiles
from synod.agent.member.reexecution import Reexecution
from synod.agent.member.runtime import RunningMember
from synod.agent.recovery.generation import complete_generation
from synod.agent.recovery.stored_versions import require_known
from synod.agent.recovery.verbs import Recovery
from synod.base.errors import (
    ConfigError,
    CopyError,
    DivergedError,
    LostError,
    NotConfiguredError,
    ReplicaError,
    StorageError,
    SupersededError,
    SynodError,
)
from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC
from synod.config.schema import EMBEDDED
from synod.engine.fencing.lease import PING_USEC
from synod.engine.protocol.events import BootOver, Event, PersistFailed, ShutdownBegun
from synod.engine.protocol.requests import StopAgent
from synod.host.generated import Generated
from synod.host.journal import Journal, Priority
from synod.host.notify import Notifier
from synod.host.paths import Paths
from synod.host.runtime_files import GateFiles
from synod.host.systemd.bus import Bus
from synod.host.watchdog import HardwareWatchdog, WatchdogFiles
from synod.log.wal.replay import RejoinRequiredError
from synod.loop.tasks import defects

RETRY_SEC: Final = 1.0
"""The interval between retries while PID 1 does not answer, or the agent cannot work."""
WORKING_SEC: Final = 10.0
"""An agent that has run for this long is in no crash loop, even without a quorum."""
LOOK_SEC: Final = 0.1
"""The interval between checks whether a new agent has renewed the lease."""

FLUSH_SEC: Final = 0.3
"""The delay between leaving and deleting the membership, to send the reply and the last acknowledgements."""

_logger = logging.getLogger(__name__)


class Daemon:
    """The agent's process: its control socket, its connection to PID 1, and its membership, if any."""

    def __init__(self, paths: Paths, startup: Startup, journal: Journal, notifier: Notifier) -> None:
        self._startup = startup
        self._settings = settings = startup.settings
        self._port = Port()
        self._paths = paths
        self._reserves = Reserves(paths, journal)
        self.journal = journal
        self._notifier = notifier
        self._generated = Generated(paths)
        self.files = MembershipFiles(paths)
        self._gate_files = GateFiles(paths)
        self._watchdog = WatchdogFiles(paths)
        self._hardware = HardwareWatchdog(paths, is_wanted=settings.wait_for_hardware_watchdog == "yes")
        self._bus = Bus()
        self._unit_monitor = UnitMonitor(
            self._bus,
            self._generated,
            self._gate_files,
            journal,
            self.feed,
            settings.of_units,
        )
        self.annotations, self.jobs = self._unit_monitor.annotations, self._unit_monitor.jobs
        self._installer = Installer(paths, self._unit_monitor, is_refusing=settings.accept_files == "no")
        self.member: RunningMember | None = None
        self.degraded_mode: DegradedMode | None = None
        self._events = EventService(
            paths, settings.history_usec, shares_output=settings.accept_files != "no"
        )
        self._enrolling = asyncio.Lock()
        enrollment = EnrollmentService(paths, startup, self.files, self._unit_monitor, self._enrolling)
        self._dispatcher = Dispatcher(self, self._events, enrollment, LockService(self._gate_files.locks))
        self.control = ControlServer(
            paths.agent_socket, self._dispatcher.waiters.ask, self._dispatcher.ask, self._dispatcher.gone
        )
        self._api_socket = paths.api_socket
        self._has_left = asyncio.Event()
        self._exclusions: asyncio.Queue[LostError] = asyncio.Queue()
        self.recovery = Recovery(settings, self.files, self._watchdog, self._enrolling)
        self._reexecution = Reexecution(startup, self._port, lambda: self.member, self._stop)
        self._has_begun = asyncio.Event()
        self._is_signalled = False

    @property
    def clients(self) -> dict[int, Client]:
        """The open client connections, by number."""
        return self.control.clients

    async def run(self) -> None:
        """Serve until cancelled."""
        again = self._reexecution
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._bus.run(), name="bus")
            tasks.create_task(self._unit_monitor.manager.run(), name="manager")
            monitor = ManagerMonitor(self._bus, self._unit_monitor.manager, self.feed)
            tasks.create_task(monitor.run(), name="manager-monitor")
            tasks.create_task(self._ping_service_manager(), name="watchdog")
            tasks.create_task(self._clean_up_after_leave(), name="leaving")
            tasks.create_task(again.after_migration(self.files), name="log")
            tasks.create_task(again.after_canceled_shutdown(self._unit_monitor), name="staying")
            tasks.create_task(self._unit_monitor.power_off_on_request(), name="poweroff")
            tasks.create_task(self._unit_monitor.report_jobs(), name="jobs")
            tasks.create_task(self._degrade_when_excluded(), name="excluded")
            tasks.create_task(again.after_recovery(self.recovery.is_committed), name="recovery")
            tasks.create_task(again.after_disk_recovery(self._reserves, self._watchdog), name="writing")
            tasks.create_task(self._keep_trying(), name="start")
            await self.begun()
            tasks.create_task(self.annotations.keep_read(), name="annotations")
            tasks.create_task(self._reserves.keep_filled(), name="reserves")

    def end(self) -> None:
        """Handle SIGTERM and SIGINT: wake until_ended(), which checks for a mask and returns."""
        self._is_signalled = True
        self.annotations.reloaded.set()

    async def until_ended(self) -> None:
        """Wait for end() or for a mask. With a mask, do the work of ExecStop=, which PID 1 has forgotten."""
        reloaded = self.annotations.reloaded
        while await reloaded.wait():
            reloaded.clear()
            if await is_masked(self._paths, self.jobs):
                if self.member is not None:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(DEPARTURE_SEC):
                            await self.member.ask(StopAgent(is_final=True))
                return
            if self._is_signalled:
                return

    async def _keep_trying(self) -> None:
        """Begin to work. While that fails, stay in degraded mode and retry (docs/safety.md, 4.11)."""
        while True:
            try:
                async with self._enrolling:
                    await self._begin()
                break
            except SynodError as error:
                await self._degrade(error)
            if self.degraded_mode is not None:
                await self.degraded_mode.yield_floating()
            await asyncio.sleep(RETRY_SEC)
        if self.degraded_mode is not None:
            self.journal.send("Leaving degraded mode.", priority=Priority.NOTICE)
        self.degraded_mode = None
        self._has_begun.set()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WORKING_SEC):
                while self.member is not None and not self.member.is_working:  # noqa: ASYNC110 (no signal)
                    await asyncio.sleep(LOOK_SEC)
        self._startup.worked()

    async def _begin(self) -> None:
        """Resume the saved membership, if there is one.

        Raises LostError if the log or the keys are missing or damaged, and another SynodError for a cause
        that may pass.
        """
        if self.member is not None:
            return  # the node has left and joined again since the last attempt
        if not self.control.is_started:
            self._gate_files.prepare()
            await self.control.start()
            await self.control.start_restricted(self._api_socket, Restricted(self._dispatcher.ask).ask)
        if not self._startup.check():
            await self._reexecution.now()
        require_known(self._paths)
        if self.files.recovery.exists():
            await self._bus.wait_connected()
            await complete_generation(self.files, self.daemon_reload)
        membership = self.files.load()
        if membership is None:
            self._notifier.ready("not a member of a cluster")
            return
        self._startup.check_replica()
        if self.degraded_mode is None:
            self._notifier.ready("reading the log")
        try:
            await self._require_runtime(membership)
            await self._start(membership)
        except NotConfiguredError:
            raise RejoinRequiredError(f"the keys in '{self.files.keys}' are missing") from None
        self.require_member().discovery.check_own_address()
        if text := contradiction(self._settings, membership):
            _logger.warning("%s", text)

    async def _require_runtime(self, membership: Membership) -> None:
        """Raise StorageError if /run is full. Before that, try to commit ``unattended`` to avoid fencing.

        The log does not need /run. An engine that has not read its units yet writes only empty files there.
        """
        try:
            self._reserves.require_runtime()
        except StorageError:
            if self.degraded_mode is None:
                await self._start(membership)
                member = self.require_member()
                await member.avoid_fencing()
                await member.stop()
                self.member = None
            raise

    async def _degrade_when_excluded(self) -> None:
        """Enter degraded mode whenever this machine turns out to be a copy, or of an earlier generation."""
        while True:
            error = await self._exclusions.get()
            if self.member is None:
                continue  # several peers have reported the same
            if isinstance(error, SupersededError):
                with contextlib.suppress(StorageError):  # the next agent would inquire again
                    self.files.mark_superseded(error)
            await self.member.stop()
            self.member = None
            # The engine will never reply. A start job that waited for it would keep the watchdog armed.
            for client in self.clients.values():
                client.disconnect()
            await self._degrade(error)

    async def _degrade(self, error: SynodError) -> None:
        """Report a new reason for degraded mode. On entering that mode, stop what depends on the lease."""
        reason = str(error)
        if self.degraded_mode is None or self.degraded_mode.reason != reason:
            kind = message_id_of(error)
            self.journal.send(reason, priority=Priority.ERR, message_id=kind, SYNOD_REASON=reason)
            self._notifier.ready(f"in degraded mode: {reason}")
        if isinstance(error, LostError | ReplicaError):
            self._port.release()
        if self.degraded_mode is not None:
            self.degraded_mode.reason = reason
            return
        manager = self._unit_monitor.manager
        self.degraded_mode = DegradedMode(reason, self._gate_files, self._watchdog, manager, self.jobs)
        self.annotations.reread()
        self._has_begun.set()
        has_void_grants = isinstance(error, DivergedError | CopyError | SupersededError)
        await self.degraded_mode.yield_lease(has_valid_grants=not has_void_grants)

    def warnings(self) -> list[str]:
        """Return the problems of this machine that will keep the agent from doing its work."""
        found = self._startup.warning(), *self.annotations.warnings, *defects.values()
        return [*self._reserves.shortages(), *filter(None, found)]

    async def foreign_files(self, digests: Mapping[str, str]) -> list[str]:
        """Return the names of the foreign files that files with these digests would replace here."""
        return await self._installer.foreign(digests)

    def changed_settings(self) -> list[str]:
        """Return the keys of synod.conf whose change is not in effect; none if the files are invalid."""
        with contextlib.suppress(ConfigError):
            return self._startup.changed_settings()
        return []

    async def begun(self) -> None:
        """Wait until it is known whether this machine is a member. No request is answered before that."""
        await self._has_begun.wait()

    async def know(self, unit: UnitName) -> None:
        """Read the annotation of a unit that PID 1 has not loaded yet."""
        view = self.member.node.view if self.member is not None else None
        is_new = view is not None and not view.is_booting and not view.state.is_adopted(unit)
        await self.annotations.know(unit, awaits_first_read=is_new)

    async def daemon_reload(self) -> None:
        """Run a daemon-reload. The unit monitor reads the annotations afterwards."""
        await self._unit_monitor.manager.daemon_reload()

    async def stop(self) -> None:
        """Stop listening and close the log and the connections. Units are not affected."""
        self._notifier.stopping()
        if self.member is not None:
            self.member.record_shutdown()
        self._startup.stopped()
        await self._stop()

    def feed(self, event: Event) -> None:
        """Pass an event to the running member, or to degraded mode. Without either, drop it."""
        node = self.member or self.degraded_mode
        if node is not None:
            node.feed(event)

    async def _start(self, membership: Membership, *, is_new: bool = False) -> None:
        soft_reboots, is_booting = await self._query_boot_state()
        await self._installer.roll_back()
        if not is_booting:
            self._gate_files.mark_booted()
        settings, files = self._settings, self.files

        def feed_from_log(event: Event) -> None:
            if isinstance(event, PersistFailed) and membership.log == EMBEDDED:
                self._reexecution.has_write_failed.set()
            self.feed(event)

        async with contextlib.AsyncExitStack() as undo:
            log = open_log(settings, files, membership, feed_from_log, is_new=is_new)
            undo.push_async_callback(log.close)
            sockets = [undo.enter_context(one) for one in self._port.open(membership.port)]
            self.member = RunningMember(
                membership=membership,
                files=files,
                boot=boot_id(self._paths, soft_reboots),
                is_booting=is_booting,
                gate_files=self._gate_files,
                watchdog=self._watchdog,
                hardware_watchdog=self._hardware,
                unit_monitor=self._unit_monitor,
                installer=self._installer,
                journal=self.journal,
                clients=self._dispatcher,
                left=self._has_left.set,
                log=log,
                migration=Migration(settings, files, membership, self._reexecution.moved.put_nowait),
            )
            undo.pop_all()
        self._events.attach(self.member, self._unit_monitor, self.journal)
        networks.serve_peers(self.member.calls)
        survey.serve_peers(self, self.member.calls)
        self.member.start(sockets[0], sockets[1], settings.address, self._exclusions.put_nowait)
        self.member.run_optional("the order of the shutdown", self._unit_monitor.shutdown_order.run)
        self._reserves.keep_for(has_log=membership.log == EMBEDDED)
        self._notifier.status(f"node '{membership.node}' of cluster '{membership.cluster}'")
        # The boot may have ended since the query above, while there was no engine to get that event.
        if self._unit_monitor.manager.has_seen_boot_end:
            self.feed(BootOver())
        if self._unit_monitor.is_stopping:
            self.feed(ShutdownBegun())
        self.annotations.reread()

    async def _query_boot_state(self) -> tuple[int, bool]:
        """Query PID 1 for the number of soft-reboots, and whether the machine is still booting.

        Retry until PID 1 answers: a wrong incarnation would void the grants of running units.
        """
        manager = self._unit_monitor.manager
        while True:
            await self._bus.wait_connected()
            try:
                return await manager.soft_reboots(), not await manager.boot_is_over()
            except SynodError as error:
                _logger.warning("PID 1 does not answer, retrying: %s", error)
                await asyncio.sleep(RETRY_SEC)

    def reload(self) -> None:
        """Read the annotations again. Settings take effect only when the agent starts."""
        self.annotations.reread()

    async def _ping_service_manager(self) -> None:
        """Ping PID 1, and shorten WatchdogSec= so that a hung agent is restarted before its lease ends.

        The unit's own value applies until the node has registered, because reading the log may take long.
        """
        longest = self._notifier.watchdog_usec
        while longest is not None:
            node = self.member.node if self.member is not None else None
            timeout = longest
            if node is not None and node.view.is_registered and node.lease.timing.restarts_hung_agent:
                timeout = min(node.lease.timing.hang, longest)
            self._notifier.watchdog(timeout)
            await CoalescedTimer(min(timeout / 3, PING_USEC) / USEC_PER_SEC).take()

    # Joining and leaving a cluster

    @contextlib.asynccontextmanager
    async def enroll(self, membership: Membership) -> AsyncIterator[RunningMember]:
        """Start a new membership. It is saved after the block, or deleted if that raises a SynodError."""
        try:
            await self._start(membership, is_new=True)
            yield self.require_member()
            self.files.save(membership)
        except SynodError:
            await self._undo()
            raise
        await self.daemon_reload()

    def require_member(self) -> RunningMember:
        """Return the running member. Raises NotConfiguredError if this machine is not a member."""
        if self.member is None:
            raise NotConfiguredError(
                "this node is not a member of a cluster; "
                "create a cluster with 'synodctl init', or join one with 'synodctl join'"
            )
        return self.member

    def forget(self) -> None:
        """Schedule the deletion of this node's membership."""
        self._has_left.set()

    async def _undo(self) -> None:
        member, self.member, self.degraded_mode = self.member, None, None
        if member is not None:
            await member.stop()
        self._port.release()
        self._reserves.forget()
        self._reexecution.has_write_failed.clear()
        self.files.forget()
        self._gate_files.allow_soft_reboot()

    async def _stop(self) -> None:
        await self.control.stop()
        if self.member is not None:
            await self.member.stop()

    async def _clean_up_after_leave(self) -> None:
        """Delete the membership after the node has left. Its annotated units become ordinary units."""
        while True:
            await self._has_left.wait()
            self._has_left.clear()
            self._dispatcher.waiters.refuse_starts()
            await asyncio.sleep(FLUSH_SEC)
            asked = list(self.clients.values())
            async with self._enrolling:
                await self._undo()
            self._watchdog.set_deadline(None)
            self._gate_files.remove_lease()
            for unit in self._gate_files.grants():
                self._gate_files.remove_grant(unit)
            for unit in self._gate_files.up_units():
                self._gate_files.mark_down(unit)
            self._gate_files.remove_saved_states()
            self._generated.forget()
            self._notifier.status("not a member of a cluster")
            try:
                await self._unit_monitor.manager.daemon_reload()
            except SynodError as error:
                _logger.warning("The daemon-reload failed; units stay gated until you repeat it: %s", error)
            for client in asked:
                self._dispatcher.dismiss(client)
