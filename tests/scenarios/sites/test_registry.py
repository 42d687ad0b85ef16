# SPDX-License-Identifier: LGPL-2.1-or-later
"""The ticket registry: which site gets a ticket and when, manual tickets, and the membership of sites."""

from collections.abc import Mapping
from dataclasses import replace

import pytest

from simtest.sites.world import ARBITRATOR, SiteWorld, require
from simtest.world import Call
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.config.terms import parse_condition
from synod.engine.protocol.events import SiteReceived
from synod.engine.protocol.requests import (
    AttributeRequest,
    LeaveSites,
    RegistryRequest,
    StartUnits,
    TicketRequest,
)
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Propose
from synod.model.commands import RequestedRole, TicketVerb
from synod.model.sites import operations as ops
from synod.model.sites.registry import Settings
from tests.scenarios.helpers import MSEC, SEC, behave, node_of, said, spec, u, where

PAIR = {"north": "a", "south": "d"}
SMALL = PAIR | {ARBITRATOR: "z"}
SHORT = Settings(expiry_usec=10 * SEC)
MANUAL = Settings(is_manual=True)
MOVE = ops.MoveTicket(ticket="t")
FORCE = ops.GrantTicket(ticket="t", is_forced=True)
OTHER = {"north": "south", "south": "north"}


def sites(
    holder: str = "north", settings: Settings = SHORT, layout: Mapping[str, str] = SMALL, seed: int = 0
) -> SiteWorld:
    """Return sites with 50 ms in each direction, where north leads the registry and the holder runs db."""
    world = SiteWorld(seed, layout, [spec("db", tickets=("t",), prefer="c:10 f:10")])
    start_db(world, holder, settings)
    return world


def start_db(world: SiteWorld, holder: str, settings: Settings) -> None:
    world.network.delay_usec = 50 * MSEC
    world.form()
    require(world.ask("south", ops.CreateTicket(ticket="t", settings=settings)))
    require(world.ask(holder, ops.GrantTicket(ticket="t")))
    for name in world.sites:
        world.synodctl(name, StartUnits(unit=u("db"), is_waiting=False))
    runs_at(world, holder)
    world.run(2 * SEC)


def runs_at(world: SiteWorld, site: str, usec: int = 30 * SEC) -> None:
    world.run_until(lambda: world.active(u("db")) == [site], f"db runs at {site}", usec)


def stays_at(world: SiteWorld, expected: list[str], usec: int) -> None:
    end = world.clock.now + usec
    while world.clock.advance(end):
        assert world.active(u("db")) == expected


def refused(call: Call, reason: str, status: ExitStatus = ExitStatus.REFUSED) -> None:
    assert reason in call.answer
    assert call.status == status


def set_replica(world: SiteWorld, value: str) -> None:
    require(world.synodctl("south", AttributeRequest(node=NodeName("d"), name="replica", value=value)))


def verb(world: SiteWorld, site: str, word: str, ticket: str = "t") -> Call:
    return world.synodctl(site, TicketRequest(ticket=ticket, verb=TicketVerb(word)))


def failover_usec(world: SiteWorld, holder: str) -> int:
    """Cut the holder's power while a renewal is on its way, and return the time until the next grant."""
    holding = node_of(world[holder], SMALL[holder])._components.site._run.holding
    before = holding._proposed_at
    world.run_until(lambda: holding._proposed_at != before, "the holder proposes a renewal")
    renewed = world.clock.now
    world.run(20 * MSEC)
    world.power_cut(holder)
    world.run_until(lambda: world.state(OTHER[holder]).tickets["t"].is_granted, "the other site acquires")
    return world.clock.now - renewed


# Expiry


@pytest.mark.parametrize("holder", PAIR)
@pytest.mark.parametrize("seed", range(4))
def test_a_lost_site_is_replaced_eleven_seconds_after_its_last_renewal(holder: str, seed: int) -> None:
    world = sites(holder, seed=seed)
    assert 10_500 * MSEC < failover_usec(world, holder) < 11_100 * MSEC
    runs_at(world, OTHER[holder], SEC)
    world.power_on(holder)
    stays_at(world, [OTHER[holder]], 15 * SEC)
    assert world.state(holder).tickets["t"].tenure == 2


