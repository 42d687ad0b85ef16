# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts the providers that are needed by the dependents of a restarting local unit.

For example, web requires db and cache. cache has failed, web still runs, and db is restarted. On a single
node web gets a restart job too, which pulls in cache. In a cluster, db's barrier stops web, and web starts
again without a start request (docs/safety.md, 6.4). Nothing would start cache, so web would stay down
forever.

The node of the restarting unit therefore proposes the missing start requests. It does so once the dependents
are down, because a stop runs before a start (systemd.unit(5), After=).

A completed oneshot is not run again, because its dependent may be up again before the request is committed.
"""

from dataclasses import dataclass

from synod.base.ids import NodeName, UnitName
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.dependencies.graph import propagated_stops
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.protocol.requests import HoldRequest
from synod.model.commands import Desired, SetDesired
from synod.model.spec import UnitSpec
from synod.model.transaction import is_stopped_since, pulled_in

_Running = dict[UnitName, tuple[NodeName, ...]]
"""A unit and the units that may stop with it, each with the nodes on which it was up."""


@dataclass(frozen=True, slots=True)
class _Restart:
    """The log index and the running units at the time when a restart's barrier was raised."""

    entry: int
    running: _Running
    is_manual: bool
    """False for an automatic restart (Restart=), which does not start units that are only wanted."""


class RestartDependencies:
    """Tracks the restarts whose barriers are in progress."""

    def __init__(
        self, view: NodeView, readiness: Readiness, barriers: StopBarriers, proposals: Proposals
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._barriers = barriers
        self._proposals = proposals
        self._restarts: dict[UnitName, _Restart] = {}
        self._running_at_stop: dict[UnitName, _Running] = {}
        """The units that ran when a unit went down, in case its hold later reports a restart."""

    def before_publish(self, unit: UnitName, *, is_up: bool) -> None:
        """Record the running units before a unit is published as down, which stops bound units."""
        self._running_at_stop.pop(unit, None)
        if not is_up and unit in self._view.state.edges.bound_by:
            self._running_at_stop[unit] = self._running(unit)

    def note(self, request: HoldRequest) -> None:
        """Record the running units before the barrier of a restart is raised."""
        running, previous = self._running(request.unit), self._running_at_stop.pop(request.unit, {})
        if not request.has_failed:  # as in systemd, Restart= omits units that the crash stopped
            running |= previous
        self._restarts[request.unit] = _Restart(self._view.state.applied, running, not request.has_failed)

    def _running(self, unit: UnitName) -> _Running:
        running, queue = {unit: self._readiness.holders(unit)}, [unit]
        for current in queue:
            for name in propagated_stops(self._view, current):
                if name not in running and (holders := self._readiness.holders(name)):
                    running[name] = holders
                    queue.append(name)
        return running

    def reconcile(self) -> None:
        """Propose the starts for each restart whose barrier has finished, unless a stop replaced it."""
        for unit in [unit for unit in self._restarts if not self._barriers.is_awaited(unit)]:
            restart = self._restarts.pop(unit)
            if self._view.observed(unit).job not in ("", "stop"):
                for name in self._needed_starts(unit, restart):
                    self._set_desired(name, restart.entry)

    def _needed_starts(self, unit: UnitName, restart: _Restart) -> dict[UnitName, None]:
        """Return the idle units that are pulled in by the dependents that stopped for this restart."""
        found = dict[UnitName, None]()
        for name, holders in restart.running.items():
            row, spec = self._view.row(name), self._view.spec(name)
            if name == unit or (row.desired is Desired.STOPPED and row.revision > restart.entry):
                continue
            if spec is not None and set(holders) - set(self._readiness.holders(name)):
                others = spec.pulled_in if restart.is_manual else spec.requires
                found |= {other: None for other in others if self._is_idle(other, spec)}
        return {name: None for name in found if name not in restart.running}

    def _is_idle(self, provider: UnitName, user: UnitSpec) -> bool:
        """Whether a provider of ``user`` needs a start request.

        A needed provider whose desired state is stopped gets none, because its stop also applies to
        ``user``.
        """
        row = self._view.row(provider)
        if row.spec is None or row.is_done or row.is_left_alone or self._readiness.serves(provider, user):
            return False
        if row.desired is Desired.STOPPED:
            return provider not in user.needed
        return not (row.spec.is_exclusive and row.is_wanted) or self._view.stopped_with(provider) is not None

    def _set_desired(self, unit: UnitName, entry: int) -> None:
        """Propose to start a unit, unless that would undo a stop requested after the log index ``entry``."""
        view, rows = self._view, self._view.state.rows
        proposed = map(self._proposals.proposed_state, pulled_in(rows, unit))
        if is_stopped_since(rows, unit, entry) or Desired.STOPPED in proposed:
            return
        set_desired = SetDesired(
            unit=unit, desired=Desired.STARTED, node=view.me, revision=view.row(unit).revision
        )
        self._proposals.put(set_desired, lambda _: None)
