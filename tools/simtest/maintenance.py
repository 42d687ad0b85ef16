# SPDX-License-Identifier: LGPL-2.1-or-later
"""Work on the network under ``synodctl pause``, as the last phase of some fuzz runs (docs/safety.md, 3.9).

The phase begins in a cluster that has converged, and injects only faults of the network. So nothing else can
explain a unit that stops or a machine that is reset.
"""

from collections.abc import Sequence

from simtest.core.violation import StuckError, ViolationError
from simtest.faults import Fault, do
from simtest.world import CheckedWorld
from synod.base.usec import USEC_PER_SEC
from synod.engine.protocol.requests import PauseAll


def maintain_network(world: CheckedWorld, faults: Sequence[Fault]) -> None:
    """Pause the cluster, and inject the first fault as soon as the command returns.

    Each fault lasts for its ``after_usec``. Raises ViolationError if a unit stops or a machine goes down.
    Afterwards the cluster is resumed, if it has a leader, without repairing the network first.
    """
    node = (
        faults[0].node if world.network.roles[faults[0].node].may_administer else next(iter(world.machines))
    )
    call = world.wait(world.synodctl(node, PauseAll(is_paused=True)))
    if call.status != 0:
        raise StuckError(f"seed {world.seed}: a healthy cluster was not paused: {call.answer}")
    world.maintenance.is_active = True
    boots = {name: machine.boots for name, machine in world.machines.items()}
    for fault in faults:
        do(world, fault)
        world.run(fault.after_usec)
    world.maintenance.is_active = False
    for name, machine in world.machines.items():
        if not machine.is_on or machine.boots != boots[name]:
            raise ViolationError(f"pause: {name} was reset or fenced during work on the network")
    if (leader := world.leader()) is not None:
        world.synodctl(leader.name, PauseAll(is_paused=False))
        world.run(max(max(machine.leases) for machine in world.machines.values()) + 2 * USEC_PER_SEC)
