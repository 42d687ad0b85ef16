# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ticket=: a unit runs only while the cluster has the tickets that the unit needs."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Drain, MoveTo, StartUnits, StopUnits, TicketRequest
from synod.engine.status import cluster as status
from synod.model.commands import TicketVerb
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    gate_text,
    node_of,
    on,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

DB = spec("db", tickets=("north",))
FROZEN = spec("db", tickets=("north",), stops_without_ticket=False)
WEB = spec("web", requires="db", after="db")
MISSING = (
    "db.service needs the ticket 'north', which is not granted; grant it with: synodctl ticket grant north"
)


def set_ticket(world: CheckedWorld, verb: str, name: str = "north", node: str = "a") -> None:
    assert synodctl(world, node, TicketRequest(ticket=name, verb=TicketVerb(verb))).status == 0


def running(*specs: UnitSpec, start: str = "db") -> tuple[CheckedWorld, str]:
    """A cluster that has the ticket and runs a unit, and where db runs."""
    world = cluster(*specs)
    world.run(3 * SEC)
    set_ticket(world, "grant")
    assert systemctl(world, "c", "start", start).status == 0
    world.run(SEC)
    return world, where(world, "db")


def reason(world: CheckedWorld, name: str = "db") -> str:
    leader = world.leader()
    assert leader is not None
    found = status.why(node_of(world, leader.name), u(name))
    assert found is not None
    return str(found["text"])


def test_a_start_fails_at_once_and_is_made_when_the_ticket_is_granted() -> None:
    world = cluster(DB)
    world.run(3 * SEC)
    before = world.clock.now
    assert systemctl(world, "b", "start", "db").status != 0
    assert world.clock.now - before < 5 * SEC
    assert MISSING in " ".join(gate_text(world["b"], "db"))
    assert reason(world) == MISSING
    world.run(10 * SEC)
    assert where(world, "db") == ""
    set_ticket(world, "grant")
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs")


def test_all_tickets_have_to_be_granted() -> None:
    world = cluster(spec("db", tickets=("north", "south")))
    world.run(3 * SEC)
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=False))
    set_ticket(world, "grant", "south")
    world.run(5 * SEC)
    assert where(world, "db") == ""
    set_ticket(world, "grant", "north")
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs")


@pytest.mark.parametrize(("loss", "cure"), [("revoke", "grant"), ("standby", "activate")])
def test_a_running_unit_is_stopped_after_its_dependents_and_comes_back(loss: str, cure: str) -> None:
    world, _ = running(DB, WEB, start="web")
    order = Order(world)
    set_ticket(world, loss)
    becomes(world, lambda: where(world, "db") + where(world, "web") == "", "both are down")
    assert order.index("web inactive") < order.index("db deactivating")
    assert [(one.failure, one.fail_counts) for one in (row(world, "db"), row(world, "web"))] == [
        (None, {})
    ] * 2
    assert f"synodctl ticket {cure} north" in reason(world, "web")
    set_ticket(world, cure)
    becomes(world, lambda: len(where(world, "db") + where(world, "web")) == 2, "both are back")


def test_frozen_it_runs_on_and_is_not_started_anew() -> None:
    world, home = running(FROZEN)
    set_ticket(world, "revoke")
    synodctl(world, "a", Drain(node=NodeName(home), is_drained=True))
    synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName("abc".replace(home, "")[0])))
    world.run(10 * SEC)
    assert where(world, "db") == home
    assert "it cannot start again without the ticket 'north'" in reason(world)
    world[home].services.crash(u("db"))
    world.run(10 * SEC)
    assert (where(world, "db"), row(world, "db").grants) == ("", {})
    assert reason(world) == MISSING.replace("db.service", "db.service has failed on a; it")
    set_ticket(world, "grant")
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs")


