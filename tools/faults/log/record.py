# SPDX-License-Identifier: LGPL-2.1-or-later
"""The record of ``make faults-log``: a line of JSON per run, the table, and the last line. Pure."""

import json
import statistics
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass

from harness import results
from harness.witness import silence
from simtest.core.history import Operation


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """One thing that happened to one log."""

    number: int
    engine: str
    kind: str
    text: str
    node: str
    leader: str
    operations: int
    """Calls of clients that may have had an effect."""
    unknown: int
    """Those whose outcome nobody ever learned."""
    still_sec: float | None
    """The longest time in which no client anywhere was answered; None: there was no answer afterwards."""
    wrong: tuple[str, ...] = ()
    """What ought not to be."""

    @property
    def is_good(self) -> bool:
        """Whether everything was as promised."""
        return not self.wrong

    def line(self) -> str:
        """Return the run as a line of JSON."""
        return json.dumps(asdict(self))


def longest_gap(operations: Iterable[Operation], begin: int) -> float | None:
    """Return for how many seconds nobody was answered around or after ``begin``."""
    found = silence.longest(sorted(one.ended for one in operations if one.ended is not None), begin)
    return round(found.seconds, 3) if found is not None else None


def table(runs: Sequence[Run]) -> list[str]:
    """Return the lines of the table, by engine and kind; seconds are medians and maxima."""
    rows = []
    for engine, kind in dict.fromkeys((run.engine, run.kind) for run in runs):
        group = [run for run in runs if (run.engine, run.kind) == (engine, kind)]
        still = [run.still_sec for run in group if run.still_sec is not None]
        bad, calls = sum(not run.is_good for run in group), sum(run.operations for run in group)
        rows.append(
            (
                group[0].text,
                engine,
                len(group),
                bad,
                calls,
                sum(run.unknown for run in group),
                *results.median_and_max(still),
            )
        )
    columns = ("what happened", "engine", "runs:d", "bad:d", "calls:d", "unknown:d", "still:.3f", "max:.3f")
    return results.table(columns, rows)


def result(runs: Sequence[Run]) -> str:
    """Return the last line."""
    figures: dict[str, float | int] = {
        "runs": len(runs),
        "bad_runs": sum(not run.is_good for run in runs),
        "operations": sum(run.operations for run in runs),
        "unknown": sum(run.unknown for run in runs),
    }
    for engine in dict.fromkeys(run.engine for run in runs):
        still = [run.still_sec for run in runs if run.engine == engine and run.still_sec is not None]
        if still:
            figures[f"still_{engine}_median_s"] = round(statistics.median(still), 3)
            figures[f"still_{engine}_max_s"] = max(still)
    return results.last_line("faults-log", figures)
