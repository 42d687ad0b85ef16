# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds placement settings that cannot be satisfied, or that have no effect.

The checks agree with the planner's result for nodes of which only the names are known; a test compares the
two. Source: synod-unit(5).
"""

from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Final

from synod.base.ids import UnitName
from synod.config.annotation import Annotation, Mention
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.verify.floating import floating_rules
from synod.config.verify.reach import Reach, fold, lowest
from synod.config.verify.tickets import ticket_rules
from synod.config.verify.view import View, at_mention, demands, eligible, rules_out_a_value
from synod.early.address.owner import INHERITED_KEYS, PLACING_KEYS
from synod.early.gating import PULLING
from synod.model.attributes import INFINITY, NAME, Condition, Operator
from synod.model.spec import Reaction, UnitSpec, keys_of
from synod.model.spec_keys import Trait
from synod.model.unit_state import gate_of, is_mount

COLOCATION_KEYS: Final = ("ColocateWith",)
_COMPULSORY: Final = ("Requires", "BindsTo")
_PLACING: Final = tuple(keys_of(Trait.PLACING))

_Sides = tuple[int, int]
"""Two bit masks over the uses of a key: those in which some units have the key, and those that name them."""


def placement(view: View, unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Report settings that no placement can satisfy, and settings that affect no placement."""
    needs = [mention for key in (*PULLING, "Requisite") for mention in annotation.of(key)]
    company = list(annotation.of("ColocateWith"))
    yield from _quarrels(view, unit, needs, _COMPULSORY, "Conflicts")
    yield from _quarrels(view, unit, company, COLOCATION_KEYS, "SeparateFrom")
    spec = annotation.spec
    if spec is None:
        return
    yield from _impossible(unit, annotation, spec)
    yield from ticket_rules(view, unit, annotation, spec)
    yield from floating_rules(view, unit, annotation, spec)
    if spec.is_placed:
        yield from _colocations(view, unit, company, spec)
    if spec.is_exclusive:
        yield from _too_close(view, unit, annotation, spec)
        yield from _useless_affinities(view, unit, annotation, spec)
    yield from _useless_preferences(view, unit, annotation, spec)


def _quarrels(
    view: View, unit: LoadedUnit, mentions: list[Mention], joins: tuple[str, ...], divides: str
) -> Iterator[Finding]:
    """Report two units that ``joins`` keys tie together, even indirectly, while ``divides`` parts them."""
    if divides not in view.pairs:
        return
    own, reached = view.once(_sides, joins, divides)
    together = own(unit.name)
    for mention in mentions:
        is_firm = mention.key in joins
        group = reached(mention.value) if is_firm else own(mention.value)
        before = together if is_firm else own(unit.name)
        if split := (before[0] & group[1]) | (before[1] & group[0]):
            one, other = view.pairs[divides][lowest(split)]
            message = f"{mention.key}={mention.value} contradicts {divides}={other} of {one}"
            yield at_mention(mention, unit, "contradiction", message)
        together = _join(together, group) if is_firm else together


def _sides(
    view: View, joins: tuple[str, ...], divides: str
) -> tuple[Callable[[str], _Sides], Callable[[str], _Sides]]:
    """Return functions for the sides of a unit alone, and together with all units that it is tied to."""
    found: dict[str, _Sides] = {}

    def own(name: str) -> _Sides:
        return found.get(name, (0, 0))

    for place, (one, other) in enumerate(view.pairs[divides]):
        found[one] = _join(own(one), (1 << place, 0))
        found[other] = _join(own(other), (0, 1 << place))
    return own, fold(view, joins, own, _join)


def _join(one: _Sides, other: _Sides) -> _Sides:
    return one[0] | other[0], one[1] | other[1]


def colocations(view: View) -> Reach:
    """Return the units that each unit follows, directly or not. Call it through View.once()."""
    return Reach(
        view, COLOCATION_KEYS, (name for pair in view.pairs.get("ColocateWith", ()) for name in pair)
    )


def follows(view: View, one: str, other: str) -> bool:
    """Return whether a unit is the other one, or a chain of ColocateWith= leads from it to the other."""
    reach = view.once(colocations)
    return one == other or bool(reach.of(one) & reach.bit(other))


def _impossible(unit: LoadedUnit, annotation: Annotation, spec: UnitSpec) -> Iterator[Finding]:
    """Report pairs of conditions that no node can satisfy, and node lists that are too short."""
    demanding = [
        mention
        for mention, one in zip(annotation.of("Prefer"), spec.prefer, strict=True)
        if rules_out_a_value(one)
    ]
    conditions = list(zip((*annotation.of("Where"), *demanding), demands(spec), strict=True))
    for number, (mention, condition) in enumerate(conditions):
        conflicting = next((one for _, one in conditions[:number] if _exclude(one, condition)), None)
        if conflicting is not None:
            message = f"{mention.key}={mention.value} and {conflicting} cannot both be true"
            yield at_mention(mention, unit, "contradiction", message)
            return
    naming = [mention for mention, condition in conditions if condition.attribute == NAME]
    yield from _too_few(unit, [*annotation.of("Nodes"), *annotation.of("AvoidNodes"), *naming], spec)


