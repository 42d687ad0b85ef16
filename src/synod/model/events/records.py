# SPDX-License-Identifier: LGPL-2.1-or-later
"""The events of a cluster, and the cursors that mark a reader's place among them (synod-events(7))."""

import re
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from synod.api.replies import EventInfo
from synod.base.errors import UsageError


class EventKind(StrEnum):
    """What has happened. synod-events(7) describes each kind."""

    NODE_JOINED = "node-joined"
    NODE_LOST = "node-lost"
    NODE_FENCED = "node-fenced"
    NODE_UNATTENDED = "node-unmanaged"
    NODE_LEAVING = "node-leaving"
    NODE_LEFT = "node-left"
    UNIT_STARTED = "unit-started"
    UNIT_STOPPED = "unit-stopped"
    UNIT_FAILED = "unit-failed"
    UNIT_MOVED = "unit-moved"
    TICKET_CHANGED = "ticket-changed"
    ALARM_RAISED = "alarm-raised"
    ALARM_CLEARED = "alarm-cleared"
    QUORUM_LOST = "quorum-lost"
    QUORUM_REGAINED = "quorum-regained"
    LEADER_CHANGED = "leader-changed"
    GAP = "gap"


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """An event. A field that does not apply to its kind is empty or 0."""

    kind: str
    """A value of EventKind. A later version may add kinds."""
    text: str
    """A sentence for people."""
    node: str = ""
    unit: str = ""
    ticket: str = ""
    source: str = ""
    """The node from which a unit has moved."""
    reason: str = ""
    """A word for programs, such as the kind of proof."""
    index: int = 0
    """The log entry that caused the event."""
    time: int = 0
    """When this node learned of the event, in microseconds since 1970; 0 if that is unknown."""
    cursor: str = ""
    """Reading from this cursor continues with the next event."""

    def as_data(self) -> EventInfo:
        """Return the fields by name, as in JSON and on the bus."""
        return {
            "kind": self.kind,
            "text": self.text,
            "node": self.node,
            "unit": self.unit,
            "ticket": self.ticket,
            "source": self.source,
            "reason": self.reason,
            "index": self.index,
            "time": self.time,
            "cursor": self.cursor,
        }

    @staticmethod
    def from_data(data: EventInfo) -> "Event":
        """Invert as_data(), ignoring the fields of later versions."""
        return Event(
            kind=data["kind"],
            text=data["text"],
            node=data["node"],
            unit=data["unit"],
            ticket=data["ticket"],
            source=data["source"],
            reason=data["reason"],
            index=data["index"],
            time=data["time"],
            cursor=data["cursor"],
        )


NOW: Final = "now"
AGENT: Final = "agent"
OLDEST: Final = "oldest"
"""Where a reader without a cursor begins: at the next event, at the agent's start, or at the oldest one."""
UNKNOWN_LEADER: Final = "_"
"""Not a valid node name."""

Position = tuple[int, int]
"""The index of an entry, and the negated number of its events that follow. Later positions are greater."""

_CURSOR: Final = re.compile(r"([\w-]{1,64}):(\d{1,19}):(\d{1,9}):([\w-]{0,63})", re.ASCII)


@dataclass(frozen=True, slots=True)
class Cursor:
    """Everything that a reader has been told, so that no server has to remember the reader."""

    origin: str
    """The beginning of the cluster's ID; or NOW, AGENT or OLDEST while ``position`` is not determined."""
    position: Position = (0, 0)
    leader: str = UNKNOWN_LEADER
    """The leader of which the reader knows; empty if it knows that the quorum is lost."""

    def __str__(self) -> str:
        """Return the text that parse_cursor() accepts."""
        return f"{self.origin}:{self.position[0]}:{-self.position[1]}:{self.leader}"


def parse_cursor(text: str) -> Cursor:
    """Parse a cursor, or NOW, AGENT or OLDEST. An empty text means NOW. Raises UsageError."""
    if text in ("", NOW, AGENT, OLDEST):
        return Cursor(text or NOW)
    match = _CURSOR.fullmatch(text)
    if match is None:
        raise UsageError(f"{text[:80]!r} is not a cursor; use that of an event, '{NOW}' or '{OLDEST}'")
    return Cursor(match[1], (int(match[2]), -int(match[3])), match[4])
