# SPDX-License-Identifier: LGPL-2.1-or-later
"""Failover with a fence device on real nodes: its confirmation is proof, and its failure proves nothing."""

import time
from collections.abc import Iterator
from itertools import combinations

import pytest

from harness.cluster import NODES, Cluster, join_all
from harness.witness.stamps import copies, install, overlaps
from synod.lab import fence
from tests.nodes.fencing.test_failover import DB, WEB, holder, newest, promise, took_over
from tests.nodes.labs import NEW_RELEASE, OLD_RELEASE, needs

pytestmark = [pytest.mark.system, OLD_RELEASE, needs(on_reset="boot")]

QUICK = "TimeoutSec=6s\nAction=off"
"""A device that hangs is given up soon. The tests boot a fenced node themselves."""


@pytest.fixture(scope="module")
def booted(module_lab: Cluster) -> Cluster:
    """Three nodes that can fence each other, with FenceProof=device."""
    cluster, lab = module_lab, module_lab.lab
    fence.install(lab, QUICK)
    join_all(cluster)
    cluster.demand_devices()
    for node in NODES:
        install(lab, node)
    cluster.install(db_service=DB.format(stop=0), web_service=WEB)
    return cluster


@pytest.fixture
def pair(booted: Cluster) -> Iterator[Cluster]:
    """Both units running without a watchdog; whatever a test did, never two copies of either."""
    fence.set_fault(booted.lab.name, None)
    booted.lab.heal()
    for node in NODES:
        if not booted.lab.is_on(node):
            booted.lab.boot(node)
    booted.settle()
    booted.ok("node1", "synodctl", "start", "--wait", "web.service", timeout=60)
    booted.wait(lambda: watchdogs(booted) == [], "fence devices replace all watchdogs", timeout=40)
    yield booted
    for unit in ("db", "web"):
        assert overlaps(copies(booted.lab, unit)) == []


def watchdogs(cluster: Cluster) -> list[str]:
    return cluster.armed()


@pytest.mark.smoke
@NEW_RELEASE
def test_power_loss_is_proved_by_the_device(pair: Cluster) -> None:
    pair.wait(lambda: all(pair.heartbeat_msec(node) == "125" for node in NODES), "heartbeats are fast")
    promised = promise(pair)
    victim, since = holder(pair), time.monotonic()
    pair.lab.kill(victim)
    assert took_over(pair, victim, since) <= promised


def test_a_lock_passes_on_only_when_the_device_has_confirmed(pair: Cluster) -> None:
    victim, other = (node for node in NODES if node != holder(pair))
    pair.ok(victim, "systemd-run", "synodctl", "lock", "-F", "job", "sleep", "603")
    pair.wait(lambda: pair.run(victim, "pgrep", "-fx", "sleep 603").stdout, f"{victim} holds the lock")
    fence.set_fault(pair.lab.name, fence.Fault.FAIL)
    pair.lab.kill(victim)
    assert pair.run(other, "synodctl", "lock", "-w", "12", "-E", "9", "job", "true").returncode == 9
    fence.set_fault(pair.lab.name, None)
    pair.ok(other, "synodctl", "lock", "-w", "30", "job", "true", timeout=40)


@pytest.mark.smoke
@NEW_RELEASE
def test_a_holder_that_is_cut_off_is_switched_off(pair: Cluster) -> None:
    promised = promise(pair)
    victim, since = holder(pair), time.monotonic()
    for other in NODES:
        if other != victim:
            pair.lab.cut(victim, other)
    assert took_over(pair, victim, since) <= promised
    assert not pair.lab.is_on(victim)


@pytest.mark.parametrize("fault", list(fence.Fault))
def test_a_device_that_does_not_work_proves_nothing(pair: Cluster, fault: fence.Fault) -> None:
    fence.set_fault(pair.lab.name, fault)
    victim, since = holder(pair), time.monotonic()
    for node in NODES:
        if node != victim:
            pair.lab.cut(victim, node)
    pair.wait(lambda: _tells(pair), "the failure is told", timeout=30)
    other = next(node for node in NODES if node != victim)
    pair.wait(lambda: tells_why(pair, other, victim), "the status says why", timeout=10)
    (instance,) = pair.rows(other)["web.service"]["instances"]
    assert (instance["node"], instance["state"]) == (victim, "unknown")
    assert newest(pair, "web").node == victim
    fence.set_fault(pair.lab.name, None)
    assert took_over(pair, victim, since) > 0


