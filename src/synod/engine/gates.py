# SPDX-License-Identifier: LGPL-2.1-or-later
"""The gates of this node: the files by which PID 1 lets a unit start (safety rule 2.1).

Whether a unit may start is for the keeper to say. Here is what holds for all of them: no gate opens under a
grant before the lease is fresh, its fuse burns, and the log has this node's annotation. Nor while
this node's stop is on its way into the log: a later start has to ask, or that stop would undo it.
"""

from synod.base.ids import Epoch, UnitName
from synod.engine.desk import EPOCH_NONE, Desk
from synod.engine.effects import WriteGrant
from synod.engine.proposals import Proposals
from synod.model.command import Desired
from synod.model.rows import Grant


class Gates:
    """Opens and closes; which ones are open is in ``Desk.gates``."""

    def __init__(self, desk: Desk, proposals: Proposals, found_open: dict[UnitName, Epoch]) -> None:
        self._desk = desk
        self._proposals = proposals
        self._open = desk.gates
        self._open.update(found_open)
        self._sources: dict[UnitName, str] = {}
        """What the open gates say of the node from which a unit comes: a later start must not look there."""

    def set(self, unit: UnitName, grant: Grant, *, is_open: bool) -> None:
        """Open a gate if that is safe, else close it; one that is as it should be is not touched."""
        if is_open and grant.epoch != EPOCH_NONE:
            is_open = self._desk.may_open and (unit in self._open or self._desk.is_told(unit))
            is_open = is_open and self._proposals.wished(unit) is not Desired.STOPPED
        if not is_open:
            self.close(unit)
            return
        source = self._desk.row(unit).source_of(grant)
        if self._open.get(unit) != grant.epoch or self._sources.get(unit, "") != source:
            self._open[unit], self._sources[unit] = grant.epoch, source
            self._desk.put(WriteGrant(unit=unit, instance=grant.instance, epoch=grant.epoch, source=source))

    def close(self, unit: UnitName) -> None:
        """Close a gate; its unit is in doubt then until it was read."""
        self._sources.pop(unit, None)
        if self._open.pop(unit, None) is not None:
            self._desk.close(unit)
