# SPDX-License-Identifier: LGPL-2.1-or-later
"""Topologies, changes of the files, credentials and queries, with scripts as agents."""

import itertools

import pytest

from synod.base.errors import NoSuchObjectError
from synod.base.usec import USEC_PER_SEC
from synod.fence.core.results import Action
from synod.fence.rules import TIMEOUT_USEC, verdict
from synod.model.commands import FENCE_TIMEOUT_USEC
from tests.fence.agents import HONEST, MEMBERS, metadata, until

NODE1, NODE2, NODE3 = MEMBERS
TEST = "Agent=fence_test\n"
SUPPLIES = (f"{TEST}PortMap=node1:a\nRequires=d1", f"{TEST}PortMap=node1:b\nRequires=d0")
SECRET = f"{TEST}Nodes=node1\n[Credentials]\n"


@pytest.fixture(autouse=True)
def _honest(agents):
    agents.make(HONEST)


def test_the_cluster_assumes_the_default_timeout():
    assert FENCE_TIMEOUT_USEC == TIMEOUT_USEC


async def test_no_missing_or_broken_files_leave_a_level_of_one_supply(rack):
    names = ("d0.fence", "d1.fence", "t.topology")
    for states in itertools.product(("good", "missing", "broken", "cut"), repeat=3):
        assert await rack.load(*SUPPLIES, topology="Nodes=node1\nLevel=d0 d1") == []
        for name, state in zip(names, states, strict=True):
            path = rack.directory / name
            if state == "missing":
                path.unlink()
            elif state != "good":
                path.write_text(path.read_text() + "oops" if state == "broken" else path.read_text()[:-3])
        await rack.load()
        usable = [level.devices for level in rack.devices.node(NODE1).levels if not level.problem]
        if states[:2] == ("good", "good") and states[2] in ("good", "missing"):
            assert usable == [("d0", "d1")]
        elif "cut" not in states[:2] or "good" in states[:2]:  # otherwise no file mentions a second supply
            assert usable == [], states


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("Level=d0 d9", "there is no device 'd9'"),
        ("Level=d0", "device 'd0' requires 'd1', which this level lacks"),
        ("Level=d2", "device 'd2' does not name 'node1'"),
        ("Level=d0;d1", "'d0;d1' is not a device name"),
        ("Levels=d0 d1", "unknown setting"),
        ("DelaySec=soon", "'soon' is not a time span"),
        ("RandomizedDelaySec=9w", "write a time span"),
    ],
)
async def test_a_bad_topology_gets_one_line_and_switches_nothing(agents, rack, text, message):
    (error,) = await rack.load(*SUPPLIES, f"{TEST}Nodes=node2", topology=f"Nodes=node1\n{text}")
    assert (error.file, error.line) == (str(rack.directory / "t.topology"), 3)
    assert message in error.message
    result = await rack.switch(NODE1)
    assert (result.outcome, result.reason, agents.asked()) == ("failed", str(error), ["metadata"])
    assert not rack.refusal(NODE2)


@pytest.mark.parametrize("line", ["Retries=-1", "Retries=many", "ParallelActions=0", "Requires=d1.fence"])
async def test_a_bad_setting_rejects_its_device(rack, line):
    (error,) = await rack.load(f"{TEST}Nodes=node1\n{line}")
    assert (error.line, rack.devices.devices()) == (4, [])


async def test_a_copied_file_is_no_second_supply(rack):
    (error,) = await rack.load(SUPPLIES[0], SUPPLIES[1].replace(":b", ":a"))
    assert error.message == "'node1' has the same address and port as in device 'd0'"
    assert rack.refusal(NODE1)


async def test_a_pattern_matches_no_list_of_ports(agents, rack):
    await rack.load(f"{TEST}Nodes=node*")
    for name in ("node1,node2", "node1\naction=on"):
        assert (await rack.switch(name)).reason.endswith("is not a valid node name")
    assert agents.asked() == ["metadata"]


