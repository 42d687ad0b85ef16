# SPDX-License-Identifier: LGPL-2.1-or-later
"""The simulated cluster of the tests: a World with all checkers, and the commands that tests run on it."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, cast

from simtest.checks.base import Checker, CopiesChecker, LogChecker, OrderChecker
from simtest.checks.binds_to import BindsToChecker
from simtest.checks.colocation import ColocationChecker
from simtest.checks.data import DataChecker
from simtest.checks.floating import FloatingChecker
from simtest.checks.grants import GrantChecker
from simtest.checks.healthy import HealthyChecker
from simtest.checks.lease import LeaseChecker
from simtest.checks.locks import LockChecker
from simtest.checks.maintenance import MaintenanceChecker
from simtest.checks.ordering import SequenceChecker
from simtest.checks.originals import OriginalsChecker, Unchecked
from simtest.checks.rate import RateChecker
from simtest.checks.serialize import SerializeChecker
from simtest.core.tally import Tally
from simtest.core.violation import StuckError, ViolationError
from simtest.history import Answered, History
from synod.api.problems import Problem, list_problems
from synod.api.replies import MemberStatus
from synod.base.errors import ReplicaError
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC
from synod.engine.node import Node
from synod.engine.protocol import effects, events
from synod.engine.protocol.requests import Admit, FenceNode, InitRequest, KeepToken, Request, StopUnits
from synod.engine.status.cluster import status as describe_cluster
from synod.model.commands import RequestedRole
from synod.model.levels import SUPPORTED_LEVEL
from synod.model.spec import UnitSpec
from synod.sim.clock import Clock
from synod.sim.machine.machine import Machine, MakeNode
from synod.sim.machine.pid1 import ServiceManager
from synod.sim.world import World

PORT: Final = 7000


@dataclass(slots=True, eq=False)
class Call:
    """A command that a user has run on a node, and its result."""

    node: NodeName
    text: str
    begun: int
    status: int | None = None
    answer: str = ""
    ended: int = 0
    answered: Answered | None = None

    @property
    def is_done(self) -> bool:
        """Whether it was answered."""
        return self.status is not None


class CheckedWorld(World):
    """Raises ViolationError from any method that advances the time, as soon as an invariant is violated.

    The checkers need the log from its first entry, so the cluster must be founded in this world.
    """

    def __init__(
        self,
        seed: object = 0,
        nodes: Iterable[str] = ("a", "b", "c"),
        specs: Iterable[UnitSpec] = (),
        *,
        make_node: MakeNode = Node,
        clock: Clock | None = None,
        checkers: Iterable[Checker] = (),
    ) -> None:
        """Several worlds that are sites share a ``clock``, and additional ``checkers``."""
        specs = tuple(specs)
        super().__init__(seed, nodes, specs, make_node=make_node, clock=clock)
        self.specs = {spec.unit: spec for spec in specs}
        """The annotations that all nodes have, unless a fault has changed them."""
        self.floating_group: dict[UnitName, UnitSpec] = {}
        """Those of them that partitions.py has added. It has its own rules, so the judge ignores them."""
        self.roles: dict[NodeName, RequestedRole] = {}
        """The roles with which form() lets nodes join; the default is automatic."""
        self.calls: list[Call] = []
        self.log = LogChecker(self.machines)
        self.grants = GrantChecker(self.machines, self.log)
        self.originals = OriginalsChecker(self.grants)
        self.colocations = ColocationChecker(self.grants)
        self.locks = LockChecker(self.grants, self.clock)
        self.floods = RateChecker(self.clock)
        self.maintenance = MaintenanceChecker()
        self.healthy = HealthyChecker(self.machines, self.clock, self.network)
        self.floating = FloatingChecker(self.machines, self.healthy)
        self.data = DataChecker()
        self.history = History(self.machines, self.clock, self.network)
        self.tally = Tally()
        self.sick: dict[tuple[NodeName, UnitName], tuple[ServiceManager, int]] = {}
        """The instances that are active and do not work, each with its boot and the number of its start."""
        self.observers = (
            self.history,
            self.log,
            CopiesChecker(self.machines),
            OrderChecker(self.machines, self.clock),
            SequenceChecker(self.machines, self.clock),
            SerializeChecker(self.machines),
            BindsToChecker(self.machines, self.clock),
            self.grants,
            self.originals,
            self.colocations,
            LeaseChecker(self.machines, self.clock),
            self.locks,
            self.floods,
            self.maintenance,
            self.healthy,
            self.floating,
            self.data,
            *checkers,
        )
        for machine in self.machines.values():
            machine.switch_off, machine.has_power = self._switch_off, self._has_power

    def step(self, machine: Machine, event: events.Event) -> tuple[effects.Effect, ...]:
        """Pass an event to a node. A node that finds its replica damaged violates I5."""
        try:
            return super().step(machine, event)
        except ReplicaError as error:
            raise ViolationError(f"I5 replica: on {machine.name}: {error}") from None

    def _behind_device(self, name: NodeName) -> Machine:
        """Return the machine that a node's devices switch. They must be right (docs/safety.md, 8)."""
        machine, original = self.machines[name], self.originals.running(name)
        if original is None or self.grants.state.nodes[name].hardware == machine.hardware:
            return machine
        return original

    def _has_power(self, name: NodeName) -> bool:
        return self._behind_device(name).is_on

    def _switch_off(self, name: NodeName, action: str) -> None:
        machine = self._behind_device(name)
        self.healthy.fenced(machine)
        machine.power_cut()
        if action != "off":
            machine.power_on_later(machine.rng.between(1, 5) * USEC_PER_SEC)

    def run_until(self, condition: Callable[[], bool], what: str, usec: int = 60 * USEC_PER_SEC) -> None:
        """Advance the time until a condition holds; raise StuckError, naming ``what``, after ``usec``."""
        until = self.clock.now + usec
        while not condition():
            if not self.clock.advance(until) and not condition():
                raise StuckError(f"seed {self.seed}: waited {usec / USEC_PER_SEC} s for: {what}")

    # Forming a cluster

    def form(self, joiners: Iterable[str] | None = None, *, founder: str | None = None) -> None:
        """Switch everything on, found a cluster on the first node and let the others join."""
        first = self.machines[NodeName(founder)] if founder else next(iter(self.machines.values()))
        names = (
            [NodeName(name) for name in joiners]
            if joiners is not None
            else [name for name in self.machines if name != first.name]
        )
        for machine in self.machines.values():
            if not machine.is_on:
                machine.power_on()
        self.run_until(lambda: all("booted" in m.run for m in self.machines.values()), "all nodes boot")
        self.init(first.name)
        for name in names:
            self.join(name, first.name, self.roles.get(name, RequestedRole.AUTOMATIC))
        members = [first.name, *names]
        self.run_until(lambda: all(self.is_settled(name) for name in members), "all nodes have joined")
        self.floating.formed_at = self.clock.now

    def init(self, name: str) -> None:
        """Found a cluster on a node."""
        machine = self[name]
        machine.founders, machine.is_member = (machine.name,), True
        self.network.roles[machine.name] = RequestedRole.AUTOMATIC
        machine.start_agent()
        found = InitRequest(
            cluster="test", cluster_id=f"id-{self.seed}", address=name, port=PORT, fingerprint=f"cert-{name}"
        )
        self.wait(self.synodctl(name, found))

    def join(
        self, name: str, by: str, role: RequestedRole = RequestedRole.AUTOMATIC, level: int = SUPPORTED_LEVEL
    ) -> Call:
        """Let a node join through the member ``by``, and return the finished Admit request."""
        return self.join_all([name], by, role, level)[0]

    def join_all(
        self, names: Iterable[str], by: str, role: RequestedRole, level: int = SUPPORTED_LEVEL
    ) -> list[Call]:
        """Let several nodes join at the same time, and return their finished Admit requests."""
        tokens, secret = {NodeName(name): f"token-{name}-{self.steps}" for name in names}, b"secret"
        for call in [self.synodctl(by, KeepToken(token=one, secret_hash=secret)) for one in tokens.values()]:
            self.wait(call)
        calls = {
            name: self.synodctl(
                by,
                Admit(
                    token=token,
                    secret_hash=secret,
                    node=name,
                    address=name,
                    port=PORT,
                    fingerprint=f"cert-{name}",
                    role=role,
                    level=level,
                ),
            )
            for name, token in tokens.items()
        }
        admitted = [self[name] for name, call in calls.items() if self.wait(call).status == 0]
        self.network.roles |= {machine.name: role for machine in admitted}
        for machine in admitted:
            machine.members = dict(self.network.roles)
            machine.is_member, machine.is_agent_wanted = True, True
            if machine.agent is None:
                machine.start_agent()
        return list(calls.values())

    def is_settled(self, name: NodeName) -> bool:
        """Whether a node's agent is running and its view of the cluster is current."""
        agent = self.machines[name].agent
        return agent is not None and agent.node.view.is_current

    def is_sick(self, name: NodeName, unit: UnitName) -> bool:
        """Whether a unit is active on a node, and fails its health check."""
        machine = self.machines[name]
        services = machine.services
        is_same = self.sick.get((name, unit)) == (services, services.runs(unit))
        return is_same and machine.is_on and services.is_active(unit)

    def problems(self, name: str) -> list[Problem]:
        """Return the problems that ``synodctl is-healthy`` prints on a node whose agent runs."""
        agent = self[name].agent
        assert agent is not None
        reply = {**describe_cluster(agent.node), "watchdog": agent.node.watchdog_state}
        return list_problems(cast("MemberStatus", reply))

    def clone(self, name: str) -> Machine:
        """Cut a running machine off, boot a copy of its disk in its place, and return the original.

        The peers cannot tell that from a reboot. Devices switch the original until the copy is admitted.
        """
        original = self[name]
        self.originals.add(original)
        self.machines[original.name] = clone = original.clone(self.clock, Unchecked())
        for unit in self.specs:
            if original.services.show(unit).is_populated:
                self.populated(clone, unit, is_populated=False)
        clone.power_on()
        return original

    # Commands

    def systemctl(self, node: str, verb: str, unit: str) -> Call:
        """Run systemctl VERB UNIT on a node, without waiting for the result."""
        call = self._call(node, f"systemctl {verb} {unit}")

        def done(result: str) -> None:
            self._answer(call, 0 if result == "done" else 1, result)

        machine = self[node]
        if verb in ("stop", "cancel"):
            self.grants.desired_states.stopped[UnitName(unit)] = None
        if machine.is_reexecuting:
            self._answer(call, 1, "the service manager does not answer")
        elif machine.is_on:
            call.answered = self.history.systemctl(machine, verb, UnitName(unit))
            machine.services.run(verb, UnitName(unit), done)
        else:
            self._answer(call, 255, "no power")
        return call

    def synodctl(self, node: str, request: Request) -> Call:
        """Send a request to a node's agent, as synodctl does, without waiting for the reply."""
        call = self._call(node, request)
        agent = self[node].agent
        if isinstance(request, StopUnits):
            self.grants.desired_states.stopped[request.unit] = None
        if isinstance(request, FenceNode):
            self.healthy.requested(request.node)
        if agent is None:
            self._answer(call, 7, "the agent does not answer")
        else:
            call.answered = self.history.synodctl(request)
            agent.ask(request, lambda status, text: self._answer(call, status, text))
        return call

    def wait(self, call: Call, usec: int = 200 * USEC_PER_SEC) -> Call:
        """Advance the time until a command has finished; raise StuckError after ``usec``."""
        self.run_until(lambda: call.is_done, f"{call.text} on {call.node} is answered", usec)
        return call

    def _call(self, node: str, command: str | Request) -> Call:
        call = Call(NodeName(node), str(command), self.clock.now)
        self.calls.append(call)
        self._note("{} $ {}", node, command)
        return call

    def _answer(self, call: Call, status: int, text: str) -> None:
        if not call.is_done:
            call.status, call.answer, call.ended = status, text, self.clock.now
            if call.answered is not None:
                call.answered(status, text)
            # int(): the copy that mypyc compiles turns an ExitStatus into an int here, and must agree.
            self._trace.add(self.clock.now, call.node, call.begun, int(status), text)
            self._say("{} $ {}: {} {}", call.node, call.text, status, text)
