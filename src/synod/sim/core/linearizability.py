# SPDX-License-Identifier: LGPL-2.1-or-later
"""Is there an order of these operations that explains every answer and contradicts no clock?

The search of Wing and Gong (1993), with Lowe's additions (2017): an operation is put into the order only
when its answer, or another one's, asks for it, and what leads to the same configuration is followed once.
Keys are judged each for itself (Horn and Kroening 2015; Herlihy and Wing 1990, theorem 1). What is right is
said by a sequential specification; nothing here knows registers.

Besides, an operation without an answer is optional: of two configurations that differ only in such ones,
that which has used fewer can do all that the other can. So forty crashed clients cost forty configurations,
not 2^40. The memory needed does not depend on the length of a history, only on how many operations are open
at once.

Twenty writes that were open at once and answered later still have a million orders. Whoever knows in which
order things were probably done can say so: an order that holds is a proof, whoever proposed it, and then
nothing is searched. One that does not hold proves nothing.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

from synod.sim.core.history import Call, Operation, Value
from synod.sim.core.shrinking import shrink

CONFIGURATIONS_MAX: Final = 200_000
"""Followed at once: some hundred MB, and far more than clients that wait for answers can cause."""

WINDOW: Final = 60
"""Answers before the impossible one that may have a part in the explanation."""

_STATES_SHOWN: Final = 5

State = TypeVar("State", bound=Hashable)
Specification = Callable[[State, Call], tuple[State, Value]]
"""From a state and a call to the state afterwards and the answer."""


class UndecidedError(Exception):
    """There are too many orders to try."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Refusal:
    """Operations on one key that no order explains."""

    key: str
    before: tuple[object, ...]
    """The states that are possible before them."""

    operations: tuple[Operation, ...]
    """None of them can be left out: without the answer of any one there is an order."""

    def __str__(self) -> str:
        """Explain, a line per operation."""
        shown = " or ".join("-" if state is None else str(state) for state in self.before[:_STATES_SHOWN])
        if len(self.before) > _STATES_SHOWN:
            shown += f" or one of {len(self.before) - _STATES_SHOWN} more"
        return "\n".join([f"no order explains these answers; '{self.key}' was {shown} before",
                          *(f"  {operation}" for operation in self.operations)])  # fmt: skip


def check(operations: Iterable[Operation], specify: Specification[State], initial: State,
          likely: Iterable[Operation] = ()) -> Refusal | None:  # fmt: skip
    """Return the first key's operations that cannot be ordered, None if all can; raise UndecidedError.

    ``likely`` is an order to try first, of all operations that probably took effect.
    """
    orders = _by_key(likely)
    for key, history in _by_key(operations).items():
        if is_explained(history, orders.get(key, []), specify, initial):
            continue
        moments = _moments(history)
        end = _Search(specify, initial).follow(moments)
        if end is not None:
            return _explain(key, moments[: end + 1], specify, initial)
    return None


def _by_key(operations: Iterable[Operation]) -> dict[str, list[Operation]]:
    keys: dict[str, list[Operation]] = {}
    for operation in operations:
        keys.setdefault(operation.key, []).append(operation)
    return keys


def is_explained(history: Sequence[Operation], order: Sequence[Operation], specify: Specification[State],
                 state: State) -> bool:  # fmt: skip
    """Whether one order holds all that was answered, explains every answer, and contradicts no clock."""
    answered = Counter(operation for operation in history if operation.ended is not None)
    if not answered <= Counter(order) <= Counter(history):
        return False
    begun = 0
    for operation in order:
        state, answer = specify(state, operation.call)
        begun = max(begun, operation.begun)
        if operation.ended is not None and (answer != operation.answer or operation.ended < begun):
            return False
    return True


@dataclass(frozen=True, slots=True)
class _Moment:
    """An operation begins or ends."""

    number: int
    operation: Operation
    is_end: bool


def _moments(history: Sequence[Operation]) -> list[_Moment]:
    """Sort calls and answers by time; at the same time calls come first, which makes them concurrent."""
    moments = [(operation.begun, False, number) for number, operation in enumerate(history)]
    moments += [(operation.ended, True, number) for number, operation in enumerate(history)
                if operation.ended is not None]  # fmt: skip
    return [_Moment(number, history[number], is_end) for _, is_end, number in sorted(moments)]


