# SPDX-License-Identifier: LGPL-2.1-or-later
"""Influence=: whether a unit affects the placement of the units with which it is colocated."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import AttributeRequest, Drain
from tests.scenarios.helpers import SEC, becomes, cluster, on, spec, synodctl, systemctl, u, where


def pair(*, seed: int = 0, **keys: object) -> CheckedWorld:
    """A database that likes b and then a, and a monitor beside it that may run on b and c."""
    world = cluster(spec("db", prefer="b:9 a:5"), on("monitor", "b", "c", **keys), seed=seed)
    world.run(3 * SEC)
    for name in ("db", "monitor"):
        assert systemctl(world, "b", "start", name).status == 0
    assert (where(world, "db"), where(world, "monitor")) == ("b", "b")
    return world


@pytest.mark.parametrize(
    ("keys", "home"),
    [
        ({"colocate_with": "db"}, "c"),
        ({"colocate_with": "db", "has_influence": False}, "a"),
        ({"prefer_with": "db.service:99"}, "c"),
        ({"prefer_with": "db.service:99", "has_influence": False}, "a"),
    ],
)
@pytest.mark.parametrize("seed", range(8))
def test_where_a_unit_goes_that_has_to_leave_its_node(keys: dict[str, object], home: str, seed: int) -> None:
    world = pair(seed=seed, **keys)
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    becomes(world, lambda: where(world, "db") == home, f"db runs on {home}")


@pytest.mark.parametrize("has_influence", [True, False])
def test_a_failing_unit_moves_the_units_that_it_may_influence(has_influence: bool) -> None:
    world = pair(colocate_with="db", has_influence=has_influence, failure_limit=1)
    world["b"].services.crash(u("monitor"))
    world.run(20 * SEC)
    assert where(world, "db") == ("c" if has_influence else "b")
    assert where(world, "monitor") == ("c" if has_influence else "b")


@pytest.mark.parametrize("has_influence", [True, False])
def test_a_failure_is_no_reason_to_leave_a_node_that_would_not_do_any_more(has_influence: bool) -> None:
    """Where= is asked when db is placed, and nothing but its monitor would have it placed again."""
    monitor = on("monitor", "b", "c", colocate_with="db", has_influence=has_influence, failure_limit=1)
    world = cluster(spec("db", where="disk=fast"), monitor)
    for node in ("b", "c"):
        synodctl(world, "a", AttributeRequest(node=NodeName(node), name="disk", value="fast"))
    for name in ("db", "monitor"):
        assert systemctl(world, "b", "start", name).status == 0
    assert (where(world, "db"), where(world, "monitor")) == ("b", "b")
    synodctl(world, "a", AttributeRequest(node=NodeName("b"), name="disk", value="slow"))
    world.run(SEC)  # the log records a little later that db is up
    world["b"].services.crash(u("monitor"))
    world.run(20 * SEC)
    assert where(world, "db") == ("c" if has_influence else "b")


def test_it_counts_for_a_start() -> None:
    """Both are wanted before either runs."""
    world = cluster(
        spec("db", prefer="a:5"),
        on("monitor", "c", colocate_with="db", has_influence=False, requires="db", after="db"),
    )
    assert systemctl(world, "a", "start", "monitor").status == 0
    assert (where(world, "db"), where(world, "monitor")) == ("c", "c")
