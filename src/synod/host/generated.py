# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks the generator's drop-ins after a daemon-reload, and replaces missing drop-ins with saved copies.

A generator that cannot run leaves no drop-ins and no error, so units would silently lose their gates. This
module keeps a copy of the last good drop-ins. The caller decides whether to raise an alarm, reload or stop
units.

The copies are stored outside the unit search path, because a file in /run/systemd/system masks the
generator's newer file of the same name (measured on systemd 252). A copy is installed there only while the
generator's file is missing. generators/synod-generator reads the copies too, if its modules fail.

Source: systemd.generator(7), "Output directories"; systemd.unit(5), drop-in precedence.
"""

import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from threading import Lock
from typing import Final

from synod.base.errors import StorageError
from synod.base.ids import UnitName, is_unit_name
from synod.early.paths import (
    CLUSTER_ALIASES,
    DROPIN,
    FALLBACK,
    GRANTS,
    OVERRIDES_FILE,
    PARTS_FILE,
    PROBLEMS_FILE,
    UNITS_FILE,
)
from synod.host.paths import Paths
from synod.host.string_paths import remove

FILE_BYTES_MAX: Final = 1 << 20
"""Larger than any drop-in or list that Synod writes. A larger file is treated as missing."""
_TABLES: Final = (PARTS_FILE, OVERRIDES_FILE)
"""The files of the generator that are saved together with the drop-ins."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """The result of Generated.check()."""

    has_run: bool
    """Whether the generator wrote its list of units."""

    restored: tuple[UnitName, ...]
    """Units whose last good drop-in this check restored."""

    ungated: tuple[UnitName, ...]
    """Units that the generator listed, but that have neither a drop-in nor a saved copy."""

    needs_reload: bool
    """Whether the files on disk now differ from those that PID 1 has loaded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FallbackChange:
    """Fallback drop-ins that were written or removed; each takes effect at the next daemon-reload."""

    written: tuple[UnitName, ...]
    removed: tuple[UnitName, ...]
    problems: tuple[str, ...] = ()
    """Why the drop-ins of other units could not be written or removed."""


class Generated:
    """The generator's output. Methods raise StorageError if a file operation fails."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths
        self._writing = Lock()

    def units(self) -> tuple[UnitName, ...] | None:
        """Return the units that the generator gated, or None if the generator did not finish."""
        lines = _lines(self._paths.generator_output / UNITS_FILE)
        return None if lines is None else tuple(UnitName(line) for line in lines if is_unit_name(line))

    def parts(self) -> dict[UnitName, tuple[str, ...]]:
        """Map units and templates to the exclusive units that they are parts of, in which %i may occur.

        An instance that maps to nothing is no part although its template is. While the generator fails, this
        is the result of its last complete run, so that no grant is released before the parts have stopped.
        """
        lines = _lines(self._paths.generator_output / PARTS_FILE)
        if lines is None and self.units() is None:
            lines = _lines(self._paths.last_generated / PARTS_FILE)
        rows = map(str.split, lines or ())
        return {UnitName(part): tuple(owners) for part, *owners in rows if is_unit_name(part)}

    def saved_units(self) -> tuple[UnitName, ...]:
        """Return the units that have a copy of their drop-in from the generator's last complete run."""
        return tuple(_copies(self._paths.last_generated))

    def fallback_units(self) -> tuple[UnitName, ...]:
        """Return the units that have a fallback drop-in: the exclusive units and their parts."""
        return tuple(_drop_ins(self._paths.local_units, FALLBACK))

    def problems(self) -> tuple[str, ...]:
        """Return the problems that the generator reported, each as ``FILE:LINE: UNIT: reason``."""
        return _lines(self._paths.generator_output / PROBLEMS_FILE) or ()

    def check(self) -> Check:
        """Restore missing drop-ins, and save copies of the current drop-ins. Call after Reloading(false).

        A reload that begins meanwhile empties the generator's directory, so check again when it has ended.
        This takes 0.05 s for 1,000 units; call it in a separate thread.
        """
        with self._writing:
            return self._check()

    def _check(self) -> Check:
        tables = {name: _read(self._paths.generator_output / name) for name in _TABLES}
        listed = self.units()
        present = _drop_ins(self._paths.generator_output)
        kept = _copies(self._paths.last_generated)
        installed = _drop_ins(self._paths.runtime_units)
        missing = [unit for unit in (kept if listed is None else listed) if unit not in present]
        wanted = {unit: kept[unit] for unit in missing if unit in kept}
        restored = [unit for unit in wanted if installed.get(unit) != wanted[unit]]
        for unit in restored:
            _write(self._drop_in(self._paths.runtime_units, unit, DROPIN), wanted[unit])
        withdrawn = [unit for unit in installed if unit not in wanted]
        for unit in withdrawn:
            _remove(self._drop_in(self._paths.runtime_units, unit, DROPIN))
        if listed is not None:
            self._keep({**present, **wanted}, kept)
            self._keep_tables(tables)
        return Check(
            has_run=listed is not None,
            restored=tuple(restored),
            ungated=tuple(unit for unit in missing if unit not in kept),
            needs_reload=bool(restored) or any(present.get(unit) != installed[unit] for unit in withdrawn),
        )

    def set_fallbacks(
        self, grants: Mapping[UnitName, Sequence[str]], among: Collection[UnitName] | None = None
    ) -> FallbackChange:
        """Write a fallback drop-in in /etc for each of these units, and remove those of other units.

        Each unit maps to the units whose grants it needs: itself, or the units that it is a part of.
        A file that cannot be changed does not keep the others from being changed. Each new file is synced to
        disk; call this in a separate thread. With ``among``, no other unit's file is read or changed.
        """
        with self._writing:
            if self.units() is None and self._paths.member.exists():
                # The generator has failed, so the existing fallback drop-ins may be the only gates.
                return FallbackChange(written=(), removed=())
            return self._set_fallbacks(grants, among)

    def _set_fallbacks(
        self, grants: Mapping[UnitName, Sequence[str]], among: Collection[UnitName] | None = None
    ) -> FallbackChange:
        have = _drop_ins(self._paths.local_units, FALLBACK, among)
        want = {unit: _fallback(grants[unit]) for unit in sorted(grants) if among is None or unit in among}
        written, removed, problems = list[UnitName](), list[UnitName](), list[str]()
        for unit in [unit for unit in {**want, **have} if have.get(unit) != want.get(unit)]:
            path = self._drop_in(self._paths.local_units, unit, FALLBACK)
            try:
                if unit in want:
                    _write(path, want[unit], is_durable=True)
                    written.append(unit)
                else:
                    _remove(path)
                    removed.append(unit)
            except StorageError as error:
                problems.append(str(error))
        return FallbackChange(written=tuple(written), removed=tuple(removed), problems=tuple(problems))

    def forget(self) -> None:
        """Remove the copies and the restored and fallback drop-ins, after this node has left the cluster."""
        with self._writing:
            self._forget()

    def _forget(self) -> None:
        _remove(self._paths.root / CLUSTER_ALIASES)
        self._keep_tables(dict.fromkeys(_TABLES))
        for unit in _copies(self._paths.last_generated):
            _remove(f"{self._paths.last_generated}/{unit}")
        for unit in _drop_ins(self._paths.runtime_units):
            _remove(self._drop_in(self._paths.runtime_units, unit, DROPIN))
        if problems := self._set_fallbacks({}).problems:
            raise StorageError(problems[0])

    def _drop_in(self, directory: Path, unit: UnitName, name: str) -> str:
        if not is_unit_name(unit):
            raise ValueError(f"'{unit}' is not a unit name")
        return f"{directory}/{unit}.d/{name}"

    def _keep(self, good: Mapping[UnitName, bytes], kept: Mapping[UnitName, bytes]) -> None:
        for unit, data in good.items():
            if kept.get(unit) != data:
                _write(f"{self._paths.last_generated}/{unit}", data)
        for unit in kept:
            if unit not in good:
                _remove(f"{self._paths.last_generated}/{unit}")

    def _keep_tables(self, tables: Mapping[str, bytes | None]) -> None:
        for name, data in tables.items():
            path = self._paths.last_generated / name
            if data is None:
                _remove(path)
            elif data != _read(path):
                _write(path, data)


