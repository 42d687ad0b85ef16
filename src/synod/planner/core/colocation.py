# SPDX-License-Identifier: LGPL-2.1-or-later
"""Colocation: a primary's node changes its dependents' scores, and their preferences change the primary's.

The scores of direct and indirect dependents are multiplied by a factor before they are added to the
primary's scores. The factor is the colocation's score divided by INFINITY. A contribution that would leave
the primary no node is dropped.
"""

import struct
from bisect import insort_left
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

from synod.base.walks import Steps, call, run
from synod.model.attributes import INFINITY
from synod.planner.core.facts import Kind, Role
from synod.planner.core.scores import add
from synod.planner.core.tables import Table
from synod.planner.core.working_set import Colocation, Draft, Item

_ASIDE: Final = -100 * INFINITY
"""Marks a node whose positive score a dependent would make negative. Its final score is 1."""
_REPEATS_MAX: Final = 500
"""How often a sum visits an item again on another path. Layers have exponentially many paths."""


def colocate(colocation: Colocation) -> None:
    """Register a colocation with its dependent and its primary."""
    _insert(colocation.dependent.follows, colocation, _by_primary)
    _insert(colocation.primary.followed, colocation, _by_dependent)


def leaders(item: Item) -> list[Colocation]:
    """List the colocations in which a resource is the dependent, the most important first.

    The list includes the colocations that it inherits from its group, clone or bundle.
    """
    if item.parent is None and not item.children:
        return item.follows
    found: list[Colocation] = []
    item.leaders(item, found)
    return found


def followers(item: Item) -> list[Colocation]:
    """List the colocations in which a resource is the primary, the most important first."""
    if item.parent is None and not item.children:
        return item.followed
    found: list[Colocation] = []
    item.followers(item, found)
    return found


def _weight(item: Item) -> tuple[int, int, bool, str]:
    return (-item.priority, -item.kind, not item.facts.is_promotable, item.id)


def _by_primary(colocation: Colocation) -> tuple[int, int, bool, str]:
    return _weight(colocation.primary)


def _by_dependent(colocation: Colocation) -> tuple[int, int, bool, str]:
    return _weight(colocation.dependent)


def _insert(found: list[Colocation], one: Colocation, key: Callable[[Colocation], Any]) -> None:
    insort_left(found, one, key=key)


def add_leader(found: list[Colocation], colocation: Colocation) -> None:
    """Insert a colocation into a list that is sorted by the importance of the primary."""
    _insert(found, colocation, _by_primary)


def add_follower(found: list[Colocation], colocation: Colocation) -> None:
    """Insert a colocation into a list that is sorted by the importance of the dependent."""
    _insert(found, colocation, _by_dependent)


def add_leaders(found: list[Colocation], more: list[Colocation]) -> None:
    """Add ``more`` to ``found``, reproducing a quirk of Pacemaker.

    If ``found`` is not empty, the first element of ``more`` is added once for each element of ``more``.
    """
    if not found:
        found.extend(more)
        return
    for _ in more:
        add_leader(found, more[0])


def add_followers(found: list[Colocation], more: list[Colocation]) -> None:
    """Add ``more`` to ``found``, with the same quirk as add_leaders()."""
    if not found:
        found.extend(more)
        return
    for _ in more:
        add_follower(found, more[0])


def has_influence(colocation: Colocation, primary: Item | None = None) -> bool:
    """Return whether a dependent's preferences affect the placement of its primary."""
    primary = primary or colocation.primary
    if colocation.dependent.facts.nests and not primary.is_failed and len(primary.active) == 1:
        return False
    return colocation.has_influence or not primary.active


def single(value: float) -> float:
    """Round to single precision, as Pacemaker does with factors."""
    rounded: float = struct.unpack("f", struct.pack("f", value))[0]
    return rounded


# The dependent's effect on the primary


def add_dependent_scores(primary: Item, colocation: Colocation) -> None:
    """Add the node scores of a dependent, and of its own dependents, to the primary's table."""
    if has_influence(colocation):
        factor = single(colocation.score / INFINITY)
        is_clone = primary.kind is Kind.CLONE
        primary.table = blend(
            colocation.dependent, primary, primary.table, colocation, factor, careful=True, positive=is_clone
        )


def blend(
    source: Item,
    target: Item,
    table: Table,
    colocation: Colocation,
    factor: float,
    *,
    careful: bool = False,
    positive: bool = False,
    upwards: bool = False,
) -> Table:
    """Return ``table`` with the scores of ``source`` and of its dependents added, scaled by ``factor``.

    - ``careful``: add nothing if that would leave no node.
    - ``positive``: do not let a score of 0 or more become negative.
    - ``upwards``: follow the primaries of ``source`` instead of its dependents.
    """
    total = _Sum(target=target, positive=positive, upwards=upwards)
    return run(_blend(total, source, table, colocation, factor, careful=careful))


