# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verbs of synod-analyze(7) on real nodes, one of which has a wrong clock, against a client outside."""

import json
from pathlib import Path
from typing import Any

import pytest

from bench.failover import client
from bench.failover.ours import ADDRESS_UNIT
from bench.failover.system import ADDRESS
from harness.clocks import shift_journal_clock
from harness.cluster import Cluster, clock, join_all
from harness.witness import outside, silence
from synod.host.unit_messages import STARTED
from synod.lab import fence
from tests.nodes.labs import OLD_RELEASE

pytestmark = [pytest.mark.system, OLD_RELEASE]

OFFSET_USEC = 3600_000_000
"""node3 is ahead by more than the period of the journals that a plot reads."""
SERVICE = "[Service]\nExecStartPre=/bin/sleep 0.5\nExecStart=/bin/sleep infinity\nExecStop=/bin/sleep 0.3\n"
UNITS = {
    "db.service": f"[X-Synod]\nNodes=node1 node3\nPrefer=node1:10\n{SERVICE}",
    "web.service": f"[X-Synod]\nNodes=node2\nBindsTo=db.service\nAfter=db.service\n{SERVICE}",
    f"{ADDRESS_UNIT}.d/test.conf": (
        "[X-Synod]\nColocateWith=db.service\nRequires=web.service\nAfter=web.service\n"
    ),
}
CHAIN = [ADDRESS_UNIT, "web.service", "db.service"]


@pytest.fixture(scope="module")
def booted(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    cluster.wait_sec = 60
    shift_journal_clock(cluster, "node3", "+1h")
    join_all(cluster)
    cluster.write_units(UNITS)
    cluster.wait_reported(CHAIN)
    cluster.ok("node2", "systemctl", "start", ADDRESS_UNIT)
    return cluster


def timeline(cluster: Cluster, cause: str, folder: Path) -> dict[str, Any]:
    """Wait until the history has the start, and plot it on node2. The picture is kept for a failure."""

    def is_recorded() -> bool:
        events = cluster.request("node2", "history", name=ADDRESS_UNIT)["events"]
        last = max(reversed(events), key=lambda one: one["index"])
        return last["kind"] == "unit-started"

    cluster.wait(is_recorded, "the history has the start", poll=0.5)
    (folder / "plot.svg").write_text(cluster.ok("node2", "synodctl", "plot"))
    data = json.loads(cluster.ok("node2", "synodctl", "plot", ADDRESS_UNIT, "--json"))
    assert (data["cause"], data["warnings"]) == (cause, [])
    assert [one["unit"] for one in data["chain"]] == CHAIN
    return data


def test_a_start(booted: Cluster, tmp_path: Path) -> None:
    data = timeline(booted, f"request to start {ADDRESS_UNIT}", tmp_path)
    assert [one["name"] for one in data["phases"]] == ["start"]
    assert "\n  └─db.service on node1 @" in booted.ok("node3", "synodctl", "critical-chain", ADDRESS_UNIT)


def test_other_users_get_the_graph_but_no_journal(booted: Cluster) -> None:
    synodctl = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "synodctl")
    assert "└─db.service BindsTo active on" in booted.ok("node2", *synodctl, "list-dependencies", "web")
    done = booted.run("node2", *synodctl, "plot")
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (4, "", 1)


@pytest.mark.parametrize("words", ["nothing", "--node=node9", "db --node=node9", "--until=2001-01-01"])
def test_what_the_history_lacks(booted: Cluster, words: str) -> None:
    done = booted.run("node2", "synodctl", "plot", *words.split())
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (5, "", 1)


def test_a_wrong_clock_is_corrected(booted: Cluster, tmp_path: Path) -> None:
    before = clock()
    booted.ok("node2", "synodctl", "move", "--wait", "db", "node3")
    data = timeline(booted, "move of db.service to node3", tmp_path)
    assert booted.last("node3", "db.service", STARTED) * 1e6 > before + OFFSET_USEC
    estimate, (_, web, db) = data["clocks"]["node3"], data["chain"]
    assert abs(estimate["offset_usec"] - OFFSET_USEC) <= estimate["error_usec"]
    assert before < data["begin"] < db["begin"] < db["end"] < web["end"] < clock()
    assert [one["name"] for one in data["phases"]] == ["stop", "start"]


def test_a_oneshot_provider_and_a_crash(booted: Cluster) -> None:
    def starts() -> int:
        events = booted.request("node2", "history", name="app.service")["events"]
        return sum(one["kind"] == "unit-started" for one in events)

    booted.install(
        prepare_service="[X-Synod]\nNodes=node3\n[Service]\nType=oneshot\nExecStart=/bin/sleep 0.3\n",
        app_service=f"[X-Synod]\nNodes=node2\nWants=prepare.service\nAfter=prepare.service\n{SERVICE}",
    )
    booted.ok("node2", "systemctl", "start", "app")
    booted.wait(lambda: starts() == 1, "the history has the start", poll=0.5)
    _, prepare = json.loads(booted.ok("node2", "synodctl", "critical-chain", "app", "--json"))["chain"]
    assert prepare["end"] > prepare["begin"]
    before = clock()
    booted.ok("node2", "systemctl", "kill", "--signal=KILL", "app")
    booted.wait(lambda: starts() == 2, "the history has the recovery", poll=0.5)
    data = json.loads(booted.ok("node2", "synodctl", "critical-chain", "app", "--json"))
    assert data["begin"] > before
    assert {"stopping", "failed", "starting"} <= {one["state"] for one in data["spans"]}


@pytest.mark.parametrize("proof", ["lease", "device"])
def test_the_phases_of_a_failover_add_up_to_the_outage(booted: Cluster, proof: str, tmp_path: Path) -> None:
    booted.repair()
    if proof == "device":
        fence.install(booted.lab, "Action=off")
        booted.wait_devices()
    if booted.active("db.service") != ["node1"]:
        booted.ok("node2", "synodctl", "move", "--wait", "db", "node1")
    booted.ok("node2", "synodctl", "start", "--wait", ADDRESS_UNIT)

    def replies() -> list[int]:
        return list(map(int, outside.lines(tmp_path / "replies")))

    with outside.Client(booted.lab, Path(client.__file__), ADDRESS, output=tmp_path / "replies"):
        booted.wait(replies, "the client gets replies")
        before = clock()
        booted.cut_power("node1")
        booted.wait(lambda: replies()[-1] > booted.losses[-1].usec, "the client gets replies again")
    data, outage = timeline(booted, "loss of node1", tmp_path), silence.longest(replies(), before)
    phases = {one["name"]: (one["end"] - one["begin"]) / 1e6 for one in data["phases"]}
    assert outage is not None
    print(f"client: {outage.seconds:.3f} s, plot: {sum(phases.values()):.3f} s, {phases}")
    assert not booted.lab.is_on("node1")
    assert list(phases) == ["detect", "agree", "fence", "stop", "start"]
    assert min(phases["detect"], phases["agree"], phases["fence"], phases["start"]) > 0
    assert sum(phases.values()) == pytest.approx(outage.seconds, rel=0.1)
