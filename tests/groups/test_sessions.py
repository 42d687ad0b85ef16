# SPDX-License-Identifier: LGPL-2.1-or-later
"""Daemons with real TLS streams on loopback, and the library on real sockets. The view is applied here."""

import asyncio
import socket
import ssl
import struct
from collections.abc import AsyncIterator

import pytest

from synod.base.ids import NodeName
from synod.client import BlockingGroup, Change, Group, Message, Reason
from synod.client.errors import LimitExceededError, MembershipEndedError, UsageError
from synod.groups.core.backlog import BYTES_MAX, FAST_BYTES_MAX
from synod.groups.member_socket import MemoryLimit
from synod.groups.session import Session
from synod.groups.streams import HANDSHAKES_MAX
from synod.loop.tasks import spawn
from synod.model.groups import GroupView, ViewUpdate, apply_group_command, remove_daemons
from synod.net import sockets
from synod.net.authority import create_key, create_self_signed
from synod.net.group_frames import MESSAGE_BYTES_MAX
from synod.net.tls import pinned_context

LARGEST = bytes(range(256)) * (MESSAGE_BYTES_MAX // 256)


class Daemons:
    """Three sessions. Nothing listens on their first link. The node c has memory for 8 MiB of backlogs."""

    def __init__(self) -> None:
        self.view, self.sessions, self.ports = GroupView(), {}, {}
        loop = asyncio.get_running_loop()
        for node in "abc":
            listener = sockets.listen("127.0.0.1", 0)
            self.ports[node] = listener.getsockname()[1]
            memory = MemoryLimit(8 << 20) if node == "c" else MemoryLimit()
            self.sessions[node] = Session(
                NodeName(node), listener, lambda: loop.call_soon(self._commit), memory
            )
        self.publish(self.view)

    def _commit(self) -> None:
        for session in self.sessions.values():
            if not session.end and (command := session.machine.proposal()) is not None:
                self.publish(apply_group_command(self.view, command))

    def publish(self, view: GroupView) -> None:
        self.view, ports = view, tuple(self.ports[one.node] - 1 for one in view.daemons)
        addresses = ("127.0.0.2 127.0.0.1",) * len(ports)
        for node, session in self.sessions.items():
            if not session.end:
                session.observe(ViewUpdate(node=node, port=1, view=view, addresses=addresses, ports=ports))

    def connect(self, node: str, group: str = "g") -> socket.socket:
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        spawn(self.sessions[node].serve(ours, group, 1, 0)).add_done_callback(lambda _: ours.close())
        return theirs

    def join(self, node: str, group: str = "g") -> Group:
        return Group(group, self.connect(node, group).detach())


@pytest.fixture
async def daemons() -> AsyncIterator[Daemons]:
    errors = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    yield (made := Daemons())
    for session in made.sessions.values():
        if not session.end:
            session.close("the test has ended")
    assert errors == []


async def messages(group: Group, count: int, pause_sec: float = 0) -> list[bytes]:
    found = []
    async with asyncio.timeout(60):
        while len(found) < count:
            if isinstance(event := await group.receive(), Message):
                found.append(event.data)
                await asyncio.sleep(pause_sec)
    return found


async def departure(group: Group) -> Reason:
    async with asyncio.timeout(60):
        while not isinstance(event := await group.receive(), Change) or event.reason is Reason.JOINED:
            pass
    return event.reason


async def send_all(group: Group, items: list[bytes]) -> None:
    for data in items:
        await group.send(data)


async def test_all_members_get_all_messages_in_one_order(daemons: Daemons) -> None:
    async with daemons.join("a") as a, daemons.join("b") as b, daemons.join("c") as c:
        sent = {one: [b"%d %100d" % (one.me.id, number) for number in range(3000)] for one in (a, b, c)}
        for group, items in sent.items():
            spawn(send_all(group, [*items, b"", LARGEST]))
        first, *others = await asyncio.gather(*(messages(one, 9006) for one in sent))
        assert others == [first, first]
        assert first.count(LARGEST) == first.count(b"") == 3
        for items in sent.values():
            assert [data for data in first if data[:2] == items[0][:2]] == items


async def test_a_leave_follows_the_messages_and_ends_the_iteration(daemons: Daemons) -> None:
    async with daemons.join("a", "other") as other, daemons.join("b") as b:
        await other.send(b"elsewhere")
        await b.send(b"last")
        await b.leave()
        joined, left = Change(b.me, Reason.JOINED, (b.me,)), Change(b.me, Reason.LEFT, ())
        assert [event async for event in b] == [joined, Message(b.me, b"last"), left]
        with pytest.raises(UsageError):
            await b.send(b"late")


async def test_the_documented_frames_of_a_process_that_has_ended_are_delivered(daemons: Daemons) -> None:
    async with daemons.join("a") as a:
        with daemons.connect("b") as raw:
            raw.send(bytes.fromhex("0000000b 01 00000001 00000002 6869") * 2)
        assert await messages(a, 2) == [b"hi", b"hi"]
        assert await departure(a) is Reason.PROCESS_ENDED


@pytest.mark.parametrize(
    "data",
    [
        struct.pack(">IB", MESSAGE_BYTES_MAX + 10, 1),
        struct.pack(">IBII", 9, 1, 1, 5),
        bytes(4),
        struct.pack(">IBI", 5, 1, 2**32 - 1),
        struct.pack(">IB", 1, 1),
        struct.pack(">IB", 1, 3),
    ],
)
async def test_an_invalid_frame_ends_only_its_membership(daemons: Daemons, data: bytes) -> None:
    raw = daemons.connect("a")
    async with daemons.join("a") as a, Group("g", raw.dup().detach()) as bad:
        with raw:
            raw.send(data)
        with pytest.raises(MembershipEndedError) as caught:
            await messages(bad, 1)
        assert caught.value.reason == await departure(a) == Reason.INVALID_FRAME


async def test_an_oversized_message_changes_nothing(daemons: Daemons) -> None:
    async with daemons.join("a") as a:
        with pytest.raises(LimitExceededError):
            await a.send(b"first", LARGEST + b"x")
        await a.send(b"next")
        assert await messages(a, 1) == [b"next"]


@pytest.mark.slow
async def test_a_member_that_never_reads_is_cut_off_and_told(daemons: Daemons) -> None:
    async with daemons.join("a") as a, daemons.join("b") as idle:
        sending = spawn(send_all(a, [LARGEST] * (BYTES_MAX // len(LARGEST) + 1)))
        assert await departure(a) is Reason.TOO_SLOW
        await sending
        with pytest.raises(MembershipEndedError, match="16 MiB unread"):
            await messages(idle, 2)


@pytest.mark.slow
@pytest.mark.parametrize("has_left", [False, True])
async def test_the_largest_backlog_is_dropped_when_memory_runs_out(daemons: Daemons, has_left: bool) -> None:
    async with daemons.join("a") as a, daemons.join("c") as idle:
        await asyncio.gather(send_all(a, [LARGEST] * 6), messages(a, 6))
        if has_left:
            await idle.leave()
            assert await departure(a) is Reason.LEFT
        async with daemons.join("c", "h") as one, daemons.join("c", "h") as two, daemons.join("c", "h") as c:
            await asyncio.gather(send_all(c, [LARGEST] * 5), messages(c, 5))
            assert await messages(one, 5) == await messages(two, 5) == [LARGEST] * 5
        with pytest.raises(MembershipEndedError, match="memory ran out"):
            await messages(idle, 6)


@pytest.mark.slow
async def test_a_sender_waits_for_a_reader_that_keeps_reading(daemons: Daemons) -> None:
    count = FAST_BYTES_MAX // len(LARGEST) // 2
    async with daemons.join("a") as a, daemons.join("b") as b:
        sending, echo = spawn(send_all(a, [LARGEST] * count)), spawn(messages(a, count))
        await messages(b, 16, pause_sec=0.2)
        assert not sending.done()
        await asyncio.gather(messages(b, count - 16), echo)


async def test_both_sides_learn_of_an_exclusion(daemons: Daemons) -> None:
    async with daemons.join("a") as a, daemons.join("b") as b, daemons.join("a") as sender:
        daemons.publish(remove_daemons(daemons.view, [daemons.sessions["a"].machine.me.id]))
        assert await departure(b) is Reason.NODE_LOST
        with pytest.raises(MembershipEndedError):
            await send_all(sender, [LARGEST] * 3)
        with pytest.raises(MembershipEndedError, match="excluded"):
            await messages(sender, 1)
        with pytest.raises(MembershipEndedError, match="excluded"):
            await messages(a, 1)
        with pytest.raises(MembershipEndedError, match="excluded"):
            await a.send(b"late")


async def test_the_blocking_group(daemons: Daemons) -> None:
    def use(descriptor: int) -> list[bytes]:
        with BlockingGroup("g", descriptor) as group:
            assert group.receive().member == group.me
            with pytest.raises(TimeoutError):
                group.receive(0.01)
            group.send(b"one", LARGEST, b"two")
            group.leave()
            return [event.data for event in group if isinstance(event, Message)]

    assert await asyncio.to_thread(use, daemons.connect("c").detach()) == [b"one", LARGEST, b"two"]


async def test_a_key_that_is_not_in_the_log_gets_no_data(daemons: Daemons) -> None:
    key, trusted = create_key(), [daemons.sessions["a"].machine.me.certificate]
    context = pinned_context(ssl.PROTOCOL_TLS_CLIENT, key, create_self_signed(key), trusted)
    reader, writer = await asyncio.open_connection("127.0.0.1", daemons.ports["a"], ssl=context)
    (result,) = await asyncio.gather(reader.read(1), return_exceptions=True)
    writer.close()
    assert result == b"" or isinstance(result, OSError)


@pytest.mark.parametrize("data", [b"", b"GET / HTTP/1.0\r\n\r\n", b"\x16\x03\x01\x40\x00"])
async def test_strangers_are_disconnected_and_end_no_membership(daemons: Daemons, data: bytes) -> None:
    async with daemons.join("a") as a, daemons.join("b") as b, asyncio.timeout(60):
        address = "127.0.0.1", daemons.ports["a"]
        strangers = [await asyncio.open_connection(*address) for _ in range(2 * HANDSHAKES_MAX)]
        for _, writer in strangers:
            writer.write(data)
        for _, writer in strangers[::2]:
            writer.close()
        await asyncio.gather(*(reader.read() for reader, _ in strangers), return_exceptions=True)
        for _, writer in strangers:
            writer.close()
        await b.send(b"afterwards")
        assert await messages(a, 1) == [b"afterwards"]
