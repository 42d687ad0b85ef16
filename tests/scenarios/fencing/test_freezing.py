# SPDX-License-Identifier: LGPL-2.1-or-later
"""On a reserved disk, a stop that outlasts the lease is neither killed nor reset (docs/safety.md, 3.23)."""

from dataclasses import replace
from itertools import combinations

import pytest

from synod.base.ids import NodeName, UnitName
from synod.engine.protocol.requests import Drain
from synod.engine.status.cluster import list_units
from synod.sim.machine.unit_files import Behaviour
from tests.scenarios.helpers import SEC, becomes, node_of, spec, synodctl, u
from tests.scenarios.units.mounts import DATA, mount, set_disk
from tests.scenarios.units.test_reservations import IN_VG, VG, Bed

pytestmark = pytest.mark.sweep(keep=3)
DB = u("db")
NAMES = tuple(map(NodeName, "abc"))


class Database(Bed):
    """A service that saves for 8 s, on a mount in a volume group. It records how each of its runs ends."""

    def __init__(self, *, provider: Behaviour | None = None, is_reserved: bool = True) -> None:
        db = replace(spec("db"), requires=(DATA,), after=(DATA,), colocate_with=(DATA,))
        super().__init__(mount(**IN_VG), spec("vg", prefer="b:10"), db)
        self.ends = list[tuple[str, str]]()
        for name, machine in self.world.machines.items():
            machine.services.behaviour(DB).stop_usec = 8 * SEC
            vg, wanted = machine.services.behaviour(VG), provider or Behaviour(provides_device=True)
            vg.needs_teardown, vg.has_stop_command, vg.provides_device = True, True, wanted.provides_device
            if not is_reserved:
                machine.storage.volumes[DATA].disks = ()
            self._record(name)
        self.run(DB)
        assert self.world.active(DB) == ["b"]

    def _record(self, name: str) -> None:
        machine, inner = self.world[name], self.world[name].moved

        def moved(unit: UnitName, old: str, new: str) -> None:
            inner(unit, old, new)
            if unit == DB and new in ("inactive", "failed"):
                self.ends.append((name, new))

        machine.moved = moved  # type: ignore[method-assign]

    def cut_all(self, seconds: int) -> None:
        for pair in combinations(NAMES, 2):
            self.world.network.cut(*pair)
        self.world.run(seconds * SEC)

    def runs_again(self) -> list[str]:
        becomes(self.world, lambda: bool(self.world.active(DB)), "db runs", 60 * SEC)
        self.world.run(40 * SEC)
        return self.world.active(DB)

    @property
    def boots(self) -> list[int]:
        return [machine.boots for machine in self.world.machines.values()]


@pytest.mark.parametrize("late_sec", [0, 3])
@pytest.mark.parametrize("seconds", [10, 12, 15, 200])
def test_a_slow_save_ends_after_an_outage_of_the_whole_network(seconds: int, late_sec: int) -> None:
    bed = Database()
    bed.cut_all(seconds)
    bed.world.network.heal(NodeName("a"), NodeName("c"))
    bed.world.run(late_sec * SEC)
    bed.world.network.heal_all()
    assert (bed.runs_again(), bed.ends, bed.boots) == (["b"], [("b", "inactive")], [1, 1, 1])


def test_an_unmount_that_hangs_in_the_outage_resets_nothing() -> None:
    bed = Database()
    services = bed.world["b"].services
    services.behaviour(DB).stop_usec, services.behaviour(DATA).stop_usec = SEC, 40 * SEC
    bed.cut_all(30)
    bed.world.network.heal_all()
    assert (bed.runs_again(), bed.boots) == (["b"], [1, 1, 1])


@pytest.mark.parametrize(("errors_sec", "end"), [(10, "inactive"), (40, "failed")])
def test_it_waits_for_a_disk_that_returns_errors_but_not_for_ever(errors_sec: int, end: str) -> None:
    bed = Database()
    bed.cut_all(15)
    set_disk(bed.world, "b", fault="cannot read /dev/data")
    bed.world.network.heal_all()
    bed.world.run(9 * SEC)
    assert bed.world["b"].services.is_inert(DB)
    bed.world.run((errors_sec - 9) * SEC)
    set_disk(bed.world, "b")
    assert (len(bed.runs_again()), bed.ends[0], bed.boots) == (1, ("b", end), [1, 1, 1])


def test_it_is_frozen_although_pid_1_stands_still() -> None:
    bed = Bed(mount(), replace(spec("db"), requires=(DATA,), after=(DATA,), colocate_with=(DATA,))).run(DB)
    machine = bed.world["b"]
    machine.hang_manager(20 * SEC)
    bed.world.network.isolate(lambda name: name == "b", NAMES)
    bed.world.run(15 * SEC)
    assert (machine.boots, machine.is_on, machine.services.is_inert(DB)) == (1, True, True)


def test_the_next_agent_thaws_it() -> None:
    bed = Database()
    bed.cut_all(15)
    assert any("db.service is frozen here" in one["reason"] for one in list_units(node_of(bed.world, "b")))
    bed.world["b"].kill_agent()
    bed.world.run(15 * SEC)
    bed.world.network.heal_all()
    assert (bed.runs_again(), bed.ends, bed.boots) == (["b"], [("b", "inactive")], [1, 1, 1])


def test_after_a_takeover_it_is_killed_and_its_node_returns() -> None:
    bed = Database()
    bed.world.network.isolate(lambda name: name == "b", NAMES)
    successor = bed.wait_for_takeover()
    bed.world.run(20 * SEC)
    assert (bed.world.active(DB), bed.writers, bed.ends) == ([successor], successor, [])
    bed.world.network.heal_all()
    assert (bed.runs_again(), bed.ends, bed.boots) == ([successor], [("b", "failed")], [1, 1, 1])
    assert (bed.mounted(), bed.world.active(VG)) == (successor, [successor])
    assert bed.world.is_settled(NodeName("b"))


@pytest.mark.parametrize("obstacle", [{"provider": Behaviour()}, {"is_reserved": False}], ids=str)
def test_it_is_killed_if_that_is_the_only_way_around_a_reset(obstacle: dict) -> None:
    bed = Database(**obstacle)
    bed.cut_all(15)
    assert (bed.ends, bed.boots, bed.world["b"].is_on) == ([("b", "failed")], [1, 1, 1], True)


def test_a_node_that_still_has_the_old_mount_does_not_get_the_disk_back() -> None:
    """Its anchored unit keeps it from being fenced, and its successor has gone."""
    bed = Bed(mount(nodes="a b"), spec("own", nodes="b")).run(DATA, u("own"))
    world, old = bed.world, bed.world["b"].services
    old.behaviour(DATA).stop_usec = 60 * SEC
    world.network.isolate(lambda name: name == "b", NAMES)
    assert bed.wait_for_takeover() == "a"
    synodctl(world, "a", Drain(node=NodeName("a"), is_drained=True))
    becomes(world, lambda: not bed.mounted("a"), "a has unmounted it")
    world.network.heal_all()
    world.run(20 * SEC)
    assert (old.is_in_use(DATA), bed.writers) == (True, "a")
    becomes(world, lambda: bed.mounted() == "b", "b has mounted it again", 90 * SEC)
