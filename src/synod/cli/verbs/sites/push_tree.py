# SPDX-License-Identifier: LGPL-2.1-or-later
"""A temporary copy of this site's unit files, and which of them belong to a ticket.

The publisher and the receiver select the files by the same rule. So a receiver that gets the ticket pushes
back exactly what it has received.
"""

import os
import re
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from synod.base.errors import ConfigError, RefusedError
from synod.base.ids import NodeName, UnitName
from synod.config.dropins import scan
from synod.config.load import LoadedUnit, parse_unit
from synod.config.secrets import private_part
from synod.config.settings import load_host
from synod.config.verify.view import SAMPLE_INSTANCE
from synod.early import unit_syntax
from synod.early.gating import is_own_unit
from synod.host.paths import Paths
from synod.host.unit_files import differing, path_of
from synod.model.files.names import SITE_VARIABLES, is_quadlet, is_site_file, name_problem
from synod.model.files.store import Files
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState


class Tree:
    """The units below a root. A template appears as its instance SAMPLE_INSTANCE, and masks are ignored."""

    def __init__(self, paths: Paths, named: Iterable[str]) -> None:
        """``named`` adds the instances of templates that no file names."""
        self.paths = paths
        self.units: dict[str, LoadedUnit] = {}
        self._shared: dict[str, LoadedUnit] = {}
        """The same units without this site's own drop-ins."""
        index, quadlets = scan(paths.root), dict(_quadlets(paths))
        host = replace(load_host(paths.root), resolve=index.cluster_name)
        for name in dict.fromkeys((*index.unit_names(), *quadlets, *named)):
            found = index.find(name.replace("@.", f"@{SAMPLE_INSTANCE}."))
            unit, fragment = UnitName(found.name), quadlets.get(name, found.fragment)
            dropins = sorted(Path(f"{fragment}.d").glob("*.conf")) if name in quadlets else []
            dropins += [path for path in found.dropins if not path.name.startswith("zzzz-synod")]
            loaded = parse_unit(fragment, dropins, unit=unit, host=host)
            if is_own_unit(unit) or is_quadlet(Path(loaded.value("Unit", "SourcePath")).name):
                continue  # Quadlet's output may be that of a file which this tree lacks
            shared = [path for path in dropins if not is_site_file(self._name_of(path))]
            self.units[unit] = self._shared[unit] = loaded
            if shared != dropins:
                self._shared[unit] = parse_unit(fragment, shared, unit=unit, host=host)

    def dependents(self, *tickets: str, has_site_files: bool = False) -> list[str]:
        """List the units that name one of the tickets, and those that cannot start without such a unit."""
        needed_by: dict[str, list[str]] = {}
        for name, unit in (self.units if has_site_files else self._shared).items():
            wholes = (whole for key in ("PartOf", "BindsTo") for whole, _, _ in unit.names("Unit", key))
            for other in wholes if unit.annotation is None else needs(unit.annotation.spec):
                needed_by.setdefault(other, []).append(name)
        queue = [f"Ticket={ticket}" for ticket in tickets]
        for other in queue:
            queue += needed_by.pop(other, ())
        return sorted(set(queue[len(tickets) :]))

    def files(self, units: Iterable[str], *, of_site: bool = False) -> dict[str, bytes]:
        """Return the units' files in /etc by name: those that are pushed, or else this site's own."""
        paths = (Path(file.path) for unit in units if unit in self.units for file in self.units[unit].files)
        named = ((self._name_of(path), path) for path in paths if path.is_file())
        return {name: path.read_bytes() for name, path in named if name and is_site_file(name) == of_site}

    def content(self, name: str) -> bytes | None:
        """Return the content of a file, or None if it does not exist."""
        path = path_of(self.paths, name)
        return path.read_bytes() if path.is_file() else None

    def variables(self) -> dict[str, str]:
        """Return the assignments of site.env, with their quotes."""
        text = (self.content(SITE_VARIABLES) or b"").decode(errors="replace")
        return dict(re.findall(r"^[ \t]*(\w+)[ \t]*=(.*)$", text, re.MULTILINE))

    def site_values(self, units: Iterable[str]) -> dict[str, str]:
        """Return this site's variables and the settings() of its own drop-ins, without private values."""
        variables = {f"{SITE_VARIABLES}: {name}": value for name, value in self.variables().items()}
        values = variables | settings(self.files(units, of_site=True))
        return {
            key: "(private)" if is_private(key.partition(": ")[0]) else one for key, one in values.items()
        }

    def require_units(self, state: ClusterState, tickets: Sequence[str]) -> None:
        """Raise RefusedError if a unit of the tickets is missing or invalid, and so would seem removed."""
        providers = {*self.dependents(*tickets), *(f"Ticket={ticket}" for ticket in tickets)}
        for name, row in state.rows.items():
            if row.reports and providers & needs(row.spec):
                annotation = self.units[name].annotation if name in self.units else None
                if annotation is None or annotation.spec is None:
                    raise RefusedError(
                        f"not every node has valid files for '{name}'; use: synodctl apply --all-nodes"
                    )

    def _name_of(self, path: Path) -> str:
        for directory in self.paths.local_units, self.paths.quadlets:
            if (name := str(path).removeprefix(f"{directory}/")) != str(path):
                return "" if name_problem(name) else name
        return ""


