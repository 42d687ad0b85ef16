# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-width``: times every verb, the bus, the Python client, a boot and a failover, by size.

Each size has a new cluster with units of the same shape, which is drawn from a seed. Prints a table and, as
the last line, one JSON object. The exit status is 1 if a row has failed or has disturbed a unit, 0 also if a
goal is missed, and as in synodctl(1) if the run could not begin.
"""

import argparse
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from itertools import filterfalse
from typing import Final

from bench.width.figures import Cost, Figures
from bench.width.rows import INSTALL, STAGES, Row, Stage
from bench.width.testbed import DIRECTORY, LIMIT_SEC, SPARE, Testbed
from harness import command
from harness.cluster import NODES, boot
from simtest import shapes
from synod.base.errors import SynodError

_GRAPHS: Final = 3
_SEED: Final = 8
"""Its shape has four kinds of unit, fans and addresses."""
_PACKAGES: Final = ("python3-prometheus-client",)
_POLL_SEC: Final = 0.25
_NOTES: Final = """\
CPU is the processor time of the client and of all nodes until they are idle again, less their idle rate.
A turn is the time for which an agent reads no socket: in its processor time, and on the wall clock, which
includes the load of this machine. Each row runs once. All nodes share the processors of one computer."""


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser("bench-width", "What every feature costs.", "bench", release="bookworm")
    parser.add_argument("--sizes", type=_sizes, default="30,300,1000", help="units (default: 30,300,1000)")
    parser.add_argument("--seed", type=int, default=_SEED, help=f"of the shape (default: {_SEED})")
    names = ",".join(stage.name for stage in (INSTALL, *STAGES))
    parser.add_argument(
        "--keys", default="", help=f"what to measure (default: {names}); the first always runs"
    )
    return command.run(parser, _measure)


def _sizes(text: str) -> list[int]:
    return sorted({command.positive(word) for word in text.replace(",", " ").split() or [text]})


def _measure(options: argparse.Namespace) -> int:
    begin, figures = time.monotonic(), Figures(options.seed, options.sizes)
    selected = command.select((INSTALL, *STAGES), options.keys, "key")
    shape = shapes.draw(options.seed, _GRAPHS)
    print(f"the shape of seed {options.seed}:", *shape, flush=True)
    for size in options.sizes:
        image = {"release": options.release, "deb": options.deb, "packages": _PACKAGES}
        with boot("bwi", len((*NODES, SPARE)), **image) as cluster:
            testbed = Testbed(cluster, shapes.units(shape, size))
            with testbed.formed():
                _run_stages(testbed, [one for one in STAGES if one in selected], size, figures)
    print("", *figures.table(), _NOTES, f"all of it took {time.monotonic() - begin:.0f} s", sep="\n")
    for problem in figures.problems():
        print(f"bench-width: {problem}", file=sys.stderr)
    print(figures.result(), flush=True)
    return 1 if figures.problems() else 0


def _run_stages(testbed: Testbed, stages: Sequence[Stage], size: int, figures: Figures) -> None:
    testbed.calibrate()
    for row in INSTALL.rows:
        figures.record(row.name, size, cost := _run(testbed, row))
        if cost.problem:
            return
    figures.idle[size] = testbed.calibrate()
    for row in (row for stage in stages for row in stage.rows):
        figures.record(row.name, size, _run(testbed, row))


def _run(testbed: Testbed, row: Row) -> Cost:
    cluster = testbed.cluster

    def shell(node: str, line: str, *arguments: str) -> tuple[int, str, str]:
        argv = ("timeout", str(LIMIT_SEC), "bash", "-o", "pipefail", "-c", f"cd {DIRECTORY}; {line}", "bash")
        done = cluster.run(node, *argv, *arguments, timeout=2 * LIMIT_SEC)
        last = (done.stderr.strip() or done.stdout.strip()).rpartition("\n")[2]
        return done.returncode, done.stdout.strip(), f"exit status {done.returncode}: {last:.200}"

    def act() -> str:
        try:
            if callable(row.action):
                row.action(testbed)
            elif (done := shell(row.node, row.action, argument))[0] not in (0, row.status):
                return done[2]
            if row.until is not None:
                cluster.wait(lambda: row.until(testbed), "the effect is complete", poll=_POLL_SEC)
        except SynodError as error:
            return str(error)
        return ""

    argument = ""
    if row.before:
        status, argument, problem = shell(NODES[0], row.before)
        if status:
            return Cost(wall=0, cpu=0, problem=problem)
        testbed.rest(0)
    staying = [node for node in NODES if node != row.ends and cluster.lab.is_on(node)]
    cost = testbed.measure(act, row.quiet_sec, is_harmless=row.until is None)
    off = ", ".join(filterfalse(cluster.lab.is_on, staying))
    return replace(cost, problem=f"{off} was switched off") if off else cost


if __name__ == "__main__":
    sys.exit(main())
