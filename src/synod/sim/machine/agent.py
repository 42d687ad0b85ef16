# SPDX-License-Identifier: LGPL-2.1-or-later
"""A single run of the agent process: passes events to a node and executes its effects, like synod.agent.

Updates from PID 1 arrive late but in order, and may skip short-lived states.
"""

from collections.abc import Callable
from functools import lru_cache, partial
from typing import Final, Protocol, assert_never

from synod.base.ids import Index, NodeName, UnitName
from synod.base.streams import StreamKind
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.cluster.suspicion import tier_of
from synod.engine.node import Node
from synod.engine.protocol import effects, events
from synod.engine.protocol.codec import decode_message, encode_message
from synod.engine.protocol.messages import MeshUpdate, ParentStatus
from synod.engine.protocol.requests import (
    AwaitRequest,
    GateRequest,
    HoldRequest,
    LeaveForShutdown,
    PassReload,
    Request,
    StopAgent,
)
from synod.gossip import events as gossip
from synod.log.protocol.effects import Ask, CancelRequests, Persist
from synod.model.commands import RequestedRole
from synod.model.data_reports import Data
from synod.model.spec import UnitSpec
from synod.model.unit_state import mirror_of
from synod.sim.clock import Alarm, Rng, Timekeeper
from synod.sim.machine.bus import REFRESH_USEC, Bus, BusError
from synod.sim.machine.disk import Disk
from synod.sim.machine.gossip import GOSSIP_PREFIX, GossipService
from synod.sim.machine.locks import LockClients
from synod.sim.machine.network import HEARTBEAT_TIMEOUT_USEC, Network
from synod.sim.machine.pid1 import ServiceManager
from synod.sim.machine.pid1_state import Waiter
from synod.sim.machine.storage import Storage
from synod.sim.machine.unit_files import GRANT, LEASE, STOP, UP, UnitFiles, put_saved_state
from synod.sim.machine.watchdog import Watchdog

FENCE_USEC: Final = 1500 * USEC_PER_MSEC
"""The longest time that a fence device takes to switch."""
FIRST_LEVEL_USEC: Final = 5000 * USEC_PER_MSEC
"""The time after which the first level of a device that falls back has failed to switch."""
QUERY_USEC: Final = 200 * USEC_PER_MSEC
"""The longest time that it takes to answer a query."""

_FileEffect = (
    effects.WriteGrant
    | effects.RemoveGrant
    | effects.WriteUp
    | effects.RemoveUp
    | effects.MarkInUse
    | effects.MarkStop
    | effects.UnmarkStop
    | effects.WriteSavedState
    | effects.RemoveSavedState
    | effects.UpdateLock
    | effects.WriteLease
    | effects.RemoveLease
)
Replied = Callable[[int, str], None]
Exited = Callable[[Waiter, int, str], None]

_decode: Final = lru_cache(maxsize=4096)(decode_message)
"""A cached decoder. That is safe and useful, because messages are immutable and often sent to all peers."""


