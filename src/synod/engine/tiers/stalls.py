# SPDX-License-Identifier: LGPL-2.1-or-later
"""Disconnects the children that do not keep up with the log, and names them to all nodes.

The names travel by gossip: an alarm would add entries to a log that is already too fast for some nodes.
"""

from typing import Final

from synod.base.ids import NodeName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import CloseStream, PublishFact

STALLED: Final = "stalled"
"""The gossip fact that holds the children that a parent has recently disconnected, separated by spaces."""
NAMES_MAX: Final = 5
"""Five of the longest names take a third of the space for a node's facts."""
SHOWN_USEC: Final = Usec(300 * USEC_PER_SEC)
"""How long a child is named: the usual interval of a monitoring system."""


class Stalls:
    """The children that this node has recently disconnected."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._shown_until: dict[NodeName, Usec] = {}
        self._published = ""

    def disconnect(self, child: NodeName) -> None:
        """Close the stream of a child, which then attaches again and resumes at its position."""
        outbox, reason = self._view.outbox, "it does not keep up with the log"
        text = f"Disconnecting the child '{child}', because {reason}."
        outbox.report(MessageId.CHILD_STALLED, PRIORITY_WARNING, text)
        outbox.put(CloseStream(peer=child, reason=reason))
        if child in self._shown_until or len(self._shown_until) < NAMES_MAX:
            self._shown_until[child] = Usec(self._view.now + SHOWN_USEC)

    def reconcile(self) -> None:
        """Publish the names if they have changed."""
        if not self._shown_until:
            return
        self._shown_until = {name: end for name, end in self._shown_until.items() if end > self._view.now}
        self._view.timers.set(self, min(self._shown_until.values(), default=None))
        if (names := " ".join(self._shown_until)) != self._published:
            self._published = names
            self._view.outbox.put(PublishFact(name=STALLED, value=names))
