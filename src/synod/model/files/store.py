# SPDX-License-Identifier: LGPL-2.1-or-later
"""The distributed files in the replicated state, and how far each node has installed them.

Invariant 1: the store has only valid names (names.py). A command changes all of its files or none.
Invariant 2: a name that a command sets or removes is *pending* on a node until the node reports that it has
    installed its latest version. On a node that joins later, every stored name is pending.
Invariant 3: a node changes only pending files. A later local change is reported, and not undone.

Source: docs/decisions/configuration.md.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import NodeName
from synod.model.files.aliases import ReportNames
from synod.model.files.names import name_problem

CHANGE_BYTES_MAX: Final = 512 << 10
"""The maximum size of one command's files. They must fit into a log entry, and in base64 into a request."""
STORE_BYTES_MAX: Final = 2 << 20
"""The maximum size of the store. Every snapshot, and every checksum of the state, includes it."""
FILES_MAX: Final = 2000
"""The maximum number of stored files. A report that names all of them must fit into a log entry."""
ERROR_LENGTH_MAX: Final = 1000
"""The maximum length of a node's error message, in characters."""

Files = Mapping[str, bytes | None]
"""Name -> the content of the file, or None if the file is removed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FileChange:
    """The new content of a file; None removes the file."""

    name: str
    content: bytes | None


@dataclass(frozen=True, slots=True, kw_only=True)
class SetFiles:
    """Stores or removes files. The nodes install each of them, even if the store has its content already."""

    TAG = 39
    LEVEL = 1

    changes: tuple[FileChange, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportFiles:
    """Reports that a node has installed and loaded its pending files, except those in ``differing``.

    After an error, all of them stay pending.
    """

    TAG = 40
    LEVEL = 1

    node: NodeName
    revision: int
    """The revision that the node worked from. The report is refused if the store has changed since."""
    differing: tuple[str, ...] = ()
    """The stored or pending names whose file on the node is not as in the store."""
    error: str = ""
    is_refusing: bool = False
    """Whether the node has AcceptFiles=no."""


FilesCommand = SetFiles | ReportFiles | ReportNames


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeFiles:
    """A node's pending names, and its last report."""

    pending: tuple[str, ...]
    report: ReportFiles
    since: int = 0
    """The index of the first SetFiles after that report; 0 if the node joined after it."""

    @property
    def masked(self) -> list[str]:
        """The pending names that the node has skipped, because it masks their units."""
        if self.since or self.report.error or self.report.is_refusing:
            return []
        return [name for name in self.pending if name in self.report.differing]


@dataclass(slots=True, kw_only=True)
class FileStore:
    """The files that ``synodctl apply --all-nodes`` has distributed."""

    contents: dict[str, bytes] = field(default_factory=dict)
    revision: int = 0
    """The index of the last SetFiles; 0 if there was none."""
    nodes: dict[NodeName, NodeFiles] = field(default_factory=dict)
    names: Mapping[NodeName, ReportNames] = field(default_factory=dict)
    """Each node's aliases and templates. A change replaces the mapping, so that the agent notices it."""
    subscriptions: dict[str, tuple[str, tuple[str, ...]]] = field(default_factory=dict)
    """Site -> the authority and the tickets of its Subscribe. pushes.py owns this and the next fields."""
    last_pushes: dict[str, tuple[str, int, int]] = field(default_factory=dict)
    """Ticket -> the publisher, the tenure and the serial number of its last RecordPush."""
    versions: dict[str, tuple[bytes, ...]] = field(default_factory=dict)
    """Ticket -> the file versions of that command."""

    def on(self, node: NodeName) -> NodeFiles:
        """Return the progress of a node."""
        known = self.nodes.get(node)
        return known or NodeFiles(pending=tuple(self.contents), report=ReportFiles(node=node, revision=0))

    def is_due(self, node: NodeName) -> bool:
        """Whether a node has not reported on the latest revision yet."""
        known = self.nodes.get(node)
        return self.revision != (known.report.revision if known is not None else 0)

    def has_missed(self, node: NodeName, registered_at: int) -> bool:
        """Whether a node has yet to handle a change from before its registration at that log index."""
        return self.is_due(node) and self.on(node).since < registered_at

    def forget(self, node: NodeName) -> None:
        """Drop the reports of an earlier member with this name."""
        self.nodes.pop(node, None)
        self.names = {name: report for name, report in self.names.items() if name != node}

    def apply(self, command: FilesCommand, receivers: Iterable[NodeName], index: int) -> str:
        """Apply a command; return why it is refused, or "". ``receivers`` are the nodes that get files."""
        if isinstance(command, SetFiles):
            return self._set({one.name: one.content for one in command.changes}, receivers, index)
        if command.node not in receivers:
            return f"'{command.node}' runs no units"
        if isinstance(command, ReportFiles):
            return self._report(command)
        if not command.is_valid:
            return "the report has an invalid unit name, or too many names"
        self.names = {**self.names, command.node: command}
        return ""

    def _set(self, files: Files, receivers: Iterable[NodeName], index: int) -> str:
        contents = {name: data for name, data in {**self.contents, **files}.items() if data is not None}
        if problem := change_problem(files):
            return problem
        if len(contents) > FILES_MAX or _size(contents) > STORE_BYTES_MAX:
            return (
                f"the cluster stores at most {FILES_MAX} files and {STORE_BYTES_MAX >> 20} MiB; "
                "remove unused files with: synodctl revert --full UNIT"
            )
        before = {node: self.on(node) for node in receivers}
        self.nodes = {
            node: NodeFiles(
                pending=tuple(dict.fromkeys((*known.pending, *files))),
                report=known.report,
                since=known.since if self.is_due(node) else index,
            )
            for node, known in before.items()
        }
        self.contents, self.revision = contents, index
        return ""

    def _report(self, report: ReportFiles) -> str:
        if report.revision != self.revision:
            return f"the report is for revision {report.revision} of the files, not {self.revision}"
        if len(report.error) > ERROR_LENGTH_MAX or len(report.differing) > FILES_MAX:
            return "the report is too long"
        skipped = set(report.differing)
        pending = tuple(name for name in self.on(report.node).pending if report.error or name in skipped)
        self.nodes[report.node] = NodeFiles(pending=pending, report=report)
        return ""


def change_problem(files: Files) -> str:
    """Return why the files cannot be set in one command, whatever the store has; "" if they can."""
    if len(files) > FILES_MAX or _size(files) > CHANGE_BYTES_MAX:
        return f"these are more than {FILES_MAX} files or {CHANGE_BYTES_MAX >> 10} KiB; apply them in parts"
    return next(filter(None, map(name_problem, files)), "")


def _size(files: Files) -> int:
    return sum(len(name) + len(data or b"") for name, data in files.items())
