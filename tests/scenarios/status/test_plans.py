# SPDX-License-Identifier: LGPL-2.1-or-later
"""The plan of a start, stop, move or drain (planner/whatif/operations) is what the cluster then does."""

from itertools import combinations

import pytest

from simtest.world import CheckedWorld
from synod.base.errors import NoSuchObjectError, RefusedError
from synod.engine.protocol.requests import Drain, MoveTo, StartUnits, StopUnits
from synod.model.commands import MoveUnit
from synod.model.placement import Share
from synod.model.snapshot import decode_state, encode_state
from synod.planner.whatif.operations import Operation, command_for, predict
from synod.planner.whatif.rollout import Action
from synod.sim.clock import Rng
from tests.scenarios.helpers import SEC, WEB, Order, cluster, on, spec, state, synodctl, u, where

UNITS = ("db", "app", "web", "proxy")
KEYS = ("requires", "requires", "binds_to", "wants", "part_of", "requires_any", "after")


def do(world: CheckedWorld, verb: str, name: str) -> dict[str, str]:
    """Plan an operation, carry it out, and compare the two. Return "ACTION: REASON" by unit."""
    world.run(SEC // 2)  # the last node of a new cluster has yet to report its units
    copy, is_drain = decode_state(encode_state(state(world))), verb.endswith("drain")
    subject = name if is_drain else u(name)
    command = command_for(copy, Operation(verb), subject, None, here="a", reachable="abc")
    plan = {one.unit.removesuffix(".service"): one for one in predict(copy, command)}
    before, order = {unit: where(world, unit) for unit in UNITS}, Order(world)
    if is_drain:
        request = Drain(node=name, is_drained=verb == "drain")
    elif isinstance(command, MoveUnit):
        request = MoveTo(unit=subject, node=command.node)
    else:
        request = (StartUnits if verb == "start" else StopUnits)(unit=subject, is_waiting=False)
    synodctl(world, "a", request)
    world.run(2 * SEC)
    changed = {line.split()[0] for line in order.lines} & set(UNITS)
    # The order of the stops decides which of several units gets which node; see Plan in org.synod1(5).
    is_open = verb == "drain" and sum(one.action is Action.MOVE for one in plan.values()) > 1
    places = len if is_open else "".join
    assert {unit: (before[unit], places(where(world, unit))) for unit in changed} == {
        unit: ("".join(one.before), places(one.after))
        for unit, one in plan.items()
        if one.action is not Action.NOTHING
    }
    return {unit: f"{one.action}: {one.reason}".removesuffix(": ") for unit, one in plan.items()}


def test_a_dependent_follows_its_provider() -> None:
    world = cluster(on("db", "a", "b"), WEB)
    assert do(world, "start", "web") == {"db": "start", "web": "start"}
    assert do(world, "start", "web") == {}
    assert do(world, "move", "db") == {"db": "move: moved to b", "web": "restart: it stops with db.service"}
    assert do(world, "stop", "db") == {"db": "stop", "web": "stop: it needs db.service"}
    assert do(world, "start", "db") == {"db": "start", "web": "start"}


def test_the_drain_of_a_units_only_node() -> None:
    world = cluster(on("db", "a"), on("app", "a", is_managed=False))
    do(world, "start", "db")
    do(world, "start", "app")
    assert do(world, "drain", "a") == {
        "db": "stop: no node is available for it",
        "app": "nothing: it stays on a; see: synodctl why app.service",
    }
    assert do(world, "start", "db") == {"db": "nothing: it cannot start: no node is available for it"}
    assert do(world, "undrain", "a") == {"db": "start"}


def test_a_move_that_starts_first_restarts_no_dependent() -> None:
    world = cluster(spec("db", starts_first=True), WEB)
    do(world, "start", "web")
    assert list(do(world, "move", "db")) == ["db"]


def test_colocated_and_conflicting_units() -> None:
    world = cluster(spec("db"), spec("web", wants="db", colocate_with="db"), spec("app", conflicts="db"))
    do(world, "start", "web")
    assert list(do(world, "move", "web")) == ["db", "web"]
    assert list(do(world, "start", "app")) == ["app", "db", "web"]


@pytest.mark.parametrize(("count", "affected"), [(1, ["db"]), (2, ["db", "web"])])
def test_a_dependent_of_several_instances(count: int, affected: list[str]) -> None:
    web = on("web", "c", requires="db", after="db", shares=(Share(unit=u("db"), count=count),))
    world = cluster(on("db", "a", "b", instances=2), web)
    do(world, "start", "web")
    assert list(do(world, "drain", "a")) == affected


def test_refusals() -> None:
    world = cluster(on("db", "a"), spec("web", requisite="app"), spec("app"))
    do(world, "start", "db")
    with pytest.raises(RefusedError, match="cannot move off 'a'"):
        do(world, "move", "db")
    with pytest.raises(RefusedError, match="Requisite="):
        do(world, "start", "web")
    for verb in "stop", "drain":
        with pytest.raises(NoSuchObjectError):
            do(world, verb, "absent")


@pytest.mark.parametrize("seed", range(30))
def test_random_units_and_operations(seed: int) -> None:
    rng, keys = Rng("plans", seed), {unit: dict[str, str]() for unit in UNITS}
    for provider, unit in combinations(UNITS, 2):
        for key in {KEYS[rng.below(len(KEYS))], "after"} if rng.below(2) else ():
            keys[unit][key] = f"{keys[unit].get(key, '')} {provider}"
    counts = {unit: (1, 1, 1, 2, None)[rng.below(5)] for unit in UNITS}
    world = cluster(*(spec(unit, instances=counts[unit], **keys[unit]) for unit in UNITS), seed=seed)
    print(keys, counts)
    for verb in ["start"] * 3 + [list(Operation)[rng.below(len(Operation))] for _ in range(8)]:
        name = "abc"[rng.below(3)] if verb.endswith("drain") else UNITS[rng.below(len(UNITS))]
        print(verb, name, {unit: where(world, unit) for unit in UNITS})
        try:
            do(world, verb, name)
        except RefusedError:
            assert verb == "move"
