# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fail counts: how often a resource has failed on a node, ignoring expired failures.

The only input is the node attributes ``fail-count-RESOURCE#OPERATION_INTERVAL`` and the matching
``last-failure`` attributes. Source: Pacemaker's failcounts.c.
"""

import re
from collections.abc import Iterator

from synod.importers.cib.parse.dates import read_msec
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.status.history import Entry, Histories
from synod.planner.core.facts import Node
from synod.planner.core.scores import add, read_integer, read_score

_ATTRIBUTE = re.compile(r"(fail-count|last-failure)-(.+)#(.+_\d+)")
_NUMBERED = re.compile(r"(.+):\d+")


def without_number(name: str) -> str:
    """Return the name of an instance without its number."""
    found = _NUMBERED.fullmatch(name)
    return found[1] if found else name


class Failures:
    """Fail counts of all nodes, and those that are to be cleared."""

    def __init__(self, histories: Histories, seconds: int) -> None:
        """``seconds`` is the time of the plan, in seconds since 1970."""
        self._histories = histories
        self._seconds = seconds
        self._counts: dict[str, dict[str, list[tuple[str, int, int]]]] = {}
        self.cleared: dict[tuple[str, str], None] = {}

    def _read(self, node: Node) -> dict[str, list[tuple[str, int, int]]]:
        """Return a node's counts: name without instance number -> (name, count, time of last failure)."""
        found = self._counts.get(node.name)
        if found is None:
            found = self._counts[node.name] = {}
            for name, value in node.attributes.items():
                match = _ATTRIBUTE.fullmatch(name)
                if match is not None:
                    is_count = match[1] == "fail-count"
                    row = (
                        (match[2], read_score(value), 0) if is_count else (match[2], 0, read_integer(value))
                    )
                    found.setdefault(without_number(match[2]), []).append(row)
        return found

    def count(
        self, node: Node, one: Configured, entry: Entry | None = None, *, is_effective: bool = True
    ) -> int:
        """Return a resource's fail count on a node; with ``is_effective``, 0 if it has expired."""
        known = self._read(node)
        if not known:
            return 0
        facts = one.facts
        name = facts.history_name or facts.id
        total = last = 0
        for full, count, when in known.get(without_number(name), ()):
            if not facts.is_unique or full == name:
                total, last = add(total, count), max(last, when)
        if total > 0 and one.timeout_msec and self._blocks(node, one, entry):
            one.timeout_msec = 0
        is_old = bool(one.timeout_msec and last) and self._seconds > last + one.timeout_msec // 1000
        return 0 if is_effective and is_old else total

    def _blocks(self, node: Node, one: Configured, entry: Entry | None) -> bool:
        """Return whether a failed operation has on-fail=block; such a failure never expires."""
        name = one.facts.name
        for operation in one.operations:
            if operation.get("on-fail") != "block":
                continue
            interval = read_msec(operation.get("interval"))
            entries = self._histories.entries(node.name, name) if entry is None else (entry,)
            if any(
                self._is_failure(name, other)
                for other in entries
                if (other.task, other.interval) == (operation.get("name"), interval)
            ):
                return True
        return False

    @staticmethod
    def _is_failure(name: str, entry: Entry) -> bool:
        if entry.id == f"{name}_last_failure_0":
            return True
        return entry.id == f"{name}_{entry.task}_{entry.interval}" and entry.rc != entry.expected

    def clear(self, node: Node, one: Configured) -> None:
        """Clear the fail count of a resource on a node."""
        self.cleared[one.facts.id, node.name] = None

    def put_down(self, nodes: list[Node], all_of_them: Iterator[Configured]) -> None:
        """Store the effective fail counts in the primitives' facts, for the planner."""
        nodes = [node for node in nodes if self._read(node)]
        for one in all_of_them if nodes else ():
            if one.facts.children:
                continue
            for node in nodes:
                count = self.count(node, one)
                if count > 0 and (one.facts.id, node.name) not in self.cleared:
                    one.facts.failures[node.name] = count
