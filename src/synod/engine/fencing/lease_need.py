# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which nodes need a lease: all but the children that have no exclusive unit or lock (docs/safety.md, 3.11).

The leader decides that from the log. A child also renews its lease in some cases in which the leader does
not expect it, which is harmless.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.engine.context.view import NodeView
from synod.engine.fencing.lease import Lease


class LeaseNeed:
    """Owns the view's ``grant_holders``."""

    def __init__(self, view: NodeView, lease: Lease, is_quorate: Callable[[], bool]) -> None:
        self._view = view
        self._lease = lease
        self._is_quorate = is_quorate
        self._nodes_of: dict[UnitName, list[NodeName]] = {}
        self._lock_holders: list[NodeName] = []
        self._counts: Final = Counter[NodeName]()
        view.share_grant_holders(self._counts)

    def note(self, units: Iterable[UnitName]) -> None:
        """Record the holders of changed units. A child that becomes a holder gets a full lease to renew."""
        view = self._view
        for unit in units:
            row = view.row(unit)
            nodes = [grant.node for grant in row.grants.values()] + list(row.found)
            old = self._nodes_of.get(unit, [])
            if nodes == old:
                continue
            self._nodes_of[unit] = nodes
            if not nodes:
                del self._nodes_of[unit]
            self._replace(old, nodes)

    def note_locks(self) -> None:
        """Record the nodes that have enforced locks, after an entry or a snapshot."""
        old, self._lock_holders = self._lock_holders, sorted(self._view.state.applications.locks.enforced)
        self._replace(old, self._lock_holders)

    def _replace(self, old: list[NodeName], new: list[NodeName]) -> None:
        for node in new:
            if not self._view.needs_lease(node):
                self._lease.registered(node)
            self._counts[node] += 1
        for node in old:
            self._counts[node] -= 1
            if not self._counts[node]:
                del self._counts[node]

    @property
    def is_needed_here(self) -> bool:
        """Whether this node must renew its lease, even if no exclusive unit is running on it.

        Without a quorum it tries to, because the age of the lease ends several waits, such as an agent stop.
        """
        view = self._view
        if view.needs_lease(view.me) or not view.is_child:
            return True
        return view.is_self_fencing or not (view.is_current and view.are_units_read and self._is_quorate())
