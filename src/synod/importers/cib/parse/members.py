# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the configured nodes and their status, and decides which nodes have to be fenced.

The state of a remote or guest node follows from its connection resource. Source: Pacemaker's unpack.c.
"""

import re
from collections.abc import Iterator

from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.options import Options, sum_health
from synod.importers.cib.parse.rules import Scope, is_true, read_block
from synod.model.attributes import INFINITY
from synod.planner.core.facts import Node, NoQuorum
from synod.planner.core.scores import read_integer, read_score


class Members:
    """All nodes, by name and by id."""

    def __init__(self, cib: Element, configuration: Element, options: Options) -> None:
        """Read the configured nodes. With startup fencing, a node is unclean until its state is read."""
        self.options = options
        self.nodes: dict[str, Node] = {}
        self._ids: dict[str, Node] = {}
        self._coordinator = (cib.get("dc-uuid") or "").casefold()
        is_feared = options.tunables.fences and options.is_on("startup-fencing", default=True)
        section = configuration.first("nodes")
        for element in section.all("node") if section is not None else ():
            name, identity = element.get("uname") or element.id, element.id
            if not identity or name in self.nodes:
                continue
            is_remote = element.get("type") == "remote"
            node = self.add(name, identity, score=read_score(element.get("score")), is_remote=is_remote)
            node.is_unclean = is_feared and not is_remote
            self._read_attributes(element, node)

    def add(self, name: str, identity: str = "", *, score: int = 0, is_remote: bool = False) -> Node:
        """Add a node, or return the existing node of that name."""
        if name in self.nodes:
            return self.nodes[name]
        node = Node(name=name, score=score, is_remote=is_remote)
        node.attributes = {
            "#kind": "remote" if is_remote else "cluster",
            "#uname": name,
            "#id": identity or name,
            "#is_dc": "false",
        }
        self.nodes[name] = self._ids[identity or name] = node
        return node

    def find(self, identity: str | None, name: str | None) -> Node | None:
        """Find a node by its id, else by its name."""
        if identity in self._ids:
            return self._ids[identity]
        return next(
            (node for node in self.nodes.values() if node.name.casefold() == (name or "").casefold()), None
        )

    def sorted(self) -> list[Node]:
        """Return the nodes by name, digits compared as numbers."""
        return sorted(self.nodes.values(), key=lambda node: _by_number(node.name))

    def _read_attributes(self, element: Element, node: Node, *, overrides: bool = False) -> None:
        scope = Scope(now=self.options.now)
        attributes = read_block(element, "instance_attributes", scope, {})
        node.attributes = node.attributes | attributes if overrides else attributes | node.attributes
        read_block_of_capacity(element, scope, node)
        if node.attributes["#id"].casefold() == self._coordinator:
            node.attributes["#is_dc"] = "true"
            self.options.tunables.coordinator = node.name
        cluster = self.options.values.get("cluster-name")
        if cluster:
            node.attributes["#cluster-name"] = cluster
        site = node.attributes.get("site-name", cluster)
        if site and "#site-name" not in node.attributes:
            node.attributes["#site-name"] = site

    def read_transient(self, state: Element, node: Node) -> None:
        """Read a node's transient attributes, and derive its standby, maintenance and shutdown flags."""
        section = state.first("transient_attributes")
        if section is not None:
            self._read_attributes(section, node, overrides=True)
        node.is_standby = node.is_standby or is_true(node.attributes.get("standby"))
        node.is_maintained = node.is_maintained or is_true(node.attributes.get("maintenance"))
        node.is_leaving = node.is_leaving or node.attributes.get("shutdown", "0") != "0"

    def read_state(self, state: Element) -> None:
        """Read one node_state of a cluster node."""
        node = self.find(state.id, state.get("uname"))
        if node is None or not state.id:
            return
        if node.is_remote:
            node.was_fenced = read_integer(state.get("node_fenced")) > 0
            return
        self.read_transient(state, node)
        node.is_unclean = False
        node.is_seen = True
        member, online = _since(state.get("in_ccm"), -1), _since(state.get("crmd"), 0)
        if self.options.tunables.fences:
            self._judge(state, node, member, online)
        else:
            node.is_online = member > 0 and online > 0 and (state.get("join") or "").casefold() == "member"
            if member > 0 >= online and state.get("expected") == "member" and not node.is_leaving:
                node.is_unclean = True
        if not node.is_online or node.is_leaving:
            node.score = -INFINITY
        tunables = self.options.tunables
        if tunables.no_quorum is NoQuorum.FENCE and not tunables.has_quorum and node.is_online:
            node.is_unclean = True

    def _judge(self, state: Element, node: Node, member: int, online: int) -> None:
        """Decide whether a node is online, pending or unclean, in a cluster with fencing enabled."""
        if node.is_leaving:
            node.is_online = online > 0
            return
        node.is_online = member > 0
        join, expected = state.get("join"), state.get("expected") or "down"
        wanted = node.attributes.get("terminate")
        if member < 0 or join == "banned":
            node.is_unclean = True
        elif is_true(wanted) or read_integer(wanted) > 0:
            node.is_unclean = not (member <= 0 and online <= 0 and join == "down")
        elif expected.casefold() == "down":
            timeout = self.options.msec("node-pending-timeout") // 1000
            if timeout and member > 0 >= online and self.options.seconds >= member + timeout:
                node.is_unclean = True
            elif member > 0 or online > 0:
                node.is_pending = node.is_standby = True
        elif member == 0 or online <= 0:
            node.is_unclean = True
        elif join in ("pending", "down"):
            node.is_pending = node.is_standby = True
        elif join != "member":
            node.is_unclean = True

    def add_health(self) -> None:
        """Compute each node's health score. Call this after all attributes were read."""
        for node in self.nodes.values():
            node.health = sum_health(self.options, node.attributes)


def read_block_of_capacity(element: Element, scope: Scope, node: Node) -> None:
    """Read a node's capacities. The first value of each name applies."""
    for name, value in read_block(element, "utilization", scope, {}).items():
        node.capacity.setdefault(name, read_integer(value))


def _since(text: str | None, default: int) -> int:
    """Parse a membership attribute, which is a time stamp or a boolean; true becomes a far future time."""
    if text is None:
        return default
    word = text.casefold()
    if word in ("true", "on", "yes", "y", "1", "online"):
        return 1 << 40
    return (
        0
        if word in ("false", "off", "no", "n", "0", "offline")
        else max(read_integer(text, default), default)
    )


def _by_number(name: str) -> list[tuple[int, int, str]]:
    return [
        (0, read_integer(part), part) if part.isdigit() else (1, 0, part)
        for part in re.findall(r"\d+|\D", name.casefold())
    ]


def states(cib: Element) -> Iterator[Element]:
    """Yield the node_state elements."""
    status = cib.first("status")
    return status.all("node_state") if status is not None else iter(())
