# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl mask``: nothing starts the unit on any node (docs/safety.md, 6.7)."""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import Commit, RestartUnits, StartUnits
from synod.model.commands import SetMask
from tests.scenarios.helpers import SEC, becomes, cluster, on, synodctl, systemctl, u, where

KINDS = pytest.mark.parametrize(
    "keys",
    [{}, {"instances": None}, {"instances": None, "is_floating": True}],
    ids=["exclusive", "per-node", "floating"],
)


def mask(world: CheckedWorld, name: str, *, now: bool = False) -> Call:
    call = synodctl(world, "a", Commit(command=SetMask(unit=u(name), is_masked=True, may_stop=now)))
    world.run(2 * SEC)
    return call


def unmask(world: CheckedWorld, name: str) -> None:
    assert synodctl(world, "a", Commit(command=SetMask(unit=u(name), is_masked=False))).status == 0
    world.run(2 * SEC)


def start(world: CheckedWorld, name: str) -> Call:
    return synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True))


@KINDS
def test_every_start_fails_until_the_unit_is_unmasked(keys: dict[str, object]) -> None:
    world = cluster(on("db", "b", **keys))
    assert mask(world, "db").status == 0
    calls = [start(world, "db"), synodctl(world, "c", RestartUnits(unit=u("db")))]
    assert all(call.status == ExitStatus.FAILURE and "synodctl unmask" in call.answer for call in calls)
    assert all(systemctl(world, node, "start", "db").status for node in "ab")
    assert where(world, "db") == ""
    unmask(world, "db")
    assert where(world, "db") == ""
    assert systemctl(world, "b", "start", "db").status == 0
    becomes(world, lambda: where(world, "db") == "b", "it runs")


@KINDS
def test_a_running_unit_and_its_dependents_are_stopped_only_on_request(keys: dict[str, object]) -> None:
    world = cluster(on("db", "b", **keys), on("web", "c", requires="db", after="db"))
    assert start(world, "web").status == 0
    world.run(2 * SEC)
    refused = mask(world, "db")
    assert refused.status == ExitStatus.REFUSED
    assert "would stop db.service, web.service" in refused.answer
    assert (where(world, "db"), where(world, "web")) == ("b", "c")
    assert mask(world, "db", now=True).status == 0
    becomes(world, lambda: where(world, "db") == where(world, "web") == "", "both are down")


@KINDS
@pytest.mark.parametrize("instances", [1, None])
@pytest.mark.parametrize(("key", "runs"), [("requires", False), ("wants", True), ("upholds", True)])
def test_no_dependent_starts_it(
    keys: dict[str, object], instances: int | None, key: str, runs: bool
) -> None:
    world = cluster(on("db", "b", **keys), on("web", "c", after="db", instances=instances, **{key: "db"}))
    assert mask(world, "db").status == 0
    assert (systemctl(world, "c", "start", "web").status == 0) is runs
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "c" if runs else "")


@KINDS
def test_an_upheld_unit_stays_down_also_after_a_takeover(keys: dict[str, object]) -> None:
    world = cluster(on("db", "a", **keys), on("web", "b", "c", prefer="b:10", upholds="db"))
    assert start(world, "web").status == 0
    becomes(world, lambda: where(world, "db") == "a", "it is upheld")
    assert mask(world, "db", now=True).status == 0
    world["b"].power_cut()
    becomes(world, lambda: where(world, "web") == "c", "c takes over")
    assert where(world, "db") == ""


@KINDS
def test_a_node_that_was_off_does_not_start_it_at_boot(keys: dict[str, object]) -> None:
    world = cluster(on("db", "b", **keys))
    world["b"].enabled.append(u("db"))
    world["b"].power_cut()
    world.run(15 * SEC)
    assert mask(world, "db").status == 0
    world["b"].power_on()
    world.run(20 * SEC)
    assert where(world, "db") == ""
    unmask(world, "db")
    assert where(world, "db") == ""
