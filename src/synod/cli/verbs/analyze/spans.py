# SPDX-License-Identifier: LGPL-2.1-or-later
"""Converts a node's journal entries to the states of its units and streams, on this node's clock. Pure."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from synod.base.messages import STREAM_PEER, STREAM_SILENCE, MessageId
from synod.host import unit_messages
from synod.host.unit_messages import stamp

Entry = Mapping[str, Any]
"""An object of ``journalctl --output=json``."""

NEVER: Final = 1 << 62
"""The end of a span that has not ended."""
_PROCESS_EXITED: Final = "98e322203f7a4ed290d09fe03c09fe15"
"""SD_MESSAGE_UNIT_PROCESS_EXIT. After a crash, no job reports that the unit is stopping."""


class State(StrEnum):
    """The state of a unit on a node."""

    WAITING = "waiting"
    """The agent has requested the start, and the job waits for local units."""
    STARTING = "starting"
    ACTIVE = "active"
    STOPPING = "stopping"
    INACTIVE = "inactive"
    FAILED = "failed"
    UNKNOWN = "unknown"
    """The node is silent, and not fenced yet."""


DOWN: Final = (State.INACTIVE, State.FAILED)
_STATES: Final = {
    unit_messages.STARTING: State.STARTING,
    unit_messages.STARTED: State.ACTIVE,
    unit_messages.STOPPING: State.STOPPING,
    unit_messages.STOPPED: State.INACTIVE,
    unit_messages.INACTIVE: State.INACTIVE,
    unit_messages.FAILED: State.FAILED,
    unit_messages.ENDED: State.FAILED,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Span:
    """The time that a unit has spent in a state, in microseconds since 1970."""

    unit: str
    node: str
    state: State
    begin: int
    end: int = NEVER


@dataclass(frozen=True, slots=True, kw_only=True)
class Silence:
    """The loss of a stream, in microseconds since 1970."""

    heard: int
    """When the last data arrived."""
    noticed: int


def unit_spans(node: str, entries: Iterable[Entry], offset_usec: int) -> list[Span]:
    """Return the states of each unit, oldest first. ``offset_usec`` is the node's clock minus ours."""
    groups: dict[tuple[str, str], list[Entry]] = {}
    for entry in sorted(entries, key=stamp):
        unit = str(entry.get("UNIT") or entry.get("OBJECT_SYSTEMD_UNIT"))
        groups.setdefault((unit, str(entry.get("_BOOT_ID"))), []).append(entry)
    spans = []
    for (unit, _), group in groups.items():
        spans += spans_of(unit, node, [(time - offset_usec, state) for time, state in _changes(group)])
    return spans


def spans_of(unit: str, node: str, changes: list[tuple[int, State]]) -> list[Span]:
    """Convert the times at which a unit has entered its states."""
    ends = [*(time for time, _ in changes[1:]), NEVER]
    return [
        Span(unit=unit, node=node, state=state, begin=begin, end=end)
        for (begin, state), end in zip(changes, ends, strict=False)
    ]


def _changes(entries: Iterable[Entry]) -> Iterator[tuple[int, State]]:
    old, has_exited = None, False
    for entry in entries:
        new = _state(entry)
        if old is State.STARTING and entry.get("MESSAGE_ID") == unit_messages.INACTIVE:
            has_exited = True  # PID 1 reports the end of a oneshot service before the end of its start job
            continue
        # The agent writes its message after its request, so PID 1 may have been faster.
        if new is None or new is old or (new is State.WAITING and old not in (None, *DOWN)):
            continue
        if new is State.ACTIVE and has_exited:
            yield stamp(entry), new
            new = State.INACTIVE
        yield stamp(entry), new
        old, has_exited = new, False


def _state(entry: Entry) -> State | None:
    message_id = str(entry.get("MESSAGE_ID"))
    if message_id == MessageId.UNIT_STARTED:
        return State.WAITING
    if message_id == _PROCESS_EXITED and entry.get("COMMAND") == "ExecStart":
        return State.STOPPING
    return _STATES[message_id] if message_id in _STATES and not unit_messages.is_skipped(entry) else None


def silence_of(peer: str, entries: Iterable[Entry], offset_usec: int, until: int) -> Silence | None:
    """Return the loss of the stream to a peer, if that stream was down at ``until`` on our clock."""
    records = [one for one in entries if one.get(STREAM_PEER) == peer and stamp(one) - offset_usec <= until]
    last = max(records, key=stamp, default=None)
    if last is None or STREAM_SILENCE not in last:
        return None
    noticed = stamp(last) - offset_usec
    return Silence(heard=noticed - int(last[STREAM_SILENCE]), noticed=noticed)
