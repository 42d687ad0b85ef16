# SPDX-License-Identifier: LGPL-2.1-or-later
"""The transition table of a state machine. docs/state-machines.md draws the tables of the engine."""

from collections.abc import Mapping
from enum import Enum
from typing import Generic, TypeVar

State = TypeVar("State", bound=Enum)
Input = TypeVar("Input", bound=Enum)


class Transitions(Generic[State, Input]):
    """For each state, the inputs that can occur in it and the state that follows each of them."""

    def __init__(self, table: Mapping[State, Mapping[Input, State]]) -> None:
        """``table`` has a row for every member of the enum; a final state has an empty row."""
        self.table = table

    def next(self, state: State, cause: Input) -> State:
        """Return the state that follows ``state`` on the input ``cause``.

        Raises AssertionError if the table has no such transition. That is a defect in the caller.
        """
        following = self.table[state].get(cause)
        if following is None:
            raise AssertionError(f"{type(state).__name__}.{state.name} has no transition for {cause.name}")
        return following
