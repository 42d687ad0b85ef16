# SPDX-License-Identifier: LGPL-2.1-or-later
"""Total order within a single view: a fixed sequencer with uniform delivery.

Each daemon submits its items to the sequencer, which numbers them as batches and sends them to all daemons.
A batch is *stable* when every daemon of the view has acknowledged it.

A stream keeps its order, but loses an unknown number of last messages when it is replaced. So a daemon waits
for a peer's first Status on each stream, and then repeats whatever that peer may lack.

Source: Defago, Schiper and Urban, "Total Order Broadcast and Multicast Algorithms" (2004), section 4.1.
"""

from collections import deque
from collections.abc import Callable

from synod.groups.core.messages import Batch, Item, Memberships, Message, Status, Submit
from synod.model.groups import GroupView


class Order:
    """The part of the daemon ``me`` in a view."""

    def __init__(
        self, view: GroupView, me: int, table: Memberships, send: Callable[[tuple[int, ...], Message], None]
    ) -> None:
        self.view, self._me, self._send = view.number, me, send
        self._sequencer = view.members[0]
        self._peers = tuple(one for one in view.members if one != me)
        self._ready: dict[int, None] = {}
        """The peers that have sent a Status of this view on their current stream."""
        self.received = self.acknowledged = self.stable = 0
        self._batches: deque[Batch] = deque()
        """Received, and not delivered yet."""
        self.pending: deque[Submit] = deque()
        """This daemon's items that it has not delivered yet."""
        self._submitted = 0
        self._sequenced = dict.fromkeys(view.members, 0)
        """On the sequencer: the number of each daemon's last item that has become a batch."""
        self._acknowledgements = dict.fromkeys(self._peers, 0)
        if me == self._sequencer:
            self._sequence(me, table)

    def submit(self, item: Item) -> None:
        """Have an item of this daemon ordered, after all its earlier items."""
        self._submitted += 1
        self.pending.append(Submit(self.view, self._submitted, item))
        if self._me == self._sequencer:
            self._sequence(self._me, item)
        elif self._sequencer in self._ready:
            self._send((self._sequencer,), self.pending[-1])

    def reconnected(self, peer: int) -> None:
        """Record that the stream to a peer was replaced."""
        self._ready.pop(peer, None)

    def is_ready(self, peer: int) -> bool:
        """Whether a peer has sent a Status of this view on its current stream."""
        return peer in self._ready

    def receive(self, peer: int, message: Message) -> None:
        """Handle a message of this view from one of its daemons. A duplicate is ignored."""
        if isinstance(message, Status):
            self._status(peer, message)
        elif isinstance(message, Batch):
            if peer == self._sequencer and message.number == self.received + 1:
                self.received += 1
                self._batches.append(message)
        elif self._me == self._sequencer and message.number == self._sequenced[peer] + 1:
            self._sequenced[peer] += 1
            self._sequence(peer, message.item)

    def acknowledge(self) -> tuple[int, ...]:
        """Acknowledge all received batches. Return the peers that need a new Status."""
        has_more, self.acknowledged = self.received > self.acknowledged, self.received
        if self._me != self._sequencer:
            return (self._sequencer,) if has_more else ()
        before, self.stable = self.stable, min([self.received, *self._acknowledgements.values()])
        return self._peers if self.stable > before else ()

    def take(self, last: int) -> list[Batch]:
        """Remove and return the batches up to the number ``last``, for their delivery."""
        taken = []
        while self._batches and self._batches[0].number <= last:
            taken.append(batch := self._batches.popleft())
            if batch.origin == self._me and not isinstance(batch.item, Memberships):
                self.pending.popleft()
        return taken

    def _sequence(self, origin: int, item: Item | Memberships) -> None:
        self.received += 1
        self._batches.append(Batch(self.view, self.received, origin, item))
        self._send(tuple(self._ready), self._batches[-1])

    def _status(self, peer: int, status: Status) -> None:
        self._acknowledgements[peer] = status.acknowledged
        if peer == self._sequencer:
            self.stable = status.stable
        if peer in self._ready:
            return
        self._ready[peer] = None
        if peer == self._sequencer:
            for submit in self.pending:
                self._send((peer,), submit)
        elif self._me == self._sequencer:
            for batch in self._batches:
                if batch.number > status.acknowledged:
                    self._send((peer,), batch)
