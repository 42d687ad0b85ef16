# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-phases``: every fault in every phase of a dependency, on real nodes.

Prints a table, what was wrong, and as the last line one JSON object; the cells go to
build/faults-phases/cells.jsonl, with the journals of the nodes where a cell is wrong. Exit status 1 then.
"""

import argparse
import signal
import sys
from pathlib import Path

from conformance.runner import form
from faults.phases import record
from faults.phases.cells import FAULTS, NODES, Fault
from faults.phases.record import Cell
from faults.phases.runner import Runner
from synod.base.errors import SynodError
from synod.lab.cluster import Lab


def main() -> int:
    """Play what the command line asks for."""
    parser = argparse.ArgumentParser(prog="make faults-phases", description="Faults in every phase.")
    parser.add_argument("--faults", default="", help="only these, by name and separated by commas")
    parser.add_argument("--release", default="trixie", help="of the nodes (default: trixie)")
    parser.add_argument("--deb", type=Path, required=True, help="package of Synod")
    parser.add_argument("--output", type=Path, default=Path("build/faults-phases"),
                        help="where the record goes")  # fmt: skip
    options = parser.parse_args()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, frame: sys.exit(128 + number))
    known = {fault.name: fault for fault in FAULTS}
    names = options.faults.split(",") if options.faults else list(known)
    if unknown := [name for name in names if name not in known]:
        parser.error(f"no fault '{unknown[0]}'; there are {', '.join(known)}")
    try:
        found = _record([known[name] for name in names], options.release, options.deb, options.output)
    except SynodError as error:
        print(f"faults-phases: {error}", file=sys.stderr)
        return int(error.exit_status)
    print(record.result(found), flush=True)
    return 1 if any(cell.wrong for cell in found) else 0


def _record(faults: list[Fault], release: str, deb: Path, output: Path) -> list[Cell]:
    output.mkdir(parents=True, exist_ok=True)
    found: list[Cell] = []
    with Lab("phases") as lab, (output / "cells.jsonl").open("w", encoding="utf-8") as file:
        lab.up(nodes=3, release=release, deb=deb, on_reset="boot")
        runner = Runner(lab)
        form(lab)
        runner.install()
        print(record.head(), flush=True)
        for fault in faults:
            cells = record.cells_of(fault, runner.run(fault))
            print(record.row(cells), flush=True)
            print(*(cell.line() for cell in cells), sep="\n", file=file, flush=True)
            wrong = [f"  {cell.phase.text}: {text}" for cell in cells for text in cell.wrong]
            print(*wrong, sep="\n", end="\n" if wrong else "", flush=True)
            for node in NODES if wrong else ():
                (output / f"{fault.name}-{node}.txt").write_text(runner.journal_text(node), encoding="utf-8")
            found += cells
    return found


if __name__ == "__main__":
    sys.exit(main())
