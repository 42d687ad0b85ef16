# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds dependencies in [Unit] that do not work because the other unit may run on another node.

systemd sees only the units of its own node. Optional dependencies and orderings in a package's unit files
are not reported unless the administrator has annotated that unit. Source: systemd.unit(5).
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from synod.base.ids import UnitName
from synod.config.finding import Finding, finding
from synod.config.keys import UNIT_KEYS
from synod.config.load import LoadedUnit, load_unit
from synod.config.verify.placement import colocations, follows
from synod.config.verify.view import View, at_annotation, eligible
from synod.early.gating import SECTION, STORAGE_TARGETS, is_own_unit
from synod.early.paths import DROPIN
from synod.early.unit_names import split_name

_ORDER: Final = ("After", "Before")
_NEEDS: Final = ("Requires", "Requisite", "BindsTo")
_KEYS: Final = (*_NEEDS, "Wants", "PartOf", *_ORDER)
_SAME_ORDER: Final = (*_ORDER, "AfterAny", "Serialize")
_WITH_FILES: Final = ("service", "socket", "target", "timer", "path")
"""The unit types that exist only if they have a file. systemd creates units of other types by itself."""
_VENDOR: Final = "usr/lib/systemd/system"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Line:
    """A dependency of ``unit`` on ``name`` in [Unit], and its position."""

    unit: LoadedUnit
    key: str
    name: str
    file: str
    line: int

    def finding(self, code: str, message: str, hint: str) -> Finding:
        text = f"[Unit] {self.key}={self.name} {message}"
        return finding(code, text, file=self.file, line=self.line, unit=self.unit.name, hint=hint)


def local_dependencies(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Check the unit's dependencies in [Unit] and the symlinks in its .requires directory."""
    if is_own_unit(unit.name):
        return
    for key in _KEYS:
        for name, file, assignment in unit.names("Unit", key, view.host):
            if unit.annotation and view.annotation(name) and file.path.endswith(f"/{DROPIN}"):
                continue  # a copy of the annotation as it was at the last reload
            line = _Line(unit=unit, key=key, name=name, file=file.path, line=assignment.line)
            yield from _judge(view, line)
    for kind, name in unit.pulled_in:
        if kind == "Requires" and unit.name not in STORAGE_TARGETS:  # the generator masks those links
            path = f"{unit.name}.requires/{name}"
            yield from _judge(view, _Line(unit=unit, key=kind, name=name, file=path, line=0))


def loose_services(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Report the services that an exclusive umbrella unit starts on every node, for lack of a gate."""
    spec = view.spec(unit.name)
    if unit.annotation is None or spec is None or not spec.is_exclusive or not unit.is_umbrella:
        return
    written = [name for key in ("Wants", *_NEEDS) for name, _, _ in unit.names("Unit", key, view.host)]
    for name in dict.fromkeys((*written, *(name for _, name in unit.pulled_in))):
        if not name.endswith(".service") or is_own_unit(name):
            continue
        other = view.units.get(UnitName(name)) or load_unit(view.index, name, view.host)
        whole = (one for key in ("PartOf", "BindsTo") for one, _, _ in other.names("Unit", key, view.host))
        is_part = unit.name in map(view.index.resolve, whole)
        if other.fragment is not None and other.annotation is None and not is_part:
            message = f"systemd starts {name} even on nodes where it skips this unit"
            hint = f"give that service PartOf={unit.name} in [Unit], or annotate it"
            yield at_annotation(unit.annotation, "not-a-part", message, hint=hint)


def _judge(view: View, line: _Line) -> Iterator[Finding]:
    unit, key, name = line.unit, line.key, view.index.resolve(line.name)
    is_packaged = line.file.startswith(f"{view.index.root / _VENDOR}/") and unit.annotation is None
    if _is_missing(view, name):
        if key in _NEEDS:
            message = "fails: that unit does not exist on this node"
            yield line.finding("only-elsewhere", message, f"move it to [{SECTION}]")
        elif not is_packaged and not _is_repeated(view, line):
            message = "has no effect: that unit does not exist on this node"
            yield line.finding("only-elsewhere", message, f"write it in [{SECTION}]")
        return
    theirs = view.spec(name)
    is_away = theirs is not None and view.node != "" and view.node not in (eligible(theirs) or (view.node,))
    is_everywhere = theirs is not None and not theirs.is_placed and not is_away
    if view.annotation(name) is None or is_everywhere or _are_together(view, unit.name, name):
        return
    if key in ("Requires", "Requisite"):
        hint = f"move it to [{SECTION}]" if unit.annotation else f"use BindsTo={name} and After={name}"
        message = f"is satisfied even on nodes where {name} is not placed and does not run"
        yield line.finding("local-requires", message, hint)
    elif unit.annotation is not None:
        yield from _between_nodes(view, line)
    elif is_away and not is_packaged and key in ("BindsTo", *_ORDER):
        what = "fails" if key == "BindsTo" else "has no effect"
        hint = f"annotate {unit.name}, and write it in [{SECTION}]"
        yield line.finding("only-elsewhere", f"{what}: {name} is not allowed on this node", hint)


def _between_nodes(view: View, line: _Line) -> Iterator[Finding]:
    """Check a local dependency between two annotated units that may run on different nodes."""
    if line.key == "BindsTo":
        message = f"lets the unit run only on the same node as {line.name}"
        yield line.finding("local-dependency", message, f"move it to [{SECTION}]")
    elif line.key != "Wants" and not _is_repeated(view, line):
        message = "applies only if both units run on the same node"
        hint = f"write it in [{SECTION}], or add ColocateWith={line.name}"
        yield line.finding("local-dependency", message, hint)


def _is_missing(view: View, name: str) -> bool:
    """Return whether a unit that annotations name is not on this node."""
    if name not in view.named or split_name(name).suffix not in _WITH_FILES:
        return False
    unit, files = view.units.get(UnitName(name)), view.index.find(name)
    return (unit is None or unit.fragment is None) and files.fragment is None and not files.is_masked


def _is_repeated(view: View, line: _Line) -> bool:
    """Return whether an annotation repeats this dependency of [Unit]."""
    if line.key not in _ORDER:
        return view.says(line.unit.name, UNIT_KEYS, line.name)
    return view.says(line.unit.name, _SAME_ORDER, line.name) or view.says(
        line.name, _SAME_ORDER, line.unit.name
    )


def _single_heads(view: View) -> int:
    """Return the set of the colocations() that run on a single node."""
    specs = filter(None, map(view.spec, view.units))
    return sum(
        view.once(colocations).bit(one.unit) for one in specs if one.instances == 1 or one.is_floating
    )


def _are_together(view: View, one: str, other: str) -> bool:
    """Return whether the annotations guarantee that two units run on the same node."""
    reach = view.once(colocations)
    has_common_head = reach.of(one) & reach.of(other) & view.once(_single_heads)
    if has_common_head or follows(view, one, other) or follows(view, other, one):
        return True
    specs = view.spec(one), view.spec(other)
    places = [eligible(spec) for spec in specs if spec is not None]
    return len(places) == 2 and places[0] == places[1] and len(places[0] or ()) == 1
