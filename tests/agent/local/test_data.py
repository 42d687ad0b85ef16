# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's schedule of looks, with the real libexec/synod-disks on a socket of the test."""

import asyncio
import json
import os
from contextlib import suppress
from pathlib import Path

import pytest

from synod.agent.local.data import DataService
from synod.api import methods
from synod.base.ids import UnitName
from synod.config.load import parse_unit
from synod.config.specifiers import Host
from synod.early.mount_table import read_text
from synod.engine.protocol.effects import WatchData
from synod.engine.protocol.events import DataSeen, Event
from synod.model.data_reports import Data
from tests.paths import ROOT

pytestmark = pytest.mark.slow

DB = UnitName("synod-test-db.service")
STATE = "/var/lib/synod-test-db"
WAIT_SEC = 60


async def test_a_requested_look_is_made_and_repeated(tmp_path_factory: pytest.TempPathFactory) -> None:
    root, events = tmp_path_factory.mktemp("r"), asyncio.Queue[Event]()
    service = DataService(events.put_nowait)
    (root / DB).write_text(f"[X-Synod]\n[Service]\nStateDirectory={Path(STATE).name}\n")
    (root / "etc/synod").mkdir(parents=True)
    (root / "etc/synod/member").touch()
    units = {DB: parse_unit(root / DB, [])}

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            request = json.loads(await reader.readline() or "{}")
            if request.get("method") == methods.REPORT_DATA.name:
                service.take(methods.REPORT_DATA.validate(request["params"])["found"])
                writer.write(json.dumps({"exit": 0, "data": await service.next_orders()}).encode() + b"\n")
        finally:
            writer.close()

    server = await asyncio.start_unix_server(serve, root / "sock")
    environment = {"SYNOD_ROOT": str(root), "PATH": os.environ["PATH"]}
    program = await asyncio.create_subprocess_exec(
        ROOT / "libexec/synod-disks", root / "sock", env=environment
    )
    try:
        async with asyncio.timeout(WAIT_SEC):
            service.load(units, Host(), ())
            service.watch(WatchData(unit=DB, look=1, is_urgent=True))
            local = DataSeen(data=Data(unit=DB, local=STATE, is_certain=True), look=1)
            assert [await events.get(), await events.get()] == [local, local]

            service.load(units, Host(), (STATE,))
            service.watch(WatchData(unit=DB, look=2))
            while (seen := await events.get()) == local:
                pass
            assert seen == DataSeen(data=Data(unit=DB, remote=STATE), look=2)

            (child,) = read_text(f"/proc/{program.pid}/task/{program.pid}/children").split()
            (root / "etc/synod/member").unlink()
            assert await program.wait() == 0
            with pytest.raises(ProcessLookupError):
                os.kill(int(child), 0)
    finally:
        with suppress(ProcessLookupError):
            program.kill()
        await program.wait()
        server.close()
