# SPDX-License-Identifier: LGPL-2.1-or-later
"""Gates the timers, sockets, paths and automounts that activate annotated units (docs/safety.md, 4.5)."""

from synod.early.gating import NAME_LENGTH_MAX, SECTION, TRIGGERS
from synod.early.generator.annotation import Annotation, Lines, Namer, refusal
from synod.early.generator.tree import Tree
from synod.early.unit_names import instantiate, is_unit_name, split_name, template_of


def triggers(tree: Tree, annotated: dict[str, Annotation]) -> list[tuple[str, Annotation, str]]:
    """List (trigger, annotation, name) for each unit that activates an annotated unit, named ``name``."""
    found = []
    owners = {annotation.namer.name: annotation for annotation in annotated.values()}
    for trigger, path in tree.fragments.items():
        suffix = trigger.rpartition(".")[2]
        if path and (suffix in TRIGGERS or suffix == "automount"):
            target = triggered_by(tree, trigger)
            owner = owners.get(target) or owners.get(instantiate(template_of(target) or "", "%i"))
            if owner:
                found.append((trigger, owner, target))
    for unit, annotation in annotated.items():
        stem, _, suffix = unit.rpartition(".")
        known = []
        if suffix == "service" and template_of(unit):
            known = [
                stem + "." + kind
                for kind in TRIGGERS
                if tree.fragments.get(f"{split_name(unit).prefix}@.{kind}")
            ]
        elif suffix == "mount":
            # Generators other than that for /etc/fstab may write this unit, unseen by this program.
            known = [stem + ".automount"]
        known += filter(is_unit_name, annotation.sockets)
        found += [(trigger, annotation, annotation.namer.name) for trigger in known]
    return found


def gate_triggers(
    tree: Tree, annotated: dict[str, Annotation], units: dict[str, Annotation], outputs: Lines
) -> list[str]:
    """Gate the unannotated triggers of annotated units; return the triggers that get an implicit annotation.

    A timer may elapse on any node, because the start request finds the right node. It is placed like any
    unit, so that it elapses once in the cluster and not on every node. A socket or path is useful only on
    its unit's node, so it shares that unit's conditions. The triggers of a per-node unit become per-node
    units.
    """
    implied: list[str] = []
    for trigger, owner, target in triggers(tree, units):
        if trigger in annotated or template_of(trigger) in annotated or trigger in implied:
            continue
        kind = trigger.rpartition(".")[2]
        may_be_placed = kind in TRIGGERS and not refusal(trigger) and len(trigger) <= NAME_LENGTH_MAX
        if may_be_placed and (kind == "timer" or not owner.is_exclusive):
            annotation = Annotation(trigger, tree)
            annotation.is_exclusive = owner.is_exclusive
            places = [] if owner.is_exclusive else owner.places
            outputs[trigger] = [*annotation.lines(), "[" + SECTION + "]", *places]
            implied.append(trigger)
        else:
            lines = outputs.setdefault(trigger, [])
            lines += [line for line in owner.conditions(target) if line not in lines]
    return implied


def triggered_by(tree: Tree, trigger: str) -> str:
    """Return the name of the unit that a trigger starts; %i stands for the instance of a template."""
    namer = Namer(trigger, tree)
    stem, _, kind = namer.name.rpartition(".")
    if kind == "automount":
        return stem + ".mount"
    values, (section, key) = [""], TRIGGERS[kind]
    for path in tree.paths(trigger):
        data = tree.contents.get(path, b"")
        if data.count(key.encode()) > data.count(f"[{key}]".encode()):  # most triggers need no parsing
            values += [
                one.value for one in tree.parse(path).assignments if (one.section, one.key) == (section, key)
            ]
    try:
        return namer.expand(values[-1]) or stem + ".service"
    except ValueError:
        return stem + ".service"
