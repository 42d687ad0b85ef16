# SPDX-License-Identifier: LGPL-2.1-or-later
"""The files in /run/synod that PID 1 checks before it starts an annotated unit.

This module writes, removes and lists them. The engine decides when a grant file may be written (after the
commit, with the watchdog armed) and when it must be removed.

They are regular files, put in place by rename, because a condition on a dangling symbolic link fails on
systemd 252 and passes on 257. Nothing is synced to disk: /run is lost at a reboot, and a grant must not
survive it. Source: systemd.unit(5), ConditionPathExists=.

The agent polls the files, because a start outruns inotify too, and its own writes would wake it.
"""

import contextlib
import os
import stat
from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from synod.base.errors import StorageError
from synod.base.ids import Epoch, UnitName, is_unit_name
from synod.host import in_use
from synod.host.lock_files import LockFiles
from synod.host.paths import Paths
from synod.log.wal import reserve
from synod.model.saved_state import SavedState, format_saved_state, parse_saved_state

GRANT_BYTES_MAX: Final = 4096
"""A grant file has three short lines, so the agent did not write a file that is longer than this."""

SAMPLE_MAX: Final = 8
"""How many files repair() checks while the directories are unchanged, so that its cost is constant."""

_SOURCE: Final = "SYNOD_SOURCE="
_NEW: Final = ".new"
"""The name of the temporary file. It is not a unit name, and the agent is the only writer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """Contents of a grant file."""

    unit: UnitName
    instance: int
    epoch: Epoch
    incarnation: str
    """The node's incarnation at the time of the grant. A grant of another incarnation is void."""
    source: str = ""
    """In a start-first move, the node on which the unit keeps running until it is up here."""
    tenures: tuple[int, ...] = ()
    """The tenure of each shared ticket of the unit."""


@dataclass(frozen=True, slots=True)
class _Written:
    """The contents and the metadata of a file when the agent wrote it."""

    text: str
    mark: tuple[int, ...]


