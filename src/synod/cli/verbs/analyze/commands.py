# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl list-dependencies``, ``dot``, ``critical-chain`` and ``plot``. Source: synod-analyze(7)."""

import sys
from collections.abc import Sequence
from dataclasses import asdict
from typing import Final

import click

from synod.base.errors import UsageError
from synod.cli.common.names import Node, Unit
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.times import format_time, parse_period, period_options
from synod.cli.verbs.analyze.collection import read_graph, read_timeline
from synod.cli.verbs.analyze.graph import ORDERINGS, REQUIREMENTS, Graph, to_dot, tree
from synod.cli.verbs.analyze.picture import render
from synod.cli.verbs.analyze.timeline import Timeline, format_duration, summary, title

_ASCII: Final = str.maketrans("│├└─", "||`-")

_unit_argument = click.argument("unit", type=Unit(), required=False)
_node_option = click.option("--node", type=Node(), metavar="NODE", help="Select a start on this node.")


@click.command("list-dependencies")
@_unit_argument
@click.option("--reverse", is_flag=True, help="Show the units that depend on the unit.")
@request_options
@data_options
@pass_session
def list_dependencies(session: Session, unit: str | None, reverse: bool) -> None:
    """Show the units that a unit requires or wants, and where they run."""
    session.open_pager()
    graph = _graph(session)
    lines = tree(graph, unit, is_reverse=reverse)
    if session.output.is_json:
        session.output.data(
            [
                {
                    "unit": one.unit,
                    "depth": len(one.path),
                    "keys": one.keys,
                    "repeated": one.is_repeated,
                    "state": graph.state(one.unit),
                    "nodes": graph.instances.get(one.unit, {}),
                }
                for one in lines
            ]
        )
        return
    names = [f"{_indent(one.path)}{one.unit}{' ...' if one.is_repeated else ''}" for one in lines]
    keys = [",".join(one.keys) for one in lines]
    name_width, key_width = (max(map(len, column), default=0) for column in (names, keys))
    for one, name, key in zip(lines, names, keys, strict=True):
        text = f"{name:{name_width}} {key:{key_width}} {graph.describe(one.unit)}"
        state = graph.state(one.unit)
        session.output.line(text, like="" if state == "active" else state)


@click.command()
@click.argument("patterns", metavar="[PATTERN]...", nargs=-1)
@click.option("--order", is_flag=True, help="Show only the ordering dependencies.")
@click.option("--require", is_flag=True, help="Show only the requirements and conflicts.")
@request_options
@pass_session
def dot(session: Session, patterns: tuple[str, ...], order: bool, require: bool) -> None:
    """Print the dependency graph for Graphviz."""
    keys = [*(ORDERINGS if order else ()), *((*REQUIREMENTS, "Conflicts") if require else ())]
    for line in to_dot(_graph(session), patterns, keys):
        session.output.line(line)
    if sys.stdout.isatty():
        session.output.note("To draw the graph, run: synodctl dot | dot -Tsvg >graph.svg")


@click.command("critical-chain")
@_unit_argument
@_node_option
@period_options
@request_options
@data_options
@pass_session
def critical_chain(
    session: Session, unit: str | None, node: str | None, since: str | None, until: str | None
) -> None:
    """Show for which units a start has waited, and how long each took."""
    timeline, output = _timeline(session, unit, node, parse_period(since, until)), session.output
    if output.is_json:
        output.data(asdict(timeline))
        return
    if output.has_legend:
        output.line(title(timeline))
        output.line(f"From {format_time(timeline.begin)}: {summary(timeline)}")
        output.line('"@" is when a unit began to start, and "+" is how long it took.')
        output.line("")
    for depth, one in enumerate(timeline.chain):
        times = f"@{format_duration(one.begin - timeline.begin)}"
        times += f" +{format_duration(one.end - one.begin)}" if one.end > one.begin else ""
        output.line(f"{_indent([True] * depth)}{one.unit} on {one.node} {times}")


@click.command()
@_unit_argument
@_node_option
@period_options
@request_options
@data_options
@pass_session
def plot(session: Session, unit: str | None, node: str | None, since: str | None, until: str | None) -> None:
    """Draw a start or a failover across the nodes as SVG."""
    period = parse_period(since, until)
    if sys.stdout.isatty() and not session.output.is_json:
        raise UsageError("the output is an SVG image; write it to a file: synodctl plot >plot.svg")
    timeline = _timeline(session, unit, node, period)
    if session.output.is_json:
        session.output.data(asdict(timeline))
    else:
        sys.stdout.write(render(timeline))
        session.output.note(f"{title(timeline)}: {summary(timeline)}")


def _graph(session: Session) -> Graph:
    graph = read_graph(session)
    if not graph.is_current:
        session.output.warning("This node has no quorum, so the graph may be out of date; ask another node.")
    return graph


def _timeline(session: Session, unit: str | None, node: str | None, period: tuple[int, int]) -> Timeline:
    timeline = read_timeline(session, unit, node, *period)
    for warning in timeline.warnings:
        session.output.warning(warning)
    return timeline


def _indent(path: Sequence[bool]) -> str:
    """Draw the lines of a tree for ``Branch.path``."""
    text = "".join("  " if is_last else "│ " for is_last in path[:-1])
    text += "".join("└─" if is_last else "├─" for is_last in path[-1:])
    return text if (sys.stdout.encoding or "").lower() == "utf-8" else text.translate(_ASCII)
