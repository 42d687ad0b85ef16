# SPDX-License-Identifier: LGPL-2.1-or-later
"""A linearizability checker: finds an order of operations that explains all results and respects real time.

It uses the search of Wing and Gong (1993) with Lowe's additions (2017): an operation is linearized only when
its own result or another result requires that, and equal configurations are explored once. Each key is
checked separately (Horn and Kroening 2015; Herlihy and Wing 1990, theorem 1). The caller supplies the
sequential specification, so this module is not specific to registers.

An operation without a result is optional. If two configurations differ only in optional operations, the
configuration that has used a subset of them can do everything that the other can. So forty crashed clients
cost forty configurations, not 2^40. Memory use depends only on the number of concurrent operations, and not
on the length of the history.

Twenty concurrent writes that all complete later still give a million configurations. A caller that knows the
probable order can therefore supply it. If that order is valid, it is a proof and no search is needed. If it
is invalid, it proves nothing and the search runs.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

from simtest.core.history import Call, Operation, Value
from simtest.core.shrinking import shrink

CONFIGURATIONS_MAX: Final = 200_000
"""The most configurations at a time: some hundred MB, and far more than waiting clients can cause."""

WINDOW: Final = 60
"""How many results before the impossible result may appear in the explanation."""

_STATES_SHOWN: Final = 5

State = TypeVar("State", bound=Hashable)
Specification = Callable[[State, Call], tuple[State, Value]]
"""Maps a state and a call to the next state and the call's result."""


class UndecidedError(Exception):
    """The search has exceeded CONFIGURATIONS_MAX, so linearizability is neither proved nor refuted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Refusal:
    """A counterexample: operations on a single key that no order explains."""

    key: str
    before: tuple[object, ...]
    """The states that are possible before them."""

    operations: tuple[Operation, ...]
    """A minimal set: if the result of any of them is ignored, a valid order exists."""

    def __str__(self) -> str:
        """Return an explanation with a line for each operation."""
        shown = " or ".join("-" if state is None else str(state) for state in self.before[:_STATES_SHOWN])
        if len(self.before) > _STATES_SHOWN:
            shown += f" or one of {len(self.before) - _STATES_SHOWN} more"
        return "\n".join(
            [
                f"no order explains these answers; '{self.key}' was {shown} before",
                *(f"  {operation}" for operation in self.operations),
            ]
        )


def check(
    operations: Iterable[Operation],
    specify: Specification[State],
    initial: State,
    likely: Iterable[Operation] = (),
) -> Refusal | None:
    """Return a counterexample for the first key that is not linearizable, or None if all keys are.

    ``likely`` is an order to try first, of all operations that probably took effect. Raises UndecidedError
    if the search grows too large.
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


def is_explained(
    history: Sequence[Operation], order: Sequence[Operation], specify: Specification[State], state: State
) -> bool:
    """Whether ``order`` contains all completed operations, explains their results and respects time."""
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
    moments += [
        (operation.ended, True, number)
        for number, operation in enumerate(history)
        if operation.ended is not None
    ]
    return [_Moment(number, history[number], is_end) for _, is_end, number in sorted(moments)]


class _Minima(Generic[State]):
    """A set of configurations, without those that use a superset of another's optional operations."""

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
        """Return the remaining configurations."""
        return [(state, needed | used) for (state, needed), others in self._used.items() for used in others]


class _Search(Generic[State]):
    """The possible configurations at a moment: each a state and the open operations already linearized."""

    def __init__(self, specify: Specification[State], initial: State) -> None:
        self._specify = specify
        self._open: dict[int, Operation] = {}  # by bit
        self._bits: dict[int, int] = {}  # by the number of the operation
        self._optional = 0
        self.configurations = [(initial, 0)]

    def copy(self) -> "_Search[State]":
        """Return an independent search that continues from this point."""
        other = _Search(self._specify, self.configurations[0][0])
        other._open, other._bits, other._optional = dict(self._open), dict(self._bits), self._optional
        other.configurations = self.configurations
        return other

    def follow(self, moments: Sequence[_Moment], answered: Iterable[int] | None = None) -> int | None:
        """Process more moments; return the position of the first impossible result, or None.

        Only the results of the operations in ``answered`` are checked, by default all.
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
        """Keep the configurations in which an operation is linearized, after other operations if needed."""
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
    """Find a minimal set of contradictory results among the last WINDOW results."""
    ends = [place for place, moment in enumerate(moments) if moment.is_end]
    begin = ends[-WINDOW - 1] + 1 if len(ends) > WINDOW else 0
    search = _Search(specify, initial)
    search.follow(moments[:begin])
    window = moments[begin:]
    answers = {moment.number: moment.operation for moment in window if moment.is_end}
    needed = shrink(list(answers), lambda kept: search.copy().follow(window, kept) is not None)
    return Refusal(
        key=key,
        before=tuple(dict.fromkeys(state for state, _ in search.configurations)),
        operations=tuple(
            sorted((answers[number] for number in needed), key=lambda operation: operation.begun)
        ),
    )
