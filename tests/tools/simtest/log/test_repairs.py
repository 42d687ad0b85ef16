# SPDX-License-Identifier: LGPL-2.1-or-later
"""The assumptions that the simulated operator of the fuzz runs may make."""

from simtest.log.repairs import can_spare
from simtest.log.seeded import SeededWorld
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.log.protocol.events import ChangeMembership
from synod.log.protocol.membership import Operation

A, B, C = (NodeName(name) for name in "abc")


def test_no_disk_is_spared_while_a_change_of_the_members_is_on_its_way() -> None:
    world = SeededWorld([A, B, C], [], 0)
    world.turn_usec = USEC_PER_MSEC
    for host in world.hosts.values():
        world.start(host)
    world.run(5 * USEC_PER_SEC)
    (leader,) = world.leaders()
    other, third = (host for host in world.hosts.values() if host is not leader)
    assert can_spare(world, other)
    world.feed(leader, ChangeMembership(operation=Operation.REMOVE, node=third.name))
    assert not can_spare(world, other)
