# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finding the trigger of a unit's activation, and refusing callers that wait for its D-Bus name.

The tests use a real dbus-daemon.
"""

import asyncio

import pytest

from synod.host.systemd.activation import Activation
from synod.host.systemd.shim import Connection, Message, MessageType

NAME = "org.example.Called"


@pytest.fixture
def activation(bus, daemon):
    return Activation(bus, address=daemon.address)


async def test_only_what_would_ask_again_is_named(activation, systemd):
    systemd.add("a.service", triggers=["a.socket", "b.socket", "a.path", "a.timer"])
    systemd.add("a.socket", active="active", sub="running")
    systemd.add("b.socket", active="active", sub="listening")
    systemd.add("a.path", active="active", sub="running")
    systemd.add("a.timer", active="active", sub="running")
    assert await activation.askers("a.service") == ["a.socket", "a.path"]


async def ping(daemon):
    """Call the name as somebody does who does not know that nobody owns it yet."""
    caller = Connection(daemon.address, needs_unix_fds=False)
    await caller.connect()
    call = Message(destination=NAME, path="/", interface="org.freedesktop.DBus.Peer", member="Ping")
    async with asyncio.timeout(10):
        reply = await caller.call(call)
    caller.close()
    return reply


async def test_a_caller_is_told_the_reason_and_the_name_is_free(activation, daemon, systemd, eventually):
    systemd.add("a.service", bus_name=NAME)
    begun = daemon.services / "begun"
    offer = f"[D-BUS Service]\nName={NAME}\nExec=/bin/sh -c 'touch {begun}; exec sleep 5'\nUser=root\n"
    (daemon.services / f"{NAME}.service").write_text(offer)
    waiting = asyncio.ensure_future(ping(daemon))
    await eventually(begun.exists)
    assert not waiting.done()
    await activation.refuse_callers("a.service", "it runs on node2, not here")
    answer = await waiting
    assert answer.message_type is MessageType.ERROR
    assert (answer.error_name, answer.body) == (
        "org.freedesktop.DBus.Error.ServiceUnknown",
        ["it runs on node2, not here"],
    )
    assert await activation._bus.name_owner(NAME) is None


async def test_what_has_no_name_concerns_nobody(activation, systemd):
    systemd.add("a.service")
    await activation.refuse_callers("a.service", "")
    await activation.refuse_callers("a.target", "")
    assert systemd.count("Get") == 1
