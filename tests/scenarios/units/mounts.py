# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster with data.mount, which prefers b, and the service db on it."""

from dataclasses import replace
from typing import Any

from simtest.world import Call, CheckedWorld
from synod.api.problems import health_of
from synod.base.health import Health
from synod.base.ids import UnitName
from synod.engine.protocol.events import DiskSeen
from synod.engine.protocol.requests import StartUnits
from synod.engine.status.cluster import list_units
from synod.model.disks import Disk
from synod.model.spec import UnitSpec
from synod.sim.machine.unit_files import Behaviour, UnitFile
from tests.scenarios.helpers import SEC, node_of, spec, synodctl, u, where

DATA = UnitName("data.mount")
MIB = 1 << 20


def mount(unit: UnitName = DATA, **keys: object) -> UnitSpec:
    return replace(spec("data", **{"prefer": "b:100", **keys}), unit=unit)


def formed(*specs: UnitSpec, section: str = "X-Synod", **sizes: int) -> CheckedWorld:
    """Return the cluster before any start. ``sizes`` has the MiB of the device on each node.

    ``section`` is where db has its Requires= and After=.
    """
    needs = (DATA,) if section == "X-Synod" else ()
    db = replace(spec("db"), requires=needs, after=needs, colocate_with=(DATA,))
    world = CheckedWorld(0, "abc", (*(specs or (mount(),)), db))
    for machine in world.machines.values() if section == "Unit" else ():
        machine.files.local.append(UnitFile(unit=u("db"), requires=(DATA,), after=(DATA,)))
        machine.files.load(machine.specs)
    for name in world.machines:
        set_disk(world, name, size_bytes=sizes[name] * MIB if sizes else 64 * MIB)
    world.form()
    world.run(3 * SEC)
    return world


def set_disk(world: CheckedWorld, nodes: str, *, is_hung: bool = False, **fields: Any) -> None:
    """Change what some nodes see of /dev/data. A ``fault`` is that of a check which has just failed."""
    disk = Disk(**{"unit": DATA, "path": "/dev/data", "name": "sda", "size_bytes": 64 * MIB, **fields})
    for node in nodes:
        world[node].set_disk(DiskSeen(disk=disk, is_hung=is_hung, has_just_failed=bool(disk.fault)))


def start(world: CheckedWorld, unit: UnitName = DATA) -> Call:
    return synodctl(world, "a", StartUnits(unit=unit, is_waiting=True))


def running(*specs: UnitSpec, section: str = "X-Synod") -> CheckedWorld:
    world = formed(*specs, section=section)
    assert (start(world).status, start(world, u("db")).status) == (0, 0)
    world.run(2 * SEC)
    assert places(world) == ("b", "b")
    return world


def places(world: CheckedWorld) -> tuple[str, str]:
    """Return where the mount and the service are active."""
    return "".join(world.active(DATA)), where(world, "db")


def behaviour(world: CheckedWorld, node: str, unit: UnitName = DATA) -> Behaviour:
    return world[node].behaviours.setdefault(unit, Behaviour())


def alarms(world: CheckedWorld) -> list[str]:
    return [alarm.text for _, alarm in node_of(world, "a").state.alarms]


def shown(world: CheckedWorld) -> tuple[Health, str]:
    """Return the health and the reason that ``synodctl status`` has for the mount."""
    (info,) = (one for one in list_units(node_of(world, "a")) if one["unit"] == DATA)
    return health_of(info), info["reason"]