def is_private(name: str) -> bool:
    """Return whether this node's installed file is private, so that no other site may see its values."""
    return private_part(path_of(Paths.from_environment(), name)) is not None


def needs(spec: UnitSpec | None) -> set[str]:
    """Return what a unit cannot start without: other units, and tickets as ``Ticket=NAME``."""
    if spec is None:
        return set()
    providers = {*spec.requires, *spec.requisite, *spec.binds_to}.intersection(spec.after)
    return {*providers, *(f"Ticket={ticket}" for ticket in spec.tickets)}


def settings(files: Mapping[str, bytes]) -> dict[str, str]:
    """Return ``FILE: [SECTION] KEY`` -> value. The values of a repeated key are joined."""
    found: dict[str, list[str]] = {}
    for name, content in files.items():
        for one in unit_syntax.parse(content, name).assignments:
            found.setdefault(f"{name}: [{one.section}] {one.key}", []).append(one.value)
    return {key: "; ".join(values) for key, values in found.items()}


def differences(one: Mapping[str, str], other: Mapping[str, str]) -> Iterator[tuple[str, str, str]]:
    """Yield each key whose values differ, with both values in quotes or as "unset"."""
    for key in sorted({*one, *other}):
        if one.get(key) != other.get(key):
            first, second = (f"'{values[key]}'" if key in values else "unset" for values in (one, other))
            yield key, first, second


def modified(state: ClusterState, here: NodeName, names: Iterable[str]) -> dict[str, NodeName]:
    """Return those of the distributed files that were changed on a node by hand, with that node."""
    stored = {name: state.files.contents[name] for name in names if name in state.files.contents}
    found: dict[str, NodeName] = {}
    for node, row in state.nodes.items():
        known = state.files.on(node)
        if row.is_worker and not known.report.is_refusing:
            other = differing(Paths.from_environment(), stored) if node == here else known.report.differing
            found |= {name: node for name in other if name in stored and name not in known.pending}
    return found


@contextmanager
def staged(state: ClusterState, here: NodeName, changes: Files, named: Iterable[str] = ()) -> Iterator[Tree]:
    """Yield this node's files, overridden by the distributed files and then by ``changes``."""
    real = Paths.from_environment()
    files = {**dict.fromkeys(state.files.on(here).pending), **state.files.contents, **changes}
    with TemporaryDirectory(prefix="synodctl-") as directory:
        paths = Paths(root=Path(directory))
        _link(real.root, paths.root)
        for name, content in files.items():
            path = path_of(paths, name)
            _make_private(path.parent, paths.root)
            path.unlink(missing_ok=True)
            if content is not None:
                path.write_bytes(content)
        try:
            yield Tree(paths, (*(unit for unit, row in state.rows.items() if row.reports), *named))
        except ConfigError as error:
            raise ConfigError(str(error).replace(directory, "")) from None


def _make_private(directory: Path, root: Path) -> None:
    """Replace each symbolic link on the way to a directory, so that no write can reach the real files."""
    if directory == root:
        return
    _make_private(directory.parent, root)
    if directory.is_symlink():
        source = directory.resolve()
        directory.unlink()
        directory.mkdir()
        _link(source, directory)
    directory.mkdir(exist_ok=True)


def _link(source: Path, target: Path) -> None:
    """Give ``target`` the entries of ``source``. Unit files are copied, because a link is an alias."""
    for entry in source.iterdir() if source.is_dir() else ():
        is_read = not name_problem(entry.name) or entry.suffix == ".conf"
        if entry.is_symlink() or (is_read and entry.is_file() and os.access(entry, os.R_OK)):
            shutil.copyfile(entry, target / entry.name, follow_symlinks=False)
        else:
            (target / entry.name).symlink_to(entry)


def _quadlets(paths: Paths) -> Iterator[tuple[str, Path]]:
    """Yield each Quadlet file with the name of its service; see podman-systemd.unit(5)."""
    for path in sorted(paths.quadlets.glob("*")):
        if is_quadlet(path.name) and path.is_file():
            name = path.stem if path.suffix in (".container", ".kube") else f"{path.stem}-{path.suffix[1:]}"
            lines = unit_syntax.parse(path.read_bytes(), path.name).assignments
            name = next((one.value for one in lines if one.key == "ServiceName"), name)
            if "/" not in name and not name_problem(f"{name}.service"):
                yield f"{name}.service", path
