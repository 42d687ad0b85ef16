# SPDX-License-Identifier: LGPL-2.1-or-later
"""The locks of applications: their holders and their queues.

A *claim* is a request for a lock that the log has accepted. It *holds* the lock once it has a token, which
is the index of the entry that granted the lock. A lock exists while it has a claim.

Invariant 1: a lock has a single exclusive holder, or any number of shared holders.
Invariant 2: the claims of online nodes get the lock in the order of their entries.
Invariant 3: a holder that is not advisory is *enforced*. It ends only as a grant does: by its node's
    release, or by proof that the node's incarnation has ended (docs/safety.md, 9.1).
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from synod.base.codec import SINCE
from synod.base.ids import NodeName
from synod.model.node_events import NodeEvent, Nodes

CLAIMS_MAX: Final = 4096
"""The most claims in a cluster. A snapshot encodes all of them between two heartbeats."""
NODE_CLAIMS_MAX: Final = 256
"""The most claims of a node. Its agent keeps a file descriptor for each."""
ROOT_SHARE: Final = 4
"""The last quarter of both limits is reserved for root."""
REQUESTS_MAX: Final = 16
"""The most requests in an entry. Each takes time in proportion to the length of its queue."""
NAME_LENGTH_MAX: Final = 128
VALUE_BYTES_MAX: Final = 256
"""Enough for a host name and a port."""


_PATH: Final = re.compile(r"/sys/[ -~]{1,250}")
"""The agent polls the path, and sysfs never makes it wait. /dev will not do: the agent has a private one."""
_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.:@/-]*")


@dataclass(frozen=True, slots=True, kw_only=True)
class LockRequest:
    """A program's request for a lock."""

    id: int
    """Unique within a boot of the node. A later request has a higher id."""
    name: str
    is_shared: bool = False
    is_advisory: bool = False
    may_wait: bool = True
    """If false, the request gets the lock at once or leaves no claim."""
    uid: int = 0
    pid: int = 0
    """The process that asked, for display only."""
    value: str = ""
    """A text for observers, such as the address of an elected leader."""
    path: str = field(default="", metadata={SINCE: 2})
    """For a *bound* lock: the kernel object that holds it, even without a process (docs/safety.md, 9.7)."""

    @property
    def problem(self) -> str:
        """Why the request is invalid, as one line; "" if it is valid."""
        if not self.value.isprintable() or len(self.value.encode()) > VALUE_BYTES_MAX:
            return f"the value of a lock must be printable text of at most {VALUE_BYTES_MAX} bytes"
        if self.path and (self.is_advisory or not _PATH.fullmatch(self.path)):
            return "only an enforced lock can be bound, and only to a path below /sys"
        return name_problem(self.name)


def leave_obstacle(held: Iterable[LockRequest]) -> str:
    """Return why a node with these locks cannot leave its cluster, even by force; else ""."""
    bound = next((one for one in held if one.path), None)
    return f"{bound.path} holds the lock '{bound.name}'; first stop the units that use it" if bound else ""


def limit_for(uid: int, limit: int) -> int:
    """Return the number of claims, of all users together, at which a limit refuses this user."""
    return limit - limit // ROOT_SHARE if uid else limit


