# SPDX-License-Identifier: LGPL-2.1-or-later
"""A running member: connects the engine to its log, its streams, gossip and the local machine."""

import asyncio
import contextlib
import logging
import signal
import socket
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import replace
from functools import cached_property, partial
from typing import Final

from synod.agent.local.clock import CoalescedTimer, hardware_id, wall_clock
from synod.agent.local.fencer import Fencer
from synod.agent.local.installer import Installer, failures
from synod.agent.local.unfencing import UnfencingMonitor, disk_warning
from synod.agent.local.unit_monitor import UnitMonitor
from synod.agent.local.watchdog import WatchdogMonitor, watch_hardware
from synod.agent.member.calls import Calls
from synod.agent.member.certificate import CertificateRenewal
from synod.agent.member.discovery import Discovery
from synod.agent.member.enrollment import JoinAuthorizer, choose_issuers
from synod.agent.member.executor import Clients, Executor
from synod.agent.member.gossip import GOSSIP_KIND, GossipService, facts_of_host
from synod.agent.member.instances import InstanceReporter
from synod.agent.member.key_service import KeyService
from synod.agent.member.link_monitor import LinkMonitor
from synod.agent.member.link_prober import LinkProber
from synod.agent.member.log_backend import Log
from synod.agent.member.log_migration import Migration
from synod.agent.member.membership import Member, Membership, MembershipFiles, is_save_due
from synod.agent.member.streams import Streams, log_refusal
from synod.agent.member.unit_names import UnitNames
from synod.agent.sites.service import SiteService
from synod.base.errors import (
    IndefiniteError,
    LostError,
    NotQuorateError,
    RefusedError,
    StorageError,
    SynodError,
)
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.links import split_addresses
from synod.base.refusals import Refusals
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.link_status import is_alive
from synod.engine.cluster.suspicion import ADDRESS
from synod.engine.context.defects import SLICE_USEC
from synod.engine.node import Node
from synod.engine.protocol.effects import Effect
from synod.engine.protocol.events import (
    ClientGone,
    Event,
    Forged,
    LockClosed,
    RequestReceived,
    Tick,
    make_batch,
)
from synod.engine.protocol.requests import Admit, Request, StopAgent
from synod.host.journal import Journal
from synod.host.paths import Paths
from synod.host.runtime_files import GateFiles
from synod.host.systemd.logind import SleepInhibitor
from synod.host.watchdog import HardwareWatchdog, WatchdogFiles
from synod.loop.clock import now
from synod.loop.host import Host
from synod.loop.tasks import keep_trying, note_defect, spawn
from synod.loop.writes import Writes
from synod.model.commands import NodeState, Origin
from synod.model.rows import boot_of
from synod.model.unit_state import LocalUnit
from synod.net.join import Issuer, JoinService
from synod.net.keys import load_identity

GUARD_SEC: Final = 0.5
"""The interval between checks of the gate files. A start in between is detected as a rogue instance."""
REFRESH_SEC: Final = 2.0
"""The interval between checks that the member list on disk matches the log."""
UNATTENDED_SEC: Final = 10.0
"""How long avoid_fencing() waits for its two commits. Enough for several elections."""

_logger = logging.getLogger(__name__)


class TimedNode:
    """Interrupts a long step, so that the engine can end an endless loop in its work for a unit."""

    def __init__(self, node: Node) -> None:
        self._node = node
        signal.signal(signal.SIGVTALRM, lambda *_: node.view.defects.count_slice())

    @property
    def deadline(self) -> Usec | None:
        """See ``Node``."""
        return self._node.deadline

    def step(self, event: Event, now: Usec) -> tuple[Effect, ...]:
        """See ``Node``. The timer counts processor time, so neither load nor a pause advances it."""
        signal.setitimer(signal.ITIMER_VIRTUAL, SLICE_USEC / USEC_PER_SEC, SLICE_USEC / USEC_PER_SEC)
        try:
            return self._node.step(event, now)
        finally:
            signal.setitimer(signal.ITIMER_VIRTUAL, 0)


