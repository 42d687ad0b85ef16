# SPDX-License-Identifier: LGPL-2.1-or-later
"""A stream over two links delivers each frame once and in order, while either link works."""

import asyncio

import pytest

from synod.base.usec import Usec
from synod.net.settings import StreamSettings
from synod.net.streams import PeerAddress
from tests.net.conftest import LOOPBACK, WAIT_SEC, Cluster, Node, Wire
from tests.net.test_streams import A, B, until

SECOND = "127.0.0.2"
PATIENT = StreamSettings(stall_usec=Usec(2_000_000))


async def linked(cluster: Cluster) -> tuple[Node, Node, list[Wire]]:
    a, b = cluster.add("a", PATIENT), cluster.add("b", PATIENT)
    port = (await cluster.wire(b)).address.port
    cluster.wires.append(Wire(b))
    await cluster.wires[1].start(SECOND, port)
    a.pool.set_link_count(2)
    a.pool.set_peer(B, PeerAddress.of(f"{LOOPBACK} {SECOND}", port))
    await has_links(a, [0, 1])
    return a, b, cluster.wires


async def has_links(a: Node, links: list[int]) -> None:
    async with asyncio.timeout(WAIT_SEC):
        await until(lambda: [link for link in (0, 1) if a.pool.connection(B, link)] == links)


async def test_either_link_may_fail_and_return_during_traffic(cluster: Cluster) -> None:
    a, b, wires = await linked(cluster)
    sent: list[bytes] = []

    async def talk() -> None:
        while True:
            sent.append(b"%d" % len(sent))
            a.pool.send(B, 1, sent[-1])
            b.pool.send(A, 1, sent[-1])
            await b.log.until(lambda: len(b.received) >= len(sent))

    talking = asyncio.create_task(talk())
    for link in (0, 1):
        wires[link].cut()
        await has_links(a, [1 - link])
        wires[link].heal()
        await has_links(a, [0, 1])
        await b.log.has("message", len(sent) + 3)
    talking.cancel()
    for node in (a, b):
        await node.log.has("message", len(sent))
        assert [data for _, _, data in node.received] == sent
        assert len(node.log.lines) == len(sent) + 1


@pytest.mark.parametrize("does_arrive", [True, False])
async def test_a_new_connection_never_skips_a_frame(cluster: Cluster, *, does_arrive: bool) -> None:
    a, b, wires = await linked(cluster)
    a.pool.connection(B, 1).close("test")
    wires[0].cut()
    a.pool.send(B, 1, b"first")
    await has_links(a, [0, 1])
    a.pool.send(B, 1, b"second")
    await asyncio.wait_for(until(lambda: b.pool.connection(A, 1).position == 2), WAIT_SEC)
    if not does_arrive:  # the link returns without the frame, so both connections keep working
        wires[0].reset()
    wires[0].heal()
    await (b.log.has("message", 2) if does_arrive else b.log.has("lost a"))
    assert [data for _, _, data in b.received] == ([b"first", b"second"] if does_arrive else [])
