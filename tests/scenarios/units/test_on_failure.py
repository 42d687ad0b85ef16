# SPDX-License-Identifier: LGPL-2.1-or-later
"""OnUnitFailure=: the handling of a failed unit and of its dependents."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import Drain, HealthCheckFailed, PauseAll, StartUnits
from synod.engine.status import cluster as status
from synod.model.commands import Desired
from synod.model.spec import Reaction, UnitSpec
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    node_of,
    on,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

STOP, IGNORE = Reaction.STOP, Reaction.IGNORE


def running(*specs: UnitSpec, start: str = "db", seed: int = 0) -> CheckedWorld:
    """A cluster in which these units run."""
    world = cluster(*specs, seed=seed)
    world.run(3 * SEC)
    for name in start.split():
        assert synodctl(world, "c", StartUnits(unit=u(name), is_waiting=True)).status == 0
    world.run(SEC)
    return world


def crash(world: CheckedWorld, name: str = "db") -> str:
    """Let an instance fail, and return where."""
    home = where(world, name)[0]
    world[home].services.crash(u(name))
    return home


def reason(world: CheckedWorld, name: str = "db") -> str:
    leader = world.leader()
    assert leader is not None
    found = status.why(node_of(world, leader.name), u(name))
    assert found is not None
    return str(found["text"])


@pytest.mark.parametrize("reaction", [STOP, IGNORE])
def test_a_failed_unit_stays_down_until_somebody_starts_it(reaction: Reaction) -> None:
    world = running(spec("db", when_failed=reaction))
    home = crash(world)
    world.run(20 * SEC)
    assert where(world, "db") == ""
    assert f"db.service failed on {home}: result 'exit-code'" in reason(world)
    assert f"with OnUnitFailure={reaction} it stays down until it is started again" in reason(world)
    assert systemctl(world, "a", "start", "db").status == 0
    assert len(where(world, "db")) == 1


@pytest.mark.parametrize("reaction", [STOP, IGNORE])
def test_a_lost_node_is_no_failure_of_the_unit(reaction: Reaction) -> None:
    world = running(spec("db", when_failed=reaction))
    home = where(world, "db")
    world[home].power_cut()
    becomes(world, lambda: where(world, "db") not in ("", home), "db runs elsewhere")


@pytest.mark.parametrize(("reaction", "left"), [(STOP, 0), (IGNORE, 1)])
@pytest.mark.parametrize("seed", range(16))
def test_other_instances(reaction: Reaction, left: int, seed: int) -> None:
    world = running(spec("db", instances=2, when_failed=reaction), seed=seed)
    crash(world)
    becomes(world, lambda: len(where(world, "db")) == left, "the others stop, or run on")
    assert row(world, "db").failure is not None
    world.run(10 * SEC)
    assert len(where(world, "db")) == left
    assert systemctl(world, "a", "start", "db").status == 0
    assert "a" in where(world, "db"), "the start has not waited for the instance of its own node"
    becomes(world, lambda: len(where(world, "db")) == 2, "both run again")


@pytest.mark.parametrize(
    "keys",
    [
        {"requires": "db"},
        {"part_of": "db"},
        {"requires": "db", "instances": None},
    ],
    ids=str,
)
@pytest.mark.parametrize("home", "ab")
@pytest.mark.parametrize(("reaction", "left"), [(STOP, ""), (IGNORE, "x")])
def test_dependents(keys: dict[str, str], home: str, reaction: Reaction, left: str) -> None:
    """As with a stop it takes them along, and they come back with it; else they run on as on one node."""
    world = running(on("db", "a", when_failed=reaction), on("web", home, after="db", **keys), start="db web")
    assert where(world, "web") == home
    crash(world)
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", home if left else "")
    assert row(world, "web").desired is Desired.STARTED
    assert systemctl(world, "c", "start", "db").status == 0
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", home), "both run")


def test_upheld_or_not_it_stays_down() -> None:
    world = running(spec("db", when_failed=STOP), spec("web", upholds="db"), start="db web")
    crash(world)
    world.run(20 * SEC)
    assert (where(world, "db"), len(where(world, "web"))) == ("", 1)


def test_a_unit_that_systemd_restarts_has_not_failed() -> None:
    world = cluster(spec("db", when_failed=STOP))
    behave(world, "db", restart_usec=SEC)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    home = crash(world)
    becomes(world, lambda: where(world, "db") == home, "db is back")


def test_while_the_cluster_is_paused_nothing_else_is_stopped_and_nothing_recovered_later() -> None:
    world = running(on("db", "a", when_failed=STOP), on("web", "b", requires="db", after="db"), start="web")
    synodctl(world, "a", PauseAll(is_paused=True))
    order = Order(world)
    crash(world)
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "b")
    synodctl(world, "a", PauseAll(is_paused=False))
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "b")
    assert not [line for line in order.lines if line.startswith("db activating")]


@pytest.mark.parametrize("has_crashed", [True, False])
def test_a_drain_during_the_stop_of_a_failed_unit_does_not_start_it_again(has_crashed: bool) -> None:
    db = spec("db", prefer="b:10", when_failed=STOP, on_failure="mail")
    world = running(db, on("web", "c", requires="db", after="db"), on("mail", "a"), start="web")
    behave(world, "web", stop_usec=5 * SEC)
    if has_crashed:
        crash(world)
    else:
        synodctl(world, "b", HealthCheckFailed(unit=u("db"), reason="exit status 1"))
    world.run(SEC)
    assert synodctl(world, "a", Drain(node="b", is_drained=True)).status == 0
    world.run(20 * SEC)
    assert [where(world, name) for name in ("db", "web", "mail")] == ["", "", "a"]
