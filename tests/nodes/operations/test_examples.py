# SPDX-License-Identifier: LGPL-2.1-or-later
"""Each recipe in examples/ works as written, with Debian's packages and the default settings."""

import contextlib
from collections.abc import Callable, Iterator
from itertools import chain, pairwise

import pytest

from harness.cluster import NODES, Cluster, clock
from harness.disk import attach, loop_device
from harness.examples.document import COPY, copy_examples, following, read_blocks
from harness.witness.copies import overlaps
from synod.host.unit_messages import STARTING
from tests.nodes.labs import needs
from tests.paths import ROOT

pytestmark = [pytest.mark.system, needs(image="services", daemons=("haproxy", "mariadb"))]

INSTALLED = "/usr/share/doc/synod/examples"
WORKERS = ("node1", "node2")


@pytest.fixture(scope="module")
def disk() -> Iterator[str]:
    with loop_device("mariadb") as numbers:
        yield numbers


@pytest.fixture(scope="module")
def shop(disk: str, module_lab: Cluster) -> Cluster:
    """The cluster of examples/README.md. Nodes cannot download packages, so their image has them."""
    cluster = module_lab
    cluster.wait_sec = 90
    cluster.ok("node3", "systemctl", "mask", "--now", "haproxy.service", "mariadb.service")
    for node in NODES:
        copy_examples(cluster, node, cluster.path(node, INSTALLED))
    for node in WORKERS:
        attach(cluster, node, "mariadb", disk)
    with recipe(cluster, ".") as run_next:
        run_next()
    cluster.wait(lambda: len(cluster.status().get("voters", ())) == len(NODES), "all nodes vote")
    return cluster


@contextlib.contextmanager
def recipe(cluster: Cluster, name: str) -> Iterator[Callable[[], str]]:
    blocks = chain.from_iterable(read_blocks(ROOT / "examples" / name / "README.md").values())
    with following(cluster, list(blocks), f"{COPY}/{name}") as run_next:
        yield run_next


def node_of(cluster: Cluster, *units: str) -> str:
    """Wait until all units are active on the same single node, and return it."""
    cluster.wait(lambda: all(map(cluster.active, units)), f"{units} are active", poll=0.5)
    (node,) = {node for unit in units for node in cluster.active(unit)}
    return node


def fail_over(cluster: Cluster, *units: str) -> None:
    """Cut the power of the units' node, and boot it again after the takeover."""
    cluster.cut_power(node_of(cluster, *units))
    survivor = node_of(cluster, *units)
    cluster.repair()
    assert node_of(cluster, *units) == survivor


def test_haproxy(shop: Cluster) -> None:
    units = ("haproxy.service", "synod-address@10.77.0.100-24.service")

    def answers() -> bool:
        return shop.run("node3", "curl", "--fail", "--max-time", "2", "http://10.77.0.100/").returncode == 0

    web = "[Service]\nExecStart=python3 -m http.server -d /srv 8080\n[Install]\nWantedBy=default.target\n"
    shop.write_units({"web.service": web}, WORKERS)
    for node in WORKERS:
        shop.ok(node, "systemctl", "enable", "--now", "web.service")
    with recipe(shop, "haproxy") as run_next:
        run_next()
        first = node_of(shop, *units)
        shop.wait(answers, "HAProxy forwards a request")
        run_next()
    second = node_of(shop, *units)
    assert second != first

    shop.ok(second, "systemctl", "kill", "--signal=STOP", "haproxy.service")
    assert not answers()
    shop.wait(answers, "the health check has HAProxy restarted")
    fail_over(shop, *units)
    shop.wait(answers, "the other node forwards a request")


def test_mariadb(shop: Cluster) -> None:
    units = ("var-lib-mysql.mount", "mariadb.service", "synod-address@10.77.0.101-24.service")

    def count_after_insert() -> int:
        sql = "INSERT INTO shop.orders VALUES (1); SELECT COUNT(*) FROM shop.orders"
        return int(shop.ok("node3", "mariadb", "-h", "10.77.0.101", "-ushop", "-pshop", "-Ne", sql))

    with recipe(shop, "mariadb") as run_next:
        run_next()
        since = clock()
        run_next()
        first = node_of(shop, *units)
        shop.ok(first, "mariadb", "-e", "CREATE DATABASE shop; CREATE TABLE shop.orders (id INT)")
        shop.ok(first, "mariadb", "-e", "GRANT ALL ON shop.* TO shop IDENTIFIED BY 'shop'")
        assert count_after_insert() == 1
        run_next()
        assert count_after_insert() == 2
        assert node_of(shop, *units) != first

        fail_over(shop, *units)
        assert count_after_insert() == 3
        for node in WORKERS:  # the package's scripts stop and start the service, as in an upgrade
            shop.ok(node, "dpkg-reconfigure", "--frontend=noninteractive", "mariadb-server", timeout=120)
            node_of(shop, *units)
        assert count_after_insert() == 4
        run_next()
    assert not any(map(shop.active, units))
    assert overlaps(shop.copies(units, since)) == []


def test_timer(shop: Cluster) -> None:
    def runs() -> list[float]:
        times = (shop.message_times(node, "cluster-report.service", STARTING) for node in WORKERS)
        return sorted(chain.from_iterable(times))

    with recipe(shop, "timer") as run_next:
        run_next()
        shop.wait(runs, "the timer elapses", poll=1)
        fail_over(shop, "cluster-report.timer")
        count = len(runs())
        shop.wait(lambda: len(runs()) > count, "the timer elapses on the other node", poll=1)
        assert all(earlier // 30 < later // 30 for earlier, later in pairwise(runs()))
        shop.stop("cluster-report.timer")
        shop.wait(lambda: not shop.show("cluster-report.service")["placed_on"], "the job has ended")
        count = len(runs())
        run_next()
    shop.wait(lambda: len(runs()) == count + 1, "the job runs once more")


def test_quadlet(shop: Cluster) -> None:
    units = ("site.service", "synod-address@10.77.0.102-24.service")
    no_podman = "[Service]\nType=exec\nExecStart=\nExecStart=sleep infinity\nExecStop=\nExecStopPost=\n"
    shop.write_units({"site.service.d/no-podman.conf": no_podman}, WORKERS)
    with recipe(shop, "quadlet") as run_next:
        run_next()
        first = node_of(shop, *units)
        assert "podman run" in shop.ok(first, "systemctl", "cat", "site.service")
        run_next()
    assert node_of(shop, *units) != first
    assert len(set(shop.show(units[1], "node1")["reports"].values())) == 1  # with or without site.service
    fail_over(shop, *units)
