# SPDX-License-Identifier: LGPL-2.1-or-later
"""Freezes the units on reserved disks when the lease ends, instead of killing them (docs/safety.md, 3.23).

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
"""How much later than the cluster's network a disk may come back. This is the timeout of a SCSI command."""


class Freezing:
    """Owns ``view.inert``."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._inert: Final[dict[UnitName, None]] = {}
        view.share_inert(self._inert)
        self._has_begun = False
        self._recovered_at = Usec(0)
        self._kill_at: dict[UnitName, Usec] = {}
        """When each frozen unit whose disk still returns errors is killed."""

    @property
    def is_recovering(self) -> bool:
        """Whether a stop may hang only because the disks have yet to return from the same outage."""
        return self._has_begun or self._view.now < self._recovered_at

    def choose(self, left: Iterable[UnitName]) -> list[UnitName]:
        """List those units that are to be frozen, of all that are left at the kill age.

        A frozen service keeps its mounts busy, so all of them must be reserved.
        """
        view, owners = self._view, {unit: self._view.owners_of(unit) for unit in left}
        mounts = [self._is_reserved(owner) for unit in filter(is_mount, owners) for owner in owners[unit]]
        if not (mounts and all(mounts)) or view.is_self_fencing or view.is_shutting_down:
            return []
        self._has_begun = True
        return [unit for unit in owners if not any(shared_path(view.row(one)) for one in owners[unit])]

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
        if (view.frozen_units or self._kill_at) and view.timers.at(self) is None:
            self._kill_at = {one: at for one, at in self._kill_at.items() if one in view.frozen_units}
            for unit in list(view.frozen_units):
                self._end_freeze(unit)

    def _is_inert(self, unit: UnitName) -> bool:
        view, seen = self._view, self._view.observed(unit)

        def cannot_act(one: LocalUnit) -> bool:
            has_ended = (one.is_still or one.has_only_parts) and not one.remains
            return has_ended or one.is_inert or (is_mount(one.unit) and self._is_reserved(unit))

        # These two are inert whatever PID 1 has done since the last read, but a part may have started.
        is_timeless = not seen.parts and (seen.is_inert or (is_mount(unit) and self._is_reserved(unit)))
        is_closed = unit not in view.open_gates and (is_timeless or not view.jobs.is_stale(unit))
        return is_closed and all(map(cannot_act, (seen, *seen.parts)))

    def _end_freeze(self, unit: UnitName) -> None:
        """Thaw or kill a unit, once its fate is known."""
        view, owners = self._view, self._view.owners_of(unit)
        covered = (
            one for one in owners if view.may_open_gates or (view.is_lease_fresh and one in view.anchored)
        )
        may_continue = any(view.grant(one) is not None for one in covered)
        if not (
            may_continue or all(map(self._has_lost, owners)) or view.is_shutting_down or view.is_leaving
        ):
            return
        view.after(self, REPEAT_USEC)
        # A database whose save fails may never exit. Its disk may return a little later than the cluster.
        if may_continue and any(map(self._has_failing_disk, owners)):
            if view.now < self._kill_at.setdefault(unit, Usec(view.now + RECOVERY_USEC)):
                return
            may_continue = False
        view.outbox.put(ThawUnit(unit=unit, kills=not may_continue))

    def _has_lost(self, unit: UnitName) -> bool:
        view, node = self._view, self._view.state.nodes.get(self._view.me)
        is_fenced = node is not None and node.state is NodeState.FENCED and node.boot == view.boot
        return is_fenced or (view.is_current and view.grant(unit) is None)

    def _has_failing_disk(self, unit: UnitName) -> bool:
        """Whether a unit, or one that it follows, has a mount that returns errors."""
        return any(name in self._view.failing_mounts for name in followed_by(self._view, unit))


def followed_by(view: NodeView, unit: UnitName) -> list[UnitName]:
    """List a unit, and those that it follows by ColocateWith=, directly or through others."""
    followed, known = [unit], {unit}
    for name in followed:
        spec = view.spec(name)
        followed += [other for other in spec.colocate_with if other not in known] if spec else []
        known.update(spec.colocate_with if spec else ())
    return followed
