# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster with data.mount, which prefers b, and the service db on it."""

from dataclasses import replace

from simtest.world import Call, CheckedWorld
from synod.api.problems import health_of
from synod.base.health import Health
from synod.base.ids import UnitName
from synod.engine.protocol.requests import StartUnits
from synod.engine.status.cluster import list_units
from synod.model.spec import UnitSpec
from synod.sim.machine.unit_files import Behaviour, UnitFile
from tests.scenarios.helpers import SEC, node_of, spec, synodctl, u, where

DATA = UnitName("data.mount")


def mount(unit: UnitName = DATA, **keys: object) -> UnitSpec:
    return replace(spec("data", **{"prefer": "b:100", **keys}), unit=unit)


def formed(*specs: UnitSpec, section: str = "X-Synod") -> CheckedWorld:
    """Return the cluster before any start. ``section`` is where db has its Requires= and After=."""
    needs = (DATA,) if section == "X-Synod" else ()
    db = replace(spec("db"), requires=needs, after=needs, colocate_with=(DATA,))
    world = CheckedWorld(0, "abc", (*(specs or (mount(),)), db))
    for machine in world.machines.values() if section == "Unit" else ():
        machine.files.local.append(UnitFile(unit=u("db"), requires=(DATA,), after=(DATA,)))
        machine.files.load(machine.specs)
    world.form()
    world.run(3 * SEC)
    return world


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
