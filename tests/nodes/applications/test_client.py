# SPDX-License-Identifier: LGPL-2.1-or-later
"""The typed methods of synod.client, judged by what systemd runs."""

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

UNIT = "[X-Synod]\nPrefer=node1:10\n[Service]\nExecStart=/bin/sleep infinity\n"
PROGRAM = "import synod.client\nwith synod.client.BlockingClient() as client:\n    print({})\n"


def test_start_move_and_stop(cluster: Cluster) -> None:
    def value(expression: str) -> str:
        return cluster.ok("node3", "python3", "-c", PROGRAM.format(expression))

    with cluster.units({"cache.service": UNIT}):
        for call, nodes in [
            ("start('cache.service')", ["node1"]),
            ("move('cache.service', 'node2')", ["node2"]),
            ("move('cache.service')", ["node1"]),
            ("stop('cache.service')", []),
        ]:
            value(f"client.{call}")
            assert cluster.active("cache.service") == nodes
            expected = f"{'active' if nodes else 'inactive'} {tuple(nodes)}"
            query = "(unit := client.units()['cache.service']).active_state, unit.nodes"
            cluster.wait(lambda query=query, expected=expected: value(query) == expected, expected)
    assert value("*client.nodes(), client.nodes()['node1'].state") == "node1 node2 node3 online"
