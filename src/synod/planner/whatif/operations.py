# SPDX-License-Identifier: LGPL-2.1-or-later
"""Predicts which units start, stop, move or restart if an administrator requests an operation.

The dry run gives the grants and the desired states. A unit with a grant may still be down, because its node
waits for the unit's providers. _Prediction adds that part, which the engine decides outside the log.
"""

from collections.abc import Container, Iterator
from enum import StrEnum

from synod.base.errors import NoSuchObjectError, RefusedError
from synod.base.ids import NodeName, UnitName, state_word
from synod.model.commands import Command, Desired, DrainNode, Fenced, NodeState, NoOp, Proof, SetDesired
from synod.model.obstacles import STARTABLE
from synod.model.placement import Share
from synod.model.rows import NodeRow, Row, allowed_nodes
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.transaction import stopping_cause
from synod.model.unit_state import UP_STATES
from synod.planner.units.constraints import stands_in_the_way
from synod.planner.units.floating import expected_node
from synod.planner.units.move import plan_move
from synod.planner.units.plan import Decision, Withdrawal
from synod.planner.whatif.dry_run import say, settle
from synod.planner.whatif.rollout import Action, Homes, Outcome


class Operation(StrEnum):
    """The verbs of synodctl(1) that have a prediction."""

    START = "start"
    STOP = "stop"
    MOVE = "move"
    DRAIN = "drain"
    UNDRAIN = "undrain"


def command_for(
    state: ClusterState,
    operation: Operation,
    subject: str,
    target: NodeName | None,
    *,
    here: NodeName,
    reachable: Container[NodeName],
) -> Command:
    """Return the command that the agent on ``here`` would propose. ``target`` is the node of a move.

    Raises:
        NoSuchObjectError: the cluster has no unit or node ``subject``.
        RefusedError: the unit cannot move.
    """
    if operation in (Operation.DRAIN, Operation.UNDRAIN):
        if subject not in state.nodes:
            raise NoSuchObjectError(f"'{subject}' is not a node of this cluster; see: synodctl list-nodes")
        return DrainNode(node=NodeName(subject), is_drained=operation is Operation.DRAIN)
    unit = UnitName(subject)
    if unit not in state.rows or state.rows[unit].spec is None:
        raise NoSuchObjectError(state.absence(unit))
    if operation is not Operation.MOVE:
        desired = Desired.STARTED if operation is Operation.START else Desired.STOPPED
        return SetDesired(unit=unit, desired=desired, node=here)
    move = plan_move(state, unit, target, reachable)
    if isinstance(move, str):
        raise RefusedError(move)
    return move


def predict(state: ClusterState, command: Command) -> list[Outcome]:
    """Apply a command to ``state``, which is modified, and return the outcomes, sorted by unit.

    They include the starts and stops that are already in progress. A unit has the action NOTHING if the
    command should start, stop or move it, but will not. Raises RefusedError if the log would refuse it.
    """
    return list(_Prediction(state, command).outcomes())


def taken_over(state: ClusterState, node: NodeName) -> list[UnitName]:
    """List the units of a node that other nodes would start if it were fenced. ``state`` is not modified."""
    held = {unit for unit, row in state.rows.items() if row.grant_on(node) is not None}
    if not held:
        return []
    trial = decode_state(encode_state(state), known=state.specs)
    for unit in sorted(held):
        trial.rows[unit].fail_counts = {}  # a unit without a node is retried where it has failed
    say(trial, Fenced(node=node, boot=state.nodes[node].boot, proof=Proof.DEVICE, by=node))
    outcomes = _Prediction(trial, NoOp()).outcomes() if not state.successor else ()
    return [one.unit for one in outcomes if one.unit in held and len(one.after) > len(one.before)]


