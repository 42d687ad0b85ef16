# SPDX-License-Identifier: LGPL-2.1-or-later
"""Confines a defect in the handling of a unit to that unit (docs/safety.md, 4.12).

All nodes have the same units and the same log, so an exception that ended one agent would end them all. If
the work for a unit raises, or exceeds UNIT_ROUNDS_MAX or SLICES_MAX, the unit is *set aside* for RETRY_USEC.
units/set_aside.py then takes the place of its permit. The components that only follow a unit go on, so that
its dependents still learn whether it is up.

The effects from before an exception are executed. Their order is safe at every point, because an agent may
be killed between any two of them.

Nothing that the safety of other units rests on may be confined: the log, the lease, the watchdog, the
anchors and the deadlines of tickets. An error there ends the agent. cluster/replica.py has the rule for an
entry whose application raises.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from functools import partial
from traceback import walk_tb
from types import TracebackType
from typing import Final, TypeVar

from synod.base.errors import ReplicaError
from synod.base.ids import NodeName, UnitName
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.context.outbox import Outbox
from synod.engine.context.timers import Timers

RETRY_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long a unit is set aside. A defect often depends on a state that passes, and a trial costs little."""
UNIT_ROUNDS_MAX: Final = 100
"""The most rounds of one step for which a unit may be queued. A unit settles in about three."""
SLICE_USEC: Final = Usec(50 * USEC_PER_MSEC)
"""The processor time within a step after which the host calls count_slice(), again and again."""
SLICES_MAX: Final = 20
"""The limit on the slices of one confined block: far above any regular work, and below the stop age."""
REPEATED_SLICES_MAX: Final = 2
"""The limit for a unit that has reached SLICES_MAX before. Each of its blocks in a step may be endless."""
FRAMES_MAX: Final = 20
"""How many of the innermost frames the journal gets. A RecursionError has a thousand."""

_ResultT = TypeVar("_ResultT")


class UnsettledError(Exception):
    """A unit has exceeded UNIT_ROUNDS_MAX or SLICES_MAX."""


def is_confinable(error: BaseException) -> bool:
    """Whether an error may be put down to the unit whose handling has raised it."""
    return isinstance(error, Exception) and not isinstance(error, ReplicaError | MemoryError)


