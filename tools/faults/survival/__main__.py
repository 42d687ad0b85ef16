# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-survival``: injects each of 37 faults once, and counts those that the cluster survives.

A fault is *survived* if no unit stopped, no machine went off, and the cluster works afterwards. Some faults
outlast the lease, and have to stop units; kinds.py says which. The exit status is 1 if a fault did more harm
than that. The journals of each fault that was not survived are saved in the output directory. Prints a table
and, as the last line, one JSON object.
"""

import argparse
import os
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from faults.survival.kinds import KINDS, CannotInjectError, Kind
from faults.survival.testbed import Outcome, Testbed
from harness import command
from harness.cluster import NODES, boot
from harness.results import last_line, table
from harness.witness import journal
from synod.base.errors import SynodError

_WATCH_SEC: Final = 12.0
"""The wait for late effects after a fault has ended: longer than the default lease."""


@dataclass(frozen=True, slots=True)
class Run:
    """What a fault did. ``outcome`` is None if the fault could not be injected on this machine."""

    kind: Kind
    outcome: Outcome | None
    details: str

    @property
    def is_good(self) -> bool:
        """Whether the fault did no more harm than it has to."""
        kind = self.kind
        allowed = {Outcome.STOPPED: kind.may_stop or kind.may_reset, Outcome.RESET: kind.may_reset}
        return self.outcome in (None, Outcome.SURVIVED) or allowed.get(self.outcome, False)

    @property
    def row(self) -> tuple[str, ...]:
        """The cells of the table."""
        outcome = self.outcome.value if self.outcome else "not injected"
        outcome = outcome if self.is_good else outcome.upper()
        return self.kind.text, self.kind.setup.value, outcome, self.details


def main() -> int:
    """Run the faults that the command line names."""
    parser = command.make_parser(
        "faults-survival", "Faults at the default settings.", "faults-survival", release="bookworm"
    )
    parser.add_argument("--kinds", default="", help="only these, by name and separated by commas")
    return command.run(parser, _record)


def _record(options: argparse.Namespace) -> int:
    runs = []
    for run in _inject_all(command.select(KINDS, options.kinds, "kind"), options):
        runs.append(run)
        print(f"{run.kind.name}: {' '.join(run.row[2:])}", flush=True)
    print("", *table(("fault", "with", "outcome", "details"), (run.row for run in runs)), sep="\n")
    counts = Counter(run.outcome for run in runs)
    figures = {"faults": len(runs) - counts[None]} | {one.name.lower(): counts[one] for one in Outcome}
    print(last_line("faults-survival", figures), flush=True)
    return 0 if all(run.is_good for run in runs) else 1


def _inject_all(kinds: Sequence[Kind], options: argparse.Namespace) -> Iterator[Run]:
    """Inject the faults one after another. A cluster is reused for as long as it is unharmed."""
    bed: Testbed | None = None
    with ExitStack() as stack:
        for kind in kinds:
            if bed is None or bed.setup is not kind.setup:
                stack.close()
                lab = boot(f"surv{os.getpid()}", len(NODES) + 1, release=options.release, deb=options.deb)
                bed = Testbed(stack.enter_context(lab), kind.setup)
            run = _inject(bed, kind)
            is_harmed = run.outcome not in (None, Outcome.SURVIVED)
            if is_harmed:
                _save_journals(bed, options.output / kind.name)
            if is_harmed or kind.changes_nodes:
                bed = None
            yield run


def _inject(bed: Testbed, kind: Kind) -> Run:
    failure = ""
    try:
        kind.inject(bed)
    except CannotInjectError as error:
        return Run(kind, None, str(error))
    except SynodError as error:
        failure = str(error)
    time.sleep(_WATCH_SEC)
    outcome, details = bed.check()
    if failure and outcome in (Outcome.SURVIVED, Outcome.STOPPED):
        return Run(kind, Outcome.BROKEN, failure)
    return Run(kind, outcome, details)


def _save_journals(bed: Testbed, directory: Path) -> None:
    directory.mkdir(exist_ok=True)
    for node in NODES:
        text = bed.cluster.read_journal(node, journal.text_command)
        (directory / f"{node}.txt").write_text(text, encoding="utf-8")


if __name__ == "__main__":
    sys.exit(main())
