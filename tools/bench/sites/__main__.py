# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-sites``: injects the same faults into the sites of Synod and of booth, and moves a ticket.

Prints two tables and, as the last line, one JSON object. The exit status is 1 if Synod's units ran at two
sites at once or a fault had an unexpected outcome, as in synodctl(1) after a failure, and otherwise 0.
"""

import argparse
import statistics
import sys
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from bench.sites import trial
from bench.sites.booth import PACKAGES, PEER, Booth
from harness import chart, command, jobs, peers
from harness.results import OURS, Comparison, Measure, last_line, table
from harness.sites.ours import Ours
from harness.sites.testbed import EXPIRY_SEC, OTHER, ROUND_TRIP_SEC, STOP_SEC, TICKET

FAILOVER: Final = Measure(name="failover", text="last renewal to grant elsewhere", unit="s", goal=">= 0.9")
MOVE: Final = Measure(name="move_overhead", text="planned move, without the jobs", unit="s", goal="<= 1 s")

_NOTES: Final = f"""\
Times are seconds, and the ratio is booth's time divided by Synod's. The expiry is {EXPIRY_SEC} s, a round
trip between sites takes {ROUND_TRIP_SEC * 1000:g} ms, and each of two units needs {STOP_SEC} s to stop.
Both systems run at the same time on one computer. Synod's sites have three nodes. booth's have one, with
Pacemaker, loss-policy=stop and no fence device. booth has acquire-after=0; a higher value gives the units
time to stop, and delays the failover by as much. Nothing restarts a killed or frozen daemon of either
system, although systemd or Pacemaker normally would. Overlaps after such a fault, or with hanging stops,
last until the benchmark ends the fault. The clock of a move starts before synodctl is executed."""


class Figures(Comparison):
    """The times."""

    title = "Tickets between sites"
    measures = (FAILOVER, MOVE)
    systems = (OURS, PEER)
    baseline = OURS
    compared = (PEER,)
    show = staticmethod("{:.2f}".format)


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser(
        "bench-sites", "How tickets survive faults.", "bench", release=peers.RELEASE
    )
    parser.add_argument("--rounds", type=command.positive, default=3, help="runs of each kind (default: 3)")
    parser.add_argument("--kinds", default="", help="comma-separated kinds of faults (default: all)")
    return command.run(parser, _measure)


def _measure(options: argparse.Namespace) -> int:
    kinds = command.select(trial.KINDS, options.kinds, "kind of fault") * options.rounds
    figures, results = Figures(), {OURS: [], PEER: []}
    peers.announce(options.release, PACKAGES, PEER, "pacemaker")
    with (
        Ours.boot("bso", release=options.release, deb=options.deb) as ours,
        Booth.boot("bsb", release=options.release, packages=PACKAGES) as booth,
        ThreadPoolExecutor() as pool,  # a trial mostly waits, so both systems run it at the same time
    ):
        ours.set_up()
        booth.set_up()
        waits = [_move(ours) for _ in range(2 * options.rounds)]
        for number, kind in enumerate(kinds, start=1):
            for name, result in zip(results, pool.map(trial.run, (ours, booth), (kind, kind)), strict=True):
                results[name].append(result)
                if result.failover_sec is not None:
                    figures.add(FAILOVER, name, result.failover_sec)
                print(f"fault {number} of {len(kinds)}: {name}: {_describe(result)}", flush=True)
        problems = ["units ran at both sites"] if ours.overlap_sec() else []
    problems += [_describe(one) for one in results[OURS] if one.kind.expected not in (None, one.outcome)]
    for one in waits:
        figures.add(MOVE, OURS, sum(one.values()))
    columns = (
        "fault",
        "system",
        "runs:d",
        "kept running:d",
        "failed over:d",
        "resets:d",
        "overlaps:d",
        "longest overlap:.2f",
    )
    print("", *table(columns, _rows(results)), "", *figures.table(), "", _NOTES, sep="\n")
    medians = [f"{job} {statistics.median(one[job] for one in waits):.2f}" for job in waits[0]]
    print(f"median wait before each job of a move: {', '.join(medians)}")
    print(f"chart: {chart.save(chart.dots(figures), options.output / 'sites.svg')}")
    for problem in problems:
        print(f"FAILED: {OURS}: {problem}")
    counts = {
        "faults": len(kinds),
        "overlaps": _overlaps(results[OURS]),
        "overlaps_booth": _overlaps(results[PEER]),
    }
    print(last_line("sites", counts | figures.flat("{}_{}", 3), figures.ratios([FAILOVER], 2)), flush=True)
    return 1 if problems else 0


def _move(ours: Ours) -> dict[str, float]:
    holder = ours.settle()
    argv = (*jobs.TIMED, "synodctl", "ticket", "move", TICKET, OTHER[holder])
    return ours.move_waits(OTHER[holder], int(ours.cluster.ok(ours.nodes[holder][0], *argv)))


def _describe(result: trial.Result) -> str:
    grant = "" if result.failover_sec is None else f"; granted after {result.failover_sec:.2f} s"
    overlap = f"; OVERLAP of {result.overlap_sec:.2f} s" if result.overlap_sec else ""
    return f"{result.kind.text}: the units {result.outcome}{grant}{overlap}"


def _overlaps(results: Sequence[trial.Result]) -> int:
    return sum(result.overlap_sec > 0 for result in results)


def _rows(results: Mapping[str, Sequence[trial.Result]]) -> Iterator[tuple[object, ...]]:
    for kind in trial.KINDS:
        for name, every in results.items():
            if found := [result for result in every if result.kind is kind]:
                count = [one.outcome for one in found].count
                yield (
                    kind.text if name == OURS else "",
                    name,
                    len(found),
                    count(trial.Outcome.KEPT_RUNNING),
                    count(trial.Outcome.FAILED_OVER),
                    sum(one.resets for one in found),
                    _overlaps(found),
                    max(one.overlap_sec for one in found) or None,
                )


if __name__ == "__main__":
    sys.exit(main())
