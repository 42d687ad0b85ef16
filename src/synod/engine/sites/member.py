# SPDX-License-Identifier: LGPL-2.1-or-later
"""A site's member of the ticket registry: a Raft server, and the registry as far as it has applied it.

Each owner builds the member from the cluster's replicated state, like a Raft server after a restart. It
continues from the registry that the last owner has saved, so a site never sees an earlier registry again.

A deposed owner may run for a moment beside the next. It can store nothing, so it neither votes nor
acknowledges a new entry. It does answer heartbeats, so Raft's read barriers must not be used.
"""

from collections.abc import Callable
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec, sooner
from synod.engine.context.view import NodeView
from synod.engine.sites.links import OWNER_SHIFT, Links
from synod.engine.sites.storage import read_writes
from synod.log.protocol import effects, events, membership
from synod.log.protocol.entries import ReqId
from synod.log.protocol.timing import Timing
from synod.log.raft.machine import Raft
from synod.model.sites.encoding import decode_operation, decode_registry, encode_operation, encode_registry
from synod.model.sites.operations import Operation
from synod.model.sites.registry import SharedTicket, SiteState, site_of
from synod.model.sites.rules import apply_members, apply_operation

WIDE_AREA: Final = Timing(
    heartbeat=Usec(250 * USEC_PER_MSEC),
    election_min=Usec(1200 * USEC_PER_MSEC),
    election_max=Usec(1800 * USEC_PER_MSEC),
    stream_loss_min=Usec(300 * USEC_PER_MSEC),
    stream_loss_max=Usec(700 * USEC_PER_MSEC),
)
"""It allows round trips of 0.5 s, and ends an election before the shortest expiry stops any unit."""
RETRY_USEC: Final = 250 * USEC_PER_MSEC
"""The interval at which a proposal is offered to Raft, which ignores it while an attempt is pending."""
COMMIT_USEC: Final = 5 * USEC_PER_SEC
"""How long a proposal is retried: two elections."""
GROWTH_BYTES: Final = 16 << 10
"""The growth between snapshots, about 60 renewals. Every node of the cluster stores these entries."""

Settled = Callable[[str | None], object]
"""Called once: with "" if the operation took effect, with its refusal, or with None if that is unknown."""


class HashEntropy:
    """Election timeouts that differ between members and owners, without a source of randomness."""

    def __init__(self, seed: str) -> None:
        self._digest = seed.encode()

    def below(self, limit: int) -> int:
        """Return an integer in [0, limit)."""
        self._digest = blake2b(self._digest, digest_size=16).digest()
        return int.from_bytes(self._digest, "big") % limit


@dataclass(slots=True)
class _Pending:
    payload: bytes
    settled: Settled
    since: Usec
    retry_at: Usec