def _too_few(unit: LoadedUnit, mentions: list[Mention], spec: UnitSpec) -> Iterator[Finding]:
    """Report keys that allow fewer nodes than the unit needs."""
    left = eligible(spec)
    names = dict.fromkeys(f"{mention.key}=" for mention in mentions)
    keys, allow = " and ".join(names), "allows" if len(names) == 1 else "allow"
    if left == ():
        yield at_mention(mentions[-1], unit, "contradiction", f"{keys} {allow} no node")
    elif left is not None and (spec.instances or 0) > len(left):
        message = f"Instances={spec.instances} needs more nodes than the {len(left)} that {keys} {allow}"
        yield at_mention(mentions[0], unit, "too-few-nodes", message)


def _exclude(one: Condition, other: Condition) -> bool:
    """Return whether no value of an attribute fulfils both conditions."""
    if one.attribute != other.attribute:
        return False
    if Operator.EQUAL in (one.operator, other.operator):
        fixed, free = (one, other) if one.operator is Operator.EQUAL else (other, one)
        return not free.holds(fixed.value)
    if not (one.operator.is_numeric and other.operator.is_numeric):
        return False
    upper = (Operator.LESS, Operator.AT_MOST)
    if (one.operator in upper) is (other.operator in upper):
        return False
    most, least = (one, other) if one.operator in upper else (other, one)
    gap = Decimal(most.value) - Decimal(least.value)
    return gap < 0 or (gap == 0 and (most.operator, least.operator) != (Operator.AT_MOST, Operator.AT_LEAST))


def _colocations(view: View, unit: LoadedUnit, mentions: list[Mention], spec: UnitSpec) -> Iterator[Finding]:
    """Report ColocateWith= units that have too few instances, or share no allowed node with this unit."""
    left: tuple[str, ...] | None = eligible(spec)
    for mention in mentions:
        other = view.spec(mention.value)
        if other is None:
            continue
        if other.instances is not None and (spec.instances or 1) > other.instances:
            message = (
                f"Instances={spec.instances}, but the unit is colocated with {mention.value}, "
                f"which has Instances={other.instances}"
            )
            yield at_mention(mention, unit, "too-few-nodes", message)
        theirs = view.once(_common)(mention.value)
        both = _meet(left, theirs)
        if left and theirs and not both:
            message = f"ColocateWith={mention.value} cannot be satisfied: no node allows both units"
            yield at_mention(mention, unit, "disjoint-nodes", message)
            return
        left = both


def _common(view: View) -> Callable[[str], tuple[str, ...] | None]:
    """Return a function for the nodes that allow a unit and all that it follows; None for any node."""

    def allowed(name: str) -> tuple[str, ...] | None:
        spec = view.spec(name)
        return eligible(spec) if spec is not None else None

    return fold(view, COLOCATION_KEYS, allowed, _meet)


def _meet(one: tuple[str, ...] | None, other: tuple[str, ...] | None) -> tuple[str, ...] | None:
    if one is None or other is None:
        return other if one is None else one
    return tuple(node for node in one if node in other)


def _too_close(view: View, unit: LoadedUnit, annotation: Annotation, spec: UnitSpec) -> Iterator[Finding]:
    """Report SeparateFrom= if there are too few nodes for both units, or the other is a per-node unit."""
    ours = eligible(spec)
    for mention in annotation.of("SeparateFrom"):
        other = view.spec(mention.value)
        if other is None or other.is_floating:
            continue
        if other.instances is None:
            message = f"SeparateFrom={mention.value} has no effect: that unit has Instances=all"
            yield at_mention(mention, unit, "no-effect", message)
            continue
        theirs, needed = eligible(other), (spec.instances or 1) + other.instances
        nodes = dict.fromkeys((*(ours or ()), *(theirs or ())))
        if ours and theirs and len(nodes) < needed:
            message = (
                f"SeparateFrom={mention.value}: the two units need {needed} nodes, but may use {len(nodes)}"
            )
            yield at_mention(mention, unit, "too-few-nodes", message)


