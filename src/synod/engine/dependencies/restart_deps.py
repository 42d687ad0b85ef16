# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the units need that restart along with one of this node's.

On one node each of them gets a restart job, which pulls in what it requires and wants. Here they are stopped
by a barrier and come back by themselves, which is no wish (safety rule 6.4): one that ran on after the
failure of another provider would stay down for good. So the restart's node says those wishes, once they are
down: a stop goes before a start (systemd.unit(5), After=).

A command that is done is not repeated: who requires it may be back before the log has the wish.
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
"""A unit and all that may go down with it, with the nodes on which each was up."""


@dataclass(frozen=True, slots=True)
class _Restart:
    """How things stood when its barrier was raised."""

    entry: int
    running: _Running
    is_manual: bool
    """Else it is by Restart=, which starts nothing that is only wanted."""


class RestartDependencies:
    """The restarts whose barriers are under way."""

    def __init__(
        self, view: NodeView, readiness: Readiness, barriers: StopBarriers, proposals: Proposals
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._barriers = barriers
        self._proposals = proposals
        self._restarts: dict[UnitName, _Restart] = {}
        self._running_at_stop: dict[UnitName, _Running] = {}
        """What ran when a unit went down whose hold may yet ask for a restart."""

    def before_publish(self, unit: UnitName, *, is_up: bool) -> None:
        """Note what runs before others are told that a unit is down: what is bound goes down at once."""
        self._running_at_stop.pop(unit, None)
        if not is_up and unit in self._view.state.edges.bound_by:
            self._running_at_stop[unit] = self._running(unit)

    def note(self, request: HoldRequest) -> None:
        """Note what runs, before the barrier of a restart is raised."""
        running, previous = self._running(request.unit), self._running_at_stop.pop(request.unit, {})
        if not request.has_failed:  # as on one node, Restart= does not reach what the crash has stopped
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
        """Say the wishes of those whose barriers are over, unless a stop has taken their place."""
        for unit in [unit for unit in self._restarts if not self._barriers.is_awaited(unit)]:
            restart = self._restarts.pop(unit)
            if self._view.observed(unit).job not in ("", "stop"):
                for name in self._needed_starts(unit, restart):
                    self._set_desired(name, restart.entry)

    def _needed_starts(self, unit: UnitName, restart: _Restart) -> dict[UnitName, None]:
        """Name what the units pull in that have gone down with one, and is not on its way back."""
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
        """Whether a provider stays down without a word; the stop of a required one is for its user too."""
        row = self._view.row(provider)
        if row.spec is None or row.is_done or row.is_left_alone or self._readiness.serves(provider, user):
            return False
        if row.desired is Desired.STOPPED:
            return provider not in user.needed
        return not (row.spec.is_exclusive and row.is_wanted) or self._view.stopped_with(provider) is not None

    def _set_desired(self, unit: UnitName, entry: int) -> None:
        """Want a unit, unless that would undo a stop that is later than the restart."""
        view, rows = self._view, self._view.state.rows
        proposed = map(self._proposals.proposed_state, pulled_in(rows, unit))
        if is_stopped_since(rows, unit, entry) or Desired.STOPPED in proposed:
            return
        set_desired = SetDesired(
            unit=unit, desired=Desired.STARTED, node=view.me, revision=view.row(unit).revision
        )
        self._proposals.put(set_desired, lambda _: None)