class Member:
    """Drives Raft, and applies its entries."""

    def __init__(self, view: NodeView, links: Links) -> None:
        table = view.state.sites
        site = table.registry.site(table.name)
        assert site is not None
        self._view = view
        self._links = links
        self._me = site.member
        self._raft = Raft(
            name=site.member,
            entropy=HashEntropy(f"{site.member}/{table.owner}/{view.now}"),
            timing=WIDE_AREA,
            durable=read_writes(table.writes).durable,
            tail_bytes=GROWTH_BYTES,
            initial=membership.Configuration(voters=() if site.joined else (site.member,)),
        )
        self._raft.avoids_leading = site.is_arbitrator  # a site that leads saves a hop in each commit
        self.registry = table.registry
        self.quorate_since: Usec | None = None
        """Since when the registry has a leader with a majority; None if it has none. Only a hint."""
        self._sequence = table.owner << OWNER_SHIFT
        self._pending: dict[ReqId, _Pending] = {}
        self._inbox: list[events.Event] = []
        self._writes: list[effects.Persist] = []
        self._growth = GROWTH_BYTES
        self._arrivals: dict[int, Usec] = {}
        """When each entry was appended here, by its index. Any other entry existed at ``_installed_at``."""
        self._installed_at = view.now

    @property
    def deadline(self) -> Usec | None:
        """The time at which reconcile() and send_proposals() must be called."""
        retry_at = min((pending.retry_at for pending in self._pending.values()), default=None)
        return sooner(self._raft.deadline, retry_at)

    def renewed_at(self, ticket: SharedTicket) -> Usec:
        """Return a time that is not before the holder proposed the ticket's last renewal."""
        return self._arrivals.get(ticket.renewal, self._installed_at)

    def propose(self, operation: Operation, settled: Settled) -> None:
        """Propose an operation in the next send_proposals(). It takes effect at most once."""
        self._sequence += 1
        req, now = ReqId(client=self._me, boot="", seq=self._sequence), self._view.now
        self._pending[req] = _Pending(encode_operation(operation), settled, now, now)

    def post(self, event: events.Event) -> None:
        """Queue an event for the next reconcile()."""
        self._inbox.append(event)

    def take_writes(self) -> list[effects.Persist]:
        """Return the new writes. The caller passes them to saved() when its cluster has committed them."""
        writes, self._writes = self._writes, []
        return writes

    def saved(self, writes: list[effects.Persist]) -> None:
        """Tell Raft that writes are durable."""
        for write in writes:
            self.post(events.Persisted(seq=write.seq))
            if write.snapshot is not None:
                self.post(events.SnapshotPersisted(index=write.snapshot.index))

    def reconcile(self) -> None:
        """Handle events and timers, adapt Raft's members to the sites, and compact the log.

        Raises MalformedError if the registry has committed something that this agent cannot read.
        """
        raft = self._raft
        while self._inbox:
            self._step(self._inbox.pop(0))
        if (deadline := raft.deadline) is not None and deadline <= self._view.now:
            self._step(events.Tick())
        if raft.leader == self._me and (change := self._next_change()) is not None:
            self._step(events.ChangeMembership(operation=change[0], node=change[1]))
        if self._growth >= GROWTH_BYTES and self.registry.index <= raft.commit_index:
            used, commit = [ticket.renewal for ticket in self.registry.tickets], raft.commit_index
            self._arrivals = {i: at for i, at in self._arrivals.items() if i > commit or i in used}
            self._growth = 0
            self._step(events.Compact(index=commit, state=encode_registry(self.registry)))

    def send_proposals(self) -> None:
        """Pass the proposals that are due to Raft, and settle those that have timed out."""
        now, leader = self._view.now, self._raft.leader
        due: list[events.Event] = []
        for req, pending in list(self._pending.items()):
            if pending.since + COMMIT_USEC <= now:
                self._pending.pop(req).settled(None)
                if leader is not None:  # a message was lost, and Raft would wait for its result forever
                    due.append(events.PeerLost(peer=leader))
            elif pending.retry_at <= now:
                pending.retry_at = Usec(now + RETRY_USEC)
                due.append(events.Propose(req=req, payload=pending.payload))
        if due:
            self._step(events.Several(events=tuple(due)))

    def _next_change(self) -> tuple[membership.Operation, NodeName] | None:
        """Return the next change of Raft's configuration.

        A voter is demoted before it is removed. A removed site stops answering, but of two voters, the
        remaining one needs its vote until it has stored that the change is committed.
        """
        raft, sites = self._raft, self.registry.sites
        staying = [site.member for site in sites if site.state is not SiteState.LEAVING]
        for member in raft.voters:
            if member not in staying:
                return membership.Operation.DEMOTE, member
        for member in raft.learners:
            if member not in staying:
                return membership.Operation.REMOVE, member
            is_current = (raft.match_index(member) or 0) >= raft.commit_index
            if is_current and self._links.report(site_of(member)) is not None:
                return membership.Operation.PROMOTE, member
        missing = [site.member for site in sites if site.member not in raft.voters + raft.learners]
        return (membership.Operation.ADD_LEARNER, missing[0]) if missing else None

    def _step(self, event: events.Event) -> None:
        """Pass an event to Raft, and execute its effects."""
        now = self._view.now
        for effect in self._raft.step(event, now):
            match effect:
                case effects.Send():
                    self._links.send(effect.peer, effect.message)
                case effects.Persist():
                    self._writes.append(effect)
                    self._arrivals.update({entry.index: now for entry in effect.entries})
                    self._growth += sum(entry.cost for entry in effect.entries)
                case effects.Committed() if effect.index > self.registry.index and not effect.duplicate:
                    self._apply(effect)
                case effects.ViewChange() if effect.index > self.registry.index:
                    self.registry = apply_members(self.registry, effect.voters, effect.removed, effect.index)
                case effects.Install() if effect.index > self.registry.index:
                    self.registry = decode_registry(effect.state)
                    self._arrivals, self._installed_at = {}, now
        if self._raft.leader is None or not self._raft.quorate:
            self.quorate_since = None
        elif self.quorate_since is None:
            self.quorate_since = now

    def _apply(self, entry: effects.Committed) -> None:
        operation = decode_operation(entry.payload)
        self.registry, refusal = apply_operation(self.registry, operation, entry.req.client, entry.index)
        if entry.req in self._pending:
            self._pending.pop(entry.req).settled(refusal)
