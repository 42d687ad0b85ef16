# SPDX-License-Identifier: LGPL-2.1-or-later
"""The unit files that the generator sees, and the units that a file may affect."""

from synod.early.gating import HEADER, STORAGE_TYPES, flaws, has_clue
from synod.early.paths import MEMBER
from synod.early.unit_names import UNIT_TYPES, instantiate, is_template, split_name, template_of
from synod.early.unit_search import SEARCH_PATH, UnitSearch, is_generated, read_file, read_host, read_lines
from synod.early.unit_syntax import IniFile, parse

TAG = HEADER.encode()
STORAGE_SUFFIXES = tuple("." + kind for kind in STORAGE_TYPES)


class Tree(UnitSearch):
    """The unit directories below a root, with the contents of their files.

    A search for bytes only selects the units to look at. All files of such a unit are parsed.
    """

    def __init__(self, root: str, preview: str = "") -> None:
        """Read all files. ``preview`` stands for the directories that other generators are still writing."""
        directories = []
        for directory in SEARCH_PATH:
            if not is_generated("/" + directory):
                directories.append(f"{root}/{directory}")
            elif preview and directory.endswith("/generator"):
                directories.append(preview)
        super().__init__(root, directories)
        self.preview = preview
        self.host_name, self.machine_id = read_host(root)
        self.node = "".join(read_lines(f"{root}/{MEMBER}")[1:2])  # the host may have been renamed since
        self.problems: list[str] = []
        self.contents: dict[str, bytes] = {}
        self.tagged: dict[str, str] = {}
        """Name or stem -> path, for the files that contain TAG, or are meant to."""
        self.attached: dict[str, str] = {}
        """Name or stem -> path, for the files that may make their unit a part of another."""
        self.has_gated_storage = False
        """Whether a mount, automount or swap may be annotated or a part."""
        self._parsed: dict[str, IniFile] = {}
        for name, path in self.fragments.items():
            if path and (data := self._load(name, path)) is not None:
                self.mask_if_empty(name, len(data))
        for stem, places in self.dropin_files.items():
            for directory, files in places.items():
                for file in files:
                    self._load(stem, f"{directory}/{stem}.d/{file}")

    def problem(self, path: str, line: int, unit: str, reason: str) -> None:
        """Add a line to synod-problems. ``line`` is 0 and ``unit`` is empty where they do not apply."""
        place = path[len(self.root) :] + (":" + str(line) if line else "")
        self.problems.append(place + ": " + (unit + ": " if unit else "") + reason)

    def is_previewed(self, unit: str) -> bool:
        """Return whether another generator writes the unit's fragment."""
        return self.fragments.get(unit) == self.preview + "/" + unit

    def paths(self, unit: str) -> list[str]:
        """Return the files of a unit in the order in which they apply."""
        fragment = self.fragment(unit)
        return [fragment, *self.dropins(unit)] if fragment else self.dropins(unit)

    def parse(self, path: str) -> IniFile:
        """Parse a file once. A file that could not be read is empty."""
        if path not in self._parsed:
            self._parsed[path] = parse(self.contents.get(path, b""), path)
        return self._parsed[path]

    def affected(self, stems: dict[str, str]) -> list[str]:
        """Return the units, templates and prefixes to which these files (stem -> path) may apply, sorted.

        That includes the matching units with files of their own, which may differ from a template or prefix.
        """
        known, names = self._known_names(), set()
        for stem, path in stems.items():
            if stem in UNIT_TYPES:
                self.problem(path, 0, "", "[X-Synod] cannot be given to all units of a type; ignored")
                continue
            names.add(stem)
            if split_name(stem).prefix.endswith("-"):
                names.update(_with_prefix(stem, known))
        units = set(map(self.resolve, names))
        for name in known:
            if template := template_of(name):
                unit = self.resolve(name)
                if template in names or template_of(unit) in units:
                    units.add(unit)
                # If the template is an alias, a file of this name takes the alias from the other instance.
                if self.resolve(template) in units:
                    units.add(self.resolve(instantiate(self.resolve(template), split_name(name).instance)))
        return sorted(units)

    def _known_names(self) -> list[str]:
        """List the names that have files of their own, also by a directory such as ``a-@i.service.d``."""
        stems = [stem for stem, places in self.dropin_files.items() if any(places.values())]
        known = [*self.fragments, *(name for name in self.aliases if self.resolve(name) != name), *stems]
        for stem in stems:
            if "-@" in stem:
                templates = filter(is_template, _with_prefix(stem, known))
                known += [instantiate(name, split_name(stem).instance) for name in templates]
        return known

    def _load(self, name: str, path: str) -> bytes | None:
        try:
            data = self.contents[path] = read_file(self.content_path(path))
        except (FileNotFoundError, NotADirectoryError):
            return None
        except OSError as error:
            self.problem(path, 0, "", str(error.strerror))
            return None
        # The operator "in" is slower than find(), because it first tries its operand as a number.
        is_tagged = data.find(TAG) >= 0 or (has_clue(data) and bool(flaws(self.parse(path))))
        is_storage = name.endswith(STORAGE_SUFFIXES)
        is_tied = data.find(b"PartOf") >= 0 or data.find(b"BindsTo") >= 0
        if is_tagged:
            self.tagged[name] = path
        if is_storage and (is_tied or is_tagged):
            self.has_gated_storage = True
        if (is_tied or is_storage) and data and name not in UNIT_TYPES:
            self.attached[name] = path
        return data


def _with_prefix(stem: str, names: list[str]) -> list[str]:
    parts = split_name(stem)
    return [name for name in names if name.startswith(parts.prefix) and name.endswith("." + parts.suffix)]
