# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit that runs on after the failure of what it requires: across nodes as on one that has no cluster."""

from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from .conftest import SPARES, Cluster

pytestmark = pytest.mark.system

HOMES = {"base.service": "node1", "cache.service": "node2", "user.service": "node3"}
NEEDS = "Requires=base.service cache.service\nAfter=base.service cache.service\n"
SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"


@dataclass(frozen=True)
class Trio:
    """The units, and the node of each."""

    cluster: Cluster
    homes: dict[str, str]

    def systemctl(self, *argv: str) -> None:
        self.cluster.ok(self.homes[argv[-1]], "systemctl", *argv)

    def states(self) -> list[str]:
        return [self.cluster.property(node, unit, "ActiveState") for unit, node in self.homes.items()]


@pytest.fixture(params=["one node", "three nodes"])
def trio(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Trio]:
    """The user is up, and the cache has failed."""
    is_alone = request.param == "one node"
    made = Trio(cluster, dict.fromkeys(HOMES, SPARES[0]) if is_alone else HOMES)
    heads = {unit: f"[X-Synod]\nNodes={node}\nFailureLimit=0\n" for unit, node in HOMES.items()}
    heads = dict.fromkeys(HOMES, "[Unit]\n") if is_alone else heads
    files = {unit: heads[unit] + (NEEDS if unit == "user.service" else "") + SERVICE for unit in HOMES}
    with cluster.units(files, tuple(dict.fromkeys(made.homes.values()))):
        made.systemctl("start", "user.service")
        made.systemctl("kill", "--signal=KILL", "cache.service")
        cluster.wait(lambda: made.states() == ["active", "failed", "active"], "the user runs on")
        if not is_alone:
            cluster.wait(lambda: not cluster.show("cache.service", "node1")["placed_on"], "the log knows")
        yield made


def test_the_restart_of_one_provider_starts_the_other_one(trio: Trio) -> None:
    first = trio.cluster.invocation(trio.homes["user.service"], "user.service")
    trio.systemctl("restart", "base.service")
    trio.cluster.wait(lambda: trio.states() == ["active"] * 3, "all are up")
    assert trio.cluster.invocation(trio.homes["user.service"], "user.service") != first


def test_the_stop_of_what_has_failed_stops_the_user(trio: Trio) -> None:
    if trio.homes is HOMES:
        trio.cluster.ok("node1", "synodctl", "stop", "--wait", "cache.service")
    else:
        trio.systemctl("stop", "cache.service")
    assert trio.states() == ["active", "failed", "inactive"]
