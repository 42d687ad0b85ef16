# SPDX-License-Identifier: LGPL-2.1-or-later
"""Stop barriers: a provider stops only after its dependents on all nodes (docs/safety.md, 5.3 to 5.5).

1. PID 1 stops the provider's hold (synod-hold@) before the provider. The hold calls the agent and waits.
2. The agent *raises* the barrier: it withdraws the provider's *export*, its announcement to the peers that
   the provider is up. It sends ``Barrier`` to every node that may run a dependent, including its own node.
3. Each of those nodes *serves* the barrier: it stops the dependents, and the local targets that represent
   the provider (mirrors.py). It replies with ``BarrierDone`` when they are down. A dependent keeps running
   if it has an *alternative*: enough other instances of the provider, or another unit of its RequiresAny=.
   A request may stop those instances too, so the node first applies the log up to ``Barrier.index``.
4. When all nodes have replied, the barrier is *answered*: the agent replies to the hold, and PID 1 stops the
   provider.
5. The barrier is *lowered* when the provider is down, or up again.

The dependents are taken from the annotations that the cluster has adopted, not from the local unit files.
Each gets its own stop job, because PID 1 no longer knows the dependencies of a unit that was masked or whose
annotation has changed. The barrier waits for an unreachable node until the log records that no dependent
runs there; a missing reply proves nothing.

If the provider restarts, a dependent that has a restart job of its own gets no stop job, which would cancel
it. Its start waits at the gate instead. So ``systemctl restart`` of both units succeeds.

A unit that is PartOf= the provider normally stops like a dependent, before the provider. But if the provider
itself needs that unit or is ordered after it, the unit stops after the provider, and its stop is called
*deferred*. The log propagates a stop to such a unit (model/transaction.py), and this module propagates only
a restart.

A dependent that names the provider in StopAfter= gets its stop job in step 3 too, but the reply does not
wait for it. The barrier of that dependent then waits until the provider is down.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import filterfalse
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.context.budget import Pause
from synod.engine.context.job_tracker import OnDone
from synod.engine.context.stops import Stops
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.graph import (
    deferred_stops,
    has_alternative,
    is_about_to_stop,
    may_run_instance,
    ordered_after,
    propagated_stops,
    reachable_hosts,
    stop_after,
    stops_after,
)
from synod.engine.dependencies.mirror_stops import MirrorStops
from synod.engine.dependencies.readiness import Readiness
from synod.engine.protocol.effects import Extend, Reply
from synod.engine.protocol.events import JobDone
from synod.engine.protocol.messages import Barrier, BarrierDone
from synod.log.protocol.interface import LogCore
from synod.model.commands import Desired, NodeState
from synod.model.unit_state import RESTART_JOBS, bound_of, gate_of, hold_of, mirror_of

REPEAT_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The interval at which an unanswered barrier is resent and the hold's timeout is extended."""
REPEATS_MAX: Final = 50
"""The most resends in that time. Each extension is a message to PID 1, which has all those stops to do."""
EXTENSION_USEC: Final = Usec(10 * USEC_PER_SEC)
"""The timeout extension that a hold gets with each resend, while all awaited nodes are reachable."""
CHILD_DELAY_USEC: Final = Usec(3500 * USEC_PER_MSEC)
"""How long a child may rely on a parent's quorum: the stream's timeout, and the time for a failover."""
STOP_AFTER_USEC: Final = Usec(30 * USEC_PER_SEC)
"""How long StopAfter= waits for a stop that does not begin. PID 1 may have the opposite order."""
FEW_NODES: Final = 8
"""While more nodes are awaited, their list is computed only for each resend, and not for each reply."""

NO_CLIENT: Final = -1
"""The client number of a barrier that the agent raises itself, for a unit without a hold."""


