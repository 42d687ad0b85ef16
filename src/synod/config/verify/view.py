# SPDX-License-Identifier: LGPL-2.1-or-later
"""The units that the linter has loaded, queries about their relations, and constructors for findings."""

import difflib
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

from synod.base.ids import NodeName, UnitName, node_of_host
from synod.config.annotation import Annotation, Mention
from synod.config.dropins import UnitIndex
from synod.config.finding import Finding, finding
from synod.config.load import LoadedUnit
from synod.config.specifiers import Host
from synod.model.attributes import INFINITY, NAME, Condition, Operator, Preference
from synod.model.spec import UnitSpec

SAMPLE_INSTANCE: Final = "instance"
"""The instance name with which a template is checked if none of its instances is named anywhere."""
HINTS_MAX: Final = 20
"""How many unknown names get a hint. Each is compared with all units, and so many are no typing errors."""

_Result = TypeVar("_Result")


@dataclass(frozen=True, slots=True, kw_only=True)
class View:
    """All loaded units: the context in which each unit is checked."""

    units: Mapping[UnitName, LoadedUnit]
    index: UnitIndex
    host: Host
    named: Mapping[str, Sequence[tuple[UnitName, str]]]
    """Unit -> (unit, key) for each annotation that names it."""
    pairs: Mapping[str, Sequence[tuple[UnitName, str]]]
    """Key -> (annotated unit, named unit) for each use of the key."""
    _results: dict[object, Any] = field(default_factory=dict)
    _hints: dict[str, str] = field(default_factory=dict)

    def once(self, compute: Callable[..., _Result], *arguments: object) -> _Result:
        """Return ``compute(self, *arguments)``, which runs only once. It is for facts about all units."""
        if (key := (compute, arguments)) not in self._results:
            self._results[key] = compute(self, *arguments)
        result: _Result = self._results[key]
        return result

    @property
    def node(self) -> str:
        """This node's name in the cluster, empty when unknown."""
        return node_of_host(self.host.host_name)

    def annotation(self, name: str) -> Annotation | None:
        """Return the annotation of a unit, if it is here and has one."""
        unit = self.units.get(UnitName(name))
        return unit.annotation if unit is not None else None

    def spec(self, name: str) -> UnitSpec | None:
        """Return a unit's spec; None if the unit is not annotated here or its annotation has an error."""
        annotation = self.annotation(name)
        return annotation.spec if annotation is not None else None

    def may_run_here(self, name: str) -> bool:
        """Return whether the node names in a unit's annotation allow this node."""
        spec = self.spec(name)
        nodes = eligible(spec) if spec is not None else None
        return nodes is None or self.node in nodes

    def says(self, one: str, keys: Collection[str], other: str) -> bool:
        """Return whether the annotation of ``one`` names ``other`` under any of the keys."""
        return any((one, other) in self.once(_pairs_of, key) for key in keys)

    def dependents(self, name: str, keys: Collection[str]) -> list[UnitName]:
        """Return the annotated units that name a unit under one of the keys."""
        return [unit for unit, key in self.named.get(name, ()) if key in keys]

    def similar(self, name: str) -> str:
        """Return a "did you mean" hint if this node has a unit with a similar name."""
        if name not in self._hints and len(self._hints) < HINTS_MAX:
            self._hints[name] = self._hint(name)
        return self._hints.get(name, "")

    def _hint(self, name: str) -> str:
        stem, _, kind = name.rpartition(".")
        names = (unit.rpartition(".") for unit in self.units if unit != name)
        stems = [other for other, _, suffix in names if suffix == kind]
        longer = [other for other in stems if other.startswith(f"{stem}-")]
        close = difflib.get_close_matches(stem, stems, 1, 0.75) or longer
        return f"did you mean {close[0]}.{kind}?" if close else ""


def _pairs_of(view: View, key: str) -> frozenset[tuple[str, str]]:
    return frozenset(view.pairs.get(key, ()))


def rules_out_a_value(preference: Preference) -> bool:
    """Return whether a preference means that an attribute must not have one value."""
    return (preference.score, preference.operator, preference.provided) == (-INFINITY, Operator.EQUAL, ())


def demands(spec: UnitSpec) -> tuple[Condition, ...]:
    """Return the conditions that a node must satisfy: Where=, and the values that Prefer= rules out."""
    never = (
        Condition(attribute=one.attribute, operator=Operator.UNEQUAL, value=one.value)
        for one in spec.prefer
        if rules_out_a_value(one)
    )
    return (*spec.where, *never)


def eligible(spec: UnitSpec) -> tuple[NodeName, ...] | None:
    """Return the nodes that may run a unit, considering only node names; None for any node."""
    conditions = [one for one in demands(spec) if one.attribute == NAME]
    named = spec.nodes or tuple(NodeName(one.value) for one in conditions if one.operator is Operator.EQUAL)
    if not named:
        return None
    return tuple(
        node
        for node in dict.fromkeys(named)
        if node not in spec.avoid_nodes and all(one.holds(node) for one in conditions)
    )


def at_assignment(
    unit: LoadedUnit, code: str, section: str, key: str, message: str, *, hint: str = ""
) -> Finding:
    """Return a finding at the last assignment of a key, or at the annotation if the key is not set."""
    found = unit.last(section, key)
    if found:
        file, assignment = found
        path, line, text = file.path, assignment.line, f"{key}={assignment.value[:80]}: {message}"
    else:
        path = unit.annotation.file if unit.annotation else ""
        line = unit.annotation.line if unit.annotation else 0
        text = message
    return finding(code, text, file=path, line=line, unit=unit.name, hint=hint)


def at_annotation(annotation: Annotation, code: str, message: str, *, hint: str = "") -> Finding:
    """Return a finding about an annotation as a whole."""
    return finding(
        code, message, file=annotation.file, line=annotation.line, unit=annotation.unit, hint=hint
    )


def at_mention(mention: Mention, unit: LoadedUnit, code: str, message: str, hint: str = "") -> Finding:
    """Return a finding at the line of a mention."""
    return finding(code, message, file=mention.file, line=mention.line, unit=unit.name, hint=hint)
