# SPDX-License-Identifier: LGPL-2.1-or-later
"""Debian's fence agents against OpenIPMI's simulated management controller.

A file stands in for the machine that the controller switches on and off.
"""

import contextlib
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from synod.base.ids import NodeName
from synod.fence.core.results import Action
from synod.loop.process import run
from tests.fence.agents import Rack, until

NODE1, NODE2 = NodeName("node1"), NodeName("node2")
START_SEC = 10.0
KDUMP_SEND = "/usr/libexec/fence-agents/fence_kdump_send"

LAN = """name "node1"
set_working_mc 0x20
startlan 1
  addr 127.0.0.1 {port}
  priv_limit admin
  allowed_auths_admin md5
  guid a123456789abcdefa123456789abcdef
endlan
chassis_control "{directory}/power"
user 2 true "synod" "secret" admin 10 md5
"""
CONTROLLER = """mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02
mc_enable 0x20
"""
# Called with "get power" and "set power 0"; the machine has power while the file "on" exists.
POWER = """#!/bin/sh
cd "${0%/*}"
case "$*" in
    "get power") [ -e on ] && echo power:1 || echo power:0 ;;
    "set power 0") rm -f on ;;
    "set power 1") touch on ;;
esac
"""


class Controller:
    """A machine's management controller, which answers on a port of its own."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self.machine = directory / "on"
        self.machine.touch()
        self.port = free_port()
        (directory / "lan.conf").write_text(LAN.format(port=self.port, directory=directory))
        (directory / "controller.emu").write_text(CONTROLLER)
        (directory / "power").write_text(POWER)
        (directory / "power").chmod(0o755)
        self.argv = ["ipmi_sim", "-n", "-s", directory, "-c", "lan.conf", "-f", "controller.emu"]

    def options(self, password: str = "secret") -> str:
        """Return the options that a device's file would have; cipher=3 is what the simulator knows."""
        login = f"username=synod\npassword={password}\nlanplus=1\ncipher=3\n"
        return f"[Options]\nip=127.0.0.1\nipport={self.port}\n{login}power_wait=0\n"


def free_port() -> int:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def is_bound(port: int) -> bool:
    addresses = [line.split()[1] for line in Path("/proc/net/udp").read_text().splitlines()[1:]]
    return any(address.endswith(f":{port:04X}") for address in addresses)


@contextlib.contextmanager
def running(directory: Path) -> Iterator[Controller]:
    controller = Controller(directory)
    with subprocess.Popen(controller.argv, cwd=directory, stdout=subprocess.DEVNULL) as process:
        try:
            end = time.monotonic() + START_SEC
            while not is_bound(controller.port):
                assert time.monotonic() < end, "ipmi_sim does not listen"
                time.sleep(0.01)
            yield controller
        finally:
            process.kill()


@pytest.fixture
def controller(tmp_path: Path) -> Iterator[Controller]:
    with running(tmp_path / "node1") as controller:
        yield controller


IPMI = "Agent=fence_ipmilan\n"


async def test_a_management_controller_switches_a_node_off_and_on(rack, controller):
    await rack.load(f"{IPMI}Nodes=node1\nAction=reboot\n{controller.options()}")
    assert not rack.devices.node(NODE1).is_auxiliary
    assert await rack.problem(NODE1) == ""
    result = await rack.switch(NODE1)
    assert result.outcome == "confirmed", result.reason
    assert not controller.machine.exists()
    assert "reports 'node1' as off although it is running" in await rack.problem(NODE1)
    assert (await rack.switch(NODE1, Action.ON)).is_confirmed
    assert controller.machine.exists()


async def test_a_controller_that_refuses_the_password_proves_nothing(rack, controller):
    await rack.load(f"{IPMI}Nodes=node1\n{controller.options(password='guess')}")
    assert "'status' of 'node1' exited with 1" in await rack.problem(NODE1)
    assert (await rack.switch(NODE1)).outcome == "failed"
    assert controller.machine.exists()


@pytest.mark.parametrize("nodes", ["Nodes=node1 node2", "Nodes=node*", "PortMap=node1:127.0.0.1 node2:::1"])
async def test_one_controller_is_no_device_for_two_nodes(rack, controller, nodes):
    (error,) = await rack.load(f"{IPMI}{nodes}\n{controller.options()}")
    assert (error.line, error.severity) == (3, "error")
    assert "would switch off the same machine for every node" in error.message
    assert rack.refusal(NODE1) == rack.refusal(NODE2) == str(error)


