# SPDX-License-Identifier: LGPL-2.1-or-later
"""Writes and evaluates the in-use records of early/in_use.py for the agent (docs/safety.md, 2.2).

==========  ==================================  ========================================================
Unit        The record is created by            It is removed by
==========  ==================================  ========================================================
mount       the agent, before the gate opens    synod-mount-users@, when the file system is free
address     the agent, before the gate opens    the agent, when no interface has the address
oneshot     PID 1, before the unit's commands   PID 1, after the stop commands have succeeded
OCF         the runner, before the first action the runner, when a monitor has shown the stop
==========  ==================================  ========================================================

The generator cannot add commands to every oneshot. synod-proof@ keeps such a unit loaded, so that PID 1
itself records each run. ``Paths.proved`` has the end of the last run whose stop is proved, and any later run
gets a record unless PID 1 shows that its stop has succeeded.

Any other service needs no record, because the kernel keeps its control group.
"""

import contextlib
import os
from pathlib import Path
from typing import Final

from synod.base.errors import StorageError
from synod.base.ids import UnitName, is_unit_name
from synod.config.ocf import is_resource, is_role
from synod.early import in_use
from synod.early.address.presence import interfaces_with, is_foreign
from synod.early.mount_table import identify, read_table
from synod.early.unit_names import split_name, unescape
from synod.host.paths import Paths
from synod.host.string_paths import exists, read_bytes, remove
from synod.host.systemd.unitstate import UnitState
from synod.model.unit_state import UNCHECKED, is_checked, is_mount

_STOP_FAILED: Final = "its stop commands have not succeeded"
_END: Final = "end"
"""The key for ``LastRun.end_usec`` of the run whose stop is not proved."""


def _is_ocf(unit: UnitName) -> bool:
    return is_resource(unit) or is_role(unit)


def is_oneshot_record(unit: UnitName) -> bool:
    """Return whether the record of a unit, if it has one, is that of a oneshot."""
    return not is_checked(unit) and not _is_ocf(unit)


def _names(directory: Path) -> list[str]:
    try:
        return os.listdir(directory)
    except (FileNotFoundError, NotADirectoryError, PermissionError):
        return []


def units() -> list[UnitName]:
    """List the units that have a record. Raises StorageError."""
    paths = Paths.from_environment()
    try:
        names = _names(paths.in_use)
        names += [name for name in _names(paths.resources) if exists(paths.resource_files(name).saved)]
    except OSError as error:
        raise StorageError(f"cannot list '{error.filename}': {error.strerror}") from error
    return [UnitName(name) for name in sorted(names) if is_unit_name(name)]


def mark(unit: UnitName, *, is_up: bool) -> None:
    """Execute MarkInUse. Raises StorageError if the unit has no record then.

    As far as /run has space, the record also gets the file system of a mount that is up, or the failure of a
    oneshot.
    """
    if _is_ocf(unit):
        return
    try:
        in_use.update(unit, {}, may_create=True)
    except OSError as error:
        raise StorageError(f"cannot write '{in_use.path_of(unit)}': {error.strerror}") from error
    with contextlib.suppress(OSError, ValueError):
        if is_oneshot_record(unit):
            in_use.update(unit, {in_use.PROBLEM: _STOP_FAILED})
        elif is_up and is_mount(unit):
            # The agent's sandbox hides some mounts.
            found = identify(read_table("/proc/1/mountinfo"), "/" + unescape(unit.removesuffix(".mount")))
            in_use.update(unit, {**found, in_use.PROBLEM: ""})


def remains(state: UnitState) -> str:
    """Return why the resource of a unit that is down may still be in use; "" if its stop is proved."""
    unit = state.unit
    try:
        if _is_ocf(unit):
            has_record = exists(Paths.from_environment().resource_files(unit).saved)
            return "no monitor has shown its stop" if has_record else ""
        record = in_use.read(unit)
        if is_oneshot_record(unit):
            return _oneshot_remains(state, record)
        if record is None:
            return ""
        return record.get(in_use.PROBLEM) or UNCHECKED if is_mount(unit) else _address_remains(unit)
    except OSError as error:
        return f"cannot tell whether it has stopped: {error.strerror}"


def _address_remains(unit: UnitName) -> str:
    instance = split_name(unit).instance or ""
    with contextlib.suppress(ValueError):  # a unit with an invalid name has never added an address
        if (names := interfaces_with(instance)) and not is_foreign(instance):
            return f"the address is still on {', '.join(names)}"
    if not exists(f"{Paths.from_environment().grants}/{unit}"):  # otherwise the unit may start at any moment
        in_use.remove(unit)
    return ""


def _oneshot_remains(state: UnitState, record: in_use.Record | None) -> str:
    if not state.keeps_record and (proved_usec := _proved_usec(state.unit)) is not None:
        return _last_run_remains(state, proved_usec)
    if state.has_run_nothing and (record is None or record.get(in_use.INVOCATION) == state.invocation_id):
        if record is not None:
            in_use.remove(state.unit)
        return ""
    return _STOP_FAILED if record is not None or state.has_failed_teardown else ""


def _last_run_remains(state: UnitState, proved_usec: int) -> str:
    unit, run = state.unit, state.last_run
    if run.end_usec > proved_usec and not run.is_torn_down:
        in_use.update(unit, {in_use.PROBLEM: _STOP_FAILED, _END: str(run.end_usec)}, may_create=True)
    elif run.end_usec > proved_usec:
        if run.has_started:  # otherwise it shows nothing about the run before it
            in_use.remove(unit)
        _note_proved(unit, str(run.end_usec))  # a daemon-reload may erase the evidence
    return "" if in_use.read(unit) is None else _STOP_FAILED


def _proved_usec(unit: UnitName) -> int | None:
    try:
        text = read_bytes(f"{Paths.from_environment().proved}/{unit}").strip()
    except FileNotFoundError:
        return None
    return int(text) if text.isdigit() else 0


def _note_proved(unit: UnitName, end_usec: str) -> None:
    # In place, which needs no space in /run. The number never gets shorter.
    with open(f"{Paths.from_environment().proved}/{unit}", "r+", encoding="ascii") as file:
        file.write(f"{end_usec}\n")


def adopt(state: UnitState) -> bool:
    """Create the record of an active oneshot that was started without synod-teardown; return whether it did.

    An earlier version has started the unit, or it was annotated while it ran.
    """
    with contextlib.suppress(OSError):
        if state.keeps_record and state.sub_state == "exited" and in_use.read(state.unit) is None:
            # Only a record that says "stopped" is removed, and ExecStop= writes that if it succeeds.
            value = "started" if state.has_stop_command else "stopped"
            in_use.update(state.unit, {"state": value}, may_create=True)
            return True
    return False


def forget_orphan(state: UnitState) -> None:
    """Remove the record of a oneshot that has lost the commands which would remove it, unless it has failed.

    Its annotation or its stop commands were removed while it ran. From now on it is treated like a oneshot
    to which the generator cannot add commands.
    """
    with contextlib.suppress(OSError):
        has_failed = state.active_state == "failed" or in_use.PROBLEM in (in_use.read(state.unit) or {})
        if state.load_state == "loaded" and not state.keeps_record and not has_failed:
            in_use.remove(state.unit)


def override(unit: UnitName) -> None:
    """Remove a unit's record without a proof, for an administrator. Raises OSError."""
    if (end_usec := (in_use.read(unit) or {}).get(_END)) and _proved_usec(unit) is not None:
        _note_proved(unit, end_usec)
    in_use.remove(unit)
    remove(Paths.from_environment().resource_files(unit).saved)
