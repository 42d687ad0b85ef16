# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates colocations to ColocateWith=, SeparateFrom=, PreferWith= and PreferApart=.

The scores for two units are added, as in Pacemaker. A constraint on the promoted role of a resource applies
to the unit that represents that role.
"""

from contextlib import suppress
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from itertools import product
from typing import Final

from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.document import Element
from synod.importers.cib.translate.translation import Translation
from synod.model.attributes import INFINITY
from synod.planner.core.facts import Kind, Order, Pair, Role
from synod.planner.core.order_flags import PULLS
from synod.planner.core.scores import add

_LIMITS: Final = ("Nodes", "AvoidNodes", "Where", "SeparateFrom")
"""The keys that keep the instances of a clone off some nodes."""


def translate_colocations(loaded: Loaded, result: Translation) -> None:
    """Translate all colocations. An optional one without a counterpart is reported as dropped."""
    sums: dict[tuple[str, str], tuple[int, Element]] = {}
    for element in loaded.constraint_elements("rsc_colocation"):
        made = (one for one in loaded.constraints.made.get(id(element), ()) if isinstance(one, Pair))
        for pair in (part for one in made for part in _parts(one, result)):
            for units in _units(loaded, element, pair, result):
                sums[units] = add(sums[units][0] if units in sums else 0, pair.score), element
                if pair.score > -INFINITY:
                    result.influence.setdefault(units[0], {})[pair.has_influence] = element
    for (ours, theirs), (score, element) in sums.items():
        if ours != theirs and score:
            _write(element, ours, theirs, score, result)
    _rank([units for units, (score, _) in sums.items() if score <= -INFINITY], result)


def _parts(pair: Pair, result: Translation) -> list[Pair]:
    """Express a finite score for the unpromoted role, which has no unit, as all instances less the role."""
    is_finite = abs(pair.score) < INFINITY
    if pair.primary_role is not Role.UNPROMOTED or not is_finite or pair.primary not in result.primaries:
        return [pair]
    instances = replace(pair, primary_role=Role.UNKNOWN)
    return [instances, replace(pair, primary_role=Role.PROMOTED, score=-pair.score)]


def pair_instances(loaded: Loaded, result: Translation) -> None:
    """Colocate an interleaved clone with each clone that it requires, if some node may lack that one.

    Pacemaker starts an instance only beside an instance of the other clone. If that runs on all nodes, the
    colocation would change no placement, and only cost the unit its Instances=all.
    """
    pending: list[tuple[str, str, bool]] = []
    for order in (one for one in loaded.cluster.orders if isinstance(one, Order) and one.rules & PULLS):
        first, then = (loaded.inventory.all[name].facts for name in (order.first, order.then))
        is_start = order.first_action == order.then_action == "start"
        if is_start and first.kind is then.kind is Kind.CLONE and then.interleaves and not first.is_unique:
            heads = result.heads(result.of(then.id), "ColocateWith")
            tails = result.tails(result.of(first.id), "ColocateWith")
            pending += [(*pair, first.instances < len(result.nodes)) for pair in product(heads, tails)]

    def is_limited(unit: str) -> bool:
        return any(key in result.units[one] for one in result.reach(unit, "ColocateWith") for key in _LIMITS)

    # A new colocation passes a limit on to the next clone of a chain.
    while due := next((one for one in pending if one[2] or is_limited(one[1])), None):
        pending.remove(due)
        ours, theirs, _ = due
        if ours not in result.reach(theirs, "ColocateWith"):
            result.say(ours, "ColocateWith", theirs)


def _rank(separated: list[tuple[str, str]], result: Translation) -> None:
    """Lower the Priority= of each dependent unit, so that it leaves the last node to its primary.

    Pacemaker places the primary first. Different priorities in the CIB are kept, and a cycle gets none.
    """
    given = {unit: int(result.units[unit].get("Priority", ["0"])[0]) for pair in separated for unit in pair}
    primaries: dict[str, list[str]] = {}
    for ours, theirs in separated:
        if given[ours] == given[theirs]:
            primaries.setdefault(ours, []).append(theirs)
    ranks, sorter = dict(given), TopologicalSorter(primaries)
    with suppress(CycleError):  # the units outside the cycle are still sorted
        sorter.prepare()
    while ready := sorter.get_ready():
        sorter.done(*ready)
        for unit in filter(primaries.__contains__, ready):
            ranks[unit] = max(min(map(ranks.__getitem__, primaries[unit])) - 1, -INFINITY)
            result.units[unit]["Priority"] = [str(ranks[unit])]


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
