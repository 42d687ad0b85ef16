# SPDX-License-Identifier: LGPL-2.1-or-later
"""Debian's fence agents against OpenIPMI's simulated management controller.

A file stands in for the machine that the controller switches on and off.
"""

import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from synod.base.ids import NodeName
from synod.config.fence import FenceDevice
from synod.host.fence.agent import Confirmed, Failed, FenceCommand

NODE1 = NodeName("node1")
START_SEC = 10.0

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
        self.machine = directory / "on"
        self.machine.touch()
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind(("127.0.0.1", 0))
            self.port = probe.getsockname()[1]
        (directory / "lan.conf").write_text(LAN.format(port=self.port, directory=directory))
        (directory / "controller.emu").write_text(CONTROLLER)
        (directory / "power").write_text(POWER)
        (directory / "power").chmod(0o755)
        self.argv = ["ipmi_sim", "-n", "-s", directory, "-c", "lan.conf", "-f", "controller.emu"]

    def options(self, password: str = "secret") -> str:
        """Return the options that a device's file would have; cipher=3 is what the simulator knows."""
        return (
            f"ip=127.0.0.1\nipport={self.port}\nusername=synod\npassword={password}\nlanplus=1\ncipher=3\n"
        )

    def is_listening(self) -> bool:
        ports = [line.split()[1] for line in Path("/proc/net/udp").read_text().splitlines()[1:]]
        return any(port.endswith(f":{self.port:04X}") for port in ports)


@pytest.fixture
def controller(tmp_path: Path) -> Iterator[Controller]:
    controller = Controller(tmp_path)
    with subprocess.Popen(controller.argv, cwd=tmp_path, stdout=subprocess.DEVNULL) as process:
        try:
            end = time.monotonic() + START_SEC
            while not controller.is_listening():
                assert time.monotonic() < end, "ipmi_sim does not listen"
                time.sleep(0.01)
            yield controller
        finally:
            process.kill()


async def test_a_management_controller_switches_a_node_off_and_on(
    controller: Controller, device: Callable[..., FenceDevice]
) -> None:
    rack = FenceCommand(device("Action=reboot", controller.options(), "fence_ipmilan"))
    assert await rack.problem(NODE1) == ""
    result = await rack.fence(NODE1)
    assert isinstance(result, Confirmed), result.reason
    assert not controller.machine.exists()
    assert "reports 'node1' as off although it is running" in await rack.problem(NODE1)
    assert await rack.restore(NODE1) == ""
    assert controller.machine.exists()


async def test_a_controller_that_refuses_the_password_proves_nothing(
    controller: Controller, device: Callable[..., FenceDevice]
) -> None:
    rack = FenceCommand(device("", controller.options(password="guess"), "fence_ipmilan"))
    assert "'status' of 'node1' exited with 1" in await rack.problem(NODE1)
    assert isinstance(await rack.fence(NODE1), Failed)
    assert controller.machine.exists()


@pytest.mark.parametrize("agent", ["fence_scsi", "fence_mpath", "fence_brocade"])
async def test_what_only_cuts_a_node_off_is_no_fence_device(
    device: Callable[..., FenceDevice], agent: str
) -> None:
    found = await FenceCommand(device(agent=agent)).problem(NODE1)
    assert "isolates 'node1' but leaves it running" in found
