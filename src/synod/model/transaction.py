# SPDX-License-Identifier: LGPL-2.1-or-later
"""Applies one log entry to the desired states: the dependencies of systemd.unit(5) that the log resolves.

Invariant 1: a start or stop request applies to every unit that the same job of PID 1 would reach. A stop
    reaches a unit with RequiresAny= only from the last of its providers.
Invariant 2: a unit that stops with another unit remains wanted. If it could run without that unit, or has
    outlived it, it is *kept down* (``Row.stopped_with``) until either is started (docs/safety.md, 6.4).
Invariant 3: the consequences of an exit are finite. A cycle of OnFailure= and OnSuccess= is followed
    CIRCLES_MAX times, and no unit is upheld whose start would stop a wanted unit.
Invariant 4: a masked unit has the desired state stopped. A start that requires it fails, and a start that
    only wants it goes on without it.
"""

from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model.commands import Desired, NodeState, StopReason
from synod.model.rows import NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.spec_index import Edges
from synod.model.unit_recovery import of_jobs
from synod.model.unit_state import UP_STATES

Rows = Mapping[UnitName, Row]
Nodes = Mapping[NodeName, NodeRow]
CIRCLES_MAX: Final = 5
"""How often a unit's exit may lead to its own start. StartLimitBurst= has the same default."""
PROVIDERS_LEVEL: Final = 2
"""The feature level from which the log records who has stopped a unit, for providers.py."""
LOST_PROVIDER_LEVEL: Final = 3
"""The feature level from which the stop of a unit on a lost node reaches its dependents without a proof."""
JOINT_LEVEL: Final = 3
"""The feature level from which an entry walks the graph once for all its units, instead of once for each."""
REASON_CHARACTERS_MAX: Final = 1000
"""A reason quotes those of the providers, so layers of RequiresAny= would make it grow exponentially."""


def stopping_cause(rows: Rows, unit: UnitName, but: Container[tuple[UnitName, int]] = ()) -> UnitName | None:
    """Return a unit whose stop keeps this unit down, ignoring the ``Row.stopped_with`` items in ``but``."""
    row = rows.get(unit)
    if row is None or not row.stopped_with:
        return None
    causes = (item for item in row.stopped_with.items() if item not in but)
    return next((name for name, revision in causes if _is_still_down(rows[name], revision)), None)


def _is_still_down(row: Row, revision: int) -> bool:
    """Whether a unit has not been started again since ``revision``.

    A per-node unit can start without a log entry. A newer revision need not be a start either: moves,
    repeated stops and revoked tickets also change the revision.
    """
    has_failed = row.failure is not None and not row.is_done
    stays_down = row.desired is Desired.STOPPED or has_failed or (row.is_per_node and bool(row.lacks))
    return (row.revision == revision or stays_down) and not (row.is_per_node and row.is_seen_up)


def masked(unit: UnitName) -> str:
    """Return the reason why a masked unit does not start."""
    return f"{unit} is masked in the cluster; to allow its start, run: synodctl unmask {unit}"


def may_run(row: Row) -> bool:
    """Whether a stop propagates through a unit.

    PID 1 drops the stop job of a unit that is down, and the jobs that would follow from it. If a per-node
    instance is up without the log's knowledge, the report of its stop later keeps down the units that stop
    with it.
    """
    return row.is_wanted if row.spec is not None and row.spec.is_exclusive else row.is_seen_alive


