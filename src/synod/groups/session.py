# SPDX-License-Identifier: LGPL-2.1-or-later
"""One registration of the daemon: connects a Machine to the streams and to the members' sockets."""

import asyncio
import logging
import socket
from collections import deque
from collections.abc import Callable
from itertools import count

from synod.base.codec import MalformedError
from synod.base.ids import NodeName
from synod.base.links import split_addresses
from synod.base.usec import USEC_PER_SEC
from synod.groups.core.backlog import BYTES_MAX
from synod.groups.core.detector import HEARTBEAT_USEC
from synod.groups.core.machine import Congested, Event, Machine, Observed, Phase, Send, Tick
from synod.groups.core.messages import Join, Leave
from synod.groups.core.table import DeliverData, Delivery
from synod.groups.member_socket import MemberSocket, MemoryLimit
from synod.groups.streams import Peer, Streams
from synod.loop.clock import now
from synod.loop.tasks import spawn
from synod.model.groups import ViewUpdate
from synod.net.group_frames import Reason, encode_change, encode_end, encode_messages

_PORT_MAX = 65535
_logger = logging.getLogger(__name__)


def port_after(agent_port: int) -> int:
    """Return the port of the group daemon beside an agent."""
    return agent_port + 1 if agent_port < _PORT_MAX else agent_port - 1


