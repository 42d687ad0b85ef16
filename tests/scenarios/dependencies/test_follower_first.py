# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit follows a per-node unit that starts after it, as an address does that its proxies listen on."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.requests import Drain, MoveTo, StartUnits, StopUnits
from synod.model.spec import Reaction
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    said,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

VIP = spec("vip", colocate_with="proxy", prefer="b:10")


def formed(key: str = "requires", **keys: object) -> CheckedWorld:
    world = cluster(VIP, spec("proxy", instances=None, after="vip", **{key: "vip"}, **keys))
    world.run(3 * SEC)
    return world


def started(key: str = "requires", **keys: object) -> CheckedWorld:
    world = formed(key, **keys)
    assert synodctl(world, "a", StartUnits(unit=u("proxy"), is_waiting=True)).status == 0
    return world


def rests(world: CheckedWorld, vip: str, proxies: str) -> None:
    """Wait for a placement, and check that the address then stays up."""
    becomes(
        world, lambda: (where(world, "vip"), where(world, "proxy")) == (vip, proxies), "it runs", 90 * SEC
    )
    order = Order(world)
    world.run(30 * SEC)
    assert not [line for line in order.lines if line.startswith("vip")]


@pytest.mark.parametrize("key", ["requires", "binds_to", "wants"])
def test_the_follower_starts_first(key: str) -> None:
    world = formed(key)
    order = Order(world)
    assert synodctl(world, "a", StartUnits(unit=u("vip"), is_waiting=False)).status == 0
    world.run(2 * SEC)
    assert where(world, "vip") == ""
    assert synodctl(world, "a", StartUnits(unit=u("proxy"), is_waiting=True)).status == 0
    rests(world, "b", "abc")
    assert order.index("vip active") < order.index("proxy activating")


def test_it_goes_only_where_an_instance_may_run() -> None:
    rests(started(nodes="a"), "a", "a")


def test_it_goes_to_the_only_instance_that_was_requested() -> None:
    world = formed()
    assert systemctl(world, "c", "start", "proxy").status == 0
    rests(world, "c", "c")


@pytest.mark.parametrize("key", ["requires", "binds_to"])
def test_a_move_reaches_its_target(key: str) -> None:
    world = started(key)
    assert synodctl(world, "a", MoveTo(unit=u("vip"), node=NodeName("c"), is_waiting=True)).status == 0
    rests(world, "c", "abc")


@pytest.mark.parametrize("key", ["requires", "binds_to"])
def test_it_is_taken_over(key: str) -> None:
    world = started(key, nodes="b c")
    world["b"].power_cut()
    rests(world, "c", "c")


def test_it_avoids_an_instance_that_was_stopped() -> None:
    world = started()
    assert systemctl(world, "a", "stop", "proxy").status == 0
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    rests(world, "c", "bc")


def test_it_leaves_an_instance_that_is_stopped() -> None:
    world = started(nodes="b c")
    assert systemctl(world, "b", "stop", "proxy").status == 0
    rests(world, "c", "c")


def test_it_leaves_an_instance_that_does_not_start() -> None:
    world = formed(nodes="b c")
    behave(world, "proxy", "b", failures=1000)
    synodctl(world, "a", StartUnits(unit=u("proxy"), is_waiting=False))
    world.run(10 * SEC)
    rests(world, "c", "c")


@pytest.mark.parametrize("start_usec", [SEC // 50, 2 * SEC])
def test_both_return_when_the_instances_start_again(start_usec: int) -> None:
    world = formed(nodes="b")
    behave(world, "proxy", failures=3, start_usec=start_usec)
    synodctl(world, "a", StartUnits(unit=u("proxy"), is_waiting=False))
    rests(world, "b", "b")


def test_another_follower_leaves_an_instance_that_waits_in_vain() -> None:
    app = spec("app", binds_to="proxy", after="proxy", colocate_with="proxy", prefer="c:10")
    proxy = spec("proxy", instances=None, after="vip", requires="vip", nodes="b c")
    world = cluster(replace(VIP, when_failed=Reaction.IGNORE), proxy, app)
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("app"), is_waiting=True)).status == 0
    becomes(world, lambda: (where(world, "proxy"), where(world, "app")) == ("bc", "c"), "all run")
    world["b"].services.crash(u("vip"))
    world.run(5 * SEC)
    world["c"].services.crash(u("proxy"))
    becomes(world, lambda: where(world, "app") == "b", "app runs beside the other instance")


def test_both_return_after_a_stop_of_either() -> None:
    world = started()
    for name in ("vip", "proxy"):
        assert synodctl(world, "a", StopUnits(unit=u(name), is_waiting=True)).status == 0
        rests(world, "", "")
        assert synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True)).status == 0
        rests(world, "b", "abc")


@pytest.mark.parametrize("is_requested", [True, False])
def test_both_return_after_a_power_loss_of_all_nodes(is_requested: bool) -> None:
    world = started() if is_requested else formed()
    for machine in world.machines.values():
        machine.enabled = [u("proxy")]
        machine.power_cut()
    for machine in world.machines.values():
        machine.power_on()
    becomes(world, lambda: len(where(world, "vip")) == 1 and where(world, "proxy") == "abc", "it runs")


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("restart_usec", [None, 2 * SEC])
def test_it_stays_while_an_instance_that_has_failed_awaits_its_first_check(restart_usec: int | None) -> None:
    world = started(nodes="b", health_check="check")
    behave(world, "proxy", failures=1000, restart_usec=restart_usec)
    world["b"].services.crash(u("proxy"))
    world.run(10 * SEC)
    behave(world, "proxy", failures=0)
    world["b"].failing_checks[u("proxy")] = None
    becomes(world, lambda: where(world, "proxy") == "b", "the instance has started")
    del world["b"].failing_checks[u("proxy")]
    rests(world, "b", "b")


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("obstacle", ["Nodes=", "drain", "power"])
def test_another_follower_waits_if_it_cannot_go_to_the_instance_that_is_up(obstacle: str) -> None:
    bound = {"binds_to": "proxy", "after": "proxy", "colocate_with": "proxy", "prefer": "c:10"}
    app = spec("app", nodes="c" if obstacle == "Nodes=" else "", **bound)
    proxy = spec("proxy", instances=None, after="vip", requires="vip", nodes="b c")
    world = cluster(replace(VIP, when_failed=Reaction.IGNORE), proxy, app)
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("app"), is_waiting=True)).status == 0
    becomes(world, lambda: (where(world, "proxy"), where(world, "app")) == ("bc", "c"), "all run")
    world["b"].services.crash(u("vip"))
    world.run(5 * SEC)
    if obstacle == "drain":
        synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    elif obstacle == "power":
        world["b"].power_cut()
        world.run(5 * SEC)
    world["c"].services.crash(u("proxy"))
    world.run(5 * SEC)
    assert len(said(world["c"], MessageId.UNIT_STOPPED, "app")) <= 1
    synodctl(world, "a", StartUnits(unit=u("vip"), is_waiting=False))
    becomes(world, lambda: where(world, "app") == "c", "app runs again")
