# SPDX-License-Identifier: LGPL-2.1-or-later
"""Simulates the operator's repair of a node whose disk has lost durable data.

Such a node must not vote again, because it may have lost a vote or an entry that another node has counted.
The operator removes it. Once the removal is committed, the node joins with an empty disk like a new node.
"""

from collections.abc import Iterator

from simtest.log.host import Host
from simtest.log.seeded import SeededWorld
from synod.base.ids import Index
from synod.log.protocol.entries import Entry
from synod.log.protocol.events import ChangeMembership
from synod.log.protocol.membership import Configuration, Operation
from synod.log.protocol.two_node import PAIR


def is_needed(world: SeededWorld) -> bool:
    """Whether a disk is damaged."""
    return any(host.disk.is_damaged for host in world.hosts.values())


def can_spare(world: SeededWorld, host: Host) -> bool:
    """Whether the voters other than this node and the damaged nodes are certain to be a majority.

    That is uncertain while a membership change is pending. It is also uncertain until the voters' disks
    record the commit of the last change, because after a power loss the old members would count again.
    """
    news = [event for place in world.places.values() for event in place.news]
    if any(isinstance(event, ChangeMembership) for event in news):
        return False
    index, members = _committed_members(world)
    lost = [other.name for other in world.hosts.values() if other.disk.is_damaged or other is host]
    healthy = [name for name in members.voters if name not in lost]
    is_known = all(world.hosts[name].disk.hard_state.commit >= _altered_at(world) for name in healthy)
    return (
        is_known
        and len(members.voters) > PAIR
        and 2 * len(healthy) > len(members.voters)
        and all(entry.configuration in (None, members) for entry in _entries_after(world, index))
    )


def go_on(world: SeededWorld) -> None:
    """Take the next possible repair step for each damaged disk."""
    for host in world.hosts.values():
        if not host.disk.is_damaged:
            continue
        leaders, (_, members) = world.leaders(), _committed_members(world)
        if host.name in members.members:
            for leader in leaders:
                world.feed(leader, ChangeMembership(operation=Operation.REMOVE, node=host.name))
        elif not any(host.name in leader.raft.voters + leader.raft.learners for leader in leaders):
            host.rejoin(Index(len(world.checker.committed)))
            for other in world.hosts.values():
                world.reset(host, other)
            world.start(host)


def _committed_members(world: SeededWorld) -> tuple[Index, Configuration]:
    for entry in reversed(world.checker.committed):
        if entry.configuration is not None:
            return entry.index, entry.configuration
    return Index(0), world.founders


def _altered_at(world: SeededWorld) -> Index:
    """Return the index of the last committed entry that altered the members, rather than repeated them."""
    found, members = Index(0), world.founders
    for entry in world.checker.committed:
        if entry.configuration not in (None, members):
            found, members = entry.index, entry.configuration
    return found


def _entries_after(world: SeededWorld, index: Index) -> Iterator[Entry]:
    """Yield the entries after an index that any node has in memory or on its disk."""
    for host in world.hosts.values():
        if host.is_up:
            log = host.raft._state.log
            yield from log.between(Index(index + 1), log.last_index)
        yield from (entry for entry in host.disk.remains if entry.index > index)
