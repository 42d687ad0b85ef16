# SPDX-License-Identifier: LGPL-2.1-or-later
"""OnNodeShutdown=: whether a unit starts elsewhere when its node is shut down, or waits for it."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Drain, MoveTo, StopUnits
from synod.engine.status import cluster as status
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    cluster,
    node_of,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

FOR_EVER, A_MINUTE = None, 60 * SEC


def down(*, wait: int | None, is_reboot: bool = False, **keys: str) -> CheckedWorld:
    """A cluster in which db ran on b, which was shut down, and would rather be elsewhere."""
    world = cluster(spec("db", prefer="a:100", shutdown_wait_usec=wait, **keys))
    world.run(3 * SEC)
    synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName("b")))
    assert systemctl(world, "c", "start", "db").status == 0
    assert where(world, "db") == "b"
    world["b"].shut_down(is_reboot=is_reboot)
    world.run_until(lambda: where(world, "db") == "", "db is down")
    return world


def reason(world: CheckedWorld) -> str:
    found = status.why(node_of(world, "a"), u("db"))
    assert found is not None
    return str(found["text"])


def test_it_goes_elsewhere_by_default() -> None:
    world = down(wait=0)
    becomes(world, lambda: where(world, "db") == "a", "db runs elsewhere")


@pytest.mark.parametrize("wait", [FOR_EVER, A_MINUTE])
def test_it_comes_back_with_its_node(wait: int | None) -> None:
    world = down(wait=wait, is_reboot=True)
    order = Order(world)
    becomes(world, lambda: where(world, "db") == "b", "db is back")
    assert [line for line in order.lines if line.startswith("db ") and not line.endswith(" b")] == []


def test_it_waits_for_the_configured_time() -> None:
    world = down(wait=A_MINUTE)
    world.run(50 * SEC)
    assert where(world, "db") == ""
    assert "db.service waits for b, which was shut down" in reason(world)
    becomes(world, lambda: where(world, "db") == "a", "db runs elsewhere", 15 * SEC)


def test_it_waits_for_ever_and_through_a_change_of_leaders() -> None:
    world = down(wait=FOR_EVER)
    leader = world.leader()
    assert leader is not None
    leader.kill_agent()
    world.run(300 * SEC)
    assert where(world, "db") == ""


@pytest.mark.parametrize("word", ["start", "move", "drain"])
def test_an_administrator_s_request_ends_the_wait(word: str) -> None:
    world = down(wait=FOR_EVER)
    if word == "start":
        assert systemctl(world, "c", "start", "db").status == 0
    elif word == "move":
        synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName("c")))
    else:
        synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    becomes(world, lambda: where(world, "db") == ("c" if word == "move" else "a"), "db runs elsewhere")


def test_a_stopped_unit_waits_for_no_node() -> None:
    world = down(wait=FOR_EVER)
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True))
    assert row(world, "db").awaited is None


def test_a_node_that_breaks_down_is_not_waited_for() -> None:
    world = cluster(spec("db", shutdown_wait_usec=FOR_EVER))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    home = where(world, "db")
    world[home].power_cut()
    becomes(world, lambda: where(world, "db") not in ("", home), "db runs elsewhere")
