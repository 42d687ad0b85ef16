# SPDX-License-Identifier: LGPL-2.1-or-later
"""Computes which grants to make and which to revoke, from the replicated state alone.

A running unit stays on its node, even if another node has a better score. The planner revokes a grant only:

- for a move, or for a drain unless a role waits for its standby (see roles.py) or the only other node for
  the first result of a check;
- because a ticket that the unit needs was revoked;
- because a check of its node rules it out (model/node_checks.py);
- to make room for a unit that has no other node;
- for ColocateWith=. A follower leaves a node with the unit that it names, even if it has no other node. The
  named unit moves if it would keep a follower on a node where it may not run or has failed too often, or
  apart from another unit that the follower names (see groups.py);
- with Failback=yes, to a node where its group scores higher, once after a node has returned or a check has
  changed, unless a unit would stay down as a result (see move_check.py). The caller measures
  FailbackDelaySec=, and passes the routes for which it is over as ``ripe``.

With Manage=no, only a move revokes a grant, be it of the unit or of a unit that it follows. The same holds
for a unit that is frozen for lack of a ticket. With MoveMode=start-first, a drain, a move or a failback
revokes the grant only after the new instance is up.

Units are placed by Priority=, then by name, with three exceptions. A unit precedes its followers. At equal
priority, the target of an affinity precedes the unit that has the affinity. A unit comes after all units for
which it would have to make room. So the same state gives the same plan on any leader, however that state was
reached, and the next plan does not undo a placement.

Since a plan depends only on the state, any node can plan in advance. A start request carries the grants that
the leader would make for it, which saves the second of two commits. These grants are valid only if the
request is applied to exactly the state for which they were planned. Otherwise the leader plans, as after any
other entry.

The log has no destinations for units that make room, because a half-executed plan may have become a bad one.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count, filterfalse, islice

from synod.base.ids import NodeName, UnitName
from synod.base.walks import Steps, call, run
from synod.model import adoption
from synod.model.commands import Desired, NewGrant, Plan, Revocation, SetDesired
from synod.model.node_checks import awaited_result, failed_check
from synod.model.rows import Grant, NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.spec_index import closure
from synod.model.state import ClusterState
from synod.model.tickets import lack
from synod.model.transaction import Transaction
from synod.model.unit_state import UP_STATES
from synod.planner.units import failback
from synod.planner.units.capacity import is_waiting, sized, waiting
from synod.planner.units.constraints import (
    Placed,
    has_left,
    is_at,
    is_heard,
    is_up_elsewhere,
    keeps_failing,
    makes_room,
    placement,
    separated_units,
)
from synod.planner.units.groups import cannot_follow, common_node, is_excluded, members
from synod.planner.units.placer import Placer, importance, in_turn
from synod.planner.units.roles import awaited_standby, has_waiting_role
from synod.planner.units.score import Table


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """The decision to place an instance. ``node`` is None if every node is ruled out."""

    unit: UnitName
    instance: int
    node: NodeName | None
    table: Table = field(default_factory=dict)
    """Each node's score with its reasons; filled in only with ``in_words``."""
    load: Mapping[str, int] = field(default_factory=dict)
    """The number of exclusive units on each node before this placement; only with ``in_words``."""
    relieves: int | None = None
    """The instance that leaves its node when this instance is up (MoveMode=start-first)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Withdrawal:
    """The decision to revoke a grant, with its reason."""

    unit: UnitName
    grant: Grant
    reason: str
    to: NodeName | None = None
    """The only node on which the unit may be placed next, if any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InPlace:
    """The decision to grant a pre-existing instance on the node where it runs."""

    unit: UnitName
    instance: int
    node: NodeName


Decision = Placement | Withdrawal | InPlace
ReadPlaced = Callable[[], Mapping[UnitName, tuple[NodeName, ...]]]
"""Returns granted_nodes() for each unit that has a grant. A caller's index saves a visit to every row."""


def granted_nodes(row: Row) -> tuple[NodeName, ...]:
    """List the nodes of a unit's grants."""
    return tuple(grant.node for grant in row.grants.values())


