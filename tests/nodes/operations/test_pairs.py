# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replicated databases in examples/ survive faults, with the default settings.

One client writes to the floating address, and one to each server. A container's power loss keeps the page
cache, so these tests do not show that the servers sync their files.
"""

import contextlib
import time
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from harness.cluster import NODES, Cluster
from harness.examples.document import following, read_blocks
from harness.examples.pairs import EXAMPLES, PAIRS, PEER, PGSQL, PLAIN, Pair
from harness.examples.writer import Writer, both_writable, writing
from synod.base.errors import TimedOutError
from tests.nodes.labs import needs

pytestmark = [
    pytest.mark.system,
    needs(image="services", daemons=("postgresql",)),
    needs(varying=("attributes", "runtime_attributes", "cluster_attributes")),
]

ONLY_PLAIN = pytest.mark.parametrize("pair", [PLAIN.name], indirect=True)
CHOICE_SEC = 30
"""Longer than any of the examples needs to promote a server that has just started."""


@pytest.fixture(scope="module")
def shop(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    cluster.wait_sec = 90
    cluster.everywhere("systemctl", "mask", "--now", "apache2", "nginx")
    cluster.ok("node3", "systemctl", "mask", "--now", PLAIN.server)
    with following(cluster, read_blocks(EXAMPLES / "README.md")["The cluster"]) as run_next:
        run_next()
    cluster.wait(lambda: len(cluster.status().get("voters", ())) == len(NODES), "all nodes vote")
    return cluster


@pytest.fixture(scope="module", params=PAIRS)
def pair(shop: Cluster, request: pytest.FixtureRequest) -> Iterator[Pair]:
    pair = PAIRS[request.param]
    pair.prepare(shop)
    pair.follow(shop, "Start")
    pair.create_table(shop, pair.primary(shop))
    yield pair
    shop.repair()
    pair.follow(shop, "Stop")
    assert shop.active(pair.server) == shop.active(pair.role) == []


@dataclass
class Run:
    """A pair with its clients. ``primary`` and ``standby`` are the nodes at the beginning of the test."""

    shop: Cluster
    pair: Pair
    client: Writer
    probes: dict[str, Writer]
    primary: str
    standby: str

    def wait_primary(self, node: str) -> None:
        self.probes[node].next_write()
        self.client.next_write()
        assert self.pair.primary(self.shop) == node

    def wait_standby(self, node: str) -> None:
        number, url = self.client.next_write().number, self.probes[node].url
        try:
            self.shop.wait(lambda: number in self.client.stored(url), f"{node} replicates", poll=1)
        except TimedOutError as error:  # the retries push the first failure out of the diagnostics
            error.add_note(self.shop.journal(node, "-u", self.pair.server)[:6000])
            raise
        self.shop.wait(lambda: self.pair.can_take_over(self.shop, node), f"{node} can take over", poll=0.5)

    def wait_failed(self, node: str, advice: str) -> None:
        def has_failed() -> bool:
            said = self.shop.journal(node, "-n30", "-u", self.pair.server)
            return advice in said and self.shop.systemctl(node, "is-failed", self.pair.server) == 0

        self.shop.wait(has_failed, f"the server on {node} stays down and says '{advice}'", poll=1)

    def rejoin(self, node: str) -> None:
        """Do what the README says about a former primary, and wait until it is a standby."""
        if self.pair is PGSQL:
            self.wait_failed(node, "PGSQL.lock")
            self.pair.follow(self.shop, "Copy the primary", node)
        self.wait_standby(node)


@pytest.fixture
def run(shop: Cluster, pair: Pair) -> Iterator[Run]:
    """Check after the test that there were never two primaries, and that PostgreSQL has lost no row."""
    shop.repair()
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(writing(shop, pair.url()))
        urls = {node: pair.url(shop.lab.state.address(node)) for node in PEER}
        probes = {node: stack.enter_context(writing(shop, url)) for node, url in urls.items()}
        primary = pair.primary(shop)
        run = Run(shop, pair, client, probes, primary, PEER[primary])
        run.wait_primary(run.primary)
        run.wait_standby(run.standby)
        yield run
        assert both_writable(*(probe.writes() for probe in probes.values())) == []
        assert client.lost() == []


def test_switchover_and_back(shop: Cluster, pair: Pair, run: Run) -> None:
    for node in (run.standby, run.primary):
        pair.follow(shop, "Switch over")
        run.wait_primary(node)
        run.rejoin(PEER[node])
    assert run.client.lost() == []


def test_a_switchover_to_a_standby_that_is_cut_off_loses_nothing(
    shop: Cluster, pair: Pair, run: Run
) -> None:
    """Both still reach the witness."""
    shop.lab.cut(run.primary, run.standby)
    run.client.next_write()
    assert shop.run("node3", "synodctl", "move", "--wait", pair.role, timeout=shop.wait_sec).returncode != 0
    shop.lab.heal()
    run.wait_primary(run.primary)
    run.wait_standby(run.standby)


@ONLY_PLAIN
def test_switchovers_are_no_failures(shop: Cluster, pair: Pair, run: Run) -> None:
    """Each server is demoted FailureLimit= times."""
    shop.ok("node1", "synodctl", "reset-failed")
    for node in (run.standby, run.primary) * 3:
        promoted = shop.invocation(node, pair.server)
        pair.follow(shop, "Switch over")
        run.wait_primary(node)
        run.rejoin(PEER[node])
        assert shop.invocation(node, pair.server) == promoted
        for shown in map(shop.show, (pair.server, pair.role)):
            assert (shown["failures"], shown["health"]) == ({}, "ok"), shown["reason"]
    health = shop.run("node3", "synodctl", "is-healthy")
    assert health.returncode == 0, health.stdout


def test_power_loss_and_return_of_the_primary(shop: Cluster, run: Run) -> None:
    shop.cut_power(run.primary)
    run.wait_primary(run.standby)
    shop.repair()
    run.rejoin(run.primary)


@ONLY_PLAIN
def test_a_stale_pid_file_does_not_prevent_the_rewind(shop: Cluster, pair: Pair, run: Run) -> None:
    """PostgreSQL 17 takes any process of its user for a server, if that has the PID from before the boot."""
    other = f"""[Unit]
