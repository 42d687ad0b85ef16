# SPDX-License-Identifier: LGPL-2.1-or-later
"""Replaces several unit files in /etc as one transaction.

First each new file, and a copy of each old file, is written under a hidden name, which systemd ignores. Then
the *undo record* is written, the new files are renamed into place, and the record is deleted. If the record
exists while no transaction runs, the last one was interrupted, and roll_back() restores the old files.

A file is *foreign* unless it has the content that the last transaction gave it. Before a foreign file is
replaced or removed, it is copied to NAME.~1~, as by ``cp --backup=numbered``. systemd ignores such names.
"""

import contextlib
import fcntl
import itertools
import json
import os
import stat
from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from pathlib import Path
from typing import Final

from synod.base.errors import NotConfiguredError, RefusedError, StorageError, UnknownVersionError
from synod.host.paths import Paths
from synod.model.files.names import SITE_VARIABLES, is_quadlet, name_problem
from synod.model.files.store import Files
from synod.net.files import map_of, read_json, remove_file, sync_directory, write_file

_MODE: Final = 0o644
_DIRECTORY_MODE: Final = 0o755
_RECORD_BYTES_MAX: Final = 16 << 20
"""Enough for the names and digests of 50,000 files."""


def path_of(paths: Paths, name: str) -> Path:
    """Return where a file is installed. Raises RefusedError for an invalid name (model/files/names.py)."""
    if problem := name_problem(name):
        raise RefusedError(problem)
    if name == SITE_VARIABLES:
        return paths.configuration / name
    return (paths.quadlets if is_quadlet(name) else paths.local_units) / name


def differing(paths: Paths, files: Files) -> list[str]:
    """List the names whose installed file is not as given, or cannot be read."""
    return [name for name, data in files.items() if not _is_installed(path_of(paths, name), data)]


def digest(data: bytes) -> str:
    """Return the SHA-256 of a file's content, in hexadecimal."""
    return sha256(data).hexdigest()


def foreign(paths: Paths, digests: Mapping[str, str]) -> list[str]:
    """List the names whose file is foreign, and does not have the given digest. Raises StorageError."""
    try:
        installed = read_installed(paths)
        present = {name: digest(data) for name in digests if (data := _read(path_of(paths, name)))}
    except OSError as error:
        raise StorageError(f"cannot read '{error.filename}': {error.strerror}") from error
    return [name for name, found in present.items() if found not in (digests[name], installed.get(name))]


def read_installed(paths: Paths) -> dict[str, str]:
    """Return the recorded digests. Raises UnknownVersionError.

    If the record is missing or damaged, every file is foreign, which loses nothing.
    """
    try:
        return read_json(paths.installed_files, _RECORD_BYTES_MAX, lambda value: map_of(str, value))
    except UnknownVersionError:
        raise
    except (NotConfiguredError, StorageError, ValueError):
        return {}


def _record(paths: Paths, files: Files) -> None:
    before = read_installed(paths)
    after = {name: one for name, one in before.items() if name not in files}
    after |= {name: digest(data) for name, data in files.items() if data is not None}
    if after != before:
        with contextlib.suppress(StorageError):  # the files are installed, and will only count as foreign
            write_file(paths.installed_files, json.dumps(after).encode())


def _keep_copy(path: Path, data: bytes) -> None:
    """Write a numbered backup, unless an earlier attempt has written the same."""
    for number in itertools.count(1):
        copy = path.with_name(f"{path.name}.~{number}~")
        if not os.path.lexists(copy):
            write_file(copy, data, _mode_of_replacement(path))
        if _read(copy) == data:
            return


def without_masked(paths: Paths, files: Files) -> Files:
    """Omit the unit files that would replace a mask. A masked unit cannot start, so its file can wait."""
    return {
        name: data
        for name, data in files.items()
        if data is None or "/" in name or os.path.realpath(path_of(paths, name)) != os.devnull
    }


def require_replaceable(paths: Paths, names: Iterable[str]) -> None:
    """Raise RefusedError if replacing one of the files would destroy or follow a symbolic link."""
    for name in names:
        path = path_of(paths, name)
        for link in filter(Path.is_symlink, (path, path.parent) if "/" in name else (path,)):
            raise RefusedError(f"'{link}' is a symbolic link, perhaps of a masked unit; remove it first")


