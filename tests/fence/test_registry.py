# SPDX-License-Identifier: LGPL-2.1-or-later
import pytest

from tests.fence.agents import HONEST, MEMBERS, said

NODE1, NODE2, NODE3 = MEMBERS
TEST = "Agent=fence_test\n"


async def test_each_node_has_its_device(agents, rack):
    agents.make(HONEST)
    findings = await rack.load(f"{TEST}Nodes=node1", f"{TEST}Nodes=node2")
    assert findings == []
    result = await rack.switch(NODE2)
    assert said(result) == "confirmed: fence device 'd1' (fence_test) reports 'node2' as off"
    assert agents.asked() == ["metadata", "off node2", "status node2"]


async def test_no_device_is_found_before_it_was_judged(agents, rack):
    agents.make(HONEST)
    rack.write("d0.fence", f"{TEST}Nodes=node1")
    assert not (await rack.switch(NODE1)).is_confirmed


async def test_a_node_without_a_device_is_not_fenced(rack):
    (problem,) = await rack.load(TEST)
    assert rack.refusal(NODE3) == (
        "no fence device is configured for 'node3': add a file to /etc/synod/fence.d/, see synod.fence(5);"
        f" {problem}"
    )


async def test_a_node_with_two_devices_is_not_fenced(agents, rack):
    agents.make(HONEST)
    (error,) = await rack.load(f"{TEST}Nodes=node*", f"{TEST}Nodes=node1")
    assert "both name 'node1'" in error.message
    assert rack.refusal(NODE1) == str(error)
    assert not rack.refusal(NODE2)


@pytest.mark.parametrize(
    "files",
    [
        ["Nodes=node*\nPortMap=node1:node2"],
        ["PortMap=node1:3,4 node3:5\n[Options]\nip=pdu", "PortMap=node2:4\n[Options]\nip=pdu\nusername=x"],
    ],
)
async def test_two_nodes_on_one_outlet_are_not_fenced(agents, rack, files):
    agents.make(HONEST)
    (error,) = await rack.load(*(TEST + text for text in files))
    assert error.message.startswith("'node2' has the same device and port as 'node1'")
    assert rack.refusal(NODE1) == rack.refusal(NODE2) == str(error)
    assert not rack.refusal(NODE3)


async def test_two_switches_may_have_the_same_port(agents, rack):
    agents.make(HONEST)
    files = (f"{TEST}PortMap={node}:1\n[Options]\nip=pdu-{node}" for node in MEMBERS)
    assert await rack.load(*files) == []


@pytest.mark.parametrize(
    ("xml", "reason"),
    [(None, "'metadata' of fence_test exited with 1"), ("usage:", "not XML"), ("<a/>", "lists no actions")],
)
async def test_an_agent_without_metadata_is_refused_and_asked_again(agents, rack, xml, reason):
    agents.make(HONEST, xml=xml or "")
    if xml is None:
        (agents.directory / "fence_test.xml").unlink()
    (error,) = await rack.load(f"{TEST}Nodes=node1")
    assert (error.line, rack.refusal(NODE1), rack.devices.lacks_metadata) == (2, str(error), True)
    assert reason in error.message
    agents.make(HONEST)
    assert await rack.load() == []
    assert not rack.refusal(NODE1)
    assert not rack.devices.lacks_metadata


@pytest.mark.parametrize("topology", ["", "Nodes=node1\nLevel=d0"])
@pytest.mark.parametrize(
    "fault", ["", "Timeout=5", "Agent=?", "PortMap=a:1;b:2", "[Options]\nx", "[Credentials]\npassword=none"]
)
async def test_a_rejected_file_does_not_make_another_sufficient(agents, rack, fault, topology):
    agents.make(HONEST)
    rack.write("b.fence", f"{TEST}PortMap=node1:2\nRequires={'d0' if topology else ''}\n{fault}")
    (rack.directory / "b.fence").chmod(0o600 if fault else 0o644)
    await rack.load(f"{TEST}Nodes=node1 node2", topology=topology)
    result = await rack.switch(NODE1)
    assert (result.is_confirmed, "b.fence" in result.reason, agents.asked()) == (False, True, ["metadata"])
    assert not rack.refusal(NODE2)


@pytest.mark.parametrize("lines", ["", "Node=node1", "Nodes=a\nNodes node1", "Nodes=a\nPortmap=node*"])
async def test_a_file_with_doubtful_nodes_leaves_only_explicit_levels(agents, rack, lines):
    agents.make(HONEST)
    await rack.load(f"{TEST}Nodes=node1 node2", TEST + lines, topology="Nodes=node2\nLevel=d1\nLevel=d0")
    assert "d1.fence" in rack.refusal(NODE1)
    assert not rack.refusal(NODE2)


async def test_a_refusal_names_only_the_file_of_its_node(rack):
    rack.write("mode.fence", f"{TEST}Nodes=node2")
    (rack.directory / "mode.fence").chmod(0o644)
    _, mode = await rack.load(f"{TEST}Nodes=node1\nRequire=x")
    assert rack.refusal(NODE2) == str(mode)
    assert rack.refusal(NODE3).endswith("see synod.fence(5)")


async def test_a_level_may_be_written_as_fencectl_lists_it(agents, rack):
    agents.make(HONEST)
    files = (f"{TEST}PortMap=node1:{number}\nRequires=d{number}" for number in (1, 0))
    await rack.load(*files, topology="Nodes=node1\nLevel=d0,d1")
    assert (await rack.switch(NODE1)).devices == ("d0", "d1")


async def test_a_topology_has_nodes_and_their_devices_in_any_case(agents, rack):
    agents.make(HONEST)
    rack.write("ipmi-NODE1.fence", f"{TEST}Nodes=NODE1")
    rack.write("all.topology", "[Topology]\nNodes=Node1\nLevel=ipmi-%n\n")
    assert await rack.load() == []
    assert (await rack.switch(NODE1)).is_confirmed
    assert agents.asked() == ["metadata", "off NODE1", "status NODE1"]
