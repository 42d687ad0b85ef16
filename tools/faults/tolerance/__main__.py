# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-tolerance``: checks that the default settings tolerate what synod.conf(5) promises.

Three labs run side by side: without fence devices, with them, and a pair. A trial fails if a unit stops, a
machine goes off or, unless the fault is a hung agent, an agent is restarted. A lab ends at its first
failure, and its journals are saved. Prints a table and, as the last line, one JSON object. The exit status
is 1 if a trial failed.
"""

import argparse
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Final

from faults.tolerance.testbed import FAULTS, SETUPS, Fault, Testbed
from harness import command
from harness.cluster import boot
from harness.results import last_line, table
from harness.witness import journal
from synod.base.errors import SynodError

_REST_SEC: Final = 0.6
"""After the nodes have settled: time for a renewal of the lease."""
_RENEW_SEC: Final = 0.5
"""The trials begin at different phases of this interval between two renewals."""
_LATE_SEC: Final = 6.0
"""The wait for late effects of a fault's last trial: longer than the stop age of the default lease."""


def main() -> int:
    """Run the faults that the command line names."""
    parser = command.make_parser(
        "faults-tolerance", "Faults that must stop nothing.", "faults-tolerance", release="bookworm"
    )
    parser.add_argument("--trials", type=command.positive, default=20, help="of each fault (default: 20)")
    parser.add_argument("--faults", default="", help="only these, by name and separated by commas")
    return command.run(parser, _record)


def _record(options: argparse.Namespace) -> int:
    faults = command.select(FAULTS, options.faults, "fault")
    with ExitStack() as stack:
        beds = {}
        for setup in SETUPS:
            lab = boot(f"tol{setup.name}", setup.nodes, release=options.release, deb=options.deb)
            beds[setup.name] = Testbed(stack.enter_context(lab), setup)
        with ThreadPoolExecutor() as pool:
            runs = {name: pool.submit(_run, name, bed, faults, options) for name, bed in beds.items()}
        passed = {name: run.result() for name, run in runs.items()}
    rows = [(fault.name, *(passed[name][fault.name] for name in beds)) for fault in faults]
    print(f"\nTrials of {options.trials} in which nothing was stopped, reset or fenced:")
    print(*table(("fault", *(f"{name}:d" for name in beds)), rows), sep="\n")
    figures = {f"{name}_{fault}".replace("-", "_"): n for name in beds for fault, n in passed[name].items()}
    print(last_line("faults-tolerance", {"trials": options.trials} | figures), flush=True)
    return 0 if set(figures.values()) == {options.trials} else 1


def _run(name: str, bed: Testbed, faults: Sequence[Fault], options: argparse.Namespace) -> dict[str, int]:
    """Return the number of trials of each fault that passed."""
    passed, trials = dict.fromkeys((fault.name for fault in faults), 0), options.trials
    try:
        for fault in faults:
            before = bed.invocations(with_agents=not fault.restarts_agent)
            for trial in range(trials):
                time.sleep(_REST_SEC + _RENEW_SEC * trial / trials)
                fault.inject(bed, trial)
                bed.cluster.settle()
                time.sleep(_LATE_SEC if trial == trials - 1 else 0)
                after = bed.invocations(with_agents=not fault.restarts_agent)
                if stopped := [unit for unit, now in after.items() if not now or now != before[unit]]:
                    raise SynodError(f"stopped: {', '.join(stopped)}")
                passed[fault.name] += 1
            print(f"{name}: {fault.name}: good", flush=True)
    except SynodError as error:
        print(f"{name}: {fault.name}: WRONG in trial {passed[fault.name] + 1}: {error}", flush=True)
        for node in bed.cluster.members:
            text = bed.cluster.read_journal(node, journal.text_command)
            (options.output / f"{name}-{node}.txt").write_text(text, encoding="utf-8")
    return passed


if __name__ == "__main__":
    sys.exit(main())
