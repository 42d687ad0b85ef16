# SPDX-License-Identifier: LGPL-2.1-or-later
"""The in-use records: a file for each unit whose resource may be in use on this node (docs/safety.md, 2.2).

A record is created before the unit's start, and removed by whoever proves its stop. It does not depend on
the unit's state, so it outlasts ``systemctl reset-failed``, a daemon-reload and a restart of the agent.

A record has lines of the form ``KEY=VALUE``, and may be empty. libexec/synod-teardown writes the record
of a oneshot service. The keys of a mount's record are in mount_table.py.
"""

import posix

from synod.early.paths import IN_USE, root_directory

Record = dict[str, str]

PROBLEM = "problem"
"""The key for the reason why the last check has not proved the stop."""
INVOCATION = "invocation"
"""The key for the invocation ID of a oneshot's start, unless an earlier start is still recorded."""

_BYTES_MAX = 1 << 20


def path_of(unit: str) -> str:
    """Return the path of a unit's record."""
    return f"{root_directory()}/{IN_USE}/{unit}"


def read(unit: str) -> Record | None:
    """Return a unit's record, or None if it has none. Raises OSError."""
    try:
        fd = posix.open(path_of(unit), posix.O_RDONLY | posix.O_CLOEXEC)
    except FileNotFoundError:
        return None
    try:
        text = posix.read(fd, _BYTES_MAX).decode("utf-8", "surrogateescape")
    finally:
        posix.close(fd)
    return {key: value for key, _, value in (line.partition("=") for line in text.split("\n") if line)}


def update(unit: str, values: Record, *, may_create: bool = False) -> None:
    """Set keys of a record. Raises OSError, which is FileNotFoundError if the record may not be created.

    The lines are appended, so that a writer never revives a record that has just been removed. An empty
    record needs no space, and can be created while /run is full.
    """
    known = read(unit) or {}
    text = "".join(f"{key}={value}\n" for key, value in values.items() if known.get(key, "") != value)
    flags = posix.O_WRONLY | posix.O_APPEND | posix.O_CLOEXEC | (posix.O_CREAT if may_create else 0)
    fd = posix.open(path_of(unit), flags, 0o644)
    try:
        posix.write(fd, text.encode("utf-8", "surrogateescape"))
    finally:
        posix.close(fd)


def remove(unit: str) -> bool:
    """Remove a unit's record, and return whether it had one. Raises OSError."""
    try:
        posix.unlink(path_of(unit))
    except FileNotFoundError:
        return False
    return True
