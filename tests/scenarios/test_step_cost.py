# SPDX-License-Identifier: LGPL-2.1-or-later
"""No entry costs in proportion to all units, no step exceeds its budget, and writes are batched."""

import sys
from collections import Counter
from collections.abc import Callable, Iterable
from types import FrameType

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.config.terms import parse_condition
from synod.engine.cluster.planning import SLICES_PER_PIECE
from synod.engine.cluster.replica import Replica
from synod.engine.context.budget import UNITS_MAX
from synod.engine.floating.controller import GROUPS_MAX, FloatingUnits
from synod.engine.protocol.effects import (
    Effect,
    MarkStop,
    RemoveGrant,
    RemoveLease,
    RunJob,
    Send,
    WriteGrant,
    WriteSavedState,
)
from synod.engine.protocol.events import Event
from synod.engine.protocol.messages import Announce
from synod.engine.protocol.requests import (
    AttributeRequest,
    Commit,
    Drain,
    KeepToken,
    Request,
    StartUnits,
    StopUnits,
    TicketRequest,
)
from synod.log.protocol.effects import Persist
from synod.model.commands import Plan, RestoreDesired, TicketVerb
from synod.model.encoding import decode_command
from synod.model.ocf import SetOcfAttribute
from synod.model.placement import Share, Spread
from synod.model.spec import UnitSpec
from synod.planner.units.placer import Placer
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    behave,
    leased_on,
    node_of,
    on,
    spec,
    synodctl,
    u,
    where,
)

A, B, C = map(NodeName, "abc")
Steps = list[tuple[NodeName, tuple[Effect, ...]]]


def formed(specs: Iterable[UnitSpec], units_max: int = UNITS_MAX, nodes: str = "abc") -> CheckedWorld:
    world = CheckedWorld(0, nodes, specs)
    for machine in world.machines.values():
        machine.units_max = units_max
    world.form()
    world.run(3 * SEC)
    return world


def ask(world: CheckedWorld, *requests: Request) -> None:
    for request in requests:
        assert synodctl(world, B, request).status == 0


def start_all(world: CheckedWorld) -> None:
    ask(world, Commit(command=RestoreDesired(started=tuple(world.specs), stopped=())))


def wait_until_all_run(world: CheckedWorld) -> None:
    for _ in range(60):
        world.run(SEC)
        if all(map(world.active, world.specs)):
            return
    raise AssertionError("some units do not run")


def record_steps(world: CheckedWorld) -> Steps:
    inner, steps = world.step, Steps()

    def step(machine: Machine, event: Event) -> tuple[Effect, ...]:
        steps.append((machine.name, inner(machine, event)))
        return steps[-1][1]

    world.step = step  # type: ignore[method-assign]
    return steps


def count(effects: Iterable[Effect], kind: type) -> int:
    return sum(isinstance(effect, kind) for effect in effects)


def attribute(name: str, value: str, node: NodeName = B) -> AttributeRequest:
    return AttributeRequest(node=node, name=name, value=value)


# The cost of an entry


def lines_of(world: CheckedWorld, action: Callable[[], None]) -> int:
    """Count the lines that the engines execute. Each turn of a loop over the units is at least one."""
    inner, lines = world.step, 0

    def trace(_frame: FrameType, event: str, _value: object) -> object:
        nonlocal lines
        lines += event == "line"
        return trace

    def step(machine: Machine, event: Event) -> tuple[Effect, ...]:
        before = sys.gettrace()
        sys.settrace(trace)
        try:
            return inner(machine, event)
        finally:
            sys.settrace(before)

    world.step, world.observers, world.is_traced = step, (), False  # type: ignore[method-assign]
    action()
    del world.step
    return lines


def ocf_score(world: CheckedWorld) -> list[Request]:
    command = SetOcfAttribute(
        node=B, boot=world[B].boot, resource="db", target=B, name="score", value="7", is_runtime=True
    )
    return [Commit(command=command)]


ENTRIES: dict[str, Callable[[CheckedWorld], list[Request]]] = {
    "an attribute that no unit names": lambda _: [attribute("colour", "red")],
    "an attribute that one unit names": lambda _: [attribute("score", "5")],
    "the score of a resource agent": ocf_score,
    "no unit": lambda _: [KeepToken(token="t", secret_hash=b"x")],
    "a stop and a start": lambda _: [
        StopUnits(unit=u("db"), is_waiting=True),
        StartUnits(unit=u("db"), is_waiting=True),
    ],
}


