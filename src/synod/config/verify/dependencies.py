# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds dependencies in [X-Synod] that name unknown units, lack an ordering, or form a cycle.

The linter sees only this node. A unit that is missing here may exist on another node, so that finding is
only a warning. Source: systemd.unit(5).
"""

from collections.abc import Iterable, Iterator
from typing import Final

from synod.base.ids import UnitName
from synod.config.annotation import Annotation, Mention
from synod.config.finding import Finding, finding
from synod.config.keys import UNIT_KEYS
from synod.config.load import LoadedUnit
from synod.config.verify import graph
from synod.config.verify.view import View, at_mention
from synod.early.gating import is_own_unit

_NEEDS: Final = {
    "Requires": "requires-without-after",
    "Requisite": "requires-without-after",
    "BindsTo": "binds-to-without-after",
}


def edges(view: View, unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Report dependencies on unknown units, and requirements without an ordering."""
    ordered = dict.fromkeys(mention.value for mention in annotation.of("After"))
    # Accept an ordering in [Unit] here. local.py reports it if it is not sufficient.
    ordered |= dict.fromkeys(name for name, _, _ in unit.names("Unit", "After", view.host))
    seen: dict[str, Mention] = {}
    for mention in sorted(annotation.mentions, key=lambda mention: mention.line):
        key, name = mention.key, mention.value
        if key in UNIT_KEYS and seen.setdefault(name, mention) is mention:
            yield from _target(view, unit, mention)
        if key in _NEEDS and name not in ordered:
            message = f"{key}={name} has no matching After="
            yield at_mention(mention, unit, _NEEDS[key], message, f"add After={name}")


def _target(view: View, unit: LoadedUnit, mention: Mention) -> Iterator[Finding]:
    """Report a dependency on a unit that is not annotated on this node."""
    key, name = mention.key, mention.value
    if view.annotation(name) is None and not is_own_unit(name):
        other = view.units.get(UnitName(name))
        if other is None:
            what, hint = "is not known", view.similar(name)
        elif other.is_masked:
            what, hint = "is masked", ""
        else:
            what, hint = "has no [X-Synod] section", "for a local dependency, write it in [Unit]"
        message = f"{key}={name} {what} on this node"
        yield at_mention(mention, unit, "unannotated-dependency", message, hint)


def circles(view: View, subjects: Iterable[UnitName]) -> Iterator[Finding]:
    """Report each ordering or colocation cycle once, at an annotation that is part of it."""
    asked = dict.fromkeys(subjects)
    for word, found in (("after", graph.order(view.units, view.host)), ("with", list(_colocations(view)))):
        # The agent loads only the annotated units, and must find the same errors.
        inner = [edge for edge in found if view.annotation(edge.later) and view.annotation(edge.earlier)]
        outer = (one for one in graph.cycles(found) if not all(view.annotation(edge.later) for edge in one))
        for code, group in ("cycle", graph.cycles(inner)), ("local-cycle", outer):
            yield from (_told(code, word, one) for one in group if any(edge.later in asked for edge in one))


def _told(code: str, word: str, circle: tuple[graph.Edge, ...]) -> Finding:
    edge, members = circle[0], [edge.later for edge in circle]
    local = [f"{step.file}:{step.line}" for step in circle[1:] if step.file and not step.is_annotated]
    hint = f"local ordering in {', '.join(local)}" if local else ""
    told = f" {word} ".join([*members, members[0]])
    return finding(code, told, file=edge.file, line=edge.line, unit=edge.later, hint=hint)


def _colocations(view: View) -> Iterator[graph.Edge]:
    """Yield an edge for each ColocateWith=, because the named unit has to be placed first."""
    for name in sorted(view.units):
        annotation = view.annotation(name)
        for mention in annotation.of("ColocateWith") if annotation is not None else ():
            yield graph.Edge(
                later=name, earlier=mention.value, file=mention.file, line=mention.line, is_annotated=True
            )
