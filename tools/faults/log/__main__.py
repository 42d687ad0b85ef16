# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-log``: members of the log lose power, links, time and disk space while clients use it.

After each run the clients' histories are checked: they are linearizable, all nodes have the same log, and it
holds every acknowledged write. The runs go to build/faults-log/runs.jsonl, with the histories of bad runs
beside it. Prints a table and, as the last line, one JSON object. The exit status is 0 if all runs were good,
and 1 otherwise. A seed fixes the faults, but not their timing.
"""

import argparse
import secrets
import sys
import time
from typing import Final

from faults.log.engines import Embedded, Etcd
from faults.log.kinds import KINDS
from faults.log.members import start_members
from faults.log.record import Run, result, table
from faults.log.recorder import Recorder, drawn
from harness import command

RUNS: Final = 5 * len(KINDS)
ENGINES: Final = {engine.name: engine for engine in (Embedded, Etcd)}


def main() -> int:
    """Run them."""
    parser = command.make_parser("faults-log", "Faults under the ordered log.", "faults-log")
    parser.add_argument("--runs", type=int, default=RUNS, help=f"how many (default: {RUNS})")
    parser.add_argument("--kinds", default="", help="only these, by name and separated by commas")
    parser.add_argument("--engine", choices=[*ENGINES], action="append", help="only this one")
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6), help="of the faults")
    return command.run(parser, _record)


def _record(options: argparse.Namespace) -> int:
    kinds = command.select(KINDS, options.kinds, "kind")
    print(f"seed {options.seed}", flush=True)
    begin, runs = time.monotonic(), list[Run]()
    for old in options.output.glob("*.jsonl"):
        old.unlink()
    try:
        for engine in options.engine or ENGINES:
            with start_members(ENGINES[engine]) as members:
                recorder = Recorder(members, options.output)
                for kind, rng in drawn(options.seed, options.runs, kinds):
                    runs.append(recorder.record(kind, rng))
                    _print_progress(runs[-1])
    finally:
        print(*table(runs), sep="\n")
        print(f"record: {options.output}; all of it took {time.monotonic() - begin:.0f} s")
        print(result(runs), flush=True)
    return 0 if runs and all(run.is_good for run in runs) else 1


def _print_progress(run: Run) -> None:
    still = "no answer afterwards" if run.still_sec is None else f"still for {run.still_sec:.3f} s"
    print(
        f"{run.number:>4} {run.text:<34} {run.engine:<8} {run.node} {run.operations:>5} calls, {still}"
        f"{'' if run.is_good else '  BAD'}",
        flush=True,
    )
    for text in run.wrong:
        print(text, flush=True)


if __name__ == "__main__":
    sys.exit(main())