def costs(units: int) -> dict[str, int]:
    others = (
        spec(f"u{number}", prefer="b:100 @rack:1", wants="u0" * bool(number)) for number in range(units)
    )
    world = formed([spec("db", prefer="b:100 @score:1"), *others])
    start_all(world)
    wait_until_all_run(world)
    found = {}
    for _ in range(2):  # the first round builds the indexes
        for name, make in ENTRIES.items():
            world.run(3 * SEC)
            # The leader's checks follow within this time, and the checksum does not.
            found[name] = lines_of(world, lambda: (ask(world, *make(world)), world.run(500 * MSEC)))  # noqa: B023
    return found


def test_an_entry_costs_the_same_among_many_units() -> None:
    few, many = costs(5), costs(200)
    assert {name: round(many[name] / few[name], 1) for name in ENTRIES if many[name] > 1.1 * few[name]} == {}


def test_the_work_for_floating_groups_grows_with_their_number(monkeypatch: pytest.MonkeyPatch) -> None:
    advance, calls = FloatingUnits._advance, list[object]()

    def counted(*given: object, **named: object) -> object:
        calls.append(None)
        return advance(*given, **named)

    def work(groups: int) -> tuple[float, int]:
        keys = {"instances": None, "is_floating": True, "requires": "db", "after": "db"}
        world = formed([spec("db"), *(spec(f"u{number}", **keys) for number in range(groups))])
        calls.clear()
        start_all(world)
        wait_until_all_run(world)
        world.run(3 * SEC)
        busy = len(calls)
        world.run(5 * SEC)
        return busy / groups, len(calls) - busy

    monkeypatch.setattr(FloatingUnits, "_advance", counted)
    (few, _), (many, while_idle) = work(4), work(32)
    assert (many <= 1.5 * few, while_idle) == (True, 0), (few, many)


@pytest.mark.slow
def test_many_floating_groups_fail_over_in_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    world = formed(spec(f"f{number}", instances=None, is_floating=True) for number in range(4 * GROUPS_MAX))
    start_all(world)
    wait_until_all_run(world)
    steps, updates, update = record_steps(world), Counter[int](), FloatingUnits._update

    def counted(*arguments: object, **keywords: object) -> None:
        updates[len(steps)] += 1
        update(*arguments, **keywords)

    monkeypatch.setattr(FloatingUnits, "_update", counted)
    ask(world, Drain(node=A, is_drained=True, is_waiting=True))
    world.run(SEC)
    assert all(world.active(unit) in ([B], [C]) for unit in world.specs)
    assert max(updates.values()) <= 3 * GROUPS_MAX


@pytest.mark.slow
def test_many_providers_stop_after_their_dependent_without_a_job_for_each() -> None:
    names = [f"p{number}" for number in range(UNITS_MAX + 20)]
    web = on("web", "b", part_of=" ".join(names), after=" ".join(names))
    world = formed([*(on(name, "a") for name in names), web])
    start_all(world)
    wait_until_all_run(world)
    behave(world, "web", "b", stop_usec=2 * SEC)
    world.systemctl("a", "stop", u(names[0]))
    world.run(500 * MSEC)
    steps = record_steps(world)
    for name in names[1:]:
        world.systemctl("a", "stop", u(name))
    world.run(500 * MSEC)
    assert all(world["a"].services.is_in_use(u(name)) for name in names)
    world.run(3 * SEC)
    assert not any(map(world.active, world.specs))
    jobs = [one for _, effects in steps for one in effects if isinstance(one, RunJob)]
    assert sum(one.unit == web.unit for one in jobs) <= 3


def test_a_ticket_visits_no_preference_of_other_units() -> None:
    def cost(preferences: int) -> int:
        prefer = " ".join(f"rack={number}:1" for number in range(preferences))
        world = formed((spec(f"u{number}", prefer=prefer) for number in range(100)), nodes="b")
        return lines_of(world, lambda: ask(world, TicketRequest(ticket="north", verb=TicketVerb.GRANT)))

    assert cost(5) <= 1.1 * cost(0)


def test_a_plan_that_places_nothing_sets_up_no_placer(monkeypatch: pytest.MonkeyPatch) -> None:
    """The setup visits every unit that has Uses=, and a pass over all units has many pieces."""
    world = formed((spec(f"u{number}", uses="memory:1") for number in range(20)), 1)
    set_up, placers = Placer.__init__, list[Placer]()
    monkeypatch.setattr(Placer, "__init__", lambda self, *given: placers.append(set_up(self, *given)))
    ask(world, Drain(node=C, is_drained=True))
    world.run(SEC)
    assert placers == []


