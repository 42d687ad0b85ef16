# SPDX-License-Identifier: LGPL-2.1-or-later
"""Builds this node's offer for each floating group, follows the election, and has the units run or stop.

Nothing here needs a current state. A node without a quorum uses the entries that it knows to be committed,
and takes a newer request from the offer of a peer.

Nothing is saved for the next agent either. An agent that finds a unit of a group running holds the group.

A step advances only the groups that a change concerns: of their units or direct providers, of an offer, or
of the time. A change of a node or of the contact with it concerns all groups. Any other change of a unit
reaches them within RECHECK_USEC. Many groups are advanced in slices, and rechecked less often.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.messages import PRIORITY_NOTICE, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.budget import PAUSE_USEC
from synod.engine.context.view import NodeView
from synod.engine.dependencies.recheck import RECHECK_USEC
from synod.engine.floating.contacts import BOOT_USEC, Contacts
from synod.engine.floating.election import Election
from synod.engine.floating.members import Fitness, Members
from synod.engine.protocol.claims import CLAIM_TRANSITIONS, Claim, ClaimInput
from synod.engine.protocol.messages import Offer
from synod.engine.units.node_checks import NodeChecks
from synod.model.commands import Desired, NodeState
from synod.model.node_checks import awaited_result
from synod.model.spec import UnitSpec
from synod.model.unit_state import is_address
from synod.planner.units import failback, floating

DEFER_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long a vacant group is left to a better node, which may be starting a provider."""
SETTLE_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long a holder remembers a fault after its end. By then it has heard of any other holder."""
GROUPS_MAX: Final = 25
"""The size of a slice of groups, which takes about 20 ms."""
_LASTING: Final = 1 << 62
"""The end of the memory of a fault that has not ended."""


@dataclass(slots=True, kw_only=True, eq=False)
class _Group:
    """A floating group, and this node's part in its election."""

    specs: dict[UnitName, UnitSpec]
    """The adopted annotations, with the providers first."""
    since: Usec
    claim: Claim
    revision: int
    bid: int = 0
    """The sequence number of the first message with the present bid."""
    vacant_since: Usec | None = None
    is_requested: bool = False
    """Whether a start or a move has yet to be carried out. That is done even while the cluster is paused."""
    newest: Offer | None = None
    """The offer with the latest request, if this node's log lacks that and has no quorum."""
    cut_off_until: int = 0
    substitute_until: int = 0
    has_booted_alone: bool = False
    boots: dict[NodeName, str] = field(default_factory=dict)
    returned: dict[NodeName, None] = field(default_factory=dict)
    """The nodes that have been off or drained since this node's claim, or rated anew, for Failback=."""
    ratings: dict[NodeName, tuple[int, ...]] = field(default_factory=dict)
    """If the group tests a NodeCheck=: this node's score, and each node's score and missing units."""
    better_since: dict[NodeName, Usec] = field(default_factory=dict)
    """The nodes to which the group would fail back, but for FailbackDelaySec=."""
    ripe_at: int = 0
    """When that delay is over for the best of them."""
    doubted: dict[NodeName, None] = field(default_factory=dict)
    """The nodes that may have announced the group's addresses since this node did."""


