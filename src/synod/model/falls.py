# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a stop reaches, as far as the log can tell, and whether what it holds is still held.

A unit that needs one of several (RequiresAny=) is reached only from the last of them.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping

from synod.base.ids import UnitName
from synod.model.command import Desired
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from synod.model.specs import Edges
from synod.model.unit import UP_STATES

Rows = Mapping[UnitName, Row]


def holder(rows: Rows, unit: UnitName, but: Container[tuple[UnitName, int]] = ()) -> UnitName | None:
    """Name a unit with which this one went down, and is to come back; ``but`` are items of Row.held."""
    row = rows.get(unit)
    if row is None or not row.held:
        return None
    causes = (item for item in row.held.items() if item not in but)
    return next((name for name, revision in causes if _is_still_down(rows[name], revision)), None)


def _is_still_down(row: Row, revision: int) -> bool:
    """Whether nobody has started a unit again; what runs everywhere may be started without a word here.

    A later word need not be a start: there are moves, second stops, and tickets that are taken away.
    """
    is_free = row.spec is not None and not row.spec.is_exclusive
    has_failed = row.failure is not None and not row.is_done
    stays_down = row.desired is Desired.STOPPED or has_failed or (is_free and bool(row.lacks))
    return (row.revision == revision or stays_down) and not (is_free and row.is_seen_up)


def may_run(row: Row) -> bool:
    """Whether a stop goes on by way of a unit: PID 1 drops the job of one that is down, and what follows.

    An instance of what runs everywhere that the log does not know to be up holds its companions by itself,
    with the news of its stop.
    """
    return row.is_wanted if row.spec is not None and row.spec.is_exclusive else row.is_seen_alive


def fall(
    rows: Rows, edges: Edges, units: Iterable[UnitName], passes: Callable[[Row], bool], *,
    is_choosy: bool = True,
) -> Iterator[Row]:  # fmt: skip
    """Yield units, and what goes down with them at any remove and ``passes``.

    Unless ``is_choosy``, also what has another provider left.
    """
    queue = list(units)
    seen = dict.fromkeys(queue)
    for current in queue:
        row, companions = rows[current], edges.stopped_with.get(current, {})
        yield row
        for name in (*companions, *edges.needed_by.get(current, ())):
            if name in seen or name not in rows or not passes(rows[name]):
                continue
            if not is_choosy or name in companions or is_left_without(rows, rows[name], row, seen):
                seen[name] = None
                queue.append(name)


def spared(rows: Rows, edges: Edges, units: Iterable[UnitName]) -> list[tuple[Row, list[UnitName]]]:
    """List what stands on units by way of a choice, with the stops that hold it and do not reach it now."""
    above = fall(rows, edges, units, lambda _: True, is_choosy=False)
    choosers = [row.unit for row in above if row.spec is not None and row.spec.requires_any]
    held = [row for row in fall(rows, edges, choosers, lambda _: True, is_choosy=False) if row.held]
    causes = dict.fromkeys(name for row in held for name in row.held if name in rows)
    reached = {name: {row.unit for row in fall(rows, edges, [name], lambda _: True)} for name in causes}
    return [(row, [name for name in row.held if row.unit not in reached.get(name, ())]) for row in held]


def is_left_without(rows: Rows, user: Row, provider: Row, going: Container[UnitName] = ()) -> bool:
    """Whether a unit cannot do without a provider that it names, when others are ``going`` as well.

    The barrier of a provider that is up spares it only for another one that is. Of one that is down the unit
    has made no use, and so it runs on for any other that is to come back.
    """
    if user.spec is None or provider.unit in user.spec.needed:
        return True
    names = (name for name in user.spec.requires_any if name != provider.unit and name not in going)
    others = (rows[name] for name in names if name in rows and not _is_cut(rows, name))
    is_patient = not provider.is_seen_up
    return not any(row.is_seen_up or (is_patient and row.is_due and not row.is_left_down) for row in others)


def _is_cut(rows: Rows, unit: UnitName) -> bool:
    """Whether a stop has reached a unit, though it may be up yet; each unit below it is looked at once."""
    queue, users, stopped = [unit], {unit: list[UnitSpec]()}, list[UnitName]()
    for current in queue:
        row = rows.get(current)
        if row is None or row.spec is None or _runs_on(row, row.spec):
            continue
        if row.desired is Desired.STOPPED or holder(rows, current) is not None:
            stopped.append(current)
            continue
        for name in (*row.spec.needed, *row.spec.requires_any):
            if name not in users:
                queue.append(name)
            users.setdefault(name, []).append(row.spec)
    cut = set(stopped)
    for current in stopped:
        for spec in users[current]:
            if spec.unit not in cut and (current in spec.needed or cut.issuperset(spec.requires_any)):
                cut.add(spec.unit)
                stopped.append(spec.unit)
    return unit in cut


def _runs_on(row: Row, spec: UnitSpec) -> bool:
    """Whether an instance is up that no stop has found: it may have been started after one."""
    up = (node for node, seen in row.observed.items() if seen in UP_STATES)
    return not spec.is_exclusive and any(node not in row.stopping for node in up)
