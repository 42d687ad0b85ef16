# SPDX-License-Identifier: LGPL-2.1-or-later
"""An outage of a ticket's unit is critical at every site, also at an arbitrator."""

from simtest.sites.world import SiteWorld, require
from synod.api.problems import list_problems
from synod.base.health import Health
from synod.engine.protocol.requests import StartUnits
from synod.model.sites import operations as ops
from synod.model.snapshot import decode_state, encode_state
from tests.scenarios.helpers import SEC, behave, node_of, spec, u
from tests.scenarios.sites.test_registry import MANUAL, MOVE, PAIR, SMALL, runs_at, sites
from tests.scenarios.status.test_problems import report


def critical(world: SiteWorld, site: str) -> list[str]:
    problems = list_problems(report(world[site], SMALL[site]))
    return [one.text for one in problems if one.health is Health.CRITICAL]


def test_a_unit_that_is_down_at_the_holder_is_critical_until_it_runs_at_any_site() -> None:
    world = sites()
    assert not any(critical(world, site) for site in SMALL)
    behave(world["north"], "db", failures=1000)
    world["north"]["a"].services.crash(u("db"))
    world.run(5 * SEC)
    for site in SMALL:
        (text,) = critical(world, site)
        assert "result 'exit-code'" in text
    state = node_of(world["south"], "d").state
    assert decode_state(encode_state(state)).sites == state.sites
    require(world.ask("south", MOVE))
    runs_at(world, "south")
    world.run(2 * SEC)
    assert not critical(world, "south")


def test_a_lost_holder_of_a_manual_ticket_is_critical() -> None:
    world = sites(settings=MANUAL, layout=PAIR)
    world.power_cut("north")
    world.run(70 * SEC)
    (text,) = critical(world, "south")
    assert text.endswith("are not known to be up: the site 'north' is unreachable")


def test_a_unit_that_is_wanted_only_where_its_ticket_is_not_is_critical() -> None:
    world = SiteWorld(0, PAIR, [spec("db", tickets=("t",))])
    world.form()
    require(world.ask("north", ops.CreateTicket(ticket="t", settings=MANUAL)))
    require(world.ask("north", ops.GrantTicket(ticket="t")))
    world.synodctl("south", StartUnits(unit=u("db"), is_waiting=False))
    world.run(70 * SEC)
    (text,) = critical(world, "south")
    assert (world.active(u("db")), text.endswith("nobody has started it there")) == ([], True)
