# SPDX-License-Identifier: LGPL-2.1-or-later
"""A recovery inhibitor delays a takeover for a bounded time, and never the fencing (synod-events(7))."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.messages import MessageId
from synod.engine.protocol.requests import Commit, MoveTo, StartUnits, StopUnits
from synod.engine.status import cluster as status
from synod.model.commands import Command, NodeState, SetProperty
from synod.model.inhibitors import (
    USER_INHIBITORS_MAX,
    AcknowledgeFencing,
    AddInhibitor,
    ExpireDelay,
    RemoveInhibitor,
)
from synod.model.snapshot import decode_state, encode_state
from tests.scenarios.helpers import SEC, cluster, node_of, said, spec, synodctl, systemctl, u, where

DELAY = 20 * SEC


def running_db(nodes: str = "abc") -> CheckedWorld:
    """db runs on c, and web, which needs it, on b."""
    web = spec("web", nodes="b", binds_to="db", after="db")
    world = cluster(spec("db", prefer="c:10 b:5"), web, spec("other", nodes="a b"), nodes=nodes)
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "web").status == 0
    return world


def commit(world: CheckedWorld, node: str, command: Command) -> int | None:
    return synodctl(world, node, Commit(command=command)).status


def inhibit(world: CheckedWorld, node: str, delay: int = DELAY) -> AddInhibitor:
    command = AddInhibitor(
        node=node,
        boot=world[node].boot,
        id=f"{len(world.calls):016x}",
        uid=7,
        who="lockd",
        why="replay",
        delay_usec=delay,
    )
    assert commit(world, node, command) == 0
    return command


def fence_c(world: CheckedWorld) -> int:
    """Cut c's power, and return the index of its fencing, which must take no longer than the lease."""
    world["c"].power_cut()
    nodes = node_of(world, "b").state.nodes
    world.run_until(lambda: nodes["c"].state is NodeState.FENCED, "c is fenced", 7 * SEC)
    return nodes["c"].since


def is_taken_over(world: CheckedWorld, within: int = SEC) -> bool:
    world.run(within)
    return where(world, "db") == "b"


def test_the_takeover_waits_until_each_holder_has_acknowledged_or_ended() -> None:
    world = running_db()
    first, second = inhibit(world, "a"), inhibit(world, "b")
    index = fence_c(world)
    inhibit(world, "a")  # too late for this fencing
    assert commit(world, "b", RemoveInhibitor(node="b", id=second.id)) == 0
    assert commit(world, "a", AcknowledgeFencing(node="a", id=first.id, index=index - 1)) == 0
    assert systemctl(world, "a", "start", "other").status == 0
    assert not is_taken_over(world, 5 * SEC)
    assert commit(world, "a", AcknowledgeFencing(node="a", id=first.id, index=index)) == 0
    assert is_taken_over(world)
    assert where(world, "web") == "b"
    assert first.id in node_of(world, "b").state.applications.inhibitors.by_id


def test_a_new_leader_neither_ends_nor_prolongs_the_delay() -> None:
    world = running_db("abcde")
    inhibit(world, "d")
    fence_c(world)
    world.run(DELAY // 2)
    assert world.leader() is world["a"]
    world["a"].power_cut()
    assert not is_taken_over(world, DELAY // 2 - SEC // 2)
    assert is_taken_over(world, 3 * SEC // 2)
    assert said(world.leader(), MessageId.INHIBITOR_TIMED_OUT) == [
        "The takeover from 'c' no longer waits for the recovery inhibitor of lockd on d (replay): "
        "no acknowledgment within 20s."
    ]


def test_the_property_limits_a_delay_and_ends_one_that_has_begun() -> None:
    world = running_db()
    inhibit(world, "b", 600 * SEC)
    assert status.list_bounds(node_of(world, "b"))[0]["inhibit_usec"] == 30 * SEC
    fence_c(world)
    assert not is_taken_over(world)
    assert commit(world, "a", SetProperty(name="InhibitMaxSec", value="0")) == 0
    assert is_taken_over(world)


def test_a_new_start_request_waits_too_but_a_move_is_not_delayed() -> None:
    world = running_db()
    inhibit(world, "b")
    for node in "ac":
        world.wait(world.synodctl("a", MoveTo(unit=u("db"), node=node, is_waiting=True)), 3 * SEC)
    fence_c(world)
    assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False)).status == 0
    start = world.synodctl("a", StartUnits(unit=u("web"), is_waiting=True))
    assert not is_taken_over(world, DELAY - SEC)
    assert world.wait(start, 3 * SEC).status == 0


def test_an_inhibitor_ends_with_its_node() -> None:
    world = running_db()
    inhibit(world, "c")
    fence_c(world)
    assert is_taken_over(world)
    assert status.status(node_of(world, "b"))["inhibitors"] == []


@pytest.mark.parametrize("ending", ["lost before", "lost during", "shut down"])
def test_no_takeover_waits_for_a_holder_whose_node_is_gone(ending: str) -> None:
    world = running_db("abcde")
    inhibit(world, "d")
    if ending == "lost before":
        world["d"].power_cut()
    fence_c(world)
    if ending == "lost during":
        world["d"].power_cut()
    elif ending == "shut down":
        world["d"].shut_down(is_reboot=False)
    assert is_taken_over(world, 4 * SEC)


def test_why_status_bounds_and_snapshots_have_the_delay() -> None:
    world = running_db()
    node = node_of(world, "b")
    bound = status.list_bounds(node)[0]["lease_usec"]
    inhibit(world, "b")
    assert status.list_bounds(node)[0]["lease_usec"] == bound + DELAY
    fence_c(world)
    world.run(SEC)
    text = "db.service waits for the recovery inhibitor of lockd on b (replay), up to 20s after the fencing"
    assert status.why(node, u("db"))["text"] == f"{text} of c"
    assert text in status.why(node, u("web"))["text"]
    assert status.status(node)["inhibitors"] == [
        {"node": "b", "uid": 7, "who": "lockd", "why": "replay", "delay_usec": DELAY, "delaying": ["c"]}
    ]
    assert decode_state(encode_state(node.state)).applications == node.state.applications


def test_limits_are_per_user_and_a_node_speaks_only_for_its_own_inhibitors() -> None:
    world = running_db()
    held = [inhibit(world, "b") for _ in range(USER_INHIBITORS_MAX)]
    more = replace(held[0], id="f" * 16)
    other = replace(more, uid=8)
    for bad in (more, replace(other, boot="old"), replace(other, id="../x"), replace(other, delay_usec=0)):
        assert commit(world, "b", bad) == ExitStatus.REFUSED
    assert commit(world, "b", other) == 0
    for node in "ab":
        assert commit(world, "a", RemoveInhibitor(node=node, id=other.id)) == ExitStatus.REFUSED
    assert commit(world, "c", ExpireDelay(ids=(other.id,), index=1)) != 0
