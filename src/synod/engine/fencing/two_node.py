# SPDX-License-Identifier: LGPL-2.1-or-later
"""The tie-break: of two voters, which one goes on when they do not hear each other (safety rule 7.4).

Neither has a majority, so neither may decide anything. Whoever has proved the other to be off may: by a
fence device or by an administrator's word, never by a lease, which says nothing of what the other has
committed.
What the ledger asks of such a proof stands in log/protocol/two_node.py; this part sees to it that there is
one.

Both may have a device, and both may be alive. The one with less to lose holds back, for longer than a device
takes to act; should it be the one that lives, it goes on that much later. A voter that says goodbye is no
tie: it is made a learner before it goes (duty.py, farewell.py).
"""

from collections.abc import Callable
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.failure_detector import FailureDetector
from synod.engine.fencing.fence import Fencing
from synod.log.protocol.interface import LogCore
from synod.model.commands import NodeState

HOLD_BACK_USEC: Final = Usec(3 * USEC_PER_SEC)
"""Within this time a device has acted that was asked first (synod.fence(5))."""
AT_WORK: Final = (NodeState.ONLINE, NodeState.LOST)
"""Who has said that it goes, or that its agent does, is not fenced."""


class TieBreak:
    """This node's side of a tie."""

    def __init__(
        self,
        view: NodeView,
        log_core: LogCore,
        failure_detector: FailureDetector,
        fencing: Fencing,
        peer_off: Callable[[NodeName], None],
    ) -> None:
        self._view = view
        self._log_core = log_core
        self._failure_detector = failure_detector
        self._fencing = fencing
        self._peer_off = peer_off
        self._told: NodeName | None = None
        """Of whom the ledger was told that it is off; it goes on from there by itself."""

    @property
    def partner(self) -> NodeName | None:
        """The voter that this node could succeed, if it were proved to be off, and that it does not hear."""
        partner = self._log_core.partner
        return None if partner is None or partner in self._view.connected else partner

    @property
    def deadline(self) -> Usec | None:
        """When to look again."""
        partner = self.partner
        if partner is None:
            return None
        marks = [*self._failure_detector.marks(partner), *self._fencing.deadline]
        marks.append(Usec(self._failure_detector.lost_at(partner) + HOLD_BACK_USEC))
        return min((mark for mark in marks if mark > self._view.now), default=None)

    def reconcile(self) -> None:
        """Have the partner fenced when it is silent, and go on when it is proved to be off."""
        partner = self.partner
        if partner is None or partner != self._told:
            self._told = None
        if partner is None or self._told is not None:
            return
        row, me = self._view.state.nodes.get(partner), self._view.state.nodes.get(self._view.me)
        if self._fencing.is_proved_off(partner):
            self._told = partner
            self._peer_off(partner)
        elif row is not None and row.state in AT_WORK and me is not None and me.state in AT_WORK:
            is_first = not self._has_less_to_lose(partner)
            is_time = is_first or self._failure_detector.lost_at(partner) + HOLD_BACK_USEC <= self._view.now
            if is_time and self._failure_detector.silence(partner):
                self._fencing.order(partner, row)

    def _has_less_to_lose(self, partner: NodeName) -> bool:
        """Whether the partner runs more than this node; both answer alike, by the same log."""
        rows = self._view.state.rows.values()
        here, there = (
            sum(1 for row in rows if row.grant_on(name) is not None) for name in (self._view.me, partner)
        )
        return (here, partner) < (there, self._view.me)
