# SPDX-License-Identifier: LGPL-2.1-or-later
"""Whether a unit could run, on the machines as they are now.

The rules place nothing: they ask whether a node could take the unit while the other units stay where they
are, or whether a node could take its whole group. So they need no planner, and leave a unit undecided that
could run only if another unit made room.
"""

from collections.abc import Iterator, Mapping
from enum import IntEnum
from typing import Final

from simtest.checks.base import is_active, is_down
from simtest.history import Write, conflicts, pulled_in, reach, stops_with, value_of
from simtest.obstacles import ENGINE
from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC
from synod.log.protocol.two_node import PAIR
from synod.model.attributes import FAILED, PASSED
from synod.model.commands import RequestedRole
from synod.model.placement import Share
from synod.model.spec import Reaction, UnitSpec
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import Behaviour

_ORDINARY: Final = Behaviour()
_VOTERS_MAX: Final = 5
_ATTEMPTS_MAX: Final = 10
"""A unit whose next so many starts or stops fail has a lasting fault. The cluster outlasts any fewer."""
_FIRST_LONG_PAUSE_USEC: Final = 60 * USEC_PER_SEC
_LAST_LONG_PAUSE_USEC: Final = 600 * USEC_PER_SEC
"""The pause before an attempt that moves running units grows from the first of these to the last."""


class Verdict(IntEnum):
    """Whether a unit could run if it is wanted. Of several obstacles the greatest counts."""

    FREE = 0
    UNDECIDED = 1
    BLOCKED = 2
    """A fault or its annotation keeps it down."""
    HELD = 3
    """A request keeps it down: the stop of another unit, or the revocation of a ticket."""


