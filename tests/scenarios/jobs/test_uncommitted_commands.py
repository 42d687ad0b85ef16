# SPDX-License-Identifier: LGPL-2.1-or-later
"""A second command before the first is committed: milliseconds later, or while there is no quorum."""

from dataclasses import replace
from functools import partial
from operator import eq
from typing import Final

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.messages import MessageId
from synod.engine.jobs.cancel import LINGER_USEC
from synod.engine.jobs.start import StartRequests
from synod.engine.jobs.stop import COMMIT_USEC
from synod.model.commands import Desired
from synod.model.unit_state import gate_of
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    behave,
    cluster,
    gate_text,
    leased_on,
    node_of,
    on,
    premise,
    row,
    said,
    systemctl,
    u,
    where,
)

MOMENTS: Final = range(0, 16 * MSEC, MSEC // 2)
"""From a command until its unit has begun."""
PAUSES: Final = (100 * MSEC, SEC, 3 * SEC, 15 * SEC)
"""Without a quorum: before the node is missed, before and after its lease ends, and when it is fenced."""


def pair(per_node: str = "", *up: str) -> CheckedWorld:
    """Return a cluster in which web on c requires db on b; ``per_node`` names one with Instances=all."""
    specs = on("db", "b"), on("web", "c", requires="db", after="db"), on("other", "c")
    world = cluster(*(replace(one, instances=None) if one.unit == u(per_node) else one for one in specs))
    for name in up:
        systemctl(world, "b" if name == "db" else "c", "start", name)
    world.run(SEC)
    behave(world, "db", start_usec=100 * MSEC)
    return world


def run_commands(world: CheckedWorld, *commands: tuple[str, int]) -> Call:
    """Type verbs for web on its node, each followed by a pause; return the last call."""
    calls = []
    for verb, pause in commands:
        calls.append(world.systemctl("c", verb, u("web")))
        world.run(pause)
    return calls[-1]


def cut_off(world: CheckedWorld) -> None:
    world.network.isolate(lambda name: name == "c", tuple(world.machines))


@pytest.mark.parametrize("per_node", ["", "db"])
@pytest.mark.parametrize("up", [(), ("db",), ("db", "other")])
def test_a_start_is_stopped_at_any_moment(per_node: str, up: tuple[str, ...]) -> None:
    """With another unit up the watchdog is armed already, and the gate opens with the commit."""
    wrong = []
    for later_usec in MOMENTS:
        world = pair(per_node, *up)
        run_commands(world, ("start", later_usec), ("stop", SEC))
        if where(world, "web") or said(world["c"], MessageId.UNIT_STARTED, "web"):
            wrong.append(later_usec)
    assert not wrong


@pytest.mark.parametrize("up", [(), ("db",)])
@pytest.mark.parametrize("stop_usec", [MSEC // 2, 3 * MSEC, 50 * MSEC])
def test_a_start_right_after_that_stop_is_made(up: tuple[str, ...], stop_usec: int) -> None:
    """The stop comes before the gate's request, before that is committed, and afterwards."""
    wrong = []
    for later_usec in range(MSEC // 2, 8 * MSEC, MSEC):
        world = pair("", *up)
        call = run_commands(world, ("start", stop_usec), ("stop", later_usec), ("start", SEC))
        is_lost = where(world, "web") != "c"
        # As synod-differences(7) says: the unit is up, and the agent has yet to close its gate for the stop.
        premise(not is_lost or call.ended > call.begun, "the start has to ask at the gate")
        if is_lost or (call.status != 0 and stop_usec < 10 * MSEC):
            wrong.append(later_usec)
    assert not wrong


def test_a_gate_without_a_start_does_not_stay_for_long() -> None:
    world = pair()
    run_commands(world, ("start", 50 * MSEC), ("stop", 500 * MSEC))
    assert gate_text(world["c"], "web") == ["the start was canceled"]


@pytest.mark.parametrize("seed", range(5))
def test_a_unit_that_has_begun_unseen_is_stopped_with_its_parts(seed: int) -> None:
    world = cluster(on("web", "c"), on("part", "b", part_of="web"), seed=seed)
    systemctl(world, "b", "start", "part")
    behave(world, "web", start_usec=SEC, stop_usec=MSEC // 10)
    run_commands(world, ("start", 50 * MSEC), ("stop", SEC))
    assert where(world, "web") + where(world, "part") == ""


@pytest.mark.parametrize("pause", PAUSES)
@pytest.mark.parametrize("up", [(), ("db",)])
def test_a_start_is_stopped_without_a_quorum(up: tuple[str, ...], pause: int) -> None:
    world = pair("", *up)
    cut_off(world)
    run_commands(world, ("start", pause), ("stop", pause))
    world.network.heal_all()
    world.run(5 * SEC)
    assert (row(world, "web").desired, world["c"].services.runs(u("web"))) == (Desired.STOPPED, 0)


@pytest.mark.parametrize("pause", PAUSES)
@pytest.mark.parametrize("verb", ["start", "restart"])
def test_a_stop_without_a_quorum_does_not_undo_a_later_start(verb: str, pause: int) -> None:
    world = pair("", "web")
    cut_off(world)
    call = run_commands(world, ("stop", pause), (verb, pause))
    world.network.heal_all()
    world.run(10 * SEC)
    assert where(world, "web") == "c"
    is_replaced = verb == "start" and 100 * MSEC < pause < COMMIT_USEC  # by the cluster's stop
    assert call.answer == ("canceled" if is_replaced else "done")


@pytest.mark.parametrize("pause", PAUSES)
def test_a_start_that_is_being_reverted_does_not_undo_a_later_start(pause: int) -> None:
    world = pair()
    behave(world, "db", start_usec=SEC)
    run_commands(world, ("start", 200 * MSEC))
    cut_off(world)
    call = run_commands(world, ("stop", pause), ("start", pause))
    world.network.heal_all()
    world.run(10 * SEC)
    assert (call.status, where(world, "web")) == (0, "c")


def test_a_start_that_joins_a_gate_just_before_the_log_has_the_request_is_made() -> None:
    """Updates about a start are delayed, so the agent must read the unit."""
    world = pair()
    cut_off(world)
    run_commands(world, ("start", 50 * MSEC), ("stop", 50 * MSEC))
    world.network.heal_all()
    world.run_until(lambda: row(world, "web").is_wanted, "the leader has committed the start")
    call = run_commands(world, ("start", 2 * SEC))
    assert (call.status, where(world, "web")) == (0, "c")


def test_a_start_that_joins_a_gate_at_the_end_of_its_stay_is_made() -> None:
    """The update about that start would arrive after the reply."""
    world = pair()
    call = run_commands(world, ("start", 50 * MSEC), ("stop", LINGER_USEC - 40 * MSEC), ("start", SEC))
    assert (call.status, where(world, "web")) == (0, "c")


def test_a_gate_that_stays_does_not_hold_up_a_start_from_another_node() -> None:
    world = pair()
    run_commands(world, ("start", 50 * MSEC), ("stop", 100 * MSEC))
    world.systemctl("a", "start", u("web"))
    world.run(60 * MSEC)
    assert where(world, "web") == "c"


def test_a_gate_that_has_hung_up_is_forgotten() -> None:
    world = pair()
    run_commands(world, ("start", 50 * MSEC), ("stop", 100 * MSEC))
    world.wait(world.systemctl("c", "stop", gate_of(u("web"))))
    lines: list[str] = []
    world.say = lines.append
    run_commands(world, ("start", SEC))
    assert sum("c -> Reply(" in line for line in lines) == 1, "to the new gate alone: db is up"


@pytest.mark.parametrize("seed", range(4))
def test_a_start_that_replaces_a_stop_arrives_before_the_cluster_stops_the_unit(seed: int) -> None:
    """From when the gate is closed: before that nobody hears of the start, see synod-differences(7)."""
    wrong = []
    for later_usec in range(0, 7 * MSEC, MSEC):
        world = cluster(on("web", "c"), seed=seed)
        gates = node_of(world, "c").view.open_gates
        systemctl(world, "c", "start", "web")
        world.run(SEC)
        world.systemctl("c", "stop", u("web"))
        world.run_until(partial(eq, gates, {}), "it is closed")
        world.run(later_usec)
        run_commands(world, ("start", 3 * SEC))
        if where(world, "web") != "c":
            wrong.append(later_usec)
    assert not wrong


def test_a_gate_that_never_asks_does_not_hold_up_the_stop(monkeypatch: pytest.MonkeyPatch) -> None:
    world = pair("", "web")
    monkeypatch.setattr(StartRequests, "handle", lambda *_: None)
    run_commands(world, ("stop", 5 * MSEC), ("start", COMMIT_USEC - SEC))
    premise(where(world, "web") == "c", "the start has replaced the stop")
    world.run(2 * SEC)
    assert where(world, "web") == ""


def test_a_gate_that_never_asks_does_not_hold_up_a_stop_on_lease_expiry() -> None:
    world = cluster(leased_on("web", "c"), leased_on("front", "b", requires="web", after="web"))
    systemctl(world, "b", "start", "front")
    behave(world, "front", stop_usec=10 * SEC)
    run_commands(world, ("stop", 100 * MSEC))
    cut_off(world)
    world.run(1400 * MSEC)
    run_commands(world, ("start", 10 * MSEC))
    premise(where(world, "web") == "c", "the start has replaced the stop")
    world.run(SEC)
    assert where(world, "web") == ""


def test_a_stop_that_another_node_s_request_supersedes_is_no_exit() -> None:
    """If the unit counted as finished, its dependents would continue without it."""
    world = cluster(on("web", "c"), on("front", "b", requires="web", after="web"))
    systemctl(world, "c", "start", "web")
    world.run(SEC)
    cut_off(world)
    run_commands(world, ("stop", 50 * MSEC))
    world.systemctl("b", "start", u("front"))
    world.run(100 * MSEC)
    world.network.heal_all()
    world.run(5 * SEC)
    assert (where(world, "web"), where(world, "front")) == ("c", "b")
    assert said(world["c"], MessageId.REQUEST_DROPPED, "web")


@pytest.mark.parametrize("seed", range(3))
def test_a_start_that_is_stopped_past_its_gate_was_not_skipped(seed: int) -> None:
    """If it counted as done, its dependent would start. The request is for the other unit."""
    db = on("db", "b", after="disk")
    world = cluster(db, on("web", "c", requires="db", after="db"), on("other", "b"), seed=seed)
    systemctl(world, "b", "start", "other")  # the watchdog is armed, so the gate opens with the grant
    world["b"].files.plain[u("disk")] = None
    behave(world, "disk", start_usec=2 * SEC)
    world.systemctl("b", "start", u("disk"))
    world.systemctl("b", "start", u("db"))
    world.run(500 * MSEC)
    start = world.systemctl("c", "start", u("web"))
    world.run(500 * MSEC)
    systemctl(world, "b", "stop", "db")
    world.run(3 * SEC)
    assert (start.status, where(world, "db"), where(world, "web")) == (0, "b", "c")
