# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-fenced under systemd: on machines without synodd, and beside a running agent."""

import json
import re

import pytest

from harness.cluster import NODES, Cluster, join_all
from synod.lab import fence
from tests.nodes.applications.conftest import ALICE, BOB
from tests.nodes.labs import OLD_RELEASE, needs

pytestmark = pytest.mark.system

SERVICE = "synod-fenced.service"
UNITS = ("synod-fenced.path", "synod-fenced.socket", SERVICE)
DB = "[X-Synod]\nPrefer=node3:10\n[Service]\nExecStart=/bin/sleep infinity\n"
USERS = """set -e
useradd alice
useradd bob
cat >/etc/polkit-1/rules.d/50-alice.rules <<END
polkit.addRule(function(action, subject) {
    if (subject.user == "alice" && action.lookup("verb") == "off" && action.lookup("node") == "node2")
        return polkit.Result.YES;
});
END
chmod 644 /etc/polkit-1/rules.d/50-alice.rules
"""


def pid(cluster: Cluster, node: str) -> str:
    return cluster.property(node, SERVICE, "MainPID")


@needs(image="access", package="synod-fence", nodes=2)
def test_two_machines_without_synodd(new_lab: Cluster) -> None:
    pair = new_lab
    pair.ok("node1", "sh", "-c", USERS)
    for words in (("list",), ("history",), ("verify",), ("status", "a"), ("confirm", "a", "--yes")):
        refused = pair.run("node1", *BOB, "fencectl", *words)
        assert (refused.returncode, refused.stderr.count("\n")) == (4, 1), refused.stderr
    assert pid(pair, "node1") == "0"
    assert pair.ok("node1", "fencectl", "history", "--json") == "[]"
    fence.install(pair.lab, "Action=off")
    pair.ok("node1", "fencectl", "verify")
    for user, *words in ((BOB, "off", "node2"), (ALICE, "off", "node1"), (ALICE, "reboot", "node2")):
        assert pair.run("node1", *user, "fencectl", *words).returncode == 4
    assert pair.lab.is_on("node2")
    record = json.loads(pair.ok("node1", *ALICE, "fencectl", "off", "node2", "--json"))
    assert not pair.lab.is_on("node2")
    assert (record["uid"], record["devices"]) == (int(pair.ok("node1", "id", "-u", "alice")), ["lab"])

    # Root needs no bus, and systemd replaces a daemon that hangs.
    hung = pid(pair, "node1"), pair.property("node1", "dbus.service", "MainPID")
    pair.ok("node1", "kill", "-STOP", *hung)
    pair.ok("node1", "fencectl", "on", "node2", timeout=60)
    pair.ok("node1", "kill", "-CONT", hung[1])
    assert json.loads(pair.ok("node1", "fencectl", "history", "--json"))[0] == record
    status = pair.ok("node1", "cat", f"/proc/{pid(pair, 'node1')}/status")
    (peak,) = re.findall(r"VmHWM:\s*(\d+)", status)
    print(f"peak RSS: {peak} KiB")
    assert int(peak) * 1024 < 35e6


@OLD_RELEASE
@needs(on_reset="boot")
def test_beside_a_running_agent(new_lab: Cluster) -> None:
    cluster = new_lab
    join_all(cluster)
    cluster.ok("node1", "synodctl", "set-property", "FenceProof=device")
    cluster.install(db_service=DB)
    cluster.ok("node1", "systemctl", "start", "db.service")
    assert ([pid(cluster, node) for node in NODES], cluster.armed()) == (["0"] * 3, ["node3"])
    fence.install(cluster.lab, "Action=off")
    cluster.wait(lambda: not cluster.armed(), "the first files replace the watchdog", timeout=30)
    sandbox = ("nsenter", "--mount", f"--target={cluster.agent('node1')}")
    assert cluster.ok("node1", *sandbox, "ls", "/etc/synod/fence.d") == ""

    for node in NODES[:2]:
        cluster.ok(node, "systemctl", "stop", *UNITS)
    cluster.wait(lambda: cluster.armed() == ["node3"], "the holder arms its watchdog", timeout=40)
    assert "this node cannot fence" in cluster.ok("node1", "synodctl", "status")
    cluster.ok("node1", "systemctl", "start", *UNITS)
    cluster.wait(lambda: not cluster.armed(), "the device counts again", timeout=30)
    assert cluster.property("node3", SERVICE, "NRestarts") == "0"  # WatchdogSec= has passed

    cluster.ok("node1", "kill", "-KILL", pid(cluster, "node1"))
    cluster.lab.kill("node3")
    cluster.wait(lambda: bool(cluster.active("db.service")), "the restarted daemon fences", timeout=30)
    record = json.loads(cluster.ok("node1", "fencectl", "history", "node3", "--json"))[-1]
    assert (record["program"], record["outcome"]) == ("synodd", "confirmed")

    cluster.lab.boot("node3")
    cluster.settle()
    assert pid(cluster, "node3") != "0"
    cluster.run("node3", "systemctl", "poweroff")
    cluster.wait(lambda: not cluster.lab.is_on("node3"), "it is off", timeout=60)
    cluster.power_on(["node3"])
    said = cluster.ok("node3", "journalctl", "--boot=-1", "--output=cat", "_PID=1")
    assert said.rindex("Stopped synod.service") < said.rindex(f"Stopping {SERVICE}")
