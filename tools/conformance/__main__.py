# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make conformance``: runs the matrix on one real node without a cluster, then on a cluster of three.

Prints every cell that differs, with the reason if it is intended, and as the last line one JSON object. Both
sets of outcomes go to build/conformance/. The exit status is 1 if a cell differs without a reason.
``--record`` runs only the single node, and saves the outcomes that the simulated cluster is tested against.
"""

import argparse
import itertools
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from conformance import outcome
from conformance.matrix import Cell, cells
from conformance.outcome import Outcome
from conformance.reasons import intended
from conformance.runner import run_across, run_alone
from harness import command
from harness.cluster import boot, join_all
from harness.results import last_line
from synod.base.errors import UsageError

BATCH: Final = 24
"""Cells that run at the same time: more of them would starve two processors, and leases run out."""
RECORD: Final = Path("tests/golden/conformance")


def batches(todo: Sequence[Cell]) -> Iterator[tuple[Cell, ...]]:
    """Yield what is run together."""
    left = iter(todo)
    while batch := tuple(itertools.islice(left, BATCH)):
        yield batch


def alone(release: str, todo: Sequence[Cell]) -> dict[Cell, Outcome]:
    """Run cells on one node."""
    with boot("conformance", 1, release=release) as cluster:
        results = (run_alone(cluster, batch, "node1") for batch in batches(todo))
        return {cell: found for outcomes in results for cell, found in outcomes.items()}


def across(release: str, deb: Path, todo: Sequence[Cell]) -> dict[Cell, Outcome]:
    """Run cells on a cluster."""
    with boot("conformance", release=release, deb=deb) as cluster:
        cluster.wait_sec = 120.0
        join_all(cluster)
        results = (run_across(cluster, batch) for batch in batches(todo))
        return {cell: found for outcomes in results for cell, found in outcomes.items()}


def compare(one: dict[Cell, Outcome], other: dict[Cell, Outcome], known: dict[str, Outcome]) -> int:
    """Print what differs and the sums; return how many cells do so without a reason.

    Where chance decides what one node does, the outcome that is on record will do as well as today's: what
    is bound to a unit that crashes comes back by its Restart= only if it is down before.
    """
    differing = {}
    for cell, found in other.items():
        text = outcome.difference(cell, one[cell], found)
        if text and outcome.difference(cell, known.get(cell.title, one[cell]), found):
            differing[cell] = text
    for cell, text in differing.items():
        print(f"{cell.title}: {text} ({intended(cell) or 'NO REASON'})")
    unexplained = sum(not intended(cell) for cell in differing)
    figures = {"cells": len(other), "equal": len(other) - len(differing), "unexplained": unexplained}
    print(last_line("conformance", figures))
    return unexplained


def main() -> int:
    """Run what the command line asks for."""
    parser = command.make_parser("conformance", "The matrix on real nodes.", "conformance", release="trixie")
    parser.add_argument("--kinds", default="notify,oneshot,target")
    parser.add_argument("--only", default="", metavar="TEXT", help="cells with this in their title")
    parser.add_argument("--record", action="store_true")
    return command.run(parser, _run)


def _run(options: argparse.Namespace) -> int:
    todo = tuple(cell for cell in cells(tuple(options.kinds.split(","))) if options.only in cell.title)
    if not todo:
        raise UsageError(f"no cell has '{options.only}' in its title")
    one = alone(options.release, todo)
    if options.record:
        outcome.write(RECORD / f"{options.release}.jsonl", one)
        return 0
    outcome.write(options.output / "alone.jsonl", one)
    other = across(options.release, options.deb, todo)
    outcome.write(options.output / "across.jsonl", other)
    record = RECORD / f"{options.release}.jsonl"
    return 1 if compare(one, other, outcome.read(record) if record.exists() else {}) else 0


if __name__ == "__main__":
    sys.exit(main())
