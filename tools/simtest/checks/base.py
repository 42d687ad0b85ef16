# SPDX-License-Identifier: LGPL-2.1-or-later
"""The base class of the checkers, and the invariants on instances, dependency order and the log.

Checkers do not know which faults were injected. They observe unit states, processes and the entries on
disks. An exception to an invariant must be observable too, such as a provider's crash or a hold's timeout.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from simtest.core.violation import ViolationError
from synod.base.ids import Index, NodeName, Term, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.context.view import EPOCH_NONE
from synod.engine.protocol.effects import Effect
from synod.log.protocol.effects import Persist, Role
from synod.log.protocol.entries import Entry, ReqId
from synod.model.commands import NodeState
from synod.model.encoding import decode_command
from synod.model.placement import Share
from synod.model.spec import UnitSpec
from synod.model.spec_index import closure
from synod.model.state import ClusterState
from synod.model.unit_state import DOWN_STATES, hold_of, is_mount, may_have_disk
from synod.sim.clock import Clock
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import UnitFile, gates_of
from synod.sim.world import Observer

NEWS_USEC: Final = 10 * USEC_PER_SEC
"""How long all nodes may take to notice a lost provider: a timeout, an election, and another timeout."""
STILL_USEC: Final = 500 * USEC_PER_MSEC
"""A node that has made no step for this long has stalled, and has missed the events of that time."""
ANSWER_USEC: Final = 100 * USEC_PER_MSEC
"""How long the reply to a hold, and PID 1's reaction to it, may take."""


Machines = Mapping[NodeName, Machine]


def is_active(machine: Machine, unit: UnitName) -> bool:
    """Whether a machine is on and a unit is active on it."""
    return machine.is_on and machine.services.is_active(unit)


def is_down(machine: Machine, unit: UnitName) -> bool:
    """Whether a unit is inactive or failed on a machine, even if it has leftover processes."""
    return machine.services.show(unit).active in DOWN_STATES


def was_paused(machine: Machine) -> bool:
    """Whether a virtual machine is paused, or has not had the time to learn what it has missed."""
    return 0 < machine.paused_until > machine.clock.now - NEWS_USEC


def may_outlast_lease(machine: Machine, unit: UnitName) -> bool:
    """Whether a pause excuses a second copy of a unit. For data, the disk must (docs/safety.md, 3.5)."""
    return was_paused(machine) and (not may_have_disk(unit) or machine.storage.has_one_writer(unit))


def can_act(machine: Machine, unit: UnitName) -> bool:
    """Whether what is left of a unit could disturb a successor (docs/safety.md, 3.23)."""
    is_shut_out = is_mount(unit) and machine.storage.has_one_writer(unit)
    return machine.services.is_in_use(unit) and not (machine.services.is_inert(unit) or is_shut_out)


def has_share(machines: Machines, spec: UnitSpec, provider: UnitName) -> bool:
    """Whether as many instances of a provider are up as a unit requires.

    The simulator's units use only conditions on the node name.
    """
    share = spec.share_of(provider) or Share(unit=provider)
    up = [name for name, machine in machines.items() if is_active(machine, provider)]
    return share.count <= sum(all(one.holds(name) for one in share.where) for name in up)


def has_stalled(machine: Machine, span: int) -> bool:
    """Whether a node that has made no step for ``span`` has stalled. A child may just have been idle."""
    agent = machine.agent
    is_idle = agent is not None and agent.node.view.is_child and agent.thawed_at != machine.clock.now
    return span > STILL_USEC and not is_idle


class Checker(Observer):
    """An observer whose hooks raise ViolationError if an invariant does not hold."""


