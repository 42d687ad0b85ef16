# SPDX-License-Identifier: LGPL-2.1-or-later
"""Facts: the attributes that say what data a node has, as opposed to how it is configured.

An old value of a fact may be false now, and acting on it loses data. So a restore leaves facts alone, a new
machine does not inherit them, and no hint suggests dropping a condition on one (docs/safety.md, 4.16).

Being a fact is a property of the attribute's name, on all nodes. Nothing in ``data=good`` tells it from
``rack=r1``, so whatever can exclude a node counts as a fact. To take a setting for a fact only means that
somebody has to set it again.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model.attributes import (
    COPY_PREFIX,
    CURRENT,
    INFINITY,
    READY_PREFIX,
    SCORE_PREFIX,
    SITE,
    STALE,
    ZONE,
    Condition,
    is_built_in,
)
from synod.model.rows import NodeRow, Row
from synod.model.sites.registry import SharedTicket

RECORDED_MAX: Final = 1024
"""Above this number, the recorded names that no node has any more are forgotten."""


@dataclass(frozen=True, slots=True)
class _Guard:
    """A condition that can exclude a node. ``is_in_use``: its unit has run, or may have."""

    condition: Condition
    is_in_use: bool
    is_ban: bool = False
    """Whether it excludes the nodes that meet it."""

    def excludes(self, value: str | None) -> bool:
        return self.condition.holds(value) == self.is_ban


@dataclass(frozen=True, slots=True)
class Facts:
    """The facts of a state. It is valid until the next entry."""

    recorded: tuple[str, ...]
    """``ClusterState.recorded_facts``."""
    nodes: Mapping[NodeName, NodeRow]
    rows: Mapping[UnitName, Row]
    resources: Iterable[str]
    """The names of the OCF resources. Their agents begin the names of their attributes with them."""
    tickets: Iterable[SharedTicket]

    def __contains__(self, name: str) -> bool:
        """Whether an attribute is a fact. All but the first test also work for a state of level 1."""
        return (
            name in self.recorded
            or name.startswith((SCORE_PREFIX, READY_PREFIX, COPY_PREFIX))
            or any(name.startswith((f"{one}-", f"{one}_")) for one in self.resources)
            or any(node.attributes.get(name) in (CURRENT, STALE) for node in self.nodes.values())
            or (not _is_setting(name) and any(one.condition.attribute == name for one in self._guards()))
        )

    def _guards(self) -> Iterator[_Guard]:
        for ticket in self.tickets:
            yield from (_Guard(one, is_in_use=True) for one in ticket.settings.conditions)
        for row in self.rows.values():
            if (spec := row.spec) is None:
                continue
            is_in_use = row.desired is not None
            for one in (*spec.where, *(one for share in spec.shares for one in share.where)):
                yield _Guard(one, is_in_use)
            for ban in (one for one in spec.prefer if one.score == -INFINITY):
                yield from (_Guard(one, is_in_use, is_ban=True) for one in (ban.condition, *ban.provided))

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

        A node without an attribute passes some conditions, such as those with ``!=``. So the machine keeps a
        value that such a condition excludes, and is stale wherever there may be data that it lacks.
        """
        kept = {name: value for name, value in former.items() if name not in self}
        for guard in (one for one in self._guards() if not one.excludes(None)):
            name = guard.condition.attribute
            if guard.excludes(former.get(name)):
                kept[name] = former[name]
            elif guard.excludes(STALE) and (guard.is_in_use or name in self.recorded):
                kept.setdefault(name, STALE)
        return kept


def _is_setting(name: str) -> bool:
    """Whether Synod itself gives the attribute a meaning, which has nothing to do with data."""
    return name in (ZONE, SITE) or is_built_in(name)