def plan(
    state: ClusterState,
    units: Iterable[UnitName],
    placed: ReadPlaced | None = None,
    ripe: Container[failback.Route] = (),
) -> Plan | None:
    """Return the plan for these units, or None if nothing has to change."""
    return as_command(state, decide(state, units, placed=placed, ripe=ripe))


def as_command(state: ClusterState, decisions: Sequence[Decision]) -> Plan | None:
    """Return decisions as a log entry, or None if they change nothing."""
    grants = tuple(
        NewGrant(
            unit=one.unit,
            instance=one.instance,
            node=one.node,
            in_place=isinstance(one, InPlace),
            relieves=one.relieves if isinstance(one, Placement) else None,
        )
        for one in decisions
        if isinstance(one, Placement | InPlace) and one.node is not None
    )
    revokes = tuple(
        Revocation(unit=one.unit, instance=one.grant.instance, epoch=one.grant.epoch, to=one.to)
        for one in decisions
        if isinstance(one, Withdrawal)
    )
    return Plan(revision=state.revision, grants=grants, revokes=revokes) if grants or revokes else None


def concerned(state: ClusterState, units: Iterable[UnitName]) -> list[UnitName]:
    """Return the given units, and the waiting units whose placement may depend on them.

    A follower depends on every unit of its group. Units that wait for capacity depend on every unit that
    uses capacity, and on units that could move now that a separated unit is gone. Units that may fail back
    (Failback=yes) are always included, because any unit may have been in their way.
    """
    found, rows, edges = dict.fromkeys(units), state.rows, state.edges
    near, followers = dict(found), waiting(state.tied_followers(found))
    for unit in list(found):
        spec = rows[unit].spec if unit in rows else None
        separated = spec.separate_from if spec is not None else ()
        apart = (*edges.separated_from.get(unit, ()), *separated)
        near |= dict.fromkeys(apart)
        found |= {name: None for name in apart if name in rows and is_waiting(rows[name])}
    found |= dict.fromkeys(row.unit for row in followers)
    specs = [rows[unit].spec for unit in (*found, *near) if unit in rows]
    if any(spec is not None and spec.needs_room for spec in specs):
        found |= dict.fromkeys(row.unit for row in waiting(sized(state)))
    return list(found | dict.fromkeys(unit for unit in edges.failing_back if rows[unit].may_fail_back))


def decide(
    state: ClusterState,
    units: Iterable[UnitName],
    *,
    in_words: bool = False,
    placed: ReadPlaced | None = None,
    ripe: Container[failback.Route] = (),
) -> list[Decision]:
    """Return the decisions behind a plan, in the order in which they were made.

    With ``in_words`` each placement includes the scores and reasons of all nodes, which takes longer.
    """
    draft = _Draft(state, placed, ripe, in_words=in_words)
    rows = [state.rows[unit] for unit in units if unit in state.rows]
    for row in in_turn(rows):
        run(draft.consider(row.unit))
    draft.look_back()
    return draft.decisions


def _free(row: Row) -> Iterator[int]:
    """Yield the numbers of instances that are not granted."""
    return filterfalse(row.grants.__contains__, count())


def _is_started_by_hand(row: Row) -> bool:
    """Whether a stopped per-node unit has an instance that was started after that stop."""
    up = (node for node, seen in row.observed.items() if seen in UP_STATES)
    return row.is_per_node and any(node not in row.stopping for node in up)


