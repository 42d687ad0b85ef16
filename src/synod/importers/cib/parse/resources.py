# SPDX-License-Identifier: LGPL-2.1-or-later
"""Converts resources to the planner's types: applies templates and defaults, and creates clone instances.

``bundles`` expands the bundles. Source: Pacemaker's complex.c and clone.c.
"""

from collections.abc import Callable, Iterator
from typing import Final

from synod.importers.cib.parse.connections import connection, is_connection
from synod.importers.cib.parse.dates import read_msec
from synod.importers.cib.parse.document import Element, ExcessError
from synod.importers.cib.parse.members import Members
from synod.importers.cib.parse.options import Options
from synod.importers.cib.parse.rules import Scope, is_true, read_block
from synod.model.attributes import INFINITY
from synod.planner.core.facts import Kind, Multiple, Needs, NoQuorum, Resource, Role
from synod.planner.core.scores import read_integer, read_score

ROLES: Final = {
    "stopped": Role.STOPPED,
    "started": Role.STARTED,
    "slave": Role.UNPROMOTED,
    "unpromoted": Role.UNPROMOTED,
    "master": Role.PROMOTED,
    "promoted": Role.PROMOTED,
}

KINDS: Final = {
    "primitive": Kind.PRIMITIVE,
    "group": Kind.GROUP,
    "clone": Kind.CLONE,
    "master": Kind.CLONE,
    "bundle": Kind.BUNDLE,
}

_MULTIPLE: Final = {
    "stop_only": Multiple.STOP,
    "block": Multiple.BLOCK,
    "stop_unexpected": Multiple.UNEXPECTED,
}

_ANONYMOUS: Final = ("lsb", "systemd", "service")
"""Resource classes whose clone instances cannot be told apart."""

_UNSUPPORTED: Final = ("upstart", "nagios")

INSTANCES_MAX: Final = 100_000


class Configured:
    """A resource with its configuration, which is needed to replay its history."""

    __slots__ = (
        "element",
        "facts",
        "is_implicit",
        "is_launched_orphan",
        "meta",
        "operations",
        "parameters",
        "parent",
        "pending",
        "reconnect_msec",
        "timeout_msec",
    )

    def __init__(self, element: Element, facts: Resource, parent: "Configured | None") -> None:
        """Associate a resource with its XML element."""
        self.element = element
        self.facts = facts
        self.parent = parent
        self.meta: dict[str, str] = {}
        self.operations: list[Element] = []
        self.parameters: dict[str, dict[str, str]] = {}
        self.timeout_msec = 0
        """The time after which a failure expires; 0 for never."""
        self.reconnect_msec = 0
        self.is_implicit = False
        """Whether the resource was generated for a bundle, and so has no configured parameters."""
        self.is_launched_orphan = False
        self.pending = ""

    @property
    def agent(self) -> tuple[str | None, str | None, str | None]:
        """Class, provider and type."""
        get = self.element.get
        return get("class"), get("provider"), get("type")

    @property
    def top(self) -> "Configured":
        """The outermost group or clone that contains the resource, or the resource itself."""
        one = self
        while one.parent is not None and one.parent.facts.kind is not Kind.BUNDLE:
            one = one.parent
        return one

    @property
    def is_bundled(self) -> bool:
        """Whether the resource is a bundle or part of a bundle."""
        one: Configured | None = self
        while one is not None and one.facts.kind is not Kind.BUNDLE:
            one = one.parent
        return one is not None