def tells_why(cluster: Cluster, node: str, victim: str) -> bool:
    """Return whether a node says why a unit is not taken over, and what can be done."""
    told = [cluster.ok(node, "synodctl", *verb) for verb in (("status",), ("why", "web.service"))]
    told.append(str(cluster.rows(node)["web.service"]["reason"]))
    trouble, cure = f"'{victim}' cannot be fenced: ", f"confirm-off {victim} --yes"
    return all(trouble in text and cure in text for text in told)


def test_without_a_quorum_units_run_on_or_stop_as_they_say(pair: Cluster) -> None:
    cache = "[X-Synod]\nOnQuorumLoss=stop\n[Service]\nExecStart=/bin/sleep infinity\n"
    with pair.units({"cache.service": cache}):
        pair.ok("node1", "systemctl", "start", "cache.service")
        home, victim = pair.active("cache.service"), holder(pair)
        before = pair.invocation(victim, "web.service")
        fence.set_fault(pair.lab.name, fence.Fault.FAIL)  # until the last link is cut two of them may decide
        for node, other in combinations(NODES, 2):
            pair.lab.cut(node, other)
        pair.wait(lambda: pair.active("cache.service") == [], "it has stopped", timeout=15)
        time.sleep(3)  # longer than a lease from the cut
        pair.lab.heal()
        pair.wait(lambda: pair.active("cache.service") == home, "it is back", timeout=30)
        assert pair.invocation(victim, "web.service") == before


def test_an_administrator_confirms_what_no_device_can(pair: Cluster) -> None:
    victim, since = holder(pair), time.monotonic()
    other = next(node for node in NODES if node != victim)
    refused = pair.run(other, "synodctl", "confirm-off", victim, "--yes")
    assert (refused.returncode, refused.stderr.count("\n")) == (12, 1)
    assert "is not off: it is connected" in refused.stderr
    fence.set_fault(pair.lab.name, fence.Fault.FAIL)
    pair.lab.kill(victim)
    pair.wait(lambda: tells_why(pair, other, victim), "the status says why", timeout=30)
    assert newest(pair, "web").node == victim
    careful = pair.run(other, "synodctl", "confirm-off", victim)
    assert careful.returncode == 12
    assert "its units will run twice" in careful.stderr
    pair.ok(other, "synodctl", "confirm-off", victim, "--yes")
    assert took_over(pair, victim, since) > 0
    assert pair.states(other)[victim] == "off"


def test_a_device_without_its_program_is_none(pair: Cluster) -> None:
    for node in NODES:
        pair.ok(node, "sed", "-i", "s/^Agent=.*/Agent=fence_nowhere/", fence.DEVICE)
    try:
        pair.settle()
        victim = holder(pair)
        pair.wait(lambda: victim in watchdogs(pair), "the holder arms its watchdog", timeout=30)
        error = "cannot find the program 'fence_nowhere'"
        pair.wait(lambda: error in pair.journal(victim, "-u", "synod-fenced"), "its daemon reads the file")
        pair.wait(lambda: pair.state().nodes[victim].has_watchdog, "the log knows of the watchdog")
        promised = promise(pair)
        since = time.monotonic()
        pair.lab.kill(victim)
        assert took_over(pair, victim, since) <= promised
        pair.lab.boot(victim)
    finally:
        for node in NODES:
            pair.ok(node, "sed", "-i", "s/^Agent=.*/Agent=fence_synod_lab/", fence.DEVICE)


def _tells(cluster: Cluster) -> bool:
    near = [node for node in NODES if cluster.lab.is_on(node)]
    return any("Fencing" in cluster.journal(node, "-u", "synod.service") for node in near)
