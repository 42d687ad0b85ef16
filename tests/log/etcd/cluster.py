# SPDX-License-Identifier: LGPL-2.1-or-later
"""Simulated clusters with their log in etcd: the fuzz runs and checkers of simtest on that backend."""

from collections import Counter
from dataclasses import replace
from itertools import count

from simtest.fuzz import FuzzRun, make_fuzz_run
from simtest.world import CheckedWorld
from synod.agent.member.log_backend import ETCD_LEASE
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.node import Node
from synod.log.etcd.machine import EtcdLog
from synod.log.protocol.effects import Ask, CancelRequests, Committed, Effect
from synod.log.protocol.entries import Entry
from synod.log.protocol.events import Answered, Event, Outcome
from synod.sim.clock import Rng
from synod.sim.machine.agent import Agent
from synod.sim.machine.machine import Machine
from tests.log.etcd.model import Etcd, Json

DELAY_USEC = 3 * USEC_PER_MSEC
PREFIX = "/synod/sim"


class Watched(EtcdLog):
    """What a node delivers has to be what all others deliver."""

    committed: list[Entry]

    def step(self, event: Event, now: Usec) -> tuple[Effect, ...]:
        effects = super().step(event, now)
        for effect in effects:
            if isinstance(effect, Committed):
                self._check(effect)
        return effects

    def _check(self, effect: Committed) -> None:
        entry = Entry(index=effect.index, term=effect.term, payload=effect.payload, req=effect.req)
        if effect.index == len(self.committed) + 1:
            self.committed.append(entry)
        assert self.committed[effect.index - 1] == entry, f"another entry {effect.index}"


