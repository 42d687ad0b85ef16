# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds rules on tickets that contradict each other, or do less than they seem to. Source: synod-unit(5)."""

from collections.abc import Iterator

from synod.config.annotation import Annotation
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.verify.view import View, at_mention
from synod.model.attributes import INFINITY, TICKET_PREFIX
from synod.model.spec import NEGATION, UnitSpec


def ticket_rules(view: View, unit: LoadedUnit, annotation: Annotation, spec: UnitSpec) -> Iterator[Finding]:
    """Report the mistakes in a unit's Ticket=, and in its conditions on tickets."""
    for mention in annotation.of("Ticket"):
        name = mention.value.removeprefix(NEGATION)
        opposite = NEGATION + name if name == mention.value else name
        for other in view.reach(unit.name, ("Requires", "BindsTo", "Requisite")):
            theirs = view.annotation(other)
            words = [one.value for one in theirs.of("Ticket")] if theirs is not None else []
            if opposite in words and (other != unit.name or opposite == name):
                message = f"Ticket={mention.value} contradicts Ticket={opposite} of {other}"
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
