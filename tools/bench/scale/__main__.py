# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-scale``: measures a large cluster, against serf and an earlier build with a full mesh.

Prints tables and, as the last line, one JSON object; the charts go to build/bench/. The exit status is 0 if
everything was measured and Synod declared no busy node lost. If a part fails, the other parts still run,
and the missing ratios are null. docs/measurements.md has the figures. The keys are:

- idle: the cluster grows to 8 nodes and then to its full size. At each size it rests for 60 s and is
  measured for 20 s. CPU time comes from the control groups of the agent and the watchdog, so PID 1 is not
  included. Packets include TCP acknowledgements and ARP.
- detection: serf runs beside Synod, so both observe the same power losses. The time ends with the last
  node's journal record. The ratio is that of idle children; one with an exclusive unit and a parent are
  separate.
- reattach: the parent with the most children loses its power. Each child logs the loss, and its new parent.
- busy: a third of the nodes, among them the leader, run a busy loop for each processor. A false accusation
  is a node that any node held to be lost; the leader's suspicions are counted separately. The agent has
  Nice=-15, and serf the default priority.
- simulation: the time that the simulator needs for 1,000 satellites. It runs only if it is named.

Containers share their processors, so the machine must be otherwise idle. The full mesh would overload it,
and stops growing earlier.
"""

import argparse
import contextlib
import os
import sys
import time
from collections.abc import Iterator
from enum import Enum
from pathlib import Path
from typing import Final

from bench.scale import idle, trials
from bench.scale.figures import DETECTION, DETECTION_HOLDER, OLD, SERF, SMALL, Figures, Kind
from bench.scale.testbed import Testbed
from harness import builds, chart, command, peers
from harness.cluster import boot
from harness.results import OURS
from synod.base.errors import SynodError, UsageError
from synod.lab import process

Key = Enum("Key", "idle detection busy reattach simulation")
_DEFAULT_KEYS: Final = "idle,detection,busy,reattach"
_SIMULATION: Final = ("soak.scale", "1005", "300", "--shared")
"""Five voters, 1,000 satellites that share a replica, and 300 units."""
_SIMULATION_SEC: Final = 3600.0
"""Three times the goal, so that a run that misses it still has a figure."""
_SIZES: Final = (SMALL, 24, 36)
"""The sizes at which the old build is measured on the way to the full size."""
_LOAD_MAX: Final = 0.6
"""The share of all processors that an idle cluster may need. Joining needs much more."""
_PANELS: Final = {
    "cpu_percent": "% of a processor",
    "packets_per_s": "packets per second",
    "rss_mb": "MB of memory",
}
_NOTES: Final = f"""\
All systems have their default settings. {OLD} is Synod with a stream between every two nodes; its children
are its nodes without a vote. A parent is a voter other than the leader, and a holder is a child that runs
an exclusive unit. A cost is the median over the nodes of a kind. CPU includes the watchdog's process.
If this machine cannot run {OLD} at the full size, the ratios use its largest size, and are too low."""


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser(
        "bench-scale", "What a large cluster costs.", "bench", release=peers.RELEASE
    )
    parser.add_argument("--nodes", type=command.positive, default=48, help="nodes to boot (default: 48)")
    parser.add_argument("--keys", default="", help=f"what to measure (default: {_DEFAULT_KEYS})")
    parser.add_argument(
        "--rounds",
        type=command.positive,
        default=5,
        help="power losses of idle children (default: 5); parents have half as many",
    )
    parser.add_argument(
        "--seconds",
        type=command.positive,
        default=20,
        help="length of an idle measurement (default: 20); nodes are busy twice as long",
    )
    return command.run(parser, _measure)


def _measure(options: argparse.Namespace) -> int:
    begin, keys = time.monotonic(), command.select(list(Key), options.keys or _DEFAULT_KEYS, "key")
    if options.nodes < SMALL:
        raise UsageError(f"{options.nodes} nodes have too few children; try NODES={SMALL} or more")
    figures, errors = Figures(options.nodes), list[SynodError]()
    if set(keys) - {Key.simulation}:
        with _part(OURS, errors), _boot(options, OURS) as testbed:
            if Key.idle in keys:
                _measure_costs(testbed, figures, OURS, options.seconds)
            if set(keys) - {Key.simulation, Key.idle}:
                _inject_faults(testbed, figures, keys, options)
    if Key.idle in keys:
        with _part(OLD, errors), _boot(options, OLD) as testbed:
            _measure_costs(testbed, figures, OLD, options.seconds)
        figures.more[f"{OLD}_nodes"] = figures.largest(OLD)
    if Key.simulation in keys:
        with _part("the simulation", errors):
            _simulate(figures)
    for lines in figures.tables():
        print("", *lines, sep="\n")
    print("", _NOTES, *(f"chart: {path}" for path in _draw(figures, options.output)), sep="\n")
    print(f"all of it took {time.monotonic() - begin:.0f} s", figures.result(), sep="\n", flush=True)
    if errors:
        raise errors[0]
    return 1 if figures.more["false_accusations"] else 0


@contextlib.contextmanager
def _part(name: str, errors: list[SynodError]) -> Iterator[None]:
    print(f"measuring {name}", flush=True)
    try:
        yield
    except SynodError as error:
        print(f"the figures of {name} are incomplete: {error}", flush=True)
        errors.append(error)


@contextlib.contextmanager
def _boot(options: argparse.Namespace, system: str) -> Iterator[Testbed]:
    """Boot the nodes with one of the two builds. Their names, addresses and base image are the same."""
    deb = options.deb if system == OURS else builds.package_of(system, options.output)
    with boot("bsc", options.nodes, release=options.release, deb=deb, packages=(SERF,)) as cluster:
        yield Testbed(cluster, has_tiers=system == OURS)


def _measure_costs(testbed: Testbed, figures: Figures, system: str, seconds: int) -> None:
    smaller = [size for size in (_SIZES if system == OLD else (SMALL,)) if size < figures.nodes]
    for size in (*smaller, figures.nodes):
        needed = figures.expected_processors(system, size)
        if needed > _LOAD_MAX * len(os.sched_getaffinity(0)):
            print(f"idle: {size} nodes would need {needed:.1f} processors, and are not measured", flush=True)
            break
        testbed.grow(size)
        for kind, costs in idle.measure_kinds(testbed, seconds).items():
            figures.add_costs(kind, system, size, costs)
            cost = figures.costs[kind, system, size]
            text = f"{cost.cpu_percent:.2f} % CPU, {cost.packets_per_s:.1f} packets/s, {cost.rss_mb:.1f} MB"
            print(f"idle: {size} nodes, {kind}: {text}", flush=True)
    if system == OURS:
        with testbed.holder() as node:
            cost = idle.measure(testbed.cluster, [node], seconds / 2)[node]
            figures.add_costs(Kind.HOLDER, system, figures.nodes, [cost])


def _inject_faults(testbed: Testbed, figures: Figures, keys: list[Key], options: argparse.Namespace) -> None:
    testbed.grow(options.nodes)
    peers.announce(options.release, (SERF,), SERF)
    testbed.start_serf()
    if Key.detection in keys:
        children = testbed.nodes(Kind.CHILD)
        for number in range(options.rounds):
            trials.lose_power(testbed, figures, DETECTION, children[number % len(children)])
        with testbed.holder() as node:
            trials.lose_power(testbed, figures, DETECTION_HOLDER, node)
    if Key.reattach in keys:
        for _ in range(max(1, options.rounds // 2)):
            trials.lose_parent(testbed, figures)
    if Key.busy in keys:  # last, because both systems lengthen their timeouts on a node that was slow
        trials.keep_busy(testbed, figures, 2 * options.seconds)


def _simulate(figures: Figures) -> None:
    begin, argv = time.monotonic(), (sys.executable, "-B", "-m", *_SIMULATION)
    print(process.run(argv, what="simulate 1,000 satellites", timeout=_SIMULATION_SEC), end="")
    figures.more["simulation_s"] = round(time.monotonic() - begin)


def _draw(figures: Figures, output: Path) -> Iterator[Path]:
    if figures.costs:
        panels = {
            f"{kind}: {unit}": figures.curves(kind, field)
            for field, unit in _PANELS.items()
            for kind in (Kind.LEADER, Kind.CHILD)
        }
        yield chart.save(chart.curves("The cost of an idle node", "nodes", panels), output / "scale.svg")
    if figures.values:
        yield chart.save(chart.dots(figures), output / "scale-detection.svg")


if __name__ == "__main__":
    sys.exit(main())
