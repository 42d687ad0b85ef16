# SPDX-License-Identifier: LGPL-2.1-or-later
"""The link monitor reports the loss and the return of the carrier of a real network interface.

The interface is in a network namespace of its own.
"""

import asyncio
import os
import subprocess
from collections.abc import Iterator

import pytest
from pyroute2 import netns

from synod.agent.member.link_monitor import LinkMonitor, is_running

ADDRESS = "198.51.100.7"
"""For documentation (RFC 5737)."""
WAIT_SEC = 10.0

pytestmark = pytest.mark.root


@pytest.fixture(autouse=True)
def cable() -> Iterator[None]:
    """Be in a new namespace, with a cable between two interfaces; threads begun here are in it as well."""
    name = f"synod-test-{os.getpid()}"
    ip(f"netns add {name}")
    netns.pushns(name)
    try:
        ip("link add near type veth peer name far")
        ip(f"address add {ADDRESS}/24 dev near")
        yield
    finally:
        netns.popns()
        ip(f"netns delete {name}")


def ip(words: str) -> None:
    """Not pyroute2, which cannot run its own event loop inside that of a test."""
    subprocess.run(["ip", *words.split()], check=True)


def switch(name: str, state: str) -> None:
    ip(f"link set {name} {state}")


class Notes:
    """What was told, and a way to wait for it."""

    def __init__(self) -> None:
        self.told: list[bool] = []
        self._changed = asyncio.Event()

    def note(self, is_up: bool) -> None:
        self.told.append(is_up)
        self._changed.set()

    async def become(self, told: list[bool]) -> None:
        async with asyncio.timeout(WAIT_SEC):
            while self.told != told:
                self._changed.clear()
                await self._changed.wait()


async def test_a_pulled_cable_is_told_and_so_is_its_return() -> None:
    for name in ("near", "far"):
        switch(name, "up")
    notes = Notes()
    watching = asyncio.create_task(LinkMonitor(ADDRESS, notes.note).run())
    try:
        await asyncio.to_thread(lambda: None)
        async with asyncio.timeout(WAIT_SEC):
            while not await asyncio.to_thread(is_running, ADDRESS):
                pass
        switch("far", "down")
        await notes.become([False])
        switch("far", "up")
        await notes.become([False, True])
        ip(f"address del {ADDRESS}/24 dev near")
        await notes.become([False, True, False])
    finally:
        watching.cancel()
        await asyncio.gather(watching, return_exceptions=True)


async def test_an_address_that_is_nowhere_here_says_nothing() -> None:
    assert is_running("192.0.2.1") is None
    notes = Notes()
    watching = asyncio.create_task(LinkMonitor("192.0.2.1", notes.note).run())
    switch("near", "up")
    switch("near", "down")
    await asyncio.wait([watching], timeout=0.3)
    assert notes.told == []
    assert not watching.done()
    watching.cancel()
    await asyncio.gather(watching, return_exceptions=True)


def test_a_link_without_a_carrier_is_down() -> None:
    switch("near", "up")
    assert is_running(ADDRESS) is False


async def test_a_node_is_cut_off_only_when_all_its_links_are_down() -> None:
    switch("lo", "up")
    notes = Notes()
    monitor = LinkMonitor(f"{ADDRESS} 127.0.0.1", notes.note)
    await monitor._look()
    assert notes.told == []
    switch("lo", "down")
    await monitor._look()
    assert notes.told == [False]


def test_an_ipv6_address_and_a_host_name() -> None:
    ip("address add 2001:db8::7/64 dev near nodad")
    assert (is_running("2001:db8::7"), is_running("node1.example")) == (False, None)
