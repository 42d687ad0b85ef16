# SPDX-License-Identifier: LGPL-2.1-or-later
"""An entry whose application raises is left out, and stops no unit (docs/safety.md, 7.7)."""

import pytest

from simtest.core.violation import ViolationError
from simtest.world import CheckedWorld
from synod.base.errors import ReplicaError
from synod.base.ids import Index, Term
from synod.engine.cluster import replica
from synod.engine.cluster.log_adapter import Compaction
from synod.engine.node import Node
from synod.engine.protocol.requests import AttributeRequest, Drain, StartUnits
from synod.log.protocol.effects import Install
from synod.model.commands import (
    Change,
    NodeState,
    NoOp,
    Observe,
    Plan,
    ReportSpecs,
    SetAttribute,
    SetDesired,
    SetNode,
)
from synod.model.snapshot import SnapshotEncoder, encode_state
from synod.model.state import ClusterState
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    node_of,
    row,
    spec,
    state,
    synodctl,
    systemctl,
    u,
    where,
)
from tests.scenarios.test_defects import PlantedError, is_named, moves, problems, running


def plant(patch: pytest.MonkeyPatch, world: CheckedWorld, kind: type, word: str, nodes: str = "abc") -> None:
    """Make the later entries of a kind raise if they contain a word, after they have changed the state.

    The checkers' state follows the majority.
    """
    sound, step, first, stepping = ClusterState.apply, Node.step, state(world).applied + 1, [""]

    def apply(self, command, index):
        if index < first or not isinstance(command, kind) or word not in repr(command):
            return sound(self, command, index)
        if self is world.grants.state and len(nodes) > 1:
            sound(self, NoOp(), index)
            return Change(refusal="planted")
        change = sound(self, command, index)
        if self is not world.grants.state and stepping[0] in nodes:
            raise PlantedError("planted")
        return change

    def named_step(self, *arguments):
        stepping[0] = self.view.me
        return step(self, *arguments)

    patch.setattr(ClusterState, "apply", apply)
    patch.setattr(Node, "step", named_step)


def is_told(world: CheckedWorld, words: str, nodes: str = "abc") -> bool:
    texts = [problems(world, node) for node in nodes]
    return all(any("PlantedError" in text and words in text for text in own) for own in texts)


def are_equal(world: CheckedWorld) -> bool:
    return all(
        encode_state(node_of(world, node).state) == encode_state(world.grants.state) for node in "abc"
    )


def prefer(world: CheckedWorld, node: str) -> None:
    for machine in world.machines.values():
        machine.reload({**machine.specs, u("late"): spec("late", prefer=f"{node}:10")})
    world.run(2 * SEC)


def restart_agents(world: CheckedWorld) -> None:
    for machine in world.machines.values():
        machine.kill_agent()
        machine.start_agent()
        world.run(3 * SEC)


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("is_upgraded", [False, True])
def test_the_entry_changes_nothing_and_the_cluster_goes_on(is_upgraded, monkeypatch) -> None:
    world = running()
    order = Order(world)
    plant(monkeypatch, world, SetAttribute, "poison")
    if not is_upgraded:  # the next agents replay the entry
        monkeypatch.setattr(Compaction, "hasten", lambda _: None)
    assert synodctl(world, "a", AttributeRequest(node="b", name="poison", value="1")).status != 0
    assert is_told(world, "SetAttribute")
    if is_upgraded:  # these agents would apply the entry
        monkeypatch.undo()
    restart_agents(world)
    assert systemctl(world, "c", "start", "late").status == 0
    world.run(12 * SEC)
    assert moves(order, "late") == []
    assert not state(world).nodes["b"].attribute("poison")
    assert are_equal(world)


def test_agents_that_cannot_register_keep_their_units(monkeypatch) -> None:
    world = running()
    order = Order(world)
    plant(monkeypatch, world, SetNode, "ONLINE")
    restart_agents(world)
    world.run(15 * SEC)
    assert is_told(world, "SetNode")
    assert moves(order) == []


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("kind", [Plan, Observe])
def test_the_other_units_of_an_entry_are_taken_over(kind, monkeypatch) -> None:
    world = running()
    order = Order(world)
    plant(monkeypatch, world, kind, "bad.service")
    world["b"].power_cut()
    becomes(world, lambda: where(world, "on-b") in ("a", "c"), "the other unit is taken over")
    becomes(world, lambda: row(world, "on-b").is_seen_up, "the log has its state")
    becomes(world, lambda: is_named(world, "ac"), "the health names the unit")
    world.run(25 * SEC)
    assert moves(order, "bad", "user", "on-b", "address", "everywhere") == []
    assert {alarm.unit for _, alarm in state(world).alarms} - {""} == {u("bad")}
    monkeypatch.undo()
    becomes(world, lambda: row(world, "bad").is_seen_up, "the unit is taken over")


