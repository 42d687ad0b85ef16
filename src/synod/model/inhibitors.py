# SPDX-License-Identifier: LGPL-2.1-or-later
"""Recovery inhibitors, and the takeovers that they delay (synod-events(7)).

The entry that fences a node ends its grants as usual. If there are inhibitors, it also begins a *delay*,
during which the planner makes no new grant for those units.

Invariant 1: an inhibitor affects nothing but plans. No proof, lease or stop waits for it.
Invariant 2: a delay waits only for inhibitors that are older than it, and whose nodes are not lost.

A lost node may never be fenced, so a wait for its inhibitor might not end. A holder does not acknowledge by
closing its descriptor, because a second fencing could come before its next inhibitor.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC
from synod.model.node_events import NodeEvent, Nodes

INHIBITORS_MAX: Final = 2048
"""The most inhibitors in a cluster: two for each of 1,000 nodes."""
NODE_INHIBITORS_MAX: Final = 64
"""The most inhibitors of a node. Its agent keeps a file descriptor for each."""
USER_INHIBITORS_MAX: Final = 8
"""The most inhibitors of a user on one node."""
TEXT_LENGTH_MAX: Final = 100
DELAY_USEC_MAX: Final = 3600 * USEC_PER_SEC
"""A longer delay is better expressed with a ticket, which an administrator grants."""

_ID: Final = re.compile(r"[0-9a-f]{16}")


@dataclass(frozen=True, slots=True, kw_only=True)
class AddInhibitor:
    """Adds an inhibitor, unless ``boot`` is not its node's incarnation. The state keeps this command."""

    TAG = 80
    LEVEL = 1

    node: NodeName
    boot: str
    id: str
    """16 random hexadecimal digits."""
    uid: int
    who: str
    why: str
    delay_usec: int
    """The longest delay that the holder asks for. The property InhibitMaxSec= may shorten it."""

    @property
    def problem(self) -> str:
        """Why the inhibitor is invalid, as one line; "" if it is valid."""
        if not all(0 < len(text) <= TEXT_LENGTH_MAX for text in (self.who, self.why)):
            return f"'who' and 'why' of an inhibitor must have 1 to {TEXT_LENGTH_MAX} characters"
        if not 0 < self.delay_usec <= DELAY_USEC_MAX:
            return "the delay of an inhibitor must be above 0 and at most one hour"
        return "" if _ID.fullmatch(self.id) else "the ID of an inhibitor must have 16 hexadecimal digits"


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveInhibitor:
    """Ends an inhibitor whose holder has closed its file descriptor."""

    TAG = 81
    LEVEL = 1

    node: NodeName
    id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class AcknowledgeFencing:
    """Ends an inhibitor's part in the delays of the entries up to ``index``. The inhibitor stays."""

    TAG = 82
    LEVEL = 1

    node: NodeName
    id: str
    index: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpireDelay:
    """Like AcknowledgeFencing, for the inhibitors whose time has passed on the leader's clock."""

    TAG = 83
    LEVEL = 1

    ids: tuple[str, ...]
    index: int


InhibitorCommand = AddInhibitor | RemoveInhibitor | AcknowledgeFencing | ExpireDelay


@dataclass(frozen=True, slots=True, kw_only=True)
class Delay:
    """A takeover that waits for inhibitors."""

    index: int
    """The entry that has fenced ``node``."""
    node: NodeName
    units: tuple[UnitName, ...]
    awaited: tuple[str, ...]
    """The IDs of the inhibitors that have not acknowledged the fencing; never empty."""


