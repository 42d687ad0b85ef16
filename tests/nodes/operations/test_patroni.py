# SPDX-License-Identifier: LGPL-2.1-or-later
"""The address of examples/patroni follows the primary that Debian's Patroni chooses.

A client writes to the address. The kernels report when they have the address.
"""

import re
from datetime import UTC, datetime
from itertools import pairwise
from typing import NamedTuple

import pytest

from harness.cluster import NODES, Cluster, clock
from harness.examples.document import copy_examples, following, read_blocks
from harness.examples.pairs import EXAMPLES, PATRONI, PEER
from harness.examples.writer import writing
from tests.nodes.labs import needs

pytestmark = [
    pytest.mark.system,
    needs(image="services", daemons=("etcd", "patroni"), in_order=True),
]

MONITOR = "echo $$ >/run/monitor.pid; TZ=UTC exec ip -ts monitor address"


class Stay(NamedTuple):
    """A time for which a node had the address, in microseconds of CLOCK_REALTIME."""

    begin: int
    end: int
    node: str


def stays(node: str, output: str, until: int) -> list[Stay]:
    """Read the output of ip-monitor(8), which was ended at ``until``."""
    found: list[Stay] = []
    for text, deleted in re.findall(rf"^\[(\S+)\] (Deleted )?.* inet {PATRONI.address}/", output, re.M):
        usec = int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp() * 1e6)
        if deleted:
            found[-1] = found[-1]._replace(end=usec)
        elif not found or found[-1].end != until:
            found.append(Stay(usec, until, node))
    return found


def synchronous_replica(shop: Cluster) -> str:
    def ask() -> list[str]:
        curl = ("curl", "--fail", "--silent", "http://127.0.0.1:8008/synchronous")
        return [node for node in PEER if shop.run(node, *curl).returncode == 0]

    shop.wait(ask, "Patroni has a synchronous replica", poll=1)
    return ask()[0]


@pytest.fixture(scope="module")
def shop(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    cluster.wait_sec = 90
    with following(cluster, read_blocks(EXAMPLES / "README.md")["The cluster"]) as run_next:
        run_next()
    for node in NODES:
        copy_examples(cluster, node, EXAMPLES)
    return cluster


def test_the_address_follows_a_switchover_and_a_power_loss(shop: Cluster) -> None:
    monitors = {node: shop.begin(node, "sh", "-c", MONITOR) for node in PEER}
    PATRONI.follow(shop, "Prepare Patroni")
    PATRONI.follow(shop, "Start")
    second = synchronous_replica(shop)
    first = PEER[second]
    PATRONI.create_table(shop, first)

    with writing(shop, PATRONI.url()) as client:
        client.next_write()
        PATRONI.follow(shop, "Switch over")
        client.next_write()
        assert synchronous_replica(shop) == first
        health = shop.run("node3", "synodctl", "is-healthy")
        assert health.returncode == 0, health.stdout

        shop.cut_power(second)
        lost_at = clock()
        client.next_write()
        assert client.lost() == []

    shop.ok(first, "sh", "-c", "kill $(cat /run/monitor.pid)")
    ends = {first: clock(), second: lost_at}
    found = sorted(one for node in PEER for one in stays(node, shop.finish(monitors[node])[1], ends[node]))
    assert [one.node for one in found] == [first, second, first]
    assert all(earlier.end < later.begin for earlier, later in pairwise(found))


def test_a_switchover_to_a_replica_that_is_cut_off_loses_nothing(shop: Cluster) -> None:
    """Patroni may refuse it, or the primary may lose etcd and be replaced."""
    shop.repair()
    replica = synchronous_replica(shop)
    with writing(shop, PATRONI.url()) as client:
        client.next_write()
        shop.lab.cut(*PEER)
        client.next_write()
        switchover = ("patronictl", "-c", "/etc/patroni/config.yml", "switchover", "--force")
        shop.run(PEER[replica], *switchover, "--candidate", replica, timeout=shop.wait_sec)
        shop.lab.heal()
        synchronous_replica(shop)
        client.next_write()
        assert client.lost() == []


def test_etcd_answers_only_a_client_with_the_key(shop: Cluster) -> None:
    key = ("--cert", "/etc/etcd/etcd.crt", "--key", "/etc/etcd/etcd.key")
    for port in (2379, 2380):
        curl = ("curl", "--fail", "--silent", "--insecure", "--http1.1")
        assert "etcdserver" in shop.ok("node3", *curl, *key, f"https://node3:{port}/version")
        for scheme in ("http", "https"):
            assert shop.run("node3", *curl, f"{scheme}://node3:{port}/version").returncode != 0
