# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides who stopped a local unit. Only a user's stop changes the desired state (docs/safety.md, 6.4).

PID 1 does not report who requested a job. The host finds out whether a request has named the unit, and
otherwise reports the stop's origin (model/stop_origin.py). A stop without an origin is a user's, unless the
cluster explains it: see of().

PID 1 also merges a user's stop job with the agent's. An agent that was hanging or not running may find its
own reason to stop a unit before it reads the request of the unit's hold. The stop is then the user's only if
the hold provably began to stop first: see of_hold().
"""

from collections.abc import Iterable
from dataclasses import replace
from enum import Enum, auto

from synod.base.ids import UnitName
from synod.base.usec import NEVER, Usec
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.graph import dependencies_among
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.protocol.effects import FollowStop
from synod.engine.protocol.requests import HoldRequest
from synod.model.stop_origin import OriginKind, StopOrigin
from synod.model.unit_state import SHUTDOWN, UP_STATES, bound_of, mirror_of, subject_of


class StopCause(Enum):
    """The origin of a stop job, or of the cancellation of a start job."""

    USER = auto()
    CLUSTER = auto()
    DEPENDENCY = auto()
    LOCAL = auto()
    """PID 1 stops the unit although no request has named it, for example for a dependency in [Unit]."""
    LEASE = auto()
    SHUTDOWN = auto()
    """The node shuts down or leaves the cluster."""
    UNKNOWN = auto()


class Phase(Enum):
    """How far a unit's start had come when the unit was stopped."""

    PENDING = auto()
    """The unit waits for the cluster to start it. Its providers may have been down for long."""
    QUEUED = auto()
    """Its start job waits at the gate. Neither a move nor an expiring lease ends that job."""
    STARTING = auto()
    """Its start or restart job has begun."""
    RUNNING = auto()


