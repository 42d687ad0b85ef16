# SPDX-License-Identifier: LGPL-2.1-or-later
"""Plan: which grants to make and which to take back, from the replicated state alone.

Law 1: a unit that runs stays where it is, however good another node is. A grant is taken back for a drain,
       for a move, for the want of a ticket that was revoked, to make room for a unit of higher priority
       that has no other node, and for partners in ColocateWith=: a unit goes along with the one it
       follows, or to another of its instances when the one beside it has ended; and that one goes when it
       keeps a follower on a node where the follower has failed too often. With Manage=no only a move
       counts; without a ticket that it may miss a unit stays as well.
       With MoveMode=start-first a drain, a move and a return take it back when another one is up.
       With Failback=yes an instance also goes where Prefer= is higher, once when a node has come back,
       unless something would stay down for it (planner.units.move_check).
Law 2: units are placed by Priority=, then by name, those that others follow before them, and among
       equals those that others would like to be with or apart from; before each one come those for which
       it would have to make room. So the same state gives the same plan on any leader, in whatever order it
       came about, and what was placed is not sent away by the next plan.

A node can also plan in advance: a plan follows from the state alone, so the grants that the leader would
make after a start go into the log with that start, which saves the second of two commits. They count only if
the start request is applied to exactly the state that they were planned for. Otherwise the leader plans, as
after any other entry.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count, filterfalse, islice

from synod.base.ids import NodeName, UnitName
from synod.model import adoption
from synod.model.commands import Desired, NewGrant, Plan, Revocation, SetDesired
from synod.model.rows import Grant, Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.tickets import lack
from synod.model.transaction import Transaction
from synod.model.unit_state import UP_STATES
from synod.planner.units.capacity import sized, waiting
from synod.planner.units.constraints import Placed, has_left, is_heard, makes_room, preference_score
from synod.planner.units.move_check import stranded
from synod.planner.units.placer import Placer, followers, importance, in_turn
from synod.planner.units.score import Table


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """Where one instance goes, and why; nowhere, when every node is ruled out."""

    unit: UnitName
    instance: int
    node: NodeName | None
    table: Table = field(default_factory=dict)
    """What spoke for and against each node, if that was asked for."""
    load: Mapping[str, int] = field(default_factory=dict)
    """Exclusive units on each node, before this one."""
    relieves: int | None = None
    """The instance that leaves its node when this one is up."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Withdrawal:
    """What is taken back, and why."""

    unit: UnitName
    grant: Grant
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class InPlace:
    """What ran before it was annotated is granted where it runs."""

    unit: UnitName
    instance: int
    node: NodeName


Decision = Placement | Withdrawal | InPlace


def plan(state: ClusterState, units: Iterable[UnitName]) -> Plan | None:
    """Decide for the units named; None when nothing is to change."""
    return as_command(state, decide(state, units))


def as_command(state: ClusterState, decisions: Sequence[Decision]) -> Plan | None:
    """Write decisions as an entry of the log; None when they change nothing."""
    grants = tuple(
        NewGrant(
            unit=one.unit, instance=one.instance, node=one.node, in_place=isinstance(one, InPlace),
            relieves=one.relieves if isinstance(one, Placement) else None,
        )
        for one in decisions
        if isinstance(one, Placement | InPlace) and one.node is not None
    )
    revokes = tuple(
        Revocation(unit=one.unit, instance=one.grant.instance, epoch=one.grant.epoch)
        for one in decisions
        if isinstance(one, Withdrawal)
    )
    return Plan(revision=state.revision, grants=grants, revokes=revokes) if grants or revokes else None


def concerned(state: ClusterState, units: Iterable[UnitName]) -> list[UnitName]:
    """Add the units that wait for a place and whose placement hangs on the given ones.

    Those that wait for room hang on all that take some, or could move now that others are gone. So do those
    that would go back to a node (Failback=yes) where others are in the way.
    """
    found, rows, edges = dict.fromkeys(units), state.rows, state.edges
    near = dict(found)
    for unit in list(found):
        spec = rows[unit].spec if unit in rows else None
        separated = spec.separate_from if spec is not None else ()
        separated_units = (*edges.separated_from.get(unit, ()), *separated)
        near |= dict.fromkeys(separated_units)
        for name in (*edges.followed_by.get(unit, ()), *separated_units):
            row = rows.get(name)
            if row is None or row.spec is None or not row.is_due:
                continue
            if len(row.counted) < (row.spec.instances or 0):
                found[name] = None
    specs = [rows[unit].spec for unit in (*found, *near) if unit in rows]
    if any(spec is not None and spec.needs_room for spec in specs):
        found |= dict.fromkeys(row.unit for row in waiting(sized(state)))
    return list(found | dict.fromkeys(row.unit for row in rows.values() if row.may_fail_back))


