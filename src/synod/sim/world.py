# SPDX-License-Identifier: LGPL-2.1-or-later
"""A whole cluster in one thread: machines, network and clock, driven by one seed.

The same seed gives the same run, regardless of the interpreter's hash seed. ``trace`` is a digest of the
run, which tests compare.
"""

from collections.abc import Callable, Iterable

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC
from synod.engine.node import Node
from synod.engine.protocol import effects, events
from synod.engine.protocol.requests import Request
from synod.log.protocol.effects import Persist
from synod.model.spec import UnitSpec
from synod.sim.clock import Clock, Rng
from synod.sim.machine.machine import Machine, MakeNode
from synod.sim.machine.network import Network
from synod.sim.trace import Trace


class Observer:
    """The hooks that a world calls. They do nothing unless a subclass overrides them."""

    def stepped(self, machine: Machine, effects: tuple[effects.Effect, ...]) -> None:
        """Called after each step of a node, with the effects of that step."""

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Called when a unit's ActiveState changes."""

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Called when a unit's first process has started, or its last process has ended."""

    def opened(self, machine: Machine, unit: UnitName) -> None:
        """Called when the agent has written a unit's grant file."""

    def disarmed(self, machine: Machine) -> None:
        """Called when the agent has disarmed the watchdog."""

    def fired(self, machine: Machine) -> None:
        """Called before the watchdog resets a machine."""


class World:
    """The machines of a simulated cluster. They begin switched off, with the annotations ``specs``."""

    def __init__(
        self,
        seed: object = 0,
        nodes: Iterable[str] = ("a", "b", "c"),
        specs: Iterable[UnitSpec] = (),
        *,
        make_node: MakeNode = Node,
        clock: Clock | None = None,
        observers: Iterable[Observer] = (),
    ) -> None:
        """Several worlds that are sites share a ``clock``. The ``observers`` are called in their order."""
        self.seed = seed
        self.clock = clock or Clock()
        self.rng = Rng("world", seed)
        self.network = Network(self.clock, self.rng.fork("network"))
        self.machines: dict[NodeName, Machine] = {}
        specs = tuple(specs)
        self.say: Callable[[str], None] | None = None
        """If set, called with a line of text for each event."""
        self._trace = Trace(events.Event, effects.Effect, Request)
        self.is_traced = True
        """Whether ``trace`` and ``say`` get the events and effects of each step."""
        self.steps = 0
        self.observers = tuple(observers)
        for name in map(NodeName, nodes):
            rng = self.rng.fork("machine", name)
            machine = Machine(name, self.clock, rng, self.network, self, make_node)
            machine.files.load({spec.unit: spec for spec in specs})
            self.machines[name] = machine

    def __getitem__(self, name: str) -> Machine:
        return self.machines[NodeName(name)]

    # Time

    def run(self, usec: int) -> None:
        """Advance the time by ``usec`` microseconds."""
        until = self.clock.now + usec
        while self.clock.advance(until):
            pass

    # Queries

    def active(self, unit: str) -> list[str]:
        """List the nodes on which a unit is active."""
        name = UnitName(unit)
        return [one.name for one in self.machines.values() if one.is_on and one.services.is_active(name)]

    def leader(self) -> Machine | None:
        """Return the machine that leads a majority."""
        for machine in self.machines.values():
            if machine.agent is not None and machine.agent.node.log_core.quorate:
                log_core = machine.agent.node.log_core
                if log_core.leader == machine.name:
                    return machine
        return None

    # Tracing and observing

    @property
    def trace(self) -> str:
        """A digest of everything that happened so far."""
        return self._trace.digest

    def _note(self, template: str, *values: object) -> None:
        self._trace.add(self.clock.now, *values)
        self._say(template, *values)

    def _say(self, template: str, *values: object) -> None:
        if self.say is not None:
            self.say(f"{self.clock.now / USEC_PER_SEC:12.6f} {template.format(*values)}")

    def step(self, machine: Machine, event: events.Event) -> tuple[effects.Effect, ...]:
        """Pass an event to a node, trace the step, and call the observers."""
        assert machine.agent is not None
        self.steps += 1
        if self.is_traced:
            self._trace_event(machine, event)
        asked = machine.agent.node.step(event, machine.clock.now)
        if self.is_traced:
            self._trace_effects(machine, asked)
        for observer in self.observers:
            observer.stepped(machine, asked)
        return asked

    def _trace_event(self, machine: Machine, event: events.Event) -> None:
        # Most events are ticks, messages and log writes. The trace records only their type.
        if isinstance(event, events.Batch):
            for one in event.events:
                self._trace_event(machine, one)
        elif isinstance(event, events.Tick | events.Received | events.Persisted | events.SiteReceived):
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
        """Trace a change of a unit's ActiveState, and call the observers."""
        self._note("{} == {} {} -> {}", machine.name, unit, old, new)
        for observer in self.observers:
            observer.moved(machine, unit, old, new)

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Call the observers when a unit's first process has started or its last process has ended."""
        for observer in self.observers:
            observer.populated(machine, unit, is_populated=is_populated)

    def opened(self, machine: Machine, unit: UnitName) -> None:
        """Call the observers when a gate has been opened."""
        for observer in self.observers:
            observer.opened(machine, unit)

    def disarmed(self, machine: Machine) -> None:
        """Call the observers when a watchdog has been disarmed."""
        for observer in self.observers:
            observer.disarmed(machine)

    def fired(self, machine: Machine) -> None:
        """Call the observers before a watchdog resets its machine."""
        for observer in self.observers:
            observer.fired(machine)