def _useless_affinities(
    view: View, unit: LoadedUnit, annotation: Annotation, spec: UnitSpec
) -> Iterator[Finding]:
    """Report affinities to other units that have no effect."""
    musts = {name: f"ColocateWith={name}" for name in spec.colocate_with}
    musts |= {name: f"SeparateFrom={name}" for name in spec.separate_from}
    for key in ("PreferWith", "PreferApart"):
        for mention in annotation.of(key):
            said, other = f"{key}={mention.value}", view.spec(mention.value)
            if mention.value in musts:
                message = f"{said} has no effect: {musts[UnitName(mention.value)]} takes precedence"
                yield at_mention(mention, unit, "no-effect", message)
            elif other is not None and other.instances is None:
                key_there = "AllowOverlap=yes" if other.is_floating else "Instances=all"
                message = f"{said} has no effect: that unit has {key_there}"
                yield at_mention(mention, unit, "no-effect", message)
            elif other is not None and _meet(eligible(spec), eligible(other)) == ():
                message = f"{said} has no effect: no node allows both units"
                yield at_mention(mention, unit, "no-effect", message)
    for mention in annotation.of("Serialize"):
        if (other := view.spec(mention.value)) is not None and not other.is_placed:
            message = f"Serialize={mention.value} has no effect: that unit has Instances=all"
            yield at_mention(mention, unit, "no-effect", message)


def _has_mount_as_part(view: View, owner: UnitName) -> bool:
    """Whether an unannotated mount names a unit, or has been ordered after its gate by the generator."""
    ties = {("PartOf", owner), ("BindsTo", owner), ("After", gate_of(owner))}
    return not view.once(_ties_of_mounts).isdisjoint(ties)


def _ties_of_mounts(view: View) -> set[tuple[str, str]]:
    mounts = (unit for name, unit in view.units.items() if is_mount(name) and unit.annotation is None)
    keys = "PartOf", "BindsTo", "After"
    return {(key, name) for one in mounts for key in keys for name, *_ in one.names("Unit", key, view.host)}


def _idle_keys(view: View, spec: UnitSpec, annotation: Annotation) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) for the keys that have no effect because of another setting."""
    if not spec.tickets:
        yield "LossPolicy", "for a negated ticket" if spec.absent_tickets else "without Ticket="
    if not (spec.colocate_with or spec.prefer_with or spec.prefer_apart):
        yield "Influence", "without ColocateWith=, PreferWith= or PreferApart="
    if spec.is_exclusive and spec.instances != 1:
        yield "OnNodeShutdown", f"with Instances={spec.instances}"
    has_check = bool(spec.health_check) or spec.unit.endswith(".mount")
    for key in ("HealthCheckIntervalSec", "HealthCheckTimeoutSec", "HealthCheckThreshold"):
        if not has_check and any(annotation.of(key)) and not _has_mount_as_part(view, spec.unit):
            yield key, "without HealthCheck="
    if not (spec.node_check and spec.health_check):
        yield "HealthCheckRise", "without NodeCheck= and HealthCheck="
    yield from _idle_policies(spec)


def _idle_policies(spec: UnitSpec) -> Iterator[tuple[str, str]]:
    """Like _idle_keys(), for the keys that only some kinds of units follow."""
    if spec.is_floating:
        yield from ((key, "with AllowOverlap=yes") for key in ("Priority", "RogueCopy"))
    elif not spec.is_exclusive:
        yield from ((key, "with Instances=all") for key in _PLACING)
    elif not spec.is_managed:
        ours = ("OnUnitFailure", "OnStopFailure", "OnNodeShutdown")
        yield from ((key, "with Manage=no") for key in ours)
    elif spec.when_failed is not Reaction.RECOVER:
        yield "FailureLimit", f"with OnUnitFailure={spec.when_failed}"


def _useless_preferences(
    view: View, unit: LoadedUnit, annotation: Annotation, spec: UnitSpec
) -> Iterator[Finding]:
    """Report preferences that have no effect."""
    passed_on = (
        (*INHERITED_KEYS, *PLACING_KEYS) if any(annotation.of("Address")) and not spec.is_placed else ()
    )
    for key, when in _idle_keys(view, spec, annotation):
        for mention in annotation.of(key) if key not in passed_on else ():
            yield at_mention(mention, unit, "no-effect", f"{key}= has no effect {when}")
    if not spec.is_placed:
        return
    for mention, preference in zip(annotation.of("Prefer"), spec.prefer, strict=True):
        is_of_a_node = preference.attribute == NAME and preference.operator is Operator.EQUAL
        if not is_of_a_node or preference.score == -INFINITY:
            continue
        if spec.nodes and preference.value not in spec.nodes:
            message = f"Prefer={preference} has no effect: Nodes= does not list that node"
            yield at_mention(mention, unit, "no-effect", message)
        elif preference.value in spec.avoid_nodes:
            message = f"Prefer={preference} has no effect: AvoidNodes= lists that node"
            yield at_mention(mention, unit, "no-effect", message)
