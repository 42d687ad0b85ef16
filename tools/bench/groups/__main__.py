# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-groups``: process groups and corosync's CPG deliver the same messages, and lose a node.

Prints a table and, as the last line, one JSON object, whose ratios are above 1 where Synod is better. The
exit status is 0, or as in synodctl(1) after a failure.
"""

import argparse
import sys
from collections.abc import Iterator
from typing import Final

from bench.groups.systems import PEER, Corosync, Ours, System
from harness import chart, command, peers
from harness.cluster import NODES, boot
from harness.results import OURS, Comparison, Measure, last_line

SMALL: Final = Measure(name="throughput_64", text="64 bytes, not durable", unit="1/s", goal=">= 1.5")
LARGE: Final = Measure(name="throughput_1k", text="1 KiB, not durable", unit="1/s", goal=">= 1")
LATENCY: Final = Measure(name="latency", text="from send to own delivery", unit="ms")
VIEW_CHANGE: Final = Measure(name="view_change", text="from power loss to change", unit="s", goal=">= 2")

_NOTES: Final = """\
A ratio above 1 means that Synod is better. Both systems encrypt, keep messages only in memory, and have
their default timeouts. Synod delivers a message when all nodes have it; corosync's agreed order does not
wait for that. Synod's client is in Python, corosync's in C; both make one call for each message. Throughput
is counted at the slowest of three members, with one sender or three, whichever is faster. Latency is the
mean over all three nodes as the sender. All nodes share the processors of one computer."""


class Figures(Comparison):
    """The results."""

    title = "Process groups"
    measures = (SMALL, LARGE, LATENCY, VIEW_CHANGE)
    systems = (OURS, PEER)
    baseline = PEER
    compared = (OURS,)
    show = staticmethod(lambda value: f"{value:,.0f}" if value >= 100 else f"{value:.2f}")

    def ratio(self, measure: Measure, system: str = "") -> float | None:
        """Return Synod's rate divided by corosync's, or corosync's time divided by Synod's."""
        ratio = super().ratio(measure, system)
        return 1 / ratio if ratio and measure in (LATENCY, VIEW_CHANGE) else ratio


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser(
        "bench-groups", "How fast process groups are.", "bench", release=peers.RELEASE
    )
    parser.add_argument("--rounds", type=command.positive, default=3, help="runs of each kind (default: 3)")
    parser.add_argument("--seconds", type=command.positive, default=3, help="length of a run (default: 3)")
    return command.run(parser, _measure)


def _measure(options: argparse.Namespace) -> int:
    figures = Figures()
    peers.announce(options.release, (PEER,), PEER)
    with (
        boot("bgo", release=options.release, deb=options.deb) as ours,
        boot("bgc", release=options.release, packages=(PEER,)) as theirs,
    ):
        systems = Ours(ours), Corosync(theirs, options.output)
        for number in range(options.rounds):
            for system in systems:
                for measure, value in _run_round(system, NODES[number % len(NODES)], options.seconds):
                    figures.add(measure, system.name, value)
                    text = f"{measure.name:<13} {system.name:<8} {value:10.2f} {measure.unit}"
                    print(f"round {number + 1} of {options.rounds}: {text}", flush=True)
    print("", *figures.table(), "", _NOTES, sep="\n")
    print(f"chart: {chart.save(chart.dots(figures), options.output / 'groups.svg')}")
    print(last_line("groups", figures.flat("{}_{}", 3), figures.ratios(figures.measures, 2)), flush=True)
    return 0


def _run_round(system: System, node: str, seconds: int) -> Iterator[tuple[Measure, float]]:
    for measure, size in ((SMALL, 64), (LARGE, 1024)):
        senders = _only(node, "send"), ["send"] * len(NODES)
        yield measure, max(system.rate(modes, size, seconds) for modes in senders)
    yield LATENCY, sum(1000 / system.rate(_only(one, "ping"), 64, 1) for one in NODES) / len(NODES)
    yield VIEW_CHANGE, system.view_change(node)


def _only(node: str, mode: str) -> list[str]:
    return [mode if one == node else "listen" for one in NODES]


if __name__ == "__main__":
    sys.exit(main())
