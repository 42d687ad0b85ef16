# SPDX-License-Identifier: LGPL-2.1-or-later
"""Connects ipmi_sim and sushy-tools to the power of two lab nodes.

Each node has an IPMI controller with the node's name. node2 also has two power supplies: IPMI switches "a",
and Redfish switches "b". A device reports its new state only after the node has been switched. The
simulators run in the lab's namespace ``outside``.
"""

import contextlib
import json
import subprocess
import sys
import threading
from collections.abc import Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import TCPServer

from pyroute2 import netns

from harness.cluster import Cluster
from synod.lab.state import OUTSIDE, namespace
from tests.fence.test_ipmi import CONTROLLER, LAN

IPMI = {"node1": "10.77.0.101", "node2": "10.77.0.102", "a": "10.77.0.103"}
REDFISH = "10.77.0.254"
SYSTEM = "00000000-0000-4000-8000-000000000002"
SUPPLIES = ("a", "b")
NOTIFICATION_PORT = 9999

# Only leaves a request, because ipmi_sim answers no packet while this script runs.
CHASSIS = """#!/bin/sh
cd "${0%/*}"
case "$1 $2" in
    "get power") [ -e off ] && echo power:0 || echo power:1 ;;
    "set power") : >"request-$3" ;;
esac
"""


class Notification(BaseHTTPRequestHandler):
    """sushy-tools sends its changed system, and waits for the reply before it answers the fence agent."""

    def do_PUT(self) -> None:
        system = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.switch(system["name"], is_on=system["power_state"] == "On")
        self.send_response_only(HTTPStatus.NO_CONTENT)
        self.end_headers()


class Power(TCPServer):
    """Applies the requests of the simulators to the nodes."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self._lab, self._directory = cluster.lab, directory
        self.off: set[str] = set()
        """The devices that are switched off."""
        self.changes: list[tuple[str, str]] = []
        """Each device that has switched, with "on" or "off", in order."""
        netns.pushns(namespace(self._lab.name, OUTSIDE))
        try:
            super().__init__(("127.0.0.1", NOTIFICATION_PORT), Notification)
        finally:
            netns.popns()

    def service_actions(self) -> None:
        for request in list(self._directory.glob("*/request-?")):
            request.unlink()
            self.switch(request.parent.name, is_on=request.name == "request-1")

    def switch(self, device: str, *, is_on: bool) -> None:
        """Switch a device. A node runs while its controller and at least one supply are on."""
        if is_on == (device not in self.off):
            return
        self.off ^= {device}
        node = "node2" if device in SUPPLIES else device
        if node in self.off or (node == "node2" and self.off.issuperset(SUPPLIES)):
            self._lab.kill(node)
        else:
            self._lab.boot(node, wait=False)
        self.changes.append((device, "on" if is_on else "off"))
        state = self._directory / device / "off"
        if is_on:
            state.unlink()
        else:
            state.touch()

    @contextlib.contextmanager
    def unreachable(self, device: str) -> Iterator[None]:
        """Take an IPMI device off the network for the time of a block."""
        self._lab.outside(_address("del", device))
        try:
            yield
        finally:
            self._lab.outside(_address("add", device))


def _address(verb: str, device: str) -> tuple[str, ...]:
    return ("ip", "address", verb, f"{IPMI[device]}/24", "dev", "eth0")


def _prepare_ipmi(directory: Path) -> tuple[str, ...]:
    lan = LAN.format(port=623, directory=directory).replace("127.0.0.1", IPMI[directory.name])
    (directory / "lan.conf").write_text(lan)
    (directory / "controller.emu").write_text(CONTROLLER)
    (directory / "power").write_text(CHASSIS)
    (directory / "power").chmod(0o755)
    return ("ipmi_sim", "-n", "-s", str(directory), "-c", "lan.conf", "-f", "controller.emu")


def _prepare_redfish(directory: Path) -> tuple[str, ...]:
    request = ("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=controller")
    files = ("-keyout", "key.pem", "-out", "certificate.pem")
    subprocess.run((*request, *files), cwd=directory, check=True, capture_output=True, timeout=60)
    system = {"uuid": SYSTEM, "name": directory.name, "power_state": "On", "external_notifier": True}
    settings = {
        "FAKE_DRIVER": True,
        "FAKE_SYSTEMS": [system],
        "STATE_DIR": str(directory),
        "SSL_KEY": "key.pem",
        "SSL_CERT": "certificate.pem",
        "LISTEN_IP": REDFISH,
        "LISTEN_PORT": 443,
        "FEATURE_SET": "minimum",
    }
    text = "".join(f"SUSHY_EMULATOR_{name}={value!r}\n" for name, value in settings.items())
    config = directory / "sushy.conf"
    config.write_text(f"{text}EXTERNAL_NOTIFICATION_URL='http://127.0.0.1:{NOTIFICATION_PORT}'\n")
    return ("env", "no_proxy=*", sys.executable, "-m", "sushy_tools.emulator.main", "--config", str(config))


@contextlib.contextmanager
def connected(cluster: Cluster, directory: Path) -> Iterator[Power]:
    """Run the simulators for the time of a block. They keep their files in the empty ``directory``."""
    lab, devices = cluster.lab, ("b", *IPMI)
    with Power(cluster, directory) as power, contextlib.ExitStack() as stack:
        threading.Thread(target=power.serve_forever, args=(0.1,), daemon=True).start()
        stack.callback(power.shutdown)
        for device in IPMI:
            lab.outside(_address("add", device))
        for device in devices:
            place = directory / device
            place.mkdir()
            argv = _prepare_ipmi(place) if device in IPMI else _prepare_redfish(place)
            process = stack.enter_context(lab.outside_popen(argv, cwd=place, stdout=subprocess.DEVNULL))
            stack.callback(process.kill)

        def all_listen() -> bool:
            sockets = lab.outside(("ss", "-Hlntu")).stdout
            return all(address in sockets for address in (REDFISH, *IPMI.values()))

        cluster.wait(all_listen, "the simulators listen", poll=0.5)
        yield power
