# SPDX-License-Identifier: LGPL-2.1-or-later
"""A stop that PID 1 propagates from an annotated unit through dependencies in [Unit] is no stop request."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import MoveTo, StartUnits, StopUnits
from synod.model.commands import Desired
from synod.model.spec import UnitSpec
from synod.sim.machine.unit_files import UnitFile
from tests.scenarios.helpers import SEC, becomes, behave, cluster, on, places, row, synodctl, systemctl, u

DB, LINK, WEB = u("db"), u("link"), u("web")
FILES = {
    "requires": [UnitFile(unit=WEB, requires=(DB,), after=(DB,))],
    "unordered": [UnitFile(unit=WEB, part_of=(DB,))],
    "indirect": [UnitFile(unit=WEB, requires=(LINK,), after=(LINK,)), UnitFile(unit=LINK, requires=(DB,))],
}
KINDS = pytest.mark.parametrize("kind", FILES)


def running(kind: str, web: UnitSpec, *, start_usec: int = 1000) -> CheckedWorld:
    world = cluster(on("db", "a", "b", prefer="a:1"), web)
    for machine in world.machines.values():
        machine.files.local = FILES[kind]
        machine.files.load(machine.specs)
        machine.services.reload()
    behave(world, "web", start_usec=start_usec, stop_usec=SEC // 4)
    world.run(2 * SEC)
    for unit in (DB, WEB):
        synodctl(world, "c", StartUnits(unit=unit, is_waiting=False))
        world.run(SEC // 2)
    return world


@KINDS
def test_a_follower_moves_with_its_provider(kind: str) -> None:
    world = running(kind, on("web", "a", "b", colocate_with="db"))
    assert places(world) == ("a", "a")
    assert synodctl(world, "c", MoveTo(unit=DB, node="b")).status == 0
    becomes(world, lambda: places(world) == ("b", "b"), "both have moved")


@KINDS
@pytest.mark.parametrize("case", ["active", "activating", "per-node", "new agent"])
@pytest.mark.parametrize("tool", ["synodctl", "systemctl"])
def test_a_dependent_stays_down_with_its_provider_and_returns_with_it(
    kind: str, case: str, tool: str
) -> None:
    web = on("web", "a", instances=None if case == "per-node" else 1)
    world = running(kind, web, start_usec=2 * SEC if case == "activating" else 1000)
    if tool == "synodctl":
        synodctl(world, "c", StopUnits(unit=DB, is_waiting=True))
    else:
        systemctl(world, "a", "stop", "db")
    if case == "new agent":
        world["a"].kill_agent()
    world.run(4 * SEC)
    assert (places(world), row(world, "web").desired) == (("", ""), Desired.STARTED)
    synodctl(world, "c", StartUnits(unit=DB, is_waiting=False))
    becomes(world, lambda: places(world) == ("a", "a"), "both are back")
    systemctl(world, "a", "stop", "web")
    world.run(SEC)
    assert (places(world), row(world, "web").failure) == (("a", ""), None)


@pytest.mark.parametrize(("verb", "web"), [("start", "a"), ("stop", "")])
def test_a_user_s_command_applies_to_a_waiting_dependent(verb: str, web: str) -> None:
    world = running("unordered", on("web", "a"))
    synodctl(world, "c", StopUnits(unit=DB, is_waiting=True))
    world.run(2 * SEC)
    assert systemctl(world, "a", verb, "web").status == 0
    world.run(SEC)
    assert places(world) == ("", web)
    synodctl(world, "c", StartUnits(unit=DB, is_waiting=False))
    becomes(world, lambda: places(world) == ("a", web), "db is back")
