# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the judge (``verdict``) says of a start."""

from dataclasses import dataclass
from enum import Enum, auto

from synod.base.ids import UnitName
from synod.engine.desk import NO_UNIT


class Prospect(Enum):
    """What a start of a unit has before it."""

    UP = auto()
    WAITING = auto()
    HOPELESS = auto()
    """It will not come up unless somebody changes something."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """A prospect and the sentence that explains it."""

    prospect: Prospect
    text: str
    is_circle: bool = False
    """Whether the units wait for each other."""
    stalled: UnitName = NO_UNIT
    """What is waited for that runs everywhere, has ended on all nodes, and starts only on a further word."""

    def behind(self, text: str) -> "Verdict":
        """Return the verdict on a unit that cannot start without the one of this verdict."""
        return Verdict(Prospect.WAITING, f"{text}: {self.text}", stalled=self.stalled)