class StopCauses:
    """Attributes the stops of this node's units."""

    def __init__(
        self, view: NodeView, readiness: Readiness, barriers: StopBarriers, saved: SavedStates
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._barriers = barriers
        self._saved = saved
        self._dropped: dict[UnitName, Usec] = view.unit_table()
        self._unnamed: dict[UnitName, None] = {}
        """The units and pending targets for which the last read_origin() has found a local cause."""

    def of(self, unit: UnitName, phase: Phase, since: Usec = NEVER) -> StopCause:
        """Return who stops a unit now. ``since`` is a time at which its canceled job existed."""
        return self._indirect_cause(unit, phase, since) or self._own_cause(unit, phase) or StopCause.USER

    def _own_cause(self, unit: UnitName, phase: Phase) -> StopCause | None:
        """Return the cause if this agent has requested the stop, or has to."""
        view, has_begun = self._view, phase in (Phase.STARTING, Phase.RUNNING)
        if has_begun and view.must_stop_for_lease(unit) and not view.row(unit).is_per_node:
            return StopCause.LEASE
        return StopCause.CLUSTER if view.jobs.is_own_stop(unit) else None

    def _indirect_cause(self, unit: UnitName, phase: Phase, since: Usec = NEVER) -> StopCause | None:
        """Return the cause if a provider, a shutdown or a revoked grant explains the stop.

        Returns UNKNOWN for a canceled start if the agent lacks the annotation or the current log.
        """
        view, grant = self._view, self._view.grant(unit)
        if self._stops_with_provider(unit, phase, since):
            return StopCause.DEPENDENCY
        if view.is_shutting_down or view.is_leaving:
            return StopCause.SHUTDOWN
        if phase in (Phase.STARTING, Phase.RUNNING) and grant is not None and grant.is_revoked:
            return StopCause.CLUSTER
        is_informed = unit in view.specs and (view.is_current or phase is Phase.PENDING)
        return None if is_informed or phase is Phase.RUNNING else StopCause.UNKNOWN

    def _stops_with_provider(self, unit: UnitName, phase: Phase, since: Usec) -> bool:
        view, barriers, spec = self._view, self._barriers, self._view.spec(unit)
        if spec is None:
            return False
        if phase is Phase.PENDING:  # PID 1 propagates a stop through an inactive unit that has a start job
            return barriers.mirror_stops.expects_updates(view.specs.get(unit, spec).needed, view.now)
        bound = (self._readiness.is_up(one) or self._readiness.is_presumed_up(one) for one in spec.binds_to)
        if phase is not Phase.QUEUED and (unit in barriers.stopped_by or not all(bound)):
            return True
        needed = spec.needed
        if view.stopped_with(unit) is not None or any(map(barriers.has_barrier, needed)):
            return True
        # PID 1 may report a canceled start after the provider is up again. In contrast, the stop of a
        # running unit reaches the agent immediately.
        late = (one for one in needed if phase is not Phase.RUNNING or not self._readiness.is_confirmed(one))
        if barriers.mirror_stops.expects_updates(late, since):
            return True
        stopping = view.stopping_units  # an earlier agent may have begun these stops
        return bool(stopping) and any(of(one) in stopping for one in needed for of in (mirror_of, bound_of))

    # Stops that the agent sees only in the state of the unit

    def read_origin(self, unit: UnitName) -> None:
        """Read a unit or a pending target again, with the origin of its stop."""
        self._unnamed.pop(unit, None)
        self._view.jobs.invalidate(unit, with_origin=True)

    def note_unnamed(self, unit: UnitName) -> None:
        """Record that read_origin() has found a local cause."""
        self._unnamed[unit] = None

    def is_unnamed(self, unit: UnitName) -> bool:
        """Whether the last read_origin() has found a local cause."""
        return unit in self._unnamed

    def recheck(self, unit: UnitName) -> None:
        """Like read_origin(), but also read the unit of a pending target, and synod-shutdown.service.

        A start may have followed the stop. And a shutdown cancels jobs as a user does, but the agent may be
        notified of it later.
        """
        self.read_origin(unit)
        if subject_of(unit) != unit:
            self._view.jobs.invalidate(subject_of(unit))
        self._view.jobs.invalidate(SHUTDOWN)

    def rechecked(self, unit: UnitName) -> StopCause | None:
        """Return None until PID 1 has answered recheck(), and then SHUTDOWN, LOCAL or USER."""
        if any(map(self._view.jobs.is_stale, (unit, subject_of(unit), SHUTDOWN))):
            return None
        if not self._view.observed(SHUTDOWN).is_up:
            return StopCause.SHUTDOWN
        return StopCause.LOCAL if unit in self._unnamed else StopCause.USER

    # Stops that the unit's hold reports to the agent

    def job_dropped(self, unit: UnitName) -> None:
        """Record that a job of the unit was canceled, was replaced or has timed out.

        A hold that began to stop for a restart keeps stopping when the agent's stop job replaces the
        restart. So the time at which it began no longer shows the origin of the stop.
        """
        self._dropped[unit] = self._view.now

    def at_arrival(self, request: HoldRequest) -> StopCause | None:
        """Return the cause if this agent has caused the stop. Otherwise of_hold() decides, possibly later.

        The evidence is gone once the unit is down, and a lease that expires later is not the cause.
        """
        return None if self._is_before_ours(request) else self._own_cause(request.unit, Phase.RUNNING)

    def of_hold(self, request: HoldRequest) -> StopCause:
        """Return the cause of a stop that at_arrival() has left open. The units must have been read."""
        is_staying = not (self._view.is_shutting_down or self._view.is_leaving)
        if is_staying and request.origin is not None and self.is_local(request.unit, request.origin):
            return StopCause.LOCAL
        if is_staying and self.is_first(request):
            return StopCause.USER
        return self._indirect_cause(request.unit, Phase.RUNNING) or StopCause.USER

    def _is_before_ours(self, request: HoldRequest) -> bool:
        """Whether the hold began to stop before every unfinished stop that this agent requested."""
        since, ours = request.since, self._view.jobs.stopping_since
        if since is None or since <= self._dropped.get(request.unit, 0):
            return False
        return ours is None or since < ours

    def is_first(self, request: HoldRequest) -> bool:
        """Whether the stop began before the agent's own stops, and no provider can have caused it."""
        view, spec, since = self._view, self._view.spec(request.unit), request.since
        if spec is None or since is None or not self._is_before_ours(request):
            return False
        mirror_stops = self._barriers.mirror_stops
        # A floating unit has no bound targets.
        bound = map(bound_of, () if spec.is_floating else spec.binds_to)
        if any(mirror_stops.begun(target) <= since and not view.observed(target).is_up for target in bound):
            return False
        targets = (*map(bound_of, spec.needed), *map(mirror_of, spec.needed))
        is_stop_propagated = any(mirror_stops.was_stopping(target, since) for target in targets)
        return not is_stop_propagated and not any(map(self._is_going_down, spec.needed))

    def _is_going_down(self, provider: UnitName) -> bool:
        """Whether a local provider is stopping or down, and the cluster did not stop it.

        A stop job that still waits, as in "systemctl stop db web", does not count. If PID 1 had propagated
        that job, the host would have reported it as the origin.
        """
        seen = self._view.observed(provider)
        is_here = seen.has_failed or not seen.is_still or self._view.grant(provider) is not None
        return is_here and seen.active not in UP_STATES and not self._view.jobs.is_own_stop(provider)

    # Stops that PID 1 propagates through dependencies in [Unit]

    def propagated(self, job: int, units: Iterable[UnitName]) -> None:
        """Record that PID 1 stops these units because of a stop job of this agent."""
        view = self._view
        for unit in units if view.jobs.is_stop(job) else ():
            if unit not in view.specs or view.jobs.is_own_stop(unit):
                continue
            provider = view.jobs.mark_propagated(job, unit)
            if not view.is_exclusive(unit) or view.row(unit).grant_on(view.me) is not None:
                self._note_stopped_by(unit, provider)

    def is_local(self, unit: UnitName, origin: StopOrigin) -> bool:
        """Whether the origin of the stop of a unit, or of a pending target, shows that it was no request.

        A conflict with an annotated unit is part of that unit's start request. Otherwise the two units would
        stop each other in turn.
        """
        if subject_of(unit) != unit:  # a unit that is down is not stopped for a binding, however that looks
            return origin.kind is not OriginKind.ENDED and origin.source != subject_of(unit)
        is_conflict = origin.kind is OriginKind.CONFLICTING and not origin.through
        return not (is_conflict and origin.source in self._view.specs)

    def follow(self, unit: UnitName, origin: StopOrigin) -> None:
        """Keep a unit from being started here until the jobs of its stop's origin have ended."""
        revision = self._view.row(unit).revision
        self._saved.save(unit, replace(self._saved.hold(unit), origin=origin, origin_revision=revision))
        self._view.outbox.put(FollowStop(unit=unit, origin=origin))

    def is_followed(self, unit: UnitName) -> bool:
        """Whether a local cause has stopped a unit, and its jobs may not have ended."""
        return self._saved.hold(unit).origin is not None

    def unfollow(self, unit: UnitName, origin: StopOrigin) -> int | None:
        """Undo follow(). Return the unit's revision at that time, or None if a later stop is followed."""
        hold = self._saved.hold(unit)
        if hold.origin != origin:
            return None
        self._view.outbox.enqueue([unit])
        self._saved.save(unit, replace(hold, origin=None, origin_revision=0))
        return hold.origin_revision

    def note_provider(self, unit: UnitName, origin: StopOrigin) -> bool:
        """Return whether a unit stops with an annotated unit. If so, it waits for that unit's return.

        Its own recovery would pull the provider in, and so undo a stop that has named the provider. Only an
        exclusive unit does not wait for a single per-node instance, because other nodes have one too.
        """
        view = self._view
        for name in filter(view.specs.__contains__, origin.stopped):
            if view.is_exclusive(name) or not view.is_exclusive(unit) or view.jobs.is_own_stop(name):
                if view.observed(unit).job == "stop":
                    view.jobs.adopt_stop(unit)
                if not view.is_exclusive(unit) or view.grant(unit) is not None:
                    self._note_stopped_by(unit, name)
                return True
        return False

    def _note_stopped_by(self, unit: UnitName, provider: UnitName) -> None:
        self._barriers.note_stopped_by(unit, provider)
        self._saved.save(unit, replace(self._saved.hold(unit), stopped_by=provider))

    def awaited_provider(self, unit: UnitName) -> UnitName | None:
        """Return the provider whose stop PID 1 has propagated to this unit, until that provider is up.

        An earlier start would pull that provider in, and so undo its stop. A user's start job does not wait.
        """
        view, provider = self._view, self._barriers.stopped_by.get(unit)
        origin = self._saved.hold(unit).origin
        if origin is not None and view.observed(unit).is_gone:
            return origin.source
        # The barriers have the cause of the current stop, whether it came through [Unit] or [X-Synod]. The
        # hold has only causes in [Unit], but may still have that of an earlier stop.
        is_propagated = provider == self._saved.hold(unit).stopped_by
        if provider is None or not is_propagated or provider not in view.specs:
            return None
        # A mount must be up on this node. Otherwise the unit would write into the empty mount point.
        # So must a per-node instance, which the unit would otherwise pull in.
        is_local = provider.endswith(".mount") or view.row(provider).is_per_node
        is_up = self._readiness.exported if is_local else self._readiness.is_up
        is_back = is_up(provider) or view.row(provider).is_done
        # A provider that needs this unit, or is ordered after it, cannot come up while this unit waits.
        would_deadlock = bool(dependencies_among(view, provider, [unit]))
        is_over = (is_back or would_deadlock) and not view.jobs.is_own_stop(provider)
        return provider if view.observed(unit).is_gone and not is_over else None
