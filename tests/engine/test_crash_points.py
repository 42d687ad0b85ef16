# SPDX-License-Identifier: LGPL-2.1-or-later
"""An agent is killed right after one step, for each step of an everyday event: it all ends the same way.

Storms kill at random, and hit a millisecond between two deeds once in thousands of runs.
"""

from collections.abc import Callable

import pytest
from scenario import SEC, behave, cluster, on, systemctl, u, where

from synod.base.ids import NodeName
from synod.engine.effects import Effect, FeedFuse, Send
from synod.engine.events import Event
from synod.engine.requests import MoveTo
from synod.sim.machine import Machine
from synod.sim.world import World


def pair(key: str = "requires", *, is_up: bool = True) -> World:
    world = cluster(on("db", "a", "b", prefer="b:100"), on("web", "c", **{key: "db", "after": "db"}))
    world.run(3 * SEC)
    if is_up:
        systemctl(world, "c", "start", "web")
        world.run(SEC)
    return world


def kill_after(world: World, last: int, patch: pytest.MonkeyPatch) -> list[Event]:
    """Kill whoever takes the step with that number, of those that are more than talk; they are listed."""
    step, taken = world.step, list[Event]()

    def counted(machine: Machine, event: Event) -> tuple[Effect, ...]:
        effects = step(machine, event)
        if not all(isinstance(effect, Send | FeedFuse) for effect in effects):
            taken.append(event)
            if len(taken) == last:
                world.clock.after(0, machine.kill_agent)
        return effects

    patch.setattr(world, "step", counted)
    return taken


EVENTS: dict[str, tuple[Callable[[], World], Callable[[World], object], tuple[str, str]]] = {
    "start": (lambda: pair(is_up=False), lambda world: world.systemctl("a", "start", u("web")), ("b", "c")),
    "stop": (pair, lambda world: world.systemctl("b", "stop", u("db")), ("", "")),
    "restart": (pair, lambda world: world.systemctl("b", "restart", u("db")), ("b", "c")),
    "move": (pair, lambda world: world.synodctl("b", MoveTo(unit=u("db"), node=NodeName("a"))), ("ab", "c")),
    "crash": (lambda: pair("binds_to"), lambda world: world["b"].services.crash(u("db")), ("b", "c")),
    "power loss": (pair, lambda world: world["b"].power_cut(), ("a", "c")),
}


@pytest.mark.parametrize("name", EVENTS)
def test_an_agent_may_die_after_any_step(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    prepare, happen, (homes, web) = EVENTS[name]
    last, is_over = 0, False
    while not is_over:
        last += 1
        world = prepare()
        taken = kill_after(world, last, monkeypatch)
        happen(world)
        world.run(12 * SEC)
        assert where(world, "db") in (list(homes) or [""]), taken[last - 1 : last]
        assert where(world, "web") == web, taken[last - 1 : last]
        is_over = len(taken) < last
    assert last > 10


def test_a_command_that_was_done_while_no_agent_looked_is_not_done_again() -> None:
    world = cluster(on("tables", "a"))
    behave(world, "tables", is_brief=True, start_usec=1000)
    world.systemctl("c", "start", u("tables"))
    world.run_until(lambda: world["a"].services.runs(u("tables")) == 1, "the command runs")
    world["a"].kill_agent()
    world.run(10 * SEC)
    assert world["a"].services.runs(u("tables")) == 1


def test_what_was_stopped_while_there_was_no_agent_is_not_started_by_the_next() -> None:
    world = pair()
    world["c"].stop_agent()
    world.run(3 * SEC)
    systemctl(world, "c", "stop", "web")
    world["c"].is_agent_wanted = True
    world["c"].start_agent_later(0)
    world.run(10 * SEC)
    assert world.is_settled(NodeName("c"))
    assert where(world, "web") == ""
