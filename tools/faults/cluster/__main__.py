# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults``: real nodes repeatedly lose power, links, agents and processor time.

After each run the units' timestamps are checked: no unit ran twice at once, no unit moved that had to stay,
and both units were active again within the bound of ``synodctl bounds``. The runs go to
build/faults/runs.jsonl. Prints a table and, as the last line, one JSON object. The exit status is 0 if all
runs were good, and 1 otherwise.
"""

import argparse
import itertools
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from bench.failover.system import APP
from bench.failover.trial import read_replies
from faults.cluster.kinds import KINDS, Kind, Then, others
from faults.cluster.record import Run, result, table
from faults.cluster.testbed import PAIR, Testbed
from harness import command
from harness.builds import copy_packages
from harness.cluster import NODES, boot, clock
from harness.load import busy
from harness.witness import silence
from harness.witness.stamps import overlaps
from synod.base.errors import SynodError

RUNS: Final = 104
PLANNED_SEC: Final = 10.0
"""What an orderly move may take: stop and start of both units, a few commits; it waits for no proof."""
_SLACK_SEC: Final = 60.0
"""How long a run is watched beyond its bound before it counts as lost."""
_SERVED_SEC: Final = 5.0


class Recorder:
    """Makes things happen to one testbed, and writes down what came of it."""

    def __init__(self, testbed: Testbed, replies: Path, output: Path) -> None:
        self._testbed = testbed
        self._replies = replies
        self._output = output
        self.runs: list[Run] = []

    def record_all(self, kinds: list[Kind], count: int) -> None:
        """Do ``count`` runs: the first half without a fence device, the second half with one."""
        for is_fenced, half in ((False, count - count // 2), (True, count // 2)):
            if is_fenced and half:
                self._testbed.settle()
                self._testbed.enable_fencing()
            for kind in itertools.islice(itertools.cycle(kinds), half):
                self.record(kind, is_fenced=is_fenced)

    def record(self, kind: Kind, *, is_fenced: bool) -> None:
        """Do one run."""
        testbed = self._testbed
        self._prepare(kind)
        testbed.clear_stamps()
        holder, leader, before = testbed.holder(), testbed.leader(), testbed.newest(APP)
        bound = PLANNED_SEC if kind.is_planned else testbed.bound(led=holder == leader) + kind.boot_sec
        begin = clock()
        wrong, home, away = "", "", bound + _SLACK_SEC
        try:
            kind.inject(testbed.cluster, holder)
            testbed.cluster.wait(
                lambda: self._is_over(kind, holder),
                f"{kind.text}: the pair is active",
                timeout=bound + _SLACK_SEC,
            )
            now = testbed.newest(APP)
            home, away = now.node, max(0.0, now.since - begin / 1e6) if now.run != before.run else 0.0
            wrong = kind.fault(away, bound)
        except SynodError as error:
            wrong = str(error)
        address = self._missed(begin)
        self._repair(kind)
        found = tuple(str(pair) for unit in PAIR for pair in overlaps(testbed.copies(unit)))
        run = Run(
            number=len(self.runs) + 1,
            kind=kind.name,
            text=kind.text,
            is_fenced=is_fenced,
            holder=holder,
            leader=leader,
            home=home,
            away_sec=round(away, 3),
            address_sec=address,
            bound_sec=bound,
            overlaps=found,
            wrong=wrong,
        )
        self._keep(run)

    def _prepare(self, kind: Kind) -> None:
        testbed = self._testbed
        testbed.settle()
        if kind.stop_sec:
            testbed.let_stop_take(kind.stop_sec)
        if kind.leads is not None:
            holder = testbed.holder()
            testbed.cluster.elect(*([holder] if kind.leads else others(holder)))
            testbed.settle()

    def _is_over(self, kind: Kind, holder: str) -> bool:
        if not all(map(self._testbed.runs, PAIR)):
            return False
        return kind.then is not Then.MOVES or self._testbed.newest(APP).node != holder

    def _missed(self, begin: int) -> float | None:
        """Return how long the client outside went without a reply, once it gets one again."""
        deadline = time.monotonic() + _SERVED_SEC
        while time.monotonic() < deadline:
            replies = read_replies(self._replies)
            if replies and clock() - replies[-1] < 100_000:
                missed = silence.longest(replies, begin)
                return round(missed.seconds, 3) if missed is not None else None
            time.sleep(0.05)
        return None

    def _repair(self, kind: Kind) -> None:
        testbed = self._testbed
        testbed.cluster.lab.heal()
        testbed.settle()
        if kind.stop_sec:
            testbed.let_stop_take(0)

    def _keep(self, run: Run) -> None:
        self.runs.append(run)
        with self._output.open("a", encoding="utf-8") as file:
            file.write(run.line() + "\n")
        verdict = "" if run.is_good else f"  BAD: {run.wrong} {' '.join(run.overlaps)}"
        fenced = "fenced" if run.is_fenced else ""
        figures = f"{run.away_sec:>7.3f} s of {run.bound_sec:.2f}"
        print(f"{run.number:>4} {run.text:<40} {fenced:<6} {figures}{verdict}", flush=True)
        if not run.is_good:
            print(*self._testbed.journal_tail(), sep="\n", flush=True)


def main() -> int:
    """Run them."""
    parser = command.make_parser("faults", "Recorded fault runs on real nodes.", "faults", release="trixie")
    parser.add_argument("--runs", type=int, default=RUNS, help=f"how many (default: {RUNS})")
    parser.add_argument("--kinds", default="", help="only these, by name and separated by commas")
    parser.add_argument("--load", type=int, default=0, help="busy loops beside the nodes (default: 0)")
    return command.run(parser, _record)


def _record(options: argparse.Namespace) -> int:
    kinds = [one for one in command.select(KINDS, options.kinds, "kind") if one.absent_in != options.release]
    begin, record = time.monotonic(), options.output / "runs.jsonl"
    record.unlink(missing_ok=True)
    with (
        busy(options.load),
        boot(Testbed.lab_name, release=options.release, deb=options.deb, on_reset="boot") as cluster,
        tempfile.TemporaryDirectory(prefix="synod-faults-") as scratch,
    ):
        testbed, replies = Testbed(cluster), Path(scratch, "replies")
        for node in NODES:
            copy_packages(cluster, node, options.deb)
        recorder = Recorder(testbed, replies, record)
        try:
            testbed.set_up()
            with testbed.start_client(replies):
                recorder.record_all(kinds, options.runs)
        finally:
            print(*table(recorder.runs), sep="\n")
            print(f"record: {record}; all of it took {time.monotonic() - begin:.0f} s")
            print(result(recorder.runs), flush=True)
    return 0 if recorder.runs and all(run.is_good for run in recorder.runs) else 1


if __name__ == "__main__":
    sys.exit(main())
