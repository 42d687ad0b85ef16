# SPDX-License-Identifier: LGPL-2.1-or-later
"""Clients while no agent listens: they get the local state from PID 1, or a socket unit starts the agent."""

import re
import textwrap

import pytest

from harness.cluster import Cluster
from synod.base.exits import ExitStatus
from tests.nodes.labs import BOTH_RELEASES
from tests.paths import ROOT

pytestmark = pytest.mark.system

SOCKET_UNIT = "/etc/systemd/system/synod.socket"


def documented_socket_unit() -> str:
    page = (ROOT / "man/synodd.8.rst").read_text()
    found = re.search(r"synod\.socket\*:\n\n::\n\n((?:    .*\n|\n)+)", page)
    assert found is not None
    return textwrap.dedent(found[1])


@pytest.mark.core
@BOTH_RELEASES
def test_synodctl_prints_the_local_state_of_annotated_units(running: Cluster) -> None:
    running.ok("node1", "systemctl", "stop", "synod.service")
    try:
        listed = running.run("node1", "synodctl", "list-units", "--no-legend")
    finally:
        running.ok("node1", "systemctl", "start", "synod.service")
    assert (listed.returncode, listed.stderr.count("\n")) == (ExitStatus.NO_AGENT, 1)
    rows = [line.split()[:4] for line in listed.stdout.splitlines()]
    assert ["db.service", "unknown", "unknown", "active"] in rows
    assert ["web.service", "unknown", "unknown", "inactive"] in rows  # it runs on node2


def test_the_socket_unit_of_the_manual_page(running: Cluster) -> None:
    node = "node3"
    running.lab.write(node, SOCKET_UNIT, documented_socket_unit())
    try:
        running.ok(node, "systemctl", "enable", "synod.socket")
        running.ok(node, "systemctl", "stop", "synod.service")
        running.ok(node, "systemctl", "start", "synod.service")
        assert running.property(node, "synod.socket", "SubState") == "running"
        running.settle()

        running.kill_agent(node)
        running.settle()

        running.ok(node, "systemctl", "stop", "synod.service")
        running.wait(lambda: node not in running.active("synod.socket"), "the socket is closed")
        assert running.run(node, "synodctl", "list-nodes").returncode == ExitStatus.NO_AGENT
        assert running.property(node, "synod.service", "ActiveState") == "inactive"

        running.ok(node, "systemctl", "start", "synod.socket")
        assert running.property(node, "synod.service", "ActiveState") == "inactive"
        # The new agent answers at once, before it has caught up with the log: the list may be empty.
        assert running.ok(node, "synodctl", "list-nodes", "--timeout", "30s").startswith("NODE ")
        running.settle()
    finally:
        running.run(node, "systemctl", "disable", "synod.socket")
        running.run(node, "systemctl", "stop", "synod.socket", "synod.service")
        running.ok(node, "rm", SOCKET_UNIT)
        running.ok(node, "systemctl", "daemon-reload")
        running.ok(node, "systemctl", "start", "synod.service")
