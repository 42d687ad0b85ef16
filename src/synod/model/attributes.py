# SPDX-License-Identifier: LGPL-2.1-or-later
"""Node attributes, the conditions (Where=) and preferences (Prefer=) on them, and cluster properties.

This module evaluates conditions and scores. It depends on neither the node rows nor the file syntax. Scores
are integers within +-1000000, whose bounds mean "always" and "never", as in Pacemaker.

Cluster properties are settings that apply to all units. The log stores any value, because nodes of different
versions must apply an entry identically; a node validates a property only when it uses it.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from decimal import Decimal
from enum import StrEnum
from typing import Final

from synod.base.ids import is_ticket_name
from synod.base.ocf import Mark
from synod.base.usec import USEC_PER_SEC, Usec, parse_span

INFINITY: Final = 1_000_000
"""The score that means "always". Its negative means "never"."""

NAME: Final = "name"
ROLE: Final = "role"
BUILT_IN: Final = (NAME, ROLE)
"""The attributes that every node has and that cannot be set."""
SITE: Final = "site"
"""The attribute that has the name of the cluster's site, on the nodes where it is not set."""
TICKET_PREFIX: Final = "ticket."
"""With the name of a ticket: the built-in attribute that has the ticket's state in this cluster."""
TICKET_STATES: Final = ("granted", "standby", "revoked")
ZONE: Final = "zone"
"""The attribute that names a group of nodes that may fail together, such as a rack."""

CURRENT: Final = Mark.CURRENT.value
STALE: Final = Mark.STALE.value
"""The values that say whether a node's copy of some data has all acknowledged writes; see facts.py."""
SCORE_PREFIX: Final = "master-"
READY_PREFIX: Final = "ready-"
COPY_PREFIX: Final = "copy-"
"""With the name of an OCF resource: the attributes that decide where it is promoted."""
UNCONFIRMED: Final = "unconfirmed"
"""The value of ready-NAME while a replicated device has to meet its peer before a promotion (copies.py)."""

PASSED: Final = "1"
FAILED: Final = "0"
"""The values that a HealthCheck= gives the attribute of its NodeCheck=."""

MEASURE: Final = "@"
"""As the value of a Preference: the attribute is not compared, but used as a number of points."""

ATTRIBUTES_MAX: Final = 256
"""The maximum number of attributes of a node."""

_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,62}")
_VALUE = re.compile(r"[A-Za-z0-9_.:/+@~-]{1,128}")
_STORED = re.compile(r"[A-Za-z0-9_.:/+@~|#,=() -]{1,512}")
"""Resource agents pass values to ``eval`` within double quotes, so none of these is special there."""
_NUMBER = re.compile(r"-?[0-9]{1,18}(\.[0-9]{1,9})?")
STRATEGY: Final = "Strategy"
"""The property that selects how units are distributed over equally suitable nodes, as in Pacemaker."""
VOTER_REPLACE: Final = "VoterReplaceSec"
"""The property that sets how long a voter may be absent before it loses its vote."""
VOTERS_MIN: Final = "VotersMin"
"""The property that sets how far the leader may reduce the number of voters when nodes stay absent."""
INHIBIT_MAX: Final = "InhibitMaxSec"
"""The property that sets how long a recovery inhibitor may delay a takeover."""
FENCE_LOST: Final = "FenceLostNodes"
"""The property that selects whether a device fences a lost node for which no unit or lock waits."""
FENCE_PROOF: Final = "FenceProof"
"""The property that selects whether the expiry of a lease is proof for a node that has a fence device."""
_SPAN_USEC_MAX: Final = parse_span("4w")

PROPERTIES: Final[Mapping[str, tuple[str, ...]]] = {
    STRATEGY: ("utilization", "minimal", "balanced", "default"),
    VOTER_REPLACE: ("5min", "infinity"),
    INHIBIT_MAX: ("30s", "0"),
    FENCE_LOST: ("needed", "always"),
    FENCE_PROOF: ("any", "device"),
    VOTERS_MIN: ("3", "1", "5", "7", "9"),
}
"""The values of each cluster property, the default first. Time spans may also have other values."""


class Operator(StrEnum):
    """The comparison operator of a condition."""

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


def is_built_in(name: str) -> bool:
    """Return whether every node has this attribute, so that it cannot be set."""
    return name in BUILT_IN or name.startswith(TICKET_PREFIX)


def is_of_cluster(name: str) -> bool:
    """Return whether the nodes get this attribute from their cluster."""
    return name == SITE or name.startswith(TICKET_PREFIX)


def is_attribute_value(text: str) -> bool:
    """Return whether the text can be in a condition: up to 128 letters, digits and ``_.:/+@~-``."""
    return _VALUE.fullmatch(text) is not None


def assignment_problem(name: str, value: str) -> str:
    """Return why an attribute cannot be set to a value, or "". An empty value is a valid removal."""
    if is_built_in(name):
        return f"the attribute '{name}' is built in"
    if not is_attribute_name(name) or (value and not _STORED.fullmatch(value)):
        return f"'{name}={value}' has an invalid attribute name or value"
    return ""


def is_number(text: str) -> bool:
    """Return whether the text is a decimal number that conditions can compare."""
    return _NUMBER.fullmatch(text) is not None


