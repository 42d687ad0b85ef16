# SPDX-License-Identifier: LGPL-2.1-or-later
"""Recovers the exclusive units of one of two machines while the other is lost (docs/safety.md, 3.19).

The usual recovery releases the grant, and the leader makes a new one. That needs a quorum. And a unit whose
release is proposed must stay down until the outcome is known, because the partner may have committed it.

So the holder first commits an empty entry, which shows that the partner has outlived the failure. If the
quorum ends instead, the holder keeps the grant, and starts the unit again with the pauses of
model/unit_recovery.py.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_MSEC, Usec, format_span
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.model.commands import NoOp, Release
from synod.model.rows import FailCount
from synod.model.unit_recovery import after_pause, counted, is_loss, pause_usec

ANSWER_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""For how long the partner's answer counts. The release usually follows in the same step."""


@dataclass(frozen=True, slots=True)
class _Failures:
    count: FailCount
    last_at: Usec


class InPlaceRecovery:
    """Tells the controller when to release a grant, and when to start its unit again instead."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._asking: dict[UnitName, None] = {}
        self._answered_at: dict[UnitName, Usec] = {}
        self._failures: dict[UnitName, _Failures] = {}
        self._pauses: dict[UnitName, Usec | None] = {}
        """The units that wait for their next attempt, with its monotonic time; None once it is due."""

    @property
    def deadline(self) -> Usec | None:
        """When the next pause ends."""
        return min((due for due in self._pauses.values() if due is not None), default=None)

    def tick(self) -> None:
        """Queue the units whose pauses are over."""
        for unit, due in self._pauses.items():
            if due is not None and due <= self._view.now:
                self._pauses[unit] = None
                self._view.outbox.enqueue([unit])

    def has_partner_answered(self, unit: UnitName) -> bool:
        """Return whether an entry was committed just now. If not, propose one, and queue the unit later."""
        view = self._view
        self.forget(unit)
        if view.now < self._answered_at.pop(unit, -ANSWER_USEC) + ANSWER_USEC:
            return True

        def settled(change: object) -> None:
            del self._asking[unit]
            if change is not None:
                self._answered_at[unit] = view.now
            view.outbox.enqueue([unit])

        if unit not in self._asking:
            self._asking[unit] = None
            self._proposals.put(NoOp(), settled)
        return False

    def is_restart_due(self, release: Release) -> bool:
        """Return whether to start a unit now whose end ``release`` would report. Counts each end once."""
        view, unit, row = self._view, release.unit, self._view.row(release.unit)
        if row.spec is None or row.is_left_alone or not (row.is_recovered and is_loss(release)):
            return False
        if unit in self._pauses:
            return self._pauses[unit] is None
        last = self._failures.get(unit)
        before = last.count if last and view.now < last.last_at + row.spec.failure_expire_usec else None
        count, when = counted(before, release.reason, rules_out_node=release.rules_out_node), ""
        if count.has_reached(row.spec.failure_limit):
            pause = min(pause_usec(count.retries), row.spec.failure_expire_usec)
            self._pauses[unit], count = Usec(view.now + pause), after_pause(count)
            when = f" in {format_span(pause)}"
        self._failures[unit] = _Failures(count, view.now)
        text = f"'{unit}' has failed: {release.reason}. There is no quorum; starting it again here{when}."
        view.outbox.report(MessageId.UNIT_UNHEALTHY, PRIORITY_WARNING, text, unit)
        return not when

    def forget(self, unit: UnitName) -> None:
        """End the pause of a unit that is started again, or that the leader will recover."""
        self._pauses.pop(unit, None)
