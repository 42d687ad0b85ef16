# SPDX-License-Identifier: LGPL-2.1-or-later
"""StopAfter=: the address of a database starts after its promotion, and stops after its demotion."""

from collections.abc import Callable

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Drain, MoveTo, RestartUnits, StartUnits, StopUnits
from synod.sim.machine.bus import BusError
from synod.sim.machine.unit_files import UnitFile
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    on,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

B, C = NodeName("b"), NodeName("c")
KEYS = ("requires", "binds_to", "part_of", "wants")


def started(key: str, **keys: object) -> CheckedWorld:
    """db runs on b and takes a second to stop; vip and the web server behind it would be quick."""
    vip = spec("vip", after="db", stop_after="db", **{key: "db"}, **keys)
    world = cluster(spec("db", prefer="b:10"), vip, on("web", "a", requires="vip", after="vip"))
    behave(world, "db", start_usec=500 * MSEC, stop_usec=SEC)
    world.run(3 * SEC)
    order = Order(world)
    for name in ("db", "web"):
        assert synodctl(world, "a", StartUnits(unit=u(name), is_waiting=name == "web")).status == 0
    assert order.index("db active") < order.index("vip activating")
    return world


def stops_later(world: CheckedWorld, act: Callable[[], object]) -> None:
    order = Order(world)
    act()
    world.run(10 * SEC)
    assert order.index("db inactive") < order.index("vip deactivating")
    assert order.index("web inactive") < order.index("vip deactivating")


@pytest.mark.parametrize("key", KEYS)
@pytest.mark.parametrize("cause", ["move", "drain", "shutdown"])
def test_it_leaves_its_node_last(key: str, cause: str) -> None:
    world = started(key, colocate_with="db")
    acts: dict[str, Callable[[], object]] = {
        "move": lambda: synodctl(world, "a", MoveTo(unit=u("db"), node=C)),
        "drain": lambda: synodctl(world, "a", Drain(node=B, is_drained=True)),
        "shutdown": lambda: world["b"].shut_down(is_reboot=False),
    }
    stops_later(world, acts[cause])
    assert where(world, "vip") == where(world, "db") != "b"
    assert where(world, "web") == "a"


@pytest.mark.parametrize("key", KEYS[:3])
@pytest.mark.parametrize("keys", [{"nodes": "b"}, {"nodes": "c"}, {"nodes": "c", "instances": None}])
def test_a_propagated_stop_comes_later(key: str, keys: dict[str, object]) -> None:
    world = started(key, **keys)
    stops_later(world, lambda: systemctl(world, "b", "stop", "db"))
    assert where(world, "vip") == ""
    assert systemctl(world, "a", "start", "db").status == 0
    becomes(world, lambda: where(world, "web") == "a", "all are back")


@pytest.mark.parametrize("key", KEYS[:3])
def test_a_propagated_restart_comes_later(key: str) -> None:
    world = started(key, colocate_with="db")
    stops_later(world, lambda: synodctl(world, "a", RestartUnits(unit=u("db"))))
    assert (where(world, "vip"), where(world, "web")) == ("b", "a")


def test_two_requests_keep_the_order_across_nodes() -> None:
    world = started("wants", nodes="c")
    stops = [StopUnits(unit=u(name), is_waiting=False) for name in ("db", "vip")]
    stops_later(world, lambda: [world.synodctl("c", one) for one in stops])


def test_its_own_stop_waits_for_nothing() -> None:
    world = started("requires", colocate_with="db")
    assert world.wait(world.systemctl("b", "stop", u("vip")), SEC).status == 0
    assert (where(world, "db"), where(world, "vip")) == ("b", "")


def test_it_yields_to_a_requirement_through_a_third_unit() -> None:
    world = cluster(
        on("db", "a"),
        on("pool", "b", requires="db", after="db"),
        on("vip", "c", requires="pool db", after="pool db", stop_after="db"),
    )
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "vip").status == 0
    assert world.wait(world.systemctl("a", "stop", u("db")), 2 * SEC).status == 0


def test_a_contrary_order_of_pid_1_delays_the_stop_but_does_not_block_it() -> None:
    world = started("requires", colocate_with="db")
    world["b"].files.local.append(UnitFile(unit=u("vip"), after=(u("db"),)))
    world["b"].reload(world["b"].specs)
    world.run(SEC)
    synodctl(world, "a", MoveTo(unit=u("db"), node=C))
    becomes(world, lambda: where(world, "vip") == "c", "the move ends", 60 * SEC)


def test_a_stop_job_that_the_bus_has_refused_is_repeated() -> None:
    world = started("requires", nodes="c")
    world["c"].fail_bus(BusError.REFUSED, 3 * SEC)
    assert systemctl(world, "b", "stop", "db").status == 0
    becomes(world, lambda: where(world, "vip") == "", "vip is stopped")


def test_a_node_that_is_cut_off_keeps_the_order_and_needs_no_reset() -> None:
    world = started("requires", colocate_with="db")
    order, services = Order(world), world["b"].services
    world.network.isolate(lambda name: name == B, tuple(world.machines))
    becomes(world, lambda: where(world, "vip") == where(world, "db") != "b", "both are taken over", 60 * SEC)
    assert order.index("db inactive b") < order.index("vip deactivating b")
    assert world["b"].is_on
    assert world["b"].services is services
