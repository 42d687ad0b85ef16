# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sequences of commands, each on an idle cluster: an earlier command leaves nothing behind.

The matrix of test_conformance covers single events. These tests count every run of a unit, and compare the
counts with a model of systemd.unit(5). The model has one intended difference: a unit that stopped with its
provider starts again with it.
"""

import itertools
from dataclasses import dataclass, field
from typing import Final

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.commands import Desired
from synod.sim.clock import Rng
from tests.scenarios.helpers import MSEC, SEC, behave, cluster, on, row, synodctl, systemctl, u, where

HOMES: Final = {"db": "b", "web": "c"}
COMMANDS: Final = tuple(itertools.product(("start", "stop", "restart", "crash", "kill agent"), HOMES))
PAIRS: Final = tuple(itertools.product(("requires", "binds_to", "part_of", "wants"), ("", "web", "db")))
"""The key, and which unit has Instances=all."""


@dataclass
class Model:
    """What is up, and how often it was started; web comes after db, and names it by ``key``."""

    key: str
    up: dict[str, bool] = field(default_factory=lambda: dict.fromkeys(HOMES, False))
    runs: dict[str, int] = field(default_factory=lambda: dict.fromkeys(HOMES, 0))
    is_web_waiting: bool = False

    def start(self, name: str) -> None:
        if name == "web" and self.key != "part_of":
            self.start("db")
        if self.up[name]:
            return
        self.up[name], self.runs[name] = True, self.runs[name] + 1
        was_waiting, self.is_web_waiting = self.is_web_waiting, False
        if name == "db" and was_waiting:
            self.start("web")

    def stop(self, name: str) -> None:
        if name == "db" and self.up["db"] and self.up["web"] and self.key != "wants":
            self.up["web"], self.is_web_waiting = False, True
        self.up[name] = False

    def do(self, verb: str, name: str) -> None:
        if verb == "crash" and (name == "web" or self.key != "binds_to"):
            self.runs[name] += 1
            return
        if verb in ("stop", "restart", "crash"):
            self.stop(name)
        if verb in ("start", "restart", "crash"):
            self.start(name)


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize(("key", "per_node"), PAIRS)
def test_each_command_has_its_effect_and_no_other(key: str, per_node: str, seed: int) -> None:
    keys = {name: {"instances": None if name == per_node else 1, "failure_limit": 100} for name in HOMES}
    world = cluster(on("db", "b", **keys["db"]), on("web", "c", after="db", **{key: "db"}, **keys["web"]))
    model, rng, typed = Model(key), Rng(key, per_node, seed), list[str]()
    for _ in range(16):
        verb, name = COMMANDS[rng.below(len(COMMANDS))]
        if verb == "crash" and (name == per_node or not model.up[name]):
            continue  # only what has a grant is recovered
        typed.append(f"{verb} {name}")
        if verb == "crash":
            world[HOMES[name]].services.crash(u(name))
        elif verb == "kill agent":
            world[HOMES[name]].kill_agent()
        else:
            assert systemctl(world, HOMES[name], verb, name).status == 0, typed
        model.do(verb, name)
        world.run(2 * SEC)
        runs = {name: world[home].services.runs(u(name)) for name, home in HOMES.items()}
        assert ({name: bool(where(world, name)) for name in HOMES}, runs) == (model.up, model.runs), typed


@pytest.mark.parametrize("pause", [0, 2 * SEC])
@pytest.mark.parametrize("instances", [1, None])
def test_a_unit_started_by_hand_after_its_provider_can_be_stopped(instances: int, pause: int) -> None:
    """Its stop was taken for the provider's doing once more, and it was started again."""
    world = cluster(on("db", "b"), on("web", "c", requires="db", after="db", instances=instances))
    for verb, name in (("start", "web"), ("stop", "db"), ("start", "web"), ("stop", "web")):
        assert world.wait(world.systemctl(HOMES[name], verb, u(name))).status == 0
        world.run(pause)
    world.run(2 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("b", "")
    assert (row(world, "web").desired is Desired.STOPPED) == (instances == 1), (
        "stopping one instance proposes nothing"
    )


def test_a_start_brings_back_a_provider_that_went_down_as_part_of_another_unit() -> None:
    web, app = on("web", "c", part_of="db", after="db"), on("app", "a", requires="web", after="web")
    world = cluster(on("db", "b"), web, app)
    for node, verb, name in (("b", "start", "db"), ("a", "start", "app"), ("b", "stop", "db")):
        systemctl(world, node, verb, name)
        world.run(2 * SEC)
    assert synodctl(world, "b", StartUnits(unit=u("app"), is_waiting=True)).status == 0
    assert (where(world, "db"), where(world, "web"), where(world, "app")) == ("", "c", "a")


def test_a_per_node_requisite_counts_as_soon_as_it_is_up() -> None:
    """The log shows it a tenth of a second later."""
    world = cluster(on("db", "b", instances=None), on("web", "c", requisite="db", after="db"))
    assert systemctl(world, "c", "start", "web").status != 0
    assert systemctl(world, "b", "start", "db").status == 0
    assert systemctl(world, "c", "start", "web").status == 0


def test_a_part_of_several_instances_stays_down_with_the_last_instance() -> None:
    world = cluster(on("db", "a", "b", instances=None), on("web", "c", part_of="db", after="db"))
    steps = (
        ("a", "start", "db", ""),
        ("b", "start", "db", ""),
        ("c", "start", "web", "c"),
        ("a", "stop", "db", "c"),
        ("b", "stop", "db", ""),
        ("a", "start", "db", "c"),
        ("a", "stop", "db", ""),
        ("b", "start", "web", "c"),
    )
    for node, verb, name, home in steps:
        assert systemctl(world, node, verb, name).status == 0
        world.run(SEC)
        assert where(world, "web") == home, (node, verb, name)
    assert world["c"].services.runs(u("web")) == 3


def test_a_crash_is_not_taken_for_a_stop_that_is_over() -> None:
    world = cluster(on("db", "b", instances=None), on("web", "c", part_of="db", after="db"))
    systemctl(world, "c", "start", "web")
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True))
    world.run(SEC)
    systemctl(world, "b", "start", "db")
    world.run(SEC)
    assert where(world, "web") == "c"
    world["b"].services.crash(u("db"))
    world.run(SEC)
    assert where(world, "web") == "c"


