# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl fence``, and the property FenceLostNodes=."""

from typing import Any

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.messages import MessageId
from synod.engine.protocol.events import DevicesLoaded, Received
from synod.engine.protocol.messages import ManualFence
from synod.engine.protocol.requests import ConfirmOff, FenceNode, PauseAll, PropertyRequest
from synod.engine.status import cluster as status
from synod.model.commands import RequestedRole
from tests.scenarios.helpers import (
    SEC,
    becomes,
    node_of,
    said,
    spec,
    state_of,
    synodctl,
    systemctl,
    where,
    with_one_voter,
)

ALWAYS = PropertyRequest(name="FenceLostNodes", value="always")


def formed(
    home: str, nodes: str = "abc", fencers: str | None = None, **roles: RequestedRole
) -> CheckedWorld:
    """Return a cluster that a leads, with db on ``home``. The fencers have devices for all other nodes."""
    world = CheckedWorld(0, nodes, [spec("db", prefer=f"{home}:10")])
    world.roles = roles
    for name in nodes if fencers is None else fencers:
        world[name].devices.update(dict.fromkeys(nodes.replace(name, ""), "works"))
    world.form()
    world.run(5 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    assert (where(world, "db"), world.leader().name) == (home, "a")
    return world


def fence(world: CheckedWorld, caller: str, target: str, **options: Any) -> Call:
    return synodctl(world, caller, FenceNode(node=target, **options))


def switched(world: CheckedWorld) -> list[str]:
    """Return a list that gets the target of each later use of a working device."""
    targets = []
    for machine in world.machines.values():
        machine.switch_off = lambda *order, act=machine.switch_off: (targets.append(order[0]), act(*order))
    return targets


def proved_off(world: CheckedWorld, name: str) -> bool | None:
    return next(row["proved_off"] for row in status.list_nodes(node_of(world, "a")) if row["name"] == name)


@pytest.mark.parametrize("nodes", ["ab", "abc"])
@pytest.mark.parametrize("action", ["off", "reboot"])
@pytest.mark.parametrize("caller", "ab")
@pytest.mark.parametrize("target", "ab")
def test_any_node_fences_any_node_once(nodes: str, action: str, caller: str, target: str) -> None:
    world = formed(target, nodes)
    targets = switched(world)
    call = world.synodctl(caller, FenceNode(node=target, action=action))
    world.run_until(lambda: where(world, "db") not in ("", target), "db has moved", 5 * SEC)
    world.run(12 * SEC)
    assert targets == [target]
    assert state_of(world, target) == ("fenced" if action == "off" else "online")
    if caller != target:
        assert call.status == 0
        assert call.answer.startswith(f"'{target}' was proved to be off at @")
        assert call.answer.endswith(": off")


@pytest.mark.parametrize("own", ["none", "fails", "hangs"])
def test_the_request_goes_to_the_node_that_reaches_the_device(own: str) -> None:
    world = formed("c", fencers="b" if own == "none" else "ab")
    if own != "none":
        world["a"].devices["c"] = own
    call = fence(world, "a", "c")
    assert (call.status, "from 'b'" in call.answer, state_of(world, "c")) == (0, True, "fenced")


def test_a_child_fences_a_child_through_a_child() -> None:
    world = formed("h", "abcdefgh", fencers="g")
    assert all(node_of(world, name).view.is_child for name in "fgh")
    call = fence(world, "f", "h")
    assert (call.status, "from 'g'" in call.answer, state_of(world, "h")) == (0, True, "fenced")


@pytest.mark.parametrize(("behaviour", "expected"), [("fails", 13), ("hangs", 75)])
def test_a_failure_changes_nothing_and_is_not_repeated(behaviour: str, expected: int) -> None:
    world = formed("c", fencers="b")
    world["b"].devices["c"] = behaviour
    call = fence(world, "b", "c")
    assert (call.status, "from 'b'" in call.answer) == (expected, True)
    world["b"].devices["c"] = "works"
    world.run(12 * SEC)
    assert (state_of(world, "c"), where(world, "db"), world["c"].boots) == ("online", "c", 1)
    assert not said(world["a"], MessageId.NODE_LOST)
    world["c"].power_cut()
    world.run_until(lambda: where(world, "db") in ("a", "b"), "the takeover is not delayed", 4 * SEC)


def test_the_loss_of_the_leader_leaves_the_outcome_unknown() -> None:
    world = formed("c")
    world["a"].devices["c"] = "hangs"
    call = world.synodctl("b", FenceNode(node="c"))
    world.run(SEC)
    world["a"].power_cut()
    assert world.wait(call, 5 * SEC).status == ExitStatus.OUTCOME_UNKNOWN
    world.run(10 * SEC)
    assert (where(world, "db"), world["c"].boots) == ("c", 1)


def test_simultaneous_requests_are_merged_unless_their_actions_differ() -> None:
    world = formed("c")
    targets = switched(world)
    requests = (("a", "off"), ("b", "off"), ("b", ""), ("b", "reboot"))
    calls = [world.synodctl(name, FenceNode(node="c", action=action)) for name, action in requests]
    assert [world.wait(call).status for call in calls] == [0, 0, 0, ExitStatus.REFUSED]
    assert (targets, calls[0].answer) == (["c"], calls[2].answer)


def test_a_request_is_merged_with_the_fencing_of_a_lost_node() -> None:
    world = formed("c")
    targets = switched(world)
    world["c"].power_cut()
    world.run_until(lambda: state_of(world, "c") == "lost", "c is lost", 5 * SEC)
    assert fence(world, "b", "c").status == 0
    world.run(3 * SEC)
    assert targets == ["c"]


@pytest.mark.parametrize(("nodes", "one", "other"), [("ab", "a", "b"), ("abc", "a", "b"), ("abc", "b", "c")])
def test_of_two_voters_that_fence_each_other_only_one_goes_off(nodes: str, one: str, other: str) -> None:
    world = formed(one, nodes)
    targets = switched(world)
    world.synodctl(one, FenceNode(node=other, action="off"))
    world.synodctl(other, FenceNode(node=one, action="off"))
    world.run(15 * SEC)
    assert (len(targets), len(where(world, "db"))) == (1, 1)


def test_the_quorum_is_given_up_only_by_force() -> None:
    world = formed("a")
    assert fence(world, "a", "c", action="off").status == 0
    call = fence(world, "a", "b")
    assert (call.status, "--force" in call.answer, world["b"].is_on) == (ExitStatus.REFUSED, True, True)
    call = fence(world, "a", "b", action="off", is_forced=True)
    assert (call.status, "has not recorded" in call.answer, world["b"].is_on) == (0, True, False)
    assert fence(world, "a", "c").status == ExitStatus.NOT_QUORATE
    assert proved_off(world, "c") is None


def test_the_only_voter_is_rebooted_once_by_force() -> None:
    world = formed("a", "ab", fencers="b")
    with_one_voter(world)
    assert fence(world, "b", "a").status == ExitStatus.REFUSED
    assert fence(world, "b", "a", is_forced=True).status == ExitStatus.OUTCOME_UNKNOWN
    world.run(30 * SEC)
    assert (world["a"].boots, state_of(world, "a")) == (2, "online")


def test_refusals_switch_nothing() -> None:
    world = formed("c", "abcs", fencers="b", s=RequestedRole.SATELLITE)
    targets = switched(world)
    assert fence(world, "a", "z").status == ExitStatus.NO_SUCH_UNIT
    assert "no other online node has a working fence device" in fence(world, "a", "b").answer
    assert "use off or reboot" in fence(world, "a", "c", action="on").answer
    assert "may not administer" in fence(world, "s", "c").answer
    forged = ManualFence(agent=1, nonce=1, target="c", boot=world["c"].boot, action="", is_forced=True)
    world["a"].agent.step(Received(peer="s", message=forged))
    world.run(2 * SEC)
    assert node_of(world, "a").refused_messages == 1
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    assert "synodctl resume" in fence(world, "a", "c", is_forced=True).answer
    world.run(2 * SEC)
    assert targets == []


@pytest.mark.parametrize("cure", [ALWAYS, FenceNode(node="c"), ConfirmOff(node="c")], ids=type)
@pytest.mark.parametrize("before", ["lost", "fenced"])
def test_only_a_device_or_an_administrator_proves_that_a_node_is_off(cure: Any, before: str) -> None:
    """Without db, nothing waits for a proof. With db, the lease is the proof, because the device fails."""
    world = formed("a" if before == "lost" else "c", fencers="")
    targets = switched(world)
    world["b"].agent.step(DevicesLoaded(targets=(), auxiliary=("c",)))
    world["c"].power_cut()
    world.run(8 * SEC)
    world["b"].devices["c"] = "works"
    world.run(8 * SEC)
    assert (state_of(world, "c"), proved_off(world, "c"), targets) == (before, False, [])
    assert synodctl(world, "a", cure).status == 0
    world.run_until(lambda: proved_off(world, "c"), "c is proved to be off", 3 * SEC)
    world.run(6 * SEC)
    if not world["c"].is_on:
        world["c"].power_on()
    becomes(world, lambda: (state_of(world, "c"), proved_off(world, "c")) == ("online", False), "c is back")
    assert targets == ([] if isinstance(cure, ConfirmOff) else ["c"])


@pytest.mark.parametrize("is_forced", [False, True])
def test_the_quorum_is_checked_again_before_the_next_device(is_forced: bool) -> None:
    world = formed("a", "abcd", fencers="ad")
    world["a"].devices["c"] = "hangs"
    call = world.synodctl("a", FenceNode(node="c", action="off", is_forced=is_forced))
    world.run(SEC)
    world["b"].power_cut()
    world.wait(call, 120 * SEC)
    assert world["c"].is_on != is_forced
    if not is_forced:
        assert (call.status, "would lose its quorum" in call.answer) == (ExitStatus.OUTCOME_UNKNOWN, True)


def test_parents_and_children_report_the_same_proof() -> None:
    world = formed("a", "abcdefgh")
    for target in "he":
        assert fence(world, "a", target, action="off").status == 0
    world.run(5 * SEC)
    for name in "abcdfg":
        rows = status.list_nodes(node_of(world, name))
        assert [row["name"] for row in rows if row["proved_off"]] == ["e", "h"], name
