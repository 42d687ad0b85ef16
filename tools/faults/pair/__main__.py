# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-pair``: plays the table of synod-quorum(7) on real nodes, with the default settings.

The rows of containers run side by side, and then those with a disk, whose kernels need all processors. Each
keeps its lab for as long as its trials are good; the journals of any other trial are saved in the output
directory. Prints a table and, last, one JSON object. The exit status is 1 if two copies ran at once, both
machines were off, or an outcome differs from the table.
"""

import argparse
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, NamedTuple

from faults.pair.testbed import ROWS, Row, Testbed, installed
from faults.pair.trial import play
from faults.pair.verdict import CERTAIN_SEC, NODES, Step, Trial, expected, figures, other, problems
from harness import command
from harness.cluster import clock
from harness.results import last_line, table
from harness.witness import journal
from synod.base.errors import SynodError
from synod.engine.status.pairs import Fault

_SECONDS: Final = {Fault.LINK: (1, 6, CERTAIN_SEC), Fault.OUTAGE: (2, 10, CERTAIN_SEC)}
"""The simulator plays the durations in between (tests/scenarios/fencing/test_pair_table.py)."""
_COLUMNS: Final = ("row", "fault", "table", "the unit", "ended", "verdict")


class Kind(NamedTuple):
    """A fault by its name in KINDS=."""

    name: str
    fault: Fault


def main() -> int:
    """Play the trials that the command line selects."""
    parser = command.make_parser("faults-pair", "Faults of two machines.", "faults-pair", release="trixie")
    parser.add_argument("--rows", default="", help="only these, by name and separated by commas")
    parser.add_argument("--kinds", default="", help="only these, by name and separated by commas")
    return command.run(parser, _record)


def schedule(faults: Sequence[Fault]) -> list[Step]:
    """Return each fault for the active and for the idle node. The nodes take turns as the victim."""
    cases = [(fault, seconds) for fault in faults for seconds in _SECONDS.get(fault, [CERTAIN_SEC])]
    victims = (NODES[number % len(NODES)] for number in range(len(cases)))
    return [
        Step(fault, active, victim, seconds)
        for (fault, seconds), victim in zip(cases, victims, strict=True)
        for active in (victim, other(victim))
    ]


def _record(options: argparse.Namespace) -> int:
    rows = command.select(ROWS, options.rows, "row")
    kinds = command.select([Kind(fault.name.lower(), fault) for fault in Fault], options.kinds, "kind")
    steps = schedule([kind.fault for kind in kinds])
    with ThreadPoolExecutor() as pool:
        try:
            runs = [pool.submit(_play_row, row, steps, options) for row in rows if not row.method]
            trials = [trial for run in runs for trial in run.result()]
            trials += [trial for row in rows if row.method for trial in _play_row(row, steps, options)]
        finally:
            steps.clear()  # after an interruption, each row ends with its present trial
    print("", *table(_COLUMNS, map(_cells, trials)), sep="\n")
    print(last_line("faults-pair", figures(trials), {}), flush=True)
    return 1 if any(map(problems, trials)) else 0


def _play_row(row: Row, steps: Sequence[Step], options: argparse.Namespace) -> list[Trial]:
    trials: list[Trial] = []
    bed: Testbed | None = None
    with ExitStack() as stack:
        for number, step in enumerate(steps, 1):
            if bed is None:
                stack.close()
                bed = stack.enter_context(installed(row, options.release, options.deb))
            since = clock()
            trials.append(trial := play(bed, step))
            print(f"{row.name} {number}/{len(steps)} {step}: {_verdict(trial)}", flush=True)
            if problems(trial):
                _save_journals(bed, since, options.output / f"{row.name}-{number}-{step.fault.name.lower()}")
                bed = None
    return trials


def _verdict(trial: Trial) -> str:
    return f"FAILED: {'; '.join(found)}" if (found := problems(trial)) else "good"


def _cells(trial: Trial) -> tuple[str, ...]:
    promise, seen = expected(trial.setup, trial.step), trial.during.value if trial.during else ""
    ended = " ".join(sorted(trial.ended))
    return trial.setup.title, str(trial.step), promise.name.lower(), seen, ended, _verdict(trial)


def _save_journals(bed: Testbed, since: int, directory: Path) -> None:
    directory.mkdir(exist_ok=True)
    for node in bed.machines:
        with suppress(SynodError):
            text = bed.cluster.read_journal(node, journal.text_command, since)
            (directory / f"{node}.txt").write_text(text, encoding="utf-8")


if __name__ == "__main__":
    sys.exit(main())
