# SPDX-License-Identifier: LGPL-2.1-or-later
"""Clusters whose absent voters lose their votes within seconds, and their partitions."""

from collections.abc import Iterable

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import PropertyRequest
from synod.model.commands import RequestedRole
from synod.model.spec import UnitSpec
from tests.scenarios import helpers
from tests.scenarios.helpers import SEC, synodctl


def formed(
    nodes: str, *specs: UnitSpec, has_devices: bool = False, seed: object = 0, **roles: str
) -> CheckedWorld:
    """Return a cluster that a has founded. Its fence devices have Action=reboot."""
    world = CheckedWorld(seed, nodes, specs)
    world.is_traced = False
    world.roles = {NodeName(name): RequestedRole(role) for name, role in roles.items()}

    def reboot(name: NodeName, _action: str) -> None:
        if world[name].is_on:  # only the test decides when a machine without power returns
            world[name].power_cut()
            world[name].power_on_later(SEC)

    for machine in world.machines.values():
        machine.switch_off = reboot
        machine.devices = {name: "works" for name in world.machines if has_devices and name != machine.name}
        machine.fence_timeout_usec = 3 * SEC
    world.form()
    world.run(len(nodes) * SEC // 2)  # until the voters are chosen
    set_property(world, "VoterReplaceSec", "2s")
    return world


def set_property(world: CheckedWorld, name: str, value: str) -> None:
    assert synodctl(world, world.leader().name, PropertyRequest(name=name, value=value)).status == 0


def voters(world: CheckedWorld) -> str:
    return "".join(helpers.voters(world))


def quorate(world: CheckedWorld) -> str:
    """Return the names of the nodes that report a quorum."""
    return "".join(m.name for m in world.machines.values() if m.agent and m.agent.node.log_core.quorate)


def split(world: CheckedWorld, sides: Iterable[str]) -> None:
    for side in sides:
        world.network.isolate(side.__contains__, tuple(world.machines))