def test_a_part_survives_the_shutdown_of_the_node_with_the_last_instance() -> None:
    world = cluster(on("db", "b", instances=None), on("web", "c", part_of="db", after="db"))
    world.run(3 * SEC)
    for name in HOMES:
        systemctl(world, HOMES[name], "start", name)
    world.run(SEC)
    behave(world, "db", stop_usec=SEC)
    world["b"].shut_down(is_reboot=False)
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "c")


@pytest.mark.parametrize("has_new_agent", [False, True])
def test_an_instance_that_was_started_after_a_stop_of_all_comes_back_with_its_provider(
    has_new_agent: bool,
) -> None:
    """The old stop request was carried out again."""
    world = cluster(on("db", "b"), on("web", "a", "c", requires="db", after="db", instances=None))
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True))
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True))
    for node, verb, name in ("c", "start", "web"), ("b", "stop", "db"):
        systemctl(world, node, verb, name)
        world.run(SEC)
    if has_new_agent:
        world["c"].kill_agent()
    systemctl(world, "b", "start", "db")
    world.run(3 * SEC)
    assert where(world, "web") == "c"


def test_an_instance_that_is_on_its_way_down_does_not_come_back_with_its_provider() -> None:
    world = cluster(on("db", "b"), on("web", "c", requires="db", after="db", instances=None))
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True))
    behave(world, "web", stop_usec=SEC)
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=False))
    world.run(SEC // 2)
    systemctl(world, "b", "restart", "db")
    world.run(3 * SEC)
    assert where(world, "web") == ""


def held_instance() -> CheckedWorld:
    """Return a cluster in which the log holds web, which is part of group and requires db."""
    web = on("web", "c", part_of="group", requires="db", after="db", instances=None)
    world = cluster(on("db", "b"), on("group", "a"), web, on("app", "a", requisite="web", after="web"))
    for verb in ("start", "stop"):
        systemctl(world, "a", verb, "group")
        world.run(SEC)
    behave(world, "db", start_usec=2 * SEC)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(SEC)
    return world


def test_an_instance_that_was_started_without_its_group_comes_back_with_its_provider() -> None:
    world = held_instance()
    systemctl(world, "b", "restart", "db")
    world.run(SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("c", 2)


def test_an_instance_started_without_its_group_comes_back_under_the_next_agent() -> None:
    world = held_instance()
    systemctl(world, "b", "stop", "db")
    world.run(SEC)
    world["c"].kill_agent()
    world.run(3 * SEC)
    systemctl(world, "b", "start", "db")
    world.run(SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("c", 2)


def test_an_instance_that_was_started_without_its_group_is_a_requisite() -> None:
    assert systemctl(held_instance(), "a", "start", "app").status == 0


def test_an_instance_that_was_started_without_its_group_goes_down_with_its_next_stop() -> None:
    world = held_instance()
    for verb in ("start", "stop"):
        systemctl(world, "a", verb, "group")
        world.run(SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("", 1)


def test_an_instance_that_was_started_after_a_stop_of_all_stays_down_with_its_group() -> None:
    world = cluster(on("group", "b"), on("web", "c", part_of="group", instances=None))
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True))
    for node, verb, name in ("b", "start", "group"), ("c", "start", "web"), ("b", "stop", "group"):
        systemctl(world, node, verb, name)
        world.run(SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("", 1)


def test_an_instance_that_is_started_just_before_its_group_is_down_runs_once() -> None:
    world = cluster(on("group", "b"), on("web", "c", part_of="group", instances=None))
    systemctl(world, "b", "start", "group")
    world.run(SEC)
    world["b"].freeze_agent(400 * MSEC)
    synodctl(world, "a", StopUnits(unit=u("group"), is_waiting=False))
    world.run(50 * MSEC)
    systemctl(world, "c", "start", "web")
    world.run(3 * SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("", 1)


def test_an_instance_started_by_hand_outlasts_two_restarts_of_its_provider() -> None:
    """The second restart cancels the agent's start, which is not about the earlier stop request."""
    world = cluster(on("db", "b"), on("web", "c", requires="db", after="db", instances=None))
    assert synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True)).status == 0
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(SEC)
    behave(world, "web", start_usec=2 * SEC)
    for _ in range(2):
        assert systemctl(world, "b", "restart", "db").status == 0
        world.run(SEC)
    world.run(5 * SEC)
    assert where(world, "web") == "c"
