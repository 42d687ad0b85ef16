# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds annotations that are ignored, and drop-ins that remove the generated gate."""

import difflib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from synod.base.ids import UnitName, is_unit_name
from synod.config.dropins import UnitIndex
from synod.config.finding import Finding, finding
from synod.config.load import LoadedUnit, load_unit, parse_unit
from synod.config.specifiers import Host
from synod.early.gating import SECTION
from synod.early.paths import DROPIN, UNITS_FILE
from synod.early.unit_names import UNIT_TYPES
from synod.early.unit_search import is_generated

_UNITS_FILE: Final = f"run/systemd/generator/{UNITS_FILE}"
"""The last file that synod-generator writes."""

_BACKUP: Final = re.compile(r"\.conf(?![a-z])|\.(bak|disabled|off|old|orig)$|~$")
"""Found in the name of a drop-in that was set aside on purpose, such as a.conf.dpkg-old or a.bak."""

_OURS: Final = (
    "Address",
    "ColocateWith",
    "SeparateFrom",
    "Nodes",
    "AvoidNodes",
    "Where",
    "Prefer",
    "Instances",
    "Stickiness",
    "Priority",
    "FailureLimit",
    "FailureExpireSec",
    "RogueCopy",
    "DependencyTimeoutSec",
    "RequiresAny",
    "AfterAny",
    "StopAfter",
    "Serialize",
    "Uses",
    "Spread",
    "PreferWith",
    "PreferApart",
    "Manage",
    "Failback",
    "FailbackDelaySec",
    "Ticket",
    "LossPolicy",
    "Influence",
    "OnUnitFailure",
    "OnStopFailure",
    "OnNodeShutdown",
    "MoveMode",
    "OnQuorumLoss",
    "AllowOverlap",
    "HealthCheck",
    "HealthCheckIntervalSec",
    "HealthCheckTimeoutSec",
    "HealthCheckThreshold",
    "HealthCheckRise",
    "NodeCheck",
    "KillMountUsers",
    "StayWithData",
    "FailureRetry",
)
"""The keys of [X-Synod] that systemd does not have in [Unit], [Service] or [Install]."""


def section_typos(unit: LoadedUnit) -> Iterator[Finding]:
    """Report section headers that look like a misspelled [X-Synod]."""
    hint = f"did you mean [{SECTION}]?"
    for file in unit.files:
        typos = [
            (head.line, f"[{head.name[:80]}] is ignored")
            for head in file.headers
            if is_section_typo(head.name)
        ]
        typos += [(one.line, one.message) for one in file.problems if one.header.startswith(f"[{SECTION}")]
        for line, message in typos:
            yield finding("section-typo", message, file=file.path, line=line, unit=unit.name, hint=hint)


def is_section_typo(name: str) -> bool:
    """Return whether a section name was probably meant to be X-Synod."""
    if name == SECTION:
        return False
    bare = name.strip().casefold().replace("_", "-")
    if bare in ("x-synod", "synod", "xsynod", "x-synodd", "x-synod-unit"):
        return True
    return len(name) <= len(SECTION) + 2 and difflib.SequenceMatcher(None, bare, "x-synod").ratio() > 0.8


def misplaced_keys(unit: LoadedUnit) -> Iterator[Finding]:
    """Report keys of [X-Synod] that appear in one of systemd's sections."""
    for file in unit.files:
        for found in file.assignments:
            if found.section in ("Unit", "Service", "Install") and found.key in _OURS:
                message = f"[{found.section}] {found.key}= is ignored"
                hint = f"write it in [{SECTION}]"
                yield finding(
                    "misplaced-key", message, file=file.path, line=found.line, unit=unit.name, hint=hint
                )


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
            for header in file.headers:
                if header.name == SECTION:
                    message = f"[X-Synod] cannot be given to all units of type {stem}"
                    hint = "use a drop-in for each unit"
                    yield finding("type-wide", message, file=file.path, line=header.line, hint=hint)


def ignored_files(index: UnitIndex) -> Iterator[Finding]:
    """Report annotations in files that systemd ignores because of their names."""
    for place in index.unread:
        for path in sorted(place.glob("*.conf")) if place.is_dir() else (place,):
            hint = right_name(path)
            if not hint or not path.is_file():
                continue
            for file in parse_unit(None, [path], unit=UnitName("none.service")).files:
                line = next((header.line for header in file.headers if header.name == SECTION), 0)
                if line:
                    message = "systemd does not read a file of this name"
                    yield finding("ignored-file", message, file=str(path), line=line, hint=hint)


def right_name(path: Path) -> str:
    """Return a hint with the file's probably intended name; empty for a backup or a hidden file."""
    directory, stem = path.parent, path.parent.name.removesuffix(".d")
    if path.name.startswith("."):
        return ""
    if directory.suffix != ".d":
        return f"rename it to {_with_type(path.name)}" if _with_type(path.name) else ""
    if is_unit_name(stem) or stem in UNIT_TYPES:
        return "" if _BACKUP.search(path.name) else f"rename it to {path.stem}.conf"
    return f"rename its directory to {_with_type(stem)}.d" if _with_type(stem) else ""


def _with_type(name: str) -> str:
    """Add a missing type suffix, or correct a misspelled suffix. Return an empty string for a backup."""
    stem, dot, suffix = name.rpartition(".")
    if not dot:
        return f"{name}.service" if is_unit_name(f"{name}.service") else ""
    close = difflib.get_close_matches(suffix.casefold(), UNIT_TYPES, 1, 0.7)
    is_backup = any(suffix.startswith(kind) for kind in UNIT_TYPES)
    return f"{stem}.{close[0]}" if close and not is_backup and is_unit_name(f"{stem}.{close[0]}") else ""
