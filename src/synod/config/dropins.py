# SPDX-License-Identifier: LGPL-2.1-or-later
"""The unit files below a root, as pathlib's paths. early/unit_search.py has the rules that find them."""

import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from synod.early import unit_search
from synod.early.unit_names import is_prefix_name, is_unit_name, template_of
from synod.early.unit_search import SEARCH_PATH, UnitSearch


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitFiles:
    """The files of one unit; ``fragment`` is None when there are only drop-ins."""

    name: str
    fragment: Path | None
    dropins: tuple[Path, ...]
    names: tuple[str, ...]
    """The unit's own name, followed by its aliases in sorted order."""
    is_masked: bool


class UnitIndex:
    """An index of the unit directories, which is never modified. UnitSearch describes the attributes."""

    def __init__(self, root: Path, directories: tuple[Path, ...]) -> None:
        self.root, self.directories = root, directories
        self._search = search = UnitSearch(root_prefix(root), [str(one) for one in directories])
        for name, path in search.fragments.items():
            if path is not None:
                with suppress(OSError):
                    search.mask_if_empty(name, os.stat(search.content_path(path)).st_size)
        self.fragments, self.dropin_files = search.fragments, search.dropin_files
        self.aliases, self.cluster_aliases = search.aliases, search.cluster_aliases
        self.resolve, self.cluster_name = search.resolve, search.cluster_name
        self.is_masked = search.is_masked
        self.unread = [Path(path) for path in search.unread]
        self.pulled_in = {
            unit: [(kind.title(), other) for kind, other in search.links_in(unit)]
            for unit in search.link_directories
        }
        """Unit -> ("Wants" or "Requires", other unit) for each link in its .wants or .requires directory."""
        self.enabled = frozenset(other for edges in self.pulled_in.values() for _, other in edges)
        """The units that such a link names."""

    def find(self, name: str) -> UnitFiles:
        """Return the files of a unit; the name may be an alias or an instance of a template."""
        unit = self.resolve(name)
        fragment, dropins = self.fragment_and_dropins(name)
        return UnitFiles(
            name=unit,
            fragment=Path(fragment) if fragment else None,
            dropins=tuple(map(Path, dropins)),
            names=self.names(name),
            is_masked=self._search.is_masked(unit),
        )

    def fragment_and_dropins(self, name: str) -> tuple[str | None, list[str]]:
        """Return the paths of find() as strings, for a daemon; host/paths.py says why."""
        unit = self.resolve(name)
        return self._search.fragment(unit) or None, list(self._search.dropins(unit))

    def names(self, name: str) -> tuple[str, ...]:
        """Return the own name of a unit, followed by its aliases in sorted order."""
        return tuple(self._search.names(self.resolve(name)))

    def unit_names(self) -> tuple[str, ...]:
        """Return the sorted names of all units that have a file or drop-in; no aliases, prefixes or types.

        Templates are included. An instance is included if a file, a drop-in or a symlink names it.
        """
        stems = (stem for stem in self.dropin_files if is_unit_name(stem) and not is_prefix_name(stem))
        linked = filter(template_of, self.enabled)
        return tuple(sorted(set(map(self.resolve, (*self.fragments, *stems, *linked)))))


def scan(root: Path) -> UnitIndex:
    """Index the unit directories below a root, skipping those that are missing or unreadable."""
    root = root.absolute()
    return UnitIndex(root, tuple(root / name for name in SEARCH_PATH))


def follow(root: Path, path: Path) -> Path:
    """Follow symlinks in the last component of a path, as a system booted from ``root`` would."""
    return Path(unit_search.follow(root_prefix(root), str(path)))


def root_prefix(root: Path) -> str:
    """Return a root in the form that synod.early takes."""
    return str(root).rstrip("/")
