# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides whether a node may be switched off now (docs/safety.md, 3.18).

Switching a node off is always safe, but ends whatever still works on it. So every request that no
administrator has made passes ``SwitchOff.verdict``, on the leader and on each of two voters, for every state
of the node. The verdict is taken again in each step. The first row that applies decides:

====================================================================  ==========
The cluster is paused, or the node is back.                           SPARE
Nothing waits for the proof that the node is off.                     SPARE
The node has not had the waits that precede a loss.                   QUERY
No device has answered a query since the node's stream ended.         DUE
A request for an earlier boot has hit the node, which boots again.    DUE
The device reports the node as off.                                   SWITCH_OFF
The device has just returned, and the node may be reconnecting.       DUE
The other of two voters has the head start (two_node.py).             DUE
All machines have lost power, and the node may still be booting.      DUE
Otherwise                                                             SWITCH_OFF
====================================================================  ==========

The query runs during the waits, so a prompt device adds no time. It comes first because a fence agent keeps
trying: one that is told to switch during an outage of the network succeeds when that outage ends.
"""

from enum import Enum, auto
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.timers import first_after
from synod.engine.context.view import NodeView
from synod.engine.fencing.failure_detector import RESET_USEC, FailureDetector
from synod.engine.fencing.fence import RETRY_USEC, DeviceAnswer, Fencing
from synod.engine.fencing.fence_need import is_back, is_device_needed
from synod.engine.fencing.lockspaces import FrozenLockspaces
from synod.engine.fencing.two_node import TieBreak, wait_for_partner
from synod.model.commands import NodeState
from synod.model.rows import NodeRow

COLD_START_USEC: Final = Usec(180 * USEC_PER_SEC)
"""By how much the boots of servers may differ. It counts from this node's first registration."""


class Verdict(Enum):
    """What may be done with a node's fence devices."""

    SPARE = auto()
    """Nothing. The attempt ends."""
    QUERY = auto()
    """Query them. The node may only be restarting its agent, so a failure is not reported yet."""
    DUE = auto()
    """Query them, and report a failure."""
    SWITCH_OFF = auto()


