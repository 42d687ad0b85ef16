# SPDX-License-Identifier: LGPL-2.1-or-later
"""Operation histories: parses their entries, orders them by age, and indexes them by node and resource."""

from collections.abc import Iterator
from functools import cmp_to_key
from typing import Final

from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.members import states
from synod.planner.core.scores import read_integer

OK: Final = 0
NOT_RUNNING: Final = 7
PROMOTED: Final = 8
FAILED_PROMOTED: Final = 9
NOT_INSTALLED: Final = 5
INVALID: Final = 2
UNKNOWN: Final = 193
DEGRADED: Final = {190: OK, 191: PROMOTED}

PENDING: Final = -1
DONE: Final = 0
CANCELLED: Final = 1
NOT_SUPPORTED: Final = 3
ERROR: Final = 4
HARD: Final = 5
FATAL: Final = 6
MISSING: Final = 7
NO_DEVICE: Final = 8
NOT_CONNECTED: Final = 9
NO_SECRETS: Final = 11

TELLING: Final = (
    "monitor",
    "start",
    "stop",
    "promote",
    "demote",
    "migrate_to",
    "migrate_from",
    "asyncmon",
)
"""The operations whose result reveals the state of a resource."""


class Entry:
    """The last execution of an operation, with its result."""

    __slots__ = (
        "call",
        "changed",
        "element",
        "expected",
        "id",
        "interval",
        "key",
        "node",
        "rc",
        "status",
        "task",
    )

    def __init__(self, element: Element) -> None:
        """Parse an lrm_rsc_op element. Missing attributes get values that mean unknown."""
        get = element.get
        self.element = element
        self.id = element.id
        self.task = get("operation") or ""
        self.interval = read_integer(get("interval"))
        self.call = read_integer(get("call-id"), -1)
        self.rc = read_integer(get("rc-code"), -1)
        self.status = read_integer(get("op-status"), -2)
        self.changed = read_integer(get("last-rc-change"), -1)
        self.key = get("operation_key") or self.id
        self.node = (get("on_node") or "").casefold()
        parts = (get("transition-key") or "").split(":")
        self.expected = read_integer(parts[2], -1) if len(parts) > 3 else -1

    @property
    def is_probe(self) -> bool:
        """Whether the operation is a probe: a single check whether the resource runs."""
        return self.task == "monitor" and not self.interval

    @property
    def is_masked(self) -> bool:
        """Whether a probe failed because the resource cannot run on the node, which counts as stopped."""
        return self.is_probe and (self.rc in (NOT_INSTALLED, INVALID) or self.status == MISSING)

    @property
    def is_telling(self) -> bool:
        """Whether the entry is valid and reveals the state of the resource."""
        is_known = PENDING <= self.status <= NO_SECRETS and self.status != CANCELLED
        return bool(self.id) and self.task in TELLING and is_known and 0 <= self.rc <= 255


def compare(one: Entry, other: Entry) -> int:
    """Return a positive number if ``one`` is newer, a negative number if older, and 0 if unknown."""
    is_same_node = one.node == other.node
    if (is_same_node and one.id == other.id) or (one.call == other.call == -1):
        return 0
    if is_same_node and one.call >= 0 and other.call >= 0 and one.call != other.call:
        return one.call - other.call
    if one.call >= 0 and other.call >= 0:
        if min(one.changed, other.changed) < 0:
            return 0
        return one.changed - other.changed
    return _compare_transitions(one, other)


def _compare_transitions(one: Entry, other: Entry) -> int:
    """Compare two entries by transition, because a pending entry has no call id yet."""
    marks = [_transition(one), _transition(other)]
    if None in marks:
        return 0
    (ours, number), (theirs, their_number) = marks[0] or ("", 0), marks[1] or ("", 0)
    if ours != theirs or number == their_number:
        return -1 if other.call == -1 else 1
    return number - their_number


def _transition(entry: Entry) -> tuple[str, int] | None:
    """Return the UUID and the number of the transition that scheduled an operation."""
    parts = (entry.element.get("transition-magic") or "").partition(";")[2].split(":", 3)
    return (parts[3].casefold(), read_integer(parts[1], -1)) if len(parts) == 4 else None


class Histories:
    """All entries of a CIB, by node and resource."""

    def __init__(self, cib: Element) -> None:
        """Index the status section."""
        self._all: dict[tuple[str, str], Element] = {}
        self._entries: dict[tuple[str, str], list[Entry]] = {}
        for state in states(cib):
            for resource in resources(state):
                self._all.setdefault((state.get("uname") or "", resource.id), resource)

    def entries(self, node: str, resource: str) -> list[Entry]:
        """Return the entries of a resource on a node, in document order."""
        key = (node, resource)
        if key not in self._entries:
            element = self._all.get(key)
            self._entries[key] = [] if element is None else [Entry(one) for one in element.all("lrm_rsc_op")]
        return self._entries[key]

    def find(self, node: str, resource: str, task: str, partner: str = "") -> Entry | None:
        """Return the first entry of a task. For a migration, ``partner`` selects the other node."""
        side = "migrate_target" if task == "migrate_to" else "migrate_source"
        for entry in self.entries(node, resource):
            if entry.task == task and (not partner or entry.element.get(side) == partner):
                return entry
        return None

    def is_unknown(self, node: str, resource: str) -> bool:
        """Return whether a node has no result for a resource yet."""
        return all(entry.rc == UNKNOWN for entry in self.entries(node, resource))

    def has_changed_since(self, node: str, resource: str, entry: Entry) -> bool:
        """Return whether a resource was started, stopped or migrated on a node after an operation."""
        return any(
            other is not entry
            and other.element is not entry.element
            and other.task in ("start", "stop", "migrate_to", "migrate_from")
            and compare(other, entry) > 0
            for other in self.entries(node, resource)
        )

    def is_stopped_since(self, node: str, resource: str, entry: Entry) -> bool:
        """Return whether a monitor found the resource stopped after an operation."""
        monitor = self.find(node, resource, "monitor")
        is_down = monitor is not None and monitor.rc == NOT_RUNNING and monitor.status == DONE
        return is_down and monitor is not None and compare(monitor, entry) > 0


def resources(state: Element) -> Iterator[Element]:
    """Yield the lrm_resource elements of a node_state."""
    for lrm in state.all("lrm"):
        for section in lrm.all("lrm_resources"):
            yield from section.all("lrm_resource")


def in_turn(element: Element) -> list[Entry]:
    """Return the entries of one resource on one node, the oldest first."""
    entries = [Entry(one) for one in element.all("lrm_rsc_op")]
    entries.reverse()
    if len(entries) > 1:
        entries.sort(key=cmp_to_key(compare))
    return entries


def current(entries: list[Entry]) -> list[Entry]:
    """Return the entries since the last start, or an empty list if the resource was stopped since."""
    start = stop = monitor = role = -1
    for place, entry in enumerate(entries):
        if entry.task == "stop" and entry.status == DONE:
            stop = place
        elif entry.task in ("start", "migrate_from"):
            start = place
        elif entry.task == "monitor" and monitor <= stop:
            monitor = place if entry.rc in (OK, PROMOTED) else monitor
        elif entry.task in ("promote", "demote"):
            role = place
    if start == -1:
        start = role if role != -1 else monitor
    return [] if start < stop else entries[max(start, 0) :]
