# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node that misses the first annotation of a unit keeps no second instance."""

import pytest

from simtest.world import CheckedWorld
from synod.base.messages import MessageId
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.snapshot import decode_state, encode_state
from tests.scenarios.helpers import (
    SEC,
    becomes,
    cluster,
    node_of,
    on,
    row,
    said,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)
from tests.scenarios.units.annotations import C, alarms, annotate, runs
from tests.scenarios.units.test_adoption import start_plain

START = StartUnits(unit=u("db"), is_waiting=True)


def without_c(how: str, *, is_running: bool = False) -> CheckedWorld:
    """Return a cluster that has just lost c, where db is enabled and has no annotation."""
    world = cluster()
    world.run(3 * SEC)
    world["c"].files.plain[u("db")] = None
    world["c"].enabled.append(u("db"))
    if is_running:
        start_plain(world, "c")
    if how == "shutdown":
        world["c"].shut_down(is_reboot=False)
    elif how == "partition":
        world.network.isolate(C.__eq__, tuple(world.machines))
    else:
        world["c"].power_cut()
    world.run(SEC if how == "power, not lost yet" else 15 * SEC)
    return world


@pytest.mark.parametrize("gets_file", [True, False], ids=["annotated later", "never annotated"])
@pytest.mark.parametrize("how", ["shutdown", "power", "power, not lost yet", "partition"])
def test_a_second_instance_that_began_after_the_annotation_is_stopped(how: str, gets_file: bool) -> None:
    world = without_c(how)
    annotate(world, spec("db"), "ab")
    assert synodctl(world, "a", START).status == 0
    home = where(world, "db")
    if how == "partition":
        systemctl(world, "c", "start", "db")
        world.network.heal_all()
    else:
        world["c"].power_on()
    becomes(world, lambda: "c" in where(world, "db"), "c has started db")
    if gets_file:
        annotate(world, spec("db"), "c")
    becomes(world, lambda: where(world, "db") == home, "c has stopped db")
    world.run(10 * SEC)
    assert (where(world, "db"), runs(world, "db", "ab")) == (home, 1)
    assert len(said(world["c"], MessageId.ROGUE_COPY, "db")) == 1
    assert not any("surplus" in text for text in alarms(world, "db"))
    state = node_of(world, "a").state
    assert decode_state(encode_state(state)).rows == state.rows


def test_a_late_instance_does_not_undo_a_stop() -> None:
    world = without_c("shutdown")
    annotate(world, spec("db"), "ab")
    assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    world["c"].power_on()
    becomes(world, lambda: where(world, "db") == "c", "c has started db")
    annotate(world, spec("db"), "c")
    world.run(10 * SEC)
    assert where(world, "db") == ""


@pytest.mark.parametrize("was_stopped", [False, True], ids=["new", "stopped under an earlier annotation"])
@pytest.mark.parametrize("how", ["partition", "power"])
def test_the_only_instance_is_adopted_without_a_restart(how: str, was_stopped: bool) -> None:
    world = without_c(how, is_running=True)
    if was_stopped:
        annotate(world, spec("db"), "a")
        assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True)).status == 0
        world["a"].reload({})
        world.run(SEC)
    annotate(world, spec("db"), "ab")
    world.network.heal_all()
    if how == "power":
        world["c"].power_on()
    world.run(15 * SEC)
    synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=False))
    world.run(3 * SEC)
    assert where(world, "db") == "c"
    annotate(world, spec("db"), "c")
    becomes(world, lambda: row(world, "db").grant_on(C) is not None, "c has the grant")
    assert (where(world, "db"), runs(world, "db"), alarms(world, "db")) == ("c", 1, [])


def test_an_older_instance_yields_to_one_that_the_cluster_has_started() -> None:
    world = without_c("partition", is_running=True)
    world["c"].is_forged = True  # nothing tells the cluster of this instance before it starts another
    annotate(world, spec("db"), "ab")
    assert synodctl(world, "a", START).status == 0
    world.network.heal_all()
    becomes(world, lambda: where(world, "db") in ("a", "b"), "c has stopped db")


def test_two_older_instances_are_a_conflict_and_keep_running() -> None:
    world = without_c("partition", is_running=True)
    world["a"].files.plain[u("db")] = None
    assert systemctl(world, "a", "start", "db").status == 0
    annotate(world, spec("db"), "ab")
    world.network.heal_all()
    world.run(15 * SEC)
    (alarm,) = alarms(world, "db")
    assert (alarm.startswith("surplus"), alarm.endswith("on c"), where(world, "db")) == (True, True, "ac")
    systemctl(world, "c", "stop", "db")
    becomes(world, lambda: not alarms(world, "db"), "the conflict ends")


def test_an_online_node_stops_an_instance_that_began_before_its_own_annotation() -> None:
    world = cluster()
    annotate(world, spec("db"), "ab")
    assert synodctl(world, "a", START).status == 0
    world["c"].files.plain[u("db")] = None
    assert systemctl(world, "c", "start", "db").status == 0
    annotate(world, spec("db"), "c")
    becomes(world, lambda: where(world, "db") in ("a", "b"), "c has stopped db")


def test_a_node_that_the_annotation_excludes_keeps_its_own_unit_of_that_name() -> None:
    world = without_c("shutdown")
    annotate(world, on("db", "a"), "ab")
    assert synodctl(world, "a", START).status == 0
    world["c"].power_on()
    world.run(15 * SEC)
    assert (where(world, "db"), alarms(world, "db")) == ("ac", [])
