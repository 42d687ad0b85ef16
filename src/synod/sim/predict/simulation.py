# SPDX-License-Identifier: LGPL-2.1-or-later
"""Builds a simulated world from a ClusterModel, and runs it until its units no longer change.

Each machine begins as if only its agent had just been restarted: its disk has the state as a snapshot, its
units are active, and /run/synod has their grant files. So the units stay where they are, even where the
planner would now choose otherwise, and the engine needs no code for predictions.
"""

from dataclasses import dataclass, replace
from typing import Any, Final

from synod.base.errors import SynodError
from synod.base.ids import Index, NodeName, Term, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec, format_span
from synod.engine.fencing.lease import LeaseTiming, hardware_wait
from synod.engine.fencing.two_node import head_start
from synod.engine.node import Node
from synod.engine.protocol.events import HardwareRead
from synod.log.protocol.entries import Durable, HardState
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot
from synod.log.protocol.stored import Stored
from synod.log.protocol.two_node import PAIR
from synod.log.raft.machine import Raft
from synod.model.applications import Applications
from synod.model.attributes import FAILED, SITE
from synod.model.commands import NodeState
from synod.model.files.store import FileStore
from synod.model.rows import Row
from synod.model.saved_state import SavedPerNodeRun
from synod.model.sites.table import SiteTable
from synod.model.snapshot import copy_state, encode_state
from synod.model.state import ClusterState
from synod.model.tickets import Ticket
from synod.model.unit_state import bound_of, hold_of, mirror_of
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import GRANT, UP, Behaviour, is_helper, put_saved_state
from synod.sim.predict.model import JOB_USEC, ClusterModel, Placement
from synod.sim.world import Observer, World

QUIET_USEC: Final = 1 * USEC_PER_SEC
"""The time without a change after which a cluster has settled: several reports, plans and commits."""
POLL_USEC: Final = 250 * USEC_PER_MSEC
JOB_WAIT_USEC_MAX: Final = 600 * USEC_PER_SEC
"""DependencyTimeoutSec= and FailbackDelaySec= may be a week, which would take hours to simulate."""
LIMIT_USEC: Final = Usec(3600 * USEC_PER_SEC)
"""The longest simulated time for settling. It takes minutes to compute."""
_SNAPSHOT_TERM: Final = Term(1)


@dataclass(frozen=True, slots=True)
class Transition:
    """An instance became active, or ceased to be active, at a time of the world's clock."""

    usec: int
    node: NodeName
    is_active: bool


class Recorder(Observer):
    """Records the transitions of each unit."""

    def __init__(self) -> None:
        self.transitions: dict[UnitName, list[Transition]] = {}
        self.count = 0
        """The number of all changes of state."""
        self.in_progress: set[tuple[NodeName, UnitName]] = set()
        """The instances that are activating or deactivating."""

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Record a change of ActiveState."""
        if is_helper(unit):
            return
        self.count += 1
        if new in ("activating", "deactivating"):
            self.in_progress.add((machine.name, unit))
        else:
            self.in_progress.discard((machine.name, unit))
        if "active" in (old, new):
            transition = Transition(machine.clock.now, machine.name, new == "active")
            self.transitions.setdefault(unit, []).append(transition)

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Record the end of a unit with its machine, which changes no ActiveState."""
        if not is_populated and not machine.is_on:
            self.moved(machine, unit, machine.services.show(unit).active, "inactive")


@dataclass(frozen=True, slots=True)
class _ElectionEntropy:
    """Gives the model's leader the shortest election timeout, and others the longest, until it has won."""

    machine: Machine
    is_leader: bool

    def below(self, limit: int) -> int:
        if self.machine.disk.stored.last[1] > _SNAPSHOT_TERM:
            return self.machine.rng.below(limit)
        return 0 if self.is_leader else limit - 1


