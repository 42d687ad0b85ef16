# SPDX-License-Identifier: LGPL-2.1-or-later
"""The local health multiplier (Lifeguard, section IV.A).

A node that is short of CPU or partitioned sees all other members fail. Signs of that slow down its probes,
so that it raises fewer suspicions. The signs are missing nacks from helpers, suspicions of this node, and
its own stalls.
"""

from synod.base.usec import Usec
from synod.gossip.timing import HEALTH_SCORE_MAX


class Health:
    """A score from 0 (healthy) to HEALTH_SCORE_MAX."""

    def __init__(self) -> None:
        self.score = 0

    def worsen(self, hints: int) -> None:
        """Raise the score by the number of signs of a local problem."""
        self.score = min(HEALTH_SCORE_MAX, self.score + hints)

    def improve(self) -> None:
        """Lower the score after a successful probe."""
        self.score = max(0, self.score - 1)

    def scaled(self, span: Usec) -> Usec:
        """Return ``span`` multiplied by the score plus 1."""
        return Usec(span * (self.score + 1))
