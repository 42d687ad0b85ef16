# SPDX-License-Identifier: LGPL-2.1-or-later
"""simtest.sites.world: sites form and fail over, and the checkers catch defects of the registry."""

from dataclasses import replace

import pytest

from simtest.core.violation import ViolationError
from simtest.sites.world import ARBITRATOR, SiteWorld, require
from synod.engine.protocol.requests import StartUnits
from synod.engine.sites import member
from synod.model.sites import rules
from synod.model.sites.operations import CreateTicket, GrantTicket, MoveTicket
from synod.model.sites.registry import Settings
from tests.scenarios.helpers import SEC, spec, u


def db_in_the_north(seed: int = 0) -> SiteWorld:
    world = SiteWorld(seed, {"north": "a", "south": "d", ARBITRATOR: "z"}, [spec("db", tickets=("gold",))])
    world.form()
    require(world.ask("north", CreateTicket(ticket="gold", settings=Settings(expiry_usec=10 * SEC))))
    require(world.ask("north", GrantTicket(ticket="gold")))
    for site in ("north", "south"):
        world.synodctl(site, StartUnits(unit=u("db"), is_waiting=False))
    world.run_until(lambda: world.active(u("db")) == ["north"], "db runs in the north")
    return world


def test_a_ticket_fails_over_between_clocks_that_differ_by_hours() -> None:
    world = db_in_the_north()
    times = [world.contact(site).clock.now for site in world.sites]
    assert max(times) - min(times) > 3600 * SEC
    world.power_cut("north")
    world.run_until(lambda: world.active(u("db")) == ["south"], "db runs in the south", 12 * SEC)
    assert world.tickets.holders == {"gold": {1: "north", 2: "south"}}


def test_a_seed_determines_the_run() -> None:
    assert db_in_the_north().trace == db_in_the_north().trace != db_in_the_north(1).trace


def test_a_repeated_tenure_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    world, begin = db_in_the_north(), rules._begin
    monkeypatch.setattr(rules, "_begin", lambda old, *rest: begin(replace(old, last_tenure=0), *rest))
    with pytest.raises(ViolationError, match="S2 tenure"):
        world.ask("north", MoveTicket(ticket="gold"))


def test_a_site_that_forgets_its_votes_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    world, read = db_in_the_north(), member.read_writes
    old = world.state("south").sites.writes
    monkeypatch.setattr(member, "read_writes", lambda _: read(old))

    def elect_repeatedly() -> None:
        for site in [*world.sites] * 3:
            world.network.heal_all()
            world.network.isolate(site)
            for name in world.sites:
                world.contact(name).kill_agent()
            world.run(5 * SEC)

    with pytest.raises(ViolationError, match="S3 vote"):
        elect_repeatedly()