async def test_a_topology_that_names_a_node_replaces_one_with_a_pattern(rack):
    for node in MEMBERS:
        rack.write(f"bmc-{node}.fence", f"{TEST}Nodes={node}")
    rack.write("a.topology", "Nodes=node1 node3\nDelaySec=25\nRandomizedDelaySec=0")
    rack.write("b.topology", "Nodes=node3")
    (error,) = await rack.load(topology="Nodes=*\nLevel=bmc-%n")
    first, second, third = rack.devices.nodes()
    assert (first.delay_usec, second.delay_usec) == (25 * USEC_PER_SEC, 0)
    assert (second.levels[0].devices, third.problem) == (("bmc-node2",), str(error))


async def test_a_request_ends_with_the_files_with_which_it_began(agents, rack):
    agents.make(f"until [ -e $0.go ]; do sleep 0.05; done\n{HONEST}")
    await rack.load(*SUPPLIES)
    operation = rack.devices.start(NODE1, Action.REBOOT)
    await until(lambda: "status a" in agents.asked())
    (rack.directory / "d1.fence").unlink()
    await rack.load()
    assert "there is no device 'd1'" in (await rack.switch(NODE1)).reason
    (agents.directory / "fence_test.go").touch()
    assert (await operation.proof).devices == (await operation.result).devices == ("d0", "d1")


async def test_a_cluster_uses_only_levels_that_have_passed_completely_and_no_delay(agents, rack):
    agents.make(f"[ $port = b ] && exit 2\n{HONEST}")
    topology = "Nodes=node1\nLevel=d0 d1\nLevel=d2\nDelaySec=1h\nRandomizedDelaySec=1h"
    await rack.load(*SUPPLIES, f"{TEST}Nodes=node1", topology=topology)
    passed = [port.digest for port in await rack.devices.check(NODE1) if not port.problem]
    assert rack.devices.node(NODE1).timeout_usec == 3 * TIMEOUT_USEC
    assert rack.devices.node(NODE1, passed).timeout_usec == TIMEOUT_USEC
    operation = rack.devices.start(NODE1, Action.FENCE, passed=passed)
    await until(operation.result.done)
    assert operation.proof.result().level == 2
    assert agents.asked()[4:] == ["off node1", "status node1", "on node1", "status node1"]


@pytest.mark.parametrize("key", ["DelaySec", "RandomizedDelaySec"])
async def test_a_delay_applies_only_to_its_node(rack, key):
    await rack.load(f"{TEST}Nodes=node*", topology=f"Nodes=node1\n{key}=1w")
    delayed = rack.devices.start(NODE1, Action.OFF)
    assert (await rack.switch(NODE2)).is_confirmed
    delayed.withdraw()
    assert (await delayed.result).reason == "the request was withdrawn"


@pytest.mark.parametrize(
    ("device", "first", "second", "refusal"),
    [
        ("", "", "", None),
        ("", "DelaySec=20", "", None),
        ("TimeoutSec=5", "DelaySec=5", "", None),
        ("", "DelaySec=3\nRandomizedDelaySec=2", "DelaySec=25", None),
        ("Nodes=node3", "DelaySec=1", "", None),
        ("", "DelaySec=15", "", ("a.topology", 3, "20s")),
        ("", "DelaySec=30", "DelaySec=30", ("a.topology", 3, "50s")),
        ("", "DelaySec=5", "#\nDelaySec=22", ("b.topology", 4, "25s")),
        ("", "DelaySec=20", "RandomizedDelaySec=10", ("a.topology", 3, "30s")),
        ("", "", "RandomizedDelaySec=40", ("b.topology", 3, "20s")),
        ("[Options]\ndelay=10", "DelaySec=20", "", ("a.topology", 3, "31s")),
    ],
)
async def test_delays_that_cannot_leave_one_of_two_nodes_are_refused(
    agents, rack, device, first, second, refusal
):
    agents.make(HONEST, xml=metadata().replace("community", "delay"))
    rack.write("a.topology", f"Nodes=node1\n{first}")
    rack.write("b.topology", f"Nodes=node2\n{second}")
    found = await rack.load(f"{TEST}Nodes=node1 node2\n{device}")
    assert not rack.refusal(NODE1) + rack.refusal(NODE2)  # a cluster without its devices would be worse
    if refusal is None:
        assert found == []
    else:
        (error,), (name, line, value) = found, refusal
        assert (error.severity, error.file, error.line) == ("error", str(rack.directory / name), line)
        assert f"DelaySec={value} " in error.hint


