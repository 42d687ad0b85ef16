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

SUPPORTED_LEVEL: Final = 3
"""The highest level that this version can apply. It rises by one in a release that changes the log."""
OLDEST_LEVEL: Final = 2
"""The level of the previous release. Below it, this version applies the log but starts and moves no unit."""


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
    older = ", ".join(_below(state, level))
    return f"needs feature level {level}, but the cluster has level {state.level}; upgrade Synod on {older}"


def upgrade_wait(state: ClusterState) -> str:
    """Return why no unit starts in a cluster below ``OLDEST_LEVEL``, and the two ways to raise its level."""
    older = _below(state, OLDEST_LEVEL)
    name = older[0] if len(older) == 1 else "NODE"
    return (
        f"no unit starts or moves while the cluster has feature level {state.level}; upgrade Synod on "
        f"{', '.join(older)} and start synod.service there; if a node is powered off for good, run: "
        f"synodctl confirm-off {name} --yes && synodctl remove {name}"
    )


def joiner_problem(level: int) -> str:
    """Return why an agent of a level may not join, or "". A cluster that has that level would accept it."""
    if level >= OLDEST_LEVEL:
        return ""
    return f"this node supports feature level {level}, but {OLDEST_LEVEL} is required; upgrade Synod on it"


def _below(state: ClusterState, level: int) -> list[str]:
    members = (row for row in state.nodes.values() if row.state is not NodeState.LEFT)
    return sorted(row.name for row in members if row.level < level)