def decide(state: ClusterState, units: Iterable[UnitName], *, in_words: bool = False) -> list[Decision]:
    """Return the decisions behind a plan, in the order in which they were taken.

    With ``in_words`` each placement says what spoke for and against each node, which takes longer.
    """
    draft = _Draft(state, in_words=in_words)
    rows = [state.rows[unit] for unit in units if unit in state.rows]
    for row in in_turn(rows):
        draft.consider(row.unit)
    draft.look_back()
    return draft.decisions


def _free(row: Row) -> Iterator[int]:
    """Yield the numbers of instances that are not granted."""
    return filterfalse(row.grants.__contains__, count())


class _Draft:
    """One plan in the making: what is placed, counting what was just decided."""

    def __init__(self, state: ClusterState, *, in_words: bool) -> None:
        self._state = state
        self._in_words = in_words
        self.decisions: list[Decision] = []
        self._seen: dict[UnitName, None] = {}
        self._open: dict[UnitName, None] = {}
        """Those that are being considered: one after the other, for the sake of the first."""
        self._later: dict[UnitName, None] = {}
        """Those that wait until a more important one has found its place."""
        self._leaving: dict[tuple[UnitName, int], None] = {}
        self._set_up: Placer | None = None
        self._rows_waiting: list[Row] | None = None

    @property
    def _placer(self) -> Placer:
        """Set up at its first use: that takes a look at every unit, and most plans place nothing."""
        if self._set_up is None:
            rows = [row for row in self._state.rows.values() if row.grants]
            placed = {row.unit: tuple(grant.node for grant in row.grants.values()) for row in rows}
            self._set_up = Placer(self._state, placed)
        return self._set_up

    @property
    def _placed(self) -> Placed:
        return self._placer.placed

    @property
    def _waiting(self) -> list[Row]:
        if self._rows_waiting is None:
            self._rows_waiting = waiting(self._placer.sized)
        return self._rows_waiting

    def consider(self, unit: UnitName) -> None:
        row = self._state.rows.get(unit)
        if row is None or row.spec is None or unit in self._seen:
            return
        if not row.spec.is_exclusive:
            self._seen[unit] = None
            self._take_along(row)
            return
        self._seen[unit] = self._open[unit] = None
        for stronger in self._stronger(row.spec):
            self.consider(stronger)
        if any(name in self._open or name in self._later for name in self._claimants(row.spec)):
            del self._seen[unit], self._open[unit]
            self._later[unit] = None
            return
        for partner in sorted(row.spec.colocate_with):
            self.consider(partner)
        self._look_at_grants(row)
        self._fail_back(row, row.spec)
        claimed = self._grant_in_place(row) if row.found else 0
        if row.is_due and len(row.counted) + len(row.found) < (row.spec.instances or 0):
            self._place(row, claimed)
        self._take_along(row)
        del self._open[unit]

    def look_back(self) -> None:
        """Consider those that had to wait for more important ones."""
        while self._later:
            later, self._later = self._later, {}
            for unit in later:
                self.consider(unit)

    def _look_at_grants(self, row: Row) -> None:
        """Send away what may not stay where it is, and go on with what is being relieved."""
        for grant in row.grants.values():
            successor = row.relief(grant) if not any(row.lacks.values()) else None
            if successor is None and (reason := self._unfit(row, grant)):
                self._send_away(row, grant, reason)
            elif (
                successor is not None
                and not successor.is_revoked
                and row.observed.get(successor.node) in UP_STATES
            ):
                self._take_back(row, grant, f"it is up on {successor.node}")

    def _unfit(self, row: Row, grant: Grant) -> str:
        """Say why an instance may not stay where it is, whatever others there are; empty when it may."""
        node = self._state.nodes.get(grant.node)
        if any(row.lacks.values()):
            return f"it needs {lack(row, self._state.tickets)}"
        if node is not None and node.is_drained:
            return "the node is drained"
        return f"moved to {row.pin}" if row.is_due and row.pin not in (None, grant.node) else ""

    def _fail_back(self, row: Row, spec: UnitSpec) -> None:
        """Let an instance go to a node that it prefers, if it would be placed there now."""
        if not row.may_fail_back or not row.is_due or len(row.grants) != (spec.instances or 0):
            return  # of several, one goes after the other
        for grant in row.grants.values():
            node = self._placer.replace(row, grant.node)
            preferences = [
                preference_score(spec, self._state.nodes[name]) for name in (node or grant.node, grant.node)
            ]
            if preferences[0] > preferences[1] and stranded(self._state, row.unit) is None:
                self._send_away(row, grant, f"Failback=yes, and its preferred node {node} is back")
                return

    def _send_away(self, row: Row, grant: Grant, reason: str) -> None:
        """Have an instance leave its node; with MoveMode=start-first not before another one is up."""
        spec, is_up = row.spec, row.observed.get(grant.node) in UP_STATES
        is_lasting = not grant.is_revoked and grant.relieves is None and row.is_due
        if spec is None or not spec.starts_first or not is_lasting or not is_up or self._stays(row, grant):
            self._take_back(row, grant, reason)
            return
        placed = [one for one in self.decisions if isinstance(one, Placement) and one.unit == row.unit]
        taken = {*row.grants, *(one.instance for one in placed)}
        table = self._placer.weigh(row) if self._in_words else {}
        node = self._placer.place(row)
        if node is None:
            return  # it stays as long as it has no other place
        number = next(number for number in count(spec.instances or 0) if number not in taken)
        self.decisions.append(Placement(
            unit=row.unit, instance=number, node=node, table=table, relieves=grant.instance
        ))  # fmt: skip

    def _stays(self, row: Row, grant: Grant) -> bool:
        """Whether an instance is not to be sent away for anything but a move."""
        return row.is_frozen or (row.is_left_alone and row.pin in (None, grant.node))

    def _claimants(self, spec: UnitSpec) -> list[UnitName]:
        """List the units without a place yet that could send a unit away again for its room."""
        rows = self._waiting if spec.needs_room else []
        return [row.unit for row in rows if row.spec is not None and makes_room(self._state, spec, row.spec)]

    def _stronger(self, spec: UnitSpec) -> list[UnitName]:
        """List the units for which one would have to make room, the most important first."""
        separated_units = (*spec.separate_from, *self._state.edges.separated_from.get(spec.unit, ()))
        names = (*separated_units, *self._claimants(spec))
        if not names:
            return []
        rows = [self._state.rows[name] for name in dict.fromkeys(names) if name in self._state.rows]
        found = [row for row in rows if row.spec is not None and makes_room(self._state, spec, row.spec)]
        return [row.unit for row in sorted(found, key=importance)]

    def _take_back(self, row: Row, grant: Grant, reason: str) -> None:
        if self._stays(row, grant):
            return
        if not grant.is_revoked and (row.unit, grant.instance) not in self._leaving:
            self._leaving[row.unit, grant.instance] = None
            self.decisions.append(Withdrawal(unit=row.unit, grant=grant, reason=reason))

    def _grant_in_place(self, row: Row) -> int:
        """Grant what was found running; return how many copies that are."""
        claims = adoption.claims(row, self._state.nodes, self._state.specs)
        for node, instance in zip(claims, _free(row), strict=False):
            self.decisions.append(InPlace(unit=row.unit, instance=instance, node=node))
            self._placer.put(row, node)
        return len(claims)

    def _place(self, row: Row, claimed: int) -> None:
        """Place what may run and does not: copies that were found count as running."""
        if row.found and adoption.conflict(row, self._state.nodes, self._state.specs):
            return  # during a conflict a node releases any new grant, and the next plan would grant it again
        most = adoption.limit(row, self._state.nodes, self._state.specs) or 0
        if row.kept is not None:
            most = min(most, row.kept + claimed)
        room = max(most - len(row.counted) - len(row.found), 0)
        for instance in islice(_free(row), claimed, claimed + room):
            table = self._placer.weigh(row) if self._in_words else {}
            load = dict(self._placer.load) if self._in_words else {}
            node = self._placer.place(row)
            self.decisions.append(
                Placement(unit=row.unit, instance=instance, node=node, table=table, load=load)
            )
            if node is None and not self._make_room(row):
                node = self._rearrange(row)
            if node is None:
                self._call_away(row)
                return

    def _make_room(self, row: Row) -> bool:
        """Send those away that have a lower priority, where that is all that is missing."""
        node, obstacles = self._placer.find_to_clear(row)
        for obstacle in obstacles:
            other = self._state.rows[obstacle.yielding] if obstacle.yielding is not None else None
            grant = other.grant_on(node) if other is not None and node is not None else None
            if other is not None and grant is not None:
                self._take_back(other, grant, f"{row.unit} has a higher priority and can run nowhere else")
        return bool(obstacles)

    def _rearrange(self, row: Row) -> NodeName | None:
        """Have others go to where they fit as well, if that makes room; return the node once it is free."""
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
        """Change the last decision about a unit."""
        for number, one in reversed(list(enumerate(self.decisions))):
            if isinstance(one, Placement) and one.unit == unit:
                self.decisions[number] = replace(one, node=node)
                self._placer.move(unit, one.node, node)
                return

    def _take_along(self, row: Row) -> None:
        """Let those follow that run where the unit is not any more, if they may run where it is."""
        if row.desired is Desired.STOPPED:
            return  # with what needs it, which comes back where it was
        for follower in followers(self._state, row.unit):
            for grant in follower.grants.values():
                if not has_left(self._state, row, grant.node, self._placed):
                    continue
                nodes = self._placer.open_nodes(follower, self._without(follower.unit, grant.node))
                if nodes:
                    verb = "moves to" if row.spec is not None and row.spec.instances == 1 else "is on"
                    where = f"which {verb} {', '.join(nodes)}"
                    self._take_back(follower, grant, f"ColocateWith={row.unit}, {where}")
                elif self._is_useless(follower, row):
                    self._take_back(follower, grant, f"ColocateWith={row.unit}, which has ended there")

    def _is_useless(self, follower: Row, row: Row) -> bool:
        """Whether a unit cannot run without the instance that it had beside it, while there are others.

        Without a place it may have others make room where those are.
        """
        if row.spec is None or row.spec.instances == 1 or not self._placed.get(row.unit):
            return False
        return follower.spec is not None and row.unit in follower.spec.needed

    def _call_away(self, row: Row) -> None:
        """Move what a unit follows away from a node where the unit has failed too often."""
        for home in sorted(node for node in row.fail_counts if row.is_given_up_on(node)):
            group = self._group(row.unit, home)
            heads = [name for name in group if not any(p in group for p in self._partners(name))]
            if len(heads) != 1 or heads[0] == row.unit:
                continue  # two heads would have to agree on a node
            head = self._state.rows[heads[0]]
            grant, supposed = head.grant_on(home), dict(self._placed)
            for name in group:
                supposed[name] = tuple(node for node in supposed.get(name, ()) if node != home)
            nodes = self._placer.open_nodes(head, supposed)
            is_better_off = home not in nodes and bool(nodes)
            if grant is not None and head.is_due and is_better_off:
                self._take_back(head, grant, f"the colocated unit {row.unit} failed there too often")

    def _group(self, unit: UnitName, node: NodeName) -> dict[UnitName, None]:
        """Return a unit, what it takes along from a node, what those take along, and so on."""
        found: dict[UnitName, None] = {unit: None}
        queue = [unit]
        for current in queue:
            for name in self._partners(current):
                if name not in found and node in self._placed.get(name, ()):
                    found[name] = None
                    queue.append(name)
        return found

    def _partners(self, unit: UnitName) -> tuple[UnitName, ...]:
        """List what a unit follows and has a say for."""
        rows, row = self._state.rows, self._state.rows.get(unit)
        names = row.spec.colocate_with if row is not None and row.spec is not None else ()
        return tuple(name for name in names if row and name in rows and is_heard(row, rows[name]))

    def _without(self, unit: UnitName, node: NodeName) -> dict[UnitName, tuple[NodeName, ...]]:
        """Return where units are, one instance of one unit taken away."""
        return {**self._placed, unit: tuple(name for name in self._placed.get(unit, ()) if name != node)}


def start_with_grants(state: ClusterState, unit: UnitName, node: NodeName) -> SetDesired:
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
    draft = plan(after, concerned(after, preferences.touched))
    if draft is None or draft.revokes:
        return request
    return replace(request, grants=draft.grants, applied=state.applied)


class _Copies(Mapping[UnitName, Row]):
    """Rows that may be changed: each is copied when it is first looked at, and a start looks at few."""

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
