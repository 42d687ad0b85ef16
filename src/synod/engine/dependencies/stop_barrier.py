# SPDX-License-Identifier: LGPL-2.1-or-later
"""Barriers: a provider goes down only after what depends on it (safety rules 5.3 to 5.5).

The provider's side begins when the stop job of its hold asks, and ends with the reply. The dependents' side
stops any mirror and, by the adopted specs, every dependent with a job of its own, because a masked or
re-annotated unit has lost its edges; it answers when nothing of them runs. A node that cannot be reached is
waited for: only the log's word that its dependents are gone counts, never its silence.

What is PartOf= the provider goes down in the same way, unless the provider comes after it: then it is left
for later. Its stop follows from the log (model.transaction); only a restart has to be passed on from here.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.graph import (
    deferred_stops,
    has_alternative,
    is_about_to_stop,
    may_run_instance,
    ordered_after,
    propagated_stops,
    reachable_hosts,
)
from synod.engine.dependencies.mirror_stops import MirrorStops
from synod.engine.dependencies.readiness import Readiness
from synod.engine.protocol.effects import Extend, Reply
from synod.engine.protocol.events import JobDone
from synod.engine.protocol.messages import Barrier, BarrierDone
from synod.log.protocol.interface import LogCore
from synod.model.commands import Desired, NodeState
from synod.model.unit_state import bound_of, hold_of, mirror_of

REPEAT_USEC: Final = Usec(1 * USEC_PER_SEC)
"""Between repetitions of an unanswered barrier, which also gives the waiting hold more time."""
EXTENSION_USEC: Final = Usec(10 * USEC_PER_SEC)
"""Time that a hold gets with each repetition while every node that is waited for can be reached."""


NOW: Final = Usec(0)
NO_CLIENT: Final = -1
"""In the place of a client: a unit without a hold, whose barrier nobody asks for."""


@dataclass(slots=True)
class _RaisedBarrier:
    """A barrier of a provider on this node."""

    barrier: int
    unit: UnitName
    client: int
    begun: Usec
    ordered_after: list[UnitName]
    is_restart: bool = False
    done: dict[NodeName, None] = field(default_factory=dict)
    missing: list[NodeName] = field(default_factory=list)
    repeat_at: Usec = NOW
    is_answered: bool = False


@dataclass(slots=True)
class _ServedBarrier:
    """A peer's barrier that this node works on."""

    peer: NodeName
    boot: str
    """The peer's incarnation: with it goes the barrier."""
    barrier: int
    unit: UnitName
    begun: Usec
    ordered_after: list[UnitName]
    is_restart: bool = False
    jobs: dict[int, None] = field(default_factory=dict)


