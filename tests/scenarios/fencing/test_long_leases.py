# SPDX-License-Identifier: LGPL-2.1-or-later
"""A longer LeaseSec= on a node gives that node more time, and delays a takeover by the same amount."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.status.cluster import list_bounds
from synod.model.commands import Fenced, NodeState, Proof, SetNode
from synod.model.snapshot import decode_state, encode_state
from tests.scenarios.helpers import MSEC, SEC, behave, cluster, node_of, on, systemctl, u, where

B = NodeName("b")
LONG = 20 * SEC


def configure(world: CheckedWorld, lease: int) -> None:
    world["b"].leases = (lease,)
    world["b"].kill_agent()
    world.run(4 * SEC)


def running() -> CheckedWorld:
    """Return a cluster in which db runs on b, which has a long lease."""
    world = cluster(on("db", "b", "c", prefer="name=b:10", stickiness=100))
    assert systemctl(world, "a", "start", "db").status == 0
    configure(world, LONG)
    assert where(world, "db") == "b"
    return world


def cut_off(world: CheckedWorld) -> None:
    for other in "ac":
        world.network.cut(B, NodeName(other))


def lengths(world: CheckedWorld) -> tuple[int, int]:
    """Return what b counts on, and what the others wait for."""
    return node_of(world, "b").lease.timing.lease, node_of(world, "a").state.nodes[B].lease_usec


def test_a_pid_1_that_stands_still_for_long_keeps_its_node() -> None:
    world = running()
    world["b"].reexecute(LONG - 2 * SEC)
    world.run(2 * LONG)
    assert (where(world, "db"), world["b"].boots, world["b"].services.runs(u("db"))) == ("b", 1, 1)


def test_its_units_run_on_for_longer() -> None:
    world = running()
    cut_off(world)
    world.run(10 * SEC)
    assert where(world, "db") == "b"
    world.run(2 * SEC)
    assert where(world, "db") == ""


@pytest.mark.parametrize("is_lowered", [False, True])
@pytest.mark.parametrize("has_new_leader", [False, True])
def test_the_others_wait_for_its_watchdog_and_report_that(*, is_lowered: bool, has_new_leader: bool) -> None:
    world = running()
    if is_lowered:
        configure(world, 5 * SEC)
    behave(world, "db", "b", stop_usec=80 * SEC, has_stop_command=True)
    (bound,) = list_bounds(node_of(world, "a"))
    began = world.clock.now
    cut_off(world)
    for name in "ac" if has_new_leader else "":
        world[name].kill_agent()
    world.run(LONG - SEC)
    assert world["b"].services.show(u("db")).is_populated != is_lowered
    assert world["c"].services.runs(u("db")) == 0
    world.run_until(lambda: where(world, "db") == "c", "c takes over")
    assert bound["slowest"] == "b"
    assert has_new_leader or world.clock.now - began <= bound["lease_usec"] < LONG + 3 * SEC


def test_a_shorter_lease_counts_for_the_others_from_the_next_boot() -> None:
    world = running()
    configure(world, 8 * SEC)
    assert lengths(world) == (8 * SEC, LONG)
    world["b"].reset()
    world.run(LONG + 5 * SEC)  # the new incarnation waits for the old lease
    assert lengths(world) == (8 * SEC, 8 * SEC)


def test_the_lease_length_of_an_earlier_incarnation_does_not_count() -> None:
    """A new agent replays it, and the others may know better by then."""
    node = node_of(running(), "b")
    node.view.boot = "later"
    assert node.lease.timing.lease == 5 * SEC


def test_it_does_not_count_before_the_log_has_it() -> None:
    world = running()
    cut_off(world)
    configure(world, 3 * LONG)
    assert lengths(world)[0] <= LONG
    assert world["b"].watchdog.left < LONG - 4 * SEC + 100 * MSEC


def test_a_proof_computed_with_the_shorter_lease_is_refused() -> None:
    state = decode_state(encode_state(node_of(running(), "a").state))
    row = state.nodes[B]
    assert row.lease_usec == LONG
    lost = SetNode(node=B, state=NodeState.LOST, since=row.since)
    assert not state.apply(lost, state.applied + 1).refusal
    proof = Fenced(node=B, boot=row.boot, proof=Proof.LEASE, by=NodeName("a"), since=row.since)
    longer = SetNode(node=B, state=NodeState.ONLINE, boot=row.boot, lease_usec=2 * LONG)
    for command in (longer, replace(lost, since=None)):
        assert not state.apply(command, state.applied + 1).refusal
    assert "has returned since" in state.apply(proof, state.applied + 1).refusal
