# SPDX-License-Identifier: LGPL-2.1-or-later
"""Configurations of voters and learners, and the single-server changes between them.

A change affects a single server, because the majorities of two configurations that differ in one voter
always overlap (dissertation, chapter 4). A configuration takes effect when its entry is appended, so a
truncation reverts it. Every configuration entry carries the complete configuration and not a difference. A
node with only part of the log therefore cannot compute a configuration that never existed.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum

from synod.base.ids import Index, NodeName
from synod.log.protocol.timing import VOTERS_MAX


class Operation(Enum):
    """A single-server membership change."""

    ADD_LEARNER = "add-learner"
    PROMOTE = "promote"
    DEMOTE = "demote"
    REMOVE = "remove"


@dataclass(frozen=True, slots=True, kw_only=True)
class Configuration:
    """The members of the log. Build it with of(), which sorts the names."""

    voters: tuple[NodeName, ...] = ()
    """The members that vote and count towards a commit, sorted."""

    learners: tuple[NodeName, ...] = ()
    """The members that only receive entries, sorted."""

    @classmethod
    def of(cls, *, voters: Iterable[NodeName] = (), learners: Iterable[NodeName] = ()) -> "Configuration":
        """Build a configuration from names in any order."""
        return cls(voters=tuple(sorted(voters)), learners=tuple(sorted(learners)))

    @property
    def members(self) -> tuple[NodeName, ...]:
        """Voters, then learners."""
        return self.voters + self.learners

    @property
    def is_valid(self) -> bool:
        """Whether the names are sorted and unique, and there are at most VOTERS_MAX voters."""
        names = self.members
        is_sorted = self == Configuration.of(voters=self.voters, learners=self.learners)
        return is_sorted and len(set(names)) == len(names) and len(self.voters) <= VOTERS_MAX

    def refusal(self, operation: Operation, node: NodeName) -> str | None:
        """Return why the change is impossible, or None."""
        match operation:
            case Operation.ADD_LEARNER if node in self.members:
                return f"'{node}' is already a member"
            case Operation.PROMOTE if node not in self.learners:
                return f"'{node}' is not a learner"
            case Operation.PROMOTE if len(self.voters) >= VOTERS_MAX:
                return f"there are already {VOTERS_MAX} voters; demote a voter first"
            case Operation.DEMOTE if node not in self.voters:
                return f"'{node}' is not a voter"
            case Operation.REMOVE if node not in self.members:
                return f"'{node}' is not a member"
            case Operation.DEMOTE | Operation.REMOVE if self.voters == (node,):
                return f"'{node}' is the last voter"
        return None

    def changed(self, operation: Operation, node: NodeName) -> "Configuration":
        """Return the configuration after a change for which refusal() is None."""
        voters = [name for name in self.voters if name != node]
        learners = [name for name in self.learners if name != node]
        match operation:
            case Operation.ADD_LEARNER | Operation.DEMOTE:
                learners.append(node)
            case Operation.PROMOTE:
                voters.append(node)
            case Operation.REMOVE:
                pass
        return Configuration.of(voters=voters, learners=learners)


class Views:
    """The distinct configurations in the log, with the index of each. The newest is in effect."""

    def __init__(self, base: Configuration, base_index: Index) -> None:
        self._views: list[tuple[Index, Configuration]] = [(base_index, base)]

    @property
    def current(self) -> Configuration:
        """The configuration in effect, committed or not."""
        return self._views[-1][1]

    @property
    def changed_at(self) -> Index:
        """The index of the newest entry that changed the configuration and did not just repeat it."""
        return self._views[-1][0]

    def at(self, index: Index) -> Configuration:
        """Return the configuration as of ``index``."""
        return next((view for begin, view in reversed(self._views) if begin <= index), self._views[0][1])

    def voter_index(self, name: NodeName) -> Index:
        """Return the index of the newest configuration in which a node votes, or 0."""
        return next((begin for begin, view in reversed(self._views) if name in view.voters), Index(0))

    def open_after(self, index: Index) -> tuple[Configuration, ...]:
        """Return the configuration as of ``index``, followed by all later configurations."""
        if self.changed_at <= index:
            return (self.current,)
        open_views: list[Configuration] = []
        for begin, view in reversed(self._views):
            open_views.append(view)
            if begin <= index:
                break
        return tuple(reversed(open_views))

    def append(self, index: Index, configuration: Configuration) -> None:
        """Put a configuration into effect, unless it equals the current configuration."""
        if configuration != self.current:
            self._views.append((index, configuration))

    def truncate(self, index: Index) -> None:
        """Revert every configuration at ``index`` or later."""
        while self._views[-1][0] >= index and len(self._views) > 1:
            self._views.pop()

    def forget(self, index: Index) -> None:
        """Drop the configurations that were replaced at or before ``index``."""
        while len(self._views) > 1 and self._views[1][0] <= index:
            del self._views[0]