def test_the_pause_and_the_holders_hardware_watchdog_add_to_the_wait() -> None:
    world = sites(settings=replace(SHORT, acquire_after_usec=3 * SEC))
    world["north"]["a"].set_hardware_watchdog(2 * SEC)
    world.run(SEC)
    assert 17 * SEC < failover_usec(world, "north") < 19 * SEC


def test_a_shorter_expiry_applies_from_the_next_tenure_on() -> None:
    world = sites(settings=Settings(expiry_usec=20 * SEC))
    assert "stays 20s" in world.ask("north", ops.ChangeTicket(ticket="t", expiry_usec=10 * SEC)).answer
    assert failover_usec(world, "north") > 20 * SEC
    assert world.state("south").tickets["t"].expiry_usec == 10 * SEC


@pytest.mark.parametrize("preferred", ["south", "west"])
def test_the_preferred_site_acquires(preferred: str) -> None:
    world = sites(settings=replace(SHORT, preferred=("north", preferred)), layout=PAIR | {"west": "g"})
    world.power_cut("north")
    runs_at(world, preferred, 12 * SEC)


@pytest.mark.parametrize("holder", PAIR)
@pytest.mark.parametrize("seed", range(4))
def test_the_loss_of_the_holders_leader_stops_nothing(holder: str, seed: int) -> None:
    world = sites(holder, layout=SMALL | {holder: "abc" if holder == "north" else "def"}, seed=seed)
    world.run(seed * 250 * MSEC)
    world.contact(holder).power_cut()
    stays_at(world, [holder], 15 * SEC)


@pytest.mark.parametrize("holder", PAIR)
def test_a_cut_between_the_sites_alone_stops_nothing(holder: str) -> None:
    world = sites(holder)
    world.network.cut("north", "south")
    stays_at(world, [holder], 15 * SEC)
    require(world.ask(holder, MOVE))


def test_the_holder_keeps_its_tenure_after_an_outage_of_all_links() -> None:
    world = sites("south")
    world.network.isolate("north")
    world.network.isolate("south")
    world.run(15 * SEC)
    assert not world.active(u("db"))
    refused(world.ask("north", MOVE), "no majority of the sites", ExitStatus.NOT_QUORATE)
    world.network.heal_all()
    runs_at(world, "south")
    assert world.state("south").tickets["t"].tenure == 1


def test_a_site_that_was_away_for_long_gets_a_snapshot_and_can_take_over() -> None:
    world = sites()
    world.power_cut("south")
    world.run(150 * SEC)
    assert len(world.state("north").sites.writes) < 70
    world.power_on("south")
    world.run(10 * SEC)
    world["south"]["d"].kill_agent()
    world.power_cut("north")
    runs_at(world, "south")


def test_a_failover_works_with_round_trips_of_half_a_second() -> None:
    world = sites()
    world.network.delay_usec = 230 * MSEC
    stays_at(world, ["north"], 10 * SEC)
    assert failover_usec(world, "north") < 12 * SEC
    runs_at(world, "south", SEC)


def test_a_satellite_in_the_second_tier_follows_the_ticket() -> None:
    world = SiteWorld(0, SMALL | {"north": "abcghs"}, [spec("db", tickets=("t",), prefer="s:10")])
    north = world["north"]
    north.roles[NodeName("s")] = RequestedRole.SATELLITE
    start_db(world, "north", SHORT)
    assert where(north, "db") == "s"
    parent = node_of(north, "s").view.parent
    north[parent].power_cut()
    stays_at(world, ["north"], 12 * SEC)
    world.power_on("north")
    world.run(5 * SEC)
    for site in "south", "north":
        require(world.ask(site, MOVE))
        runs_at(world, site)
    assert where(north, "db") == "s"
    for name in "abcgh":
        north[name].power_cut()
    runs_at(world, "south")


