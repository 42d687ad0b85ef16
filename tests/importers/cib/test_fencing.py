# SPDX-License-Identifier: LGPL-2.1-or-later
"""The fence files that ``synodctl import cib`` writes, with the metadata of Debian's fence agents."""

from pathlib import Path

import pytest

from tests.importers.cib.imported import Imported, cib, meta, primitive

BMC = primitive("bmc", "fence_ipmilan", ipaddr="b", pcmk_host_map="n1:unused", action="off", delay="5")
PDU_A = primitive("a", "fence_apc", ip="a", pcmk_host_map="n1:1;n2:2,3", pcmk_reboot_timeout="1min")
LEVELS = """<fencing-topology><fencing-level id="two" target-pattern="1$" index="10" devices="a,b"/>
<fencing-level id="one" target-pattern="1$" index="2" devices="bmc"/></fencing-topology>"""


def test_levels_and_two_power_supplies(root: Path) -> None:
    second = primitive("b", "fence_apc", ip="c", pcmk_host_list="n1", port="7")
    found = Imported(root, cib(BMC + PDU_A + second, more=LEVELS))
    assert found.lines("n1.topology") == ["[Topology]", "Nodes=n1", "Level=bmc", "Level=a b"]
    assert found.lines("bmc.fence")[1:] == ["Agent=fence_ipmilan", "Nodes=n1", "[Options]", "ipaddr=b"]
    assert found.lines("a.fence")[2:6] == ["Action=reboot", "TimeoutSec=60", "PortMap=n1:1", "Requires=b"]
    assert found.lines("b.fence", "PortMap", "Requires") == ["PortMap=n1:7", "Requires=a"]
    assert found.lines("a-2.fence", "PortMap", "Requires") == ["PortMap=n2:2,3"]
    assert list(found.remarks("dropped")) == ["bmc: delay"]
    assert list(found.remarks("changed")) == ["no fence device for n3"]


def test_one_of_two_power_supplies_is_never_used_alone(root: Path) -> None:
    second = primitive("b", "fence_apc", meta(target_role="Stopped"), ip="c")
    found = Imported(root, cib(BMC + PDU_A + second, more=LEVELS))
    assert found.lines("a.fence", "PortMap") == ["PortMap=n2:2,3"]
    assert "fencing level two" in found.remarks("dropped")


def test_devices_without_levels_are_alternatives_and_get_the_full_host_name(root: Path) -> None:
    devices = primitive("dump", "fence_kdump") + primitive("pdu", "fence_apc", ip="a")
    found = Imported(root, cib(devices, nodes='<node id="1" uname="n1.example.org"/>'))
    assert found.lines("n1.topology", "Level") == ["Level=dump", "Level=pdu"]
    assert found.lines("dump.fence")[2:4] == ["Verify=no", "PortMap=n1:n1.example.org"]


@pytest.mark.parametrize(
    ("agent", "parameters", "reason"),
    [
        ("fence_scsi", {}, "leaves it running"),
        ("fence_ipmilan", {"ip": "a"}, "the same machine"),
        ("fence_none", {}, "not installed"),
        ("/tmp/fence_x", {}, "replace"),
        ("fence_apc", {"passwd": "hunter2\nip=b"}, "cannot hold"),
        ("fence_apc", {"action": "on"}, "neither"),
    ],
)
def test_a_device_without_a_file(root: Path, agent: str, parameters: dict[str, str], reason: str) -> None:
    found = Imported(root, cib(primitive("d", agent, **parameters)))
    assert reason in found.remarks("incomplete")["fence device d has no file"]
    assert not found.files
    assert "hunter2" not in found.printed
