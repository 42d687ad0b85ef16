# SPDX-License-Identifier: LGPL-2.1-or-later
"""Degraded mode: an agent that cannot work, but keeps its machine from being reset (docs/safety.md, 4.11).

The causes are a log or keys that cannot be used, an invalid synod.conf, a port that is in use, a full /run,
a crash loop, a log that this node cannot follow, a machine that is a copy of a member, and a recovery of the
cluster without this node. The agent opens no log and no stream. To the other nodes it looks like a node
whose agent is not running; with a stream, they would assume that it has its lease. It still answers
synodctl. Except in the last two cases, the daemon keeps trying to leave this mode.

Invariant 1: no exclusive unit starts on this node, not even by Restart=.
Invariant 2: if the watchdog is armed, exclusive units are stopped in order before it resets the machine,
    because nothing renews the lease. Without a watchdog they keep running: the other nodes know that the
    node is unattended, or have a fence device for it. Units whose grants came from a wrong state, and the
    units of a copy, always stop. As in engine/fencing/forced_stop.py, units and their parts are killed
    shortly before the deadline, and the watchdog stays armed if a required stop command has not succeeded.
    The holders of enforced locks count as exclusive units. Anchored units do not need the lease.
Invariant 3: the units of expiring tickets always stop in that way, because nothing renews their leases.
Invariant 4: between the attempts to leave this mode, floating units are stopped if they have lost a
    provider or a check has failed. Other units are left to the engine, which knows of a pause.
"""

import asyncio
import logging
from collections.abc import Callable, Container
from contextlib import suppress
from dataclasses import replace
from typing import Final

from synod.agent.local.control_socket import Client
from synod.agent.local.jobs import RECHECK_SEC, JobRunner
from synod.base.errors import (
    CopyError,
    LostError,
    RefusedError,
    StorageError,
    SupersededError,
    SynodError,
    TimedOutError,
    UnknownVersionError,
)
from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_SEC, Usec, sooner
from synod.engine.cluster.departure import LOCK_GRACE_USEC
from synod.engine.fencing.forced_stop import REPEAT_USEC
from synod.engine.fencing.watchdog import RESET_USEC
from synod.engine.protocol.effects import KillUnits
from synod.engine.protocol.events import Event, SpecsLoaded
from synod.host.runtime_files import GateFiles
from synod.host.systemd.manager import Manager
from synod.host.watchdog import WatchdogFiles
from synod.loop.clock import now
from synod.model.local_locks import LockRefusal, LockState
from synod.model.locks import LockRequest, leave_obstacle
from synod.model.saved_state import SavedExclusiveRun, SavedPerNodeRun, SavedState, anchors_in, deadlines_in
from synod.model.spec import Reaction, UnitSpec
from synod.model.unit_state import deadline_of, is_mount, mount_users_of

STOP_SEC: Final = 300.0
"""How long units may take to stop before ``leave`` gives up. A working member has the same limit."""
KILL_USEC: Final = Usec(USEC_PER_SEC)
"""How long before the watchdog's deadline the units are killed. The length of the lease may be unknown."""

_logger = logging.getLogger(__name__)


def message_id_of(error: SynodError) -> MessageId:
    """Return the journal's message id for a cause of degraded mode."""
    match error:
        case CopyError():
            return MessageId.NODE_COPIED
        case SupersededError():
            return MessageId.NODE_SUPERSEDED
        case UnknownVersionError():
            return MessageId.DEGRADED  # the catalog's cure for lost data would delete the files
        case _:
            return MessageId.MEMORY_LOST if isinstance(error, LostError) else MessageId.DEGRADED


