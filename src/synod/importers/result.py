# SPDX-License-Identifier: LGPL-2.1-or-later
"""The result of importing a configuration."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Remark:
    """A feature that was not translated exactly, with its file and line."""

    file: str
    line: int
    what: str
    hint: str = ""


@dataclass(slots=True, kw_only=True)
class Result:
    """The translated files, the shell commands that go with them, and the differences in behaviour."""

    files: dict[str, str] = field(default_factory=dict)
    """Path -> text."""
    private: set[str] = field(default_factory=set)
    """The paths of the files that may contain passwords."""
    commands: list[str] = field(default_factory=list)
    changed: list[Remark] = field(default_factory=list)
    dropped: list[Remark] = field(default_factory=list)
    differs: list[Remark] = field(default_factory=list)
    """Where the simulated units do not run as the source's resources would; see comparison.py."""
    incomplete: list[Remark] = field(default_factory=list)
    """What the administrator has to write or to decide."""

    def report(self) -> dict[str, list[Remark]]:
        """Return the remarks by their kind. The most important kind is last."""
        return {
            "changed": self.changed,
            "dropped": self.dropped,
            "differs": self.differs,
            "incomplete": self.incomplete,
        }

    def normalize(self) -> None:
        """Remove repeated commands and remarks, and sort the remarks by position."""
        self.commands = list(dict.fromkeys(self.commands))
        for remarks in self.report().values():
            remarks[:] = sorted(set(remarks))
