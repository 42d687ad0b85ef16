# SPDX-License-Identifier: LGPL-2.1-or-later
"""Roles: a second unit is placed beside an instance of the first unit, and promotes that instance."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import (
    AttributeRequest,
    Drain,
    HealthCheckFailed,
    MoveTo,
    StartUnits,
    StopUnits,
)
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

PER_NODE = spec("db", instances=None)
THREE = spec("db", instances=3)
PRIMARY = spec("db-primary", colocate_with="db", requires="db", after="db", prefer="@wal:1", stickiness=100)
BOUND = spec("db-primary", colocate_with="db", binds_to="db", after="db", prefer="@wal:1", stickiness=100)

of_both_kinds = pytest.mark.parametrize("db", [PER_NODE, THREE], ids=["all", "three"])
both_ties = pytest.mark.parametrize("primary", [PRIMARY, BOUND], ids=["requires", "bound"])


def measure(world: CheckedWorld, **values: int) -> None:
    """Set the attribute that a monitor would set."""
    asker = next(name for name, machine in world.machines.items() if machine.agent is not None)
    for node, value in values.items():
        request = AttributeRequest(node=NodeName(node), name="wal", value=str(value))
        assert synodctl(world, asker, request).status == 0


def stage(db: UnitSpec, primary: UnitSpec = PRIMARY, nodes: str = "abc") -> CheckedWorld:
    """Start a database on all nodes, and promote the one on b."""
    world = cluster(db, primary, nodes=nodes)
    measure(world, a=10, b=30, c=20)
    assert systemctl(world, "a", "start", "db-primary").status == 0
    becomes(world, lambda: where(world, "db") == "abc" and where(world, "db-primary") == "b", "b leads")
    return world


@of_both_kinds
def test_the_best_node_is_promoted_once_it_is_up(db: UnitSpec) -> None:
    world = cluster(db, PRIMARY)
    measure(world, a=10, b=30, c=20)
    behave(world, "db", "b", start_usec=2 * SEC)
    order = Order(world)
    assert systemctl(world, "a", "start", "db-primary").status == 0
    assert where(world, "db-primary") == "b"
    assert order.index("db active b") < order.index("db-primary activating b")


@of_both_kinds
def test_another_value_moves_nothing_and_counts_later(db: UnitSpec) -> None:
    world = stage(db)
    order = Order(world)
    measure(world, a=90, c=120)
    world.run(5 * SEC)
    assert order.lines == []
    world["b"].services.crash(u("db-primary"))
    becomes(world, lambda: where(world, "db-primary") == "b", "its stickiness is worth more")
    measure(world, c=140)
    world["b"].services.crash(u("db-primary"))
    becomes(world, lambda: where(world, "db-primary") == "c", "now c is better by more than that")


@of_both_kinds
def test_the_node_of_the_primary_loses_its_power(db: UnitSpec) -> None:
    world = stage(db)
    world["b"].power_cut()
    becomes(world, lambda: where(world, "db-primary") == "c", "the next best is promoted", 120 * SEC)


@of_both_kinds
@both_ties
def test_the_database_fails_for_good_beside_the_primary(db: UnitSpec, primary: UnitSpec) -> None:
    world = stage(db, primary)
    behave(world, "db", "b", failures=1000)
    order = Order(world)
    world["b"].services.crash(u("db"))
    becomes(world, lambda: where(world, "db-primary") == "c", "the next best is promoted", 60 * SEC)
    assert order.index("db-primary inactive b") < order.index("db-primary activating c")


@of_both_kinds
def test_the_database_never_comes_up_on_the_best_node(db: UnitSpec) -> None:
    world = cluster(db, PRIMARY)
    measure(world, a=10, b=30, c=20)
    behave(world, "db", "b", failures=1000)
    assert systemctl(world, "a", "start", "db-primary").status == 0
    becomes(world, lambda: where(world, "db-primary") in ("a", "c"), "another one is promoted")


def test_a_condition_skips_the_database_on_the_best_node() -> None:
    """The state of the unit does not change there, but the node reports it."""
    world = cluster(PER_NODE, PRIMARY)
    measure(world, a=10, b=30, c=20)
    behave(world, "db", "b", is_skipped=True)
    assert systemctl(world, "a", "start", "db-primary").status == 0
    assert where(world, "db") == "ac"
    assert where(world, "db-primary") in ("a", "c")


def test_the_agent_of_the_best_node_was_away_when_all_was_started() -> None:
    world = cluster(PER_NODE, PRIMARY)
    measure(world, a=10, b=30, c=20)
    world["b"].kill_agent()
    world.systemctl("a", "start", u("db-primary"))
    becomes(world, lambda: (where(world, "db"), where(world, "db-primary")) == ("abc", "b"), "b catches up")


@of_both_kinds
@both_ties
def test_the_database_restarts_beside_the_primary(db: UnitSpec, primary: UnitSpec) -> None:
    world = stage(db, primary)
    behave(world, "db", "b", restart_usec=100 * MSEC)
    order = Order(world)
    world["b"].services.crash(u("db"))
    becomes(world, lambda: where(world, "db") == "abc" and where(world, "db-primary") == "b", "it is back")
    assert order.index("db-primary inactive b") < order.index("db active b")
    assert order.index("db active b") < order.index("db-primary activating b"), "it is promoted again"


@both_ties
@pytest.mark.parametrize("stop_usec", [20 * MSEC, 2 * SEC])
def test_the_best_copy_keeps_the_role_after_a_failed_check(primary: UnitSpec, stop_usec: int) -> None:
    world = stage(PER_NODE, primary)
    behave(world, "db", start_usec=2 * SEC, stop_usec=stop_usec)
    synodctl(world, "b", HealthCheckFailed(unit=u("db"), reason="exit status 9"))
    world.run(8 * SEC)
    assert (where(world, "db-primary"), world["b"].services.runs(u("db"))) == ("b", 2)
    behave(world, "db", "b", failures=1000)
    synodctl(world, "b", HealthCheckFailed(unit=u("db"), reason="exit status 9"))
    becomes(world, lambda: where(world, "db-primary") == "c", "the next best is promoted", 15 * SEC)


def test_the_database_is_stopped_on_the_node_of_the_primary() -> None:
    world = stage(PER_NODE)
    order = Order(world)
    assert systemctl(world, "b", "stop", "db").status == 0
    becomes(world, lambda: where(world, "db-primary") == "c", "the next best is promoted")
    assert where(world, "db") == "ac"
    assert order.index("db-primary inactive b") < order.index("db deactivating b")


@of_both_kinds
def test_a_changeover(db: UnitSpec) -> None:
    world = stage(db)
    order = Order(world)
    assert synodctl(world, "b", MoveTo(unit=u("db-primary"), node=NodeName("a"))).status == 0
    becomes(world, lambda: where(world, "db-primary") == "a", "a is promoted")
    assert order.index("db-primary inactive b") < order.index("db-primary activating a")
    assert not [line for line in order.lines if line.startswith("db ")], "the database runs on"


@of_both_kinds
def test_all_of_it_is_stopped_and_started_again(db: UnitSpec) -> None:
    world = stage(db)
    for node, span in ("a", 3 * SEC), ("c", 1 * SEC):
        behave(world, "db", node, stop_usec=span)
    assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: where(world, "db") == where(world, "db-primary") == "", "all is down")
    measure(world, c=120)
    assert systemctl(world, "a", "start", "db-primary").status == 0
    assert where(world, "db-primary") == "b", "where it was"


def test_a_node_to_which_the_database_has_just_gone_is_not_promoted() -> None:
    world = stage(spec("db", instances=3, prefer="d:-5000"), nodes="abcd")
    measure(world, d=500)
    behave(world, "db", "d", start_usec=5 * SEC)
    world["b"].power_cut()
    becomes(world, lambda: where(world, "db-primary") == "c", "one that is up is promoted", 120 * SEC)
    becomes(world, lambda: where(world, "db") == "acd", "the database is complete again")
    assert where(world, "db-primary") == "c"


@of_both_kinds
def test_a_drain(db: UnitSpec) -> None:
    world = stage(db)
    order = Order(world)
    assert synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True)).status == 0
    becomes(world, lambda: where(world, "db-primary") == "c", "the next best is promoted")
    if db is THREE:
        assert order.index("db-primary inactive b") < order.index("db deactivating b")


def test_nothing_waits_for_a_role_whose_only_node_has_lost_its_instance() -> None:
    """A unit that is only ordered after the role would wait for ever."""
    primary = spec("db-primary", colocate_with="db", requires="db", after="db", nodes="b")
    world = cluster(PER_NODE, primary, spec("report", after="db-primary", nodes="c"))
    behave(world, "db", "b", failures=1000)
    synodctl(world, "a", StartUnits(unit=u("db-primary"), is_waiting=False))
    world.run(SEC)
    assert systemctl(world, "c", "start", "report").status == 0
    assert (where(world, "db"), where(world, "db-primary"), where(world, "report")) == ("ac", "", "c")


def switch_over(world: CheckedWorld, old: str, new: str, end_usec: int) -> None:
    """Move the role. Its demotion takes half a second, and the server ends ``end_usec`` after its begin."""
    behave(world, "db", restart_usec=SEC)
    behave(world, "db-primary", stop_usec=500 * MSEC)
    services = world[old].services
    world.synodctl("a", MoveTo(unit=u("db-primary"), node=NodeName(new)))
    world.run_until(lambda: services.show(u("db-primary")).active == "deactivating", "the demotion", SEC)
    world.run(end_usec)
    services.crash(u("db"))
    becomes(world, lambda: (where(world, "db"), where(world, "db-primary")) == ("abc", new), "it has moved")


@of_both_kinds
@pytest.mark.parametrize("end_usec", [0, SEC])
def test_a_demotion_that_ends_the_server_is_no_failure(db: UnitSpec, end_usec: int) -> None:
    world = stage(db, BOUND)
    for old, new in [("b", "c"), ("c", "b")] * 3:
        switch_over(world, old, new, end_usec)
        assert world.problems(NodeName("a")) == []
    assert [world[name].services.runs(u("db")) for name in "abc"] == [1, 4, 4]


@pytest.mark.parametrize("case", ["primary", "twice", "late"])
def test_a_demotion_hides_no_other_crash_of_the_server(case: str) -> None:
    world = stage(PER_NODE, BOUND)
    switch_over(world, "b", "c", 15 * SEC if case == "late" else 0)
    if case != "late":
        world["c" if case == "primary" else "b"].services.crash(u("db"))
    world.run(5 * SEC)
    assert any("systemd restarted it" in one.text for one in world.problems(NodeName("a")))