def _fallback(grants: Sequence[str]) -> bytes:
    conditions = "".join(f"ConditionPathExists=/{GRANTS}/{unit}\n" for unit in grants)
    return (
        "# Kept by synod.service for units that may run only once; 'synodctl leave' removes it.\n"
        f"[Unit]\n{conditions}"
    ).encode()


def _lines(path: Path) -> tuple[str, ...] | None:
    data = _read(path)
    if data is None:
        return None
    return tuple(line.strip() for line in data.decode(errors="replace").splitlines() if line.strip())


def _drop_ins(
    directory: Path, name: str = DROPIN, among: Collection[UnitName] | None = None
) -> dict[UnitName, bytes]:
    """Read the drop-in of this name for every unit in a directory, or for some. Empty files are skipped."""
    found = {}
    for entry in _entries(directory) if among is None else [f"{unit}.d" for unit in sorted(among)]:
        unit = entry.removesuffix(".d")
        if unit != entry and is_unit_name(unit) and (data := _read(f"{directory}/{entry}/{name}")):
            found[UnitName(unit)] = data
    return found


def _copies(directory: Path) -> dict[UnitName, bytes]:
    return {
        UnitName(entry): data
        for entry in _entries(directory)
        if is_unit_name(entry) and (data := _read(f"{directory}/{entry}"))
    }


def _entries(directory: Path) -> list[str]:
    try:
        return sorted(os.listdir(directory))
    except FileNotFoundError:
        return []
    except OSError as error:
        raise StorageError(f"cannot list '{directory}': {error.strerror}") from error


def _read(path: Path | str) -> bytes | None:
    """Every reload reads three files for each unit. Making a Path for each would take half of the time."""
    try:
        with open(path, "rb", buffering=0) as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except (FileNotFoundError, NotADirectoryError):
        return None
    except OSError as error:
        raise StorageError(f"cannot read '{path}': {error.strerror}") from error
    return data if len(data) <= FILE_BYTES_MAX else None


def _write(path: Path | str, data: bytes, *, is_durable: bool = False) -> None:
    directory = os.path.dirname(path)
    new = f"{directory}/.synod-new"
    try:
        os.makedirs(directory, mode=0o755, exist_ok=True)
        with open(new, "wb") as file:
            file.write(data)
            if is_durable:
                file.flush()
                os.fsync(file.fileno())
        os.replace(new, path)
        if is_durable:
            _sync_directory(directory)
    except OSError as error:
        raise StorageError(f"cannot write '{path}': {error.strerror}") from error


def _sync_directory(directory: str) -> None:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _remove(path: Path | str) -> None:
    """Remove a file, and its directory when nothing else is in it."""
    try:
        remove(path)
        if (directory := os.path.dirname(path)).endswith(".d") and not os.listdir(directory):
            os.rmdir(directory)
    except OSError as error:
        raise StorageError(f"cannot remove '{path}': {error.strerror}") from error
