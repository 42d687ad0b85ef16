# SPDX-License-Identifier: LGPL-2.1-or-later
"""The members of all groups. Every daemon derives the same table from the batches that it delivers."""

from collections.abc import Collection
from dataclasses import dataclass

from synod.base.ids import NodeName
from synod.groups.core.messages import Batch, Data, Join, Membership, Memberships
from synod.net.group_frames import Change, Member, Reason


@dataclass(frozen=True, slots=True)
class DeliverData:
    """Effect: pass a block of messages from the member with the id ``sender`` to local clients."""

    clients: tuple[int, ...]
    sender: int
    block: bytes


@dataclass(frozen=True, slots=True)
class DeliverChange:
    """Effect: pass a change to local clients. A member gets its own join and its own leave too."""

    clients: tuple[int, ...]
    change: Change


Delivery = DeliverData | DeliverChange


class MemberTable:
    """Turns batches into deliveries to the clients of the daemon ``me``."""

    def __init__(self, me: int) -> None:
        self._me = me
        self._rows: dict[tuple[int, int], Membership] = {}
        """By daemon and client, oldest first."""
        self._groups: dict[str, list[Membership]] = {}
        self._last_id = 0

    def snapshot(self) -> Memberships:
        """Return the whole table."""
        return Memberships(tuple(self._rows.values()), self._last_id)

    def apply(self, batch: Batch, node: NodeName) -> list[Delivery]:
        """Apply a batch from the daemon on ``node``. An item that does not fit the table is ignored."""
        item = batch.item
        if isinstance(item, Memberships):
            self._rows, self._groups, self._last_id = {}, {}, item.last_id
            for one in item.rows:
                self._add(one)
            return []
        row = self._rows.get((batch.origin, item.client))
        if isinstance(item, Join):
            return [self._join(batch.origin, node, item)] if row is None else []
        if row is None:
            return []
        if isinstance(item, Data):
            return [DeliverData(self._clients(row.group), row.member.id, item.block)]
        return [self._remove(row, item.reason)]

    def keep_only(self, daemons: Collection[int]) -> list[Delivery]:
        """Remove the members of all other daemons, oldest first."""
        lost = [row for row in self._rows.values() if row.daemon not in daemons]
        return [self._remove(row, Reason.NODE_LOST) for row in lost]

    def _add(self, row: Membership) -> None:
        self._rows[row.daemon, row.client] = row
        self._groups.setdefault(row.group, []).append(row)

    def _join(self, daemon: int, node: NodeName, join: Join) -> Delivery:
        self._last_id += 1
        member = Member(self._last_id, node, join.pid, join.uid)
        self._add(Membership(daemon, join.client, join.group, member))
        change = Change(member, Reason.JOINED, self._members(join.group))
        return DeliverChange(self._clients(join.group), change)

    def _remove(self, row: Membership, reason: Reason) -> Delivery:
        clients = self._clients(row.group)
        del self._rows[row.daemon, row.client]
        self._groups[row.group].remove(row)
        if not (members := self._members(row.group)):
            del self._groups[row.group]
        return DeliverChange(clients, Change(row.member, reason, members))

    def _members(self, group: str) -> tuple[Member, ...]:
        return tuple(row.member for row in self._groups[group])

    def _clients(self, group: str) -> tuple[int, ...]:
        return tuple(row.client for row in self._groups[group] if row.daemon == self._me)
