# SPDX-License-Identifier: LGPL-2.1-or-later
"""The result of importing a configuration that consists of several files."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Remark:
    """A feature that was changed or dropped, with its file and line."""

    file: str
    line: int
    what: str
    hint: str = ""


@dataclass(slots=True, kw_only=True)
class Result:
    """The translated files, the shell commands that go with them, and the differences in behaviour."""

    files: dict[str, str] = field(default_factory=dict)
    """Path -> text."""
    commands: list[str] = field(default_factory=list)
    changed: list[Remark] = field(default_factory=list)
    dropped: list[Remark] = field(default_factory=list)

    def normalize(self) -> None:
        """Remove repeated commands and remarks, and sort the remarks by position."""
        self.commands = list(dict.fromkeys(self.commands))
        self.changed, self.dropped = sorted(set(self.changed)), sorted(set(self.dropped))
