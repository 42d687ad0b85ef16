# SPDX-License-Identifier: LGPL-2.1-or-later
"""The fence files that ``synodctl import cib`` writes, with the metadata of Debian's fence agents."""

from pathlib import Path

import pytest

from tests.importers.cib.imported import Imported, cib, meta, primitive, properties

BMC = primitive("bmc", "fence_ipmilan", ipaddr="b", pcmk_host_map="n1:unused", action="off", delay="5")
PDU_A = primitive("a", "fence_apc", ip="a", pcmk_host_map="n1:1;n2:2,3", pcmk_reboot_timeout="1min")
LEVELS = """<fencing-topology><fencing-level id="two" target-pattern="1$" index="10" devices="a,b"/>
<fencing-level id="one" target-pattern="1$" index="2" devices="bmc"/></fencing-topology>"""


def test_levels_and_two_power_supplies(root: Path) -> None:
    second = primitive("b", "fence_apc", ip="c", pcmk_host_list="n1", port="7")
    found = Imported(root, cib(BMC + PDU_A + second, more=LEVELS))
    assert found.lines("n1.topology")[1:] == ["Nodes=n1", "Level=bmc", "Level=a b", "DelaySec=1min"]
    assert found.lines("bmc.fence")[2:] == ["Action=off", "Nodes=n1", "[Options]", "ipaddr=b"]
    assert found.lines("a.fence")[2:6] == ["Action=reboot", "TimeoutSec=60", "PortMap=n1:1", "Requires=b"]
    assert found.lines("b.fence", "PortMap", "Requires") == ["PortMap=n1:7", "Requires=a"]
    assert found.lines("a-2.fence", "PortMap", "Requires") == ["PortMap=n2:2,3"]
    assert sorted(found.remarks("changed")) == ["bmc: delay", "no fence device for n3"]


@pytest.mark.parametrize(
    ("parameters", "lines"),
    [
        ({"pcmk_delay_base": "15s"}, ["DelaySec=15s"]),
        ({"pcmk_delay_base": "n2:0;N1:8s"}, ["DelaySec=8s"]),
        ({"pcmk_delay_base": "5", "pcmk_delay_max": "30"}, ["DelaySec=5s", "RandomizedDelaySec=25s"]),
        ({"pcmk_delay_max": "15"}, ["RandomizedDelaySec=15s"]),
    ],
)
def test_delays(root: Path, parameters: dict[str, str], lines: list[str]) -> None:
    found = Imported(root, cib(primitive("pdu", "fence_apc", ip="a", **parameters)))
    assert found.lines("n1.topology")[2:] == lines


@pytest.mark.parametrize(
    ("parameters", "node", "delay"),
    [
        ({"pcmk_delay_base": "5s"}, "n1", "20s"),
        ({"pcmk_delay_base": "n1:1s;n2:8s", "pcmk_reboot_timeout": "6s"}, "n2", "8s"),
        ({"pcmk_delay_max": "30"}, "n1", "30s"),
        ({"delay": "15", "pcmk_reboot_timeout": "45s"}, "n1", "45s"),
    ],
)
def test_the_delays_of_two_nodes_leave_one_survivor(
    root: Path, parameters: dict[str, str], node: str, delay: str
) -> None:
    found = Imported(root, cib(primitive("pdu", "fence_apc", ip="a", pcmk_host_list="n1 n2", **parameters)))
    assert [name.rpartition("/")[2] for name in found.files if ".topology" in name] == [f"{node}.topology"]
    assert found.lines(f"{node}.topology")[2:] == [f"DelaySec={delay}"]


@pytest.mark.parametrize(
    ("timeout", "is_demanded"), [("", True), ("0", True), ("10s", False), ("-1", False)]
)
def test_the_proof_of_a_device_is_demanded_unless_pacemaker_used_the_watchdog(
    root: Path, timeout: str, is_demanded: bool
) -> None:
    pair = f'<nvpair id="t" name="stonith-watchdog-timeout" value="{timeout}"/>' if timeout else ""
    options = f'<crm_config><cluster_property_set id="s">{pair}</cluster_property_set></crm_config>'
    found = Imported(root, cib(primitive("pdu", "fence_apc", ip="a"), more=options))
    assert ("synodctl set-property FenceProof=device" in found.commands) == is_demanded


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
        ("fence_mpath", {}, "leaves it running"),
        ("fence_scsi", {}, "no parameter devices"),
        ("fence_sbd", {}, "nor SBD_DEVICE"),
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


@pytest.mark.parametrize("agent", ["fence_sbd", "external/sbd"])
def test_sbd_gets_its_disks_from_its_environment_file(root: Path, agent: str) -> None:
    (root / "etc/default").mkdir(parents=True)
    settings = '#SBD_DEVICE=/dev/old\nSBD_DEVICE="/dev/a;/dev/b; /dev/c"\nSBD_WATCHDOG_DEV=/dev/watchdog1\n'
    (root / "etc/default/sbd").write_text(settings)
    device = primitive("d", agent, pcmk_delay_base="n1:5s").replace('class="ocf"', 'class="stonith"')
    found = Imported(root, cib(device))
    assert found.lines("d.fence")[1:] == [
        "Agent=fence_synod_sbd",
        "Nodes=n1 n2 n3",
        "[Options]",
        "devices=/dev/a,/dev/b,/dev/c",
        "watchdog=/dev/watchdog1",
    ]
    assert found.lines("n1.topology", "DelaySec") == ["DelaySec=5s"]
    assert "systemctl enable --now synod-fence-disk.service" in found.commands


def test_fence_scsi_with_unfencing(root: Path) -> None:
    parameters = {"devices": "/dev/a, /dev/b", "pcmk_host_map": "n1:1;n2:2", "pcmk_reboot_action": "off"}
    device = primitive("d", "fence_scsi", meta(provides="unfencing"), key_value="hash", **parameters)
    found = Imported(root, cib(device))
    lines = ["Agent=fence_synod_scsi", "Nodes=n1 n2", "[Options]", "devices=/dev/a,/dev/b"]
    assert found.lines("d.fence")[1:] == lines
    assert "systemctl enable --now synod-fence-disk.service" in found.commands
    assert "watchdog device" in found.remarks("changed")["fence device d"]
    assert ["key_value" in what for what in found.remarks("dropped")] == [True]


@pytest.mark.parametrize(("own", "seconds"), [({}, 144), ({"pcmk_reboot_timeout": "30"}, 30)])
def test_the_clusters_timeout_is_the_default(root: Path, own: dict[str, str], seconds: int) -> None:
    device = primitive("pdu", "fence_apc", ip="a", **own)
    found = Imported(root, cib(device, more=properties(stonith_timeout="144s")))
    assert (found.lines("pdu.fence", "Timeout"), found.remarks("dropped")) == ([f"TimeoutSec={seconds}"], {})