def propagate_stop(
    rows: Rows,
    edges: Edges,
    units: Iterable[UnitName],
    passes: Callable[[Row], bool],
    *,
    is_choosy: bool = True,
) -> Iterator[Row]:
    """Yield the rows of ``units``, and of the units that stop with them, directly or indirectly.

    The walk enters only rows for which ``passes`` is true. If ``is_choosy`` is false, it also includes units
    that have another provider left (RequiresAny=).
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


def stop_survivors(rows: Rows, edges: Edges, units: Iterable[UnitName]) -> list[tuple[Row, list[UnitName]]]:
    """List the kept-down units that depend on ``units`` through RequiresAny=, directly or indirectly.

    Each row comes with the units in its ``stopped_with`` whose stop would no longer reach it.
    """
    above = propagate_stop(rows, edges, units, lambda _: True, is_choosy=False)
    choosers = [row.unit for row in above if row.spec is not None and row.spec.requires_any]
    held = [
        row
        for row in propagate_stop(rows, edges, choosers, lambda _: True, is_choosy=False)
        if row.stopped_with
    ]
    causes = dict.fromkeys(name for row in held for name in row.stopped_with if name in rows)
    reached = {
        name: {row.unit for row in propagate_stop(rows, edges, [name], lambda _: True)} for name in causes
    }
    return [
        (row, [name for name in row.stopped_with if row.unit not in reached.get(name, ())]) for row in held
    ]


def is_left_without(rows: Rows, user: Row, provider: Row, going: Container[UnitName] = ()) -> bool:
    """Whether ``user`` must stop when ``provider`` and the units in ``going`` stop.

    If the provider is up, its barrier spares the dependent only if another provider is up. If the provider
    is down, the dependent was not using it, and keeps running if any other provider is expected to return.
    """
    if user.spec is None or provider.unit in user.spec.needed:
        return True
    names = (name for name in user.spec.requires_any if name != provider.unit and name not in going)
    others = (rows[name] for name in names if name in rows and not is_reached_by_stop(rows, name))
    is_patient = not provider.is_seen_up
    return not any(row.is_seen_up or (is_patient and row.is_due and not row.is_left_down) for row in others)


def is_reached_by_stop(rows: Rows, unit: UnitName) -> bool:
    """Whether a stop has reached a unit, although it may still be up. Each provider is visited once."""
    queue, users, stopped = [unit], {unit: list[UnitSpec]()}, list[UnitName]()
    for current in queue:
        row = rows.get(current)
        if row is None or row.spec is None or _runs_on(row, row.spec):
            continue
        if row.desired is Desired.STOPPED or stopping_cause(rows, current) is not None:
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


def is_meant_to_run(rows: Rows, row: Row) -> bool:
    """Whether a unit is started and has its tickets, and no stop of another unit keeps it down."""
    return row.comes_back and not row.lacks and not is_reached_by_stop(rows, row.unit)


def _runs_on(row: Row, spec: UnitSpec) -> bool:
    """Whether a per-node instance is up that no stop has reached. It may have started after the stop."""
    up = (node for node, seen in row.observed.items() if seen in UP_STATES)
    return not spec.is_exclusive and any(node not in row.stopping for node in up)


def pulled_in(rows: Rows, unit: UnitName) -> list[UnitName]:
    """List the unit and all units that its start pulls in, as a start job of PID 1 would."""
    found: dict[UnitName, None] = {unit: None}
    queue = [unit]
    for current in queue:
        spec = rows[current].spec
        for name in spec.pulled_in if spec is not None else ():
            if name in rows and rows[name].spec is not None and name not in found:
                found[name] = None
                queue.append(name)
    return list(found)


def is_stopped_since(rows: Rows, unit: UnitName, entry: int) -> bool:
    """Whether a start of the unit would undo a stop that was committed after the index ``entry``."""
    reached = (rows[name] for name in pulled_in(rows, unit))
    return any(row.desired is Desired.STOPPED and row.revision > entry for row in reached)


def is_needed(rows: Rows, edges: Edges, unit: UnitName) -> bool:
    """Whether a dependent of the unit runs or is wanted. A unit that is left alone is always needed."""
    if rows[unit].is_left_alone:
        return True
    users = {**edges.named_by.get(unit, {}), **edges.needed_by.get(unit, {})}
    known = [rows[name] for name in users if name in rows]
    return any(row.is_wanted or row.grants or row.found or row.is_seen_alive for row in known)


class Transaction:
    """The changes of desired state that one entry makes; ``touched`` lists the affected units."""

    def __init__(
        self, rows: Rows, edges: Edges, index: int, level: int = 1, nodes: Nodes | None = None
    ) -> None:
        self.level: Final = level
        self._nodes = nodes if nodes is not None and level >= LOST_PROVIDER_LEVEL else {}
        self._rows = rows
        self._edges = edges
        self._index = index
        self._causes: tuple[UnitName, ...] = ()
        self._loose: dict[UnitName, None] = {}
        """The units that settle() must check, because they may be unneeded or upheld."""
        self._up: dict[UnitName, None] = {}
        self._served: dict[UnitName, None] = {}
        """What came_up() and serves() have left to end_report()."""
        self.touched: dict[UnitName, None] = {}

    # Start and stop requests

    def start(self, unit: UnitName, *, is_patient: bool = False) -> str:
        """Set the desired state of a unit, and of the units that it pulls in, to started.

        Return the reason if the unit cannot start in the current state, else "". With ``is_patient``,
        Requisite= is not checked, because the start of that provider may be requested a moment later, as at
        boot.
        """
        units, refusal = self._agree(unit, is_patient=is_patient)
        self.set_started(units)
        self.stop_conflicts(units)
        return refusal

    def start_together(self, units: Collection[UnitName]) -> str:
        """Like start() for each unit. If any cannot start, or two conflict, only return the reason."""
        reached: dict[UnitName, None] = {}
        ruled_out: dict[UnitName, str] = {}
        if self.level >= JOINT_LEVEL:
            reached = self._rule_out(units, ruled_out, is_patient=False)
        for unit in units:
            if unit in ruled_out:
                return ruled_out[unit]
            if self.level < JOINT_LEVEL:
                found, refusal = self._agree(unit, is_patient=False)
                if refusal:
                    return refusal
                reached |= found
        for name in reached:
            for other in self._edges.conflicts.get(name, ()):
                if other in reached:
                    return f"{name} conflicts with {other}, and the request would start both"
        self.set_started(reached)
        self.stop_conflicts(reached)
        return ""

    def set_started(self, units: Collection[UnitName]) -> None:
        """Set the desired state of exactly these units to started. None of them may be masked."""
        for name in units:
            row = self._rows[name]
            row.may_be_pulled_in |= self.level >= PROVIDERS_LEVEL and row.desired is not Desired.STOPPED
            row.has_been_up = row.has_been_up and row.is_wanted and bool(row.grants)
            row.desired, row.revision, row.failure = Desired.STARTED, self._index, None
            row.fail_counts, row.kept, row.stopped_with, row.causes = of_jobs(row), None, {}, self._causes
            row.awaited, row.stopped_on = None, ()
            if row.is_per_node:
                row.forget_ends()
            self.touched[name] = None
        self.release_stopped_with(units)

    def repeat(self, row: Row) -> None:
        """Let a batch unit that has ended run again."""
        row.failure, row.revision = None, self._index
        if row.oneshot_results or (row.is_per_node and self.level >= PROVIDERS_LEVEL):
            row.forget_ends()

    def release_stopped_with(self, units: Collection[UnitName]) -> None:
        """Release the units that ``units`` keep down, because the next stop may be of another kind."""
        for row in propagate_stop(self._rows, self._edges, units, lambda _: True, is_choosy=False):
            if any(other in units for other in row.stopping.values()):
                row.stopping = {node: other for node, other in row.stopping.items() if other not in units}
                self.touched[row.unit] = None
            self._release(row, [other for other in row.stopped_with if other in units])
        self._note_survivors(units)

    def _note_survivors(self, units: Iterable[UnitName]) -> None:
        """Stop keeping down the units that regain a RequiresAny= provider through ``units``."""
        for row, causes in stop_survivors(self._rows, self._edges, units):
            self._release(row, causes)

    def _release(self, row: Row, causes: list[UnitName]) -> None:
        if causes:
            row.stopped_with = {
                other: revision for other, revision in row.stopped_with.items() if other not in causes
            }
            self.touched[row.unit] = None
            self._uphold_again(row)

    def stop_conflicts(self, units: Collection[UnitName]) -> None:
        """Stop the units that conflict with ``units``, which are about to start."""
        for conflicting in [conflicting for name in units for conflicting in self._conflicts(name)]:
            self.stop(conflicting)
        # A unit without a desired state has nothing to stop. But the next boot would start it if it is
        # enabled, and so stop ``units``.
        for name in units if self.level >= PROVIDERS_LEVEL else ():
            for row in map(self._rows.get, self._edges.conflicts.get(name, ())):
                if row is not None and row.spec is not None and row.desired is None:
                    row.desired, row.revision = Desired.STOPPED, self._index
                    self.touched[row.unit] = None

    def request_stop(self, unit: UnitName, *, is_canceled: bool) -> None:
        """Stop a unit at a user's request. PID 1 executes such a job even if the unit is down.

        If the unit has exited or awaits recovery, the units that require it have kept running. No barrier
        will stop them now, so they are kept down. A second stop marks them again, because their nodes may
        have missed the first stop.
        """
        row = self._rows[unit]
        left = [one.unit for one in self._needing(row) if row.has_ended or unit in one.stopped_with]
        self.stop(unit, is_canceled=is_canceled)
        if not is_canceled:
            self._hold((*left, *self._outliving(row)), row)

    def stop(self, unit: UnitName, *, is_canceled: bool = False) -> None:
        """Set the desired state to stopped. Unless ``is_canceled``, keep down units that stop with it."""
        row = self._rows[unit]
        row.desired, row.revision, row.failure, row.pin = Desired.STOPPED, self._index, None, None
        row.has_been_up, row.fail_counts, row.kept, row.stopped_with, row.awaited = False, {}, None, {}, None
        self.touched[unit] = None
        if not is_canceled:
            row.may_be_pulled_in = False
            self.mark_stopped_with(row)
            self._note_stopping(row)
        self._recheck_later(row)

    def mask(self, unit: UnitName, *, may_stop: bool) -> str:
        """Mask a unit, and stop it. Unless ``may_stop``, only return the reason if that ends anything."""
        rows, row = self._rows, self._rows[unit]
        reached = propagate_stop(rows, self._edges, [unit], may_run)
        running = (one for one in reached if one.found or (may_run(one) and not one.is_done))
        ended = [one.unit for one in running if not is_reached_by_stop(rows, one.unit)]
        if ended and not may_stop:
            return (
                f"a masked unit cannot fail over, so this would stop {', '.join(ended)}; "
                f"nothing was changed; to do that, run: synodctl mask --now {unit}"
            )
        if ended or row.desired is not Desired.STOPPED:
            self.request_stop(unit, is_canceled=False)
        row.is_masked, row.may_be_pulled_in = True, False
        self.touched[unit] = None
        return ""

    # Reported events

    def came_up(self, row: Row) -> None:
        """Handle the first instance of a per-node unit coming up, which needs no start request."""
        self._up[row.unit] = None
        if self.level < JOINT_LEVEL:
            self.end_report()

    def serves(self, row: Row) -> None:
        """Handle a provider coming up, for the units that list it in RequiresAny=."""
        self._served[row.unit] = None
        if self.level < JOINT_LEVEL:
            self.end_report()

    def end_report(self) -> None:
        """Release what the units that have come up keep down. A report may have a whole chain of them."""
        up, served, self._up, self._served = self._up, self._served, {}, {}
        users = dict.fromkeys(name for unit in served for name in self._edges.needed_by.get(unit, ()))
        specs = filter(None, (self._rows[name].spec for name in users))
        choosers = [spec.unit for spec in specs if any(one in served for one in spec.requires_any)]
        above = propagate_stop(self._rows, self._edges, [*up, *choosers], lambda _: True, is_choosy=False)
        if any(row.stopping or row.stopped_with for row in above):  # a release takes three walks
            self.release_stopped_with(up)
            self._note_survivors(choosers)
        for unit in up:
            self._uphold_again(self._rows[unit])
        if up or served:
            self.settle()

    def went_down(self, row: Row, *, has_failed: bool) -> None:
        """Start the OnFailure= or OnSuccess= units of a unit that exited, even if it is being restarted."""
        if row.spec is not None:
            self._start_triggered(row, row.spec.on_failure if has_failed else row.spec.on_success)

    def ended(self, row: Row, ending: StopReason, *, has_run: bool, is_unclean: bool) -> None:
        """Handle the end of an instance whose grant was just released."""
        if (has_run or is_unclean) and (ending is not StopReason.STOPPED or row.desired is Desired.STOPPED):
            self.went_down(row, has_failed=ending is StopReason.FAILED or is_unclean)
        if row.failure is not None and ending is StopReason.FAILED and row.ends_when_failed:
            failure = row.failure
            self.stop(row.unit)
            row.failure = failure
        if row.grants or row.spec is None:
            return
        self._recheck_later(row)
        if row.failure is not None:
            self.propagate_failure(row, was_up=row.has_been_up)

    def vanished(self, row: Row) -> None:
        """Complete a stop whose unit crashed or was lost with its node, instead of stopping in order."""
        if row.unit in row.take_stopped():
            self._hold(self._outliving(row), row)
        if row.desired is Desired.STOPPED and not row.grants:
            self._recheck_later(row)

    def lose(self, node: NodeName) -> None:
        """Pass on the stops of the units on a lost node, whose barriers cannot arrive."""
        for row in self._rows.values() if node in self._nodes else ():
            if row.stopping.get(node) == row.unit:
                self._hold(self._outliving(row), row)

    def mark_stopped_with(self, row: Row) -> None:
        """Keep down the units that stop with a stopped unit."""
        self._hold(self._companions([row.unit], may_run), row)

    def propagate_failure(self, row: Row, *, was_up: bool) -> None:
        """Keep down the units that stop with a failed unit which only an administrator will start again.

        A failure is not a job. Unlike a stop, it does not affect units that still wait for their start.
        """
        first, running = list[UnitName](), list[UnitName]()
        for name in self._edges.bound_by.get(row.unit, ()):
            other = self._rows.get(name, Row(unit=name))
            is_exclusive = other.spec is not None and other.spec.is_exclusive
            # The log records late that a unit is up. If its provider was up, the dependent may be up too.
            if is_exclusive and not (other.is_wanted and (other.has_been_up or was_up)):
                continue
            if name in self._edges.stopped_with.get(row.unit, {}):
                first.append(name)
            if may_run(other):
                running.append(name)
        self._hold((*first, *self._companions(running, may_run)), row)

    def settle(self) -> None:
        """Stop the units that are no longer needed, and start the units that are upheld."""
        while self._loose:
            unit = next(iter(self._loose))
            del self._loose[unit]
            row = self._rows.get(unit)
            if row is None or row.spec is None:
                continue
            is_idle = row.spec.stops_when_unneeded and not is_needed(self._rows, self._edges, unit)
            if row.is_wanted and is_idle:
                self.stop(unit)
                row.may_be_pulled_in = self.level >= PROVIDERS_LEVEL
            elif not row.is_wanted and not row.grants and row.failure is None and self.is_upheld(unit):
                self.start(unit)

    def is_upheld(self, unit: UnitName) -> bool:
        """Whether a running or wanted unit upholds this unit, and its start would stop no wanted unit."""
        upholders = self._edges.upheld_by.get(unit, ())
        if self._rows[unit].is_left_alone or not any(map(self._is_under_way, upholders)):
            return False
        conflicts = (name for other in self._reach([unit], {}) for name in self._conflicts(other))
        return all(self._rows[name].desired is Desired.STOPPED for name in conflicts)

    # The units that a start reaches

    def leaves_out(self, unit: UnitName, provider: UnitName) -> bool:
        """Whether a start of ``unit`` would skip ``provider``, for a conflict or a mask. Changes nothing."""
        conflicts, rows = self._edges.conflicts, self._rows
        if unit not in rows or provider not in rows:
            return False
        if not any(name in conflicts or rows[name].is_masked for name in pulled_in(rows, provider)):
            return False
        # The log may not know yet whether a Requisite= of this unit or of the conflicting unit runs.
        starts = (self._agree(unit, is_patient=is_patient)[0] for is_patient in (True, False))
        return all(found and provider not in found for found in starts)

    def _agree(self, unit: UnitName, *, is_patient: bool) -> tuple[dict[UnitName, None], str]:
        """Return the units that a start reaches, except those that cannot start with it, and "".

        If ``unit`` itself cannot start, return no units and the reason.
        """
        ruled_out: dict[UnitName, str] = {}
        while True:
            if self.level >= JOINT_LEVEL:
                found = self._rule_out([unit], ruled_out, is_patient=is_patient)
            else:
                found = self._reach([unit], ruled_out)
            if unit in ruled_out:
                return {}, ruled_out[unit]
            name, reason = self._first_obstacle(found, ruled_out, is_patient=is_patient)
            if not reason:
                return found, ""
            ruled_out[name] = reason

    def _rule_out(
        self, units: Collection[UnitName], ruled_out: dict[UnitName, str], *, is_patient: bool
    ) -> dict[UnitName, None]:
        """Add all units with an _obstacle() to ``ruled_out``, and return the _reach() that remains."""
        while True:
            found, count = self._reach(units, ruled_out), len(ruled_out)
            queue = list(found)
            for name in queue:
                is_open = name in found and name not in ruled_out
                if is_open and (reason := self._obstacle(name, found, ruled_out, is_patient=is_patient)):
                    ruled_out[name] = reason
                    queue += self._edges.needed_by.get(name, ())
            if len(ruled_out) == count:
                return found

    def _reach(
        self, units: Iterable[UnitName], ruled_out: Container[UnitName], *, is_strict: bool = False
    ) -> dict[UnitName, None]:
        """List units and those that they pull in: required units first, or only, if ``is_strict``."""
        found: dict[UnitName, None] = dict.fromkeys(units)
        for is_firm in (True,) if is_strict else (True, False):
            queue = list(found)
            for current in queue:
                spec = self._rows[current].spec
                if spec is None:
                    continue
                for name in (*spec.requires, *spec.binds_to) if is_firm else spec.pulled_in:
                    row = self._rows.get(name)
                    is_known = row is not None and row.spec is not None
                    if is_known and name not in found and name not in ruled_out:
                        found[name] = None
                        queue.append(name)
        return found

    def _obstacle(
        self,
        unit: UnitName,
        found: dict[UnitName, None],
        ruled_out: dict[UnitName, str],
        *,
        is_patient: bool,
    ) -> str:
        """Return why a unit cannot start, whichever side wins a conflict, or ""."""
        spec, half = self._rows[unit].spec, REASON_CHARACTERS_MAX // 2
        if self._rows[unit].is_masked:
            return masked(unit)
        if spec is not None and ruled_out and (lack := self._lack(spec, ruled_out)):
            return lack if len(lack) <= REASON_CHARACTERS_MAX else f"{lack[:half]} ... {lack[-half:]}"
        for other in spec.requisite if spec is not None and not is_patient else ():
            is_started = other in found and other not in ruled_out
            if not is_started and not self._is_under_way(other) and not self._runs_freely(other):
                return f"{unit} needs {other} to run already (Requisite=), and it does not"
        return ""

    def _first_obstacle(
        self, found: dict[UnitName, None], ruled_out: dict[UnitName, str], *, is_patient: bool
    ) -> tuple[UnitName, str]:
        """Return the first unit that cannot start together with the units before it, and the reason."""
        earlier: dict[UnitName, None] = {}
        for name in found:
            if reason := self._obstacle(name, found, ruled_out, is_patient=is_patient):
                return name, reason
            for other in self._edges.conflicts.get(name, ()):
                if other in earlier:
                    return self._loser(other, name, start=next(iter(found)))
            earlier[name] = None
        return UnitName(""), ""

    def _loser(self, first: UnitName, second: UnitName, *, start: UnitName) -> tuple[UnitName, str]:
        """Choose which of two conflicting units is left out, and return it with the reason.

        If the start requires neither, and only one of them has the Conflicts= setting, the other loses.
        """
        specs = filter(None, (self._rows[first].spec, self._rows[second].spec))
        naming = [spec.unit for spec in specs if first in spec.conflicts or second in spec.conflicts]
        is_beaten = naming == [second] and first not in self._reach([start], {}, is_strict=True)
        loser, winner = (first, second) if is_beaten else (second, first)
        return loser, f"{loser} conflicts with {winner}, and the request would start both"

    def _lack(self, spec: UnitSpec, ruled_out: dict[UnitName, str]) -> str:
        """Return why a required provider is ruled out, or "". For RequiresAny=, a running one is enough."""
        for other in (*spec.requires, *spec.binds_to):
            if other in ruled_out:
                return f"{spec.unit} requires {other}: {ruled_out[other]}"
        choice = spec.requires_any
        if not choice or any(name not in ruled_out or may_run(self._rows[name]) for name in choice):
            return ""
        reasons = "; ".join(ruled_out[name] for name in choice)
        return f"{spec.unit} requires one of {', '.join(choice)}: {reasons}"

    # The units that a stop reaches

    def _companions(self, units: Iterable[UnitName], passes: Callable[[Row], bool]) -> Iterator[UnitName]:
        """Yield the units that stop with ``units`` although they could run without them, as by PartOf=.

        The stop also propagates through the units for which ``passes`` is true.
        """
        for row in propagate_stop(self._rows, self._edges, units, passes):
            yield from self._edges.stopped_with.get(row.unit, ())

    def _note_stopping(self, row: Row) -> None:
        """Record in ``Row.stopping`` where a stop finds its unit, or per-node dependents, still up.

        A grant counts as well: its node may be lost after the start, and before its report.
        """
        if self.level >= PROVIDERS_LEVEL:
            row.stopping |= {grant.node: row.unit for grant in row.grants.values()}
        for one in propagate_stop(self._rows, self._edges, [row.unit], may_run):
            if one is row or one.is_per_node:
                one.stopping |= {node: row.unit for node, seen in one.observed.items() if seen in UP_STATES}
                self.touched[one.unit] = None

    def _needing(self, row: Row) -> list[Row]:
        """List the units that may be running and cannot run without this unit."""
        users = filter(may_run, (self._rows[name] for name in self._edges.needed_by.get(row.unit, ())))
        return [one for one in users if is_left_without(self._rows, one, row)]

    def _outliving(self, row: Row) -> list[UnitName]:
        """List the units that still run although they require this unit, and no barrier can stop them."""
        up = (self._nodes.get(node) for node, seen in row.observed.items() if seen in UP_STATES)
        if any(node is None or node.state is not NodeState.LOST for node in up):
            return []
        return [one.unit for one in self._needing(row) if one.is_seen_alive]

    def _hold(self, units: Iterable[UnitName], by: Row) -> None:
        for name in units:
            row = self._rows.get(name)
            if row is None or row.spec is None or name == by.unit:
                continue
            # A per-node instance may run whatever the desired state is.
            if row.is_wanted or not row.spec.is_exclusive:
                row.stopped_with[by.unit] = by.revision
                self.touched[name] = None

    # Triggered starts, upheld units and conflicts

    def _start_triggered(self, row: Row, names: tuple[UnitName, ...]) -> None:
        """Start the OnFailure= or OnSuccess= units of a unit, unless a cycle has reached CIRCLES_MAX."""
        before, path = self._causes, (*row.causes, row.unit)
        if names and (command := self._stopped_by(row)) is not None:
            # This unit returns without a start request, so a cycle, if there is one, leads through the
            # oneshot unit that stopped it.
            path = (*command.causes, *names, row.unit)
        if path.count(row.unit) > CIRCLES_MAX:
            return  # a triggered unit would stay up and pull this unit in again
        for name in names:
            known = self._rows.get(name)
            if path.count(name) < CIRCLES_MAX and known is not None and known.spec is not None:
                self._causes = path
                self.start(name)
        self._causes = before

    def _stopped_by(self, row: Row) -> Row | None:
        """Return a unit that ran to completion, and whose exit stopped this unit or one of its providers."""
        holders = [stopping_cause(self._rows, name) for name in pulled_in(self._rows, row.unit)]
        return next((self._rows[name] for name in holders if name and self._rows[name].is_done), None)

    def _recheck_later(self, row: Row) -> None:
        """Queue for settle() a unit that is no longer wanted, its providers, and its conflicting units."""
        spec, conflicts = row.spec, self._edges.conflicts.get(row.unit, ())
        providers = (*spec.pulled_in, *spec.requisite) if spec is not None else ()
        self._loose |= dict.fromkeys((row.unit, *providers, *conflicts))

    def _uphold_again(self, row: Row) -> None:
        """Queue for settle() the units that a returning unit upholds, if they were stopped meanwhile."""
        upheld = (self._rows.get(name) for name in (row.spec.upholds if row.spec is not None else ()))
        stopped = (one for one in upheld if one is not None and one.desired is Desired.STOPPED)
        self._loose |= {one.unit: None for one in stopped if not one.is_seen_alive}

    def _conflicts(self, unit: UnitName) -> list[UnitName]:
        """List the conflicting units that run or are wanted.

        Per-node units are always listed, because a node may have started one since its stop was committed.
        """
        found = []
        for name in self._edges.conflicts.get(unit, ()):
            row = self._rows.get(name)
            if row is None or row.spec is None:
                continue
            is_over = row.desired is Desired.STOPPED or (row.desired is None and not row.found)
            if not row.spec.is_exclusive or not is_over:
                found.append(name)
        return found

    def _runs_freely(self, unit: UnitName) -> bool:
        """Whether a per-node instance is up. systemctl can start one whatever the desired state is."""
        row = self._rows.get(unit)
        return row is not None and row.is_per_node and row.is_seen_up

    def _is_under_way(self, unit: UnitName) -> bool:
        """Whether a unit runs or is wanted, and is neither stopped nor kept down."""
        row = self._rows.get(unit)
        if row is None or row.desired is Desired.STOPPED or stopping_cause(self._rows, unit) is not None:
            return False
        return (row.is_wanted and not row.is_left_down) or row.is_seen_up