class CopiesChecker(Checker):
    """I1: an exclusive unit never has live processes on more nodes than Instances= allows."""

    def __init__(self, machines: Machines) -> None:
        self._machines = machines

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Count the instances when a new instance starts."""
        spec = machine.specs.get(unit)
        if not is_populated or spec is None or spec.instances is None:
            return
        view = machine.agent.node.view if machine.agent is not None else None
        read = view.specs.get(unit) if view is not None else None
        is_old = read is not None and read.instances != spec.instances
        if is_old or (view is not None and not view.is_spec_committed(unit)):
            return  # the annotation changed while the start was in progress
        if view is None and gates_of(machine.run).get(unit) == EPOCH_NONE:
            return  # the same, after the agent opened the gate of a per-node unit and was stopped
        copies = [
            name
            for name, other in self._machines.items()
            if other.is_on and not other.is_forged and other.services.is_populated(unit)
        ]
        copies = [name for name in copies if name == machine.name or can_act(self._machines[name], unit)]
        copies = [name for name in copies if not may_outlast_lease(self._machines[name], unit)]
        # With MoveMode=start-first, each instance may run on two nodes while it moves.
        if len(copies) > spec.instances * (2 if spec.starts_first else 1):
            raise ViolationError(f"I1 copies: {unit} runs on {', '.join(copies)}, allowed {spec.instances}")


class OrderChecker(Checker):
    """I3: a dependent runs only between its provider's start and stop, on whichever nodes they run.

    I8: with or without After=, no unit starts without the providers that it requires or is bound to,
    except for a unit of Requires= that waits for it.
    """

    def __init__(self, machines: Machines, clock: Clock) -> None:
        self._machines = machines
        self._clock = clock
        self._crashed: dict[UnitName, int] = {}
        self._lost: dict[tuple[NodeName, UnitName], int] = {}
        """When each instance crashed. The start of another instance does not tell the nodes about that."""
        self._yielded: dict[UnitName, int] = {}
        """When units were stopped for an expiring lease, whether or not peers could be notified."""
        self._done: dict[UnitName, None] = {}
        """Oneshot units whose last start has completed, possibly on a node that has rebooted since."""
        self._held: dict[tuple[NodeName, UnitName], None] = {}
        """Units that have had an active hold since their start. Only those were ever exported."""
        self._apart: dict[tuple[NodeName, NodeName], int] = {}
        """When a node with an expiring lease last had no stream to another node."""
        self._specs: dict[NodeName, dict[UnitName, UnitSpec]] = {}
        self._annotated: dict[tuple[NodeName, UnitName], int] = {}
        """When a unit became annotated on a node."""
        self._asked: dict[tuple[NodeName, UnitName], int] = {}
        """When a unit's hold began to wait for permission to stop."""
        self._answered: dict[tuple[NodeName, UnitName], int] = {}
        """When the hold got its reply."""
        self._alone: dict[NodeName, int] = {}
        """When a node was last without a quorum."""

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Record new annotations, losses of quorum, and the unreachable peers of an expiring node."""
        known = self._specs.get(machine.name, {})
        if known is not machine.specs:
            news = [unit for unit in machine.specs if unit not in known]
            self._annotated |= {(machine.name, unit): self._clock.now for unit in news}
            self._specs[machine.name] = machine.specs
        if machine.agent is not None and not machine.agent.node.log_core.quorate:
            self._alone[machine.name] = self._clock.now
        view = machine.agent.node.view if machine.agent is not None else None
        is_short_of_time = view is not None and bool(view.is_lease_expiring or view.overdue or view.lapsed)
        if view is not None and is_short_of_time and any(map(view.must_stop_for_lease, machine.specs)):
            for other in self._machines:
                if other != machine.name and (not view.is_in_contact(other) or view.overdue):
                    self._apart[machine.name, other] = self._clock.now

    def _is_out_of_reach(
        self, machine: Machine, unit: UnitName, other: Machine, dependent: UnitName
    ) -> bool:
        """Whether a node could not wait for another node, because it must stop before its watchdog expires.

        The node does not know the grants made since it was cut off. The check uses the time of the hold's
        reply, because the unit may then have waited for other units that stop before it.
        """
        was_apart = self._apart.get((machine.name, other.name), -ANSWER_USEC)
        if was_apart + ANSWER_USEC > self._answered[machine.name, unit]:
            return True  # also if the agent has ended since its reply
        node = machine.agent.node if machine.agent is not None else None
        if node is None:
            return False
        spec, row = other.specs[dependent], node.state.rows.get(dependent)
        is_known = row is not None and (not spec.is_exclusive or row.grant_on(other.name) is not None)
        place = node.state.nodes.get(other.name)
        if not spec.is_exclusive and place is not None and place.state is NodeState.FENCED:
            return True  # the node's lease has expired, but per-node units may keep running there
        if not is_known and may_outlast_lease(other, dependent):
            return True  # a proof has ended its grant, and a paused machine cannot stop it
        return node.view.must_stop_for_lease(unit) and not is_known

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Check the providers of a starting unit, and record crashes."""
        if not is_populated:  # also without a local annotation: it may be a provider elsewhere
            if machine.services.show(unit).active != "deactivating":
                self._crashed[unit] = self._lost[machine.name, unit] = self._clock.now
            return
        spec = machine.specs.get(unit)
        if spec is None:
            return
        for provider in spec.needed:
            is_up = has_share(self._machines, spec, provider)
            is_up = is_up or (provider in spec.requires and self._is_over(provider))
            is_up = is_up or _waits_for_dependent(machine.specs, spec, provider)
            if not is_up and not self._may_be_unknown(machine, provider):
                code, meant = "I3" if provider in spec.after else "I8", spec.share_of(provider) or provider
                raise ViolationError(
                    f"{code} start: {unit} starts on {machine.name} while {meant} is up nowhere"
                )
        lacking = [name for name in spec.requires_any if not has_share(self._machines, spec, name)]
        is_alone = bool(lacking) and len(lacking) == len(spec.requires_any)
        if is_alone and not any(self._may_be_unknown(machine, name) for name in lacking):
            raise ViolationError(f"I8 start: {unit} starts on {machine.name} without any of its providers")

    def _is_over(self, provider: UnitName) -> bool:
        """Whether a provider that never becomes active has completed, or was skipped."""
        seen = [machine.services.show(provider) for machine in self._machines.values()]
        return provider in self._done or any(one.was_skipped for one in seen)

    def _note(self, machine: Machine, unit: UnitName, new: str) -> bool:
        """Record the facts that later checks need; return whether the unit had an active hold."""
        if new == "activating":
            self._done.pop(unit, None)
        elif new == "inactive" and machine.services.show(unit).has_worked:
            self._done[unit] = None
        if new == "active":
            self._crashed.pop(unit, None)
            self._lost.pop((machine.name, unit), None)
            self._yielded.pop(unit, None)
            if unit.startswith("synod-hold@"):
                self._held[machine.name, UnitFile(unit=unit).subject] = None
        was_held = (machine.name, unit) in self._held
        if new in ("inactive", "failed"):
            self._held.pop((machine.name, unit), None)
        if unit.startswith("synod-hold@"):
            times = self._asked if new == "deactivating" else self._answered  # or the hold's start
            times[machine.name, UnitFile(unit=unit).subject] = self._clock.now
        return was_held

    def _may_be_unknown(self, machine: Machine, provider: UnitName) -> bool:
        """Whether a node may be unaware of a provider's end, which was recent or happened during a cut.

        This applies if the provider crashed, or if its node could not wait for the barrier. A stalled agent
        receives nothing until the node's watchdog, or the agent's own, ends the stall.
        """
        if machine.agent is not None and machine.agent.is_frozen:
            return True
        ends = [known[provider] for known in (self._crashed, self._yielded) if provider in known]
        if not ends:
            return False
        node = machine.agent.node if machine.agent is not None else None
        is_cut_off = node is None or not node.log_core.quorate or not node.view.is_current
        is_just_back = self._alone.get(machine.name, -STILL_USEC) + STILL_USEC > self._clock.now
        if is_cut_off or is_just_back or max(ends) + NEWS_USEC > self._clock.now:
            return True
        # Only a leader can declare a node lost, and a new one first gives it a whole timeout.
        is_early = self._alone.get(machine.name, -NEWS_USEC) + NEWS_USEC > self._clock.now
        rows = node.state.nodes if node is not None and is_early else {}
        return any(
            row.state is NodeState.ONLINE
            and (name, provider) in self._lost
            and not self._machines[name].is_on
            for name, row in rows.items()
        )

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Check the dependents of a unit that a job stops."""
        was_held = self._note(machine, unit, new)
        if old != "active" or new == "active":
            return
        if unit not in machine.specs:  # elsewhere it may still be a provider
            if machine.agent is not None and machine.agent.node.view.must_stop_for_lease(unit):
                self._yielded[unit] = self._clock.now
            return
        if new != "deactivating":
            self._crashed[unit] = self._lost[machine.name, unit] = self._clock.now
            return
        if machine.agent is not None and machine.agent.node.view.must_stop_for_lease(unit):
            self._yielded[unit] = self._clock.now
            if any(node == machine.name for node, _ in self._lately_apart()):
                self._lost[machine.name, unit] = self._clock.now
        hold = machine.services.show(hold_of(unit))
        # A restart request during a waiting stop makes PID 1 cancel the hold's stop job and skip the hold.
        is_forced = hold.result == "timeout" or hold.active == "deactivating"
        if is_forced:
            self._crashed[unit] = self._clock.now  # a node that did not reply is unaware of the stop
        if is_forced or not was_held or any(is_active(other, unit) for other in self._machines.values()):
            return
        self._check_dependents(machine, unit)

    def _lately_apart(self) -> list[tuple[NodeName, NodeName]]:
        return [pair for pair, at in self._apart.items() if at + ANSWER_USEC > self._clock.now]

    def _check_dependents(self, machine: Machine, unit: UnitName) -> None:
        has_others = machine.specs[unit].instances != 1 or machine.specs[unit].starts_first
        last_lost = max(self._lost.get((name, unit), -NEWS_USEC) for name in self._machines)
        if has_others and last_lost + NEWS_USEC > self._clock.now:
            return  # the dependents relied on another instance, which was lost recently
        for other in self._machines.values():
            for name, spec in other.specs.items():
                if not (unit in spec.after and other.is_on and other.services.is_populated(name)):
                    continue
                # As on a single node, a dependency added during its provider's stop has no effect.
                is_late = self._annotated[other.name, name] > self._asked.get((machine.name, unit), 0)
                # A node that must stop before its watchdog expires waits, like PID 1, for units but not for
                # their leftover processes.
                is_left_over = other is machine and unit in self._yielded and is_down(other, name)
                is_left_over = is_left_over or (other is machine and _has_survived_stop(machine, name))
                is_excused = is_late or is_left_over or self._is_out_of_reach(machine, unit, other, name)
                if not is_excused and self._stands_on(spec, unit):
                    raise ViolationError(
                        f"I3 stop: {unit} stops on {machine.name} while {name} runs on {other.name}"
                    )

    def _stands_on(self, spec: UnitSpec, provider: UnitName) -> bool:
        """Whether a unit is ordered after a provider that it requires, or that is its last alternative."""
        if provider in spec.stop_after:
            return False  # SequenceChecker checks the opposite order
        if provider not in spec.after or provider in spec.needed:
            return provider in spec.after
        others = [(node, name) for node in self._machines for name in spec.requires_any if name != provider]
        return provider in spec.requires_any and not any(
            is_active(self._machines[node], name)
            or self._lost.get((node, name), -NEWS_USEC) + NEWS_USEC > self._clock.now
            for node, name in others
        )


def _waits_for_dependent(specs: Mapping[UnitName, UnitSpec], spec: UnitSpec, provider: UnitName) -> bool:
    """Whether a unit has only Requires= on a provider that cannot start before it."""

    def awaited(name: UnitName) -> tuple[UnitName, ...]:
        own = specs.get(name, UnitSpec(unit=name))
        return (*own.after, *own.needed, *(one.unit for one in specs.values() if name in one.before))

    is_strict = spec.is_floating or provider in (*spec.after, *spec.binds_to, *spec.requisite)
    return not is_strict and spec.unit in closure([provider], awaited)


def _has_survived_stop(machine: Machine, unit: UnitName) -> bool:
    """Whether a unit survived its stop job in a shutdown. PID 1 then continues, as on a single node."""
    seen = machine.services.show(unit)
    return machine.is_going_down and seen.active == "active" and seen.job != "stop"


@dataclass(slots=True)
class _Image:
    """A node's log, according to the writes that the node has requested."""

    life: tuple[int, int] = (0, 0)
    commit: int = 0
    term: int = 0
    entries: dict[Index, Entry] = field(default_factory=dict)
    """The entries by index, except those that a snapshot had replaced when the agent started."""


