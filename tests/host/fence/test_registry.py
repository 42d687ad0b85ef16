# SPDX-License-Identifier: LGPL-2.1-or-later
from pathlib import Path

import pytest

from synod.config.fence import DeviceError, FenceConfig
from synod.host.fence.agent import Confirmed
from synod.host.fence.registry import FenceRegistry
from tests.host.fence.agents import HONEST, MEMBERS, registry_of, reviewed

NODE1, NODE2, NODE3 = MEMBERS
TEST = "Agent=fence_test\n"


async def test_each_node_has_its_device(agents):
    agents.make(HONEST)
    registry, findings = await reviewed(f"{TEST}Nodes=node1", f"{TEST}Nodes=node2", path=agents.path)
    assert findings == []
    assert await registry.find(NODE2).fence(NODE2) == Confirmed(
        node=NODE2, reason="fence device 'd1' (fence_test) reports 'node2' as off"
    )
    assert agents.asked() == ["metadata", "off node2", "status node2"]


async def test_no_device_is_found_before_it_was_judged(agents):
    agents.make(HONEST)
    assert isinstance(registry_of(f"{TEST}Nodes=node1", path=agents.path).find(NODE1), str)


async def test_a_node_without_a_device_is_not_fenced():
    problem = DeviceError(Path("/etc/synod/fence.d/x.fence"), 3, "[Device] Nodes=: bad").finding
    registry = FenceRegistry(FenceConfig(problems=(problem,)))
    assert await registry.review(MEMBERS) == [problem]
    assert registry.find(NODE3) == (
        "no fence device is configured for 'node3': add a file to /etc/synod/fence.d/, see synod.fence(5);"
        " /etc/synod/fence.d/x.fence:3: error: [Device] Nodes=: bad [bad-fence-device]"
    )


async def test_a_node_with_two_devices_is_not_fenced(agents):
    agents.make(HONEST)
    registry, (error,) = await reviewed(f"{TEST}Nodes=node*", f"{TEST}Nodes=node1", path=agents.path)
    assert "both name 'node1'" in error.message
    assert registry.find(NODE1) == str(error)
    assert not isinstance(registry.find(NODE2), str)


@pytest.mark.parametrize(
    "files",
    [
        ["Nodes=node*\nPortMap=node1:node2"],
        ["PortMap=node1:3,4 node3:5\n[Options]\nip=pdu", "PortMap=node2:4\n[Options]\nip=pdu\nusername=x"],
    ],
)
async def test_two_nodes_on_one_outlet_are_not_fenced(agents, files):
    agents.make(HONEST)
    registry, (error,) = await reviewed(*(TEST + text for text in files), path=agents.path)
    assert error.message.startswith("'node2' has the same device and port as 'node1'")
    assert registry.find(NODE1) == registry.find(NODE2) == str(error)
    assert not isinstance(registry.find(NODE3), str)


async def test_two_switches_may_have_the_same_port(agents):
    agents.make(HONEST)
    files = (f"{TEST}PortMap={node}:1\n[Options]\nip=pdu-{node}" for node in MEMBERS)
    assert (await reviewed(*files, path=agents.path))[1] == []


@pytest.mark.parametrize(
    ("xml", "reason"),
    [(None, "'metadata' of fence_test exited with 1"), ("usage:", "not XML"), ("<a/>", "lists no actions")],
)
async def test_an_agent_without_metadata_is_refused_and_asked_again(agents, xml, reason):
    agents.make(HONEST, xml=xml or "")
    if xml is None:
        (agents.directory / "fence_test.xml").unlink()
    registry, (error,) = await reviewed(f"{TEST}Nodes=node1", path=agents.path)
    assert (error.line, registry.find(NODE1), registry.lacks_metadata) == (2, str(error), True)
    assert reason in error.message
    agents.make(HONEST)
    assert await registry.review(MEMBERS) == []
    assert not isinstance(registry.find(NODE1), str)
    assert not registry.lacks_metadata
