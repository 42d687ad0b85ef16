# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the boot of this node asked for: a wish only where the log has none (safety rule 6.3)."""

from collections.abc import Iterable
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.desk import Desk
from synod.engine.proposals import Proposals
from synod.model.command import Desired, Wish

AT_BOOT_USEC: Final = Usec(600 * USEC_PER_SEC)
"""How long the wish of a boot is repeated: a quorum may boot slower than this node."""


class BootWishes:
    """Units that the boot asked for before the cluster could say whether they need a wish."""

    def __init__(self, desk: Desk, proposals: Proposals, left: Iterable[UnitName]) -> None:
        """``left``: what the boot had asked of an earlier agent."""
        self._desk = desk
        self._proposals = proposals
        self._units = dict.fromkeys(left)

    def add(self, unit: UnitName) -> None:
        """Note that the boot asked for a unit."""
        self._units[unit] = None

    def look(self) -> None:
        """Say what the boot asked for, once it is known which units need a wish and which have one."""
        for unit in list(self._units):
            row = self._desk.row(unit)
            if row.spec is None or not self._desk.is_settled:
                continue
            del self._units[unit]
            if row.spec.is_exclusive and row.desired is None:
                wish = Wish(unit=unit, desired=Desired.STARTED, node=self._desk.me, only_if_absent=True)
                self._proposals.put(wish, lambda _: None, patience=AT_BOOT_USEC)
