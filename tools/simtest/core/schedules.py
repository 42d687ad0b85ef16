# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fault schedules from which faults can be omitted, so that a failing schedule can be shrunk.

Faults are selected by number, as in ``3,9-14``. The delay of an omitted fault still passes, so that the
remaining faults happen at their original times.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Protocol, TypeVar

from simtest.core.linearizability import UndecidedError
from simtest.core.shrinking import TRIES_MAX, shrink

_NUMBERS = re.compile(r"(\d+)(?:-(\d+))?")


class Timed(Protocol):
    """A fault that is scheduled relative to the previous fault."""

    @property
    def after_usec(self) -> int:
        """The time since the previous fault."""


class FuzzRun(Protocol):
    """A world and its schedule of faults."""

    @property
    def faults(self) -> Sequence[Timed]:
        """All faults of the schedule, including those that are omitted from this run."""


TimedT = TypeVar("TimedT", bound=Timed)
FuzzRunT = TypeVar("FuzzRunT", bound=FuzzRun)
Played = TypeVar("Played")


def choose(faults: Sequence[TimedT], numbers: Iterable[int] | None) -> Iterator[tuple[int, TimedT]]:
    """Yield the faults with these numbers, all by default, each with the delay before it."""
    chosen, waited = None if numbers is None else dict.fromkeys(numbers), 0
    for number, fault in enumerate(faults):
        waited += fault.after_usec
        if chosen is None or number in chosen:
            yield waited, fault
            waited = 0


def parse_numbers(text: str) -> tuple[int, ...]:
    """Parse a list such as ``3,9-14``, or "-" for none; raise ValueError if it is invalid."""
    found: list[int] = []
    for part in text.split(",") if text != "-" else ():
        match = _NUMBERS.fullmatch(part)
        if match is None:
            raise ValueError(f"'{part}' is neither a number nor a range")
        first = int(match[1])
        found += range(first, int(match[2] or first) + 1)
    return tuple(found)


def name_fuzz_run(module: str, seed: object, numbers: Sequence[int] | None) -> str:
    """Return the command that replays a fuzz run with only the faults of these numbers."""
    some = "" if numbers is None else f" {_format_numbers(numbers)}"
    return f"PYTHONPATH=src:tools build/venv/bin/python -B -m {module} {seed}{some}"


def _format_numbers(numbers: Sequence[int]) -> str:
    """Write numbers in ascending order as parse_numbers() reads them; "-" for none."""
    runs: list[list[int]] = []
    for number in numbers:
        if runs and runs[-1][-1] == number - 1:
            runs[-1].append(number)
        else:
            runs.append([number])
    return ",".join(str(run[0]) if len(run) == 1 else f"{run[0]}-{run[-1]}" for run in runs) or "-"


def endure(
    make: Callable[[int, Sequence[int] | None], FuzzRunT],
    play: Callable[[FuzzRunT], Played],
    seed: int,
    tries: int = TRIES_MAX,
) -> Played:
    """Play the fuzz run of a seed; if it fails, fail with the fewest faults that violate the same invariant.

    ``make`` gets the seed and the numbers of the faults to inject. The name of an invariant is the text
    before the colon of an AssertionError. UndecidedError means that the checker could not decide.
    """
    fuzz_run = make(seed, None)
    try:
        return play(fuzz_run)
    except AssertionError as error:
        failures = [error]

    def fails(numbers: Sequence[int]) -> bool:
        try:
            play(make(seed, numbers))
        except AssertionError as error:
            if _law(error) == _law(failures[0]):
                failures.append(error)
                return True
        except UndecidedError:
            pass  # inconclusive: the omitted faults are needed
        return False

    shrink(range(len(fuzz_run.faults)), fails, tries)
    raise failures[-1]


def _law(error: AssertionError) -> str:
    return str(error).partition(":")[0]
