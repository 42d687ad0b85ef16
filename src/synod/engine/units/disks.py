# SPDX-License-Identifier: LGPL-2.1-or-later
"""Acts on what synod-disks.service sees of the devices and file systems of this node's mounts.

- It reports each change to the log, where model/disk_rules.py draws the conclusions for all nodes.
- It delays the start of an exclusive mount or swap until those conclusions are current and its device is
  there. If the device does not come, the start fails long before PID 1 would give up.
- It delays a start until the disks are reserved (reservations.py), and fails it on another file system.
- It turns a failed I/O check into a failure of the mount. If the disk hangs, so will the stop of the mount
  and of its dependents, which therefore counts as failed after HealthCheckTimeoutSec=.
- It fails an exclusive unit if a mount among its parts ends unasked, loses its device or fails that check.

The service repeats a failure for as long as it lasts, and reports to each new agent. So nothing is saved.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.protocol.events import DiskSeen, DisksSeen
from synod.engine.units.endings import PartLosses
from synod.engine.units.exclusive import GrantPermit
from synod.engine.units.health import HealthFailures
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.per_node import NodePermit
from synod.engine.units.reservations import LocalReservations, Verdict
from synod.model import disk_rules
from synod.model.commands import Desired
from synod.model.disks import RESERVATION_LEVEL, TEXT_LENGTH_MAX, Disk, ReportDisks
from synod.model.spec import Reaction
from synod.model.unit_recovery import eligible_nodes
from synod.model.unit_state import is_mount, may_have_disk

REPORTS_USEC: Final = Usec(3 * USEC_PER_SEC)
"""How long a start waits for the first report about a new mount from each node."""
DEVICE_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long a start waits for a missing device once its providers are up. udev may still be probing it."""
ORDER_USEC: Final = Usec(30 * USEC_PER_SEC)
"""How long a start waits for the answer of its disks. That is the kernel's timeout for a SCSI command."""
SETTLE_USEC: Final = Usec(USEC_PER_SEC)
"""How long after the cluster's own unmount a use of the device is taken for a late view of that mount."""
DISKS_MAX: Final = 100
"""The number of disks in one entry, which keeps it below the size limit of a command."""