@dataclass(slots=True, kw_only=True)
class _Sum:
    """One call of blend(). Like Pacemaker, it adds an item once for each path, but only to _REPEATS_MAX."""

    target: Item
    positive: bool
    upwards: bool
    seen: set[Item] = field(default_factory=set)
    repeats: int = 0

    def admits(self, item: Item) -> bool:
        self.repeats += item in self.seen
        is_admitted = item not in self.seen or self.repeats <= _REPEATS_MAX
        self.seen.add(item)
        return is_admitted


def _blend(
    total: _Sum, source: Item, table: Table, colocation: Colocation, factor: float, *, careful: bool
) -> Steps[Table]:
    if source.is_summing or not total.admits(source):
        return table
    source.is_summing = True
    if source.kind is Kind.GROUP:
        first = source.children[0]
        bent = yield from _blend(total, first, table, colocation, factor, careful=careful)
        source.is_summing = False
        return bent
    work = _bend(table, source, total.target, colocation, factor, positive=total.positive)
    result = yield from _spread(total, source, work, factor, careful=careful)
    source.is_summing = False
    colocation.is_heard = result is not None
    if result is None:
        return table
    if total.positive and _ASIDE in result.values():
        return {node: 1 if score == _ASIDE else score for node, score in result.items()}
    return result


def _spread(total: _Sum, source: Item, work: Table, factor: float, *, careful: bool) -> Steps[Table | None]:
    """Add the scores of the dependents or primaries of ``source`` to ``work``; the flags are blend()'s.

    If ``work`` already allows no node, return None with ``careful``, and otherwise ``work``.
    """
    if not source.draft.has_choice(work):
        return None if careful else work
    upwards = total.upwards
    for partner in leaders(source) if upwards else followers(source):
        if not upwards and not has_influence(partner):
            continue
        other = partner.primary if upwards else partner.dependent
        share = factor if partner.score == INFINITY else single(factor * partner.score / INFINITY)
        work = yield from call(_blend(total, other, work, partner, share, careful=True))
    return work


def _bend(
    table: Table, source: Item, target: Item, colocation: Colocation, factor: float, *, positive: bool
) -> Table:
    draft, view = source.draft, _view(source, colocation)
    if factor < 0 or colocation.attribute or draft.has_remote:
        return _bend_uncached(table, source, target, colocation, factor, positive=positive)
    return draft.tables.make(
        ("bend", factor, positive),
        (table, view),
        lambda: _sum(draft, table, view, factor, positive=positive),
    )


def _sum(draft: Draft, table: Table, view: Table, factor: float, *, positive: bool) -> Table:
    """Add scores node by node: a cacheable ``_bend_uncached`` for clusters without remote nodes.

    It requires a colocation without a node attribute, and a factor that is not negative.
    """
    usable, floor = draft.usable, draft.tables.floor
    shares = {score: _share(score, factor) for score in {*view.values(), -INFINITY}}
    result: dict[str, int] = {}
    for node, score in table.items():
        if score != _ASIDE:
            says = shares[view.get(node, -INFINITY) if node in usable else -INFINITY]
            total = add(says, score)
            if positive and total < 0 <= score:
                total = _ASIDE if score > 0 else 0
            elif floor < 0 and total <= -INFINITY < min(says, score):
                total = floor
            score = total
        result[node] = score
    return result


def _bend_uncached(
    table: Table, source: Item, target: Item, colocation: Colocation, factor: float, *, positive: bool
) -> Table:
    best = _best(source, colocation)
    is_loner = factor < 0 and _is_loner(colocation)
    result: dict[str, int] = {}
    for node, score in table.items():
        says = best.get(_value(target, node, colocation.attribute), -INFINITY)
        if score == _ASIDE or (
            factor < 0 and says < 0 and not (is_loner and colocation.primary.facts.stickiness < -says)
        ):
            result[node] = score
            continue
        total = add(_share(says, factor), score)
        if positive and total < 0 <= score:
            total = _ASIDE if score > 0 else 0
        result[node] = total
    return result


def _share(score: int, factor: float) -> int:
    """Return score times factor, rounded half away from zero; never 0 unless an operand is 0."""
    if factor == 1:
        return score
    product = single(factor * score)
    share = int(product - 0.5) if product < 0 else int(product + 0.5)
    if not share and score and factor:
        return 1 if factor > 0 else -1
    return share


def _is_loner(colocation: Colocation) -> bool:
    """Return whether an anti-colocated dependent has a single allowed node, and has influence."""
    allowed = sum(map(colocation.dependent.may, colocation.dependent.table))
    return allowed == 1 and has_influence(colocation)


def _best(source: Item, colocation: Colocation) -> dict[str | None, int]:
    """Return the best score among the usable nodes for each value of the colocation's attribute."""
    usable = source.draft.usable
    best: dict[str | None, int] = {}
    for node, score in _view(source, colocation).items():
        if node in usable:
            value = _value(source, node, colocation.attribute)
            if score > best.get(value, -INFINITY):
                best[value] = score
    return best


def _view(source: Item, colocation: Colocation) -> Table:
    """Return a resource's table. For a later group member, add the group's location scores to it."""
    group = source.parent
    if (
        group is None
        or group.kind is not Kind.GROUP
        or not group.likes
        or source is not colocation.dependent
        or not colocation.is_explicit
        or source is group.children[0]
    ):
        return source.table
    table = dict(source.table)
    for scores, role in group.likes:
        if role is Role.UNKNOWN or role is source.next_role:
            for node, score in scores.items():
                table[node] = add(table.get(node, 0), score)
    return table


