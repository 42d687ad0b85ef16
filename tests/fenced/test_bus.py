# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1.Fence on a real dbus-daemon. tests/nodes/fencing/test_fence_daemon.py adds polkitd."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any
from xml.etree import ElementTree

import pytest

from harness.fence_daemon import FenceDaemon
from synod.base.errors import IndefiniteError, SynodError, UsageError
from synod.client.connection import BusConnection
from synod.fenced.bus import ACTIONS, Fence, FenceServer
from tests.bus.conftest import address  # noqa: F401 (a fixture)
from tests.bus.test_declarations import SHARE
from tests.fence.agents import Agents
from tests.fenced.test_daemon import DELAYED, saved
from tests.test_man import bold, section, terms

pytestmark = pytest.mark.real_clock


@pytest.fixture
async def client(daemon: FenceDaemon, address: str) -> AsyncIterator[BusConnection]:  # noqa: F811
    with contextlib.closing(await BusConnection.open(address)) as served:
        await FenceServer(served, daemon.paths).start()
        with contextlib.closing(await BusConnection.open(address)) as connection:
            yield connection


async def call(client: BusConnection, member: str, *body: object) -> Any:
    place = {"path": FenceServer.ROOT, "destination": FenceServer.NAME}
    return (await client.call(Fence.NAME, member, "st"[: len(body)], body, **place))[0]


@pytest.mark.root
async def test_only_a_proof_is_a_success(client: BusConnection, agents: Agents) -> None:
    assert (await call(client, "Reboot", "a", 0))["devices"] == ["pdu"]
    for body in (("a", 8), ("", 0), ("a,b", 0)):
        with pytest.raises(UsageError):
            await call(client, "Off", *body)
    agents.make("exit 0")
    with pytest.raises(SynodError, match="pdu"):
        await call(client, "Off", "a", 0)


@pytest.mark.root
async def test_no_reply_has_a_secret(client: BusConnection, daemon: FenceDaemon, agents: Agents) -> None:
    agents.make("echo opensesame; exit 1")
    (broken := agents.directory / "fence_broken").write_text("#!/bin/sh\necho opensesame; exit 1\n")
    broken.chmod(0o755)
    daemon.write("broken.fence", f"[Device]\nAgent={broken}\nNodes=c\n")
    for request in (("List",), ("Verify",), ("Status", "a"), ("Off", "a", 4), ("History", "")):
        reply = str(await call(client, *request))
        assert "exited with 1" in reply
        assert [word for word in ("opensesame", "hunter2", "digest") if word in reply] == []


@pytest.mark.root
async def test_disconnecting_withdraws_the_request(client: BusConnection, daemon: FenceDaemon) -> None:
    daemon.write("a.topology", DELAYED)
    request = asyncio.ensure_future(call(client, "Off", "a", 0))
    await saved(daemon, "running")
    client.close()
    with pytest.raises(IndefiniteError):
        await request
    await saved(daemon, "failed")


def test_each_method_has_a_described_action_that_needs_an_administrator() -> None:
    policy = ElementTree.parse(SHARE / "polkit-1/actions/org.synod1.fence.policy")
    described = {bold(term)[0] for term in terms(section("org.synod1.Fence.5", "POLKIT ACTIONS"))}
    assert described == {action.get("id") for action in policy.findall("action")} == set(ACTIONS.values())
    assert set(ACTIONS) == {name.lower() for name in Fence.METHODS}
    assert {one.text for one in policy.findall("action/defaults/*")} == {"auth_admin", "auth_admin_keep"}
