# SPDX-License-Identifier: LGPL-2.1-or-later
"""The engine's replies pass the check of the clients.

mypy cannot prove that alone: it takes a bool for an int, and trusts the values of a decoded snapshot.
"""

import json
from typing import Any

from simtest.sites.world import SiteWorld
from synod.api import replies
from synod.api.shapes import checked
from synod.engine.node import Node
from synod.engine.status import cluster as views
from synod.engine.status.measurements import describe_measurements
from synod.model.sites.operations import CreateTicket, GrantTicket
from synod.model.sites.registry import Settings
from tests.scenarios.helpers import SEC, becomes, cluster, node_of, spec, systemctl, where


def received(shape: Any, data: object) -> Any:
    return checked(shape, json.loads(json.dumps(data)))


def ask_everything(node: Node) -> dict[str, Any]:
    received(list[replies.UnitDependencies], views.list_dependencies(node))
    received(list[replies.UnitBounds], views.list_bounds(node))
    received(list[replies.TokenInfo], views.list_tokens(node, 0))
    for unit in node.state.rows:
        received(replies.UnitDetails, views.show(node, unit))
        received(replies.Explanation, views.why(node, unit))
    measurements = received(replies.Measurements, describe_measurements(node, node.view.now))
    return received(replies.ClusterStatus, views.status(node)) | measurements


def test_through_a_failover_and_the_loss_of_the_quorum() -> None:
    world = cluster(spec("db", prefer="b:10"), spec("web", requires="db", after="db"))
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "web").status == 0
    world["b"].power_cut()
    becomes(
        world,
        lambda: bool(ask_everything(node_of(world, "a"))) and where(world, "db") in ("a", "c"),
        "db runs on another node",
    )
    world["c"].power_cut()
    becomes(world, lambda: not ask_everything(node_of(world, "a"))["quorate"], "a has no quorum")


def test_with_shared_tickets_at_an_isolated_site() -> None:
    units = [spec("db", tickets=("expiring", "local"))]
    sites = SiteWorld(0, {"north": "a", "south": "d", "arbitrator": "z"}, units)
    sites.form()
    sites.ask("north", CreateTicket(ticket="expiring", settings=Settings(expiry_usec=10 * SEC)))
    sites.ask("north", CreateTicket(ticket="manual", settings=Settings(is_manual=True)))
    sites.ask("north", GrantTicket(ticket="expiring", site="north"))
    sites.network.isolate("north")
    for _ in range(15):
        sites.run(SEC)
        tickets = ask_everything(node_of(sites["north"], "a"))["tickets"]
    assert [*map(replies.is_shared, tickets)] == [True, False, True]
