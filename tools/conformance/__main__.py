# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make conformance``: the matrix on real nodes, first on one without a cluster, then on the three of one.

Prints every cell that differs, with the reason if there is one, and as the last line one JSON object. Both
outcomes go to build/conformance/. Exit status 1 when a cell differs without a reason. With ``--record`` only
the one node is played, and becomes what tests/scenarios/test_conformance.py holds the simulated cluster to.
"""

import argparse
import itertools
import json
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from conformance import outcome
from conformance.matrix import Cell, cells
from conformance.outcome import Outcome
from conformance.reasons import intended
from conformance.runner import form, run_across, run_alone
from synod.base.errors import SynodError
from synod.lab.cluster import Lab

BATCH: Final = 24
"""Cells that are played at the same time: more of them would starve two processors, and leases run out."""
RECORD: Final = Path("tests/golden/conformance")


def batches(todo: Sequence[Cell]) -> Iterator[tuple[Cell, ...]]:
    """Yield what is played together."""
    left = iter(todo)
    while batch := tuple(itertools.islice(left, BATCH)):
        yield batch


def alone(release: str, todo: Sequence[Cell]) -> dict[Cell, Outcome]:
    """Play cells on one node."""
    with Lab("conformance") as lab:
        lab.up(nodes=1, release=release)
        results = (run_alone(lab, batch, "node1") for batch in batches(todo))
        return {cell: found for outcomes in results for cell, found in outcomes.items()}


def across(release: str, deb: Path, todo: Sequence[Cell]) -> dict[Cell, Outcome]:
    """Play cells on a cluster."""
    with Lab("conformance") as lab:
        lab.up(nodes=3, release=release, deb=deb)
        form(lab)
        results = (run_across(lab, batch) for batch in batches(todo))
        return {cell: found for outcomes in results for cell, found in outcomes.items()}


def compare(one: dict[Cell, Outcome], other: dict[Cell, Outcome], known: dict[str, Outcome]) -> int:
    """Print what differs and the sums; return how many cells do so without a reason.

    Where chance decides what one node does, the outcome that is on record will do as well as today's: what
    is bound to a unit that crashes comes back by its Restart= only if it is down before.
    """
    differing = {}
    for cell, found in other.items():
        text = outcome.difference(cell.rule, one[cell], found)
        if text and outcome.difference(cell.rule, known.get(cell.title, one[cell]), found):
            differing[cell] = text
    for cell, text in differing.items():
        print(f"{cell.title}: {text} ({intended(cell) or 'NO REASON'})")
    unexplained = sum(not intended(cell) for cell in differing)
    figures = {"cells": len(other), "equal": len(other) - len(differing), "unexplained": unexplained}
    print(json.dumps({"bench": "conformance", "figures": figures}))
    return unexplained


def main() -> int:
    """Play what the command line asks for."""
    parser = argparse.ArgumentParser(prog="make conformance", description="the matrix on real nodes")
    parser.add_argument("--release", default="trixie")
    parser.add_argument("--deb", type=Path)
    parser.add_argument("--output", type=Path, default=Path("build/conformance"))
    parser.add_argument("--kinds", default="notify,oneshot,target")
    parser.add_argument("--only", default="", metavar="TEXT", help="cells with this in their title")
    parser.add_argument("--record", action="store_true")
    options = parser.parse_args()
    todo = tuple(cell for cell in cells(tuple(options.kinds.split(","))) if options.only in cell.title)
    if not todo:
        parser.error(f"no cell has '{options.only}' in its title")
    options.output.mkdir(parents=True, exist_ok=True)
    try:
        one = alone(options.release, todo)
        if options.record:
            outcome.write(RECORD / f"{options.release}.jsonl", one)
            return 0
        outcome.write(options.output / "alone.jsonl", one)
        other = across(options.release, options.deb, todo)
        outcome.write(options.output / "across.jsonl", other)
    except SynodError as error:
        print(f"conformance: {error}", file=sys.stderr)
        return error.exit_status
    record = RECORD / f"{options.release}.jsonl"
    return 1 if compare(one, other, outcome.read(record) if record.exists() else {}) else 0


if __name__ == "__main__":
    sys.exit(main())
