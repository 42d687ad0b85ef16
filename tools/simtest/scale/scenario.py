# SPDX-License-Identifier: LGPL-2.1-or-later
"""Forms a large cluster, starts its units, and cuts the power of a parent, the leader and a tenth of all.

All checkers watch every step. Each phase ends when every unit runs where it should, and fails if a unit has
stopped on a node that kept its power. At the end the nodes return, and the cluster must converge.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from simtest.convergence import agree, converge
from simtest.core.violation import StuckError, ViolationError
from simtest.scale.shared_replica import SharedReplica
from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.node import Node
from synod.engine.protocol.requests import StartUnits
from synod.model.commands import NodeState, RequestedRole
from synod.model.rows import DEFAULT_LEASE_USEC
from synod.model.spec import UnitSpec
from synod.sim.machine.machine import Machine

VOTERS: Final = 5
"""The nodes that may vote. All others are satellites."""
NODES_MIN: Final = 10
CHAIN_UNITS: Final = 3
"""The length of each chain of Requires= and After=, as of a volume, a database and an application."""
EVERYWHERE: Final = UnitName("everywhere.service")
"""The per-node unit. It requires the first exclusive unit, so that every node waits for a remote unit."""
POLL_USEC: Final = 100 * USEC_PER_MSEC
"""The interval between checks of a phase's goal, which read all nodes."""
PHASE_USEC: Final = 60 * USEC_PER_SEC
"""The limit for each goal: several leases."""
REST_USEC: Final = 2 * USEC_PER_SEC
"""How long the cluster must stay converged: long enough for the nodes to compare their checksums."""


def make_specs(count: int) -> list[UnitSpec]:
    """Return ``count`` annotations, at least two: chains of exclusive units, and EVERYWHERE last."""
    names = [UnitName(f"unit{number:04}.service") for number in range(count - 1)]
    specs = []
    for number, name in enumerate(names):
        providers = (names[number - 1],) if number % CHAIN_UNITS else ()
        specs.append(UnitSpec(unit=name, requires=providers, after=providers))
    return [*specs, UnitSpec(unit=EVERYWHERE, instances=None, requires=(names[0],), after=(names[0],))]


