# SPDX-License-Identifier: LGPL-2.1-or-later
"""Invariants of grants and of desired states.

Exclusive units (I1 and I2; docs/safety.md, sections 2 and 3): the simulator knows which processes are alive
and which resources are held (sim/machine/resources.py), also on nodes that are partitioned or not yet reset,
and the log records which nodes may run them. The two are compared whenever either changes.

Desired states (docs/safety.md, section 6): every stop was requested by a user, and no request overrides a
newer request.
"""

from simtest.checks.base import Checker, LogChecker, Machines, can_act, may_outlast_lease
from simtest.core.violation import ViolationError
from synod.base.ids import NodeName, UnitName
from synod.engine.fencing.lease import LeaseTiming
from synod.engine.protocol.effects import Effect, SetWatchdog, ThawUnit, WriteLease
from synod.log.protocol.entries import ReqId
from synod.model.anchors import AnchorGrants
from synod.model.commands import (
    Command,
    Desired,
    Fenced,
    MoveUnit,
    Plan,
    Proof,
    ReportUnnamed,
    SetDesired,
    SetNode,
)
from synod.model.encoding import decode_command
from synod.model.rows import Row
from synod.model.state import ClusterState
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import GRANT, LEASE


class DesiredStateChecker:
    """Checks the changes of desired state in the log against the requests that were made."""

    def __init__(self) -> None:
        self.stopped: dict[UnitName, None] = {}
        """The units for which a user has requested a stop or cancelled a job."""
        self.cut_short: dict[UnitName, None] = {}
        """Units whose waiting start may look cancelled although no user cancelled it.

        Either the job timed out, or the unit lost its annotation while no agent was watching. If the
        annotation returns before an agent does, the agent cannot tell that start from a cancelled start.
        """
        self._newest: dict[UnitName, int] = {}
        """Unit -> the index of the last entry that set its desired state or moved it."""
        self._requested: dict[UnitName, None] = {}
        """The units whose desired state has been set at least once."""

    def forgotten(self, unit: UnitName) -> None:
        """Note that a template instance has lost its row, so that a boot may start it like a new one."""
        self._requested.pop(unit, None)

    def applied(self, command: Command, index: int, said: tuple[UnitName, ...]) -> None:
        """Check an entry that took effect; ``said`` lists the units whose revision it set."""
        if isinstance(command, MoveUnit):
            self._newest[command.unit] = index
        if not isinstance(command, SetDesired):
            return
        newest = self._newest.get(command.unit)
        if command.only_if_absent and command.unit in self._requested:
            raise ViolationError(f"desired state: a boot overrides entry {newest} about {command.unit}")
        if newest is not None and command.revision is not None and command.revision < newest:
            raise ViolationError(
                f"desired state: a late request for {command.unit} at {command.revision} overrides {newest}"
            )
        is_user_stop = command.desired is Desired.STOPPED and not command.only_if_unneeded
        is_excused = command.is_canceled and command.unit in self.cut_short
        if is_user_stop and not is_excused and command.unit not in self.stopped:
            raise ViolationError(f"desired state: unrequested stop of {command.unit}")
        self._newest |= dict.fromkeys(said, index)
        self._requested |= dict.fromkeys(said)


