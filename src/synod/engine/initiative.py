# SPDX-License-Identifier: LGPL-2.1-or-later
"""Whose stop was there first: an administrator's, or this node's own (safety rules 6.1 and 6.4).

PID 1 merges the two into one job. An agent that was hanging, or not there, finds reasons of its own for the
stop before it reads the hold's question: its lease is over, a provider goes down, the unit is to move. None
of them is the cause of a stop that had begun by then. Where that cannot be shown the stop is the cluster's.
"""

from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.engine.desk import Desk
from synod.engine.felling import Felling
from synod.engine.requests import ReleaseHold
from synod.model.unit import bound_of, mirror_of


class Initiative:
    """Compares when a hold began to stop with what this node has done."""

    def __init__(self, desk: Desk, felling: Felling) -> None:
        self._desk = desk
        self._felling = felling
        self._dropped: dict[UnitName, Usec] = {}
        """When this agent last heard that a job of a unit had given way to another."""

    def job_dropped(self, unit: UnitName) -> None:
        """Note that a job was dropped: a hold that began to stop for a restart goes on for our stop."""
        self._dropped[unit] = self._desk.now

    def is_before_ours(self, request: ReleaseHold) -> bool:
        """Whether a stop is older than all of this node's own: any may reach it by a key in [Unit]."""
        since, ours = request.since, self._desk.stopping_since
        if since is None or since <= self._dropped.get(request.unit, 0):
            return False
        return ours is None or since < ours

    def is_first(self, request: ReleaseHold) -> bool:
        """Whether no provider can have caused it either; to be asked when the units have been read."""
        spec, since = self._desk.spec(request.unit), request.since
        if spec is None or since is None or not self.is_before_ours(request):
            return False
        felling, bound = self._felling, map(bound_of, spec.binds_to)
        if any(felling.begun(target) <= since and not self._desk.seen(target).is_up for target in bound):
            return False
        targets = (*map(bound_of, spec.needed), *map(mirror_of, spec.needed))
        is_felled = any(felling.was_stopping(target, since) for target in targets)
        return not is_felled and not any(map(self._has_fallen, spec.needed))

    def _has_fallen(self, provider: UnitName) -> bool:
        """Whether a provider on this node goes down, or is, not by the cluster: PID 1 may pass that on."""
        seen = self._desk.seen(provider)
        is_here = seen.has_failed or not seen.is_still or self._desk.grant(provider) is not None
        return is_here and not seen.is_up and not self._desk.is_own_stop(provider)
