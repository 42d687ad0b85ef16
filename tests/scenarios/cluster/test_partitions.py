# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts and stops without a quorum, with an unreachable node, and with lost or repeated messages."""

import pytest

from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.events import Tick
from synod.engine.protocol.requests import AttributeRequest, StartUnits, StopUnits
from synod.log.protocol.entries import ReqId
from synod.model.commands import Desired, SetDesired
from synod.model.encoding import encode_command
from tests.scenarios.helpers import (
    DB,
    MSEC,
    SEC,
    becomes,
    behave,
    cluster,
    leased_on,
    on,
    row,
    said,
    spec,
    state,
    synodctl,
    systemctl,
    u,
    web_on_b_and_db_on_a,
    where,
    with_devices,
)


def test_without_a_quorum_a_stop_is_local_and_reported_as_such() -> None:
    world = cluster(leased_on("db", "a"), on("web", "b", requires="db", after="db"))
    world.run(3 * SEC)  # until there are three voters
    systemctl(world, "c", "start", "web")
    world["b"].power_cut()
    world["c"].power_cut()
    world.run(500 * MSEC)
    call = world.systemctl("a", "stop", u("db"))
    world.run(3 * SEC)
    assert call.status == 0
    assert said(world["a"], MessageId.REQUEST_LOCAL_ONLY, "db")


def test_without_a_quorum_exclusive_units_stop_and_come_back_with_it() -> None:
    world = cluster(leased_on("db", "a"), on("web", "b", requires="db", after="db"))
    world.run(3 * SEC)  # until there are three voters
    systemctl(world, "c", "start", "web")
    world["b"].power_cut()
    world["c"].power_cut()
    world.run(3 * SEC)
    assert where(world, "db") == ""
    world["b"].power_on()
    world["c"].power_on()
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", "b"), "both run again")
    assert world["a"].boots == 1


