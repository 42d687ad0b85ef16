# SPDX-License-Identifier: LGPL-2.1-or-later
"""What an administrator can know about the desired states, from the commands and the machines alone.

Each desired state is a register, and each command a write that took effect at some time in an interval, or
perhaps never. A value is possible unless a write that certainly took effect began after its interval.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from simtest.checks.base import Checker, Machines, is_active
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC
from synod.engine.protocol.requests import (
    AttributeRequest,
    Drain,
    PauseAll,
    Request,
    RestartUnits,
    StartTogether,
    StartUnits,
    StopUnits,
    TicketRequest,
)
from synod.model.commands import TicketVerb
from synod.model.spec import UnitSpec
from synod.model.unit_state import AUTO_RESTART, DOWN_STATES, SHUTDOWN, hold_of, pending_of
from synod.sim.clock import Clock
from synod.sim.machine.machine import Machine
from synod.sim.machine.network import Network
from synod.sim.machine.unit_files import GRANT

Specs = Mapping[UnitName, UnitSpec]
Answered = Callable[[int, str], None]
"""Takes the exit status and the text with which a command has ended."""

UNCOMMITTED_USEC: Final = 2 * USEC_PER_SEC
"""After this time systemctl goes on without a quorum (synod-differences(7))."""
INFERENCE_USEC: Final = USEC_PER_SEC
"""An agent infers a request from the jobs of systemctl, and may do so this long after the command's end."""
_OPEN: Final = 1 << 62
_UNKNOWN_OUTCOMES: Final = (ExitStatus.OUTCOME_UNKNOWN, ExitStatus.TIMEOUT, ExitStatus.NOT_QUORATE)

REPORT_USEC: Final = 2_000_000
"""How long a node may need to commit the end of a job, with an election."""


@dataclass(slots=True, eq=False)
class Write:
    """A request for a value, which took effect between ``begun`` and ``until``, if at all."""

    value: bool
    begun: int
    until: int = _OPEN
    is_certain: bool = False
    is_void: bool = False
    """Whether PID 1 has refused the job."""
    node: NodeName | None = None
    """The node, if the request concerns only its instance of a per-node unit."""


def possible(writes: Iterable[Write], *, initial: bool = False) -> list[Write]:
    """Return the writes that may be the last. The initial value is a write at the time 0."""
    known = [Write(initial, 0, 0, is_certain=True), *(one for one in writes if not one.is_void)]
    latest = max(one.begun for one in known if one.is_certain)
    return [one for one in known if one.until >= latest]


def value_of(writes: Iterable[Write]) -> bool | None:
    """Return the value of a register that begins as false; None if it is unknown."""
    values = {one.value for one in possible(writes)}
    return values.pop() if len(values) == 1 else None


def reach(units: Iterable[UnitName], neighbours: Callable[[UnitName], Iterable[UnitName]]) -> list[UnitName]:
    """List ``units`` and their direct and indirect neighbours."""
    found = list(dict.fromkeys(units))
    for unit in found:
        found += [name for name in dict.fromkeys(neighbours(unit)) if name not in found]
    return found


def pulled_in(specs: Specs, units: Iterable[UnitName]) -> list[UnitName]:
    """List the annotated units that a start of ``units`` may start."""
    reached = reach(units, lambda name: specs[name].pulled_in if name in specs else ())
    return [name for name in reached if name in specs]


def conflicts(specs: Specs, unit: UnitName) -> list[UnitName]:
    """List the units that never run at the same time as this unit."""
    return [name for name, spec in specs.items() if unit in spec.conflicts or name in specs[unit].conflicts]


def stops_with(specs: Specs, unit: UnitName) -> list[UnitName]:
    """List the units whose stop stops this unit, although it does not need them."""
    named = (*specs[unit].part_of, *specs[unit].stop_propagated_from)
    return [name for name, spec in specs.items() if name in named or unit in spec.propagates_stop_to]