@dataclass(slots=True)
class InhibitorTable:
    """All inhibitors and delays, oldest first."""

    by_id: dict[str, AddInhibitor] = field(default_factory=dict)
    delays: tuple[Delay, ...] = ()

    def refusal(self, command: InhibitorCommand, nodes: Nodes) -> str:
        """Return why a command does not fit the state, or ""."""
        if isinstance(command, AddInhibitor):
            return command.problem or self._addition_refusal(command, nodes)
        if isinstance(command, ExpireDelay):
            return ""
        is_own = command.id in self.by_id and self.by_id[command.id].node == command.node
        return "" if is_own else f"'{command.node}' has no such inhibitor; it may have ended"

    def _addition_refusal(self, command: AddInhibitor, nodes: Nodes) -> str:
        node = nodes.get(command.node)
        if node is None or (node.boot, node.state) != (command.boot, NodeEvent.ONLINE):
            return f"'{command.node}' is not online in the cluster; see: synodctl status"
        if refusal := self.limit_refusal(command):
            return refusal
        return "an inhibitor with this ID exists" if command.id in self.by_id else ""

    def limit_refusal(self, command: AddInhibitor) -> str:
        """Return which limit leaves no room for another inhibitor, or ""."""
        users = [one.uid for one in self.by_id.values() if one.node == command.node]
        for count, limit, owner in (
            (users.count(command.uid), USER_INHIBITORS_MAX, f"user {command.uid}"),
            (len(users), NODE_INHIBITORS_MAX, f"'{command.node}'"),
            (len(self.by_id), INHIBITORS_MAX, "the cluster"),
        ):
            if count >= limit:
                return f"too many recovery inhibitors: {owner} already has {limit}; see: synodctl status"
        return ""

    def apply(self, command: InhibitorCommand, index: int) -> tuple[UnitName, ...]:
        """Apply a command that has no refusal, and return the units of the delays that it changes."""
        match command:
            case AddInhibitor():
                self.by_id[command.id] = command
                return ()
            case RemoveInhibitor():
                del self.by_id[command.id]
                return self._stop_waiting([command.id], index)
            case AcknowledgeFencing():
                return self._stop_waiting([command.id], command.index)
            case ExpireDelay():
                return self._stop_waiting(command.ids, command.index)

    def node_changed(self, node: NodeName, event: NodeEvent, index: int) -> None:
        """End a node's inhibitors with its incarnation or its shutdown. Wait for none of a lost node."""
        ids = [one.id for one in self.by_id.values() if one.node == node]
        is_over = event.ends_incarnation or event is NodeEvent.LEAVING
        if is_over or event is NodeEvent.LOST:
            self._stop_waiting(ids, index)
        for name in ids if is_over else []:
            del self.by_id[name]

    def begin_delay(self, node: NodeName, units: list[UnitName], nodes: Nodes, index: int) -> None:
        """Delay the takeover of the units that were granted to a fenced node."""
        awaited = tuple(one.id for one in self.by_id.values() if nodes[one.node].state != NodeEvent.LOST)
        if awaited and units:
            self.delays += (Delay(index=index, node=node, units=tuple(units), awaited=awaited),)

    def _stop_waiting(self, ids: Iterable[str], until: int) -> tuple[UnitName, ...]:
        done, kept, units = frozenset(ids), list[Delay](), list[UnitName]()
        for delay in self.delays:
            awaited = tuple(name for name in delay.awaited if name not in done or delay.index > until)
            if awaited != delay.awaited:
                units += delay.units
            if awaited:
                kept.append(replace(delay, awaited=awaited))
        self.delays = tuple(kept)
        return tuple(units)

    def delay_of(self, unit: UnitName) -> Delay | None:
        """Return the oldest delay that keeps a unit from getting a new grant."""
        for delay in self.delays:
            if unit in delay.units:
                return delay
        return None

    def longest(self, ids: Iterable[str], limit_usec: int) -> int:
        """Return the longest delay by any of these inhibitors, in microseconds, given InhibitMaxSec=."""
        return min(max((self.by_id[name].delay_usec for name in ids), default=0), limit_usec)

    def describe(self, ids: tuple[str, ...]) -> str:
        """Name the first of these inhibitors, and count the others."""
        first = self.by_id[ids[0]]
        others = f" and {len(ids) - 1} more" if len(ids) > 1 else ""
        return f"the recovery inhibitor of {first.who} on {first.node} ({first.why}){others}"