class _Minima(Generic[State]):
    """Configurations, without those that have used more optional operations than another one needs."""

    def __init__(self, optional: int) -> None:
        self._optional = optional
        self._used: dict[tuple[State, int], list[int]] = {}
        self.size = 0

    def add(self, state: State, done: int) -> bool:
        """Add a configuration unless there is one at least as good."""
        others = self._used.setdefault((state, done & ~self._optional), [])
        used = done & self._optional
        if any(other & used == other for other in others):
            return False
        kept = [other for other in others if other & used != used]
        self.size += 1 + len(kept) - len(others)
        others[:] = [*kept, used]
        return True

    def configurations(self) -> list[tuple[State, int]]:
        """Return all that are left."""
        return [(state, needed | used) for (state, needed), others in self._used.items() for used in others]


class _Search(Generic[State]):
    """All that may be the case at one moment: the state, and which of the open operations have been done."""

    def __init__(self, specify: Specification[State], initial: State) -> None:
        self._specify = specify
        self._open: dict[int, Operation] = {}  # by bit
        self._bits: dict[int, int] = {}  # by the number of the operation
        self._optional = 0
        self.configurations = [(initial, 0)]

    def copy(self) -> "_Search[State]":
        """Return another search that goes on from here."""
        other = _Search(self._specify, self.configurations[0][0])
        other._open, other._bits, other._optional = dict(self._open), dict(self._bits), self._optional
        other.configurations = self.configurations
        return other

    def follow(self, moments: Sequence[_Moment], answered: Iterable[int] | None = None) -> int | None:
        """Go on; return the place of the first answer that is impossible.

        Only the answers of the operations ``answered`` count, all of them by default.
        """
        counting = None if answered is None else dict.fromkeys(answered)
        for place, moment in enumerate(moments):
            is_answered = moment.operation.ended is not None
            is_answered &= counting is None or moment.number in counting
            if not moment.is_end:
                self._begin(moment, is_optional=not is_answered)
            elif is_answered:
                self._end(self._bits.pop(moment.number))
                if not self.configurations:
                    return place
        return None

    def _begin(self, moment: _Moment, *, is_optional: bool) -> None:
        bit = 1
        while bit in self._open:
            bit <<= 1
        self._open[bit], self._bits[moment.number] = moment.operation, bit
        if is_optional:
            self._optional |= bit

    def _end(self, bit: int) -> None:
        """Keep what explains that an operation is done, after as many others as that takes."""
        seen, passed = _Minima[State](self._optional), _Minima[State](self._optional)
        layer = [configuration for configuration in self.configurations if seen.add(*configuration)]
        while layer:
            following = []
            for state, done in layer:
                if done & bit:
                    passed.add(state, done ^ bit)
                else:
                    following += [after for after in self._after(state, done) if seen.add(*after)]
            layer = following
            if seen.size > CONFIGURATIONS_MAX:
                raise UndecidedError(f"more than {CONFIGURATIONS_MAX} configurations are possible at once")
        del self._open[bit]
        self.configurations = passed.configurations()

    def _after(self, state: State, done: int) -> list[tuple[State, int]]:
        """Return the configurations that one more operation leads to."""
        following = []
        for bit, operation in self._open.items():
            if done & bit:
                continue
            after, answer = self._specify(state, operation.call)
            if bit & self._optional:
                if after != state:
                    following.append((after, done | bit))
            elif answer == operation.answer:
                following.append((after, done | bit))
        return following


def _explain(key: str, moments: list[_Moment], specify: Specification[State], initial: State) -> Refusal:
    """Find the fewest answers among the last ones that contradict each other."""
    ends = [place for place, moment in enumerate(moments) if moment.is_end]
    begin = ends[-WINDOW - 1] + 1 if len(ends) > WINDOW else 0
    search = _Search(specify, initial)
    search.follow(moments[:begin])
    window = moments[begin:]
    answers = {moment.number: moment.operation for moment in window if moment.is_end}
    needed = shrink(list(answers), lambda kept: search.copy().follow(window, kept) is not None)
    return Refusal(key=key, before=tuple(dict.fromkeys(state for state, _ in search.configurations)),
                   operations=tuple(sorted((answers[number] for number in needed),
                                           key=lambda operation: operation.begun)))  # fmt: skip
