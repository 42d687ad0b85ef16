# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds annotations that are ignored, and drop-ins that remove the generated gate."""

import difflib
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

from synod.base.ids import UnitName, is_unit_name
from synod.config.dropins import UnitIndex
from synod.config.finding import Finding, Severity, finding
from synod.config.load import LoadedUnit, load_unit, parse_unit
from synod.config.specifiers import Host
from synod.early.gating import HEADER, flaws, header_line, is_own_unit
from synod.early.paths import DROPIN, UNITS_FILE
from synod.early.unit_names import UNIT_TYPES
from synod.early.unit_search import is_generated

_UNITS_FILE: Final = f"run/systemd/generator/{UNITS_FILE}"
"""The last file that synod-generator writes."""

_BACKUP: Final = re.compile(r"\.conf(?![a-z])|\.(bak|disabled|off|old|orig)$|~$")
"""Found in the name of a drop-in that was set aside on purpose, such as a.conf.dpkg-old or a.bak."""


def misplaced_priority(unit: LoadedUnit) -> Iterator[Finding]:
    """Warn of Priority= in a wrong section. Too many other programs have that key for it to close a gate."""
    for section in ("Unit", "Service", "Install") if unit.annotation else ():
        for file, found in unit.assignments(section, "Priority"):
            message, hint = f"[{section}] Priority= is ignored", f"write it in {HEADER}"
            yield finding("no-effect", message, file=file.path, line=found.line, unit=unit.name, hint=hint)


def gate_removed(unit: LoadedUnit) -> Iterator[Finding]:
    """Report drop-ins that replace the generated drop-in or reset its conditions."""
    for file in unit.dropins:
        parts = file.path.split("/")
        if parts[-1] == DROPIN and "run" not in parts[-5:-4]:
            message = "a drop-in of this name replaces the drop-in that the generator writes"
            yield finding(
                "gate-removed", message, file=file.path, unit=unit.name, hint="rename or remove it"
            )
        if parts[-1] <= DROPIN:
            continue
        for line in file.assignments:
            if line.section == "Unit" and line.key.startswith("Condition") and not line.value:
                message = f"the empty {line.key}= also removes the conditions of {DROPIN}"
                hint = "give the drop-in a name that sorts before it"
                yield finding(
                    "gate-removed", message, file=file.path, line=line.line, unit=unit.name, hint=hint
                )


def generator_run(root: Path) -> int | None:
    """Return a number that identifies the last complete run of synod-generator; None if there is none."""
    try:
        return (root / _UNITS_FILE).stat().st_mtime_ns
    except OSError:
        return None


def generated_units(index: UnitIndex) -> list[str]:
    """List the units for which another generator has written a file."""
    written = [name for name, path in index.fragments.items() if path is not None and is_generated(path)]
    written += [
        stem
        for stem, places in index.dropin_files.items()
        for directory, files in places.items()
        if is_generated(directory) and is_unit_name(stem) and DROPIN not in files
    ]
    return list(dict.fromkeys(written))


def not_gated(index: UnitIndex, name: str, host: Host) -> Iterator[Finding]:
    """Report a unit that another generator has annotated, and that has no generated drop-in."""
    unit = load_unit(index, name, host)
    annotation = unit.annotation
    # The drop-in of a part has no gate, and so does not count.
    pulled = (line.value for _, line in unit.assignments("Unit", "Requires"))
    if annotation and is_generated(annotation.file) and not any("synod-gate@" in one for one in pulled):
        message = "another generator wrote this section, so the unit has no gate"
        hint = f"put the section into /etc/systemd/system/{unit.name}.d/cluster.conf"
        yield finding(
            "not-gated", message, file=annotation.file, line=annotation.line, unit=unit.name, hint=hint
        )


def type_wide(index: UnitIndex) -> Iterator[Finding]:
    """Report [X-Synod] in type-wide drop-ins. They annotate no unit, so no other check sees them."""
    for stem, places in index.dropin_files.items():
        if is_unit_name(stem):
            continue
        paths = [Path(directory, f"{stem}.d", file) for directory, files in places.items() for file in files]
        for file in parse_unit(None, paths, unit=UnitName(f"all.{stem}")).files:
            if line := header_line(file) or next((flaw.line for flaw in flaws(file)), 0):
                message = f"[X-Synod] cannot be given to all units of type {stem}"
                hint = "use a drop-in for each unit"
                yield finding("type-wide", message, file=file.path, line=line, hint=hint)


def ignored_files(index: UnitIndex, host: Host) -> Iterator[Finding]:
    """Report annotations in files that systemd ignores because of their names.

    That is an error of the intended unit if it has no other annotation, and so could run everywhere.
    """
    for place in index.unread:
        for path in sorted(place.glob("*.conf")) if place.is_dir() else (place,):
            name, hint = intended(path)
            if not hint or not path.is_file():
                continue
            (file,) = parse_unit(None, [path], unit=UnitName("none.service")).files
            if not (line := header_line(file)):
                continue
            message = "systemd does not read a file of this name"
            found = finding("ignored-file", message, file=str(path), line=line, hint=hint)
            # A file with problems is more likely a README.
            if is_unit_name(name) and not is_own_unit(name) and not file.problems:
                unit = load_unit(index, name, host)
                if unit.fragment and not unit.annotation:
                    found = replace(found, severity=Severity.ERROR, unit=unit.name)
            yield found


def intended(path: Path) -> tuple[str, str]:
    """Return the unit that a file is probably for, and a hint with its right name; no hint for a backup."""
    directory, stem = path.parent, path.parent.name.removesuffix(".d")
    if path.name.startswith("."):
        return "", ""
    if directory.suffix != ".d":
        name = _with_type(path.name)
        return name, name and f"rename it to {name}"
    if is_unit_name(stem) or stem in UNIT_TYPES:
        return stem, "" if _BACKUP.search(path.name) else f"rename it to {path.stem}.conf"
    name = _with_type(stem)
    return name, name and f"rename its directory to {name}.d"


def _with_type(name: str) -> str:
    """Add a missing type suffix, or correct a misspelled suffix. Return an empty string for a backup."""
    stem, dot, suffix = name.rpartition(".")
    if not dot:
        return f"{name}.service" if is_unit_name(f"{name}.service") else ""
    close = difflib.get_close_matches(suffix.casefold(), UNIT_TYPES, 1, 0.7)
    is_backup = any(suffix.startswith(kind) for kind in UNIT_TYPES)
    return f"{stem}.{close[0]}" if close and not is_backup and is_unit_name(f"{stem}.{close[0]}") else ""