class DegradedMode:
    """Keeps this node's units safe until the agent can work, or the node leaves."""

    def __init__(
        self, reason: str, gate_files: GateFiles, watchdog: WatchdogFiles, manager: Manager, jobs: JobRunner
    ) -> None:
        """Block all starts of exclusive units. Raises StorageError if that fails."""
        self.reason = reason
        """A single line that describes the problem and its solution."""
        self._gate_files = gate_files
        self._watchdog = watchdog
        self._manager = manager
        self._jobs = jobs
        self._exclusive: dict[UnitName, bool] = {}
        self._floating: dict[UnitName, UnitSpec] = {}
        self._checked: set[UnitName] = set()
        self.failed_checks: set[UnitName] = set()
        """The units that synod-health@ has reported since the last yield_floating()."""
        self._incomplete: dict[UnitName, UnitName] = {}
        """The units and parts whose stop is not proved, each with its unit."""
        self._has_read = asyncio.Event()
        self._had_lease_file = gate_files.remove_lease()
        """If False, an earlier agent may have begun the stops, so a unit that is already down counts too."""

    def feed(self, event: Event) -> None:
        """Record which units are exclusive or floating, and ignore all other events."""
        if isinstance(event, SpecsLoaded):
            self._exclusive = {spec.unit: spec.is_exclusive for spec in event.specs}
            self._floating = {spec.unit: spec for spec in event.specs if spec.is_floating}
            obeying = (
                one for one in event.specs if one.is_managed and one.when_failed is not Reaction.IGNORE
            )
            self._checked = {spec.unit for spec in obeying if spec.health_check}
            self._has_read.set()

    def answer(self, client: Client, verb: str) -> None:
        """Reply to a waiter immediately: refuse a start, and let a stop proceed."""
        # During the boot, succeed instead, so that PID 1 skips the unit (docs/safety.md, 4.3).
        if verb in ("place", "want") and self._gate_files.is_booted:
            client.answer(ExitStatus.FAILURE, self.reason)
        else:
            client.answer(ExitStatus.SUCCESS)

    async def yield_lease(self, *, has_valid_grants: bool = True) -> None:
        """Stop the exclusive units if the watchdog is armed for them, or their grants may be invalid."""
        try:
            if not has_valid_grants and self._bound_locks():  # no signal stops the kernel
                self._watchdog.set_deadline(sooner(self._watchdog.deadline, Usec(now() + RESET_USEC)))
            if self._watchdog.deadline is None and has_valid_grants:
                self._revoke_locks(kill_at=None)
                await self._yield_tickets()
                self._require_tickets_ended()
            else:
                await self.clear(anchors_in(self._gate_files.saved_states()) if has_valid_grants else ())
        except SynodError as error:
            _logger.warning("An armed watchdog will reset this machine: %s", error)

    async def yield_floating(self) -> None:
        """Stop each floating unit that follows a unit which has ended, and cannot start again in this mode.

        An address would otherwise stay without its service, and no other node could add it.
        """
        failed, self.failed_checks = self.failed_checks & self._checked, set()
        for unit, spec in self._floating.items():
            is_sick = not failed.isdisjoint((unit, *spec.colocate_with))
            if (await self._jobs.read(unit)).is_up and (is_sick or await self._has_lost_provider(spec)):
                cause = "a health check has failed" if is_sick else "a unit that it follows has ended"
                _logger.warning("Stopping '%s': %s.", unit, cause)
                with suppress(SynodError):  # the next call tries again
                    self._gate_files.remove_grant(unit)
                    await self._manager.stop_unit(unit, urgent=True)

    async def _has_lost_provider(self, spec: UnitSpec) -> bool:
        """Whether a unit in ColocateWith= has failed, or is inactive and also in BindsTo=."""
        states = await asyncio.gather(*map(self._jobs.read, spec.colocate_with))
        ended = (seen for seen in states if seen.is_gone and not seen.is_batch)
        return any(seen.active == "failed" or seen.unit in spec.binds_to for seen in ended)

    async def leave(self) -> None:
        """Like clear(), but raise RefusedError at once if a lock is bound."""
        if reason := leave_obstacle(self._bound_locks()):
            raise RefusedError(f"this node has not left the cluster: {reason}")
        await self.clear()

    def _bound_locks(self) -> list[LockRequest]:
        return [lock.request for lock in self._gate_files.locks.take_over() if lock.is_bound]

    async def clear(self, spared: Container[UnitName] = ()) -> None:
        """Stop all exclusive units but ``spared``, then disarm the watchdog.

        Raises TimedOutError if they do not stop, and RefusedError if the watchdog must stay armed.
        """
        deadline = self._watchdog.deadline
        kill_at = now() + LOCK_GRACE_USEC if deadline is None else deadline - KILL_USEC
        self._revoke_locks(kill_at)
        await self._has_read.wait()
        # A grant file without an annotation belongs to a unit that was annotated when it started.
        units = {**dict.fromkeys(self._gate_files.grants(), True), **self._exclusive}
        for unit, saved in self._gate_files.saved_states().items():
            if isinstance(saved, SavedExclusiveRun) and saved.unannotated_epoch:
                units[unit] = True
        try:
            async with asyncio.timeout(STOP_SEC), asyncio.TaskGroup() as tasks:
                tasks.create_task(self._await_lock_holders(kill_at))
                tasks.create_task(self._yield_tickets())
                for unit in [
                    unit for unit, is_exclusive in units.items() if is_exclusive and unit not in spared
                ]:
                    tasks.create_task(self._stop(unit, lambda: self._watchdog.deadline))
        except TimeoutError:
            raise TimedOutError("this node's units did not stop in time; see: systemctl list-jobs") from None
        if self._incomplete and self._watchdog.deadline is not None:
            raise RefusedError(f"the stop of {', '.join(self._incomplete)} is not proved")
        self._watchdog.set_deadline(None)
        self._require_tickets_ended()

    async def _yield_tickets(self) -> None:
        """Stop the units that have the deadline of a ticket, and remove that deadline if they are down."""
        files, saved = self._gate_files, self._gate_files.saved_states()
        deadlines = deadlines_in(saved)
        if not deadlines:
            return
        await self._has_read.wait()
        async with asyncio.TaskGroup() as tasks:
            for unit in deadlines:
                tasks.create_task(self._stop_for_ticket(unit, saved.get(unit, SavedPerNodeRun())))
        failed = self._incomplete.values()
        if not any(times.needs_reset or unit in failed for unit, times in deadlines.items()):
            self._watchdog.set_ticket_deadline(None)
            for unit in deadlines:
                files.remove_saved_state(deadline_of(unit))

    async def _stop_for_ticket(self, unit: UnitName, run: SavedState) -> None:
        is_per_node = self._exclusive.get(unit) is False
        if is_per_node and isinstance(run, SavedPerNodeRun) and (await self._jobs.read_retrying(unit)).is_up:
            with suppress(StorageError):  # a full /run must not prevent the stop
                self._gate_files.write_saved_state(unit, replace(run, is_start_pending=True))
        await self._stop(unit, lambda: self._watchdog.ticket_deadline)

    def _require_tickets_ended(self) -> None:
        if self._watchdog.ticket_deadline is not None:
            raise RefusedError("a unit of a ticket has not stopped cleanly, or has LossPolicy=fence")

    def _revoke_locks(self, kill_at: int | None) -> None:
        """Refuse the waiting requests and tell the holders. Without ``kill_at``, enforced locks stay."""
        files, reason = self._gate_files.locks, "the agent is in degraded mode; see: synodctl status"
        for lock in files.take_over():
            if lock.state is LockState.WAITING:
                files.update(lock.refused(LockRefusal.OTHER, reason))
            elif lock.is_bound:
                continue
            elif lock.state is LockState.HELD and (kill_at is not None or not lock.is_enforced):
                files.update(lock.lost(reason, kill_at or 0))

    async def _await_lock_holders(self, kill_at: int) -> None:
        files = self._gate_files.locks
        while left := [lock for lock in files.open.values() if lock.is_enforced]:
            if now() >= kill_at:
                for lock in left:
                    if lock.state is LockState.REVOKED:
                        files.update(lock.overdue())
                self._jobs.kill_lock_holders()
            await asyncio.sleep(REPEAT_USEC / USEC_PER_SEC)

    async def _stop(self, unit: UnitName, reset_at: Callable[[], Usec | None]) -> None:
        """Close the gate, then stop the unit until it has no job and no process (docs/safety.md, 2.2)."""
        self._gate_files.remove_grant(unit)
        seen = await self._jobs.read_retrying(unit)
        live = [one.unit for one in (seen, *seen.parts) if not one.is_still]
        async with asyncio.TaskGroup() as tasks:
            killing = tasks.create_task(self._kill_when_overdue(live or [unit], reset_at))
            while not seen.is_gone:
                if not seen.is_still:
                    with suppress(SynodError):  # the unit is read again, whatever the job's result
                        await self._manager.stop_unit(unit, urgent=True)
                await asyncio.sleep(RECHECK_SEC)
                seen = await self._jobs.read_retrying(unit)
            killing.cancel()
        if mounts := [one.unit for one in seen.unproved if is_mount(one.unit)]:
            for mount in mounts:
                with suppress(SynodError):  # the unit then keeps its record
                    await self._manager.start_unit(mount_users_of(mount), urgent=True)
            seen = await self._jobs.read_retrying(unit)
        for one in (seen, *seen.parts):
            was_stopped_for_lease = one.unit in live or not self._had_lease_file
            if one.remains or (one.is_stop_incomplete and was_stopped_for_lease):
                self._incomplete[one.unit] = unit

    async def _kill_when_overdue(self, units: list[UnitName], reset_at: Callable[[], Usec | None]) -> None:
        while (deadline := reset_at()) is not None:
            await asyncio.sleep(max(deadline - KILL_USEC - now(), REPEAT_USEC) / USEC_PER_SEC)
            self._jobs.kill(KillUnits(units=tuple(units), at=now()))
