# SPDX-License-Identifier: LGPL-2.1-or-later
"""The value types of placement settings. They do not know where any unit runs.

- Use, Spread: how much of a node's capacity an instance takes (Uses=), and over which sets of nodes
  instances are spread (Spread=).
- Affinity: a preference to run with (PreferWith=) or apart from (PreferApart=) another unit. Its score is
  finite; mandatory constraints have other keys.
- Share: which instances of a provider count, and how many are required, as in ``zone=a/db.service+2``.

Source: synod-unit(5), "Placement" and "Instances and nodes".
"""

from dataclasses import dataclass
from decimal import Decimal
from typing import Final

from synod.base.ids import UnitName, is_unit_name
from synod.model.attributes import INFINITY, NAME, Condition, Operator, is_attribute_name, is_number

AMOUNT_MAX: Final = 10**15
"""The largest amount: more than a thousand terabytes in bytes."""
MOST_MAX: Final = 1024
"""The largest limit in Spread=, equal to the maximum number of instances of a unit."""
COUNT_MAX: Final = 1024
"""The largest count of a Share, equal to the maximum number of instances of a unit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Use:
    """The amount that an instance uses of the capacity in a node's attribute (Uses=).

    Raises:
        ValueError: the attribute name is invalid, or the amount is not within 1..10^15.
    """

    attribute: str
    amount: int

    def __post_init__(self) -> None:
        _check(self.attribute)
        if not 1 <= self.amount <= AMOUNT_MAX:
            raise ValueError(f"the amount must be from 1 to {AMOUNT_MAX}")

    def __str__(self) -> str:
        """Format the value as in Uses=."""
        return f"{self.attribute}:{self.amount}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Spread:
    """The attribute over whose values a set of instances is spread (Spread=).

    ``most`` is the maximum number of instances for each value, or 0 to spread them evenly.

    Raises:
        ValueError: the attribute name is invalid, or ``most`` is not within 0..1024.
    """

    attribute: str
    most: int = 0

    def __post_init__(self) -> None:
        _check(self.attribute)
        if not 0 <= self.most <= MOST_MAX:
            raise ValueError(f"the number of instances must be from 1 to {MOST_MAX}")

    def __str__(self) -> str:
        """Format the value as in Spread=."""
        return f"{self.attribute}:{self.most}" if self.most else self.attribute


def capacity(value: str | None) -> int:
    """Return the capacity that an attribute value gives; 0 if it is missing, negative or not numeric."""
    return max(int(Decimal(value)), 0) if value is not None and is_number(value) else 0


def set_of(unit: UnitName) -> str:
    """Return the name of the set that Spread= applies to: the unit's template, or the unit itself."""
    stem, _, suffix = unit.rpartition(".")
    prefix, at, _ = stem.partition("@")
    return f"{prefix}{at}.{suffix}"


def _check(attribute: str) -> None:
    if not is_attribute_name(attribute):
        raise ValueError(f"'{attribute[:80]}' is not a valid attribute name")


@dataclass(frozen=True, slots=True, kw_only=True)
class Affinity:
    """Another unit, and the points that its nodes gain (PreferWith=) or lose (PreferApart=).

    Raises:
        ValueError: the score is not within 1..999999.
    """

    unit: UnitName
    score: int

    def __post_init__(self) -> None:
        if not 0 < self.score < INFINITY:
            raise ValueError(f"the score {self.score} is not within 1..{INFINITY - 1}")

    def __str__(self) -> str:
        """Format the value as in PreferWith=."""
        return f"{self.unit}:{self.score}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Share:
    """A requirement for at least ``count`` instances of a provider, on nodes that meet ``where``.

    Raises:
        ValueError: the unit name is invalid, or ``count`` is not within 1..1024.
    """

    unit: UnitName
    count: int = 1
    where: tuple[Condition, ...] = ()

    def __post_init__(self) -> None:
        if not is_unit_name(self.unit):
            raise ValueError(f"'{self.unit}' is not a unit name")
        if not 1 <= self.count <= COUNT_MAX:
            raise ValueError(f"the number of instances must be from 1 to {COUNT_MAX}")

    def __str__(self) -> str:
        """Format the value as in an annotation."""
        conditions = (
            one.value if (one.attribute, one.operator) == (NAME, Operator.EQUAL) else str(one)
            for one in self.where
        )
        count = f"+{self.count}" if self.count > 1 else ""
        return "/".join((*conditions, f"{self.unit}{count}"))
