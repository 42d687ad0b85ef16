# SPDX-License-Identifier: LGPL-2.1-or-later
"""Saved state: facts that an agent passes to the next agent of the same boot, through files in /run.

Neither the log nor PID 1 knows these facts. An annotated unit may have a file for itself, its gate, its
hold, its bound target, its pending target, its restart, its fault, its timer, its health check and its
tickets. Each kind has its own record type. A record with only default values is equivalent to no file.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, fields
from typing import Final

from synod.base.codec import MalformedError
from synod.base.ids import Epoch, UnitName, is_unit_name
from synod.base.usec import NEVER, Usec
from synod.model.commands import Release
from synod.model.encoding import decode_command, encode_command
from synod.model.stop_origin import OriginKind, StopOrigin
from synod.model.unit_state import subject_of

_NO_EPOCH: Final = Epoch(0)
_NO_TIME: Final = Usec(0)
_NO_UNIT: Final = UnitName("")


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedExclusiveRun:
    """An exclusive unit's progress under this node's grant."""

    handled_revision: int = 0
    """Carried over from SavedPerNodeRun, in case the annotation changes back to Instances=all."""
    stopped_by: UnitName | None = None
    """The provider whose stop has stopped the unit. The unit starts again with that provider."""
    is_start_pending: bool = False
    """Whether PID 1 may never have received the last start job."""
    begun_epoch: Epoch = _NO_EPOCH
    """The grant under which the unit is activating, deactivating, or active behind a closed gate."""
    release: Release | None = None
    """The entry that reports the unit's exit, until the log has it."""
    unannotated_epoch: Epoch = _NO_EPOCH
    """The grant under which the unit may run, although this node's annotation does not make it exclusive."""
    served_request: int = 0
    """The last ``Grant.requested`` for which the unit was started, or was running already."""
    released_epoch: Epoch = _NO_EPOCH
    """In a cluster of two machines, the grant whose release was proposed."""
    anchored_epoch: Epoch = _NO_EPOCH
    """The grant under which the unit may run without the lease (docs/safety.md, 3.22)."""
    job_begun: int = 0
    """The ``Grant.begun`` after which a job was seen at work."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedPerNodeRun:
    """The progress of this node's instance of an Instances=all unit."""

    handled_revision: int = 0
    """The revision of the last start or stop request that was executed; 0 if none since the boot."""
    stopped_by: UnitName | None = None
    """The provider whose stop has stopped the instance. The instance starts again with that provider."""
    is_start_pending: bool = False
    """Whether PID 1 skipped a start at a closed gate, so that the agent has to repeat the start."""
    is_started_by_hand: bool = False
    """Whether an administrator has started the instance since the last stop request."""
    overridden: tuple[tuple[UnitName, int], ...] = ()
    """The items of ``Row.stopped_with`` in spite of which an administrator has started the instance."""
    is_held: bool = False
    """Whether the instance was stopped, or found down, since ``Row.stopped_with`` began to apply to it."""
    stopped_revision: int = 0
    """The unit's revision at the instance's last stop job, if that was an administrator's; otherwise 0."""
    is_recovering: bool = False
    """Whether the pending start follows a failure, and so waits while the cluster is paused."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedGate:
    """A start that waits in synod-gate@."""

    is_committed: bool = False
    """Whether the log has the start request, or the start needs no entry."""
    request_index: int = 0
    """The index of that entry, 0 if there is none. Before the commit: the lowest index that it can get."""
    deadline: Usec = NEVER
    """When the start times out, on CLOCK_BOOTTIME."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedHold:
    """A stop that waits in synod-hold@, or an exit that the hold has announced."""

    is_committed: bool = False
    """Whether the log has the stop request."""
    exit_epoch: Epoch = _NO_EPOCH
    """The grant of the run whose exit has yet to be reported to the log; 0 if there is none."""
    stopped_by: UnitName | None = None
    """The last unit whose stop by the cluster has reached this unit through a dependency in [Unit]."""
    origin: StopOrigin | None = None
    """The local cause that has stopped the unit, until its jobs have ended."""
    origin_revision: int = 0
    """The unit's revision at that stop."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedBoundTarget:
    """An active synod-bound@ target."""

    provider_epoch: int = 0
    """The run of the provider that the target stands for."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedPendingTarget:
    """The target that is active while a unit's start is pending, so that a stop job can cancel the start."""

    is_active: bool = False
    revision: int = 0
    """The unit's revision when the target was started."""
    epoch: Epoch = _NO_EPOCH
    """The grant under which the start is pending; 0 for an Instances=all unit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedRestart:
    """A restart that has not started a process yet."""

    has_begun: bool = False
    is_automatic: bool = False
    """Whether PID 1 has begun it for Restart=."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedFault:
    """Why the agent stops an instance as failed. PID 1 will report a clean stop."""

    reason: str = ""
    """A clause in a single line."""
    rules_out_node: bool = False
    """Whether the failure counts as if the unit had reached FailureLimit= here."""
    epoch: Epoch = _NO_EPOCH
    """The grant of the instance, if it has one."""
    was_up: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedTrigger:
    """A timer of an exclusive service that is active here, or may have enqueued the service's start job."""

    timer: UnitName = _NO_UNIT
    epoch: Epoch = _NO_EPOCH
    """That of the timer's grant."""
    revision: int = 0
    """The service's last revision that this node has seen under that grant."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedCheck:
    """A unit with HealthCheck=."""

    is_unproven: bool = False
    """Whether its present run has yet to pass a check; if the unit is down, its next run."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedDeadline:
    """When a unit must end unless its ticket leases are renewed, on CLOCK_BOOTTIME."""

    stop_at: Usec = _NO_TIME
    kill_at: Usec = _NO_TIME
    reset_at: Usec = _NO_TIME
    was_running: bool = False
    """Whether the unit ran after ``stop_at``."""
    needs_reset: bool = False
    """Whether the watchdog stays armed although the unit may be down."""


