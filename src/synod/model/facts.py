# SPDX-License-Identifier: LGPL-2.1-or-later
"""Facts: the attributes that say what data a node has, as opposed to how it is configured.

An old value of a fact may be false now, and acting on it loses data. So a restore leaves facts alone, a new
machine does not inherit them, and no hint suggests dropping a condition on one (docs/safety.md, 4.16).

Being a fact is a property of the attribute's name, on all nodes. The rule errs towards facts: to take a
setting for a fact only means that somebody has to set it again.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model.attributes import (
    COPY_PREFIX,
    CURRENT,
    READY_PREFIX,
    SCORE_PREFIX,
    STALE,
    Condition,
    Operator,
)
from synod.model.rows import NodeRow, Row

RECORDED_MAX: Final = 1024
"""Above this number, the recorded names that no node has any more are forgotten."""


@dataclass(frozen=True, slots=True)
class Facts:
    """The facts of a state. It is valid until the next entry."""

    recorded: tuple[str, ...]
    """``ClusterState.recorded_facts``."""
    nodes: Mapping[NodeName, NodeRow]
    rows: Mapping[UnitName, Row]
    resources: Iterable[str]
    """The names of the OCF resources. Their agents begin the names of their attributes with them."""

    def __contains__(self, name: str) -> bool:
        """Whether an attribute is a fact. All but the first test also work for a state of level 1."""
        return (
            name in self.recorded
            or name.startswith((SCORE_PREFIX, READY_PREFIX, COPY_PREFIX))
            or any(name.startswith((f"{one}-", f"{one}_")) for one in self.resources)
            or any(node.attributes.get(name) in (CURRENT, STALE) for node in self.nodes.values())
            or any(one.attribute == name and one.value in (CURRENT, STALE) for _, one in self._conditions())
        )

    def _conditions(self) -> Iterator[tuple[Row, Condition]]:
        return ((row, one) for row in self.rows.values() if row.spec is not None for one in row.spec.where)

    def recording(self, name: str) -> tuple[str, ...]:
        """Return ``recorded`` with a further name."""
        if name in self.recorded:
            return self.recorded
        if len(self.recorded) < RECORDED_MAX:
            return (*self.recorded, name)
        used = {one for node in self.nodes.values() for one in node.current_attributes}
        return (*(one for one in self.recorded if one in used), name)

    def for_new_machine(self, former: Mapping[str, str]) -> dict[str, str]:
        """Return the attributes of a machine that joins. ``former`` has those of its name's last owner.

        A node without an attribute meets every condition with ``!=``. So the machine keeps a value that such
        a condition excludes, and is stale wherever there may be data that it lacks.
        """
        kept = {name: value for name, value in former.items() if name not in self}
        for row, one in self._conditions():
            has_data = row.desired is not None or one.attribute in self.recorded
            is_excluded = former.get(one.attribute) == one.value or (one.value == STALE and has_data)
            if one.operator is Operator.UNEQUAL and is_excluded:
                kept[one.attribute] = one.value
        return kept
