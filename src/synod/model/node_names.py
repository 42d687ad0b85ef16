# SPDX-License-Identifier: LGPL-2.1-or-later
"""The node names in an annotation that belong to no member: typos, or nodes that have not joined yet."""

import difflib
from collections.abc import Collection
from functools import lru_cache

from synod.base.ids import node_of_host
from synod.model.attributes import NAME
from synod.model.spec import UnitSpec


def unknown_nodes(spec: UnitSpec, members: Collection[str]) -> dict[str, str]:
    """Return each name that is no member, with a hint that gives the nearest member if there is one."""
    conditions = [*spec.where, *(one for share in spec.shares for one in share.where)]
    conditions += (one for preference in spec.prefer for one in (preference.condition, *preference.provided))
    tested = (one.value for one in conditions if one.attribute == NAME and not one.operator.is_numeric)
    names = (*spec.nodes, *spec.avoid_nodes, *tested)
    return {name: _hint(name, tuple(members)) for name in names if name not in members}


@lru_cache(maxsize=64)  # many units may name the same node, and a search takes milliseconds
def _hint(name: str, members: tuple[str, ...]) -> str:
    close = difflib.get_close_matches(node_of_host(name), members, 1)
    return f"did you mean {close[0]}, or has it not joined yet?" if close else "has it not joined yet?"