class Scenario:
    """One run, with the default lease. Every node has every unit."""

    def __init__(self, nodes: int, units: int, *, seed: int = 0, is_shared: bool = False) -> None:
        """``nodes`` is at least NODES_MIN. With ``is_shared``, the satellites share a replica."""
        names = [NodeName(f"node{number:04}") for number in range(nodes)]
        self._voters, self._satellites = names[:VOTERS], names[VOTERS:]
        self._replica = SharedReplica() if is_shared else None
        self.world: Final = CheckedWorld(seed, names, make_specs(units), make_node=self._make_node)
        self.world.is_traced = False
        for machine in self.world.machines.values():
            machine.leases = (DEFAULT_LEASE_USEC,)
        self.reattach_usec = 0
        """The longest time for which a child of the lost parent had no parent, rounded up to POLL_USEC."""

    def _make_node(self, **arguments: Any) -> Node:
        node = Node(**arguments)
        if self._replica is not None and node.view.me not in self._voters:
            node.apply_entry = self._replica.apply
        return node

    def play(self) -> Iterator[str]:
        """Run the phases, and yield the name of each at its end. Raises ViolationError or StuckError."""
        self._form()
        yield "form"
        self._start_exclusive()
        yield "start_units"
        self._start_everywhere()
        yield "start_on_all"
        self._lose_parent()
        yield "lose_parent"
        self._lose([self._leader()])
        yield "lose_leader"
        self._lose_tenth()
        yield "lose_tenth"
        converge(self.world, rest_usec=REST_USEC)
        agree(self.world)
        yield "converge"

    def _form(self) -> None:
        world = self.world
        world.form(self._voters[1:])
        self._wait(lambda: len(_node(self._leader()).log_core.voters) == VOTERS, "five nodes vote")
        world.join(self._satellites[0], self._voters[0], RequestedRole.SATELLITE)
        self._wait(lambda: bool(world.grants.state.mesh), "the cluster has two tiers")
        world.join_all(self._satellites[1:], self._voters[0], RequestedRole.SATELLITE)
        rows = world.grants.state.rows.values()
        self._wait(lambda: all(len(row.reports) == len(world.machines) for row in rows), "all nodes report")

    def _start_exclusive(self) -> None:
        """Request the last unit of each chain, all at once and on different nodes."""
        world = self.world
        required = {name for spec in world.specs.values() if spec.is_exclusive for name in spec.requires}
        calls = [
            world.synodctl(world.rng.pick(self._satellites), StartUnits(unit=unit, is_waiting=True))
            for unit in world.specs
            if unit not in required and unit != EVERYWHERE
        ]
        self._wait(lambda: all(call.status == 0 for call in calls), "all start requests succeed")
        self._wait(self._are_exclusive_up, "all exclusive units run")

    def _start_everywhere(self) -> None:
        world = self.world
        call = world.synodctl(self._satellites[-1], StartUnits(unit=EVERYWHERE, is_waiting=True))
        self._wait(lambda: call.status == 0, f"the start of {EVERYWHERE} succeeds")
        self._wait(lambda: len(world.active(EVERYWHERE)) == len(world.machines), f"{EVERYWHERE} runs")

    def _lose_parent(self) -> None:
        world = self.world
        followers = [world[name] for name in self._voters if world[name] is not self._leader()]
        parent = max(followers, key=lambda machine: len(_node(machine).view.children))
        children = [_node(world[name]).view for name in _node(parent).view.children]
        attached_at = {child.me: world.clock.now for child in children}

        def are_attached() -> bool:
            for child in children:
                self.reattach_usec = max(self.reattach_usec, world.clock.now - attached_at[child.me])
                if child.parent is not None:
                    attached_at[child.me] = world.clock.now
            return all(child.parent not in (None, parent.name) for child in children)

        self._lose([parent], partial(self._wait, are_attached, "the children have other parents"))

    def _lose_tenth(self) -> None:
        """Only satellites are lost: two voters are already off, and a third would end the quorum."""
        count, names = len(self.world.machines) // 10, self._satellites
        self._lose([self.world[names[place * len(names) // count]] for place in range(count)])

    def _lose(self, machines: list[Machine], first: Callable[[], None] = lambda: None) -> None:
        """Cut the power, call ``first``, and wait for the takeover. No other node may be affected."""
        world, rows = self.world, self.world.grants.state.nodes
        for machine in machines:
            machine.power_cut()
        others = [machine for machine in world.machines.values() if machine.is_on]
        since = {machine.name: rows[machine.name].since for machine in others}
        running = [
            (machine, unit, machine.services.runs(unit))
            for machine in others
            for unit in world.specs
            if machine.services.is_active(unit)
        ]
        first()
        self._wait(lambda: all(rows[one.name].state is not NodeState.ONLINE for one in machines), "the loss")
        self._wait(self._are_exclusive_up, "all exclusive units run again")
        for machine, unit, runs in running:
            if not machine.services.is_active(unit) or machine.services.runs(unit) != runs:
                raise ViolationError(f"outage: {unit} was stopped on {machine.name}, which had no fault")
        if accused := [name for name, index in since.items() if rows[name].since != index]:
            raise ViolationError(f"outage: the state of {', '.join(accused)} has changed without a fault")

    def _are_exclusive_up(self) -> bool:
        world = self.world
        return all(
            any(world[name].is_on and world[name].services.is_active(unit) for name in row.staying_on)
            for unit, row in world.grants.state.rows.items()
            if unit != EVERYWHERE
        )

    def _leader(self) -> Machine:
        leader = self.world.leader()
        if leader is None:
            raise StuckError(f"seed {self.world.seed}: there is no leader")
        return leader

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        until = self.world.clock.now + PHASE_USEC
        while not condition():
            if self.world.clock.now >= until:
                raise StuckError(f"seed {self.world.seed}: timed out waiting for: {what}")
            self.world.run(POLL_USEC)


def _node(machine: Machine) -> Node:
    assert machine.agent is not None
    return machine.agent.node
