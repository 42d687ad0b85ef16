# SPDX-License-Identifier: LGPL-2.1-or-later
"""The suspicion timeout, after which a suspect member is declared faulty.

The more nodes suspect a member independently, the less likely it is that the first accuser is at fault. So
the timeout shrinks from the longest to the shortest value with the logarithm of the number of accusers
(Lifeguard, section IV.B).
"""

from dataclasses import dataclass, replace
from math import log

from synod.base.ids import NodeName
from synod.base.usec import Usec


@dataclass(frozen=True, slots=True, kw_only=True)
class Suspicion:
    """A suspicion of a member, with the nodes that have confirmed it."""

    began: Usec
    shortest: Usec
    """The timeout once ``confirmations`` other nodes have confirmed the suspicion."""

    longest: Usec
    """The timeout without any confirmation."""

    confirmations: int
    """The confirmations needed for the shortest timeout. With 0, it applies from the beginning."""

    accusers: tuple[NodeName, ...]
    """The accusers in the order in which their updates arrived. Never empty."""

    @property
    def timeout_usec(self) -> Usec:
        """The time from ``began`` to the deadline."""
        if self.confirmations == 0:
            return self.shortest
        share = log(len(self.accusers)) / log(self.confirmations + 1)
        return Usec(self.longest - int((self.longest - self.shortest) * share))

    @property
    def deadline(self) -> Usec:
        """When the member is declared faulty, unless it has refuted the suspicion."""
        return Usec(self.began + self.timeout_usec)

    def joined_by(self, accuser: NodeName) -> "Suspicion":
        """Return the suspicion with another accuser, or ``self`` if that accuser changes nothing."""
        if accuser in self.accusers or len(self.accusers) > self.confirmations:
            return self
        return replace(self, accusers=(*self.accusers, accuser))

    def postponed(self, span: Usec) -> "Suspicion":
        """Return the suspicion with its deadline extended by ``span``."""
        return replace(self, began=Usec(self.began + span))
