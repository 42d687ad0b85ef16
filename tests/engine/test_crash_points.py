# SPDX-License-Identifier: LGPL-2.1-or-later
"""An agent is killed right after one step, for each step of an everyday event: it all ends the same way.

Storms kill at random, and hit a millisecond between two deeds once in thousands of runs.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

import pytest
from scenario import MSEC, SEC, behave, cluster, on, synodctl, systemctl, u, where

from synod.base.ids import Epoch, NodeName
from synod.engine.course import inherited
from synod.engine.effects import Effect, FeedFuse, Send
from synod.engine.events import Event
from synod.engine.requests import MoveTo, StopUnits
from synod.model.command import Ending, Release
from synod.model.memo import Memo
from synod.model.spec import UnitSpec
from synod.sim.machine import Machine
from synod.sim.world import World


def pair(key: str = "requires", *, everywhere: str = "", is_up: bool = True) -> World:
    """Return a cluster in which web needs db; ``everywhere`` names the one that has Instances=all."""
    specs = on("db", "a", "b", prefer="b:100"), on("web", "c", **{key: "db", "after": "db"})
    world = cluster(*(replace(one, instances=None) if one.unit == u(everywhere) else one for one in specs))
    world.run(3 * SEC)
    if is_up:
        systemctl(world, "c", "start", "web")
        world.run(SEC)
    return world


def with_command(*, is_again: bool) -> World:
    """Return a cluster in which db is a oneshot; one that has run before has left its hold behind."""
    world = pair(is_up=False)
    behave(world, "db", is_brief=True)
    for verb in ("start", "stop") if is_again else ():
        systemctl(world, "c", verb, "web")
        world.run(SEC)
    return world


def running(*specs: UnitSpec, names: str) -> World:
    world = cluster(*specs)
    world.run(3 * SEC)
    for name in names.split():
        systemctl(world, "c", "start", name)
    world.run(SEC)
    return world


def kill_after(world: World, last: int, patch: pytest.MonkeyPatch, nodes: str) -> list[Event]:
    """Kill whoever takes the step with that number, of those that are more than talk; they are listed."""
    step, taken = world.step, list[Event]()

    def counted(machine: Machine, event: Event) -> tuple[Effect, ...]:
        effects = step(machine, event)
        if machine.name in nodes and not all(isinstance(effect, Send | FeedFuse) for effect in effects):
            taken.append(event)
            if len(taken) == last:
                world.clock.after(0, machine.kill_agent)
        return effects

    patch.setattr(world, "step", counted)
    return taken


def move(world: World) -> None:
    world.synodctl("c", MoveTo(unit=u("db"), node=NodeName("a")))


@dataclass(frozen=True)
class Case:
    """A cluster, what happens in it, and the ways in which it may end: where db runs, and where web."""

    prepare: Callable[[], World]
    happen: Callable[[World], object]
    ends: tuple[tuple[str, str], ...]
    runs: tuple[int, int] | None = None
    """How often db and web have been started in the end, where that is certain."""
    victims: str = "abc"


CASES = {
    "start": Case(partial(pair, is_up=False), lambda w: w.systemctl("a", "start", u("web")), (("b", "c"),)),
    "stop": Case(pair, lambda w: w.systemctl("b", "stop", u("db")), (("", ""),)),
    "restart": Case(pair, lambda w: w.systemctl("b", "restart", u("db")), (("b", "c"),)),
    # A request that dies with the agent that took it has an unknown outcome.
    "move": Case(pair, move, (("a", "c"), ("b", "c"))),
    "crash": Case(partial(pair, "binds_to"), lambda w: w["b"].services.crash(u("db")), (("b", "c"),)),
    "power loss": Case(pair, lambda w: w["b"].power_cut(), (("a", "c"),)),
    "start of what runs everywhere": Case(
        partial(pair, everywhere="db", is_up=False), lambda w: w.systemctl("c", "start", u("web")),
        (("ab", "c"),),
    ),
    "stop of what runs everywhere": Case(
        partial(pair, everywhere="db"),
        lambda w: w.synodctl("c", StopUnits(unit=u("db"), is_waiting=False)), (("", ""), ("ab", "c")),
    ),
    "restart below what runs everywhere": Case(
        partial(pair, everywhere="web"), lambda w: w.systemctl("b", "restart", u("db")), (("b", "c"),)
    ),
    "start of what runs everywhere, on one node": Case(
        partial(pair, everywhere="web", is_up=False), lambda w: w.systemctl("c", "start", u("web")),
        (("b", "c"),), (1, 1),
    ),
    # A gate that has lost its agent asks the next one, as a second start would.
    "command": Case(
        partial(with_command, is_again=False), lambda w: w.systemctl("c", "start", u("web")),
        (("", "c"),), (1, 1), victims="ab",
    ),
    "command, once more": Case(
        partial(with_command, is_again=True), lambda w: w.systemctl("c", "start", u("web")),
        (("", "c"),), (2, 2), victims="ab",
    ),
    "restart of what it is part of": Case(
        partial(running, on("db", "b"), on("web", "c", part_of="db"), names="db web"),
        lambda w: w.systemctl("b", "restart", u("db")), (("b", "c"),), (2, 2),
    ),
    "OnFailure=": Case(
        partial(running, on("db", "b", on_failure="web", failure_limit=0), on("web", "c"), names="db"),
        lambda w: w["b"].services.crash(u("db")), (("", "c"),), (1, 1),
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", CASES)
def test_an_agent_may_die_after_any_step(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    case, last, is_over = CASES[name], 0, False
    while not is_over:
        last += 1
        world = case.prepare()
        taken = kill_after(world, last, monkeypatch, case.victims)
        case.happen(world)
        world.run(12 * SEC)
        assert (where(world, "db"), where(world, "web")) in case.ends, taken[last - 1 : last]
        runs = tuple(sum(world[node].services.runs(u(name)) for node in "abc") for name in ("db", "web"))
        assert case.runs in (None, runs), taken[last - 1 : last]
        is_over = len(taken) < last
    assert last > 5


@pytest.mark.parametrize("instances", [1, None])
def test_what_the_boot_has_asked_for_outlives_its_agent(instances: int | None) -> None:
    world = cluster(on("db", "a", instances=instances))
    world.run(3 * SEC)
    world["a"].enabled = [u("db")]
    for machine in world.machines.values():
        machine.power_cut()
    world["a"].power_on()
    world.run(5 * SEC)
    assert where(world, "db") == ""
    world["a"].kill_agent()
    world["b"].power_on()
    world.run(10 * SEC)
    assert where(world, "db") == "a"


def test_a_start_that_the_boot_is_owed_does_not_undo_a_stop() -> None:
    world = cluster(on("db", "b"), on("web", "c", requires="db", after="db", instances=None))
    world["c"].enabled = [u("web")]
    world["c"].power_cut()
    world["c"].power_on()
    world.run(5 * SEC)
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True))
    systemctl(world, "b", "start", "db")
    world.run(2 * SEC)
    assert where(world, "web") == ""


def test_a_memo_from_another_node_gives_back_no_grant() -> None:
    """Two instances may have one epoch."""
    ending = Release(unit=u("db"), node=NodeName("a"), epoch=Epoch(7), ending=Ending.FAILED)
    memos = {u("db"): Memo(ending=ending)}
    assert inherited(NodeName("a"), {}, memos)[u("db")].ending == ending
    assert inherited(NodeName("b"), {}, memos) == {}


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


@pytest.mark.parametrize("verb", ["start", "stop"])
def test_a_word_on_what_runs_everywhere_is_not_carried_out_by_two_agents(verb: str) -> None:
    """What an administrator has done to one instance since then stands."""
    world = pair(everywhere="db")
    if verb == "start":
        synodctl(world, "c", StopUnits(unit=u("db"), is_waiting=True))
    systemctl(world, "a", verb, "db")
    world.run(SEC)
    before = where(world, "db")
    assert len(before) == 1
    world["a"].kill_agent()
    world.run(10 * SEC)
    assert where(world, "db") == before


@pytest.mark.parametrize("msec", range(50, 500, 50))
def test_a_start_that_finds_no_lease_under_a_new_agent_is_made_again(msec: int) -> None:
    """It waits for another job on its node until then. Its hold comes up all the same."""
    world = cluster(on("db", "a", after="disk"))
    world.run(3 * SEC)
    world["a"].files.plain[u("disk")] = None
    behave(world, "disk", start_usec=SEC + msec * MSEC)
    world.systemctl("a", "start", u("disk"))
    world.systemctl("b", "start", u("db"))
    world.run(SEC)
    world["a"].kill_agent()
    world.run(10 * SEC)
    assert where(world, "db") == "a"


def test_an_open_gate_without_a_grant_asks_no_fuse_of_the_next_agent() -> None:
    assert list(inherited(NodeName("a"), {u("db"): Epoch(7), u("web"): Epoch(0)}, {})) == [u("db")]