class Session:
    """Lasts until close(). ``propose`` is called whenever the machine has a proposal."""

    def __init__(
        self, node: NodeName, listener: socket.socket, propose: Callable[[], None], memory: MemoryLimit
    ) -> None:
        self._streams = Streams(listener, self._feed)
        self.machine = Machine(node, self._streams.certificate, now())
        self.end = ""
        """Why the session was closed; empty until then."""
        self._propose, self._memory = propose, memory
        self._members: dict[int, MemberSocket] = {}
        """The sockets that get deliveries, by client number."""
        self._numbers = count(1)
        self._congested: dict[MemberSocket, None] = {}
        self._events: deque[Event] = deque()
        self._turns: dict[MemberSocket, asyncio.Event] = {}
        """The members that wait to send, in the order of their turns."""
        self._ticker = spawn(self._tick())

    def observe(self, update: ViewUpdate | None) -> None:
        """Take the agent's view, or None without a quorum. Closes the session if the daemon was removed."""
        machine, number = self.machine, self.machine.view.number
        suspects = ", ".join(one.node for one in machine.view.daemons if one.id in machine.suspects())
        self._feed(Observed(update.view if update is not None else None))
        if update is None or machine.phase is Phase.REGISTERING:
            return
        if machine.phase is Phase.REMOVED:
            hint = f"; check TCP port {port_after(update.port)} to and from {suspects}" if suspects else ""
            self.close(f"this node was excluded from all groups{hint}; see synod-groups(7)")
            return
        view = update.view
        peers = {
            daemon.id: Peer(daemon.certificate, tuple(split_addresses(addresses)), port_after(port))
            for daemon, addresses, port in zip(view.daemons, update.addresses, update.ports, strict=True)
            if daemon != machine.me
        }
        self._streams.set_peers(machine.me.id, peers)
        if view.number != number and machine.me.id in view.members:
            nodes = ", ".join(one.node for one in view.daemons if one.id in view.members)
            _logger.info("View %d has the nodes %s.", view.number, nodes)

    def close(self, text: str) -> None:
        """End all memberships. ``text`` tells the members why."""
        if self._members:
            _logger.warning("Ending all memberships: %s", text)
        self.end = text
        self._ticker.cancel()
        self._streams.close()
        for member in list(self._members.values()):
            member.write(encode_end(Reason.NODE_LOST, text))
            self._finish(member)

    async def serve(self, connection: socket.socket, group: str, pid: int, uid: int) -> None:
        """Make a non-blocking socket a member of a group. Return when the caller can close the socket."""
        member = MemberSocket(connection, Join(next(self._numbers), group, pid, uid), self._check_backlog)
        self._members[member.join.client] = member
        self._memory.sockets.add(member)
        self._feed(member.join)
        try:
            await self._read(member)
        except MalformedError as error:
            self._cut_off(member, Reason.INVALID_FRAME, f"the member sent invalid data: {error}")
        await member.wait_flushed()
        self._memory.sockets.remove(member)

    async def _read(self, member: MemberSocket) -> None:
        leave = None
        while leave is None:
            data = await member.read()
            if data and not member.is_finished:
                await self._wait_for_turn(member)
            if member.is_finished:
                return
            try:
                messages, leave = member.parse(data)
                for item in (messages, leave):
                    if item is not None:
                        self._feed(item)
            finally:
                self._give_turn()

    async def _wait_for_turn(self, member: MemberSocket) -> None:
        """Wait for flow control. Members take turns, so that a busy sender starves no other."""
        turn = self._turns[member] = asyncio.Event()
        self._give_turn()
        # Always return to the loop, which must send heartbeats however fast the members write.
        await (asyncio.sleep(0) if turn.is_set() else turn.wait())
        del self._turns[member]

    def _give_turn(self) -> None:
        if not any(turn.is_set() and not member.is_finished for member, turn in self._turns.items()):
            for member, turn in self._turns.items():
                if not member.is_finished and self.machine.may_send(member.join.group):
                    turn.set()
                    break

    async def _tick(self) -> None:
        while True:
            await asyncio.sleep(HEARTBEAT_USEC / USEC_PER_SEC)
            for member in list(self._congested):
                self._check_backlog(member)
            self._feed(Tick())

    def _feed(self, event: Event) -> None:
        """Handle an event. One that an effect causes waits, so that the deliveries keep their order."""
        if self.end:
            return
        self._events.append(event)
        if len(self._events) > 1:
            return
        while self._events:
            for effect in self.machine.step(self._events[0], now()):
                if isinstance(effect, Send):
                    self._streams.send(effect)
                elif effect.clients:
                    self._deliver(effect)
            self._events.popleft()
        self._give_turn()
        if self.machine.proposal() is not None:
            self._propose()

    def _deliver(self, delivery: Delivery) -> None:
        if isinstance(delivery, DeliverData):
            frame, changed = encode_messages(delivery.sender, delivery.block), None
        else:
            frame, changed = encode_change(delivery.change), delivery.change.member.id
        for member in filter(None, map(self._members.get, delivery.clients)):
            member.write(frame)
            if member.member_id is None:
                member.member_id = changed
            elif member.member_id == changed:
                self._finish(member)
            self._check_backlog(member)
        for member in self._memory.count(frame):
            member.backlog.truncate()
            self._cut_off(member, Reason.TOO_SLOW, "the member had the most unread data when memory ran out")

    def _check_backlog(self, member: MemberSocket) -> None:
        if not member.is_finished and member.backlog.is_overflowing(now()):
            member.backlog.truncate()
            self._cut_off(member, Reason.TOO_SLOW, f"the member left more than {BYTES_MAX >> 20} MiB unread")
        is_congested = not member.is_finished and member.backlog.is_congested(now())
        if is_congested == (member in self._congested):
            return
        if is_congested:
            self._congested[member] = None
        else:
            del self._congested[member]
        self._feed(Congested(tuple(dict.fromkeys(one.join.group for one in self._congested))))

    def _cut_off(self, member: MemberSocket, reason: Reason, text: str) -> None:
        _logger.warning("Removing process %d from group '%s': %s", member.join.pid, member.join.group, text)
        member.write(encode_end(reason, text))
        if not member.is_finished:
            self._finish(member)
            self._feed(Leave(member.join.client, reason))

    def _finish(self, member: MemberSocket) -> None:
        del self._members[member.join.client]
        member.finish()
        if member in self._turns:
            self._turns[member].set()