async def test_a_copied_file_with_the_address_of_another_node_is_refused(rack, controller):
    first = f"{IPMI}Nodes=node1\n{controller.options()}"
    options = controller.options(password="other").replace("ip=", "ipaddr=")
    second = f"Agent=fence_idrac\nNodes=node2\n{options}delay=1"
    (error,) = await rack.load(first, second)
    assert "'node2' has the same device and port as 'node1' in " in error.message
    assert rack.refusal(NODE1) == rack.refusal(NODE2) == str(error)


async def test_each_file_switches_off_its_own_machine(rack, controller, tmp_path):
    """port_as_ip=no must not reach the agent, which would take it for yes."""
    with running(tmp_path / "node2") as second:
        files = (f"{IPMI}Nodes=node1\n{controller.options()}", f"{IPMI}Nodes=node2\n{second.options()}")
        findings = await rack.load(*(f"{text}port_as_ip=no\n" for text in files))
        assert findings == []
        assert (await rack.switch(NODE2)).outcome == "confirmed"
        assert (controller.machine.exists(), second.machine.exists()) == (True, False)


async def test_with_port_as_ip_the_port_selects_the_controller(rack, controller):
    options = controller.options().replace("ip=127.0.0.1", "port_as_ip=yes")
    await rack.load(f"{IPMI}PortMap=node1:127.0.0.1 node2:127.0.0.2\n{options}")
    assert (await rack.switch(NODE1)).outcome == "confirmed"
    assert not controller.machine.exists()


@pytest.mark.slow
async def test_two_supplies_are_off_together_and_then_on(rack, controller, tmp_path):
    with running(tmp_path / "second") as second:
        both = (controller, second)
        await rack.load(*(f"{IPMI}Nodes=node1\nRequires=d0 d1\n{one.options()}" for one in both))
        operation = rack.devices.start(NODE1, Action.REBOOT)
        assert (await operation.proof).devices == ("d0", "d1")
        assert [one.machine.exists() for one in both] == [False, False]
        assert (await operation.result).is_confirmed
        assert [one.machine.exists() for one in both] == [True, True]


@pytest.mark.slow
@pytest.mark.parametrize("has_crashed", [True, False])
async def test_the_power_is_switched_only_if_no_dump_is_being_written(rack, controller, has_crashed):
    port = free_port()
    kdump = "Agent=fence_kdump\nPortMap=node1:127.0.0.1\nVerify=no\n[Options]\nfamily=ipv4\n"
    kdump += f"ipport={port}\ntimeout={30 if has_crashed else 1}"
    power = f"{IPMI}Nodes=node1\n{controller.options()}"
    await rack.load(kdump, power, topology="Nodes=node1\nLevel=d0\nLevel=d1")
    passed = [report.digest for report in await rack.devices.check(NODE1) if not report.problem]
    assert [rack.devices.node(NODE1, some).is_auxiliary for some in (passed, passed[:1])] == [False, True]
    operation = rack.devices.start(NODE1, Action.REBOOT, passed=passed)
    if has_crashed:
        await until(lambda: is_bound(port))
        await run((KDUMP_SEND, "-c1", f"-p{port}", "127.0.0.1"), stdin="", environment={}, seconds=START_SEC)
    proof = await operation.proof
    assert (proof.level, controller.machine.exists()) == (1 if has_crashed else 2, has_crashed), proof
    assert (await operation.result).goal == ("off" if has_crashed else "on")
    assert controller.machine.exists()


@pytest.mark.slow
async def test_two_machines_with_the_same_files_that_fence_each_other_leave_one(rack, controller, tmp_path):
    with running(tmp_path / "node2") as second:
        files = (f"{IPMI}Nodes=node1\n{controller.options()}", f"{IPMI}Nodes=node2\n{second.options()}")
        other = Rack(tmp_path / "other")
        for machine in (rack, other):
            await machine.load(*files, topology="Nodes=node1\nDelaySec=30")
        other.devices.start(NODE1, Action.OFF)
        assert (await rack.switch(NODE2)).is_confirmed
        await other.devices.close()  # its machine has no power
        assert (controller.machine.exists(), second.machine.exists()) == (True, False)
