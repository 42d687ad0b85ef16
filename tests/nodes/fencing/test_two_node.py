# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two nodes with fence devices for each other: the surviving node continues alone, and never both."""

import time
from collections.abc import Iterator

import pytest

from harness.cluster import Cluster, set_lease
from harness.witness.stamps import copies, install, overlaps
from synod.lab import fence
from tests.nodes.fencing.test_failover import STARTS_SEC, newest
from tests.nodes.fencing.test_witness import PAIR, place
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(nodes=2, on_reset="boot")]


@pytest.fixture(scope="module")
def booted(module_lab: Cluster) -> Iterator[Cluster]:
    """Two machines with one power switch, and a cluster of both."""
    cluster, lab = module_lab, module_lab.lab
    fence.install(lab, "TimeoutSec=6s\nAction=off")
    set_lease(cluster)
    first = cluster.run("node1", "synodctl", "init", "--name", "two", "--address", "10.77.0.1")
    assert "or two nodes with fence devices for each other" in first.stderr
    cluster.ok("node2", "sh", "-c", first.stdout)
    for node in PAIR:
        install(lab, node)
    place(cluster, *PAIR)
    yield cluster
    for unit in ("db", "web"):
        assert overlaps(copies(lab, unit)) == []


@pytest.fixture
def tied(booted: Cluster) -> Cluster:
    """Both vote, and one of them runs web and db."""
    fence.set_fault(booted.lab.name, None)
    booted.lab.heal()
    for node in PAIR:
        if not booted.lab.is_on(node):
            booted.lab.boot(node)
    booted.settle()
    booted.wait(lambda: voters(booted) == list(PAIR), "both vote", timeout=40)
    booted.ok("node1", "synodctl", "start", "--wait", "web.service", timeout=60)
    # A warning about the link to a node that was off lasts until the next round of probes.
    booted.wait(lambda: booted.status("node1")["warnings"] == [], "no warning is left")
    return booted


def voters(cluster: Cluster, node: str = "node1") -> object:
    return sorted(cluster.status(node).get("voters", []))


def seats(cluster: Cluster) -> tuple[str, str]:
    """Return where web runs, and the other node."""
    (home,) = cluster.active("web.service")
    return home, PAIR[1] if home == PAIR[0] else PAIR[0]


def test_power_loss_of_the_holder(tied: Cluster) -> None:
    home, other = seats(tied)
    bound = {row["unit"]: row for row in tied.ask(other, "bounds")[1]}["web.service"]
    promised = bound["lease_of_leader_usec"] / 1e6 + STARTS_SEC
    since = time.monotonic()
    tied.lab.kill(home)
    tied.wait(lambda: newest(tied, "web").node == other, f"{other} has taken over", timeout=promised + 10)
    assert newest(tied, "web").since - since <= promised
    assert voters(tied, other) == [other]


def test_a_cut_link_leaves_the_one_that_has_more_to_lose(tied: Cluster) -> None:
    home, other = seats(tied)
    before = newest(tied, "web").run
    tied.lab.cut(*PAIR)
    tied.wait(lambda: not tied.lab.is_on(other), f"{other} is switched off", timeout=10)
    tied.wait(lambda: voters(tied, home) == [home], f"{home} goes on alone", timeout=10)
    # Back without the other one it decides nothing, and fences nobody.
    tied.lab.boot(other)
    tied.wait(lambda: _waits_for(tied, other, home), "it says for whom it waits", timeout=20)
    time.sleep(5)
    assert tied.lab.is_on(home)
    assert newest(tied, "web").run == before


def _waits_for(cluster: Cluster, node: str, other: str) -> bool:
    warnings = cluster.status(node).get("warnings", [])
    return any(f"waiting for '{other}' to return" in text for text in warnings)


def test_a_device_that_fails_needs_a_confirmation(tied: Cluster) -> None:
    home, other = seats(tied)
    before = newest(tied, "web").run
    fence.set_fault(tied.lab.name, fence.Fault.FAIL)
    tied.lab.kill(other)
    tied.wait(lambda: not tied.status(home)["quorate"], "there is no majority", timeout=10)
    time.sleep(6)
    assert newest(tied, "web").run == before
    cure = f"synodctl confirm-off {other} --yes"
    assert any(cure in text for text in tied.status(home)["warnings"])
    assert tied.run(home, "synodctl", "stop", "web.service").returncode == 8
    tied.ok(home, *cure.split())
    assert voters(tied, home) == [home]
    assert tied.states(home)[other] == "off"


def test_a_departure_is_no_tie(tied: Cluster) -> None:
    home, other = seats(tied)
    run = newest(tied, "web").run
    for node in (other, home):
        tied.ok(node, "systemctl", "restart", "synod.service")
        tied.wait(lambda: voters(tied) == list(PAIR), "both vote again", timeout=20)
    assert newest(tied, "web").run == run
    tied.run(home, "systemctl", "poweroff")
    tied.wait(lambda: newest(tied, "web").node == other, f"{other} has it", timeout=30)
    tied.wait(lambda: not tied.lab.is_on(home), f"{home} is off", timeout=30)
    assert "fenced" not in tied.states(other)[home]
