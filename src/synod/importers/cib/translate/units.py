# SPDX-License-Identifier: LGPL-2.1-or-later
"""Chooses the unit of each resource, and adds the dependencies within groups and promotable clones."""

import re
from collections import Counter
from itertools import pairwise
from typing import Final

from synod.base.ids import is_unit_name
from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.resources import KINDS, Configured
from synod.importers.cib.translate import native, ocf
from synod.importers.cib.translate.machine import Machine
from synod.importers.cib.translate.translation import Translation
from synod.planner.core.facts import Kind, Resource, Role

PACKAGED: Final = ("systemd", "service", "lsb")
"""The resource classes whose agent is a unit that is already installed."""


class Units:
    """Creates the units of a translation."""

    def __init__(self, loaded: Loaded, machine: Machine, result: Translation) -> None:
        self._loaded = loaded
        self._machine = machine
        self._result = result
        self.primitives: dict[str, Configured] = {}
        """Unit -> its primitive; for a clone the first instance."""
        ones = {one.facts.name: one for one in loaded.inventory.all.values() if not one.facts.is_orphan}
        self._claims = Counter(map(self._claim, ones.values()))

    def create(self) -> None:
        """Create all units, and report the resources that get none. Raises ConfigError."""
        seen: set[str] = set()
        for element in (one for one in self._loaded.configuration.walk() if one.tag in KINDS):
            if not element.id or element.id in seen:
                problem = f"the id '{element.id}' is empty or not unique"
                raise self._result.error(element, f"{problem}; check the file with crm_verify")
            seen.add(element.id)
        for facts in self._loaded.cluster.resources:
            if not facts.is_orphan:
                self._add(facts)
        known = {one.facts.name for one in self._loaded.inventory.all.values() if one.element.line}
        for element in self._loaded.configuration.walk():
            is_reported = id(element) in self._result.used
            if element.tag == "primitive" and element.id not in known and not is_reported:
                self._result.leave(element, f"resource {element.id}", "write a unit to replace it")

    def _claim(self, one: Configured) -> str:
        """Return the native unit that stands for the resource's address or directory, or ""."""
        if one.agent[2] == "Filesystem":  # systemd has a mount unit even for what the agent mounts
            return native.mount_name(self._loaded.inventory.parameters(one, "").get("directory", ""))
        found = native.find(self._loaded, one)
        return found.unit if found is not None else ""

    def _add(self, facts: Resource) -> list[str]:
        """Create and return the units of a resource."""
        one, result = self._loaded.inventory.all[facts.id], self._result
        found: list[str] = []
        if facts.kind is Kind.BUNDLE:
            hint = "run the container as a unit, see podman-systemd.unit(5)"
            result.leave(one.element, f"bundle {facts.id}", hint)
        elif facts.is_device or not one.element.line:
            pass  # see fencing.py; the attributes of a guest's implicit connection are reported as dropped
        elif facts.is_connection:
            result.leave(one.element, f"remote node {facts.id}", "join it to the cluster, see synodctl(1)")
        elif facts.kind is Kind.PRIMITIVE:
            found = self._add_primitive(one)
        elif facts.kind is Kind.GROUP:
            found = self._add_group(one)
        else:
            found = self._add_clone(one)
        result.names[facts.id] = result.names[facts.name] = found
        return found

    def _add_group(self, one: Configured) -> list[str]:
        result, facts = self._result, one.facts
        members = [self._add(child) for child in facts.children if not child.is_device]
        found = [unit for units in members for unit in units]
        for first, then in pairwise(found):
            if facts.is_ordered:
                result.say(then, "Requires", first)
                result.say(then, "After", first)
            if facts.is_colocated:
                result.say(then, "ColocateWith", first)
        if not all(members):
            result.leave(one.element, f"group {facts.name}", "add the members that have no unit", found)
        return found

    def _add_clone(self, one: Configured) -> list[str]:
        facts = one.facts
        found = self._add(facts.children[0])
        if found and facts.is_unique and facts.instances > 1:
            hint = "its instances differ (globally-unique), so write a unit for each"
            self._result.leave(one.element, f"clone {facts.id}", hint, found)
        if found and facts.is_promotable:
            self._promote(one, found)
        return found

    def _promote(self, one: Configured, units: list[str]) -> None:
        """Add a second unit that represents the promoted role, colocated with the clone's units."""
        facts, result = one.facts, self._result
        primary = f"{units[0].rpartition('.')[0].replace('@', '-')}-primary.service"
        for inner in facts, facts.children[0], *facts.children[0].children:
            result.primaries |= {inner.id: primary, inner.name: primary}
        result.origins[primary] = one.element
        for key in "Requires", "After", "ColocateWith":
            result.say(primary, key, *units)
        if facts.promoted > 1:
            result.say(primary, "Instances", str(facts.promoted))
        goals = [self.primitives[unit].facts.next_role for unit in units]
        if facts.promoted < 1 or Role.UNPROMOTED in goals:
            result.stopped.add(primary)
        what, both = f"promotable resource {facts.id}", [*units, primary]
        # A package may have a unit with the resource's name, which would accept writes on every node. Only
        # the second unit shows that an administrator has dealt with the roles.
        if all(self._machine.units.find(unit).fragment for unit in both):
            result.change(one.element, what, f"its agent is replaced by your {' and '.join(both)}")
            return
        hint = (f"Synod cannot promote with an OCF agent, so write {' and '.join(both)} as in ROLES in"
                " synod-unit(5), and import again")  # fmt: skip
        result.leave(one.element, what, hint, both)

    def _add_primitive(self, one: Configured) -> list[str]:
        result, what = self._result, f"resource {one.facts.name}"
        found = native.find(self._loaded, one)
        if found is not None and self._claims[found.unit] > 1:
            found = None
        unit = found.unit if found is not None else self._name(one)
        if not is_unit_name(unit) or unit.startswith("-") or "@." in unit:
            result.leave(one.element, what, f"write a unit to replace the agent '{ocf.agent_name(one)}'")
            return []
        if unit in result.origins:
            hint = f"{unit} already stands for {result.origins[unit].id}, so write another unit"
            result.leave(one.element, what, hint)
            return []
        result.units[unit], result.origins[unit], self.primitives[unit] = {}, one.element, one
        if found is not None:
            self._describe_native(one, found)
        elif one.agent[0] == "ocf" and not one.top.facts.is_promotable:
            ocf.describe(self._loaded, one, unit, result)
        if one.agent[0] == "systemd" or unit.startswith("synod-address@"):  # these report their own failures
            result.tick(*(each for each in one.operations if each.get("name") == "monitor"))
        for block in ocf.parameter_blocks(one) if unit in result.sections else ():
            result.tick(*block.children)
            if block.first("rule") is not None:
                result.change(block, f"{one.facts.name}: rule for parameters", "it was evaluated only once")
        return [unit]

    def _name(self, one: Configured) -> str:
        """Return the unit of a resource that has no native unit. The name may be invalid."""
        agent, name = one.agent[2] or "", re.sub(r"[^A-Za-z0-9_.-]", "_", one.facts.name)
        if one.agent[0] not in PACKAGED and not one.top.facts.is_promotable:
            return f"synod-ocf@{name}.service" if ocf.AGENT.fullmatch(ocf.agent_name(one)) else ""
        name = agent if one.agent[0] in PACKAGED else name
        unit = name if is_unit_name(name) else f"{name}.service"
        # systemctl enable refuses an alias, and the alias may be missing on other nodes.
        return self._machine.units.cluster_name(unit) if is_unit_name(unit) else ""

    def _describe_native(self, one: Configured, found: native.Native) -> None:
        result = self._result
        result.sections[found.unit] = list(found.lines)
        seconds = max(ocf.timeout_sec(self._loaded, one, task, result) for task in ("start", "stop"))
        if seconds and found.unit.endswith(".mount"):
            result.sections[found.unit].append(f"TimeoutSec={seconds}")
        if not found.kills_users:
            result.say(found.unit, "KillMountUsers", "no")
        if found.difference:
            result.change(one.element, f"resource {one.facts.name}", found.difference)
