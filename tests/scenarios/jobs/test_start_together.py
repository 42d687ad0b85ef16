# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl start`` with several units is one log entry, so one plan places them all."""

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import StartTogether, StartUnits
from tests.scenarios.helpers import SEC, Order, behave, cluster, spec, synodctl, u, where

ADDRESS = spec("address")
WEB = spec("web", colocate_with="address", prefer="c:50")


def start(world: CheckedWorld, first: str, *others: str) -> int | None:
    world.run(3 * SEC)
    call = synodctl(world, "b", StartTogether(unit=u(first), along=tuple(map(u, others))))
    world.run(5 * SEC)
    return call.status


def test_a_unit_goes_where_a_follower_of_the_same_request_prefers_to_run() -> None:
    world = cluster(ADDRESS, WEB)
    assert start(world, "address", "web") == ExitStatus.SUCCESS
    assert (where(world, "address"), where(world, "web")) == ("c", "c")


def test_separate_requests_place_the_first_unit_without_its_follower() -> None:
    world = cluster(ADDRESS, WEB)
    world.run(3 * SEC)
    for name in "address", "web":
        synodctl(world, "b", StartUnits(unit=u(name), is_waiting=True))
    assert (where(world, "address"), where(world, "web")) == ("a", "a")


def test_the_providers_of_every_unit_start_too() -> None:
    world = cluster(ADDRESS, spec("db"), spec("web", requires="db", after="db"))
    assert start(world, "address", "web") == ExitStatus.SUCCESS
    assert all(world.active(u(name)) for name in ("address", "db", "web"))


def test_a_repeated_request_restarts_nothing_and_joins_a_running_batch_unit() -> None:
    world = cluster(ADDRESS, WEB, spec("proxy", instances=None), spec("job"))
    behave(world, "job", start_usec=12 * SEC, is_brief=True)
    names = "address", "web", "proxy", "job"
    assert start(world, *names) == ExitStatus.SUCCESS
    order = Order(world)
    assert start(world, *names) == ExitStatus.SUCCESS
    world.run(30 * SEC)
    assert [line.split()[:2] for line in order.lines if line.split()[0] in names] == [["job", "inactive"]]


@pytest.mark.parametrize("last", ["missing", "opponent", "dependent"])
def test_if_one_unit_is_refused_none_starts(last: str) -> None:
    world = cluster(
        ADDRESS, spec("db"), spec("opponent", conflicts="address"), spec("dependent", requisite="db")
    )
    assert start(world, "address", last) == ExitStatus.REFUSED
    assert not any(map(world.active, world.specs))
