# SPDX-License-Identifier: LGPL-2.1-or-later
"""Applies commands to a copy of the state, followed by all plans that the leader would make.

The dry run uses the real state machine and the real planner. It does not model time or failures: every stop
succeeds immediately, and no inhibitor delays a takeover.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.walks import components
from synod.model.commands import Command, Desired, NodeState, Observation, Observe, Release, StopReason
from synod.model.rows import Row
from synod.model.snapshot import copy_state, decode_state, encode_state
from synod.model.state import Change, ClusterState
from synod.model.unit_state import UP_STATES
from synod.planner.units.failback import delayed_routes
from synod.planner.units.plan import Decision, as_command, concerned, decide, granted_nodes

ROUNDS_MAX: Final = 100
"""The number of plans after which a dry run is considered not to converge. Few need more than three."""
WORK_MAX: Final = 30_000
WORK_PER_UNIT: Final = 100
"""The work that Trials may do in all, and for each unit. A start in a chain changes the whole chain."""
_WORK_OF_A_CHANGE: Final = 10
"""To change a unit takes so many times as long as to consider it, which counts as 1."""

_Placed = dict[UnitName, tuple[NodeName, ...]]
_Survey = tuple[Iterable[Row], _Placed]
"""The rows for which a node may have a proof to propose, and the nodes of all units that have a grant."""


class DryRun:
    """A converged copy of the cluster's state, from which each trial starts.

    Raises:
        MalformedError: the image is not a result of encode_state().
    """

    def __init__(self, image: bytes) -> None:
        self.state = decode_state(image)
        """The converged state. Do not modify it; use copy()."""
        settle(self.state)
        self._image = encode_state(self.state)

    def copy(self) -> ClusterState:
        """Return a state that may be changed."""
        return decode_state(self._image, known=self.state.specs)


class Trials:
    """Tries commands on a state, one series after the other. The state must not change meanwhile.

    A trial copies only the rows that the one before it has changed, and the planner leaves out the units
    that the changed ones cannot affect.
    """

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        self._last: ClusterState | None = None
        self._changed: dict[UnitName, None] = {}
        self._places = {unit: place for place, unit in enumerate(state.rows)}
        self._placed = _placed(state.rows.values())
        self._groups = _groups(state)
        undecided = [one.unit for one in decide(state, state.rows)]
        self._open = self._tied(
            [*undecided, *(row.unit for row in state.rows.values() if _is_open(state, row))]
        )
        self._work_left = WORK_MAX + WORK_PER_UNIT * len(state.rows)

    @property
    def is_exhausted(self) -> bool:
        """Whether further trials would let the work grow faster than the number of units."""
        return self._work_left < 0

    def after(self, commands: Sequence[Command]) -> ClusterState:
        """Return the state after these commands and the plans for each. It is valid until the next call."""
        trial = self._last = copy_state(self._state, self._restored())
        self._changed = {}
        for command in commands:
            _note(self._changed, say(trial, command))
            units = list(self._open | self._tied(self._changed))
            _settle(trial, units, [], self._changed, self._survey)
            self._work_left -= len(units) + _WORK_OF_A_CHANGE * len(self._changed)
        return trial

    def _tied(self, units: Iterable[UnitName]) -> dict[UnitName, None]:
        """Return the units together with the rest of their groups."""
        found: dict[UnitName, None] = {}
        for unit in units:
            if unit not in found:
                found |= dict.fromkeys(self._groups.get(unit, (unit,)))
        return found

    def _survey(self, trial: ClusterState) -> _Survey:
        names = sorted(
            filter(trial.rows.__contains__, self._changed), key=lambda one: self._places.get(one, -1)
        )
        rows, placed = [trial.rows[name] for name in names], dict(self._placed)
        for name in self._changed:
            placed.pop(name, None)
        return rows, placed | _placed(rows)

    def _restored(self) -> ClusterState | None:
        """Return the last trial with its original rows; None if it has changed an annotation."""
        if (last := self._last) is None:
            return None
        for unit in self._changed:
            old, new = self._state.rows.get(unit), last.rows.get(unit)
            if old is None or new is None or (old.spec, old.reports) != (new.spec, new.reports):
                return None
            last.rows[unit] = old.copy()
        return last


def _groups(state: ClusterState) -> dict[UnitName, list[UnitName]]:
    """Map each unit to all units that terms of placement tie to it, in any direction and by any chain."""
    ties: dict[UnitName, list[UnitName]] = {}
    for index in state.edges.followed_by, state.edges.separated_from, state.edges.judged_by:
        for unit, others in index.items():
            for other in others:
                ties.setdefault(unit, []).append(other)
                ties.setdefault(other, []).append(unit)
    numbers = components(ties, ties.__getitem__)
    members: dict[int, list[UnitName]] = {}
    for unit, number in numbers.items():
        members.setdefault(number, []).append(unit)
    return {unit: members[number] for unit, number in numbers.items()}


def _is_open(state: ClusterState, row: Row) -> bool:
    """Whether a change of any other unit may cause a decision about this unit."""
    if (spec := row.spec) is None:
        return False
    is_drained = any(state.nodes[name].is_drained for name in granted_nodes(row))
    return is_drained or spec.needs_room or spec.fails_back


def _placed(rows: Iterable[Row]) -> _Placed:
    return {row.unit: granted_nodes(row) for row in rows if row.grants}


def _survey_all(state: ClusterState) -> _Survey:
    return state.rows.values(), _placed(state.rows.values())


def _note(changed: dict[UnitName, None], change: Change) -> None:
    changed.update(dict.fromkeys((*change.units, *change.offered)))


def say(state: ClusterState, command: Command) -> Change:
    """Apply a command as the next entry of the log."""
    return state.apply(command, state.applied + 1)


def settle(state: ClusterState, taken: list[Decision] | None = None) -> bool:
    """Apply plans and their consequences until nothing changes; return whether the state converged.

    The planner's decisions are appended to ``taken``.
    """
    return _settle(state, list(state.rows), [] if taken is None else taken, {}, _survey_all)


def _settle(
    state: ClusterState,
    units: list[UnitName],
    taken: list[Decision],
    changed: dict[UnitName, None],
    survey: Callable[[ClusterState], _Survey],
) -> bool:
    """Like settle(), with a first plan for ``units``. ``changed`` receives the units whose rows change."""
    state.applications.inhibitors.delays = ()
    for _ in range(ROUNDS_MAX):
        placed = survey(state)[1]
        decisions = decide(state, units, placed=placed.copy, ripe=delayed_routes(state, placed))
        taken += decisions
        order = as_command(state, decisions)
        changes = [say(state, order)] if order is not None else []
        for change in changes:
            _note(changed, change)
        changes += [say(state, proof) for proof in list(proofs(state, survey(state)[0]))]
        if not changes:
            return True
        for change in changes:
            _note(changed, change)
        units = concerned(state, [unit for change in changes for unit in change.units])
    return False


def proofs(state: ClusterState, rows: Iterable[Row] | None = None) -> Iterator[Release | Observe]:
    """Yield the entries that grant holders would propose next, for these rows or for all.

    These are the releases of instances that have to stop, and the reports that start-first replacements are
    up.
    """
    for row in state.rows.values() if rows is None else rows:
        for grant in row.grants.values():
            holder = state.nodes[grant.node].state
            is_over = grant.is_revoked or row.desired is not Desired.STARTED or holder is NodeState.LEAVING
            if is_over and holder in (NodeState.ONLINE, NodeState.LEAVING):
                yield Release(
                    unit=row.unit, node=grant.node, epoch=grant.epoch, ending=StopReason.STOPPED, was_up=True
                )
            is_starting = grant.relieves is not None and row.observed.get(grant.node) not in UP_STATES
            if is_starting and not is_over and holder is NodeState.ONLINE:
                up = Observation(unit=row.unit, active=UP_STATES[0])
                yield Observe(node=grant.node, observations=(up,))
