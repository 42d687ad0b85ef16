# SPDX-License-Identifier: LGPL-2.1-or-later
"""Spares the units on reserved disks the kill and the reset at the end of a lease (docs/safety.md, 3.23).

A unit is *inert* if nothing that is left of it can act on another node: a reserved mount, a service whose
processes are frozen, or one that only provides a block device. An inert unit needs no watchdog.

Invariants:

1. A unit counts as inert only behind a closed gate, from the kill age until the lease is renewed.
2. A frozen process continues only under its grant, and while a gate could open. Otherwise it is killed.
"""

from collections.abc import Iterable
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import ThawUnit
from synod.model.commands import NodeState
from synod.model.data import shared_path
from synod.model.disk_rules import is_reserved
from synod.model.unit_state import LocalUnit, is_mount

REPEAT_USEC: Final = Usec(USEC_PER_SEC)
RECOVERY_USEC: Final = Usec(30 * USEC_PER_SEC)
"""How long after the cluster's network a disk may return: the kernel's timeout for a SCSI command."""


class Freezing:
    """Owns ``view.inert``."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._inert: Final[dict[UnitName, None]] = {}
        view.share_inert(self._inert)
        self._has_begun = False
        self._thaw_at: Usec | None = None
        self._recovered_at = Usec(0)

    @property
    def deadline(self) -> Usec | None:
        """When a thaw is repeated."""
        return self._thaw_at

    @property
    def is_recovering(self) -> bool:
        """Whether a stop may hang only because the disks have yet to return from the same outage."""
        return self._has_begun or self._view.now < self._recovered_at

    def tick(self) -> None:
        """Let reconcile() repeat a thaw."""
        self._thaw_at = None

    def choose(self, left: Iterable[UnitName]) -> list[UnitName]:
        """List those units that are to be frozen, of all that are left at the kill age.

        A frozen service keeps its mounts busy, so all of them must be reserved.
        """
        view, owners = self._view, {unit: self._view.owner_of(unit) for unit in left}
        mounts = [self._is_reserved(owner) for unit, owner in owners.items() if is_mount(unit)]
        if not (mounts and all(mounts)) or view.is_self_fencing or view.is_shutting_down:
            return []
        self._has_begun = True
        return [unit for unit, owner in owners.items() if not shared_path(view.row(owner))]

    def _is_reserved(self, unit: UnitName) -> bool:
        view, row = self._view, self._view.row(unit)
        is_held = view.is_current and is_reserved(row, view.me)
        return is_held and (row.disks[view.me].storage or "/dev/").startswith("/dev/")

    def reconcile(self, left: Iterable[UnitName]) -> None:
        """Find the inert ones among the units that stop for the lease, and end the freeze of the others."""
        view = self._view
        if self._has_begun and not view.must_stop_exclusive:
            self._has_begun, self._recovered_at = False, Usec(view.now + RECOVERY_USEC)
        self._inert.clear()
        if self._has_begun:
            self._inert.update(dict.fromkeys(filter(self._is_inert, left)))
        for unit in list(view.frozen_units) if self._thaw_at is None else ():
            if (kills := self._must_kill(view.owner_of(unit))) is not None:
                view.outbox.put(ThawUnit(unit=unit, kills=kills))
                self._thaw_at = Usec(view.now + REPEAT_USEC)

    def _is_inert(self, unit: UnitName) -> bool:
        view, seen = self._view, self._view.observed(unit)

        def cannot_act(one: LocalUnit) -> bool:
            has_ended = (one.is_still or one.has_only_parts) and not one.remains
            return has_ended or one.is_inert or (is_mount(one.unit) and self._is_reserved(unit))

        is_closed = unit not in view.open_gates and not view.jobs.is_stale(unit)
        return is_closed and all(map(cannot_act, (seen, *seen.parts)))

    def _must_kill(self, unit: UnitName) -> bool | None:
        """Return whether a frozen unit must end or may continue; None while that is unknown."""
        view, node = self._view, self._view.state.nodes.get(self._view.me)
        is_covered = view.may_open_gates or (view.is_lease_fresh and unit in view.anchored)
        if view.grant(unit) is not None and is_covered:
            return False
        is_fenced = node is not None and node.state is NodeState.FENCED and node.boot == view.boot
        has_lost = is_fenced or (view.is_current and view.grant(unit) is None)
        return True if has_lost or view.is_shutting_down or view.is_leaving else None
