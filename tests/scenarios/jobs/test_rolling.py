# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl restart --rolling``."""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.events import ClientGone
from synod.engine.protocol.requests import (
    NoteCheckError,
    RestartUnits,
    StartUnits,
)
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    behave,
    cluster,
    on,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

ROLL = RestartUnits(unit=u("web"), is_rolling=True)
WEB = spec("web", instances=None)
CHECKED = spec("web", instances=None, health_check="check")


def running(*specs: UnitSpec) -> tuple[CheckedWorld, Order]:
    world = cluster(*specs)
    behave(world, "web", start_usec=300 * MSEC, stop_usec=300 * MSEC)
    world.run(3 * SEC)
    for one in specs:
        synodctl(world, "a", StartUnits(unit=one.unit, is_waiting=True))
    world.run(SEC)
    return world, Order(world)


def stopped(order: Order, name: str = "web") -> str:
    return "".join(line[-1] for line in order.lines if line.startswith(f"{name} deactivating"))


def roll_until(world: CheckedWorld, order: Order, node: str) -> Call:
    """Begin a rolling restart on c, and wait until the instance on a node is up again."""
    call = world.synodctl("c", ROLL)
    world.run_until(lambda: f"web active {node}" in order.lines, "the instance is back")
    world.run(100 * MSEC)
    return call


@pytest.mark.parametrize("instances", [None, 3])
def test_one_instance_is_down_at_a_time_and_a_dependent_keeps_running(instances: int | None) -> None:
    world, order = running(spec("web", instances=instances), on("app", "a", requires="web", after="web"))
    assert synodctl(world, "b", ROLL).status == 0
    steps = [line for line in order.lines if line.startswith(("web deactivating", "web active"))]
    assert steps == [f"web {state} {node}" for node in "abc" for state in ("deactivating", "active")]
    assert stopped(order, "app") == ""


def test_the_node_of_a_role_comes_last() -> None:
    world, order = running(WEB, spec("role", binds_to="web", after="web", colocate_with="web", prefer="a:9"))
    assert synodctl(world, "b", ROLL).status == 0
    assert (stopped(order), stopped(order, "role"), where(world, "role")) == ("bca", "a", "a")


def test_each_step_waits_for_the_check() -> None:
    world, order = running(CHECKED)
    for machine in world.machines.values():
        machine.failing_checks[u("web")] = None
    call = world.synodctl("c", ROLL)
    for done in ("a", "ab", "abc"):
        world.run(20 * SEC)
        assert (stopped(order), call.status) == (done, None)
        world[done[-1]].failing_checks.clear()
    assert world.wait(call).status == 0


@pytest.mark.parametrize(
    ("cause", "text"),
    [
        ("check", "its health check failed (exit status 1)"),
        ("crash", "it did not stay up"),
        ("no program", "it is not checked: no such file"),
    ],
)
def test_it_stops_at_an_instance_that_is_not_healthy(cause: str, text: str) -> None:
    world, order = running(WEB if cause == "crash" else CHECKED)
    world["a"].failing_checks[u("web")] = None
    call = roll_until(world, order, "a")
    if cause == "crash":
        world["a"].services.crash(u("web"))
    elif cause == "no program":
        synodctl(world, "a", NoteCheckError(unit=u("web"), error="no such file"))
    assert world.wait(call, 100 * SEC).status == ExitStatus.FAILURE
    assert call.answer == f"restart of web.service failed (a: {text}); it was not restarted on b, c"
    world.run(10 * SEC)
    assert set(stopped(order)) == {"a"}


def test_it_stops_at_a_start_that_fails() -> None:
    world, order = running(WEB)
    behave(world, "web", "b", failures=1000)
    assert synodctl(world, "a", ROLL).status == ExitStatus.FAILURE
    assert (stopped(order), where(world, "web")) == ("ab", "ac")


def test_it_stops_if_an_earlier_instance_goes_down() -> None:
    world, order = running(WEB)
    call = roll_until(world, order, "b")
    behave(world, "web", "a", failures=1000)
    world["a"].services.crash(u("web"))
    assert world.wait(call).answer == "web.service is no longer up on a; it was not restarted on c"
    assert "c" not in stopped(order)


def test_the_outcome_is_unknown_if_the_agent_of_the_instance_is_replaced() -> None:
    world, order = running(CHECKED)
    call = roll_until(world, order, "a")
    world["a"].kill_agent()
    assert world.wait(call).status == ExitStatus.OUTCOME_UNKNOWN
    assert stopped(order) == "a"


def test_an_interrupted_command_begins_no_further_restart() -> None:
    world, order = running(WEB)
    agent = world["c"].agent
    assert agent is not None
    client = agent.ask(ROLL, lambda *_: None)
    world.run(SEC)
    agent.step(ClientGone(client=client))
    world.run(20 * SEC)
    assert (stopped(order), where(world, "web")) == ("a", "abc")


def test_a_second_request_is_refused() -> None:
    world, order = running(WEB)
    call = roll_until(world, order, "a")
    assert synodctl(world, "c", ROLL).status == ExitStatus.REFUSED
    assert (world.wait(call).status, stopped(order)) == (0, "abc")


@pytest.mark.parametrize(
    ("web", "text"),
    [
        (spec("web"), "has only one instance"),
        (spec("web", instances=None, is_floating=True), "has only one instance"),
        (spec("web", instances=None, nodes="a b"), "is up only on a"),
    ],
    ids=["exclusive", "floating", "per-node"],
)
def test_a_single_instance_is_refused(web: UnitSpec, text: str) -> None:
    world, _ = running(web)
    if not web.is_placed:
        systemctl(world, "b", "stop", "web")
    order, reply = Order(world), synodctl(world, "c", ROLL)
    world.run(2 * SEC)
    hint = "a rolling restart needs at least two; run: synodctl restart web.service"
    assert (reply.status, reply.answer) == (ExitStatus.REFUSED, f"web.service {text}, and {hint}")
    assert stopped(order) == ""