def test_a_large_state_has_fewer_checksums(monkeypatch: pytest.MonkeyPatch) -> None:
    world = formed((spec(f"u{number}") for number in range(2000)), nodes="b")
    publish, indexes = Replica._publish, list[int]()
    monkeypatch.setattr(Replica, "_publish", lambda self: (indexes.append(self._applied), publish(self)))
    for number in range(8):
        ask(world, attribute("colour", str(number)))
        world.run(1500 * MSEC)
    world.run(4 * SEC)
    assert len(indexes) <= 5
    assert indexes[-1] == node_of(world, B).state.applied


# The index of attributes leaves no unit out

FAST = (parse_condition("fast=yes"),)
WAITING = {
    "Where=": [spec("web", where="fast=yes")],
    "Prefer=": [on("web", "b", prefer="fast!=yes:-INFINITY")],
    "Uses=": [spec("web", uses="fast:1")],
    "Spread=": [spec("web", spread=(Spread(attribute="fast", most=1),), nodes="b c", instances=2)],
    "a per-node unit": [spec("web", where="fast=yes", instances=None)],
    "a share": [on("db", "b"), on("web", "c", requires="db", shares=(Share(unit=u("db"), where=FAST),))],
    "a chain of followers": [
        spec("disk", where="fast=yes"),
        spec("db", colocate_with="disk"),
        spec("web", colocate_with="db"),
    ],
    "a group that has to move": [
        spec("disk", prefer="name=b&fast!=yes:-INFINITY"),
        spec("db", colocate_with="disk"),
        on("web", "b", colocate_with="db"),
    ],
}


@pytest.mark.parametrize("key", WAITING)
def test_a_unit_starts_when_an_attribute_allows_it(key: str) -> None:
    world = formed(WAITING[key])
    if key == "a share":
        world.observers = ()  # the checkers take every condition of a share for one on the node's name
    ask(world, *(attribute("fast", "0", node) for node in (A, B, C)))
    start_all(world)
    world.run(3 * SEC)
    before = len(where(world, "web"))
    ask(world, attribute("fast", "1" if key == "Uses=" else "yes"))
    becomes(world, lambda: len(where(world, "web")) == before + 1, "another instance runs", 2 * SEC)


# The budget of a step


def plans(world: CheckedWorld) -> list[Plan]:
    commands = (decode_command(entry.payload) for entry in world.log.committed if entry.req is not None)
    return [command for command in commands if isinstance(command, Plan)]


@pytest.mark.parametrize("has_provider", [False, True])
def test_a_takeover_is_spread_over_steps_and_entries(has_provider: bool) -> None:
    keys = {"requires": "disk", "after": "disk"} if has_provider else {}
    names = ["disk", *(f"u{number}" for number in range(40))]
    world = formed(
        (on(name, "b", "c", prefer="c:9", **({} if name == "disk" else keys)) for name in names), 3
    )
    start_all(world)
    wait_until_all_run(world)
    steps = record_steps(world)
    world[C].power_cut()
    wait_until_all_run(world)
    assert max(count(effects, WriteGrant) for _, effects in steps) <= 2 * 3
    assert max(len(plan.grants) for plan in plans(world)) == SLICES_PER_PIECE * 3


def test_a_request_does_not_wait_for_a_takeover() -> None:
    world = formed([on("db", "b"), *(on(f"u{number}", "b") for number in range(60))], 1)
    ask(world, StartUnits(unit=u("db"), is_waiting=True))
    start_all(world)
    steps = record_steps(world)
    world.run_until(lambda: any(count(effects, WriteGrant) for _, effects in steps[-1:]), "the starts begin")
    world.systemctl(B, "stop", u("db"))
    wait = world.run_until
    wait(lambda: any(RemoveGrant(unit=u("db")) in effects for _, effects in steps[-1:]), "db's gate closes")
    assert sum(count(effects, WriteGrant) for _, effects in steps) < 60


def placement(specs: list[UnitSpec], units_max: int) -> tuple[list[str], int]:
    world = formed(specs, units_max)
    ask(world, *(attribute("memory", "10", node) for node in (A, B, C)))
    start_all(world)
    wait_until_all_run(world)
    return [where(world, one.unit.removesuffix(".service")) for one in specs], sum(
        len(plan.revokes) for plan in plans(world)
    )


