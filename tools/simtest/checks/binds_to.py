# SPDX-License-Identifier: LGPL-2.1-or-later
"""I8: a BindsTo= unit outlives its provider by at most BOUND_USEC, provided that its node has the log.

A unit is an orphan while it is active and its provider is up nowhere, because the provider stopped, crashed
or lost its machine. The time counts from the latest of: the start of that period, when the node's agent last
caught up with the log, when the unit's stop last waited for its own dependents, and when a node of the
provider was last unattended, or lost in a paused cluster. It also counts from the last failure of the calls
to PID 1 on the unit's node, or on the node where the provider has ended (docs/safety.md, 3.17), and from the
last moment at which the node lacked streams to a majority of three or more voters, even if too briefly to
lose the quorum. The leader takes that for an outage of the network, and begins its wait for a peer again.
"""

from dataclasses import dataclass
from typing import Final

from simtest.checks.base import Checker, Machines, has_stalled, is_active
from simtest.core.violation import ViolationError
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.fencing.lease import LeaseTiming
from synod.engine.node import Node
from synod.engine.protocol.effects import Effect
from synod.log.protocol.quorum import majority
from synod.model.commands import NodeState
from synod.model.rows import DEFAULT_LEASE_USEC
from synod.model.state import ClusterState
from synod.sim.clock import Clock
from synod.sim.machine.machine import Machine

BOUND_USEC: Final = 9 * USEC_PER_SEC
"""The time to detect a loss, commit it, and enqueue the unit's stop job. The job itself may take longer.

The detection grows by at most three fifths of what a lease adds to the default, and so does the bound.
"""

_Index = dict[UnitName, list[tuple[UnitName, UnitName]]]
"""For each unit, the pairs of a unit and its BindsTo= provider in which it appears."""


@dataclass(frozen=True, slots=True)
class _Binding:
    """A unit in one boot of a machine, and one of its providers."""

    node: NodeName
    boot: int
    unit: UnitName
    provider: UnitName


def _lacks_majority(node: Node) -> bool:
    voters, view = node.log_core.electors, node.view
    reached = sum(name == view.me or name in view.connected for name in voters)
    return len(voters) > 2 and reached < majority(len(voters)) and not view.state.is_child(view.me)


class BindsToChecker(Checker):
    """The BindsTo= part of I8. OrderChecker checks that no unit starts without its providers."""

    def __init__(self, machines: Machines, clock: Clock) -> None:
        self._machines = machines
        self._clock = clock
        self._orphans: dict[_Binding, int] = {}
        self._ended_on: dict[UnitName, Machine] = {}
        self._knowing_since: dict[NodeName, int] = {}
        self._stepped_at: dict[NodeName, int] = {}
        self._indexes: dict[NodeName, tuple[object, _Index]] = {}
        """The annotations of each node, with their index."""

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Update the orphans when a unit becomes active or ceases to be active."""
        if (old == "active") != (new == "active"):
            if old == "active":
                self._ended_on[unit] = machine
            else:
                self._ended_on.pop(unit, None)
            self._changed(unit)
        if (old, new) == ("deactivating", "active"):  # it has had its stop job, and the retries have pauses
            for binding in [one for one in self._orphans if (one.node, one.unit) == (machine.name, unit)]:
                del self._orphans[binding]

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Update the orphans when a machine loses power, which causes no state changes of its units."""
        if not machine.is_on:
            self._changed(unit)

    def _changed(self, changed: UnitName) -> None:
        for machine in self._machines.values():
            for unit, provider in self._index(machine).get(changed, ()):
                self._check_binding(machine, _Binding(machine.name, machine.boots, unit, provider))

    def _index(self, machine: Machine) -> _Index:
        known = self._indexes.get(machine.name)
        if known is not None and known[0] is machine.specs:
            return known[1]
        index: _Index = {}
        for unit, spec in machine.specs.items():
            for provider in spec.binds_to:
                index.setdefault(unit, []).append((unit, provider))
                index.setdefault(provider, []).append((unit, provider))
        self._indexes[machine.name] = machine.specs, index
        return index

    def _check_binding(self, machine: Machine, binding: _Binding) -> None:
        others = self._machines.values()
        if not is_active(machine, binding.unit) or any(is_active(one, binding.provider) for one in others):
            self._orphans.pop(binding, None)
        else:
            self._orphans.setdefault(binding, self._clock.now)

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Check how long the orphans on a node have been running."""
        name, now, agent = machine.name, self._clock.now, machine.agent
        stood_still = has_stalled(machine, now - self._stepped_at.get(name, now))
        self._stepped_at[name] = now
        if agent is None or not agent.node.log_core.quorate or not agent.node.view.is_current:
            self._knowing_since.pop(name, None)
            return
        if stood_still or name not in self._knowing_since or _lacks_majority(agent.node):
            self._knowing_since[name] = now
        for binding, since in list(self._orphans.items()) if self._orphans else ():
            is_here = binding.node == name and binding.boot == machine.boots
            if is_here and not self._is_bound(machine, binding):
                del self._orphans[binding]
            elif is_here and agent.node.awaits_dependents(binding.unit):
                # The stop has begun. If the unit has no hold, its stop job follows only after this wait.
                self._orphans[binding] = now
            elif is_here and (
                self._is_presumed_up(agent.node.state, binding.provider)
                or self._lacks_pid1(machine, binding)
            ):
                self._orphans[binding] = now
            elif is_here and max(since, self._knowing_since[name]) + self._bound(binding) < now:
                self._require_stop_job(machine, binding)

    def _bound(self, binding: _Binding) -> int:
        longest = max(lease for one in self._machines.values() for lease in one.leases)
        bound = BOUND_USEC + max(0, longest - DEFAULT_LEASE_USEC) * 3 // 5
        home, timing = self._ended_on.get(binding.provider), LeaseTiming(lease=Usec(longest))
        # The leader gives PID 1 the time to restart a hung agent, before it declares the node lost.
        is_hung = home is not None and home.agent is not None and home.agent.is_frozen
        return bound + timing.hang if is_hung and timing.restarts_hung_agent else bound

    def _lacks_pid1(self, machine: Machine, binding: _Binding) -> bool:
        """Whether no agent can read the provider's end, or request the unit's stop job."""
        involved = (machine, self._ended_on.get(binding.provider, machine))
        return any(one.is_on and one.bus_error is not None for one in involved)

    @staticmethod
    def _is_presumed_up(state: ClusterState, provider: UnitName) -> bool:
        """Whether the silence of the provider's node must stop nothing (docs/safety.md, 3.9 and 4.1)."""
        hosts = state.rows[provider].hosts() if provider in state.rows else []
        states = [state.nodes[name].state for name in hosts]
        return NodeState.UNATTENDED in states or (state.is_paused and NodeState.LOST in states)

    @staticmethod
    def _is_bound(machine: Machine, binding: _Binding) -> bool:
        """Whether the annotation still has the BindsTo=. Adding it again later stops nothing by itself."""
        spec = machine.specs.get(binding.unit)
        return spec is not None and binding.provider in spec.binds_to

    def _require_stop_job(self, machine: Machine, binding: _Binding) -> None:
        # A stop job suffices, since it may wait indefinitely for the unit's own dependents.
        if machine.services.job_of(binding.unit) != "stop":
            raise ViolationError(
                f"I8 bound: {binding.unit} runs on {binding.node} long after {binding.provider} went down"
            )
