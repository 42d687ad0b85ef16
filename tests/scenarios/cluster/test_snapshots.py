# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node that installs a snapshot keeps its units running, and does not act on outdated state."""

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import AttributeRequest, StartUnits, StopUnits
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    node_of,
    on,
    premise,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    voters,
    where,
)


def compacting(*specs: UnitSpec, nodes: str = "abc", joiners: str | None = None) -> CheckedWorld:
    """Return a formed cluster whose logs begin anew after a few entries."""
    world = CheckedWorld(0, nodes, specs)
    for machine in world.machines.values():
        machine.growth_bytes_min = 1 << 10
    world.form(joiners)
    return world


def cut_off(world: CheckedWorld, node: str) -> None:
    world.network.isolate(lambda name: name == node, tuple(world.machines))


def talk(world: CheckedWorld, node: str, count: int = 40) -> None:
    """Let the log grow until what it held before is gone."""
    for number in range(count):
        assert synodctl(world, node, AttributeRequest(node=node, name="n", value=str(number))).status == 0
        world.run(30 * MSEC)  # a faster client would count as a busy loop


def test_a_joiner_gets_the_state_in_one_piece_and_runs_units() -> None:
    world = compacting(on("db", "c"), on("web", "a"), joiners="b")
    systemctl(world, "a", "start", "web")
    talk(world, "a")
    before = world.log.installed
    world.join("c", "a")
    becomes(world, lambda: world.is_settled(world["c"].name), "c has joined")
    assert world.log.installed > before
    assert systemctl(world, "b", "start", "db").status == 0
    assert where(world, "db") == "c"
    assert world["a"].services.runs(u("web")) == 1


def test_units_run_on_while_the_state_is_replaced_below_them() -> None:
    world = compacting(spec("everywhere", instances=None), on("db", "a"))
    assert synodctl(world, "a", StartUnits(unit=u("everywhere"), is_waiting=True)).status == 0
    systemctl(world, "b", "start", "db")
    cut_off(world, "c")
    world.run(3 * SEC)
    talk(world, "a")
    before = world.log.installed
    world.network.heal_all()
    becomes(world, lambda: node_of(world, "c").state == node_of(world, "a").state, "c knows what a knows")
    assert world.log.installed > before
    assert where(world, "everywhere") == "abc"
    assert [machine.services.runs(u("everywhere")) for machine in world.machines.values()] == [1, 1, 1]
    assert world["a"].services.runs(u("db")) == 1


def test_requests_made_meanwhile_are_carried_out() -> None:
    world = compacting(spec("everywhere", instances=None))
    assert synodctl(world, "a", StartUnits(unit=u("everywhere"), is_waiting=True)).status == 0
    cut_off(world, "c")
    world.run(3 * SEC)
    assert synodctl(world, "a", StopUnits(unit=u("everywhere"), is_waiting=False)).status == 0
    talk(world, "a")
    before = world.log.installed
    world.network.heal_all()
    becomes(world, lambda: where(world, "everywhere") == "", "it stops on c as well")
    assert world.log.installed > before


def test_a_unit_that_has_moved_is_not_started_where_it_was() -> None:
    """The snapshot may be older than the move, for all that a node can know."""
    world = compacting(spec("db", prefer="c:100"))
    systemctl(world, "a", "start", "db")
    assert where(world, "db") == "c"
    cut_off(world, "c")
    becomes(world, lambda: where(world, "db") in ("a", "b"), "db is taken over")
    home = where(world, "db")
    talk(world, home)
    before, runs = world.log.installed, world["c"].services.runs(u("db"))
    world.network.heal_all()
    becomes(world, lambda: all(map(world.is_settled, world.machines)), "c is back")
    world.run(5 * SEC)
    assert world.log.installed > before
    assert (where(world, "db"), world["c"].services.runs(u("db"))) == (home, runs)
    assert row(world, "db").grants[0].node == home


def test_the_outcome_of_a_command_whose_entry_came_in_a_snapshot_is_unknown() -> None:
    world = compacting(spec("db"))
    becomes(world, lambda: voters(world) == ("a", "b", "c"), "all vote")
    leader = world.leader()
    assert leader is not None
    asker, other = (name for name in "abc" if name != leader.name)
    call = world.synodctl(asker, AttributeRequest(node=world[asker].name, name="rack", value="7"))
    attributes = node_of(world, leader.name).state.nodes[world[asker].name].attributes
    world.run_until(lambda: attributes == {"rack": "7"}, "the leader has committed it")
    cut_off(world, asker)
    world.run(2 * SEC)
    assert not call.is_done
    talk(world, other)
    before = world.log.installed
    world.network.heal_all()
    assert world.wait(call).status == ExitStatus.OUTCOME_UNKNOWN
    assert world.log.installed > before


@pytest.mark.parametrize("tool", ["systemctl", "synodctl"])
def test_a_start_whose_entry_arrives_inside_a_snapshot_is_answered(tool: str) -> None:
    """The node never applies that entry, and so does not learn its result."""
    world = compacting(on("db", "a"))
    world.run(3 * SEC)
    if tool == "systemctl":
        start = world.systemctl("c", "start", u("db"))
    else:
        start = world.synodctl("c", StartUnits(unit=u("db"), is_waiting=True))
    world.run_until(lambda: row(world, "db").is_wanted, "the leader has committed the start")
    cut_off(world, "c")
    world.run(3 * SEC)
    premise(not node_of(world, "c").state.rows[u("db")].is_wanted, "c has missed the commit")
    talk(world, "a")
    world.network.heal_all()
    world.run(5 * SEC)
    assert (start.status, where(world, "db")) == (0, "a")
