# SPDX-License-Identifier: LGPL-2.1-or-later
"""Read-only inspection of a log, for synodctl and for the analysis of failures.

This module takes no lock, so it works while the agent runs. A write in progress may then look torn. The
snapshot is read after the log, so it can only be newer than the log, as after a crash between replacing the
two files.
"""

import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, fields, is_dataclass
from pathlib import Path
from typing import BinaryIO

from synod.base.codec import MalformedError
from synod.base.errors import NoSuchObjectError, NotPermittedError, StorageError, UnknownVersionError
from synod.base.ids import Index
from synod.base.usec import USEC_PER_SEC
from synod.log.protocol.delivery import Delivery
from synod.log.protocol.effects import Committed, Persist
from synod.log.protocol.entries import Entry, HardState
from synod.log.protocol.snapshot import Snapshot
from synod.log.wal import archive, snapshots
from synod.log.wal.frames import Identity
from synod.log.wal.replay import begin, read_log
from synod.log.wal.times import CompactedError, entry_at, moments, show
from synod.model.commands import Command
from synod.model.encoding import decode_command
from synod.model.snapshot import decode_state
from synod.model.state import ClusterState


@dataclass(frozen=True, slots=True, kw_only=True)
class Summary:
    """The summary of a log and its snapshot."""

    identity: Identity
    hard_state: HardState
    frames: int
    base: Index
    """The entry after which the log begins."""

    entries: int
    last: Entry | None
    bytes: int
    """The length of the header and all valid frames."""

    torn_bytes: int
    snapshot: Snapshot | None
    """The snapshot. If it ends after ``base``, the log is about to be rewritten to begin after it."""

    state: ClusterState | None
    """The replicated state in the snapshot."""


@dataclass(frozen=True, slots=True)
class Fact:
    """An item in the dump of a log."""

    text: str
    """The item as text, indented below the frame that contains it."""

    data: Mapping[str, object]
    """The item as values for JSON."""