def test_a_holder_that_cannot_read_an_entry_lets_its_ticket_expire() -> None:
    world = sites()
    newer = Propose(req=ReqId(client=NodeName("newer"), boot="", seq=1), payload=b"\x91\x63")
    node_of(world["south"], "d")._components.site._run.member.post(newer)
    world.run(10 * SEC)
    assert len(said(world["north"]["a"], MessageId.REGISTRY_UNREADABLE)) == 1
    assert not world.active(u("db"))


# Requests


@pytest.mark.parametrize("asked", SMALL)
def test_a_move_takes_less_than_a_second_beyond_the_stop(asked: str) -> None:
    world = sites()
    for source, target in OTHER.items():
        behave(world[source], "db", stop_usec=2 * SEC)
        began = world.clock.now
        require(world.ask(asked, MOVE))
        runs_at(world, target)
        assert 2 * SEC < world.clock.now - began < 3 * SEC
    journal = said(world["north"]["a"], MessageId.TENURE_CHANGED)
    assert journal[-1] == "The site 'north' holds the ticket 't' (tenure 3)."


def test_a_stop_may_outlast_the_expiry_and_the_leader() -> None:
    world = sites(layout=SMALL | {"north": "abc"})
    behave(world["north"], "db", stop_usec=20 * SEC)
    began, call = world.clock.now, world["north"].synodctl("b", RegistryRequest(operation=MOVE))
    world.run(2 * SEC)
    world["north"]["a"].power_cut()
    require(world["north"].wait(call))
    assert world.clock.now - began > 20 * SEC
    runs_at(world, "south", SEC)


def test_a_move_to_a_site_that_has_just_failed_stops_nothing() -> None:
    world = sites()
    world.power_cut("south")
    call = world.submit("north", RegistryRequest(operation=MOVE))
    stays_at(world, ["north"], 5 * SEC)
    refused(call, "'south' cannot take the ticket 't': it cannot be reached")


def test_the_ticket_stays_if_the_target_fails_during_the_stop() -> None:
    world = sites()
    behave(world["north"], "db", stop_usec=6 * SEC)
    call = world.submit("north", RegistryRequest(operation=MOVE))
    world.run(SEC)
    world.power_cut("south")
    refused(world["north"].wait(call), "went to the site 'north'", ExitStatus.FAILURE)
    runs_at(world, "north", SEC)


def test_the_ticket_of_an_unreachable_holder_can_only_be_revoked() -> None:
    world = sites("south", Settings(expiry_usec=20 * SEC))
    world.network.isolate("south")
    refused(verb(world, "north", "grant"), "'south' holds the ticket 't' and cannot be reached")
    refused(world.ask("north", FORCE), "for manual tickets only")
    require(verb(world, "north", "revoke"))
    stays_at(world, [], 3 * SEC)
    require(world.ask("north", ops.DeleteTicket(ticket="t")))


def test_a_site_gets_the_ticket_only_while_it_meets_the_condition() -> None:
    world = sites()
    require(world.ask("north", ops.ChangeTicket(ticket="t", conditions=(parse_condition("replica=ok"),))))
    refused(world.ask("north", MOVE), "none of its available nodes has replica=ok")
    set_replica(world, "ok")
    set_replica(world, "stale")
    world.power_cut("north")
    stays_at(world, [], 15 * SEC)
    set_replica(world, "ok")
    runs_at(world, "south", SEC)


def test_a_site_on_standby_keeps_its_ticket_but_gets_none() -> None:
    world = sites()
    require(verb(world, "north", "standby"))
    world.run(SEC)
    stays_at(world, [], 12 * SEC)
    require(world.ask("north", MOVE))
    refused(world.ask("north", MOVE), "on standby")
    require(verb(world, "north", "activate"))
    require(world.ask("south", MOVE))
    runs_at(world, "north")