class Inventory:
    """All resources, by name."""

    def __init__(self, configuration: Element, options: Options, members: Members) -> None:
        """Index the resources section. read() builds the resources."""
        self.options = options
        self.members = members
        self.count = 0
        self.all: dict[str, Configured] = {}
        self.tops: list[Configured] = []
        self.templates: dict[str, list[str]] = {}
        self.bundles: Callable[[Inventory, Configured], None] | None = None
        self.base = {node.name: node.score for node in members.sorted()}
        section = configuration.first("resources") or Element("", {})
        self._templates = {one.id: one for one in section.all("template")}
        options.tunables.unfences = any(
            pair.tag == "nvpair"
            and pair.get("name") in ("requires", "provides")
            and pair.get("value") == "unfencing"
            for part in (section, options.resource_defaults)
            for pair in part.walk()
        )
        self._elements = list(section.children)

    def read(self, unfold: "Callable[[Inventory, Configured], None]") -> None:
        """Build all resources; ``unfold`` expands a bundle."""
        self.bundles = unfold
        self._find_guests()
        for element in self._elements:
            if element.tag in KINDS and element.id:
                top = self.build(element, None)
                if top is not None:
                    self.tops.append(top)
        for one in list(self.all.values()):
            self._launch(one)
        self.tops.sort(key=lambda one: -one.facts.priority)

    def _find_guests(self) -> None:
        """Add the remote and guest nodes that resources define, and the guests' implicit connections."""
        for element in list(self._elements):
            if is_connection(element):
                self._add_node(element.id)
            for primitive in (element, *element.all("primitive")):
                if primitive.tag != "primitive" or element.tag not in ("primitive", "group"):
                    continue
                blocks = primitive.all("meta_attributes")
                words = {pair.get("name"): pair.get("value") for block in blocks for pair in block.children}
                name = words.get("remote-node")
                if name and name not in (one.id for one in self._elements):
                    extra = {
                        "allow-migrate": words.get("remote-allow-migrate"),
                        "is-managed": words.get("is-managed"),
                    }
                    address, port = words.get("remote-addr"), words.get("remote-port")
                    self._elements.append(connection(name, primitive.id, extra, address, port))
                    self._add_node(name)

    def _add_node(self, name: str) -> None:
        self.members.add(name, is_remote=True)
        self.base = {node.name: node.score for node in self.members.sorted()}

    def keep_off(self, node: str) -> None:
        """Ban all resources from a node. The caller then allows the resource that belongs there."""
        self.base = {name: score for name, score in self.base.items() if name != node}
        for one in self.all.values():
            if node in one.facts.table:
                one.facts.table = {**one.facts.table, node: -INFINITY}

    def build(
        self, element: Element, parent: Configured | None, number: int | None = None
    ) -> Configured | None:
        """Build a resource and its children; return None if it is unsupported by Pacemaker, or empty."""
        element = self._with_template(element)
        if (element.get("class") or "").casefold() in _UNSUPPORTED:
            return None
        identity = element.id if number is None else f"{element.id}:{number}"
        facts = Resource(id=identity, name=element.id, kind=KINDS[element.tag])
        one = Configured(element, facts, parent)
        one.meta = self._read_meta(one, number)
        self._read_preferences(one)
        self._read_state(one)
        for operations in element.all("operations"):
            one.operations = list(operations.all("op"))
            break
        if facts.is_connection and "container" not in one.meta:
            one.reconnect_msec = read_msec(self.parameters(one, "").get("reconnect_interval"))
            one.timeout_msec = one.reconnect_msec or one.timeout_msec
            facts.reconnects = one.reconnect_msec > 0
        if not self._fill(one, number):
            return None
        if self.options.tunables.is_symmetric or ("container" in one.meta and facts.is_connection):
            facts.table = self.base
        self.all[identity] = one
        return one

    def _with_template(self, element: Element) -> Element:
        """Merge a resource with the template that it names."""
        name = element.get("template")
        template = self._templates.get(name or "")
        if template is None or name is None:
            return element
        self.templates.setdefault(name, [])
        if element.id not in self.templates[name]:
            self.templates[name].append(element.id)
        ours, theirs = element.first("operations"), template.first("operations")
        children = [child for child in (*template.children, *element.children) if child.tag != "operations"]
        if ours is not None or theirs is not None:
            own = list(ours.children) if ours is not None else []
            known = {_operation_key(one) for one in own}
            more = [
                one
                for one in (theirs.children if theirs is not None else ())
                if _operation_key(one) not in known
            ]
            children.append(Element("operations", {}, [*own, *more]))
        return Element(element.tag, {**template.attributes, "id": element.id}, children, element.line)

    def _read_meta(self, one: Configured, number: int | None) -> dict[str, str]:
        element, parent = one.element, one.parent
        scope = Scope(now=self.options.now, agent=one.agent)
        meta = {name: value for name, value in element.attributes.items() if value != "#default"}
        if element.tag == "master":
            meta["promotable"] = "true"
        read_block(element, "meta_attributes", scope, meta)
        inherited: dict[str, str] = {}
        while parent is not None:
            read_block(parent.element, "meta_attributes", scope, inherited)
            parent = parent.parent
        meta = inherited | meta
        read_block(self.options.resource_defaults, "meta_attributes", scope, meta)
        if one.parent is not None:
            meta = one.parent.meta | meta
        if number is not None:
            meta["clone"] = str(number)
        return meta

    def _read_preferences(self, one: Configured) -> None:
        facts, get, options = one.facts, one.meta.get, self.options
        facts.priority = read_score(get("priority"))
        facts.stickiness = read_score(get("resource-stickiness"))
        limit = read_score(get("migration-threshold"), INFINITY)
        facts.threshold = limit if limit >= 0 else INFINITY
        facts.is_critical = get("critical") is None or is_true(get("critical"))
        facts.notifies = is_true(get("notify"))
        facts.interleaves = is_true(get("interleave"))
        facts.tolerates_illness = is_true(get("allow-unhealthy-nodes"))
        facts.uses_host = get("container-attribute-target") == "host"
        facts.multiple = _MULTIPLE.get((get("multiple-active") or "").casefold(), Multiple.RESTART)
        facts.is_connection = is_connection(one.element)
        facts.is_device = one.element.get("class") == "stonith"
        facts.is_migratable = is_true(get("allow-migrate")) or (
            get("allow-migrate") is None and facts.is_connection and "container" not in one.meta
        )
        if facts.is_device:
            options.tunables.has_device = True
        one.timeout_msec = read_msec(get("failure-timeout"))
        top = one.top
        facts.is_unique = top.facts.kind is not Kind.CLONE or _is_unique(one.meta)
        facts.is_promotable = top.facts.kind is Kind.CLONE and is_true(get("promotable"))
        scope = Scope(now=options.now)
        needs = read_block(one.element, "utilization", scope, {})
        facts.utilization = {name: read_integer(value) for name, value in needs.items()}
        _read_needs(one, get("requires"), options)

    def _read_state(self, one: Configured) -> None:
        """Read the settings that administrators change at run time: managed, maintenance, target role."""
        facts, get = one.facts, one.meta.get
        is_maintained = self.options.is_on("maintenance-mode") or is_true(get("maintenance"))
        facts.is_managed = (get("is-managed") is None or is_true(get("is-managed"))) and not is_maintained
        facts.is_maintained = is_maintained
        facts.next_role = goal(one) or Role.UNKNOWN

    def _fill(self, one: Configured, number: int | None) -> bool:
        """Build the members or instances of a resource; return False if a collective remains empty."""
        facts, element = one.facts, one.element
        match facts.kind:
            case Kind.PRIMITIVE:
                top = one.top
                if top.facts.kind is Kind.CLONE and facts.is_unique and element.get("class") in _ANONYMOUS:
                    self._make_anonymous(top)
                    facts.is_unique = False
            case Kind.GROUP:
                facts.is_ordered = is_true(one.meta.get("ordered"), default=True)
                facts.is_colocated = is_true(one.meta.get("collocated"), default=True)
                members = [self.build(child, one, number) for child in element.all("primitive")]
                facts.children = [member.facts for member in members if member is not None]
                return bool(facts.children)
            case Kind.CLONE:
                return self._clone(one)
            case Kind.BUNDLE if self.bundles is not None:
                self.bundles(self, one)
                return bool(facts.children)
        return True

    def _clone(self, one: Configured) -> bool:
        facts, get = one.facts, one.meta.get
        facts.promoted = read_integer(get("promoted-max") or get("master-max"), 1)
        facts.promoted_per_node = read_integer(get("promoted-node-max") or get("master-node-max"), 1)
        facts.per_node = max(read_integer(get("clone-node-max"), 1), 0) if facts.is_unique else 1
        facts.instances = max(read_integer(get("clone-max"), max(len(self.members.nodes), 1)), 0)
        facts.minimum = read_integer(get("clone-min"))
        facts.is_ordered = is_true(get("ordered"))
        if one.element.first("primitive", "group") is None:
            return False
        self.reserve(one.element, facts.instances)
        one.meta.setdefault("resource-stickiness", "1")
        one.meta["globally-unique"] = "true" if facts.is_unique else "false"
        for number in range(max(facts.instances, 1)):
            if self.add_instance(one, number) is None:
                return False
        if one.meta["globally-unique"] == "false":  # a member's class may have made the clone anonymous
            for inner in _inner(facts):
                inner.is_unique = False
        return True

    def reserve(self, element: Element, count: int) -> None:
        """Count new instances; raise ExcessError if the total exceeds INSTANCES_MAX."""
        self.count += count * max(sum(inner.tag == "primitive" for inner in element.walk()), 1)
        if self.count > INSTANCES_MAX:
            raise ExcessError(f"{element.line}: more than {INSTANCES_MAX} instances")

    def add_instance(self, clone: Configured, number: int) -> Configured | None:
        """Add an instance to a clone. An instance beyond clone-max is an orphan."""
        template = clone.element.first("primitive", "group")
        instance = self.build(template, clone, number) if template is not None else None
        if instance is not None:
            clone.facts.children.append(instance.facts)
            if number >= clone.facts.instances:
                for facts in (instance.facts, *instance.facts.children):
                    facts.is_orphan = True
        return instance

    def _make_anonymous(self, clone: Configured) -> None:
        clone.facts.per_node = 1
        clone.facts.instances = min(clone.facts.instances, len(self.members.nodes))
        clone.meta["globally-unique"] = "false"
        for facts in _inner(clone.facts):
            facts.is_unique = False

    def _launch(self, one: Configured) -> None:
        """Link a resource to the container that launches it, and a remote node to its connection."""
        name = one.meta.get("container")
        launcher = self.all.get(name or "")
        facts = one.facts
        if launcher is not None and launcher is not one and facts.kind is Kind.PRIMITIVE:
            facts.launcher = launcher.facts.id
            launcher.facts.launched.append(facts.id)
        node = self.members.nodes.get(facts.id)
        if facts.is_connection and node is not None:
            node.connection, node.launcher = facts.id, facts.launcher
            if facts.launcher:
                node.attributes["#kind"] = "container"
            else:
                is_feared = self.options.is_on("startup-fencing", default=True)
                node.is_unclean = self.options.tunables.fences and is_feared

    def parameters(self, one: Configured, node: str) -> dict[str, str]:
        """Return the parameters of a resource on a node."""
        found = one.parameters.get(node)
        if found is None:
            row = self.members.nodes.get(node)
            scope = Scope(now=self.options.now, node=row.attributes if row is not None else {})
            found = one.parameters[node] = {}
            above: Configured | None = one
            while above is not None:
                read_block(above.element, "instance_attributes", scope, found)
                above = above.parent
        return found


