# SPDX-License-Identifier: LGPL-2.1-or-later
"""Agents that find a cluster of feature level 1 start and move no unit until its level has risen."""

from typing import Any

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.engine.context.view import NodeView
from synod.engine.node import Node
from synod.engine.protocol.requests import (
    Commit,
    ConfirmOff,
    Drain,
    MoveTo,
    Remove,
    RestartUnits,
    StartUnits,
    StopUnits,
)
from synod.engine.status import cluster as status
from synod.model.generation import restoring
from synod.model.levels import SUPPORTED_LEVEL
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from tests.scenarios.cluster.test_generation import recover
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    behave,
    node_of,
    row,
    spec,
    state,
    synodctl,
    u,
    where,
)

B, C = NodeName("b"), NodeName("c")
UNITS = (spec("db", prefer="b:10"), spec("web", requires="db", after="db"), spec("each", instances=None))


class LevelOneView(NodeView):
    """The view of an agent that works at level 1."""

    awaits_upgrade = False


class OldCluster:
    """A cluster that agents of level 1 have formed, and in which they have started all units."""

    def __init__(self, *specs: UnitSpec, nodes: str = "abc") -> None:
        self.upgraded: set[str] = set()
        self.world = world = CheckedWorld(0, nodes, specs or UNITS, make_node=self._make_node)
        world.form()
        world.run(3 * SEC)
        for one in specs or UNITS:
            assert synodctl(world, "a", StartUnits(unit=one.unit, is_waiting=True)).status == 0
        world.run(SEC)

    def _make_node(self, **arguments: Any) -> Node:
        if arguments["name"] in self.upgraded:
            return Node(**arguments)
        node = Node(level=1, **arguments)
        node.view.__class__ = LevelOneView
        return node

    def restart_agents(self, names: str) -> None:
        """Stop the agents, upgrade the nodes, and start the agents."""
        for name in names:
            self.world[name].stop_agent()
        self.world.run(3 * SEC)
        self.upgraded |= set(names)
        for name in names:
            self.world[name].start_agent()
        becomes(self.world, lambda: all(map(self.world.is_settled, names)), "the agents have registered")

    def reboot(self, names: str) -> None:
        """Cut the power of all nodes, and boot these with the new version."""
        for machine in self.world.machines.values():
            machine.power_cut()
        self.upgraded |= set(names)
        for name in names:
            self.world[name].power_on()
        self.world.run(60 * SEC)


def warnings(world: CheckedWorld) -> str:
    return "\n".join(status.status(node_of(world, "a"))["warnings"])


def changes(order: Order) -> list[str]:
    return [line for line in order.lines if line.startswith(("db", "web", "each"))]


def test_no_unit_restarts_if_all_agents_are_stopped_for_the_upgrade() -> None:
    old = OldCluster()
    order = Order(old.world)
    old.restart_agents("abc")
    old.world.run(20 * SEC)
    assert (state(old.world).level, changes(order), warnings(old.world)) == (SUPPORTED_LEVEL, [], "")


@pytest.mark.parametrize("way_on", ["upgrade", "remove"])
def test_a_member_that_is_off_keeps_all_units_down_and_the_health_names_it(way_on: str) -> None:
    old = OldCluster()
    world = old.world
    old.reboot("ab")
    assert [where(world, name) for name in ("db", "web", "each")] == ["", "", ""]
    assert not row(world, "db").grants
    remedies = "upgrade Synod on c and", "synodctl confirm-off c --yes && synodctl remove c"
    assert all(text in warnings(world) for text in remedies)
    for unit in status.list_units(node_of(world, "b")):
        assert unit["health"] == "critical"
        assert all(text in unit["reason"] for text in remedies)
    if way_on == "upgrade":
        old.upgraded.add("c")
        world["c"].power_on()
    else:
        assert synodctl(world, "a", ConfirmOff(node=C)).status == 0
        assert synodctl(world, "a", Remove(node=C)).status == 0
    becomes(world, lambda: where(world, "web") and where(world, "each").startswith("ab"), "the units run")
    assert "feature level" not in warnings(world)