def test_frozen_it_is_not_restarted_by_its_own_node() -> None:
    world, home = running(FROZEN)
    behave(world, "db", restart_usec=SEC // 10)
    set_ticket(world, "revoke")
    world.run(SEC)
    world[home].services.crash(u("db"))
    world.run(10 * SEC)
    assert (where(world, "db"), row(world, "db").grants) == ("", {})


@pytest.mark.parametrize("instances", [1, None])
def test_frozen_a_start_under_way_at_the_revoke_carries_its_dependents(instances: int | None) -> None:
    """It comes up when its gate is already closed, and its hold needs the gate."""
    db = on("db", "a", tickets=("north",), stops_without_ticket=False, instances=instances)
    world = cluster(db, on("web", "a", requires="db", after="db"))
    behave(world, "db", start_usec=SEC, restart_usec=SEC // 10)
    world.run(3 * SEC)
    set_ticket(world, "grant")
    world.systemctl("a", "start", u("web"))
    db_there = world["a"].services.show
    world.run_until(lambda: db_there(u("db")).active == "activating", "db is on its way up")
    set_ticket(world, "revoke")
    becomes(world, lambda: where(world, "web") == "a", "web has its provider")
    world["a"].services.crash(u("db"))
    world.run(10 * SEC)
    assert where(world, "db") == ""


def test_frozen_it_makes_no_room() -> None:
    web = on("web", "a", "b", "c", priority=5, separate_from="db", instances=3)
    world, home = running(FROZEN, web)
    set_ticket(world, "revoke")
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web")) == (home, "abc".replace(home, ""))


def test_on_standby_even_a_unit_that_would_be_frozen_is_stopped() -> None:
    world, _ = running(FROZEN)
    set_ticket(world, "standby")
    becomes(world, lambda: where(world, "db") == "", "db is down")


def test_the_leader_is_lost_in_between() -> None:
    world, home = running(DB, WEB, start="web")
    behave(world, "db", stop_usec=SEC)
    leader = world.leader()
    assert leader is not None
    set_ticket(world, "revoke", node=next(name for name in "abc" if name != leader.name))
    leader.kill_agent()
    becomes(world, lambda: where(world, "db") + where(world, "web") == "", "both are down")
    set_ticket(world, "grant", node=home)
    becomes(world, lambda: len(where(world, "db") + where(world, "web")) == 2, "both are back")


def test_a_node_was_away_during_the_revoke() -> None:
    """It stops by its lease at first; back in the cluster it starts nothing."""
    world, home = running(DB)
    world.network.isolate(lambda name: name == home, tuple(world.machines))
    world.run(SEC)
    other = "abc".replace(home, "")[0]
    world.wait(world.synodctl(other, TicketRequest(ticket="north", verb=TicketVerb.REVOKE)), 60 * SEC)
    world.run(20 * SEC)
    assert where(world, "db") == ""
    world.network.heal_all()
    world.run(20 * SEC)
    assert where(world, "db") == ""
    set_ticket(world, "grant", node=other)
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs")


def test_an_annotation_stops_nothing() -> None:
    world = cluster(spec("db"))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    for machine in world.machines.values():
        machine.reload({u("db"): DB})
    world.run(10 * SEC)
    assert where(world, "db") == home
    assert "it cannot start again without the ticket 'north'" in reason(world)


def test_manage_no_counts_more() -> None:
    world, home = running(spec("db", tickets=("north",), is_managed=False))
    set_ticket(world, "revoke")
    world.run(10 * SEC)
    assert where(world, "db") == home


def test_a_per_node_unit_is_stopped_and_comes_back() -> None:
    world, _ = running(spec("db", tickets=("north",), instances=None))
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
    assert where(world, "db") == "abc"
    set_ticket(world, "revoke")
    becomes(world, lambda: where(world, "db") == "", "db is down")
    world["b"].kill_agent()
    world.run(3 * SEC)
    assert systemctl(world, "b", "start", "db").status != 0
    assert "needs the ticket 'north'" in " ".join(gate_text(world["b"], "db"))
    set_ticket(world, "grant")
    becomes(world, lambda: where(world, "db") == "abc", "db is back")


@pytest.mark.parametrize("is_revoked", [True, False])
def test_an_instance_is_stopped_again_if_somebody_s_stop_of_it_was_under_way_and_fails(
    is_revoked: bool,
) -> None:
    world, _ = running(spec("db", tickets=("north",), instances=None))
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True))
    behave(world, "db", "b", stop_usec=2 * SEC, stuck=1)
    stop = world.systemctl("b", "stop", u("db"))
    world.run(SEC)
    if is_revoked:
        set_ticket(world, "revoke")
    else:
        synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False))
    assert world.wait(stop).status != 0
    becomes(world, lambda: where(world, "db") == "" and not world["b"].services.is_busy(), "db is down")


def test_a_start_that_goes_on_without_its_ticket_is_waited_for() -> None:
    world = cluster(FROZEN, on("web", "b", after="db"))
    world.run(3 * SEC)
    set_ticket(world, "grant")
    behave(world, "db", start_usec=3 * SEC)
    order = Order(world)
    for name in ("db", "web"):
        world.systemctl("b", "start", u(name))
        world.run(SEC)
    set_ticket(world, "revoke")
    becomes(world, lambda: bool(where(world, "db") and where(world, "web")), "both are up")
    assert order.index("db active") < order.index("web activating")


def test_a_unit_that_ran_nowhere_is_not_started_by_a_grant() -> None:
    world = cluster(DB, spec("web", tickets=("north",), instances=None))
    for verb in ("grant", "revoke", "grant"):
        set_ticket(world, verb)
        world.run(3 * SEC)
    assert where(world, "db") + where(world, "web") == ""


def test_list_tickets() -> None:
    world, _ = running(DB, spec("web", tickets=("south",)))
    leader = world.leader()
    assert leader is not None
    synodctl(world, "a", TicketRequest(ticket="east", verb=TicketVerb.GRANT, at_usec=5))
    synodctl(world, "a", TicketRequest(ticket="east", verb=TicketVerb.GRANT, at_usec=6))
    synodctl(world, "a", TicketRequest(ticket="east", verb=TicketVerb.STANDBY, at_usec=7))
    assert status.list_tickets(node_of(world, leader.name)) == [
        {"ticket": "east", "state": "standby", "since": 7, "units": []},
        {"ticket": "north", "state": "granted", "since": None, "units": ["db.service"]},
        {"ticket": "south", "state": "revoked", "since": None, "units": ["web.service"]},
    ]


def test_a_unit_started_on_one_node_only_needs_the_ticket_as_well() -> None:
    world = cluster(spec("db", tickets=("north",), instances=None))
    world.run(3 * SEC)
    set_ticket(world, "grant")
    assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    world.run(SEC)
    assert systemctl(world, "b", "start", "db").status == 0
    assert where(world, "db") == "b"
    set_ticket(world, "revoke")
    becomes(world, lambda: where(world, "db") == "", "db is down")
    set_ticket(world, "grant")
    world.run(5 * SEC)
    assert where(world, "db") == ""


def test_a_start_that_is_refused_does_not_save_an_instance_without_its_ticket() -> None:
    """The start replaces the stop job, which waits for a dependent."""
    db = spec("db", tickets=("north",), instances=None)
    world, _ = running(db, on("web", "c", binds_to="db", after="db"), start="web")
    behave(world, "web", stop_usec=2 * SEC)
    set_ticket(world, "revoke")
    world.run(SEC)
    for node in "abc":
        assert systemctl(world, node, "start", "db").status != 0
    becomes(world, lambda: where(world, "db") == "", "db is down")
