# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds a unit's fragment, drop-ins, aliases and masks, by the rules of systemd.unit(5).

The first directory that contains a name wins. Drop-ins are sorted by file name, regardless of their
directory. A symlink to /dev/null or an empty file masks a unit. Paths are strings that include the root.

tests/early/test_systemd.py compares the results with those of systemd on generated trees.
"""

import posix

from synod.early.paths import CLUSTER_ALIASES
from synod.early.unit_names import (
    UNIT_TYPES,
    dropin_stems,
    instantiate,
    is_unit_name,
    may_alias,
    split_name,
    template_of,
)

SEARCH_PATH = (
    "etc/systemd/system.control",
    "run/systemd/system.control",
    "run/systemd/transient",
    "run/systemd/generator.early",
    "etc/systemd/system",
    "etc/systemd/system.attached",
    "run/systemd/system",
    "run/systemd/system.attached",
    "run/systemd/generator",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "run/systemd/generator.late",
)
"""Unit directories of the system manager below the root, highest precedence first."""

_HOPS_MAX = 8
_CHUNK_BYTES = 16384
# Without O_NONBLOCK a FIFO among the unit files would stop the boot.
_READ_FLAGS = posix.O_RDONLY | posix.O_CLOEXEC | posix.O_NONBLOCK


class UnitSearch:
    """An index of the names in unit directories. It opens no unit file, and skips unreadable directories."""

    def __init__(self, root: str, directories: list[str]) -> None:
        """Index the directories, which are given with the highest precedence first."""
        self.root, self.directories = root, directories
        self.fragments: dict[str, str | None] = {}
        """Name -> file, or None for a mask; see also mask_if_empty()."""
        self.aliases: dict[str, str] = {}
        """Alias -> the name that its symlink points to, which may be another alias."""
        self.dropin_files: dict[str, dict[str, list[str]]] = {}
        """Unit name or type -> unit directory -> the names of the drop-ins in its ``.d`` directory."""
        self.link_directories: dict[str, list[str]] = {}
        """Unit -> its ``.wants`` and ``.requires`` directories."""
        self.unread: list[str] = []
        """Files and drop-in directories that systemd ignores because of their names."""
        self.cluster_aliases = read_cluster_aliases(root)
        self._links: set[str] = set()
        for directory in directories:
            for name, entry in entries(directory):
                self._add(directory, name, entry)
        self._aliases_of: dict[str, list[str]] = {}
        for alias in self.aliases:
            self._aliases_of.setdefault(self.resolve(alias), []).append(alias)

    def resolve(self, name: str) -> str:
        """Follow aliases, and return the unit's own name."""
        for _ in range(_HOPS_MAX):
            other = name if name in self.fragments else _aliased(name, self.aliases)
            if other == name:
                break
            name = other
        return name

    def cluster_name(self, name: str) -> str:
        """Like resolve(), but a name without a file on this node may be an alias on other nodes."""
        name = self.resolve(name)
        return name if self._file_name(name) in self.fragments else _aliased(name, self.cluster_aliases)

    def names(self, unit: str) -> list[str]:
        """Return a unit's own name, followed by its aliases in sorted order."""
        found = set(self._aliases_of.get(unit, ()))
        for alias in self._aliases_of.get(self._file_name(unit), ()):
            # An alias of the template applies to each instance, unless that name stands for another unit.
            name = instantiate(alias, split_name(unit).instance)
            if self.resolve(name) == unit:
                found.add(name)
        return [unit, *sorted(found - {unit})]

    def fragment(self, unit: str) -> str | None:
        """Return the file of a unit or of its template; None if there is none or the unit is masked."""
        return self.fragments.get(self._file_name(unit))

    def is_masked(self, unit: str) -> bool:
        """Return whether a mask takes the place of the unit's fragment."""
        return self.fragments.get(self._file_name(unit), "") is None

    def mask_if_empty(self, name: str, size_bytes: int) -> None:
        """Record the size of a fragment. This is left to the caller, who may know it without a stat(2)."""
        if not size_bytes:
            self.fragments[name] = None

    def stems(self, unit: str) -> list[list[str]]:
        """Return the dropin_stems() of each name of a unit. A template stands for any of its instances."""
        return [dropin_stems(instantiate(name, "%i")) for name in self.names(unit)]

    def dropins(self, unit: str) -> list[str]:
        """Return a unit's drop-ins in the order in which they apply.

        If two aliases have a drop-in of the same name, systemd takes either. This takes that of the first.
        """
        chosen: dict[str, str] = {}
        # The drop-ins for a whole type come last: anything more specific overrides them, in any directory.
        for stems in (*self.stems(unit), [unit.rpartition(".")[2]]):
            if self.dropin_files.keys().isdisjoint(stems):
                continue
            for directory in self.directories:
                for stem in stems:
                    for file in self.dropin_files.get(stem, {}).get(directory, ()):
                        chosen.setdefault(file, f"{directory}/{stem}.d/{file}")
        return [chosen[file] for file in sorted(chosen)]

    def links_in(self, unit: str) -> list[tuple[str, str]]:
        """List ("wants" or "requires", other unit) for each link in UNIT.wants and UNIT.requires."""
        return [
            (path.rpartition(".")[2], name)
            for path in self.link_directories.get(unit, ())
            for name, _ in entries(path)
            if is_unit_name(name)
        ]

    def content_path(self, path: str) -> str:
        """Return the path to open for a fragment or drop-in. A link must not lead out of the root."""
        return follow(self.root, path) if self.root and path in self._links else path

    def _file_name(self, unit: str) -> str:
        return unit if unit in self.fragments else template_of(unit) or unit

    def _add(self, directory: str, name: str, entry: posix.DirEntry[str]) -> None:
        if is_unit_name(name):
            if name in self.fragments or name in self.aliases:
                return
            if entry.is_symlink():
                self._add_link(directory, name, entry.path)
            elif entry.is_file():
                self.fragments[name] = entry.path
            return
        stem, _, kind = name.rpartition(".")
        if kind == "d" and (is_unit_name(stem) or stem in UNIT_TYPES):
            self._add_dropins(directory, stem, entry.path)
        elif kind in ("wants", "requires") and is_unit_name(stem):
            self.link_directories.setdefault(stem, []).append(entry.path)
        else:
            self.unread.append(entry.path)

    def _add_dropins(self, directory: str, stem: str, path: str) -> None:
        files = self.dropin_files.setdefault(stem, {}).setdefault(directory, [])
        for name, entry in entries(path):
            if name.endswith(".conf") and name[0] != "." and not entry.is_dir(follow_symlinks=False):
                files.append(name)
                if entry.is_symlink():
                    self._links.add(entry.path)
            else:
                self.unread.append(entry.path)

    def _add_link(self, directory: str, name: str, path: str) -> None:
        if not (target := _link_text(path)):
            return
        parent, slash, other = target.rpartition("/")
        if other == "null" and is_dev_null(self.root, path):
            self.fragments[name] = None
        elif slash and not self._is_searched(directory, parent + slash):
            self.fragments[name] = path  # a linked unit file: only its content is elsewhere
            self._links.add(path)
        elif other != name and may_alias(name, other):
            self.aliases[name] = other

    def _is_searched(self, directory: str, parent: str) -> bool:
        """Return whether the directory part of a link's text leads into the search path."""
        path = parent if parent[0] == "/" else f"{directory.removeprefix(self.root)}/{parent}"
        # On Debian 12, "systemctl enable" makes aliases that point through the symlink /lib.
        return path.strip("/") in SEARCH_PATH or _real_path(self.root, path) in SEARCH_PATH


