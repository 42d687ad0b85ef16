# SPDX-License-Identifier: LGPL-2.1-or-later
"""A whole cluster in one thread: machines, network and clock, driven by one seed and watched by checkers.

The same seed gives the same run, regardless of the interpreter's hash seed. ``trace`` is a digest of the
run, which tests compare.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from synod.base.errors import ReplicaError
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC
from synod.engine.node import Node
from synod.engine.protocol import effects, events
from synod.engine.protocol.requests import Admit, InitRequest, KeepToken, Request, StopUnits
from synod.log.protocol.effects import Persist
from synod.model.commands import RequestedRole
from synod.model.spec import UnitSpec
from synod.sim.checks.base import Checker, CopiesChecker, LogChecker, OrderChecker, is_active
from synod.sim.checks.binds_to import BindsToChecker
from synod.sim.checks.colocation import ColocationChecker
from synod.sim.checks.grants import GrantChecker
from synod.sim.checks.lease import LeaseChecker
from synod.sim.checks.locks import LockChecker
from synod.sim.checks.maintenance import MaintenanceChecker
from synod.sim.checks.ordering import SequenceChecker
from synod.sim.checks.originals import OriginalsChecker, Unchecked
from synod.sim.checks.rate import RateChecker
from synod.sim.checks.serialize import SerializeChecker
from synod.sim.core.clock import Clock, Rng
from synod.sim.core.trace import Trace
from synod.sim.core.violation import StuckError, ViolationError
from synod.sim.machine.machine import Machine, MakeNode
from synod.sim.machine.network import Network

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

    @property
    def is_done(self) -> bool:
        """Whether it was answered."""
        return self.status is not None


class World:
    """A simulated cluster with its checkers, and the commands that tests run on it."""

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
        self.seed = seed
        self.clock = clock or Clock()
        self.rng = Rng("world", seed)
        self.network = Network(self.clock, self.rng.fork("network"))
        self.machines: dict[NodeName, Machine] = {}
        self.roles: dict[NodeName, RequestedRole] = {}
        """The roles with which form() lets nodes join; the default is automatic."""
        self.calls: list[Call] = []
        specs = tuple(specs)
        self.specs = {spec.unit: spec for spec in specs}
        """The annotations that all nodes have, unless a fault has changed them."""
        self.say: Callable[[str], None] | None = None
        """If set, called with a line of text for each event."""
        self._trace = Trace(events.Event, effects.Effect, Request)
        self.is_traced = True
        """Whether ``trace`` and ``say`` get the events and effects of each step."""
        self.steps = 0
        self.log = LogChecker(self.machines)
        self.grants = GrantChecker(self.machines, self.log)
        self.originals = OriginalsChecker(self.grants)
        self.colocations = ColocationChecker(self.grants)
        self.locks = LockChecker(self.grants, self.clock)
        self.floods = RateChecker(self.clock)
        self.maintenance = MaintenanceChecker()
        self._checkers: tuple[Checker, ...] = (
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
            *checkers,
        )
        for name in map(NodeName, nodes):
            rng = self.rng.fork("machine", name)
            machine = Machine(name, self.clock, rng, self.network, self, make_node)
            machine.files.load({spec.unit: spec for spec in specs})
            machine.switch_off = self._switch_off
            self.machines[name] = machine

    def __getitem__(self, name: str) -> Machine:
        return self.machines[NodeName(name)]

    # Time

    def run(self, usec: int) -> None:
        """Advance the time by ``usec`` microseconds."""
        until = self.clock.now + usec
        while self.clock.advance(until):
            pass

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

    def join(self, name: str, by: str, role: RequestedRole = RequestedRole.AUTOMATIC) -> Call:
        """Let a node join through the member ``by``, and return the finished Admit request."""
        return self.join_all([name], by, role)[0]

    def join_all(self, names: Iterable[str], by: str, role: RequestedRole) -> list[Call]:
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

    def clone(self, name: str) -> Machine:
        """Cut a running machine off, boot a copy of its disk in its place, and return the original.

        The peers cannot tell that from a reboot. Fence devices still switch the original.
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
        if agent is None:
            self._answer(call, 7, "the agent does not answer")
        else:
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
            # int(): the copy that mypyc compiles turns an ExitStatus into an int here, and must agree.
            self._trace.add(self.clock.now, call.node, call.begun, int(status), text)
            self._say("{} $ {}: {} {}", call.node, call.text, status, text)

    # Queries

    def active(self, unit: str) -> list[str]:
        """List the nodes on which a unit is active."""
        name = UnitName(unit)
        return [machine.name for machine in self.machines.values() if is_active(machine, name)]

    def leader(self) -> Machine | None:
        """Return the machine that leads a majority."""
        for machine in self.machines.values():
            if machine.agent is not None and machine.agent.node.log_core.quorate:
                log_core = machine.agent.node.log_core
                if log_core.leader == machine.name:
                    return machine
        return None

    # Tracing and checking

    @property
    def trace(self) -> str:
        """A digest of everything that happened so far."""
        return self._trace.digest

    def replace_checkers(self, *checkers: Checker) -> None:
        """Call only these checkers from now on. The usual ones need the log from its first entry."""
        self._checkers = checkers

    def _note(self, template: str, *values: object) -> None:
        self._trace.add(self.clock.now, *values)
        self._say(template, *values)

    def _say(self, template: str, *values: object) -> None:
        if self.say is not None:
            self.say(f"{self.clock.now / USEC_PER_SEC:12.6f} {template.format(*values)}")

    def step(self, machine: Machine, event: events.Event) -> tuple[effects.Effect, ...]:
        """Pass an event to a node, trace the step, and run the checkers."""
        assert machine.agent is not None
        self.steps += 1
        if self.is_traced:
            self._trace_event(machine, event)
        try:
            asked = machine.agent.node.step(event, machine.clock.now)
        except ReplicaError as error:
            raise ViolationError(f"I5 replica: on {machine.name}: {error}") from None
        if self.is_traced:
            self._trace_effects(machine, asked)
        for checker in self._checkers:
            checker.stepped(machine, asked)
        return asked

    def _trace_event(self, machine: Machine, event: events.Event) -> None:
        # Most events are ticks, messages and log writes. The trace records only their type.
        if isinstance(event, events.Tick | events.Received | events.Persisted | events.SiteReceived):
            self._trace.add(self.clock.now, machine.name, type(event))
        else:
            self._note("{} <- {}", machine.name, event)

    def _trace_effects(self, machine: Machine, asked: tuple[effects.Effect, ...]) -> None:
        for effect in asked:
            if isinstance(effect, effects.WriteSavedState):
                # Omit the contents: only a new agent's use of the saved state is behaviour, not its format.
                self._trace.add(self.clock.now, machine.name, type(effect), effect.unit)
                self._say("{} -> {}", machine.name, effect)
            elif not isinstance(effect, effects.Send | Persist | effects.SendToSite):
                self._note("{} -> {}", machine.name, effect)

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Trace and check a change of a unit's ActiveState."""
        self._note("{} == {} {} -> {}", machine.name, unit, old, new)
        for checker in self._checkers:
            checker.moved(machine, unit, old, new)

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Run the checkers when a unit's first process has started or its last process has ended."""
        for checker in self._checkers:
            checker.populated(machine, unit, is_populated=is_populated)

    def opened(self, machine: Machine, unit: UnitName) -> None:
        """Run the checkers when a gate has been opened."""
        for checker in self._checkers:
            checker.opened(machine, unit)

    def disarmed(self, machine: Machine) -> None:
        """Run the checkers when a watchdog has been disarmed."""
        for checker in self._checkers:
            checker.disarmed(machine)

    def _switch_off(self, name: NodeName, action: str) -> None:
        machine = self.originals.running(name) or self.machines[name]
        machine.power_cut()
        if action != "off":
            machine.power_on_later(machine.rng.between(1, 5) * USEC_PER_SEC)
