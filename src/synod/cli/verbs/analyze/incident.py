# SPDX-License-Identifier: LGPL-2.1-or-later
"""Selects the events of the history that have led to the start of a unit. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from synod.api.replies import HistoryEvent
from synod.base.usec import USEC_PER_SEC
from synod.model.events.causes import REQUEST, CauseKind
from synod.model.events.records import EventKind

RESTART_USEC: Final = 900 * USEC_PER_SEC
"""A stop and a start without a known cause count as one restart if they are at most this far apart."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PastEvent:
    """An event of synod-history(7). ``time`` is in microseconds since 1970 on the node ``clock``."""

    kind: str
    text: str
    node: str
    unit: str
    ticket: str
    reason: str
    cause: str
    index: int
    time: int
    clock: str
    is_time_exact: bool

    @staticmethod
    def from_data(data: HistoryEvent) -> "PastEvent":
        """Convert an object of the agent's reply."""
        return PastEvent(
            kind=data["kind"],
            text=data["text"],
            node=data["node"],
            unit=data["unit"],
            ticket=data["ticket"],
            reason=data["reason"],
            cause=data["cause"],
            index=data["index"],
            time=data["time"],
            clock=data["clock"],
            is_time_exact=data["is_time_exact"],
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Incident:
    """A start, and the earlier events with the same cause."""

    changes: Sequence[PastEvent]
    """The stops and starts of units, in the order of the log. The selected start is the last."""
    origin: PastEvent | None
    """The request, grant of a ticket or loss of a node that the cause names."""
    fenced: PastEvent | None
    """The fencing of the lost node."""
    is_complete: bool
    """False if older events could belong to it."""

    @property
    def start(self) -> PastEvent:
        """The selected start."""
        return self.changes[-1]

    @property
    def events(self) -> list[PastEvent]:
        """All events."""
        return [*filter(None, (self.origin, self.fenced)), *self.changes]


def find_incident(history: Sequence[PastEvent], start: PastEvent) -> Incident:
    """Go back from a start to the origin of its cause, or else to the previous start of the instance."""
    changes, hosts = [start], {start.node}
    origin = fenced = None
    is_complete = True
    # The order of the log does not depend on clocks.
    for event in reversed(sorted(history, key=lambda one: one.index)):  # noqa: C413 (reverses ties too)
        is_own = event.unit == start.unit
        is_same = (event.index, event.unit, event.node) == (start.index, start.unit, start.node)
        if event.index > start.index or is_same:
            continue
        if event.kind == EventKind.UNIT_STARTED and is_own and event.node in hosts:
            break
        if event.kind in (EventKind.UNIT_STARTED, EventKind.UNIT_STOPPED):
            is_restart = is_own and event.node == start.node and start.time - event.time <= RESTART_USEC
            if event.cause == start.cause and (start.cause or is_restart):
                changes.append(event)
                hosts |= {event.node} if is_own else set()
        elif _as_cause(event) == start.cause and event.kind == EventKind.NODE_FENCED:
            fenced = event
        elif _as_cause(event) == start.cause:
            origin = event
            break
    else:
        is_complete = False
    # Starts before the first stop belong to an earlier incident with the same cause.
    while origin is None and len(changes) > 1 and changes[-1].kind == EventKind.UNIT_STARTED:
        changes.pop()
    return Incident(changes=changes[::-1], origin=origin, fenced=fenced, is_complete=is_complete)


def _as_cause(event: PastEvent) -> str | None:
    """Return the cause that names an event, or None if no cause can."""
    if event.kind in (EventKind.NODE_LOST, EventKind.NODE_FENCED):
        return CauseKind.LOSS.encode(event.node)
    if event.kind == EventKind.TICKET_CHANGED:
        return CauseKind.TICKET_GRANT.encode(event.ticket)
    return CauseKind.REQUEST.encode(event.reason, event.unit) if event.kind == REQUEST else None
