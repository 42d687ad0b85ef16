# SPDX-License-Identifier: LGPL-2.1-or-later
"""Feature levels: which commands and fields every member of a cluster can apply.

Each agent reports the level that it supports when it joins and when it registers. The level of the cluster
(``ClusterState.level``) is the lowest level of its members, and never decreases. No node proposes anything
above it, and an agent below it neither joins nor registers (docs/safety.md, 7.5).

A command has its level in ``LEVEL``. A field that is newer than its record has its level in its
metadata (see base/codec.py). HACKING.md says how to add either.
"""

from dataclasses import fields, is_dataclass
from typing import Final

from synod.base.codec import SINCE
from synod.model.commands import NodeState
from synod.model.state import ClusterState

SUPPORTED_LEVEL: Final = 2
"""The highest level that this version can apply. It rises by one in a release that changes the log."""


def level_of(value: object) -> int:
    """Return the level that a command, or a part of one, needs. A field with its default needs none."""
    if isinstance(value, tuple):
        return max(map(level_of, value), default=1)
    if not is_dataclass(value):
        return 1
    level: int = getattr(value, "LEVEL", 1)
    for field in fields(value):
        item = getattr(value, field.name)
        if item != field.default:
            level = max(level, field.metadata.get(SINCE, 1), level_of(item))
    return level


def upgrade_hint(state: ClusterState, level: int) -> str:
    """Return which nodes keep the cluster below a level, as advice; "" if the cluster has that level."""
    if level <= state.level:
        return ""
    members = (row for row in state.nodes.values() if row.state is not NodeState.LEFT)
    older = ", ".join(sorted(row.name for row in members if row.level < level))
    return f"needs feature level {level}, but the cluster has level {state.level}; upgrade Synod on {older}"
