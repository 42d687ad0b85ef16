# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads unit files, either by searching below a root or from the paths that systemd reports.

No other module of the package parses unit files. ``unit_syntax`` and ``annotation`` interpret them.
A file that cannot be read gives a finding, not an exception.
"""

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from synod.base.ids import UnitName, is_unit_name
from synod.config.annotation import Annotation, defect, parse_annotation
from synod.config.dropins import UnitIndex, root_prefix
from synod.config.finding import Finding, finding
from synod.config.specifiers import Host, expand
from synod.early.gating import TRIGGERS
from synod.early.unit_search import follow, read_host
from synod.early.unit_syntax import FILE_BYTES_MAX, Assignment, IniFile, boolean_setting, parse, words

_SEARCHED_BYTES_MAX = 64 * FILE_BYTES_MAX
_NOWHERE = Host()
_NO_COMMAND = ("", "true", "/bin/true", "/usr/bin/true")


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadedUnit:
    """A unit as its files describe it, fragment first, drop-ins in the order in which they apply."""

    name: UnitName
    fragment: IniFile | None
    dropins: tuple[IniFile, ...]
    annotation: Annotation | None
    findings: tuple[Finding, ...] = ()
    """Findings for files that could not be read. Errors in the annotation are in ``annotation.findings``."""
    pulled_in: tuple[tuple[str, str], ...] = ()
    """("Wants" or "Requires", unit) for the symlinks in its .wants and .requires directories."""
    is_masked: bool = False

    @property
    def files(self) -> tuple[IniFile, ...]:
        """Every file that was read, in the order in which it applies."""
        return (self.fragment, *self.dropins) if self.fragment else self.dropins

    @property
    def is_umbrella(self) -> bool:
        """Whether the unit runs nothing itself: it is a target, or a service whose command is true(1)."""
        if not self.name.endswith(".service"):
            return self.name.endswith(".target")
        commands = (line.value for _, line in self.assignments("Service", "ExecStart", "ExecStop"))
        return self.is_true("Service", "RemainAfterExit") and all(one in _NO_COMMAND for one in commands)

    @property
    def is_batch(self) -> bool:
        """Whether the unit is a oneshot without RemainAfterExit=, or a timer with RemainAfterElapse=no."""
        if self.name.endswith(".timer"):
            lines = [one for _, one in self.assignments("Timer", "RemainAfterElapse")]
            return not boolean_setting(lines, "Timer", "RemainAfterElapse", default=True)
        return self.value("Service", "Type") == "oneshot" and not self.is_true("Service", "RemainAfterExit")

    def activated(self, host: Host = _NOWHERE) -> str:
        """Return the name of the unit that a timer, socket or path activates; "" for other types."""
        stem, _, suffix = self.name.rpartition(".")
        if suffix not in TRIGGERS:
            return ""
        return [f"{stem}.service", *(name for name, _, _ in self.names(*TRIGGERS[suffix], host))][-1]

    def assignments(self, section: str, *keys: str) -> Iterator[tuple[IniFile, Assignment]]:
        """Yield every assignment of some keys, in the order in which systemd applies them."""
        for file in self.files:
            for assignment in file.assignments:
                if assignment.section == section and assignment.key in keys:
                    yield file, assignment

    def last(self, section: str, *keys: str) -> tuple[IniFile, Assignment] | None:
        """Return the last assignment of any of the keys, which are alternative names of one setting."""
        found = tuple(self.assignments(section, *keys))
        return found[-1] if found else None

    def value(self, section: str, key: str) -> str:
        """Return the last value assigned to a key, or an empty string."""
        found = self.last(section, key)
        return found[1].value if found else ""

    def is_true(self, section: str, key: str) -> bool:
        """Return whether the last valid boolean that is assigned to a key is true."""
        return boolean_setting(
            [one for _, one in self.assignments(section, key)], section, key, default=False
        )

    def names(
        self, section: str, key: str, host: Host = _NOWHERE
    ) -> Iterator[tuple[str, IniFile, Assignment]]:
        """Yield (unit name, file, assignment) for a list of units. Like systemd, skip invalid names."""
        for file, assignment in self.assignments(section, key):
            for word in words(assignment.value):
                try:
                    name = expand(word.strip("\"'"), self.name, host)
                except ValueError:
                    continue
                if is_unit_name(name):
                    yield name, file, assignment


def host_below(root: Path) -> Host:
    """Return the host name and machine id from the files below a root; for ``/``, the live host name."""
    host_name, machine_id = read_host(root_prefix(root))
    return Host(host_name=host_name, machine_id=machine_id)


def load_unit(index: UnitIndex, name: str, host: Host) -> LoadedUnit:
    """Read one unit through an index of the unit directories."""
    unit = UnitName(index.resolve(name))
    if index.is_masked(unit):
        return LoadedUnit(name=unit, fragment=None, dropins=(), annotation=None, is_masked=True)
    pulled = [edge for one in index.names(name) for edge in index.pulled_in.get(one, ())]
    return _load(unit, *index.fragment_and_dropins(name), host, tuple(pulled), root_prefix(index.root))


def parse_unit(
    fragment_path: Path | str | None,
    dropin_paths: Sequence[Path | str],
    *,
    unit: UnitName | None = None,
    host: Host = _NOWHERE,
) -> LoadedUnit:
    """Read exactly the files that systemd reports: FragmentPath, then DropInPaths in that order.

    ``unit`` is required for an instance of a template and for a unit without a fragment. It defaults to the
    fragment's file name. Raises ValueError if the result is not a valid unit name.
    """
    name = unit or (os.path.basename(fragment_path) if fragment_path else "")
    if not is_unit_name(name):
        raise ValueError(f"'{name}' is not a unit name")
    return _load(UnitName(name), fragment_path, dropin_paths, host, (), "")


def _load(
    name: UnitName,
    fragment: Path | str | None,
    dropins: Sequence[Path | str],
    host: Host,
    pulled_in: tuple[tuple[str, str], ...],
    root: str,
) -> LoadedUnit:
    findings: list[Finding] = []
    paths = [fragment] if fragment else []
    read = [_read(str(path), root, name, findings) for path in (*paths, *dropins)]
    annotation = parse_annotation(name, read, host)
    if unparsed := next((one for one in findings if one.code == "internal"), None):  # it may be annotated
        annotation = Annotation(unit=name, spec=None, mentions=(), findings=(), file=unparsed.file, line=0)
    return LoadedUnit(
        name=name,
        fragment=read[0] if fragment else None,
        dropins=tuple(read[len(paths) :]),
        annotation=annotation,
        findings=tuple(findings),
        pulled_in=pulled_in,
    )


def _read(path: str, root: str, unit: str, findings: list[Finding]) -> IniFile:
    try:
        with open(follow(root, path), "rb") as file:
            # The parser refuses a large file, but a header anywhere in it gates the unit.
            size = min(os.fstat(file.fileno()).st_size, _SEARCHED_BYTES_MAX)
            data = file.read(size + 1)  # a buffer for the largest file takes longer than the parser
            rest = file.read(max(FILE_BYTES_MAX - size, 0)) if len(data) > size else b""
            return parse(data + rest, path)
    except FileNotFoundError:  # a dangling link or a file that was just removed; systemd ignores it too
        return IniFile(path=path)
    except OSError as error:
        findings.append(finding("unreadable", str(error.strerror), file=path, unit=unit))
    except Exception as error:  # noqa: BLE001 (docs/safety.md, 4.12)
        findings.append(defect(error, unit=unit, file=path))
    return IniFile(path=path)
