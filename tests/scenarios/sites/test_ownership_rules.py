# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ticket=!NAME, and conditions on the site and on tickets."""

import pytest

from simtest.sites.world import SiteWorld, require
from synod.base.ids import NodeName
from synod.engine.protocol.requests import AttributeRequest, StartUnits, TicketRequest
from synod.engine.status import cluster as status
from synod.model.commands import TicketVerb
from synod.model.sites.operations import CreateTicket, GrantTicket, MoveTicket
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.planner.whatif.counterfactual import counterfactual
from synod.planner.whatif.dry_run import DryRun
from tests.scenarios.helpers import SEC, Order, becomes, behave, cluster, node_of, spec, synodctl, u, where

GOLD = ("gold",)


def granted_to_the_north(*specs: UnitSpec) -> SiteWorld:
    world = SiteWorld(0, {"north": "ab", "south": "de"}, specs)
    world.form()
    require(world.ask("north", CreateTicket(ticket="gold")))
    require(world.ask("north", GrantTicket(ticket="gold")))
    for site in world.sites:
        for one in specs:
            world.synodctl(site, StartUnits(unit=one.unit, is_waiting=False))
    world.run(2 * SEC)
    return world


@pytest.mark.parametrize("instances", [1, None])
@pytest.mark.parametrize("key", ["after", "before"])
def test_a_move_exchanges_the_database_and_its_replica_in_order(key: str, instances: int | None) -> None:
    world = granted_to_the_north(
        spec("db", tickets=GOLD, instances=instances, nodes="a d"),
        spec("replica", absent_tickets=GOLD, instances=instances, nodes="b e", **{key: "db"}),
        spec("report", requires="replica", after="replica"),
    )
    names = ("db", "replica", "report")
    assert [world.active(u(name)) for name in names] == [["north"], ["south"], ["south"]]
    for site in world.sites.values():
        for name in names:
            behave(site, name, stop_usec=SEC // 2)
    north, south = Order(world["north"]), Order(world["south"])
    require(world.ask("north", MoveTicket(ticket="gold")))
    world.run(2 * SEC)
    assert [world.active(u(name)) for name in names] == [["south"], ["north"], ["north"]]
    assert north.index("db inactive") < north.index("replica activating")
    assert south.index("report inactive") < south.index("replica deactivating")
    assert south.index("replica inactive") < south.index("db activating")


def test_a_negated_local_ticket_is_explained_and_ends_with_a_standby() -> None:
    world = cluster(spec("replica", absent_tickets=GOLD), nodes="a")
    world.run(SEC)
    require(synodctl(world, "a", TicketRequest(ticket="gold", verb=TicketVerb.GRANT)))
    call = synodctl(world, "a", StartUnits(unit=u("replica"), is_waiting=True))
    assert "needs a site without the ticket 'gold'" in call.answer
    answer = counterfactual(DryRun(encode_state(node_of(world, "a").state)), u("replica"))
    assert "synodctl ticket revoke gold" in str(answer.found)
    require(synodctl(world, "a", TicketRequest(ticket="gold", verb=TicketVerb.STANDBY)))
    becomes(world, lambda: where(world, "replica") == "a", "the replica runs")


def test_conditions_test_the_site_and_the_ticket() -> None:
    world = granted_to_the_north(
        spec("tape", where="site=south"),
        spec("mail", where="ticket.gold=granted"),
        spec("probe", where="ticket.gold=revoked", instances=None),
        spec("batch", prefer="a:5 d:5 ticket.gold=granted&b:9 ticket.gold=granted&e:9"),
        spec("cache", prefer="a:5 d:5 site=south&b:9 site=south&e:9"),
    )
    names = ("tape", "mail", "probe")
    assert [world.active(u(name)) for name in names] == [["south"], ["north"], ["south"]]
    assert [where(site, "batch") + where(site, "cache") for site in world.sites.values()] == ["ba", "de"]
    assert "the node has site=north" in str(status.why(node_of(world["north"], "a"), u("tape")))
    assert decode_state(encode_state(world.state("north"))) == world.state("north")
    require(world.ask("north", MoveTicket(ticket="gold")))
    world.run(2 * SEC)
    assert world.active(u("mail")) == ["north", "south"], "a condition stops no running unit"


def test_the_state_of_a_ticket_cannot_be_set_as_an_attribute() -> None:
    request = AttributeRequest(node=NodeName("a"), name="ticket.gold", value="granted")
    assert "is built in" in synodctl(cluster(nodes="a"), "a", request).answer
