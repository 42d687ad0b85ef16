# SPDX-License-Identifier: LGPL-2.1-or-later
"""Builds the graph of local and annotated orderings between all units, and finds its cycles.

The graph includes the implicit orderings of systemd.unit(5), systemd.target(5), systemd.service(5) and
related pages, because an annotated unit waits for the agent, which waits for the basic system. A cycle is
reported only if an annotation causes one of its orderings; systemd breaks other cycles itself.
"""

from collections import Counter, deque
from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from synod.base.ids import UnitName
from synod.base.walks import components
from synod.config.load import LoadedUnit
from synod.config.specifiers import Host
from synod.early.gating import STORAGE_TARGETS, STORAGE_TYPES, is_own_unit
from synod.early.paths import DROPIN
from synod.early.unit_names import split_name
from synod.early.unit_search import is_generated
from synod.early.unit_syntax import parse_boolean

ANCHOR: Final = UnitName("synod.target")
"""Every annotated unit and every part is ordered after this target, and the target after the agent."""
SEARCHES_MAX: Final = 50
"""How many edges of units that reach each other get a search for their cycle. Each may visit all of them."""

_IMPLICIT_AFTER: Final[Mapping[str, tuple[str, ...]]] = {
    "service": ("sysinit.target", "basic.target"),
    "socket": ("sysinit.target",),
    "timer": ("sysinit.target",),
    "path": ("sysinit.target",),
}
_IMPLICIT_BEFORE: Final[Mapping[str, tuple[str, ...]]] = {
    "socket": ("sockets.target",),
    "timer": ("timers.target",),
    "path": ("paths.target",),
    "swap": ("swap.target",),
    "automount": ("local-fs.target",),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Edge:
    """``later`` does not start before ``earlier`` is up. ``file`` is empty for an implicit ordering."""

    later: str
    earlier: str
    file: str = ""
    line: int = 0
    is_annotated: bool = False


def order(units: Mapping[UnitName, LoadedUnit], host: Host, *, is_of_stops: bool = False) -> list[Edge]:
    """Return every ordering between the units, in order of their names.

    With ``is_of_stops``, each After= of an annotation is left out that its StopAfter= reverses.
    """
    found: dict[tuple[str, str], Edge] = {}
    parts = _parts(units, host)
    gated = {*parts, *(name for name, unit in units.items() if unit.annotation is not None)}
    for name in sorted(units):
        unit = units[name]
        own = (parts[name],) if name in parts else _annotated(unit, is_of_stops=is_of_stops)
        for edge in (*own, *_written(unit, gated, host), *_implicit(unit, units, gated, host)):
            kept = found.get((edge.later, edge.earlier))
            if edge.later != edge.earlier and (
                kept is None or (edge.is_annotated and not kept.is_annotated)
            ):
                found[edge.later, edge.earlier] = edge
    return list(found.values())


def ordered_with(unit: LoadedUnit, host: Host) -> list[str]:
    """List the names that order() may relate to an annotated unit because of its files or its type."""
    kind, keys = split_name(unit.name).suffix, ("After", "Before", "Wants", "Requires", "BindsTo")
    implicit = (*_IMPLICIT_AFTER.get(kind, ()), *_IMPLICIT_BEFORE.get(kind, ()), *_mount_target(unit, kind))
    written = (name for key in keys for name in _names(unit, key, host))
    return [ANCHOR, *implicit, *written, *(name for _, name in unit.pulled_in)]


def cycles(edges: list[Edge]) -> Iterator[tuple[Edge, ...]]:
    """Yield a shortest cycle through each annotated edge that is in a cycle, once for each set of units.

    In each strongly connected component, this is limited to the first SEARCHES_MAX of those edges.
    """
    onward = _onward(edges)
    component = _components(onward)
    seen: dict[tuple[str, ...], bool] = {}
    searches: Counter[int] = Counter()
    for edge in edges:
        if not edge.is_annotated or component.get(edge.later) != component.get(edge.earlier, -1):
            continue
        searches[component[edge.later]] += 1
        if searches[component[edge.later]] > SEARCHES_MAX:
            continue
        circle = (edge, *_path(onward, component, edge.earlier, edge.later))
        members = tuple(sorted(step.later for step in circle))
        if not seen.setdefault(members, False):
            seen[members] = True
            yield circle


def without_exit(edges: list[Edge], choices: list[list[Edge]]) -> list[Edge]:
    """Return the edges of those choices whose alternatives all lead back to the unit that has the choice.

    A choice lists the edges of a key such as RequiresAny=, of which a single one has to be satisfied.
    """
    while choices:
        chosen = [edge for choice in choices for edge in choice]
        component = _components(_onward([*edges, *chosen]))
        left = [one for one in choices if all(component[e.later] == component[e.earlier] for e in one)]
        if len(left) == len(choices):
            return chosen
        choices = left
    return []


def _onward(edges: list[Edge]) -> dict[str, list[Edge]]:
    onward: dict[str, list[Edge]] = {}
    for edge in edges:
        onward.setdefault(edge.later, []).append(edge)
    return onward


def _annotated(unit: LoadedUnit, *, is_of_stops: bool) -> Iterator[Edge]:
    if unit.annotation is None:
        return
    origin = unit.annotation
    yield Edge(later=unit.name, earlier=ANCHOR, file=origin.file, line=origin.line, is_annotated=True)
    reversed_names = [mention.value for mention in origin.of("StopAfter") if is_of_stops]
    for mention in (one for one in origin.of("After") if one.value not in reversed_names):
        yield Edge(
            later=unit.name, earlier=mention.value, file=mention.file, line=mention.line, is_annotated=True
        )
    for mention in origin.of("Before"):
        yield Edge(
            later=mention.value, earlier=unit.name, file=mention.file, line=mention.line, is_annotated=True
        )


def _parts(units: Mapping[UnitName, LoadedUnit], host: Host) -> dict[str, Edge]:
    """Map each part of an exclusive unit (docs/safety.md, 2.6) to its ordering after the agent.

    A part whose files do not name its owner is known only from the drop-in of the generator's last run.
    """
    tied: dict[str, list[Edge]] = {}
    generated: dict[str, Edge] = {}
    for unit in (unit for unit in units.values() if unit.annotation is None and not is_own_unit(unit.name)):
        for key in ("PartOf", "BindsTo", "After"):
            for name, file, assignment in unit.names("Unit", key, host):
                edge = Edge(
                    later=unit.name, earlier=ANCHOR, file=file.path, line=assignment.line, is_annotated=True
                )
                if key != "After":
                    tied.setdefault(name, []).append(edge)
                elif name == ANCHOR and file.path.endswith(f"/{DROPIN}"):
                    generated[unit.name] = edge
    specs = ((name, unit.annotation.spec) for name, unit in units.items() if unit.annotation is not None)
    owners: list[str] = [name for name, spec in specs if spec is not None and spec.is_exclusive]
    found: dict[str, Edge] = {}
    for owner in owners:
        new = {edge.later: edge for edge in tied.get(owner, ()) if edge.later not in found}
        found |= new
        owners += new
    return generated | found


def _written(unit: LoadedUnit, gated: Container[str], host: Host) -> Iterator[Edge]:
    for key in ("After", "Before"):
        for name, file, assignment in unit.names("Unit", key, host):
            later, earlier = (unit.name, name) if key == "After" else (name, unit.name)
            if unit.annotation is not None and name in gated and file.path.endswith(f"/{DROPIN}"):
                continue  # a copy of the annotation as it was at the last reload
            # The next reload replaces a file made from /etc/fstab with a copy that lacks this ordering.
            if not (earlier in gated and later in STORAGE_TARGETS and is_generated(file.path)):
                yield Edge(later=later, earlier=earlier, file=file.path, line=assignment.line)


def _implicit(
    unit: LoadedUnit, units: Mapping[UnitName, LoadedUnit], gated: Container[str], host: Host
) -> Iterator[Edge]:
    if not _has_default_dependencies(unit, gated):
        return
    kind = split_name(unit.name).suffix
    for name in _IMPLICIT_AFTER.get(kind, ()):
        yield Edge(later=unit.name, earlier=name)
    for name in (*_IMPLICIT_BEFORE.get(kind, ()), *_mount_target(unit, kind)):
        yield Edge(later=name, earlier=unit.name)
    if kind != "target":
        return
    pulled = [name for key in ("Wants", "Requires", "BindsTo") for name in _names(unit, key, host)]
    later = _names(unit, "Before", host)
    for name in (*pulled, *(other for _, other in unit.pulled_in)):
        other = units.get(UnitName(name))
        # As in systemd: not if either unit has DefaultDependencies=no, or the opposite order is given.
        if other is None or name in later or not _has_default_dependencies(other, gated):
            continue
        earlier = (*_names(other, "After", host), *_IMPLICIT_AFTER.get(split_name(name).suffix, ()))
        if unit.name not in earlier:
            yield Edge(later=unit.name, earlier=name)


def _names(unit: LoadedUnit, key: str, host: Host) -> tuple[str, ...]:
    return tuple(name for name, _, _ in unit.names("Unit", key, host))


def _has_default_dependencies(unit: LoadedUnit, gated: Container[str]) -> bool:
    """Return whether systemd adds its default dependencies to the unit.

    The generator turns them off for gated units of the types that the boot would otherwise wait for.
    """
    if unit.name in gated and split_name(unit.name).suffix in ("socket", "path", *STORAGE_TYPES):
        return False
    return parse_boolean(unit.value("Unit", "DefaultDependencies")) is not False


def _mount_target(unit: LoadedUnit, kind: str) -> tuple[str, ...]:
    """Return the target that waits for a mount unit, if any."""
    if kind != "mount":
        return ()
    options = unit.value("Mount", "Options").split(",")
    if "nofail" in options:
        return ()
    is_remote = "_netdev" in options or unit.value("Mount", "Type").startswith(
        ("nfs", "cifs", "ceph", "gluster")
    )
    return ("remote-fs.target",) if is_remote else ("local-fs.target",)


def _path(
    onward: Mapping[str, list[Edge]], component: Mapping[str, int], start: str, end: str
) -> list[Edge]:
    """Return a shortest path between two units of the same strongly connected component."""
    came_by: dict[str, Edge] = {}
    queue = deque([start])
    while queue and end not in came_by:
        for edge in onward.get(queue.popleft(), ()):
            if (
                edge.earlier not in came_by
                and edge.earlier != start
                and component[edge.earlier] == component[start]
            ):
                came_by[edge.earlier] = edge
                queue.append(edge.earlier)
    steps: list[Edge] = []
    while end != start:
        steps.append(came_by[end])
        end = steps[-1].later
    return steps[::-1]


def _components(onward: Mapping[str, list[Edge]]) -> dict[str, int]:
    """Map each unit to the number of its strongly connected component."""
    return components(onward, lambda name: [edge.earlier for edge in onward.get(name, ())])
