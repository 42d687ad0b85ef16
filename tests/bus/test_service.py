# SPDX-License-Identifier: LGPL-2.1-or-later
"""Calls, errors and descriptors between the library and the service."""

import asyncio
import os
from typing import Any

import pytest

from synod.bus.callers import Call
from synod.bus.declarations import method
from synod.bus.service import Interface
from synod.client import BlockingClient, errors
from tests.bus.conftest import Serve

NAME = "org.example.Test"


class Example(Interface):
    NAME = NAME
    SIGNALS = {"Counted": "u number, s padding"}

    @method("", "u uid, u pid")
    async def who(self, call: Call) -> tuple[int, int]:
        return call.uid, call.pid

    @method("s name")
    async def fail(self, call: Call, name: str) -> None:
        raise errors.ERRORS[name]("a \0 and a \udc80")

    @method("u count", "h pipe")
    async def count(self, call: Call, count: int) -> int:
        for number in range(count):
            self.emit("Counted", number, "x" * 30000)
        reading, writing = os.pipe()
        os.write(writing, b"hello")
        os.close(writing)
        return reading


async def test_a_method_knows_its_caller(serve: Serve, address: str) -> None:
    def blocking() -> list[Any]:
        with BlockingClient(address=address) as client:
            return client.call(NAME, "Who")

    await serve(Example)
    assert await asyncio.to_thread(blocking) == [os.getuid(), os.getpid()]


async def test_each_error_arrives_as_its_class(serve: Serve) -> None:
    client = await serve(Example)
    for name, kind in [*errors.ERRORS.items(), ("an internal error", errors.IndefiniteError)]:
        with pytest.raises(kind) as caught:
            await client.call(NAME, "Fail", "s", name)
        assert caught.type is kind


async def test_a_full_socket_keeps_the_order_and_the_descriptors(serve: Serve) -> None:
    client, seen = await serve(Example), []
    await client.connection.call_daemon("AddMatch", "s", f"interface='{NAME}'")
    client.connection.handlers.append(lambda signal: seen.append(signal.body[0]))
    (pipe,) = await client.call(NAME, "Count", "u", 200)
    assert (os.read(pipe, 10), seen) == (b"hello", list(range(200)))
    os.close(pipe)


async def test_bad_calls_get_named_errors(serve: Serve) -> None:
    client = await serve(Example)
    with pytest.raises(errors.LimitExceededError, match="at most 65536 bytes"):
        await client.call(NAME, "Fail", "s", "x" * (1 << 20))
    with pytest.raises(errors.UsageError, match=r"Fail takes \(s name\)"):
        await client.call(NAME, "Fail", "u", 1)
    with pytest.raises(errors.NoSuchObjectError):
        await client.call(NAME, "Who", path="/org/synod1/other")
    with pytest.raises(errors.SynodError, match="no method 'Other'"):
        await client.call(NAME, "Other")


async def test_a_bad_argument_leaves_the_connection_usable(serve: Serve) -> None:
    client: Any = await serve(Example)
    for options in (
        {"value": 3},
        {"value": "\0"},
        {"value": "\udc80"},
        {"is_shared": "yes"},
        {"timeout_sec": -1},
        {"timeout_sec": "1"},
        {"timeout_sec": float("nan")},
    ):
        with pytest.raises(errors.UsageError):
            await client.lock("v", **options)
    for arguments in (("u", -1), ("u", 1 << 32), ("u",), ("a{ss}", {"k": "\0"}), ("(", 1), ("o", "x")):
        with pytest.raises(errors.UsageError, match="invalid argument of Count"):
            await client.call(NAME, "Count", *arguments)
    with pytest.raises(errors.UsageError):
        await client.read_events(timeout_sec="1")
    assert await client.call(NAME, "Who") == [os.getuid(), os.getpid()]
