# SPDX-License-Identifier: LGPL-2.1-or-later
"""With a quorum, a floating unit behaves like any unit with a single instance."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Drain, Leave, MoveTo, PauseAll, RestartUnits, StopUnits
from synod.engine.status.cluster import why
from synod.model.commands import DrainNode
from synod.model.snapshot import decode_state, encode_state
from synod.planner.whatif.operations import predict
from tests.scenarios.floating.groups import VIP, floating, needing, running, serving, shaped, started, stays
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    node_of,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

A, B, C = map(NodeName, "abc")
SHAPES = pytest.mark.parametrize("shape", ["alone", "per-node", "group"])


def problems(world: CheckedWorld, node: str = "a") -> str:
    return "; ".join(one.line for one in world.problems(node) if "hardware watchdog" not in one.line)


@pytest.mark.parametrize(("caller", "shape"), [("b", "alone"), ("a", "per-node"), ("a", "group")])
def test_systemctl_starts_one_instance_on_the_preferred_node_and_stops_it(caller: str, shape: str) -> None:
    world = cluster(*shaped(shape, prefer="b:10"))
    behave(world, "proxy", "b", start_usec=SEC)
    world.run(3 * SEC)
    assert systemctl(world, caller, "start", "proxy" if shape == "group" else VIP).status == 0
    stays(world, "b")
    assert problems(world) == ""
    assert systemctl(world, "c", "start", VIP).status == 0
    assert systemctl(world, "b", "stop", VIP).status == 0
    stays(world, "")
    assert where(world, "proxy") == ("abc" if shape == "per-node" else "")
    assert problems(world) == ""
    assert systemctl(world, caller, "start", VIP).status == 0
    becomes(world, lambda: serving(world) == "b", "the group is back")


def test_a_stop_during_the_start_is_a_request() -> None:
    world = cluster(floating(VIP, prefer="b:10"))
    behave(world, VIP, start_usec=5 * SEC)
    world.systemctl("a", "start", u(VIP))
    world.run(2 * SEC)
    assert systemctl(world, "b", "stop", VIP).status == 0
    stays(world, "")


def test_an_enabled_unit_starts_with_the_first_boot() -> None:
    world = cluster(floating(VIP))
    world.run(3 * SEC)
    world["b"].enabled = [u(VIP)]
    world["b"].shut_down(is_reboot=True)
    becomes(world, lambda: len(serving(world)) == 1, "it starts")


@SHAPES
def test_a_move_stops_the_group_first_and_lasts(shape: str) -> None:
    world = running("abc", "a", shape)
    behave(world, VIP, stop_usec=500 * MSEC)
    order = Order(world)
    assert synodctl(world, "b", MoveTo(unit=u(VIP), node=C, is_waiting=True)).status == 0
    assert serving(world) == "c"
    steps = [f"{VIP} deactivating a", f"{VIP} inactive a", f"{VIP} activating c", f"{VIP} active c"]
    steps = ["proxy inactive a", *steps, "proxy activating c"] if shape == "group" else steps
    assert sorted(steps, key=order.index) == steps
    stays(world, "c")
    world["c"].power_cut()
    becomes(world, lambda: serving(world) == "a", "the preferred node takes over")
    world["c"].power_on()
    stays(world, "a")
    assert synodctl(world, "b", MoveTo(unit=u(VIP), is_waiting=True)).status == 0
    assert serving(world) in ("b", "c")


def test_a_move_to_a_node_that_cannot_run_it_is_refused_or_fails() -> None:
    world = running("abc", "a", nodes="a b")
    assert "not in Nodes=a b" in synodctl(world, "a", MoveTo(unit=u(VIP), node=C)).answer
    behave(world, VIP, "b", failures=1)
    call = synodctl(world, "a", MoveTo(unit=u(VIP), node=B, is_waiting=True))
    assert (call.status, "where it failed" in call.answer) == (1, True)
    becomes(world, lambda: serving(world) == "a", "it is back")
    stays(world, "a", 70 * SEC)


@pytest.mark.parametrize("fails_back", [False, True])
@pytest.mark.parametrize("absence", ["drain", "reboot", "power loss"])
def test_it_returns_to_its_preferred_node_only_with_failback(absence: str, fails_back: bool) -> None:
    world = running("abc", "a", "per-node", fails_back=fails_back)
    if absence == "drain":
        assert synodctl(world, "b", Drain(node=A, is_drained=True, is_waiting=True)).status == 0
    else:
        world["a"].shut_down(is_reboot=False) if absence == "reboot" else world["a"].power_cut()
        world.run(10 * SEC)
    successor = serving(world)
    assert successor in ("b", "c")
    synodctl(world, "b", Drain(node=A, is_drained=False)) if absence == "drain" else world["a"].power_on()
    world.run(10 * SEC)
    stays(world, "a" if fails_back else successor)


def test_failback_does_not_undo_a_move_after_a_restart_of_an_agent() -> None:
    world = running("abc", "a", fails_back=True)
    assert synodctl(world, "b", MoveTo(unit=u(VIP), node=B, is_waiting=True)).status == 0
    for name in "ab":
        world[name].stop_agent(is_restart=True)
        stays(world, "b", 10 * SEC)


@pytest.mark.parametrize("restart_usec", [None, 100 * MSEC])
def test_a_crashed_unit_restarts_in_place_and_takes_its_group_away_at_the_limit(
    restart_usec: int | None,
) -> None:
    world = running("abc", "a", "group")
    behave(world, "proxy", restart_usec=restart_usec)
    for _ in range(2):
        world["a"].services.crash(u("proxy"))
        becomes(world, lambda: serving(world) == "a", "it restarts in place", SEC)
    assert world["a"].services.runs(u(VIP)) == 1
    world["a"].services.crash(u("proxy"))
    becomes(world, lambda: serving(world) in ("b", "c"), "the group moves", SEC)
    assert "proxy.service has failed 3 times on a" in problems(world)
    stays(world, serving(world), 70 * SEC)


def test_it_leaves_a_node_whose_per_node_provider_is_down() -> None:
    world = running("ab", "a", "per-node")
    assert systemctl(world, "a", "restart", "proxy").status == 0
    becomes(world, lambda: serving(world) == "a", "a restart moves nothing", SEC)
    assert systemctl(world, "a", "stop", "proxy").status == 0
    becomes(world, lambda: where(world, VIP) == "b", "it moves", SEC)
    assert "could not fail over from b" in problems(world)


def test_a_unit_that_fails_everywhere_is_critical_and_is_tried_again() -> None:
    world = cluster(floating(VIP))
    behave(world, VIP, failures=1000)
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", VIP).status == 1
    world.run(40 * SEC)
    assert "has failed" in problems(world)
    assert sum(one.behaviours[u(VIP)].failures for one in world.machines.values()) > 2970
    behave(world, VIP, "c", failures=0)
    becomes(world, lambda: serving(world) == "c", "the repaired node serves", 70 * SEC)


def test_a_follower_that_fails_everywhere_seldom_moves_the_address() -> None:
    world = running("ab", "a", "group")
    behave(world, "proxy", failures=1000)
    world["a"].services.crash(u("proxy"))
    world.run(200 * SEC)
    assert len(where(world, VIP)) == 1
    assert sum(machine.services.runs(u(VIP)) for machine in world.machines.values()) <= 5


def test_synodctl_restarts_and_stops_it_from_any_node() -> None:
    world = running("abc", "a", "group")
    assert synodctl(world, "c", RestartUnits(unit=u(VIP))).status == 0
    becomes(
        world, lambda: serving(world) == "a" and world["a"].services.runs(u("proxy")) == 2, "it restarts"
    )
    assert synodctl(world, "c", StopUnits(unit=u(VIP), is_waiting=True)).status == 0
    assert (where(world, VIP), where(world, "proxy")) == ("", "")


def test_a_paused_cluster_moves_it_only_on_request() -> None:
    world = running("abc", "a")
    assert synodctl(world, "b", PauseAll(is_paused=True)).status == 0
    assert synodctl(world, "b", MoveTo(unit=u(VIP), node=C, is_waiting=True)).status == 0
    world["c"].services.crash(u(VIP))
    stays(world, "")
    world["c"].power_cut()
    stays(world, "")
    assert synodctl(world, "b", PauseAll(is_paused=False)).status == 0
    becomes(world, lambda: serving(world) == "a", "it is taken over")


def test_a_node_that_leaves_stops_it() -> None:
    world = running("abc", "c")
    assert synodctl(world, "c", Leave()).status == 0
    becomes(world, lambda: serving(world) in ("a", "b"), "another node serves", 2 * SEC)


def test_an_exclusive_dependent_on_another_node_starts_after_it_and_stops_before_it() -> None:
    world = cluster(floating(VIP, nodes="a"), spec("client", nodes="b", requires=VIP, after=VIP))
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "client").status == 0
    assert (where(world, VIP), where(world, "client")) == ("a", "b")
    assert systemctl(world, "a", "stop", VIP).status == 0
    assert where(world, "client") == ""


def test_groups_without_a_preference_use_several_nodes() -> None:
    names = [f"vip{number}" for number in range(9)]
    world = cluster(*map(floating, names))
    for name in names:
        assert systemctl(world, "a", "start", name).status == 0
    assert {where(world, name) for name in names} == set("abc")


def test_the_key_can_be_added_and_removed_while_the_units_run() -> None:
    exclusive = (spec(VIP, prefer="b:10"), spec("proxy", **needing(VIP)))
    world = started(cluster(*exclusive), "b")
    changed = [replace(one, instances=None, is_floating=True) for one in exclusive]
    for specs, is_armed in ((changed, False), (exclusive, True)):
        for machine in world.machines.values():
            machine.reload({one.unit: one for one in specs})
            stays(world, "b", 2 * SEC)
        stays(world, "b")
        assert (world["b"].watchdog.is_armed, problems(world)) == (is_armed, "")


def test_why_names_its_node_and_the_scores() -> None:
    world = running("abc", "b", nodes="a b")
    explanation = why(node_of(world, "c"), u(VIP))
    assert explanation is not None
    assert explanation["text"] == f"{u(VIP)} runs on b"
    nodes = {name: (one["score"], one["placed"]) for name, one in explanation["nodes"].items()}
    assert nodes == {"a": (0, False), "b": (10, True), "c": (-1_000_000, False)}


def test_a_plan_predicts_where_a_drain_takes_it() -> None:
    world = running("abc", "a", "group")
    copy = decode_state(encode_state(node_of(world, "a").state))
    predicted = {one.unit: one.after for one in predict(copy, DrainNode(node=A, is_drained=True))}
    assert synodctl(world, "b", Drain(node=A, is_drained=True, is_waiting=True)).status == 0
    assert predicted == dict.fromkeys(world.specs, (serving(world),))


def test_a_pair_with_only_floating_units_is_healthy() -> None:
    assert problems(running("ab")) == ""
