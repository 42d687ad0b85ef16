# SPDX-License-Identifier: LGPL-2.1-or-later
"""The node: one pure state machine that the agent and the simulator drive alike.

Law 1: what happens to a unit follows from the applied log and from what its agents say of its readiness,
       nothing else; every step ends with looking at what that step touched.
Law 2: the node does not know which engine orders its log. It proposes, and consumes one ordered stream.
Law 3: until this agent's registration is applied, the stream is a replay and nothing is done from it.

One step: digest the event; then, until nothing is left, feed the log, apply what it committed, bring the
touched units in line, answer who waits, plan when leading. A heartbeat ends with the log: no part looks.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final, assert_never

from synod.base.ids import Epoch, Index, NodeName, Term, UnitName
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.usec import Usec, sooner
from synod.engine.cluster.log_adapter import GROWTH_BYTES_MIN, Compaction, LogAdapter
from synod.engine.cluster.suspicion import Suspicions
from synod.engine.components import Components
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.fencing.lease import Lease, LeaseTiming
from synod.engine.peer_router import PeerRouter
from synod.engine.protocol import events
from synod.engine.protocol.effects import Effect, LogClosed
from synod.engine.protocol.messages import LeaseReply
from synod.log.protocol import events as log_events
from synod.log.protocol.effects import Committed, Install
from synod.log.protocol.events import Answered
from synod.log.protocol.interface import LogCore
from synod.model.commands import (
    CloseLog,
    NodeState,
    NoOp,
    Observe,
    Plan,
    Release,
    SetDesired,
    decode_command,
)
from synod.model.saved_state import SavedState
from synod.model.snapshot import decode_state, encode_state
from synod.model.state import ClusterState
from synod.model.unit_state import LocalUnit, hold_of, subject_of

ROUNDS_MAX: Final = 10_000
"""Rounds of one step; each does work that an event put there, so reaching it is a defect of ours."""


class Node:
    """A whole member of a cluster, or one that is about to become a member."""

    def __init__(
        self,
        *,
        name: NodeName,
        boot: str,
        agent: int,
        log_core: LogCore,
        is_booting: bool,
        gates: Mapping[UnitName, Epoch],
        up_files: tuple[UnitName, ...],
        stops: tuple[UnitName, ...] = (),
        saved_states: Mapping[UnitName, SavedState] | None = None,
        lease: LeaseTiming | None = None,
        growth_bytes_min: int = GROWTH_BYTES_MIN,
    ) -> None:
        """Start with a log that has not stepped yet.

        ``gates``, ``up_files``, ``stops``, ``saved_states``: what an earlier agent of this boot left in
        /run/synod. ``agent`` grows with every start. The log is compacted after ``growth_bytes_min`` at the
        earliest.
        """
        self.view = NodeView(
            me=name,
            boot=boot,
            agent=agent,
            is_booting=is_booting,
            has_log=log_core.is_founded,
            stops=stops,
        )
        self.log_core: Final = log_core
        self.trouble = ""
        """Why this node cannot take part in the log any more."""
        self._log = LogAdapter(self.view, self.log_core)
        self._compaction = Compaction(self.view, self._log.post, growth_bytes_min)
        self._components = Components(
            self.view,
            self.log_core,
            self._log,
            gates=dict(gates),
            up_files=up_files,
            saved_states=dict(saved_states or {}),
            lease=lease or LeaseTiming(),
        )
        self._peer_router = PeerRouter(self.view, self._components, self._log)
        self._due: Usec | None = Usec(0)
        """The deadline of the parts, as their last look has left it."""

    @property
    def readiness(self) -> Readiness:
        """Which units are up anywhere."""
        return self._components.readiness

    @property
    def start_check(self) -> StartCheck:
        """Why units run, wait, or never will."""
        return self._components.start_check

    @property
    def lease(self) -> Lease:
        """Until when nobody may take over from this node."""
        return self._components.lease

    @property
    def suspicions(self) -> Suspicions:
        """What gossip thinks of the peers."""
        return self._components.suspicions

    @property
    def state(self) -> ClusterState:
        """What this node knows of the cluster."""
        return self.view.state

    @property
    def charges(self) -> tuple[UnitName, ...]:
        """List the units to be watched to their end, also when their annotation is gone from this node."""
        me, exported = self.view.me, self._components.readiness.exported
        return tuple(
            unit for unit, row in self.state.rows.items()
            if row.grant_on(me) is not None or me in row.found or exported(unit)
        )  # fmt: skip

    @property
    def deadline(self) -> Usec | None:
        """Earliest time at which step() wants a Tick."""
        return sooner(self.log_core.deadline, self._due)

    def step(self, event: events.Event, now: Usec) -> tuple[Effect, ...]:
        """Digest one event and return what is to be done, in this order."""
        self.view.set_time(now)
        self._components.proposals.set_time(now)
        is_early = self._due is None or now < self._due
        self._digest(event)
        if is_early and events.is_for_the_log(event) and not self._log.drive(self):
            return self.view.outbox.take()
        for _ in range(ROUNDS_MAX):
            if not self._advance():
                self._due = self._components.deadline
                return self.view.outbox.take()
        raise AssertionError("the node does not come to rest")

    # Events

    def _digest(self, event: events.Event) -> None:
        match event:
            case events.Tick():
                self._tick()
            case events.Received(peer=peer, message=message):
                self._peer_router.hear(peer, message)
            case events.PeerConnected(peer=peer):
                self._peer_router.connected(peer)
            case events.PeerLost(peer=peer, is_silent=is_silent):
                self._peer_router.lost(peer, is_silent=is_silent)
            case events.Persisted() | events.SnapshotPersisted() | events.PersistFailed() | Answered():
                self._digest_storage(event)
            case events.UnitObserved() | events.UnitRefreshed() | events.JobDone() | events.SpecsLoaded():
                self._digest_units(event)
            case events.GateQueued(unit=unit):
                self._components.prefetch.gate_queued(unit)
            case events.JobDropped(unit=unit, is_late=is_late):
                self._components.start_requests.cancellations.job_dropped(unit)
                self._components.start_requests.restarts.job_dropped(unit, is_late=is_late)
                self._components.stop_requests.job_dropped(unit, is_late=is_late)
                self._components.per_node.job_dropped(unit)
            case (
                events.PeerStatusChanged()
                | events.PeerAnsweredProbe()
                | events.PeerFacts()
                | events.NodeStalled()
                | events.OwnLinkChanged()
            ):
                self._components.suspicions.take(event)
            case _:
                self._digest_local(event)

    def _digest_storage(
        self, event: events.Persisted | events.SnapshotPersisted | events.PersistFailed | Answered
    ) -> None:
        match event:
            case events.Persisted(seq=seq):
                self._log.post(log_events.Persisted(seq=seq))
            case events.SnapshotPersisted(index=index):
                self._log.post(log_events.SnapshotPersisted(index=index))
            case events.PersistFailed(seq=seq, reason=reason):
                text = f"it cannot be written ({reason}), and this node votes no more"
                self._log.post(log_events.PersistFailed(seq=seq, reason=text))
            case Answered():
                self._log.post(event)
            case _:
                assert_never(event)

    def _digest_units(
        self, event: events.UnitObserved | events.UnitRefreshed | events.JobDone | events.SpecsLoaded
    ) -> None:
        components = self._components
        match event:
            case events.UnitObserved(unit=unit):
                self._see(unit)
            case events.UnitRefreshed(refresh_id=refresh_id, unit=unit):
                self._see(unit)
                self.view.jobs.refreshed(refresh_id)
            case events.JobDone(job=job, result=result, unit=unit):
                self._see(unit)
                # These two components watch all jobs, and ask the tracker before it forgets the job.
                components.stop_failures.job_done(job, result, unit)
                if self.view.jobs.is_automatic_start(job):
                    components.start_requests.stale_awaits.start_ended(unit.unit)
                self.view.jobs.job_done(event)
            case events.SpecsLoaded(specs=specs, units=units):
                now = {spec.unit: spec for spec in specs}
                gone = [unit for unit in self.view.specs if unit not in now]
                self.view.set_specs(now)
                for seen in units:
                    self._see(seen)
                self.view.set_units_read()
                components.mirrors.reread()
                self.view.outbox.enqueue([*gone, *now, *self.state.rows])
            case _:
                assert_never(event)

    def _digest_local(
        self,
        event: events.DevicesLoaded
        | events.Forged
        | events.FenceReported
        | events.BootOver
        | events.ShutdownBegun
        | events.RequestReceived
        | events.ClientGone,
    ) -> None:
        components = self._components
        match event:
            case events.DevicesLoaded(targets=targets):
                components.reporter.set_devices(targets)
            case events.Forged(text=text):
                components.rogues.forged(text)
            case events.FenceReported(order=order, is_confirmed=is_confirmed, text=text):
                components.fencing.reported(order, is_confirmed=is_confirmed, text=text)
            case events.BootOver():
                self.view.set_booted()
            case events.ShutdownBegun():
                components.departure.shutdown_begun()
            case events.RequestReceived(client=client, request=request):
                components.request_router.ask(client, request)
            case events.ClientGone(client=client):
                if not components.start_requests.gone(client):
                    components.stop_requests.gone(client)
            case _:
                assert_never(event)

    def _tick(self) -> None:
        now, deadline = self.view.now, self.log_core.deadline
        if deadline is not None and deadline <= now:
            self._log.post(log_events.Tick())
        if self._due is not None and self._due <= now:
            self._components.tick(now)
            self._components.leader_tasks.tick(self.log_core.voters, self.log_core.learners, self._log.lag)
        if self.view.is_witness:
            self._log.give_way()

    def _see(self, unit: LocalUnit) -> None:
        was_stopping = self.view.observed(unit.unit).job == "stop"
        self.view.set_observed(unit)
        is_over = self.view.jobs.unmark_if_stopped(unit) and was_stopping and unit.is_up
        # While its hold still waits, the job has not failed: it was cancelled.
        if is_over and self.view.observed(hold_of(unit.unit)).active != "deactivating":
            # Only an agent that is gone can have asked for that: nobody else hears how the job ended.
            self._components.stop_failures.resists(unit.unit)
            self._components.per_node.resists(unit.unit)
        self._components.reporter.unit_seen(unit.unit)
        self.view.outbox.enqueue([subject_of(unit.unit)])
        self._components.barriers.unit_seen()

    # One round

    def _advance(self) -> bool:
        """Do what is due; return whether there was anything."""
        if not self._log.is_idle:
            self._log.drive(self)
            return True
        if self.view.outbox.has_work:
            self._reconcile()
            return True
        components = self._components
        components.barriers.recheck()
        components.start_requests.reconcile()
        components.stop_requests.reconcile()
        components.departure.reconcile()
        components.watchdog.reconcile()
        if components.watchdog.come_back():
            components.reporter.register_again()
            self._peer_router.greet_anew()
        components.reporter.reconcile()
        components.failure_detector.reconcile()
        components.tiebreak.reconcile()
        components.request_router.reconcile()
        components.leader_tasks.plan()
        self._peer_router.greet()
        self._compaction.reconcile(self.log_core.commit_index)
        return not self._log.is_idle or self.view.outbox.has_work

    def _reconcile(self) -> None:
        self._components.watchdog.refresh()
        touched = self.view.outbox.take_work()
        edges, components = self.state.edges, self._components
        components.start_requests.note_changed(touched)
        around = dict(touched)
        for unit in touched:
            components.mirrors.reconcile(unit)
            components.start_requests.stale_awaits.reconcile(unit)
            components.start_requests.restarts.reconcile(unit)
            around |= components.start_check.concerned(unit)
            spec = self.view.spec(unit)
            pulled_in = spec.pulled_in if spec is not None else ()
            for provider in dict.fromkeys((*pulled_in, *edges.bound_to.get(unit, ()))):
                components.mirrors.reconcile(provider)
        components.pending_starts.reconcile(around)
        if self.view.is_current:
            for unit in touched:
                components.exit_reporter.reconcile(
                    unit
                )  # while the keeper has the grant under which it has run
            for unit in around:
                components.controllers.reconcile(unit)
                components.rechecks.reconcile(unit)
            for unit in touched:
                components.drift.reconcile(unit)
                components.stop_failures.reconcile(unit)
                components.reporter.recheck(unit)
                if components.per_node.has_seen_to(unit):
                    components.reporter.stays_down(unit)

    # What the log says

    def applied(self, entry: Committed) -> None:
        """Apply one entry and note what it touched."""
        components = self._components
        self._compaction.committed(entry)
        if entry.duplicate:
            # Who still waits for it did not see its effect: that is in a snapshot.
            components.proposals.settle(entry.req, None)
            return
        self.view.set_has_log()
        was_replay = not self.view.is_registered
        command = decode_command(entry.payload)
        change = self.state.apply(command, entry.index)
        self._compaction.applied(command, change)
        if not isinstance(
            command, SetDesired | Plan | Observe | Release | NoOp
        ):  # those of every start and stop
            components.reporter.compare_again()
        self.view.outbox.enqueue(change.units)
        for unit in change.units:
            components.start_requests.grace.meet(unit)
        for name in change.nodes:
            self.view.outbox.enqueue(components.readiness.exports_of(name))
            row = self.state.nodes.get(name)
            if row is not None and row.state is NodeState.ONLINE:
                components.lease.registered(name)
        if self.view.me in change.nodes:
            self.view.outbox.enqueue(self.view.specs)
        if isinstance(command, CloseLog) and not change.refusal:
            self._close(entry.index, entry.term)
        self.log_core.is_reluctant = self.view.is_witness
        components.leader_tasks.note(change)
        components.proposals.settle(entry.req, change)
        if self.view.is_registered and was_replay:
            components.peers.replayed()
        elif change.nodes:
            components.peers.reconcile()

    def installed(self, snapshot: Install) -> None:
        """Go on from the state of a snapshot, as an agent that has just been started does.

        It is one of the past: nothing is done from it before this agent is registered anew. Who is going has
        nothing to start any more, and goes on stopping what it has.
        """
        view, components = self.view, self._components
        view.outbox.enqueue(view.state.rows)
        view.set_state(decode_state(snapshot.state, known=view.state.specs))
        view.outbox.enqueue(view.state.rows)
        view.set_has_log()
        if not (view.is_shutting_down or view.is_leaving):
            components.reporter.register_again()
        self.log_core.is_reluctant = view.is_witness
        self._compaction.installed(snapshot)
        components.reporter.compare_again()
        for unit in view.state.rows:
            components.start_requests.grace.meet(unit)
        components.peers.reconcile()
        if view.state.successor:
            self._close(snapshot.index, snapshot.term)

    def _close(self, index: Index, term: Term) -> None:
        """Hand over what the next log begins with."""
        self.leader_changed(None, is_leading=False, confirmed_at=Usec(0))
        state, voters = self.state, tuple(self._components.leader_tasks.desired_voters(()))
        image = encode_state(replace(state, successor=""))
        closed = LogClosed(successor=state.successor, index=index, term=term, voters=voters, state=image)
        self.view.outbox.put(closed)

    def log_failed(self, text: str) -> None:
        """Say so, and let this node's exclusive units end in time: it cannot learn what is decided."""
        self.trouble = text
        self.view.outbox.report(MessageId.STORAGE_FAILED, PRIORITY_ERROR, text)
        self._components.lease.forgo()

    def leader_changed(self, leader: NodeName | None, *, is_leading: bool, confirmed_at: Usec) -> None:
        """Take office or leave it, and ask whoever leads now.

        Nobody leads in a log that has ended: who does in the next one counts leases from its beginning.
        """
        if self.state.successor:
            leader, is_leading = None, False
        components, was_leading = self._components, self.view.is_leading
        self.view.set_leading(is_leading=is_leading)
        if is_leading and not was_leading:
            components.leader_tasks.became_leader()
            components.drift.became_leader()
        components.lease.lead(leader, is_leading=is_leading, confirmed_at=confirmed_at)
        if not is_leading:
            components.failure_detector.step_down()
        if leader is not None:
            components.proposals.hurry()

    def confirmed(self, token: int, *, is_leading: bool) -> None:
        """Answer those whose leases hang on this node's leading."""
        for nonce in self._components.lease.confirmed(token, is_leading=is_leading):
            self._peer_router.renewed(LeaseReply(nonce=nonce))
