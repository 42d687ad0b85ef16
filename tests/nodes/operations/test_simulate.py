# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl simulate`` predicts a failure, and real nodes with the default lease then have that failure."""

import json
import time
from typing import Any

import pytest

from harness.cluster import NODES, Cluster, join_all
from harness.witness import stamps
from synod.lab import fence

pytestmark = pytest.mark.system

UNITS = {
    "db": "Where=disk=ssd",
    "app": "BindsTo=db.service\nAfter=db.service\nNodes=node3",
    "mail": "Prefer=node2:20 node1:10",
    "tape": "Nodes=node2",
    "idle": "Nodes=node3",
}
EARLY_SEC, LATE_SEC = 1.5, 4.0
"""How far a real time may be below and above its prediction. The simulated machines have no load."""


@pytest.fixture(scope="module")
def booted(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    cluster.wait_sec = 60
    join_all(cluster, is_fast=False)
    for node in NODES:
        stamps.install(cluster.lab, node)
    service = "[Service]\nType=notify\nExecStart=/usr/local/bin/copy %N 0\n[X-Synod]\n"
    cluster.place({f"{name}.service": f"{service}{keys}\n" for name, keys in UNITS.items()})
    for node in ("node1", "node2"):
        cluster.request("node3", "set-attribute", node=node, name="disk", value="ssd")
    return cluster


@pytest.fixture
def running(booted: Cluster) -> Cluster:
    """node2 runs db, mail and tape."""
    booted.request("node3", "undrain", node="node1")
    booted.repair()
    for name in UNITS:
        assert booted.ask("node3", "start", timeout=60, unit=f"{name}.service", wait=True)[0] == 0
    for name in ("db", "mail"):
        booted.ask("node3", "move", timeout=60, unit=f"{name}.service", node="node2", wait=True)
    booted.wait(lambda: booted.active("app.service"), "app runs again")
    booted.wait(lambda: all(len(one) == 1 for one in placement(booted).values()), "the old stamps have aged")
    return booted


def predict(cluster: Cluster, option: str) -> Any:
    report = json.loads(cluster.ok("node3", "synodctl", "simulate", "--json=short", option, "node2"))
    assert report["placement"] == placement(cluster)
    assert report["leader"] == cluster.leader()
    return report


def placement(cluster: Cluster) -> dict[str, list[str]]:
    """Return where the units' own time stamps show them running."""
    recently = time.time() - 1
    return {
        f"{name}.service": [node for node in NODES if stamps.last_write(cluster.lab, node, name) > recently]
        for name in UNITS
    }


def compare(cluster: Cluster, report: Any, failed_at: float) -> dict[str, str]:
    """Check that the prediction comes true, and return its result for each unit."""
    units = {one["unit"]: one for one in report["failures"][0]["units"]}
    expected = report["placement"] | {unit: one["after"] for unit, one in units.items()}
    cluster.wait(lambda: placement(cluster) == expected, f"the placement is {expected}", poll=0.5)
    for name in UNITS:
        one, runs = units.get(f"{name}.service"), stamps.copies(cluster.lab, name)
        starts = sum(run.since > failed_at for run in runs)
        assert starts == (len(one["after"]) if one and one["result"] != "isolated" else 0), name
        if one and starts:
            real = {"settled_usec": runs[-1].since - failed_at, "down_usec": runs[-1].since - runs[-2].until}
            for key, seconds in real.items():
                print(f"{name} {key}: predicted {one[key] / 1e6:.1f} s, real {seconds:.1f} s")
                assert -EARLY_SEC < seconds - one[key] / 1e6 < LATE_SEC
    return {unit.removesuffix(".service"): one["result"] for unit, one in units.items()}


def test_partition_while_a_node_is_drained(running: Cluster) -> None:
    running.request("node3", "drain", node="node1")
    report = predict(running, "--partition")
    with running.isolated(["node2"]):
        results = compare(running, report, time.time())
        assert report["failures"][0]["quorate"] == [one for one in NODES if running.status(one)["quorate"]]
    assert results == {"db": "stops", "app": "stops", "mail": "moves", "tape": "isolated"}


def test_power_loss(running: Cluster) -> None:
    report = predict(running, "--kill")
    running.cut_power("node2")
    results = compare(running, report, stamps.copies(running.lab, "db")[-1].until)
    assert results == {"db": "moves", "app": "restarts", "mail": "moves", "tape": "stops"}


def test_partition_with_fence_devices(running: Cluster) -> None:
    fence.install(running.lab, "Action=off")
    running.wait_devices()
    report = predict(running, "--partition")
    with running.isolated(["node2"]):
        compare(running, report, time.time())
    assert report["failures"][0]["fenced"] == ["node2"]
    assert running.on() == ["node1", "node3"]


def test_an_installed_example_needs_no_root(booted: Cluster) -> None:
    argv = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "synodctl", "simulate")
    printed = booted.ok("node1", *argv, "--kill", "node1", "/usr/share/doc/synod/examples/haproxy")
    assert "synod-address@192.0.2.100-24.service moves" in printed
    refused = booted.run("node1", *argv, "--kill", "node1")
    assert (refused.returncode, len(refused.stderr.splitlines())) == (4, 1)