class Scene:
    """The machines at one moment, and what follows from them and from the history."""

    def __init__(self, world: CheckedWorld, *, is_attended: bool) -> None:
        """With ``is_attended``, an operator ends every drain and every pause as soon as it shows."""
        self._world = world
        self._history = history = world.history
        self.specs = {unit: one for unit, one in history.specs.items() if unit not in world.floating_group}
        self._machines: Mapping[NodeName, Machine] = {
            name: machine for name, machine in world.machines.items() if machine.is_member
        }
        self.cut_off = [name for name in self._machines if self._is_cut_off(name)]
        """The nodes that reach no other node."""
        self.present = [name for name in self._machines if self.answers(name) and name not in self.cut_off]
        """The nodes that work and reach each other."""
        self.running = {
            unit: [name for name in self.present if self._serves(name, unit)] for unit in self.specs
        }
        self.unstopped = dict(self._unstopped())
        """The units whose stop has failed or would fail, each with a description."""
        self._drained = {
            name: False if is_attended else value_of(history.drains.get(name, ())) for name in self.present
        }
        self.is_able = self._may_take_over() and (is_attended or value_of(history.pauses) is False)
        """Whether the present nodes have a quorum, and may take over from the others."""
        self._triggered = [
            name
            for unit, spec in self.specs.items()
            if unit in history.ended
            for name in (*spec.on_failure, *spec.on_success)
        ]
        upheld = [name for spec in self.specs.values() for name in spec.upholds]
        self._self_started = pulled_in(self.specs, (*self._triggered, *upheld))
        self._verdicts: dict[UnitName, Verdict] = {}

    # The machines

    def answers(self, name: NodeName) -> bool:
        """Whether a node has an agent that works, and a PID 1 that answers it."""
        machine = self._machines[name]
        is_answering = machine.agent is not None and not machine.agent.is_frozen
        return machine.is_on and is_answering and not machine.is_going_down and machine.bus_error is None

    def _is_cut_off(self, name: NodeName) -> bool:
        others = [other for other in self._machines if other != name]
        return bool(others) and all(self._world.network.is_cut(name, other) for other in others)

    def _serves(self, name: NodeName, unit: UnitName) -> bool:
        return is_active(self._machines[name], unit) and not self._world.is_sick(name, unit)

    def _behaviour(self, name: NodeName, unit: UnitName) -> Behaviour:
        return self._machines[name].behaviours.get(unit, _ORDINARY)

    def _unstopped(self) -> Iterator[tuple[UnitName, str]]:
        for name, machine in self._machines.items():
            for unit in self.specs if machine.is_on else ():
                is_stuck = self._behaviour(name, unit).stuck > _ATTEMPTS_MAX
                if machine.services.is_in_use(unit) and (is_stuck or is_down(machine, unit)):
                    yield unit, f"{unit} has not stopped on {name}"

    def failing_stops(self) -> int:
        """Count the injected stop failures that are still to come, except those of lasting faults."""
        counts = (self._behaviour(name, unit).stuck for name in self._machines for unit in self.specs)
        return sum(count for count in counts if count <= _ATTEMPTS_MAX)

    def _may_take_over(self) -> bool:
        absent = [name for name in self._machines if name not in self.present]
        count = len(self._machines)
        if not all(self._is_provably_gone(name) for name in absent):
            return False
        if count == PAIR and len(absent) == 1:
            return bool(self.present) and bool(self._machines[self.present[0]].devices)
        return len(absent) <= (2 if count == _VOTERS_MAX else 1)

    def _is_provably_gone(self, name: NodeName) -> bool:
        """Whether a lease or a fence device will prove that a node runs nothing."""
        machine = self._machines[name]
        devices = [one.devices.get(name) for one in self._machines.values() if one is not machine]
        was_managed = machine.is_agent_wanted or machine.is_going_down
        is_gone = not machine.is_on or name in self.cut_off or machine.bus_error is not None
        if name in self._history.vanished:  # it may have had no lease (docs/safety.md, 4.1 and 4.2)
            was_managed = self._history.vanished[name] and set(devices) == {"works"}
        return is_gone and was_managed and set(devices) in ({None}, {"works"})

    def is_batch(self, unit: UnitName) -> bool:
        """Whether a unit ends with its start."""
        return any(self._behaviour(name, unit).is_brief for name in self._machines)

    def may_be_batch(self, unit: UnitName) -> bool:
        """Whether a unit may end for good, as a oneshot or a unit of OnFailure= or OnSuccess= may."""
        return self.is_batch(unit) or unit in self._triggered

    def runs_anywhere(self, unit: UnitName) -> list[NodeName]:
        """List the nodes on which a unit is active, whether or not they are present."""
        return [name for name, machine in self._machines.items() if is_active(machine, unit)]

    # Desired states

    def is_wanted(self, unit: UnitName, node: NodeName | None = None) -> bool | None:
        """Whether a unit, or its instance on a node, is wanted; None if that is unknown."""
        spec = self.specs[unit]
        if node is None and not spec.is_exclusive:
            each = {self.is_wanted(unit, name) for name in self._machines if self._allows(spec, name)}
            if each:  # a unit that no node may run is wanted all the same
                return True if True in each else None if None in each else False
        values = {one.value for one in self._history.writes(unit, node)}
        if unit in self._self_started:
            values.add(True)
        if self._may_stop_by_itself(spec):
            values.add(False)
        return values.pop() if len(values) == 1 else None

    def _may_stop_by_itself(self, spec: UnitSpec) -> bool:
        if any(name in self._self_started for name in conflicts(self.specs, spec.unit)):
            return True
        if spec.when_failed is Reaction.STOP and self._has_failed(spec.unit):
            return True
        return spec.stops_when_unneeded and not any(self._keeps(name, spec.unit) for name in self.specs)

    def _keeps(self, user: UnitName, unit: UnitName) -> bool:
        """Whether a unit has been needed without a break since its start, despite StopWhenUnneeded=."""
        spec = self.specs[user]
        if unit not in spec.pulled_in or spec.stops_when_unneeded or not spec.is_exclusive:
            return False
        is_steady = self.is_wanted(user) and not self.may_be_batch(user) and not self.has_opted_out(user)
        breaks = [
            one.until for one in self._history.units.get(user, ()) if not one.value and not one.is_void
        ]
        return bool(is_steady) and self.requested_at(unit) > max(breaks, default=0)

    def requested_at(self, unit: UnitName) -> int:
        """Return when the last start began that has certainly reached the whole unit, or 0."""
        return max(
            (one.begun for one in self._history.writes(unit) if one.is_certain and one.value), default=0
        )

    def _has_failed(self, unit: UnitName) -> bool:
        """Whether a unit has failed, and no start is known to have come after the report of that."""
        failed_at = max(self._history.failed.get(unit, {}).values(), default=None)
        return failed_at is not None and not self._is_started_after(unit, failed_at)

    def _is_started_after(self, unit: UnitName, time: int) -> bool:
        """Whether the cluster was idle at some moment between ``time`` and the last start of a unit."""
        rests = self._history.rests
        return any(time < rest < self.requested_at(unit) for rest in rests)

    def _is_confirmed_after(self, unit: UnitName, time: int) -> bool:
        """Like _is_started_after(), but it is enough that an instance ran at that moment."""
        return any(time < rest <= self.requested_at(unit) for rest in self._history.rests)

    def has_opted_out(self, unit: UnitName) -> bool:
        """Whether a unit may have ended in such a way that its annotation lets it stay down."""
        spec, history = self.specs[unit], self._history
        if not spec.is_managed:  # it also stays down with its node, even if it has yet to start there
            is_recent = self._is_confirmed_after(unit, history.node_lost_at)
            is_steady = history.is_undisturbed and self.requested_at(unit) >= history.rests[-1]
            # A node that is cut off stops its instance, and is lost without a boot.
            may_have_stopped = spec.stops_without_quorum or self.has_run(unit)
            is_exposed = not is_recent or (may_have_stopped and not is_steady)
            return self._has_failed(unit) or is_exposed or self._may_be_left_behind(spec)
        return self._has_failed(unit) and not self.recovers(unit)

    def _may_be_left_behind(self, spec: UnitSpec) -> bool:
        """Whether one of several instances of a partner has failed. With Manage=no, no unit follows it."""
        several = [one for one in spec.colocate_with if one in self.specs and self.specs[one].instances != 1]
        times = [time for one in several for time in self._history.failed.get(one, {}).values()]
        return bool(times) and not self._is_started_after(spec.unit, max(times))

    def recovers(self, unit: UnitName) -> bool:
        """Whether a unit has to come back from any failure."""
        spec = self.specs[unit]
        is_default = spec.is_managed and spec.when_failed is Reaction.RECOVER and spec.failure_limit > 0
        return is_default and not self.may_be_batch(unit)

    def has_run(self, unit: UnitName) -> bool:
        """Whether an instance has ended since the last start of a unit."""
        return self._history.ended.get(unit, -1) >= self.requested_at(unit)

    def is_outcome_unknown(self, unit: UnitName) -> bool:
        """Whether the last run of a job went down with its machine, and is not to be repeated."""
        return self._history.lost.get(unit) == self._history.ended[unit] and not self.specs[unit].repeats_job

    def _ticket_obstacle(self, spec: UnitSpec) -> Verdict:
        history = self._history
        found = Verdict.UNDECIDED if spec.absent_tickets else Verdict.FREE
        for name in spec.tickets:
            is_granted = value_of(history.grants.get(name, ()))
            is_standby = value_of(history.standbys.get(name, ()))
            if is_granted is False or is_standby:
                return Verdict.HELD
            if is_granted is None or is_standby is None:
                found = Verdict.UNDECIDED
        return found

    def may_be_held(self, unit: UnitName) -> bool:
        """Whether a request may be the reason why a unit is down."""

        def sources(name: UnitName) -> list[UnitName]:
            spec = self.specs[name]
            named = (*spec.needed, *spec.requires_any, *spec.colocate_with, *stops_with(self.specs, name))
            return [one for one in named if one in self.specs]

        return any(
            self._ticket_obstacle(self.specs[name]) or self._may_be_stopped(name) or self.is_batch(name)
            for name in reach([unit], sources)
        )

    def _may_be_stopped(self, unit: UnitName) -> bool:
        nodes = [None] if self.specs[unit].is_exclusive else list(self._machines)
        return not all(self.is_wanted(unit, node) for node in nodes)

    def _stop_of(self, unit: UnitName) -> Write | None:
        """Return the request that has certainly stopped a unit in the whole cluster."""
        stops = [one for one in self._history.writes(unit) if one.is_certain and one.begun]
        return stops[0] if stops and self.is_wanted(unit) is False else None

    # Obstacles

    def verdict(self, unit: UnitName) -> Verdict:
        """Return whether a unit could run, or could go on running."""
        if unit not in self._verdicts:
            self._verdicts[unit] = Verdict.UNDECIDED  # for cycles
            self._verdicts[unit] = max(self._obstacles(self.specs[unit]))
        return self._verdicts[unit]

    def _obstacles(self, spec: UnitSpec) -> Iterator[Verdict]:
        unit = spec.unit
        yield self._ticket_obstacle(spec)
        yield from (self._provider_obstacle(spec, name) for name in spec.needed)
        if spec.requires_any:
            yield min(self._provider_obstacle(spec, name) for name in spec.requires_any)
        absent = (name for name in spec.colocate_with if not self.running.get(name))
        yield from (self._absence(name) for name in absent if not self._waiting_for(unit, name))
        yield from (self._stop_obstacle(unit, name) for name in stops_with(self.specs, unit))
        fit = [name for name in self.present if self._is_fit(spec, name) and not self._drained[name]]
        partners = [self.specs[name] for name in spec.colocate_with if name in self.specs]
        if not any(all(self._allows(one, name) for one in partners) for name in fit):
            yield Verdict.BLOCKED
        if self.has_opted_out(unit):
            has_ended = not self.running[unit] and self._has_failed(unit)
            yield Verdict.BLOCKED if has_ended else Verdict.UNDECIDED
        is_waiting = spec.shutdown_wait_usec != 0 and len(self.present) < len(self._machines)
        is_contested = any(self.is_wanted(name) is not False for name in conflicts(self.specs, unit))
        # A unit is bound to a node a moment before its first start there.
        may_be_bound = unit not in self._world.data.holders and any(
            unit in one.data for one in self._machines.values()
        )
        if may_be_bound or is_waiting or is_contested or not self.is_movable(unit) or not self.places(unit):
            yield Verdict.UNDECIDED

    def is_movable(self, unit: UnitName) -> bool:
        """Whether the cluster can start and stop a unit now. A failed stop may block all related units."""

        def related(name: UnitName) -> Iterator[UnitName]:
            own = self.specs[name]
            for other, spec in self.specs.items():
                if other in own.named or name in spec.named or (own.uses and spec.uses):
                    yield other

        return self.is_able and unit not in reach(self.unstopped, related)

    def _provider_obstacle(self, spec: UnitSpec, provider: UnitName) -> Verdict:
        share = spec.share_of(provider) or Share(unit=provider)
        up = [name for name in self.running.get(provider, ()) if all(one.holds(name) for one in share.where)]
        if len(up) >= share.count:
            # Such a provider is stopped when a dependent restarts, and does not come back.
            return min(self._ticket_obstacle(self.specs[provider]), Verdict.UNDECIDED)
        if provider not in self.specs:
            return Verdict.UNDECIDED
        if self.is_batch(provider) and provider in spec.binds_to + spec.requisite:
            return Verdict.BLOCKED
        if self.running[provider] and self.is_complete(provider):  # a share does not influence the placement
            return Verdict.BLOCKED
        if self.is_batch(provider):
            has_worked = (
                self.is_wanted(provider) and self.has_run(provider) and not self._has_failed(provider)
            )
            is_plain = (
                provider in spec.requires and spec.is_exclusive and self.specs[provider].instances == 1
            )
            is_repeatable = has_worked and is_plain and self.verdict(provider) is Verdict.FREE
            return Verdict.FREE if is_repeatable else Verdict.UNDECIDED
        return self._absence(provider)

    def _absence(self, unit: UnitName) -> Verdict:
        """Return what it means for another unit that this unit does not serve it."""
        if unit not in self.specs or self.runs_anywhere(unit) or self.is_batch(unit):
            return Verdict.UNDECIDED
        if self._stop_of(unit) is not None:
            return Verdict.HELD
        if self.is_wanted(unit) is False:
            return Verdict.BLOCKED
        return max(self.verdict(unit), Verdict.UNDECIDED) if self.is_wanted(unit) else Verdict.UNDECIDED

    def _waiting_for(self, unit: UnitName, partner: UnitName) -> list[NodeName]:
        """List the nodes on which an instance of a per-node unit lacks nothing but a unit that is down."""
        spec = self.specs.get(partner)
        if spec is None or spec.is_exclusive or spec.needed != (unit,) or self.runs_anywhere(unit):
            return []
        has_ties = spec.tickets or spec.requires_any or stops_with(self.specs, partner)
        is_plain = self.recovers(partner) and not (has_ties or conflicts(self.specs, partner))
        return self.places(partner) if is_plain and not spec.requisite else []

    def _stop_obstacle(self, unit: UnitName, source: UnitName) -> Verdict:
        """Return whether the stop or the end of ``source`` keeps a unit down that does not need it."""
        if self.running[source]:
            return Verdict.FREE
        starts = [one.until for one in self._history.units.get(unit, ()) if one.value and not one.is_void]
        stop = self._stop_of(source)
        if stop is not None and stop.begun > max(starts, default=0) and unit not in self._self_started:
            return Verdict.HELD
        stops = [one.until for one in self._history.units.get(source, ()) if not one.is_void]
        last = max([*stops, self._history.ended.get(source, 0)])
        is_untouched = not last or self._is_confirmed_after(unit, last)
        return Verdict.FREE if is_untouched and not self.is_wanted(source) else Verdict.UNDECIDED

    # Nodes

    def _allows(self, spec: UnitSpec, name: NodeName) -> bool:
        if name not in (self._world.data.holders.get(spec.unit) or [name]):
            return False
        is_listed = (not spec.nodes or name in spec.nodes) and name not in spec.avoid_nodes
        return is_listed and self._world.network.roles.get(name) is not RequestedRole.WITNESS

    def _is_fit(self, spec: UnitSpec, name: NodeName) -> bool:
        """Whether a unit may run on a node, and has no lasting fault there."""
        behaviour = self._behaviour(name, spec.unit)
        starts = behaviour.failures <= _ATTEMPTS_MAX and not (behaviour.is_skipped or behaviour.refused_job)
        return self._allows(spec, name) and (starts or name in self.running[spec.unit])

    def _is_open(self, spec: UnitSpec, name: NodeName) -> bool:
        is_plain = not spec.spread and self._machines[name].specs.get(spec.unit) == spec
        is_met = not spec.where or self._passes_checks(spec, name) is True
        is_usable = self._drained[name] is False and not self._awaits_local_stop(spec.unit, name)
        return is_plain and is_met and self._is_fit(spec, name) and is_usable

    def _awaits_local_stop(self, unit: UnitName, name: NodeName) -> bool:
        """Whether a unit's start would cancel a stop of ENGINE, which waits because a stop has failed."""
        machine = self._machines[name]
        if not self.unstopped or machine.services.show(ENGINE).job != "stop" or is_active(machine, unit):
            return False
        return any(one.unit == unit and ENGINE in one.requires for one in machine.files.local)

    def _passes_checks(self, spec: UnitSpec, name: NodeName) -> bool | None:
        """Whether the checks of a node meet Where=; None unless it only tests checks that run there."""
        machine = self._machines[name]
        results = {
            one.node_check: FAILED if one.unit in machine.failing_checks else PASSED
            for one in self.specs.values()
            if one.node_check and name in self.running[one.unit]
        }
        if any(one.attribute not in results for one in spec.where):
            return None
        return all(one.holds(results[one.attribute]) for one in spec.where)

    def must_leave(self, unit: UnitName, name: NodeName) -> bool:
        """Whether a check rules out the node of an instance that the cluster may stop."""
        spec = self.specs[unit]
        is_movable = spec.is_managed and self._ticket_obstacle(spec) is Verdict.FREE
        return is_movable and self._passes_checks(spec, name) is False

    def places(self, unit: UnitName) -> list[NodeName]:
        """List the nodes that could certainly run a unit whose providers are up."""
        spec = self.specs[unit]
        nodes = [name for name in self.present if self._is_open(spec, name)]
        if not spec.is_exclusive:
            return [name for name in nodes if self.is_wanted(unit, name)]
        nodes = [name for name in nodes if self._has_room(spec, name)]
        homes = [self.running.get(one) or self._waiting_for(unit, one) for one in spec.colocate_with]
        beside = [name for name in nodes if all(name in one for one in homes)]
        return beside or [name for name in nodes if self._takes_group(unit, name)]

    def is_complete(self, unit: UnitName) -> bool:
        """Whether as many instances of a unit run as its annotation and the present nodes allow."""
        spec = self.specs[unit]
        allowed = sum(self._allows(spec, name) for name in self.present)
        return len(self.running[unit]) >= min(spec.instances or allowed, allowed)

    def _may_occupy(self, unit: UnitName, name: NodeName) -> bool:
        """Whether a unit runs on a node, or may be placed there while it waits for its start."""
        is_short = not self.is_complete(unit)
        return name in self.runs_anywhere(unit) or (is_short and self.is_wanted(unit) is not False)

    def _has_room(self, spec: UnitSpec, name: NodeName) -> bool:
        if name in self.running[spec.unit]:
            return True
        competing = [
            one
            for one in self.specs.values()
            if one.unit != spec.unit
            and (one.uses or _are_apart(one, spec))
            and self._may_occupy(one.unit, name)
        ]
        return not any(_are_apart(one, spec) for one in competing) and all(
            sum(
                other.amount
                for one in (spec, *competing)
                for other in one.uses
                if other.attribute == use.attribute
            )
            <= int(self._history.attributes.get((name, use.attribute), "0"))
            for use in spec.uses
        )

    def _takes_group(self, unit: UnitName, name: NodeName) -> bool:
        """Whether the units that ColocateWith= joins to this unit could all move to a node."""

        def partners(one: UnitName) -> list[UnitName]:
            own = self.specs[one].colocate_with
            return [other for other, spec in self.specs.items() if other in own or one in spec.colocate_with]

        group = [self.specs[one] for one in reach([unit], partners)]
        return all(
            spec.instances == 1
            and spec.is_managed
            and spec.has_influence
            and not (spec.uses or spec.tickets or any(_are_apart(spec, one) for one in self.specs.values()))
            and all(self.running.get(one) for one in spec.needed)
            and self.is_wanted(spec.unit)
            and not (self.may_be_batch(spec.unit) or self.has_opted_out(spec.unit))
            and self._is_open(spec, name)
            and not self._may_pause_long(spec.unit, name)
            for spec in group
        )

    def _may_pause_long(self, unit: UnitName, name: NodeName) -> bool:
        """Whether a unit may have failed on a node after the first long pause. The next one is longer."""
        last = self._history.last_failed.get((unit, name))
        if last is None or self._world.clock.now - last > _LAST_LONG_PAUSE_USEC:
            return False
        return last - self._history.first_failed[unit] >= _FIRST_LONG_PAUSE_USEC


def _are_apart(one: UnitSpec, other: UnitSpec) -> bool:
    return one.unit in other.separate_from or other.unit in one.separate_from
