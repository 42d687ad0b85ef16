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
from synod.base.messages import MessageId
from synod.base.usec import Usec, sooner
from synod.engine.cluster.log_adapter import GROWTH_BYTES_MIN, Compaction, LogSide
from synod.engine.cluster.suspicion import Hearsay
from synod.engine.components import Parts
from synod.engine.context.view import Desk
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import Judge
from synod.engine.fencing.lease import Lease, LeaseTiming
from synod.engine.peer_router import Switchboard
from synod.engine.protocol import events
from synod.engine.protocol.effects import Effect, LogClosed
from synod.engine.protocol.messages import LeaseReply
from synod.log.protocol import events as log_events
from synod.log.protocol.effects import Committed, Install
from synod.log.protocol.events import Answered
from synod.log.protocol.interface import LogCore
from synod.model.commands import CloseLog, NodeState, NoOp, Observe, Plan, Release, Wish, decode_command
from synod.model.saved_state import Memo
from synod.model.snapshot import decode_state, encode_state
from synod.model.state import ClusterState
from synod.model.unit_state import LocalUnit, hold_of, subject_of

ROUNDS_MAX: Final = 10_000
"""Rounds of one step; each does work that an event put there, so reaching it is a defect of ours."""
PRIORITY_ERROR: Final = 3