class Machine(Protocol):
    """The machine on which an agent runs."""

    name: NodeName
    disk: Disk
    services: ServiceManager
    watchdog: Watchdog
    ticket_watchdog: Watchdog
    hardware_read: events.HardwareRead
    files: UnitFiles
    locks: LockClients
    storage: Storage
    disks: dict[UnitName, events.DiskSeen]
    data: dict[UnitName, Data]
    run: dict[str, int]
    members: dict[NodeName, RequestedRole]
    news_usec: int
    """The longest delay of an update from PID 1 to the agent; the shortest is a tenth of it."""
    turn_usec: int
    """The length of an iteration of the agent's loop, whose events for the log share a step."""

    @property
    def specs(self) -> dict[UnitName, UnitSpec]:
        """The annotations in effect."""

    def step(self, agent: "Agent", event: events.Event) -> tuple[effects.Effect, ...]:
        """Pass an event to the agent's node, and notify the observers."""

    def note(self, report: effects.Report) -> None:
        """Write a journal record."""

    def left(self) -> None:
        """Delete the log and the keys, after the node has left the cluster."""

    def shut_down(self, *, is_reboot: bool) -> None:
        """Power off or reboot in order."""

    ask_service: Callable[[Ask | CancelRequests], None]
    """Sends a request to the external service that keeps the log, if there is one."""
    send_to_site: Callable[[effects.SendToSite], None]
    log_closed: Callable[[effects.LogClosed], None]
    """Switches this node to the next log, after the current log was closed."""
    switch_off: Callable[[NodeName, str], None]
    """Powers off the target of a working fence device. It boots again unless the action is "off"."""
    has_power: Callable[[NodeName], bool]
    read_timer: Callable[[UnitName], events.TimerRead]
    stamps: dict[UnitName, int]
    fence_usec: int
    fence_timeout_usec: int
    fence_delays: dict[NodeName, int]
    incarnation: str
    is_reexecuting: bool
    """Whether PID 1 is re-executing, so that it accepts no calls and sends no signals."""
    bus_error: BusError | None

    def free_mount(self, mount: UnitName, done: Callable[[], None]) -> None:
        """Run synod-mount-users@."""

    @property
    def devices(self) -> dict[NodeName, str]:
        """The fence devices that this machine can use, and how they behave."""

    def opened(self, unit: UnitName) -> None:
        """Note that a grant file was written."""

    def set_watchdog(self, until: Usec | None) -> None:
        """Write the watchdog's deadline."""


