# SPDX-License-Identifier: LGPL-2.1-or-later
"""What bounds and why say about the units of a ticket that sites share."""

import pytest

from simtest.sites.world import SiteWorld
from synod.engine.status import cluster as status
from synod.model.commands import TicketVerb
from synod.model.sites.operations import CreateTicket, GrantTicket
from synod.model.sites.registry import Settings
from synod.model.snapshot import decode_state, encode_state
from synod.planner.whatif.suggestions import set_ticket
from tests.scenarios.helpers import SEC, Order, node_of, on, systemctl, u, with_devices

DB = on("db", "b", "d", tickets=("t",), stops_without_ticket=False)


@pytest.fixture
def sites() -> SiteWorld:
    world = SiteWorld(0, {"north": "abc", "south": "d", "arbitrator": "z"}, [DB])
    world.form()
    settings = Settings(expiry_usec=10 * SEC, acquire_after_usec=SEC)
    assert world.ask("north", CreateTicket(ticket="t", settings=settings)).status == 0
    assert world.ask("north", GrantTicket(ticket="t", site="north")).status == 0
    assert systemctl(world["north"], "b", "start", "db").status == 0
    return world


def test_a_unit_outlasts_the_outage_of_bounds_and_restarts_of_all_agents(sites: SiteWorld) -> None:
    north = sites["north"]
    with_devices(north, "b", "works", "a")
    node, order = node_of(north, "a"), Order(north)
    assert status.list_tickets(node)[0]["bounds"] == {
        "stop_usec": 7_500_000,
        "kill_usec": 9_187_500,
        "reset_usec": 9_750_000,
        "takeover_usec": 11_600_000,
    }
    assert status.list_bounds(node)[0]["outage_usec"] == 2 * SEC
    for name in "ab":
        north.network.isolate(name.__eq__, tuple(north.machines))
    sites.run(2 * SEC)
    north.network.heal_all()
    for name in "abc":
        sites.run(6 * SEC)
        north[name].stop_agent(is_restart=True)
    sites.run(10 * SEC)
    assert (order.lines, sites.active(u("db"))) == ([], ["north"])


def test_why_names_the_holder_or_the_missing_renewal(sites: SiteWorld) -> None:
    def why(site: str, node: str) -> str:
        return str(status.why(node_of(sites[site], node), u("db")))

    systemctl(sites["south"], "d", "start", "db")
    assert "which the site 'north' holds" in why("south", "d")
    assert "LossPolicy=freeze means stop" in why("north", "a")
    trial = decode_state(encode_state(sites.state("south")))
    suggestion = set_ticket(trial, "t", TicketVerb.GRANT)
    for command in suggestion.commands(trial):
        trial.apply(command, trial.applied + 1)
    assert (suggestion.verb, trial.rows[u("db")].lacks) == ("synodctl ticket move t south", {})
    sites.network.isolate("north")
    sites.run(9 * SEC)
    assert "b has no lease of the ticket 't'" in why("north", "b")
    assert "needs a majority of the sites" in why("north", "a")