class SwitchOff:
    """Takes the verdict on each node that is missing, and has ``Fencing`` carry it out."""

    def __init__(
        self, view: NodeView, detector: FailureDetector, tiebreak: TieBreak, fencing: Fencing
    ) -> None:
        self._view = view
        self._detector = detector
        self._tiebreak = tiebreak
        self._fencing = fencing
        self._lockspaces: Final = FrozenLockspaces(view)
        self._is_booting: Final = view.is_booting
        self._has_booted = view.is_booting
        """Whether this agent has started during a boot, or is the first to register that boot."""
        self._registered_at: Usec | None = None
        self._watched: dict[NodeName, None] = {}
        """The nodes whose last verdict was not SPARE."""

    def reconcile(self) -> None:
        """Query the devices of the missing nodes, and switch off those whose waits have ended."""
        view, partner = self._view, self._tiebreak.partner
        if self._registered_at is None and view.is_registered:
            self._registered_at = view.now
        elif self._registered_at is None and (own := view.state.nodes.get(view.me)) is not None:
            self._has_booted = self._is_booting or not own.is_same_boot(view.boot)
        self._fencing.withdraw_needless()
        self._lockspaces.reconcile()
        before, self._watched = self._watched, {}
        for name in dict.fromkeys([*self._detector.missing, *([partner] if partner else ())]):
            row = view.state.nodes.get(name)
            if row is None or (verdict := self.verdict(row)) is Verdict.SPARE:
                continue
            self._watched[name] = None
            if verdict is Verdict.SWITCH_OFF:
                self._fencing.switch_off(row)
            else:
                self._fencing.query_devices(row, is_due=verdict is Verdict.DUE)
        for name in before:
            if name not in self._watched:
                self._fencing.end_attempt(name)
        self._fencing.schedule()
        if before or self._watched:
            self._schedule()

    def _schedule(self) -> None:
        """Set the timer to the next time at which a verdict may change."""
        view, moments = self._view, list[Usec]()
        for name in self._watched:
            if not view.is_in_contact(name) and name != view.me:
                moments += self._detector.deadlines(name)
            if (answer := self._fencing.answer(name)) is not None:
                moments += [self._not_before(name, answer), self._rebooted_by(name, answer)]
        view.timers.set(self, first_after(view.now, moments))

    def verdict(self, row: NodeRow) -> Verdict:
        """Return what may be done about a node now; see the table above."""
        view, name = self._view, row.name
        is_partner = name == self._tiebreak.partner
        if view.state.is_paused or is_back(view, row):
            return Verdict.SPARE
        if not (self._tiebreak.needs_proof(row) if is_partner else self._needs_proof(row)):
            return Verdict.SPARE
        if not self._has_failed(row, is_partner=is_partner):
            return Verdict.QUERY
        answer = self._fencing.answer(name)
        if answer is None or view.now < self._rebooted_by(name, answer):
            return Verdict.DUE
        is_waiting = not answer.is_off and view.now < self._not_before(name, answer)
        return Verdict.DUE if is_waiting else Verdict.SWITCH_OFF

    def _needs_proof(self, row: NodeRow) -> bool:
        """Whether the leader waits for a device's proof, or will if the node is declared lost.

        A child gets no early query, because all children of a parent lose their contact together.
        """
        view = self._view
        is_own = row.name == view.me and not row.has_copy  # a leader that hangs transfers the leadership
        is_early = row.state is NodeState.ONLINE and view.state.is_child(row.name)
        if is_own or is_early or self._fencing.is_proposed(row.name):
            return False
        return is_device_needed(view, row) or self._lockspaces.is_blocker(row.name)

    def _has_failed(self, row: NodeRow, *, is_partner: bool) -> bool:
        """Whether a node has had its waits. A pair has no majority that could declare it lost."""
        if is_partner:
            return bool(self._detector.loss_reason(row.name))
        if row.has_copy or (row.is_hung and row.state is NodeState.LOST):
            return True
        return row.state is not NodeState.ONLINE and self._detector.is_gone(row.name)

    def _rebooted_by(self, name: NodeName, answer: DeviceAnswer) -> Usec:
        """Return when a node is back that a request for its previous boot may have hit; otherwise 0.

        Such a node boots faster than its device switches. Each further request would hit its next boot.
        """
        late, row = self._fencing.overtaken.get(name), self._view.state.nodes.get(name)
        if late is None or row is None or late.order.until < answer.at - answer.took:
            return Usec(0)
        has_booted = row.boot != late.boot or row.newcomer is not None
        return Usec(answer.at + min(late.absence + RESET_USEC, COLD_START_USEC) if has_booted else 0)

    def _not_before(self, name: NodeName, answer: DeviceAnswer) -> Usec:
        """Return the time until which a node that has power is spared.

        A device that was slow to answer may have been cut off with the node. The node then gets as long
        again to reconnect, but no longer than after a reset of its stream.
        """
        view, detector = self._view, self._detector
        moment = answer.at + min(answer.took, RESET_USEC)
        if name == self._tiebreak.partner and (wait := wait_for_partner(view.state, view.me, name)):
            # The partner first waits as this node does, but with this node's grace. It also pauses after
            # a query that has failed.
            longer = max(detector.grace(view.me) - detector.grace(name), 0)
            moment = max(moment, detector.lost_not_before(name) + longer)
            moment += wait + (RETRY_USEC if answer.took > RESET_USEC else 0)
        if self._has_booted and not detector.was_reached(name):
            registered_at = answer.at if self._registered_at is None else self._registered_at
            moment = max(moment, registered_at + COLD_START_USEC)
        return Usec(moment)
