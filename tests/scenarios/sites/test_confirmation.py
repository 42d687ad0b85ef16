# SPDX-License-Identifier: LGPL-2.1-or-later
"""A site that has been down waits with its manual tickets. A site that has stayed up does not."""

from collections.abc import Mapping

import pytest

from simtest.sites.world import ARBITRATOR, SiteWorld, require
from synod.engine.protocol.requests import StartUnits
from synod.engine.status import cluster as status
from synod.model.sites import operations as ops
from synod.model.snapshot import decode_state, encode_state
from tests.scenarios.helpers import SEC, node_of, spec, u, where
from tests.scenarios.sites.test_registry import FORCE, MANUAL, PAIR, runs_at, sites, start_db, stays_at

LARGE = PAIR | {"north": "abc"}


def take_over(world: SiteWorld, nodes: str) -> None:
    """Let these nodes of north lose power, force the ticket to south, and boot them without the link."""
    world.network.isolate("north")
    for name in nodes:
        world["north"][name].power_cut()
    world.run(15 * SEC)
    require(world.ask("south", FORCE))
    runs_at(world, "south")
    world.power_on("north")


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize(
    ("layout", "nodes"),
    [(PAIR, "a"), (PAIR | {ARBITRATOR: "z"}, "a"), (LARGE, "abc"), (LARGE, "ab"), (LARGE, "bc")],
    ids=["single", "arbitrator", "all", "all but the unit's node", "all but another node"],
)
def test_the_former_holder_waits_for_the_other_site(
    layout: Mapping[str, str], nodes: str, seed: int
) -> None:
    world = sites(settings=MANUAL, layout=layout, seed=seed)
    take_over(world, nodes)
    stays_at(world, ["south"], 40 * SEC)
    for machine in world["north"].machines.values():
        machine.stop_agent(is_restart=True)
    stays_at(world, ["south"], 20 * SEC)
    for name in layout["north"]:
        node = node_of(world["north"], name)
        (unit,) = status.status(node)["units"]
        assert unit["health"] == "critical"
        assert unit["reason"].startswith("db.service waits for the site 'south', which may have taken")
        assert unit["reason"].endswith("run: synodctl ticket grant t --force")
        assert unit["reason"] in str(status.why(node, u("db"))["text"])
        assert decode_state(encode_state(node.state)).sites == node.state.sites
    world.network.heal_all()
    stays_at(world, ["south"], 10 * SEC)
    assert status.list_units(node_of(world["north"], "a"))[0]["health"] == "ok"


def test_the_wait_ends_when_the_other_site_has_not_taken_the_ticket() -> None:
    world = sites(settings=MANUAL, layout=PAIR)
    for name in PAIR:
        world.power_cut(name)
    world.power_on("north")
    stays_at(world, [], 30 * SEC)
    world.power_on("south")
    runs_at(world, "north", 10 * SEC)


@pytest.mark.parametrize("layout", [PAIR, PAIR | {ARBITRATOR: "z"}], ids=["pair", "arbitrator"])
def test_force_ends_the_wait_of_one_ticket_and_outranks_the_earlier_force(layout: Mapping[str, str]) -> None:
    world = SiteWorld(0, layout, [spec("db", tickets=("t",)), spec("mail", tickets=("m",))])
    start_db(world, "north", MANUAL)
    require(world.ask("north", ops.CreateTicket(ticket="m", settings=MANUAL)))
    require(world.ask("north", ops.GrantTicket(ticket="m")))
    require(world.synodctl("north", StartUnits(unit=u("mail"), is_waiting=True)))
    world.network.isolate("south")
    take_over(world, "a")
    world.power_cut("south")
    world.network.heal_all()
    stays_at(world, [], 20 * SEC)
    require(world.ask("north", FORCE))
    runs_at(world, "north")
    stays_at(world, ["north"], 15 * SEC)
    assert not world.active(u("mail"))
    world.power_on("south")
    stays_at(world, ["north"], 20 * SEC)
    assert world.active(u("mail")) == ["north"]


@pytest.mark.parametrize("seed", range(3))
def test_a_site_that_stays_up_recovers_its_units_without_the_other_site(seed: int) -> None:
    world = sites(settings=MANUAL, layout=LARGE, seed=seed)
    north = world["north"]
    world.power_cut("south")
    for machine in north.machines.values():
        machine.stop_agent(is_restart=True)
    stays_at(world, ["north"], 15 * SEC)
    for name in "cab":
        north[name].power_cut()
        world.run_until(lambda name=name: where(north, "db") not in ("", name), "db runs on another node")
        world.run(15 * SEC)
        north[name].power_on()
        stays_at(world, ["north"], 15 * SEC)
    assert status.list_units(node_of(north, "a"))[0]["health"] == "ok"


def test_a_single_node_starts_its_units_after_a_restart_of_its_agent() -> None:
    world = sites(settings=MANUAL, layout=PAIR)
    world.power_cut("south")
    world["north"]["a"].stop_agent(is_restart=True)
    stays_at(world, ["north"], 3 * SEC)
    world["north"]["a"].services.crash(u("db"))
    runs_at(world, "north", 3 * SEC)
