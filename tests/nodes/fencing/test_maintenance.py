# SPDX-License-Identifier: LGPL-2.1-or-later
"""Planned work: an outage under a pause, a poweroff, and the end of a membership.

The tests run in their order, and take the cluster apart.
"""

import pytest

from harness.cluster import Cluster, join_all
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(in_order=True)]

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
ESCAPED = r"a\x2db.service"
UNITS = {
    "store.service": f"{SERVICE}[X-Synod]\nPrefer=node1:100\n",
    "front.service": f"{SERVICE}[X-Synod]\nPrefer=node2:100\nBindsTo=store.service\nAfter=store.service\n",
}


@pytest.fixture(scope="module")
def trio(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    join_all(cluster)
    cluster.place(UNITS)
    cluster.ok("node3", "synodctl", "start", "--wait", "front.service")
    return cluster


def test_no_unit_stops_while_a_paused_node_is_cut_off(trio: Cluster) -> None:
    def runs() -> tuple[str, str]:
        return trio.invocation("node1", "store.service"), trio.invocation("node2", "front.service")

    before = runs()
    trio.ok("node3", "synodctl", "pause")
    assert trio.armed() == []
    with trio.isolated(["node1"]):
        trio.wait(lambda: trio.states()["node1"] == "lost", "node1 is lost")
        trio.wait(lambda: not trio.path("node1", "/run/synod/lease").exists(), "its lease is expiring")
    trio.settle()
    trio.ok("node3", "synodctl", "resume")
    trio.wait(lambda: trio.armed() == ["node1", "node2"], "the watchdogs are armed again")
    assert runs() == before


def test_a_node_is_off_until_it_boots_without_its_runtime_attributes(trio: Cluster) -> None:
    trio.ok("node3", "synodctl", "set-attribute", "node3", "rack", "r1")
    trio.ok("node3", "synodctl", "set-attribute", "--runtime", "node3", "lag", "3")
    assert trio.ok("node3", "synodctl", "get-attribute", "node3").split() == ["lag=3", "rack=r1"]
    trio.run("node3", "systemctl", "poweroff")
    trio.wait(lambda: not trio.lab.is_on("node3") and trio.states("node1")["node3"] == "off", "node3 is off")
    trio.power_on(["node3"])
    trio.settle()
    assert trio.ok("node3", "synodctl", "get-attribute", "node3") == "rack=r1"


def test_leave_names_the_units_that_the_boot_would_start(trio: Cluster) -> None:
    assert trio.ok("node3", "synodctl", "leave", "--dry-run") == ""
    files = {
        ESCAPED: f"{SERVICE}[X-Synod]\n",
        "each@.service": f"{SERVICE}[X-Synod]\n",
        "plain.service": f"{SERVICE}[Unit]\nWants=store.service\n",
    }
    for name, text in files.items():
        trio.lab.write("node3", f"/etc/systemd/system/{name}", text)
    trio.ok("node3", "systemctl", "enable", ESCAPED, "each@x.service", "plain.service")
    done = trio.run("node3", "synodctl", "leave")
    assert done.returncode == 12
    assert f"start {ESCAPED}, each@x.service, store.service (through plain.service) at" in done.stderr
    asked = trio.run("node3", "script", "-qec", "synodctl leave", "/dev/null", stdin="n\n")
    assert (asked.returncode, "Leave anyway? [y/N]" in asked.stdout) == (12, True)
    assert trio.states()["node3"] == "online"


def test_the_removal_of_the_package_needs_an_answer(trio: Cluster) -> None:
    trio.ok("node3", "systemctl", "enable", "front.service")
    done = trio.run("node3", "env", "DEBIAN_FRONTEND=noninteractive", "dpkg", "--remove", "synod")
    assert (done.returncode, "front.service" in done.stderr) == (1, True), done.stderr
    trio.settle()
    remove = "DEBIAN_FRONTEND=teletype dpkg --remove synod"
    said = trio.ok("node3", "script", "-qec", remove, "/dev/null", stdin="yes\n", timeout=60)
    assert "front.service" in said.partition("Remove Synod although")[0]
    assert trio.states("node1")["node3"] == "left"


def test_a_forced_leave_does_not_run_a_start_that_was_waiting(trio: Cluster) -> None:
    learner = "node2"
    trio.ok("node1", "synodctl", "set-role", learner, "satellite")  # so that its units stop with its lease
    trio.wait(lambda: trio.state("node1").nodes[learner].has_watchdog, "it has announced its watchdog")
    trio.lab.cut("node1", "node2")
    trio.wait(lambda: trio.systemctl(learner, "is-active", *UNITS) != 0, "its units have stopped")
    done = trio.run(learner, "synodctl", "leave")
    assert (done.returncode, "--force" in done.stderr) == (8, True)
    start, gate = trio.begin(learner, "systemctl", "start", "store"), "synod-gate@store.service.service"
    trio.wait(lambda: trio.property(learner, gate, "StatusText") != "", "the start waits")
    trio.ok(learner, "synodctl", "leave", "--force")
    assert trio.finish(start)[0] != 0
    assert trio.systemctl(learner, "is-active", "store") != 0
