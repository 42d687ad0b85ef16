# SPDX-License-Identifier: LGPL-2.1-or-later
"""A parent renews the leases of its children with a single request to the leader (docs/safety.md, 3.10).

The parent answers a child's request only when the leader has confirmed a batch that was sent after that
request arrived. The reply names the request and no time: the child counts the age of its lease from its own
sending. So every delay in the parent makes the lease older, and nothing in a reply can make it longer.
"""

from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.lease import UNANSWERED_MAX, Lease
from synod.engine.protocol.messages import LeaseReply, LeaseRequest

COLLECT_USEC: Final = Usec(40 * USEC_PER_MSEC)
"""How long scheduled requests are collected. Each reply makes the children renew at about the same time."""
URGENT_USEC: Final = Usec(2 * USEC_PER_MSEC)
"""That time if a start may be waiting for the renewal."""


class LeaseBatches:
    """The lease requests of this node's children that have no reply yet."""

    def __init__(self, view: NodeView, lease: Lease) -> None:
        self._view = view
        self._lease = lease
        self._collected: dict[NodeName, LeaseRequest] = {}
        self._sent: dict[int, dict[NodeName, LeaseRequest]] = {}
        self._nonce = 0

    def receive_request(self, child: NodeName, message: LeaseRequest) -> None:
        """Add a child's request to the next batch. The leader answers its own children itself."""
        if self._lease.answers_requests:
            self._lease.receive_request(child, message)
            return
        self._collected[child] = message
        wait = COLLECT_USEC if message.can_wait else URGENT_USEC
        self._view.timers.at_latest(self, Usec(self._view.now + wait))

    def forget(self, child: NodeName) -> None:
        """Drop the requests of a child whose stream has ended: its next agent may use the same nonces."""
        self._lease.forget(child)
        for requests in [self._collected, *self._sent.values()]:
            requests.pop(child, None)

    def reconcile(self) -> None:
        """Send the batch if it is due. Without a leader it is dropped; children renew for a new leader."""
        if not self._collected or (self._view.timers.at(self) or 0) > self._view.now:
            return
        self._view.timers.set(self, None)
        batch, self._collected = self._collected, {}
        if self._lease.leader is not None and not self._view.is_leading:
            self._nonce += 1
            self._sent[self._nonce] = batch
            if len(self._sent) > UNANSWERED_MAX * max(len(self._view.children), 1):
                del self._sent[next(iter(self._sent))]
            can_wait = all(request.can_wait for request in batch.values())
            request = LeaseRequest(nonce=self._nonce, can_wait=can_wait, children=tuple(batch))
            self._view.outbox.send(self._lease.leader, request)

    def receive_reply(self, message: LeaseReply) -> None:
        """Answer the children whose leases the leader has renewed."""
        batch, again = self._sent.pop(message.nonce, {}), max(message.again_usec - COLLECT_USEC, 0)
        for child in message.children:
            if child in batch:
                self._view.outbox.send(child, LeaseReply(nonce=batch[child].nonce, again_usec=again))
