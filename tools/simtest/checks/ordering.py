# SPDX-License-Identifier: LGPL-2.1-or-later
"""I3 for After= without a requirement: a job waits for a running job of an ordered unit on another node.

Either unit may run without the other, so only jobs in progress matter. The check keeps to the limits that
synod-differences(7) lists under ORDER: the other job began early enough to be reported, and both nodes were
connected all the time.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from simtest.checks.base import NEWS_USEC, Checker, Machines, has_stalled, is_active
from simtest.core.violation import ViolationError
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC
from synod.engine.protocol.effects import Effect
from synod.model.spec import UnitSpec
from synod.model.transaction import stopping_cause
from synod.model.unit_state import DOWN_JOBS, hold_of, subject_of
from synod.sim.clock import Clock
from synod.sim.machine.agent import Agent
from synod.sim.machine.machine import Machine

WAY_USEC: Final = 150 * USEC_PER_MSEC
"""How long a state change may take from the agent that observed it to another node."""
TOUCH_USEC: Final = 500 * USEC_PER_MSEC
"""How long two nodes may take after a disruption to exchange the states of their units."""


@dataclass(slots=True)
class _StablePeriod:
    """A period in which the same agent has run with a quorum and the same peers."""

    agent: Agent
    peers: frozenset[NodeName]
    ends: tuple[tuple[int, NodeName | None], ...]
    """The _end() of each table of peers, so that most steps need not read all peers."""
    since: int
    until: int


def _end(table: Mapping[NodeName, object]) -> tuple[int, NodeName | None]:
    """Return the size and the last key of a dict. A removal or an addition changes at least one of them."""
    assert isinstance(table, dict)
    return len(table), next(reversed(table), None)


def _may_yield(specs: Mapping[UnitName, UnitSpec], first: UnitName, then: UnitName) -> bool:
    """Whether the stop of ``first`` may wait for ``then`` through a third unit, despite StopAfter=."""
    own = specs.get(first, UnitSpec(unit=first))
    is_named = any(first in spec.named for name, spec in specs.items() if name != then)
    return is_named or bool(own.before or own.stop_after or own.propagates_stop_to)


class SequenceChecker(Checker):
    """I3: a stop waits for the stop of a later unit, and a start for the start of an earlier unit."""

    def __init__(self, machines: Machines, clock: Clock) -> None:
        self._machines = machines
        self._clock = clock
        self._peace: dict[NodeName, _StablePeriod] = {}
        self._moved_at: dict[tuple[NodeName, UnitName], int] = {}
        self._asked_at: dict[tuple[NodeName, UnitName], int] = {}
        """When the hold of a unit that has not stopped yet began to wait."""
        self._failed: dict[tuple[NodeName, UnitName], None] = {}
        """Units that have failed since they were last up, even if Restart= is trying again."""
        self._ended_at: dict[UnitName, int] = {}

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Extend or restart the node's stable period."""
        agent, now, peace = machine.agent, self._clock.now, self._peace.get(machine.name)
        if agent is None or machine.is_reexecuting or not agent.node.log_core.quorate:
            self._peace.pop(machine.name, None)
            return
        view = agent.node.view
        ends = _end(view.connected), _end(view.relayed)
        peers = peace.peers if peace and peace.ends == ends else frozenset([*view.connected, *view.relayed])
        is_same = peace and peace.agent is agent and (peace.peers is peers or peace.peers == peers)
        is_active = view.is_current and not view.is_lease_expiring
        if peace and is_same and is_active and not has_stalled(machine, now - peace.until):
            peace.ends, peace.until = ends, now
        else:
            self._peace[machine.name] = _StablePeriod(agent, peers, ends, now, now)

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Record when an instance ends, because other nodes may consider it up for a while."""
        if not is_populated:
            self._ended_at[unit] = self._clock.now

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """When a unit begins to stop, check the units that are ordered after it."""
        self._moved_at[machine.name, unit] = self._clock.now
        if new == "failed":
            self._failed[machine.name, unit] = None
        elif new == "active":
            self._failed.pop((machine.name, unit), None)
        if unit.startswith("synod-hold@"):
            if new == "deactivating":
                self._asked_at[machine.name, subject_of(unit)] = self._clock.now
            elif new != "inactive":  # the hold has timed out, or is active again
                self._asked_at.pop((machine.name, subject_of(unit)), None)
            return
        asked_at = self._asked_at.pop((machine.name, unit), None)
        is_answered = asked_at is not None and machine.services.show(hold_of(unit)).is_down
        if asked_at is not None and is_answered and (old, new) == ("active", "deactivating"):
            self._stops(machine, unit, asked_at)

    def _stops(self, machine: Machine, unit: UnitName, asked_at: int) -> None:
        if self._is_up(unit):
            return
        for other in self._machines.values():
            for name, spec in other.specs.items():
                is_choice = unit in spec.requires_any and unit not in spec.needed
                if is_choice and any(map(self._is_up, spec.requires_any)):
                    continue  # an alternative serves it, like another instance
                if self._stops_first(name, unit) and self._is_known(machine, other, name, "stop", asked_at):
                    raise ViolationError(
                        f"I3 stop: {unit} stops on {machine.name} before {name} has stopped on {other.name}"
                    )

    def opened(self, machine: Machine, unit: UnitName) -> None:
        """When a unit's gate opens, check the units that are ordered before it."""
        spec, now = machine.specs.get(unit), self._clock.now
        if spec is None or not machine.services.show(unit).is_still:
            return
        for name in spec.after:
            for other in self._machines.values():
                # On its own node an open gate is not enough, if the drop-in has After= as well.
                is_gated = other is not machine or name in spec.stop_after
                is_under_way = is_gated and self._is_known(machine, other, name, "start", now)
                if is_under_way and self._is_ordered(name, unit) and self._is_to_come(machine, name):
                    raise ViolationError(
                        f"I3 start: {unit} may start on {machine.name} before {name} is up on {other.name}"
                    )

    def _is_up(self, unit: UnitName) -> bool:
        return any(is_active(machine, unit) for machine in self._machines.values())

    def _is_to_come(self, machine: Machine, unit: UnitName) -> bool:
        """Whether a unit is not up, has not failed, and can start. Any instance counts for the unit."""
        spec, machines = machine.specs[unit], self._machines.values()
        was_up = self._ended_at.get(unit, -NEWS_USEC) + NEWS_USEC > self._clock.now
        has_worked = any(one.services.show(unit).has_worked for one in machines)
        is_done = spec.instances != 1 and (was_up or has_worked)
        if self._is_up(unit) or is_done or any(name == unit for _, name in self._failed):
            return False
        view = machine.agent.node.view if machine.agent is not None else None
        if view is not None and (
            any(view.row(unit).lacks.values()) or stopping_cause(view.state.rows, unit)
        ):
            return False  # it is stopped for lack of a ticket, or with another unit
        return all(any(one.services.show(name).is_up for one in machines) for name in spec.needed)

    def _is_ordered(self, earlier: UnitName, later: UnitName) -> bool:
        """Whether the annotations on all nodes order ``later`` after ``earlier``."""
        return all(
            earlier in machine.specs and later in machine.specs and earlier in machine.specs[later].after
            for machine in self._machines.values()
        )

    def _stops_first(self, first: UnitName, then: UnitName) -> bool:
        """Whether the annotations on all nodes let ``first`` stop before ``then``."""
        tables = [machine.specs for machine in self._machines.values()]
        if any(first in specs and then in specs[first].stop_after for specs in tables):
            return False
        return self._is_ordered(then, first) or all(
            then in specs and first in specs[then].stop_after and not _may_yield(specs, first, then)
            for specs in tables
        )

    def _is_known(self, machine: Machine, other: Machine, unit: UnitName, verb: str, at: int) -> bool:
        """Whether a machine must have known, from ``at`` until now, of a job running on another machine."""
        if (other.name, unit) not in self._moved_at:
            return False
        seen, begun = other.services.show(unit), self._moved_at[other.name, unit]
        # PID 1 would wait only for a stop that a job has caused.
        is_stopping = seen.active == "deactivating" and seen.job in DOWN_JOBS
        is_at_work = seen.sub == "start" if verb == "start" else is_stopping
        if not other.is_on or not is_at_work or begun + other.news_usec + WAY_USEC > at:
            return False
        return self._hears(machine, other, begun) and self._hears(other, machine, begun)

    def _hears(self, machine: Machine, other: Machine, since: int) -> bool:
        peace, agent = self._peace.get(machine.name), machine.agent
        if peace is None or agent is None or peace.agent is not agent or agent.is_frozen:
            return False
        return peace.since + TOUCH_USEC <= since and (other is machine or other.name in peace.peers)
