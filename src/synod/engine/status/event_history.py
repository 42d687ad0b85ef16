# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps a node's recent events, and tells a reader what follows its cursor (synod-events(7)).

The history only observes the node, and knows nothing about its readers. A new agent builds it again while it
replays the log.

Invariant: the history has every event after ``_floor``. A reader whose cursor is older gets a GAP event.

The quorum and the leader are not in the log. A cursor has the leader of which its reader knows, and the
reader gets the difference to the present leader. So a restart of the agent repeats no such event.
"""

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.replica import read_entry
from synod.engine.node import Node
from synod.log.protocol.effects import Committed
from synod.model.commands import Command
from synod.model.events.derivation import apply_with_events
from synod.model.events.records import AGENT, NOW, OLDEST, UNKNOWN_LEADER, Cursor, Event, EventKind, Position
from synod.model.state import Change, ClusterState

EVENTS_MAX: Final = 4096
"""The number of events that are kept: those of the takeover of 1,000 units, in less than 2 MiB."""
BATCH_EVENTS_MAX: Final = 64
"""The most events from the log in one read(), which then takes about a millisecond."""
QUORUM_GRACE_USEC: Final = Usec(3 * USEC_PER_SEC)
"""A shorter time without a quorum is no event: every election and every start of the agent has one."""
ORIGIN_LENGTH: Final = 8
"""The characters of the cluster's ID in a cursor; enough to tell two clusters apart."""

_GAP: Final = Event(
    kind=EventKind.GAP, text="events may be missing here; for the present state see: synodctl status"
)


class EventHistory:
    """The events of one agent. The host makes apply_entry() the node's, and calls observe() after steps."""

    def __init__(self, node: Node, cluster_id: str, time_of_day: Callable[[], int]) -> None:
        """``time_of_day`` returns microseconds since 1970, which are only displayed."""
        self._node = node
        self.name: Final = node.view.me
        self._origin = cluster_id[:ORIGIN_LENGTH]
        self._time_of_day = time_of_day
        self._events: list[tuple[Position, Event]] = []
        self._floor: Position = (0, 0)
        self._applied = 0
        self._registration: Position | None = None
        """The position before this agent's first registration; None during the replay."""
        self._leader = UNKNOWN_LEADER
        self._inquorate_since: Usec | None = None
        self._observed = (0, UNKNOWN_LEADER)
        self.on_entry: Callable[[int, ClusterState, Command, Change, list[Event]], None] | None = None
        """Gets the index of the previous entry, and the results of applying an entry."""

    @property
    def leader(self) -> str:
        """The leader; "" once the quorum counts as lost, and UNKNOWN_LEADER before either is known."""
        return self._leader

    def apply_entry(self, state: ClusterState, entry: Committed) -> tuple[ClusterState, Command, Change]:
        """Like cluster.replica.apply_entry(), and record the entry's events."""
        self._follow_snapshot(state)
        command = read_entry(entry)
        change, events = apply_with_events(state, command, entry.index)
        if self.on_entry is not None:
            self.on_entry(self._applied, state, command, change, events)
        self._applied = entry.index
        time = self._time_of_day() if events and self._registration is not None else 0
        for place, event in enumerate(events, 1 - len(events)):
            self._events.append(((entry.index, place), replace(event, time=time)))
        if len(self._events) > EVENTS_MAX:
            self._floor = self._events[-EVENTS_MAX - 1][0]
            del self._events[:-EVENTS_MAX]
        return state, command, change

    def _follow_snapshot(self, state: ClusterState) -> None:
        if state.applied != self._applied:
            self._events, self._floor, self._applied = [], (state.applied, 0), state.applied

    def observe(self) -> bool:
        """Follow a step of the node. Return whether the replicated state or the leader has changed."""
        view, log = self._node.view, self._node.log_core
        self._follow_snapshot(view.state)
        if self._registration is None and view.is_registered and view.me in view.state.nodes:
            self._registration = max(self._floor, (view.state.nodes[view.me].since - 1, 0))
        if log.quorate:
            self._leader, self._inquorate_since = log.leader or self._leader, None
        elif self._inquorate_since is None:
            self._inquorate_since = view.now
        elif self._inquorate_since + QUORUM_GRACE_USEC <= view.now:
            self._leader = ""
        before, self._observed = self._observed, (self._applied, self._leader)
        return before != self._observed

    def read(self, cursor: Cursor) -> tuple[list[Event], Cursor]:
        """Return the next events, and the cursor after them. It may advance although there is no event.

        A cursor from a node that has applied more entries yields no entry's event until this node has too.
        """
        cursor, events = self._resolve(cursor), list[Event]()
        if self._leader not in ("", UNKNOWN_LEADER, cursor.leader):
            known, cursor = cursor.leader, replace(cursor, leader=self._leader)
            if known != UNKNOWN_LEADER:
                events.append(self._local(_leader_event(known, self._leader), cursor))
        if cursor.origin not in (AGENT, OLDEST):
            if cursor.origin != self._origin or cursor.position < self._floor:
                cursor = Cursor(self._origin, self._floor, cursor.leader)
                events.append(self._local(replace(_GAP, index=self._floor[0]), cursor))
            first = bisect_right(self._events, cursor.position, key=lambda item: item[0])
            for position, event in self._events[first : first + BATCH_EVENTS_MAX]:
                cursor = Cursor(self._origin, position, cursor.leader)
                events.append(replace(event, cursor=str(cursor)))
            if first + BATCH_EVENTS_MAX < len(self._events):
                return events, cursor
            cursor = replace(cursor, position=max(cursor.position, (self._applied, 0)))
        if cursor.leader and not self._leader:
            cursor = replace(cursor, leader="")
            text = f"{self.name} cannot reach a majority of the voters"
            events.append(self._local(Event(kind=EventKind.QUORUM_LOST, text=text), cursor))
        return events, cursor

    def _resolve(self, cursor: Cursor) -> Cursor:
        """Determine the position of a new reader. During the replay, the next entries are not new ones."""
        position: Position | None = None
        if cursor.origin == OLDEST and self._applied:
            position = self._floor
        elif cursor.origin in (NOW, AGENT):
            if self._registration is None:
                return replace(cursor, origin=AGENT)
            position = (self._applied, 0) if cursor.origin == NOW else self._registration
        return cursor if position is None else Cursor(self._origin, position, cursor.leader)

    def _local(self, event: Event, cursor: Cursor) -> Event:
        return replace(event, time=self._time_of_day(), cursor=str(cursor))


def _leader_event(known: str, leader: str) -> Event:
    if known:
        return Event(kind=EventKind.LEADER_CHANGED, node=leader, text=f"{leader} is the leader")
    return Event(kind=EventKind.QUORUM_REGAINED, node=leader, text=f"there is a quorum, and {leader} leads")