@dataclass(slots=True)
class _RaisedBarrier:
    """The barrier of a provider that runs on this node."""

    barrier: int
    unit: UnitName
    client: int
    begun: Usec
    ordered_after: list[UnitName]
    index: int
    is_restart: bool = False
    done: dict[NodeName, None] = field(default_factory=dict)
    missing: list[NodeName] = field(default_factory=list)
    is_answered: bool = False


@dataclass(slots=True)
class _ServedBarrier:
    """A barrier for which this node is stopping dependents. The peer may be this node."""

    peer: NodeName
    boot: str
    """The peer's incarnation. The barrier is dropped when the incarnation changes."""
    barrier: int
    unit: UnitName
    begun: Usec
    ordered_after: list[UnitName]
    index: int
    is_restart: bool = False
    jobs: dict[int, None] = field(default_factory=dict)
    spared: dict[UnitName, None] = field(default_factory=dict)
    """The dependents whose own restart or start waits for the provider's restart."""
    awaited: Sequence[UnitName] = ()
    """The units that it has last waited for."""
    awaits_log: bool = False
    progressed_at: int = 0
    """When a unit of StopAfter= was last seen to be stopping, in microseconds on this node's clock."""


class StopBarriers:
    """Raises the barriers of local providers, and serves the barriers of all nodes."""

    def __init__(self, view: NodeView, readiness: Readiness, log_core: LogCore) -> None:
        self._view = view
        self._readiness = readiness
        self._log_core = log_core
        self.stops: Final = Stops(view, self._is_clear)
        self._count = 0
        self._raised: dict[UnitName, _RaisedBarrier] = {}
        self._served: dict[tuple[NodeName, UnitName], _ServedBarrier] = {}
        self._asking: dict[UnitName, set[NodeName]] = {}
        """The keys of ``_served``, by provider."""
        self._stopped: dict[UnitName, dict[UnitName, None]] = {}
        """The inverse of ``stopped_by``."""
        self._stopped_by: Final[dict[UnitName, UnitName]] = {}
        self.stopped_by: Final[Mapping[UnitName, UnitName]] = self._stopped_by
        """Units that a propagated stop has stopped, each with the provider that caused the stop.

        Such a unit starts again when its provider does (docs/safety.md, 6.4).
        """
        self.mirror_stops: Final = MirrorStops(view)
        self._restarts: dict[int, tuple[UnitName, UnitName]] = {}
        """Propagated restarts by job number: the restarted unit, and the unit whose restart caused it."""
        self._pause = Pause(view)
        self._unawaited: dict[UnitName, None] = {}
        """Dependents that a barrier stops without waiting for them (StopAfter=), until they are down."""

    def has_barrier(self, unit: UnitName) -> bool:
        """Whether a barrier of a provider is raised or served here."""
        return unit in self._raised or unit in self._asking

    def is_raised(self, unit: UnitName) -> bool:
        """Whether a local provider has a barrier, answered or not."""
        return unit in self._raised

    def is_awaited(self, unit: UnitName) -> bool:
        """Whether a unit's barrier is raised and still waits for dependents."""
        return unit in self._raised and not self._raised[unit].is_answered

    def is_for_a_restart(self, unit: UnitName) -> bool:
        """Whether a unit's barrier is raised for a restart."""
        return unit in self._raised and self._raised[unit].is_restart

    def is_served(self, unit: UnitName) -> bool:
        """Whether this node is stopping the dependents of a provider."""
        return unit in self._asking

    def stopped_for(self, provider: UnitName) -> Iterable[UnitName]:
        """Return the units that ``stopped_by`` lists with a provider."""
        return self._stopped.get(provider, ())

    def note_stopped_by(self, unit: UnitName, provider: UnitName) -> None:
        """Record that a unit stops because of a provider, so that it starts again with the provider."""
        if self._stopped_by.get(unit) != provider:
            self.forget_stopped_by(unit)
            self._stopped_by[unit] = provider
            self._stopped.setdefault(provider, {})[unit] = None

    def forget_stopped_by(self, unit: UnitName) -> None:
        """Record that a unit no longer waits for a provider to return."""
        if (provider := self._stopped_by.pop(unit, None)) is not None:
            del self._stopped[provider][unit]
            if not self._stopped[provider]:
                del self._stopped[provider]

    # The provider's side

    def raise_(self, unit: UnitName, client: int, *, is_restart: bool = False) -> None:
        """Raise the barrier of a local unit, and withdraw its export. ``client`` receives the reply.

        The agent has already observed that the hold is stopping, or a later state (see ``HoldRequest``). So
        if the hold is observed to be up from now on, it has been started again, and publisher.py may lower
        the answered barrier.
        """
        known = self._raised.get(unit)
        if known is not None:
            known.client, known.is_answered, known.is_restart = client, False, is_restart
        else:
            self._count += 1
            view, later = self._view, ordered_after(self._view, unit)
            # The stop may come from another node's barrier, whose entry has not arrived here yet.
            index = max([view.state.applied, *(served.index for served in self._served.values())])
            self._raised[unit] = _RaisedBarrier(
                self._count, unit, client, view.now, later, index, is_restart
            )
        grant = self._view.grant(unit)
        epoch = grant.epoch if grant is not None else EPOCH_NONE
        if self._readiness.exported(unit):
            self._readiness.publish(unit, epoch, is_up=False, is_stopping=True)
        self._send_requests(self._raised[unit])

    def _is_clear(self, unit: UnitName) -> bool:
        """Whether the agent may request a stop job for a unit now. May raise the unit's barrier.

        If the unit's hold is up, the job is allowed, because the hold will have the barrier raised.
        Otherwise this method raises the barrier, and the job is allowed once the barrier is answered. That
        is necessary in two cases. A unit that is starting, or was found running, may have no hold yet.
        If the unit has lost its annotation, its stop no longer waits for the hold.
        """
        is_forgotten = self._view.are_units_read and unit not in self._view.specs
        if self._view.observed(hold_of(unit)).is_up and not is_forgotten:
            return True
        if unit not in self._raised:
            self.raise_(unit, NO_CLIENT)
        return unit not in self._raised or self._raised[unit].is_answered

    def _send_requests(self, raised: _RaisedBarrier) -> None:
        """Send a barrier, and again after each REPEAT_USEC, because a stream reset loses messages."""
        again = partial(self._send_requests, raised)
        delay = len(self._raised) // REPEATS_MAX * REPEAT_USEC
        self._view.timers.set((self, raised.unit), Usec(self._view.now + REPEAT_USEC + delay), again)
        missing = self._missing(raised)
        for peer in missing:
            if peer == self._view.me:
                self.serve(peer, _message_of(raised))
            else:
                self._view.outbox.send(peer, _message_of(raised))
        is_waited_for = not raised.is_answered and bool(missing) and raised.client != NO_CLIENT
        if is_waited_for and all(map(self._view.is_reachable, missing)):
            self._view.outbox.put(Extend(client=raised.client, span=Usec(EXTENSION_USEC + 2 * delay)))
        return self._progress(raised)

    def _missing(self, raised: _RaisedBarrier) -> list[NodeName]:
        missing = [node for node in self._nodes_to_ask(raised) if node not in raised.done]
        if raised.unit in self._view.overdue:
            return [node for node in missing if node == self._view.me]
        if self._view.is_floating(raised.unit) or raised.unit in self._view.independent:
            # Its next start must not wait for an absent node, nor for one that has no quorum.
            return [node for node in missing if node == self._view.me or self._readiness.has_route(node)]
        if self._view.must_stop_for_lease(raised.unit):
            # The lease is expiring, so there is no time to wait for unreachable nodes (docs/safety.md, 3.2).
            return list(filter(self._view.is_reachable, missing))
        return missing

    def _nodes_to_ask(self, raised: _RaisedBarrier) -> list[NodeName]:
        """List the nodes that may run a dependent of the unit, or a unit ordered after it.

        This node's copy of the log may be behind. So the list may include a node that has a dependent's
        annotation but no known grant for it.
        """
        state, nodes = self._view.state, dict[NodeName, None]()
        restarted = deferred_stops(self._view, raised.unit) if raised.is_restart else ()
        for name in (*self._dependents(raised.unit), *restarted):
            row = state.rows.get(name)
            if row is None:
                continue
            if row.is_floating:  # it may run on any node that cannot be reached
                hosts = (*self._readiness.claimants(name), *row.running_on)  # its export ends before it does
                nodes |= dict.fromkeys(filter(self._readiness.has_route, hosts))
                continue
            nodes |= dict.fromkeys(grant.node for grant in row.grants.values()) | dict.fromkeys(row.found)
            nodes |= dict.fromkeys(self._readiness.claimants(name))
            nodes |= dict.fromkeys(node for node in row.reports if self._may_be_ahead(raised, node))
            if row.is_per_node:
                nodes |= dict.fromkeys(
                    node for node in row.reports if may_run_instance(self._view, row, state.nodes[node])
                )
        if not self._view.must_stop_for_lease(
            raised.unit
        ):  # an expiring lease leaves no time for mere ordering
            nodes |= dict.fromkeys(reachable_hosts(self._view, self._readiness, raised.ordered_after))
        nodes |= {self._view.me: None}
        return [node for node in nodes if node in state.nodes]

    def _may_be_ahead(self, raised: _RaisedBarrier, node: NodeName) -> bool:
        """Whether a node may hold a grant from a log entry that this node has not applied yet.

        A connected node is queried, because it replies immediately. For an online node that is not
        connected, the barrier waits for the maximum election timeout, which is the time that this node needs
        to detect the loss of the quorum. After that, the barrier waits only as long as this node has no
        quorum. A child needs longer to detect that.
        """
        view = self._view
        wait = self._log_core.timing.election_max + (CHILD_DELAY_USEC if view.is_child else 0)
        if view.now < raised.begun + wait:
            return view.is_in_contact(node) or self._is_online(node)
        return not view.is_in_contact(node) and self._is_online(node) and not self._log_core.quorate

    def _is_online(self, node: NodeName) -> bool:
        return self._view.state.nodes[node].state is NodeState.ONLINE

    def _dependents(self, unit: UnitName) -> list[UnitName]:
        """List the units that must stop before this unit.

        These are the units to which its stop propagates, and the units ordered after it that are stopping
        too.
        """
        propagated = propagated_stops(self._view, unit)
        later = [
            name
            for name in self._view.state.edges.before.get(unit, {})
            if name not in propagated
            and not stops_after(self._view, name, unit)
            and (self._view.row(name).desired is Desired.STOPPED or self._is_restarted_by(unit, name))
        ]
        return [*propagated, *later]

    def _is_restarted_by(self, unit: UnitName, name: UnitName) -> bool:
        """Whether ``unit`` restarts because ``name`` does, as known on the node of either unit."""
        is_cause = self.is_for_a_restart(name) and unit in deferred_stops(self._view, name)
        return is_cause or (unit, name) in self._restarts.values()

    def resend_to(self, peer: NodeName) -> None:
        """Resend the unanswered barriers to a peer whose ``Announce`` has just arrived on a new route."""
        for raised in self._raised.values():
            if raised.is_answered:
                continue
            if peer in (raised.missing if len(raised.missing) > FEW_NODES else self._missing(raised)):
                self._view.outbox.send(peer, _message_of(raised))

    def receive_done(self, peer: NodeName, message: BarrierDone) -> None:
        """Record a node's reply to a barrier."""
        raised = self._raised.get(message.unit)
        if raised is not None and raised.barrier == message.barrier:
            raised.done[peer] = None
            if peer in raised.missing:
                raised.missing.remove(peer)
            if len(raised.missing) <= FEW_NODES:
                self._progress(raised)

    def _progress(self, raised: _RaisedBarrier) -> None:
        # Each dependent's node decides whether other instances of the provider still serve the dependent. If
        # two instances stop at the same time, that node still handles their barriers in sequence.
        raised.missing = [] if raised.is_answered else self._missing(raised)
        if raised.is_answered or raised.missing:
            return
        if self._remaining(raised.unit):
            # A local dependent kept running because it had an alternative, which has gone down since this
            # node replied. Mirrors does not stop the dependent during a barrier, so serve the barrier again.
            raised.done.pop(self._view.me, None)
            self._send_requests(raised)
        else:
            self._answer(raised)
            if raised.client == NO_CLIENT:
                self._view.outbox.enqueue([raised.unit])
                self.advance_served()
            else:
                self._view.outbox.put(Reply(client=raised.client, status=ExitStatus.SUCCESS))

    def _answer(self, raised: _RaisedBarrier) -> None:
        raised.is_answered = True
        self._view.timers.set((self, raised.unit), None)

    def abandon(self, client: int) -> UnitName | None:
        """Give up the unanswered barrier of a hold that disconnected. Return its unit, or None."""
        for unit, raised in self._raised.items():
            if raised.client == client and not raised.is_answered:
                self._answer(raised)
                self._view.outbox.enqueue([unit])
                return unit
        return None

    def lower(self, unit: UnitName) -> None:
        """Remove an answered barrier, because its unit is down or up again."""
        raised = self._raised.get(unit)
        if raised is not None and raised.is_answered:
            del self._raised[unit]
            self._view.outbox.enqueue([unit])

    # The dependents' side

    def serve(self, peer: NodeName, message: Barrier) -> None:
        """Stop the local dependents of a peer's provider, and reply when they are down."""
        key = (peer, message.unit)
        known = self._served.get(key)
        if known is not None and known.barrier == message.barrier:
            return self._serve_further(known)  # a unit that survived its stop job may need another
        self._readiness.retract(peer, message.unit)
        view, later = self._view, ordered_after(self._view, message.unit)
        served = self._served[key] = _ServedBarrier(
            peer,
            self._boot(peer),
            message.barrier,
            message.unit,
            view.now,
            later,
            message.index,
            message.is_restart,
        )
        self._asking.setdefault(message.unit, set()).add(peer)
        propagated, is_back_soon = propagated_stops(view, message.unit), view.row(message.unit).is_wanted
        keeps_targets = (message.is_restart or is_back_soon) and self.mirror_stops.would_cancel(
            message.unit, propagated, lambda name: self._comes_back(served, name)
        )
        # Stop the targets first: their stop jobs show a restarted agent why the dependents are stopping.
        for target in map(
            view.observed, () if keeps_targets else (bound_of(message.unit), mirror_of(message.unit))
        ):
            # Skip a target that waits to start: PID 1 would cancel every start that waits for it.
            is_waiting = target.is_down and target.job == "start"
            if not target.is_gone and not is_waiting and not self._readiness.is_confirmed(message.unit):
                served.jobs[self.mirror_stops.stop(message.unit, target.unit, self._stop_done)] = None
        for name in filterfalse(self.mirror_stops.is_known_down, propagated):
            if not (
                self._is_stopping_first(name, message.unit) or self._has_alternative(name, message.unit)
            ):
                self._stop_dependent(served, name)
        view.outbox.enqueue([message.unit])
        return self._serve_further(served)

    def _stop_dependent(self, served: _ServedBarrier, unit: UnitName) -> None:
        view, seen = self._view, self._view.observed(unit)
        if stops_after(view, unit, served.unit):
            self.stop_with(unit, served.unit)
            self._unawaited[unit] = None
        elif self._comes_back(served, unit):
            self._spare(served, unit)
        elif not seen.is_down and seen.job == "stop" and view.jobs.is_being_stopped(unit):
            self.note_stopped_by(unit, served.unit)  # hundreds of providers would each add a job
        elif (job := self.stop_with(unit, served.unit, self._stop_done)) is not None:
            served.jobs[job] = None

    def _comes_back(self, served: _ServedBarrier, unit: UnitName) -> bool:
        """Whether a dependent is down or going down, and has a job that starts it after a restart."""
        seen = self._view.observed(unit)
        is_waiting = seen.job == "start" and (seen.is_still or seen.active == "deactivating")
        return served.is_restart and (is_waiting or seen.job in RESTART_JOBS)

    def _may_pass_gate(self, unit: UnitName, provider: UnitName) -> bool:
        """Whether a gate that the barrier closes is not known to be closed. Other gates may stay open."""
        view, spec = self._view, self._view.specs.get(unit)
        is_needed = spec is not None and provider in spec.needed and not view.row(provider).is_done
        return view.jobs.is_stale(unit) or (
            is_needed and unit in view.open_gates and spec == view.spec(unit)
        )

    def _spare(self, served: _ServedBarrier, unit: UnitName) -> None:
        view = self._view
        if unit not in served.spared:
            served.spared[unit] = None
            self.note_stopped_by(unit, served.unit)
            view.outbox.enqueue([unit])  # its permit closes the gate

    def stop_with(self, unit: UnitName, provider: UnitName, on_done: OnDone | None = None) -> int | None:
        """Stop a unit until a provider is up again, even if it only may have started. Return a new job."""
        view, seen = self._view, self._view.observed(unit)
        # An end is judged only with a current state, and by the hold, which this job is about to stop.
        is_unjudged = not (view.is_current or seen.is_batch) and view.observed(hold_of(unit)).is_up
        is_observed = not seen.is_gone or view.jobs.is_being_started(unit) or is_unjudged
        (self.note_stopped_by if is_observed else self.mirror_stops.note_unobserved)(unit, provider)
        return self.stops.force(unit, on_done)

    def keep_stopping(self, unit: UnitName, provider: UnitName, on_done: OnDone | None = None) -> int | None:
        """Like stop_with(), unless the unit is down or on its way there. Call this at every change."""
        seen = self._view.observed(unit)
        is_stopping = seen.active == "deactivating" or seen.job == "stop" or seen.is_unclear
        if seen.is_down or is_stopping or self._view.jobs.is_being_stopped(unit):
            return None
        return self.stop_with(unit, provider, on_done)

    def _repeat_unawaited_stop(self, unit: UnitName) -> None:
        """Request a stop job again that was lost, or that had to wait for the unit's own barrier."""
        view, observed = self._view, self._view.observed(unit)
        if unit not in self._stopped_by or observed.is_down or unit in view.stop_failed:
            self._unawaited.pop(unit, None)
        elif observed.is_up and not observed.job and not self.is_awaited(unit):
            self.keep_stopping(unit, self._stopped_by[unit])

    def _stop_done(self, done: JobDone) -> None:
        """Continue with the barrier that requested a stop job, unless that barrier has ended."""
        for served in list(self._served.values()):
            if done.job in served.jobs:
                del served.jobs[done.job]
                self._serve_further(served)

    def advance_served(self, changed: UnitName | None = None) -> None:
        """Advance every served barrier: its dependents may be down by now, or have another provider.

        Many barriers are advanced together only after a pause, except those that wait for ``changed``.
        """
        due = list(self._served.values())
        if self._pause.defers(len(due), self.advance_served):
            due = [served for served in due if changed in served.awaited]
        for unit in list(self._unawaited):
            with self._view.defects.confine(unit):
                self._repeat_unawaited_stop(unit)
        for served in due:
            with self._view.defects.confine(served.unit):
                self._serve_further(served)

    def _serve_further(self, served: _ServedBarrier) -> None:
        view = self._view
        if served.jobs or self._served.get((served.peer, served.unit)) is not served:
            return  # finishing one barrier may have finished the next in the caller's list
        remaining = self._remaining(served.unit)
        served.awaited = remaining or served.ordered_after
        if remaining:
            self._stop_again(served, remaining)
            return
        served.awaits_log = self._must_catch_up(served)
        if served.awaits_log or self._awaits_ordered_stops(served):
            return
        if any(self._may_pass_gate(name, served.unit) for name in served.spared):
            return  # its start may pass the gate before that is closed
        for name in served.spared:
            if view.observed(name).job == "start":  # otherwise PID 1 might skip a start that found it open
                view.jobs.run("start", gate_of(name))
        if served.is_restart and not self._readiness.is_confirmed(served.unit):
            self._restart_deferred(served.unit)
        self._drop(served)
        if served.peer == view.me:
            self.receive_done(view.me, BarrierDone(barrier=served.barrier, unit=served.unit))
        else:
            view.outbox.send(served.peer, BarrierDone(barrier=served.barrier, unit=served.unit))

    def _drop(self, served: _ServedBarrier) -> None:
        del self._served[served.peer, served.unit]
        self._asking[served.unit].remove(served.peer)
        if not self._asking[served.unit]:
            del self._asking[served.unit]
        self._view.outbox.enqueue([served.unit, *self._dependents(served.unit)])

    def _must_catch_up(self, served: _ServedBarrier) -> bool:
        """Whether an entry not yet applied here may stop an alternative, or a unit of StopAfter=."""
        view = self._view
        if view.state.applied >= served.index or not self._log_core.quorate:
            return False
        if any(not view.observed(name).is_down for name in stop_after(view, served.unit)):
            return True
        users = (*propagated_stops(view, served.unit), *served.ordered_after)
        return any(
            not view.observed(name).is_down and self._has_alternative(name, served.unit) for name in users
        )

    def _awaits_ordered_stops(self, served: _ServedBarrier) -> bool:
        stopping = (name for name in served.ordered_after if self._is_stop_awaited(served, name))
        return any(not self._has_alternative(name, served.unit) for name in stopping)

    def _is_stop_awaited(self, served: _ServedBarrier, unit: UnitName) -> bool:
        """Whether a barrier waits for a local unit of its ``ordered_after``."""
        view, observed, grant = self._view, self._view.observed(unit), self._view.grant(unit)
        is_stopping = is_about_to_stop(view, unit, served.begun)
        if not stops_after(view, served.unit, unit) or observed.is_still:
            return is_stopping
        if observed.active == "deactivating" or self.is_awaited(unit):
            served.progressed_at = view.now
        is_due = grant is not None and (grant.is_revoked or view.row(unit).desired is Desired.STOPPED)
        is_due = is_due and unit not in view.stop_failed
        return (is_stopping or is_due) and view.now < max(
            served.begun, served.progressed_at
        ) + STOP_AFTER_USEC

    def _has_alternative(self, unit: UnitName, provider: UnitName) -> bool:
        return has_alternative(self._view, self._readiness, unit, provider)

    def _remaining(self, provider: UnitName) -> list[UnitName]:
        """List the local units that must still stop before the provider may stop."""
        dependents, propagated = self._dependents(provider), propagated_stops(self._view, provider)
        blocking = (name for name in dependents if self._is_in_the_way(provider, name, propagated))
        return [name for name in blocking if not self._has_alternative(name, provider)]

    def _is_in_the_way(self, provider: UnitName, unit: UnitName, propagated: Container[UnitName]) -> bool:
        """Whether a dependent still runs and must stop before the provider.

        A dependent that is down and has a start job does not run: it waits at its closed gate. A unit that
        is only ordered after the provider delays it while that unit is stopping, or has a grant on this node
        and is yet to stop. A restart whose stop has failed is over.
        """
        observed = self._view.observed(unit)
        if observed.is_down and not observed.is_populated and observed.job in ("", "start"):
            return False
        if stops_after(self._view, unit, provider):
            return False
        if unit in propagated:
            is_later = unit in self._view.state.edges.before.get(provider, {})
            return is_later or not self._is_stopping_first(unit, provider)
        if observed.job == "stop" or observed.active == "deactivating":
            return True
        is_due = self._view.row(unit).desired is Desired.STOPPED or self.is_for_a_restart(unit)
        return is_due and self._view.grant(unit) is not None

    def _stop_again(self, served: _ServedBarrier, units: list[UnitName]) -> None:
        """Repeat the stop of each dependent whose stop job failed or was canceled by a start job."""
        propagated = propagated_stops(self._view, served.unit)
        for name in units:
            raised = self._raised[name] if self._is_stopping_first(name, served.unit) else None
            has_client = raised is not None and raised.client != NO_CLIENT
            has_job = has_client and (bool(self._view.observed(name).job) or self.is_awaited(name))
            # During a shutdown, the life cycle requests no stop jobs.
            is_due = (name in propagated or self._view.is_shutting_down) and not has_job
            if is_due and self._comes_back(served, name):
                self._spare(served, name)
            elif is_due and (job := self.keep_stopping(name, served.unit, self._stop_done)) is not None:
                served.jobs[job] = None

    def _is_stopping_first(self, unit: UnitName, provider: UnitName) -> bool:
        """Whether ``unit`` already has its own barrier, and its stop propagates to the provider."""
        edges = self._view.state.edges
        return self.is_raised(unit) and any(
            provider in index.get(unit, {}) for index in (edges.stopped_with, edges.needed_by)
        )

    def _restart_deferred(self, unit: UnitName) -> None:
        """Restart the units that are PartOf= this unit and on which this unit depends.

        They stop after this unit and start before it.
        """
        for name in deferred_stops(self._view, unit):
            # A restart that replaced a stop job would not wait for the hold and its barrier.
            if self._view.observed(name).is_up and not self._view.jobs.is_being_stopped(name):
                self._restarts[self._view.jobs.run("restart", name, self._restart_done)] = (name, unit)
                # Withdraw the export before replying to the barrier, so that the start of ``unit`` waits for
                # this restart.
                if self._readiness.exported(name):
                    grant = self._view.grant(name)
                    epoch = grant.epoch if grant is not None else EPOCH_NONE
                    self._readiness.publish(name, epoch, is_up=False, is_stopping=True)

    def _restart_done(self, done: JobDone) -> None:
        unit, _ = self._restarts.pop(done.job)
        self._view.outbox.enqueue([unit])

    def is_restarted(self, unit: UnitName) -> bool:
        """Whether a unit has a restart job that was propagated from a unit ordered after it."""
        return any(unit == name for name, _ in self._restarts.values())

    # Both sides

    def recheck(self) -> None:
        """Check the barriers again: the log may show that an awaited node or a requesting peer is gone."""
        view = self._view
        for raised in list(self._raised.values()):
            # A node in contact will reply, so skip its barrier to save time.
            expects_reply = view.me in raised.missing or any(map(view.is_in_contact, raised.missing))
            if raised.missing and (not expects_reply or raised.unit in view.overdue):
                with view.defects.confine(raised.unit):
                    self._progress(raised)
        for served in list(self._served.values()):
            if self._boot(served.peer) != served.boot:
                self._drop(served)
            elif served.awaits_log or served.spared:
                with view.defects.confine(served.unit):
                    self._serve_further(served)

    def _boot(self, node: NodeName) -> str:
        row = self._view.state.nodes.get(node)
        return row.boot if row is not None else ""


def _message_of(raised: _RaisedBarrier) -> Barrier:
    return Barrier(
        barrier=raised.barrier,
        unit=raised.unit,
        epoch=EPOCH_NONE,
        is_restart=raised.is_restart,
        index=raised.index,
    )
