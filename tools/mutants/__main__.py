# SPDX-License-Identifier: LGPL-2.1-or-later
"""Plays fuzz runs on each mutant, and prints which of them a checker has caught.

Exits with 1 if the seeds catch too few mutants, or if a seed fails without a mutant.
"""

import argparse
import os
import sys
import textwrap
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from typing import Final

from harness.results import last_line, table
from mutants import liveness, safety  # noqa: F401 (they declare the mutants)
from mutants.mutant import MUTANTS
from mutants.trial import Result, name_run, try_seeds
from soak.soak import collect_rarely

CAUGHT_PERCENT_MIN: Final = 90


def _catcher(name: str, result: Result) -> str:
    return "MISSED" if result.seed is None else name_run(MUTANTS[name].scope, result.seed)


def report(results: dict[str, Result]) -> tuple[list[str], int]:
    """Return the lines to print for the result of each mutant, and the exit status."""
    rows = [
        (MUTANTS[name].rule, name, _catcher(name, one), textwrap.shorten(one.violation, 60))
        for name, one in results.items()
    ]
    lines = table(("rule", "mutant", "caught by", "violation"), rows)
    for name, one in results.items():
        if one.crashes:
            lines.append(f"{name}: crashes, which do not count: {len(one.crashes)}; {one.crashes[0]}")
        if one.failing:
            runs = ", ".join(name_run(MUTANTS[name].scope, seed) for seed in one.failing)
            lines.append(f"{name}: these runs also fail without the mutant: {runs}")
    caught = sum(one.seed is not None for one in results.values())
    lines.append(last_line("mutants", {"mutants": len(results), "caught": caught}, {}))
    is_enough = 100 * caught >= CAUGHT_PERCENT_MIN * len(results)
    return lines, 0 if is_enough and not any(one.failing for one in results.values()) else 1


def main(arguments: list[str]) -> int:
    """Try the mutants that the command line selects; return the exit status."""
    parser = argparse.ArgumentParser(prog="mutants", description=__doc__.partition("\n")[0])
    parser.add_argument("--only", default="", metavar="NAMES", help="mutants or rules, separated by commas")
    parser.add_argument("--from", dest="first", type=int, default=0, metavar="SEED", help="the first seed")
    parser.add_argument("--seeds", type=int, default=200, metavar="COUNT", help="the most for each mutant")
    processors = len(os.sched_getaffinity(0))
    parser.add_argument("--jobs", type=int, default=processors, metavar="COUNT", help="processes")
    options = parser.parse_args(arguments)
    if options.seeds < 1 or options.jobs < 1 or options.first < 0:
        parser.error("a seed is not negative; seeds and jobs are at least 1")
    words = options.only.split(",") if options.only else list(MUTANTS)
    for word in words:
        if not any(word in (one.name, one.rule) for one in MUTANTS.values()):
            parser.error(f"no mutant has the name or the rule '{word}'; see tools/mutants")
    chosen = [one for one in MUTANTS.values() if one.name in words or one.rule in words]
    trial = partial(try_seeds, seeds=range(options.first, options.first + options.seeds))
    results: dict[str, Result] = {}
    with ProcessPoolExecutor(options.jobs, initializer=collect_rarely) as executor:
        for one, result in zip(chosen, executor.map(trial, chosen), strict=True):
            results[one.name] = result
            verdict = _catcher(one.name, result)
            print(f"{len(results)} of {len(chosen)}: {one.name}: {verdict}", file=sys.stderr, flush=True)
    lines, status = report(results)
    print("\n".join(lines))
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
