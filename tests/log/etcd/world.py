# SPDX-License-Identifier: LGPL-2.1-or-later
"""Simulates nodes and their etcd in virtual time: a seed selects the faults, and a calm period follows."""

import heapq
import random
from collections.abc import Callable
from hashlib import sha256

from synod.base.ids import Index, NodeName
from synod.base.usec import Usec
from synod.log.etcd.election import PROMISE_LEVEL
from synod.log.etcd.machine import EtcdLog
from synod.log.etcd.responses import EXHAUSTED
from synod.log.protocol.effects import Ask, Committed, Effect, Install, Persist, ProposalRejected
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import (
    Answered,
    Compact,
    Event,
    Learn,
    Outcome,
    PersistFailed,
    Propose,
    ReadIndexRequest,
    SetLevel,
    SetParent,
    SnapshotPersisted,
    Tick,
    TransferLeadership,
)
from synod.sim import clock
from synod.sim.machine.disk import Disk
from tests.log.etcd.checks import SafetyChecker
from tests.log.etcd.model import Etcd, Json

MSEC = 1000


class Rng:
    """Entropy from a seed."""

    def __init__(self, seed: object) -> None:
        self._random = random.Random(str(seed))

    def below(self, limit: int) -> int:
        return self._random.randrange(limit)


class Host:
    """A node; its state is a digest of all that was applied."""

    def __init__(self, name: NodeName) -> None:
        self.name = name
        self.disk: Disk
        self.boot = 0
        self.log: EtcdLog
        self.is_up = False
        self.paused_until = 0
        self.inbox: list[Event] = []
        """What came while it stood still."""
        self.is_cut = False
        self.state = b""
        self.applied = Index(0)
        self.states: dict[Index, bytes] = {}
        self.watch = 0
        self.seen = 0
        """Revision up to which the watch has told everything."""

    def apply(self, effect: Committed) -> None:
        self.applied = effect.index
        if not effect.duplicate:
            self.state = sha256(self.state + effect.payload).digest()
        self.states[self.applied] = self.state