async def test_a_failure_is_retried(agents, rack):
    agents.make(f"mkdir $0.tried && exit 1\n{HONEST}")
    await rack.load(f"{TEST}Nodes=node1\nRetries=1")
    assert (await rack.switch(NODE1)).is_confirmed


async def test_a_node_is_off_only_if_both_supplies_are(agents, rack):
    await rack.load(*SUPPLIES)
    for port, power in (("a", "on"), ("b", "off")):
        (agents.directory / f"fence_test.{port}.off").touch()
        assert (await rack.devices.status(NODE1)).power == power


async def test_a_port_that_the_device_does_not_have_is_not_off(agents, rack):
    body = "case $action in list) echo 01,one; echo 2,two;; status) exit 2;; *) echo Already OFF;; esac"
    agents.make(body, xml=metadata(actions="on off status list"))
    await rack.load(f"{TEST}PortMap=node1:1 node2:two node3:9")
    verification = await rack.devices.verify()
    first, second, problem = (port.problem for port in verification.ports)
    assert (first, second, verification.has_errors) == ("", "", True)
    assert "lists no port '9' for 'node3'; check PortMap= in " in problem
    assert {line.split()[0] for line in agents.asked()} == {"metadata", "list", "status"}
    assert (await rack.switch(NODE3)).reason == (await rack.devices.status(NODE3)).problem == problem
    assert (await rack.switch(NODE1)).is_confirmed


async def test_only_installed_agents_are_described(agents, rack):
    assert {"fence_test", "fence_kdump"} <= set(rack.devices.list_agents())
    kdump = await rack.devices.describe("fence_kdump")
    assert kdump.parameters["timeout"].summary.startswith("Number of seconds")
    assert verdict(kdump) == "auxiliary: it cannot report whether a node is off"
    for name in ("fence_none", "fence_ack_manual", f"{agents.directory}/fence_test"):
        with pytest.raises(NoSuchObjectError):
            await rack.devices.describe(name)


async def test_a_credential_is_passed_only_on_standard_input(agents, rack):
    agents.make("cat /proc/$$/cmdline /proc/$$/environ >$0.seen; grep username $0.told; exit 1")
    (rack.credentials / "login").write_text("opensesame\n")
    assert await rack.load(f"{SECRET}username=login") == []
    assert (await rack.switch(NODE1)).reason.endswith("exited with 1: username=***")
    assert "username=opensesame" in agents.told()
    assert "opensesame" not in (agents.directory / "fence_test.seen").read_text()


@pytest.mark.parametrize("data", [None, b"", b"sesame\nport=node2", b"\xff", b"s" * 20000], ids=range(5))
async def test_an_unusable_credential_rejects_its_device(rack, data):
    if data is not None:
        (rack.credentials / "sesame").write_bytes(data)
    (error,) = await rack.load(f"{SECRET}password=sesame")
    assert (error.line, "sesame" in str(error)) == (5, False)
    assert str(error) in rack.refusal(NODE1)


@pytest.mark.parametrize(("option", "stays_valid"), [("password", True), ("ip", False)])
async def test_a_check_survives_a_new_password_but_no_new_address(rack, option, stays_valid):
    (rack.credentials / "value").write_text("old")
    await rack.load(f"{SECRET}{option}=value")
    (port,) = await rack.devices.check(NODE1)
    (rack.credentials / "value").write_text("new")
    await rack.load()
    assert (not rack.devices.node(NODE1, [port.digest]).problem) is stays_valid
