# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1 with busctl, gdbus and polkitd, on dbus-daemon (node1) and dbus-broker (node2)."""

import pytest

from harness.cluster import Cluster
from tests.nodes.applications.conftest import BOB

pytestmark = pytest.mark.system

MANAGER = ("org.synod1", "/org/synod1", "org.synod1.Manager")
BOTH_BUSES = pytest.mark.parametrize("node", ["node1", "node2"])


@BOTH_BUSES
def test_a_call_starts_the_service_without_privileges(apps: Cluster, node: str) -> None:
    apps.ok(node, "systemctl", "stop", "synod-bus.service")
    assert apps.ok(node, *BOB, "busctl", "get-property", *MANAGER, "Version") == 's "0.1.0"'
    assert apps.ok(node, "ps", "-o", "user:20=", apps.property(node, "synod-bus", "MainPID")) == "synod-api"
    assert apps.ok(node, "stat", "-c", "%U %G %a", "/run/synod-api/agent.sock") == "root synod-api 660"
