# SPDX-License-Identifier: LGPL-2.1-or-later
"""The two mechanisms that delay the start of a local unit: gates and start locks.

A unit's gate is open while its grant file exists, which PID 1 checks as a start condition (docs/safety.md,
2.1). A per-node unit has such a file too, although it has no grant. The permits decide whether a unit
may start. For an exclusive unit, ``Gates`` adds further conditions: the lease is fresh, a required watchdog
covers it, and the log has this node's annotation. One of two machines needs no lease (docs/safety.md, 3.19),
and an anchored grant needs no watchdog (3.22). No such gate opens before the node is unfenced (3.20), or for
a grant that its report of a lag may end (2.10).

The gate of an exclusive unit also stays closed while this node has an uncommitted stop request for the unit.
A later start job then runs synod-gate@, and so makes a start request that follows the stop in the log. If
that job passed an open gate without a request, the stop would undo it.

A start lock keeps units with Serialize= from starting at the same time. A node acquires the lock through the
log when nothing else delays the start, and releases it when the start has ended.
"""

from synod.base.ids import Epoch, UnitName
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.protocol.effects import MarkInUse, RemoveGrant, WriteGrant
from synod.model.commands import Desired, StartLock
from synod.model.grants import is_start_lock_of, start_lock_holder
from synod.model.rows import Grant
from synod.model.unit_state import is_checked


class Gates:
    """Opens and closes gates. ``NodeView.open_gates`` lists the open gates."""

    def __init__(self, view: NodeView, proposals: Proposals, found_open: dict[UnitName, Epoch]) -> None:
        self._view = view
        self._proposals = proposals
        self._open = dict(found_open)
        view.share_open_gates(self._open)
        self._values: dict[UnitName, tuple[str, tuple[int, ...]]] = {}
        """The source and the tenures last written for each open gate.

        The file is rewritten when they change, because a later start must not read an outdated value.
        """

    def set(self, unit: UnitName, grant: Grant, *, is_open: bool) -> None:
        """Open a gate if ``is_open`` and that is safe, else close it. An unchanged gate is not written."""
        if is_open and grant.epoch != EPOCH_NONE:
            is_open = self._view.may_open_gates or self._view.keeps_grants
            is_open = is_open or (self._view.is_lease_fresh and self._view.anchored.get(unit) == grant.epoch)
            is_open = is_open and (unit in self._open or self._view.is_spec_committed(unit))
            is_open = is_open and self._proposals.proposed_state(unit) is not Desired.STOPPED
            may_have_ended = self._view.usable_until is not None and grant.epoch > self._view.usable_until
            if may_have_ended or self._view.is_state_doubtful:
                is_open = is_open and self._open.get(unit) == grant.epoch
            if is_open and unit not in self._open:
                is_barred = self._view.awaits_unfencing or unit in self._view.overdue
                is_open = not is_barred and self._mark_in_use(unit)
        if not is_open:
            self.close(unit)
            return
        source = self._view.row(unit).source_of(grant)
        tenures = tuple(self._view.state.tickets[name].tenure for name in self._view.shared_tickets_of(unit))
        if self._open.get(unit) != grant.epoch or self._values.get(unit, ("", ())) != (source, tenures):
            self._open[unit], self._values[unit] = grant.epoch, (source, tenures)
            self._view.outbox.put(
                WriteGrant(
                    unit=unit, instance=grant.instance, epoch=grant.epoch, source=source, tenures=tenures
                )
            )

    def _mark_in_use(self, unit: UnitName) -> bool:
        """Record a unit's mounts and addresses, unless their last stop is still being checked.

        Returns whether they may start (fencing/stop_proof.py).
        """
        seen = self._view.observed(unit)
        if seen.awaits_check:
            return False
        for one in (seen, *seen.parts):
            if is_checked(one.unit):
                self._view.outbox.put(MarkInUse(unit=one.unit))
        return True

    def close(self, unit: UnitName) -> None:
        """Close a gate, and mark its unit as stale, so that its state is read again.

        If a start has passed the gate, every later reading of the unit shows that, because PID 1 checks the
        conditions and changes the unit's state in a single step.
        """
        self._values.pop(unit, None)
        if self._open.pop(unit, None) is not None:
            self._view.outbox.put(RemoveGrant(unit=unit))
            self._view.jobs.invalidate(unit, may_wait=unit in self._view.awaiting_turn)


class StartLocks:
    """Acquires and releases the start locks of this node's units."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals

    def try_acquire(self, unit: UnitName, grant: Grant) -> bool:
        """Return whether Serialize= lets the unit start now. If the lock is free, propose to acquire it."""
        state = self._view.state
        if unit not in state.edges.serialized:
            return True
        if self.is_held(unit, grant):
            return not self._proposals.is_pending(
                (self, unit, grant.epoch)
            )  # else the lock is being released
        if start_lock_holder(state.rows, state.edges, unit) is None:
            self._propose(unit, grant, is_over=False)
        return False

    def is_held(self, unit: UnitName, grant: Grant) -> bool:
        """Whether the log lists this grant as a holder of the start lock."""
        return is_start_lock_of(self._view.row(unit), grant)

    def release(self, unit: UnitName, grant: Grant) -> None:
        """Propose to release the lock: the unit is up, or can no longer start."""
        self._propose(unit, grant, is_over=True)

    def _propose(self, unit: UnitName, grant: Grant, *, is_over: bool) -> None:
        command = StartLock(unit=unit, node=self._view.me, epoch=grant.epoch, is_over=is_over)
        self._proposals.ensure(
            (self, unit, grant.epoch), command, lambda _: self._view.outbox.enqueue([unit])
        )