class _Draft:
    """A plan in progress: the decisions so far, and the placement that results from them."""

    def __init__(
        self,
        state: ClusterState,
        placed: ReadPlaced | None,
        ripe: Container[failback.Route],
        *,
        in_words: bool,
    ) -> None:
        self._ripe = ripe
        self._read_placed = placed or (lambda: placement(row for row in state.rows.values() if row.grants))
        self._state = state
        self._in_words = in_words
        self.decisions: list[Decision] = []
        self._seen: dict[UnitName, None] = {}
        self._open: dict[UnitName, None] = {}
        """The units whose consider() call is in progress; these calls nest."""
        self._later: dict[UnitName, None] = {}
        """The units that are deferred until a unit of higher priority has been placed."""
        self._leaving: dict[tuple[UnitName, int], None] = {}
        self._has_waiting_role: dict[NodeName, bool] = {}
        """For each drained node. It saves a walk through the partners of each unit."""
        self._set_up: Placer | None = None
        self._rows_waiting: list[Row] | None = None

    @property
    def _placer(self) -> Placer:
        """The placer, created on first use: its setup copies the placement, and most plans place nothing."""
        if self._set_up is None:
            self._set_up = Placer(self._state, dict(self._read_placed()))
        return self._set_up

    @property
    def _placed(self) -> Placed:
        return self._placer.placed

    @property
    def _waiting(self) -> list[Row]:
        if self._rows_waiting is None:
            self._rows_waiting = waiting(sized(self._state))
        return self._rows_waiting

    def consider(self, unit: UnitName) -> Steps[None]:
        row = self._state.rows.get(unit)
        if row is None or row.spec is None or unit in self._seen:
            return
        if not row.spec.is_exclusive:
            self._seen[unit] = None
            self._take_along(row)
            return
        self._seen[unit] = self._open[unit] = None
        for stronger in self._stronger(row.spec):
            yield from call(self.consider(stronger))
        if any(name in self._open or name in self._later for name in self._claimants(row.spec)):
            del self._seen[unit], self._open[unit]
            self._later[unit] = None
            return
        for partner in sorted(row.spec.colocate_with):
            yield from call(self.consider(partner))
        self._look_at_grants(row)
        self._fail_back(row, row.spec)
        claimed = self._grant_in_place(row) if row.found else 0
        if row.is_due and len(row.counted) + len(row.found) < (row.spec.instances or 0):
            self._place(row, claimed)
        self._take_along(row)
        del self._open[unit]

    def look_back(self) -> None:
        """Consider the units that were deferred for units of higher priority."""
        while self._later:
            later, self._later = self._later, {}
            for unit in later:
                run(self.consider(unit))

    def _look_at_grants(self, row: Row) -> None:
        """Evict the instances that may not stay, and complete start-first moves whose target is up."""
        for grant in row.grants.values():
            successor = row.relief(grant) if not any(row.lacks.values()) else None
            if successor is None and (reason := self._unfit(row, grant)):
                self._send_away(row, grant, reason)
            elif (
                successor is not None
                and not successor.is_revoked
                and row.observed.get(successor.node) in UP_STATES
                and not row.is_frozen
            ):
                # Even with Manage=no or during a pause, because both instances would keep running.
                self._revoke(row, grant, f"it is up on {successor.node}")

    def _unfit(self, row: Row, grant: Grant) -> str:
        """Return why an instance may not stay on its node, regardless of other units; "" if it may."""
        node = self._state.nodes.get(grant.node)
        if any(row.lacks.values()):
            return f"it needs {lack(row, self._state.tickets)}"
        if node is not None and node.is_drained and not self._awaits_successor(row, node):
            return "the node is drained"
        if row.spec and node and (text := failed_check(row.spec, node, self._state.edges.checked_by)):
            return text
        return f"moved to {row.pin}" if row.is_due and row.pin not in (None, grant.node) else ""

    def _awaits_successor(self, row: Row, node: NodeRow) -> bool:
        """Whether a unit stays on a drained node, because another node is about to become eligible."""
        state = self._state
        if node.name not in self._has_waiting_role:
            self._has_waiting_role[node.name] = has_waiting_role(state, node)
        if self._has_waiting_role[node.name] and awaited_standby(state, row, node) is not None:
            return True
        return awaited_result(state.rows, state.edges, state.nodes.values(), row) is not None

    def _fail_back(self, row: Row, spec: UnitSpec) -> None:
        """Move an instance and its group to a node where their score is higher; one instance at a time."""
        for home, group in failback.candidates(self._state, row):
            node = self._better_node(group, spec, home)
            if node is None:
                continue
            is_delayed = failback.delay_usec(one.spec for one in group) > 0
            if is_delayed and failback.Route(row.unit, home, node) not in self._ripe:
                continue
            reason = f"Failback=yes, and the score is higher on {node}"
            for head in failback.heads(group):
                if (held := head.grant_on(home)) is not None:
                    self._send_away(head, held, reason, node if len(head.grants) == 1 else None)
            return

    def _better_node(self, group: list[Row], spec: UnitSpec, home: NodeName) -> NodeName | None:
        """Return the node to which a group fails back, or None. ``spec`` is that of its first unit."""
        state, placer = self._state, self._placer
        scores = {node: gain for node, gain in failback.gains(placer, group, home).items() if gain > 0}
        if not scores or self._is_unsettled(group):
            return None
        if spec.instances != 1:  # a revocation names a node for all instances, so the next plan chooses
            chosen = placer.replace(group[0], home)
            scores = {node: gain for node, gain in scores.items() if node == chosen}
        return failback.best_of(state, placer, group, scores)

    def _is_unsettled(self, group: list[Row]) -> bool:
        """Whether the group or a competitor is moving. The scores do not show the outcome yet."""
        state, rows = self._state, group
        if any(failback.has_competitors(state, row) for row in group):
            rows = [*group, *(row for row in state.rows.values() if failback.has_competitors(state, row))]
        decided = {one.unit for one in self.decisions if isinstance(one, Withdrawal) or one.node is not None}
        return any(row.unit in decided or failback.is_moving(row) for row in rows)

    def _send_away(self, row: Row, grant: Grant, reason: str, to: NodeName | None = None) -> None:
        """Move an instance off its node; with MoveMode=start-first, place its replacement first."""
        spec, is_up = row.spec, row.observed.get(grant.node) in UP_STATES
        is_lasting = not grant.is_revoked and grant.relieves is None and row.is_due
        if spec is None or not spec.starts_first or not is_lasting or not is_up or self._stays(row, grant):
            self._take_back(row, grant, reason, to)
            return
        placed = [one for one in self.decisions if isinstance(one, Placement) and one.unit == row.unit]
        taken = {*row.grants, *(one.instance for one in placed)}
        table = self._placer.weigh(row) if self._in_words else {}
        node = self._placer.place(replace(row, pin=to or row.pin))
        if node is None:
            return  # the instance stays until another node is eligible
        number = next(number for number in count(spec.instances or 0) if number not in taken)
        self.decisions.append(
            Placement(unit=row.unit, instance=number, node=node, table=table, relieves=grant.instance)
        )

    def _stays(self, row: Row, grant: Grant) -> bool:
        """Whether a grant must not be revoked: the unit is frozen, or is left alone and was not moved."""
        return row.is_frozen or (row.is_left_alone and row.pin in (None, grant.node))

    def _claimants(self, spec: UnitSpec) -> list[UnitName]:
        """List the units that wait for capacity and could displace this unit."""
        rows = self._waiting if spec.needs_room else []
        return [row.unit for row in rows if row.spec is not None and makes_room(self._state, spec, row.spec)]

    def _stronger(self, spec: UnitSpec) -> list[UnitName]:
        """List the units for which this unit would have to make room, the most important first."""
        names = (*separated_units(self._state, self._state.rows[spec.unit]), *self._claimants(spec))
        if not names:
            return []
        rows = [self._state.rows[name] for name in dict.fromkeys(names) if name in self._state.rows]
        found = [row for row in rows if row.spec is not None and makes_room(self._state, spec, row.spec)]
        return [row.unit for row in sorted(found, key=importance)]

    def _take_back(self, row: Row, grant: Grant, reason: str, to: NodeName | None = None) -> None:
        if not self._stays(row, grant):
            self._revoke(row, grant, reason, to)

    def _revoke(self, row: Row, grant: Grant, reason: str, to: NodeName | None = None) -> None:
        """Revoke a grant, and the grants of the unit's followers on that node."""
        if not self._is_leaving(row, grant):
            self._withdraw(Withdrawal(unit=row.unit, grant=grant, reason=reason, to=to))
            self._take_along(row)

    def _withdraw(self, decision: Withdrawal) -> None:
        self._leaving[decision.unit, decision.grant.instance] = None
        self.decisions.append(decision)

    def _is_leaving(self, row: Row, grant: Grant) -> bool:
        return grant.is_revoked or (row.unit, grant.instance) in self._leaving

    def _grant_in_place(self, row: Row) -> int:
        """Grant the pre-existing instances of a unit, and return their number."""
        claims = adoption.claims(row, self._state.nodes, self._state.specs)
        for node, instance in zip(claims, _free(row), strict=False):
            self.decisions.append(InPlace(unit=row.unit, instance=instance, node=node))
            self._placer.put(row, node)
        return len(claims)

    def _place(self, row: Row, claimed: int) -> None:
        """Place the missing instances of a unit. Pre-existing instances count as running."""
        if row.found and adoption.surplus(row, self._state.nodes, self._state.specs):
            return  # with a surplus a node releases any new grant, and the next plan would grant it again
        if self._state.applications.inhibitors.delay_of(row.unit) is not None:
            return
        most = adoption.limit(row, self._state.nodes, self._state.specs) or 0
        if row.kept is not None:
            most = min(most, row.kept + claimed)
        room = max(most - len(row.counted) - len(row.found), 0)
        for instance in islice(_free(row), claimed, claimed + room):
            table = self._placer.weigh(row) if self._in_words else {}
            load = dict(self._placer.load) if self._in_words else {}
            node = self._placer.place(row)
            if node is None and self._has_lost_target(row):
                node = self._placer.place(replace(row, pin=None))
            self.decisions.append(
                Placement(unit=row.unit, instance=instance, node=node, table=table, load=load)
            )
            if node is None and not self._make_room(row):
                node = self._rearrange(row)
            if node is None:
                self._call_away(row)
                if len(row.followed) > 1 or cannot_follow(self._state, row):
                    self._gather(row)
                return

    def _has_lost_target(self, row: Row) -> bool:
        """Whether a moved unit has left its node, and its target is not being cleared for it."""
        if row.pin is None or row.grants:
            return False
        if row.pin in self._placer.nodes and self._placer.score(row, row.pin).can_be_cleared:
            return False
        others = ((other, other.grant_on(row.pin)) for other in self._state.rows.values())
        return not any(grant is not None and self._is_leaving(other, grant) for other, grant in others)

    def _make_room(self, row: Row) -> bool:
        """Evict units of lower priority from a node on which they are the only obstacle; True if any."""
        node, obstacles = self._placer.find_to_clear(row)
        for obstacle in obstacles:
            other = self._state.rows[obstacle.yielding] if obstacle.yielding is not None else None
            grant = other.grant_on(node) if other is not None and node is not None else None
            if other is not None and grant is not None:
                self._take_back(other, grant, f"{row.unit} has a higher priority and can run nowhere else")
        return bool(obstacles)

    def _rearrange(self, row: Row) -> NodeName | None:
        """Move other units to make room for this unit; return its node if that is already free."""
        moves = self._placer.rearrange(row) if row.spec is not None and row.spec.needs_room else {}
        if not moves:
            return None
        moved = [self._state.rows[unit] for unit in moves if unit != row.unit]
        running = [(other, grant) for other in moved for grant in other.grants.values()]
        for other, grant in running:
            self._take_back(other, grant, f"moving it to {moves[other.unit]} makes room for {row.unit}")
        busy = [grant.node for _, grant in running]
        for unit in (row.unit, *(other.unit for other in moved if not other.grants)):
            self._change(unit, moves[unit] if moves[unit] not in busy else None)
        return moves[row.unit] if moves[row.unit] not in busy else None

    def _change(self, unit: UnitName, node: NodeName | None) -> None:
        """Change the node of a unit's last placement."""
        for number, one in reversed(list(enumerate(self.decisions))):
            if isinstance(one, Placement) and one.unit == unit:
                self.decisions[number] = replace(one, node=node)
                self._placer.move(unit, one.node, node)
                return

    def _take_along(self, row: Row) -> None:
        """Revoke the grants of followers on nodes that the unit leaves or has left (docs/safety.md, 5.8)."""
        for partner in (queue := [row]):
            names = self._state.edges.followed_by.get(partner.unit, ())
            for follower in sorted((self._state.rows[name] for name in names), key=importance):
                for grant in follower.grants.values():
                    if how := self._departure(partner, follower, grant):
                        reason = f"ColocateWith={partner.unit}, which {how}"
                        self._withdraw(Withdrawal(unit=follower.unit, grant=grant, reason=reason))
                        queue.append(follower)

    def _departure(self, row: Row, follower: Row, grant: Grant) -> str:
        """Return what a unit does that makes a follower leave its node; "" if the follower may stay."""
        spec, node, own = row.spec, grant.node, row.grant_on(grant.node)
        if spec is None or follower.spec is None or self._is_leaving(follower, grant):
            return ""
        if (
            own is not None
            and row.is_wanted
            and not (self._is_leaving(row, own) or keeps_failing(row, node))
        ):
            return ""  # the common case, which needs no placer
        is_there = own is not None or node in row.found or is_at(self._state, row.unit, node, self._placed)
        # A follower may have been on another node before it got its annotation. It leaves when it is down.
        has_gone = has_left(self._state, row, node, self._placed) or (
            not is_there and spec.is_exclusive and not row.is_done and follower.has_ended_on(node)
        )
        has_gone = has_gone and (follower.has_ended_on(node) or not self._was_never_started(row, node))
        others = [name for name in self._placed.get(row.unit, ()) if name != node]
        if spec.instances == 1 and own is not None and self._is_leaving(row, own) and row.is_wanted:
            return "leaves the node" if follower.is_wanted else ""
        if spec.instances == 1 and has_gone and others:
            return f"moves to {others[0]}"
        if not follower.is_due or self._stays(follower, grant):
            return ""
        if row.desired is Desired.STOPPED and not _is_started_by_hand(row):
            # A follower that needs the unit stops with it, and keeps its node until the unit is placed.
            is_affected = (own is not None or has_gone) and row.unit not in follower.spec.needed
            return "is stopped" if is_affected else ""
        if own is not None and self._is_leaving(row, own):
            return "leaves the node"
        return "has ended there" if has_gone or self._is_deserted(follower, row, node) else ""

    def _is_deserted(self, follower: Row, row: Row, node: NodeName) -> bool:
        """Whether a follower has stopped with the instance on its node, and is not to wait for its return.

        It leaves only if it would then be placed beside an instance that is up. An address never waits. Any
        other unit does, unless the instance cannot start before another of its followers.
        """
        spec = follower.spec
        if spec is None or not (follower.has_been_up and follower.has_ended_on(node)):
            return False
        is_blocked = row.unit in spec.needed and node in row.waiting_on and row.has_ended_on(node)
        is_free = is_blocked or spec.is_address_of(row.unit)
        if not (is_free and is_up_elsewhere(self._state, row.unit, node, self._placed)):
            return False
        return row.observed.get(self._placer.replace(follower, node) or node) in UP_STATES

    def _was_never_started(self, row: Row, node: NodeName) -> bool:
        """Whether a per-node unit is down on a node without a request, a stop or a failure."""
        is_unrequested = row.is_per_node and row.desired is None
        return is_unrequested and node not in row.stopped_on and node not in row.failed_instances

    def _gather(self, row: Row) -> None:
        """Bring the units that an unplaced follower names to one node, if the whole group can run there."""
        spec = row.spec
        if spec is None or spec.instances != 1 or not spec.has_influence:
            return
        group = members(self._state, row.unit)
        grants = [(other, grant) for other in group for grant in other.grants.values()]
        if any(self._is_leaving(other, grant) for other, grant in grants):
            return  # the group is planned again when that unit has been placed
        node = common_node(self._state, self._placer, row, group)
        if node is None or any(map(self._is_joining, self._state.tied_followers([row.unit]))):
            return
        for other, grant in grants:
            if grant.node != node:  # a follower in the group may be leaving by now
                self._revoke(other, grant, f"{row.unit} needs it on {node} (ColocateWith=)", node)

    def _is_joining(self, row: Row) -> bool:
        """Whether a follower is about to be placed, as after a crash. Its group is then planned again."""
        if not (row.is_single and is_waiting(row)):
            return False
        return bool(self._placed.get(row.unit) or self._placer.open_nodes(row, self._placed))

    def _call_away(self, row: Row) -> None:
        """Move the unit that this follower is colocated with off a node where the follower keeps failing."""
        for home in sorted(node for node in row.fail_counts if row.is_given_up_on(node)):
            group = self._group(row.unit, home)
            heads = [name for name in group if not any(p in group for p in self._partners(name))]
            if len(heads) > 1:
                self._gather(row)  # they have to agree on a node
            if len(heads) != 1 or heads[0] == row.unit:
                continue
            head = self._state.rows[heads[0]]
            grant, supposed = head.grant_on(home), dict(self._placed)
            for name in group:
                supposed[name] = tuple(node for node in supposed.get(name, ()) if node != home)
            nodes = self._placer.open_nodes(head, supposed)
            is_better_off = home not in nodes and any(not self._strands_peer(row, node) for node in nodes)
            if grant is not None and head.is_due and is_better_off:
                self._take_back(head, grant, f"the colocated unit {row.unit} failed there too often")

    def _strands_peer(self, row: Row, node: NodeName) -> bool:
        """Whether a placed unit of a follower's group, of at least its priority, may not run on a node."""
        state, rank = self._state, importance(row)[0]
        peers = (one for one in members(state, row.unit) if importance(one)[0] <= rank)
        return any(is_excluded(state, one, state.nodes[node]) for one in peers)

    def _group(self, unit: UnitName, node: NodeName) -> dict[UnitName, None]:
        """Return a unit and the units on a node that it follows, directly or indirectly."""
        placed = self._placed
        return closure([unit], lambda one: (to for to in self._partners(one) if node in placed.get(to, ())))

    def _partners(self, unit: UnitName) -> tuple[UnitName, ...]:
        """List the units in a unit's ColocateWith= whose placement it may influence."""
        rows, row = self._state.rows, self._state.rows[unit]
        return tuple(name for name in row.followed if name in rows and is_heard(row, rows[name]))


