# SPDX-License-Identifier: LGPL-2.1-or-later
"""Scores in words: what speaks for a node and what against it.

Refuses to know where points come from, and which node is best: that is the core's business.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import reduce

from synod.base.ids import NodeName, UnitName
from synod.model.attributes import INFINITY
from synod.planner.core.scores import add


@dataclass(frozen=True, slots=True)
class Reason:
    """Points of one origin."""

    points: int
    text: str
    yielding: UnitName | None = None
    """A unit of lower priority that stands in the way, and makes room if there is no other node."""


@dataclass(frozen=True, slots=True)
class Score:
    """One node, for one more instance of a unit."""

    reasons: tuple[Reason, ...] = ()

    @property
    def points(self) -> int:
        """The sum."""
        return reduce(add, (reason.points for reason in self.reasons), 0)

    @property
    def obstacles(self) -> tuple[Reason, ...]:
        """What rules the node out."""
        return tuple(reason for reason in self.reasons if reason.points == -INFINITY)

    @property
    def is_open(self) -> bool:
        """Whether the node will do as it is."""
        return not self.obstacles

    @property
    def can_be_cleared(self) -> bool:
        """Whether nothing is in the way but units that make room."""
        return all(reason.yielding is not None for reason in self.obstacles)

    @property
    def preferences(self) -> int:
        """The sum without what rules the node out; no number of dislikes amounts to "never"."""
        points = (reason.points for reason in self.reasons if reason.points != -INFINITY)
        return max(reduce(add, points, 0), 1 - INFINITY)


Table = Mapping[NodeName, Score]
"""Every node, for one more instance of a unit."""
