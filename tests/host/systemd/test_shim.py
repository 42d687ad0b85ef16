# SPDX-License-Identifier: LGPL-2.1-or-later
import ast
import asyncio
import gc
import socket
from pathlib import Path

import pytest

import synod
from synod.host.systemd.shim import (
    TURN_BYTES,
    UNREQUESTED_BYTES_MAX,
    Connection,
    Message,
    MessageType,
    Variant,
    _Frames,
    plain,
)


def test_only_the_shim_imports_a_library():
    found = set()
    for path in Path(synod.__file__).parent.rglob("*.py"):
        text = path.read_text()
        for node in ast.walk(ast.parse(text)) if "dbus_" in text else ():
            names = [alias.name for alias in node.names] if isinstance(node, ast.Import) else []
            names += [node.module or ""] if isinstance(node, ast.ImportFrom) else []
            if any(name.split(".")[0] == "dbus_fast" for name in names):
                found.add(path.name)
    assert found == {"shim.py"}


def test_variants_are_stripped_however_deep():
    body = [Variant("v", Variant("a{sv}", {"a": Variant("as", ["b"])})), {"c": [Variant("u", 1)]}, b"raw"]
    assert plain(body) == [{"a": ["b"]}, {"c": [1]}, b"raw"]
    assert plain([("a", Variant("u", 1))]) == [["a", 1]]


async def test_a_connection_can_be_closed_in_any_state(daemon):
    connection = Connection(daemon.address, needs_unix_fds=False)
    connection.close()
    connection.close()
    connection = Connection(daemon.address, needs_unix_fds=True)
    await connection.connect()
    connection.disconnect()
    connection.close()


async def test_a_write_that_fails_unwatched_is_no_traceback_in_the_journal(daemon, caplog):
    connection = Connection(daemon.address, needs_unix_fds=False)
    await connection.connect()
    daemon.kill()
    connection.send(Message.new_signal("/a", "a.b", "C"))
    await asyncio.wait((connection.ended,))
    connection.close()
    del connection
    gc.collect()
    assert "never retrieved" not in caplog.text


async def test_an_absent_bus_is_an_os_error(tmp_path):
    with pytest.raises(FileNotFoundError):
        await Connection(f"unix:path={tmp_path}/none", needs_unix_fds=False).connect()


async def test_large_signals_are_discarded_and_small_signals_arrive_in_order(daemon, eventually):
    sender, receiver = (Connection(daemon.address, needs_unix_fds=False) for _ in range(2))
    await sender.connect()
    await receiver.connect()
    members = []
    receiver.add_message_handler(lambda message: members.append(message.member))
    for member, size in (("First", 10), ("Large", UNREQUESTED_BYTES_MAX), ("Last", 5000)):
        await sender.send(
            Message(
                message_type=MessageType.SIGNAL,
                destination=receiver.unique_name,
                path="/",
                interface="a.b",
                member=member,
                signature="s",
                body=["x" * size],
            )
        )
    await eventually(lambda: "Last" in members)
    assert [member for member in members if member != "NameAcquired"] == ["First", "Last"]
    sender.close()
    receiver.close()


async def test_one_iteration_of_the_loop_reads_a_limited_amount():
    signal = Message.new_signal("/", "a.b", "Small", "s", ["x" * 1000])
    signal.serial = 1
    data, count = bytes(signal._marshall(False)), 100
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.sendall(data * count)
        ours.setblocking(False)
        frames = _Frames(ours, lambda _: None)
        first, second = (len(list(frames.read())) for _ in range(2))
    assert first <= TURN_BYTES // len(data) + 1 < first + second == count