def _value(item: Item, node: str, attribute: str) -> str | None:
    if not attribute and not item.draft.nodes[node].is_remote:
        return node
    return item.attribute(node, attribute, as_bundled=True)


# The primary's effect on the dependent


def go_with(item: Item, colocation: Colocation) -> None:
    """Place the primary if needed, then adjust the dependent's scores; a preference must leave it a node."""
    before, primary = item.table, colocation.primary
    if not primary.is_assigned:
        primary.assign("", stops=True)
    item.follow(primary, colocation)
    is_preference = colocation.dependent_role >= Role.PROMOTED or -INFINITY < colocation.score < 0
    if is_preference and not item.draft.has_choice(item.table):
        item.table = before


def _with_role(item: Item) -> Item:
    """Return the resource whose role applies: for a container the resource inside, else the item itself."""
    bundle = item.parent
    if bundle is not None and bundle.kind is Kind.BUNDLE:
        for replica in bundle.facts.replicas:
            if replica.container is item.facts and replica.child is not None:
                return item.draft.items[replica.child.id]
    return item


def attract_to_one(dependent: Item, primary: Item, colocation: Colocation) -> int:
    """Apply a colocation with a placed primitive to the dependent's table or promotion priority.

    Return the change of the priority.
    """
    if not primary.is_assigned:
        return 0
    promotes = _with_role(dependent)
    parent = promotes.parent
    if (
        colocation.dependent_role >= Role.UNPROMOTED
        and parent is not None
        and parent.facts.is_promotable
        and promotes.is_assigned
    ):
        return _bend_priority(dependent, primary, colocation)
    if not dependent.is_assigned and matches(colocation, dependent, primary):
        _bend_table(dependent, primary, colocation)
    return 0


def matches(colocation: Colocation, dependent: Item, primary: Item) -> bool:
    """Return whether the next roles of both resources match the roles of the colocation."""
    return colocation.dependent_role in (
        Role.UNKNOWN,
        _with_role(dependent).next_role,
    ) and colocation.primary_role in (Role.UNKNOWN, _with_role(primary).next_role)


def _bend_table(dependent: Item, primary: Item, colocation: Colocation) -> None:
    draft, table = dependent.draft, dependent.table
    if colocation.score < 0 and not primary.assigned:
        return
    if colocation.attribute or draft.has_remote:
        work: Table = _attract_uncached(dependent, primary, colocation)
    else:
        work = draft.tables.make(
            ("attract", primary.assigned, colocation.score),
            (table,),
            lambda: _attract_uncached(dependent, primary, colocation),
        )
    if colocation.is_mandatory or draft.has_choice(work):
        dependent.table = work


def _attract_uncached(dependent: Item, primary: Item, colocation: Colocation) -> Table:
    score, attribute, table = colocation.score, colocation.attribute, dependent.table
    if not primary.assigned:
        return {node: add(-score, old) for node, old in table.items()}
    value = _value(primary, primary.assigned, attribute)
    work = dict(table)
    for node, old in table.items():
        if _is_same(_value(dependent, node, attribute), value):
            work[node] = add(score, old) if score < INFINITY else old
        elif score >= INFINITY:
            work[node] = -INFINITY
    return work


def _is_same(one: str | None, other: str | None) -> bool:
    return one == other or (one is not None and other is not None and one.casefold() == other.casefold())


def _bend_priority(dependent: Item, primary: Item, colocation: Colocation) -> int:
    if not dependent.assigned:
        return 0
    if primary.assigned and colocation.primary_role not in (Role.UNKNOWN, _with_role(primary).next_role):
        return 0
    attribute = colocation.attribute
    where = _value(primary, primary.assigned, attribute) if primary.assigned else None
    sign = -1 if colocation.dependent_role is Role.UNPROMOTED else 1
    if not _is_same(_value(dependent, dependent.assigned, attribute), where):
        if colocation.score < INFINITY or colocation.dependent_role is not Role.PROMOTED:
            return 0
        sign = -1
    change = sign * colocation.score
    dependent.priority = add(change, dependent.priority)
    return change


def keep_to(dependent: Item, nodes: dict[str, int], *, merges: bool = False) -> None:
    """Ban a dependent from all nodes except ``nodes``. With ``merges``, also add their scores."""
    dependent.table = {
        node: -INFINITY if node not in nodes else add(score, nodes[node]) if merges else score
        for node, score in dependent.table.items()
    }


def share_of(draft: Draft, item: Item) -> Table:
    """Return a resource's table with its primaries' scores added, for ordering the placements."""
    head = item.children[-1] if item.kind is Kind.GROUP else item
    head.is_summing = item.is_summing = True
    steps = _spread(_Sum(target=head, positive=False, upwards=True), head, head.table, 1, careful=False)
    table = run(steps) or head.table
    head.is_summing = item.is_summing = False
    return table
