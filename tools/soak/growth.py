# SPDX-License-Identifier: LGPL-2.1-or-later
"""Plays the shapes of simtest/shapes.py at several sizes, and counts the work of each step of the engine.

*Work* is the number of Python's calls and turns of loops, so it does not depend on the load of the machine.
A loop inside a function of C, such as the copy of a dict, is not counted. A shape fails in three ways:

- budget: a step exceeds a limit that is linear in the size. The step is ended there.
- step: the most that one function does in a single step grows faster than the size, and has reached the
  number of pairs of units.
- phase: the work of a whole phase grows faster than the size, as when each step visits all units.

Another size gives another run, with other placements. So a growth counts only if the next size confirms it.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import pairwise
from math import comb
from pathlib import Path
from tempfile import TemporaryDirectory
from types import CodeType
from typing import Final, TypeVar

from simtest import shapes
from simtest.core.violation import StuckError, ViolationError
from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC
from synod.cli.verbs.simulate.directory import read_directory
from synod.engine.protocol import effects, events
from synod.engine.protocol.requests import Drain, Request, StartTogether, StopUnits
from synod.engine.status.cluster import list_dependencies, status, why
from synod.sim.clock import Rng
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import Behaviour
from synod.sim.predict.simulation import Recorder

NODES: Final = tuple(map(NodeName, "abc"))
SIZES: Final = (8, 24, 48)
SLICE_UNITS: Final = 3
"""Replaces the engine's slice of 50 units, so that these small sizes take many slices."""
STEP_WORK: Final = 20_000
STEP_WORK_PER_UNIT: Final = 4000
"""For each unit, with those of addresses. The longest steps read all units, and take up to half of this."""
STEP_EXPONENT_MAX: Final = 1.6
PHASE_EXPONENT_MAX: Final = 1.5
"""1 is linear, and 2 quadratic. A phase has much work that is linear, which hides a part of the rest."""
PHASE_EXPONENT_SUSPECT: Final = 1.3
"""The limit before the last size. At small sizes, the work that is constant hides more."""
OUTAGE_USEC: Final = 25 * USEC_PER_SEC
"""Longer than a lease and its takeover."""
SETTLE_SEC_MAX: Final = 300
QUERIES: Final = "queries"
"""The phase that has no steps: the agent spreads a long reply over the turns of its loop."""
EPISODES: Final = ("restart", "drain", "stop", "loss")
"""What may follow the start: the restart of an agent, the stop of the first unit, or the loss of a node."""
HELD: Final = "held"
"""A further episode: the restart of an agent while the stop of the last unit but one is in force."""

Result = TypeVar("Result")


class _OverBudget(BaseException):
    """Ends a step at once. No handler of the engine catches this."""


@dataclass(slots=True)
class Work:
    """The work of all nodes during a phase, by function."""

    sums: Counter[str] = field(default_factory=Counter)
    peaks: Counter[str] = field(default_factory=Counter)
    """The most in a single step."""


