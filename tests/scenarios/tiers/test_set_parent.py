# SPDX-License-Identifier: LGPL-2.1-or-later
"""Children follow ``synodctl set-parent`` at once, and still fail over."""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.requests import Commit
from synod.model.commands import PreferParent
from tests.scenarios.fencing.test_tolerance import lives
from tests.scenarios.helpers import MSEC, SEC, cluster, node_of, on, row, said, synodctl, systemctl
from tests.scenarios.tiers.clusters import A, B, C, X, parent_of, running_pair, tiered


def set_parent(
    world: CheckedWorld, nodes: str, parent: str = "", *, avoid: bool = False, by: str = "a"
) -> Call:
    command = PreferParent(nodes=tuple(map(NodeName, nodes)), parent=parent, is_avoided=avoid)
    call = synodctl(world, by, Commit(command=command))
    world.run(500 * MSEC)
    return call


def parents(world: CheckedWorld) -> str:
    return "".join(parent_of(world, child) or "-" for child in "xyz")


def test_a_preference_overrides_zones_and_load_until_it_is_reset() -> None:
    world = running_pair()
    before = lives(world)
    assert set_parent(world, "xyz", "c").status == 0
    assert parents(world) == "ccc"
    world.run(20 * SEC)
    assert parents(world) == "ccc"
    set_parent(world, "c", avoid=True)
    assert "c" not in parents(world)
    set_parent(world, "c")
    assert parents(world) == "ccc"
    set_parent(world, "xyz")
    assert parents(world) == "bca"
    assert lives(world) == before


def test_children_fail_over_even_to_avoided_parents_and_return() -> None:
    world = tiered()
    set_parent(world, "ac", avoid=True)
    assert parents(world) == "bbb"
    world["b"].power_cut()
    world.run_until(lambda: set(parents(world)) <= set("ac"), "the children fail over", 3 * SEC)
    world["b"].power_on()
    world.run_until(lambda: parents(world) == "bbb", "the children return", 30 * SEC)


def test_a_repeated_command_tries_an_unreachable_parent_again() -> None:
    world = tiered()
    set_parent(world, "x", "c")
    world.network.cut(X, B)
    set_parent(world, "x", "b")
    world.run(6 * SEC)
    assert parent_of(world, "x") == "c"
    world.network.heal_all()
    set_parent(world, "x", "b")
    assert parent_of(world, "x") == "b"


def test_a_refusal_changes_nothing() -> None:
    world = tiered()
    set_parent(world, "b", avoid=True)
    world["c"].power_cut()
    world.run(3 * SEC)
    for text, call in {
        "single tier": set_parent(cluster(), "b", "a"),
        "'q' is not a node": set_parent(world, "xq", "a"),
        "'y' is not a parent; name one of: a, b, c": set_parent(world, "x", "y"),
        "'x' is not a parent": set_parent(world, "x", avoid=True),
        "'b' is a parent itself": set_parent(world, "xb", "a"),
        "children avoid 'b'": set_parent(world, "x", "b"),
        "'c' is lost": set_parent(world, "x", "c"),
        "no online parent would be left": set_parent(world, "a", avoid=True),
        "may not administer": set_parent(world, "x", "a", by="x"),
    }.items():
        assert (call.status, text in call.answer) == (ExitStatus.REFUSED, True), call
    rows = node_of(world, "a").state.nodes.values()
    assert [row.name for row in rows if row.preferred_parent or row.is_avoided] == ["b"]


@pytest.mark.parametrize("seed", range(3))
def test_a_parent_that_waits_for_its_disk_loses_no_command_of_a_child(seed: int) -> None:
    """After a boot, the parent forwards nothing until it has saved the term."""
    world = tiered(on("db", "x"), seed=seed)
    assert systemctl(world, "x", "start", "db").status == 0
    world.run(SEC)  # db's grant is anchored, so that it still runs when it is stopped
    for voter in A, C:
        world.network.cut(X, voter)
    world["b"].power_cut()
    world["a"].kill_agent()
    world.run(4 * SEC)
    assert systemctl(world, "x", "stop", "db").status == 0
    world["b"].disk.hang()
    world["b"].power_on()
    world.run_until(lambda: parent_of(world, "x") == "b", "x has a parent")
    world.run(SEC)
    world["b"].disk.thaw()
    world.run(5 * SEC)
    assert (row(world, "db").is_wanted, row(world, "db").grants) == (False, {})
    assert not any(said(machine, MessageId.MESSAGE_REFUSED) for machine in world.machines.values())
