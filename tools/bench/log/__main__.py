# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-log``: the embedded log and etcd commit the same entries in turn, and lose their leader.

The embedded log is timed on the code path of the agent. Without Debian's etcd, the tool prints a notice and
times only that.

Prints a table and, as the last line, one JSON object; the chart goes to build/bench/. The exit status is 0,
or as in synodctl(1) after a failure. The hosts are also removed on SIGTERM and Ctrl-C; after a SIGKILL, the
next run removes them.
"""

import sys
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from bench.log import etcd
from bench.log.figures import GAP, PAUSE, PROPOSERS, Figures, p50, p99, throughput
from bench.log.hosts import make_hosts
from bench.log.ours import Ours
from bench.log.system import System
from bench.log.workload import ENTRY_BYTES
from harness import chart, command, peers
from harness.results import Measure
from synod.base.errors import SynodError

_NOTES: Final = f"""\
Each has three machines with a network of their own. Every connection is TLS with certificates of both sides;
all logs are on one file system, and synced with fdatasync(2) before anything is acknowledged. An entry has
{ENTRY_BYTES} bytes. Proposers are on the leader's machine; the gap is seen by one on another. Runs alternate
on one computer, whose processors all of them share."""


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser("bench-log", "How fast the ordered log is.", "bench")
    parser.add_argument("--rounds", type=command.positive, default=3, help="runs of each kind (default: 3)")
    parser.add_argument("--seconds", type=float, default=3.0, help="length of a run (default: 3)")
    peers.add_option(parser)
    return command.run(parser, lambda got: _measure(got.rounds, got.seconds, got.release, got.output))


def _measure(rounds: int, seconds: float, release: str, output: Path) -> int:
    begin, absence = time.monotonic(), ""
    figures = Figures()
    with ExitStack() as stack:
        systems: list[System] = [Ours(stack.enter_context(make_hosts("blo")))]
        try:
            server = etcd.program(release)
            systems.append(etcd.Etcd(stack.enter_context(make_hosts("ble")), server))
        except SynodError as error:
            absence = str(error)
            print(f"etcd is not measured: {absence}", flush=True)
        for system in systems:
            system.start()
        for number in range(rounds):
            for proposers in PROPOSERS:
                for system in systems:
                    seen = system.load(proposers, seconds)
                    for measure, key in ((throughput, "throughput"), (p50, "p50"), (p99, "p99")):
                        figures.add(measure(proposers), system.name, seen[key])
                    _print_progress(number, rounds, throughput(proposers), system.name, seen["throughput"])
            for measure, look in ((PAUSE, System.pause), (GAP, System.gap)):
                for system in systems:
                    seconds_without = look(system)
                    figures.add(measure, system.name, seconds_without)
                    _print_progress(number, rounds, measure, system.name, seconds_without)
    print("", *figures.table(), "", _NOTES, sep="\n")
    for system in systems:
        print(f"{system.name} is driven {system.driven}.")
    picture = chart.save(chart.dots(figures), output / "log.svg")
    print(f"chart: {picture}; all of it took {time.monotonic() - begin:.0f} s")
    print(figures.result({"etcd_absent": absence} if absence else {}), flush=True)
    return 0


def _print_progress(number: int, rounds: int, measure: Measure, system: str, value: float) -> None:
    text = f"round {number + 1} of {rounds}: {measure.name:<13} {system:<6} {value:9.2f} {measure.unit}"
    print(text, flush=True)


if __name__ == "__main__":
    sys.exit(main())