class RunningMember:
    """A member of a cluster, from start() to stop()."""

    def __init__(
        self,
        *,
        membership: Membership,
        files: MembershipFiles,
        boot: str,
        is_booting: bool,
        gate_files: GateFiles,
        watchdog: WatchdogFiles,
        hardware_watchdog: HardwareWatchdog,
        unit_monitor: UnitMonitor,
        installer: Installer,
        journal: Journal,
        clients: Clients,
        left: Callable[[], None],
        log: Log,
        migration: Migration,
    ) -> None:
        """Build the components. ``log`` must deliver its events to feed()."""
        self.membership, self.hardware_watchdog = membership, hardware_watchdog
        self._files, self._gate_files, self._watchdog = files, gate_files, watchdog
        self._clients, self._annotations, self._installer = clients, unit_monitor.annotations, installer
        self._count, self._rows_seen, self._refused_joins = 0, 0, Refusals()
        self._asked: dict[int, asyncio.Future[tuple[int, str]]] = {}
        self._registered, self._members_saved_at = asyncio.Event(), now()
        self._files_timer, self._members_timer = CoalescedTimer(GUARD_SEC), CoalescedTimer(REFRESH_SEC)
        self._writes, self._saving, self._has_unsaved_members = Writes(), asyncio.Lock(), asyncio.Event()
        self._identity = identity = load_identity(files.keys)
        boot = gate_files.incarnation(boot)
        self._log, self._migration = log, migration
        self.node = node = self._make_node(boot, gate_files, is_booting=is_booting)
        authorizer = JoinAuthorizer(files, membership, self)
        join = JoinService(authorizer.greet, authorizer.authorize, self._refused_join)
        others = tuple(member for member in membership.members if member.name != membership.node)
        self._streams = Streams(identity, others, join, self.feed, lambda: not node.view.is_registered)
        self.certificate = CertificateRenewal(files.keys, identity, self._streams)
        self.keys = KeyService(files.keys, membership, node, self._streams, self._writes)
        self.sites = SiteService(node, identity, self._streams.pool, authorizer.greet, self.feed, self.ask)
        self._streams.watch = self._gossip_service = self._make_gossip(journal)
        self._fencer = Fencer(membership.node, self._others, self.feed, journal, boot=self._boot_of)
        executor = Executor(
            node=membership.node,
            boot=boot,
            log=log,
            streams=self._streams,
            site_links=self.sites.links,
            gossip=self._gossip_service,
            jobs=unit_monitor.jobs,
            watch_data=unit_monitor.annotations.data.watch,
            gate_files=gate_files,
            journal=journal,
            clients=self,
            activation_filter=unit_monitor.activation_filter,
            watchdog=watchdog,
            fencer=self._fencer,
            order_disks=unit_monitor.annotations.disks.attach(),
            power_off=unit_monitor.must_power_off.set,
            left=left,
            log_closed=migration.closed,
        )
        self._host = Host[Event, Effect](TimedNode(node), executor.perform, Tick(), make_batch())
        unit_monitor.watched.is_observed = lambda unit: node.view.observed(unit) != LocalUnit(unit=unit)
        self._sleep, self.unit_names = SleepInhibitor(), UnitNames(node.view, unit_monitor, self.ask)
        self._observers: list[Callable[[], None]] = [
            partial(installer.notice, node.view),
            self.unit_names.notice,
            self.keys.notice,
        ]
        self.observe(self._notice)
        self._host.observers += (self._streams.pool.keep_alive, self._notify)
        self._tasks: list[asyncio.Task[None]] = []

    @cached_property
    def calls(self) -> Calls:
        """The calls between members. They are served from the first use on."""
        return Calls(self._identity, self._streams)

    def run_until_stopped(self, work: Coroutine[None, None, None]) -> None:
        """Start a task that stop() cancels."""
        self._tasks = [*(task for task in self._tasks if not task.done()), spawn(work)]

    def run_optional(self, name: str, work: Callable[[], Awaitable[None]]) -> None:
        """Like run_until_stopped(), for work whose errors must not end the agent (loop/tasks.py)."""
        self.run_until_stopped(keep_trying(name, work))

    def _make_gossip(self, journal: Journal) -> GossipService:
        service = GossipService(
            node=self.membership.node,
            keys=self.keys.keyring,
            heard=self._streams.heard,
            send_frame=self._streams.send_frame,
            feed=self.feed,
            journal=journal,
            facts=facts_of_host() | {ADDRESS: self.membership.address},
            may_send=lambda: self._streams.was_accepted,
        )
        self._streams.receive_frames(GOSSIP_KIND, service.receive)
        return service

    def _make_node(self, boot: str, gate_files: GateFiles, *, is_booting: bool) -> Node:
        """Build the engine from the files in /run, after removing grant files of other incarnations."""
        grants = gate_files.grants()
        for unit, one in grants.items():
            if one is None or one.incarnation != boot:
                gate_files.remove_grant(unit)
        gate_files.take_over()
        gate_files.forbid_soft_reboot()
        node = Node(
            name=self.membership.node,
            boot=boot,
            agent=now(),
            log_core=self._log.core,
            lease=self._log.lease,
            origin=Origin(hardware=hardware_id(), ended=self._files.ended_incarnation(boot)),
            is_booting=is_booting,
            members={member.name: member.role for member in self.membership.members},
            gates={unit: one.epoch for unit, one in grants.items() if one and one.incarnation == boot},
            up_files=gate_files.up_units(),
            stops=gate_files.stops(),
            saved_states=gate_files.saved_states(),
            watchdog_deadline=self._watchdog.deadline,
        )
        node.resume_locks(gate_files.locks.take_over(lambda number: self.feed(LockClosed(id=number))))
        return node

    def start(
        self,
        streams: socket.socket,
        datagrams: socket.socket,
        address: str,
        excluded: Callable[[LostError], None],
    ) -> None:
        """Serve the bound sockets, and start the background tasks.

        ``address`` and ``excluded`` are passed to Discovery.
        """
        own_link = LinkMonitor(address or self.membership.address, self._gossip_service.own_link_changed)
        self.discovery = Discovery(self, self._identity, self._streams, own_link, address, excluded)
        gossip, alive = self._gossip_service, partial(is_alive, self.node.view, self.node.suspicions)
        self._prober = LinkProber(self._streams, gossip.endpoint, alive, gossip.publish)
        self._count_links()
        self.observe(self.sites.notice)
        self._gossip_service.start("", self.membership.port, datagrams)
        self._streams.start("", self.membership.port, streams)
        hardware, view = watch_hardware(self.hardware_watchdog, self.feed), self.node.view
        for work in self._keep_files(), self._migration.run(), own_link.run(), hardware:
            self.run_until_stopped(work)
        self.run_optional("the updates of the members", self._keep_members)
        self.run_optional("the renewal of the certificate", self.certificate.run)
        self.run_optional("the search for members", self.discovery.run)
        self.run_optional("the installation of unit files", partial(self._installer.run, view, self.ask))
        self.run_optional("the updates of aliases and templates", self.unit_names.run)
        self.run_optional(
            "the removal of instances", InstanceReporter(view, self._annotations, self.ask).run
        )
        self.run_optional("the rotation of keys", partial(self.keys.run, gossip.publish))
        self.run_optional("the probes of links", self._prober.run)
        self.run_optional("the saving of the members", self._save_members)

    def _count_links(self) -> None:
        count = self._gossip_service.endpoint.link_count = len(split_addresses(self.membership.address))
        self._streams.pool.set_link_count(count)

    async def change_membership(self, change: Callable[[Membership], Membership]) -> None:
        """Change the membership, on disk first, after any earlier change. Raises StorageError."""
        async with self._saving:
            membership = change(self.membership)
            await self._writes.run(partial(self._files.save, membership))
            self.membership = membership
        self._count_links()
        self._gossip_service.publish(ADDRESS, membership.address)

    def record_shutdown(self) -> None:
        """If a shutdown has stopped all exclusive units, record that for the next boot."""
        if self.node.has_ended:
            try:
                self._gate_files.allow_soft_reboot()
                self._files.save_ended_incarnation(self.node.view.boot)
            except StorageError as error:
                _logger.warning("The next boot may have to wait for the end of the lease: %s", error)

    async def stop(self) -> None:
        """Stop, after finishing the queued writes and sending the queued messages."""
        self._host.close()
        self.sites.stop()
        self._gossip_service.stop()
        self._sleep.set(is_wanted=False)
        for task in (*self._tasks, *self._fencer.tasks):
            task.cancel()
        await self._log.close()
        await self._streams.stop()
        await self._writes.close()

    def observe(self, observer: Callable[[], None]) -> None:
        """Call a function whenever the engine has handled events or a tick of its timer. It is optional."""
        self._observers.append(observer)

    def _notify(self) -> None:
        for observer in self._observers:
            try:
                observer()
            except Exception as error:  # noqa: BLE001 (an error of the engine has already ended the agent)
                note_defect("the tracking of the cluster's state", error)

    def feed(self, event: Event) -> None:
        """Pass an event to the engine, and execute the resulting effects. Work for the log is batched."""
        self.node.set_boot_time(wall_clock() - now())  # the time of day may be set at any moment
        self._host.feed(event)

    def _notice(self) -> None:
        if self.node.view.is_registered:
            self._registered.set()
        if self.node.view.row_changes != self._rows_seen:
            self._rows_seen = self.node.view.row_changes
            self._annotations.set_logged(self.node.state.rows, self.node.requested_units)

    @property
    def is_working(self) -> bool:
        """Whether this agent has read its units and renewed the lease, or needs none."""
        return self.node.view.are_units_read and (self.node.lease.is_fresh or self.node.lease.is_suspended)

    async def catch_up(self, seconds: float) -> bool:
        """Wait up to ``seconds`` until this node has applied its own registration; return whether it has."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._registered.wait(), seconds)
        return self._registered.is_set()

    async def avoid_fencing(self) -> None:
        """Commit ``unattended`` if this node relies on a fence device, which would otherwise power it off.

        Also commit it if no watchdog is announced, because the expiry of the lease then permits no takeover.
        Gives up without a quorum, and leaves at least half of an armed watchdog's time for stopping units.
        """
        seconds, deadline = UNATTENDED_SEC, self._watchdog.deadline
        if deadline is not None:
            seconds = min(seconds, (deadline - now()) / USEC_PER_SEC / 2)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._registered.wait()
                state, me = self.node.state, self.membership.node
                if self.node.view.relies_on_device or not state.nodes[me].has_watchdog:
                    await self.ask(StopAgent())

    async def require_ready_to_move(self) -> str:
        """Return the backend to migrate to. Raises RefusedError with the first obstacle to a migration."""
        nodes = [name for name, row in self.node.state.nodes.items() if row.state is not NodeState.LEFT]
        for name, is_there in self._others().items():
            if name in nodes and not is_there:
                raise RefusedError(f"'{name}' must be online for the migration; bring it back, or remove it")
        return await self._migration.require_ready(nodes)

    # Requests from within the agent, which have negative client numbers

    async def ask(self, request: Request) -> tuple[int, str]:
        """Send a request to the engine, and return the exit status and the text of its reply."""
        self._count -= 1
        number = self._count
        answered: asyncio.Future[tuple[int, str]] = asyncio.get_running_loop().create_future()
        self._asked[number] = answered
        try:
            self.feed(RequestReceived(client=number, request=request))
            return await answered
        finally:
            del self._asked[number]
            if not answered.done() or answered.cancelled():
                self.feed(ClientGone(client=number))

    def answer(self, client: int, status: int, text: str) -> None:
        """Pass a reply to the client, or to the waiting call of ask()."""
        if client >= 0:
            self._clients.answer(client, status, text)
        elif client in self._asked and not self._asked[client].done():
            self._asked[client].set_result((status, text))

    def status(self, client: int, text: str) -> None:
        """Pass a status line to an external client."""
        if client >= 0:
            self._clients.status(client, text)

    def extend(self, client: int, span: Usec) -> None:
        """Pass an extension of the timeout to an external client."""
        if client >= 0:
            self._clients.extend(client, span)

    @property
    def gossip(self) -> dict[str, int | dict[str, int]]:
        """The gossip diagnostics for ``synodctl status``."""
        return self._gossip_service.figures

    @property
    def warnings(self) -> list[str]:
        """The problems of the address, certificate, fence devices and files, for ``synodctl status``."""
        own = filter(None, [self.discovery.warning, self.certificate.warning, disk_warning(Paths())])
        return [*own, *self._fencer.warnings, *failures(self.node.state)]

    @property
    def refused(self) -> dict[str, int]:
        """The numbers of refusals since this agent started, for ``synodctl status``."""
        return {
            "connections": self._streams.refusals.count,
            "joins": self._refused_joins.count,
            "messages": self.node.refused_messages + self._streams.undecodable.count,
        }

    # Admission of nodes

    def _refused_join(self, address: str, reason: str) -> None:
        log_refusal(self._refused_joins, address, f"Refused a join from {address}: {reason}")

    async def admit(self, request: Admit) -> None:
        """Check or commit the admission of a node. Raises SynodError with the reason if that fails."""
        status, text = await self.ask(request)
        if status:
            raise as_error(status, text)

    def members(self) -> tuple[Member, ...]:
        """List all members according to the log."""
        return tuple(Member.of(row) for row in self.node.state.nodes.values() if not row.is_former)

    def issuers(self) -> tuple[Issuer, ...]:
        """List the members to which this node refers a joining node."""
        online = {name for name, row in self.node.state.nodes.items() if row.state is NodeState.ONLINE}
        return choose_issuers(self._streams.members, set(self._streams.connected), online)

    def _others(self) -> dict[NodeName, bool]:
        """Map each other member to whether it is online and connected to this node."""
        view = self.node.view
        return {
            name: row.state is NodeState.ONLINE and view.is_in_contact(name)
            for name, row in view.state.nodes.items()
            if name != view.me
        }

    def _boot_of(self, name: NodeName) -> str:
        row = self.node.state.nodes.get(name)
        return boot_of(row.boot) if row is not None else ""

    async def _keep_files(self) -> None:
        """Undo other processes' changes to the gate files. A unit that started through them is rogue.

        Also check that the watchdog's process runs.
        """
        trouble, watchdog = "", WatchdogMonitor(self._watchdog, self.feed)
        unfencing = UnfencingMonitor(Paths(), self.node.view, self.node.lease, self.feed)
        while True:
            unfencing.check(now())
            watchdog.check(now())
            await self._files_timer.take()
            try:
                for text in self._gate_files.repair():
                    self.feed(Forged(text=text))
            except StorageError as error:
                if str(error) != trouble:
                    _logger.warning("Cannot check or repair the gate files, retrying: %s", error)
                trouble = str(error)

    def _update_members(self) -> bool:
        """Adapt the streams to the log, and have the member list saved. Return whether it is saved."""
        self._streams.keep_pace(has_devices=any(row.fences for row in self.node.state.nodes.values()))
        if (members := self.members()) != self.membership.members:
            self._streams.keep_only([member.name for member in members])
            age_sec = (now() - self._members_saved_at) / USEC_PER_SEC
            if is_save_due(self.membership.members, members, self.node.state.mesh, age_sec):
                self._has_unsaved_members.set()
        return members == self.membership.members

    async def _save_members(self) -> None:
        """Save the member list when that is due. The disk may hang, so nothing else waits for it."""
        trouble = ""
        while True:
            await self._has_unsaved_members.wait()
            try:
                await self.change_membership(lambda own: replace(own, members=self.members()))
                self._members_saved_at = now()
            except StorageError as error:
                if str(error) != trouble:
                    _logger.warning("Cannot save the members, retrying: %s", error)
                trouble = str(error)
            self._has_unsaved_members.clear()

    async def _keep_members(self) -> None:
        """Periodically save the member list for the next start, and close the streams of removed members.

        Also keep watching the units that this node is responsible for, even if their annotations are gone,
        and block sleep while it holds a grant or an enforced lock.
        """
        seen, updated = (0, 0), 0
        while True:
            await self._members_timer.take()
            if seen != (news := (self.node.state.applied, self.node.readiness.sequence)):
                # Only after a change, because listing the tracked units visits every unit.
                seen = news
                self._annotations.track(self.node.tracked_units)
                self._sleep.set(is_wanted=self.node.view.me in self.node.view.grant_holders)
            if not self.node.view.is_registered:
                continue
            applied = self.node.state.applied
            is_changed = updated != applied  # an idle node must not visit every member
            self._fencer.tick()
            if is_changed and self._update_members():
                updated = applied


def as_error(status: int, text: str) -> SynodError:
    """Return the exception for a failed request of the agent to its own engine.

    Unlike from_status(), it tells only three outcomes apart: the user has not chosen such a request, so a
    usage error or an unknown object would mislead.
    """
    if status == ExitStatus.NOT_QUORATE:
        return NotQuorateError(text)
    if status in (ExitStatus.OUTCOME_UNKNOWN, ExitStatus.TIMEOUT):
        return IndefiniteError(text)
    return RefusedError(text)