def test_one_of_two_machines_goes_on_without_the_other() -> None:
    old = OldCluster(nodes="ab")
    world = old.world
    old.reboot("a")
    assert synodctl(world, "a", ConfirmOff(node=B, is_forced=True)).status == 0
    assert synodctl(world, "a", Remove(node=B)).status == 0
    becomes(world, lambda: where(world, "web") == where(world, "each") == "a", "the units run")


def test_a_recovery_raises_the_level() -> None:
    old = OldCluster()
    old.reboot("a")
    recover(old.world)
    assert state(old.world).level == SUPPORTED_LEVEL


def test_running_units_stay_and_can_be_stopped_but_not_restarted_or_moved() -> None:
    old = OldCluster()
    world, order = old.world, Order(old.world)
    old.restart_agents("a")
    old.restart_agents("b")
    for request in (RestartUnits(unit=u("db")), MoveTo(unit=u("db")), Drain(node=B, is_drained=True)):
        refused = synodctl(world, "a", request)
        assert (refused.status, "upgrade Synod on c" in refused.answer) == (ExitStatus.REFUSED, True)
    world.run(120 * SEC)
    assert changes(order) == []
    assert {unit["health"] for unit in status.list_units(node_of(world, "a"))} == {"ok"}
    assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    assert not where(world, "db")


def test_a_release_that_needs_the_higher_level_follows_the_upgrade() -> None:
    job = spec("job", nodes="b")
    old = OldCluster(job)
    world = old.world
    old.restart_agents("b")
    behave(world, "job", is_brief=True)  # its release has the field is_batch
    world["b"].services.crash(job.unit)
    world.run(60 * SEC)
    assert row(world, "job").grants
    old.restart_agents("ac")
    becomes(world, lambda: not row(world, "job").grants, "the grant is released")


@pytest.mark.parametrize("loses_power", [False, True])
def test_a_node_shuts_down_before_the_level_has_risen(*, loses_power: bool) -> None:
    old = OldCluster()
    world = old.world
    behave(world, "db", stop_usec=5 * SEC)
    old.restart_agents("a")
    old.restart_agents("b")
    while (leader := world.leader()) is None or leader.name != "a":
        if leader is not None:
            leader.freeze_agent(3 * SEC)
        world.run(6 * SEC)
    world["b"].shut_down(is_reboot=False)
    world.run(2 * SEC)
    if loses_power:
        world["b"].power_cut()
    becomes(world, lambda: not world["b"].is_on, "b is off", 15 * SEC)
    entries = len(world.log.committed)
    world.run(60 * SEC)
    assert len(world.log.committed) < entries + 20
    world["b"].power_on()
    world.run(30 * SEC)
    old.restart_agents("c")
    becomes(world, lambda: bool(where(world, "web")), "the units run")


@pytest.mark.parametrize("is_restored", [False, True])
def test_an_upgraded_cluster_keeps_demanding_the_proof_of_its_devices(*, is_restored: bool) -> None:
    old = OldCluster()
    world = old.world
    for name in "abc":
        world[name].devices = {other: "fails" for other in "abc" if other != name}
        world[name].kill_agent()
        becomes(world, lambda name=name: world.is_settled(name), f"{name} has registered")
    backup = decode_state(encode_state(state(world)))
    old.restart_agents("abc")
    for command in restoring(state(world), backup) if is_restored else ():
        assert synodctl(world, "a", Commit(command=command)).status == 0
    world.run(3 * SEC)
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(30 * SEC)
    assert where(world, "db") == "b"


def test_an_upgrade_is_no_occasion_for_a_failback_by_the_scores_of_a_follower() -> None:
    db, web = spec("db", fails_back=True), spec("web", colocate_with="db")
    old = OldCluster(db, web)
    world = old.world
    better = spec("web", colocate_with="db", prefer="b:10" if where(world, "db") == "a" else "a:10")
    order = Order(world)
    world["c"].stop_agent()
    old.restart_agents("ab")
    for machine in world.machines.values():  # only now, because the simulated old agents have the new rule
        machine.reload({db.unit: db, web.unit: better})
    world.run(10 * SEC)
    old.restart_agents("c")
    world.run(10 * SEC)
    assert (state(world).level, changes(order)) == (SUPPORTED_LEVEL, [])
