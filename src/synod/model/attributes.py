# SPDX-License-Identifier: LGPL-2.1-or-later
"""Node attributes, the conditions (Where=) and preferences (Prefer=) on them, and cluster properties.

Defines when a condition holds and what a score is; knows neither nodes nor file syntax. Scores are integers
within +-1000000, whose bounds mean "always" and "never", as in Pacemaker.

Cluster properties are settings that apply to all units. The log stores any value, because nodes of different
versions must apply an entry identically; a node validates a property only when it uses it.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from decimal import Decimal
from enum import StrEnum
from typing import Final

INFINITY: Final = 1_000_000
"""The score of what must be; its negative, of what must not be."""

NAME: Final = "name"
ROLE: Final = "role"
BUILT_IN: Final = (NAME, ROLE)
"""Attributes that every node has and that nobody can set."""

MEASURE: Final = "@"
"""In the place of a preferred value: the attribute is not compared, it is a number of points."""

ATTRIBUTES_MAX: Final = 256
"""Attributes that one node may have."""

_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,62}")
_VALUE = re.compile(r"[A-Za-z0-9_.:/+@~-]{1,128}")
_NUMBER = re.compile(r"-?[0-9]{1,18}(\.[0-9]{1,9})?")
STRATEGY: Final = "Strategy"
"""How units are distributed over nodes that would all do; the words are Pacemaker's."""

PROPERTIES: Final[Mapping[str, tuple[str, ...]]] = {
    STRATEGY: ("utilization", "minimal", "balanced", "default"),
}
"""Name -> what it can be; the first is what it is as long as nobody says otherwise."""


class Operator(StrEnum):
    """How a condition compares."""

    EQUAL = "="
    UNEQUAL = "!="
    LESS = "<"
    AT_MOST = "<="
    GREATER = ">"
    AT_LEAST = ">="

    @property
    def is_numeric(self) -> bool:
        """Whether both sides are numbers."""
        return self not in (Operator.EQUAL, Operator.UNEQUAL)


def is_attribute_name(text: str) -> bool:
    """Return whether the text can name an attribute: a letter, then up to 62 letters, digits and ``_.-``."""
    return _NAME.fullmatch(text) is not None


def is_attribute_value(text: str) -> bool:
    """Return whether the text can be a value: up to 128 letters, digits and ``_.:/+@~-``."""
    return _VALUE.fullmatch(text) is not None


def is_number(text: str) -> bool:
    """Return whether the text is a decimal number that conditions can compare."""
    return _NUMBER.fullmatch(text) is not None


@dataclass(frozen=True, slots=True, kw_only=True)
class Condition:
    """What a node's attribute has to be.

    Raises:
        ValueError: the name or the value is none, or a number is needed.
    """

    attribute: str
    operator: Operator
    value: str

    def __post_init__(self) -> None:
        _check(self.attribute, self.value)
        if self.operator.is_numeric and not is_number(self.value):
            raise ValueError(f"'{self.operator}' compares numbers, and '{self.value}' is not a number")

    def __str__(self) -> str:
        """Write it as Where= does."""
        return f"{self.attribute}{self.operator}{self.value}"

    def holds(self, found: str | None) -> bool:
        """Return whether it holds for a value; None stands for an attribute that the node does not have.

        Without a value only ``!=`` holds. What is no number is neither less nor greater.
        """
        if self.operator is Operator.EQUAL:
            return found == self.value
        if self.operator is Operator.UNEQUAL:
            return found != self.value
        if found is None or not is_number(found):
            return False
        one, other = Decimal(found), Decimal(self.value)
        match self.operator:
            case Operator.LESS:
                return one < other
            case Operator.AT_MOST:
                return one <= other
            case Operator.GREATER:
                return one > other
            case _:
                return one >= other


@dataclass(frozen=True, slots=True, kw_only=True)
class Preference:
    """Points for nodes whose attribute is as it says; a single node is preferred by its ``name``.

    With MEASURE for a value it is the attribute that says how many: as a number, times ``score``.

    Raises:
        ValueError: the name or the value is none, or the score is out of its range.
    """

    attribute: str
    value: str
    score: int
    operator: Operator = Operator.EQUAL

    def __post_init__(self) -> None:
        _ = self.condition  # which checks itself
        check_score(self.score)
        if self.is_measure and self.attribute in BUILT_IN:
            raise ValueError(f"the attribute '{self.attribute}' is built in and is not a number")
        if self.is_measure and abs(self.score) == INFINITY:
            raise ValueError("an attribute cannot be multiplied by INFINITY; use a finite number")

    @property
    def is_measure(self) -> bool:
        """Whether the attribute says how many points a node has, and is not compared."""
        return self.value == MEASURE

    @property
    def condition(self) -> Condition:
        """What has to hold for a node that gets the points."""
        return Condition(attribute=self.attribute, operator=self.operator, value=self.value)

    @property
    def term(self) -> str:
        """What is preferred, as Prefer= writes it."""
        if self.is_measure:
            return f"@{self.attribute}"
        is_node = self.attribute == NAME and self.operator is Operator.EQUAL
        return self.value if is_node else f"{self.attribute}{self.operator}{self.value}"

    def points(self, found: str | None) -> int | None:
        """Return the points for a node's value; None if it is not one that is preferred.

        However large a measure is, it never means "always" or "never". What is no number is 0.
        """
        if not self.is_measure:
            is_so = found == self.value if self.operator is Operator.EQUAL else self.condition.holds(found)
            return self.score if is_so else None
        number = Decimal(found) if found is not None and is_number(found) else Decimal(0)
        return max(1 - INFINITY, min(INFINITY - 1, int(number * self.score)))

    def __str__(self) -> str:
        """Write it as Prefer= does."""
        return f"{self.term}:{format_score(self.score)}"


def check_score(score: int) -> None:
    """Raise ValueError for what is beyond infinity."""
    if not -INFINITY <= score <= INFINITY:
        raise ValueError(f"the score {score} is not within -{INFINITY}..{INFINITY}")


def format_score(score: int) -> str:
    """Write a score, its ends as words."""
    if abs(score) >= INFINITY:
        return "INFINITY" if score > 0 else "-INFINITY"
    return str(score)


def _check(attribute: str, value: str) -> None:
    if not is_attribute_name(attribute):
        raise ValueError(f"'{attribute[:80]}' is not a valid attribute name")
    if not is_attribute_value(value):
        raise ValueError(f"'{value[:80]}' is not a valid attribute value")


def value_of(said: Mapping[str, str], name: str) -> str:
    """Return what a property is, by what was said; a word of a later version counts as none."""
    words = PROPERTIES[name]
    return said[name] if said.get(name) in words else words[0]


def check_property(name: str, value: str) -> None:
    """Raise ValueError for a property that there is not, or one that cannot be so; empty means reset."""
    if name not in PROPERTIES:
        raise ValueError(f"'{name[:80]}' is not a cluster property; use one of: {', '.join(PROPERTIES)}")
    if value and value not in PROPERTIES[name]:
        raise ValueError(f"'{value[:80]}' is invalid for {name}=; use one of: {', '.join(PROPERTIES[name])}")
