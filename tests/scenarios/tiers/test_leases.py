# SPDX-License-Identifier: LGPL-2.1-or-later
"""The leases of children, and when the leader declares a child lost."""

import pytest

from simtest.core.violation import ViolationError
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol import messages
from synod.engine.tiers.lease_batches import LeaseBatches
from synod.model.commands import NodeState
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    cluster,
    leased_on,
    node_of,
    on,
    places,
    said,
    spec,
    state_of,
    systemctl,
    u,
    where,
    with_devices,
)
from tests.scenarios.tiers.clusters import B, X, Y, Z, attach, record_messages, running_pair, tiered


def test_a_parent_renews_for_all_its_children_in_one_request() -> None:
    world = tiered(on("db", "x", "y", "z", instances=3))
    attach(world, x="b", y="b", z="b")
    systemctl(world, "a", "start", "db")
    world.run(3 * SEC)
    sent = record_messages(world)
    world.run(5 * SEC)
    batches = [one.children for *_, one in sent if isinstance(one, messages.LeaseRequest) and one.children]
    assert 10 <= len(batches) <= 11
    assert all(sorted(batch) == [X, Y, Z] for batch in batches)


def test_a_child_holds_a_lease_only_for_an_exclusive_unit() -> None:
    world = tiered(leased_on("db", "x"), spec("agent", instances=None))
    systemctl(world, "x", "start", "agent")
    world.run(20 * SEC)
    lease = node_of(world, "x").lease
    assert (lease.age, state_of(world, "x")) == (None, NodeState.ONLINE)
    assert systemctl(world, "y", "start", "db").status == 0
    assert lease.is_fresh
    assert world["x"].watchdog.is_armed
    systemctl(world, "x", "stop", "db")
    world.run(20 * SEC)
    assert (lease.age, world["x"].watchdog.is_armed) == (None, False)
    assert said(world["a"], MessageId.NODE_LOST) == said(world["x"], MessageId.LEASE_LOST) == []


def cut_off_with_its_parent() -> None:
    world = running_pair()
    world.network.isolate(lambda name: name in (B, X), tuple(world.machines))
    becomes(world, lambda: places(world) == ("z", "y"), "db is taken over")
    assert world["x"].boots == 1


def test_a_parent_in_the_minority_cannot_extend_a_lease() -> None:
    cut_off_with_its_parent()


def test_the_checkers_catch_a_parent_that_renews_by_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    def answer(self: LeaseBatches, child: NodeName, message: messages.LeaseRequest) -> None:
        if self._view.connected:
            receive_request(self, child, message)
        else:
            self._view.outbox.send(child, messages.LeaseReply(nonce=message.nonce))

    receive_request = LeaseBatches.receive_request
    monkeypatch.setattr(LeaseBatches, "receive_request", answer)
    with pytest.raises(ViolationError, match="no leader has answered"):
        cut_off_with_its_parent()


def test_a_child_is_lost_on_its_parents_report_together_with_a_suspicion() -> None:
    world = tiered()
    attach(world, x="b")
    world["x"].power_cut()
    world.run_until(lambda: node_of(world, "y").state.nodes[X].state is NodeState.LOST, "y knows", 4 * SEC)
    assert node_of(world, "a").suspicions.accusers(X)


def test_a_child_that_fails_with_its_parent_is_lost_after_a_whole_lease() -> None:
    world = tiered()
    attach(world, x="b")
    world["x"].power_cut()
    world["b"].power_cut()
    world.run(5 * SEC)
    assert state_of(world, "x") is NodeState.ONLINE
    world.run(SEC)
    assert "'x' is lost: it has had no parent for the length of its lease." in said(
        world["a"], MessageId.NODE_LOST
    )


def test_a_suspicion_alone_loses_no_child() -> None:
    world = running_pair()
    world.network.datagrams.loss_chance = 1.0
    world.run(30 * SEC)
    assert said(world["a"], MessageId.NODE_LOST) == []


def test_a_child_runs_the_fence_device_for_another_child() -> None:
    world = cluster(on("db", "f", "g"), nodes="abcdefg")
    world.run(5 * SEC)
    with_devices(world, "f", "works", "g")
    assert systemctl(world, "a", "start", "db").status == 0
    world.network.isolate(lambda name: name == "f", tuple(world.machines))
    becomes(world, lambda: where(world, "db") == "g", "db is taken over")
    assert "a fence device confirmed it" in said(world["a"], MessageId.NODE_FENCED)[0]


def test_a_per_node_unit_starts_without_the_agent_on_a_child_that_holds_no_lease() -> None:
    world = tiered(spec("exporter", instances=None))
    world["x"].freeze_agent(SEC)
    assert world.wait(world.systemctl("x", "start", u("exporter")), 500 * MSEC).status == 0
