# SPDX-License-Identifier: LGPL-2.1-or-later
"""Anti-entropy: two nodes compare their state and exchange newer updates, to repair lost updates.

An exchange has three kinds of packets: checksums of buckets of members, the versions of the members in
buckets that differ, and updates. Each packet is useful on its own, so a lost packet costs at most one
exchange period.

A faulty member is reported as suspect, and has the same checksum as a suspect member. So a node with a wrong
view cannot make others declare members faulty through an exchange: each receiver gives the member time to
refute.

With two tiers, exchanges also bring a new node the state of all members. Its partner may be down or new
itself, so the pause between exchanges starts short and grows. A child uses its parent only if datagrams are
blocked, because a parent has hundreds of children.

A new node does not gossip the facts that it has fetched, or many starting nodes would each repeat all.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.gossip.members import Member, Status, Tier, bucket_of, checksum_of, version_of
from synod.gossip.messages import Digest, Profile, Rumour, Version, Versions, bytes_max, row_bytes_max
from synod.gossip.myself import Myself
from synod.gossip.state import ROOM, State, packets
from synod.gossip.timing import BACKOFF, BUCKETS, EXCHANGE_PACKETS_MAX

_ROWS_ROOM: Final = ROOM - bytes_max(Versions(rows=(), is_answer=False))

REPLY_MARK: Final = Versions(rows=(), is_answer=True)
"""With two tiers, the first message of a packet whose updates come from an exchange, and so may be old."""


class Exchange:
    """This node's side of all exchanges."""

    def __init__(self, state: State, myself: Myself) -> None:
        self._state = state
        self._myself = myself
        self._due: Usec | None = None
        self._partner: NodeName | None = None
        self._pause = state.timing.exchange_soon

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
        self._pause = state.timing.exchange_soon

    def compare_ends(self, peer: NodeName) -> None:
        """Compare only the state of this node and a peer. A suspicion needs the current incarnation."""
        rows = [row for row in map(self._row, (self._state.name, peer)) if row is not None]
        self._send_rows(peer, rows, is_answer=False)

    def tick(self) -> None:
        """Begin an exchange if it is due, with the requested partner or a random member."""
        state = self._state
        if self._due is None or state.now < self._due:
            return
        if not len(state.members):
            self._due = None
            return
        period = state.timing.exchange_period(state.members.nodes)
        self._pause = Usec(min(period, self._pause * BACKOFF)) if state.has_tiers else period
        self._due = Usec(state.now + self._pause)
        names = [member.name for member in state.some(self._preferred() or state.members.reachable(), 1)]
        if self._partner is not None and state.members.get(self._partner) is not None:
            names = [self._partner]
        self._partner = None
        for name in names:
            state.tell(name, Digest(checksums=self._checksums()))

    def _preferred(self) -> list[Member]:
        """Return the mesh nodes among which to choose the partner, or nothing to choose among all."""
        state = self._state
        is_mesh_turn = state.tier is Tier.MESH and state.entropy.below(2) == 0
        return [one for one in state.mesh if one.is_connected and (is_mesh_turn or one.is_blocked)]

    def compare(self, peer: NodeName, digest: Digest) -> None:
        """Send the versions in buckets that differ, from a random bucket on, up to the packet limit."""
        state, mine = self._state, self._checksums()
        first = state.entropy.below(BUCKETS)
        differing = [
            bucket
            for bucket in (*range(first, BUCKETS), *range(first))
            if mine[bucket] != digest.checksums[bucket]
        ]
        self._send_rows(peer, self._rows(differing), is_answer=False)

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
            # The peer may have more updates than it has listed.
            self.hasten(None if self._is_in_other_tier(peer) else peer)
            if not versions.is_answer:
                self._send_rows(peer, wanted, is_answer=True)
        self._send_rumours(peer, rumours)

    def _is_in_other_tier(self, peer: NodeName) -> bool:
        state = self._state
        return state.has_tiers and (peer in state.mesh_names) != (state.tier is Tier.MESH)

    # Local state

    def _rows(self, buckets: Iterable[int]) -> Iterator[Version]:
        """Yield the rows of buckets. With two tiers, omit empty rows, of which a new node has thousands."""
        state = self._state
        for bucket in buckets:
            if bucket == bucket_of(state.name):
                yield version_of(*self._own)
            for member in state.members.in_bucket(bucket):
                if member.incarnation or not state.has_tiers:
                    yield version_of(member.name, member.incarnation, member.status, member.profile)

    @property
    def _own(self) -> tuple[NodeName, int, Status, Profile]:
        status = Status.LEFT if self._myself.is_leaving else Status.ALIVE
        return self._state.name, self._myself.incarnation, status, self._myself.profile

    def _row(self, node: NodeName) -> Version | None:
        if node == self._state.name:
            return version_of(*self._own)
        one = self._state.members.get(node)
        return None if one is None else version_of(node, one.incarnation, one.status, one.profile)

    def _rumour(self, node: NodeName) -> Rumour:
        member = self._state.members.get(node)
        return self._myself.rumour if member is None else member.rumour

    def _profile(self, node: NodeName) -> Profile:
        member = self._state.members.get(node)
        return self._myself.profile if member is None else member.profile

    def _checksums(self) -> tuple[int, ...]:
        sums = list(self._state.members.checksums)
        sums[bucket_of(self._state.name)] ^= checksum_of(*self._own)
        return tuple(sums)

    # Packets

    def _send_rows(self, peer: NodeName, rows: Iterable[Version], *, is_answer: bool) -> None:
        for part in islice(packets(rows, row_bytes_max, _ROWS_ROOM), EXCHANGE_PACKETS_MAX):
            self._state.tell(peer, Versions(rows=tuple(part), is_answer=is_answer))

    def _send_rumours(self, peer: NodeName, rumours: Iterable[Rumour]) -> None:
        mark = [REPLY_MARK] if self._state.has_tiers else []
        for part in islice(packets(rumours, bytes_max, _ROWS_ROOM), EXCHANGE_PACKETS_MAX):
            self._state.tell(peer, *mark, *part)


def _life(row: Version) -> tuple[int, int]:
    return row.incarnation, row.rank


def _profile(row: Version) -> tuple[int, int]:
    return row.profile_incarnation, row.profile_sequence
