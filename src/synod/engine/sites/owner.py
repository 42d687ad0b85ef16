# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the site's member while this node leads its cluster, and saves its output in the cluster's log.

A new leader first commits that it *owns* the member. From then on, the log refuses the commands of every
earlier owner (model/sites/table.py). After a command with an unknown outcome, an owner begins again.
"""

from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from typing import Final

from synod.base.codec import MalformedError
from synod.base.messages import PRIORITY_ERROR, PRIORITY_NOTICE, PRIORITY_WARNING, MessageId
from synod.base.transitions import Transitions
from synod.base.usec import sooner
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.events import SiteLinkLost, SiteReceived
from synod.engine.sites.confirmation import Confirmation
from synod.engine.sites.decisions import Decisions
from synod.engine.sites.holding import Holding, site_report
from synod.engine.sites.links import Links
from synod.engine.sites.member import Member
from synod.engine.sites.outages import SiteOutages
from synod.engine.sites.storage import encode_writes
from synod.engine.sites.tenures import Tenures
from synod.log.protocol import events
from synod.log.protocol.effects import Persist
from synod.model.commands import AskRegistry, Change, ClaimMember, SaveMember
from synod.model.sites.encoding import decode_operation, encode_operation, encode_registry
from synod.model.sites.operations import Requested
from synod.model.sites.registry import Stage, Tenure


class OwnerState(Enum):
    """Whether this node runs its site's member."""

    IDLE = auto()
    CLAIMING = auto()
    RUNNING = auto()
    FAILED = auto()
    """The registry has an entry that this agent cannot read. The site is silent, so its tickets expire."""


class OwnerInput(Enum):
    """The causes of a change of OwnerState."""

    LEADING = auto()
    CLAIMED = auto()
    UNREADABLE = auto()
    LOST = auto()
    """This node no longer leads a site, or a command was refused or has an unknown outcome."""


OWNER_TRANSITIONS: Final = Transitions({
    OwnerState.IDLE: {OwnerInput.LEADING: OwnerState.CLAIMING},
    OwnerState.CLAIMING: {OwnerInput.CLAIMED: OwnerState.RUNNING, OwnerInput.LOST: OwnerState.IDLE},
    OwnerState.RUNNING: {OwnerInput.UNREADABLE: OwnerState.FAILED, OwnerInput.LOST: OwnerState.IDLE},
    OwnerState.FAILED: {OwnerInput.LOST: OwnerState.IDLE},
})  # fmt: skip


@dataclass(frozen=True, slots=True)
class _Run:
    """The objects that exist while the state is RUNNING."""

    owner: int
    links: Links
    member: Member
    holding: Holding
    decisions: Decisions


