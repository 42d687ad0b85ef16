# SPDX-License-Identifier: LGPL-2.1-or-later
"""NodeCheck=: a check that runs on all candidates decides where exclusive and floating units run."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import (
    Drain,
    MoveTo,
    NoteCheckError,
    PauseAll,
    RestartUnits,
    StartUnits,
    StopUnits,
)
from synod.model.spec import UnitSpec
from tests.scenarios.floating.groups import isolate
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    row,
    spec,
    state,
    synodctl,
    u,
    where,
)

KINDS = {"exclusive": {}, "floating": {"instances": None, "is_floating": True}}
both_kinds = pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)
TIMING = {"health_check": "true", "health_interval_usec": SEC, "health_threshold": 2, "health_rise": 2}
CHECK = spec("check", instances=None, node_check="fit", **TIMING)


def passing(world: CheckedWorld, nodes: str) -> None:
    for name, machine in world.machines.items():
        machine.failing_checks = {} if name in nodes else {u("check"): None}


def started(fit: str, nodes: str = "abc", **keys: object) -> CheckedWorld:
    return started_with([CHECK], fit, nodes, **keys)


def started_with(others: list[UnitSpec], fit: str, nodes: str = "abc", **keys: object) -> CheckedWorld:
    world = cluster(*others, spec("web", wants="check", **keys), nodes=nodes)
    passing(world, fit)
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=bool(fit))).status == 0
    world.run(4 * SEC)
    return world


def moves_to(world: CheckedWorld, nodes: str, usec: int = 3 * SEC) -> None:
    becomes(world, lambda: where(world, "web") == nodes, f"web runs on '{nodes}'", usec)


def stays(world: CheckedWorld, nodes: str, usec: int = 15 * SEC) -> None:
    order = Order(world)
    world.run(usec)
    assert where(world, "web") == nodes
    assert [line for line in order.lines if line.startswith("web")] == []


@both_kinds
def test_a_unit_follows_the_only_node_that_passes(kind: dict[str, object]) -> None:
    world = started("b", where="fit=1", **kind)
    assert where(world, "web") == "b"
    for node in "caba":  # more often than FailureLimit=, which must not count
        passing(world, "")
        moves_to(world, "")
        world.run(5 * SEC)
        passing(world, node)
        moves_to(world, node)
    assert row(world, "web").fail_counts == {}
    assert where(world, "check") == "abc"


@both_kinds
def test_a_start_stays_in_force_until_a_node_passes(kind: dict[str, object]) -> None:
    world = started("", where="fit=1", **kind)
    stays(world, "", 120 * SEC)
    passing(world, "c")
    moves_to(world, "c")


@both_kinds
def test_a_result_counts_only_in_a_row_and_only_a_change_is_logged(kind: dict[str, object]) -> None:
    world = started("a", where="fit=1", **kind)
    world.run(10 * SEC)
    applied = state(world).applied
    for nodes in "bababa":
        passing(world, nodes)
        stays(world, "a", SEC)
    assert state(world).applied == applied


@both_kinds
@pytest.mark.parametrize("fails_back", [True, False])
def test_a_recovered_node_gets_the_unit_back(kind: dict[str, object], fails_back: bool) -> None:
    world = started("abc", where="fit=1", prefer="a:20 b:10", fails_back=fails_back, **kind)
    if not fails_back and where(world, "web") != "a":  # the first node to pass may get an exclusive unit
        assert synodctl(world, "a", MoveTo(unit=u("web"), node=NodeName("a"))).status == 0
    moves_to(world, "a")
    passing(world, "bc")
    moves_to(world, "b")
    passing(world, "abc")
    moves_to(world, "a" if fails_back else "b")
    stays(world, "a" if fails_back else "b")


@both_kinds
def test_a_weight_moves_the_unit_only_to_a_better_node(kind: dict[str, object]) -> None:
    world = started("abc", prefer="a:101 b:100 fit=1:2", fails_back=True, stickiness=0, **kind)
    for nodes, home in (("bc", "b"), ("c", "a"), ("", "a"), ("b", "b"), ("ab", "a")):
        passing(world, nodes)
        moves_to(world, home)
        stays(world, home, 5 * SEC)


@both_kinds
def test_a_move_lasts_until_a_result_changes(kind: dict[str, object]) -> None:
    world = started("abc", where="fit=1", prefer="a:20", fails_back=True, **kind)
    assert synodctl(world, "a", MoveTo(unit=u("web"), node=NodeName("c"))).status == 0
    moves_to(world, "c")
    for machine in world.machines.values():
        machine.kill_agent()
        stays(world, "c", 8 * SEC)
    passing(world, "bc")
    world.run(4 * SEC)
    passing(world, "abc")
    moves_to(world, "a")


@both_kinds
def test_a_node_is_unfit_after_a_boot_and_without_its_check(kind: dict[str, object]) -> None:
    world = started("b", where="fit=1", **kind)
    passing(world, "")
    world["b"].power_cut()
    world["b"].power_on()
    stays(world, "", 40 * SEC)
    passing(world, "b")
    moves_to(world, "b")
    synodctl(world, "a", StopUnits(unit=u("check"), is_waiting=True))
    moves_to(world, "")


@both_kinds
def test_a_pause_keeps_the_unit(kind: dict[str, object]) -> None:
    world = started("a", where="fit=1", **kind)
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    passing(world, "b")
    stays(world, "a")
    assert synodctl(world, "a", PauseAll(is_paused=False)).status == 0
    moves_to(world, "b")


@both_kinds
def test_a_new_condition_stops_nothing_before_there_is_a_result(kind: dict[str, object]) -> None:
    world = cluster(spec("web", prefer="a:10", **kind))
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    world.specs |= {one.unit: one for one in (CHECK, spec("web", where="fit=1", **kind))}
    for machine in world.machines.values():
        machine.reload(dict(world.specs))
    stays(world, "a")
    assert synodctl(world, "a", StartUnits(unit=u("check"), is_waiting=True)).status == 0
    stays(world, "a")


def test_the_attribute_goes_with_its_check_and_stops_nothing() -> None:
    world = started("a", where="fit=1")
    world.specs[u("check")] = spec("check", instances=None)
    for machine in world.machines.values():
        machine.reload(dict(world.specs))
    stays(world, "a")
    assert [node.attribute("fit") for node in state(world).nodes.values()] == [None] * 3


def test_a_shutdown_is_no_failed_check() -> None:
    world = started("abc", where="fit=1", shutdown_wait_usec=None)
    home = where(world, "web")
    behave(world, "web", stop_usec=2 * SEC)
    world[home].shut_down(is_reboot=False)
    world.run(30 * SEC)
    assert where(world, "web") == ""
    assert state(world).nodes[NodeName(home)].attribute("fit") == "1"


def test_an_instance_of_a_per_node_unit_runs_while_its_node_passes() -> None:
    world = started("ab", where="fit=1", instances=None)
    for nodes in ("ab", "bc", "", "abc"):
        passing(world, nodes)
        moves_to(world, nodes)


def test_the_election_waits_for_the_first_result_of_a_better_node() -> None:
    world = cluster(CHECK, spec("web", wants="check", where="fit=1", prefer="a:1", **KINDS["floating"]))
    behave(world, "check", "a", start_usec=2 * SEC)
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    assert where(world, "web") == "a"


def test_a_floating_unit_follows_the_results_without_a_quorum() -> None:
    world = started("a", "abcde", where="fit=1", **KINDS["floating"])
    for name in "cde":
        world[name].power_cut()
    world.run(20 * SEC)
    passing(world, "b")
    moves_to(world, "b")
    world["b"].kill_agent()  # the log of the next agent says that b fails
    stays(world, "b")
    isolate(world, "b")
    passing(world, "")
    moves_to(world, "")


def test_the_last_machine_of_a_pair_checks_itself_after_a_boot() -> None:
    world = started("a", "ab", where="fit=1", **KINDS["floating"])
    passing(world, "")
    for machine in world.machines.values():
        machine.power_cut()
    world["a"].power_on()
    stays(world, "", 30 * SEC)
    passing(world, "a")
    moves_to(world, "a")


@both_kinds
def test_a_failback_waits_for_its_delay_and_a_takeover_does_not(kind: dict[str, object]) -> None:
    keys = {"prefer": "a:20 b:10", "fails_back": True, "failback_delay_usec": 30 * SEC}
    world = started("ab", where="fit=1", **keys, **kind)
    for usec in (20 * SEC, 29 * SEC):  # a new failure begins the delay again
        passing(world, "b")
        moves_to(world, "b")
        world.run(2 * SEC)
        passing(world, "ab")
        stays(world, "b", usec)
    moves_to(world, "a", 4 * SEC)


@both_kinds
def test_a_delayed_failback_goes_to_the_best_node_in_one_move(kind: dict[str, object]) -> None:
    keys = {"prefer": "a:20 b:10", "fails_back": True, "failback_delay_usec": 10 * SEC}
    world = started("c", where="fit=1", **keys, **kind)
    passing(world, "bc")
    stays(world, "c", 6 * SEC)
    passing(world, "abc")
    stays(world, "c", 10 * SEC)
    moves_to(world, "a")
    stays(world, "a")


def test_a_new_leader_begins_the_delay_again() -> None:
    keys = {"prefer": "c:20", "fails_back": True, "failback_delay_usec": 20 * SEC}
    world = started("b", where="fit=1", **keys)
    passing(world, "bc")
    stays(world, "b", 10 * SEC)
    assert world.leader() is world["a"]
    world["a"].power_cut()
    stays(world, "b", 19 * SEC)
    moves_to(world, "c", 10 * SEC)


FOLLOWS = {"requires": "db", "after": "db", "colocate_with": "db"}


@both_kinds
@pytest.mark.parametrize(
    ("db", "web", "home"),
    [
        ({"prefer": "fit=1:10"}, {"fails_back": True}, "a"),
        ({"fails_back": True}, {"prefer": "fit=1:10"}, "a"),
        ({"prefer": "fit=1:10", "stickiness": 10}, {"fails_back": True}, "b"),
        ({"prefer": "fit=1:10", "stickiness": 5, "fails_back": True}, {"stickiness": 5}, "b"),
        ({"prefer": "fit=1:10", "stickiness": 4, "fails_back": True}, {"stickiness": 5}, "a"),
        ({"prefer": "fit=1:10", "failback_delay_usec": 60 * SEC}, {"fails_back": True}, "b"),
        ({"prefer": "fit=1:10"}, {"fails_back": True, "has_influence": False}, "b"),
        ({"fails_back": True}, {"prefer": "fit=1:10", "has_influence": False}, "b"),
        ({"prefer": "fit=1:10", "fails_back": True}, {"stickiness": 50, "has_influence": False}, "a"),
    ],
)
def test_the_whole_group_decides_on_a_failback(
    kind: dict[str, object], db: dict[str, object], web: dict[str, object], home: str
) -> None:
    world = started_with([CHECK, spec("db", **db, **kind)], "b", **FOLLOWS, **web, **kind)
    assert synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName("b"))).status == 0
    moves_to(world, "b")
    passing(world, "a")
    world.run(5 * SEC)
    stays(world, home)


@both_kinds
def test_the_check_of_a_per_node_unit_brings_its_follower_back(kind: dict[str, object]) -> None:
    db = spec("db", instances=None, where="fit=1", wants="check")
    world = started_with([CHECK, db], "ab", **FOLLOWS, prefer="a:10", fails_back=True, **kind)
    for nodes, home in (("b", "b"), ("ab", "a")) * 2:
        passing(world, nodes)
        moves_to(world, home, 10 * SEC)
        stays(world, home, 5 * SEC)


@both_kinds
@pytest.mark.parametrize("slow", ["db", "web"])
def test_a_result_during_a_failback_is_not_lost(kind: dict[str, object], slow: str) -> None:
    db = spec("db", where="fit=1", wants="check", prefer="a:20 b:10", **kind)
    world = started_with([CHECK, db], "c", **FOLLOWS, fails_back=True, **kind)
    behave(world, slow, "c", stop_usec=5 * SEC)
    passing(world, "bc")
    moves_to(world, "")
    passing(world, "abc")
    moves_to(world, "a", 10 * SEC)
    stays(world, "a")


# A node that has no result yet


SLOW = replace(CHECK, health_rise=15, health_threshold=15)


def rebooted(world: CheckedWorld, node: str) -> None:
    boots = world[node].boots
    world[node].shut_down(is_reboot=True)
    becomes(world, lambda: world[node].boots > boots and world.is_settled(NodeName(node)), "it is back")


@pytest.mark.parametrize("tester", ["db", "web"])
@pytest.mark.parametrize(("fit", "home"), [("abc", "b"), ("c", "c")])
def test_the_wait_for_a_node_lasts_until_its_first_result(tester: str, fit: str, home: str) -> None:
    keys: dict[str, dict[str, object]] = {"db": {}, "web": {}} | {tester: {"where": "fit=1"}}
    db = spec("db", wants="check", shutdown_wait_usec=None, **keys["db"])
    world = cluster(SLOW, db, spec("web", **FOLLOWS, **keys["web"]))
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    world.run(3 * SEC)
    assert synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName("b"))).status == 0
    moves_to(world, "b")
    passing(world, fit)
    rebooted(world, "b")
    stays(world, "", 10 * SEC)
    moves_to(world, home, 10 * SEC)


@both_kinds
@pytest.mark.parametrize("fit", ["bc", "c"])
def test_a_drain_waits_for_the_first_result_of_the_only_other_node(
    kind: dict[str, object], fit: str
) -> None:
    db = spec("db", **kind)
    world = started_with([SLOW, db], "bc", **FOLLOWS, where="fit=1", **kind)
    world.run(5 * SEC)
    rebooted(world, "b")
    moves_to(world, "c")
    passing(world, fit)
    world.run(SEC)
    assert any("could not fail over from c" in one.line for one in world.problems(NodeName("a")))
    drain = world.synodctl("a", Drain(node=NodeName("c"), is_drained=True, is_waiting=True))
    stays(world, "c", 8 * SEC)
    assert (world.wait(drain).status == 0) is ("b" in fit)
    assert where(world, "web") == fit.replace("c", "")


def break_check(world: CheckedWorld, node: str) -> None:
    """Act as the monitor does when it cannot execute the command."""
    world[node]._checking.clear()
    synodctl(world, node, NoteCheckError(unit=u("check"), error="no such file"))


@both_kinds
def test_a_node_that_cannot_run_its_check_yields_to_one_that_passes(kind: dict[str, object]) -> None:
    world = started("a", where="fit=1", **kind)
    break_check(world, "a")
    stays(world, "a")
    passing(world, "b")
    moves_to(world, "b")
    stays(world, "b")


@both_kinds
def test_a_command_that_no_node_can_run_stops_nothing(kind: dict[str, object]) -> None:
    world = started("abc", where="fit=1", **kind)
    home = where(world, "web")
    for node in home + "abc".replace(home, ""):
        break_check(world, node)
        stays(world, home, SEC)
    stays(world, home)


@both_kinds
@pytest.mark.parametrize("is_rolling", [True, False])
def test_a_restart_of_the_check_moves_nothing(kind: dict[str, object], is_rolling: bool) -> None:
    world = started("abc", where="fit=1", prefer="a:20 b:10", fails_back=True, **kind)
    moves_to(world, "a")
    order = Order(world)
    assert synodctl(world, "b", RestartUnits(unit=u("check"), is_rolling=is_rolling)).status == 0
    world.run(10 * SEC)
    assert [line for line in order.lines if line.startswith("web")] == []
    passing(world, "bc")
    moves_to(world, "b")


@both_kinds
@pytest.mark.parametrize("first", "abc")
def test_the_order_of_the_first_results_moves_nothing(kind: dict[str, object], first: str) -> None:
    world = cluster(CHECK, spec("web", wants="check", prefer="fit=1:100 b:10", fails_back=True, **kind))
    behave(world, "check", start_usec=SEC)
    behave(world, "check", first, start_usec=1000)
    world.run(3 * SEC)
    order = Order(world)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    world.run(10 * SEC)
    assert where(world, "web") == "b"
    assert [line for line in order.lines if line.startswith("web deactivating")] == []


def test_a_stopped_check_leaves_the_attribute_to_another_that_names_it() -> None:
    world = started_with([CHECK, replace(CHECK, unit=u("old"))], "a", where="fit=1")
    assert synodctl(world, "a", StartUnits(unit=u("old"), is_waiting=True)).status == 0
    world.run(4 * SEC)
    order = Order(world)
    assert synodctl(world, "a", StopUnits(unit=u("old"), is_waiting=True)).status == 0
    stays(world, "a")
    assert [line for line in order.lines if line.startswith("web")] == []
    assert synodctl(world, "a", StopUnits(unit=u("check"), is_waiting=True)).status == 0
    moves_to(world, "")
