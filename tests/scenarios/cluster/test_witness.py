# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two nodes and a witness, and ``synodctl confirm-off`` for a node that cannot be fenced otherwise."""

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.events import DevicesLoaded
from synod.engine.protocol.requests import ConfirmOff, Leave, Remove, StartUnits
from synod.engine.status import cluster as status
from synod.model.commands import NodeState, RequestedRole
from tests.scenarios.helpers import (
    SEC,
    becomes,
    demand_devices,
    node_of,
    on,
    said,
    synodctl,
    systemctl,
    u,
    voters,
    where,
)

B = NodeName("b")


def pair_and_witness(seed: int = 0) -> CheckedWorld:
    world = CheckedWorld(seed, "abw", [on("db", "a", "b")])
    world.form(["b"])
    world.run(2 * SEC)
    assert world.join("w", "a", RequestedRole.WITNESS).status == 0
    world.run_until(lambda: world.is_settled(NodeName("w")), "the witness is there")
    world.run_until(lambda: voters(world) == ("a", "b", "w"), "three vote")
    world.run(2 * SEC)
    return world


def take_over(world: CheckedWorld, node: str) -> None:
    becomes(world, lambda: where(world, "db") == node, f"{node} takes it over")


def test_two_nodes_are_reported_as_no_failover_pair() -> None:
    world = CheckedWorld(0, "ab", [on("db", "a", "b")])
    world.form()
    world.run(3 * SEC)
    (warning,) = status.status(node_of(world, "b"))["warnings"]  # type: ignore[misc, union-attr]
    expected = "a and b are not a failover pair: if a or b fails, its units wait for 'synodctl confirm-off'"
    assert str(warning).startswith(expected)
    assert "--role witness" in str(warning)
    (bound,) = status.list_bounds(node_of(world, "b"))
    assert bound["lease_of_leader_usec"] is None  # type: ignore[index, call-overload]


def test_a_witness_makes_either_of_two_nodes_expendable() -> None:
    for seed in range(6):
        world = pair_and_witness(seed)
        assert status.status(node_of(world, "b"))["warnings"] == []
        assert synodctl(world, "w", StartUnits(unit=u("db"), is_waiting=True)).status == 0
        home = where(world, "db")
        other = "b" if home == "a" else "a"
        world[home].power_cut()
        take_over(world, other)
        leader = world.leader()
        assert leader is not None
        assert leader.name == other


def test_a_witness_leads_only_when_nobody_else_can() -> None:
    world = pair_and_witness()
    for victim in "ab":
        machine = world[victim]
        machine.kill_agent()
        machine.start_agent_later(3 * SEC)
        world.run(12 * SEC)
        leader = world.leader()
        assert leader is not None
        assert leader.name != "w"


def test_a_witness_alone_with_one_node_does_not_vote() -> None:
    world = CheckedWorld(0, "aw", [on("db", "a")])
    world.form([])
    assert world.join("w", "a", RequestedRole.WITNESS).status == 0
    world.run(5 * SEC)
    assert voters(world) == ("a",)


def test_a_node_that_was_removed_forgets_its_cluster_by_force() -> None:
    world = CheckedWorld(0, "abc", [on("db", "b", "c")])
    world.form()
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(10 * SEC)
    assert synodctl(world, "a", Remove(node=B)).status == 0
    assert synodctl(world, "b", Leave(is_forced=True)).status == 0
    world.run(SEC)
    assert world["b"].agent is None
    assert where(world, "db") == "c"
    # Where a majority answers, force is the ordinary way.
    assert synodctl(world, "c", Leave(is_forced=True)).status == 0
    assert node_of(world, "a").state.nodes[NodeName("c")].state is NodeState.LEFT


def without_any_proof() -> CheckedWorld:
    """Lose b, whose only fence device fails, and which therefore has no watchdog."""
    world = CheckedWorld(0, "abc", [on("db", "b", "c")])
    world.form()
    world.run(3 * SEC)
    demand_devices(world)
    world["a"].devices[B] = "fails"
    agent = world["a"].agent
    assert agent is not None
    agent.step(DevicesLoaded(targets=(B,)))
    world.run(2 * SEC)
    systemctl(world, "a", "start", "db")
    assert where(world, "db") == "b"
    world["b"].power_cut()
    world.run(20 * SEC)
    return world


def test_confirm_off_is_a_proof_where_there_is_no_other() -> None:
    world = without_any_proof()
    assert where(world, "db") == ""
    for name in "ac":
        (row,) = status.list_units(node_of(world, name))
        reason = str(row["reason"])  # type: ignore[index, call-overload]
        assert reason.startswith("db.service is granted to b, which is lost")
        assert "'b' cannot be fenced: " in reason
        assert reason.endswith("synodctl confirm-off b --yes")
    assert synodctl(world, "c", ConfirmOff(node=B)).status == 0
    becomes(world, lambda: where(world, "db") == "c", "it is taken over")
    assert node_of(world, "c").state.alarms == []
    # The machine was off; when it is back it is another incarnation, and nothing of it runs.
    world["b"].power_on()
    world.run_until(lambda: node_of(world, "c").state.nodes[B].state is NodeState.ONLINE, "b is back")
    assert where(world, "db") == "c"


def test_confirm_off_of_a_live_node_is_refused() -> None:
    world = CheckedWorld(0, "abc", [on("db", "b", "c")])
    world.form()
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    call = synodctl(world, "a", ConfirmOff(node=B))
    assert call.status == 12
    assert call.answer == "'b' is not off: it is connected; to move its units, run: synodctl drain b"
    assert synodctl(world, "a", ConfirmOff(node=NodeName("z"))).status == 5
    world.network.cut(NodeName("a"), B)
    world.run(2 * SEC)
    call = synodctl(world, "a", ConfirmOff(node=B))
    assert call.status == 12
    assert where(world, "db") == "b"


def test_an_alarm_about_a_node_is_raised_once_for_each_reason() -> None:
    world = without_any_proof()
    world.run(60 * SEC)
    leader = world.leader()
    assert leader is not None
    alarms = [alarm for _, alarm in node_of(world, leader.name).state.alarms]
    assert [alarm.node for alarm in alarms] == [B]
    assert len([t for t in said(leader, MessageId.FENCING_FAILED) if "cannot be fenced" in t]) == 1
