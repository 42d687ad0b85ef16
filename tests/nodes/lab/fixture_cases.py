# SPDX-License-Identifier: LGPL-2.1-or-later
"""Careless tests, which test_fixtures.py runs in a session of their own. Each notes which machine it got."""

import pytest

from harness.cluster import Cluster
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(nodes=1)]

LEAVE_MUCH = """synodctl drain node3
synodctl set-attribute node2 rack 7
synodctl set-property Strategy=balanced
synodctl ticket grant north
synodctl set-role node2 voter
synodctl pause
systemd-run --unit=forgotten sleep infinity
touch /etc/synod/synod.conf
nft add table inet wall
"""


def act(cluster: Cluster, action: str) -> None:
    print(f"\nmachine {cluster.ok('node1', 'cat', '/etc/machine-id')}")
    if action == "changes":
        cluster.ok("node1", "sh", "-ec", LEAVE_MUCH)
    if action == "forms":
        cluster.ok("node1", "synodctl", "init", "--name", "forgotten")
    if action == "traceback":
        cluster.run(
            "node1", "systemd-run", "--wait", "--unit=synod-bad", "sh", "-c", "python3 -c 1/0; sleep 1"
        )
    assert action != "fails"


@pytest.fixture(scope="module")
def prepared(module_lab: Cluster) -> Cluster:
    module_lab.ok("node1", "mkdir", "/run/prepared")
    return module_lab


@needs(nodes=3)
@pytest.mark.parametrize("action", ["first", "changes", "last"])
def test_shared(running: Cluster, action: str) -> None:
    act(running, action)


@pytest.mark.parametrize("action", ["first", "fails", "traceback", "forms", "last"])
def test_of_module(prepared: Cluster, action: str) -> None:
    prepared.ok("node1", "test", "-d", "/run/prepared")
    act(prepared, action)
