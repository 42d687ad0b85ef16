# SPDX-License-Identifier: LGPL-2.1-or-later
"""Derives the events of a log entry, by comparing the parts of the state that its command can change.

Invariant 1: the events depend only on the state, the command and its index. So every node derives the same
    events, and so does an agent that replays the log.
Invariant 2: an incarnation that ends without a shutdown has a single NODE_FENCED. The node's previous event
    is NODE_LOST, also if the log records the proof without the loss.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model.adoption import UNHEARD
from synod.model.alarms import Alarms
from synod.model.commands import (
    Alarm,
    AlarmKind,
    Command,
    Fenced,
    NodeState,
    Observe,
    Plan,
    PowerOff,
    Proof,
    Release,
    RemoveNode,
    SetDesired,
    SetNode,
    StopReason,
)
from synod.model.events.records import Event, EventKind
from synod.model.state import Change, ClusterState
from synod.model.tickets import Ticket
from synod.model.unit_state import AUTO_RESTART, MOVING_STATES, UP_STATES

_RUNNING: Final = UP_STATES + MOVING_STATES
_REBOOT: Final = "reboot"
_PROOFS: Final[dict[str, str]] = {
    Proof.DEVICE: "a fence device has confirmed that it is off",
    Proof.LEASE: "its lease has expired",
    Proof.OPERATOR: "an administrator has confirmed that it is off",
    _REBOOT: "it has booted again",
}
_DEPARTURES: Final = {
    NodeState.LOST: (EventKind.NODE_LOST, "is lost"),
    NodeState.UNATTENDED: (EventKind.NODE_UNATTENDED, "has stopped its agent"),
    NodeState.LEAVING: (EventKind.NODE_LEAVING, "is shutting down or leaving the cluster"),
    NodeState.LEFT: (EventKind.NODE_LEFT, "is no longer a member"),
}


@dataclass(frozen=True, slots=True)
class _Node:
    name: NodeName
    state: NodeState
    boot: str


def apply_with_events(state: ClusterState, command: Command, index: int) -> tuple[Change, list[Event]]:
    """Like ``state.apply()``, and also return the entry's events, which have no time and no cursor yet."""
    nodes = [_node(state, name) for name in _named_nodes(command)]
    instances = {(unit, node): _active(state, unit, node) for unit, node in _instances(state, command)}
    sources, tickets, alarms = _sources(state, command), dict(state.tickets), list(state.alarms)
    change = state.apply(command, index)
    if change.refusal:
        return change, []
    events: list[Event] = []
    for old in nodes:
        events += _end_events(old, _node(state, old.name), command)
    for (unit, node), active in instances.items():
        events += _unit_events(state, command, unit, node, active)
    for old in nodes:
        events += _state_events(old, _node(state, old.name))
    events += _move_events(state, sources, index)
    events += _ticket_events(tickets, state.tickets)
    if alarms != state.alarms:
        events += _alarm_events(alarms, state.alarms, index)
    return change, [replace(event, index=index) for event in events]


# Nodes


def _named_nodes(command: Command) -> list[NodeName]:
    if isinstance(command, SetNode | Fenced | RemoveNode):
        return [command.node]
    return sorted(set(command.nodes)) if isinstance(command, PowerOff) else []


def _node(state: ClusterState, name: NodeName) -> _Node:
    row = state.nodes.get(name)
    return _Node(name, NodeState.LEFT, "") if row is None else _Node(name, row.state, row.boot)


def _end_events(old: _Node, new: _Node, command: Command) -> Iterator[Event]:
    """Report the end of an incarnation. A node without grants may boot again before anybody fences it."""
    has_crashed = new.boot not in ("", old.boot) and old.state is not NodeState.LEAVING
    was_alive = bool(old.boot) and old.state not in (NodeState.FENCED, NodeState.LEFT)
    if was_alive and (has_crashed or new.state is NodeState.FENCED):
        if old.state is not NodeState.LOST:
            yield _departure(old.name, NodeState.LOST)
        proof = command.proof.value if isinstance(command, Fenced) else _REBOOT
        text = f"{old.name} is fenced: {_PROOFS[proof]}"
        yield Event(kind=EventKind.NODE_FENCED, node=old.name, reason=proof, text=text)


def _state_events(old: _Node, new: _Node) -> Iterator[Event]:
    if new.state is NodeState.ONLINE and new != old:
        reason, text = ("returned", "is online again") if new.boot == old.boot else ("new", "is online")
        yield Event(kind=EventKind.NODE_JOINED, node=new.name, reason=reason, text=f"{new.name} {text}")
    elif new.state is not old.state and new.state in _DEPARTURES:
        yield _departure(new.name, new.state)


