# SPDX-License-Identifier: LGPL-2.1-or-later
"""An unannotated mount that is a part of db, and a synod-disks.service that stops reporting."""

from typing import Any

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.events import DiskSeen, DisksSeen
from synod.engine.status.cluster import status
from synod.model.disks import Disk
from tests.scenarios.helpers import SEC, becomes, node_of, spec, u
from tests.scenarios.units.mounts import DATA, MIB, places, running, set_disk, start

DB = u("db")


def set_part(world: CheckedWorld, nodes: str, **fields: Any) -> None:
    disk = Disk(**{"unit": DATA, "path": "/dev/data", "size_bytes": MIB, **fields})
    for node in nodes:
        world[node].set_disk(DiskSeen(disk=disk, part_of=DB, has_just_failed=bool(disk.fault)))


@pytest.fixture
def world() -> CheckedWorld:
    made = CheckedWorld(0, "abc", (spec("db", prefer="b:100 c:1"),))
    for machine in made.machines.values():
        machine.files.parts[DB] = (DATA,)
        machine.files.load(machine.specs)
    set_part(made, "abc")
    made.form()
    made.run(3 * SEC)
    assert start(made, DB).status == 0
    made.run(2 * SEC)
    assert places(made) == ("b", "b")
    return made


@pytest.mark.parametrize("is_agent_new", [False, True])
def test_an_unmount_is_a_failure_of_the_owner(world: CheckedWorld, is_agent_new: bool) -> None:
    if is_agent_new:
        world["b"].kill_agent()
        world.run(5 * SEC)
    world["b"].services.finish(DATA)
    becomes(world, lambda: places(world) == ("b", "b") and world["b"].services.runs(DB) == 2, "a new run")


def test_a_stop_and_a_restart_of_the_part_are_no_failure(world: CheckedWorld) -> None:
    for verb in ("restart", "stop"):
        world.systemctl("b", verb, DATA)
        world.run(5 * SEC)
    assert (places(world), world["b"].services.runs(DB)) == (("", "b"), 1)


@pytest.mark.parametrize("fields", [{"size_bytes": 0}, {"fault": "cannot read it"}], ids=str)
def test_a_failed_device_moves_the_owner(world: CheckedWorld, fields: dict[str, Any]) -> None:
    set_part(world, "b", **fields)
    becomes(world, lambda: places(world) == ("c", "c"), "it has moved", 10 * SEC)


def test_a_silent_watcher_is_a_warning_on_all_nodes() -> None:
    world = running()

    def warnings() -> str:
        return " ".join(status(node_of(world, "a"))["warnings"])

    agent = world["c"].agent
    assert agent is not None
    agent.bus.hear(DisksSeen(disks=(), unwatched=(DATA,)))
    becomes(world, lambda: "synod-disks.service does not report on c" in warnings(), "the warning")
    set_disk(world, "c")
    becomes(world, lambda: not warnings(), "the end of the warning")