class Node:
    """A whole member of a cluster, or one that is about to become a member."""

    def __init__(
        self,
        *,
        name: NodeName,
        boot: str,
        agent: int,
        ledger: LogCore,
        is_booting: bool,
        gates: Mapping[UnitName, Epoch],
        up_files: tuple[UnitName, ...],
        stops: tuple[UnitName, ...] = (),
        memos: Mapping[UnitName, Memo] | None = None,
        lease: LeaseTiming | None = None,
        growth_bytes_min: int = GROWTH_BYTES_MIN,
    ) -> None:
        """Start with a log that has not stepped yet.

        ``gates``, ``up_files``, ``stops``, ``memos``: what an earlier agent of this boot left in /run/synod.
        ``agent`` grows with every start. The log is compacted after ``growth_bytes_min`` at the earliest.
        """
        self.desk = Desk(
            me=name,
            boot=boot,
            agent=agent,
            is_booting=is_booting,
            has_log=ledger.is_founded,
            stops=stops,
        )
        self.ledger: Final = ledger
        self.trouble = ""
        """Why this node cannot take part in the log any more."""
        self._log = LogSide(self.desk, self.ledger)
        self._compaction = Compaction(self.desk, self._log.post, growth_bytes_min)
        self._parts = Parts(
            self.desk,
            self.ledger,
            self._log,
            gates=dict(gates),
            up_files=up_files,
            memos=dict(memos or {}),
            lease=lease or LeaseTiming(),
        )
        self._switchboard = Switchboard(self.desk, self._parts, self._log)
        self._due: Usec | None = Usec(0)
        """The deadline of the parts, as their last look has left it."""

    @property
    def readiness(self) -> Readiness:
        """Which units are up anywhere."""
        return self._parts.readiness

    @property
    def judge(self) -> Judge:
        """Why units run, wait, or never will."""
        return self._parts.judge

    @property
    def lease(self) -> Lease:
        """Until when nobody may take over from this node."""
        return self._parts.lease

    @property
    def hearsay(self) -> Hearsay:
        """What gossip thinks of the peers."""
        return self._parts.hearsay

    @property
    def state(self) -> ClusterState:
        """What this node knows of the cluster."""
        return self.desk.state

    @property
    def charges(self) -> tuple[UnitName, ...]:
        """List the units to be watched to their end, also when their annotation is gone from this node."""
        me, exported = self.desk.me, self._parts.readiness.exported
        return tuple(
            unit for unit, row in self.state.rows.items()
            if row.grant_on(me) is not None or me in row.found or exported(unit)
        )  # fmt: skip

    @property
    def deadline(self) -> Usec | None:
        """Earliest time at which step() wants a Tick."""
        return sooner(self.ledger.deadline, self._due)

    def step(self, event: events.Event, now: Usec) -> tuple[Effect, ...]:
        """Digest one event and return what is to be done, in this order."""
        self.desk.now = self._parts.proposals.now = now
        is_early = self._due is None or now < self._due
        self._digest(event)
        if is_early and events.is_for_the_log(event) and not self._log.drive(self):
            return self.desk.take()
        for _ in range(ROUNDS_MAX):
            if not self._advance():
                self._due = self._parts.deadline
                return self.desk.take()
        raise AssertionError("the node does not come to rest")

    # Events

    def _digest(self, event: events.Event) -> None:
        match event:
            case events.Tick():
                self._tick()
            case events.Received(peer=peer, message=message):
                self._switchboard.hear(peer, message)
            case events.PeerConnected(peer=peer):
                self._switchboard.connected(peer)
            case events.PeerLost(peer=peer, is_silent=is_silent):
                self._switchboard.lost(peer, is_silent=is_silent)
            case events.Persisted() | events.SnapshotPersisted() | events.PersistFailed() | Answered():
                self._digest_storage(event)
            case events.UnitSeen() | events.Looked() | events.JobDone() | events.SpecsLoaded():
                self._digest_units(event)
            case events.GateQueued(unit=unit):
                self._parts.herald.gate_queued(unit)
            case events.JobDropped(unit=unit, is_late=is_late):
                self._parts.clients.call_offs.job_dropped(unit)
                self._parts.clients.restarts.job_dropped(unit, is_late=is_late)
                self._parts.holds.job_dropped(unit, is_late=is_late)
                self._parts.keeper.everywhere.job_dropped(unit)
            case (
                events.PeerThought()
                | events.PeerVouched()
                | events.PeerFacts()
                | events.StoodStill()
                | events.OwnLinkChanged()
            ):
                self._parts.hearsay.take(event)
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
        self, event: events.UnitSeen | events.Looked | events.JobDone | events.SpecsLoaded
    ) -> None:
        parts = self._parts
        match event:
            case events.UnitSeen(unit=unit):
                self._see(unit)
            case events.Looked(look=look, unit=unit):
                self._see(unit)
                self.desk.looked(look)
            case events.JobDone(job=job, result=result, unit=unit, text=text):
                self._see(unit)
                parts.resets.job_done(job, result, unit)
                if self.desk.is_own_start(job):
                    parts.clients.leftovers.start_ended(unit.unit)
                self.desk.job_done(job)
                parts.guard.job_done(job)
                parts.keeper.job_done(job, result, text, unit.unit)
                parts.mirrors.job_done(job, result)
                parts.barriers.job_done(job)
                parts.orders.job_done(job, result, text)
            case events.SpecsLoaded(specs=specs, units=units):
                now = {spec.unit: spec for spec in specs}
                gone = [unit for unit in self.desk.specs if unit not in now]
                self.desk.specs = now
                for seen in units:
                    self._see(seen)
                self.desk.are_units_read = True
                parts.mirrors.reread()
                self.desk.touch([*gone, *now, *self.state.rows])
            case _:
                assert_never(event)

    def _digest_local(
        self,
        event: events.DevicesLoaded
        | events.Forged
        | events.FenceReported
        | events.BootOver
        | events.ShutdownBegun
        | events.Asked
        | events.ClientGone,
    ) -> None:
        parts = self._parts
        match event:
            case events.DevicesLoaded(targets=targets):
                parts.reporter.devices = targets
            case events.Forged(text=text):
                parts.strays.forged(text)
            case events.FenceReported(order=order, is_confirmed=is_confirmed, text=text):
                parts.fencing.reported(order, is_confirmed=is_confirmed, text=text)
            case events.BootOver():
                self.desk.is_booting = False
            case events.ShutdownBegun():
                parts.farewell.shutdown_begun()
            case events.Asked(client=client, request=request):
                parts.front.ask(client, request)
            case events.ClientGone(client=client):
                if not parts.clients.gone(client):
                    parts.holds.gone(client)
            case _:
                assert_never(event)

    def _tick(self) -> None:
        now, deadline = self.desk.now, self.ledger.deadline
        if deadline is not None and deadline <= now:
            self._log.post(log_events.Tick())
        if self._due is not None and self._due <= now:
            self._parts.tick(now)
            self._parts.duty.tick(self.ledger.voters, self.ledger.learners, self._log.lag)
        if self.desk.is_witness:
            self._log.give_way()

    def _see(self, unit: LocalUnit) -> None:
        was_stopping = self.desk.seen(unit.unit).job == "stop"
        self.desk.note(unit)
        is_over = self.desk.seen_stopping(unit) and was_stopping and unit.is_up
        # While its hold still waits, the job has not failed: it was cancelled.
        if is_over and self.desk.seen(hold_of(unit.unit)).active != "deactivating":
            # Only an agent that is gone can have asked for that: nobody else hears how the job ended.
            self._parts.resets.resists(unit.unit)
            self._parts.keeper.everywhere.resists(unit.unit)
        self._parts.reporter.unit_seen(unit.unit)
        self.desk.touch([subject_of(unit.unit)])
        self._parts.barriers.unit_seen()

    # One round

    def _advance(self) -> bool:
        """Do what is due; return whether there was anything."""
        if not self._log.is_idle:
            self._log.drive(self)
            return True
        if self.desk.dirty:
            self._look()
            return True
        parts = self._parts
        parts.barriers.recheck()
        parts.clients.look()
        parts.holds.look()
        parts.farewell.look()
        parts.guard.look()
        if parts.guard.come_back():
            self._switchboard.greet_anew()
        parts.reporter.look()
        parts.vigil.look()
        parts.tiebreak.look()
        parts.front.look()
        parts.duty.plan()
        self._switchboard.greet()
        self._compaction.look(self.ledger.commit_index)
        return not self._log.is_idle or bool(self.desk.dirty)

    def _look(self) -> None:
        self._parts.guard.refresh()
        touched, self.desk.dirty = self.desk.dirty, {}
        edges, parts = self.state.edges, self._parts
        parts.clients.touched.update(touched)
        around = dict(touched)
        for unit in touched:
            parts.mirrors.look(unit)
            parts.clients.leftovers.look(unit)
            parts.clients.restarts.look(unit)
            around |= parts.judge.concerned(unit)
            spec = self.desk.spec(unit)
            pulled_in = spec.pulled_in if spec is not None else ()
            for provider in dict.fromkeys((*pulled_in, *edges.bound_to.get(unit, ()))):
                parts.mirrors.look(provider)
        parts.dues.look(around)
        if self.desk.is_settled:
            for unit in touched:
                parts.ends.look(unit)  # while the keeper has the grant under which it has run
            for unit in around:
                parts.keeper.look(unit)
                parts.patience.look(unit)
            for unit in touched:
                parts.drift.look(unit)
                parts.resets.look(unit)
                parts.reporter.recheck(unit)
                if parts.keeper.everywhere.has_seen_to(unit):
                    parts.reporter.stays_down(unit)

    # What the log says

    def applied(self, entry: Committed) -> None:
        """Apply one entry and note what it touched."""
        parts = self._parts
        self._compaction.committed(entry)
        if entry.duplicate:
            # Who still waits for it did not see its effect: that is in a snapshot.
            parts.proposals.settle(entry.req, None)
            return
        self.desk.has_log, was_replay = True, not self.desk.is_registered
        command = decode_command(entry.payload)
        change = self.state.apply(command, entry.index)
        self._compaction.applied(command, change)
        if not isinstance(command, Wish | Plan | Observe | Release | NoOp):  # those of every start and stop
            parts.reporter.compare_again()
        self.desk.touch(change.units)
        for unit in change.units:
            parts.clients.grace.meet(unit)
        for name in change.nodes:
            self.desk.touch(parts.readiness.exports_of(name))
            row = self.state.nodes.get(name)
            if row is not None and row.state is NodeState.ONLINE:
                parts.lease.registered(name)
        if self.desk.me in change.nodes:
            self.desk.touch(self.desk.specs)
        if isinstance(command, CloseLog) and not change.refusal:
            self._close(entry.index, entry.term)
        self.ledger.is_reluctant = self.desk.is_witness
        parts.duty.note(change)
        parts.proposals.settle(entry.req, change)
        if self.desk.is_registered and was_replay:
            parts.links.replayed()
        elif change.nodes:
            parts.links.look()

    def installed(self, snapshot: Install) -> None:
        """Go on from the state of a snapshot, as an agent that has just been started does.

        It is one of the past: nothing is done from it before this agent is registered anew. Who is going has
        nothing to start any more, and goes on stopping what it has.
        """
        desk, parts = self.desk, self._parts
        desk.touch(desk.state.rows)
        desk.state = decode_state(snapshot.state, known=desk.state.specs)
        desk.touch(desk.state.rows)
        desk.has_log = True
        desk.is_registered = desk.is_registered and (desk.is_stopping or desk.is_leaving)
        self.ledger.is_reluctant = desk.is_witness
        self._compaction.installed(snapshot)
        parts.reporter.compare_again()
        for unit in desk.state.rows:
            parts.clients.grace.meet(unit)
        parts.links.look()
        if desk.state.successor:
            self._close(snapshot.index, snapshot.term)

    def _close(self, index: Index, term: Term) -> None:
        """Hand over what the next log begins with."""
        self.leader_changed(None, is_leading=False, confirmed_at=Usec(0))
        state, voters = self.state, tuple(self._parts.duty.electorate(()))
        image = encode_state(replace(state, successor=""))
        closed = LogClosed(successor=state.successor, index=index, term=term, voters=voters, state=image)
        self.desk.put(closed)

    def log_failed(self, text: str) -> None:
        """Say so, and let this node's exclusive units end in time: it cannot learn what is decided."""
        self.trouble = text
        self.desk.report(MessageId.STORAGE_FAILED, PRIORITY_ERROR, text)
        self._parts.lease.forgo()

    def leader_changed(self, leader: NodeName | None, *, is_leading: bool, confirmed_at: Usec) -> None:
        """Take office or leave it, and ask whoever leads now.

        Nobody leads in a log that has ended: who does in the next one counts leases from its beginning.
        """
        if self.state.successor:
            leader, is_leading = None, False
        parts = self._parts
        parts.duty.lead(is_leading=is_leading)
        parts.drift.lead(is_leading=is_leading)
        parts.lease.lead(leader, is_leading=is_leading, confirmed_at=confirmed_at)
        parts.vigil.lead(is_leading=is_leading)
        if leader is not None:
            parts.proposals.hurry()

    def confirmed(self, token: int, *, is_leading: bool) -> None:
        """Answer those whose leases hang on this node's leading."""
        for nonce in self._parts.lease.confirmed(token, is_leading=is_leading):
            self._switchboard.renewed(LeaseReply(nonce=nonce))
