# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks that no healthy machine is fenced or reset (I10; docs/safety.md, 3.7 and 3.18).

The checker looks only at the machines and the network. A shutdown, a restart of an agent and the failure of
a unit are no faults of a machine. Nor is the power loss of another machine a reason for a fencing. It may be
the reason for a reset, because it may end the quorum.
"""

from collections.abc import Mapping
from typing import Final

from simtest.checks.base import Checker
from simtest.core.violation import ViolationError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.protocol import effects
from synod.sim.clock import Clock
from synod.sim.machine.machine import Machine
from synod.sim.machine.network import Network

LOOK_USEC: Final = 100 * USEC_PER_MSEC
"""The interval between two looks. The cluster has to tolerate any shorter fault."""
RESTART_USEC: Final = 1 * USEC_PER_SEC
"""A machine that lacks its agent for longer has a fault."""
SLOW_USEC: Final = 20 * USEC_PER_MSEC
"""A disk or a network with longer delays has a fault."""
EXCUSE_USEC: Final = 40 * USEC_PER_SEC
"""For how long a fault may have consequences: a lease, and a device that times out."""


class HealthyChecker(Checker):
    """Remembers when there last was a reason to end each machine."""

    def __init__(self, machines: Mapping[NodeName, Machine], clock: Clock, network: Network) -> None:
        self._machines = machines
        self._clock = clock
        self._network = network
        self._looked_at = -LOOK_USEC
        self._faulty_at = self._lacking_at = -EXCUSE_USEC
        """When any machine or link last had a fault, and when any machine last did not take part."""
        self._off_at: dict[NodeName, int] = {}
        self._requested: dict[NodeName, None] = {}
        self._agent_seen_at: dict[NodeName, int] = {}

    def requested(self, name: NodeName) -> None:
        """Allow the fencing of a node from now on. An administrator's request may wait for many devices."""
        self._requested[name] = None

    def stepped(self, machine: Machine, effects: tuple[effects.Effect, ...]) -> None:
        """Look at the world, unless the last look was a moment ago."""
        if self._looked_at + LOOK_USEC <= self._clock.now:
            self._look()

    def _look(self) -> None:
        now = self._looked_at = self._clock.now
        network = self._network
        if network.has_cuts or network.reset_chance or network.delay_usec > SLOW_USEC:
            self._faulty_at = now
        for name, machine in self._machines.items():
            if machine.agent is not None or not machine.is_on or not machine.is_agent_wanted:
                self._agent_seen_at[name] = now
            if machine.agent is None or machine.is_going_down:
                self._lacking_at = now
            if not machine.is_on:
                self._off_at[name] = now
            elif _has_fault(machine) or self._agent_seen_at.get(name, 0) + RESTART_USEC < now:
                self._faulty_at = now

    def fenced(self, machine: Machine) -> None:
        """Raise ViolationError if a device switches a healthy machine off."""
        self._look()
        last = max(self._faulty_at, self._off_at.get(machine.name, -EXCUSE_USEC))
        if last + EXCUSE_USEC <= self._clock.now and machine.name not in self._requested:
            raise ViolationError(f"I10 healthy: {machine.name} is switched off, although nothing has failed")

    def fired(self, machine: Machine) -> None:
        """Raise ViolationError if a watchdog resets a healthy machine whose units do not ask for that."""
        self._look()
        is_asked = any(spec.fences_when_stuck or spec.tickets for spec in machine.specs.values())
        if not is_asked and max(self._faulty_at, self._lacking_at) + EXCUSE_USEC <= self._clock.now:
            raise ViolationError(f"I10 healthy: {machine.name} is reset, although nothing has failed")


def _has_fault(machine: Machine) -> bool:
    agent, disk = machine.agent, machine.disk
    is_stuck = agent is not None and (agent.is_frozen or not agent.is_relaying)
    is_copy = machine.hardware != machine.name
    has_bad_disk = disk.is_broken or disk.delay_usec > SLOW_USEC
    return is_stuck or is_copy or has_bad_disk or machine.is_crash_looping or machine.bus_error is not None