class FuzzRun:
    """All hosts, etcd and the checker."""

    def __init__(self, seed: int, nodes: int | None = None) -> None:
        self.seed = seed
        self.rng = random.Random(f"etcd {seed}")
        self.now = Usec(1_000_000)
        self.etcd = Etcd()
        self.checker = SafetyChecker()
        count = nodes if nodes is not None else self.rng.choice([1, 2, 3, 3, 4])
        self.hosts = {NodeName(f"n{number}"): Host(NodeName(f"n{number}")) for number in range(1, count + 1)}
        for host in self.hosts.values():
            host.disk = Disk(self, clock.Rng("disk", seed, host.name))
        self.loss = self.rng.choice([0.0, 0.02, 0.2])
        self.delay = self.rng.choice([2, 20, 300]) * MSEC
        self.omission = self.rng.choice([0.0, 0.0, 0.05, 0.3])
        """How often a watch breaks its promise and leaves something out."""
        self.is_etcd_up = True
        self.alarm_at = 0
        self.requests: dict[NodeName, tuple[int, int, Json]] = {}
        self.queues: dict[tuple[NodeName, int, int], list[Json]] = {}
        self._heap: list[tuple[int, int, Callable[[], None]]] = []
        self._count = 0
        self._timer: dict[NodeName, int] = {}
        self._sequence = 0
        self._retry: list[tuple[Host, int, ReqId]] = []
        self.acknowledged: set[ReqId] = set()

    # Time

    def after(self, delay: int, action: Callable[[], None]) -> None:
        self._count += 1
        heapq.heappush(self._heap, (self.now + delay, self._count, action))

    def run(self, duration: int) -> None:
        end = self.now + duration
        while self._heap and self._heap[0][0] <= end:
            time, _, action = heapq.heappop(self._heap)
            self.now = Usec(time)
            action()
        self.now = Usec(end)

    # Nodes

    def boot(self, host: Host) -> None:
        host.boot += 1
        host.is_up, host.paused_until, host.inbox = True, 0, []
        host.state, host.applied, host.states = b"", Index(0), {}
        if self.rng.random() < 0.5:
            host.disk.wipe()  # its record was damaged, or there is none yet
        host.log = EtcdLog(
            name=host.name,
            prefix="/synod/test",
            entropy=Rng((self.seed, host.name, host.boot)),
            is_new=True,
            durable=host.disk.stored.durable,
            tail_bytes=0,
        )
        self.checker.forget(host.name)
        self.step(host, SetLevel(level=PROMISE_LEVEL))
        self.step(host, Tick())

    def crash(self, host: Host) -> None:
        host.is_up = False
        host.disk.crash()
        host.disk.is_broken = False

    def step(self, host: Host, event: Event) -> None:
        """Let a node digest an event, later if it stands still."""
        if host.paused_until > self.now or host.inbox:
            host.inbox.append(event)
            if len(host.inbox) == 1:
                self.after(host.paused_until - self.now, lambda: self.wake(host))
            return
        self.digest(host, event)

    def wake(self, host: Host) -> None:
        while host.inbox and host.is_up and host.paused_until <= self.now:
            self.digest(host, host.inbox.pop(0))
        if host.inbox and host.is_up:
            self.after(host.paused_until - self.now, lambda: self.wake(host))

    def digest(self, host: Host, event: Event) -> None:
        self.checker.hear(host.name, event, self.now)
        effects = host.log.step(event, self.now)
        for effect in effects:
            self.perform(host, effect)
        self.checker.see(host.name, host.log, effects, self.now)
        self.arm(host)

    def arm(self, host: Host) -> None:
        deadline, boot = host.log.deadline, host.boot
        number = self._timer[host.name] = self._timer.get(host.name, 0) + 1
        if deadline is None:
            return

        def ring() -> None:
            if host.is_up and host.boot == boot and self._timer[host.name] == number:
                self.step(host, Tick())

        self.after(max(0, deadline - self.now), ring)

    def perform(self, host: Host, effect: Effect) -> None:
        match effect:
            case Ask(path="watch"):
                self.watch(host, effect)
            case Ask():
                self.ask(host, effect)
            case Committed():
                host.apply(effect)
                if effect.req.client == host.name:
                    self.acknowledged.add(effect.req)
                self.checker.state(effect.index, host.state)
            case Install(index=index, state=state):
                host.state, host.applied = state, index
                self.checker.state(index, state)
            case Persist():
                self.write(host, effect)
            case ProposalRejected(req=req, definite=False):
                self._retry.append((host, host.boot, req))
            case _:
                pass

    def write(self, host: Host, effect: Persist) -> None:
        """Let a node's disk have what the node has read; the disk says what a crash leaves of it."""
        boot = host.boot

        def tell(event: Event) -> None:
            if host.is_up and host.boot == boot:
                self.step(host, event)

        host.disk.write(
            effect,
            lambda seq, reason: tell(PersistFailed(seq=seq, reason=reason)) if reason else None,
            lambda index: tell(SnapshotPersisted(index=index)),
        )

    # Between a node and etcd

    def ask(self, host: Host, effect: Ask) -> None:
        """Carry a question there and an answer back, or lose either; both may take too long."""
        boot, is_open = host.boot, [True]

        def answer(status: Outcome, body: Json) -> None:
            if is_open[0] and host.is_up and host.boot == boot:
                is_open[0] = False
                self.step(host, Answered(call=effect.call, status=status, body=body))

        def arrive() -> None:
            if not self.is_etcd_up or host.is_cut:
                return
            self.etcd.pass_time(self.now)
            said = self.etcd.ask(effect.path, dict(effect.body))
            if self.etcd.is_full and self.now < self.alarm_at and said[1].get("code") == EXHAUSTED:
                self.etcd.is_full = False  # until its alarm is active, etcd stores what it refuses
                self.etcd.ask(effect.path, dict(effect.body))
                self.etcd.is_full = True
            self.tell_all()
            if self.rng.random() >= self.loss:
                self.after(self.rng.randrange(self.delay), lambda: answer(*said))

        if self.rng.random() >= self.loss:
            self.after(self.rng.randrange(self.delay), arrive)
        elif self.rng.random() < 0.3:
            self.after(0, lambda: answer(Outcome.REFUSED, {"message": "nobody is there"}))
        self.after(effect.timeout_usec, lambda: answer(Outcome.UNKNOWN, {}))

    def watch(self, host: Host, effect: Ask) -> None:
        host.watch = effect.call
        boot = host.boot
        request = effect.body["create_request"]
        assert isinstance(request, dict)

        def begin() -> None:
            if not host.is_up or host.boot != boot or host.watch != effect.call:
                return
            if not self.is_etcd_up or host.is_cut:
                return self.step(host, Answered(call=effect.call, status=Outcome.UNKNOWN, body={}))
            host.seen = int(request["start_revision"]) - 1
            if host.seen < self.etcd.compacted - 1:
                body = {"canceled": True, "compact_revision": str(self.etcd.compacted)}
                return self.step(host, Answered(call=effect.call, status=Outcome.DONE, body=body))
            self.requests[host.name] = (effect.call, boot, request)
            return self.tell(host)

        self.after(self.rng.randrange(self.delay), begin)

    def tell_all(self) -> None:
        for host in self.hosts.values():
            self.tell(host)

    def tell(self, host: Host) -> None:
        """Let a watch say what is new, in order."""
        call, boot, request = self.requests.get(host.name, (0, 0, {}))
        if not call or not host.is_up or host.boot != boot or host.watch != call or host.is_cut:
            return
        for body in self.etcd.see(request, host.seen):
            host.seen = int(body["header"]["revision"])
            if self.rng.random() < self.omission:
                continue
            self._later_in_order(host, call, boot, body)

    def _later_in_order(self, host: Host, call: int, boot: int, body: Json) -> None:
        queue = self.queues.setdefault((host.name, boot, call), [])
        queue.append(body)

        def arrive() -> None:
            if queue and host.is_up and host.boot == boot and host.watch == call:
                self.step(host, Answered(call=call, status=Outcome.DONE, body=queue.pop(0)))

        self.after(self.rng.randrange(self.delay), arrive)

    # Faults

    def up(self) -> list[Host]:
        return [host for host in self.hosts.values() if host.is_up]

    def propose(self, host: Host) -> ReqId:
        self._sequence += 1
        req = ReqId(client=host.name, boot=f"b{host.boot}", seq=self._sequence)
        self.step(host, Propose(req=req, payload=str(req.seq).encode()))
        return req

    def trouble(self) -> None:
        """Do one thing that callers or fate may do."""
        host = self.rng.choice(list(self.hosts.values()))
        if host.is_up:
            self.rng.choices(list(_TROUBLES.values()), list(_TROUBLES))[0](self, host)
        elif self.rng.random() < 0.3:
            self.boot(host)

    def renew(self) -> None:
        """Let whoever takes itself for the leader confirm it again and again, as leases want it."""
        for host in self.up():
            if host.log.leader == host.name or host.log.is_leaderless:
                self.read(host)
        self.after(self.rng.randrange(200 * MSEC), self.renew)

    def read(self, host: Host) -> None:
        self.step(host, ReadIndexRequest(token=self.rng.randrange(1 << 40)))

    def retry(self, _: Host) -> None:
        if self._retry:
            host, boot, req = self._retry.pop(self.rng.randrange(len(self._retry)))
            if host.is_up and host.boot == boot:
                self.step(host, Propose(req=req, payload=str(req.seq).encode()))

    def transfer(self, host: Host) -> None:
        self.step(host, TransferLeadership(to=self.rng.choice(list(self.hosts))))

    def compact(self, host: Host) -> None:
        """Offer the state after one of the last entries."""
        if host.states:
            index = self.rng.choice(list(host.states)[-4:])
            self.step(host, Compact(index=index, state=host.states[index]))

    def follow(self, host: Host) -> None:
        """Attach to another node, get a part of its log, and lose that parent again."""
        parent = self.rng.choice(self.up())
        if parent is host or host.log.leader == host.name:
            return
        boot, log = host.boot, parent.log

        def relay() -> None:
            if not host.is_up or host.boot != boot:
                return
            if host.log.commit_index < log.commit_index:
                content = log.committed_after(host.log.commit_index)
                self.step(host, Learn(term=log.term, commit=log.commit_index, content=content))
            self.step(host, SetParent(parent=None))

        self.step(host, SetParent(parent=parent.name))
        self.after(self.rng.randrange(3000 * MSEC), relay)

    def forget_history(self, _: Host) -> None:
        self.etcd.ask("kv/compaction", {"revision": str(self.rng.randrange(1, self.etcd.revision + 1))})

    def pause(self, host: Host) -> None:
        host.paused_until = self.now + self.rng.choice([100, 1000, 4000]) * MSEC

    def break_disk(self, host: Host) -> None:
        host.disk.is_broken = True

    def fill_etcd(self, _: Host) -> None:
        if not self.etcd.is_full:
            self.etcd.is_full, self.alarm_at = True, self.now + self.rng.randrange(500 * MSEC)

    def cut(self, host: Host) -> None:
        host.is_cut = True

    def heal(self, _: Host) -> None:
        for host in self.hosts.values():
            host.is_cut = False
        self.etcd.is_full = False
        if not self.is_etcd_up:
            self.is_etcd_up = True
            self.etcd.extend_leases()

    def stop_etcd(self, _: Host) -> None:
        """Stop all of it for a while: no lease runs on, every watch ends."""
        self.is_etcd_up = False
        for host in self.up():
            self.end_watch(host)

    def end_watch(self, host: Host) -> None:
        call, boot, _ = self.requests.pop(host.name, (0, 0, {}))
        if call == host.watch and boot == host.boot:
            self.step(host, Answered(call=call, status=Outcome.UNKNOWN, body={}))

    def forget_watch(self, host: Host) -> None:
        """Let a watch fall silent without a word."""
        self.requests.pop(host.name, None)

    def inject_faults(self, troubles: int, pause: int = 400 * MSEC) -> None:
        """Start everyone, then let things happen."""
        for host in self.hosts.values():
            self.boot(host)
        self.renew()
        for _ in range(troubles):
            self.run(self.rng.randrange(pause))
            self.trouble()

    def calm(self) -> None:
        """Repair everything and require that the nodes get to work again and agree."""
        self.loss, self.delay, self.omission = 0.0, 3 * MSEC, 0.0
        self.heal(self.rng.choice(list(self.hosts.values())))
        for host in self.hosts.values():
            if not host.is_up:
                self.boot(host)
        self.run(12_000 * MSEC)
        leaders = [host for host in self.up() if host.log.leader == host.name]
        assert len(leaders) == 1, f"liveness: {len(leaders)} lead"
        reqs = [self.propose(host) for host in self.up()]
        self.run(1000 * MSEC)
        assert self.acknowledged >= set(reqs), f"liveness: of {reqs} only some were committed"
        ends = {(host.applied, host.state, host.log.leader, host.log.term) for host in self.up()}
        assert len(ends) == 1, f"liveness: the nodes do not agree: {ends}"
        assert all(host.log.quorate for host in self.up())


_TROUBLES: dict[float, Callable[[FuzzRun, Host], object]] = {  # by weight, all different
    40: FuzzRun.propose,
    15: FuzzRun.read,
    12: FuzzRun.retry,
    8: FuzzRun.compact,
    7.8: FuzzRun.heal,
    6: FuzzRun.forget_history,
    5: FuzzRun.crash,
    4.9: FuzzRun.end_watch,
    4: FuzzRun.cut,
    3.9: FuzzRun.pause,
    3.8: FuzzRun.transfer,
    2.5: FuzzRun.fill_etcd,
    2: FuzzRun.stop_etcd,
    1.9: FuzzRun.forget_watch,
    1: FuzzRun.break_disk,
    4.5: FuzzRun.follow,
}
