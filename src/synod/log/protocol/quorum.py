# SPDX-License-Identifier: LGPL-2.1-or-later
"""Majority calculations (dissertation, sections 3.4 and 3.6)."""

from collections.abc import Mapping, Sequence
from enum import Enum

from synod.base.ids import NodeName


class Outcome(Enum):
    """The outcome of an election, given the votes so far."""

    OPEN = "open"
    WON = "won"
    LOST = "lost"


def majority(count: int) -> int:
    """Return the size of a majority of ``count`` voters. For 0 voters this is 1, so it is never met."""
    return count // 2 + 1


def reached(voters: Sequence[NodeName], values: Mapping[NodeName, int]) -> int:
    """Return the highest value that a majority of the voters has reached. A missing value counts as 0."""
    if not voters:
        return 0
    ranked = sorted([values.get(voter, 0) for voter in voters])
    return ranked[-majority(len(voters))]


def tally(voters: Sequence[NodeName], votes: Mapping[NodeName, bool]) -> Outcome:
    """Return the outcome of an election, ignoring the votes of nodes that are not voters."""
    needed = majority(len(voters))
    granted = sum(1 for voter in voters if votes.get(voter, False))
    refused = sum(1 for voter in voters if not votes.get(voter, True))
    if granted >= needed:
        return Outcome.WON
    return Outcome.LOST if len(voters) - refused < needed else Outcome.OPEN