class GrantChecker(Checker):
    """I1, I2: every process of an exclusive unit runs under a grant, and there are not too many grants."""

    def __init__(self, machines: Machines, log: LogChecker) -> None:
        self._machines = machines
        self._log = log
        self._known: dict[ReqId, None] = {}
        self._applied = 0
        self._late: dict[tuple[NodeName, UnitName], None] = {}
        """The instances that began without a gate when the log had an annotation. They may become rogue."""
        self._unfinished: dict[NodeName, tuple[int, UnitName]] = {}
        """The boot, and a unit whose stop command has failed since the lease file was removed (3.7)."""
        self.state = ClusterState()
        """The state that results from the entries committed so far."""
        self.desired_states = DesiredStateChecker()

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Apply and check the entries that were committed in this step."""
        if machine.name in self._unfinished and any(isinstance(one, WriteLease) for one in effects):
            del self._unfinished[machine.name]
        for at, one in enumerate(effects):
            if isinstance(one, ThawUnit) and not one.kills and machine.services.is_in_use(one.unit):
                self._check_thaw(machine, one.unit, effects[:at])
        for entry in self._log.committed[self._applied :]:
            self._applied += 1
            if entry.req is None or entry.req in self._known:
                continue
            self._known[entry.req] = None
            command = decode_command(entry.payload)
            self._precede(command)
            reported = command.unnamed if isinstance(command, ReportUnnamed) else ()
            before = list(filter(None, map(self.state.rows.get, reported)))
            change = self.state.apply(command, entry.index)
            for row in before:
                self._check_removal(row)
                if row.unit not in self.state.rows:
                    self.desired_states.forgotten(row.unit)
            if not change.refusal:
                self._follow(command)
                granted = (
                    [one.unit for one in command.grants] if isinstance(command, Plan | SetDesired) else []
                )
                rows = [self.state.rows[unit] for unit in change.units if unit in self.state.rows]
                said = tuple(row.unit for row in rows if row.revision == entry.index)
                self.desired_states.applied(command, entry.index, said)
                for unit in change.units:
                    self._count(unit, is_planned=unit in granted)

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Check the grant, the conflicts and the watchdog when a unit's first process starts."""
        self._late.pop((machine.name, unit), None)
        if is_populated:
            if unit not in machine.specs and unit in self.state.rows and self.state.rows[unit].reports:
                self._late[machine.name, unit] = None
            self._count(unit)
            self._check_conflicts(unit)
            if self._is_leased(machine, unit):
                self._check_watchdog(machine, f"{unit} starts")

    def _check_thaw(self, machine: Machine, unit: UnitName, before: tuple[Effect, ...]) -> None:
        if unit in self.state.rows and self.state.rows[unit].grant_on(machine.name) is None:
            raise ViolationError(f"I2 grant: {unit} is thawed on {machine.name} without a grant")
        is_being_armed = any(isinstance(one, SetWatchdog) and one.until for one in before)
        if self._is_leased(machine, unit) and not is_being_armed:
            self._check_watchdog(machine, f"{unit} is thawed")

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Record a stop for the lease whose required stop command has failed."""
        if (old, new) == ("deactivating", "failed") and machine.services.behaviour(unit).has_stop_command:
            # A new agent has no lease file before its first renewal, and may stop a unit on request then.
            timing = LeaseTiming().of(self.state.nodes.get(machine.name))
            is_expiring = machine.watchdog.left <= timing.lease - timing.spare - timing.stop_at
            is_for_lease = machine.watchdog.is_armed and LEASE not in machine.run and is_expiring
            if is_for_lease and self._is_leased(machine, unit):
                self._unfinished[machine.name] = machine.boots, unit

    def opened(self, machine: Machine, unit: UnitName) -> None:
        """Check the watchdog when the gate of an exclusive unit opens."""
        if self._is_leased(machine, unit):
            self._check_watchdog(machine, f"the gate of {unit} opens")

    def disarmed(self, machine: Machine) -> None:
        """Check that the watchdog was not disarmed while it is needed."""
        if self._needs_watchdog(machine):
            self._check_watchdog(machine, "it is disarmed")
        boots, unit = self._unfinished.get(machine.name, (0, ""))
        if boots == machine.boots:
            self._check_watchdog(machine, f"a stop command of {unit} has failed")

    # Instances and grants

    def _is_known(self, node: NodeName, row: Row) -> bool:
        """Whether the log has the present annotation of a node."""
        own, known = self._machines[node].specs.get(row.unit), row.reports.get(node)
        return known is not None and (own is None or self.state.specs.is_same(known, own))

    def _count(self, unit: UnitName, *, is_planned: bool = False) -> None:
        row = self.state.rows.get(unit, Row(unit=unit))
        if row.spec is None or row.spec.instances is None:
            return
        running = [
            name
            for name, machine in self._machines.items()
            if machine.is_on and not machine.is_forged and can_act(machine, unit)
        ]
        granted = [grant.node for grant in row.grants.values()]
        # The cluster is not responsible for pre-existing instances, for instances on nodes without the
        # annotation, or for instances started under an annotation that the log does not have yet.
        excused = [name for name in running if name in row.found or not self._is_known(name, row)]
        excused += [name for name in running if (name, unit) in self._late]
        excused += [name for name in running if may_outlast_lease(self._machines[name], unit)]
        stray = [name for name in running if name not in granted and name not in excused]
        if stray:
            raise ViolationError(f"I2 grant: {unit} runs on {', '.join(stray)}, granted to {granted}")
        if is_planned and len(row.counted) > row.spec.instances:
            raise ViolationError(f"I1 grants: {unit} is granted to {', '.join(granted)}")

    def _check_removal(self, row: Row) -> None:
        """Check that no instance runs under the grants of a row that an entry may have removed (7.12)."""
        for grant in row.grants.values() if row.unit not in self.state.rows else ():
            machine = self._machines[grant.node]
            if machine.is_on and machine.services.is_in_use(row.unit):
                raise ViolationError(f"I2 grant: {row.unit} is forgotten while it runs on {grant.node}")

    def _check_conflicts(self, unit: UnitName) -> None:
        """Check that no conflicting unit (Conflicts=) still has processes when a unit starts."""
        for name in self.state.edges.conflicts.get(unit, ()):
            row, own = (self.state.rows.get(one, Row(unit=one)) for one in (name, unit))
            if row.spec is None or (row.is_wanted and own.is_wanted):
                continue  # both were running before the conflict was annotated, so both should run
            for machine in self._machines.values():
                is_left = machine.is_on and machine.services.is_populated(name)
                is_ours = not row.spec.is_exclusive or row.grant_on(machine.name) is not None
                if is_left and is_ours and not machine.is_forged:
                    raise ViolationError(f"I1 conflict: {unit} starts while {name} runs on {machine.name}")

    def _is_exclusive(self, machine: Machine, unit: UnitName) -> bool:
        """Whether a unit is exclusive both in its file and as the agent, or the last agent, has read it."""
        spec, agent, row = machine.specs.get(unit), machine.agent, self.state.rows.get(unit)
        if agent is not None:
            known = agent.node.view.specs.get(unit)
        else:
            known = self.state.specs.by_digest.get(row.reports.get(machine.name, "")) if row else None
        return spec is not None and spec.is_exclusive and (known is None or known.is_exclusive)

    # Leases and watchdogs

    def _is_leased(self, machine: Machine, unit: UnitName) -> bool:
        """Whether a unit is exclusive, and the committed log does not list its grant as anchored (3.22)."""
        grant = self.state.rows[unit].grant_on(machine.name) if unit in self.state.rows else None
        return self._is_exclusive(machine, unit) and not (grant is not None and grant.anchor)

    def _precede(self, command: Command) -> None:
        """Check the preconditions of an entry, before it is applied."""
        if isinstance(command, Fenced) and command.proof is Proof.LEASE:
            self._check_lease(command)

    def _check_lease(self, command: Fenced) -> None:
        row, machine = self.state.nodes.get(command.node), self._machines[command.node]
        is_void = row is None or row.boot != command.boot or row.since != command.since
        if is_void or machine.agent is None or machine.boot != command.boot:
            return
        lease = machine.agent.node.lease
        age = lease.age_at(machine.clock.now)
        if age is not None and age < lease.usual.of(row).lease:
            raise ViolationError(f"I2 lease: {command.node} is fenced {age} us into its lease")

    def _follow(self, command: Command) -> None:
        """Check the consequences of an entry, after it was applied."""
        if isinstance(command, AnchorGrants) and command.removes_until:
            machine = self._machines[command.node]
            freed = (unit for unit in command.units if self._is_leased(machine, unit))
            if machine.is_on and any(map(machine.services.is_in_use, freed)):
                self._check_watchdog(machine, "an anchor is removed")
        if isinstance(command, SetNode) and command.has_watchdog:
            machine = self._machines[command.node]
            agent = machine.agent
            # An annotation may have limited a unit there while the node's command was in flight: its agent
            # knows that, and arms the watchdog with the next lease.
            is_known = (
                agent is not None and not agent.is_frozen and not agent.node.view.may_announce_watchdog
            )
            if machine.boot == command.boot and self._needs_watchdog(machine) and not is_known:
                self._check_watchdog(machine, "the log records it")

    def _needs_watchdog(self, machine: Machine) -> bool:
        """Whether an exclusive unit runs on a machine, or could start there without the agent."""
        for unit in machine.specs:
            is_open = GRANT + unit in machine.run and LEASE in machine.run
            is_in_question = machine.is_on and self._is_leased(machine, unit)
            if is_in_question and (is_open or can_act(machine, unit)):
                return True
        return False

    def _check_watchdog(self, machine: Machine, occasion: str) -> None:
        row = self.state.nodes.get(machine.name)
        if row is None or not row.has_watchdog or row.boot != machine.boot or machine.is_forged:
            return
        if not machine.watchdog.is_armed:
            raise ViolationError(f"I2 watchdog: not armed on {machine.name} when {occasion}")
        lease = machine.agent.node.lease if machine.agent is not None else None
        age = lease.age_at(machine.clock.now) if lease is not None else None
        if lease is not None and age is not None:
            left = machine.watchdog.left
            if left > max(0, lease.usual.of(row).lease - age):  # 0: expired, and the reset has begun
                raise ViolationError(
                    f"I2 watchdog: {left} us are left on {machine.name} after {age} us of the lease, "
                    f"when {occasion}"
                )
