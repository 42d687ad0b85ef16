# SPDX-License-Identifier: LGPL-2.1-or-later
"""The command line of ``python -m simtest`` and ``python -m simtest.log``: replay a fuzz run."""

import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Protocol, TypeVar

from simtest.core import schedules
from simtest.core.linearizability import UndecidedError
from simtest.core.schedules import endure, parse_numbers


class World(Protocol):
    """The interface that the command line needs from a simulated world."""

    say: Callable[[str], None] | None
    """If set, called with a line of text for each event."""

    @property
    def steps(self) -> int:
        """The number of steps that all nodes have made."""

    @property
    def trace(self) -> str:
        """A digest of the whole run."""


class FuzzRun(schedules.FuzzRun, Protocol):
    """A fuzz run that can describe itself and its result."""

    @property
    def world(self) -> World:
        """The world in which the faults are injected."""

    def introduce(self) -> Iterator[str]:
        """Yield lines that describe the generated setup, apart from the faults."""

    def summarise(self) -> str:
        """Return a short summary of the run."""


FuzzRunT = TypeVar("FuzzRunT", bound=FuzzRun)


def run(
    module: str,
    arguments: list[str],
    make: Callable[[int, Sequence[int] | None], FuzzRunT],
    play: Callable[[FuzzRunT], object],
) -> int:
    """Play the fuzz run of a seed, or only some of its faults.

    Return 0 if all invariants held, 1 if not, 2 for a usage error, 3 if the result is undecided. A complete
    run that fails is replayed repeatedly to find a small set of faults that causes the failure.
    """
    try:
        seed, *some = arguments
        fuzz_run = make(int(seed), parse_numbers(*some) if some else None)
    except (ValueError, TypeError):
        sys.stderr.write(f"usage: python -m {module} SEED [FAULTS], with fault numbers such as 3,9-14\n")
        return 2
    for line in fuzz_run.introduce():
        _tell(line)
    for number, fault in enumerate(fuzz_run.faults):
        _tell(f"{number} {fault}")
    fuzz_run.world.say = _tell
    try:
        failure = _failure(lambda: play(fuzz_run))
    except UndecidedError as error:
        _tell(describe(error))
        return 3
    _tell(f"seed={seed} steps={fuzz_run.world.steps} {fuzz_run.summarise()} trace={fuzz_run.world.trace}")
    if failure is None:
        return 0
    _tell(failure)
    if not some:
        _tell("searching for the faults that cause the failure")
        sys.stdout.flush()
        _tell(_failure(lambda: endure(make, play, int(seed))) or "the failure did not recur")
    return 1


def describe(error: AssertionError | UndecidedError) -> str:
    """Return an error's message and its notes, which include the command that replays the run."""
    return "\n".join([str(error) or type(error).__name__, *getattr(error, "__notes__", ())])


def _failure(play: Callable[[], object]) -> str | None:
    try:
        play()
    except AssertionError as error:
        return describe(error)
    return None


def _tell(line: str) -> None:
    sys.stdout.write(f"{line}\n")