SavedRun = SavedExclusiveRun | SavedPerNodeRun
SavedState = (
    SavedRun
    | SavedGate
    | SavedHold
    | SavedBoundTarget
    | SavedPendingTarget
    | SavedRestart
    | SavedFault
    | SavedTrigger
    | SavedCheck
    | SavedDeadline
)

_KINDS: Final[dict[str, type[SavedState]]] = {
    "exclusive-run": SavedExclusiveRun,
    "per-node-run": SavedPerNodeRun,
    "gate": SavedGate,
    "hold": SavedHold,
    "bound-target": SavedBoundTarget,
    "pending-target": SavedPendingTarget,
    "restart": SavedRestart,
    "fault": SavedFault,
    "trigger": SavedTrigger,
    "check": SavedCheck,
    "deadline": SavedDeadline,
}
_KIND_NAMES: Final = {kind: name for name, kind in _KINDS.items()}


def deadlines_in(records: Mapping[UnitName, SavedState]) -> dict[UnitName, SavedDeadline]:
    """Return the deadlines by unit, from the records by file name."""
    found = {subject_of(name): one for name, one in records.items() if isinstance(one, SavedDeadline)}
    return {unit: one for unit, one in found.items() if one.reset_at}


def anchors_in(records: Mapping[UnitName, SavedState]) -> dict[UnitName, Epoch]:
    """Return the units that need no lease, each with the epoch of its grant."""
    runs = ((unit, one) for unit, one in records.items() if isinstance(one, SavedExclusiveRun))
    return {unit: one.anchored_epoch for unit, one in runs if one.anchored_epoch}


def non_default_fields(record: SavedState) -> dict[str, object]:
    """Return the fields that differ from their defaults, by name."""
    values = ((field, getattr(record, field.name)) for field in fields(record))
    return {field.name: value for field, value in values if value != field.default}


def format_saved_state(record: SavedState) -> str:
    """Return the contents of a file: a line ``kind=``, then ``FIELD=VALUE`` for each non-default field."""
    values = non_default_fields(record)
    lines = [f"{name}={_format(value)}\n" for name, value in values.items()]
    return f"kind={_KIND_NAMES[type(record)]}\n{''.join(lines)}"


def parse_saved_state(text: str) -> SavedState | None:
    """Read the contents of a file. Return None without a valid kind; a damaged field gets its default."""
    lines = dict(line.split("=", 1) for line in text.splitlines() if "=" in line)
    kind = _KINDS.get(lines.get("kind", ""))
    if kind is None:
        return None
    make: Callable[..., SavedState] = kind
    texts = ((field, lines.get(field.name, "")) for field in fields(kind))
    return make(**{field.name: _parse(field.name, field.default, text) for field, text in texts})


def _format(value: object) -> str:
    if isinstance(value, Release):
        return encode_command(value).hex()
    if isinstance(value, StopOrigin):
        return " ".join((value.kind.name, str(value.job), value.source, *value.through))
    if isinstance(value, tuple):
        return " ".join(f"{unit}/{revision}" for unit, revision in value)
    return "1" if value is True else str(value)


def _parse(name: str, default: object, text: str) -> object:
    if name == "release":
        return _parse_release(text)
    if name == "origin":
        return _parse_origin(text.split())
    if name == "stopped_by":
        return text if is_unit_name(text) else None
    if name == "overridden":
        items = (item.partition("/") for item in text.split())
        return tuple((unit, int(at)) for unit, _, at in items if is_unit_name(unit) and at.isdecimal())
    if isinstance(default, str):
        return text
    if isinstance(default, bool):
        return text == "1"
    assert isinstance(default, int), f"no parser for the field {name}"
    return int(text) if text.isdecimal() else 0


def _parse_origin(words: list[str]) -> StopOrigin | None:
    units = [UnitName(word) for word in words[2:]]
    if not (units and words[0] in OriginKind.__members__ and words[1].isdecimal()):
        return None
    origin = StopOrigin(
        kind=OriginKind[words[0]], job=int(words[1]), source=units[0], through=tuple(units[1:])
    )
    return origin if all(map(is_unit_name, units)) else None


def _parse_release(digits: str) -> Release | None:
    try:
        command = decode_command(bytes.fromhex(digits))
    except (ValueError, MalformedError):
        return None
    return command if isinstance(command, Release) else None