def _departure(node: NodeName, state: NodeState) -> Event:
    kind, text = _DEPARTURES[state]
    return Event(kind=kind, node=node, text=f"{node} {text}")


# Units


def _instances(state: ClusterState, command: Command) -> list[tuple[UnitName, NodeName]]:
    """List the instances whose start or end a command may record."""
    if isinstance(command, Observe):
        return [(one.unit, command.node) for one in command.observations]
    if isinstance(command, Release):
        return [(command.unit, command.node)]
    if isinstance(command, Fenced) or (
        isinstance(command, SetNode) and command.boot not in ("", _node(state, command.node).boot)
    ):
        return [(unit, command.node) for unit, row in state.rows.items() if command.node in row.observed]
    return []


def _active(state: ClusterState, unit: UnitName, node: NodeName) -> str:
    return (state.rows[unit].observed.get(node) or "") if unit in state.rows else ""


def _unit_events(
    state: ClusterState, command: Command, unit: UnitName, node: NodeName, old: str
) -> Iterator[Event]:
    def event(kind: EventKind, text: str, reason: str = "") -> Event:
        return Event(kind=kind, unit=unit, node=node, reason=reason, text=f"{unit} {text}")

    new = _active(state, unit, node)
    if new in UP_STATES and old not in UP_STATES:
        yield event(EventKind.UNIT_STARTED, f"has started on {node}")
    elif isinstance(command, Release) and command.succeeded_usec:
        yield event(EventKind.UNIT_STOPPED, f"has succeeded on {node}", "succeeded")
    elif old in _RUNNING and not new:
        yield event(EventKind.UNIT_STOPPED, f"has ended with {node}", "fenced")
    elif old in _RUNNING and new not in _RUNNING and new != UNHEARD:
        restart = ", and systemd restarts it" if new == AUTO_RESTART else ""
        yield event(EventKind.UNIT_STOPPED, f"has stopped on {node}{restart}", new)
    # An exclusive unit may fail again before it is observed, but each failure releases a grant.
    if isinstance(command, Release) and command.ending is StopReason.FAILED:
        yield event(EventKind.UNIT_FAILED, f"has failed on {node}: {command.reason:.200}")
    elif new == "failed" and old != new and state.rows[unit].is_per_node:
        yield event(EventKind.UNIT_FAILED, f"has failed on {node}")


def _sources(state: ClusterState, command: Command) -> dict[tuple[UnitName, int], NodeName | None]:
    """Return the last node of each instance that a command grants, or of the instance that it relieves."""
    orders = command.grants if isinstance(command, Plan | SetDesired) else ()
    return {
        (one.unit, one.instance): state.rows[one.unit].homes.get(
            one.instance if one.relieves is None else one.relieves
        )
        for one in orders
        if one.unit in state.rows and not one.in_place
    }


def _move_events(
    state: ClusterState, sources: dict[tuple[UnitName, int], NodeName | None], index: int
) -> Iterator[Event]:
    for (unit, instance), source in sources.items():
        grant = state.rows[unit].grants.get(instance)
        if source is not None and grant is not None and grant.epoch == index and grant.node != source:
            text = f"{unit} moves from {source} to {grant.node}"
            yield Event(kind=EventKind.UNIT_MOVED, unit=unit, node=grant.node, source=source, text=text)


# Tickets and alarms


def _ticket_events(old: dict[str, Ticket], new: dict[str, Ticket]) -> Iterator[Event]:
    for name, ticket in new.items():
        if ticket is not old.get(name) and ticket.state != old.get(name, Ticket()).state:
            text = f"the ticket '{name}' is {'on standby' if ticket.state == 'standby' else ticket.state}"
            yield Event(kind=EventKind.TICKET_CHANGED, ticket=name, reason=ticket.state, text=text)


def _alarm_events(old: Alarms, new: Alarms, index: int) -> Iterator[Event]:
    """Report new alarms and the ends of conditions. A condition that a new agent repeats is not new."""
    lasting = {(alarm.kind, alarm.node, alarm.unit) for _, alarm in new}
    for _, alarm in old:
        if alarm.kind is not AlarmKind.EVENT and (alarm.kind, alarm.node, alarm.unit) not in lasting:
            yield _alarm_event(EventKind.ALARM_CLEARED, alarm, f"this alarm has ended: {alarm.text}")
    for at, alarm in new:
        if at == index and all(alarm != known for _, known in old):
            yield _alarm_event(EventKind.ALARM_RAISED, alarm, alarm.text)


def _alarm_event(kind: EventKind, alarm: Alarm, text: str) -> Event:
    return Event(kind=kind, node=alarm.node, unit=alarm.unit, reason=alarm.kind.value, text=text)
