# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-phases``: injects every fault in every phase of a dependency, on real nodes.

Prints the violations, a table, and as the last line one JSON object. The cells go to
build/faults-phases/cells.jsonl. After a violation the nodes' journals are saved beside it, and the exit
status is 1.
"""

import argparse
import sys

from faults.phases import record
from faults.phases.cells import FAULTS, NODES
from faults.phases.record import Cell
from faults.phases.runner import Runner
from harness import command
from harness.cluster import boot, join_all


def main() -> int:
    """Run the faults that the command line names."""
    parser = command.make_parser(
        "faults-phases", "Faults in every phase.", "faults-phases", release="trixie"
    )
    parser.add_argument("--faults", default="", help="only these, by name and separated by commas")
    return command.run(parser, _record)


def _record(options: argparse.Namespace) -> int:
    faults, output = command.select(FAULTS, options.faults, "fault"), options.output
    found: list[Cell] = []
    with (
        boot("phases", release=options.release, deb=options.deb, on_reset="boot") as cluster,
        (output / "cells.jsonl").open("w", encoding="utf-8") as file,
    ):
        cluster.wait_sec = 60.0
        join_all(cluster)
        runner = Runner(cluster)
        runner.install()
        for fault in faults:
            cells = record.cells_of(fault, runner.run(fault))
            print(*(cell.line() for cell in cells), sep="\n", file=file, flush=True)
            wrong = [f"  {cell.phase.text}: {text}" for cell in cells for text in cell.wrong]
            print(f"{fault.text}: {'WRONG' if wrong else 'good'}", *wrong, sep="\n", flush=True)
            for node in NODES if wrong else ():
                (output / f"{fault.name}-{node}.txt").write_text(runner.journal_text(node), encoding="utf-8")
            found += cells
    print("", *record.table(found), record.result(found), sep="\n", flush=True)
    return 1 if any(cell.wrong for cell in found) else 0


if __name__ == "__main__":
    sys.exit(main())
