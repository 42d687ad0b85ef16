# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-ordering``: the same units start on one node with plain systemd, and spread over three.

Prints a table and, as the last line, one JSON object; the chart goes to build/bench/. Exit status 0 when
everything could be measured, those of synodctl(1) otherwise. The lab goes down whatever happens, also on
SIGTERM and Ctrl-C; what a SIGKILL leaves is removed by the next run.
"""

import argparse
import signal
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from bench.ordering import chart, idle
from bench.ordering.figures import (
    CHAIN,
    FAN,
    GATED,
    PROVIDER_DOWN,
    PROVIDER_UP,
    STANDING,
    SYSTEMS,
    Figures,
    Idle,
    Measure,
    result,
    table,
)
from bench.ordering.shapes import NODES, Shape, Unit, chain, fan
from bench.ordering.testbed import ALONE, Testbed
from synod.base.errors import SynodError
from synod.lab.cluster import Lab

RELEASE: Final = "bookworm"
_LAB: Final = "bor"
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
    parser = argparse.ArgumentParser(prog="make bench-ordering", description="What a dependency costs.")
    parser.add_argument("--rounds", type=_positive, default=15, help="runs of each kind (default: 15)")
    parser.add_argument("--deb", type=Path, required=True, help="package of Synod")
    parser.add_argument("--output", type=Path, default=Path("build/bench"), help="where the chart goes")
    options = parser.parse_args()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, frame: sys.exit(128 + number))
    begin, figures = time.monotonic(), Figures()
    try:
        with Lab(_LAB) as lab:
            lab.up(nodes=len((*NODES, ALONE)), release=RELEASE, deb=options.deb)
            testbed = Testbed(lab)
            testbed.set_up()
            testbed.install([unit for shape in SHAPES.values() for unit in shape.units])
            testbed.write(ALONE, {unit.name: unit.alone() for unit in (_GATE, _GATED)})
            for system in SYSTEMS:
                testbed.start(system, _BASE)
            for number in range(options.rounds):
                _run_round(testbed, figures, f"round {number + 1} of {options.rounds}")
            seen = idle.measure(testbed)
    except SynodError as error:
        print(f"bench-ordering: {error}", file=sys.stderr)
        return int(error.exit_status)
    _report(figures, seen, options.output, time.monotonic() - begin)
    return 0


def _run_round(testbed: Testbed, figures: Figures, title: str) -> None:
    """Start each shape once on either system."""
    for measure, shape in SHAPES.items():
        shapes = dict.fromkeys(SYSTEMS, shape)
        if measure is PROVIDER_UP:
            shapes[GATED] = Shape(units=(_GATED,))
        for system, started in shapes.items():
            testbed.rest(system, started)
            seconds = testbed.start(system, started.last)
            figures.add(measure, system, seconds)
            print(f"{title}: {measure.name:<13} {system:<8} {1000 * seconds:8.1f} ms", flush=True)


def _report(figures: Figures, seen: Idle, output: Path, took: float) -> None:
    """Print and draw what was seen."""
    print()
    print(*table(figures), "", *seen.lines(), _NOTES, sep="\n")
    output.mkdir(parents=True, exist_ok=True)
    picture = output / "ordering.svg"
    picture.write_text(chart.render(figures), encoding="utf-8")
    print(f"chart: {picture}; all of it took {took:.0f} s")
    print(result(figures, seen), flush=True)


def _positive(text: str) -> int:
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError("at least 1")
    return number


if __name__ == "__main__":
    sys.exit(main())