class _Prediction:
    """Where the units are up before and after a command."""

    def __init__(self, state: ClusterState, command: Command) -> None:
        self._state = state
        self._specs = {unit: row.spec for unit, row in sorted(state.rows.items()) if row.spec is not None}
        self._before: Homes = {unit: _up_on(state.rows[unit]) for unit in self._specs}
        self._applied = state.applied
        self._drained = command.node if isinstance(command, DrainNode) and command.is_drained else None
        self._after = self._before
        self._waiting = {unit for unit, nodes in self._before.items() if not nodes and self._obstacle(unit)}
        if refusal := say(state, command).refusal:
            raise RefusedError(refusal)
        taken: list[Decision] = []
        settle(state, taken)
        self._reasons = {one.unit: one.reason for one in reversed(taken) if isinstance(one, Withdrawal)}
        self._kept: Homes = {unit: self._unrevoked(state.rows[unit]) for unit in self._specs}
        """The nodes on which each unit stays up throughout."""
        self._propagate_stops()
        self._propagate_starts()

    def _is_requested(self, row: Row, desired: Desired) -> bool:
        return row.desired is desired and row.revision > self._applied

    def _unrevoked(self, row: Row) -> tuple[NodeName, ...]:
        """List the running instances that the log does not end."""
        if row.is_floating and row.is_wanted:
            return tuple(node for node in self._before[row.unit] if node in self._placed(row))
        if row.is_per_node:
            return () if self._is_requested(row, Desired.STOPPED) else self._before[row.unit]
        old = [grant.node for grant in row.grants.values() if grant.epoch <= self._applied]
        return tuple(node for node in self._before[row.unit] if node in old or node in row.found)

    def _serving(self, unit: UnitName) -> tuple[NodeName, ...]:
        """List the nodes from which a unit serves its dependents without an interruption."""
        row = self._state.rows[unit]
        has_moved = self._before[unit] and not self._unrevoked(row)
        return tuple(row.staying_on) if self._specs[unit].starts_first and has_moved else self._kept[unit]

    def _propagate_stops(self) -> None:
        rows, edges = self._state.rows, self._state.edges
        serving = {unit: self._serving(unit) for unit in self._specs}
        queue = [
            unit
            for unit, nodes in serving.items()
            if nodes != self._before[unit] or self._is_requested(rows[unit], Desired.STOPPED)
        ]
        for provider in queue:
            parts = edges.stopped_with.get(provider, {})
            for unit in (*parts, *edges.needed_by.get(provider, ())):
                if not serving.get(unit) or self._serves(provider, self._specs[unit], serving):
                    continue
                spec = self._specs[unit]
                has_other = any(self._serves(name, spec, serving) for name in spec.requires_any)
                if unit in parts or provider in spec.needed or not has_other:
                    self._kept[unit] = serving[unit] = ()
                    self._reasons[unit] = f"it stops with {provider}"
                    queue.append(unit)

    def _propagate_starts(self) -> None:
        rows, edges = self._state.rows, self._state.edges
        self._after = dict(self._kept)
        for unit in (queue := list(self._specs)):
            if self._obstacle(unit):
                continue
            nodes = tuple(sorted({*self._after[unit], *self._placed(rows[unit])}))
            if nodes != self._after[unit]:
                self._after[unit] = nodes
                queue += edges.needed_by.get(unit, ())

    def _placed(self, row: Row) -> list[NodeName]:
        """List the nodes that start a unit once its providers are up."""
        nodes = self._state.nodes
        if row.is_floating:
            node = expected_node(self._state, row.unit) if row.is_wanted else None
            return [] if node is None else [node]
        if not row.is_per_node:
            return [name for name in row.staying_on if nodes[name].state is NodeState.ONLINE]
        if row.lacks or self._is_requested(row, Desired.STOPPED):
            return []
        if self._is_requested(row, Desired.STARTED) or (row.is_wanted and row.unit in self._waiting):
            return allowed_nodes(row, nodes, STARTABLE)
        return list(self._before[row.unit])

    def _serves(self, provider: UnitName, spec: UnitSpec, up: Homes) -> bool:
        return is_served(spec, provider, [self._state.nodes[name] for name in up.get(provider, ())])

    def _obstacle(self, unit: UnitName) -> str:
        """Return for which other unit a unit waits, or ""."""
        rows, spec = self._state.rows, self._specs[unit]
        for name in spec.needed:
            is_done = name in spec.requires and name in rows and rows[name].is_done
            if not is_done and not self._serves(name, spec, self._after):
                return f"it needs {name}"
        if spec.requires_any and not any(self._serves(one, spec, self._after) for one in spec.requires_any):
            return f"it needs one of {', '.join(spec.requires_any)}"
        stopped = (one for one in rows[unit].stopped_with if self._is_requested(rows[one], Desired.STOPPED))
        cause = stopping_cause(rows, unit) or next(stopped, None)
        return f"it stops with {cause}" if cause else ""

    def outcomes(self) -> Iterator[Outcome]:
        """Yield the outcome of each unit that changes, or that fails to change."""
        for unit, before in self._before.items():
            row, after, reason = self._state.rows[unit], self._after[unit], self._reasons.get(unit, "")
            if self._kept[unit] == before == after:
                action, reason = Action.NOTHING, self._why_unchanged(row)
            elif self._kept[unit] == before:
                action = Action.START
            elif self._kept[unit] == after:
                action = Action.STOP
                reason = self._why_down(unit) if row.is_wanted else reason
            else:
                action = Action.RESTART if before == after else Action.MOVE
            if reason or action is not Action.NOTHING:
                yield Outcome(unit=unit, action=action, before=before, after=after, reason=reason)

    def _why_down(self, unit: UnitName) -> str:
        return self._obstacle(unit) or stands_in_the_way(self._state, unit) or "no node is available for it"

    def _why_unchanged(self, row: Row) -> str:
        for grant in row.grants.values():
            if grant.is_revoked or self._is_requested(row, Desired.STOPPED):
                return (
                    f"it waits for {grant.node}, which is {state_word(self._state.nodes[grant.node].state)}"
                )
            if grant.node == self._drained:
                return f"it stays on {grant.node}; see: synodctl why {row.unit}"
        is_missing = self._is_requested(row, Desired.STARTED) and not self._after[row.unit]
        return f"it cannot start: {self._why_down(row.unit)}" if is_missing else ""


def _up_on(row: Row) -> tuple[NodeName, ...]:
    return tuple(sorted(node for node, state in row.observed.items() if state in UP_STATES))


def is_served(spec: UnitSpec, provider: UnitName, nodes: list[NodeRow]) -> bool:
    """Whether a provider's instances on ``nodes`` are enough for a dependent, and on the right nodes."""
    share = spec.share_of(provider) or Share(unit=provider)
    return share.count <= sum(
        all(term.holds(node.attribute(term.attribute)) for term in share.where) for node in nodes
    )