def test_bad_requests_and_messages_change_nothing() -> None:
    world = SiteWorld(0, SMALL, [spec("db", tickets=("t",)), spec("job", tickets=("own",))])
    start_db(world, "north", SHORT)
    require(verb(world, "south", "grant", "own"))
    refused(world.ask("north", ops.CreateTicket(ticket="own")), "'south' has a local ticket")
    refused(world.ask("north", ops.MoveTicket(ticket="x")), "no ticket 'x'", ExitStatus.NO_SUCH_UNIT)
    refused(world.ask("north", replace(MOVE, site="east")), "no site 'east'")
    huge = ops.ChangeTicket(ticket="t", acquire_after_usec=1 << 64)
    refused(world.ask("north", huge), "large", ExitStatus.USAGE)
    refused(verb(world, ARBITRATOR, "grant"), "is an arbitrator")
    refused(world.synodctl("north", LeaveSites()), "holds the ticket")
    world["north"]["a"].agent.step(SiteReceived(site="south", data=b"\x91\x01"))
    stays_at(world, ["north"], SEC)


# Manual tickets


@pytest.mark.parametrize("layout", [PAIR, SMALL], ids=["pair", "arbitrator"])
def test_a_manual_ticket_leaves_a_lost_site_only_by_force(layout: Mapping[str, str]) -> None:
    world = sites(settings=MANUAL, layout=layout)
    refused(world.ask("south", FORCE), "'north' holds")
    world.power_cut("north")
    stays_at(world, [], 70 * SEC)
    assert "--force" in verb(world, "south", "grant").answer
    require(world.ask("south", FORCE))
    runs_at(world, "south")
    forced = world.state("south").tickets["t"].tenure
    world.power_on("north")
    stays_at(world, ["south"], 20 * SEC)
    require(world.ask("north", MOVE))
    assert world.state("north").tickets["t"].tenure > forced > 1
    texts = [
        *said(world["north"]["a"], MessageId.TENURE_CHANGED),
        *said(world["south"]["d"], MessageId.TENURE_CHANGED),
    ]
    assert sum("may have run at both sites" in text for text in texts) == 1


def test_a_mistyped_ticket_is_refused() -> None:
    world = sites()
    for word in TicketVerb:
        refused(verb(world, "north", word, "typo"), "no ticket 'typo'", ExitStatus.NO_SUCH_UNIT)
    assert "typo" not in world.state("north").tickets


def test_a_manual_ticket_is_moved_by_hand_across_a_cut() -> None:
    world = sites(settings=MANUAL, layout=PAIR)
    world.network.isolate("north")
    require(world.ask("north", ops.RevokeTicket(ticket="t", is_forced=True)))
    assert not world.active(u("db"))
    require(world.ask("south", FORCE))
    runs_at(world, "south")
    world.network.heal_all()
    stays_at(world, ["south"], 10 * SEC)
    for name in PAIR:
        assert (world.state(name).sites.holder("t"), world.state(name).sites.forced) == ("south", {})


# Membership


@pytest.mark.parametrize("layout", [PAIR, SMALL], ids=["pair", "arbitrator"])
@pytest.mark.parametrize("holder", PAIR)
def test_a_site_leaves_and_joins_again(holder: str, layout: Mapping[str, str]) -> None:
    world, other = sites(holder, layout=layout), OTHER[holder]
    call = world.submit(other, LeaveSites())
    stays_at(world, [holder], 12 * SEC)
    require(call)
    refused(world.ask(other, MOVE), "not a site", ExitStatus.NOT_CONFIGURED)
    require(world.join(other, holder))
    require(world.ask(other, MOVE))
    runs_at(world, other)


def test_a_site_that_has_lost_its_votes_must_be_removed_before_it_joins() -> None:
    world = sites()
    require(world.synodctl("south", LeaveSites(is_forced=True)))
    refused(world.join("south", "north"), "synodctl site remove south")
    refused(world.ask("north", ops.RemoveSite(site=ARBITRATOR)), "no majority", ExitStatus.NOT_QUORATE)
    require(world.ask("north", ops.RemoveSite(site="south")))
    require(world.join("south", ARBITRATOR))
    world.power_cut("north")
    runs_at(world, "south")
