# SPDX-License-Identifier: LGPL-2.1-or-later
"""How many of the wanted units the judge has decided."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Tally:
    """Counts of units. An ordinary run counts them at its end, and a calm run at each verdict."""

    wanted: int = 0
    """The units that are wanted according to the log or to the judge."""
    must_run: int = 0
    cannot_run: int = 0
    """The units whose obstacle the judge sees."""
    probed: int = 0
    """The units that the commands left undecided, and that a further crash or start has decided."""

    def plus(self, other: "Tally") -> "Tally":
        """Return the sum of two tallies."""
        return Tally(
            self.wanted + other.wanted,
            self.must_run + other.must_run,
            self.cannot_run + other.cannot_run,
            self.probed + other.probed,
        )

    def __str__(self) -> str:
        """Give the share and its parts."""
        judged = self.must_run + self.cannot_run + self.probed
        return (
            f"judged {judged} of {self.wanted} wanted units ({100 * judged // max(self.wanted, 1)} %): "
            f"{self.must_run} must run, {self.cannot_run} cannot, "
            f"{self.probed} after a further crash or start"
        )
