# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-log``: the embedded log and etcd take the same entries in turn, and lose their leader.

Prints a table and, as the last line, one JSON object; the chart goes to build/bench/. Exit status 0 when
everything could be measured, 1 otherwise, those of synodctl(1) when it could not begin. Where Debian's etcd
cannot be had, it says so and measures the embedded log alone. Everything goes down whatever happens, also
on SIGTERM and Ctrl-C; what a SIGKILL leaves is removed by the next run.
"""

import argparse
import signal
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from bench.log import chart, etcd
from bench.log.figures import GAP, PAUSE, PROPOSERS, Figures, Measure, p50, p99, result, table, throughput
from bench.log.hosts import make_hosts
from bench.log.ours import Ours
from bench.log.system import System
from bench.log.workload import ENTRY_BYTES
from synod.base.errors import SynodError

_NOTES: Final = f"""\
Each has three machines with a network of their own. Every connection is TLS with certificates of both sides;
all logs are on one file system, and synced with fdatasync(2) before anything is acknowledged. An entry has
{ENTRY_BYTES} bytes. Proposers are on the leader's machine; the gap is seen by one on another. Runs alternate
on one computer, whose processors all of them share."""


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(prog="make bench-log", description="How fast the ordered log is.")
    parser.add_argument("--rounds", type=_positive, default=3, help="runs of each kind (default: 3)")
    parser.add_argument("--seconds", type=float, default=3.0, help="length of a run (default: 3)")
    parser.add_argument("--output", type=Path, default=Path("build/bench"), help="where the chart goes")
    options = parser.parse_args()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, frame: sys.exit(128 + number))
    try:
        return _measure(options.rounds, options.seconds, options.output)
    except SynodError as error:
        print(f"bench-log: {error}", file=sys.stderr)
        return int(error.exit_status)


def _measure(rounds: int, seconds: float, output: Path) -> int:
    begin, absence = time.monotonic(), ""
    figures = Figures()
    with ExitStack() as stack:
        systems: list[System] = [Ours(stack.enter_context(make_hosts("blo")))]
        try:
            server = etcd.program(output / "etcd")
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
    _report(figures, systems, absence, output, time.monotonic() - begin)
    return 0


def _print_progress(number: int, rounds: int, measure: Measure, system: str, value: float) -> None:
    text = f"round {number + 1} of {rounds}: {measure.name:<13} {system:<6} {value:9.2f} {measure.unit}"
    print(text, flush=True)


def _report(figures: Figures, systems: list[System], absence: str, output: Path, took: float) -> None:
    """Print and draw what was seen."""
    print()
    for line in table(figures):
        print(line)
    print(f"\n{_NOTES}")
    for system in systems:
        print(f"{system.name} is driven {system.driven}.")
    output.mkdir(parents=True, exist_ok=True)
    picture = output / "log.svg"
    picture.write_text(chart.render(figures), encoding="utf-8")
    print(f"chart: {picture}; all of it took {took:.0f} s")
    print(result(figures, {"etcd_absent": absence} if absence else {}), flush=True)


def _positive(text: str) -> int:
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError("at least 1")
    return number


if __name__ == "__main__":
    sys.exit(main())