class GateFiles:
    """The files below a runtime directory. Methods raise StorageError if a file operation fails."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths
        self.locks: Final = LockFiles(paths.locks)
        self._known: dict[str, _Written] = {}
        """The files that this agent wrote, or took over from the previous agent, by path."""
        self._folders = (paths.grants, paths.environments, paths.up, paths.stops, paths.saved_states)
        self._folder_marks: deque[list[tuple[int, ...]]] = deque(maxlen=2)
        """The directories' metadata at the last two calls of repair().

        Two are needed because a change right after the first listing may have the same time stamp.
        """
        self._unsampled: list[str] = []
        self._runtime, self._lease_path = paths.runtime, str(paths.lease)
        """Kept for repair(), because building a path costs more than checking the file."""

    def prepare(self) -> None:
        """Create the directories, and remove temporary files that an interrupted write left."""
        with _refused("make", self._paths.runtime):
            for directory in self._folders:
                directory.mkdir(mode=0o755, parents=True, exist_ok=True)
                (directory / _NEW).unlink(missing_ok=True)
            self._paths.in_use.mkdir(mode=0o755, exist_ok=True)  # not in _folders: others write there too
            (self._paths.runtime / _NEW).unlink(missing_ok=True)

    def write_grant(self, grant: Grant) -> None:
        """Let the unit start here: write its environment with the fencing token, then its grant file."""
        _check_incarnation(grant.incarnation)
        environment = f"SYNOD_EPOCH={grant.epoch}\nSYNOD_INSTANCE={grant.instance}\n"
        if grant.tenures:
            environment += f"SYNOD_TENURE={' '.join(map(str, grant.tenures))}\n"
        if grant.source:
            environment += f"{_SOURCE}{grant.source}\n"
        self._write(_entry(self._paths.environments, grant.unit), environment)
        self._write(
            _entry(self._paths.grants, grant.unit),
            f"epoch={grant.epoch}\ninstance={grant.instance}\nincarnation={grant.incarnation}\n",
        )

    def remove_grant(self, unit: UnitName) -> bool:
        """Remove the grant file, which blocks starts and Restart=; return whether the file existed."""
        was_granted = self._remove(_entry(self._paths.grants, unit))
        self._remove(_entry(self._paths.environments, unit))
        return was_granted

    def grants(self) -> Mapping[UnitName, Grant | None]:
        """Return all grants by unit. None stands for a damaged or foreign file, which is not a grant."""
        return {unit: _read_grant(unit, path) for unit, path in _list(self._paths.grants).items()}

    def mark_up(self, unit: UnitName) -> None:
        """Mark a provider as up, so that its mirrors start without waiting for the await."""
        self._write(_entry(self._paths.up, unit), "")

    def mark_down(self, unit: UnitName) -> bool:
        """Remove a provider's up file, so that its mirrors wait again; return whether it existed."""
        return self._remove(_entry(self._paths.up, unit))

    def up_units(self) -> tuple[UnitName, ...]:
        """Return the units that are marked up, by name."""
        return tuple(_list(self._paths.up))

    def mark_in_use(self, unit: UnitName, *, is_up: bool) -> None:
        """Write a unit's in-use record; see in_use.py. repair() ignores it, as others write it too."""
        in_use.mark(unit, is_up=is_up)

    def mark_stop(self, unit: UnitName) -> None:
        """Write a stop mark, so that even a restarted agent recognizes the stop job as the cluster's."""
        self._write(_entry(self._paths.stops, unit), "")

    def unmark_stop(self, unit: UnitName) -> None:
        """Treat the next stop job of a unit as a user's stop request again."""
        self._remove(_entry(self._paths.stops, unit))

    def stops(self) -> tuple[UnitName, ...]:
        """Return the units whose stop jobs are the cluster's own, by name."""
        return tuple(_list(self._paths.stops))

    def write_saved_state(self, unit: UnitName, saved_state: SavedState) -> None:
        """Save a unit's state for the next agent of this boot."""
        self._write(_entry(self._paths.saved_states, unit), format_saved_state(saved_state))

    def saved_states(self) -> dict[UnitName, SavedState]:
        """Return the saved state by file name, without the files that cannot be read or parsed."""
        files = _list(self._paths.saved_states).items()
        return {unit: record for unit, path in files if (record := parse_saved_state(_text(path) or ""))}

    def remove_saved_state(self, unit: UnitName) -> None:
        """Remove a saved state. That also works while /run is full."""
        self._remove(_entry(self._paths.saved_states, unit))

    def remove_saved_states(self) -> None:
        """Remove all saved states, because their revisions are not valid in another cluster."""
        for path in _list(self._paths.saved_states).values():
            self._remove(path)

    def write_lease(self) -> None:
        """Let granted exclusive units start."""
        self._write(self._paths.lease, "")

    def remove_lease(self) -> bool:
        """Remove the lease file, so that no exclusive unit can start; return whether it existed."""
        return self._remove(self._paths.lease)

    def write_incarnation(self, text: str) -> None:
        """Record, until the next boot, the new incarnation that this node began after it was fenced."""
        _check_incarnation(text)
        self._replace(self._paths.incarnation, f"{text}\n")

    def incarnation(self, boot: str) -> str:
        """Return the incarnation recorded for this boot, or ``boot`` if there is none."""
        try:
            text = self._paths.incarnation.read_text(encoding="ascii").strip()
        except (OSError, UnicodeDecodeError):
            return boot
        return text if text.partition("+")[0] == boot else boot

    @property
    def has_lease(self) -> bool:
        """Whether the lease file exists."""
        return self._paths.lease.exists()

    # Files that other processes have written or modified

    def take_over(self) -> None:
        """Accept the existing files as written by the previous agent.

        $SYNOD_SOURCE is removed from the environment files, because only the log can confirm that a move is
        still in progress.
        """
        for path in _list(self._paths.environments).values():
            before, found, _ = (_text(path) or "").partition(_SOURCE)
            if found:
                with _refused("write", path):
                    os.truncate(path, len(before.encode()))  # it is the last line, and this needs no space
        self._known = {path: _Written(_text(path) or "", mark) for path, mark in self._present()}

    def repair(self) -> tuple[str, ...]:
        """Remove files that this agent did not write, and restore modified files; return a message for each.

        Only the log gives grants, so a planted file is not valid. A new file changes its directory, and is
        found by the next call. A file that was overwritten in place opens no gate, and is found when the
        rotating sample reaches it.
        """
        with _refused("list", self._runtime):
            marks = [_mark(folder.stat()) for folder in self._folders]
            is_quiet = list(self._folder_marks) == [marks, marks]
            found = sorted(self._sample() if is_quiet else self._present())
        told = []
        for path, mark in found:
            known = self._known.get(path)
            if known is None:
                _unlink(path)
                told.append(f"'{path}' was not written by the agent, so it was removed")
            elif mark != known.mark and _text(path) != known.text:
                self._write(path, known.text)
                told.append(f"'{path}' was modified by another process, so it was restored")
        self._folder_marks.append(marks)
        return tuple(told)

    def _sample(self) -> Iterator[tuple[str, tuple[int, ...]]]:
        """Yield the lease and the next few files, as _present() does."""
        self._unsampled = self._unsampled or list(self._known)
        some = self._unsampled[-SAMPLE_MAX:]
        del self._unsampled[-SAMPLE_MAX:]
        for path in dict.fromkeys([*some, self._lease_path]):
            with contextlib.suppress(FileNotFoundError):
                yield path, _mark(os.lstat(path))

    def _present(self) -> Iterator[tuple[str, tuple[int, ...]]]:
        """Yield (path, metadata) for each existing file. The metadata shows a change without a read."""
        paths = self._paths
        for folder in self._folders:
            with _refused("list", folder), os.scandir(folder) as entries:
                for entry in entries:
                    if entry.path in self._known or is_unit_name(entry.name):
                        with contextlib.suppress(FileNotFoundError):
                            yield entry.path, _mark(entry.stat(follow_symlinks=False))
        with contextlib.suppress(FileNotFoundError):
            yield str(paths.lease), _mark(paths.lease.lstat())

    def _write(self, path: Path | str, text: str) -> None:
        self._replace(path, text)
        with _refused("read", path):
            self._known[str(path)] = _Written(text, _mark(os.lstat(path)))

    def _replace(self, path: Path | str, text: str) -> None:
        with _refused("write", path):
            reserve.write_with(self._paths.runtime, lambda: _replace(path, text))

    def _remove(self, path: Path | str) -> bool:
        self._known.pop(str(path), None)
        return _unlink(path)

    def forbid_soft_reboot(self) -> None:
        """Turn a soft-reboot into a reboot, because exclusive units may run (docs/safety.md, 2.3)."""
        if not self._paths.may_run_units.exists():
            self._replace(self._paths.may_run_units, "")

    def allow_soft_reboot(self) -> None:
        """Undo forbid_soft_reboot()."""
        _unlink(self._paths.may_run_units)

    def mark_booted(self) -> None:
        """Record that the boot transaction has finished, so that a restarted agent knows it too."""
        if not self.is_booted:
            self._replace(self._paths.booted, "")

    @property
    def is_booted(self) -> bool:
        """Whether mark_booted() was called in this boot."""
        return self._paths.booted.exists()


