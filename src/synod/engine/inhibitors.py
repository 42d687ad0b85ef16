# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ends the delays of takeovers whose inhibitors have not acknowledged in time (synod-events(7)).

The log has no clock. Every node notes when it first saw a delay, so a new leader continues the wait and does
not begin it again. That time is after the commit of the fencing, so no delay ends early.
"""

from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import Usec, format_span
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.model.attributes import inhibit_max_usec
from synod.model.inhibitors import Delay, ExpireDelay
from synod.model.state import Change


class DelayExpiry:
    """The timers of the delays. Only the leader acts on them."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._seen_at: dict[int, Usec] = {}

    def reconcile(self) -> None:
        """Note new delays. On the leader, propose the end of the waits that have timed out."""
        view, delays = self._view, self._view.state.applications.inhibitors.delays
        view.timers.set(self, None)
        if not delays:
            return
        self._seen_at = {delay.index: self._seen_at.get(delay.index, view.now) for delay in delays}
        for delay in delays:
            if view.is_leading and not self._proposals.is_pending((self, delay.index)):
                self._check(delay)

    def _check(self, delay: Delay) -> None:
        view, table = self._view, self._view.state.applications.inhibitors
        limit, since = inhibit_max_usec(view.state.properties), self._seen_at[delay.index]
        ends = {name: Usec(since + table.longest([name], limit)) for name in delay.awaited}
        late = tuple(name for name, end in ends.items() if end <= view.now)
        if not late:
            view.timers.at_latest(self, min(ends.values()))
            return
        text = (
            f"The takeover from '{delay.node}' no longer waits for {table.describe(late)}: "
            f"no acknowledgment within {format_span(Usec(table.longest(late, limit)))}."
        )

        def settled(change: Change | None) -> None:
            if change is not None and change.units:
                view.outbox.report(MessageId.INHIBITOR_TIMED_OUT, PRIORITY_WARNING, text)

        self._proposals.ensure((self, delay.index), ExpireDelay(ids=late, index=delay.index), settled)
