# SPDX-License-Identifier: LGPL-2.1-or-later
"""Suggested changes, each as text, as a command line, and as the log entries that it would cause.

This module also rates the effort of applying a change. ``blockers`` finds where a change is needed, and
``counterfactual`` tries whether it would help.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from enum import IntEnum

from synod.base.ids import NodeName, UnitName
from synod.model.commands import (
    AdoptSpec,
    Command,
    Desired,
    DrainNode,
    Fenced,
    MoveUnit,
    NodeState,
    Proof,
    ReportSpecs,
    SetDesired,
    SetNode,
    SetTicket,
    SpecReport,
    TicketVerb,
)
from synod.model.rows import NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState

Edit = Callable[[UnitSpec], UnitSpec]


class Effort(IntEnum):
    """The effort of a suggested change, the smallest first."""

    WORD = 1
    """A command that touches nothing else."""
    MOVE = 2
    """A command that restarts another unit elsewhere."""
    MACHINE = 3
    """Somebody has to see to a machine."""
    FILES = 4
    """An annotation has to be changed on every node."""
    LOSS = 5
    """Another unit has to stop."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Suggestion:
    """One constraint that is in force, and what would lift it; told apart by ``otherwise``."""

    text: str = field(compare=False)
    """What is so."""
    otherwise: str
    """What would have to be so: the words after "if"."""
    effort: Effort = field(compare=False)
    verb: str = field(default="", compare=False)
    """The command that makes it so; empty where there is none."""
    commands: Callable[[ClusterState], Iterable[Command]] = field(compare=False)
    """The entries that would say so in a log that has come to a state."""


def ask_for(row: Row) -> Suggestion:
    """Start a unit, which also forgets its failures."""
    unit, where = row.unit, ", ".join(sorted(row.fail_counts))
    is_tired = row.is_wanted and not row.stopped_with and bool(where)
    return Suggestion(
        text=f"{unit} failed too often on {where}" if is_tired else f"{unit} is down until it is started",
        otherwise=f"the fail counts of {unit} were reset" if is_tired else f"{unit} were started",
        effort=Effort.WORD,
        verb=f"synodctl start {unit}",
        commands=lambda state: [
            SetDesired(unit=unit, desired=Desired.STARTED, node=next(iter(state.nodes)))
        ],
    )


def move(unit: UnitName, node: NodeName, text: str, effort: Effort = Effort.WORD) -> Suggestion:
    """Send the only instance of a unit to a node."""
    return Suggestion(
        text=text,
        otherwise=f"{unit} were moved to {node}",
        effort=effort,
        verb=f"synodctl move {unit} {node}",
        commands=lambda _: [MoveUnit(unit=unit, node=node)],
    )


def stop(row: Row, text: str) -> Suggestion:
    """Stop a unit that has nowhere else to go."""
    return Suggestion(
        text=text,
        otherwise=f"{row.unit} were stopped",
        effort=Effort.LOSS,
        verb=f"synodctl stop {row.unit}",
        commands=lambda state: [
            SetDesired(unit=row.unit, desired=Desired.STOPPED, node=next(iter(state.nodes)))
        ],
    )


def adopt(unit: UnitName, node: NodeName) -> Suggestion:
    """Let one node's annotation count."""
    return Suggestion(
        text=f"the annotations of {unit} differ",
        otherwise=f"the annotation of {unit} on {node} were adopted",
        effort=Effort.WORD,
        verb=f"synodctl adopt {unit} --from {node}",
        commands=lambda _: [AdoptSpec(unit=unit, node=node)],
    )


def undrain(node: NodeName) -> Suggestion:
    """Let a node run units again."""
    return Suggestion(
        text=f"{node} is drained",
        otherwise=f"{node} were not drained",
        effort=Effort.WORD,
        verb=f"synodctl undrain {node}",
        commands=lambda _: [DrainNode(node=node, is_drained=False)],
    )


def set_ticket(ticket: str, verb: TicketVerb) -> Suggestion:
    """Have a ticket granted, or not on standby."""
    is_loss = verb is TicketVerb.GRANT
    return Suggestion(
        text=f"the ticket '{ticket}' is {'not granted' if is_loss else 'on standby'}",
        otherwise=f"the ticket '{ticket}' were {'granted' if is_loss else 'not on standby'}",
        effort=Effort.WORD,
        verb=f"synodctl ticket {verb} {ticket}",
        commands=lambda _: [SetTicket(ticket=ticket, verb=verb, at_usec=0)],
    )


def bring_back(node: NodeRow) -> Suggestion:
    """Have a node online again: the same incarnation if it may still be there, else its next one."""
    is_there = node.state in (NodeState.LOST, NodeState.UNMANAGED)
    boot = node.boot if is_there and node.boot else f"{node.boot}+"
    return Suggestion(
        text=f"{node.name} is {node.state}",
        otherwise=f"{node.name} were online",
        effort=Effort.MACHINE,
        commands=lambda _: [SetNode(node=node.name, state=NodeState.ONLINE, boot=boot)],
    )


def prove_off(node: NodeRow, unit: UnitName) -> Suggestion:
    """Have it proved that a node runs nothing any more: its units may start elsewhere."""
    return Suggestion(
        text=f"{node.name}, which is {node.state}, may still run {unit}",
        otherwise=f"{node.name} were confirmed to be off",
        effort=Effort.MACHINE,
        commands=lambda _: [
            Fenced(node=node.name, boot=node.boot, proof=Proof.OPERATOR, by=node.name, since=node.since)
        ],
    )


def install(unit: UnitName, node: NodeName, text: str) -> Suggestion:
    """Give a node the annotation that counts."""

    def commands(state: ClusterState) -> Iterable[Command]:
        report = SpecReport(unit=unit, spec=state.rows[unit].spec)
        return [ReportSpecs(node=node, reports=(report,))]

    return Suggestion(
        text=text,
        otherwise=f"{node} had the adopted annotation of {unit}",
        effort=Effort.FILES,
        commands=commands,
    )


def annotate(unit: UnitName, assignment: str, edit: Edit, otherwise: str = "") -> Suggestion:
    """Change the annotation of a unit on all nodes that have the one that counts."""
    return Suggestion(
        text=f"{assignment} of {unit}",
        otherwise=otherwise or f"{assignment} of {unit} were removed",
        effort=Effort.FILES,
        commands=lambda state: reannotate(state, unit, edit),
    )


def reannotate(state: ClusterState, unit: UnitName, edit: Edit) -> list[Command]:
    """Return what the nodes say once their annotation was changed, and that it counts."""
    row = state.rows[unit]
    if row.spec is None:
        return []
    nodes = [node for node, text in row.reports.items() if state.specs.is_same(text, row.spec)]
    report = SpecReport(unit=unit, spec=edit(row.spec))
    return [
        *(ReportSpecs(node=node, reports=(report,)) for node in nodes),
        *(AdoptSpec(unit=unit, node=node) for node in nodes[:1]),
    ]