def replace(paths: Paths, files: Files) -> Files:
    """Install and remove files durably, and return the old contents of those that have changed.

    Raises RefusedError or StorageError. The old files are then in place, or else the undo record remains.
    """
    with _locked(paths):
        _roll_back(paths)
        names = _in_safe_order(differing(paths, files), files)
        require_replaceable(paths, names)
        old = {name: _read(path_of(paths, name)) for name in names}
        for name in foreign(paths, dict.fromkeys(names, "")):
            _keep_copy(path_of(paths, name), old[name] or b"")
        try:
            for name in names:
                _stage(path_of(paths, name), old[name], files[name])
            write_file(paths.undo_record, json.dumps({one: old[one] is not None for one in names}).encode())
            for name in names:
                path = path_of(paths, name)
                _put(None if files[name] is None else _hidden(path, "new"), path)
            remove_file(paths.undo_record)
        finally:
            _roll_back(paths)
            _clean(paths, names)
        _record(paths, files)
    return old


def _in_safe_order(names: Iterable[str], files: Files) -> list[str]:
    """Install drop-ins before unit files, and remove them after unit files.

    The machine may boot before the rollback, and PID 1 must not load a unit without its annotation.
    """

    def comes_last(name: str) -> bool:
        is_dropin, is_removed = "/" in name, files[name] is None
        return is_removed if is_dropin else not is_removed

    return sorted(names, key=comes_last)


def roll_back(paths: Paths) -> list[str]:
    """Undo an interrupted transaction, if any, and return its names. Raises StorageError."""
    if not paths.undo_record.exists():
        return []
    with _locked(paths):
        return _roll_back(paths)


def read_undo_record(paths: Paths) -> dict[str, bool] | None:
    """Return which files of an interrupted transaction existed; None without one. Raises StorageError."""
    try:
        return read_json(paths.undo_record, _RECORD_BYTES_MAX, lambda value: map_of(bool, value))
    except NotConfiguredError:
        return None
    except ValueError:
        raise StorageError(f"'{paths.undo_record}' is damaged; delete it, and repeat the apply") from None


def _roll_back(paths: Paths) -> list[str]:
    existed = read_undo_record(paths)
    if existed is None:
        return []
    for name in reversed(existed):
        path = path_of(paths, name)
        copy = _hidden(path, "old")
        if not existed[name] and path.is_file():
            _put(None, path)
        elif existed[name] and _read(copy) not in (None, _read(path)):
            _put(copy, path)
    remove_file(paths.undo_record)
    _clean(paths, existed)
    return list(existed)


@contextlib.contextmanager
def _locked(paths: Paths) -> Iterator[None]:
    """Keep the agent and synodctl from running two transactions at once, and translate OSError."""
    try:
        paths.state.mkdir(mode=0o700, parents=True, exist_ok=True)
        with paths.undo_record.with_suffix(".lock").open("a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield
    except OSError as error:
        path = error.filename2 or error.filename or paths.local_units
        raise StorageError(f"cannot write '{path}': {error.strerror}") from error


def _stage(path: Path, old: bytes | None, new: bytes | None) -> None:
    if not path.parent.exists():
        path.parent.mkdir(mode=_DIRECTORY_MODE, parents=True)
        sync_directory(path.parent.parent)
    mode = _MODE if old is None else _mode_of_replacement(path)
    for kind, data in ("old", old), ("new", new):
        if data is not None:
            write_file(_hidden(path, kind), data, mode)


def _mode_of_replacement(path: Path) -> int:
    """Keep a private file private. Its group bits may be for another group, or the mask of an ACL."""
    mode = path.stat().st_mode & 0o777
    return mode if mode & stat.S_IROTH else mode & stat.S_IRWXU


def _put(source: Path | None, path: Path) -> None:
    if source is None:
        remove_file(path)
    else:
        source.replace(path)
        sync_directory(path.parent)


def _clean(paths: Paths, names: Iterable[str]) -> None:
    """Remove the hidden files, and drop-in directories that are empty. Leftovers do no harm."""
    for name in names:
        path = path_of(paths, name)
        with contextlib.suppress(OSError):
            for kind in "old", "new":
                _hidden(path, kind).unlink(missing_ok=True)
            if "/" in name:
                path.parent.rmdir()


def _hidden(path: Path, kind: str) -> Path:
    # A hash, because a unit name may already be as long as a file name can be.
    return path.with_name(f".synod-{kind}-{sha256(path.name.encode()).hexdigest()[:16]}")


def _is_installed(path: Path, data: bytes | None) -> bool:
    try:
        if data is None and path.is_symlink():
            return True  # a mask or an alias is not a file that was installed
        return _read(path) == data
    except OSError:
        return False


def _read(path: Path) -> bytes | None:
    return path.read_bytes() if path.is_file() else None
