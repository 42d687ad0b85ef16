# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two machines with only synod-fence switch each other with Debian's fence_ipmilan and fence_redfish."""

import json
from collections.abc import Iterator
from itertools import chain
from typing import Any

import pytest

from harness.cluster import Cluster
from harness.examples.document import following, for_lab, read_blocks
from tests.nodes.labs import needs
from tests.nodes.rack.power import IPMI, REDFISH, SYSTEM, Power, connected
from tests.paths import ROOT

pytestmark = [
    pytest.mark.system,
    needs(image="services", daemons=("postgresql",), package="synod-fence", nodes=2),
]

INSTALLED = "/usr/share/doc/synod-fence/examples/postgresql"
COPY = "/root/postgresql"
DEVICES = "/etc/synod/fence.d"
SERVER = "postgresql@17-main.service"
SECTIONS = read_blocks(ROOT / "examples/postgresql/README.md")
DELAY = SECTIONS.pop("If both machines can fence")

CIPHER = "cipher=3\n"
"""ipmi_sim does not know ipmitool's default."""
SUPPLY = """[Device]
Agent={}
Nodes=node2
Requires={}
TimeoutSec=60
[Options]
ip={}
username=synod
password=secret
"""
REDFISH_OPTIONS = f"ssl_insecure=1\nsystems_uri=/redfish/v1/Systems/{SYSTEM}\n"
SUPPLY_A = SUPPLY.format("fence_ipmilan", "b", IPMI["a"]) + f"lanplus=1\n{CIPHER}"
SUPPLY_B = SUPPLY.format("fence_redfish", "a", REDFISH) + REDFISH_OPTIONS


@pytest.fixture(scope="module")
def pair(module_lab: Cluster) -> Cluster:
    pair = module_lab
    pair.wait_sec = pair.command_sec = 120
    for node in pair.members:
        assert not pair.path(node, "/usr/lib/synod/synodd").exists()
        pair.path(node, COPY).mkdir()
        pair.path(node, "/root/ipmi-password").write_text("secret\n")
        for file in pair.path(node, INSTALLED).iterdir():
            text = for_lab(file.read_text()) + (CIPHER if file.suffix == ".fence" else "")
            pair.path(node, f"{COPY}/{file.name}").write_text(text)
    return pair


@pytest.fixture(scope="module")
def simulators(pair: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Power]:
    with connected(pair, tmp_path_factory.mktemp("power")) as power:
        yield power


@pytest.fixture
def power(pair: Cluster, simulators: Power) -> Power:
    """Both nodes are on, and have no device files."""
    pair.lab.heal()
    for device in IPMI:
        simulators.switch(device, is_on=True)
    pair.power_on(pair.members)
    pair.everywhere("find", DEVICES, "-type", "f", "-delete")
    simulators.changes.clear()
    return simulators


def install_controllers(pair: Cluster) -> None:
    with following(pair, SECTIONS["Install"][:1], COPY) as run_next:
        run_next()


def install_supplies(pair: Cluster, levels: str) -> None:
    files = {"a.fence": SUPPLY_A, "b.fence": SUPPLY_B, "rack.topology": f"[Topology]\nNodes=node2\n{levels}"}
    for name, text in files.items():
        pair.ok("node1", "sh", "-c", f"umask 077; cat >{DEVICES}/{name}", stdin=text)
    pair.ok("node1", "fencectl", "verify")


def fencectl(pair: Cluster, node: str, *words: str) -> Any:
    return json.loads(pair.ok(node, "fencectl", *words, "--json"))


def wait_for_request(pair: Cluster, node: str) -> None:
    history = pair.path(node, "/var/lib/synod-fence/history.json")
    pair.wait(lambda: history.exists() and '"running"' in history.read_text(), f"{node} has a request")


def boot_id(pair: Cluster, node: str) -> str:
    return pair.ok(node, "cat", "/proc/sys/kernel/random/boot_id")


def sql(pair: Cluster, node: str, command: str) -> str:
    """Return the output of a command, or its error."""
    done = pair.run(node, "runuser", "-u", "postgres", "--", "psql", "-XAtc", command)
    return (done.stdout or done.stderr).strip()


def replicate(pair: Cluster, primary: str, standby: str, table: str) -> None:
    assert sql(pair, primary, f"CREATE TABLE {table} AS SELECT 7") == "SELECT 1"
    pair.wait(lambda: sql(pair, standby, f"TABLE {table}") == "7", f"{standby} has the table", poll=1)
    assert "read-only" in sql(pair, standby, f"DROP TABLE {table}")


def refusal(pair: Cluster, node: str, *argv: str) -> str:
    done = pair.run(node, *argv)
    assert done.returncode == 1, done
    return done.stderr


