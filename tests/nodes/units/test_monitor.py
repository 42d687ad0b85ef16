# SPDX-License-Identifier: LGPL-2.1-or-later
"""An address, an OCF resource and a checked service, while the monitor dies, hangs or is absent."""

from collections.abc import Iterator

import pytest

from harness.builds import DPKG_INSTALL, copy_packages
from harness.cluster import NODES, Cluster, join_all
from tests.nodes.labs import deb

pytestmark = pytest.mark.system

MONITOR = "synod-monitor.service"
ADDRESS, RESOURCE, CHECKED = "synod-address@10.77.0.150-24.service", "synod-ocf@flag.service", "web.service"
UNITS = (ADDRESS, RESOURCE, CHECKED)
CHECK = f"synod-health@{CHECKED}.service"
PLACE = "[X-Synod]\nNodes=node1 node2\nPrefer=node1:100\n"
LIMIT = "[Service]\nLimitNOFILE=777\n"
NOTE = '#!/bin/sh\necho $(sed -n "s/^0::.*\\///p" /proc/self/cgroup) $(ulimit -n) >>/run/$1.runs\n'
AGENT = """#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Flag"><parameters/><actions/></resource-agent>' ;;
start) touch /run/flag; setsid sleep infinity & echo $! >/run/flag ;;
stop) if kill $(cat /run/flag); then echo >>/run/clean-stops; fi; rm -f /run/flag ;;
monitor) note ocf; test -e /run/flag || exit 7 ;;
esac
"""
FILES = {
    f"{ADDRESS}.d/test.conf": PLACE,
    f"{RESOURCE}.d/test.conf": f"{PLACE}{LIMIT}[X-OCF]\nAgent=ocf:test:Flag\nMonitorIntervalSec=300ms\n",
    CHECKED: f"{PLACE}HealthCheck=note check\nHealthCheckIntervalSec=300ms\nHealthCheckThreshold=1\n"
    "[Service]\nExecStart=/bin/sleep infinity\n",
    f"{CHECK}.d/test.conf": LIMIT,
}


@pytest.fixture(scope="module")
def installed(module_lab: Cluster) -> Cluster:
    module_lab.wait_sec = 40
    module_lab.everywhere("install", "-D", "/dev/stdin", "/usr/lib/ocf/resource.d/test/Flag", stdin=AGENT)
    module_lab.everywhere("install", "/dev/stdin", "/usr/local/bin/note", stdin=NOTE)
    join_all(module_lab, is_fast=False)
    module_lab.write_units(FILES)
    module_lab.wait_reported(UNITS)
    return module_lab


@pytest.fixture
def nodes(installed: Cluster) -> Iterator[Cluster]:
    """All units run on node1, and none has a Python process."""
    installed.everywhere("sh", "-c", "rm -f /run/*.runs /run/clean-stops")
    installed.ok("node3", "synodctl", "start", "--wait", *UNITS)
    wait_served(installed)
    yield installed
    installed.ok("node3", "synodctl", "stop", "--wait", *UNITS)


def count(nodes: Cluster, name: str) -> int:
    path = nodes.path("node1", f"/run/{name}")
    return path.read_text().count("\n") if path.exists() else 0


def wait_served(nodes: Cluster) -> None:
    for name in ("ocf.runs", "check.runs"):
        done = count(nodes, name)
        nodes.wait(lambda name=name, done=done: count(nodes, name) > done + 1, f"{name} grows")
    script = 'cat /proc/$(systemctl show -P MainPID "$0")/comm'
    for unit in (ADDRESS, RESOURCE, CHECK):
        nodes.wait(
            lambda unit=unit: nodes.ok("node1", "sh", "-c", script, unit) in ("sh", "synod-stub"), "a stub"
        )


def holders(nodes: Cluster, command: str = "ip address | grep -F 10.77.0.150/") -> list[str]:
    return [node for node in NODES if nodes.run(node, "sh", "-c", command).returncode == 0]


def runs(nodes: Cluster) -> str:
    return nodes.ok("node1", "systemctl", "show", "-p", "InvocationID,MainPID,ActiveState", *UNITS, CHECK)


def test_no_end_of_the_monitor_restarts_a_unit_and_the_next_one_sees_failures(nodes: Cluster) -> None:
    before = runs(nodes)
    copy_packages(nodes, "node1", deb())
    for command in (
        ("systemctl", "kill", "--signal=KILL", MONITOR),
        ("systemctl", "restart", MONITOR),
        ("systemctl", "stop", MONITOR),
        ("systemctl", "kill", "--signal=STOP", MONITOR),
        DPKG_INSTALL,
    ):
        old = ("", nodes.invocation("node1", MONITOR))
        nodes.ok("node1", *command, timeout=180)
        nodes.wait(lambda old=old: nodes.invocation("node1", MONITOR) not in old, "a new monitor runs")
        wait_served(nodes)
        assert runs(nodes) == before, command
    for name, unit in (("ocf", RESOURCE), ("check", CHECK)):
        assert nodes.ok("node1", "sort", "-u", f"/run/{name}.runs") == f"{unit} 777"

    nodes.ok("node1", "ip", "address", "del", "10.77.0.150/24", "dev", "eth0")
    nodes.wait(lambda: holders(nodes) == ["node1"], "the address is back")
    assert runs(nodes) == before
    old = nodes.invocation("node1", RESOURCE)
    nodes.ok("node1", "rm", "/run/flag")
    nodes.wait(lambda: nodes.invocation("node1", RESOURCE) != old and nodes.active(RESOURCE), "a recovery")


@pytest.mark.parametrize("fate", ["runs", "hangs", "is masked"])
def test_the_units_stop_cleanly_and_move(nodes: Cluster, fate: str) -> None:
    if fate == "hangs":
        nodes.ok("node1", "systemctl", "kill", "--signal=STOP", MONITOR)
    if fate == "is masked":
        nodes.ok("node1", "systemctl", "mask", "--now", MONITOR)
        for unit in UNITS:
            warning = f"not checked on node1: {MONITOR} is not running"
            nodes.wait(lambda u=unit, w=warning: w in nodes.show(u)["reason"], f"{unit} has a warning")
            assert nodes.show(unit)["health"] == "warning"
    for unit in UNITS:
        assert nodes.ask("node3", "move", unit=unit, node="node2", wait=True)[0] == 0
    assert holders(nodes) == holders(nodes, "test -e /run/flag") == nodes.active(CHECKED) == ["node2"]
    assert {nodes.property("node1", unit, "ActiveState") for unit in (*UNITS, CHECK)} == {"inactive"}
    assert count(nodes, "clean-stops") == 1
    nodes.ok("node1", "sh", "-c", f"systemctl unmask {MONITOR}; systemctl kill -s KILL {MONITOR} || true")


def test_the_warning_ends_when_the_monitor_is_back(nodes: Cluster) -> None:
    nodes.ok("node1", "systemctl", "mask", "--now", MONITOR)
    nodes.wait(lambda: {nodes.show(unit)["health"] for unit in UNITS} == {"warning"}, "all have a warning")
    nodes.ok("node1", "sh", "-c", f"systemctl unmask {MONITOR}; systemctl start {MONITOR}")
    nodes.wait(lambda: {nodes.show(unit)["health"] for unit in UNITS} == {"ok"}, "none has a warning")
