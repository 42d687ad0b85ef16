# SPDX-License-Identifier: LGPL-2.1-or-later
"""A second command while the first one is under way: the later command wins, as on one node."""

from dataclasses import replace
from typing import Final

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import MoveTo, StartUnits, StopUnits
from synod.model.commands import Desired
from tests.scenarios.helpers import MSEC, SEC, Order, behave, cluster, node_of, on, row, systemctl, u, where

HOMES: Final = {"db": "b", "web": "c"}
SLOW_USEC: Final = 1500 * MSEC
"""Of each start and stop; the second command comes in the middle of the first or of the second of them."""
MOMENTS: Final = (SLOW_USEC // 2, 3 * SLOW_USEC // 2)

AT_REST: Final = ("systemctl start", "synodctl start")
RUNNING: Final = ("systemctl stop", "synodctl stop", "systemctl restart")
LATER: Final = (*AT_REST, *RUNNING)
UNHEARD: Final = [(first, "systemctl stop web") for first in ("synodctl start web", "systemctl restart db")]
"""Stopping a unit that is down here, or that the cluster stops, is no request: synod-differences(7)."""
PAIRS: Final = [
    (f"{first} {one}", f"{second} {other}")
    for first in LATER
    for one in HOMES
    for second in LATER
    for other in HOMES
    if (f"{first} {one}", f"{second} {other}") not in UNHEARD
]


def slow_pair(per_node: str = "", *, is_up: bool = True, spare: str = "b") -> CheckedWorld:
    """Return a cluster in which web requires db; ``per_node`` names the one that has Instances=all."""
    specs = on("db", *dict.fromkeys(("b", spare)), prefer="b:100"), on("web", "c", requires="db", after="db")
    world = cluster(*(replace(one, instances=None) if one.unit == u(per_node) else one for one in specs))
    world.run(SEC)
    if is_up:
        systemctl(world, "c", "start", "web")
        world.run(SEC)
    for name in HOMES:
        behave(world, name, start_usec=SLOW_USEC, stop_usec=SLOW_USEC)
    return world


def run_command(world: CheckedWorld, command: str) -> Call:
    program, verb, name = command.split()
    if program == "systemctl":
        return world.systemctl(HOMES[name], verb, u(name))
    request = StartUnits if verb == "start" else StopUnits
    return world.synodctl("a", request(unit=u(name), is_waiting=False))


@pytest.mark.parametrize("per_node", ["", *HOMES])
@pytest.mark.parametrize("later_usec", MOMENTS)
def test_the_later_command_wins(per_node: str, later_usec: int) -> None:
    wrong = []
    for first, second in PAIRS:
        world = slow_pair(per_node, is_up=not first.startswith(AT_REST))
        run_command(world, first)
        world.run(later_usec)
        call = run_command(world, second)
        world.run(5 * SLOW_USEC)
        _, verb, name = second.split()
        if (call.status, where(world, name)) != (0, "" if verb == "stop" else HOMES[name]):
            wrong.append((first, second, call.answer))
    assert not wrong


@pytest.mark.parametrize("per_node", ["", "db"])
@pytest.mark.parametrize(
    ("first", "second", "place"),
    [
        ("systemctl stop db", "synodctl start web", "b"),
        ("synodctl stop db", "systemctl start db", "b"),
        ("systemctl restart db", "synodctl stop db", ""),
    ],
)
def test_also_when_an_agent_dies_in_between(per_node: str, first: str, second: str, place: str) -> None:
    world = slow_pair(per_node)
    run_command(world, first)
    world.run(100 * MSEC)
    world["b"].kill_agent()
    if second.startswith("systemctl"):  # else the command comes while there is no agent
        world.run(600 * MSEC)
    run_command(world, second)
    world.run(10 * SLOW_USEC)
    assert where(world, "db") == place


@pytest.mark.parametrize("is_agent_first", [True, False])
@pytest.mark.parametrize("first", ["synodctl start db", "systemctl restart db"])
def test_a_stop_of_a_unit_without_a_hold_outlives_its_agent(first: str, *, is_agent_first: bool) -> None:
    world = slow_pair(is_up=False)
    if "restart" in first:
        systemctl(world, "b", "start", "db")
    run_command(world, first)
    world.run(SLOW_USEC // 2)
    if is_agent_first:
        world["b"].is_agent_wanted = False
        world["b"].kill_agent()
        systemctl(world, "b", "stop", "db")
        world["b"].is_agent_wanted = True
        world["b"].start_agent()
    else:
        run_command(world, "systemctl stop db")
        world.run(100 * MSEC)
        world["b"].kill_agent()
    world.run(5 * SLOW_USEC)
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("", 1)


def test_a_stop_of_the_cluster_s_own_is_no_end_for_the_next_agent() -> None:
    world = slow_pair()
    run_command(world, "synodctl stop web")
    world.run(100 * MSEC)
    run_command(world, "synodctl start web")
    world.run(100 * MSEC)
    world["c"].kill_agent()
    world.run(5 * SLOW_USEC)
    assert where(world, "web") == "c"


def test_a_new_agent_does_not_undo_a_restart_with_an_earlier_stop() -> None:
    world = slow_pair()
    run_command(world, "synodctl stop db")
    world.run(100 * MSEC)
    world["b"].kill_agent()
    restart = world.wait(run_command(world, "systemctl restart db"))
    assert (restart.status, where(world, "db")) == (0, "b")


def test_a_second_stop_is_a_request_like_the_first() -> None:
    world = slow_pair()
    for verb in ("stop", "start"):
        systemctl(world, "b", verb, "db")
    run_command(world, "systemctl stop db")
    world.run(100 * MSEC)
    assert row(world, "db").desired is Desired.STOPPED


@pytest.mark.parametrize("later_usec", MOMENTS)
@pytest.mark.parametrize("is_move_first", [True, False])
def test_a_restart_does_not_hold_up_a_move(later_usec: int, *, is_move_first: bool) -> None:
    world = slow_pair(spare="a")
    calls = []
    for is_move in (is_move_first, not is_move_first):
        move = MoveTo(unit=u("db"), node=NodeName("a"))
        calls.append(world.synodctl("a", move) if is_move else run_command(world, "systemctl restart db"))
        world.run(later_usec)
    world.run(5 * SLOW_USEC)
    assert (where(world, "db"), where(world, "web")) == ("a", "c")
    assert [call.status for call in calls] == [0, 0]


def test_a_start_from_elsewhere_ends_when_what_it_is_part_of_is_stopped() -> None:
    world = cluster(on("db", "b"), on("web", "c", part_of="db", after="db"))
    behave(world, "web", start_usec=SLOW_USEC)
    systemctl(world, "b", "start", "db")
    start = world.systemctl("a", "start", u("web"))
    world.run(SLOW_USEC // 2)
    run_command(world, "systemctl stop db")
    world.run(2 * SLOW_USEC)
    assert (start.status, where(world, "web")) == (1, "")


@pytest.mark.parametrize("has_agent", [True, False])
@pytest.mark.parametrize("stopped", ["db", "web db"])
def test_a_start_right_after_its_provider_has_stopped_can_be_stopped(stopped: str, has_agent: bool) -> None:
    """What the provider has taken along was down before this start was made."""
    world = slow_pair()
    for name in HOMES:
        behave(world, name, stop_usec=MSEC)
    for name in stopped.split():
        systemctl(world, HOMES[name], "stop", name)
    start = run_command(world, "systemctl start web")
    world.run(300 * MSEC)
    if not has_agent:
        world["c"].kill_agent()
    run_command(world, "systemctl stop web")
    world.run(5 * SLOW_USEC)
    assert (start.status, where(world, "db"), where(world, "web")) == (1, "b", "")


def wanting_pair(per_node: str) -> CheckedWorld:
    specs = on("db", "b"), on("web", "c", wants="db", after="db")
    world = cluster(*(replace(one, instances=None) if one.unit == u(per_node) else one for one in specs))
    systemctl(world, "c", "start", "web")
    world.run(SEC)
    behave(world, "web", stop_usec=SLOW_USEC)
    behave(world, "db", stop_usec=2 * SLOW_USEC)
    return world


@pytest.mark.parametrize("per_node", ["", *HOMES])
@pytest.mark.parametrize("stop", ["systemctl stop db", "synodctl stop db"])
@pytest.mark.parametrize(("is_stop_later", "place"), [(True, ""), (False, "b")])
def test_a_restart_pulls_in_what_it_wants_when_it_is_typed(
    per_node: str, stop: str, is_stop_later: bool, place: str
) -> None:
    world, calls = wanting_pair(per_node), []
    for command in ("systemctl restart web", stop)[:: 1 if is_stop_later else -1]:
        calls.append(run_command(world, command))
        world.run(SLOW_USEC // 2)
    world.run(5 * SLOW_USEC)
    assert ([call.status for call in calls], where(world, "db"), where(world, "web")) == ([0, 0], place, "c")


def test_a_start_that_waits_in_pid_1_for_a_command_leaves_it_the_start_lock() -> None:
    """web comes back after the barrier of db's restart, just before the gate of that asks."""
    world = cluster(on("db", "b"), on("web", "b", requires="db", after="db", serialize="db"))
    behave(world, "db", is_brief=True)
    systemctl(world, "b", "start", "web")
    world.run(SEC)
    assert world.wait(world.systemctl("b", "restart", u("db")), 5 * SEC).status == 0
    world.run(SEC)
    assert where(world, "web") == "b"


def test_a_start_lock_that_is_being_released_lets_nothing_start() -> None:
    world = cluster(on("db", "b"), on("web", "c", serialize="db"))
    behave(world, "web", start_usec=SLOW_USEC)
    world.systemctl("c", "start", u("web"))
    world.run(SLOW_USEC // 2)
    node = node_of(world, "c")
    locks, grant = node._components.exclusive._start_locks, node.view.grant(u("web"))
    assert grant is not None
    assert locks.try_acquire(u("web"), grant)
    locks.release(u("web"), grant)
    assert not locks.try_acquire(u("web"), grant)


def test_the_first_instance_that_is_up_does_not_release_the_second_s_start_lock() -> None:
    world = cluster(on("db", "a", "b", instances=2), on("web", "c", serialize="db"))
    behave(world, "db", "a", start_usec=SEC)
    behave(world, "db", "b", start_usec=3 * SEC)
    world.run(2 * SEC)
    order = Order(world)
    world.synodctl("c", StartUnits(unit=u("db"), is_waiting=False))
    world.run(SEC // 2)
    assert systemctl(world, "c", "start", "web").status == 0
    assert order.index("db activating b") < order.index("db active a"), "they do not wait for each other"
    assert order.index("db active b") < order.index("web activating")


def test_a_failure_releases_the_start_lock_though_restart_tries_again() -> None:
    world = cluster(on("db", "b"), on("web", "c", serialize="db"))
    behave(world, "db", failures=1000, restart_usec=SEC)
    world.systemctl("b", "start", u("db"))
    world.run(SEC // 2)
    assert world.wait(world.systemctl("c", "start", u("web")), 3 * SEC).status == 0


def test_a_gate_that_opens_again_before_restart_tries_takes_the_start_lock_once() -> None:
    db = on("db", "b", requires="disk", after="disk", serialize="web")
    world = cluster(on("disk", "a"), db, on("web", "c"))
    behave(world, "db", failures=1, restart_usec=5 * SEC)
    world.synodctl("a", StartUnits(unit=u("db"), is_waiting=False))
    world.run(2 * SEC)
    entries = len(world.log.committed)
    world["a"].services.crash(u("disk"))
    world.run(6 * SEC)
    assert (where(world, "db"), len(world.log.committed) < entries + 20) == ("b", True)


def test_a_unit_stopped_with_another_during_its_start_keeps_no_start_lock() -> None:
    world = cluster(on("disk", "a"), on("db", "b", part_of="disk"), on("web", "c", serialize="db"))
    behave(world, "db", start_usec=3 * SEC)
    systemctl(world, "a", "start", "disk")
    world.synodctl("a", StartUnits(unit=u("db"), is_waiting=False))
    world.run(SEC)
    systemctl(world, "a", "stop", "disk")
    assert world.wait(world.systemctl("c", "start", u("web")), 5 * SEC).status == 0


def test_a_running_unit_needs_no_start_lock_to_have_its_gate_opened_again() -> None:
    world = cluster(on("db", "b"), on("web", "c", after="db", serialize="db"))
    systemctl(world, "c", "start", "web")
    systemctl(world, "b", "start", "db")
    world.run(SEC)
    entries = len(world.log.committed)
    world.run(SEC)
    assert len(world.log.committed) == entries
    assert u("web") in node_of(world, "c").view.open_gates


def test_a_restart_of_a_unit_that_is_starting_behind_a_closed_gate_is_no_exit() -> None:
    world = cluster(on("db", "b"), on("web", "c", after="db"))
    for name in HOMES:
        behave(world, name, start_usec=SLOW_USEC)
    for name in ("web", "db"):
        world.synodctl("a", StartUnits(unit=u(name), is_waiting=False))
        world.run(300 * MSEC)
    systemctl(world, "c", "restart", "web")
    world.run(3 * SLOW_USEC)
    assert where(world, "web") == "c"
