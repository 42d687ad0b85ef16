# SPDX-License-Identifier: LGPL-2.1-or-later
"""Histories of client operations on registers, and the sequential specification that they must satisfy.

A history is written as JSON lines, one per operation, so that histories from real nodes or from other
systems can be checked too:

    {"client": "n1/2", "key": "x", "call": ["write", 7], "begun": 3, "ended": 8, "answer": null}

``begun`` and ``ended`` are times on a single clock, or positions in a single order. Equal values mean
concurrent. Without ``ended`` the outcome is unknown: the operation may take effect at any later time, or
never. An operation that definitely failed had no effect, and is left out.
"""

import json
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass

Value = str | int | None
"""A register's value or an operation's result. These types survive a round trip through JSON."""

Call = tuple[Value, ...]
"""The name of an operation and its arguments."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """One call of one client."""

    client: str
    key: str
    call: Call
    begun: int
    ended: int | None = None
    """None: the outcome is unknown."""

    answer: Value = None

    def __str__(self) -> str:
        """Return a readable description."""
        words = " ".join("-" if word is None else str(word) for word in self.call)
        if self.ended is None:
            return f"{self.client} {words}: unknown (from {self.begun})"
        answer = "-" if self.answer is None else self.answer
        return f"{self.client} {words}: {answer} ({self.begun} to {self.ended})"


class Recorder:
    """Records operations as they happen, in a single order."""

    def __init__(self) -> None:
        self._places = 0
        self._operations: dict[int, Operation] = {}
        self.read_at: dict[int, int] = {}
        """Number of a read, which is also its ``begun`` -> the log index of the replica that served it."""

    def begin(self, client: str, key: str, call: Call) -> int:
        """Record a call, and return its number for end() and fail()."""
        place = self._next()
        self._operations[place] = Operation(client=client, key=key, call=call, begun=place)
        return place

    def end(self, number: int, answer: Value) -> None:
        """Record the result of a call."""
        begun = self._operations[number]
        self._operations[number] = Operation(
            client=begun.client,
            key=begun.key,
            call=begun.call,
            begun=begun.begun,
            ended=self._next(),
            answer=answer,
        )

    def fail(self, number: int) -> None:
        """Remove a call that has definitely failed."""
        del self._operations[number]

    @property
    def operations(self) -> list[Operation]:
        """All operations that have not failed. Those without a result yet have an unknown outcome."""
        return list(self._operations.values())

    def _next(self) -> int:
        self._places += 1
        return self._places


def write(operations: Iterable[Operation]) -> Iterator[str]:
    """Yield the lines of a history."""
    for operation in operations:
        item = asdict(operation)
        if operation.ended is None:
            del item["ended"], item["answer"]
        yield json.dumps(item) + "\n"


def read(lines: Iterable[str]) -> Iterator[Operation]:
    """Yield the operations of a history; raise ValueError, with the line number, for an invalid line."""
    for number, line in enumerate(lines, 1):
        try:
            yield _operation(json.loads(line))
        except (ValueError, TypeError) as error:
            raise ValueError(f"line {number} is not an operation: {error}") from error


def _operation(item: object) -> Operation:
    match item:
        case {
            "client": str(client),
            "key": str(key),
            "call": [str(name), *arguments],
            "begun": int(begun),
            **rest,
        }:
            ended, answer = rest.get("ended"), rest.get("answer")
            if (
                all(isinstance(value, Value) for value in arguments)
                and isinstance(answer, Value)
                and isinstance(ended, int | None)
            ):
                if ended is not None and ended < begun:
                    raise ValueError("it ended before it began")
                return Operation(
                    client=client, key=key, call=(name, *arguments), begun=begun, ended=ended, answer=answer
                )
    raise ValueError("a field is missing or has the wrong type")


def specify(value: Value, call: Call) -> tuple[Value, Value]:
    """Return a register's value after a call, and the call's result."""
    match call:
        case ("read",):
            return value, value
        case ("write", new):
            return new, None
        case ("swap", expected, new):
            return (new, True) if value == expected else (value, False)
    raise ValueError(f"a register has no operation {call}")
