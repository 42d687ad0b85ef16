# SPDX-License-Identifier: LGPL-2.1-or-later
"""Injects faults into one log, checks the histories, and records each run."""

import random
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from faults.log.histories import dump, faults
from faults.log.kinds import KINDS, Kind, others
from faults.log.members import Members
from faults.log.record import Run, longest_gap
from synod.loop.clock import now

_BEFORE_SEC: Final = 0.7
_AFTER_SEC: Final = 0.5


def drawn(seed: int, count: int, kinds: Sequence[Kind] = KINDS) -> Iterator[tuple[Kind, random.Random]]:
    """Yield what happens, each with its rng: every kind once in random order, then all again."""
    rng, round_ = random.Random(seed), list[Kind]()
    for number in range(count):
        if not round_:
            round_ = rng.sample(kinds, len(kinds))
        yield round_.pop(), random.Random(f"{seed}.{number}")


class Recorder:
    """Records the runs of one engine."""

    def __init__(self, members: Members, output: Path) -> None:
        """``output`` gets runs.jsonl, and the histories of bad runs."""
        self._members = members
        self._output = output
        self.runs: list[Run] = []

    def record(self, kind: Kind, rng: random.Random) -> Run:
        """Do one run."""
        members, number = self._members, len(self.runs) + 1
        leader = members.leader()
        node = leader if kind.leads else rng.choice(others(leader))
        members.begin(f"r{number}")
        time.sleep(_BEFORE_SEC)
        begin = now()
        kind.inject(members, node, rng)
        members.repair()
        time.sleep(_AFTER_SEC)
        operations, sums = members.end()
        run = Run(
            number=number,
            engine=members.name,
            kind=kind.name,
            text=kind.text,
            node=node,
            leader=leader,
            operations=len(operations),
            unknown=sum(one.ended is None for one in operations),
            still_sec=longest_gap(operations, begin),
            wrong=tuple(faults(operations, sums)),
        )
        self.runs.append(run)
        with (self._output / "runs.jsonl").open("a", encoding="utf-8") as file:
            file.write(run.line() + "\n")
        if not run.is_good:
            with (self._output / f"{members.name}-{number}.jsonl").open("w", encoding="utf-8") as file:
                file.writelines(dump(operations, sums))
        return run
