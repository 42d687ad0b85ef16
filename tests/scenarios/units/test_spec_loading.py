# SPDX-License-Identifier: LGPL-2.1-or-later
"""A restarted agent registers long before it has read a thousand annotations. No unit may be affected."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import RestartUnits, StartUnits
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    cluster,
    on,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

READING_USEC = 30 * SEC
"""Longer than the watchdog's timeout, a mirror's linger time, and the agent's stop timeout."""


def running(key: str = "requires", home: str = "b") -> CheckedWorld:
    """Return a cluster in which db runs on a, and web, which names it by this key."""
    world = cluster(on("db", "a"), on("web", home, after="db", **{key: "db"}))
    systemctl(world, "a", "start", "db")
    systemctl(world, home, "start", "web")
    world.run(SEC)
    return world


def kill_agents(world: CheckedWorld, nodes: str) -> None:
    """Go on until the next ones are members."""
    for node in nodes:
        world[node].files.reading_usec = READING_USEC
        world[node].kill_agent()
    world.run(3 * SEC)


@pytest.mark.parametrize("key", ["requires", "binds_to"])
@pytest.mark.parametrize("nodes", ["a", "b", "ab"])
def test_nothing_stops(key: str, nodes: str) -> None:
    world = running(key)
    order = Order(world)
    kill_agents(world, nodes)
    world.run(READING_USEC)
    assert order.lines == []
    assert (world["a"].boots, world["b"].boots) == (1, 1)


def test_a_node_that_is_cut_off_meanwhile_is_reset_before_others_take_over() -> None:
    world = cluster(spec("db"))
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    kill_agents(world, home)
    world.network.isolate(lambda name: name == home, tuple(world.machines))
    becomes(world, lambda: where(world, "db") not in ("", home), "db is taken over", 10 * SEC)


def test_an_agent_that_is_stopped_meanwhile_disarms_the_watchdog() -> None:
    world = running()
    kill_agents(world, "a")
    world["a"].stop_agent()
    world.run(READING_USEC)
    assert (world["a"].agent, world["a"].boots, where(world, "db")) == (None, 1, "a")


@pytest.mark.parametrize("home", "ab")
def test_a_dependent_comes_back_with_its_provider(home: str) -> None:
    world = running(home=home)
    kill_agents(world, home)
    assert systemctl(world, "a", "restart", "db").status == 0
    world.run(READING_USEC)
    assert (where(world, "web"), world[home].services.runs(u("web"))) == (home, 2)


@pytest.mark.parametrize("asked", "abc", ids=["a-new-peer", "its-own-node", "an-old-peer"])
def test_a_restart_is_carried_out(asked: str) -> None:
    world = running()
    kill_agents(world, "ab")
    assert synodctl(world, asked, RestartUnits(unit=u("web"))).status == 0
    assert world["b"].services.runs(u("web")) == 2


@pytest.mark.parametrize("nodes", ["b", "ab"])
def test_a_reload_is_passed_on(nodes: str) -> None:
    world = running("reload_propagated_from")
    kill_agents(world, nodes)
    systemctl(world, "a", "reload", "db")
    becomes(world, lambda: world["b"].services.reloads(u("web")) == 1, "web is reloaded")


def test_a_start_for_all_nodes_is_not_lost_on_one_that_reads() -> None:
    """The new agent must not count a request as carried out that was committed after its start."""
    world = cluster(spec("cache", instances=None))
    kill_agents(world, "b")
    synodctl(world, "a", StartUnits(unit=u("cache"), is_waiting=False))
    becomes(world, lambda: where(world, "cache") == "abc", "it runs everywhere", 2 * READING_USEC)


def test_annotations_that_together_exceed_an_entry_are_reported_in_several() -> None:
    names = " ".join(f"{'x' * 200}{number}" for number in range(1000))
    shorts = [f"large{number}" for number in range(6)]
    world = cluster(*(spec(one, after=names) for one in shorts), spec("db"))
    world.run(3 * SEC)
    assert [len(row(world, one).reports) for one in shorts] == [3] * len(shorts)
    assert systemctl(world, "c", "start", "db").status == 0