class StopBarriers:
    """Both sides of every barrier."""

    def __init__(self, view: NodeView, readiness: Readiness, log_core: LogCore) -> None:
        self._view = view
        self._readiness = readiness
        self._log_core = log_core
        self._count = 0
        self._raised: dict[UnitName, _RaisedBarrier] = {}
        self._served: dict[tuple[NodeName, UnitName], _ServedBarrier] = {}
        self._stopped_by: Final[dict[UnitName, UnitName]] = {}
        self.stopped_by: Final[Mapping[UnitName, UnitName]] = self._stopped_by
        """Units that went or go down, and because of whom; they come back with it (safety rule 6.4)."""
        self.mirror_stops: Final = MirrorStops(view)
        self._restarts: dict[int, tuple[UnitName, UnitName]] = {}
        """Restarts that the restart of another unit asks for, which is named second."""

    @property
    def deadline(self) -> Usec | None:
        """When the next repetition is due."""
        if not self._raised:
            return None
        return min(
            (raised.repeat_at for raised in self._raised.values() if not raised.is_answered), default=None
        )

    @property
    def providers(self) -> frozenset[UnitName]:
        """The providers whose barriers are raised or served here."""
        return frozenset([*self._raised, *(served.unit for served in self._served.values())])

    def is_raised(self, unit: UnitName) -> bool:
        """Whether a provider on this node is about to go down."""
        return unit in self._raised

    def is_awaited(self, unit: UnitName) -> bool:
        """Whether a unit's barrier is raised, and something has yet to go down for it."""
        return unit in self._raised and not self._raised[unit].is_answered

    def is_for_a_restart(self, unit: UnitName) -> bool:
        """Whether a unit's barrier is raised, and not for a stop."""
        return unit in self._raised and self._raised[unit].is_restart

    def is_served(self, unit: UnitName) -> bool:
        """Whether this node is stopping what depends on a provider."""
        return any(served.unit == unit for served in self._served.values())

    def note_stopped_by(self, unit: UnitName, provider: UnitName) -> None:
        """Record that a unit stops because of a provider, so that it starts again with the provider."""
        self._stopped_by[unit] = provider

    def forget_stopped_by(self, unit: UnitName) -> None:
        """Record that a unit no longer waits for a provider to return."""
        self._stopped_by.pop(unit, None)

    # The provider's side

    def raise_(self, unit: UnitName, client: int, *, is_restart: bool = False) -> None:
        """Begin the barrier of a unit of this node, for the hold that asks.

        What the node knows of the hold is not older than the question (requests.HoldRequest): that it is up
        means, from now on, that it is up again.
        """
        known = self._raised.get(unit)
        if known is not None:
            known.client, known.is_answered, known.is_restart = client, False, is_restart
        else:
            self._count += 1
            later = ordered_after(self._view, unit)
            self._raised[unit] = _RaisedBarrier(self._count, unit, client, self._view.now, later, is_restart)
        grant = self._view.grant(unit)
        epoch = grant.epoch if grant is not None else EPOCH_NONE
        if self._readiness.exported(unit):
            self._readiness.publish(unit, epoch, is_up=False, is_stopping=True)
        self._send_requests(self._raised[unit])

    def is_clear(self, unit: UnitName) -> bool:
        """Whether a unit may get a stop job: its hold will ask, or its dependents are down already.

        There is no hold for a start whose gate was closed again before it was over; and without its
        annotation a unit does not wait for the one that it has.
        """
        is_forgotten = self._view.are_units_read and unit not in self._view.specs
        if self._view.observed(hold_of(unit)).is_up and not is_forgotten:
            return True
        if unit not in self._raised:
            self.raise_(unit, NO_CLIENT)
        return unit not in self._raised or self._raised[unit].is_answered

    def _send_requests(self, raised: _RaisedBarrier) -> None:
        raised.repeat_at = Usec(self._view.now + REPEAT_USEC)
        missing = self._missing(raised)
        for peer in missing:
            if peer == self._view.me:
                self.serve(peer, _message_of(raised))
            else:
                self._view.outbox.send(peer, _message_of(raised))
        is_waited_for = not raised.is_answered and bool(missing) and raised.client != NO_CLIENT
        if is_waited_for and all(map(self._view.is_reachable, missing)):
            self._view.outbox.put(Extend(client=raised.client, span=EXTENSION_USEC))
        return self._progress(raised)

    def _missing(self, raised: _RaisedBarrier) -> list[NodeName]:
        missing = [node for node in self._nodes_to_ask(raised) if node not in raised.done]
        if self._view.must_stop_for_lease(raised.unit):
            # The lease is running out: who cannot be reached cannot be waited for (safety rule 3.2).
            return list(filter(self._view.is_reachable, missing))
        return missing

    def _nodes_to_ask(self, raised: _RaisedBarrier) -> list[NodeName]:
        """List the nodes that may run something which depends on the unit.

        The log may be ahead of what this node has heard of it: who has such a unit is asked as well.
        """
        state, nodes = self._view.state, dict[NodeName, None]()
        restarted = deferred_stops(self._view, raised.unit) if raised.is_restart else ()
        for name in (*self._dependents(raised.unit), *restarted):
            row = state.rows.get(name)
            if row is None:
                continue
            nodes |= dict.fromkeys(grant.node for grant in row.grants.values()) | dict.fromkeys(row.found)
            nodes |= dict.fromkeys(self._readiness.claimants(name))
            nodes |= dict.fromkeys(node for node in row.reports if self._may_be_ahead(raised, node))
            if row.is_per_node:
                nodes |= dict.fromkeys(
                    node for node in row.reports if may_run_instance(row, state.nodes[node])
                )
        if not self._view.must_stop_for_lease(
            raised.unit
        ):  # what is left of the lease is not spent on mere order
            nodes |= dict.fromkeys(reachable_hosts(self._view, self._readiness, raised.ordered_after))
        nodes |= {self._view.me: None}
        return [node for node in nodes if node in state.nodes]

    def _may_be_ahead(self, raised: _RaisedBarrier, node: NodeName) -> bool:
        """Whether a node may have been given something since this one last heard of the log.

        Who can be reached says so at once. Who cannot is waited for until the log has spoken since: a node
        that is cut off from it notices within the longest time between elections.
        """
        if self._view.now < raised.begun + self._log_core.timing.election_max:
            return node in self._view.connected or self._is_online(node)
        return node not in self._view.connected and self._is_online(node) and not self._log_core.quorate

    def _is_online(self, node: NodeName) -> bool:
        return self._view.state.nodes[node].state is NodeState.ONLINE

    def _dependents(self, unit: UnitName) -> list[UnitName]:
        """List what has to be down before the unit: what goes with it, or comes after it and stops too."""
        propagated = propagated_stops(self._view, unit)
        later = [
            name
            for name in self._view.state.edges.before.get(unit, {})
            if name not in propagated
            and (self._view.row(name).desired is Desired.STOPPED or self._is_restarted_by(unit, name))
        ]
        return [*propagated, *later]

    def _is_restarted_by(self, unit: UnitName, name: UnitName) -> bool:
        """Whether one unit restarts because of another one, as the node of either knows."""
        is_cause = self.is_for_a_restart(name) and unit in deferred_stops(self._view, name)
        return is_cause or (unit, name) in self._restarts.values()

    def resend_to(self, peer: NodeName) -> None:
        """Ask a peer again that can answer from now on."""
        for raised in self._raised.values():
            if not raised.is_answered and peer in self._missing(raised):
                self._view.outbox.send(peer, _message_of(raised))

    def receive_done(self, peer: NodeName, message: BarrierDone) -> None:
        """Take a dependents' side's answer."""
        raised = self._raised.get(message.unit)
        if raised is not None and raised.barrier == message.barrier:
            raised.done[peer] = None
            self._progress(raised)

    def _progress(self, raised: _RaisedBarrier) -> None:
        # Whether other instances carry the dependents is decided where those run: there the barriers of two
        # instances that stop at once come one after the other.
        raised.missing = [] if raised.is_answered else self._missing(raised)
        if raised.is_answered or raised.missing:
            return
        if self._remaining(raised.unit):
            # What carried them is gone since this node answered, and mirrors rest while a barrier is raised.
            raised.done.pop(self._view.me, None)
            self._send_requests(raised)
        else:
            raised.is_answered = True
            if raised.client == NO_CLIENT:
                self._view.outbox.enqueue([raised.unit])
                self.advance_served()
            else:
                self._view.outbox.put(Reply(client=raised.client, status=ExitStatus.SUCCESS))

    def abandon(self, client: int) -> UnitName | None:
        """Name the unit whose hold hung up before its barrier was done, and let it go."""
        for unit, raised in self._raised.items():
            if raised.client == client and not raised.is_answered:
                raised.is_answered = True
                self._view.outbox.enqueue([unit])
                return unit
        return None

    def lower(self, unit: UnitName) -> None:
        """End the barrier of a unit: it is down, or it came up again."""
        raised = self._raised.get(unit)
        if raised is not None and raised.is_answered:
            del self._raised[unit]
            self._view.outbox.enqueue([unit])

    def tick(self) -> None:
        """Repeat what is unanswered: messages are lost with streams."""
        for raised in list(self._raised.values()):
            if not raised.is_answered and raised.repeat_at <= self._view.now:
                self._send_requests(raised)

    # The dependents' side

    def serve(self, peer: NodeName, message: Barrier) -> None:
        """Stop what depends on a peer's provider."""
        key = (peer, message.unit)
        known = self._served.get(key)
        if known is not None and known.barrier == message.barrier:
            return self._serve_further(known)  # what ran on after a stop job may be due for the next one
        self._readiness.retract(peer, message.unit)
        view, later = self._view, ordered_after(self._view, message.unit)
        served = self._served[key] = _ServedBarrier(
            peer, self._boot(peer), message.barrier, message.unit, view.now, later, message.is_restart
        )
        propagated, is_back_soon = propagated_stops(view, message.unit), view.row(message.unit).is_wanted
        keeps_targets = (message.is_restart or is_back_soon) and self.mirror_stops.would_cancel(
            message.unit, propagated
        )
        # The mirrors first: by their stop jobs an agent that is started anew can tell whose stop this is.
        for target in map(
            view.observed, () if keeps_targets else (bound_of(message.unit), mirror_of(message.unit))
        ):
            # One that waits to come up is left: with it PID 1 would cancel all starts that wait for it.
            is_waiting = target.is_down and target.job == "start"
            if not target.is_gone and not is_waiting and not self._readiness.is_confirmed(message.unit):
                served.jobs[self.mirror_stops.stop(message.unit, target.unit, self._stop_done)] = None
        for name in propagated:
            if self.mirror_stops.is_surely_down(name):
                continue
            if self._is_stopping_first(name, message.unit) or self._has_alternative(name, message.unit):
                continue
            is_observed = not view.observed(name).is_gone or view.jobs.is_being_started(name)
            note = self.note_stopped_by if is_observed else self.mirror_stops.note_unobserved
            note(name, message.unit)
            if self._may_stop(name):
                served.jobs[view.jobs.stop(name, self._stop_done)] = None
        view.outbox.enqueue([message.unit])
        return self._serve_further(served)

    def _stop_done(self, done: JobDone) -> None:
        """Continue with the barrier that asked for a stop job, unless that barrier has ended."""
        for served in list(self._served.values()):
            if done.job in served.jobs:
                del served.jobs[done.job]
                self._serve_further(served)

    def advance_served(self) -> None:
        """Look again whether the dependents are gone, or can stay."""
        for served in list(self._served.values()):
            self._serve_further(served)

    def _serve_further(self, served: _ServedBarrier) -> None:
        view = self._view
        if served.jobs or self._served.get((served.peer, served.unit)) is not served:
            return  # the end of one barrier may have ended the next of a caller's list
        remaining = self._remaining(served.unit)
        if remaining:
            self._stop_again(served, remaining)
            return
        if self._awaits_ordered_stops(served):
            return
        if served.is_restart and not self._readiness.is_confirmed(served.unit):
            self._restart_deferred(served.unit)
        del self._served[(served.peer, served.unit)]
        view.outbox.enqueue([served.unit, *self._dependents(served.unit)])
        if served.peer == view.me:
            self.receive_done(view.me, BarrierDone(barrier=served.barrier, unit=served.unit))
        else:
            view.outbox.send(served.peer, BarrierDone(barrier=served.barrier, unit=served.unit))

    def _awaits_ordered_stops(self, served: _ServedBarrier) -> bool:
        stopping = (
            name for name in served.ordered_after if is_about_to_stop(self._view, name, served.begun)
        )
        return any(not self._has_alternative(name, served.unit) for name in stopping)

    def _has_alternative(self, unit: UnitName, provider: UnitName) -> bool:
        return has_alternative(self._view, self._readiness, unit, provider)

    def _remaining(self, provider: UnitName) -> list[UnitName]:
        """List what has yet to go down here before a provider may."""
        blocking = (name for name in self._dependents(provider) if self._is_in_the_way(provider, name))
        return [name for name in blocking if not self._has_alternative(name, provider)]

    def _is_in_the_way(self, provider: UnitName, unit: UnitName) -> bool:
        """Whether something of a dependent runs that has to be down first.

        One that is being started waits at its closed gate. One that only comes after the provider matters
        while it is on its way down itself.
        """
        observed = self._view.observed(unit)
        if observed.is_down and not observed.is_populated and observed.job in ("", "start"):
            return False
        if unit in propagated_stops(self._view, provider):
            is_later = unit in self._view.state.edges.before.get(provider, {})
            return is_later or not self._is_stopping_first(unit, provider)
        return (
            observed.job == "stop" or observed.active == "deactivating" or self._view.grant(unit) is not None
        )

    def _stop_again(self, served: _ServedBarrier, units: list[UnitName]) -> None:
        """Repeat the stop of dependents whose stop job failed, or was cancelled by somebody's start job."""
        propagated = propagated_stops(self._view, served.unit)
        for name in units:
            observed = self._view.observed(name)
            is_stopping = observed.is_down or observed.active == "deactivating" or observed.job == "stop"
            raised = self._raised[name] if self._is_stopping_first(name, served.unit) else None
            has_job = (
                raised is not None
                and raised.client != NO_CLIENT
                and bool(observed.job or not raised.is_answered)
            )
            is_ours = name in propagated or self._view.is_shutting_down  # then the keeper makes no jobs
            needs_stop = is_ours and not is_stopping and not has_job and name not in self._view.stop_failed
            if needs_stop and not observed.is_unclear and self._may_stop(name):
                self.note_stopped_by(name, served.unit)
                served.jobs[self._view.jobs.stop(name, self._stop_done)] = None

    def _may_stop(self, unit: UnitName) -> bool:
        """Whether what depends on a dependent is asked: what ran on after a stop has no hold that would."""
        return not self._view.observed(unit).is_up or self.is_clear(unit)

    def _is_stopping_first(self, unit: UnitName, provider: UnitName) -> bool:
        """Whether a unit goes down already, by a job of its own, and the provider goes with it."""
        edges = self._view.state.edges
        return self.is_raised(unit) and any(
            provider in index.get(unit, {}) for index in (edges.stopped_with, edges.needed_by)
        )

    def _restart_deferred(self, unit: UnitName) -> None:
        """Restart what is PartOf= a unit that comes after it: it stops after that, and starts before it."""
        for name in deferred_stops(self._view, unit):
            # In the place of a stop job a restart would not wait for the hold, and its barrier.
            if self._view.observed(name).is_up and not self._view.jobs.is_being_stopped(name):
                self._restarts[self._view.jobs.run("restart", name, self._restart_done)] = (name, unit)
                # Told before the answer to the barrier: the provider waits for it from now on.
                if self._readiness.exported(name):
                    grant = self._view.grant(name)
                    epoch = grant.epoch if grant is not None else EPOCH_NONE
                    self._readiness.publish(name, epoch, is_up=False, is_stopping=True)

    def _restart_done(self, done: JobDone) -> None:
        unit, _ = self._restarts.pop(done.job)
        self._view.outbox.enqueue([unit])

    def is_restarted(self, unit: UnitName) -> bool:
        """Whether a unit restarts because of one that comes after it."""
        return any(unit == name for name, _ in self._restarts.values())

    # Together

    def recheck(self) -> None:
        """Look again at what is unanswered: the log may say that no answer comes, or that nobody waits."""
        connected = {
            self._view.me,
            *self._view.connected,
        }  # these will answer; and hundreds may wait for them
        for raised in [
            raised
            for raised in self._raised.values()
            if raised.missing and connected.isdisjoint(raised.missing)
        ]:
            self._progress(raised)
        for key, served in list(self._served.items()):
            if self._boot(served.peer) != served.boot:
                del self._served[key]
                self._view.outbox.enqueue([served.unit, *self._dependents(served.unit)])

    def _boot(self, node: NodeName) -> str:
        row = self._view.state.nodes.get(node)
        return row.boot if row is not None else ""


def _message_of(raised: _RaisedBarrier) -> Barrier:
    return Barrier(barrier=raised.barrier, unit=raised.unit, epoch=EPOCH_NONE, is_restart=raised.is_restart)