class Meter:
    """Counts work through sys.monitoring, which Python 3.11 lacks."""

    def __init__(self, budget: int) -> None:
        self.work = Work()
        self._budget = budget
        self._step: list[str] | None = None

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Let measure() count. To switch the events on for each step would take longer than the step."""
        monitoring, tool = sys.monitoring, sys.monitoring.PROFILER_ID
        counted = monitoring.events.PY_START, monitoring.events.JUMP
        monitoring.use_tool_id(tool, __name__)
        for event in counted:
            monitoring.register_callback(tool, event, self._count)
        monitoring.set_events(tool, sum(counted))
        try:
            yield
        finally:
            monitoring.set_events(tool, 0)
            monitoring.free_tool_id(tool)

    def _count(self, code: CodeType, offset: int, target: int = -1) -> object:
        step = self._step
        if target > offset:  # only a jump backwards is a loop
            return sys.monitoring.DISABLE
        if step is not None:
            step.append(code.co_qualname)
            if len(step) > self._budget:
                self._step = None
                raise _OverBudget
        return None

    def measure(self, action: Callable[[], Result]) -> Result:
        """Run an action as a step, and return its result. Raises ViolationError if it exceeds the budget."""
        step = self._step = []
        try:
            result = action()
        except _OverBudget:
            raise ViolationError(f"budget: a step exceeds {self._budget}: {_most(Counter(step))}") from None
        finally:
            self._step = None
        sums, peaks = self.work.sums, self.work.peaks
        for name, count in Counter(step).items():
            sums[name] += count
            if count > peaks[name]:
                peaks[name] = count
        return result


def _most(counts: Counter[str]) -> str:
    return ", ".join(f"{count} in {name}" for name, count in counts.most_common(5))


class _Run(CheckedWorld):
    """A cluster with the units of a shape. The checkers are off, to leave the time to larger sizes."""

    def __init__(self, units: Sequence[shapes.Unit]) -> None:
        with TemporaryDirectory() as directory:
            for unit in units:
                Path(directory, unit.name).write_text(unit.text)
            model, _ = read_directory(Path(directory), NODES, (), ())
        super().__init__(0, NODES, (row.spec for row in model.state.rows.values() if row.spec))
        self.meter = Meter(STEP_WORK + STEP_WORK_PER_UNIT * len(self.specs))
        self._recorder = Recorder()
        self._names = [UnitName(unit.name) for unit in units]
        self._lasting = [unit for unit in self.specs if unit not in model.oneshots]
        self.observers, self.is_traced = (self._recorder,), False
        for machine in self.machines.values():
            machine.units_max = SLICE_UNITS
            machine.behaviours |= {unit: Behaviour(is_brief=True) for unit in model.oneshots}

    def step(self, machine: Machine, event: events.Event) -> tuple[effects.Effect, ...]:
        return self.meter.measure(partial(super().step, machine, event))

    def _ask(self, request: Request) -> None:
        call = self.wait(self.synodctl("b", request))
        if call.status != 0:
            raise StuckError(f"{type(request).__name__} has failed: {call.answer}")

    def _settle(self, *, must_all_run: bool = True) -> None:
        """Run until no unit has changed for a second."""
        for _ in range(SETTLE_SEC_MAX):
            before = self._recorder.count
            self.run(USEC_PER_SEC)
            down = [unit for unit in self._lasting if must_all_run and not self.active(unit)]
            if self._recorder.count == before and not down:
                return
        raise StuckError(f"the units still change, or these do not run: {' '.join(down[:5])}")

    def _start(self) -> None:
        self._ask(StartTogether(unit=self._names[0], along=tuple(self._names[1:])))
        self._settle()

    def phases(self, episode: str) -> Iterator[str]:
        """Start all units and play an episode. Yield the name of each phase when it is over."""
        self.form()
        self.run(3 * USEC_PER_SEC)  # until there are three voters
        yield "forming"
        self._start()
        yield "start"
        busiest = max(self.machines.values(), key=lambda one: sum(map(one.services.is_active, self.specs)))
        assert busiest.agent is not None
        for query in status, list_dependencies, partial(why, unit=self._names[-1]):
            self.meter.measure(partial(query, busiest.agent.node))
        yield QUERIES
        match episode:
            case "restart":
                busiest.kill_agent()
                self._come_back(busiest, busiest.start_agent)
            case "held":
                self._ask(StopUnits(unit=self._names[-2], is_waiting=False))
                self._settle(must_all_run=False)
                self._lasting = [unit for unit in self._lasting if self.active(unit)]
                busiest.kill_agent()
                self._come_back(busiest, busiest.start_agent)
            case "drain":
                for is_drained in True, False:
                    self._ask(Drain(node=busiest.name, is_drained=is_drained, is_waiting=is_drained))
                    self._settle()
            case "stop":
                self._ask(StopUnits(unit=self._names[0], is_waiting=False))
                self._settle(must_all_run=False)
                self._start()
            case "loss":
                self.network.isolate(lambda name: name == busiest.name, NODES)
                self.run(OUTAGE_USEC)
                busiest.power_cut()
                self._settle()
                self.network.heal_all()
                self._come_back(busiest, busiest.power_on)
        yield episode

    def _come_back(self, machine: Machine, begin: Callable[[], None]) -> None:
        begin()
        self.run_until(lambda: self.is_settled(machine.name), "the agent is back")
        self._settle()


def play(shape: Sequence[shapes.Part], episode: str, size: int, last: Iterable[str] = ()) -> dict[str, Work]:
    """Return the work of each phase, or only until the phases ``last`` are over."""
    run, found, wanted = _Run(shapes.units(shape, size)), {}, set(last)
    with run.meter.installed():
        for phase in run.phases(episode):
            found[phase], run.meter.work = run.meter.work, Work()
            if wanted and wanted <= found.keys():
                break
    return found


def _growths(small: Work, large: Work, sizes: tuple[int, int], exponent: float) -> Iterator[tuple[str, str]]:
    """Yield each function whose steps grow too fast, and "" if the whole phase does; each with a text."""
    ratio, pairs = sizes[1] / sizes[0], comb(sizes[1], 2)
    for name, count in large.peaks.most_common():
        if count >= pairs and count > small.peaks[name] * ratio**STEP_EXPONENT_MAX:
            yield name, f"step: from {small.peaks[name]} to {count} in {name}"
    if large.sums.total() > small.sums.total() * ratio**exponent:
        excess = large.sums - Counter({name: int(count * ratio) for name, count in small.sums.items()})
        yield (
            "",
            f"phase: from {small.sums.total()} to {large.sums.total()}, with an excess of {_most(excess)}",
        )


def check(shape: Sequence[shapes.Part], episode: str, sizes: Sequence[int] = SIZES) -> None:
    """Raise ViolationError if a shape takes too much work, and StuckError if its units do not run."""
    # A group is placed or elected as a whole, so the step for one of its units may visit all others.
    has_group = any("ColocateWith" in part.keys for part in shape)
    suspects: dict[tuple[str, str], str] = {}
    small = play(shape, episode, sizes[0])
    for pair in pairwise(sizes):
        large = play(shape, episode, pair[1], (phase for phase, _ in suspects))
        exponent = PHASE_EXPONENT_MAX if pair[1] == sizes[-1] else PHASE_EXPONENT_SUSPECT
        suspects = {
            (phase, name): f"{text} ({phase}, {pair[0]} and {pair[1]} units)"
            for phase in large
            for name, text in _growths(small[phase], large[phase], pair, exponent)
            if (phase != QUERIES if name else not has_group) and (not suspects or (phase, name) in suspects)
        }
        if not suspects:
            return
        small = large
    raise ViolationError("\n".join(suspects.values()))


def draw(seed: int) -> tuple[list[shapes.Part], str]:
    """Return the shape and the episode of a seed."""
    rng, episode = Rng("obstacles", seed), Rng("episode", seed).pick(EPISODES)
    shape = [_add_obstacles(part, rng.fork(place)) for place, part in enumerate(shapes.draw(seed))]
    return shape, rng.pick((episode, HELD)) if episode == "restart" else episode


def _add_obstacles(part: shapes.Part, rng: Rng) -> shapes.Part:
    """Draw the keys that a start must check, although they rule out no unit."""
    may_check = "Requires" in part.keys and not {"job", "floating"}.intersection(part.kinds)
    keys = (*part.keys, "Requisite") if may_check and rng.pick((False, True)) else part.keys
    return replace(part, keys=keys, has_conflicts=rng.pick((False, False, True)))


def main(arguments: list[str]) -> int:
    """Parse the command line and return the exit status."""
    parser = argparse.ArgumentParser(prog="growth", description=__doc__.partition("\n")[0])
    parser.add_argument("--from", dest="first", type=int, default=0, metavar="SEED", help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, metavar="COUNT", help="how many")
    parser.add_argument(
        "--sizes", type=int, nargs="+", default=SIZES, metavar="UNITS", help="in rising order"
    )
    options = parser.parse_args(arguments)
    sizes = list(options.sizes)
    if len(sizes) < 2 or sizes[0] < 2 or sizes != sorted(set(sizes)):
        parser.error("--sizes takes at least two rising numbers, from 2 upwards")
    failures = 0
    for seed in range(options.first, options.first + options.seeds):
        shape, episode = draw(seed)
        print(f"seed {seed}:", *shape, episode, flush=True)
        try:
            check(shape, episode, sizes)
        except (ViolationError, StuckError) as error:
            print(error, flush=True)
            failures += 1
    print(f"{failures} of {options.seeds} seeds have failed")
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
