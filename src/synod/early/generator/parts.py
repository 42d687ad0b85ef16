# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds and gates the parts of annotated units (docs/safety.md, 2.6)."""

from synod.early.gating import NAME_LENGTH_MAX, STORAGE_TARGETS, TRIGGERS
from synod.early.generator.annotation import Annotation, Lines, refusal
from synod.early.generator.tree import STORAGE_SUFFIXES, Tree
from synod.early.generator.triggers import triggered_by
from synod.early.unit_names import instantiate, split_name, template_of

# These services write to the device of a mount or swap before it is used.
DEVICE_SERVICES = ("systemd-fsck@", "systemd-makefs@", "systemd-mkswap@")


class Parts:
    """Finds the parts of annotated units: unannotated units that must run only where those units do.

    A unit is a part of an exclusive unit that it names in PartOf= or BindsTo= of its [Unit] section. A
    mount or automount also has as parts the mounts, automounts and swaps that lie in its file system, and a
    mount or swap the services that write to its device. The service that a part activates is a part, and so
    is a part of a part. A service that ungated units need as well does not become a part implicitly.
    """

    def __init__(self, tree: Tree, annotated: dict[str, Annotation], implied: list[str]) -> None:
        self.tree, self.annotated = tree, annotated
        self.owners: dict[str, dict[str, Annotation]] = {}
        """Part -> name of an annotated unit -> its annotation."""
        self.implicit: dict[str, list[str]] = {}
        """Part -> the units that it is a part of, although its files do not say so."""
        self.activated: dict[str, list[str]] = {}
        """Service -> the timers, sockets and paths among the parts that activate it."""
        self.implied = implied
        names = (n for n in tree.affected(tree.attached) if n not in annotated and n not in implied)
        found = (Annotation(name, tree) for name in names if self.is_usable(name))
        self.units = {unit.namer.unit: unit for unit in found if not unit.namer.is_prefix}
        is_growing = True
        while is_growing:
            self.add_instances()
            self.add_storage()
            self.add_activated()
            is_growing = sum(self.extend(name, unit) for name, unit in self.units.items()) > 0

    def is_usable(self, name: str) -> bool:
        """Return whether a unit of this name can have a drop-in."""
        return not refusal(name) and self.tree.resolve(name) == name and not self.tree.is_masked(name)

    def consider(self, name: str) -> bool:
        """Read a unit if it can be a part, and return whether it can."""
        if name in self.units:
            return True
        is_placed = any(one in self.annotated or one in self.implied for one in (name, template_of(name)))
        if is_placed or not self.is_usable(name):
            return False
        self.units[name] = Annotation(name, self.tree)
        return True

    def named_by(self, unit: Annotation) -> list[str]:
        """List the names in a unit's PartOf= and BindsTo=; %i stands for the instance of a template."""
        names = []
        for word in unit.stops_with:
            try:
                names.append(self.tree.resolve(unit.namer.expand(word)))
            except ValueError:
                continue
        return names

    def add_instances(self) -> None:
        """Consider the instances for which a line such as PartOf=%i.service names a gated unit."""
        for template, unit in [item for item in self.units.items() if "@." in item[0]]:
            for pattern in self.named_by(unit):
                head, specifier, tail = pattern.replace("%I", "%i").partition("%i")
                if not specifier or any(known.is_exclusive for known in self.owners_of(pattern).values()):
                    continue  # the template's own drop-in serves all instances
                for name in (*self.annotated, *self.owners):
                    if not name.startswith(head) or not name.endswith(tail) or "@." in name:
                        continue
                    instance = name[len(head) : len(name) - len(tail)]
                    # Otherwise a@db.service would lead to a@a@db.service, and so on.
                    if instance and ("@" not in instance or name in self.annotated):
                        self.consider(template.replace("@.", "@" + instance + "."))

    def add_activated(self) -> None:
        """Find the services that only parts activate. They may still run when their trigger has stopped."""
        self.activated = {}
        for name in self.owners:
            if name.rpartition(".")[2] in TRIGGERS:
                self.activated.setdefault(self.service_of(name), []).append(name)
        for name, path in self.tree.fragments.items() if self.activated else ():
            is_trigger = path and name.rpartition(".")[2] in TRIGGERS
            if is_trigger and name not in self.owners:
                self.activated.pop(self.service_of(name), None)
        for name in self.activated:
            if name.endswith(".service"):
                self.consider(name)

    def service_of(self, trigger: str) -> str:
        """Return the unit or template that a timer, socket or path activates."""
        if trigger in self.units and self.units[trigger].accepts:
            return split_name(trigger).prefix + "@.service"
        return self.tree.resolve(triggered_by(self.tree, trigger).replace("@%i.", "@."))

    def add_storage(self) -> None:
        """Find the implicit parts of the mounts, automounts and swaps that are annotated or parts so far."""
        known = {**self.annotated, **{name: self.units[name] for name in self.owners}}
        gated = {name: unit for name, unit in known.items() if name.endswith(STORAGE_SUFFIXES)}
        self.implicit = {}
        mounts = [name for name in gated if not name.endswith(".swap")]
        for name, unit in list(self.units.items()):
            outer = [one for one in mounts if name.endswith(STORAGE_SUFFIXES) and unit.is_stored_in(one)]
            if outer:
                self.implicit[name], gated[name] = outer, unit
        helpers = [(other, name) for name, unit in gated.items() for other in self.device_services(unit)]
        # The boot runs the services of an enabled, ungated mount on every node, and before the agent.
        enabled = (one for target in STORAGE_TARGETS if helpers for _, one in self.tree.links_in(target))
        local = (self.units[name] for name in enabled if name in self.units and name not in gated)
        shared = {other for unit in local for other in self.device_services(unit)}
        for other, name in helpers:
            if other not in shared and self.consider(other):
                self.implicit.setdefault(other, []).append(name)

    def device_services(self, unit: Annotation) -> list[str]:
        """List the services that write to the device of a mount or swap."""
        linked = (other for _, other in self.tree.links_in(unit.namer.unit))
        return [other for other in (*unit.pulls_in, *linked) if other.startswith(DEVICE_SERVICES)]

    def extend(self, name: str, unit: Annotation) -> bool:
        """Add the owners of the units that this unit stops with; return whether any of them is new."""
        found: dict[str, Annotation] = {}
        for other in self.implicit.get(name, ()):
            found.update(self.owners_of(other))
        for other in self.named_by(unit):
            found.update(item for item in self.owners_of(other).items() if item[1].is_exclusive)
        found.update(self.owners_of_triggers(name))
        before = len(self.owners.get(name, ()))
        if found:
            self.owners[name] = {**self.owners.get(name, {}), **found}
        return len(self.owners.get(name, ())) > before

    def owners_of_triggers(self, name: str) -> dict[str, Annotation]:
        """Return the owners of the parts that activate a service, or its template."""
        found: dict[str, Annotation] = {}
        for trigger in self.activated.get(template_of(name) or "", ()):
            found.update(self.owners_of(instantiate(trigger, split_name(name).instance)))
        for trigger in self.activated.get(name, ()) if name.endswith(".service") else ():
            found.update(item for item in self.owners[trigger].items() if "@." in name or "%" not in item[0])
        return found

    def owners_of(self, name: str) -> dict[str, Annotation]:
        """Return the unit itself if it is annotated, else the annotated units that it is a part of."""
        template = "" if name in self.tree.fragments else template_of(name) or ""
        annotation = self.annotated.get(name) or self.annotated.get(template)
        if annotation:
            return {name: annotation} if len(name) <= NAME_LENGTH_MAX else {}
        if name in self.owners:
            return self.owners[name]
        # An instance name that is built from %i is left out: templates could extend it in a cycle.
        instance = split_name(name).instance or ""
        inherited = self.owners.get(template, {}) if instance == "%i" or "%" not in instance else {}
        return {owner.replace("%i", instance): known for owner, known in inherited.items()}

    def gate(self, outputs: Lines, services: Lines) -> None:
        """Give each part the conditions of its owners, and let it start and stop between gate and hold."""
        for name, owners in self.owners.items():
            unit, lines = self.units[name], outputs.setdefault(name, [])
            conditions = {line: True for owner, known in owners.items() for line in known.conditions(owner)}
            lines += [line for line in conditions if line not in lines]
            wholes = (*self.implicit.get(name, ()), *self.owners_of_triggers(name))
            lines += ["PartOf=" + other for other in wholes]
            for owner in owners:
                lines.append("After=synod-gate@" + owner + ".service")
                lines.append("Before=synod-hold@" + owner + ".service")
            lines += [
                "After=synod.target",
                "Before=synod-shutdown.service",
                *unit.late(),
                *unit.lock_manager(),
            ]
            lines += unit.proof(list(conditions))
            if name.endswith(".service"):
                services[name] = unit.service(next(iter(owners)), list(conditions))
        for name in self.exceptions():
            outputs.setdefault(name, [])

    def exceptions(self) -> list[str]:
        """List the instances that are no parts although their template is."""
        names = (*self.units, *self.annotated)
        return [name for name in names if name not in self.owners and template_of(name) in self.owners]

    def table(self) -> list[str]:
        """Return the lines of synod-parts. The agent waits only for the parts of exclusive units."""
        lines = self.exceptions()
        for name, owners in self.owners.items():
            lines.append(" ".join((name, *(owner for owner, known in owners.items() if known.is_exclusive))))
        return sorted(lines)
