# SPDX-License-Identifier: LGPL-2.1-or-later
"""How a node takes a disk and gives it up, by persistent reservations (docs/safety.md, 2.8).

The type is "write exclusive, registrants only": the disk accepts writes only on paths that have registered a
key. A key has a mark of the cluster and the epoch of a grant. A node removes only lower keys of its cluster.

No command depends on the keys of others. So a node first registers and then reads the keys: of two nodes
that do so at once, at least one sees the other, and the lower key goes either way.

Source: SPC-4, "Persistent reservations"; NVM Express Base Specification, "Reservations".
"""

import contextlib
import zlib
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

EPOCH_BITS = 52
"""A recovery continues the log at the time in microseconds since 1970. That fits until the year 2112."""
ATTEMPTS = 4
"""A predecessor that gives the disk up at the same moment can undo one attempt."""


class Status(NamedTuple):
    """A key for each registered path of any node, and the key that has reserved the disk, if any."""

    keys: tuple[int, ...]
    holder: int | None


class RefusedError(OSError):
    """The disk has no reservations, or something else uses them."""


class SupersededError(OSError):
    """The disk has the key of a later grant."""


class Path(Protocol):
    """One way to a disk. A command returns False after a reservation conflict, and may raise OSError."""

    def read(self) -> Status:
        """Return the state of the disk."""

    def register(self, old: int, new: int) -> bool:
        """Replace the key of this path. ``old`` is 0 if it has none."""

    def unregister(self, key: int) -> bool:
        """Remove the key of this path, and the reservation if this path holds it."""

    def reserve(self, key: int) -> bool:
        """Reserve a disk that has no reservation."""

    def preempt(self, key: int, victim: int) -> bool:
        """Remove a key from all paths, abort their commands, and take their reservation."""

    def clear(self, key: int) -> bool:
        """Remove all keys and the reservation."""


def key_of(cluster_id: str, epoch: int) -> int:
    """Return the key of a grant. The highest bit is set, because people choose small numbers as keys."""
    return (0x800 | zlib.crc32(cluster_id.encode()) & 0x7FF) << EPOCH_BITS | epoch % (1 << EPOCH_BITS)


def take(
    paths: Sequence[Path], key: int, *, are_paths_new: bool = True, if_lost: Callable[[], None] | None = None
) -> int:
    """Make sure that only these paths can write to a disk, and return their key. Raises OSError.

    That is a higher key if this node has one there already, for another mount. ``if_lost`` is called before
    a disk is taken on which the key does not hold the reservation.
    """
    must_register = are_paths_new
    for _ in range(ATTEMPTS):
        status = read(paths)
        key = _own_key(paths, key, status)
        ours = _ours(status, key)
        foreign = [one for one in status.keys if one not in ours]
        if status.holder not in ours and (foreign or status.holder is not None):
            raise _foreign(status.holder if status.holder is not None else foreign[0])
        if status.holder == key and set(ours) == {key} and not must_register:
            if len(ours) < len(paths):
                _register(paths, key, ours)
                _own_key(paths, key, read(paths))
            if foreign:  # they can write, and one of them may be a path of this node
                raise _foreign(foreign[0])
            return key
        if status.holder != key and if_lost is not None:
            if_lost()
            if_lost = None
        _advance(paths, key, ours)
        must_register = False
    raise OSError("it does not keep the reservation")


def _advance(paths: Sequence[Path], key: int, ours: list[int]) -> None:
    path = _register(paths, key, ours)
    status = path.read()
    ours = _ours(status, key)
    if max(ours, default=0) == key:
        for lower in sorted(set(ours) - {key}):
            path.preempt(key, lower)
        if status.holder is None:
            path.reserve(key)


def release(paths: Sequence[Path], key: int) -> None:
    """Remove a key and all lower keys of its cluster from a disk. Raises OSError."""
    try:
        if _ours(read(paths), key):
            own = take(paths, key, are_paths_new=False)
            _first(paths, lambda path: path.clear(own))  # unlike unregister(), it reaches lost paths
    except RefusedError:
        with contextlib.suppress(RefusedError):
            _withdraw(paths, _ours(read(paths), key))
    except SupersededError:
        pass


def _ours(status: Status, key: int) -> list[int]:
    return [one for one in status.keys if one >> EPOCH_BITS == key >> EPOCH_BITS]


def _foreign(key: int) -> RefusedError:
    return RefusedError(f"it has the foreign key {key:#x}")


def _own_key(paths: Sequence[Path], key: int, status: Status) -> int:
    """Return the highest key if it is this node's. Otherwise leave the disk, and raise SupersededError."""
    ours = _ours(status, key)
    newest = max((key, *ours))
    if newest == key or _each(paths, lambda path: path.register(newest, newest)):
        return newest
    _withdraw(paths, [one for one in ours if one <= key])
    raise SupersededError(f"it has the key {newest:#x} of a later grant")


def _withdraw(paths: Sequence[Path], keys: list[int]) -> None:
    _each(paths, lambda path: any(map(path.unregister, sorted(set(keys)))))


def _register(paths: Sequence[Path], key: int, ours: list[int]) -> Path:
    """Give each path the key, and return one that has it. A foreign key of a path is never replaced."""
    olds = dict.fromkeys((key if key in ours else 0, 0, *(one for one in ours if one < key)))
    registered = _each(paths, lambda path: any(path.register(old, key) for old in olds))
    if not registered:
        raise RefusedError("it refuses the key")
    return registered[0]


def _each(paths: Sequence[Path], command: Callable[[Path], bool]) -> list[Path]:
    """List the paths on which a command succeeds. An error counts only if all paths have one."""
    done, errors = [], []
    for path in paths:
        try:
            done += [path] if command(path) else []
        except OSError as error:
            errors.append(error)
    if len(errors) == len(paths):
        raise errors[0]
    return done


def _first(paths: Sequence[Path], command: Callable[[Path], object]) -> None:
    for path in paths[:-1]:
        with contextlib.suppress(OSError):
            if command(path):
                return
    command(paths[-1])


def read(paths: Sequence[Path]) -> Status:
    """Return the state of a disk, through the first path that works. Raises OSError."""
    if not paths:
        raise OSError("this node has no path to it")
    for path in paths[:-1]:
        with contextlib.suppress(OSError):
            return path.read()
    return paths[-1].read()