class Simulation:
    """A settled world. Its construction and settle() raise SynodError after LIMIT_USEC."""

    def __init__(self, model: ClusterModel) -> None:
        self._model = model
        self.recorder = Recorder()
        self.world = World(
            "predict", sorted(model.state.nodes), make_node=self._make_node, observers=[self.recorder]
        )
        self.world.is_traced = False
        self.world.network.datagrams.loss_chance = 0.0
        self.world.network.roles = {
            name: row.role for name, row in model.state.nodes.items() if row.state is not NodeState.LEFT
        }
        machines = [self.world[name] for name in model.online]
        for machine in machines:
            self._configure(machine)
            machine.power_on()
        durable, placement = self._durable(), model.placement
        for machine in machines:
            machine.disk.stored = Stored(durable)
            machine.run["booted"] = 0
            for unit in placement:
                _resume_unit(machine, model.state.rows[unit], placement)
            machine.start_agent()
        lost = [name for name, row in model.state.nodes.items() if row.state is NodeState.LOST]
        is_taking_over = any(map(model.state.may_run_exclusive, lost))
        self.settle(self.reaction_usec if is_taking_over else model.timing.election_max)
        self.recorder.transitions.clear()

    def _make_node(self, **arguments: Any) -> Node:
        machine = self.world[arguments["name"]]
        arguments["log_core"] = Raft(
            name=machine.name,
            timing=self._model.timing,
            durable=machine.disk.stored.durable,
            entropy=_ElectionEntropy(machine, is_leader=machine.name == self._model.leader),
            initial=Configuration(),
        )
        return Node(**arguments)

    def _configure(self, machine: Machine) -> None:
        model, name = self._model, machine.name
        node, rows = model.state.nodes[name], model.state.rows.values()
        machine.is_member, machine.members = True, dict(self.world.network.roles)
        machine.leases = (node.lease_usec,)
        machine.hardware_read = HardwareRead(
            timeout_usec=Usec(node.hardware_watchdog_usec), machine=node.machine
        )
        machine.devices, machine.fence_usec = dict.fromkeys(node.fences, "works"), model.fence_usec
        machine.fence_delays, machine.fence_timeout_usec = dict(node.fence_delays), node.fence_timeout_usec
        machine.has_power = lambda target: self.world[target].is_on
        machine.switch_off = lambda target, _: self.world[target].power_cut()
        machine.counts_checks = False  # a result never changes here, and the counts may take hours
        machine.data = dict(model.data)
        specs = model.state.specs
        machine.files.load({row.unit: specs.get(row.reports[name]) for row in rows if name in row.reports})
        machine.files.errors = {row.unit: row.errors[name] for row in rows if name in row.errors}
        for unit, spec in machine.specs.items():
            if spec.node_check and node.attribute(spec.node_check) == FAILED:
                machine.failing_checks[unit] = None
            machine.behaviours[unit] = Behaviour(
                start_usec=model.start_usec.get(unit, JOB_USEC),
                stop_usec=model.stop_usec.get(unit, JOB_USEC),
                is_brief=unit in model.oneshots,
            )

    def _durable(self) -> Durable:
        """Return a log that consists of the state, with the incarnations of the simulated machines."""
        state, voters = _modelled_part(self._model.state), self._model.voters
        for name in self._model.online:
            row, machine = state.nodes[name], self.world[name]
            row.runtime_attributes = {machine.boot: row.boot_attributes}
            row.boot, row.hardware = machine.boot, machine.hardware
        learners = [name for name in state.mesh or self.world.network.roles if name not in voters]
        snapshot = Snapshot(
            index=Index(state.applied),
            term=_SNAPSHOT_TERM,
            requests=(),
            state=encode_state(state),
            configuration=Configuration.of(voters=voters, learners=learners),
        )
        return Durable(hard_state=HardState(term=snapshot.term, commit=snapshot.index), snapshot=snapshot)

    @property
    def reaction_usec(self) -> int:
        """The time after a failure by which every lease has expired and every fence device has acted."""
        model = self._model
        pair = [model.state.nodes[name] for name in model.voters if len(model.voters) == PAIR]
        tie = max(head_start(*pair), head_start(*reversed(pair)), model.fence_usec) if pair else 0
        return (
            model.timing.election_max
            + tie
            + max(
                LeaseTiming().of(row).takeover + hardware_wait(row) + (model.fence_usec if row.fences else 0)
                for row in model.state.nodes.values()
            )
        )

    @property
    def leader(self) -> Node | None:
        """The engine of the node that leads a majority."""
        machine = self.world.leader()
        return machine.agent.node if machine is not None and machine.agent is not None else None

    @property
    def placement(self) -> Placement:
        """Where each annotated unit is active now."""
        return {unit: tuple(map(NodeName, self.world.active(unit))) for unit in self._model.placement}

    def settle(self, usec: int) -> None:
        """Run for at least ``usec``, and until neither a unit nor the log has changed for QUIET_USEC."""
        clock = self.world.clock
        begun = changed_at = clock.now
        last = None
        while clock.now < max(begun + usec, changed_at + self._job_timeout_usec() + QUIET_USEC):
            if clock.now > begun + usec + LIMIT_USEC:
                raise SynodError(f"the simulated units still change after {format_span(LIMIT_USEC)}")
            self.world.run(POLL_USEC)
            leader = self.leader
            progress = self.recorder.count, leader.state.applied if leader is not None else 0
            is_delayed = leader is not None and bool(leader.state.applications.inhibitors.delays)
            is_delayed = is_delayed or (clock.now < begun + JOB_WAIT_USEC_MAX and self._awaits_failback())
            if progress != last or self.recorder.in_progress or is_delayed:
                last, changed_at = progress, clock.now

    def _awaits_failback(self) -> bool:
        agents = (machine.agent for machine in self.world.machines.values())
        return any(agent is not None and agent.node.is_failback_delayed for agent in agents)

    def _job_timeout_usec(self) -> int:
        """Return for how long a job may wait for a provider. With Wants=, its unit then still starts."""
        machines = (machine for machine in self.world.machines.values() if machine.is_on)
        waiting = (spec for one in machines for unit, spec in one.specs.items() if one.services.job_of(unit))
        return min(max((spec.dependency_timeout_usec for spec in waiting), default=0), JOB_WAIT_USEC_MAX)


