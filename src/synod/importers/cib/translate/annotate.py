# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates a CIB to annotated drop-ins, synodctl commands, and a list of untranslated features.

This module chooses the unit for each resource and the key for each feature. Each translated element is
marked as used. The elements that are still unmarked at the end are reported as dropped, with their line.
"""

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from synod.base.ids import is_node_name, is_unit_name
from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.resources import Configured, Inventory
from synod.importers.cib.parse.rules import is_true
from synod.importers.cib.translate import reactions, tickets
from synod.importers.cib.translate.relations import relate
from synod.importers.cib.translate.translation import Translation
from synod.importers.cib.translate.unsupported import Dropped, leftovers
from synod.model.attributes import PROPERTIES, STRATEGY, format_score, is_attribute_name, is_attribute_value
from synod.planner.core.facts import Kind, Resource, Role, Strategy
from synod.planner.core.scores import read_score

_FAILURES_MAX: Final = 1000
_KEPT: Final = ("shutdown-lock", "shutdown-lock-limit", "maintenance-mode")
"""Cluster options that are translated to keys of units, or to a command."""
_PACKAGED: Final = ("systemd", "service", "lsb")
"""The resource classes whose agent is a unit that is already installed."""
_PARAMETERS: Final = {
    ("ocf", "IPaddr2"): {"ip", "cidr_netmask"},
    ("ocf", "Filesystem"): {"directory", "force_unmount"},
}
"""The parameters of resource agents that are translated."""
_QUORUM: Final = "no-quorum-policy"
_POLICIES: Final = ("freeze", "stop")
"""The values of no-quorum-policy that OnQuorumLoss= also has."""


def translate(loaded: Loaded) -> Translation:
    """Translate a whole configuration."""
    translator = _Translator(loaded)
    translator.run()
    return translator.result


def unit_of(inventory: Inventory, one: Configured) -> tuple[str, str]:
    """Return the unit that replaces a primitive, and a hint if the administrator has to provide it.

    The unit is "" if the agent's name is not a valid unit name.
    """
    kind, provider, agent = (word or "" for word in one.agent)
    parameters = inventory.parameters(one, "")
    if kind in _PACKAGED:
        name = agent if is_unit_name(agent) else f"{agent}.service"
        return (name, "") if is_unit_name(name) else ("", "its agent name is not a valid unit name")
    if (kind, agent) == ("ocf", "IPaddr2"):
        width = parameters.get("cidr_netmask") or ("128" if ":" in parameters.get("ip", "") else "32")
        return f"synod-address@{parameters.get('ip', '')}-{width}.service", ""
    if (kind, agent) == ("ocf", "Filesystem") and parameters.get("directory"):
        hint = "write an fstab entry or a mount unit; for fsck and busy mounts see MOUNTS in synod-unit(5)"
        return f"{_escape(parameters['directory'])}.mount", hint
    name = re.sub(r"[^A-Za-z0-9:_.\\-]", "-", one.facts.name)
    return f"{name}.service", f"write a unit to replace {kind}:{provider}:{agent}"


def _escape(path: str) -> str:
    """Escape a path as systemd-escape --path does."""
    parts = [part for part in path.split("/") if part]
    text = "-".join(re.sub(r"[^A-Za-z0-9:_.]", lambda one: f"\\x{ord(one[0]):02x}", part) for part in parts)
    return text or "-"


class _Translator:
    def __init__(self, loaded: Loaded) -> None:
        self.loaded = loaded
        self.inventory = loaded.inventory
        self.result = Translation()
        self.counts_room = loaded.options.tunables.strategy is not Strategy.DEFAULT
        """Whether the placement strategy takes utilization into account."""

    def run(self) -> None:
        """Translate the resources, then the constraints, then the cluster options and nodes."""
        for facts in self.loaded.cluster.resources:
            if not facts.is_orphan:
                self._name(facts)
        for one in self._primitives():
            self._describe(one)
        constraints = self.loaded.configuration.first("constraints")
        for element in constraints.children if constraints is not None else ():
            relate(self.loaded, element, self.result)
        self.result.commands += tickets.commands(self.loaded.constraints)
        for unit in self.result.units:
            self._fail_back(unit)
            self._pull(unit)
        self._describe_cluster()
        self._describe_nodes()
        self.result.dropped += leftovers(self.loaded.configuration, self.result.used)

    def _primitives(self) -> Iterator[Configured]:
        """Yield the primitives that became units, one instance of each."""
        seen: set[str] = set()
        for one in self.inventory.all.values():
            if (
                one.facts.kind is Kind.PRIMITIVE
                and one.facts.id in self.result.names
                and one.facts.name not in seen
            ):
                seen.add(one.facts.name)
                yield one

    def _name(self, facts: Resource) -> list[str]:
        """Create and return the units of a resource, with the dependencies between group members."""
        one = self.inventory.all[facts.id]
        if facts.kind is Kind.BUNDLE:
            self.result.drop_all(
                one.element, f"bundle {facts.id}", "run the container as a unit, see podman-systemd.unit(5)"
            )
            return []
        if not one.element.line:
            return []  # a guest's implicit connection; its attributes are reported elsewhere
        if facts.kind is Kind.PRIMITIVE:
            if facts.is_device or facts.is_connection:
                hint = (
                    "see synod.fence(5)" if facts.is_device else "join it to the cluster, see synodctl(1)"
                )
                what = "fence device" if facts.is_device else "remote node"
                self.result.drop_all(one.element, f"{what} {facts.id}", hint)
                return []
            unit, hint = unit_of(self.inventory, one)
            if not unit or not is_unit_name(unit):
                hint = hint or f"'{unit}' is not a valid unit name"
                self.result.drop_all(one.element, f"resource {facts.id}", hint)
                return []
            if hint and unit not in self.result.units:
                self.result.dropped.append(
                    Dropped(line=one.element.line, what=f"agent of {facts.name}", hint=hint)
                )
            self.result.units.setdefault(unit, {})
            self.result.names[facts.id] = self.result.names[facts.name] = [unit]
            return [unit]
        children = facts.children[:1] if facts.kind is Kind.CLONE else facts.children
        found = [unit for child in children for unit in self._name(child)]
        self.result.names[facts.id] = found
        if facts.kind is Kind.GROUP:
            for first, then in pairwise(found):
                self._follow(then, first, facts)
        elif facts.is_promotable and len(found) == 1:
            self._promote(one, children[0], found[0])
        return found

    def _promote(self, one: Configured, child: Resource, unit: str) -> None:
        """Add a second unit that represents the promoted role, colocated with the first unit."""
        facts, say = one.facts, self.result.say
        primary = f"{unit.rpartition('.')[0].replace('@', '-')}-primary.service"
        self.result.primaries |= dict.fromkeys((facts.id, child.id, child.name), primary)
        for key in "Requires", "After", "ColocateWith":
            say(primary, key, unit)
        if facts.promoted > 1:
            say(primary, "Instances", str(facts.promoted))
        what = f"promotion of {facts.id}"
        hint = f"write a {primary} that promotes the resource when started, see ROLES in synod-unit(5)"
        self.result.dropped.append(Dropped(line=one.element.line, what=what, hint=hint))
        if facts.next_role not in (Role.STOPPED, Role.UNPROMOTED):
            self.result.commands.append(f"synodctl start {primary}")

    def _follow(self, then: str, first: str, group: Resource) -> None:
        if group.is_ordered:
            self.result.say(then, "Requires", first)
            self.result.say(then, "After", first)
        if group.is_colocated:
            self.result.say(then, "ColocateWith", first)

    # Settings of a single resource

    def _describe(self, one: Configured) -> None:
        unit, facts, clone = self.result.names[one.facts.id][0], one.facts, one.top
        say = self.result.say
        if facts.priority:
            say(unit, "Priority", str(facts.priority))
        if facts.stickiness > 0:
            say(unit, "Stickiness", format_score(facts.stickiness))
        if not facts.is_managed and not self.loaded.options.is_on("maintenance-mode"):
            say(unit, "Manage", "no")
        self._react(unit, one)
        if 0 < facts.threshold <= _FAILURES_MAX and "OnUnitFailure" not in self.result.units[unit]:
            say(unit, "FailureLimit", str(facts.threshold))
        if "ColocateWith" in self.result.units[unit]:  # so far, only a group can have set this key
            self.result.influence[unit] = {facts.is_critical: one.element}
        self._measure(unit, facts)
        if one.timeout_msec >= 1000:
            say(unit, "FailureExpireSec", str(one.timeout_msec // 1000))
        if clone.facts.kind is Kind.CLONE:
            limit = clone.facts.instances
            say(
                unit,
                "Instances",
                "all" if limit >= len(self.inventory.members.nodes) else str(max(limit, 1)),
            )
        self._mind_the_quorum(unit, clone)
        above: Configured | None = one
        while above is not None:
            self._tick_meta(above)
            above = above.parent
        if facts.next_role is not Role.STOPPED:
            self._start(unit, one)

    def _start(self, unit: str, one: Configured) -> None:
        # Pacemaker needs its services disabled, and a package does not start those after an upgrade.
        if one.agent[0] in _PACKAGED and unit.endswith(".service") and "@" not in unit:
            self.result.commands.append(f"systemctl enable {unit}")
        self.result.commands.append(f"synodctl start {unit}")

    def _mind_the_quorum(self, unit: str, top: Configured) -> None:
        if self.loaded.options.values.get(_QUORUM, "").casefold() != "stop":
            return
        if self.result.units[unit].get("Instances") != ["all"]:
            self.result.say(unit, "OnQuorumLoss", "stop")
            return
        what, hint = f"{top.facts.id}: {_QUORUM}=stop", "with Instances=all the unit keeps running"
        self.result.dropped.append(Dropped(line=top.element.line, what=what, hint=hint))

    def _react(self, unit: str, one: Configured) -> None:
        if one.agent[2] == "Filesystem" and unit.endswith(".mount"):
            force = self.inventory.parameters(one, "").get("force_unmount", "true")
            if force not in ("safe", "move") and not is_true(force):
                self.result.say(unit, "KillMountUsers", "no")
        for key, value in reactions.keys(one, self.loaded.options):
            self.result.say(unit, key, value)
        self.result.tick(*reactions.sources(one, self.loaded.options))
        for operation, word in reactions.losses(one, self.loaded.options):
            what = f"{one.facts.name}: operation {operation.get('name')}: on-fail={word}"
            self.result.drop(operation, what)

    def _measure(self, unit: str, facts: Resource) -> None:
        for name, amount in facts.utilization.items() if self.counts_room else ():
            if is_attribute_name(name) and amount > 0:
                self.result.say(unit, "Uses", f"{name}:{amount}")

    def _fail_back(self, unit: str) -> None:
        """Set Failback=yes if a preference exceeds the stickiness, since Pacemaker then fails back."""
        keys = self.result.units[unit]
        affinities = [read_score(term.rpartition(":")[2]) for term in keys.get("Prefer", ())]
        stickiness = read_score(keys.get("Stickiness", ["0"])[0])
        if max(affinities, default=0) > stickiness and keys.get("Instances") != ["all"]:
            self.result.say(unit, "Failback", "yes")

    def _pull(self, unit: str) -> None:
        """Set Influence=. Synod has one value for a unit, where Pacemaker has one for each colocation."""
        said = self.result.influence.get(unit, {})
        if False in said and True in said:
            what, hint = f"influence of {unit}", "Influence= applies to all colocations of the unit"
            self.result.dropped.append(Dropped(line=said[False].line, what=what, hint=hint))
        elif False in said:
            self.result.say(unit, "Influence", "no")

    def _tick_meta(self, one: Configured) -> None:
        """Mark the attributes that were translated to keys as used."""
        translated = {
            "priority", "resource-stickiness", "migration-threshold", "failure-timeout", "clone-max",
            "clone-min", "target-role", "ordered", "collocated", "is-managed", "maintenance",
            "critical",
        }  # fmt: skip
        if one.facts.id in self.result.primaries:
            translated |= {"promotable", "promoted-max", "master-max"}
        agent = one.element.get("class") or "", one.element.get("type") or ""
        parameters = _PARAMETERS.get(agent, set())
        defaults = self.loaded.options.resource_defaults
        for block in (*one.element.children, *defaults.children):
            names = translated if block.tag == "meta_attributes" else parameters
            if block.tag == "utilization":
                names = set(one.facts.utilization) if self.counts_room else set()
            if block.first("rule") is None:
                for pair in block.all("nvpair"):
                    value = pair.get("value") or ""
                    if pair.get("name") == "allow-migrate" and is_true(value):
                        hint = "use MoveMode=start-first if the unit can fetch its state from $SYNOD_SOURCE"
                        self.result.drop(pair, f"{one.facts.name}: allow-migrate", hint)
                    is_same = pair.get("name") in names or _is_default(pair.get("name"), value)
                    if is_same and not (
                        pair.get("name") == "migration-threshold" and read_score(value) == 0
                    ):
                        self.result.tick(pair)

    # Cluster and nodes

    def _describe_cluster(self) -> None:
        """Translate the cluster properties. The default strategy ignores capacities and gets no Uses=."""
        section = self.loaded.configuration.first("crm_config")
        for pair in section.walk() if section is not None else ():
            value = (pair.get("value") or "").casefold()
            is_strategy = pair.get("name") == "placement-strategy" and value in PROPERTIES[STRATEGY]
            is_policy = pair.get("name") == _QUORUM and value in _POLICIES
            if is_strategy or is_policy or pair.get("name") in _KEPT:
                self.result.tick(pair)
        if self.counts_room:
            strategy = self.loaded.options.tunables.strategy.name.lower()
            self.result.commands.append(f"synodctl set-property {STRATEGY}={strategy}")

    def _describe_nodes(self) -> None:
        commands = self.result.commands
        section = self.loaded.configuration.first("nodes")
        for element in section.all("node") if section is not None else ():
            name = element.get("uname") or element.id
            if not is_node_name(name):
                self.result.drop_all(element, f"node {name}", "a node name must be a valid host name")
                continue
            blocks = list(element.all("instance_attributes"))
            blocks += element.all("utilization") if self.counts_room else []
            for pair in (pair for block in blocks for pair in block.all("nvpair")):
                attribute, value = pair.get("name") or "", pair.get("value") or ""
                if attribute == "standby":
                    commands += [f"synodctl drain {name}"] if is_true(value) else []
                elif is_attribute_name(attribute) and is_attribute_value(value):
                    commands.append(f"synodctl set-attribute {name} {attribute} {value}")
                else:
                    continue
                self.result.tick(pair)
        commands.sort(key=lambda command: command.startswith("synodctl start"))
        commands += ["synodctl pause"] if self.loaded.options.is_on("maintenance-mode") else []


def _is_default(name: str | None, value: str) -> bool:
    """Return whether an attribute's value matches Synod's behaviour, and so needs no translation."""
    defaults = {
        "is-managed": True, "maintenance": False, "allow-migrate": False, "notify": False,
        "globally-unique": False, "interleave": True, "promotable": False,
        "clone-node-max": True, "promoted-node-max": True, "master-node-max": True,  # "1" parses as true
    }  # fmt: skip
    return name in defaults and is_true(value) is defaults[name]
