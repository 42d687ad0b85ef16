# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the fuzz runs of many seeds, for whole clusters and for the log alone, on every processor.

``make soak`` exits with 0 if all invariants held, and with 1 at the first seed that violated an invariant.
It then prints the invariant, and the command that replays the few faults that cause the violation. ``make -k
soak`` runs all seeds and lists every failure. A seed whose history cannot be decided is listed and does not
end the run; the exit status is then 3. The line before the last gives the share of the wanted units that the
judge has decided. ``make soak CALM=1`` plays calm runs instead.

For many seeds it uses a compiled copy of the package (compiled.py). This process stays interpreted. It first
checks that some seeds have the same traces in both, and it repeats each seed that fails in the copy.
"""

import argparse
import copyreg
import gc
import hashlib
import multiprocessing
import os
import sys
import time
import traceback
from collections.abc import Iterable, Iterator
from concurrent.futures import Executor, ProcessPoolExecutor, as_completed
from dataclasses import astuple, dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final, TextIO

from simtest.calm import make_calm_run, play_calm
from simtest.core.cli import describe
from simtest.core.linearizability import UndecidedError
from simtest.core.schedules import endure
from simtest.core.shrinking import TRIES_MAX
from simtest.core.tally import Tally
from simtest.fuzz import make_fuzz_run, play
from simtest.log import fuzz as log
from soak.compiled import PACKAGES, compile_modules

CHUNK: Final = 20
"""Seeds that a process plays before it says how far it is."""
REPORT_SEC: Final = 60.0
"""Between two lines of progress where nobody watches; a terminal sees every chunk."""
YOUNG_MAX: Final = 20_000
"""New objects between two collections."""
COMPILED_MIN: Final = 1000
"""Fewer seeds take less time than to compile, which keeps two processors busy for more than a minute."""

# The compiled class has no slots, so this process could not read its default pickle.
copyreg.pickle(Tally, lambda tally: (Tally, astuple(tally)))


@dataclass(frozen=True, slots=True)
class Played:
    """How a chunk went."""

    seeds: int
    steps: int
    failed: int | None = None
    """The seed that failed; those after it were not played."""
    why: str = ""
    undecided: tuple[str, ...] = ()
    """What is to be said of each seed of which nobody can tell."""
    trace: str = ""
    """A digest of all that happened."""
    tally: Tally = field(default_factory=Tally)


def play_chunk(seeds: range, tries: int = TRIES_MAX, *, is_calm: bool = False) -> Played:
    """Play some seeds, in order, to the first that fails; that one is cut down in some ``tries``."""
    steps, undecided, trace = 0, list[str](), hashlib.sha256()
    tally = Tally()
    for place, seed in enumerate(seeds):
        try:
            if is_calm:
                machines = endure(make_calm_run, play_calm, seed, tries)
            else:
                machines = endure(make_fuzz_run, play, seed, tries)
            tally = tally.plus(machines.tally)
            for world in (
                (machines,) if is_calm else (machines, endure(log.make_fuzz_run, log.play, seed, tries))
            ):
                steps += world.steps
                trace.update(world.trace.encode())
        except AssertionError as error:
            return Played(place + 1, steps, seed, describe(error), tuple(undecided))
        except UndecidedError as error:
            undecided.append(f"seed {seed} is undecided: {describe(error)}")
        except Exception:  # noqa: BLE001 (whatever a defect raises, the seed has to be told)
            return Played(place + 1, steps, seed, traceback.format_exc(), tuple(undecided))
    return Played(len(seeds), steps, undecided=tuple(undecided), trace=trace.hexdigest(), tally=tally)


def collect_rarely() -> None:
    """Collect garbage about once for each fuzz run: a world is one cycle that lives until the run ends."""
    gc.freeze()
    gc.set_threshold(YOUNG_MAX, 1, 1)


def chunks(first: int, count: int, size: int = CHUNK) -> Iterator[range]:
    """Cut a range of seeds into chunks."""
    for begin in range(first, first + count, size):
        yield range(begin, min(begin + size, first + count))


class Progress:
    """One line that says how far it is, and how long the rest will take."""

    def __init__(self, total: int, out: TextIO) -> None:
        self._total = total
        self._out = out
        self._begun = self._told = time.monotonic()
        self.seeds = 0
        self.steps = 0
        self.undecided = 0
        self.tally = Tally()

    def add(self, played: Played) -> None:
        """Count a chunk, and tell when it is time."""
        self.seeds += played.seeds
        self.steps += played.steps
        self.undecided += len(played.undecided)
        self.tally = self.tally.plus(played.tally)
        if self._out.isatty():
            self._out.write(f"\r\033[K{self}")
            self._out.flush()
        elif time.monotonic() - self._told >= REPORT_SEC:
            self._told = time.monotonic()
            self._out.write(f"{self}\n")
            self._out.flush()

    def __str__(self) -> str:
        """Say how far it is."""
        spent = max(time.monotonic() - self._begun, 0.001)
        left = int((self._total - self.seeds) * spent / max(self.seeds, 1))
        clock = f"{left // 3600}:{left // 60 % 60:02}:{left % 60:02}"
        return (
            f"{self.seeds} of {self._total} seeds, {self.steps} steps, "
            f"{self.seeds / spent:.1f} seeds/s, {clock} left"
        )


def follow(results: Iterable[Played], progress: Progress, out: TextIO, *, keeps_going: bool = False) -> int:
    """Tell of results until one of them is a failure, or of all; return the exit status."""
    failed: list[int] = []
    for played in results:
        progress.add(played)
        out.writelines(f"\n{text}\n" for text in played.undecided)
        if played.failed is not None:
            out.write(f"\n{played.why}\nseed {played.failed} failed, after {progress.seeds} seeds\n")
            if not keeps_going:
                return 1
            failed.append(played.failed)
    out.write(f"\n{progress.tally}")
    if failed:
        out.write(f"\n{len(failed)} of {progress.seeds} seeds failed: {str(sorted(failed))[1:-1]}\n")
        return 1
    if progress.undecided:
        held = progress.seeds - progress.undecided
        out.write(f"\n{held} of {progress.seeds} seeds held, {progress.undecided} undecided\n")
        return 3
    out.write(f"\nall of {progress.seeds} seeds held, {progress.steps} steps\n")
    return 0


def judge(played: Played, *, is_calm: bool = False) -> Played:
    """Play a seed that failed in the compiled copy again, here: Python's word counts."""
    if played.failed is None:
        return played
    again = play_chunk(range(played.failed, played.failed + 1), tries=0, is_calm=is_calm)
    if again.why.partition(":")[0] == played.why.partition(":")[0]:
        return played  # the same invariant, and the copy has already found the faults that cause it
    only = f"{played.why}\nIt fails only when compiled, which is a matter of tools/soak/compiled.py."
    return replace(played, why=again.why or only)


