# SPDX-License-Identifier: LGPL-2.1-or-later
"""Shared disks with persistent reservations, and the part of synod-disks.service that follows orders."""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.early.disks import reservation
from synod.early.disks.reservation import RefusedError, Status, SupersededError
from synod.engine.protocol.effects import DiskOrder, OrderDisks
from synod.engine.protocol.events import DiskFailure, DiskSeen, Event, OrderDone, OrdersDone

ORDER_USEC: Final = 30 * USEC_PER_MSEC
REPEAT_USEC: Final = 3 * USEC_PER_SEC


@dataclass(slots=True, kw_only=True)
class SharedDisk:
    """A SCSI disk. Give the same object to each machine that has it."""

    wwid: str
    keys: dict[str, int] = field(default_factory=dict)
    """The key of each registered path."""
    holder: str | None = None
    """The path that has reserved the disk."""
    errors: dict[str, OSError] = field(default_factory=dict)
    """The paths on which each command fails."""

    def accepts(self, path: str) -> bool:
        """Whether a path can write."""
        return self.holder is None or path in self.keys


@dataclass(frozen=True, slots=True)
class DiskPath:
    """A ``reservation.Path``."""

    disk: SharedDisk
    name: str

    def _has(self, key: int) -> bool:
        if self.name in self.disk.errors:
            raise self.disk.errors[self.name]
        return self.disk.keys.get(self.name, 0) == key

    def read(self) -> Status:
        """Return the keys and the holder."""
        self._has(0)
        return Status(tuple(self.disk.keys.values()), self.disk.keys.get(self.disk.holder or ""))

    def register(self, old: int, new: int) -> bool:
        """Replace the key of this path."""
        if is_own := self._has(old):
            self.disk.keys[self.name] = new
        return is_own

    def unregister(self, key: int) -> bool:
        """Remove the key of this path, and its reservation."""
        if is_own := self._has(key):
            del self.disk.keys[self.name]
            self.disk.holder = None if self.disk.holder == self.name else self.disk.holder
        return is_own

    def reserve(self, key: int) -> bool:
        """Reserve a free disk."""
        if is_free := self._has(key) and self.disk.holder in (None, self.name):
            self.disk.holder = self.name
        return is_free

    def preempt(self, key: int, victim: int) -> bool:
        """Remove a key from all paths, and take its reservation."""
        disk = self.disk
        if is_valid := self._has(key) and victim in disk.keys.values():
            disk.holder = self.name if disk.keys.get(disk.holder or "") == victim else disk.holder
            disk.keys = {path: one for path, one in disk.keys.items() if one != victim}
        return is_valid

    def clear(self, key: int) -> bool:
        """Remove all keys."""
        if is_own := self._has(key):
            self.disk.keys, self.disk.holder = {}, None
        return is_own


@dataclass(slots=True, kw_only=True)
class Volume:
    """What is on the device of a mount, and below it."""

    file_system: str = ""
    disks: tuple[SharedDisk, ...] = ()
    """Empty if the device has no reservations."""
    sharer: str = ""


class Storage:
    """The volumes of one machine, which has one path to each disk. The path has the name of the machine."""

    def __init__(self, name: str, devices: dict[UnitName, DiskSeen]) -> None:
        self._name = name
        self._devices = devices
        self.volumes: dict[UnitName, Volume] = {}
        """By mount. The disks are there even while the device is missing."""
        self._orders: tuple[DiskOrder, ...] = ()
        self.devices_changed: Callable[[], None] = lambda: None
        """Call this while an agent runs, before it learns that a device has changed."""

    def has_one_writer(self, mount: UnitName) -> bool:
        """Whether the disks below a mount accept the writes of a single machine."""
        disks = self.volumes.get(mount, Volume()).disks
        return bool(disks) and all(disk.holder is not None and len(disk.keys) == 1 for disk in disks)

    def order(
        self,
        effect: OrderDisks,
        later: Callable[[int, Callable[[], None]], None],
        feed: Callable[[Event], None],
    ) -> None:
        """Carry out orders again and again, until there are others or their agent ends."""
        self._orders = orders = effect.orders

        def report(*, is_repeated: bool) -> None:
            if self._orders is orders:
                feed(OrdersDone(outcomes=tuple(self._carry_out(one, effect.cluster_id) for one in orders)))
                if is_repeated and orders:
                    later(REPEAT_USEC, partial(report, is_repeated=True))

        def devices_changed() -> None:
            feed(OrdersDone(outcomes=()))
            later(ORDER_USEC, partial(report, is_repeated=False))

        self.devices_changed = devices_changed
        later(ORDER_USEC, partial(report, is_repeated=True))

    def _carry_out(self, order: DiskOrder, cluster_id: str) -> OrderDone:
        ids, gap, file_systems = set[str](), "", []
        for mount, seen in self._devices.items():
            volume = self.volumes.get(mount, Volume())
            if (seen.part_of or mount) != order.unit or not seen.disk.path:
                continue
            if seen.disk.is_missing:
                ids.update(order.known)
                continue
            ids.update(disk.wwid for disk in volume.disks)
            is_refused = any(isinstance(one.errors.get(self._name), RefusedError) for one in volume.disks)
            gap = (
                f"{seen.disk.path} has no persistent reservations" if is_refused or not volume.disks else gap
            )
            file_systems += [(mount, volume.file_system)] if order.epoch or order.file_systems else []
        sharers = (
            one.sharer for one in self.volumes.values() if any(disk.wwid in ids for disk in one.disks)
        )
        failure, problem = self._reserve(order, reservation.key_of(cluster_id, order.key_epoch))
        return OrderDone(
            order=order,
            ids=tuple(sorted(ids)),
            gap=gap,
            sharer=next(filter(None, sharers), ""),
            file_systems=tuple(file_systems),
            failure=failure,
            problem=problem,
        )

    def _reserve(self, order: DiskOrder, key: int) -> tuple[DiskFailure | None, str]:
        disks = {disk.wwid: disk for volume in self.volumes.values() for disk in volume.disks}
        for name in (*order.take, *order.release):
            paths = [DiskPath(disks[name], self._name)] if name in disks else []
            try:
                (reservation.take if name in order.take else reservation.release)(paths, key)
            except OSError as error:
                kinds = {SupersededError: DiskFailure.SUPERSEDED, RefusedError: DiskFailure.REFUSED}
                return kinds.get(type(error), DiskFailure.ERROR), f"cannot reserve the disk {name}: {error}"
        return None, ""
