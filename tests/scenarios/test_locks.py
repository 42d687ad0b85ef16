# SPDX-License-Identifier: LGPL-2.1-or-later
"""Locks through the faults and departures of their nodes. simtest.checks.locks checks every step."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from mutants import safety
from simtest.checks.locks import LockChecker
from simtest.core.violation import ViolationError
from simtest.world import CheckedWorld
from synod.api.problems import list_problems
from synod.base.health import Health
from synod.base.ids import NodeName
from synod.engine.locks import BURST_ENTRIES, ENTRY_USEC
from synod.engine.protocol.events import UnfencingChecked
from synod.engine.protocol.requests import ConfirmOff, Leave, PauseAll
from synod.engine.status.cluster import status
from synod.model.commands import RequestedRole
from synod.model.generation import begin_generation
from synod.model.local_locks import LockState
from synod.model.locks import NODE_CLAIMS_MAX, LockRequest, LockTable
from synod.model.snapshot import decode_state, encode_state
from synod.sim.machine.locks import LockClient, LockClients
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    cluster,
    node_of,
    spec,
    state,
    synodctl,
    systemctl,
    where,
    with_devices,
)

PLAIN = LockRequest(id=0, name="x")
SHARED = LockRequest(id=0, name="x", is_shared=True)
ADVISORY = LockRequest(id=0, name="x", is_advisory=True)
BOUND = LockRequest(id=0, name="x", path="/sys/x")
AT_ONCE = LockRequest(id=0, name="x", may_wait=False)


@pytest.fixture
def world() -> CheckedWorld:
    made = cluster()
    made.run(3 * SEC)  # until there are three voters
    return made


def ask(world: CheckedWorld, node: str, request: LockRequest = PLAIN, **behaviour: object) -> LockClient:
    client = world[node].locks.ask(request, **behaviour)
    world.run(200 * MSEC)
    return client


def cut_off(world: CheckedWorld, node: str) -> None:
    world.network.isolate(lambda name: name == node, tuple(world.machines))


def gets_it(world: CheckedWorld, client: LockClient, usec: int = 20 * SEC) -> None:
    world.run_until(lambda: client.is_holding, "the lock passes on", usec)
    world.locks.check_history()


def test_requests_are_served_in_order_and_readers_do_not_overtake_a_writer(world: CheckedWorld) -> None:
    order = [("a", SHARED), ("b", SHARED), ("c", PLAIN), ("a", SHARED)]
    clients = [ask(world, node, request) for node, request in order]
    assert decode_state(encode_state(state(world))) == state(world)
    for (node, _), client, holders in zip(order, clients, ([0, 1], [1], [2], [3]), strict=True):
        assert [place for place, one in enumerate(clients) if one.is_holding] == holders
        world[node].locks.close(client)
        world.run(200 * MSEC)
    world.locks.check_history()
    assert state(world).applications.locks == LockTable()
    assert not any(machine.watchdog.is_armed for machine in world.machines.values())


def test_a_refusal_says_why(world: CheckedWorld) -> None:
    assert ask(world, "a", AT_ONCE).is_holding
    assert ask(world, "b", AT_ONCE).lock.notice.startswith("busy ")
    world["b"].set_watchdog_running(is_running=False)
    assert ask(world, "b").lock.notice.startswith("refused the watchdog")
    cut_off(world, "c")
    world.run(3 * SEC)
    assert ask(world, "c", AT_ONCE).lock.notice.startswith("no-quorum ")
    *_, last, surplus = [world["a"].locks.ask(PLAIN) for _ in range(NODE_CLAIMS_MAX)]
    world.run(2 * SEC)
    assert last.lock.state is LockState.WAITING
    assert surplus.lock.notice.startswith("limit ")


def test_other_users_leave_room_for_root(world: CheckedWorld) -> None:
    asked = [world["a"].locks.ask(replace(PLAIN, uid=1000 + count % 4)) for count in range(NODE_CLAIMS_MAX)]
    world.run(2 * SEC)
    assert sum(one.lock.notice.startswith("limit ") for one in asked) == 64
    assert ask(world, "a", replace(PLAIN, name="other")).is_holding


@pytest.mark.parametrize("answer", ["granted", "no-quorum"])
def test_an_agent_that_starts_after_a_stop_keeps_the_holder(world: CheckedWorld, answer: str) -> None:
    holder = ask(world, "b", replace(PLAIN, name="other"))
    world["b"].stop_agent()
    world.run(12 * SEC)
    if answer == "no-quorum":
        cut_off(world, "b")
    world["b"].start_agent()
    client = ask(world, "b", AT_ONCE)
    world.run(7 * SEC)
    assert client.lock.notice.startswith(answer)
    assert holder.lock.state is LockState.HELD


def test_a_request_that_may_not_wait_is_refused_if_the_agent_cannot_register(world: CheckedWorld) -> None:
    world["b"].stop_agent()
    for _ in range(4):  # b saves the commit index of its stop only with a later entry
        world["a"].locks.ask(AT_ONCE, hold_usec=0)
    world.run(SEC)
    cut_off(world, "b")
    world["b"].start_agent()
    client = ask(world, "b", AT_ONCE)
    world.run(7 * SEC)
    assert client.lock.notice.startswith("no-quorum ")


def test_new_agents_keep_the_holder_and_the_queue(world: CheckedWorld) -> None:
    holder, first, second = ask(world, "b"), ask(world, "c"), ask(world, "a")
    for name in "bca":
        world[name].kill_agent()
        world.run(3 * SEC)
    assert holder.lock.state is LockState.HELD
    world["b"].kill_agent()
    world["b"].locks.close(holder)
    gets_it(world, first, 2 * SEC)
    assert not second.is_holding


@pytest.mark.parametrize("holder_is", ["attentive", "deaf", "unkillable"])
def test_a_holder_that_is_cut_off_is_told_then_killed_then_reset(
    world: CheckedWorld, holder_is: str
) -> None:
    reaction = SEC if holder_is == "attentive" else None
    holder = ask(world, "b", reaction_usec=reaction, is_killable=holder_is != "unkillable")
    waiter = ask(world, "c")
    cut_off(world, "b")
    gets_it(world, waiter)
    world.run(2 * SEC)
    assert holder.was_killed is (holder_is == "deaf")
    assert world["b"].boots == (2 if holder_is == "unkillable" else 1)


def test_a_new_agent_that_cannot_register_kills_the_holder_in_time(world: CheckedWorld) -> None:
    holder, waiter = ask(world, "b", reaction_usec=None), ask(world, "c")
    cut_off(world, "b")
    world.run(SEC)
    world["b"].kill_agent()
    gets_it(world, waiter)
    world.run(2 * SEC)
    assert (holder.was_killed, world["b"].boots) == (True, 1)


def test_with_a_fence_device_the_holder_runs_until_the_device_confirms(world: CheckedWorld) -> None:
    with_devices(world, "b", "fails", "a")
    holder, waiter = ask(world, "b"), ask(world, "c")
    cut_off(world, "b")
    world.run(10 * SEC)
    assert (holder.lock.state, waiter.is_holding) == (LockState.HELD, False)
    world["a"].devices["b"] = "works"
    gets_it(world, waiter, 60 * SEC)


@pytest.mark.parametrize("has_device", [False, True])
def test_an_advisory_lock_costs_its_node_nothing(world: CheckedWorld, has_device: bool) -> None:
    if has_device:
        with_devices(world, "b", "works", "a")
    holder, waiter = ask(world, "b", ADVISORY, reaction_usec=None), ask(world, "c", ADVISORY)
    assert holder.is_holding
    assert not world["b"].watchdog.is_armed
    cut_off(world, "b")
    gets_it(world, waiter)
    world.run(10 * SEC)
    assert holder.lock.notice.startswith("lost ")
    assert (holder.was_killed, world["b"].boots) == (False, 1)


@pytest.mark.parametrize("reason", ["paused", "unmanaged"])
def test_a_planned_outage_moves_no_lock(world: CheckedWorld, reason: str) -> None:
    holder, waiter = ask(world, "b"), ask(world, "c")
    if reason == "paused":
        assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    else:
        world["b"].stop_agent()
        world.run(SEC)
    cut_off(world, "b")
    world.run(12 * SEC)
    assert (holder.lock.state, holder.is_holding, waiter.is_holding) == (LockState.HELD, True, False)


def test_status_explains_a_lock_that_needs_confirm_off(world: CheckedWorld) -> None:
    _, waiter = ask(world, "b"), ask(world, "c")
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    assert "the lock" not in str(status(node_of(world, "a"))["warnings"])
    world["b"].power_cut()
    world.run(20 * SEC)
    warnings = str(status(node_of(world, "a"))["warnings"])
    assert "'b' keeps the lock 'x'" in warnings
    assert "synodctl confirm-off b --yes" in warnings
    assert synodctl(world, "a", ConfirmOff(node=NodeName("b"))).status == 0
    gets_it(world, waiter)


@pytest.mark.parametrize("departure", ["shutdown", "leave"])
def test_a_departing_node_passes_its_locks_on(world: CheckedWorld, departure: str) -> None:
    holder, local, waiter = ask(world, "b", reaction_usec=None), ask(world, "b"), ask(world, "c")
    if departure == "leave":
        assert synodctl(world, "b", Leave()).status == 0
    else:
        world["b"].shut_down(is_reboot=False)
    gets_it(world, waiter)
    assert holder.was_killed
    assert local.lock.notice.startswith("refused this node is")


def test_a_child_has_a_lease_only_while_it_holds_a_lock() -> None:
    world = CheckedWorld(0, "abcdef")
    world.roles = dict.fromkeys("def", RequestedRole.SATELLITE)
    world.form()
    world.run(8 * SEC)
    holder, waiter = ask(world, "e", reaction_usec=None), ask(world, "f")
    world.run(7 * SEC)
    assert holder.lock.state is LockState.HELD
    assert [node_of(world, name).lease.is_suspended for name in "ef"] == [False, True]
    cut_off(world, "e")
    gets_it(world, waiter)


def test_a_copy_of_the_node_proves_nothing(world: CheckedWorld) -> None:
    _, waiter = ask(world, "b", reaction_usec=None), ask(world, "c")
    world.clone("b")
    gets_it(world, waiter)


def test_a_recovery_ends_the_locks_of_the_other_nodes(world: CheckedWorld) -> None:
    ask(world, "b"), ask(world, "c"), ask(world, "a")
    copy = decode_state(encode_state(state(world)))
    begin_generation(copy, copy.nodes["a"], 10**15, running=world["a"].boot)
    assert [(claim.node, claim.token) for claim in copy.applications.locks.claims] == [("a", 10**15)]


def test_locks_at_full_speed_are_limited_and_do_not_delay_a_failover() -> None:
    def failover(users: str) -> tuple[int, int]:
        world = cluster(spec("db", prefer="b:10"), spec("idle"), spec("spare"))
        world.run(3 * SEC)
        systemctl(world, "a", "start", "db")
        begun, applied = world.clock.now, state(world).applied
        world["b"].power_cut()
        while not where(world, "db") and world.clock.now < begun + 20 * SEC:
            for name in users:
                world[name].locks.ask(AT_ONCE, hold_usec=0)
            world.run(10 * MSEC)
        return world.clock.now - begun, state(world).applied - applied

    (quiet_usec, few), (busy_usec, many) = failover(""), failover("ac")
    assert busy_usec <= quiet_usec + 50 * MSEC
    assert 200 < many - few <= 2 * (busy_usec // (3 * ENTRY_USEC) + BURST_ENTRIES + 1)


@pytest.mark.parametrize(
    ("mutate", "violation"),
    [
        (safety.ends_the_locks_of_a_lost_node, "lock claim"),
        (safety.grants_a_lock_to_all, "lock exclusion"),
        (safety.takes_a_new_boot_for_a_proof, "lock claim"),
        (safety.overlooks_holders_of_locks, "lock watchdog"),
    ],
)
def test_the_checker_catches_a_mutation(
    world: CheckedWorld, monkeypatch: pytest.MonkeyPatch, mutate: Callable[..., None], violation: str
) -> None:
    mutate(monkeypatch)
    with pytest.raises(ViolationError, match=violation):
        test_a_copy_of_the_node_proves_nothing(world)


def test_workers_that_outlive_their_holder_keep_the_lock_until_they_are_killed(world: CheckedWorld) -> None:
    first, second = ask(world, "a", hold_usec=MSEC, worker_usec=None), ask(world, "b")
    world.run(5 * SEC)
    assert (first.has_descriptor, second.granted_at) == (False, None)
    cut_off(world, "a")
    gets_it(world, second)
    assert (first.was_killed, world["a"].boots) == (True, 1)


def test_the_checker_notices_a_release_that_ignores_the_workers(
    world: CheckedWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(LockClients, "is_held", lambda _, client: client.has_descriptor)
    with pytest.raises(ViolationError, match="lock "):
        ask(world, "a", hold_usec=MSEC, worker_usec=None)


def test_a_worker_that_cannot_be_killed_keeps_the_lock_and_causes_an_alarm(world: CheckedWorld) -> None:
    node = next(name for name in "abc" if world[name] is not world.leader())
    first = ask(world, node, worker_usec=None, is_killable=False)
    second = ask(world, "abc".replace(node, "")[0])
    cut_off(world, node)
    world.run_until(lambda: first.lock.state is LockState.REVOKED, "the lock is revoked")
    world.network.heal_all()
    world.run(30 * SEC)
    assert (second.granted_at, world[node].boots) == (None, 1)
    assert sum(f"{node} keeps the revoked lock 'x'" in one.text for _, one in state(world).alarms) == 1


def test_a_bound_lock_outlasts_a_short_outage_and_ends_only_with_a_reset(world: CheckedWorld) -> None:
    holder, waiter = ask(world, "b", BOUND, reaction_usec=None, is_killable=False), ask(world, "c")
    assert synodctl(world, "b", Leave(is_forced=False)).answer.endswith("first stop the units that use it")
    cut_off(world, "b")
    world.run(2800 * MSEC)  # past the stop age
    assert synodctl(world, "b", Leave(is_forced=True)).answer.endswith("first stop the units that use it")
    world.network.heal_all()
    world.run(10 * SEC)
    assert (holder.lock.state, world["b"].boots, waiter.is_holding) == (LockState.HELD, 1, False)
    cut_off(world, "b")
    gets_it(world, waiter)
    assert not holder.is_holding


def test_a_node_that_returns_without_its_bound_lock_is_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LockChecker, "stepped", lambda *_: None)  # the administrator breaks its rule
    world = cluster()
    world.run(3 * SEC)
    holder = ask(world, "b", BOUND, reaction_usec=None, is_killable=False)
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    world.run(SEC)
    cut_off(world, "b")
    world.run(20 * SEC)
    assert synodctl(world, "a", ConfirmOff(node=NodeName("b"))).status == 0
    assert holder.is_holding
    world.network.heal_all()
    world.run_until(lambda: not holder.is_holding, "b is reset", 20 * SEC)


def test_an_enforced_lock_waits_until_the_shared_disks_have_admitted_the_node(world: CheckedWorld) -> None:
    agent = world["b"].agent
    assert agent is not None
    agent.step(UnfencingChecked(is_pending=True))
    client = ask(world, "b", BOUND)
    world.run(5 * SEC)
    assert not client.is_holding
    agent.step(UnfencingChecked(is_pending=False))
    gets_it(world, client, SEC)


@pytest.mark.parametrize(("absence", "remedy"), [("lost", "confirm-off b"), ("unattended", "synod.service")])
def test_an_absent_holder_of_a_bound_lock_is_critical(
    world: CheckedWorld, absence: str, remedy: str
) -> None:
    def critical() -> str:
        problems = list_problems({**status(node_of(world, "a")), "watchdog": "armed"})
        return "".join(one.text for one in problems if one.health is Health.CRITICAL)

    for node in "bc":
        ask(world, node, replace(BOUND, is_shared=True), reaction_usec=None, is_killable=False)
    if absence == "lost":
        assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
        world["b"].power_cut()
    else:
        world["b"].stop_agent()
        world.run(10 * SEC)
        assert critical() == ""  # an upgrade
    world.run(15 * SEC)
    assert ("on c may be waiting" in critical(), remedy in critical()) == (True, True)
