# SPDX-License-Identifier: LGPL-2.1-or-later
"""Failover on real nodes: a unit starts on another node within the bound, and never runs twice.

Without a fence device, a lost node's units move once its lease and its watchdog have certainly expired.
"""

import os
import signal
import time
from base64 import b64decode
from collections.abc import Callable, Iterator

import pytest

from harness.cluster import NODES, Cluster, join_all
from harness.witness.stamps import Copy, copies, install, overlaps
from synod.model.snapshot import decode_state
from tests.nodes.labs import BOTH_RELEASES, NEW_RELEASE, OLD_RELEASE, needs

pytestmark = [pytest.mark.system, OLD_RELEASE, needs(on_reset="boot")]

WAIT_SEC = 30.0

STARTS_SEC = 1.0
"""What the start of both units adds to the bound that synodctl prints, on a shared machine."""

DB = """[Unit]
Description=Database
[X-Synod]
Instances=1
[Service]
Type=notify
ExecStart=/usr/local/bin/copy db {stop}
TimeoutStopSec=30
"""
WEB = """[Unit]
Description=Web
[X-Synod]
Instances=1
Requires=db.service
After=db.service
ColocateWith=db.service
[Service]
Type=notify
ExecStart=/usr/local/bin/copy web 0
"""


@pytest.fixture(scope="module")
def booted(module_lab: Cluster) -> Cluster:
    """Three nodes that boot again when they reset themselves."""
    cluster, lab = module_lab, module_lab.lab
    join_all(cluster)
    for node in NODES:
        install(lab, node)
    cluster.install(db_service=DB.format(stop=0), web_service=WEB)
    return cluster


@pytest.fixture
def pair(booted: Cluster) -> Iterator[Cluster]:
    """Both units running, wherever; whatever a test did, never two copies of either."""
    booted.lab.heal()
    for node in NODES:
        if not booted.lab.is_on(node):
            booted.lab.boot(node)
    booted.settle()
    booted.ok("node1", "synodctl", "start", "--wait", "web.service", timeout=60)
    yield booted
    booted.lab.heal()
    for unit in ("db", "web"):
        assert overlaps(copies(booted.lab, unit)) == []


def holder(cluster: Cluster) -> str:
    nodes = cluster.active("web.service")
    assert len(nodes) == 1
    return nodes[0]


def leader(cluster: Cluster) -> str:
    return str(cluster.status(next(node for node in NODES if cluster.lab.is_on(node)))["leader"])


def newest(cluster: Cluster, unit: str) -> Copy:
    """Return the last run of a unit, with times of time.monotonic()."""
    return copies(cluster.lab, unit, monotonic=True)[-1]


def took_over(cluster: Cluster, victim: str, since: float) -> float:
    """Wait until both units run on another node; return how long after ``since`` the dependent did."""

    def is_elsewhere() -> bool:
        row = newest(cluster, "web")
        return row.node != victim and row.since > since and newest(cluster, "db").node != victim

    cluster.wait(is_elsewhere, f"web runs on another node than {victim}", timeout=WAIT_SEC)
    return newest(cluster, "web").since - since


def lead_from(cluster: Cluster, wanted: Callable[[str], bool]) -> None:
    """Restart the leader's agent until a node leads for which the condition holds."""
    for _ in range(20):
        if wanted(leader(cluster)):
            return
        cluster.ok(leader(cluster), "systemctl", "restart", "synod.service")
        cluster.settle()
        cluster.wait(lambda: are_watchdogs_announced(cluster), "the new agent has announced its watchdog")
    raise AssertionError("leadership does not move")


def are_watchdogs_announced(cluster: Cluster) -> bool:
    """A restarted agent is online a moment earlier. A power loss in between needs confirm-off."""
    status, data = cluster.ask("node1", "state")
    if status:
        return False
    return all(row.has_watchdog for row in decode_state(b64decode(data["image"])).nodes.values())


@pytest.mark.smoke
@NEW_RELEASE
@pytest.mark.parametrize("is_leading", [False, True])
def test_power_loss_of_the_holder(pair: Cluster, is_leading: bool) -> None:
    victim = holder(pair)
    lead_from(pair, lambda name: (name == victim) is is_leading)
    promised = promise(pair, is_leading=is_leading)
    since = time.monotonic()
    pair.lab.kill(victim)
    took = took_over(pair, victim, since)
    assert took <= promised