class FloatingUnits:
    """The floating groups, as this node takes part in them."""

    def __init__(
        self,
        view: NodeView,
        contacts: Contacts,
        members: Members,
        checks: NodeChecks,
        is_quorate: Callable[[], bool],
    ) -> None:
        self._view = view
        self.contacts: Final = contacts
        self._members = members
        self._checks = checks
        self._is_quorate = is_quorate
        self._specs: dict[UnitName, UnitSpec] = {}
        self._groups: list[_Group] = []
        self._is_outdated = False
        self._offers: dict[_Group, Offer] = {}
        self._audiences: dict[_Group, tuple[NodeName, ...]] = {}
        """The nodes that need the offer of each group."""
        self._published: tuple[tuple[Offer, ...], list[NodeName]] = (), []
        """All offers and the nodes that need any, as of the last step that advanced a group."""
        self._readers: dict[UnitName, dict[_Group, None]] = {}
        """The groups that have depended on each unit since it last changed."""
        self._due: dict[_Group, int] = {}
        """How many more times each group must be advanced."""
        self._urgent: list[_Group] = []
        self._may_slice = False
        self._is_behind = False
        """Whether a due group waits for its slice."""
        self._conditions: object = None
        """What all groups depend on, as of the last step."""
        self._replay_since: Usec | None = None
        self._claimed: Final[dict[UnitName, None]] = {}
        self._independent: Final[dict[UnitName, None]] = {}
        view.share_floating(self._claimed, self._independent)
        self._is_refused = False

    def set_refused(self, *, is_refused: bool) -> None:
        """Record whether the cluster has removed this node, which its own log does not show."""
        self._is_refused = is_refused

    def note(self, units: Collection[UnitName]) -> None:
        """Follow a change of these units, and of their adopted annotations."""
        self.wake(units)
        if self._groups:  # whether a provider may still come up depends on distant units
            span = (1 + len(self._groups) // (2 * GROUPS_MAX)) * RECHECK_USEC
            self._view.after((self, "recheck"), span, lambda: self._mark(self._groups, times=1))
        for unit in units:
            row = self._view.state.rows.get(unit)
            spec = row.spec if row is not None and row.is_floating and row.reports else None
            if spec is not self._specs.get(unit):
                self._is_outdated = True
                self._specs.pop(unit, None)
                self._specs |= {unit: spec} if spec is not None else {}

    def wake(self, units: Iterable[UnitName]) -> None:
        """Have the groups advanced that contain these units, or depend on them."""
        for unit in units:
            self._mark(self._readers.pop(unit, ()))

    def _mark(self, groups: Iterable[_Group], times: int = 2) -> None:
        """After a change a group is advanced twice, because an advance reads what the last has recorded."""
        for group in groups:
            self._due[group] = max(times, self._due.get(group, 0))

    def reconcile(self) -> None:
        """Take the next step for each group that is due, and send the offers that have changed."""
        view = self._view
        view.timers.set(self, None)
        if not (self._specs or self._groups) or not (view.are_units_read and view.is_member):
            return
        self.contacts.refresh()
        if self._is_outdated:
            self._regroup()
        is_informed = self._is_informed()
        if self._free_from_quorum(is_informed=is_informed):
            return  # per-node providers may start first, so that the offers show that
        self.wake(self.contacts.take_changed())
        if (conditions := (is_informed, self._read_conditions())) != self._conditions:
            self._conditions = conditions
            self._mark(self._groups)
        due = self._take_due() if self._due else []
        for group in due:
            with view.defects.confine(*group.specs):
                self._update(group, is_informed=is_informed)
        if due or not self._groups:
            nodes = [name for names in dict.fromkeys(self._audiences.values()) for name in names]
            self._published = tuple(self._offers.values()), nodes
        self._wake_at(self.contacts.publish(*self._published))
        for group in due:
            group.bid = (group.bid or self.contacts.sequence) if group.claim is Claim.BIDDING else 0
            for unit in group.specs:
                self._claimed.pop(unit, None)
                self._claimed.update({} if group.claim is Claim.NONE else {unit: None})

    def _take_due(self) -> list[_Group]:
        """Return the groups to advance. Of more than GROUPS_MAX, only a tick takes some (budget.py)."""
        chosen = dict.fromkeys(self._urgent)
        if self._may_slice or len(self._due) <= GROUPS_MAX:
            chosen |= dict.fromkeys(islice(self._due, GROUPS_MAX))
        self._urgent, self._may_slice = [], False
        self._is_behind = len(chosen) < len(self._due)
        if self._is_behind:
            self._view.after((self, "slice"), PAUSE_USEC, self._allow_slice)
        for group in chosen:
            if times := self._due.pop(group) - 1:
                self._due[group] = times
        return list(filter(chosen.__contains__, self._groups)) if chosen else []

    def _allow_slice(self) -> None:
        self._may_slice = True

    def _read_conditions(self) -> object:
        view, state = self._view, self._view.state
        return (
            (view.node_changes, state.is_paused, tuple(state.edges.checked_by), view.has_outdated_files),
            (view.boot, view.is_current, self._is_quorate(), self._is_refused, view.lease_state),
            (view.is_shutting_down, view.is_rescuing, view.is_leaving, view.is_agent_ending),
            (self._checks.results, self._checks.awaited, self.contacts.standing),
        )

    def _update(self, group: _Group, *, is_informed: bool) -> None:
        """Advance a group, and record its offer and what that depends on."""
        view = self._view
        view.timers.set(group, None)
        participants = floating.participants(view.state, group.specs)
        peers = [name for name in participants if name != view.me]
        offer = self._advance(group, peers, is_informed=is_informed)
        if offer != self._offers.get(group):
            self._offers[group] = offer
            self._mark([group], times=1)
        self._audiences[group] = (
            tuple(peers) if group.claim is not Claim.NONE or view.me in participants else ()
        )
        for unit, spec in group.specs.items():
            earlier = (*view.state.edges.after.get(unit, ()), *view.row(unit).stopped_with)
            for name in (unit, *spec.needed, *spec.colocate_with, *earlier):
                self._readers.setdefault(name, {})[group] = None
                self._wake_at(view.unproven.get(name), group)

    def _wake_at(self, moment: int | None, group: _Group | None = None) -> None:
        if moment is not None and self._view.now < moment < _LASTING:
            action = partial(self._mark, [group]) if group else None
            self._view.timers.at_latest(group or self, Usec(moment), action)

    def _regroup(self) -> None:
        view, known = self._view, {frozenset(group.specs): group for group in self._groups}
        self._is_outdated, self._groups, self._conditions = False, [], None
        self._readers, self._due, self._is_behind = {}, {}, False
        for units in floating.groups(view.state, self._specs):
            specs = {unit: self._specs[unit] for unit in units}
            if (group := known.get(frozenset(units))) is None:
                claim = Claim.HOLDING if any(map(self._members.is_alive, units)) else Claim.NONE
                revision = max(view.row(unit).revision for unit in units)
                group = _Group(specs=specs, since=view.now, claim=claim, revision=revision)
            group.specs = specs
            self._groups.append(group)
        kept = [group for group in self._groups if group in self._offers]
        self._offers = {group: self._offers[group] for group in kept}
        self._audiences = {group: self._audiences.get(group, ()) for group in kept}
        # A peer would take a claim that is missing from the offers for released.
        self._urgent = [
            one for one in self._groups if one not in self._offers and one.claim is not Claim.NONE
        ]
        for unit in [unit for unit in self._claimed if unit not in self._specs]:
            del self._claimed[unit]

    def _is_informed(self) -> bool:
        """Whether the state is current, or a quorum has had the time to bring it up to date."""
        view = self._view
        if view.is_current:
            self._replay_since = None
            return True
        if self._replay_since is None:
            self._replay_since = view.now
        self._wake_at(self._replay_since + BOOT_USEC)
        row = view.state.nodes[view.me]
        is_fenced = row.state is NodeState.FENCED and row.boot == view.boot  # its gates must stay closed
        return view.now >= self._replay_since + BOOT_USEC and not is_fenced

    def _free_from_quorum(self, *, is_informed: bool) -> bool:
        """Let the groups and their companions start without a current state. Return whether any is new."""
        view = self._view
        units: dict[UnitName, None] = {}
        if is_informed and not (view.is_current or self._is_refused):
            units = dict.fromkeys((*self._specs, *floating.companions(view.state, self._specs)))
        new = [unit for unit in units if unit not in self._independent]
        view.outbox.enqueue(new)
        self._independent.clear()
        self._independent.update(units)
        return bool(new)

    # One group

    def _advance(self, group: _Group, peers: list[NodeName], *, is_informed: bool) -> Offer:
        """Change the claim as far as possible, act on it, and return the offer."""
        view, members = self._view, self._members
        others = self.contacts.offers_for(group.specs)
        waits = {
            name: self.contacts.awaited_until(name, group.specs, group.since)
            for name in peers
            if name not in others
        }
        for until in waits.values():
            self._wake_at(until, group)
        self._follow_requests(group, others)
        wanted = [unit for unit in group.specs if self._is_wanted(group, unit)]
        for unit in group.specs:
            members.follow(unit)
        fitness = members.fitness(group.specs, wanted)
        election = Election(
            me=view.me,
            own=self._offer(group, wanted, fitness, is_informed=is_informed),
            others=others,
            is_complete=all(until <= view.now for until in waits.values()),
        )
        if is_informed:
            self._elect(group, election, waits, is_wanted=bool(wanted))
        if group.claim is Claim.HOLDING:
            self._follow_peers(group, others, waits)
            if is_informed:
                members.run(group.specs, wanted, fitness)
        deferred_until = None if group.vacant_since is None else group.vacant_since + DEFER_USEC
        ends = (deferred_until, group.cut_off_until, group.substitute_until)
        for moment in (*ends, *map(members.ruled_out_until, group.specs)):
            self._wake_at(moment, group)
        return self._offer(group, wanted, fitness, is_informed=is_informed)

    def _follow_requests(self, group: _Group, others: dict[NodeName, Offer]) -> None:
        view = self._view
        revision = max(view.row(unit).revision for unit in group.specs)
        if revision != group.revision:
            group.revision, group.is_requested, group.vacant_since = revision, view.is_current, None
            if floating.pin(view.state, group.specs) == view.me:
                self._members.forget_failures(group.specs)
        known = [*others.values(), *filter(None, [group.newest])]
        newest = max(known, key=lambda offer: offer.revision, default=None)
        is_behind = newest is not None and newest.revision > revision
        group.newest = newest if is_behind and not (view.is_current and self._is_quorate()) else None

    def _is_wanted(self, group: _Group, unit: UnitName) -> bool:
        if group.newest is not None and unit in group.newest.units:
            return unit not in group.newest.stopped
        view, row = self._view, self._view.row(unit)
        if row.desired is None and unit in view.errors:  # it ran before its annotation, and could not return
            return self._members.is_alive(unit)
        # The log also keeps a unit down after a provider's failure or move, until it hears of its return.
        is_held = any(view.row(cause).desired is Desired.STOPPED for cause in row.stopped_with)
        return row.desired is Desired.STARTED and not (is_held and view.stopped_with(unit) is not None)

    def _offer(
        self, group: _Group, wanted: list[UnitName], fitness: dict[UnitName, Fitness], *, is_informed: bool
    ) -> Offer:
        view, node = self._view, self._view.state.nodes[self._view.me]
        is_holding = group.claim is Claim.HOLDING
        has_left = node.state is NodeState.LEFT or self._is_refused
        is_departing = view.is_shutting_down or view.is_leaving or has_left
        is_kept = is_holding and view.state.is_paused
        is_drained = node.is_drained and not (is_holding and self._awaits_successor(wanted))
        is_closed = (is_drained or view.is_agent_ending) and not is_kept
        is_unclear = any(view.observed(unit).is_unclear for unit in group.specs)
        is_hung = (is_unclear or (node.is_unresponsive and node.is_same_boot(view.boot))) and not is_holding
        is_open = not (is_departing or is_closed or is_hung)
        is_running = any(view.observed(unit).is_up for unit in wanted)
        is_able = any(fitness[unit] is not Fitness.UNFIT for unit in wanted)
        is_fit = is_open and (is_able or (is_holding and (is_running or (is_kept and bool(wanted)))))
        influential = (unit for unit in wanted if group.specs[unit].has_influence)
        # A node that is about to pass its checks counts as if it had, so that the others wait for it.
        awaited = [one for one in self._checks.awaited if self._tests(group, [one])]
        return Offer(
            units=tuple(group.specs),
            revision=group.revision if group.newest is None else group.newest.revision,
            stopped=tuple(unit for unit in group.specs if unit not in wanted),
            claim=group.claim,
            is_fit=is_fit,
            is_ready=is_fit and is_informed and Fitness.PREPARING not in fitness.values() and not awaited,
            is_running=is_holding and is_running,
            missing=sum(
                fitness[one] is Fitness.UNFIT or self._members.is_ruled_out(one) for one in influential
            ),
            is_pinned=floating.pin(view.state, group.specs) == view.me,
            score=floating.score(group.specs.values(), self._checks.here(awaited)),
            was_cut_off=is_holding and view.now < group.cut_off_until,
            is_substitute=is_holding and view.now < group.substitute_until,
            has_booted_alone=is_holding and view.now < group.substitute_until and group.has_booted_alone,
        )

    def _awaits_successor(self, wanted: list[UnitName]) -> bool:
        """Whether the only other node for a group has yet to be checked."""
        state = self._view.state
        rows = map(self._view.row, wanted)
        return any(awaited_result(state.rows, state.edges, state.nodes.values(), row) for row in rows)

    def _tests(self, group: _Group, attributes: Iterable[str]) -> bool:
        """Whether a unit of a group tests one of these attributes, or a per-node unit that it follows."""
        tested_by = self._view.state.edges.tested_by
        testers = {unit for name in attributes for unit in tested_by.get(name, ())}
        return any(not testers.isdisjoint((unit, *one.colocate_with)) for unit, one in group.specs.items())

    def _may_bid(self, group: _Group, election: Election, *, is_wanted: bool) -> bool:
        view = self._view
        is_claimed = any(offer.claim is not Claim.NONE for offer in election.others.values())
        if is_claimed or group.claim is not Claim.NONE or not (is_wanted and election.is_complete):
            group.vacant_since = None
        elif group.vacant_since is None:
            group.vacant_since = view.now
        holders = [*election.holders, *([view.me] if group.claim is Claim.HOLDING else [])]
        if holders and floating.pin(view.state, group.specs) in (None, *holders):
            group.is_requested = False
        is_deferring = group.vacant_since is None or view.now < group.vacant_since + DEFER_USEC
        is_allowed = group.claim is Claim.NONE and (group.is_requested or not view.state.is_paused)
        return is_allowed and election.may_bid(is_deferring=is_deferring)

    def _elect(
        self, group: _Group, election: Election, absent: Collection[NodeName], *, is_wanted: bool
    ) -> None:
        view = self._view
        if self._may_bid(group, election, is_wanted=is_wanted):
            self._change(group, ClaimInput.VACANT)
        if group.claim is Claim.BIDDING:
            is_answered = self.contacts.have_seen(election.others, group.bid or self.contacts.sequence + 1)
            if election.is_outbid:
                self._change(group, ClaimInput.GIVEN_UP)
            elif election.is_unopposed and is_answered:
                self._change(group, ClaimInput.UNOPPOSED)
                group.boots, group.returned, group.doubted, group.cut_off_until = {}, {}, {}, 0
                # Only a move is a reason to stay on a node that the checks rate lower.
                group.ratings = (
                    {} if election.own.is_pinned else dict.fromkeys((*election.others, *absent), ())
                )
                group.better_since = {}
                group.substitute_until = _LASTING if absent else 0
                group.has_booted_alone = not any(map(self.contacts.boot_of, absent))
        elif group.claim is Claim.HOLDING and (reason := self._reason_to_release(group, election)):
            self._change(group, ClaimInput.GIVEN_UP)
            for unit in filter(self._members.is_alive, group.specs):
                view.outbox.report(
                    MessageId.UNIT_STOPPED, PRIORITY_NOTICE, f"Stopping '{unit}': {reason}.", unit
                )
        if group.claim is not Claim.HOLDING:
            self._members.stop(group.specs, group.specs)
        if group.claim is Claim.RELEASING and self._members.are_stopped(group.specs):
            self._change(group, ClaimInput.STOPPED)
            self._wake_at(view.now + 1, group)  # this node may be the best again

    def _change(self, group: _Group, cause: ClaimInput) -> None:
        group.claim = CLAIM_TRANSITIONS.next(group.claim, cause)

    def _reason_to_release(self, group: _Group, election: Election) -> str:
        view, own = self._view, election.own
        if len(own.stopped) == len(own.units):
            # Like a grant, the claim outlasts the stop, so that a start may replace the stop job.
            return "it was stopped" if view.is_agent_ending or self._members.are_stopped(group.specs) else ""
        is_alone = not any(offer.is_ready for offer in election.others.values())
        if not own.is_fit and not (view.is_agent_ending and is_alone and not view.is_shutting_down):
            return "this node cannot run it any more"
        fails_back = any(spec.fails_back for spec in floating.influential(group.specs.values()))
        if election.holders:
            survivor = election.surviving_holder(fails_back=fails_back)
            return "" if survivor == view.me else f"it also runs on {survivor}"
        target = self._failback_target(group, election) if fails_back else None
        return election.reason_to_move(target, is_paused=view.state.is_paused)

    def _failback_target(self, group: _Group, election: Election) -> NodeName | None:
        """Return the best of the nodes that have returned or were rated anew, once the delay is over."""
        specs = floating.influential(group.specs.values())
        now, own = self._view.now, election.own
        for name, offer in (
            election.others.items() if self._tests(group, self._view.state.edges.checked_by) else ()
        ):
            rating = own.score, offer.score, offer.missing
            if group.ratings.setdefault(name, rating) != rating:
                group.returned[name] = None
        least = own.score + floating.staying_score(specs)
        group.better_since = {
            name: group.better_since.get(name, now)
            for name, offer in election.others.items()
            if name in group.returned
            and offer.is_ready
            and offer.missing <= own.missing
            and offer.score > least
        }
        best = election.best_of(group.better_since)
        group.ripe_at = 0 if best is None else group.better_since[best] + failback.delay_usec(specs)
        self._wake_at(group.ripe_at, group)
        return best if group.ripe_at <= now else None

    def _follow_peers(
        self, group: _Group, others: dict[NodeName, Offer], waits: dict[NodeName, Usec]
    ) -> None:
        """On the holder: note the faults, and announce the addresses when a doubted node has no claim."""
        view = self._view
        group.cut_off_until = (
            min(group.cut_off_until, view.now + SETTLE_USEC) if self._is_quorate() else _LASTING
        )
        if not waits:
            group.substitute_until = min(group.substitute_until, view.now + SETTLE_USEC)
        for name in (*others, *waits):
            boot = self.contacts.boot_of(name)
            is_off = name in waits and waits[name] <= view.now and not view.is_reachable(name)
            is_off = is_off and (self.contacts.has_timed_out(name) or not boot)
            has_booted = bool(boot) and group.boots.setdefault(name, boot) != boot
            if is_off or has_booted or view.state.nodes[name].is_drained:
                group.returned[name] = None
            if has_booted:
                group.boots[name] = boot
        claiming = (
            name for name, offer in others.items() if offer.claim in (Claim.HOLDING, Claim.RELEASING)
        )
        group.doubted |= dict.fromkeys((*waits, *claiming))
        cleared = [name for name in group.doubted if name in others and others[name].claim is Claim.NONE]
        for name in cleared:
            del group.doubted[name]
        for unit in filter(is_address, group.specs) if cleared else ():
            if view.observed(unit).is_up and not view.jobs.is_being_stopped(unit):
                view.jobs.run("reload", unit)  # synod-address@ announces the address again

    @property
    def is_failback_delayed(self) -> bool:
        """Whether a group that this node holds waits for the end of its FailbackDelaySec=."""
        return any(group.claim is Claim.HOLDING and group.ripe_at > self._view.now for group in self._groups)

    @property
    def is_handing_over(self) -> bool:
        """Whether units of a group that this node gives up are still stopping, or that is not known yet."""
        is_late = self._is_behind or self.contacts.has_unsent
        return is_late or any(group.claim is Claim.RELEASING for group in self._groups)
