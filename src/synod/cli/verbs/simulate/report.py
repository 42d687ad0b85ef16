# SPDX-License-Identifier: LGPL-2.1-or-later
"""Prints the predictions of ``synodctl simulate``, as text or as JSON."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC
from synod.cli.common.output import Output
from synod.sim.predict.model import ClusterModel
from synod.sim.predict.outcome import FailureKind, Outcome


@dataclass(frozen=True, slots=True, kw_only=True)
class SinglePoint:
    """A node whose power loss or isolation ends the quorum, or these units."""

    node: NodeName
    loses_quorum: bool
    units: list[UnitName]


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """All results of one command."""

    model: ClusterModel
    inactive: Mapping[UnitName, str]
    """Why units do not run even before a failure."""
    outcomes: Sequence[Outcome]
    assumptions: Sequence[str]
    has_each_failure: bool

    @property
    def single_points(self) -> list[SinglePoint]:
        """The single points of failure among the outcomes."""
        found = []
        for node in self.model.online:
            own = [one for one in self.outcomes if one.nodes == (node,)]
            units = sorted({unit for one in own for unit in one.lost_units})
            loses_quorum = any(not one.quorate for one in own)
            if units or loses_quorum:
                found.append(SinglePoint(node=node, loses_quorum=loses_quorum, units=units))
        return found


def print_report(output: Output, report: Report) -> None:
    """Print a report in the format that the options select."""
    model = report.model
    if output.is_json:
        points = [asdict(one) for one in report.single_points]
        output.data(
            {
                "nodes": model.online,
                "voters": model.voters,
                "leader": model.leader,
                "placement": model.placement,
                "inactive": report.inactive,
                "failures": [asdict(one) for one in report.outcomes],
                "single_points_of_failure": points if report.has_each_failure else None,
                "assumptions": report.assumptions,
            }
        )
        return
    active = sum(map(bool, model.placement.values()))
    output.line(f"Nodes: {', '.join(_describe_node(model, name) for name in model.online)}")
    output.line(f"Active units: {active} of {len(model.placement)}")
    for unit, reason in report.inactive.items():
        output.line(f"  {unit} is not active: {reason}")
    for outcome in report.outcomes:
        output.line("")
        _print_outcome(output, outcome)
    if report.has_each_failure:
        output.line("")
        _print_single_points(output, report.single_points)
    if output.has_legend:
        output.line("")
        output.line("Assumptions (synod-simulate(7) lists what is not modelled):")
        for text in report.assumptions:
            output.line(f"  {text}")


def _describe_node(model: ClusterModel, name: NodeName) -> str:
    row = model.state.nodes[name]
    facts = {
        "leader": name == model.leader,
        "witness": not row.is_worker,
        "no vote": name not in model.voters,
        "drained": row.is_drained,
    }
    words = ", ".join(word for word, applies in facts.items() if applies)
    return f"{name} ({words})" if words else name


def _print_outcome(output: Output, outcome: Outcome) -> None:
    title = "Power loss" if outcome.kind is FailureKind.KILL else "Isolation"
    facts = [f"quorum on {', '.join(outcome.quorate)}" if outcome.quorate else "the quorum is lost"]
    facts += [f"a fence device switches {name} off" for name in outcome.fenced]
    facts += [f"the watchdog resets {name}" for name in outcome.reset]
    facts += [] if outcome.units else ["no unit is affected"]
    output.line(f"{title} of {', '.join(outcome.nodes)}: {'; '.join(facts)}.")
    rows = [
        (
            one.unit,
            one.result.value,
            list(one.before),
            list(one.after),
            _seconds(one.down_usec),
            _seconds(one.settled_usec),
            one.reason,
        )
        for one in outcome.units
    ]
    if rows:
        output.table(("UNIT", "RESULT", "FROM", "TO", "DOWN", "AFTER", "REASON"), rows, "")


def _print_single_points(output: Output, points: Sequence[SinglePoint]) -> None:
    if not points:
        output.line("No node is a single point of failure for the quorum or for an active unit.")
    for one in points:
        lost = ["the quorum", *one.units] if one.loses_quorum else one.units
        output.line(f"{one.node} is a single point of failure for {', '.join(lost)}.")


def _seconds(usec: int | None) -> str:
    return "forever" if usec is None else f"{usec / USEC_PER_SEC:.1f}s"