def check(path: Path) -> Summary:
    """Read a log and its snapshot completely, and return their summary.

    Raises StorageError if the log is damaged (the message has the offset), or does not match the snapshot.
    """
    with _opened(path) as stream:
        replay = read_log(path, stream)
    stored = replay.stored
    snapshot = snapshots.followed(path, replay.identity, stored.base)
    return Summary(
        identity=replay.identity,
        hard_state=stored.hard_state,
        frames=replay.frames,
        base=stored.base[0],
        entries=len(stored.entries),
        last=stored.entries[-1] if stored.entries else None,
        bytes=replay.end,
        torn_bytes=replay.torn_bytes,
        snapshot=snapshot,
        state=_state(path, snapshot) if snapshot is not None else None,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Past:
    """The replicated state at an earlier point of the log."""

    entry: Index
    """The last entry that is applied in ``state``."""

    state: ClusterState
    log: Path
    """The current or archived log that has this entry."""


def look_back(path: Path, when: Index | float, agreed: int = 0) -> Past:
    """Return the state after an entry, or at a time (a float, in seconds since 1970).

    ``agreed`` is the cluster's current commit index, or 0 if it is unavailable. The commit index in the file
    lags behind it. Raises StorageError as check() does, and NoSuchObjectError if that point of the log has
    been compacted or is not known to be committed.
    """
    try:
        return _look_back(path, when, agreed)
    except CompactedError:
        for end, older in archive.archived(path):
            with suppress(CompactedError):
                return _look_back(older, when if isinstance(when, float) else min(when, end), end)
        raise


def _look_back(path: Path, when: Index | float, agreed: int) -> Past:
    with _opened(path) as stream:
        replay = read_log(path, stream)
    stored = replay.stored
    snapshot = snapshots.followed(path, replay.identity, stored.base)
    first = snapshot.index if snapshot is not None else Index(0)
    last = max(first, min(Index(max(stored.hard_state.commit, agreed)), stored.last_index))
    until = entry_at(path, when, stored.last_index) if isinstance(when, float) else when
    if isinstance(when, float) and agreed:
        until = min(until, last)  # an entry that is still uncommitted was not committed then
    if not first <= until <= last:
        error = CompactedError if until < first else NoSuchObjectError
        raise error(f"the local log has the state at entries {first} to {last}, not {until}")
    return Past(entry=until, state=_replayed(path, snapshot, stored.entries, until), log=path)


def newest_state(path: Path) -> ClusterState:
    """Return the state after all entries of a log. Raises StorageError as check() does.

    That includes the entries that are not known to be committed: a lost leader may have acknowledged them.
    """
    with _opened(path) as stream:
        replay = read_log(path, stream)
    snapshot = snapshots.followed(path, replay.identity, replay.stored.base)
    return _replayed(path, snapshot, replay.stored.entries, replay.stored.last_index)


def committed_state(path: Path) -> ClusterState:
    """Return the state after the entries that a log knows to be committed. Raises as check() does."""
    with _opened(path) as stream:
        replay = read_log(path, stream)
    snapshot = snapshots.followed(path, replay.identity, replay.stored.base)
    return _replayed(path, snapshot, replay.stored.entries, replay.stored.hard_state.commit)


def _replayed(path: Path, snapshot: Snapshot | None, entries: list[Entry], until: Index) -> ClusterState:
    first = snapshot.index if snapshot is not None else Index(0)
    state, delivery = ClusterState() if snapshot is None else _state(path, snapshot), Delivery(snapshot)
    for entry in entries:
        effect = delivery.deliver(entry) if first < entry.index <= until else None
        if isinstance(effect, Committed) and not effect.duplicate:
            state.apply(_command(path, effect), effect.index)
    return state


def _command(log: Path, entry: Committed) -> Command:
    try:
        return decode_command(entry.payload)
    except MalformedError as error:
        raise UnknownVersionError(log, f"entry {entry.index} cannot be read: {error}") from error


def dump(path: Path) -> Iterator[Fact]:
    """Yield the contents of a log in order. Raise StorageError on reaching a damaged part."""
    with _opened(path) as stream:
        replay, frames = begin(path, stream)
        owner, base = replay.identity, replay.stored.base[0]
        yield Fact(
            f"log of node '{owner.node}' of cluster '{owner.cluster}' after entry {base}",
            {"node": owner.node, "cluster": owner.cluster, "after": base},
        )
        offset, times = replay.end, moments(path)
        for frame in frames:
            yield Fact(f"frame {frame.number} at {offset}", {"frame": frame.number, "offset": offset})
            for write in frame.writes:
                yield from _describe(write, times)
            offset = replay.end
        if replay.torn_bytes:
            yield Fact(
                f"{replay.torn_bytes} bytes of an incomplete write at {replay.end}",
                {"torn_bytes": replay.torn_bytes, "offset": replay.end},
            )


def _describe(write: Persist, times: Mapping[int, float]) -> Iterator[Fact]:
    if write.hard_state is not None:
        hard = write.hard_state
        yield Fact(
            f"  term {hard.term}, vote {hard.vote or '-'}, committed {hard.commit}, "
            f"committed elsewhere {hard.horizon}",
            {"term": hard.term, "vote": hard.vote, "committed": hard.commit, "horizon": hard.horizon},
        )
    if write.truncate_from is not None:
        yield Fact(f"  truncated from {write.truncate_from}", {"cut_from": write.truncate_from})
    for entry in write.entries:
        text, data = _content(entry)
        moment = times.get(entry.index, 0)
        when = f" at {show(moment)}" if moment else ""
        yield Fact(
            f"  entry {entry.index} of term {entry.term}{when}: {text}",
            {"entry": entry.index, "term": entry.term, "time": round(moment * USEC_PER_SEC), **data},
        )


def _content(entry: Entry) -> tuple[str, Mapping[str, object]]:
    members, req = entry.configuration, entry.req
    if members is not None:
        return (
            f"voters {' '.join(members.voters) or '-'}, learners {' '.join(members.learners) or '-'}",
            {"voters": members.voters, "learners": members.learners},
        )
    text, data = f"{len(entry.payload)} bytes", dict[str, object](bytes=len(entry.payload))
    if req is not None:
        text += f" from {req.client} ({req.boot}, {req.seq})"
        data |= {"client": req.client, "boot": req.boot, "seq": req.seq}
    try:
        command = _format_command(decode_command(entry.payload)) if entry.payload else ""
    except MalformedError:
        command = ""  # written by a newer version, or by a host that is not an agent
    return f"{text}: {command}" if command else text, data | {"command": command}


def _format_command(command: Command) -> str:
    return f"{type(command).__name__} {_format_value(command)[1:-1]}".rstrip()


def _format_value(value: object) -> str:
    """Format a part of a command. Fields with their defaults, and the contents of bytes, are left out."""
    if is_dataclass(value):
        given = [one.name for one in fields(value) if getattr(value, one.name) != one.default]
        return "{" + " ".join(f"{name}={_format_value(getattr(value, name))}" for name in given) + "}"
    match value:
        case tuple():
            return f"[{' '.join(map(_format_value, value))}]"
        case bytes():
            return f"({len(value)} bytes)"
        case bool():
            return "yes" if value else "no"
        case _:
            return "-" if value is None else shlex.quote(str(value))


def _state(log: Path, snapshot: Snapshot) -> ClusterState:
    try:
        return decode_state(snapshot.state)
    except MalformedError as error:
        raise UnknownVersionError(snapshots.snapshot_of(log), error) from error


def _opened(path: Path) -> BinaryIO:
    try:
        if not path.is_file() and path.exists():
            raise StorageError(f"'{path}' is not a regular file")
        return path.open("rb")
    except PermissionError:
        raise NotPermittedError(f"access to '{path}' is denied; try: sudo synodctl ...") from None
    except OSError as error:
        raise StorageError(f"opening '{path}' failed: {error.strerror}") from error