def is_same(executor: Executor, seeds: range, *, is_calm: bool = False) -> bool:
    """Whether some seeds are the same to the step in this process and in another one."""
    chunk = partial(play_chunk, is_calm=is_calm)
    other, one = executor.submit(chunk, seeds), chunk(seeds)
    return replace(other.result(), why="") == replace(one, why="")


def soak(
    first: int,
    count: int,
    jobs: int,
    out: TextIO,
    *,
    is_compiled: bool = False,
    keeps_going: bool = False,
    is_calm: bool = False,
) -> int:
    """Play the seeds; return the exit status."""
    sample = range(first, first + min(count, CHUNK))
    with ProcessPoolExecutor(jobs, multiprocessing.get_context("spawn"), collect_rarely) as executor:
        try:
            if is_compiled and not is_same(executor, sample, is_calm=is_calm):
                out.write(f"seeds {first} to {sample[-1]} differ when compiled: see soak/compiled.py\n")
                return 1
            size = 1 if keeps_going else CHUNK  # a chunk ends with its first failure
            running = [
                executor.submit(play_chunk, seeds, is_calm=is_calm) for seeds in chunks(first, count, size)
            ]
            results = (future.result() for future in as_completed(running))
            judged = map(partial(judge, is_calm=is_calm), results) if is_compiled else results
            return follow(judged, Progress(count, out), out, keeps_going=keeps_going)
        finally:
            executor.shutdown(cancel_futures=True)


def use_compiled(folder: Path, out: TextIO) -> bool:
    """Let processes to come import a compiled copy of what this one has imported; return if they will."""
    out.write("compiling the simulator and the engine (some minutes, once for these sources)\n")
    out.flush()
    packages = [Path(sys.modules[name].__path__[0]) for name in PACKAGES]
    modules = [name for name in sys.modules if name.partition(".")[0] in PACKAGES]
    if compile_modules(modules, packages, folder):
        sys.path.insert(0, str(folder.resolve()))  # which spawned processes get from this one
        return True
    out.write(f"not compiled, so it takes three times as long; {folder}/log says why\n")
    return False


def main(arguments: list[str]) -> int:
    """Parse and soak."""
    parser = argparse.ArgumentParser(prog="soak", description=__doc__.partition("\n")[0])
    parser.add_argument("--from", dest="first", type=int, default=0, metavar="SEED", help="the first seed")
    parser.add_argument("--seeds", type=int, default=100_000, metavar="COUNT", help="how many")
    processors = len(os.sched_getaffinity(0))
    parser.add_argument("--jobs", type=int, default=processors, metavar="COUNT", help="processes")
    parser.add_argument("--compiled", type=Path, metavar="FOLDER", help="where to compile for many seeds")
    parser.add_argument("--keep-going", action="store_true", help="go on after a seed that failed")
    parser.add_argument("--calm", action="store_true", help="play calm runs instead (simtest/calm.py)")
    options = parser.parse_args(arguments)
    if options.seeds < 1 or options.jobs < 1 or options.first < 0:
        parser.error("a seed is not negative; seeds and jobs are at least 1")
    is_compiled = bool(options.compiled) and options.seeds >= COMPILED_MIN
    is_compiled = is_compiled and use_compiled(options.compiled, sys.stdout)
    return soak(
        options.first,
        options.seeds,
        options.jobs,
        sys.stdout,
        is_compiled=is_compiled,
        keeps_going=options.keep_going,
        is_calm=options.calm,
    )


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
