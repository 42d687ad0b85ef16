# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates a CIB to annotated units, fence files, synodctl commands, and a report.

This module runs the other modules of the package, and translates meta attributes and cluster options. Each
translated element is marked as used. The elements that are still unmarked at the end are reported as
dropped, with their line.
"""

from typing import Final

from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.companions import Companion
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.parse.rules import is_true
from synod.importers.cib.translate import ocf, reactions
from synod.importers.cib.translate.addresses import attach_addresses
from synod.importers.cib.translate.booth import translate_booth
from synod.importers.cib.translate.colocations import pair_instances, translate_colocations
from synod.importers.cib.translate.connectivity import measured_attributes
from synod.importers.cib.translate.corosync import translate_corosync
from synod.importers.cib.translate.fencing import translate_fencing
from synod.importers.cib.translate.locations import translate_locations
from synod.importers.cib.translate.machine import Machine
from synod.importers.cib.translate.nodes import keep_off_standby, translate_nodes
from synod.importers.cib.translate.orders import translate_orders
from synod.importers.cib.translate.quorum import translate_quorum
from synod.importers.cib.translate.starts import add_starts, drop_stopped_alternatives
from synod.importers.cib.translate.tickets import translate_tickets
from synod.importers.cib.translate.translation import Translation
from synod.importers.cib.translate.units import Units
from synod.importers.cib.translate.unsupported import drop_leftovers
from synod.model.attributes import PROPERTIES, STRATEGY, format_score, is_attribute_name
from synod.model.spec import INSTANCES_MAX
from synod.planner.core.facts import Kind, Resource, Role, Strategy
from synod.planner.core.scores import read_score

_FAILURES_MAX: Final = 1000
_EXPIRE_SEC_MAX: Final = 7 * 86400
"""The longest time that FailureExpireSec= accepts."""
_KEPT: Final = (
    "shutdown-lock",
    "shutdown-lock-limit",
    "maintenance-mode",
    "symmetric-cluster",
    "stonith-action",
    "fencing-action",
    "stop-all-resources",
)
"""Cluster options that are translated to keys in files, or to a command."""
_NEED_GRANTS: Final = ("ColocateWith", "SeparateFrom", "Serialize", "Uses", "Manage")
"""Restrictions that have no effect on a per-node unit."""
_OF_EXCLUSIVE_UNITS: Final = (
    "Prefer",
    "PreferWith",
    "PreferApart",
    "Stickiness",
    "Priority",
    "OnStopFailure",
)
"""Keys that a per-node unit does not need, because it has no other node to go to."""
_OF_ROLES: Final = ("Priority", "Manage", "OnStopFailure", "FailureLimit")
"""Keys of a promotable resource that also apply to its promoted role."""


def translate(
    loaded: Loaded, machine: Machine, corosync: Companion | None = None, booth: Companion | None = None
) -> Translation:
    """Translate a whole configuration.

    Raises ConfigError if nodes or resources share a name, or if ``corosync`` or ``booth`` is invalid.
    """
    translator = _Translator(loaded)
    translator.run(machine, corosync, booth)
    return translator.result


class _Translator:
    def __init__(self, loaded: Loaded) -> None:
        self.loaded = loaded
        self.result = Translation(file=loaded.file)
        self.counts_room = loaded.options.tunables.strategy is not Strategy.DEFAULT
        """Whether the placement strategy takes utilization into account."""

    def run(self, machine: Machine, corosync: Companion | None, booth: Companion | None) -> None:
        """Translate the nodes, the resources, the constraints and the cluster options."""
        loaded, result = self.loaded, self.result
        nodes = translate_nodes(loaded, result, counts_room=self.counts_room)
        result.nodes = nodes.names
        votes = translate_corosync(loaded, corosync, result)
        units = Units(loaded, machine, result)
        units.create()
        for unit, one in units.primitives.items():
            self._describe(unit, one)
        for role, unit in result.bases.items():
            for key in _OF_ROLES:
                result.say(role, key, *result.units[unit].get(key, ()))
        translate_fencing(loaded, machine, nodes, result)
        measured = measured_attributes(loaded, units.primitives, result)
        for unit, attribute in measured.items():
            result.say(unit, "NodeCheck", attribute)
        translate_locations(loaded, nodes, set(measured.values()), result)
        translate_colocations(loaded, result)
        pair_instances(loaded, result)
        translate_orders(loaded, result)
        translate_tickets(loaded, translate_booth(booth, result) if booth else [], result)
        for element in loaded.constraint_elements("rsc_location", "rsc_colocation", "rsc_ticket"):
            if (name := element.get("rsc")) in loaded.names.unknown:
                result.drop(element, f"constraint {element.id}", f"there is no resource {name}")
        named = {name for unit in result.units for name in result.listed(unit, "SeparateFrom", "Serialize")}
        for unit, one in units.primitives.items():
            if one.top.facts.kind is Kind.CLONE and not ocf.is_numbered(one):
                self._count(unit, one.top, len(nodes.names), is_restricted=unit in named)
        for unit in result.units:
            self._end_processes(unit, machine)
            self._fail_back(unit)
            self._pull(unit)
        keep_off_standby(nodes, result)
        translate_quorum(loaded, votes, result)
        self._describe_cluster()
        is_held = loaded.options.is_on("maintenance-mode")
        attach_addresses(units.primitives, result, is_held=is_held)
        drop_stopped_alternatives(result)
        add_starts(result)
        result.commands += ["synodctl pause"] if is_held else []
        drop_leftovers(loaded.configuration, result)
        result.finish()

    # Settings of a single resource

    def _describe(self, unit: str, one: Configured) -> None:
        facts = one.facts
        say = self.result.say
        if facts.priority:
            say(unit, "Priority", str(facts.priority))
        if facts.stickiness > 0:
            say(unit, "Stickiness", format_score(facts.stickiness))
        if not is_true(one.meta.get("is-managed"), default=True) or is_true(one.meta.get("maintenance")):
            say(unit, "Manage", "no")
            self.result.stopped.add(unit)
            hint = "it is not started, because Pacemaker may have left it running"
            self.result.change(one.element, f"unmanaged resource {facts.name}", hint)
        self._react(unit, one)
        if 0 < facts.threshold <= _FAILURES_MAX and "OnUnitFailure" not in self.result.units[unit]:
            say(unit, "FailureLimit", str(facts.threshold))
        if "ColocateWith" in self.result.units[unit]:  # so far, only a group can have set this key
            self.result.influence[unit] = {facts.is_critical: one.element}
        self._measure(unit, facts)
        if one.timeout_msec >= 1000:
            say(unit, "FailureExpireSec", str(min(one.timeout_msec // 1000, _EXPIRE_SEC_MAX)))
        above: Configured | None = one
        while above is not None:
            self._tick_meta(above)
            above = above.parent
        if facts.next_role is Role.STOPPED or facts.is_orphan:  # with clone-max=0, the instance is an orphan
            self.result.stopped.add(unit)

    def _count(self, unit: str, clone: Configured, nodes: int, *, is_restricted: bool) -> None:
        """Set Instances=. A clone becomes a per-node unit only if that loses none of its restrictions."""
        keys, limit = self.result.units[unit], clone.facts.instances
        is_restricted |= any(key in keys for key in (*_NEED_GRANTS, "Where"))
        is_restricted |= any(term.endswith(":-INFINITY") for term in keys.get("Prefer", ()))
        unbanned = nodes - len(keys.get("AvoidNodes", ()))
        candidates = (len(keys.get("Nodes", ())) or unbanned) if clone.facts.is_promotable else nodes
        if is_restricted or ("clone-max" in clone.meta and not 1 < candidates <= limit):
            allowed = len(keys.get("Nodes", ())) or nodes or limit
            keys["Instances"] = [str(max(min(limit, allowed, INSTANCES_MAX), 1))]
            return
        keys["Instances"] = ["all"]
        for key in _OF_EXCLUSIVE_UNITS:
            keys.pop(key, None)

    def _end_processes(self, unit: str, machine: Machine) -> None:
        """Override a KillMode= that is an error for an exclusive unit, as in the units of LSB scripts."""
        if self.result.units[unit].get("Instances") != ["all"] and machine.leaves_processes(unit):
            lines = self.result.sections.setdefault(unit, [])
            lines += ["KillMode=mixed"] if "[Service]" in lines else ["[Service]", "KillMode=mixed"]
            self.result.change(self.result.origins[unit], f"KillMode= of {unit}", "it is set to mixed")

    def _react(self, unit: str, one: Configured) -> None:
        for key, value in reactions.keys(one, self.loaded.options):
            self.result.say(unit, key, value)
        self.result.tick(*reactions.sources(one, self.loaded.options))
        for operation, word in reactions.losses(one, self.loaded.options):
            what = f"{one.facts.name}: operation {operation.get('name')}: on-fail={word}"
            if unit.endswith(".mount") and reactions.is_fencing_monitor(one, self.loaded.options, operation):
                self.result.say(unit, "OnStopFailure", "fence")
                self.result.tick(*operation.walk())
                self.result.change(operation, what, "the node is reset only if the mount cannot be stopped")
            else:
                self.result.drop(operation, what)

    def _measure(self, unit: str, facts: Resource) -> None:
        for name, amount in facts.utilization.items() if self.counts_room else ():
            if is_attribute_name(name) and amount > 0:
                self.result.say(unit, "Uses", f"{name}:{amount}")

    def _fail_back(self, unit: str) -> None:
        """Set Failback=yes if a preference exceeds the stickiness, since Pacemaker then fails back."""
        keys = self.result.units[unit]
        terms = (term for key in ("Prefer", "PreferWith", "PreferApart") for term in keys.get(key, ()))
        affinities = [read_score(term.rpartition(":")[2]) for term in terms]
        stickiness = read_score(keys.get("Stickiness", ["0"])[0])
        if max(affinities, default=0) > stickiness:
            self.result.say(unit, "Failback", "yes")

    def _pull(self, unit: str) -> None:
        """Set Influence=. Synod has one value for a unit, where Pacemaker has one for each colocation."""
        said = self.result.influence.get(unit, {})
        if False in said and True in said:
            what, hint = f"influence of {unit}", "Influence= applies to all colocations of the unit"
            self.result.drop(said[False], what, hint)
        elif False in said:
            self.result.say(unit, "Influence", "no")

    def _tick_meta(self, one: Configured) -> None:
        """Mark the attributes that were translated to keys as used."""
        translated = {
            "priority",
            "resource-stickiness",
            "migration-threshold",
            "failure-timeout",
            "clone-max",
            "clone-min",
            "target-role",
            "ordered",
            "collocated",
            "is-managed",
            "maintenance",
            "critical",
        }
        if one.facts.id in self.result.primaries:
            translated |= {"promotable", "promoted-max", "master-max"}
        if ocf.is_numbered(one):
            translated |= {"globally-unique", "clone-node-max"}
        elif one.top.facts.kind is Kind.CLONE:
            translated.add("notify")
        defaults = self.loaded.options.resource_defaults
        for block in (*one.element.children, *defaults.children):
            names = translated if block.tag == "meta_attributes" else set()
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

    # Cluster options

    def _describe_cluster(self) -> None:
        """Translate the cluster properties. The default strategy ignores capacities and gets no Uses=."""
        section = self.loaded.configuration.first("crm_config")
        for pair in section.walk() if section is not None else ():
            value = (pair.get("value") or "").casefold()
            is_strategy = pair.get("name") == "placement-strategy" and value in PROPERTIES[STRATEGY]
            fences = pair.get("name") in ("stonith-enabled", "fencing-enabled") and is_true(value)
            if is_strategy or fences or pair.get("name") in _KEPT:
                self.result.tick(pair)
        if self.loaded.options.tunables.stops_all:
            self.result.stopped.update(self.result.units)
        if self.counts_room:
            strategy = self.loaded.options.tunables.strategy.name.lower()
            self.result.commands.append(f"synodctl set-property {STRATEGY}={strategy}")


def _is_default(name: str | None, value: str) -> bool:
    """Return whether an attribute's value matches Synod's behaviour, and so needs no translation."""
    defaults = {
        "is-managed": True,
        "maintenance": False,
        "allow-migrate": False,
        "notify": False,
        "globally-unique": False,
        "interleave": True,
        "promotable": False,
        "clone-node-max": True,
        "promoted-node-max": True,
        "master-node-max": True,  # "1" parses as true
    }
    return name in defaults and is_true(value) is defaults[name]