def start_with_grants(
    state: ClusterState, unit: UnitName, node: NodeName, placed: ReadPlaced | None = None
) -> SetDesired:
    """Return a node's request to start a unit, with grants planned in advance; the state is not changed.

    The request has no grants if other units would have to make room first, because it cannot revoke any.
    """
    request = SetDesired(unit=unit, desired=Desired.STARTED, node=node)
    if unit not in state.rows or state.rows[unit].spec is None:
        return request
    rows = _Copies(state.rows)
    preferences = Transaction(rows, state.edges, state.applied + 1)
    if preferences.start(unit):
        return request
    preferences.settle()
    after = replace(state, rows=state.rows | rows.made)
    draft = plan(after, concerned(after, preferences.touched), placed)
    if draft is None or draft.revokes:
        return request
    return replace(request, grants=draft.grants, applied=state.applied)


class _Copies(Mapping[UnitName, Row]):
    """A view that copies each row on first access, so that rows can be changed. A start reads few."""

    def __init__(self, rows: Mapping[UnitName, Row]) -> None:
        self._rows = rows
        self.made: dict[UnitName, Row] = {}

    def __getitem__(self, unit: UnitName) -> Row:
        if unit not in self.made:
            self.made[unit] = self._rows[unit].copy()
        return self.made[unit]

    def __iter__(self) -> Iterator[UnitName]:
        return iter(self._rows)

    def __len__(self) -> int:
        return len(self._rows)
