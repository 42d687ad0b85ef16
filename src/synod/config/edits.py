# SPDX-License-Identifier: LGPL-2.1-or-later
"""Computes how units would change if the given files replaced the installed files.

A unit file applies to the unit of the same name, and a drop-in to the unit that its directory names. A file
for a template or a prefix applies to all known units that match it.
"""

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import filterfalse
from pathlib import Path

from synod.base.errors import ConfigError, UsageError
from synod.base.ids import UnitName, is_unit_name
from synod.config.addresses import addresses_of, owners_among, with_owner
from synod.config.dropins import scan
from synod.config.finding import Severity
from synod.config.load import LoadedUnit, parse_unit
from synod.config.specifiers import Host
from synod.early.address.owner import Owner
from synod.early.unit_names import dropin_stems, is_prefix_name, split_name
from synod.model.spec import UnitSpec
from synod.model.unit_state import is_address


@dataclass(frozen=True, slots=True, kw_only=True)
class Edit:
    """The effect of the new files on a unit. ``spec`` is None if the unit would have no annotation."""

    unit: UnitName
    spec: UnitSpec | None
    was_annotated: bool
    may_run_plain: bool
    """Whether a node that lacks the files may have the unit without an annotation."""
    keys: tuple[str, ...]
    """The changed keys outside of [X-Synod], in the form ``[Service] ExecStart=``."""


def subject(path: Path) -> str:
    """Return the name of the unit, template or prefix to which a file applies.

    Raises UsageError if the file does not exist, or is named like neither a unit file nor a drop-in.
    """
    is_dropin = path.suffix == ".conf" and path.absolute().parent.suffix == ".d"
    name = path.absolute().parent.name.removesuffix(".d") if is_dropin else path.name
    if not path.is_file():
        raise UsageError(f"'{path}' is not a file")
    if not is_unit_name(name):
        raise UsageError(f"'{path}' is neither a unit file nor a drop-in UNIT.d/NAME.conf")
    return name


def edits(root: Path, files: Sequence[Path], known: Iterable[UnitName], host: Host) -> list[Edit]:
    """Compare each affected unit with and without the files. ``known`` lists the cluster's units.

    Raises UsageError as subject() does, and ConfigError if a resulting annotation has an error.
    """
    index = scan(root)
    host = replace(host, resolve=index.cluster_name)
    subjects = {one: index.resolve(subject(one)) if one.suffix == ".conf" else subject(one) for one in files}
    names = [UnitName(name) for name in subjects.values() if not is_prefix_name(name)]
    plain = [name for name in names if split_name(name).instance != ""]
    found: list[Edit] = []
    seen = dict.fromkeys((*plain, *known))
    # The addresses come last, because they take settings from their owners.
    queue, addresses = deque(filterfalse(is_address, seen)), deque(filter(is_address, seen))
    places: dict[str, list[int]] = {}
    for place, stem in enumerate(subjects.values()):
        places.setdefault(stem, []).append(place)
    paths = list(subjects)
    unnamed: set[UnitName] = set()  # the instances that these files are the first to name
    edited: dict[UnitName, LoadedUnit] = {}
    readdressed: dict[UnitName, None] = {}  # the addresses that an edited unit has or had
    owners: dict[UnitName, Owner] | None = None
    while queue or addresses:
        name = (queue or addresses).popleft()
        own = [
            paths[one]
            for one in sorted({one for stem in dropin_stems(name) for one in places.get(stem, ())})
        ]
        if not own and name not in unnamed and name not in readdressed:
            continue
        installed = index.find(name)
        fragment, dropins = installed.fragment, {path.name: path for path in installed.dropins}
        for path in own:
            if path.suffix == ".conf":
                dropins[path.name] = path
            else:
                fragment = path
        before = parse_unit(installed.fragment, installed.dropins, unit=name, host=host)
        after = parse_unit(fragment, [dropins[key] for key in sorted(dropins)], unit=name, host=host)
        if name in readdressed:
            owners = owners_among(edited.values()) if owners is None else owners
            after = with_owner(after, owners.get(name), host)
        edited[name] = after
        owners = None if addresses_of(after) else owners
        readdressed |= dict.fromkeys((*addresses_of(before), *addresses_of(after)))
        kept = [path for path in installed.dropins if dropins[path.name] not in own]
        rest = parse_unit(None if fragment in own else fragment, kept, unit=name, host=host)
        is_new = installed.fragment is None and fragment is not None
        edit = _compare(before, after, may_run_plain=rest.annotation is None and not is_new)
        if own or edit.spec is not None:
            found.append(edit)
        if edit.spec is not None and name not in unnamed:
            new = [one for one in edit.spec.named if split_name(one).instance and one not in seen]
            unnamed.update(new)
            seen |= dict.fromkeys(new)
            queue += filterfalse(is_address, new)
            addresses += filter(is_address, new)
    return found


def _compare(before: LoadedUnit, after: LoadedUnit, *, may_run_plain: bool) -> Edit:
    annotation = after.annotation
    for problem in annotation.findings if annotation is not None else ():
        if problem.severity is Severity.ERROR:
            raise ConfigError(f"{problem.file}:{problem.line}: {problem.message}; see: synodctl verify")
    old, new = _values(before), _values(after)
    return Edit(
        unit=after.name,
        spec=annotation.spec if annotation is not None else None,
        was_annotated=before.annotation is not None,
        may_run_plain=may_run_plain,
        keys=tuple(key for key in dict.fromkeys((*old, *new)) if old.get(key) != new.get(key)),
    )


def _values(unit: LoadedUnit) -> Mapping[str, list[str]]:
    """Return all assignments that systemd reads, by section and key."""
    found: dict[str, list[str]] = {}
    for file in unit.files:
        for one in file.assignments:
            if not one.section.startswith("X-"):
                found.setdefault(f"[{one.section}] {one.key}=", []).append(one.value)
    return found
