# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates colocations to ColocateWith=, SeparateFrom=, PreferWith= and PreferApart=.

The scores for two units are added, as in Pacemaker. A constraint on the promoted role of a resource applies
to the unit that represents that role.
"""

from itertools import product

from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.document import Element
from synod.importers.cib.translate.translation import Translation
from synod.model.attributes import INFINITY
from synod.planner.core.facts import Pair, Role
from synod.planner.core.scores import add


def translate_colocations(loaded: Loaded, result: Translation) -> None:
    """Translate all colocations. An optional one without a counterpart is reported as dropped."""
    sums: dict[tuple[str, str], tuple[int, Element]] = {}
    for element in loaded.constraint_elements("rsc_colocation"):
        for pair in loaded.constraints.made.get(id(element), ()):
            if not isinstance(pair, Pair):
                continue
            for units in _units(loaded, element, pair, result):
                sums[units] = add(sums[units][0] if units in sums else 0, pair.score), element
                if pair.score > -INFINITY:
                    result.influence.setdefault(units[0], {})[pair.has_influence] = element
    for (ours, theirs), (score, element) in sums.items():
        if ours != theirs and score:
            _write(element, ours, theirs, score, result)


def _write(element: Element, ours: str, theirs: str, score: int, result: Translation) -> None:
    if score <= -INFINITY:
        result.say(ours, "SeparateFrom", theirs)
    elif score < INFINITY:
        result.say(ours, "PreferWith" if score > 0 else "PreferApart", f"{theirs}:{abs(score)}")
    elif ours in result.reach(theirs, "ColocateWith"):
        hint = f"{theirs} already follows {ours}, which can therefore run without it"
        result.change(element, f"colocation {element.id}", hint)
    else:
        result.say(ours, "ColocateWith", theirs)


def _units(loaded: Loaded, element: Element, pair: Pair, result: Translation) -> list[tuple[str, str]]:
    """Return the dependent and the primary units that get the score, and report what is lost."""
    ours = result.of(pair.dependent, pair.dependent_role)
    theirs = result.of(pair.primary, pair.primary_role)
    what = f"colocation {element.id}"
    is_unpromoted = Role.UNPROMOTED in (pair.dependent_role, pair.primary_role)
    if ours and pair.score >= INFINITY and pair.primary in result.copies:
        hint = f"each instance of {pair.primary} is a unit, so name one in ColocateWith= of {ours[0]}"
        result.leave(element, what, hint, ours)
        return []
    if ours and theirs and not pair.attribute and not is_unpromoted:
        result.tick(element)
    elif abs(pair.score) < INFINITY or not ours or loaded.is_fence_device(pair.primary):
        result.drop(element, what)
        return []
    elif not theirs or is_unpromoted:
        missing = "the unpromoted role" if theirs else pair.primary
        result.leave(element, what, f"{missing} has no unit, so add this rule to {ours[0]}", ours)
        return []
    elif pair.score > 0:
        result.change(element, what, f"the units share a node, not only its {pair.attribute}")
    else:
        hint = f"the units get different nodes, so add Where= to give them a different {pair.attribute}"
        result.leave(element, what, hint, ours)
    # A group is complete only where its last member runs, but is present wherever its first member runs.
    choose = result.tails if pair.score >= INFINITY else result.heads
    return list(product(result.heads(ours, "ColocateWith"), choose(theirs, "ColocateWith")))