def test_postgresql(pair: Cluster, power: Power) -> None:
    with following(pair, list(chain.from_iterable(SECTIONS.values())), COPY) as run_next:
        for _ in SECTIONS["Install"]:
            run_next()
        pair.ok("node1", "systemctl", "restart", SERVER)
        assert "no standby runs here" in refusal(pair, "node1", "pg-promote")
        assert "usage" in refusal(pair, "node2", "pg-promote", "--help")
        with power.unreachable("node1"):
            assert "was not promoted" in refusal(pair, "node2", "pg-promote")
        replicate(pair, "node1", "node2", "one")
        pair.ok("node1", "pg-synchronize", "off")
        replicate(pair, "node1", "node2", "alone")
        assert "may lack acknowledged" in refusal(pair, "node2", "pg-promote")
        pair.ok("node1", "pg-synchronize", "on")
        assert power.changes == []

        # The primary is cut off from its standby, but still runs. It acknowledges nothing.
        pair.lab.cut("node1", "node2")
        commit = pair.begin("node1", "runuser", "-u", "postgres", "--", "psql", "-c", "DROP TABLE alone")
        waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
        pair.wait(lambda: sql(pair, "node1", waiting) == "1", "the commit waits", poll=1)
        run_next()
        assert pair.on() == ["node2"]
        assert (pair.finish(commit)[0] != 0, sql(pair, "node2", "TABLE alone")) == (True, "7")
        assert sql(pair, "node2", "INSERT INTO one VALUES (8)") == "INSERT 0 1"

        # The old primary does not start, whether or not it reaches the new one.
        run_next()
        pair.lab.wait_booted("node1", timeout=pair.wait_sec)
        pair.wait(lambda: "node2 does not answer" in pair.journal("node1"), "the check fails", poll=1)
        pair.lab.heal()
        pair.wait(lambda: "node2 is the primary" in pair.journal("node1"), "the check is repeated", poll=1)
        assert pair.run("node1", "pidof", "postgres").returncode == 1
        run_next()
        replicate(pair, "node2", "node1", "two")

        # Fail back with an administrator's confirmation. No primary may start during a promotion.
        pair.ok("node2", "pg-check-start")
        with power.unreachable("node2"):
            promotion = pair.begin("node1", "pg-promote", "--wait")
            wait_for_request(pair, "node1")
            assert "is being promoted" in refusal(pair, "node2", "pg-check-start")
            assert sql(pair, "node1", "SELECT pg_is_in_recovery()") == "t"
            power.switch("node2", is_on=False)
            fencectl(pair, "node1", "confirm", "node2", "--yes")
            status, output = pair.finish(promotion, pair.wait_sec)
            assert status == 0, output

        pair.ok("node1", "systemctl", "stop", SERVER)
        run_next()
        assert sql(pair, "node1", "DELETE FROM one") == "DELETE 2"
        assert not pair.path("node1", "/run/pg-start-alone").exists()
    # The fence agent of the confirmed request must not switch node2 in the next test.
    pair.ok("node1", "systemctl", "restart", "synod-fenced.service")


def test_two_machines_that_fence_each_other_leave_one(pair: Cluster, power: Power) -> None:
    install_controllers(pair)
    with following(pair, DELAY, COPY) as run_next:
        run_next()
    pair.lab.cut("node1", "node2")
    # node2 asks first, so it would survive without the delay.
    request = pair.begin("node2", "fencectl", "off", "node1")
    wait_for_request(pair, "node2")
    fencectl(pair, "node1", "off", "node2")
    assert pair.finish(request)[0] != 0
    assert pair.on() == ["node1"]

    pair.lab.heal()
    fencectl(pair, "node1", "on", "node2")
    pair.lab.wait_booted("node2", timeout=pair.wait_sec)
    assert fencectl(pair, "node2", "history", "node1")[-1]["outcome"] == "unknown"
    assert power.changes == [("node2", "off"), ("node2", "on")]


def test_two_supplies_are_both_off_before_either_is_on(pair: Cluster, power: Power) -> None:
    install_supplies(pair, "Level=a b\n")
    before = boot_id(pair, "node2")
    power.switch("a", is_on=False)
    assert pair.run("node1", "fencectl", "status", "node2").returncode == 0
    power.switch("a", is_on=True)
    assert boot_id(pair, "node2") == before

    power.changes.clear()
    record = fencectl(pair, "node1", "reboot", "node2")
    assert (record["devices"], record["power_on"]) == (["a", "b"], "confirmed")
    assert [state for _, state in power.changes] == ["off", "off", "on", "on"]
    pair.lab.wait_booted("node2", timeout=pair.wait_sec)
    assert boot_id(pair, "node2") != before


def test_the_supplies_are_switched_if_the_controller_fails(pair: Cluster, power: Power) -> None:
    install_controllers(pair)
    install_supplies(pair, "Level=%n\nLevel=a b\n")
    with power.unreachable("node2"):
        record = fencectl(pair, "node1", "off", "node2")
    assert pair.on() == ["node1"]
    assert (record["level"], record["devices"], len(record["failures"])) == (2, ["a", "b"], 1)
    assert sorted(power.changes) == [("a", "off"), ("b", "off")]
    fencectl(pair, "node1", "on", "node2")
    assert power.off == set()