def goal(one: Configured) -> Role | None:
    """Return the highest role that target-role allows, or None if there is no limit."""
    role = ROLES.get((one.meta.get("target-role") or "").casefold())
    if role is Role.STOPPED or (role is Role.UNPROMOTED and one.top.facts.is_promotable):
        return role
    return None


def _is_unique(meta: dict[str, str]) -> bool:
    value = meta.get("globally-unique")
    return is_true(value) if value is not None else read_integer(meta.get("clone-node-max"), 1) > 1


def _read_needs(one: Configured, text: str | None, options: Options) -> None:
    """Set a resource's start requirement from ``requires``, or from the default for its kind."""
    facts, tunables = one.facts, options.tunables
    word = (text or "").casefold()
    if word not in ("nothing", "quorum", "fencing", "unfencing"):
        if facts.is_device or facts.is_connection:
            word = "quorum"
        elif tunables.unfences:
            word = "unfencing"
        elif tunables.fences:
            word = "fencing"
        else:
            word = "nothing" if tunables.no_quorum is NoQuorum.IGNORE else "quorum"
    if word == "unfencing" and (facts.is_device or not tunables.fences):
        word = "quorum"
    facts.needs = {"nothing": Needs.NOTHING, "quorum": Needs.QUORUM}.get(word, Needs.FENCING)


def _operation_key(operation: Element) -> tuple[str | None, str]:
    role = (operation.get("role") or "").casefold()
    return operation.get("name"), "" if role in ("started", "slave", "unpromoted") else role


def _inner(facts: Resource) -> Iterator[Resource]:
    yield facts
    for child in facts.children:
        yield from _inner(child)