class Service:
    """An etcd that the nodes of a world reach, unless something is wrong."""

    def __init__(self, seed: object) -> None:
        self.etcd = Etcd()
        self.rng = Rng("service", seed)
        self.runs_on_nodes = self.rng.chance(0.5)
        """Whether its members run on the nodes of the cluster, so that it shares their fate."""
        self.cut: dict[NodeName, int] = {}
        """Who does not reach it, until when."""
        self.requests = Counter[str]()
        """How many requests each node has sent."""
        self.world: CheckedWorld
        self._watches: dict[int, tuple[Agent, Ask, int]] = {}
        self._cancellations = Counter[Agent]()
        self._numbers = count(1)

    @property
    def committed(self) -> list[Entry]:
        """Return all that was delivered, in order."""
        return self.world.log.committed

    @property
    def term(self) -> int:
        """Return the term of the newest leader that any node knows."""
        return max(one.agent.node.log_core.term for one in self.world.machines.values() if one.agent)

    def make_node(self, **options: object) -> Node:
        """Make a node as the simulator does, with a log in etcd."""
        log = Watched(
            name=options["name"],
            prefix=PREFIX,
            entropy=self.rng.fork(options["name"], options["boot"], options["agent"]),
            is_new=True,
            durable=self.world.machines[options["name"]].disk.stored.durable,
            tail_bytes=options["growth_bytes_min"],
        )
        log.committed = self.committed
        lease = replace(ETCD_LEASE, asked=options["lease"].asked)
        return Node(**(options | {"log_core": log, "lease": lease}))

    @property
    def watchers(self) -> set[str]:
        """Return the nodes whose agents have a watch."""
        return {agent.machine.name for agent, _, _ in self._watches.values() if agent.is_alive}

    def serve(self, world: CheckedWorld) -> None:
        """Be there for the machines of a world."""
        self.world = world
        for machine in world.machines.values():
            machine.ask_service = lambda ask, machine=machine: self.ask(machine, ask)
        self._poll()

    def _poll(self) -> None:
        """Let time pass in etcd, and end the watches of whoever does not reach it."""
        self.etcd.pass_time(self.world.clock.now)
        for number, (agent, ask, _) in list(self._watches.items()):
            if not self.is_reached(agent.machine):
                del self._watches[number]
                self._answer(agent, ask, Outcome.UNKNOWN, {})
        self._tell()
        self.world.clock.after(100 * USEC_PER_MSEC, self._poll)

    def is_reached(self, machine: Machine) -> bool:
        """Whether a machine gets an answer now."""
        if self.cut.get(machine.name, 0) > self.world.clock.now:
            return False
        if not self.runs_on_nodes:
            return machine.is_on
        network, machines = self.world.network, self.world.machines.values()
        near = [
            one
            for one in machines
            if one.is_on
            and not network.is_cut(machine.name, one.name)
            and not network.is_cut(one.name, machine.name)
        ]
        return machine.is_on and 2 * len(near) > len(machines)

    def ask(self, machine: Machine, ask: Ask | CancelRequests) -> None:
        agent = machine.agent
        assert agent is not None
        if isinstance(ask, CancelRequests):
            self._cancellations[agent] += 1
            self._end_watch(agent)
            return
        self.requests[machine.name] += 1
        is_answered, cancellations = [False], self._cancellations[agent]

        def answer(status: Outcome, body: Json) -> None:
            if not is_answered[0]:
                is_answered[0] = True
                self._answer(agent, ask, status, body)

        def arrive() -> None:
            if not self.is_reached(machine):
                if ask.path == "watch":
                    self._answer(agent, ask, Outcome.UNKNOWN, {})
                return
            if ask.path == "watch":
                if cancellations != self._cancellations[agent]:
                    return
                self._end_watch(agent)
                request = ask.body["create_request"]
                self._watches[next(self._numbers)] = (agent, ask, int(request["start_revision"]) - 1)  # type: ignore[index]
            else:
                self.etcd.pass_time(self.world.clock.now)
                said = self.etcd.ask(ask.path, dict(ask.body))
                self._later(lambda: answer(*said))
            self._tell()

        self._later(arrive)
        if ask.path != "watch":
            self.world.clock.after(ask.timeout_usec, lambda: answer(Outcome.UNKNOWN, {}))

    def _end_watch(self, agent: Agent) -> None:
        self._watches = {number: one for number, one in self._watches.items() if one[0] is not agent}

    def _later(self, action) -> None:  # type: ignore[no-untyped-def]
        self.world.clock.after(self.rng.between(DELAY_USEC // 10, DELAY_USEC), action)

    def _tell(self) -> None:
        for number, (agent, ask, seen) in list(self._watches.items()):
            for body in self.etcd.see(ask.body["create_request"], seen):  # type: ignore[arg-type]
                seen = int(body["header"]["revision"])
                self._answer(agent, ask, Outcome.DONE, body)
            self._watches[number] = (agent, ask, seen)

    def _answer(self, agent: Agent, ask: Ask, status: Outcome, body: Json) -> None:
        event = Answered(call=ask.call, status=status, body=body)
        self.world.clock.after(1, lambda: agent.step(event))


def make_etcd_fuzz_run(seed: int) -> tuple[FuzzRun, Service]:
    """Draw the same fuzz run as for the embedded log, and add faults of etcd."""
    service = Service(seed)
    fuzz_run = make_fuzz_run(seed, make_node=service.make_node)
    service.serve(fuzz_run.world)
    span = sum(fault.after_usec for fault in fuzz_run.faults)
    names = list(fuzz_run.world.machines)
    for _ in range(service.rng.pick((0, 0, 3, 8))):
        victims = names if service.rng.chance(0.3) else [service.rng.pick(names)]
        until = service.rng.pick((300, 1500, 8000)) * USEC_PER_MSEC

        def cut(victims: list[NodeName] = victims, until: int = until) -> None:
            service.cut |= dict.fromkeys(victims, fuzz_run.world.clock.now + until)

        fuzz_run.world.clock.after(5 * USEC_PER_SEC + service.rng.below(span + 1), cut)
    return fuzz_run, service
