# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl verify``: checks the annotations on this machine, without an agent or a running systemd.

This module selects and loads the units. The other modules of the package contain the checks, by subject.
``finding.CODES`` lists the possible findings.

An error keeps an annotated unit from starting, so the agent must know the errors before it starts any unit.
They are therefore limited to what the files of the annotated units show; see errors().
"""

import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from synod.base.ids import UnitName, is_unit_name
from synod.base.usec import Usec
from synod.config.addresses import addresses_of, owners_among, with_owner
from synod.config.annotation import Mention, defect
from synod.config.dropins import UnitIndex, scan
from synod.config.finding import Finding, Severity, finding
from synod.config.keys import UNIT_KEYS
from synod.config.load import LoadedUnit, load_unit, parse_unit
from synod.config.ocf import is_role, resource_of
from synod.config.settings import load_host
from synod.config.specifiers import Host
from synod.config.verify import limits
from synod.config.verify.addresses import Networks, foreign_networks, host_of, shared_addresses
from synod.config.verify.dependencies import circles, edges
from synod.config.verify.files import (
    gate_removed,
    generated_units,
    generator_run,
    ignored_files,
    intended,
    misplaced_priority,
    not_gated,
    type_wide,
)
from synod.config.verify.graph import ordered_with
from synod.config.verify.local import local_dependencies, loose_services
from synod.config.verify.names import missing_program, strange_nodes
from synod.config.verify.nfs import lost_locks
from synod.config.verify.ocf import resource, unsupported_agent
from synod.config.verify.placement import placement
from synod.config.verify.secrets import exposed_secrets
from synod.config.verify.settings import provider, settings
from synod.config.verify.shared_disks import shared_disk
from synod.config.verify.stop import SHIPPED_TEMPLATES, slow_stop
from synod.config.verify.triggers import not_enabled, triggers
from synod.config.verify.view import SAMPLE_INSTANCE, View, at_annotation
from synod.early.paths import DROPIN
from synod.early.unit_names import split_name, template_of
from synod.model.unit_state import is_address

_NAMED_INSTANCES_MAX: Final = 2 * (limits.LIMITS.annotated_units + limits.LIMITS.addresses)
"""Through %i, a template can name ever more instances of itself. So many are certainly above a limit."""


def verify(
    root: Path = Path("/"),
    files: Sequence[Path] | None = None,
    *,
    stop_usec: Usec | None = None,
    extra_check: Callable[[LoadedUnit], Iterator[Finding]] | None = None,
    members: Collection[str] = (),
    programs: Path | None = None,
    networks: Networks | None = None,
    cluster: Callable[[], limits.Graph] = dict,
) -> list[Finding]:
    """Check all units below a root, or only the given files in the context of those units.

    With ``files``, findings about other units are omitted, except for cycles that include a unit of the
    files.
    ``stop_usec`` is the time that this node's lease leaves for a stop, or None if it needs no watchdog.
    ``extra_check`` is called for each unit; it is for a check that runs programs.
    ``members`` are the cluster's nodes, if known. ``programs`` is the root of this node's programs, if any.
    ``networks`` asks the cluster for those of its nodes. The findings are sorted by file and line.

    If ``files`` exceed the limits of a cluster, that is an error, and nothing else is checked. Only then
    ``cluster`` is asked for the units of all nodes, which may include those of the files.
    """
    host, run = load_host(root), generator_run(root)
    index, findings = index_of(root)
    host = replace(host, resolve=index.cluster_name)
    units = _load_installed(index, host)
    if files is None:
        _complete(units, index, host)
        subjects = dict.fromkeys(units)
        findings += filter(None, [limits.excess(limits.graph_of_units(units.values()))])
    else:
        installed = dict(units)
        subjects = dict.fromkeys(
            name for path in files for name in _insert(path, index, units, host, findings)
        )
        subjects |= dict.fromkeys(one for name in subjects for one in addresses_of(units[name]))
        _complete(units, index, host)
        subjects = {name: None for name in subjects if name in units}
        if limits.excess(after := limits.graph_of_units(units.values())):
            _complete(installed, index, host)
            before, others = limits.graph_of_units(installed.values()), cluster()
            elsewhere = {name: named for name, named in others.items() if name not in subjects}
            if refusal := limits.growth({**others, **before}, {**elsewhere, **after}):
                return [replace(refusal, severity=Severity.ERROR)]
    view = _view(units, index, host)
    for name in subjects:
        findings += _confined(_check(view, units[name]), name)
        findings += _confined(extra_check(units[name]), name) if extra_check else ()
        findings += _confined(strange_nodes(units[name], members), name) if members else ()
        if programs is not None and (files is not None or view.may_run_here(name)):
            findings += _confined(missing_program(units[name], host, programs), name)
        if programs == Path("/"):
            findings += _confined(foreign_networks(view, units[name], networks), name)
    findings += _confined(circles(view, subjects))
    if stop_usec is not None:
        findings += (one for name in subjects for one in _confined(slow_stop(view, units[name], stop_usec)))
    if files is None:
        findings += (*_confined(type_wide(index)), *_confined(ignored_files(index, host)))
        findings += _not_gated(index, host, run) or ()
    return _in_order(findings)


def unknown_nodes(root: Path, files: Sequence[Path], members: Collection[str]) -> list[Finding]:
    """Return only what verify() finds for these files with the help of ``members``."""
    index, findings = index_of(root)
    host = replace(load_host(root), resolve=index.cluster_name)
    units: dict[UnitName, LoadedUnit] = {}
    names = (
        {name for path in files for name in _insert(path, index, units, host, findings)} if members else ()
    )
    return _in_order(one for name in names for one in _confined(strange_nodes(units[name], members), name))


def _in_order(findings: Iterable[Finding]) -> list[Finding]:
    return sorted(dict.fromkeys(findings), key=lambda one: (one.file, one.line, one.unit, one.code))


def errors(units: Mapping[UnitName, LoadedUnit], index: UnitIndex, host: Host) -> dict[UnitName, Finding]:
    """Return the first error that verify() finds for each of these units, which the generator has gated."""
    view = _view(units, index, host)
    found = [one for unit in units.values() for one in _confined(_check_strictly(view, unit), unit.name)]
    return _first_errors([*found, *_confined(circles(view, units))])


def related_names(unit: LoadedUnit, host: Host) -> frozenset[UnitName]:
    """Return the names through which a unit can affect the errors() of other units, or they affect its own.

    A check that follows any other name must add it here, because incremental.py checks no other unit.
    """
    names = [mention.value for _, mention in _mentions([unit])]
    names += map(host_of, addresses_of(unit))
    names += [resource_of(unit.name)] if is_role(unit.name) else []
    with contextlib.suppress(Exception):  # errors() reports it (docs/safety.md, 4.12)
        names += ordered_with(unit, host)
    return frozenset(map(UnitName, names))


def ungated_errors(index: UnitIndex, host: Host, run: int | None) -> dict[UnitName, Finding] | None:
    """Return the errors of the units that the generator could not gate; None if that is unknown.

    ``run`` is the generator_run() from before the index was made.
    """
    found = _not_gated(index, host, run)
    return None if found is None else _first_errors([*found, *_confined(ignored_files(index, host))])


def _first_errors(found: Sequence[Finding]) -> dict[UnitName, Finding]:
    serious = (one for one in reversed(found) if one.unit and one.severity is Severity.ERROR)
    return {UnitName(one.unit): one for one in serious}


def _confined(check: Iterator[Finding], unit: str = "") -> Iterator[Finding]:
    """Run a check. An unexpected error becomes a finding, so that other units are not affected."""
    try:
        yield from check
    except Exception as error:  # noqa: BLE001 (docs/safety.md, 4.12)
        yield defect(error, unit=unit)


def index_of(root: Path) -> tuple[UnitIndex, list[Finding]]:
    """Index the unit directories. After an unexpected error, return an empty index and a finding.

    The error concerns no particular unit, so the agent goes on with the checks that need no index.
    """
    try:
        return scan(root), []
    except Exception as error:  # noqa: BLE001 (docs/safety.md, 4.12)
        return UnitIndex(root.absolute(), ()), [defect(error, unit="")]


def _not_gated(index: UnitIndex, host: Host, run: int | None) -> list[Finding] | None:
    """Return the findings of not_gated(); None if a daemon-reload was rewriting the generated files."""
    found = [one for name in generated_units(index) for one in _confined(not_gated(index, name, host))]
    return found if run is not None and run == generator_run(index.root) else None


def _view(units: Mapping[UnitName, LoadedUnit], index: UnitIndex, host: Host) -> View:
    named: dict[str, list[tuple[UnitName, str]]] = {}
    pairs: dict[str, list[tuple[UnitName, str]]] = {}
    for unit, mention in _mentions(units.values()):
        named.setdefault(mention.value, []).append((unit, mention.key))
        pairs.setdefault(mention.key, []).append((unit, mention.value))
    pairs["Address"] = [(unit.name, name) for unit in units.values() for name in addresses_of(unit)]
    return View(units=units, index=index, host=host, named=named, pairs=pairs)


def load_all(index: UnitIndex, host: Host) -> dict[UnitName, LoadedUnit]:
    """Load all units, and the instances that they name. An unused template gets SAMPLE_INSTANCE."""
    units = _load_installed(index, host)
    _complete(units, index, host)
    return units


def _load_installed(index: UnitIndex, host: Host) -> dict[UnitName, LoadedUnit]:
    names = dict.fromkeys(index.unit_names())
    used = set(map(template_of, names))
    for name in tuple(names):
        parts = split_name(name)
        if parts.instance == "":
            del names[name]
            is_as_shipped = name in SHIPPED_TEMPLATES and not _has_own_dropins(index, name)
            if name not in used and not is_as_shipped:
                names[f"{parts.prefix}@{SAMPLE_INSTANCE}.{parts.suffix}"] = None
    loaded = (load_unit(index, name, host) for name in sorted(names))
    return {unit.name: unit for unit in loaded}


def _complete(units: dict[UnitName, LoadedUnit], index: UnitIndex, host: Host) -> None:
    """Load the instances that the units name, and give each address the settings of its present owner."""
    named, left = list(units), _NAMED_INSTANCES_MAX
    while named:
        found = _instances_named_by((units[name] for name in named), index)
        named = [name for name in found if name not in units][:left]
        units |= {name: load_unit(index, name, host) for name in named}
        left -= len(named)
    owners = owners_among(units.values())
    for name in filter(is_address, list(units)):
        units[name] = with_owner(units[name], owners.get(name), host)


def _has_own_dropins(index: UnitIndex, name: str) -> bool:
    """Return whether a unit has drop-ins other than those that the generator and the agent write."""
    return any(not path.name.startswith(DROPIN.removesuffix(".conf")) for path in index.find(name).dropins)


def _instances_named_by(units: Iterable[LoadedUnit], index: UnitIndex) -> Iterator[UnitName]:
    """Yield the instances that an annotation names and whose unit file or template is installed."""
    for name in dict.fromkeys(mention.value for _, mention in _mentions(units)):
        if split_name(name).instance and index.resolve(name) == name and index.find(name).fragment:
            yield UnitName(name)


def _mentions(units: Iterable[LoadedUnit]) -> Iterator[tuple[UnitName, Mention]]:
    """Yield (unit, mention) for each place where an annotation names another unit."""
    for unit in units:
        for mention in unit.annotation.mentions if unit.annotation is not None else ():
            if mention.key in UNIT_KEYS:
                yield unit.name, mention


def _insert(
    path: Path, index: UnitIndex, units: dict[UnitName, LoadedUnit], host: Host, findings: list[Finding]
) -> Iterator[UnitName]:
    """Load a file in place of the installed file of that name, and yield the unit that it belongs to."""
    path = path.absolute()
    if not path.is_file():
        findings.append(finding("unreadable", "no such file", file=str(path)))
        return
    is_dropin = path.suffix == ".conf" and path.parent.suffix == ".d"
    stem = path.parent.name.removesuffix(".d") if is_dropin else path.name
    if not is_unit_name(stem):
        message = "neither a unit file nor a drop-in of a unit"
        findings.append(finding("unreadable", message, file=str(path), hint=intended(path)[1]))
        return
    parts = split_name(stem)
    name = f"{parts.prefix}@{SAMPLE_INSTANCE}.{parts.suffix}" if parts.instance == "" else stem
    name = index.resolve(name) if is_dropin else name
    known = units.get(UnitName(name)) or load_unit(index, name, host)
    fragment = Path(known.fragment.path) if known.fragment else None
    dropins = [Path(dropin.path) for dropin in known.dropins]
    if is_dropin:
        others = [dropin for dropin in dropins if dropin.name != path.name]
        dropins = sorted([*others, path], key=lambda dropin: dropin.name)
    else:
        fragment = path
    unit = parse_unit(fragment, dropins, unit=UnitName(name), host=host)
    units[unit.name] = unit
    yield unit.name


def _check_strictly(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Run the checks that can find an error, except that for cycles. They need only the annotated units."""
    yield from unit.findings
    yield from resource(view, unit)
    annotation = unit.annotation
    if annotation is not None:
        yield from annotation.findings
        yield from shared_addresses(view, unit, annotation)
        yield from placement(view, unit, annotation)
        yield from settings(view, unit, annotation)
        yield from gate_removed(unit)
        yield from lost_locks(view, annotation)


def _check(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Yield all findings for a unit, except cycles."""
    yield from _check_strictly(view, unit)
    yield from misplaced_priority(unit)
    yield from unsupported_agent(unit)
    yield from exposed_secrets(unit)
    annotation = unit.annotation
    if annotation is not None:
        if unit.fragment is None and not unit.is_masked:
            message = "annotated by a drop-in, but this node has no unit file of that name"
            hint = view.similar(unit.name)
            yield at_annotation(annotation, "no-fragment", message, hint=hint)
        yield from edges(view, unit, annotation)
        yield from loose_services(view, unit)
        yield from provider(view, unit)
        yield from not_enabled(view, unit)
        yield from shared_disk(view, unit)
    yield from local_dependencies(view, unit)
    yield from triggers(view, unit)


def has_errors(findings: Iterable[Finding]) -> bool:
    """Return whether one of the findings is an error."""
    return any(found.severity is Severity.ERROR for found in findings)
