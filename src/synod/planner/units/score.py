# SPDX-License-Identifier: LGPL-2.1-or-later
"""Node scores with their reasons, as users see them.

constraints.py produces the reasons, and the core chooses the best node.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import reduce

from synod.base.ids import NodeName, UnitName
from synod.model.attributes import INFINITY
from synod.planner.core.scores import add


@dataclass(frozen=True, slots=True)
class Reason:
    """A contribution to a node's score, with its explanation."""

    points: int
    text: str
    yielding: UnitName | None = None
    """The unit of lower priority that causes this obstacle, and that leaves if there is no other node."""


@dataclass(frozen=True, slots=True)
class Score:
    """The score of a node for another instance of a unit."""

    reasons: tuple[Reason, ...] = ()

    @property
    def points(self) -> int:
        """The sum of all reasons."""
        return reduce(add, (reason.points for reason in self.reasons), 0)

    @property
    def obstacles(self) -> tuple[Reason, ...]:
        """The reasons that rule the node out."""
        return tuple(reason for reason in self.reasons if reason.points == -INFINITY)

    @property
    def is_open(self) -> bool:
        """Whether the node is eligible without any change."""
        return not self.obstacles

    @property
    def can_be_cleared(self) -> bool:
        """Whether every obstacle is a unit that would make room."""
        return all(reason.yielding is not None for reason in self.obstacles)

    @property
    def preferences(self) -> int:
        """The sum without the obstacles. It stays above -INFINITY, so preferences never rule a node out."""
        points = (reason.points for reason in self.reasons if reason.points != -INFINITY)
        return max(reduce(add, points, 0), 1 - INFINITY)


Table = Mapping[NodeName, Score]
"""The score of every node for another instance of a unit."""