def name_problem(name: str) -> str:
    """Return why a text is not the name of a lock, or ""."""
    if len(name) <= NAME_LENGTH_MAX and _NAME.fullmatch(name):
        return ""
    return (
        f"{name[:40]!r} is not a valid lock name; use up to {NAME_LENGTH_MAX} letters, digits and "
        "characters of '_.:@/-', and begin with a letter, a digit or '_'"
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeLocks:
    """Ends claims of a node, and then adds claims. It is refused unless ``boot`` is its incarnation."""

    TAG = 93
    LEVEL = 1

    node: NodeName
    boot: str
    released: tuple[int, ...] = ()
    requested: tuple[LockRequest, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """A request that holds a lock or waits for it."""

    node: NodeName
    request: LockRequest
    token: int = 0
    """The fencing token; 0 while the claim waits."""

    @property
    def is_enforced(self) -> bool:
        """Whether the claim holds its lock, and ends only by proof."""
        return bool(self.token) and not self.request.is_advisory


@dataclass(slots=True)
class LockTable:
    """All claims, by lock and by node."""

    queues: dict[str, dict[tuple[NodeName, int], Claim]] = field(default_factory=dict)
    """The claims of each lock, including its holders, in the order of their entries."""
    enforced: dict[NodeName, int] = field(default_factory=dict)
    """The nodes that have enforced holders, each with their number."""
    _by_node: dict[NodeName, dict[int, Claim]] = field(default_factory=dict)

    @classmethod
    def of(cls, claims: Iterable[Claim]) -> "LockTable":
        """Build a table from its ``claims``."""
        table = cls()
        for claim in claims:
            table._put(claim)
        return table

    @property
    def claims(self) -> tuple[Claim, ...]:
        """All claims, by the name of the lock and then in the order of its queue."""
        return tuple(claim for name in sorted(self.queues) for claim in self.queues[name].values())

    def claims_of(self, node: NodeName) -> Mapping[int, Claim]:
        """Return a node's claims by their ids, in no defined order."""
        return self._by_node.get(node, {})

    def has_room(self, node: NodeName, uid: int) -> bool:
        """Whether a user of a node may add a claim."""
        total, own = sum(map(len, self._by_node.values())), len(self.claims_of(node))
        return total < limit_for(uid, CLAIMS_MAX) and own < limit_for(uid, NODE_CLAIMS_MAX)

    def apply(self, command: ChangeLocks, nodes: Nodes, index: int) -> str:
        """Apply a command, or return why it is refused. A request for which there is no room is skipped."""
        node, row = command.node, nodes[command.node]
        if row.boot != command.boot or row.state in (NodeEvent.FENCED, NodeEvent.LEFT):
            return f"this incarnation of '{node}' has ended"
        if len(command.requested) > REQUESTS_MAX or any(one.problem for one in command.requested):
            return "a request for a lock is invalid"
        self._end(node, command.released, nodes, index)
        for request in command.requested:
            if request.id not in self.claims_of(node) and self.has_room(node, request.uid):
                self._put(Claim(node=node, request=request))
                self._grant(request.name, nodes, index)
                if not request.may_wait and not self.claims_of(node)[request.id].token:
                    self._end(node, (request.id,), nodes, index)
        return ""

    def node_changed(self, node: NodeName, event: NodeEvent, nodes: Nodes, index: int) -> None:
        """End the claims that a change of their node makes void, and let the queues advance."""
        if event in (NodeEvent.LOST, NodeEvent.LEFT):  # neither is a proof
            ids = tuple(one for one, claim in self.claims_of(node).items() if not claim.is_enforced)
            self._end(node, ids, nodes, index)
        elif event.ends_incarnation:
            self._end(node, tuple(self.claims_of(node)), nodes, index)
        for name in sorted({claim.request.name for claim in self.claims_of(node).values()}):
            self._grant(name, nodes, index)

    def end(self, claims: Iterable[Claim], nodes: Nodes, index: int) -> None:
        """End some claims whose holders are proved to have ended."""
        for claim in claims:
            self._end(claim.node, (claim.request.id,), nodes, index)

    def _put(self, claim: Claim) -> None:
        self.queues.setdefault(claim.request.name, {})[claim.node, claim.request.id] = claim
        self._by_node.setdefault(claim.node, {})[claim.request.id] = claim
        self._count(claim, 1)

    def _count(self, claim: Claim, change: int) -> None:
        if claim.is_enforced and (count := self.enforced.pop(claim.node, 0) + change):
            self.enforced[claim.node] = count

    def _end(self, node: NodeName, ids: tuple[int, ...], nodes: Nodes, index: int) -> None:
        own, names = self._by_node.get(node, {}), dict[str, None]()
        for one in ids:
            if (claim := own.pop(one, None)) is not None:
                del self.queues[claim.request.name][node, one]
                self._count(claim, -1)
                names[claim.request.name] = None
        if not own:
            self._by_node.pop(node, None)
        for name in names:
            self._grant(name, nodes, index)
            if not self.queues[name]:
                del self.queues[name]

    def _grant(self, name: str, nodes: Nodes, index: int) -> None:
        """Give a lock to the first claims that wait. A node that is not online only keeps its places."""
        queue = list(self.queues[name].values())
        holder = next((claim for claim in queue if claim.token), None)
        for claim in queue:
            if claim.token or nodes[claim.node].state != NodeEvent.ONLINE:
                continue
            if holder is not None and not (holder.request.is_shared and claim.request.is_shared):
                return
            holder = replace(claim, token=index)
            self._put(holder)
