# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two machines and nothing else are never worse than one machine (synod-quorum(7), TWO MACHINES)."""

from collections.abc import Iterator

import pytest

from harness.cluster import Cluster
from harness.witness.stamps import copies, install, overlaps
from synod.base.exits import ExitStatus
from tests.nodes.fencing.test_failover import newest
from tests.nodes.fencing.test_two_node import seats, voters
from tests.nodes.fencing.test_witness import PAIR, place
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(nodes=2, on_reset="boot")]


@pytest.fixture(scope="module")
def booted(module_lab: Cluster) -> Iterator[Cluster]:
    """A cluster of two machines with the default settings."""
    cluster, lab = module_lab, module_lab.lab
    join = cluster.ok("node1", "synodctl", "init", "--name", "two", "--address", "10.77.0.1")
    cluster.ok("node2", "sh", "-c", join)
    for node in PAIR:
        install(lab, node)
    place(cluster, *PAIR)
    yield cluster
    for unit in ("db", "web"):
        assert overlaps(copies(lab, unit)) == []


@pytest.fixture
def pair(booted: Cluster) -> Iterator[Cluster]:
    """One of the nodes runs web and db. Afterwards, a node that is off must rejoin by itself."""
    booted.wait(lambda: voters(booted) == list(PAIR), "both vote", timeout=40)
    booted.ok("node1", "synodctl", "start", "--wait", "web.service", timeout=60)
    yield booted
    before = newest(booted, "web").run
    for node in PAIR:
        if not booted.lab.is_on(node):
            booted.lab.boot(node)
    booted.settle()
    booted.wait(lambda: voters(booted) == list(PAIR), "both vote again", timeout=40)
    assert newest(booted, "web").run == before


def lose(cluster: Cluster, node: str, survivor: str) -> None:
    """Cut a node's power, and wait until the survivor's lease has run out."""
    cursor = cluster.cursor(survivor)
    cluster.lab.kill(node)
    cluster.wait(lambda: "could not be renewed" in cluster.since(survivor, cursor), "no lease", timeout=30)


def crash(cluster: Cluster, node: str) -> None:
    """Kill web, and wait until it works again on the same node."""
    before = newest(cluster, "web").run
    cluster.ok(node, "systemctl", "kill", "--signal=KILL", "web.service")
    cluster.wait(lambda: newest(cluster, "web").run != before, "web runs again", timeout=30)
    assert newest(cluster, "web").node == node


def test_the_active_node_works_like_a_single_machine(pair: Cluster) -> None:
    home, other = seats(pair)
    before = newest(pair, "web").run
    lose(pair, other, home)
    assert (pair.active("web.service"), newest(pair, "web").run) == ([home], before)
    crash(pair, home)
    pair.ok(home, "systemctl", "restart", "synod.service")
    crash(pair, home)
    pair.ok(home, "systemctl", "restart", "web.service")
    pair.ok(home, "systemctl", "stop", "web.service")
    assert pair.active("web.service") == []
    before = newest(pair, "web").run
    pair.ok(home, "systemctl", "start", "web.service")
    pair.wait(lambda: newest(pair, "web").run != before, "web runs again")


def test_the_command_in_the_status_takes_over(pair: Cluster) -> None:
    home, other = seats(pair)
    lose(pair, home, other)
    pair.ok(other, "systemctl", "restart", "synod.service")
    command = f"synodctl confirm-off {home} --yes"
    pair.wait(lambda: command in pair.run(other, "synodctl", "status").stdout, "status names the command")
    assert pair.active("web.service") == []
    pair.ok(other, *command.split())
    pair.wait(lambda: newest(pair, "web").node == other, f"{other} has taken over")


def test_a_machine_without_an_agent_is_not_confirmed_as_off(pair: Cluster) -> None:
    home, other = seats(pair)
    pair.ok(home, "systemctl", "stop", "synod.service")
    refused = pair.run(other, "synodctl", "confirm-off", home, "--yes")
    pair.ok(home, "systemctl", "start", "synod.service")
    assert refused.returncode == ExitStatus.REFUSED
    assert f"'{home}' is not off: it answers at" in refused.stderr


@pytest.mark.parametrize("leaving", PAIR)
def test_either_node_can_be_shut_down(pair: Cluster, leaving: str) -> None:
    (stays,) = set(PAIR) - {leaving}
    pair.run(leaving, "systemctl", "poweroff")
    pair.wait(lambda: not pair.lab.is_on(leaving), f"{leaving} is off", timeout=60)
    pair.ok(stays, "synodctl", "stop", "--wait", "web.service")
    before = newest(pair, "web").run
    pair.ok(stays, "synodctl", "start", "--wait", "web.service")
    pair.wait(lambda: newest(pair, "web").run != before, "web runs again")
