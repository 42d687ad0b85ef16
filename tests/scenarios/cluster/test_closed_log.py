# SPDX-License-Identifier: LGPL-2.1-or-later
"""A closed log: every node has the same final state, and no lease is renewed."""

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.engine.protocol.effects import LogClosed
from synod.engine.protocol.requests import Drain, MoveLog
from synod.model.snapshot import decode_state
from tests.scenarios.helpers import DB, SEC, cluster, synodctl, systemctl, u

MOVING = "the cluster's log is being migrated; try again in a moment"


@pytest.fixture
def world() -> CheckedWorld:
    """Three nodes, one of which runs db; nobody takes them to the next log."""
    world = cluster(DB)
    systemctl(world, "a", "start", "db")
    return world


def test_every_node_hands_over_the_same_state(world: CheckedWorld) -> None:
    closed: dict[str, list[LogClosed]] = {name: [] for name in world.machines}
    for name, machine in world.machines.items():
        machine.log_closed = closed[name].append
    assert synodctl(world, "b", MoveLog(successor="etcd")).status == 0
    refused = synodctl(world, "b", Drain(node=NodeName("a"), is_drained=True))
    assert (refused.status, refused.answer) == (ExitStatus.REFUSED, MOVING)
    world.run(SEC)
    (first,), *others = closed.values()
    assert (first.successor, first.voters) == ("etcd", ("a", "b", "c"))
    state = decode_state(first.state)
    assert state.rows[u("db")].is_wanted
    assert not state.successor
    for (other,) in others:
        assert (other.index, other.term, other.voters) == (first.index, first.term, first.voters)
        assert decode_state(other.state) == state


def test_no_lease_outlives_it(world: CheckedWorld) -> None:
    (home,) = world.active("db.service")
    assert synodctl(world, "b", MoveLog(successor="etcd")).status == 0
    world.run(6 * SEC)
    assert world.active("db.service") == []
    assert world[home].services.runs(u("db")) <= 1
