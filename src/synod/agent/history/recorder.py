# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns a node's applied entries, and the changes of its quorum, into records, without I/O."""

from collections.abc import Callable, Sequence
from typing import Final

from synod.agent.history.store import Precision, Record, Span
from synod.engine.node import Node
from synod.engine.status.event_history import EventHistory
from synod.model.commands import Change, Command
from synod.model.events.causes import Cause, Causes
from synod.model.events.records import UNKNOWN_LEADER, Event, EventKind
from synod.model.state import ClusterState

PENDING_MAX: Final = 50_000
"""The most records that wait for a stalled disk. Beyond that they are dropped, which leaves a gap."""
TEXT_BYTES_MAX: Final = 600
"""Any member can put long texts into the log, and a page of records must fit a call."""


class Recorder:
    """Collects records until take() is called."""

    def __init__(self, node: Node, events: EventHistory, time_of_day: Callable[[], int]) -> None:
        """Subscribe to ``events``. ``time_of_day`` returns microseconds since 1970."""
        self._node = node
        self._events = events
        self._time_of_day = time_of_day
        self._causes = Causes()
        self._records: list[Record] = []
        self._spans: list[Span] = []
        self._applied = 0
        self._leader = UNKNOWN_LEADER
        events.on_entry = self._record_entry

    @property
    def has_news(self) -> bool:
        """Whether take() would return anything."""
        return bool(self._spans or self._records)

    def take(self) -> tuple[list[Record], list[Span]]:
        """Return the records since the last call, and the entries that they cover."""
        taken, self._records, self._spans = (self._records, self._spans), [], []
        return taken

    def observe(self) -> None:
        """Record the loss or return of this node's quorum, or its election. Call it after each step."""
        known, self._leader, me = self._leader, self._events.leader, self._events.name
        if known == self._leader:
            return
        if not self._leader:
            self._record_own(EventKind.QUORUM_LOST, f"{me} cannot reach a majority of the voters")
        elif not known:
            self._record_own(EventKind.QUORUM_REGAINED, f"{me} has a quorum again")
        if self._leader == me:
            self._record_own(EventKind.LEADER_CHANGED, f"{me} is the leader")

    def _record_own(self, kind: EventKind, text: str) -> None:
        me, time = self._events.name, self._time_of_day()
        self._records.append(
            Record(
                time=time,
                entry=self._applied,
                place=time + len(self._records),
                observer=me,
                precision=Precision.EXACT,
                clock=me,
                kind=kind.value,
                text=text,
                node=me,
            )
        )

    def _record_entry(
        self, previous: int, state: ClusterState, command: Command, change: Change, events: Sequence[Event]
    ) -> None:
        if len(self._records) > PENDING_MAX:
            self._records, self._spans = [], []
        if previous != self._applied:  # a snapshot has replaced entries, so what is remembered may be wrong
            self._causes = Causes()
        if self._spans and self._spans[-1].last == previous:
            previous = self._spans.pop().after
        self._applied = state.applied
        self._spans.append(Span(previous, state.applied))
        if explained := self._causes.explain(state, command, change, events):
            time = self._time_of_day()
            self._records += [self._record(time, place, *one) for place, one in enumerate(explained)]

    def _record(self, time: int, place: int, event: Event, cause: Cause) -> Record:
        view = self._node.view
        precision = Precision.EXACT if view.is_leading else Precision.FOLLOWER
        return Record(
            time=time,
            entry=self._applied,
            place=place,
            clock=view.me,
            precision=precision if view.is_registered else Precision.REPLAY,
            kind=str(event.kind),
            text=_cut(event.text),
            node=_cut(event.node),
            unit=_cut(event.unit),
            ticket=event.ticket,
            source=event.source,
            reason=_cut(event.reason),
            cause=_cut(cause.text),
            requester=cause.requester,
        )


def _cut(text: str) -> str:
    return text.encode()[:TEXT_BYTES_MAX].decode(errors="ignore")
