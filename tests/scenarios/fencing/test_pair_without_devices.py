# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two machines and nothing else are never worse than one machine (docs/safety.md, 3.19 and 7.4)."""

from collections.abc import Callable

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.requests import ConfirmOff, HealthCheckFailed, MoveTo, StartUnits, StopUnits
from synod.model.spec import Reaction, UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    behave,
    cluster,
    said,
    spec,
    synodctl,
    systemctl,
    u,
    where,
    with_devices,
)

EITHER = pytest.mark.parametrize("home", "ab")
"""Node a has founded the cluster, and leads it."""


def other(name: str) -> str:
    return "b" if name == "a" else "a"


def pair(home: str, *others: UnitSpec, **keys: object) -> CheckedWorld:
    """Return a pair in which db and the other units run on ``home``."""
    world = cluster(spec("db", prefer=f"{home}:10", **keys), *others, nodes="ab")
    world.run(3 * SEC)
    for unit in (u("db"), *(one.unit for one in others)):
        assert synodctl(world, home, StartUnits(unit=unit, is_waiting=True)).status == 0
    world.run(2 * SEC)
    assert where(world, "db") == home
    return world


def alone(home: str, *others: UnitSpec, **keys: object) -> CheckedWorld:
    """Return such a pair some time after the idle node has lost its power."""
    world = pair(home, *others, **keys)
    world[other(home)].power_cut()
    world.run(20 * SEC)
    return world


def runs(world: CheckedWorld, node: str, name: str = "db") -> int:
    return world[node].services.runs(u(name))


def advice(world: CheckedWorld, node: str) -> str:
    return "\n".join(problem.text for problem in world.problems(node))


def confirm_off(world: CheckedWorld, node: str) -> int | None:
    return synodctl(world, other(node), ConfirmOff(node=NodeName(node))).status


def cut(world: CheckedWorld) -> None:
    world.network.isolate(lambda name: name == "a", tuple(world.machines))


def restart_agent(world: CheckedWorld, node: str) -> None:
    world[node].stop_agent(is_restart=True)
    world.run(20 * SEC)


def returns_quietly(world: CheckedWorld, home: str) -> None:
    """Bring the idle node back, and require that db goes on running."""
    before = runs(world, home)
    world[other(home)].power_on()
    world.run(45 * SEC)
    assert (where(world, "db"), runs(world, home)) == (home, before)
    assert synodctl(world, home, MoveTo(unit=u("db"), node=NodeName(other(home)))).status == 0
    becomes(world, lambda: where(world, "db") == other(home), "the idle node has rejoined")


# The idle node is lost


@EITHER
def test_the_loss_of_the_idle_node_stops_nothing(home: str) -> None:
    world = alone(home)
    assert (where(world, "db"), runs(world, home)) == (home, 1)
    returns_quietly(world, home)


@EITHER
@pytest.mark.parametrize("seconds", [1, 3, 6, 12, 30])
def test_an_outage_of_the_network_stops_nothing(home: str, seconds: int) -> None:
    world = pair(home)
    cut(world)
    world.run(seconds * SEC)
    world.network.heal_all()
    world.run(20 * SEC)
    assert (where(world, "db"), runs(world, home), runs(world, other(home))) == (home, 1, 0)


@EITHER
@pytest.mark.parametrize("delay_msec", [0, 300, 3000, 20_000])
def test_a_unit_that_crashes_is_started_again(home: str, delay_msec: int) -> None:
    world = pair(home)
    world[other(home)].power_cut()
    world.run(delay_msec * MSEC)
    for _ in range(5):  # more than FailureLimit=
        world[home].services.crash(u("db"))
        becomes(world, lambda: where(world, "db") == home, "db runs again", 10 * SEC)
    returns_quietly(world, home)


@EITHER
def test_a_unit_that_cannot_start_is_retried_with_pauses(home: str) -> None:
    world = alone(home)
    behave(world, "db", failures=1000)
    world[home].services.crash(u("db"))
    world.run(130 * SEC)
    assert 5 < 1000 - world[home].behaviours[u("db")].failures < 15
    behave(world, "db", failures=0)
    becomes(world, lambda: where(world, "db") == home, "db runs again", 65 * SEC)


@EITHER
@pytest.mark.parametrize("key", ["requires", "binds_to"])
def test_a_dependent_comes_back_with_its_provider(home: str, key: str) -> None:
    world = alone(home, spec("web", colocate_with="db", after="db", **{key: "db"}))
    world[home].services.crash(u("db"))
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web")) == (home, home)
    world[home].services.crash(u("web"))
    becomes(world, lambda: where(world, "web") == home, "web runs again", 10 * SEC)


def test_a_unit_that_opts_out_stays_down_until_it_is_started() -> None:
    world = alone("a", when_failed=Reaction.IGNORE)
    world["a"].services.crash(u("db"))
    world.run(70 * SEC)
    assert where(world, "db") == ""
    assert systemctl(world, "a", "start", "db").status == 0
    assert where(world, "db") == "a"
    returns_quietly(world, "a")


