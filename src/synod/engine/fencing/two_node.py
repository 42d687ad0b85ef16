# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides which of two voters continues when they lose their connection (docs/safety.md, 7.4).

Neither has a majority, so neither may commit. A voter may continue alone once it has proved that the other
voter, its *partner*, is off: by a fence device or by an administrator's confirmation. An expired lease is
not enough, because it does not show which entries the partner has committed. log/protocol/two_node.py states
the requirements; this module obtains the proof.

Both voters may be alive and have a fence device. To avoid a fence race, the voter with fewer grants waits
for longer than a device takes to act. If that voter is the survivor, it continues that much later. An
orderly departure causes no tie: the voter becomes a learner first (cluster/leader.py, cluster/departure.py).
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

FENCING_DELAY_USEC: Final = Usec(3 * USEC_PER_SEC)
"""The wait of the voter with fewer grants, within which the partner's device acts (synod.fence(5))."""
ACTIVE_STATES: Final = (NodeState.ONLINE, NodeState.LOST)
"""A node that is leaving or unmanaged is not fenced, and does not fence its partner."""


class TieBreak:
    """Fences the other of two voters, and then lets the log continue without it."""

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
        self._reported: NodeName | None = None
        """The partner that was reported to the log as off. The log needs no further input."""

    @property
    def partner(self) -> NodeName | None:
        """The other of two voters, if it is disconnected and this node could continue without it."""
        partner = self._log_core.partner
        return None if partner is None or partner in self._view.connected else partner

    @property
    def deadline(self) -> Usec | None:
        """The next time at which reconcile() may have work; None if no timer is running."""
        partner = self.partner
        if partner is None:
            return None
        moments = [*self._failure_detector.deadlines(partner), *self._fencing.deadline]
        moments.append(self._delay_ends_at(partner))
        return min((moment for moment in moments if moment > self._view.now), default=None)

    def reconcile(self) -> None:
        """Fence a lost partner, and report to the log when it is proved to be off."""
        partner = self.partner
        if partner is None or partner != self._reported:
            self._reported = None
        if partner is None or self._reported is not None:
            return
        row, me = self._view.state.nodes.get(partner), self._view.state.nodes.get(self._view.me)
        if self._fencing.is_proved_off(partner):
            self._reported = partner
            self._peer_off(partner)
        elif row is not None and row.state in ACTIVE_STATES and me is not None and me.state in ACTIVE_STATES:
            is_time = not self._must_delay(partner) or self._delay_ends_at(partner) <= self._view.now
            if is_time and self._failure_detector.loss_reason(partner):
                self._fencing.fence(partner, row)

    def _delay_ends_at(self, partner: NodeName) -> Usec:
        """Return when the partner, if alive, has fenced this node. It waits for this node's grace first."""
        detector = self._failure_detector
        return Usec(detector.lost_at(partner) + detector.grace(self._view.me) + FENCING_DELAY_USEC)

    def _must_delay(self, partner: NodeName) -> bool:
        """Whether the partner has more grants than this node. Names break a tie, so both voters agree."""
        rows = self._view.state.rows.values()
        here, there = (
            sum(1 for row in rows if row.grant_on(name) is not None) for name in (self._view.me, partner)
        )
        return (here, partner) < (there, self._view.me)
