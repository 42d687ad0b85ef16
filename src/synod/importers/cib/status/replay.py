# SPDX-License-Identifier: LGPL-2.1-or-later
"""Replays the histories of all nodes to find where each resource runs, its role, and any needed recovery.

This module chooses the order of the nodes, and maps histories to clone instances. ``results`` interprets the
single operations. Source: Pacemaker's unpack.c.
"""

from synod.importers.cib.parse.connections import is_connection
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.members import Members, states
from synod.importers.cib.parse.resources import Configured, Inventory, goal
from synod.importers.cib.status.failures import Failures, without_number
from synod.importers.cib.status.history import Histories, in_turn, resources
from synod.importers.cib.status.on_fail import Handling
from synod.importers.cib.status.results import Results, State
from synod.importers.cib.status.status import add_running, ban, look_at_remote, mark_to_fence
from synod.planner.core.facts import Kind, Needs, Node, Resource, Role
from synod.planner.core.scores import read_integer


class Replay:
    """A single replay of the status section."""

    def __init__(self, cib: Element, inventory: Inventory) -> None:
        """Prepare the replay, which run() performs."""
        self.cib = cib
        self.inventory = inventory
        self.members: Members = inventory.members
        self.histories = Histories(cib)
        self.failures = Failures(self.histories, inventory.options.seconds)
        self.results = Results(inventory, self.histories, self.failures)
        self._done: dict[str, None] = {}
        self._containers: list[Resource] = []

    def run(self) -> None:
        """Read all node states, then the histories. A remote or guest node follows its connection."""
        for state in states(self.cib):
            self.members.read_state(state)
        while self._pass(is_last=False):
            pass
        if self.inventory.options.tunables.fences:
            self._pass(is_last=True)
        for container in self._containers:
            if container.active:
                container.stops[container.active[0]] = True
        for node in self.members.nodes.values():
            if node.is_remote:
                if node.is_leaving and node.connection:
                    self.inventory.all[node.connection].facts.next_role = Role.STOPPED
                if node.name not in self._done:
                    look_at_remote(self.inventory, node)
        self.members.add_health()
        self.failures.put_down(self.members.sorted(), iter(list(self.inventory.all.values())))

    def _pass(self, *, is_last: bool) -> bool:
        has_changed = False
        for state in states(self.cib):
            node = self.members.find(state.id, state.get("uname"))
            if node is None or not state.id or state.get("uname") is None or node.name in self._done:
                continue
            if not is_last and not self._is_due(node):
                continue
            if node.is_remote:
                look_at_remote(self.inventory, node)
                self._read_remote(state, node)
            self._done[node.name] = None
            for resource in resources(state):
                self._read(node, resource)
            has_changed = True
        return has_changed

    def _is_due(self, node: Node) -> bool:
        """Return whether a node's history is relevant and can be read in this pass."""
        tunables = self.inventory.options.tunables
        if not node.is_remote:
            return tunables.fences or tunables.locks or node.is_online
        connection = self.inventory.all.get(node.connection)
        if connection is None:
            return False
        is_up = connection.facts.role is Role.STARTED
        if node.launcher:
            return is_up and self.inventory.all[node.launcher].facts.role is Role.STARTED
        return is_up or tunables.locks

    def _read_remote(self, state: Element, node: Node) -> None:
        if not node.is_reset:
            node.is_unclean = False
            node.is_seen = True
        self.members.read_transient(state, node)
        connection = self.inventory.all.get(node.connection)
        node.is_maintained = node.is_maintained or (
            connection is not None and not connection.facts.is_managed
        )
        discovery = node.attributes.get("resource-discovery-enabled")
        if discovery is not None and discovery.casefold() in ("false", "off", "no", "n", "0"):
            node.is_probed = bool(not node.launcher and not self.inventory.options.tunables.fences)

    def _read(self, node: Node, element: Element) -> None:
        """Replay the history of one resource on one node."""
        entries = in_turn(element)
        options = self.inventory.options
        if not entries and not options.tunables.locks:
            return
        one = self._find(node, element.id)
        if one is None:
            if not entries:
                return
            one = self._orphan(element)
        if options.tunables.locks:
            self._read_lock(node, one, element)
        facts = one.facts
        before, facts.role = facts.role, Role.UNKNOWN
        state = State(one=one, node=node)
        for entry in entries:
            self.results.read(state, entry)
        self._conclude(state)
        limit = goal(one)
        if limit is not None and (facts.next_role is Role.UNKNOWN or limit < facts.next_role):
            facts.next_role = limit
        facts.role = max(facts.role, before)

    def _read_lock(self, node: Node, one: Configured, element: Element) -> None:
        options = self.inventory.options
        since = read_integer(element.get("shutdown-lock"))
        limit = options.msec("shutdown-lock-limit") // 1000
        if since and not (limit and options.seconds > since + limit):
            one.facts.lock = node.name

    # Mapping histories to resources

    def _find(self, node: Node, name: str) -> Configured | None:
        """Return the resource to which a history belongs; for an anonymous clone, a suitable instance."""
        everything = self.inventory.all
        one = everything.get(name)
        if one is None:
            one = everything.get(f"{without_number(name)}:0")
            if one is not None and one.facts.is_unique:
                one = None
        elif one.facts.kind is not Kind.PRIMITIVE:
            return None
        if one is None:
            return None
        top = one.top
        if top.facts.kind is Kind.CLONE and not top.facts.is_unique:
            if top.parent is not None:
                replicas = top.parent.facts.replicas
                child = next((one.child for one in replicas if one.node == node.name), None)
                one = everything[child.id] if child is not None else None
            else:
                one = self._find_instance(node, top, without_number(name))
        if one is not None and name not in (one.facts.id, one.facts.history_name):
            one.facts.history_name = name
        return one

    def _find_instance(self, node: Node, clone: Configured, name: str) -> Configured | None:
        inactive: Resource | None = None
        found: Resource | None = None
        is_taken = False
        for child in clone.facts.children:
            places = _places(child)
            member = next((leaf for leaf in _leaves(child) if leaf.name == name), None)
            if places:
                if places[0] == node.name and member is not None:
                    is_taken = bool(member.active)
                    found = None if is_taken else member
            elif inactive is None and not is_taken and not child.is_blocked and member is not None:
                inactive = member if member.pending_on in ("", node.name) else None
            if found is not None:
                break
        if found is None and not is_taken:
            found = inactive
        is_gone = not node.is_online or node.is_unclean
        is_everywhere = clone.facts.instances == len(self.members.nodes)
        if found is not None and found.needs is not Needs.FENCING and is_gone and not node.launcher:
            found = found if is_everywhere else None
        if found is None:
            child_number = len(clone.facts.children)
            self.inventory.add_instance(clone, child_number)
            found = next((leaf for leaf in _leaves(clone.facts.children[-1]) if leaf.name == name), None)
        return self.inventory.all[found.id] if found is not None else None

    def _orphan(self, element: Element) -> Configured:
        """Add a resource that is only in a history. It is stopped unless stop-removed-resources is off."""
        inventory = self.inventory
        attributes = {name: value for name, value in element.attributes.items() if name != "container"}
        one = inventory.build(Element("primitive", attributes, None, element.line), None)
        if one is None:
            raise AssertionError("an orphan is a plain primitive")
        one.facts.is_orphan = True
        one.is_launched_orphan = "container" in element.attributes
        inventory.tops.append(one)
        if is_connection(element):
            node = self.members.add(element.id, is_remote=True)
            node.connection, node.is_leaving = element.id, True
        if inventory.options.is_on("stop-removed-resources", default=True):
            ban(inventory, one.facts)
        else:
            one.facts.is_managed = False
        return one

    # Consequences of a history

    def _conclude(self, state: State) -> None:
        """Update a resource and a node after their history was replayed."""
        one, node, facts = state.one, state.node, state.one.facts
        is_active = facts.role > Role.STOPPED
        if facts.role is not Role.UNKNOWN:
            above: Configured | None = one
            while above is not None:
                above.facts.known[node.name] = None
                above = None if above.facts.is_unique else above.parent
        if is_active and not node.is_online and not node.is_maintained and facts.is_managed:
            self._lose(node, one)
        on_fail = Handling.IGNORE if node.is_unclean else state.on_fail
        self._handle(one, node, on_fail, is_active=is_active)
        remote = self.members.nodes.get(facts.id) if facts.is_connection and facts.is_failed else None
        if remote is not None and remote.is_unclean:
            remote.is_seen = True  # a new connection does not prove that the node is healthy
        if is_active:
            add_running(self.inventory, one, node)
            if on_fail is not Handling.IGNORE:
                facts.is_failed = True
                facts.must_stop = facts.must_stop or on_fail not in (Handling.DEMOTE, Handling.BLOCK)
        elif ":" in facts.history_name:
            facts.history_name = ""
        elif node.name in facts.stops:
            facts.stops[node.name] = False
        if facts.role is Role.STOPPED and facts.active and facts.target and facts.source == node.name:
            facts.role = Role.STARTED

    def _lose(self, node: Node, one: Configured) -> None:
        """Schedule fencing for an offline node that has an active resource."""
        if node.launcher:
            one.facts.is_failed = one.facts.must_stop = True
            mark_to_fence(self.inventory, node)
        elif self.inventory.options.tunables.fences:
            connection = self.inventory.all.get(node.connection)
            if connection is not None and not connection.facts.is_failed:
                node.is_seen = False  # fencing is cancelled if another node can reconnect
            mark_to_fence(self.inventory, node)

    def _handle(self, one: Configured, node: Node, on_fail: Handling, *, is_active: bool) -> None:
        facts = one.facts
        match on_fail:
            case Handling.DEMOTE:
                facts.is_failed = True
                facts.demotes.append(node.name)
            case Handling.FENCE:
                mark_to_fence(self.inventory, node)
            case Handling.STANDBY:
                node.is_standby = True
            case Handling.BLOCK:
                facts.is_managed, facts.is_blocked = False, True
            case Handling.BAN:
                ban(self.inventory, facts, node.name)
            case Handling.STOP:
                facts.next_role = Role.STOPPED
            case Handling.RESTART | Handling.RESTART_CONTAINER:
                self._restart(one, node, on_fail, is_active=is_active)
            case Handling.RESET_REMOTE:
                self._reset_remote(one, node, is_active=is_active)

    def _restart(self, one: Configured, node: Node, on_fail: Handling, *, is_active: bool) -> None:
        """Schedule a stop of a resource, or of its container, so that it is restarted."""
        facts = one.facts
        if is_active or on_fail > Handling.RESTART:
            facts.is_failed = facts.must_stop = True
        launcher = facts.launcher if on_fail is Handling.RESTART_CONTAINER else ""
        if launcher and one.is_bundled:
            self._containers.append(self.inventory.all[launcher].facts)
        elif launcher:
            self.inventory.all[launcher].facts.stops[node.name] = True
        elif is_active:
            facts.stops[node.name] = True

    def _reset_remote(self, one: Configured, node: Node, *, is_active: bool) -> None:
        facts = one.facts
        facts.is_failed = facts.must_stop = True
        remote = self.members.nodes.get(facts.id)
        if self.inventory.options.tunables.fences and remote is not None and not remote.was_fenced:
            mark_to_fence(self.inventory, remote)
        if is_active:
            facts.stops[node.name] = True
        if facts.reconnects:
            facts.next_role = Role.STOPPED


def _leaves(facts: Resource) -> list[Resource]:
    return [leaf for child in facts.children for leaf in _leaves(child)] if facts.children else [facts]


def _places(facts: Resource) -> list[str]:
    """List the nodes on which any primitive of a resource is active or has a pending operation."""
    found: dict[str, None] = {}
    for leaf in _leaves(facts):
        found.update(dict.fromkeys(leaf.active))
        if leaf.pending_on:
            found[leaf.pending_on] = None
    return list(found)