def _modelled_part(original: ClusterState) -> ClusterState:
    """Copy a state without files, locks, groups and other sites. Shared tickets become local tickets."""
    tickets = {
        name: Ticket(is_granted=one.is_granted, is_standby=one.is_standby)
        for name, one in original.tickets.items()
    }
    applications = Applications(inhibitors=original.applications.inhibitors)
    state = copy_state(
        replace(original, files=FileStore(), sites=SiteTable(), tickets=tickets, applications=applications)
    )
    for row in state.nodes.values() if original.sites.name else ():
        row.attributes.setdefault(SITE, original.sites.name)
    return state


def _resume_unit(machine: Machine, row: Row, placement: Placement) -> None:
    """Give PID 1 and /run/synod the state that an earlier agent would have left for a unit."""
    unit, spec = row.unit, machine.specs.get(row.unit)
    if spec is None:
        return
    is_active = machine.name in placement[unit]
    if row.is_per_node and (is_active or row.has_ended_on(machine.name)):
        put_saved_state(machine.run, unit, SavedPerNodeRun(handled_revision=row.revision))
    if not is_active:
        return
    grant = row.grant_on(machine.name)
    if grant is not None or row.is_per_node:
        machine.run[GRANT + unit] = grant.epoch if grant is not None else 0
        machine.services.set_active(hold_of(unit))
    machine.services.set_active(unit)
    for provider in filter(placement.get, spec.mirrored):
        machine.run[UP + provider] = 0
        machine.services.set_active(mirror_of(provider))
        if provider in spec.binds_to:
            machine.services.set_active(bound_of(provider))