def test_a_local_stop_is_committed_when_the_quorum_is_back() -> None:
    world = cluster(on("db", "a"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    world.network.isolate(lambda name: name == "a", tuple(world.machines))
    world.run(300 * MSEC)
    call = world.wait(world.systemctl("a", "stop", u("db")))
    assert call.status == 0
    assert call.ended - call.begun < 3 * SEC
    world.run(SEC)
    assert where(world, "db") == ""
    world.network.heal_all()
    world.run(5 * SEC)
    assert row(world, "db").desired is Desired.STOPPED
    assert where(world, "db") == ""


def test_a_local_stop_that_somebody_overtook_is_dropped() -> None:
    world = cluster(on("db", "a", "c"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    assert where(world, "db") == "a"
    world.network.isolate(lambda name: name == "a", tuple(world.machines))
    world.run(300 * MSEC)
    world.wait(world.systemctl("a", "stop", u("db")))
    # The others want it stopped, then started: the row has another revision.
    world.wait(world.synodctl("c", StopUnits(unit=u("db"), is_waiting=False)))
    world.wait(world.synodctl("c", StartUnits(unit=u("db"), is_waiting=False)))
    world.network.heal_all()
    world.run(5 * SEC)
    assert said(world["a"], MessageId.REQUEST_DROPPED, "db")
    assert row(world, "db").desired is Desired.STARTED
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs")


def test_a_minority_starts_nothing_and_the_majority_does() -> None:
    world = cluster(on("db", "a"), on("app", "b", "c"))
    world.run(3 * SEC)
    world.network.isolate(lambda name: name == "a", tuple(world.machines))
    world.run(3 * SEC)
    minority = world.systemctl("a", "start", u("db"))
    assert systemctl(world, "b", "start", "app").status == 0
    world.run(5 * SEC)
    assert where(world, "db") == ""
    assert minority.status is None
    world.network.heal_all()
    assert world.wait(minority, 10 * SEC).status == 0


def test_a_minority_answers_synodctl_at_once() -> None:
    world = cluster(DB)
    world.run(3 * SEC)
    world.network.isolate(lambda name: name == "a", tuple(world.machines))
    world.run(3 * SEC)
    assert world.wait(world.synodctl("a", StartUnits(unit=u("db"), is_waiting=True)), SEC).status == 8


def test_a_stop_waits_for_a_node_that_is_cut_off_until_its_lease_is_over() -> None:
    world = web_on_b_and_db_on_a()
    systemctl(world, "c", "start", "web")
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(2 * SEC)
    call = world.systemctl("a", "stop", u("db"))
    world.run(2 * SEC)
    assert where(world, "db") == "a"
    assert world.wait(call, 5 * SEC).status == 0
    world.network.heal_all()
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "")


def test_a_hold_gives_up_with_an_alarm() -> None:
    world = web_on_b_and_db_on_a()
    with_devices(world, "b", "fails", "a")
    systemctl(world, "c", "start", "web")
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(2 * SEC)
    call = systemctl(world, "a", "stop", "db")
    assert call.ended - call.begun >= 60 * SEC
    assert said(world["a"], MessageId.BARRIER_TIMED_OUT, "db")
    assert u("db") in [alarm.unit for _, alarm in state(world).alarms]


@pytest.mark.parametrize(("nodes", "is_waited_for"), [("b", False), ("bc", True)])
def test_a_lost_node_holds_a_stop_up_only_if_an_instance_may_run_there(
    nodes: str, *, is_waited_for: bool
) -> None:
    world = cluster(on("db", "a"), on("web", *nodes, requires="db", after="db", instances=None))
    world.run(3 * SEC)
    systemctl(world, "b", "start", "web")
    world["c"].power_cut()
    call = systemctl(world, "a", "stop", "db")
    assert (call.ended - call.begun > 5 * SEC) == is_waited_for
    assert bool(said(world["a"], MessageId.BARRIER_TIMED_OUT, "db")) == is_waited_for


def test_a_lost_node_holds_a_stop_up_for_an_instance_that_ran_there_before_it_was_barred() -> None:
    world = cluster(on("db", "a"), spec("web", where="rack!=r1", requires="db", after="db", instances=None))
    world.run(3 * SEC)
    synodctl(world, "a", AttributeRequest(node=NodeName("c"), name="rack", value="r2"))
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(SEC)
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    assert synodctl(world, "a", AttributeRequest(node=NodeName("c"), name="rack", value="r1")).status == 0
    world["a"].kill_agent()  # the next agent has no report from c, only the log
    world.run(10 * SEC)
    systemctl(world, "a", "stop", "db")
    assert said(world["a"], MessageId.BARRIER_TIMED_OUT, "db")


def test_a_stop_that_takes_longer_than_the_hold_s_timeout_is_waited_for() -> None:
    world = web_on_b_and_db_on_a()
    behave(world, "web", stop_usec=100 * SEC)
    systemctl(world, "c", "start", "web")
    call = systemctl(world, "a", "stop", "db")
    assert call.status == 0
    assert call.ended - call.begun >= 100 * SEC


@pytest.mark.parametrize("seed", range(6))
def test_lost_messages_delay_and_no_more(seed: int) -> None:
    world = web_on_b_and_db_on_a(seed=seed)
    world.network.reset_chance = 0.02
    for _ in range(4):
        assert systemctl(world, "c", "start", "web").status == 0
        becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", "b"), "both run")
        assert systemctl(world, "a", "stop", "db").status == 0
        world.run(SEC)
        assert (where(world, "db"), where(world, "web")) == ("", "")


def test_a_request_is_carried_out_once_however_often_it_is_in_the_log() -> None:
    world = cluster(DB)
    systemctl(world, "a", "start", "db")
    agent = world["a"].agent
    assert agent is not None
    # What a change of leader between proposal and answer does: the same request, twice in the log.
    request = encode_command(SetDesired(unit=u("db"), desired=Desired.STOPPED, node=NodeName("a")))
    world.grants.desired_states.stopped[u("db")] = None
    for _ in range(2):
        agent.node._log.propose(ReqId(client=NodeName("a"), boot="another", seq=1), request)
        agent.step(Tick())
        world.run(SEC)
    first, second = (entry.index for entry in world.log.committed if entry.payload == request)
    assert row(world, "db").revision == first < second
    assert world.log.replay() == state(world)
