# SPDX-License-Identifier: LGPL-2.1-or-later
"""Orders synod-disks.service to take and release the disks below this node's units, and to read their UUIDs.

A unit's report (``Disk``) goes through these steps. Each is in the log before the next one begins:

1. ``held`` names the disks. The service then takes them.
2. ``is_reserved`` and ``may_write`` are set. The unit then starts.
3. ``is_reserved`` is withdrawn, after the stop or for another user of a disk. The service releases them.
4. ``held`` is empty.

A new agent continues from the log. model/reservations.py has the rules that involve other nodes.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import DiskOrder, OrderDisks
from synod.engine.protocol.events import DiskFailure, OrderDone, OrdersDone
from synod.model import disk_rules
from synod.model.disks import RESERVATION_LEVEL, Disk
from synod.model.reservations import Holder, Reservations, advice, known_ids
from synod.model.rows import Row


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """What the disks of a unit mean for its start."""

    is_pending: bool = False
    """Whether the service or the log has yet to answer."""
    is_blocked: bool = False
    """Whether the start waits for another node, without a limit."""
    is_unheard: bool = False
    """Whether the disks could be reserved once all nodes have reported."""
    is_required: bool = False
    """Whether another node may still write to the disks."""
    failure: str = ""
    is_lasting: bool = False
    """Whether another attempt would fail in the same way."""


class LocalReservations:
    """The orders for this node's units that have block devices."""

    def __init__(self, view: NodeView, has_providers: Callable[[UnitName], bool]) -> None:
        """``has_providers`` tells whether the providers of a unit are up, so that its device can be read."""
        self._view = view
        self._has_providers = has_providers
        self._own: dict[UnitName, Disk] = {}
        """The fields of each report that this class sets. The log follows."""
        self._orders: dict[UnitName, DiskOrder] = {}
        self._done: dict[UnitName, OrderDone] = {}
        self._cleared: dict[UnitName, int] = {}
        """The epoch under which the keys of earlier holders were removed from disks that stay unreserved."""
        self.verdicts: Final[dict[UnitName, Verdict]] = {}
        self.mounts_after: Final[dict[UnitName, list[UnitName]]] = {}
        """For a granted unit such as a volume group: the units to whose disks it may write."""

    def handle(self, event: OrdersDone) -> None:
        """Take the outcomes. An order that the service is still working on has none."""
        before, self._done = self._done, {one.order.unit: one for one in event.outcomes}
        # No entry tells these units that another node has returned, or is confirmed to be off.
        self._view.outbox.enqueue(
            unit
            for unit, own in self._own.items()
            if own.held or unit in self.verdicts or before.get(unit) != self._done.get(unit)
        )

    def completed(self, disk: Disk) -> Disk:
        """Add the fields of this class to a report."""
        view = self._view
        own = self._own.get(disk.unit) or view.row(disk.unit).disks.get(view.me, disk)
        return replace(
            disk,
            file_systems=own.file_systems,
            ids=own.ids,
            sharer=own.sharer,
            refusal=own.refusal,
            held=own.held,
            epoch=own.epoch,
            is_reserved=own.is_reserved,
            may_write=own.may_write,
        )

    def file_systems(self, unit: UnitName) -> Mapping[UnitName, str]:
        """Return the UUID on each device of a granted unit that has been read for its grant."""
        done = self._done.get(unit)
        is_current = done is not None and done.order == self._orders.get(unit) and done.order.epoch > 0
        return dict(done.file_systems) if done is not None and is_current else {}

    def reconcile(self, changed: list[UnitName], with_devices: Iterable[UnitName]) -> list[UnitName]:
        """Advance all units if a change may concern one. Return those with a new report or verdict."""
        view, state = self._view, self._view.state
        units = dict.fromkeys((*with_devices, *self._own))
        units |= {one: None for one in changed if (disk := view.row(one).disks.get(view.me)) and disk.held}
        is_due = state.level >= RESERVATION_LEVEL and view.are_units_read
        if not units or not is_due or not any(self._concerns(unit, units) for unit in changed):
            return []
        table = Reservations(state.rows, state.nodes)
        own, orders, verdicts = dict(self._own), dict(self._orders), dict(self.verdicts)
        self.mounts_after.clear()
        for unit in units:
            self._advance(table, view.row(unit))
            if unit not in with_devices and not self._own[unit].held:
                del self._own[unit], self._orders[unit]
                self._cleared.pop(unit, None)
                self.verdicts.pop(unit, None)
        if self._orders != orders:
            view.outbox.put(OrderDisks(cluster_id=state.cluster_id, orders=tuple(self._orders.values())))
        return [
            unit
            for unit in units
            if (own.get(unit), verdicts.get(unit)) != (self._own.get(unit), self.verdicts.get(unit))
        ]

    def _concerns(self, unit: UnitName, units: Mapping[UnitName, None]) -> bool:
        view = self._view
        return unit in units or bool(view.row(unit).disks) or unit in view.state.edges.followed_by

    def _advance(self, table: Reservations, row: Row) -> None:
        view, unit = self._view, row.unit
        logged = row.disks.get(view.me, Disk(unit=unit))
        last, done = self._orders.get(unit), self._done.get(unit)
        done = done if done is not None and done.order == last else None
        own = self._own.get(unit, logged)
        own = own if done is None else self._after(row, own, done)
        may_take = view.me in row.reports and not disk_rules.has_stale_mount(row, view.me)
        epoch = table.epoch(row, view.me) if may_take else 0
        holders = table.holders(row, view.me, (*own.ids, *own.held))
        is_blocked = bool(epoch and table.wait(row, view.me, own.ids))
        if not epoch:
            is_in_use = row.grant_on(view.me) is not None or not view.observed(unit).is_still
            own = own if is_in_use else replace(own, is_reserved=False, may_write=False)
            is_kept = is_in_use or any(one.may_write for one in holders)
            take, release = list[str](), [] if is_kept else list(own.held)
        elif is_blocked:
            take, release = [], []
        else:
            take, release = self._plan(table, row, own, holders, epoch)
            if take and epoch > own.epoch:
                own = replace(own, epoch=epoch, is_reserved=False)
            own = replace(own, is_reserved=own.is_reserved and bool(take))
        # Of two units on one disk, the last one releases it.
        shared = [name for name in release if self._is_held_for_another(unit, name)]
        held = tuple(sorted({*own.held, *take} - set(shared)))
        own = self._own[unit] = replace(own, held=held, epoch=own.epoch if held else 0)
        release = [name for name in release if name not in shared]
        is_logged = set(take) <= set(logged.held) and logged.epoch == own.epoch
        order = self._orders[unit] = DiskOrder(
            unit=unit,
            known=known_ids(row),
            file_systems=row.file_systems,
            epoch=self._epoch_to_read(row, last),
            key_epoch=max(own.epoch, epoch) if held or release else 0,
            held=held,
            take=tuple(take) if is_logged else (),
            release=() if self._is_promised(unit, release, is_shrinking=bool(take)) else tuple(release),
        )
        self.verdicts.pop(unit, None)
        if epoch:
            is_pending = order != last or (tuple(take), tuple(release)) != (order.take, order.release)
            verdict = _verdict(own, None if is_pending else done, holders)
            is_unheard = bool(own.ids) and not own.held and table.is_awaited(row)
            self.verdicts[unit] = replace(verdict, is_blocked=is_blocked, is_unheard=is_unheard)
            for writer in table.writers(row)[1:] if own.ids or holders else ():
                self.mounts_after.setdefault(writer.unit, []).append(unit)

    def _after(self, row: Row, own: Disk, done: OrderDone) -> Disk:
        """Return a report with the outcome of its order."""
        order, is_reserved = done.order, own.is_reserved
        if (
            order.take and done.failure is not DiskFailure.ERROR
        ):  # a disk that is out of reach stays reserved
            is_reserved = done.failure is None and set(done.ids) <= set(order.take)
        is_reserved = is_reserved and not done.gap and set(done.ids) <= set(own.held)
        is_released = order.release and (done.failure is None or bool(order.take and is_reserved))
        if is_released:
            self._cleared[row.unit] = order.key_epoch
        held = tuple(name for name in own.held if not is_released or name not in order.release)
        is_granted = row.grant_on(self._view.me) is not None
        problem = own.refusal if own.held and not (order.take or order.release) else done.problem
        return replace(
            own,
            file_systems=tuple(one for one in done.file_systems if one[1] and one not in row.file_systems),
            ids=done.ids,
            sharer=done.sharer,
            refusal=done.gap or ("" if is_reserved else problem),
            held=held,
            is_reserved=is_reserved,
            may_write=bool(held) and (own.may_write or (is_reserved and is_granted)),
        )

    def _plan(
        self, table: Reservations, row: Row, own: Disk, holders: list[Holder], epoch: int
    ) -> tuple[list[str], list[str]]:
        """Return the disks to take and to release under a grant."""
        guarded = {name for one in holders if one.may_write for name in one.disk.held}
        if guarded:
            guarded &= {
                *own.ids,
                *(name for one in holders if one.disk.unit == row.unit for name in one.disk.held),
            }
            take = {*own.ids, *guarded}
        elif table.sharing(row, own.ids):
            take = set()
        elif (own.refusal and not own.held) or table.doubt(row, own.ids):
            take = set(own.ids) & set(own.held)
        else:
            take = set(own.ids)
        # The key of a node that is off would keep the unit from writing.
        is_cleared = self._cleared.get(row.unit, 0) >= epoch
        left = {name for one in holders if not (is_cleared or one.is_granted) for name in one.disk.held}
        return sorted(take), sorted({*own.held, *(left & set(own.ids))} - take)

    def _is_held_for_another(self, unit: UnitName, name: str) -> bool:
        others = (order for order in self._orders.values() if order.unit != unit)
        return any(name in order.held and name not in order.release for order in others)

    def _is_promised(self, unit: UnitName, names: list[str], *, is_shrinking: bool) -> bool:
        """Whether the log still says that one of these disks is reserved here."""
        view = self._view
        rows = (view.row(one) for one in self._own if names and not (one == unit and is_shrinking))
        disks = (row.disks[view.me] for row in rows if disk_rules.is_reserved(row, view.me))
        return any(name in disk.held for disk in disks for name in names)

    def _epoch_to_read(self, row: Row, last: DiskOrder | None) -> int:
        grant = row.grant_on(self._view.me)
        if grant is None:
            return 0
        is_read = last is not None and last.epoch == grant.epoch
        is_due = is_read or not self._view.observed(row.unit).is_down or self._has_providers(row.unit)
        return grant.epoch if is_due else 0


def _verdict(own: Disk, done: OrderDone | None, holders: list[Holder]) -> Verdict:
    writer = next((one.node for one in holders if one.may_write), None)
    if done is None:
        return Verdict(is_pending=True, is_required=writer is not None)
    if done.failure is DiskFailure.SUPERSEDED:
        return Verdict(failure=done.problem, is_lasting=True)
    if writer is not None and done.failure is not None and not own.is_reserved:
        return Verdict(failure=f"{done.problem}; {advice(writer)}", is_required=True)
    return Verdict(is_required=writer is not None)
