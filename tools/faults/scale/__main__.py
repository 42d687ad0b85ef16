# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-crowd``: checks that a large number of units resets no node and disturbs no unit.

Prints a table and, as the last line, one JSON object. Stops with exit status 1 after the first event that
leaves something wrong. The journals of the nodes go to build/faults-crowd/.
"""

import argparse
import sys
from typing import Final

from faults.scale.events import events, run_event
from faults.scale.testbed import Testbed
from harness import command
from harness.cluster import NODES, boot, join_all
from harness.load import busy
from harness.results import last_line, table
from harness.witness import journal

SETTINGS: Final = "/etc/synod/synod.conf.d/lease.conf"


def main() -> int:
    """Run all events."""
    parser = command.make_parser(
        "faults-crowd", "Faults among many units.", "faults-crowd", release="bookworm"
    )
    parser.add_argument("--units", type=command.positive, default=1000, help="how many run (default: 1000)")
    parser.add_argument("--load", type=int, default=0, help="busy loops beside the nodes (default: 0)")
    parser.add_argument("--lease", default="", help="LeaseSec= of the nodes (default: 5)")
    return command.run(parser, _record)


def _record(options: argparse.Namespace) -> int:
    with boot("crowd", release=options.release, deb=options.deb) as cluster:
        for node in NODES if options.lease else ():
            cluster.lab.write(node, SETTINGS, f"[Cluster]\nLeaseSec={options.lease}\n")
        join_all(cluster)
        with busy(options.load):
            figures = {"load": options.load} | _run_all(Testbed(cluster, options.units, options.load))
        for node in NODES:
            text = cluster.read_journal(node, journal.text_command)
            (options.output / f"{node}.txt").write_text(text, encoding="utf-8")
    print(last_line("faults-crowd", figures), flush=True)
    return 1 if figures["wrong"] else 0


def _run_all(testbed: Testbed) -> dict[str, float]:
    figures: dict[str, float] = {"units": len(testbed.units)}
    rows = []
    for event in events(testbed):
        print(f"{event.name} ...", flush=True)
        seconds, wrong = run_event(testbed, event)
        rows.append((event.name, seconds, "; ".join(wrong) or "ok"))
        figures |= {"wrong": len(wrong), f"{event.name.replace('-', '_')}_s": round(seconds, 1)}
        if wrong:
            break
    print("\nSeconds until all units are as they should be, and every node starts units:")
    print(*table(("event", "seconds:.1f", "result"), rows), sep="\n")
    return figures


if __name__ == "__main__":
    sys.exit(main())
