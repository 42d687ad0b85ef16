# SPDX-License-Identifier: LGPL-2.1-or-later
import os

import pytest

from synod.host.systemd.logind import NAME, REASON, SleepInhibitor
from synod.host.systemd.shim import Connection, Message, MessageType


class FakeLogind:
    """Hands out one end of a pipe for each lock, as logind does; the other end tells of its release."""

    def __init__(self):
        self.locks = []
        self.ends = []

    async def connect(self, address):
        self.connection = Connection(address, needs_unix_fds=True)
        await self.connection.connect()
        self.connection.add_message_handler(self.handle)
        await self.connection.request_name(NAME)

    def handle(self, message):
        if message.message_type is MessageType.METHOD_CALL and message.member == "Inhibit":
            read_end, write_end = os.pipe2(os.O_NONBLOCK)
            self.locks.append(list(message.body))
            self.ends.append(read_end)
            reply = Message.new_method_return(message, "h", [0], unix_fds=[write_end])
            sent = self.connection.send(reply)
            sent.add_done_callback(lambda _: os.close(write_end))
            return True
        return None

    def is_released(self, number):
        try:
            return os.read(self.ends[number], 1) == b""
        except BlockingIOError:
            return False

    def close(self):
        for end in self.ends:
            os.close(end)
        self.connection.close()


@pytest.fixture
async def fake(daemon):
    fake = FakeLogind()
    await fake.connect(daemon.address)
    yield fake
    fake.close()


async def test_sleep_is_blocked_while_that_is_wanted(fake, daemon, eventually):
    inhibitor = SleepInhibitor(daemon.address)
    inhibitor.set(is_wanted=True)
    inhibitor.set(is_wanted=True)
    await eventually(lambda: fake.locks)
    assert not fake.is_released(0)
    inhibitor.set(is_wanted=False)
    await eventually(lambda: fake.is_released(0))
    assert fake.locks == [["sleep", "Synod", REASON, "block"]]


async def test_a_node_without_logind_gets_a_warning(daemon, eventually, caplog):
    inhibitor = SleepInhibitor(daemon.address)
    inhibitor.set(is_wanted=True)
    await eventually(lambda: "Cannot keep this machine from being suspended" in caplog.text)
    inhibitor.set(is_wanted=False)