def test_the_other_units_of_a_group_do_not_block_a_plan(monkeypatch) -> None:
    world = running()
    for machine in world.machines.values():
        machine.reload({**machine.specs, u("mate"): spec("mate", colocate_with="bad")})
    world.run(SEC)
    assert synodctl(world, "a", StartUnits(unit=u("mate"), is_waiting=True)).status == 0
    plant(monkeypatch, world, Plan, "unit='mate.service'")
    world["b"].power_cut()
    becomes(world, lambda: where(world, "on-b") in ("a", "c"), "the other unit is taken over")


def test_the_other_annotations_of_an_entry_are_adopted(monkeypatch) -> None:
    world = running()
    order = Order(world)
    plant(monkeypatch, world, ReportSpecs, "odd")
    new = [spec(name) for name in (*(f"odd{number}" for number in range(8)), "new")]
    for machine in world.machines.values():
        machine.reload({**machine.specs, **{one.unit: one for one in new}})
    becomes(world, lambda: state(world).is_adopted(u("new")), "the other unit is adopted", 5 * SEC)
    assert systemctl(world, "c", "start", "new").status == 0
    assert any("set 'odd7.service' aside" in text for text in problems(world, "c"))
    world.run(15 * SEC)
    assert moves(order, "new") == []
    monkeypatch.undo()
    becomes(world, lambda: state(world).is_adopted(u("odd7")), "the unit is adopted")


def test_a_version_that_raises_alone_starts_nothing_and_gives_up(monkeypatch) -> None:
    world = running()
    leader = world.leader().name
    prefer(world, leader)
    plant(monkeypatch, world, SetAttribute, "poison", leader)
    world.synodctl("b", AttributeRequest(node="b", name="poison", value="1"))
    world.run_until(lambda: is_told(world, "SetAttribute", leader), "the leader has left the entry out")
    world.synodctl("b", StartUnits(unit=u("late"), is_waiting=False))
    with pytest.raises(ViolationError, match=f"on {leader}: .* differs from that of"):
        world.run(3 * SEC)
    assert row(world, "late").grant_on(leader) is not None
    assert leader not in where(world, "late")


def test_no_second_copy_starts_beside_a_version_that_does_not_raise(monkeypatch) -> None:
    world = running()
    prefer(world, "c")
    plant(monkeypatch, world, SetDesired, ">, node='b'", "ab")
    monkeypatch.setattr(type(world.grants), "_count", lambda *_, **__: None)  # c has a grant of its own
    world.synodctl("b", StartUnits(unit=u("late"), is_waiting=False))
    world.run_until(lambda: where(world, "late") == "c", "c alone has applied the start")
    for node in "ab":  # so that no announcement tells them of that copy
        world.network.cut("c", node)
    world.synodctl("a", Drain(node="c", is_drained=True))
    world.run(SEC // 10)
    world.synodctl("a", StartUnits(unit=u("late"), is_waiting=False))
    world.run(SEC)
    assert row(world, "late").grants
    assert where(world, "late") == "c"
    assert any("starts no exclusive unit" in text for text in problems(world, "a"))
    world.run_until(lambda: where(world, "late") in ("a", "b"), "the unit starts elsewhere")
    assert state(world).nodes["c"].state is NodeState.FENCED


def test_an_entry_is_applied_if_only_its_events_raise() -> None:
    world = running()
    node = node_of(world, "b")

    def apply_entry(old, entry):
        found = replica.apply_entry(old, entry)
        if isinstance(found[1], SetDesired):
            raise PlantedError("planted")
        return found

    node.apply_entry = apply_entry
    assert systemctl(world, "b", "start", "late").status == 0
    world.run(3 * SEC)
    assert is_told(world, "history", "b")
    assert are_equal(world)


def test_a_state_that_cannot_be_encoded_stops_no_unit(monkeypatch) -> None:
    def prepare(*_):
        raise PlantedError("planted")

    world = running()
    order = Order(world)
    for node in "abc":
        node_of(world, node)._compaction._growth_bytes_min = 0
    monkeypatch.setattr(SnapshotEncoder, "prepare", prepare)
    assert systemctl(world, "b", "start", "late").status == 0
    world.run(12 * SEC)
    assert is_told(world, "snapshot")
    assert is_told(world, "compar")
    assert moves(order, "late") == []


def test_a_snapshot_that_raises_leads_to_degraded_mode_and_not_to_a_crash_loop(monkeypatch) -> None:
    monkeypatch.setattr(replica, "decode_state", lambda *_, **__: 1 // 0)
    with pytest.raises(ReplicaError, match=r"up to entry 9 cannot be read \(ZeroDivisionError"):
        replica.read_snapshot(Install(index=Index(9), term=Term(1), state=b""), ClusterState())