def entries(directory: str) -> list[tuple[str, posix.DirEntry[str]]]:
    """List (name, entry) for a directory, sorted; nothing if it cannot be read."""
    try:
        return sorted({entry.name: entry for entry in posix.scandir(directory)}.items())
    except OSError:
        return []


def read_file(path: str) -> bytes:
    """Return the contents of a file, without waiting for a FIFO. Raises OSError."""
    descriptor = posix.open(path, _READ_FLAGS)
    try:
        chunks = [posix.read(descriptor, _CHUNK_BYTES)]
        while len(chunks[-1]) == _CHUNK_BYTES:
            chunks.append(posix.read(descriptor, _CHUNK_BYTES))
        return b"".join(chunks)
    finally:
        posix.close(descriptor)


def read_lines(path: str) -> list[str]:
    """Return the stripped lines of an ASCII file; none if it cannot be read."""
    try:
        return [line.strip() for line in read_file(path).decode("ascii", "replace").splitlines()]
    except OSError:
        return []


def read_host(root: str) -> tuple[str, str]:
    """Return the host name and the machine id, each empty if unknown. The real root has the live name."""
    name = "".join(read_lines(root + "/etc/hostname")[:1]) if root else posix.uname().nodename
    return name, "".join(read_lines(root + "/etc/machine-id")[:1])


def read_cluster_aliases(root: str) -> dict[str, str]:
    """Return alias -> unit for the valid lines of CLUSTER_ALIASES; none if the file cannot be read."""
    pairs = (line.partition(" ") for line in read_lines(f"{root}/{CLUSTER_ALIASES}"))
    return {name: unit for name, _, unit in pairs if may_alias(name, unit)}


def is_generated(path: str) -> bool:
    """Return whether a path is in one of the output directories of the generators."""
    return "/run/systemd/generator" in path


def is_type_wide(path: str) -> bool:
    """Return whether a drop-in is for every unit of a type, as in ``service.d/x.conf``."""
    directory = path.rpartition("/")[0].rpartition("/")[2]
    return directory.endswith(".d") and directory[:-2] in UNIT_TYPES


def is_dev_null(root: str, path: str) -> bool:
    """Return whether the path is a symlink to /dev/null, on the host or below ``root``."""
    target = _link_text(path).removeprefix(root)
    if target and target[0] != "/":
        target = f"{path.removeprefix(root).rpartition('/')[0]}/{target}"
    return target == "/dev/null" or _real_path(root, target) == "dev/null"


def follow(root: str, path: str) -> str:
    """Follow symlinks in the last component of a path, as a system booted from ``root`` would."""
    for _ in range(_HOPS_MAX):
        if not (target := _link_text(path)):
            break
        path = root + target if target[0] == "/" else path[: path.rfind("/") + 1] + target
    return path


def _real_path(root: str, path: str) -> str:
    """Resolve the dots and symlinks in all components. Both paths are relative to ``root``."""
    done: list[str] = []
    rest, hops = path.split("/"), 0
    while rest:
        part = rest.pop(0)
        if part in ("", "."):
            continue
        if part == "..":
            del done[-1:]
        elif hops < _HOPS_MAX and (target := _link_text("/".join((root, *done, part)))):
            done, rest, hops = [] if target[0] == "/" else done, target.split("/") + rest, hops + 1
        else:
            done.append(part)
    return "/".join(done)


def _link_text(path: str) -> str:
    try:
        return posix.readlink(path)
    except OSError:
        return ""


def _aliased(name: str, aliases: dict[str, str]) -> str:
    """Follow one alias of a unit or of its template. Return the name itself if there is none."""
    other = aliases.get(name) or aliases.get(template_of(name) or "")
    return instantiate(other, split_name(name).instance) if other else name
