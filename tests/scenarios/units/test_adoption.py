# SPDX-License-Identifier: LGPL-2.1-or-later
"""Units that ran before they were annotated, and rogue instances that have no grant."""

import pytest

from simtest.world import CheckedWorld
from synod.base.messages import MessageId
from synod.engine.protocol.requests import Drain, StartUnits, StopUnits
from synod.model.commands import Desired
from synod.sim.machine.unit_files import GRANT, LEASE
from tests.scenarios.helpers import SEC, becomes, cluster, on, row, said, spec, synodctl, systemctl, u, where
from tests.scenarios.units.annotations import A, B, C, alarms, annotate, runs


def start_plain(world: CheckedWorld, nodes: str, name: str = "db") -> None:
    """Start a unit that is not annotated."""
    for node in nodes:
        world[node].files.plain[u(name)] = None
        assert systemctl(world, node, "start", name).status == 0
    assert where(world, name) == nodes


# Pre-existing instances


def test_a_unit_that_runs_when_it_is_annotated_is_granted_in_place() -> None:
    world = cluster()
    start_plain(world, "b")
    annotate(world, spec("db"))
    assert (where(world, "db"), runs(world, "db")) == ("b", 1)
    assert [grant.node for grant in row(world, "db").grants.values()] == [B]
    assert row(world, "db").desired is Desired.STARTED
    assert world["b"].exists(GRANT + u("db"))
    # From here on it is a unit like any other.
    assert synodctl(world, "a", Drain(node=B, is_drained=True)).status == 0
    becomes(world, lambda: where(world, "db") in ("a", "c"), "it has moved")


def test_a_unit_that_runs_when_the_cluster_is_founded_is_granted_in_place() -> None:
    world = CheckedWorld(0, "abc", [])
    for machine in world.machines.values():
        machine.power_on()
    world.run(SEC)
    for name in ("db", "web"):
        start_plain(world, "a", name)
    for machine in world.machines.values():
        machine.files.load({u("db"): spec("db"), u("web"): spec("web", requires="db", after="db")})
    world.form()
    becomes(world, lambda: len(row(world, "web").grants) == 1, "web is granted")
    assert (where(world, "db"), where(world, "web")) == ("a", "a")
    assert (runs(world, "db"), runs(world, "web")) == (1, 1)
    # The order holds for adopted units as well.
    assert synodctl(world, "c", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    assert (where(world, "db"), where(world, "web")) == ("", "")


def test_two_that_run_are_granted_where_two_may() -> None:
    world = cluster()
    start_plain(world, "ac")
    annotate(world, spec("db", instances=2))
    assert sorted(grant.node for grant in row(world, "db").grants.values()) == [A, C]
    assert (where(world, "db"), runs(world, "db")) == ("ac", 2)


def test_an_annotation_starts_no_second_copy_until_somebody_asks() -> None:
    world = cluster()
    start_plain(world, "b")
    annotate(world, spec("db", instances=2))
    assert where(world, "db") == "b"
    assert synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: len(where(world, "db")) == 2, "both run")
    assert runs(world, "db", "b") == 1


def test_a_restriction_of_the_annotation_moves_nothing_that_runs() -> None:
    world = cluster()
    start_plain(world, "b")
    annotate(world, on("db", "a"))
    assert (where(world, "db"), runs(world, "db")) == ("b", 1)


@pytest.mark.parametrize(("stopped", "kept"), ["ab", "ba"])
def test_an_administrator_chooses_which_surplus_copy_ends(stopped: str, kept: str) -> None:
    world = cluster()
    start_plain(world, "ab")
    annotate(world, spec("db"))
    assert (where(world, "db"), runs(world, "db")) == ("ab", 2)
    (alarm,) = alarms(world, "db")
    assert alarm.startswith("surplus: db.service runs on a, b, Instances=1: nothing is started or stopped")
    assert "systemctl stop db.service" in alarm
    assert alarm.endswith("on b")  # a came first and was granted
    systemctl(world, stopped, "stop", "db")
    world.run(5 * SEC)
    assert (where(world, "db"), runs(world, "db")) == (kept, 2)
    assert (alarms(world, "db"), row(world, "db").fail_counts) == ([], {})
    assert row(world, "db").staying_on == [kept]


