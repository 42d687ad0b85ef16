# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node opens only the wanted streams, and a child chooses the pace of the heartbeats."""

import asyncio
from dataclasses import replace

import pytest

from synod.base.streams import StreamKind
from synod.base.usec import Usec
from synod.net.authority import fingerprint
from synod.net.links.loss import LossKind
from synod.net.settings import StreamSettings
from synod.net.streams import PeerAddress
from tests.net.conftest import LOOPBACK, QUICK, WAIT_SEC, Cluster, Node, new_identity
from tests.net.test_streams import until

BOTH_ORDERS = pytest.mark.parametrize("names", ["ab", "ba"])
NEVER = Usec(60_000_000)


def members(cluster: Cluster, names: str, settings: StreamSettings = QUICK) -> list[Node]:
    nodes = [cluster.add(name, settings) for name in names]
    for node in nodes:
        node.pool.set_wanted(())
        node.knows(*nodes)
    return nodes


async def attach(child: Node, parent: Node, *, is_idle: bool = False) -> None:
    child.pool.set_wanted((), [parent.name], is_idle=is_idle)
    await child.log.until(lambda: child.pool.kind_of(parent.name) is StreamKind.PARENT)
    assert parent.pool.kind_of(child.name) is StreamKind.CHILD


@BOTH_ORDERS
async def test_a_child_needs_one_handshake_and_is_not_called_back(cluster: Cluster, names: str) -> None:
    child, parent = members(cluster, names)
    up, down = await cluster.wire(parent), await cluster.wire(child)
    child.knows()
    child.pool.set_wanted((), [parent.name])  # before the parent is known
    child.knows(up)
    parent.knows(down)
    await attach(child, parent)
    child.pool.set_wanted(())
    await parent.log.has(f"lost {child.name}: closed by the peer")
    assert (child.losses, parent.losses) == ([LossKind.UNWANTED], [LossKind.CLOSED_BY_PEER])
    assert (up.accepted, down.accepted) == (1, 0)


@BOTH_ORDERS
async def test_one_end_is_enough_for_a_mesh_stream_and_a_child_overrides_it(
    cluster: Cluster, names: str
) -> None:
    one, other = members(cluster, names)
    one.pool.set_wanted([other.name])
    await other.log.until(lambda: other.pool.kind_of(one.name) is StreamKind.MESH)
    await attach(other, one)
    other.pool.set_wanted(())
    await other.log.until(lambda: other.pool.kind_of(one.name) is StreamKind.MESH)


async def test_a_child_reopens_a_stream_that_its_parent_closes(cluster: Cluster) -> None:
    child, parent = members(cluster, "ab")
    await attach(child, parent)
    parent.pool.close(child.name, "it lags")
    await child.log.has("connected b", 2)
    assert parent.log.lines == ["connected a", "lost a: closed by this node: it lags", "connected a"]
    assert parent.losses == [LossKind.CLOSED]


async def test_both_ends_follow_the_pace_of_the_child(cluster: Cluster) -> None:
    child, parent = members(cluster, "ab", replace(QUICK, idle_heartbeat_usec=NEVER))
    wire = await cluster.wire(parent)
    child.knows(wire)
    await attach(child, parent, is_idle=True)
    for count, (sender, receiver) in enumerate([(child, parent), (parent, child)]):
        sender.pool.send(receiver.name, 1, b"%d" % count)  # arrives after the announcement
        await receiver.log.has("message")
    heard = child.pool.heard(parent.name), parent.pool.heard(child.name)
    await asyncio.sleep(0.5)  # twice the usual timeout
    assert (child.pool.heard(parent.name), parent.pool.heard(child.name)) == heard
    await attach(child, parent)
    await asyncio.wait_for(until(lambda: child.pool.heard(parent.name) != heard[0]), WAIT_SEC)
    assert len(child.log.lines) == len(parent.log.lines) == 2
    wire.cut()
    await parent.log.has("lost a: no heartbeat")
    await child.log.has("lost b: no heartbeat")


async def test_a_copy_of_a_child_is_refused_and_reported_by_another_parent(cluster: Cluster) -> None:
    identity, (parent,) = new_identity("c"), members(cluster, "a", StreamSettings())
    original = Node(identity, StreamSettings(), cluster.members)
    cluster.members["c"] = fingerprint(identity.certificate_pem)
    cluster.nodes.append(original)
    original.pool.start("127.0.0.2", 0)
    parent.pool.set_peer(original.name, PeerAddress(host="127.0.0.2", port=original.pool.server.port))
    copy = cluster.add("c", StreamSettings(), identity)
    copy.pool.set_wanted((), [parent.name])
    copy.knows(parent)
    await parent.log.has("copy of c at 127.0.0.1")
    assert original.log.lines == copy.log.lines == []


async def test_children_wait_for_their_handshakes_but_the_mesh_does_not(cluster: Cluster) -> None:
    settings = StreamSettings(handshakes_max=1, handshake_turn_usec=NEVER, dial_usec=NEVER)
    child, voter, parent = members(cluster, "abc", settings)
    _, silent = await asyncio.open_connection(LOOPBACK, parent.address.port)
    child.pool.set_wanted((), [parent.name])
    await asyncio.wait_for(until(lambda: parent.pool.server.admission.open_total == 2), WAIT_SEC)
    parent.pool.set_wanted([voter.name])
    await parent.log.has("connected b")
    silent.close()
    await parent.log.has("connected a")
    assert parent.log.lines == ["connected b", "connected a"]


async def test_a_parent_queues_little_for_a_child_that_does_not_read(cluster: Cluster) -> None:
    child, parent = members(cluster, "ab")
    await attach(child, parent)
    while parent.pool.send(child.name, 1, bytes(1 << 16)):
        pass
    assert int(parent.log.lines[-1].split()[-4]) < 2 * QUICK.child_queue_bytes_max
