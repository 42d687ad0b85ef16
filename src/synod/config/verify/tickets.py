# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds rules on tickets that contradict each other, or do less than they seem to. Source: synod-unit(5)."""

from collections.abc import Iterator

from synod.config.annotation import Annotation
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.verify.reach import Reach
from synod.config.verify.view import View, at_mention
from synod.model.attributes import INFINITY, TICKET_PREFIX
from synod.model.spec import NEGATION, UnitSpec


def _holders(view: View) -> tuple[Reach, dict[str, int]]:
    """Return the units with Ticket= that each unit needs, and the set of the units that have each word."""
    annotations = filter(None, map(view.annotation, view.units))
    words = [(one.unit, mention.value) for one in annotations for mention in one.of("Ticket")]
    reach = Reach(view, ("Requires", "BindsTo", "Requisite"), (unit for unit, _ in words))
    having: dict[str, int] = {}
    for unit, word in words:
        having[word] = having.get(word, 0) | reach.bit(unit)
    return reach, having


def ticket_rules(view: View, unit: LoadedUnit, annotation: Annotation, spec: UnitSpec) -> Iterator[Finding]:
    """Report the mistakes in a unit's Ticket=, and in its conditions on tickets."""
    for mention in annotation.of("Ticket"):
        name = mention.value.removeprefix(NEGATION)
        opposite = NEGATION + name if name == mention.value else name
        reach, having = view.once(_holders)
        others = reach.of(unit.name) & having.get(opposite, 0)
        if opposite != name:  # if a unit contradicts itself, only the negation is reported
            others &= ~reach.bit(unit.name)
        if others:
            message = f"Ticket={mention.value} contradicts Ticket={opposite} of {reach.first(others)}"
            yield at_mention(mention, unit, "contradiction", message)
    for mention, condition in zip(annotation.of("Where"), spec.where, strict=True):
        name = condition.attribute.removeprefix(TICKET_PREFIX)
        if name != condition.attribute and name not in spec.tickets + spec.absent_tickets:
            word = name if condition.holds("granted") else NEGATION + name
            message = f"Where={condition} has no effect on a running unit; to stop it, add Ticket={word}"
            yield at_mention(mention, unit, "no-effect", message)
    for mention, preference in zip(annotation.of("Prefer"), spec.prefer, strict=True):
        names = [one.attribute for one in [*preference.provided, preference.condition]]
        if preference.score != -INFINITY and all(name.startswith(TICKET_PREFIX) for name in names):
            message = f"Prefer={preference} favors no node; write {preference.term}&NODE:SCORE"
            yield at_mention(mention, unit, "no-effect", message)
