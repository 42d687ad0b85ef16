# SPDX-License-Identifier: LGPL-2.1-or-later
"""bench-log's member still commits entries. It is built from parts of the agent, which may change."""

import os
from types import SimpleNamespace

from bench.log.agent_member import PORT, Agent
from bench.log.ours import Ours
from synod.agent.member.membership import Member


async def test_a_write_is_in_the_log_on_disk_when_it_returns(tmp_path):
    address = "127.{}.{}.{}".format(*os.getpid().to_bytes(3))  # the port is fixed, and tests run in parallel
    Ours(SimpleNamespace(address=lambda _: address, disk=lambda node: tmp_path / node))  # writes the keys
    agent = Agent(tmp_path / "node1", (Member(name="node1", address=address, port=PORT, fingerprint="f"),))
    try:
        await agent.found()
        await agent.write(b"an entry of the benchmark")
        files = (tmp_path / "node1/var/lib/synod/log").iterdir()
        assert any(b"an entry of the benchmark" in file.read_bytes() for file in files)
    finally:
        await agent.stop()