class LogChecker(Checker):
    """I5 to I7: one leader per term, one order of entries, no lost commit, no commit in a minority."""

    def __init__(self, machines: Machines) -> None:
        self._machines = machines
        self._images: dict[NodeName, _Image] = {}
        self._leaders: dict[Term, NodeName] = {}
        self._written: dict[tuple[int, int], Entry] = {}
        self.committed: list[Entry] = []
        self.installed = 0
        """The number of snapshots that replaced the state of a running node."""

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Check the writes, the term and the commits of a node's log."""
        agent = machine.agent
        if agent is None:
            return
        image = self._images.get(machine.name)
        life = (machine.boots, agent.node.view.agent)
        if image is None or image.life != life:
            stored = machine.disk.stored
            entries = {entry.index: entry for entry in stored.entries}
            self._images[machine.name] = image = _Image(life=life, commit=stored.base[0], entries=entries)
        for effect in effects:
            if isinstance(effect, Persist):
                self._persist(machine, image, effect)
        log_core = agent.node.log_core
        if log_core.term < image.term or log_core.commit_index < image.commit:
            raise ViolationError(f"log: the term or commit index of {machine.name} decreased")
        image.term = log_core.term
        if (
            log_core.role is Role.LEADER
            and self._leaders.setdefault(log_core.term, machine.name) != machine.name
        ):
            raise ViolationError(
                f"election safety: {self._leaders[log_core.term]} and {machine.name} in {log_core.term}"
            )
        if log_core.commit_index > image.commit and log_core.voters:  # etcd's log has no voters
            self._commit(machine, image, log_core.commit_index, log_core.voters)

    def _persist(self, machine: Machine, image: _Image, persist: Persist) -> None:
        for entry in persist.entries:
            image.entries[entry.index] = entry
            if self._written.setdefault((entry.index, entry.term), entry) != entry:
                raise ViolationError(f"log matching: {machine.name} writes a different entry {entry.index}")

    def _commit(self, machine: Machine, image: _Image, commit: int, voters: tuple[NodeName, ...]) -> None:
        base, _ = machine.disk.stored.base
        if image.commit < base:
            self.installed += 1
            if base > len(self.committed):
                raise ViolationError(f"I6 lost: {machine.name} has a snapshot of uncommitted entries")
        for index in range(max(image.commit, base) + 1, commit + 1):
            entry = image.entries[Index(index)]
            if index <= len(self.committed):
                if self.committed[index - 1] != entry:
                    raise ViolationError(f"I6 lost: {machine.name} committed a different entry {index}")
                continue
            holders = [
                name for name in voters if self._machines[name].disk.stored.holds(entry.index, entry.term)
            ]
            if 2 * len(holders) <= len(voters):
                raise ViolationError(
                    f"I7 minority: {machine.name} committed {entry.index} of {voters}, durable on {holders}"
                )
            self.committed.append(entry)
        image.commit = commit

    def replay(self, last: int | None = None) -> ClusterState:
        """Return the state after applying the committed entries up to ``last``, by default all."""
        state, known = ClusterState(), dict[ReqId, None]()
        for entry in self.committed[:last]:
            if entry.req is not None and entry.req not in known:
                known[entry.req] = None
                state.apply(decode_command(entry.payload), entry.index)
        return state
