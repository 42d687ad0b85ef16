# SPDX-License-Identifier: LGPL-2.1-or-later
"""Anti-entropy: two nodes compare their state and exchange newer updates, to repair lost updates.

An exchange has three kinds of packets: checksums of buckets of members, the versions of the members in
buckets that differ, and updates. Each packet is useful on its own, so a lost packet costs at most one
exchange period.

A faulty member is reported as suspect, and has the same checksum as a suspect member. So a node with a wrong
view cannot make others declare members faulty through an exchange: each receiver gives the member time to
refute.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final, TypeVar
from zlib import crc32

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.gossip.members import Status
from synod.gossip.messages import Digest, Profile, Rumour, Version, Versions, bytes_max, row_bytes_max
from synod.gossip.myself import Myself
from synod.gossip.state import ROOM, State
from synod.gossip.timing import BUCKETS, EXCHANGE_PACKETS_MAX

_ROWS_ROOM: Final = ROOM - bytes_max(Versions(rows=(), is_answer=False))

_T = TypeVar("_T")


class Exchange:
    """This node's side of all exchanges."""

    def __init__(self, state: State, myself: Myself) -> None:
        self._state = state
        self._myself = myself
        self._due: Usec | None = None
        self._partner: NodeName | None = None

    @property
    def deadline(self) -> Usec | None:
        """The time at which this node begins the next exchange."""
        return self._due

    def hasten(self, partner: NodeName | None = None) -> None:
        """Schedule an exchange soon: with ``partner``, an earlier call's partner, or a random member."""
        state = self._state
        soon = Usec(state.now + 1 + state.entropy.below(state.timing.exchange_soon))
        self._due = soon if self._due is None else min(self._due, soon)
        self._partner = partner if partner is not None else self._partner

    def tick(self) -> None:
        """Begin an exchange if it is due, with the requested partner or a random member."""
        state = self._state
        if self._due is None or state.now < self._due:
            return
        if not len(state.members):
            self._due = None
            return
        self._due = Usec(state.now + state.timing.exchange_period(state.members.nodes))
        names = [member.name for member in state.some(state.members.reachable(), 1)]
        if self._partner is not None and state.members.get(self._partner) is not None:
            names = [self._partner]
        self._partner = None
        for name in names:
            state.send(name, Digest(checksums=self._checksums()))

    def compare(self, peer: NodeName, digest: Digest) -> None:
        """Send the versions in buckets that differ, from a random bucket on, up to the packet limit."""
        state, mine = self._state, self._checksums()
        first = state.entropy.below(BUCKETS)
        differing = [bucket for bucket in (*range(first, BUCKETS), *range(first))
                     if mine[bucket] != digest.checksums[bucket]]
        if differing:
            rows: dict[int, list[Version]] = {bucket: [] for bucket in differing}
            for row in self._rows():
                rows.get(_bucket(row.node), []).append(row)
            self._send_rows(peer, (row for bucket in differing for row in rows[bucket]), is_answer=False)

    def settle(self, peer: NodeName, versions: Versions) -> None:
        """Send the updates that are newer here. Unless this is a reply, request those newer there."""
        rumours: list[Rumour] = []
        wanted = []
        for theirs in versions.rows:
            mine = self._row(theirs.node)
            if mine is None:
                continue
            if _life(mine) > _life(theirs):
                rumours.append(self._rumour(theirs.node))
            if _profile(mine) > _profile(theirs):
                rumours.append(self._profile(theirs.node))
            if _life(theirs) > _life(mine) or _profile(theirs) > _profile(mine):
                wanted.append(mine)
        if wanted:
            self.hasten(peer)  # the peer may have more updates than it has listed
            if not versions.is_answer:
                self._send_rows(peer, wanted, is_answer=True)
        self._send_rumours(peer, rumours)

    # Local state

    def _rows(self) -> Iterable[Version]:
        names = [member.name for member in self._state.members]
        return [row for row in map(self._row, [self._state.name, *names]) if row is not None]

    def _row(self, node: NodeName) -> Version | None:
        if node == self._state.name:
            status = Status.LEFT if self._myself.is_leaving else Status.ALIVE
            return _version(node, self._myself.incarnation, status, self._myself.profile)
        member = self._state.members.get(node)
        if member is None:
            return None
        status = Status.SUSPECT if member.status is Status.FAULTY else member.status
        return _version(node, member.incarnation, status, member.profile)

    def _rumour(self, node: NodeName) -> Rumour:
        member = self._state.members.get(node)
        return self._myself.rumour if member is None else member.rumour

    def _profile(self, node: NodeName) -> Profile:
        member = self._state.members.get(node)
        return self._myself.profile if member is None else member.profile

    def _checksums(self) -> tuple[int, ...]:
        sums = [0] * BUCKETS
        for row in self._rows():
            text = f"{row.node} {_life(row)} {_profile(row)}"
            sums[_bucket(row.node)] ^= crc32(text.encode())
        return tuple(sums)

    # Packets

    def _send_rows(self, peer: NodeName, rows: Iterable[Version], *, is_answer: bool) -> None:
        for part in _packets(rows, row_bytes_max, _ROWS_ROOM):
            self._state.send(peer, Versions(rows=tuple(part), is_answer=is_answer))

    def _send_rumours(self, peer: NodeName, rumours: Iterable[Rumour]) -> None:
        for part in _packets(rumours, bytes_max, ROOM):
            self._state.send(peer, *part)


def _bucket(node: NodeName) -> int:
    return crc32(node.encode()) % BUCKETS


def _version(node: NodeName, incarnation: int, status: Status, profile: Profile) -> Version:
    return Version(node=node, incarnation=incarnation, rank=status.rank,
                   profile_incarnation=profile.incarnation, profile_sequence=profile.sequence)


def _life(row: Version) -> tuple[int, int]:
    return row.incarnation, row.rank


def _profile(row: Version) -> tuple[int, int]:
    return row.profile_incarnation, row.profile_sequence


def _packets(items: Iterable[_T], size: Callable[[_T], int], room: int) -> Iterator[list[_T]]:
    """Split items into at most EXCHANGE_PACKETS_MAX parts that each fit in a packet; drop the rest."""
    part: list[_T] = []
    free, parts = room, 0
    for item in items:
        if size(item) > free:
            yield part
            part, free, parts = [], room, parts + 1
            if parts == EXCHANGE_PACKETS_MAX:
                return
        part.append(item)
        free -= size(item)
    if part:
        yield part
