# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit that keeps running after its provider has failed behaves as it would on a single node."""

import time
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from harness.cluster import Cluster
from tests.nodes.labs import SPARES, WITH_SPARES

pytestmark = [pytest.mark.system, WITH_SPARES]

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


def test_so_does_the_restart_of_what_the_user_is_bound_to(trio: Trio) -> None:
    """The user may be down before the hold of the restart has asked."""
    cluster, nodes = trio.cluster, tuple(dict.fromkeys(trio.homes.values()))
    head = "[X-Synod]\nNodes={}\n" if trio.homes is HOMES else "[Unit]\n"
    base, user = trio.homes["base.service"], trio.homes["user.service"]
    needs = "BindsTo=pivot.service\nRequires=cache.service\nAfter=pivot.service cache.service\n"
    files = {
        "pivot.service": f"{head.format(base)}{SERVICE}",
        "bound.service": f"{head.format(user)}{needs}{SERVICE}",
    }
    with cluster.units(files, nodes):
        cluster.ok(user, "systemctl", "start", "bound.service")
        first = cluster.invocation(user, "bound.service")
        trio.systemctl("kill", "--signal=KILL", "cache.service")
        cluster.wait(lambda: trio.states()[1] == "failed", "the cache has failed")
        if trio.homes is HOMES:
            cluster.wait(lambda: not cluster.show("cache.service", base)["placed_on"], "the log knows")
            cluster.wait_observed("bound.service")
        cluster.ok(base, "systemctl", "restart", "pivot.service")
        cluster.wait(lambda: trio.states()[1] == "active", "the cache is up")
        cluster.wait(lambda: cluster.property(user, "bound.service", "ActiveState") == "active", "all are")
        assert cluster.invocation(user, "bound.service") != first


def test_what_is_bound_beside_an_instance_that_has_run_on(cluster: Cluster) -> None:
    """The instance keeps the mirror of its provider up, and runs behind a closed gate."""
    here = "[X-Synod]\nNodes=node2\n"
    files = {
        "base.service": f"[X-Synod]\nNodes=node1\nFailureLimit=0\n{SERVICE}",
        "each.service": f"{here}Instances=all\nRequires=base.service\nAfter=base.service\n{SERVICE}",
        "user.service": f"{here}BindsTo=base.service\nAfter=base.service\n{SERVICE}",
        "top.service": f"{here}BindsTo=each.service\nAfter=each.service\n{SERVICE}",
        "part.service": f"{here}Instances=all\nStopPropagatedFrom=base.service\n{SERVICE}",
    }
    with cluster.units(files):
        cluster.ok("node2", "systemctl", "start", "user.service", "top.service", "part.service")
        first = cluster.invocation("node2", "top.service")
        cluster.ok("node1", "systemctl", "kill", "--signal=KILL", "base.service")
        cluster.wait(lambda: cluster.property("node2", "user.service", "SubState") == "dead", "user stops")
        cluster.ok("node2", "systemctl", "restart", "synod.service")
        cluster.settle()
        time.sleep(2)  # nothing shows that the agent has looked at all units
        assert cluster.invocation("node2", "top.service") == first
        cluster.ok("node2", "systemctl", "start", "user.service")
        cluster.wait(lambda: cluster.active("part.service"), "the part is back")
        assert [cluster.active(unit) for unit in files] == [["node1"], *4 * [["node2"]]]
