# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks that no healthy machine is fenced or reset (I10; docs/safety.md, 3.7 and 3.18).

The checker looks at the machines and the network. It asks a node only for its voters, or its possible
parents. A fencing is excused by a fault of that machine, of one of its links, or of a possible parent. A
shutdown, a restart of an agent and the failure of a unit are no faults of a machine. A reset is also excused
if the machine did not take part, or if the voters that were healthy and took part were no majority.
A machine without its agent has a fault once it keeps a lockspace frozen.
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
ORPHAN_USEC: Final = 3 * USEC_PER_SEC
"""A child for which no possible parent has had an agent for longer is cut off."""
RETURN_USEC: Final = 5 * USEC_PER_SEC
"""How long that lasts after a parent's return: the child attaches, and a start that has begun ends."""
EXCUSE_USEC: Final = 40 * USEC_PER_SEC
"""For how long a fault may have consequences: a lease, and a device that times out."""


class HealthyChecker(Checker):
    """Remembers when there last was a reason to end each machine."""

    def __init__(self, machines: Mapping[NodeName, Machine], clock: Clock, network: Network) -> None:
        self._machines = machines
        self._clock = clock
        self._network = network
        self._looked_at = -LOOK_USEC
        self._faulty_at: dict[NodeName, int] = {}
        """When each machine, one of its links or a possible parent last had a fault."""
        self._lacking_at: dict[NodeName, int] = {}
        """When each machine last did not take part."""
        self._voters: dict[NodeName, tuple[NodeName, ...]] = {}
        """The voters according to each machine's last agent."""
        self._off_at: dict[NodeName, int] = {}
        self._requested: dict[NodeName, None] = {}
        self._agent_seen_at: dict[NodeName, int] = {}
        self._stepped_at: dict[NodeName, int] = {}
        self._parentless_since: dict[NodeName, int] = {}
        self._orphan_at: dict[NodeName, int] = {}

    def requested(self, name: NodeName) -> None:
        """Allow the fencing of a node from now on. An administrator's request may wait for many devices."""
        self._requested[name] = None

    def stepped(self, machine: Machine, effects: tuple[effects.Effect, ...]) -> None:
        """Look at the world, unless the last look was a moment ago."""
        self._stepped_at[machine.name] = self._clock.now
        if self._looked_at + LOOK_USEC <= self._clock.now:
            self._look()

    def _look(self) -> None:
        now = self._looked_at = self._clock.now
        network = self._network
        is_network_bad = network.reset_chance or network.delay_usec > SLOW_USEC
        faulty = dict.fromkeys(self._machines if is_network_bad else network.cut_ends)
        for name, machine in self._machines.items():
            if machine.agent is not None or not machine.is_on or not machine.is_agent_wanted:
                self._agent_seen_at[name] = now
            if machine.agent is None or machine.is_going_down:
                self._lacking_at[name] = now
            if not machine.is_on:
                self._off_at[name] = now
            elif _has_fault(machine) or self._agent_seen_at.get(name, 0) + RESTART_USEC < now:
                faulty[name] = None
        self._faulty_at.update(dict.fromkeys(faulty, now))
        for name, machine in self._machines.items():
            if machine.agent is not None:
                node = machine.agent.node
                self._voters[name] = node.log_core.voters
                if node.state.is_child(name) and any(parent in faulty for parent in node.state.mesh):
                    self._faulty_at[name] = now
            self._look_for_parents(machine)

    def _look_for_parents(self, machine: Machine) -> None:
        name, now = machine.name, self._clock.now
        state = None if machine.agent is None else machine.agent.node.state
        mesh = state.mesh if state is not None and state.is_child(name) else ()
        if not mesh or any(self._machines[parent].agent is not None for parent in mesh):
            self._parentless_since.pop(name, None)
        elif self._parentless_since.setdefault(name, now) + ORPHAN_USEC < now:
            self._orphan_at[name] = now

    def is_orphan(self, name: NodeName) -> bool:
        """Return whether a child is cut off from all other nodes, because no possible parent runs."""
        self._look()
        return self._clock.now < self._orphan_at.get(name, -RETURN_USEC) + RETURN_USEC

    def _is_recent(self, name: NodeName, *moments: Mapping[NodeName, int]) -> bool:
        return any(self._clock.now < one.get(name, -EXCUSE_USEC) + EXCUSE_USEC for one in moments)

    def is_calm(self, begin: int) -> bool:
        """Return whether no machine or link has had a fault after ``begin`` that may still have effects."""
        self._look()
        last = max(self._faulty_at.values(), default=begin)
        return last <= begin or last + EXCUSE_USEC <= self._clock.now

    def fenced(self, machine: Machine) -> None:
        """Raise ViolationError if a device switches a healthy machine off."""
        self._look()
        name = machine.name
        is_due = name in self._requested or self._freezes_others(machine)
        if not self._is_recent(name, self._faulty_at, self._off_at) and not is_due:
            raise ViolationError(f"I10 healthy: {name} is switched off, although it has not failed")

    def _freezes_others(self, machine: Machine) -> bool:
        """Whether a machine's lockspace has lost a member since its agent ended, and still has another."""
        since = self._stepped_at.get(machine.name, 0)
        for own in machine.locks.alive.values() if machine.agent is None else ():
            request = own.lock.request
            others = (
                one for other in self._machines.values() if other is not machine for one in other.locks.all
            )
            members = [one for one in others if one.lock.request.name == request.name]
            ends = [one.ended_at for one in members if one.granted_at is not None and one.granted_at < since]
            if (
                request.path.startswith("/sys/kernel/dlm/")
                and None in ends
                and any((at or 0) > since for at in ends)
            ):
                return True
        return False

    def fired(self, machine: Machine) -> None:
        """Raise ViolationError if a watchdog resets a healthy machine whose units do not ask for that."""
        self._look()
        if any(spec.fences_when_stuck or spec.tickets for spec in machine.specs.values()):
            return
        name, voters = machine.name, self._voters.get(machine.name, ())
        well = [one for one in self._machines if not self._is_recent(one, self._faulty_at, self._lacking_at)]
        has_quorum = 2 * sum(one in well for one in voters) > len(voters) or len(well) == len(self._machines)
        if name in well and has_quorum:
            raise ViolationError(f"I10 healthy: {name} is reset, although it and a quorum have not failed")


def _has_fault(machine: Machine) -> bool:
    agent, disk = machine.agent, machine.disk
    is_stuck = agent is not None and (agent.is_frozen or not agent.is_relaying)
    is_copy = machine.hardware != machine.name
    has_bad_disk = disk.is_broken or disk.is_hung or disk.delay_usec > SLOW_USEC
    return is_stuck or is_copy or has_bad_disk or machine.is_crash_looping or machine.bus_error is not None
