# SPDX-License-Identifier: LGPL-2.1-or-later
"""The rules for fence devices, with the metadata of the fence agents that are installed."""

import functools
import subprocess
from pathlib import Path

import pytest

from synod.base.usec import USEC_PER_SEC
from synod.fence.config import DeviceError, parse_device
from synod.fence.metadata import Metadata, parse_metadata
from synod.fence.rules import Usage, judge


@functools.cache
def installed(agent: str) -> Metadata:
    argv = (f"/usr/sbin/fence_{agent}", "-o", "metadata")
    return parse_metadata(subprocess.run(argv, capture_output=True, text=True, check=True).stdout)


def usage(agent: str, settings: str = "", options: str = "") -> Usage:
    """Judge a file in which Agent= is line 2, the settings are line 4, and the options begin at line 6."""
    text = f"[Device]\nAgent=fence_{agent}\nNodes=node1\n{settings}\n[Options]\n{options}\n"
    return judge(parse_device(Path("x.fence"), text.encode()), installed(agent))


@pytest.mark.parametrize(
    ("agent", "settings", "options", "expected"),
    [
        ("scsi", "", "", "2: [Device] Agent=: fence_scsi isolates a node but leaves it running; use Agent="),
        ("mpath", "", "", "2: [Device] Agent=: fence_mpath isolates"),
        ("brocade", "", "", "2: [Device] Agent=: fence_brocade isolates"),
        ("sbd", "", "", "2: [Device] Agent=: fence_sbd reports a node as off once a message is on the"),
        ("crosslink", "", "", "2: [Device] Agent=: fence_crosslink reports a node as off whenever"),
        ("heuristics_ping", "Verify=no", "", "2: [Device] Agent=: fence_heuristics_ping only pings"),
        ("rcd_serial", "Verify=no", "", "2: [Device] Agent=: fence_rcd_serial cannot switch a node off"),
        ("kdump", "", "", "2: [Device] Agent=: fence_kdump cannot report whether a node is off; to"),
        ("kdump", "Action=reboot\nVerify=no", "", "4: [Device] Action=: fence_kdump cannot switch a node"),
        ("ipmilan", "Verify=no", "method=cycle", "4: [Device] Verify=: fence_ipmilan can report the power"),
        ("ipmilan", "PortMap=node1:192.0.2.1", "", "4: [Device] PortMap=: fence_ipmilan ignores the port"),
        ("ipmilan", "Nodes=node2", "port_as_ip=0", "4: [Device] Nodes=: fence_ipmilan ignores the port"),
        ("drac5", "Nodes=node2", "", "4: [Device] Nodes=: fence_drac5 ignores the port"),
        ("redfish", "", "", "2: [Device] Agent=: fence_redfish needs the option systems_uri="),
        ("redfish", "", 'systems_uri=""', "2: [Device] Agent=: fence_redfish needs the option systems_uri="),
        ("virsh", "", "missing_as_off=1", "6: [Options] missing_as_off=: a machine that the device"),
        ("virsh", "", 'missing-as-off="On"', "6: [Options] missing-as-off=: a machine that"),
        ("virsh", "", "use_sudo=never", "6: [Options] use_sudo=: the value is neither yes nor no"),
        ("azure_arm", "", "network_fencing=1", "6: [Options] network_fencing=: the node would count as off"),
        ("openstack", "", "uuid=7", "6: [Options] uuid=: this would override the port; use PortMap="),
        ("ipmilan", "", "pasword=Xy", "6: [Options] pasword=: fence_ipmilan has no such option; did you"),
        ("ipmilan", "TimeoutSec=5", "delay=5", "4: [Device] TimeoutSec=: fence_ipmilan pauses for 8s"),
        ("ipmilan", "TimeoutSec=3", "", "4: [Device] TimeoutSec=: fence_ipmilan pauses for 2s"),
    ],
)
def test_what_would_be_no_proof_is_refused(agent, settings, options, expected):
    with pytest.raises(DeviceError) as caught:
        usage(agent, settings, options)
    assert str(caught.value).startswith(f"x.fence:{expected}")
    assert "Xy" not in str(caught.value)


@pytest.mark.parametrize(
    ("agent", "settings", "options", "node_option"),
    [
        ("ipmilan", "", "", ""),
        ("ipmilan", "Nodes=node2", "port_as_ip=true", "port"),
        ("powerman", "Nodes=node2", "", "port"),
        ("drac5", "Nodes=node2", "drac_version=DRAC CMC", "port"),
        ("pve", "PortMap=node1:100", "", "port"),
        ("kdump", "Verify=no", "", "nodename"),
    ],
)
def test_the_agent_is_told_the_node_by_the_one_option_that_selects_it(agent, settings, options, node_option):
    assert usage(agent, settings, options).node_option == node_option


@pytest.mark.parametrize(
    ("agent", "options", "passed"),
    [
        ("virsh", "missing_as_off=false\nuse_sudo=0\ninet4_only=y", {"inet4_only": "1"}),
        ("virsh", "ssh=no", {"ssh": "0"}),
        ("ipmilan", "sudo=1\nuse_sudo=0\nlanplus=0", {}),
        ("ipmilan", "power-wait=0\nipaddr=a\nip=b", {"power_wait": "0", "ip": "b"}),
    ],
)
def test_a_false_flag_is_passed_only_if_its_default_is_true(agent, options, passed):
    assert dict(usage(agent, "", options).options) == passed


def test_an_agent_is_not_made_to_log_its_passwords():
    found = usage("ipmilan", "", "verbose=1\nverbose_level=2")
    assert found.options == ()
    assert [(one.severity, one.line) for one in found.findings] == [("warning", 6), ("warning", 7)]


@pytest.mark.parametrize(
    ("agent", "settings", "options", "seconds"),
    [
        ("virsh", "", "", 20),
        ("virsh", "", "stonith_status_sleep=3", 60),
        ("azure_arm", "", "", 150),
        ("ipmilan", "", "delay=5\npower_timeout=40", 48),
        ("powerman", "PortMap=node1:a,b", "delay=0", 26),
        ("azure_arm", "TimeoutSec=7", "", 7),
    ],
)
def test_the_default_timeout_is_as_long_as_the_agent_waits(agent, settings, options, seconds):
    assert usage(agent, settings, options).timeout_usec == seconds * USEC_PER_SEC


@pytest.mark.parametrize(
    ("agent", "settings", "check"),
    [
        ("virsh", "", "status"),
        ("zvmip", "", "status"),
        ("ovh", "Verify=no", "monitor"),
        ("kdump", "Verify=no", "validate-all"),
    ],
)
def test_a_device_that_cannot_confirm_every_loss_is_auxiliary(agent, settings, check):
    found = usage(agent, settings)
    assert (found.is_auxiliary, found.check_action) == (True, check)
    assert [one.code for one in found.findings] == ["auxiliary-fence-device"]