def _entry(directory: Path, unit: UnitName) -> str:
    """Return a unit's file. A valid unit name has no slash, so the path stays inside the directory."""
    if not is_unit_name(unit):
        raise ValueError(f"'{unit}' is not a unit name")
    return f"{directory}/{unit}"


def _check_incarnation(text: str) -> None:
    if not text or not text.isprintable():
        raise ValueError(f"{text!r} is not an incarnation")


def _replace(path: Path | str, text: str) -> None:
    """Write by rename: readers see old contents or new, and a symbolic link in the way is replaced."""
    new = f"{os.path.dirname(path)}/{_NEW}"
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW | os.O_CLOEXEC, 0o644)
    try:
        data = text.encode()
        while data:
            data = data[os.write(descriptor, data) :]
    finally:
        os.close(descriptor)
    os.replace(new, path)


def _unlink(path: Path | str) -> bool:
    with _refused("remove", path):
        try:
            os.unlink(path)
        except FileNotFoundError:
            return False
    return True


def _list(directory: Path) -> dict[UnitName, str]:
    with _refused("list", directory):
        names = sorted(os.listdir(directory)) if directory.is_dir() else []
    return {UnitName(name): f"{directory}/{name}" for name in names if is_unit_name(name)}


def _mark(found: os.stat_result) -> tuple[int, ...]:
    return found.st_ino, found.st_mtime_ns, found.st_ctime_ns, found.st_size, found.st_mode


def _text(path: Path | str) -> str | None:
    """Return the text of a regular file; None for any other file type, or on an error."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
        with os.fdopen(descriptor, "rb") as file:
            is_regular = stat.S_ISREG(os.fstat(descriptor).st_mode)
            return file.read(GRANT_BYTES_MAX).decode("utf-8") if is_regular else None
    except (OSError, UnicodeDecodeError):
        return None


def _fields(path: Path | str) -> dict[str, str]:
    return dict(line.split("=", 1) for line in (_text(path) or "").splitlines() if "=" in line)


def _read_grant(unit: UnitName, path: Path | str) -> Grant | None:
    fields = _fields(path)
    epoch, instance, incarnation = (fields.get(key, "") for key in ("epoch", "instance", "incarnation"))
    if not (epoch.isdecimal() and instance.isdecimal() and incarnation):
        return None
    return Grant(unit=unit, instance=int(instance), epoch=Epoch(int(epoch)), incarnation=incarnation)


@contextlib.contextmanager
def _refused(verb: str, path: Path | str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise StorageError(f"cannot {verb} '{path}': {error.strerror}") from error
