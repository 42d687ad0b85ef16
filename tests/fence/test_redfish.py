# SPDX-License-Identifier: LGPL-2.1-or-later
"""fence_redfish against sushy-tools, whose fake driver is a controller of three machines."""

import json
import socket
import ssl
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fence.agents import MEMBERS

# The fake driver takes up to 11 s to switch a machine off.
pytestmark = [pytest.mark.slow, pytest.mark.sweep(keep=0)]

NODE1 = MEMBERS[0]
SYSTEMS = {node: f"00000000-0000-4000-8000-00000000000{node[-1]}" for node in MEMBERS}
START_SEC = 60.0


class Controller:
    def __init__(self, directory: Path) -> None:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.port = probe.getsockname()[1]
        key, self.certificate = directory / "key.pem", directory / "certificate.pem"
        request = ("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=controller")
        names = ("-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", self.certificate)
        subprocess.run((*request, *names), check=True, capture_output=True)
        systems = [{"uuid": uuid, "name": node, "power_state": "On"} for node, uuid in SYSTEMS.items()]
        settings = {
            "FAKE_DRIVER": True,
            "FAKE_SYSTEMS": systems,
            "STATE_DIR": str(directory),
            "SSL_KEY": str(key),
            "SSL_CERT": str(self.certificate),
            "LISTEN_IP": "127.0.0.1",
            "LISTEN_PORT": self.port,
            "FEATURE_SET": "minimum",
        }
        config = directory / "sushy.conf"
        config.write_text("".join(f"SUSHY_EMULATOR_{name}={value!r}\n" for name, value in settings.items()))
        self.argv = (sys.executable, "-m", "sushy_tools.emulator.main", "--config", config)

    def is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def power(self) -> list[str]:
        """Return the power state of each machine."""
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.certificate))
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        states = []
        for uuid in SYSTEMS.values():
            with opener.open(f"https://127.0.0.1:{self.port}/redfish/v1/Systems/{uuid}") as reply:
                states.append(json.load(reply)["PowerState"])
        return states

    def file(self, nodes: str, options: str) -> str:
        login = f"ip=127.0.0.1\nipport={self.port}\nusername=synod\npassword=secret"
        return f"Agent=fence_redfish\n{nodes}\nTimeoutSec=60\n[Options]\n{login}\n{options}"


@pytest.fixture
def controller(tmp_path: Path) -> Iterator[Controller]:
    controller = Controller(tmp_path)
    with subprocess.Popen(controller.argv) as process:
        try:
            end = time.monotonic() + START_SEC
            while not controller.is_listening():
                assert process.poll() is None, "sushy-tools has exited"
                assert time.monotonic() < end, "sushy-tools does not listen"
                time.sleep(0.05)
            yield controller
        finally:
            process.kill()


def uri(node: str) -> str:
    return f"/redfish/v1/Systems/{SYSTEMS[node]}"


async def test_only_the_machine_of_the_node_is_switched_off(rack, controller):
    files = (controller.file(f"Nodes={one}", f"ssl_insecure=1\nsystems_uri={uri(one)}") for one in MEMBERS)
    findings = await rack.load(*files)
    assert findings == []
    assert await rack.problem(NODE1) == ""
    assert [port.power for port in (await rack.devices.verify()).ports] == ["on"] * 3
    result = await rack.switch(NODE1)
    assert result.outcome == "confirmed", result.reason
    assert controller.power() == ["Off", "On", "On"]


async def test_a_file_that_would_switch_off_another_machine_is_refused(rack, controller):
    first = uri(NODE1)
    for nodes, options in ((f"PortMap=node1:{first}", ""), ("Nodes=node*", f"systems_uri={first}")):
        (error,) = await rack.load(controller.file(nodes, f"ssl_insecure=1\n{options}"))
        assert rack.refusal(NODE1) == str(error)


async def test_a_certificate_is_verified_if_ssl_insecure_is_false(rack, controller):
    await rack.load(controller.file("Nodes=node1", f"ssl_insecure=no\nsystems_uri={uri(NODE1)}"))
    assert (await rack.switch(NODE1)).outcome == "failed"
    assert controller.power() == ["On", "On", "On"]