class LocalDisks:
    """The disks of this node's mounts."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        start_check: StartCheck,
        life: LifeCycle,
        exclusive: GrantPermit,
        per_node: NodePermit,
        health: HealthFailures,
        stop_hangs: Callable[[UnitName, str], None],
    ) -> None:
        """``stop_hangs`` is called with a unit that cannot be stopped, and the reason."""
        self._view = view
        self._proposals = proposals
        self._start_check = start_check
        self._life = life
        self._exclusive = exclusive
        self._per_node = per_node
        self._health = health
        self._stop_hangs = stop_hangs
        self._seen: dict[UnitName, DiskSeen] = {}
        self._parts: dict[UnitName, list[DiskSeen]] = {}
        """The reports about parts, by owner."""
        self._part_losses = PartLosses()
        self._unwatched: tuple[UnitName, ...] = ()
        self._unreported: dict[UnitName, None] = {}
        self._own_use: dict[UnitName, None] = {}
        """The mounts that use their device here, or have done so within SETTLE_USEC."""
        self._ready_since: dict[UnitName, Usec] = {}
        """The granted mounts that are down, each with the time since when its providers have been up."""
        self._answer_by: dict[UnitName, Usec] = {}
        """For those that wait for an order: when they give up."""
        self._delayed: Final[dict[UnitName, None]] = {}
        start_check.share_awaiting_disk(self._delayed)
        self._vanished: dict[UnitName, None] = {}
        """The per-node mounts and the parts that have lost their device while they were mounted."""
        self.reservations: Final = LocalReservations(
            view, lambda unit: start_check.may_start(unit, is_running=True)
        )
        self._with_devices: dict[UnitName, None] = {}
        """The units that have a block device in What=, or a part with one."""
        self._unverified: dict[UnitName, int] = {}
        """The units that may start before their file systems are read, each with the epoch of its grant."""

    def handle(self, event: DisksSeen, *, is_quorate: bool) -> None:
        """Take a report of synod-disks.service, which covers all mounts that it knows."""
        view, before = self._view, self._seen
        self._seen, self._parts = {one.disk.unit: one for one in event.disks}, {}
        failing = (one for one in event.disks if one.disk.fault and not one.is_hung)
        view.share_failing_mounts({one.part_of or one.disk.unit: None for one in failing})
        if not event.unwatched:
            self._with_devices = {one.part_of or one.disk.unit: None for one in event.disks if one.disk.path}
        changed = (*self._seen.values(), *before.values())
        view.outbox.enqueue(
            one.part_of or one.disk.unit
            for one in changed
            if before.get(one.disk.unit) != self._seen.get(one.disk.unit)
        )
        if event.unwatched != self._unwatched:
            view.outbox.enqueue((*self._unwatched, *event.unwatched))
            self._unwatched = event.unwatched
        for mount, one in self._seen.items():
            if one.part_of is None:
                self._follow_per_node(one.disk)
            else:
                self._parts.setdefault(one.part_of, []).append(one)
                self._follow_part(one.part_of, one.disk, is_quorate=is_quorate)
            unit = one.part_of or mount
            spec = view.spec(unit)
            if not one.has_just_failed or spec is None:
                continue
            # A file system that waits for its disk may recover. A stop would help only with another node.
            if not one.is_hung or self._has_other_node(unit):
                check = f"the I/O check of its part {mount}" if one.part_of else "its I/O check"
                self._health.fail(unit, f"{check} failed ({one.disk.fault})", is_quorate=is_quorate)
            if one.is_hung:
                view.after((self, "hung", unit), spec.health_timeout_usec, partial(self._check_stop, unit))

    def _follow_part(self, owner: UnitName, disk: Disk, *, is_quorate: bool) -> None:
        """Fail a unit whose part has lost its device, unless the cluster is taking the unit away anyway."""
        if not disk.is_missing:
            self._vanished.pop(disk.unit, None)
        elif disk.unit in self._own_use and self._exclusive.is_pending(owner):
            self._vanished[disk.unit] = None
            self._health.fail(owner, self._vanished_part(owner), is_quorate=is_quorate)

    def _vanished_part(self, unit: UnitName) -> str:
        """Describe the device that a part of a unit has lost, until it is back; else return ""."""
        disks = (one.disk for one in self._parts.get(unit, ()) if one.disk.unit in self._vanished)
        return next((f"the device {one.path} of its part {one.unit} has disappeared" for one in disks), "")

    def _follow_per_node(self, disk: Disk) -> None:
        """Start a per-node mount again when its device returns. It has no other node to go to."""
        unit, row = disk.unit, self._view.row(disk.unit)
        if disk.is_missing and row.is_per_node and unit in self._own_use:
            self._vanished[unit] = None
        elif not disk.is_missing and unit in self._vanished:
            del self._vanished[unit]
            is_recovered = row.spec is not None and row.spec.when_failed is Reaction.RECOVER
            if is_recovered and row.desired is not Desired.STOPPED and not row.is_left_alone:
                self._per_node.start_later(unit)

    def _has_other_node(self, unit: UnitName) -> bool:
        state, row = self._view.state, self._view.row(unit)

        def is_fit(node: NodeName) -> bool:
            is_free = state.nodes[node].may_be_granted and row.grant_on(node) is None
            is_barred = row.is_given_up_on(node) or disk_rules.obstacle(row, state.nodes, node)
            return is_free and not is_barred and not disk_rules.lack(state.rows, row, state.nodes, node)

        return not row.is_per_node and any(map(is_fit, eligible_nodes(row, state.nodes, state.specs)))

    def _check_stop(self, unit: UnitName) -> None:
        """Give up on the stop of a unit whose disk still hangs."""
        seen = self._view.observed(unit)
        is_stopping = not seen.is_still and (not seen.is_up or self._life.has_fault(unit))
        hung = [one for one in (self._seen.get(unit), *self._parts.get(unit, ())) if one and one.is_hung]
        if hung and is_stopping and not seen.is_unclear:
            self._stop_hangs(unit, hung[0].disk.fault)

    def _end_own_use(self, mount: UnitName) -> None:
        del self._own_use[mount]
        self._view.outbox.enqueue(name for name, one in self._seen.items() if one.part_of is None)

    def reconcile(self, units: Iterable[UnitName], *, is_quorate: bool) -> None:
        """Follow the mounts and their owners among some units, before their permit does.

        The log must be current.
        """
        view, units = self._view, list(units)
        changed = self.reservations.reconcile(units, self._with_devices)
        followed = list(filter(self._has_mounts, dict.fromkeys((*units, *changed))))
        writers = [unit for unit in units if unit in self.reservations.mounts_after or unit in self._delayed]
        if not followed and not writers:
            return
        for unit in followed:
            seen = view.observed(unit)
            for mount in (one for one in (seen, *seen.parts) if is_mount(one.unit)):
                if not mount.is_still:
                    self._own_use[mount.unit] = None
                    view.timers.set((self, "used", mount.unit), None)
                elif mount.unit in self._own_use:
                    view.after(
                        (self, "used", mount.unit), SETTLE_USEC, partial(self._end_own_use, mount.unit)
                    )
            if reason := self._part_losses.follow(seen):
                self._health.fail(unit, reason, is_quorate=is_quorate)
            self._check_disks(unit)
            self._unreported[unit] = None
        self._report()
        for unit in dict.fromkeys((*followed, *writers, *self._ready_since)):  # a mount may wait for another
            self._follow_start(unit)

    def _check_disks(self, unit: UnitName) -> None:
        """Fail a unit that a disk rejects, or that finds another file system before or during its start."""
        view, grant = self._view, self._view.grant(unit)
        if grant is None or self._unverified.get(unit) != grant.epoch:
            self._unverified.pop(unit, None)
        verdict = self.reservations.verdicts.get(unit, Verdict())
        reason = verdict.failure if verdict.is_lasting and not view.observed(unit).is_down else ""
        # Without a failure, a group would try its nodes endlessly: the obstacle leaves with the provider.
        if unit in self._unverified or (grant is not None and view.observed(unit).is_down):
            found = dict(self.reservations.completed(Disk(unit=unit)).file_systems)
            reason = reason or disk_rules.wrong_file_system(view.row(unit), view.me, found)
            if self.reservations.file_systems(unit).items() >= dict(view.row(unit).file_systems).items():
                self._unverified.pop(unit, None)
        if reason:
            self._fail(unit, reason)

    def _fail(self, unit: UnitName, reason: str) -> None:
        """Fail a unit for a reason that would recur on this node."""
        self._life.lose(unit, reason, rules_out_node=True)

    def _has_mounts(self, unit: UnitName) -> bool:
        """Whether a unit is a mount or swap, has a mount as a part, or had one at its last report."""
        if may_have_disk(unit) or unit in self._parts or unit in self._unwatched:
            return True
        row, parts = self._view.state.rows.get(unit), self._view.observed(unit).parts
        return (row is not None and self._view.me in row.disks) or any(is_mount(one.unit) for one in parts)

    # Reports

    def _news(self, unit: UnitName) -> Disk | None:
        """Return what the log must be told about a mount's disk, if anything."""
        view, row, one = self._view, self._view.row(unit), self._seen.get(unit)
        if not view.are_units_read:
            return None
        logged = row.disks.get(view.me, Disk(unit=unit))
        if view.me not in row.reports:
            disk = Disk(unit=unit)
        elif unit in self._unwatched:
            disk = replace(logged, fault="", is_unwatched=True)
        elif one is None and may_have_disk(unit):
            return None
        else:
            disk = Disk(unit=unit) if one is None else one.disk
            user = "" if disk.user and self._is_own_use(disk) else disk.user
            disk = replace(disk, user=user, fault=disk.fault or self._part_fault(unit)[:TEXT_LENGTH_MAX])
            disk = replace(self.reservations.completed(disk), storage=self._storage(unit))
        return None if disk == logged or (disk.is_blank and logged.is_blank) else disk

    def _storage(self, unit: UnitName) -> str | None:
        """Return ``Disk.storage`` for a unit and its parts. A server counts before a disk."""
        seen = (self._seen.get(unit), *self._parts.get(unit, ()))
        found = [one.disk.storage for one in seen if one is not None and one.disk.storage is not None]
        if not found or self._view.state.level < RESERVATION_LEVEL:
            return None
        return min(found, key=lambda text: (not text, text.startswith("/dev/")))

    def _part_fault(self, unit: UnitName) -> str:
        """Return the fault of a part, unless the unit is up without that part."""
        seen = self._view.observed(unit)
        if not seen.is_up and (vanished := self._vanished_part(unit)):
            return vanished
        unused = [part.unit for part in seen.parts if part.is_down and seen.is_up]
        disks = (one.disk for one in self._parts.get(unit, ()) if one.disk.unit not in unused)
        return next((f"{disk.unit}: {disk.fault}" for disk in disks if disk.fault), "")

    def _is_own_use(self, disk: Disk) -> bool:
        """Whether a mount of the cluster has the device here. The proof of its stop covers other users."""
        return any(self._seen[unit].disk.name == disk.name for unit in self._own_use if unit in self._seen)

    def _report(self) -> None:
        if self._proposals.is_pending(self):
            return
        news = self._view.defects.each(self, self._news, self._unreported)
        self._unreported = {disk.unit: None for disk in news}
        if news:
            report = ReportDisks(node=self._view.me, disks=tuple(news[:DISKS_MAX]))
            self._proposals.ensure(self, report, lambda _: self._view.outbox.enqueue(self._unreported))

    # Starts

    def _follow_start(self, unit: UnitName) -> None:
        view, was_delayed = self._view, unit in self._delayed
        self._delayed.pop(unit, None)
        answer_by = self._answer_by.pop(unit, Usec(view.now + ORDER_USEC))
        is_due = view.grant(unit) is not None and view.observed(unit).is_down
        if not is_due or not self._start_check.may_start(unit, is_running=True):
            self._ready_since.pop(unit, None)
            # A provider may come up later in this round, and the life cycle would not ask again.
            if is_due and (unit in self._with_devices or unit in self.reservations.mounts_after):
                self._delayed[unit] = None
        elif self._must_wait(
            unit, view.now - (since := self._ready_since.setdefault(unit, view.now)), answer_by
        ):
            self._delayed[unit] = None
            times = (since + REPORTS_USEC, since + DEVICE_USEC, self._answer_by.get(unit, 0))
            if ends := [time for time in times if time > view.now]:
                view.wake(self, unit, Usec(min(ends)))
        if was_delayed and unit not in self._delayed:
            view.outbox.enqueue([unit])

    def _must_wait(self, unit: UnitName, waited: int, answer_by: Usec) -> bool:
        """Return whether a start must wait. Fail it if it has waited long enough."""
        # A volume group needs no reservation to be safe, but a predecessor's would keep it from writing.
        mounts = self.reservations.mounts_after.get(unit, ())
        verdicts = (
            self.reservations.verdicts.get(one, Verdict()) for one in mounts if one not in self._unwatched
        )
        if self._view.now < answer_by and any(one.is_pending or one.is_blocked for one in verdicts):
            self._answer_by[unit] = answer_by
            return True
        return self._awaits_device(unit, waited) or self._awaits_reservation(unit, waited, answer_by)

    def _awaits_reservation(self, unit: UnitName, waited: int, answer_by: Usec) -> bool:
        view, row, grant = self._view, self._view.row(unit), self._view.grant(unit)
        verdict, found = self.reservations.verdicts.get(unit), self.reservations.file_systems(unit)
        verdict = verdict or self._verdict_without_report(unit)
        if grant is None or verdict.is_blocked or (verdict.is_unheard and waited < REPORTS_USEC):
            return True
        if verdict.is_pending and (verdict.is_required or unit not in self._unwatched):
            self._answer_by[unit] = answer_by
            if view.now >= answer_by:
                self._fail(unit, f"its disks do not answer on {view.me}; see: journalctl -u synod-disks")
            return True
        seen = (one for one in (self._seen.get(unit), *self._parts.get(unit, ())) if one is not None)
        on_demand = [one.disk.unit for one in seen if one.disk.is_on_demand]
        found = {mount: uuid for mount, uuid in found.items() if uuid or mount not in on_demand}
        wrong = disk_rules.wrong_file_system(row, view.me, found)
        if verdict.failure or wrong:
            if verdict.is_lasting or wrong or waited >= DEVICE_USEC:
                self._fail(unit, wrong or f"on {view.me}, {verdict.failure}")
            return True
        if not found.keys() >= disk_rules.required_file_systems(row).keys():
            self._unverified[unit] = grant.epoch
        return unit in self.reservations.verdicts and self._news(unit) is not None

    def _verdict_without_report(self, unit: UnitName) -> Verdict:
        """Judge by the log, which may show disks of a unit that the service has not described yet."""
        view, row = self._view, self._view.row(unit)
        if unit in self._seen or unit in self._parts:
            return Verdict()
        others = (view.state.nodes[node] for node, disk in row.disks.items() if disk.may_write)
        is_required = any(node.name != view.me and not node.is_proved_off for node in others)
        return Verdict(is_pending=is_required or bool(row.file_systems), is_required=is_required)

    def _awaits_device(self, unit: UnitName, waited: int) -> bool:
        view, state, row = self._view, self._view.state, self._view.row(unit)
        if (vanished := self._vanished_part(unit)) and self._has_other_node(unit):
            if waited >= DEVICE_USEC and self._news(unit) is None:
                self._life.fail_start(unit, vanished)
            return True
        if unit not in self._seen:
            return may_have_disk(unit) and unit not in self._unwatched and waited < REPORTS_USEC
        disk = self._seen[unit].disk
        if disk.is_missing and not disk.is_on_demand:
            if waited >= DEVICE_USEC and self._news(unit) is None:
                self._life.fail_start(unit, disk_rules.missing(disk, view.me))
            return True
        if self._news(unit) is not None:
            return True
        if not disk.path:
            return False
        is_unheard = any(state.nodes[node].is_present and node not in row.disks for node in row.reports)
        is_barred = disk_rules.obstacle(row, state.nodes, view.me) or disk_rules.other_holder(
            state.rows, row, view.me
        )
        return bool(is_barred) or (is_unheard and waited < REPORTS_USEC)
