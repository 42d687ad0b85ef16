# SPDX-License-Identifier: LGPL-2.1-or-later
"""Lets many simulated nodes share one replica of the state, so that each entry is applied only once.

The replica keeps a read-only version of the state for each index. A node still receives and stores each
entry, and sees exactly the version of its own index. Everything else in its engine is its own.
"""

from dataclasses import dataclass, fields
from typing import Any

from simtest.core.violation import ViolationError
from synod.base.node_map import NodeMap
from synod.engine.cluster.replica import read_entry
from synod.log.protocol.effects import Committed
from synod.model.commands import Command
from synod.model.state import Change, ClusterState


@dataclass(frozen=True, slots=True)
class _Version:
    previous: int
    """The index of the state to which the entry was applied."""
    payload: bytes
    result: tuple[ClusterState, Command, Change]


class SharedReplica:
    """The versions of one cluster's state. Consecutive versions share their unchanged rows."""

    def __init__(self) -> None:
        self._state = ClusterState()
        self._versions: dict[int, _Version] = {}

    def apply(self, state: ClusterState, entry: Committed) -> tuple[ClusterState, Command, Change]:
        """Like engine.cluster.replica.apply_entry(), but ``state`` is left unchanged.

        Raises ViolationError if another node has applied a different entry, or after a different entry.
        """
        version = self._versions.get(entry.index)
        if version is None:
            if self._state.applied != state.applied:  # the node has installed a snapshot
                self._state = _copy(state, ClusterState())
            command = read_entry(entry)
            change = self._state.apply(command, entry.index)
            version = _Version(state.applied, entry.payload, (_copy(self._state, state), command, change))
            self._versions[entry.index] = version
        if version.previous != state.applied or version.payload != entry.payload:
            raise ViolationError(f"I5 replica: two nodes disagree at entry {entry.index}")
        return version.result


def _copy(new: Any, old: Any) -> Any:
    """Return a copy of ``new`` that shares no mutable part with it, and its equal parts with ``old``."""
    if new == old:
        return old
    if isinstance(new, dict):
        return {key: _copy(value, old.get(key) if old else None) for key, value in new.items()}
    if isinstance(new, list | NodeMap):
        return new.copy()
    if not hasattr(new, "__dataclass_params__") or new.__dataclass_params__.frozen:
        return new
    names = [field.name for field in fields(new)]
    return type(new)(**{name: _copy(getattr(new, name), getattr(old, name, None)) for name in names})