@EITHER
def test_a_failed_health_check_restarts_the_unit(home: str) -> None:
    world = alone(home)
    synodctl(world, home, HealthCheckFailed(unit=u("db"), reason="exit status 7"))
    becomes(world, lambda: (where(world, "db"), runs(world, home)) == (home, 2), "db was restarted")


@EITHER
@pytest.mark.parametrize("has_new_agent", [False, True])
def test_systemctl_works_on_the_node_of_the_unit(home: str, has_new_agent: bool) -> None:
    world = alone(home, spec("web", colocate_with="db", requires="db", after="db"))
    if has_new_agent:
        restart_agent(world, home)
    assert systemctl(world, home, "restart", "db").status == 0
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "web"), runs(world, home)) == (home, home, 2)
    assert systemctl(world, home, "stop", "db").status == 0
    world.run(70 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "")
    assert systemctl(world, home, "start", "web").status == 0
    assert (where(world, "db"), where(world, "web")) == (home, home)
    returns_quietly(world, home)


@EITHER
@pytest.mark.parametrize("has_new_agent", [False, True])
def test_a_stop_outlasts_the_return_of_the_idle_node(home: str, has_new_agent: bool) -> None:
    world = alone(home)
    assert systemctl(world, home, "stop", "db").status == 0
    if has_new_agent:
        restart_agent(world, home)
    world[other(home)].power_on()
    world.run(60 * SEC)
    assert (where(world, "db"), runs(world, home)) == ("", 1)


@EITHER
@pytest.mark.parametrize("restart_usec", [None, 100 * MSEC])
@pytest.mark.parametrize("end", [restart_agent, lambda world, node: world[node].kill_agent()])
def test_a_new_agent_recovers_the_unit_too(
    home: str, restart_usec: int | None, end: Callable[[CheckedWorld, str], None]
) -> None:
    world = alone(home)
    behave(world, "db", restart_usec=restart_usec)
    end(world, home)
    world.run(SEC)
    assert runs(world, home) == 1
    world[home].services.crash(u("db"))
    becomes(world, lambda: where(world, "db") == home, "db runs again", 10 * SEC)
    returns_quietly(world, home)


@EITHER
def test_a_broken_disk_of_the_idle_node_stops_nothing(home: str) -> None:
    world = pair(home)
    world[other(home)].disk.is_broken = True
    world[home].services.crash(u("db"))
    world.run(20 * SEC)
    assert (where(world, "db"), runs(world, home)) == (home, 2)
    assert f"'{other(home)}' is connected but does not vote" in advice(world, home)


def test_a_unit_that_demands_a_quorum_stops() -> None:
    assert where(alone("a", stops_without_quorum=True), "db") == ""


@EITHER
@pytest.mark.parametrize("delay_usec", [0, 2000, 5000, 10_000])
@pytest.mark.parametrize("has_new_agent", [False, True])
def test_a_partition_during_a_release_causes_no_second_copy(
    home: str, delay_usec: int, has_new_agent: bool
) -> None:
    """The simulator's checker fails the test if db runs twice."""
    world = pair(home, failure_limit=1)
    world[home].services.crash(u("db"))
    world.run_until(lambda: bool(said(world[home], MessageId.UNIT_STOPPED, "db")), "the release is proposed")
    world.run(delay_usec)
    world.network.cut_one_way(NodeName(other(home)), NodeName(home))
    if has_new_agent:
        world[home].kill_agent()
    world.run(40 * SEC)
    world.systemctl(home, "start", u("db"))
    world.run(10 * SEC)
    world.network.heal_all()
    world.run(10 * SEC)
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs")


@EITHER
def test_a_refused_command_names_confirm_off(home: str) -> None:
    world = alone(home)
    call = synodctl(world, home, StopUnits(unit=u("db"), is_waiting=True))
    assert call.status == ExitStatus.NOT_QUORATE
    assert f"synodctl confirm-off {other(home)}" in call.answer
    assert confirm_off(world, other(home)) == 0
    assert runs(world, home) == 1
    world[home].shut_down(is_reboot=True)
    becomes(world, lambda: world[home].boots == 2 and where(world, "db") == home, "it works alone", 60 * SEC)


# The active node is lost


@EITHER
@pytest.mark.parametrize("has_new_agent", [False, True])
def test_confirm_off_takes_over_and_the_other_node_rejoins(home: str, has_new_agent: bool) -> None:
    world, survivor = pair(home), other(home)
    world[home].power_cut()
    world.run(30 * SEC)
    if has_new_agent:
        restart_agent(world, survivor)
    assert where(world, "db") == ""
    assert f"synodctl confirm-off {home}" in advice(world, survivor)
    assert "--force" not in advice(world, survivor)
    assert confirm_off(world, home) == 0
    becomes(world, lambda: where(world, "db") == survivor, "db is taken over", 2 * SEC)
    returns_quietly(world, survivor)


@EITHER
def test_confirm_off_is_refused_for_a_node_that_answers(home: str) -> None:
    world = pair(home)
    assert confirm_off(world, home) == ExitStatus.REFUSED
    world.run(5 * SEC)
    assert (where(world, "db"), runs(world, home)) == (home, 1)


