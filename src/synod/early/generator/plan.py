# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides which drop-ins a tree needs, and confines a defect to the units that trigger it."""

from synod.early.gating import NAME_LENGTH_MAX
from synod.early.generator.annotation import NEEDS_GRANT, NEEDS_LEASE, Annotation, Lines, refusal
from synod.early.generator.parts import Parts
from synod.early.generator.storage import detach_storage
from synod.early.generator.tree import Tree
from synod.early.generator.triggers import gate_triggers
from synod.early.unit_names import template_of
from synod.early.unit_syntax import parse

# The drop-in of a unit that the agent is not told about, and that therefore gets no grant.
CLOSED = (NEEDS_GRANT + "%n", NEEDS_LEASE)


class Plan:
    """Everything that is to be written."""

    def __init__(
        self,
        outputs: Lines,
        services: Lines,
        units: list[str],
        parts: list[str],
        early: dict[str, str | None],
    ) -> None:
        self.outputs = outputs  # name -> the lines for the [Unit] section of its drop-in
        self.services = services  # name -> the lines for the [Service] section, and any further sections
        self.units = units  # the lines of synod-units
        self.parts = parts  # the lines of synod-parts
        self.early = early  # see detach_storage()


def plan(tree: Tree, tagged: dict[str, str], broken: tuple[str, ...] = ()) -> Plan:
    """Return the Plan for a tree. The units in ``broken`` are not read, but may have parts."""
    outputs: Lines = {}
    annotated: dict[str, Annotation] = {}
    plain = []
    for unit in tree.affected(tagged):
        if tree.resolve(unit) != unit or tree.is_masked(unit):
            continue
        annotation = Annotation(unit, tree)
        if not annotation.is_present:
            plain.append(unit)
            continue
        reason = refusal(unit)
        if reason:
            tree.problem(tagged.get(unit, "(template or prefix)"), 0, unit, reason)
            continue
        annotated[unit] = annotation
    sections = annotate_addresses(tree, annotated)
    remote = frozenset(unit for unit, known in annotated.items() if known.is_kept_off(tree.node))
    for unit, annotation in annotated.items():
        if len(unit) > NAME_LENGTH_MAX:
            # The names of its helper units would be too long. No gate can open, so write only the
            # conditions.
            tree.problem(
                tagged.get(unit, "(template or prefix)"), 0, unit, "the name is too long to be placed"
            )
            outputs[unit] = annotation.conditions(annotation.namer.name)
        else:
            outputs[unit] = annotation.lines(remote)
    pass_reloads_on(annotated, outputs)
    for unit in plain:
        if any(stem in annotated for stems in tree.stems(unit) for stem in stems):
            # The drop-in for its template or prefix would apply. An empty drop-in of the same name masks it.
            outputs[unit] = []
    units = {unit: annotation for unit, annotation in annotated.items() if not annotation.namer.is_prefix}
    implied = gate_triggers(tree, annotated, units, outputs) if units else []
    services = {
        unit: known.service(known.namer.name, known.conditions(known.namer.name)) + sections.get(unit, [])
        for unit, known in annotated.items()
        if unit.endswith(".service")
    }
    if not units and not broken:
        return Plan(outputs, services, [], [], {})
    unread = {unit: Annotation(unit, tree, is_read=False) for unit in broken if unit not in outputs}
    outputs.update((unit, list(CLOSED)) for unit in unread)
    parts = Parts(tree, {**unread, **units}, implied)
    parts.gate(outputs, services)
    early = detach_storage(tree, units, parts, outputs, services)
    return Plan(outputs, services, [*units, *sorted(implied)], parts.table(), early)


def annotate_addresses(tree: Tree, annotated: dict[str, Annotation]) -> Lines:
    """Add the units of Address= to ``annotated``, and return the sections that their owners give them.

    Of two owners the first counts. The agent reports both, and starts neither.
    """
    sections: Lines = {}
    for owner in [known.owner for known in annotated.values() if known.owner]:
        for unit, (_, path, _) in owner.addresses.items():
            if unit not in sections and not tree.is_masked(unit):
                sections[unit] = owner.sections(unit, tree.host_name, tree.machine_id)
                text = "\n".join(sections[unit]).encode("utf-8", "surrogateescape")
                annotated[unit] = Annotation(unit, tree, more=parse(text, path))
    return sections


def pass_reloads_on(annotated: dict[str, Annotation], outputs: Lines) -> None:
    """Make a unit report its reloads if another unit here names it in ReloadPropagatedFrom=."""
    names = {name: True for known in annotated.values() for name in known.lists["ReloadPropagatedFrom"]}
    for name in names:
        unit = name if name in annotated else template_of(name)
        if unit in annotated and annotated[unit].reload() not in outputs[unit]:
            outputs[unit].append(annotated[unit].reload())


def failing(tree: Tree, stems: list[str], tagged: dict[str, str]) -> dict[str, Exception]:
    """Return those of the tagged names for which plan() raises an error, each with that error."""
    try:
        plan(tree, {stem: tagged[stem] for stem in stems})
    except Exception as error:  # noqa: BLE001 (see plan_others())
        if len(stems) == 1:
            return {stems[0]: error}
        half = len(stems) // 2
        return {**failing(tree, stems[:half], tagged), **failing(tree, stems[half:], tagged)}
    return {}


def plan_others(tree: Tree) -> Plan:
    """Like plan(), but a defect that a unit triggers only keeps that unit and its parts from starting.

    Such a unit is not listed for the agent, so it gets no grant (docs/safety.md, 4.12). An error that spares
    no unit is raised: it may come from modules of two versions, and the last good drop-ins serve better.
    """
    tagged, problems = tree.tagged, list(tree.problems)
    try:
        return plan(tree, tagged)
    except Exception:  # noqa: BLE001 (raised again below unless single units cause it)
        errors = failing(tree, list(tagged), tagged) if tagged else {}
    tree.problems = list(problems)
    others = {stem: path for stem, path in tagged.items() if stem not in errors}
    try:
        planned = plan(tree, others, tuple(tree.affected({stem: tagged[stem] for stem in errors})))
    except Exception:  # noqa: BLE001 (the defect is in the search for parts)
        tree.problems = problems
        planned = plan(tree, others)
    if errors and not planned.units:
        raise next(iter(errors.values()))
    for stem, error in errors.items():
        tree.problem(tagged[stem], 0, stem, "internal error: " + repr(error) + "; the unit will not start")
        planned.outputs[tree.resolve(stem)] = list(CLOSED)
    return planned
