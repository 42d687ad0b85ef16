# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl status`` names the problems between parents and children on every node, until they end."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.status.cluster import status
from synod.engine.tiers.stalls import SHOWN_USEC
from tests.scenarios.helpers import SEC, node_of, on, systemctl
from tests.scenarios.tiers.clusters import A, B, C, Z, attach, running_pair, tiered


def warning_nodes(world: CheckedWorld, text: str = "") -> str:
    """Return the nodes whose status has a warning with this text."""
    found = {name: status(node_of(world, name))["warnings"] for name in world.machines}
    return "".join(name for name, warnings in found.items() if warnings and text in str(warnings))


def test_a_child_without_a_parent() -> None:
    world = running_pair()
    assert [status(node_of(world, name))["lease"] for name in "xz"] == ["valid", "not-needed"]
    assert warning_nodes(world) == ""
    for parent in (A, B, C):
        world.network.cut(Z, parent)
    world.run_until(lambda: warning_nodes(world, "z has no parent") == "abcxy", "all warn", 3 * SEC)
    world.run(SEC)
    assert warning_nodes(world, "this node has no parent") == "z"
    world.network.heal_all()
    world.run(5 * SEC)
    assert warning_nodes(world) == ""


def test_a_parent_that_relays_nothing() -> None:
    world = running_pair()
    agent = world["b"].agent
    assert agent is not None
    agent.set_relaying(is_relaying=False)
    world.run(3 * SEC)
    assert warning_nodes(world, "the parent 'b' answered, but relayed nothing to x;") == "abcxyz"


@pytest.mark.slow
def test_a_child_that_does_not_keep_up() -> None:
    world = tiered(on("db", "y"))
    attach(world, x="b")
    world["x"].disk.is_broken = True
    for verb in ("start", "stop"):
        systemctl(world, "y", verb, "db")
    world.run(15 * SEC)
    assert set(warning_nodes(world, "'b' has disconnected x for not keeping up")) >= set("acyz")
    world["x"].power_cut()
    world["x"].disk.is_broken = False
    world["x"].power_on()
    world.run(SHOWN_USEC + 15 * SEC)
    assert warning_nodes(world) == ""