class Defects:
    """The units that are set aside on this node."""

    def __init__(self, me: NodeName, outbox: Outbox, timers: Timers, now: Callable[[], Usec]) -> None:
        self._me: Final = me
        self._outbox: Final = outbox
        self._timers: Final = timers
        self._now: Final = now
        self._set_aside: Final[dict[UnitName, str]] = {}
        self.aside: Final[Mapping[UnitName, str]] = self._set_aside
        """The units, each with a text for the health. The same defect always has the same text."""
        self.warnings: Final[dict[str, None]] = {}
        """The texts for the health about defects that concern no single unit."""
        self.last_error: BaseException | None = None
        """The simulator raises this, so that a confined defect still fails a run."""
        self._reported: Final[set[str]] = set()
        self._rounds: Final[dict[UnitName, int]] = {}
        self._blocks: Final[list[Confinement]] = []
        """The confined blocks that are running, the innermost last."""
        self._slow: Final[set[UnitName]] = set()
        self._left_out: Final[dict[UnitName, set[Hashable]]] = {}
        """For some of the units that are set aside, the components whose each() leaves them out."""
        self._observers: Final[list[Callable[[Iterable[UnitName]], None]]] = []

    def observe(self, observer: Callable[[Iterable[UnitName]], None]) -> None:
        """Call ``observer`` with the units that are taken up again."""
        self._observers.append(observer)

    def confine(self, *units: UnitName) -> "Confinement":
        """Return a context manager that ends its block at an exception, and sets these units aside.

        Without a unit only the journal shows the defect, so the caller must have another way to do the work.
        """
        return Confinement(self, self._blocks, units, "")

    def tolerate(self, consequence: str) -> "Confinement":
        """Like confine(), for work that the node can do without. The argument is that of warn()."""
        return Confinement(self, self._blocks, (), consequence)

    def warn(self, error: BaseException, consequence: str) -> str:
        """Name a defect in the health until the agent ends, and return that text.

        ``consequence`` follows the node's name.
        """
        text = (
            f"A defect of Synod ({self.report(error)}) has made {self._me} {consequence}. See the journal "
            "there; a restart of synod.service clears this warning."
        )
        self.warnings[text] = None
        return text

    def confine_each(
        self, units: Collection[UnitName], work: Callable[[Collection[UnitName]], object]
    ) -> None:
        """Call ``work``, which must be idempotent, for all units. If it raises, call it for each alone."""
        try:
            work(units)
        except Exception as error:
            if not is_confinable(error):
                raise
            self.report(error)
            for unit in units:
                with self.confine(unit):
                    work((unit,))

    def each(
        self, owner: Hashable, work: Callable[[UnitName], _ResultT | None], units: Iterable[UnitName]
    ) -> list[_ResultT]:
        """Call ``work`` for each unit, and return the true results. ``owner`` is the calling component.

        A unit for which it raises is set aside, and left out of the owner's calls until it is taken up.
        """
        results = []
        for unit in units:
            if owner in self._left_out.get(unit, ()):
                continue
            has_raised = True
            with self.confine(unit):
                if result := work(unit):
                    results.append(result)
                has_raised = False
            if has_raised:
                self.leave_out(owner, unit)
        return results

    def select(
        self, owner: Hashable, test: Callable[[UnitName], object], units: Iterable[UnitName]
    ) -> list[UnitName]:
        """Like each(), but return the units that pass a test."""
        return self.each(owner, lambda unit: unit if test(unit) else None, units)

    def leave_out(self, owner: Hashable, unit: UnitName) -> None:
        """Leave a unit that is set aside out of a component's calls of each()."""
        self._left_out.setdefault(unit, set()).add(owner)

    def begin_step(self) -> None:
        """Renew the rounds of all units."""
        self._rounds.clear()
        self._blocks.clear()  # count_slice() may have raised in the entry or exit of a block

    def count_round(self, queued: Iterable[UnitName]) -> list[UnitName]:
        """Return the queued units that have rounds left in this step, and set the others aside."""
        left = []
        for unit in queued:
            rounds = self._rounds[unit] = self._rounds.get(unit, 0) + 1
            if rounds <= UNIT_ROUNDS_MAX:
                left.append(unit)
            else:
                self.blame((unit,), UnsettledError(f"it was queued {rounds} times in one step"))
        return left

    def count_slice(self) -> None:
        """Raise UnsettledError if the running work for a single unit has had too many slices.

        The engine has no clock, so the host interrupts a long step to call this.
        """
        if not self._blocks or len(self._blocks[-1].units) != 1:
            return
        (unit,) = self._blocks[-1].units
        if self._blocks[-1].count_slice() >= (REPEATED_SLICES_MAX if unit in self._slow else SLICES_MAX):
            self._slow.add(unit)
            raise UnsettledError("it has taken too much processor time")

    def blame(self, units: Collection[UnitName], error: BaseException) -> None:
        """Set units aside because of an error."""
        name = self.report(error, next(iter(units), None))
        for unit in units:
            if unit not in self._set_aside:
                self._set_aside[unit] = (
                    f"A defect of Synod ({name}) has made {self._me} set '{unit}' aside: that node does not "
                    "start, recover or move the unit until another attempt succeeds. See the journal there."
                )
                self._timers.set((self, unit), Usec(self._now() + RETRY_USEC), partial(self._take_up, unit))
                self._outbox.enqueue([unit])

    def report(self, error: BaseException, unit: UnitName | None = None) -> str:
        """Write the traceback to the journal, once for each place, and return a name for the defect."""
        self.last_error = error
        # traceback.format_exception() would read the source files.
        frames = [(frame.f_code, line) for frame, line in walk_tb(error.__traceback__)][-FRAMES_MAX:]
        kind = type(error).__name__
        name = f"{kind} in {frames[-1][0].co_name}(), line {frames[-1][1]}" if frames else kind
        if name not in self._reported:
            self._reported.add(name)
            lines = [
                f"The agent goes on after a defect{f' in its handling of {unit!r}' if unit else ''}.",
                "Traceback (most recent call last):",
                *(f'  File "{code.co_filename}", line {line}, in {code.co_name}' for code, line in frames),
                f"{kind}: {error}",
            ]
            self._outbox.report(MessageId.DEFECT_CONFINED, PRIORITY_ERROR, "\n".join(lines), unit)
        return name

    def _take_up(self, unit: UnitName) -> None:
        del self._set_aside[unit]
        self._left_out.pop(unit, None)
        self._outbox.enqueue([unit])
        for observer in self._observers:
            observer([unit])


class Confinement:
    """The result of ``Defects.confine()``. contextlib's generators would cost four times as much."""

    def __init__(
        self, defects: Defects, blocks: list["Confinement"], units: tuple[UnitName, ...], consequence: str
    ) -> None:
        self._defects = defects
        self._blocks = blocks
        self.units: Final = units
        self._slices = 0
        self._consequence = consequence

    def count_slice(self) -> int:
        """Count a slice of processor time, and return the number so far."""
        self._slices += 1
        return self._slices

    def __enter__(self) -> None:
        self._blocks.append(self)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> bool:
        self._blocks.pop()
        if error is None or not is_confinable(error):
            return False
        if self._consequence:
            self._defects.warn(error, self._consequence)
        else:
            self._defects.blame(self.units, error)
        return True
