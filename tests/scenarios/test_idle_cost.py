# SPDX-License-Identifier: LGPL-2.1-or-later
"""The messages, timers and work of an idle cluster stay small."""

import cProfile
from collections import Counter

import pytest

from simtest.fuzz import make_fuzz_run, play
from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.failure_detector import FailureDetector
from synod.engine.fencing.lease import RENEW_USEC, Lease, LeaseTiming
from synod.engine.node import Node
from synod.engine.protocol import events
from synod.engine.protocol.effects import Effect, Send
from synod.engine.protocol.messages import LeaseRequest
from synod.engine.protocol.requests import Drain
from synod.log.protocol.messages import AppendEntries
from synod.model.commands import NodeState
from synod.model.rows import NodeRow
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import DB, MSEC, SEC, becomes, cluster, node_of, on, synodctl, systemctl

SECONDS = 10


def rest(world: CheckedWorld) -> dict[str, float]:
    """Count what the leader sends to all others and how often its timer rings, in each second."""
    world.run(5 * SEC)
    leader, inner, counts = world.leader(), world.step, Counter[str]()

    def step(machine: Machine, event: events.Event) -> tuple[Effect, ...]:
        effects = inner(machine, event)
        if machine is leader:
            counts.update([type(event).__name__])
            counts.update(type(one.message).__name__ for one in effects if isinstance(one, Send))
        return effects

    world.step = step  # type: ignore[method-assign]
    world.run(SECONDS * SEC)
    return {name: count / SECONDS for name, count in counts.items()}


@pytest.mark.parametrize("nodes", ["abc", "abcde"])
def test_all_leases_share_one_confirmation(nodes: str) -> None:
    counts, others = rest(cluster(DB, nodes=nodes)), len(nodes) - 1
    assert counts["LeaseReply"] / others == pytest.approx(2, abs=0.2)
    assert counts["AppendEntries"] / others == pytest.approx(4, abs=0.2), "as many as heartbeats"


def test_a_leader_has_no_timer_but_for_heartbeats_and_leases() -> None:
    expiry_checks = 1 / 5  # the failure detector looks at the leases when the first could have expired
    assert rest(cluster(DB))["Tick"] == pytest.approx(4 + expiry_checks, abs=0.2)


@pytest.mark.parametrize("nodes", ["abc", "abcdefghi"])
def test_the_leader_checks_a_node_only_when_it_is_missing(nodes: str) -> None:
    def is_any_checked() -> bool:
        with cProfile.Profile() as calls:
            world.run(SECONDS * SEC)
        return any(one.code is FailureDetector._check_alive.__code__ for one in calls.getstats())

    def is_balanced() -> bool:
        parents = [parent for name in nodes if (parent := node_of(world, name).view.parent)]
        return len(set(parents)) == max(len(nodes) - 5, 0)  # a child that is changing has no parent

    world = cluster(DB, nodes=nodes)
    world.run(5 * SEC)
    world.run_until(is_balanced, "the children are spread", 600 * SEC)
    world.run(SEC)  # two children may choose the same new parent at once
    becomes(world, is_balanced, "no child will change its parent, and so be missing", 600 * SEC)
    world.run(SEC)
    assert not is_any_checked()
    world[nodes[-1]].power_cut()
    assert is_any_checked()


@pytest.fixture
def shortened_steps(monkeypatch: pytest.MonkeyPatch) -> list[events.Event]:
    """Force a full step after each step that may have ended early in the log; it must have no effects."""
    inner, checked = Node.step, list[events.Event]()

    def step(node: Node, event: events.Event, now: Usec) -> tuple[Effect, ...]:
        effects = inner(node, event, now)
        has_waiters = bool(node.requested_units)  # waiters are rechecked by the clock
        if events.is_for_the_log(event) and not has_waiters:
            checked.append(event)
            assert inner(node, events.ClientGone(client=0), now) == (), event
        return effects

    monkeypatch.setattr(Node, "step", step)
    return checked


@pytest.mark.parametrize("seed", range(8))
def test_a_step_that_ends_with_the_log_leaves_nothing_undone(
    seed: int, shortened_steps: list[events.Event]
) -> None:
    play(make_fuzz_run(seed))
    assert len(shortened_steps) > 100


def test_a_commit_is_sent_together_with_the_resulting_plan() -> None:
    world = cluster(on("db", "b", "c", prefer="b:9"))
    world.run(3 * SEC)
    assert systemctl(world, "b", "start", "db").status == 0
    inner, sent = world.step, list[list[int]]()

    def step(machine: Machine, event: events.Event) -> tuple[Effect, ...]:
        effects = inner(machine, event)
        to_b = [one.message for one in effects if isinstance(one, Send) and one.peer == "b"]
        sent.append([len(one.entries) for one in to_b if isinstance(one, AppendEntries)])
        return effects

    world.step = step  # type: ignore[method-assign]
    assert synodctl(world, "b", Drain(node=NodeName("b"), is_drained=True)).status == 0
    world.run(SEC)
    assert [0, 1] not in sent
    assert sent.count([1]) >= 2, "the drain and the plan"


def test_no_lease_gets_older_by_waiting_for_the_others() -> None:
    world = cluster(DB)
    world.run(SEC)
    for _ in range(5000):
        world.run(MSEC)
        ages = [node_of(world, name).lease.age_at(node_of(world, name).view.now) for name in "abc"]
        assert all(age is not None and age < RENEW_USEC + 30 * MSEC for age in ages)


def test_a_start_does_not_wait_for_the_leases_of_others() -> None:
    world = cluster(on("db", "b"))
    inner, asked = world.step, list[bool]()

    def step(machine: Machine, event: events.Event) -> tuple[Effect, ...]:
        if isinstance(event, events.Received) and isinstance(event.message, LeaseRequest):
            asked.append(event.message.can_wait)
        return inner(machine, event)

    world.run(SEC)
    world.step = step  # type: ignore[method-assign]
    systemctl(world, "b", "start", "db")
    world.run(SEC)
    assert set(asked) == {True}, "arming the watchdog needs no renewal"


@pytest.mark.parametrize("own", [NodeState.ONLINE, NodeState.LOST])
@pytest.mark.parametrize("can_wait", [True, False])
def test_a_request_waits_for_the_leaders_own_and_no_longer(own: NodeState, *, can_wait: bool) -> None:
    view, asked = NodeView(me="a", boot="1", agent=1, is_booting=False), list[int]()
    for name, state in (("a", own), ("b", NodeState.ONLINE)):
        view.state.nodes[name] = NodeRow(name=name, address="", port=0, fingerprint="", state=state)
    lease = Lease(view, LeaseTiming(), asked.append)
    lease.begin()
    lease.leader_changed("a", is_leading=True, confirmed_at=view.now)
    lease.receive_request("b", LeaseRequest(nonce=1, can_wait=can_wait))
    assert len(asked) == (not can_wait)
    lease.tick()
    assert len(asked) == 1
