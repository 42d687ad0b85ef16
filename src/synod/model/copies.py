# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which of the two copies of a replicated device have all acknowledged writes (docs/safety.md, 4.17).

The marks are the values of the attribute copy-NAME. ocf/drbd/ proposes them.

Invariants:

1. Only a node whose own copy may be promoted marks its peer as stale. The test and the mark are one entry,
   so at most one side of a broken link continues.
2. While any copy is current, only its node marks another copy as current, and only if no mark has been
   committed since it looked at its kernel.

DRBD's handler local-io-error is not used, because the other disk acknowledges writes while it runs.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import NodeName
from synod.base.ocf import Mark, Role
from synod.model.attributes import ATTRIBUTES_MAX, COPY_PREFIX
from synod.model.ocf import MarkCopies, ReportCopy, Resource
from synod.model.rows import NodeRow

VOLUMES_MAX: Final = 64
TEXT_LENGTH_MAX: Final = 512
"""The limits of a report, which the state keeps."""


@dataclass(frozen=True, slots=True)
class Copies:
    """The copies of one resource. It is valid until the resource changes."""

    resource: Resource
    nodes: Mapping[NodeName, NodeRow]

    @property
    def attribute(self) -> str:
        """The name of the attribute that has a node's mark."""
        return COPY_PREFIX + self.resource.name

    @property
    def is_tracked(self) -> bool:
        """Whether any node has ever reported or marked a copy."""
        return bool(self.resource.copies or self.resource.mark_serial)

    @property
    def current(self) -> list[NodeName]:
        """The nodes whose copies are marked as current."""
        return [name for name in self.nodes if self.mark_of(name) == Mark.CURRENT]

    def mark_of(self, node: NodeName) -> str | None:
        """Return a node's mark, which an administrator may have set to any value."""
        return self.nodes[node].attribute(self.attribute)

    def has_all_writes(self, node: NodeName) -> bool:
        """Whether the marks call a node's copy current. Before the first mark, only DRBD can tell."""
        mark = self.mark_of(node)
        return mark == Mark.CURRENT or (mark is None and not self.resource.mark_serial and not self.current)

    def is_unconfirmed(self, node: NodeName) -> bool:
        """Whether a node's disk may have failed after its last mark, which only its peer can tell."""
        return any(one.node == node and one.is_unconfirmed for one in self.resource.copies)

    def may_promote(self, node: NodeName) -> bool:
        """Whether the marks and the reports let a node be promoted."""
        is_known = self.has_all_writes(node) and not self.is_unconfirmed(node)
        return not self.is_tracked or (is_known and not self._awaits_equal_sizes)

    @property
    def _awaits_equal_sizes(self) -> bool:
        """DRBD uses the smaller size without a word. That is a mistake, unless a copy has been in use."""
        return not self.resource.mark_serial and not self.current and bool(self.size_difference)

    @property
    def size_difference(self) -> str:
        """Describe the first volume whose backing devices differ in size; "" if there is none."""
        reports = [one for one in self.resource.copies if one.volumes]
        for volumes in zip(*(one.volumes for one in reports), strict=False):
            if len({one.size_bytes for one in volumes} - {0}) > 1:
                sizes = (
                    f"{one.backing} on '{report.node}' has {one.size_bytes} bytes"
                    for one, report in zip(volumes, reports, strict=True)
                )
                return f"the backing devices of {volumes[0].device} differ in size: {', '.join(sizes)}"
        return ""

    def peers_of(self, node: NodeName) -> list[NodeName]:
        """List the other nodes on which the resource runs."""
        running = (one.node for one in self.resource.instances if one.report.role is not Role.STOPPED)
        return [name for name in running if name != node]

    def with_report(self, command: ReportCopy) -> Resource | str:
        """Return the resource with a node's report, or the reason for a refusal."""
        texts = [command.trouble, *(text for one in command.volumes for text in (one.device, one.backing))]
        if len(command.volumes) > VOLUMES_MAX or max(map(len, texts)) > TEXT_LENGTH_MAX:
            return "the report is too long"
        if not all(map(str.isprintable, texts)):
            return "the report is not printable"
        others = [one for one in self.resource.copies if one.node != command.node]
        reports = sorted([*others, replace(command, boot="")], key=lambda one: one.node)
        return replace(self.resource, copies=tuple(reports))

    def marks_after(self, command: MarkCopies) -> dict[NodeName, Mark] | str:
        """Return the marks that a command sets, or the reason for its refusal."""
        marks = self._marks_after(command)
        for row in () if isinstance(marks, str) else map(self.nodes.__getitem__, marks):
            if self.attribute not in row.attributes and len(row.attributes) >= ATTRIBUTES_MAX:
                return f"'{row.name}' already has the maximum of {ATTRIBUTES_MAX} attributes"
        return marks

    def _marks_after(self, command: MarkCopies) -> dict[NodeName, Mark] | str:
        sender = command.node
        holders = dict.fromkeys([*(one.node for one in self.resource.instances), *self.current])
        if command.mark is Mark.SPLIT_BRAIN:
            # Either copy may have acknowledged writes. Only a primary that is serving clients stays.
            serving = [one.node for one in self.resource.instances if one.report.role is Role.PROMOTED]
            return {
                name: Mark.CURRENT if name in serving and self.has_all_writes(name) else Mark.SPLIT_BRAIN
                for name in holders
            }
        if not self.has_all_writes(sender) and (command.mark is Mark.STALE or self.current):
            mark = self.mark_of(sender) or "not set"
            return f"the copy on '{sender}' may lack acknowledged writes ({self.attribute} is {mark})"
        if command.mark is Mark.STALE:
            others = [name for name in holders if self.mark_of(name) != Mark.SPLIT_BRAIN]
            return dict.fromkeys(others, Mark.STALE) | {sender: Mark.CURRENT}
        if command.serial != self.resource.mark_serial:
            return "another mark has been committed meanwhile"
        peers, reported = self.peers_of(sender), [one.node for one in self.resource.copies]
        if len(peers) != 1 or peers[0] not in reported:
            return f"the peer of '{sender}' is unknown"
        if self._awaits_equal_sizes:
            return self.size_difference
        return dict.fromkeys((sender, *peers), Mark.CURRENT)
