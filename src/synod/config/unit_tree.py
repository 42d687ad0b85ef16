# SPDX-License-Identifier: LGPL-2.1-or-later
"""The unit directories at one moment, with a digest of each file: tells which units have changed.

Files are compared by their contents. Generators rewrite their files at every reload, and a file that rsync
or a package installs may have the size and the time of the file that it replaces. inotify would not tell
which changes a daemon-reload has seen.

The fallback drop-in is ignored. The agent writes it after it has read a unit, and it has no annotation.
"""

import os
import re
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import Final

from synod.config.dropins import UnitIndex
from synod.early.paths import DROPIN, FALLBACK, PARTS_FILE, PROBLEMS_FILE, UNITS_FILE
from synod.early.unit_names import split_name
from synod.early.unit_search import entries, is_generated
from synod.early.unit_syntax import FILE_BYTES_MAX

Versions = tuple[tuple[str, bytes], ...]
"""The files of a unit in the order in which they apply: the path of each, and a digest of its contents."""

_DERIVED: Final = tuple(f"/{name}" for name in (DROPIN, UNITS_FILE, PARTS_FILE, PROBLEMS_FILE))
"""The generator's files. They name an instance merely because it has a fallback drop-in."""
_WORD: Final = re.compile(rb"[\w:.\\@-]+")
"""A run of the characters that a unit name may have."""


class UnitTree:
    """Reads every file of an index. That takes 30 ms for 1,000 files; use a separate thread."""

    def __init__(self, index: UnitIndex) -> None:
        self.index: Final = index
        self._digests: dict[str, bytes] = {}
        self._real_directories: dict[str, str] = {}
        links = [(unit, *link) for unit, links in index.pulled_in.items() for link in links]
        self._named = {*index.aliases, *index.aliases.values(), *(other for *_, other in links)}
        for path in _paths(index):
            data = _contents(path)
            self._digests[path] = _digest(data)
            if not path.endswith(_DERIVED):
                self._named.add(path.rpartition("/")[2])
                words = _WORD.findall(data) if b"@" in data else ()
                self._named.update(word.decode() for word in words if b"@" in word)
        masks = [name for name, path in index.fragments.items() if path is None]
        self._named.update(masks)
        everything = (self._digests, masks, links, index.aliases, index.cluster_aliases)
        self.digest: Final = _digest(ascii(everything).encode())
        """Equal for two trees that have the same files, masks, aliases and links. Scopes do not count."""

    def versions(self, unit: str) -> Versions:
        """Return the files that systemd would load for a unit, as they were when the tree was read."""
        fragment, dropins = self.index.fragment_and_dropins(unit)
        paths = without_fallback([fragment, *dropins] if fragment else [])
        return tuple((self._real(path), self._digests.get(path, b"")) for path in paths)

    def versions_now(self, paths: Iterable[str]) -> Versions:
        """Read these files again, for a comparison with versions()."""
        return tuple((self._real(path), _digest(_contents(path))) for path in paths)

    def has_own_file(self, instance: str) -> bool:
        """Whether a template instance has a file that the others lack, and that Synod has not written."""
        own, (_, paths) = f"@{split_name(instance).instance}.", self.index.fragment_and_dropins(instance)
        dropins = (path for path in without_fallback(paths) if os.path.basename(path) != DROPIN)
        return instance in self.index.fragments or any(own in path.split("/")[-2] for path in dropins)

    def has_fallback(self, unit: str) -> bool:
        """Whether the agent has written a fallback drop-in for a unit. The generator's does not count."""
        places = self.index.dropin_files.get(unit, {})
        return any(FALLBACK in files and not is_generated(place) for place, files in places.items())

    def names(self, instance: str) -> bool:
        """Whether a template instance has a file of its own, or a link or the text of any file has its name.

        A name that results from a specifier is not found.
        """
        known = (name in self._named for name in self.index.names(instance))
        return self.has_own_file(instance) or any(known)

    def _real(self, path: str) -> str:
        """Resolve the directory of a path. On Debian 12, PID 1 reports /usr/lib as /lib."""
        directory, _, name = path.rpartition("/")
        if directory not in self._real_directories:
            is_known = path in self._digests
            self._real_directories[directory] = directory if is_known else os.path.realpath(directory)
        return f"{self._real_directories[directory]}/{name}"


def without_fallback(paths: Iterable[str]) -> list[str]:
    """Omit the fallback drop-in from the files of a unit."""
    return [path for path in paths if os.path.basename(path) != FALLBACK]


def _paths(index: UnitIndex) -> Iterator[str]:
    """Yield the files of an index. Every login has a scope, and no scope can be annotated."""
    yield from (path for name, path in index.fragments.items() if path and not name.endswith(".scope"))
    for stem, places in index.dropin_files.items():
        for directory, files in places.items() if not stem.endswith(".scope") else ():
            yield from (f"{directory}/{stem}.d/{file}" for file in files if file != FALLBACK)
    for place in map(str, index.unread):  # the linter reads them, and UNIT.upholds/ is among them
        yield place
        yield from (entry.path for _, entry in entries(place))


def _contents(path: str) -> bytes:
    """Return as much of a file as the parser accepts, or else a text that stands for the error."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
        try:
            return os.read(descriptor, min(os.fstat(descriptor).st_size, FILE_BYTES_MAX) + 1)
        finally:
            os.close(descriptor)
    except OSError as error:
        return b"\0error %d" % (error.errno or 0)


def _digest(data: bytes) -> bytes:
    return blake2b(data, digest_size=16).digest()