Before={pair.server}
[Service]
User=postgres
ExecStart=sleep infinity
ExecStartPost=sed -i 1c${{MAINPID}} /var/lib/postgresql/17/main/postmaster.pid
[Install]
WantedBy=multi-user.target
"""
    shop.lab.write(run.primary, "/etc/systemd/system/other.service", other)
    shop.ok(run.primary, "systemctl", "enable", "other.service")
    shop.cut_power(run.primary)
    run.wait_primary(run.standby)
    shop.repair()
    run.rejoin(run.primary)
    assert shop.active("other") == [run.primary]
    shop.ok(run.primary, "systemctl", "disable", "--now", "other.service")


def test_partition_of_the_primary(shop: Cluster, run: Run) -> None:
    with shop.isolated([run.primary]):
        diverged = run.probes[run.primary].next_write()
        run.wait_primary(run.standby)
    shop.repair()
    run.rejoin(run.primary)
    assert diverged in run.probes[run.primary].lost()


def check_that_the_standby_waits(shop: Cluster, pair: Pair, run: Run) -> None:
    """The primary is off, and must get its role back when it returns."""
    shop.wait(lambda: shop.active(pair.server), "the stale server runs", poll=0.5)
    shop.wait(lambda: run.primary not in shop.show(pair.role)["placed_on"], "the grant has ended", poll=0.5)
    time.sleep(CHOICE_SEC)
    assert shop.active(pair.role) == []

    shop.repair()
    if pair is PGSQL:
        run.wait_failed(run.primary, "PGSQL.lock")
        pair.follow(shop, "Restart the last primary", run.primary)
    run.wait_primary(run.primary)
    run.wait_standby(run.standby)
    assert run.probes[run.standby].writes() == []


def test_a_stale_standby_is_not_promoted_after_both_reboot(shop: Cluster, pair: Pair, run: Run) -> None:
    shop.cut_power(run.standby)
    alone = run.client.next_write()
    shop.cut_power(run.primary)
    shop.power_on([run.standby])
    check_that_the_standby_waits(shop, pair, run)
    assert alone not in run.client.lost()


def test_a_stale_standby_is_not_promoted_after_a_partition(shop: Cluster, pair: Pair, run: Run) -> None:
    """Unlike a reboot, a partition leaves the standby running, with the attributes that it had."""
    with shop.isolated([run.standby]):
        run.client.next_write()
        shop.cut_power(run.primary)
    check_that_the_standby_waits(shop, pair, run)


def test_a_synchronous_standby_is_promoted_after_both_reboot(shop: Cluster, run: Run) -> None:
    shop.cut_power(run.primary)
    shop.cut_power(run.standby)
    shop.power_on([run.standby])
    run.wait_primary(run.standby)
    shop.repair()
    run.rejoin(run.primary)


def test_crash_of_the_primary_server(shop: Cluster, pair: Pair, run: Run) -> None:
    group = shop.property(run.primary, pair.server, "ControlGroup")
    shop.ok(run.primary, "pkill", "-KILL", "--cgroup", group, "-x", "postgres")
    run.client.next_write()
    run.rejoin(PEER[pair.primary(shop)])


@ONLY_PLAIN
def test_the_demotion_kills_a_hung_server(shop: Cluster, pair: Pair, run: Run) -> None:
    """Only the postmaster hangs, so the existing sessions still write."""
    shop.ok(run.primary, "kill", "-STOP", shop.property(run.primary, pair.server, "MainPID"))
    pair.follow(shop, "Switch over")
    run.wait_primary(run.standby)
    run.rejoin(run.primary)


@ONLY_PLAIN
def test_a_standby_stays_down_after_an_interrupted_rewind(shop: Cluster, pair: Pair, run: Run) -> None:
    shop.ok(run.standby, "touch", "/var/lib/postgresql/17/main.rewinding")
    shop.systemctl(run.standby, "restart", pair.server)
    run.wait_failed(run.standby, "Copy the primary")
    run.client.next_write()
    assert shop.run(run.primary, "synodctl", "move", pair.role).returncode != 0
    pair.follow(shop, "Copy the primary", run.standby)
    run.wait_standby(run.standby)