@dataclass(frozen=True, slots=True, kw_only=True)
class Condition:
    """A condition on an attribute of a node (Where=).

    Raises:
        ValueError: the name or the value is invalid, or a numeric operator has a non-numeric value.
    """

    attribute: str
    operator: Operator
    value: str

    def __post_init__(self) -> None:
        _check(self.attribute, self.value)
        if self.operator.is_numeric and not is_number(self.value):
            raise ValueError(f"'{self.operator}' compares numbers, and '{self.value}' is not a number")

    def __str__(self) -> str:
        """Format the condition as in Where=."""
        return f"{self.attribute}{self.operator}{self.value}"

    def holds(self, found: str | None) -> bool:
        """Return whether the condition holds for a value. None means that the node lacks the attribute.

        For a missing attribute only ``!=`` holds. Numeric comparisons are false for a non-numeric value.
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
    """Points for the nodes whose attribute meets a condition (Prefer=).

    A single node is preferred by its attribute ``name``. If ``value`` is MEASURE, a node's points are the
    numeric value of its attribute times ``score``.

    Raises:
        ValueError: the name or the value is invalid, or the score is out of range.
    """

    attribute: str
    value: str
    score: int
    operator: Operator = Operator.EQUAL
    provided: tuple[Condition, ...] = ()
    """Further conditions that a node must meet to get the points."""

    def __post_init__(self) -> None:
        _ = self.condition  # the constructor validates the fields
        check_score(self.score)
        if self.is_measure and self.attribute in BUILT_IN:
            raise ValueError(f"the attribute '{self.attribute}' is built in and is not a number")
        if self.is_measure and abs(self.score) == INFINITY:
            raise ValueError("an attribute cannot be multiplied by INFINITY; use a finite number")

    @property
    def is_measure(self) -> bool:
        """Whether the attribute's value gives the number of points, instead of being compared."""
        return self.value == MEASURE

    @property
    def condition(self) -> Condition:
        """The condition that a node must meet to get the points."""
        return Condition(attribute=self.attribute, operator=self.operator, value=self.value)

    @property
    def term(self) -> str:
        """The preference without its score, formatted as in Prefer=."""
        prefix = "".join(f"{one}&" for one in self.provided)
        if self.is_measure:
            return f"{prefix}@{self.attribute}"
        is_node = self.attribute == NAME and self.operator is Operator.EQUAL
        return prefix + (self.value if is_node else f"{self.attribute}{self.operator}{self.value}")

    def points_on(self, attribute: Callable[[str], str | None]) -> int | None:
        """Return the points for a node with these attributes; None if it does not meet all conditions."""
        for one in self.provided:
            if not one.holds(attribute(one.attribute)):
                return None
        return self.points(attribute(self.attribute))

    def points(self, found: str | None) -> int | None:
        """Return the points for a node's attribute value; None if the value does not meet the condition.

        A measure is clamped, so that it never means "always" or "never". A non-numeric measure is 0.
        """
        if not self.is_measure:
            is_so = found == self.value if self.operator is Operator.EQUAL else self.condition.holds(found)
            return self.score if is_so else None
        number = Decimal(found) if found is not None and is_number(found) else Decimal(0)
        return max(1 - INFINITY, min(INFINITY - 1, int(number * self.score)))

    def __str__(self) -> str:
        """Format the preference as in Prefer=."""
        return f"{self.term}:{format_score(self.score)}"


def check_score(score: int) -> None:
    """Raise ValueError if a score is not within +-INFINITY."""
    if not -INFINITY <= score <= INFINITY:
        raise ValueError(f"the score {score} is not within -{INFINITY}..{INFINITY}")


def format_score(score: int) -> str:
    """Format a score, with "INFINITY" and "-INFINITY" for the bounds."""
    if abs(score) >= INFINITY:
        return "INFINITY" if score > 0 else "-INFINITY"
    return str(score)


def _check(attribute: str, value: str) -> None:
    if attribute.startswith(TICKET_PREFIX) and is_ticket_name(attribute.removeprefix(TICKET_PREFIX)):
        if value not in TICKET_STATES:
            raise ValueError(f"the state of a ticket is one of: {', '.join(TICKET_STATES)}")
    elif not is_attribute_name(attribute):
        raise ValueError(f"'{attribute[:80]}' is not a valid attribute name")
    if not is_attribute_value(value):
        raise ValueError(f"'{value[:80]}' is not a valid attribute value")


def value_of(said: Mapping[str, str], name: str) -> str:
    """Return the value of a property. An unset value, or one from a later version, gives the default."""
    value = said.get(name, "")
    return value if _is_allowed(name, value) else PROPERTIES[name][0]


def voter_replace_usec(said: Mapping[str, str]) -> Usec | None:
    """Return the value of VoterReplaceSec=; None if voters are never replaced."""
    return _span(value_of(said, VOTER_REPLACE))


def voters_min(said: Mapping[str, str]) -> int:
    """Return the value of VotersMin=, an odd number."""
    return int(value_of(said, VOTERS_MIN))


def inhibit_max_usec(said: Mapping[str, str]) -> Usec:
    """Return the value of InhibitMaxSec=."""
    return parse_span(value_of(said, INHIBIT_MAX))


def _span(value: str) -> Usec | None:
    try:
        span = parse_span(value)
    except ValueError:
        return None
    return span if USEC_PER_SEC <= span <= _SPAN_USEC_MAX else None


def _is_allowed(name: str, value: str) -> bool:
    return value in PROPERTIES[name] or (name.endswith("Sec") and _span(value) is not None)


def check_property(name: str, value: str) -> None:
    """Raise ValueError for an unknown property or an invalid value. An empty value is a valid reset."""
    if name not in PROPERTIES:
        raise ValueError(f"'{name[:80]}' is not a cluster property; use one of: {', '.join(PROPERTIES)}")
    if value and not _is_allowed(name, value):
        hint = f"one of: {', '.join(PROPERTIES[name])}"
        if name.endswith("Sec"):
            hint = f"a time span from 1s to 4 weeks, or {PROPERTIES[name][1]}"
        raise ValueError(f"'{value[:80]}' is invalid for {name}=; use {hint}")
