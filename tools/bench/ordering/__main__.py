# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-ordering``: times the same starts on one node with plain systemd, and on three with Synod.

The tool guards against regressions: the exit status is 1 if a start costs more than in the last release, by
the limits in figures.py, and as in synodctl(1) if the run fails. Prints tables and, as the last line, one
JSON object; the chart goes to build/bench/. The labs are also removed on SIGTERM and Ctrl-C; after a
SIGKILL, the next run removes them.
"""

import argparse
import sys
import time
from collections.abc import Mapping
from typing import Final

from bench.ordering import costs, idle, units
from bench.ordering.figures import (
    CHAIN,
    FAN,
    GATED,
    GUARDED,
    PROVIDER_DOWN,
    PROVIDER_UP,
    STANDING,
    SYSTEMS,
    Figures,
)
from bench.ordering.shapes import Shape, Unit, chain, fan
from bench.ordering.units import ALONE
from harness import builds, chart, command
from harness.cluster import NODES, Cluster, boot
from harness.results import OURS, Measure

_PAIR: Final = chain("pair", 2)
_BASE: Final = Unit(name="base.service", node=NODES[0])
_USER: Final = Unit(name="user.service", node=NODES[1], needs=(_BASE.name,), is_exclusive=False)
_GATE: Final = Unit(name="gate.service", node=ALONE, remains=False)
_GATED: Final = Unit(name="gated.service", node=ALONE, needs=(_PAIR[0].name, _GATE.name))
SHAPES: Final[Mapping[Measure, Shape]] = {
    PROVIDER_DOWN: Shape(units=_PAIR),
    PROVIDER_UP: Shape(units=_PAIR, up=(_PAIR[0].name,)),
    STANDING: Shape(units=(_BASE, _USER), up=(_BASE.name,)),
    CHAIN: Shape(units=chain("chain", 20)),
    FAN: Shape(units=fan("fan", 50)),
}
_NOTES: Final = """\
The time is that of "systemctl start" for the unit that needs all others, where it belongs; it is active
then. All units are oneshots that run /bin/true. With Synod a unit and what it needs are on different nodes,
and each start is a new decision: nothing is placed beforehand. With Instances=all there is none, and what is
left is the cost of the dependency. "gated" is plain systemd with a /bin/true in the place of the gate, which
an exclusive unit passes. Runs alternate on one computer, whose processors the nodes share."""


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser("bench-ordering", "What a dependency costs.", "bench", release="bookworm")
    parser.add_argument("--rounds", type=command.positive, default=15, help="runs of each (default: 15)")
    return command.run(parser, _measure)


def _measure(options: argparse.Namespace) -> int:
    begin, figures = time.monotonic(), Figures()
    every = [unit for shape in SHAPES.values() for unit in shape.units]
    last_release = builds.package_of(builds.LAST_RELEASE, options.output)
    with boot("bor", len((*NODES, ALONE)), release=options.release, deb=options.deb) as cluster:
        cluster.ask_sec, cluster.wait_sec = 60.0, 120.0  # an agent is busy for long with 1,000 new units
        units.set_up_alone(cluster, [*every, _GATE, _GATED])
        units.set_up(cluster, every)
        with boot("boo", release=options.release, deb=last_release) as older:
            units.set_up(older, every)
            clusters = {builds.LAST_RELEASE: older, OURS: cluster}
            used = costs.measure(clusters, {start: SHAPES[start] for start in GUARDED}, options.rounds)
        for system in SYSTEMS:
            units.start(cluster, system, _BASE)
        for number in range(options.rounds):
            _run_round(cluster, figures, f"round {number + 1} of {options.rounds}")
        seen = idle.measure(cluster)
    print("", *figures.table(), "", *used.table(), "", *seen.lines(), _NOTES, sep="\n")
    picture = chart.save(chart.dots(figures), options.output / "ordering.svg")
    print(f"chart: {picture}; all of it took {time.monotonic() - begin:.0f} s")
    for text in used.regressions():
        print(f"bench-ordering: {text}", file=sys.stderr)
    print(figures.result(seen, used), flush=True)
    return 1 if used.regressions() else 0


def _run_round(cluster: Cluster, figures: Figures, title: str) -> None:
    """Start each shape once on either system."""
    for measure, shape in SHAPES.items():
        shapes = dict.fromkeys(SYSTEMS, shape)
        if measure is PROVIDER_UP:
            shapes[GATED] = Shape(units=(_GATED,))
        for system, started in shapes.items():
            units.stop(cluster, system, started)
            seconds = units.start(cluster, system, started.last)
            figures.add(measure, system, seconds)
            print(f"{title}: {measure.name:<13} {system:<8} {1000 * seconds:8.1f} ms", flush=True)


if __name__ == "__main__":
    sys.exit(main())