def test_pieces_place_units_like_a_single_plan() -> None:
    specs = [spec(f"u{number}", priority=number % 4) for number in range(20)]
    specs += [spec(f"follower{number}", colocate_with=f"u{number}") for number in range(5)]
    assert placement(specs, 1) == placement(specs, UNITS_MAX)


def test_no_piece_moves_a_unit_that_an_earlier_piece_has_placed() -> None:
    specs = [spec(f"small{number}", uses="memory:2") for number in range(6)]
    assert placement([*specs, spec("vast", uses="memory:10")], 1)[1] == 0


def test_the_end_of_a_lease_stops_all_units_at_once() -> None:
    world = formed((leased_on(f"u{number}", "b") for number in range(20)), 1)
    start_all(world)
    wait_until_all_run(world)
    steps = record_steps(world)
    world.network.isolate(lambda name: name == B, tuple(world.machines))
    world.run(10 * SEC)
    own = [effects for name, effects in steps if name == B]
    assert any(count(effects, RemoveLease) for effects in own)
    assert next(stops for effects in own if (stops := count(effects, RunJob))) == 20


def test_the_loss_of_a_provider_closes_all_gates_at_once() -> None:
    users = (on(f"u{number}", "b", binds_to="db", after="db") for number in range(20))
    world = formed([on("db", "c"), *users], 1)
    start_all(world)
    wait_until_all_run(world)
    steps = record_steps(world)
    world.systemctl(C, "stop", u("db"))
    world.run(SEC)
    assert [found for name, effects in steps if name == B and (found := count(effects, RemoveGrant))] == [20]


def test_no_start_job_is_skipped_because_its_unit_is_postponed() -> None:
    """Such a job has passed its open gate, which has then closed until the provider is up."""
    names = [f"u{number}" for number in range(5)]
    world = formed(
        [on("db", "a"), *(on(name, "c", wants="db", after="db", instances=None) for name in names)], 1
    )
    behave(world, "db", start_usec=SEC)
    calls = [world.systemctl(C, "start", u(name)) for name in names]
    for name, call in zip(names, calls, strict=True):
        assert (world.wait(call).status, where(world, name)) == (0, "c")


def test_the_cause_of_a_stop_is_saved_with_its_mark() -> None:
    """The next agent would otherwise find a stop of the cluster, but not the provider to wait for."""
    names = [f"u{number}" for number in range(5)]
    users = (on(name, "b", requires="db", after="db", instances=None) for name in names)
    world = formed([on("db", "c"), *users], 1)
    for name in names:
        assert world.wait(world.systemctl(B, "start", u(name))).status == 0
    world.run(SEC)
    steps = record_steps(world)
    world.systemctl(C, "stop", u("db"))
    world.run(SEC)
    first = next(effects for name, effects in steps if name == B and count(effects, MarkStop))
    assert count(first, MarkStop) == count(first, WriteSavedState) == len(names)


def test_units_that_affect_each_other_come_to_rest() -> None:
    names = ("db", "web", "cache", "proxy")
    world = formed((spec(name, serialize=" ".join(one for one in names if one > name)) for name in names), 1)
    steps = record_steps(world)
    world.run(SEC)
    assert len(steps) < 100


def test_a_new_agent_announces_all_of_its_units() -> None:
    world = formed((on(f"u{number}", "b") for number in range(20)), 1)
    start_all(world)
    wait_until_all_run(world)
    steps = record_steps(world)
    world[B].kill_agent()
    world.run(3 * SEC)
    sent = [one.message for name, effects in steps if name == B for one in effects if isinstance(one, Send)]
    assert {len(message.exports) for message in sent if isinstance(message, Announce)} == {20}


# Batches


@pytest.mark.parametrize("nodes", ["abc", "abcdefg"])
def test_simultaneous_writes_share_a_write_to_the_disk(nodes: str) -> None:
    world = formed([], nodes=nodes)
    world.run(10 * SEC)
    leader, steps = world.leader().name, record_steps(world)
    calls = [world.synodctl(leader, KeepToken(token=f"t{number}", secret_hash=b"x")) for number in range(64)]
    assert [world.wait(call).status for call in calls] == [0] * 64
    world.run(SEC)
    writes = Counter(
        name for name, effects in steps for one in effects if isinstance(one, Persist) and one.entries
    )
    assert writes == dict.fromkeys(nodes, 1)
