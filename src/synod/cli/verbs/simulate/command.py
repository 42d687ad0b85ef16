# SPDX-License-Identifier: LGPL-2.1-or-later
"""The command line of ``synodctl simulate``."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import click
from click.shell_completion import CompletionItem

from synod.base.errors import ConfigError, NoSuchObjectError, UsageError
from synod.base.ids import NodeName, UnitName, node_name
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.cli.common import names
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.verbs.simulate.directory import read_directory
from synod.cli.verbs.simulate.report import Report, print_report
from synod.cli.verbs.simulate.running import read_cluster
from synod.sim.predict.model import FENCE_USEC, JOB_USEC, ClusterModel
from synod.sim.predict.outcome import FailureKind, predict, settle

SPAN_USEC_MAX: Final = Usec(600 * USEC_PER_SEC)
"""The limit of the time options. Every heartbeat in that time has to be simulated."""

Nodes = tuple[NodeName, ...]
Times = Sequence[tuple[str, int]]
"""(unit, microseconds); an empty name stands for all units."""


def _nodes(context: click.Context, option: click.Parameter, values: Sequence[str]) -> Nodes:
    words = (word for value in values for word in value.split(","))
    return tuple(sorted({NodeName(names.Node().convert(word, option, context)) for word in words}))


def _complete_nodes(context: click.Context, option: click.Parameter, text: str) -> list[CompletionItem]:
    head, comma, last = text.rpartition(",")
    offered = names.Node().shell_complete(context, option, last)
    return [CompletionItem(f"{head}{comma}{item.value}") for item in offered]


def _span(context: click.Context, option: click.Parameter, value: str) -> int:
    span = names.Span().convert(value, option, context)
    if span > SPAN_USEC_MAX:
        raise click.BadParameter(f"'{value}' is longer than {format_span(SPAN_USEC_MAX)}")
    return span


def _times(context: click.Context, option: click.Parameter, values: Sequence[str]) -> Times:
    return [
        (unit and names.Unit().convert(unit, option, context), _span(context, option, span))
        for unit, _, span in (value.rpartition("=") for value in values)
    ]


def _attribute(text: str) -> tuple[NodeName, str, str]:
    node, _, assignment = text.partition(":")
    key, equals, value = assignment.partition("=")
    if not equals:
        raise UsageError(f"--attribute: '{text:.80}' is not NODE:KEY=VALUE")
    return node_name(node), key, value


@click.command()
@click.argument("directory", required=False, type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option(
    "--kill",
    metavar="NODES",
    multiple=True,
    callback=_nodes,
    shell_complete=_complete_nodes,
    help="Let these nodes lose power. Separate names by commas.",
)
@click.option(
    "--partition",
    metavar="NODES",
    multiple=True,
    callback=_nodes,
    shell_complete=_complete_nodes,
    help="Cut these nodes off from all others.",
)
@click.option("--each-failure", is_flag=True, help="Try both for each node; list single points of failure.")
@click.option(
    "--start-time",
    metavar="[UNIT=]SPAN",
    multiple=True,
    callback=_times,
    help="The time in which a unit, or every unit, starts.",
)
@click.option(
    "--stop-time",
    metavar="[UNIT=]SPAN",
    multiple=True,
    callback=_times,
    help="The time in which a unit, or every unit, stops.",
)
@click.option(
    "--fence-time",
    metavar="SPAN",
    default=format_span(Usec(FENCE_USEC)),
    callback=_span,
    help="The time in which a fence device switches a node off.",
)
@click.option(
    "--nodes",
    metavar="NODES",
    multiple=True,
    callback=_nodes,
    help="With DIRECTORY: the nodes of the cluster.",
)
@click.option(
    "--witness",
    metavar="NODES",
    multiple=True,
    callback=_nodes,
    help="With DIRECTORY: the nodes that only vote.",
)
@click.option(
    "--attribute", metavar="NODE:KEY=VALUE", multiple=True, help="With DIRECTORY: an attribute of a node."
)
@request_options
@data_options
@pass_session
def simulate(
    session: Session,
    *,
    directory: Path | None,
    kill: Nodes,
    partition: Nodes,
    each_failure: bool,
    start_time: Times,
    stop_time: Times,
    fence_time: int,
    nodes: Nodes,
    witness: Nodes,
    attribute: Sequence[str],
) -> None:
    """Predict what stops and what moves if nodes fail, for the cluster or for a directory."""
    if sum(map(bool, (kill, partition, each_failure))) != 1:
        raise UsageError("give exactly one of --kill NODES, --partition NODES and --each-failure")
    if directory is not None:
        model, assumptions = read_directory(directory, nodes, witness, list(map(_attribute, attribute)))
    elif nodes or witness or attribute:
        raise UsageError("--nodes, --witness and --attribute need a directory of unit files")
    else:
        model, assumptions = read_cluster(session)
    _require_loaded(model, directory)
    failures = _failures(model, kill, partition)
    model = replace(
        model,
        start_usec={**model.start_usec, **_by_unit(model, start_time)},
        stop_usec={**model.stop_usec, **_by_unit(model, stop_time)},
        fence_usec=fence_time,
    )
    with session.output.waiting("the simulation"):
        settled, inactive = settle(model)
        outcomes = []
        for number, (kind, failed) in enumerate(failures, 1):
            session.output.explain_wait(f"failure {number} of {len(failures)}")
            outcomes.append(predict(settled, kind, failed))
    placement = settled.placement
    pending = [unit for unit, hosts in model.placement.items() if placement.get(unit) != hosts]
    if pending and directory is None:
        assumptions.append(f"Before the failure, the cluster starts, stops or moves {', '.join(pending)}.")
    print_report(
        session.output,
        Report(
            model=settled,
            inactive=inactive,
            outcomes=outcomes,
            has_each_failure=each_failure,
            assumptions=[*_assumptions(settled), *assumptions],
        ),
    )


def _require_loaded(model: ClusterModel, directory: Path | None) -> None:
    """Raise ConfigError if the model lacks a unit, so that the result would hide what depends on it."""
    state = model.state
    for unit, row in sorted(state.rows.items()):
        if row.spec is None and row.reports:
            raise ConfigError(f"cannot simulate '{unit}': {state.absence(unit)}")
        for name in (*row.spec.needed, *row.spec.colocate_with) if row.spec is not None else ():
            if not state.is_adopted(name):
                absent = f"{directory} has no such annotated unit; add its file, or a drop-in with [X-Synod]"
                raise ConfigError(
                    f"cannot simulate '{name}', which '{unit}' needs: "
                    f"{absent if directory else state.absence(name)}"
                )


def _failures(model: ClusterModel, kill: Nodes, partition: Nodes) -> list[tuple[FailureKind, Nodes]]:
    """List the failures that the options select. Raises SynodError for a node that cannot fail."""
    online = model.online
    hint = f"choose from {', '.join(online)}"
    for name in (*kill, *partition):
        if name not in model.state.nodes:
            raise NoSuchObjectError(f"'{name}' is not a node of this cluster; {hint}")
        if name not in online:
            raise UsageError(f"'{name}' is already {model.state.nodes[name].state_text}; {hint}")
    if partition == online:
        raise UsageError("--partition names all nodes that are online; name only those of one side")
    if kill or partition:
        return [(FailureKind.KILL, kill) if kill else (FailureKind.PARTITION, partition)]
    kinds = list(FailureKind) if len(online) > 1 else [FailureKind.KILL]
    return [(kind, (name,)) for name in online for kind in kinds]


def _by_unit(model: ClusterModel, times: Times) -> dict[UnitName, int]:
    """Return the time of each unit. A unit's own time overrides that for all units, in any order."""
    units = model.placement
    own = {UnitName(name): usec for name, usec in times if name}
    for name in own:
        if name not in units:
            raise NoSuchObjectError(f"'{name}' is not an annotated unit of this cluster; check its name")
    return {unit: usec for name, usec in times if not name for unit in units} | own


def _assumptions(model: ClusterModel) -> Iterator[str]:
    units = model.placement
    yield "Every start and stop succeeds, and only the dependencies in [X-Synod] count."
    for verb, known in (("start", model.start_usec), ("stop", model.stop_usec)):
        if count := sum(unit not in known for unit in units):
            span = format_span(Usec(JOB_USEC))
            yield f"A {verb} takes {span} for {count} of {len(units)} units; set it with --{verb}-time."
    if any(row.fences for row in model.state.nodes.values()):
        span = format_span(Usec(model.fence_usec))
        yield f"Fence devices work in every failure, and take {span}; set that with --fence-time."
    if any(unit.startswith("synod-ocf-promoted@") for unit in units):
        yield "No OCF resource agent runs, so promotion scores do not change."
