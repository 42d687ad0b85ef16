# SPDX-License-Identifier: LGPL-2.1-or-later
"""The stream of events on a real socket."""

import asyncio
import json
import socket
from pathlib import Path

from synod.agent.api.events import EventStreams
from synod.agent.local.control_socket import ControlServer
from synod.base.exits import ExitStatus
from tests.scenarios.status.event_world import EventWorld
from tests.scenarios.status.test_events import fill

REQUEST = b'{"method": "events", "params": {}}\n'
COUNT = 3000


async def test_a_reader_that_never_reads_is_cut_off_and_delays_no_other(tmp_path: Path) -> None:
    world, path = EventWorld(nodes="a"), tmp_path / "socket"
    streams = EventStreams(world.histories["a"], tmp_path / "log", stall_sec=1)

    async def serve(client, *_) -> None:
        streams.serve(client, "")

    server = ControlServer(path, serve, serve, lambda _: None)
    await server.start()
    stalled = socket.socket(socket.AF_UNIX)
    stalled.connect(str(path))
    stalled.sendall(REQUEST)
    async with asyncio.timeout(60):
        reader, writer = await asyncio.open_unix_connection(path)
        writer.write(REQUEST)
        assert json.loads(await reader.readline())["events"] == []
        fill(world, "a", COUNT)
        streams.notice()
        indexes: list[int] = []
        while len(indexes) < COUNT:
            indexes += [event["index"] for event in json.loads(await reader.readline())["events"]]
        assert indexes == list(range(indexes[0], indexes[0] + COUNT))
        while not server.clients[1].is_answered:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        late, late_writer = await asyncio.open_unix_connection(sock=stalled)
        last = json.loads((await late.read()).splitlines()[-1])
        assert (last["exit"], "cut this reader off" in last["text"]) == (ExitStatus.TIMEOUT, True)
        writer.close()
        late_writer.close()
        while server.clients:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    await server.stop()