class History(Checker):
    """Records the commands, and the starts and ends of units. It checks nothing itself."""

    def __init__(self, machines: Machines, clock: Clock, network: Network) -> None:
        self._network = network
        self._machines = machines
        self._clock = clock
        self.units: dict[UnitName, list[Write]] = {}
        """True means started."""
        self.drains: dict[NodeName, list[Write]] = {}
        self.pauses: list[Write] = []
        self.grants: dict[str, list[Write]] = {}
        self.standbys: dict[str, list[Write]] = {}
        self.attributes: dict[tuple[NodeName, str], str] = {}
        """The attributes that were set with success."""
        self.ended: dict[UnitName, int] = {}
        """When each unit last went down, for any reason."""
        self.lost: dict[UnitName, int] = {}
        """When each unit last went down with its machine."""
        self.failed: dict[UnitName, dict[NodeName, int]] = {}
        """When a unit last failed or exited on each node, unless it has come back since."""
        self.first_failed: dict[UnitName, int] = {}
        """When each unit failed for the first time."""
        self.last_failed: dict[tuple[UnitName, NodeName], int] = {}
        """When a unit last failed on a node, even if it has come back since."""
        self.node_lost_at = 0
        """When a machine last booted, or lost a process with its power."""
        self.vanished: dict[NodeName, bool] = {}
        """The machines that a fault has hit in a shutdown (True) or without an agent, since a rest."""
        self.faults = 0
        """The number of faults and operations that were injected since a rest."""
        self._doubtful: dict[UnitName, None] = {}
        self._ever_doubtful: dict[UnitName, None] = {}
        self.is_undisturbed = False
        """Whether the cluster has been idle since its last fault, and no further fault will come."""
        self._open: list[Write] = []
        self.rests: list[int] = []
        """The times at which the whole cluster was idle."""

    @property
    def specs(self) -> Specs:
        """The annotations. Those of a unit that differs between the nodes are doubtful anyway."""
        found: dict[UnitName, UnitSpec] = {}
        for machine in self._machines.values():
            found |= machine.specs
        return found

    def writes(self, unit: UnitName, node: NodeName | None = None) -> list[Write]:
        """Return the requests that may be the last for a unit, or for its instance on a node."""
        return possible(one for one in self.units.get(unit, ()) if one.node in (None, node))

    # Commands

    def synodctl(self, request: Request) -> Answered:
        """Record a command of synodctl. Call the result when it ends."""
        sure, unsure = self._writes_of(request)

        def answered(status: int, _: str) -> None:
            for one in (*sure, *unsure):
                one.is_certain = status == ExitStatus.SUCCESS and one in sure
                if status not in _UNKNOWN_OUTCOMES and not isinstance(request, RestartUnits):
                    one.until = self._clock.now
            if isinstance(request, AttributeRequest) and status == ExitStatus.SUCCESS:
                self.attributes[request.node, request.name] = request.value

        return answered

    def _writes_of(self, request: Request) -> tuple[list[Write], list[Write]]:
        """Return the writes that the success of a request proves, and those that it may also make."""
        match request:
            case StartUnits(unit=unit):
                return self._start(unit)
            case StartTogether(unit=unit, along=along):
                starts = [self._start(name) for name in (unit, *along)]
                return [one for sure, _ in starts for one in sure], [
                    one for _, rest in starts for one in rest
                ]
            case RestartUnits(unit=unit):
                return [], self._restart(unit)
            case StopUnits(unit=unit):
                return [self._set(unit, value=False)], []
            case Drain(node=node, is_drained=value):
                return [self._add(self.drains.setdefault(node, []), value=value)], []
            case PauseAll(is_paused=value):
                return [self._add(self.pauses, value=value)], []
            case TicketRequest(ticket=name, verb=verb):
                table = self.grants if verb.changes_holder else self.standbys
                value = verb in (TicketVerb.GRANT, TicketVerb.STANDBY)
                return [self._add(table.setdefault(name, []), value=value)], []
        return [], []

    def systemctl(self, machine: Machine, verb: str, unit: UnitName) -> Answered:
        """Record a command of systemctl, before PID 1 gets it. Call the result when it ends."""
        spec, begun = self.specs.get(unit), self._clock.now
        if spec is None or verb == "reload":
            return lambda _, __: None
        sure, unsure = (
            self._stop_job(machine, spec)
            if verb in ("stop", "cancel")
            else self._start_job(machine, spec, verb)
        )
        is_direct = machine.agent is not None and "booted" in machine.run and unit not in self._doubtful
        is_direct = is_direct and not machine.services.job_of(unit) and not machine.is_going_down
        was_up = any(is_active(other, unit) for other in self._machines.values())
        was_whole = verb == "stop" and self._is_whole()
        slack = machine.behaviours[unit].stop_usec if verb == "stop" and unit in machine.behaviours else 0

        def answered(status: int, result: str) -> None:
            is_committed = not was_up or self._clock.now - begun < UNCOMMITTED_USEC + slack
            is_committed = is_committed and unit not in self._doubtful  # a reload may have removed the gate
            if verb == "stop":  # a node that is about to lose its lease does not wait for the commit
                is_committed = is_committed and was_whole and self._is_whole()
            for one in (*sure, *unsure):
                one.is_void = result == "error"
                if status == 0 and is_direct and is_committed and sure:
                    one.is_certain, one.until = one in sure, self._clock.now + INFERENCE_USEC
            if result in ("canceled", "timeout") and verb != "stop":
                self._set(unit, value=False, node=None if spec.is_exclusive else machine.name)

        return answered

    def _is_whole(self) -> bool:
        """Whether all agents run, can write their logs, and reach each other."""
        names = self._machines
        are_running = all(
            one.agent is not None and not (one.agent.is_frozen or one.disk.is_broken or one.disk.is_hung)
            for one in names.values()
        )
        return are_running and not any(self._network.is_cut(one, other) for one in names for other in names)

    def _start_job(self, machine: Machine, spec: UnitSpec, verb: str) -> tuple[list[Write], list[Write]]:
        unsure = self._restart(spec.unit, but=spec.unit) if verb == "restart" else []
        if not spec.is_exclusive:
            return [], [*unsure, *self._may_start([spec.unit], machine.name)]
        sure, others = self._start(spec.unit)
        if GRANT + spec.unit in machine.run:  # PID 1 does not ask the agent
            return [], [*unsure, *sure, *others]
        return sure, [*unsure, *others]

    def _stop_job(self, machine: Machine, spec: UnitSpec) -> tuple[list[Write], list[Write]]:
        unit, services = spec.unit, machine.services
        if not spec.is_exclusive:
            # Another unit may start the instance again, and so may a start that this node has yet to get.
            stop = self._set(unit, value=False, node=machine.name)
            stop.begun = max(self.rests, default=0) + 1
            is_alone = not spec.named and not any(unit in one.named for one in self.specs.values())
            return ([stop], []) if is_alone and services.is_active(unit) and self.rests else ([], [stop])
        if services.is_active(unit) and services.is_active(hold_of(unit)) and GRANT + unit in machine.run:
            return [self._set(unit, value=False)], []
        # Not a generator: show() loads the unit, and the compiled copy must load the same ones.
        seen = [services.show(name) for name in (unit, hold_of(unit), pending_of(unit))]
        is_noticed = any(one.active != "inactive" or one.job for one in seen)
        return [], [self._set(unit, value=False)] if is_noticed else []

    def _start(self, unit: UnitName) -> tuple[list[Write], list[Write]]:
        """Record a start for the whole cluster. A start may leave out units that do not fit together."""
        specs = self.specs
        reached = pulled_in(specs, [unit])
        is_plain = not any(
            name in self._doubtful or specs[name].requisite or set(conflicts(specs, name)) & set(reached)
            for name in reached
        )
        sure, unsure = list[Write](), list[Write]()
        for name in reached:
            # An instance that is up satisfies a dependency, so the others need not be started.
            is_served = not specs[name].is_exclusive and self._is_up(name)
            is_sure = name == unit or (is_plain and not is_served)
            (sure if is_sure else unsure).append(self._set(name, value=True))
            for other in conflicts(specs, name):
                (sure if is_sure else unsure).append(self._set(other, value=False))
        return sure, unsure

    def _is_up(self, unit: UnitName) -> bool:
        return any(one.is_on and one.services.is_populated(unit) for one in self._machines.values())

    def _restart(self, unit: UnitName, but: UnitName | None = None) -> list[Write]:
        """Record a restart. It is propagated to the dependents, and each of these pulls units in."""
        specs = self.specs

        def dependents(name: UnitName) -> Iterator[UnitName]:
            for other, spec in specs.items():
                if name in spec.needed + spec.requires_any or name in stops_with(specs, other):
                    yield other

        reached = reach([unit], dependents)
        named = [] if but else [unit]
        return self._may_start(
            [*named, *(one for name in reached if name in specs for one in specs[name].pulled_in)]
        )

    def _may_start(self, units: list[UnitName], node: NodeName | None = None) -> list[Write]:
        """Record a start that may happen. With a ``node``, that is a start of the instances on it.

        What these pull in starts for the whole cluster, and may in turn pull in all instances of ``units``.
        """
        specs, found = self.specs, list[Write]()
        shared = pulled_in(specs, [one for name in units if name in specs for one in specs[name].pulled_in])
        for name in pulled_in(specs, units):
            others = conflicts(specs, name)
            found.append(self._set(name, value=True, node=None if name in shared or others else node))
            found += [self._set(other, value=False) for other in others]
        return found

    def _set(self, unit: UnitName, *, value: bool, node: NodeName | None = None) -> Write:
        return self._add(self.units.setdefault(unit, []), value=value, node=node)

    def _add(self, writes: list[Write], *, value: bool, node: NodeName | None = None) -> Write:
        write = Write(value, self._clock.now, node=node)
        writes.append(write)
        self._open.append(write)
        return write

    def note_pulled_in(self, unit: UnitName) -> None:
        """Record that the cluster has to start a unit that requires this one, which nobody has stopped."""
        write = self._set(unit, value=True)
        write.is_certain, write.until = True, write.begun

    def doubt(self, unit: UnitName) -> None:
        """Record that a unit's annotation differs between nodes, or that its job has timed out."""
        self._doubtful[unit] = self._ever_doubtful[unit] = None
        self._may_start([unit])
        self._set(unit, value=False)

    def rest(self) -> None:
        """Record that the whole cluster has been idle. No command is in flight, and what runs is wanted."""
        then = self._clock.now - 1  # before any command that follows at once
        self.rests.append(then)
        for write in self._open:
            write.until = min(write.until, then - 1)
        self._open, self._doubtful, self.vanished, self.faults = [], {}, {}, 0
        for unit, spec in self.specs.items():
            running = [name for name, one in self._machines.items() if is_active(one, unit)]
            for name in running:
                node = None if spec.is_exclusive else name
                seen = Write(value=True, begun=then, until=then, is_certain=True, node=node)
                self.units.setdefault(unit, []).append(seen)
                if not spec.is_exclusive:
                    self.failed.get(unit, {}).pop(name, None)
            if len(running) == spec.instances:
                self.failed.pop(unit, None)
            elif running and spec.is_exclusive and (unit in self.failed or not spec.is_managed):
                # The write above is no request, and so does not bring back the other instances.
                self.failed[unit] = {name: then - 1 for name in self._machines if name not in running}
            for other in conflicts(self.specs, unit) if running and unit not in self._ever_doubtful else ():
                # As in systemd, the start of a local instance leaves a conflicting unit failed.
                stays_failed = not spec.is_exclusive and other in self.failed
                if other not in self._ever_doubtful and not stays_failed:  # its start would stop this unit
                    stop = Write(value=False, begun=then, until=then, is_certain=True)
                    self.units.setdefault(other, []).append(stop)

    # The machines

    def note_failure(self, unit: UnitName, node: NodeName) -> None:
        """Record a failure of a unit. Only those that leave no failed state need a call from outside."""
        self.failed.setdefault(unit, {})[node] = self.last_failed[unit, node] = self._clock.now
        self.first_failed.setdefault(unit, self._clock.now)

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Record a boot, or the start or the end of a unit."""
        spec = machine.specs.get(unit)
        if unit == SHUTDOWN and new == "active":
            self._booted(machine)
        elif new in DOWN_STATES and old not in DOWN_STATES:
            self.ended[unit] = self._clock.now
            if old == "activating":
                check = partial(self._note_unreported, machine, machine.boots, unit, self._clock.now)
                self._clock.after(REPORT_USEC, check)
            if new == "failed" or old == "active":
                self.note_failure(unit, machine.name)
        elif (old, new) == ("activating", "deactivating") and spec is not None and spec.is_exclusive:
            if machine.behaviours[unit].is_brief and not spec.repeats_job:
                self.note_failure(unit, machine.name)  # an interrupted job
        elif new == "activating" and spec is not None and machine.services.show(unit).sub == AUTO_RESTART:
            self._may_start([*spec.wants, *spec.requires_any])  # the job of Restart= pulls them in
        elif new == "active" and spec is not None and spec.is_exclusive:
            self._came_up(spec)

    def _note_unreported(self, machine: Machine, boots: int, unit: UnitName, ended: int) -> None:
        """Count a job as lost if its machine went down before it could tell the log of the end."""
        if not machine.is_on or machine.boots != boots:
            self.lost[unit] = max(ended, self.lost.get(unit, 0))

    def _came_up(self, spec: UnitSpec) -> None:
        """Note that some start of an exclusive unit has taken effect, so that its initial state is gone."""
        if spec.instances == 1 and not spec.starts_first:
            self.failed.pop(spec.unit, None)
        writes = self.units.get(spec.unit, [])
        if any(one.value for one in writes) and not any(one.is_certain for one in writes):
            writes.append(Write(value=True, begun=1, until=1, is_certain=True))

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Record the end of a unit with its machine."""
        if not machine.is_on:
            self.ended[unit] = self.lost[unit] = self.node_lost_at = self._clock.now

    def _booted(self, machine: Machine) -> None:
        """Record the starts of the enabled units. Requests for single instances end with their boot."""
        self.node_lost_at = self._clock.now
        for writes in self.units.values():
            for write in writes:
                write.is_certain = write.is_certain and write.node != machine.name
        for unit in machine.enabled if machine.is_member else ():
            spec = machine.specs.get(unit)
            is_set = any(one.is_certain and one.node is None for one in self.units.get(unit, ()))
            if spec is not None and not is_set:
                self._may_start([unit], None if spec.is_exclusive else machine.name)