@EITHER
def test_a_node_that_boots_after_a_takeover_starts_nothing_while_it_is_cut_off(home: str) -> None:
    world = pair(home)
    world[home].power_cut()
    world.run(5 * SEC)
    assert confirm_off(world, home) == 0
    cut(world)
    world[home].power_on()
    world.run(60 * SEC)
    assert where(world, "db") == other(home)


@EITHER
@pytest.mark.parametrize("first", "ab")
def test_the_unit_runs_again_after_a_blackout(home: str, first: str) -> None:
    world = pair(home)
    for machine in world.machines.values():
        machine.power_cut()
    world.run(SEC)
    world[first].power_on()
    world.run(60 * SEC)
    assert "leave" not in advice(world, first)
    world[other(first)].power_on()
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs")


@EITHER
def test_a_node_whose_pid_1_hangs_is_reset(home: str) -> None:
    world = pair(home)
    world[home].hang_manager(600 * SEC)
    becomes(world, lambda: where(world, "db") == other(home), "db is taken over", 75 * SEC)


@EITHER
def test_a_node_that_cannot_stop_a_unit_is_reset_if_the_unit_asks_for_that(home: str) -> None:
    world = pair(home, fences_when_stuck=True)
    behave(world, "db", home, stuck=1000)
    assert synodctl(world, home, MoveTo(unit=u("db"), node=NodeName(other(home)))).status == 0
    becomes(world, lambda: where(world, "db") == other(home), "db is taken over", 60 * SEC)


@EITHER
def test_a_shutdown_with_a_failed_stop_ends_with_a_takeover(home: str) -> None:
    world = pair(home)
    behave(world, "db", home, stuck=1000)
    world[home].shut_down(is_reboot=False)
    becomes(world, lambda: where(world, "db") == other(home), "db is taken over", 400 * SEC)


# Maintenance


@EITHER
@pytest.mark.parametrize("leaving", "ab")
def test_either_node_can_be_shut_down_while_the_other_works(home: str, leaving: str) -> None:
    world, stays = pair(home), other(leaving)
    world[leaving].shut_down(is_reboot=False)
    becomes(world, lambda: not world[leaving].is_on and where(world, "db") == stays, "db runs")
    assert synodctl(world, stays, StopUnits(unit=u("db"), is_waiting=True)).status == 0
    assert synodctl(world, stays, StartUnits(unit=u("db"), is_waiting=True)).status == 0
    returns_quietly(world, stays)


@EITHER
def test_the_agents_can_be_restarted_one_after_the_other(home: str) -> None:
    world = pair(home)
    for name in "ab":
        restart_agent(world, name)
    world[other(home)].power_cut()
    world.run(20 * SEC)
    assert (where(world, "db"), runs(world, home)) == (home, 1)
    assert confirm_off(world, other(home)) == 0


# One machine does not return after a blackout


@EITHER
@pytest.mark.parametrize("survivor", "ab")
def test_a_node_that_has_booted_alone_continues_when_that_is_forced(home: str, survivor: str) -> None:
    world, lost = pair(home), NodeName(other(survivor))
    for machine in world.machines.values():
        machine.power_cut()
    world[survivor].power_on()
    world.run(20 * SEC)
    assert f"synodctl confirm-off {lost} --force --yes" in advice(world, survivor)
    assert (confirm_off(world, lost), where(world, "db")) == (ExitStatus.NOT_QUORATE, "")
    assert synodctl(world, survivor, ConfirmOff(node=lost, is_forced=True)).status == 0
    becomes(world, lambda: where(world, "db") == survivor, "db runs")
    returns_quietly(world, survivor)


@pytest.mark.parametrize("cause", ["shutdown", "devices"])
def test_that_is_refused_if_the_other_may_have_continued_without_an_administrator(cause: str) -> None:
    world = pair("a")
    if cause == "devices":
        with_devices(world, "a", "works", "b")
        world["a"].power_cut()
    else:
        world["a"].shut_down(is_reboot=False)
    becomes(world, lambda: where(world, "db") == "b", "b continues alone", 60 * SEC)
    world["b"].power_cut()
    world["a"].power_on()
    world.run(20 * SEC)
    assert "confirm-off" not in advice(world, "a")
    forced = synodctl(world, "a", ConfirmOff(node=NodeName("b"), is_forced=True))
    assert forced.status == ExitStatus.NOT_QUORATE


# The health of a node that is alone


@EITHER
def test_the_health_tells_a_lost_spare_from_a_lost_service(home: str) -> None:
    world = alone(home)
    assert "db.service" not in advice(world, home)
    behave(world, "db", failures=1000)
    world[home].services.crash(u("db"))
    world.run(10 * SEC)
    assert "db.service is down" in advice(world, home)
    world = pair(home)
    world[home].power_cut()
    world.run(20 * SEC)
    assert f"db.service may be down: it was last seen on {home}" in advice(world, other(home))