def test_a_copy_that_is_annotated_later_is_no_rogue() -> None:
    world = cluster()
    start_plain(world, "ab")
    annotate(world, spec("db"), "a")
    becomes(world, lambda: len(row(world, "db").grants) == 1, "that of a is granted")
    annotate(world, spec("db"), "bc")
    assert (where(world, "db"), runs(world, "db")) == ("ab", 2)
    assert [text for text in alarms(world, "db") if "surplus" in text]
    # The failed instance is not placed again: the pre-existing instance takes over its grant.
    world["a"].services.crash(u("db"))
    becomes(world, lambda: [grant.node for grant in row(world, "db").grants.values()] == [B], "b is granted")
    assert (where(world, "db"), runs(world, "db")) == ("b", 2)


def test_a_stop_of_all_stops_those_that_were_found_as_well() -> None:
    world = cluster()
    start_plain(world, "ab")
    annotate(world, spec("db"))
    assert synodctl(world, "c", StopUnits(unit=u("db"), is_waiting=False)).status == 0
    becomes(world, lambda: where(world, "db") == "", "both are stopped")
    assert synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    assert len(where(world, "db")) == 1


def test_a_lost_node_with_a_copy_that_was_found_is_waited_for() -> None:
    world = cluster()
    start_plain(world, "ab")
    annotate(world, spec("db"))
    victim = next(name for name in "ab" if world.leader() is not world[name])
    world[victim].power_cut()
    other = "b" if victim == "a" else "a"
    becomes(world, lambda: len(row(world, "db").grants) == 1, "the other one is granted after the proof")
    assert where(world, "db") == other
    assert runs(world, "db", other) == 1


def test_agents_that_are_killed_do_not_make_a_found_copy_a_rogue() -> None:
    world = cluster()
    start_plain(world, "ab")
    annotate(world, spec("db"))
    for name in "abc":
        world[name].kill_agent()
        world[name].start_agent()
    world.run(10 * SEC)
    assert (where(world, "db"), runs(world, "db")) == ("ab", 2)


# Rogue copies


def forge(world: CheckedWorld, node: str, name: str) -> None:
    """Start a unit past its gate, by files that nobody granted."""
    machine = world[node]
    machine.is_forged = True
    machine.run[GRANT + u(name)] = machine.run[LEASE] = 1
    systemctl(world, node, "start", name)


def test_a_forged_grant_is_alarmed_and_its_copy_stopped() -> None:
    world = cluster(spec("db", instances=1))
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    other = "abc".replace(home, "")[0]
    forge(world, other, "db")
    becomes(world, lambda: where(world, "db") == home, "the rogue copy is stopped")
    (alarm,) = alarms(world, "db")
    assert alarm == (
        f"'db.service' ran on {other} without a grant; it was granted to {home}. "
        "A stop of that instance was requested."
    )
    assert said(world[other], MessageId.ROGUE_COPY, "db") == [alarm]
    assert row(world, "db").desired is Desired.STARTED


def test_a_rogue_copy_that_nobody_else_holds() -> None:
    world = cluster(spec("db"))
    forge(world, "b", "db")
    becomes(world, lambda: where(world, "db") == "", "the rogue copy is stopped")
    assert alarms(world, "db") == [
        "'db.service' ran on b without a grant; no node had a grant for it. "
        "A stop of that instance was requested."
    ]


def test_a_rogue_copy_that_is_only_alarmed() -> None:
    world = cluster(spec("db", stops_rogue_copies=False))
    forge(world, "b", "db")
    world.run(5 * SEC)
    assert where(world, "db") == "b"
    (alarm,) = alarms(world, "db")
    assert "RogueCopy=alarm" in alarm
    systemctl(world, "b", "stop", "db")
    becomes(world, lambda: not alarms(world, "db"), "the alarm ends with the instance")