class SiteOwner:
    """Claims the member, passes events to it, and has at most one command pending."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        tenures: Tenures,
        confirmation: Confirmation,
        outages: SiteOutages,
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._tenures = tenures
        self._confirmation = confirmation
        self._outages = outages
        self._state = OwnerState.IDLE
        self._run: _Run | None = None
        self._proposal: int | None = None
        self._requests: list[tuple[int, Requested]] = []

    def handle(self, event: SiteReceived | SiteLinkLost) -> None:
        """Queue the event of a link for the member, or drop it if this node does not run the member."""
        if (run := self._run) is None:
            return
        if isinstance(event, SiteLinkLost):
            run.links.lost(event.site)
            if (site := run.member.registry.site(event.site)) is not None:
                run.member.post(events.PeerLost(peer=site.member))
        elif (received := run.links.receive(event.site, event.data)) is not None:
            run.member.post(events.Receive(peer=received[0], message=received[1]))

    def asked(self, command: AskRegistry) -> None:
        """Take on the request that was just applied. If no owner does, its client times out."""
        try:
            operation = decode_operation(command.operation)
        except MalformedError:
            return
        if self._state in (OwnerState.CLAIMING, OwnerState.RUNNING) and isinstance(operation, Requested):
            self._requests.append((self._view.state.applied, operation))

    def reconcile(self) -> None:
        """Start or stop the Raft member as leadership changes, step it, and propose its writes."""
        view, table = self._view, self._view.state.sites
        is_wanted = view.is_leading and bool(table.name)
        if not is_wanted or (self._run is not None and self._run.owner != table.owner):
            self._stop(OwnerInput.LOST)
        if is_wanted and view.is_registered and self._state is OwnerState.IDLE:
            self._state = OWNER_TRANSITIONS.next(self._state, OwnerInput.LEADING)
            self._proposal = self._proposals.put(ClaimMember(owner=table.owner + 1), self._claimed)
        if self._run is not None:
            try:
                self._work(self._run)
            except MalformedError as error:
                text = f"This site cannot read the ticket registry ({error}); upgrade Synod here."
                view.outbox.report(MessageId.REGISTRY_UNREADABLE, PRIORITY_ERROR, text)
                self._stop(OwnerInput.UNREADABLE)
        if (run := self._run) is not None:
            view.timers.set(
                self, sooner(run.links.deadline, sooner(run.member.deadline, run.holding.deadline))
            )

    def _stop(self, cause: OwnerInput) -> None:
        if self._state is not OwnerState.IDLE:
            self._state = OWNER_TRANSITIONS.next(self._state, cause)
            proposal, self._proposal, self._run, self._requests = self._proposal, None, None, []
            self._view.timers.set(self, None)
            if proposal is not None:
                self._proposals.withdraw(proposal)

    def _settle(self, change: Change | None) -> bool:
        """Record the outcome of the pending command, and return whether it took effect."""
        is_withdrawn, self._proposal = self._proposal is None, None
        is_applied = change is not None and not change.refusal
        if not is_applied and not is_withdrawn:
            self._stop(OwnerInput.LOST)
        return is_applied

    def _claimed(self, change: Change | None) -> None:
        if self._settle(change):
            view, links = self._view, Links(self._view)
            member = Member(view, links)
            holding, decisions = Holding(view, member, links, self._tenures), Decisions(view, member, links)
            self._run = _Run(view.state.sites.owner, links, member, holding, decisions)
            self._state = OWNER_TRANSITIONS.next(self._state, OwnerInput.CLAIMED)

    def _work(self, run: _Run) -> None:
        run.member.reconcile()
        outages, report = self._outages, site_report(self._view.state, run.member.registry)
        outages.reconcile(run.links)
        run.links.announce(replace(report, overdue=outages.overdue, unrequested=outages.unrequested))
        while self._requests:
            run.decisions.begin(*self._requests.pop(0))
        run.decisions.reconcile()
        run.holding.reconcile()
        run.member.send_proposals()
        if self._proposal is None:
            self._save(run)

    def _save(self, run: _Run) -> None:
        table, registry, links = self._view.state.sites, run.member.registry, run.links
        writes, (answers, forced) = run.member.take_writes(), run.decisions.take_results()
        reachable = tuple(
            site.name
            for site in registry.sites
            if links.report(site.name) is not None or (links.is_new and site.name in table.reachable)
        )
        has_changed = registry.revision != table.registry.revision
        check = self._confirmation.check(links, registry, [one.ticket for one in forced])
        has_news = (reachable, self._outages.found) != (table.reachable, table.outages)
        if not (writes or answers or has_changed or check or has_news):
            return
        encoded, is_compacted = encode_writes(table.writes, writes)
        command = SaveMember(
            owner=run.owner,
            sequence=table.sequence + 1,
            writes=encoded,
            is_compacted=is_compacted,
            registry=encode_registry(registry) if has_changed else b"",
            reachable=reachable,
            forced=tuple(map(encode_operation, forced)),
            answers=tuple(answers),
            is_informed=check is not None,
            unconfirmed=check.unconfirmed if check else (),
            boots=check.boots if check else (),
            outages=self._outages.found,
            at_usec=self._proposals.boot_time_usec + self._view.now,
        )
        before = {ticket.name: table.tenure(ticket.name) for ticket in registry.tickets}
        self._proposal = self._proposals.put(command, partial(self._saved, run.member, writes, before))

    def _saved(
        self, member: Member, writes: list[Persist], before: dict[str, Tenure], change: Change | None
    ) -> None:
        if not self._settle(change):
            return
        member.saved(writes)
        for name, old in before.items():
            if (tenure := self._view.state.sites.tenure(name)).supersedes(old):
                self._report_tenure(name, old, tenure)

    def _report_tenure(self, ticket: str, old: Tenure, new: Tenure) -> None:
        verb = {Stage.HELD: "holds", Stage.RELEASING: "releases", Stage.ENDED: "no longer holds"}[new.stage]
        text = f"The site '{new.site}' {verb} the ticket '{ticket}' (tenure {new.number})."
        priority, here = PRIORITY_NOTICE, self._view.state.sites.name
        if (old.site, old.stage) == (here, Stage.HELD) and not old.expiry_usec and new.site != here:
            text += " This site had not released it: after --force, its units may have run at both sites."
            priority = PRIORITY_WARNING
        self._view.outbox.report(MessageId.TENURE_CHANGED, priority, text)