def promise(cluster: Cluster, unit: str = "web.service", *, is_leading: bool = True) -> float:
    """Return the seconds that synodctl bounds gives for a takeover, with STARTS_SEC."""
    rows = {row["unit"]: row for row in cluster.ask("node1", "bounds")[1]}
    key = "lease_of_leader_usec" if is_leading else "lease_usec"
    return float(rows[unit][key]) / 1e6 + STARTS_SEC


def test_power_loss_of_the_leader_moves_nothing(pair: Cluster) -> None:
    home = holder(pair)
    lead_from(pair, lambda name: name != home)
    victim, before = leader(pair), copies(pair.lab, "web")[-1]
    pair.lab.kill(victim)
    pair.wait(lambda: leader_of_the_rest(pair, victim) not in ("", victim), "another leader")
    pair.wait(lambda: pair.states(home).get(victim) in ("lost", "fenced"), "the node is missed")
    assert copies(pair.lab, "web")[-1].run == before.run
    assert pair.active("web.service") == [home]


def leader_of_the_rest(cluster: Cluster, victim: str) -> str:
    node = next(name for name in NODES if name != victim)
    return str(cluster.status(node)["leader"])


@pytest.mark.smoke
@BOTH_RELEASES
def test_a_holder_that_is_cut_off_stops_before_others_start(pair: Cluster) -> None:
    promised = promise(pair)
    victim, since = holder(pair), time.monotonic()
    for other in NODES:
        if other != victim:
            pair.lab.cut(victim, other)
    assert took_over(pair, victim, since) <= promised
    pair.lab.heal()
    pair.settle()


def test_a_holder_that_stops_slowly_is_killed_in_time(pair: Cluster) -> None:
    pair.install(db_service=DB.format(stop=8))
    victim = holder(pair)
    pair.ok(victim, "systemctl", "restart", "db.service", timeout=60)
    pair.wait(lambda: pair.active("web.service") == [victim], "web is back")
    promised = promise(pair)
    since = time.monotonic()
    for other in NODES:
        if other != victim:
            pair.lab.cut(victim, other)
    assert took_over(pair, victim, since) <= promised
    pair.lab.heal()
    pair.settle()
    pair.install(db_service=DB.format(stop=0))


@pytest.mark.parametrize("what", ["agent", "agent and PID 1"])
def test_what_is_frozen_costs_the_node_its_units(pair: Cluster, what: str) -> None:
    """Without the agent nothing moves the watchdog's deadline, and the reset needs no PID 1."""
    victim, since = holder(pair), time.monotonic()
    pair.ok(victim, "systemctl", "kill", "--kill-whom=main", "--signal=SIGSTOP", "synod.service")
    if what != "agent":
        os.kill(pair.lab.pid(victim), signal.SIGSTOP)
    # Whether it is back after its reset before others may take over is a matter of its boot.
    pair.wait(lambda: newest(pair, "web").since > since, "web runs again", timeout=WAIT_SEC)
    pair.wait(lambda: pair.lab.is_on(victim), "the node is back after its reset")
    pair.settle()


def test_an_orderly_poweroff_moves_in_order(pair: Cluster) -> None:
    victim, since = holder(pair), time.monotonic()
    pair.lab.popen(victim, ["systemctl", "poweroff"])
    pair.wait(lambda: not pair.lab.is_on(victim), "the node is off")
    took_over(pair, victim, since)
    pair.wait(lambda: pair.states(holder(pair))[victim] == "off", "the node is off, and was not fenced")
    ended = [row for row in copies(pair.lab, "web") if row.node == victim][-1]
    provider = [row for row in copies(pair.lab, "db") if row.node == victim][-1]
    assert ended.until <= provider.until


def test_three_starts_at_once_make_one_copy(pair: Cluster) -> None:
    pair.ok("node1", "synodctl", "stop", "--wait", "db.service")
    starts = [pair.lab.popen(node, ["systemctl", "start", "web.service"]) for node in NODES]
    assert [start.wait(timeout=30) for start in starts] == [0, 0, 0]
    assert len(pair.active("web.service")) == len(pair.active("db.service")) == 1