class Agent:
    """A running synodd."""

    def __init__(self, machine: Machine, node: Node, clock: Timekeeper, rng: Rng, network: Network) -> None:
        self.machine = machine
        self.node = node
        self.is_alive = True
        self._clock = clock
        self._rng = rng
        self._network = network
        self._batch = events.make_batch()
        self._members: dict[NodeName, None] = {}
        self._streams = effects.SetStreams(mesh=())
        self._connected: dict[NodeName, StreamKind] = {}
        self._encoded: tuple[object, bytes] = None, b""
        """The last message and its bytes, because a parent sends the same message to many children."""
        self._clients: dict[int, Replied] = {}
        self._withdrawn: dict[int, None] = {}
        self._waiters: dict[int, Waiter] = {}
        self._client = self._stop_client = 0
        self.stop_extended_until = 0
        """The time until which the agent has extended the timeout of its own stop."""
        self.bus = Bus(machine, clock, rng, self._later, self.step, lambda: self.node.tracked_units)
        self._unread: dict[Waiter, Exited] = {}
        """Waiters whose request cannot be built before PID 1 answers calls again."""
        self._alarm = Alarm(
            machine.name,
            clock,
            self._later,
            lambda: self.node.deadline if self.is_alive else None,
            lambda: self.step(events.Tick()),
        )
        self._gossip_service = GossipService(
            machine.name,
            clock,
            rng.fork("gossip", node.view.boot, node.view.agent),
            network,
            self.step,
            self._later,
        )
        self._backlog: list[Callable[[], None]] | None = None
        """The actions that are deferred while the agent is frozen; None if it is not frozen."""
        self.thawed_at = -1
        self._withheld: dict[NodeName, list[bytes]] | None = None
        """The messages for each child while this parent relays nothing; None while it works."""

    def start(self) -> None:
        """Start the agent: listen on the network, start the log and gossip, and read the units."""
        self._network.attach(self.machine.name, self)
        timeout = Usec(max(self.machine.fence_timeout_usec, self.machine.fence_usec))
        targets, delays = tuple(self.machine.devices), tuple(self.machine.fence_delays.items())
        self.step(events.DevicesLoaded(targets=targets, timeout_usec=timeout, delays=delays))
        self.step(self.machine.hardware_read)
        self.step(events.WatchdogChecked(is_running=self.machine.watchdog.is_running))
        self.step(events.Tick())
        self._gossip(gossip.Tick())
        span = self.machine.files.reading_usec
        self._later(self._rng.between(1, 30) * USEC_PER_MSEC, lambda: self.bus.begin(span))
        self._later(REFRESH_USEC, self.bus.keep_watch)

    def end(self, *, is_silent: bool) -> list[Waiter]:
        """End the process; return the waiters that are left without a reply."""
        self.is_alive = False
        self._network.detach(self.machine.name, is_silent=is_silent)
        self.machine.disk.crash()
        return [waiter for waiter in (*self._waiters.values(), *self._unread) if waiter.is_alive]

    def rewire(self, network: Network) -> None:
        """Use another network from now on. The streams on the old network time out."""
        self._network.detach(self.machine.name, is_silent=True)
        self._network = network
        self._gossip_service.rewire(network)
        self._later(HEARTBEAT_TIMEOUT_USEC, self._lose_streams)

    def _lose_streams(self) -> None:
        for peer in list(self._connected):
            self.lost(peer, is_silent=True)

    @property
    def is_frozen(self) -> bool:
        """Whether the agent is frozen."""
        return self._backlog is not None

    def freeze(self) -> None:
        """Freeze the agent, as SIGSTOP does. Its events are deferred until thaw()."""
        if self._backlog is None:
            self._backlog = []
            self._network.mute(self.machine.name)

    def thaw(self) -> None:
        """Continue, as after SIGCONT."""
        backlog, self._backlog = self._backlog or [], None
        self.thawed_at = self._clock.now
        if self.is_alive:
            self._network.unmute(self.machine.name)
        for action in backlog:
            self._do(action)

    @property
    def is_relaying(self) -> bool:
        """Whether the agent's children get its messages."""
        return self._withheld is None

    def set_relaying(self, *, is_relaying: bool) -> None:
        """Let this node send its children nothing but its status, or send what it has withheld."""
        withheld = self._withheld or {}
        self._withheld = None if is_relaying else withheld
        for peer in withheld if is_relaying else ():
            for data in withheld[peer]:
                self._network.send(self.machine.name, peer, data)

    def _is_relayed(self, effect: effects.Send) -> bool:
        is_status = isinstance(effect.message, ParentStatus | MeshUpdate)
        return self._connected.get(effect.peer) is StreamKind.CHILD and not is_status

    def _do(self, action: Callable[[], None]) -> None:
        """Run an action of the agent, or defer it while the agent is frozen."""
        if self._backlog is not None:
            self._backlog.append(action)
        elif self.is_alive:
            action()

    def _later(self, delay: int, action: Callable[[], None]) -> None:
        self._clock.after(delay, lambda: self._do(action))

    def step(self, event: events.Event) -> None:
        """Pass an event to the node and execute the effects. Work for the log is batched."""
        if self._backlog is not None:
            self._backlog.append(lambda: self.step(event))
        elif due := self._batch.add(event):
            self._handle(due)
        elif self._batch.is_new:
            self._later(self.machine.turn_usec, lambda: self._handle(self._batch.take()))

    def _handle(self, due: list[events.Event]) -> None:
        for event in due:
            if self._backlog is not None:  # an observer of the last step has frozen the agent
                self._backlog.append(partial(self._handle, [event]))
            elif self.is_alive:
                for effect in self.machine.step(self, event):
                    if self.is_alive:
                        self._perform(effect)
                self._alarm.set()

    # Peers

    def connected(self, peer: NodeName) -> None:
        """Notify the node and gossip of a new stream."""
        self._gossip(gossip.StreamHeard(peer=peer))
        kind = self._connected[peer] = self._network.kind(self.machine.name, peer)
        self.step(events.PeerConnected(peer=peer, role=self._network.roles[peer], kind=kind))

    def lost(self, peer: NodeName, *, is_silent: bool) -> None:
        """Notify the node and gossip that a stream has ended."""
        self._connected.pop(peer, None)
        (self._withheld or {}).pop(peer, None)
        is_hung = is_silent and self._network.is_hung(self.machine.name, peer)
        self.step(events.PeerLost(peer=peer, is_silent=is_silent, is_hung=is_hung))
        self._gossip(gossip.StreamLost(peer=peer))

    def received(self, peer: NodeName, data: bytes) -> None:
        """Pass a received message to the node, or to gossip."""
        if data.startswith(GOSSIP_PREFIX):
            self.received_datagram(peer, data.removeprefix(GOSSIP_PREFIX))
        else:
            self.step(events.Received(peer=peer, message=_decode(data)))

    def received_datagram(self, peer: NodeName, data: bytes) -> None:
        """Pass a received datagram to gossip."""
        self._do(lambda: self._gossip_service.receive(peer, data))

    def link_changed(self, *, is_up: bool) -> None:
        """Notify the node and gossip that this machine's own link went down or came up."""
        self._gossip(gossip.LinkMonitor(is_up=is_up))
        self.step(events.OwnLinkChanged(is_up=is_up))

    def _gossip(self, event: gossip.Event) -> None:
        self._do(lambda: self._gossip_service.step(event))

    # Clients

    def ask(self, request: Request, replied: Replied) -> int:
        """Accept a client's request, and return the client's number."""
        client = self._enter(replied)
        self.step(events.RequestReceived(client=client, request=request))
        return client

    def _enter(self, replied: Replied) -> int:
        self._client += 1
        self._clients[self._client] = replied
        return self._client

    def serve(self, waiter: Waiter, exited: Exited) -> None:
        """Accept a waiter's request. Requests of gates and holds wait while PID 1 is re-executing."""
        if self.machine.is_reexecuting and waiter.verb in ("place", "release"):
            self._unread[waiter] = exited
            return
        subject = waiter.subject
        request: Request
        match waiter.verb:
            case "place":
                request = GateRequest(unit=subject, job=self.machine.services.job_of(subject))
            case "want":
                request = AwaitRequest(unit=subject)
                self.bus.glance(mirror_of(subject))
            case "release":
                seen = self.machine.services.show(subject)
                request = HoldRequest(
                    unit=subject,
                    job=seen.job,
                    is_masked=seen.load == "masked",
                    has_failed=seen.has_failed,
                    since=Usec(waiter.begun),
                    origin=self.machine.services.stop_origin(subject) if seen.job == "stop" else None,
                )
            case "reload":
                request = PassReload(unit=subject)
            case _:
                request = LeaveForShutdown()
        client = self._enter(lambda status, text: exited(waiter, status, text))
        self._waiters[client] = waiter
        asked = events.RequestReceived(client=client, request=request)
        if isinstance(request, GateRequest | HoldRequest):
            # The agent's view of the unit and its hold must not be older than the request.
            self.bus.read(subject)
            if isinstance(request, HoldRequest):
                self.bus.read(waiter.unit)
                self.bus.read_sources(request.origin)
            self.bus.hear(asked)
        else:
            self.step(asked)

    def hang_up(self, waiter: Waiter) -> None:
        """Note that a waiter was killed."""
        self._unread.pop(waiter, None)
        for client, known in list(self._waiters.items()):
            if known is waiter and client in self._clients:
                del self._clients[client], self._waiters[client]
                self.bus.hear(events.ClientGone(client=client))

    def load_specs(self) -> None:
        """Read the annotations and the units, as after every daemon-reload."""
        self._do(self.bus.load_specs)

    def reconnected(self) -> None:
        """Handle the return of PID 1: read all units again, and accept the deferred requests."""
        self._do(self.bus.connected)
        unread, self._unread = self._unread, {}
        for waiter, exited in unread.items():
            self.serve(waiter, exited)

    def stop(self, done: Callable[[], None], *, is_final: bool = False) -> None:
        """Request an orderly stop of the agent, which leaves the units running."""
        self._stop_client = self._enter(lambda _status, _text: done())
        self.step(events.RequestReceived(client=self._stop_client, request=StopAgent(is_final=is_final)))

    # Effects

    def _perform(self, effect: effects.Effect) -> None:  # noqa: C901 (a table, one line per kind)
        machine = self.machine
        match effect:
            case Persist():
                machine.disk.write(effect, self._persisted, self._saved)
            case Ask() | CancelRequests():
                machine.ask_service(effect)
            case effects.Send() if self._withheld is not None and self._is_relayed(effect):
                self._withheld.setdefault(effect.peer, []).append(encode_message(effect.message))
            case effects.Send(peer=peer, message=message):
                if message != self._encoded[0]:
                    self._encoded = message, encode_message(message)
                self._network.send(machine.name, peer, self._encoded[1])
            case effects.Connect() | effects.Disconnect() | effects.SetStreams():
                self._change_streams(effect)
            case effects.CloseStream(peer=peer):
                self._network.close(machine.name, peer)
            case effects.PublishFact(name=name, value=value):
                self._gossip(gossip.SetAttribute(name=name, value=value or None))
            case effects.RunJob():
                self.bus.run(effect)
            case effects.ReadTimeout():
                self.bus.read_timeout(effect)
            case effects.KillUnits():
                self.bus.kill(effect)
            case effects.ThawUnit():
                machine.services.thaw(effect.unit, kills=effect.kills)
            case effects.SendToSite():
                machine.send_to_site(effect)
            case effects.KillLockHolders():
                machine.locks.kill_overdue()
            case effects.ResetFailedUnit(unit=unit):
                self.bus.reset_failed(unit)
            case effects.Prepare():
                pass  # the simulator does not model the loading of units
            case effects.WatchData():
                self.bus.watch_data(effect)
            case effects.RefreshUnit():
                self.bus.refresh(effect)
            case effects.StampTimer(unit=unit, at_usec=at_usec):
                machine.stamps[unit] = at_usec
            case effects.ReadTimer(unit=unit):
                self.bus.hear(machine.read_timer(unit))
            case effects.OrderDisks():
                machine.storage.order(effect, self._later, self.bus.hear)
            case effects.FollowStop():
                self.bus.follow(effect)
            case effects.Report():
                machine.note(effect)
            case effects.PowerOffMachine():
                self._later(self._rng.below(50 * USEC_PER_MSEC), lambda: machine.shut_down(is_reboot=False))
            case effects.Left():
                machine.left()
            case effects.LogClosed():
                machine.log_closed(effect)
            case effects.SetWatchdog(until=until):
                machine.set_watchdog(until)
            case effects.SetTicketWatchdog(until=until):
                machine.ticket_watchdog.set_deadline(until)
            case effects.Fence(order=order, target=target, action=action):
                self._fence(order, target, action)
            case effects.WithdrawFence(order=order):
                self._withdrawn[order] = None
            case effects.WriteIncarnation(boot=boot):
                machine.incarnation = boot
            case effects.Reply() | effects.ShowStatus() | effects.Extend():
                self._answer(effect)
            case effects.RefuseActivation():
                pass  # the simulator has no socket or path activation
            case _:
                self._put_file(effect)

    def _change_streams(self, effect: effects.Connect | effects.Disconnect | effects.SetStreams) -> None:
        me = self.machine.name
        match effect:
            case effects.Connect(peer=peer):
                self._members[peer] = None
                self._gossip(gossip.MemberAdded(name=peer))
            case effects.Disconnect(peer=peer):
                self._members.pop(peer, None)
                self._network.close(me, peer)
                self._gossip(gossip.MemberRemoved(name=peer))
            case effects.SetStreams():
                self._streams = effect
                self._gossip(tier_of(effect))
        streams = self._streams
        if streams.mesh is not None and effect is not streams:
            return  # in two tiers, the streams do not depend on the members
        saved = [] if self.node.view.is_registered else [name for name in self.machine.members if name != me]
        wanted = dict.fromkeys(
            [*self._members, *saved] if streams.mesh is None else streams.mesh, StreamKind.MESH
        )
        wanted |= dict.fromkeys(streams.parents, StreamKind.PARENT)
        self._network.set_wanted(me, wanted, is_idle=streams.is_idle)

    def _fence(self, order: int, target: NodeName, action: str) -> None:
        """Use the fence device for a target, if there is one. The device acts even if the agent dies."""
        machine, is_query = self.machine, action in (effects.QUERY_POWER, effects.QUERY_DEVICE)
        behaviour, until = machine.devices.get(target, "fails"), self._clock.now + machine.fence_timeout_usec

        def report() -> None:
            is_off = works = behaviour == "works"
            if works and is_query:
                is_off = not machine.has_power(target)
            elif works:
                machine.switch_off(target, action)
            if self.is_alive:
                text = "the device failed" if not works else "off" if is_off else "on"
                is_unknown = is_query and not works
                self.step(
                    events.FenceReported(order=order, is_confirmed=is_off, is_unknown=is_unknown, text=text)
                )

        def connect(is_last_level: bool = is_query) -> None:
            nonlocal behaviour
            behaviour = machine.devices.get(target, "fails")
            if behaviour == "falls-back" and is_last_level:
                behaviour = "works" if self.is_alive and order not in self._withdrawn else "fails"
            if behaviour == "falls-back":
                self._clock.after(FIRST_LEVEL_USEC, lambda: connect(is_last_level=True))
            elif behaviour == "unreachable" and self._clock.now < until:
                self._clock.after(QUERY_USEC, connect)
            elif behaviour != "hangs":
                longest = QUERY_USEC if is_query else FENCE_USEC
                span = self._rng.between(50 * USEC_PER_MSEC, longest)
                self._clock.after(span if is_query else machine.fence_usec or span, report)

        connect()

    def _put_file(  # noqa: C901 (a table, one line per kind)
        self, effect: _FileEffect
    ) -> None:
        run = self.machine.run
        match effect:
            case effects.WriteGrant(unit=unit, epoch=epoch):
                self.bus.unseal(unit)
                run[GRANT + unit] = epoch
                self.machine.opened(unit)
            case effects.RemoveGrant(unit=unit):
                run.pop(GRANT + unit, None)
                self.bus.seal(unit)
            case effects.WriteUp(unit=unit):
                run[UP + unit] = 0
            case effects.RemoveUp(unit=unit):
                run.pop(UP + unit, None)
            case effects.MarkInUse(unit=unit):
                self.machine.services.resources.mark(unit)
            case effects.MarkStop(unit=unit):
                run[STOP + unit] = 0
            case effects.UnmarkStop(unit=unit):
                run.pop(STOP + unit, None)
            case effects.WriteSavedState(unit=unit, saved_state=saved_state):
                put_saved_state(run, unit, saved_state)
            case effects.RemoveSavedState(unit=unit):
                put_saved_state(run, unit, None)
            case effects.UpdateLock(lock=lock):
                self.machine.locks.update(lock)
            case effects.WriteLease():
                run[LEASE] = 0
            case effects.RemoveLease():
                run.pop(LEASE, None)
            case _:
                assert_never(effect)

    def _answer(self, effect: effects.Reply | effects.ShowStatus | effects.Extend) -> None:
        match effect:
            case effects.Reply(client=client, status=status, text=text):
                replied = self._clients.pop(client, None)
                self._waiters.pop(client, None)
                assert replied is not None or client <= self._client, f"reply to an unknown client: {effect}"
                if replied is not None:  # a written reply arrives even if the agent dies
                    self._clock.after(self._rng.below(USEC_PER_MSEC), lambda: replied(status, text))
            case effects.ShowStatus(client=client, text=text):
                if client in self._waiters:
                    self._waiters[client].shown = text
            case effects.Extend(client=client, span=span):
                if client in self._waiters:
                    waiter = self._waiters[client]
                    waiter.deadline = max(waiter.deadline, self._clock.now + span)
                elif client == self._stop_client:
                    self.stop_extended_until = self._clock.now + span
            case _:
                assert_never(effect)

    def _saved(self, index: Index) -> None:
        self.step(events.SnapshotPersisted(index=index))

    def _persisted(self, seq: int, reason: str) -> None:
        if reason:
            self.step(events.PersistFailed(seq=seq, reason=reason))
        else:
            self.step(events.Persisted(seq=seq))
