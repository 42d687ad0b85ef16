# SPDX-License-Identifier: LGPL-2.1-or-later
"""A simulated machine: its power, PID 1, /run/synod, the disk, and the starts and stops of its agent."""

from collections.abc import Callable, Iterable
from copy import copy
from dataclasses import replace
from functools import partial
from typing import Final, Protocol

from synod.base.ids import NodeName, UnitName
from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.cluster.log_adapter import GROWTH_BYTES_MIN
from synod.engine.context.budget import UNITS_MAX
from synod.engine.fencing.lease import HANG_USEC_MAX, LeaseTiming
from synod.engine.node import Node
from synod.engine.protocol import effects, events
from synod.engine.protocol.requests import (
    HealthCheckFailed,
    HealthCheckPassed,
    MountBusy,
    NodeChecked,
    NoteCheckError,
)
from synod.log.protocol.effects import Ask, CancelRequests
from synod.log.protocol.membership import Configuration
from synod.log.protocol.stored import Stored
from synod.log.raft.machine import Raft
from synod.model.commands import FENCE_TIMEOUT_USEC, VIRTUAL, Origin, RequestedRole
from synod.model.data_reports import Data
from synod.model.rows import LEASE_USEC
from synod.model.spec import UnitSpec
from synod.sim.clock import Clock, DriftingClock, Rng, Timekeeper
from synod.sim.machine.agent import Agent
from synod.sim.machine.bus import BusError
from synod.sim.machine.disk import Disk
from synod.sim.machine.locks import LockClients
from synod.sim.machine.network import Network
from synod.sim.machine.pid1 import ServiceManager
from synod.sim.machine.pid1_state import Waiter
from synod.sim.machine.storage import Storage
from synod.sim.machine.unit_files import (
    STOP,
    UP,
    Behaviour,
    UnitFiles,
    gates_of,
    saved_states_of,
    units_below,
)
from synod.sim.machine.watchdog import Watchdog

RETRY_USEC: Final = 100 * USEC_PER_MSEC
"""Between two attempts of a waiter to reach the agent, and the least time for a restart of the agent."""
AGENT_STOP_USEC: Final = 20 * USEC_PER_SEC
"""TimeoutStopSec= of the agent."""
NEWS_USEC: Final = 2 * USEC_PER_MSEC
"""The longest delay of an update from PID 1 to the agent, on a machine that is not busy."""
CHECK_START_USEC: Final = 100 * USEC_PER_MSEC
"""From the start of a unit to the first result of its check."""
START_TIMEOUT_USEC: Final = 90 * USEC_PER_SEC
"""systemd's DefaultTimeoutStartSec=."""
BOOT_TIMEOUT_USEC: Final = 5 * USEC_PER_SEC
"""How long a waiter tries to reach the agent while the machine boots (docs/safety.md, 4.3)."""
LOOK_USEC: Final = 1 * USEC_PER_SEC
"""How long a waiter tries during a shutdown before it starts the agent (docs/safety.md, 4.18)."""
MANAGER_CHECK_USEC: Final = 7 * USEC_PER_SEC
"""The interval at which the agent checks a PID 1 that does not answer."""

MakeNode = Callable[..., Node]


class Watch(Protocol):
    """Receives everything that happens on a machine; implemented by World."""

    def step(self, machine: "Machine", event: events.Event) -> tuple[effects.Effect, ...]:
        """Pass an event to the machine's node, and return the effects."""

    def moved(self, machine: "Machine", unit: UnitName, old: str, new: str) -> None:
        """Check a change of a unit's ActiveState."""

    def populated(self, machine: "Machine", unit: UnitName, *, is_populated: bool) -> None:
        """Check the invariants when a unit's first process has started or its last process has ended."""

    def opened(self, machine: "Machine", unit: UnitName) -> None:
        """Check the invariants when a gate has been opened."""

    def disarmed(self, machine: "Machine") -> None:
        """Check the invariants when the watchdog has been disarmed."""

    def fired(self, machine: "Machine") -> None:
        """Check the invariants before the watchdog resets the machine."""


class Machine:
    """The hardware and operating system of a node."""

    def __init__(
        self, name: NodeName, clock: Clock, rng: Rng, network: Network, watch: Watch, make_node: MakeNode
    ) -> None:
        self.name = name
        self.clock: Timekeeper = clock
        """The clock that this machine's timers use."""
        self.rng = rng
        self._network = network
        self._watch = watch
        self._make_node = make_node
        self.disk = Disk(clock, rng)
        self.files = UnitFiles(name)
        self.locks = LockClients(clock, self._feed)
        self.behaviours: dict[UnitName, Behaviour] = {}
        self.disks: dict[UnitName, events.DiskSeen] = {}
        """What synod-disks.service sees. A mount that is not listed has no block device."""
        self.data: dict[UnitName, Data] = {}
        """What it finds for the services whose files point to data. Set this before their annotations."""
        self.storage = Storage(name, self.disks)
        self.failing_checks: dict[UnitName, None] = {}
        """The units whose NodeCheck=, or whose first HealthCheck=, fails on this machine."""
        self.counts_checks = True
        """Whether HealthCheckRise= and HealthCheckThreshold= apply. Otherwise each run gives a result."""
        self._checking: dict[UnitName, object] = {}
        """For each such unit that is active, what identifies its present run."""
        self.enabled: list[UnitName] = []
        self.run: dict[str, int] = {}
        self.news_usec = NEWS_USEC
        self.journal: list[tuple[int, str, UnitName | None, MessageId | None]] = []
        self.planted: tuple[type[Exception], ...] = ()
        """The errors that a test has planted. Any other ends the run, even if the engine has confined it."""
        self.founders: tuple[NodeName, ...] = ()
        self.members: dict[NodeName, RequestedRole] = {}
        """The members of which this node was told when it joined."""
        self.is_member = False
        """Whether there is a /etc/synod/member, so that the agent starts."""
        self.is_on = False
        self.agent: Agent | None = None
        self.boots = 0
        self._agents = 0
        self.is_agent_wanted = True
        self.growth_bytes_min = GROWTH_BYTES_MIN
        self.units_max, self.turn_usec = UNITS_MAX, 0
        """By how much the log grows between two snapshots."""
        self.leases: tuple[int, ...] = (LEASE_USEC,)
        """The values of LeaseSec=, in microseconds. Successive agents cycle through them."""
        self.is_going_down = False
        self.is_reexecuting = False
        """Whether PID 1 is re-executing, so that it accepts no calls and sends no signals."""
        self.bus_error: BusError | None = None
        """How the agent's calls to PID 1 fail at present."""
        self.is_crash_looping = False
        """Whether a fault is killing the agent repeatedly."""
        self.incarnation = ""
        """The incarnation that the agent last wrote, if the node was fenced since it booted."""
        self.hardware = str(name)
        self.ended = ""
        """The incarnation whose clean shutdown the disk records."""
        self.is_forged = False
        """Whether a test forges the agent's files. The checkers then ignore this machine's processes."""
        self.devices: dict[NodeName, str] = {}
        """How each fence device of this machine behaves: works, fails, hangs, unreachable or falls-back.

        A fence agent keeps trying to reach an unreachable device, until its timeout. A device that falls
        back has two levels: the first fails, and the second switches unless the request was withdrawn.
        """
        self.fence_delays: dict[NodeName, int] = {}
        """DelaySec= for the targets that have one, in microseconds."""
        self.fence_usec = 0
        """The time that these devices take to switch; 0 for a random time."""
        self.fence_timeout_usec: int = FENCE_TIMEOUT_USEC
        """Their TimeoutSec=, in microseconds."""
        self.switch_off: Callable[[NodeName, str], None] = lambda _, __: None
        """Powers off the target of a working fence device."""
        self.has_power: Callable[[NodeName], bool] = lambda _: True
        """What a working fence device reports of its target."""
        self.ask_service: Callable[[Ask | CancelRequests], None] = lambda _: None
        self.send_to_site: Callable[[effects.SendToSite], None] = lambda _: None
        self.log_closed: Callable[[effects.LogClosed], None] = lambda _: None
        self.read_timer: Callable[[UnitName], events.TimerRead] = lambda unit: events.TimerRead(
            unit=unit, service=unit.removesuffix("timer") + "service"
        )
        """By default a timer never elapses."""
        self.stamps: dict[UnitName, int] = {}
        self.hardware_read = events.HardwareRead(timeout_usec=Usec(0))
        self.paused_until = 0
        """For a virtual machine: the end of its last pause."""
        self.watchdog = self._new_watchdog()
        self.ticket_watchdog = self._new_watchdog()
        """The second deadline of the same process."""
        self.services = self._new_services()

    def drift(self, clock: Clock, ppm: int, offset_usec: int = 0) -> None:
        """Let the machine's clock run faster or slower than the world's, before it is switched on."""
        self.clock = DriftingClock(clock, ppm, offset_usec)
        self.disk = Disk(self.clock, self.rng)

    @property
    def specs(self) -> dict[UnitName, UnitSpec]:
        """The annotations in effect."""
        return self.files.specs

    @property
    def boot(self) -> str:
        """Incarnation of the machine."""
        stem = f"{self.name}-boot{self.boots}"
        return self.incarnation if self.incarnation.partition("+")[0] == stem else stem

    # Power

    def power_on(self) -> None:
        """Boot the machine: start PID 1, and then the agent and the enabled units."""
        assert not self.is_on, f"{self.name} is on"
        self.is_on = True
        self.boots += 1
        self._agents = 0
        self.run.clear()
        self._checking.clear()
        self.bus_error = None
        self.services, self.watchdog = self._new_services(), self._new_watchdog()
        self.ticket_watchdog = self._new_watchdog()
        self.is_agent_wanted, self.is_going_down, self.is_reexecuting = True, False, False
        services, delay = self.services, self.rng.between(20, 300) * USEC_PER_MSEC
        self.start_agent_later(delay)
        self.clock.after(self.rng.between(20, 300) * USEC_PER_MSEC, lambda: self._boot_units(services))

    def _new_services(self) -> ServiceManager:
        return ServiceManager(self.clock, self.files, self.behaviours, self)

    def _new_watchdog(self) -> Watchdog:
        boot = self.boots

        def fire() -> None:
            if self.boots == boot and self.is_on:
                self._watch.fired(self)
                self.reset()

        return Watchdog(self.clock, self.rng, fire)

    def _boot_units(self, services: ServiceManager) -> None:
        if services is self.services and self.is_on:
            # A node that is not a member yet has no drop-ins, so none of its units waits for the cluster.
            known = [unit for unit in self.enabled if self.files.get(unit) is not None]
            units = known if self.is_member else []
            services.boot(units, lambda _: self._boot_over(services))

    def _boot_over(self, services: ServiceManager) -> None:
        if services is self.services and self.is_on:
            self.run["booted"] = 0
            if self.agent is not None:
                self.agent.step(events.BootOver())

    def power_cut(self) -> None:
        """Lose power."""
        if self.is_on:
            self.is_on = False
            self.services.die()
            self._end_agent(is_silent=True)
            self.locks.close_all()

    def shut_down(
        self, *, is_reboot: bool, done: Callable[[], None] = lambda: None, others: int = 0, tail: int = 0
    ) -> None:
        """Power off or reboot in order, as systemctl does.

        The units outside the cluster take ``others`` microseconds to stop. After them and the agent, the
        machine runs for ``tail`` microseconds more.
        """
        if not self.is_on:
            return
        services, self.is_going_down = self.services, True
        others_end = self.clock.now + others

        # Not a decorator: mypyc (make soak) loses a decorated inner function that a lambda names.
        def in_this_boot(action: Callable[[], None]) -> Callable[[], None]:
            return lambda: action() if services is self.services and self.is_on else None

        def down() -> None:
            self.is_agent_wanted = False
            if self.agent is not None:
                self.agent.stop(in_this_boot(off))
                self._time_out_stop(self.agent, AGENT_STOP_USEC, in_this_boot(off))
            else:
                off()

        def off() -> None:
            if self.agent is not None and self.agent.node.has_ended:
                self.ended = self.boot
            self._end_agent(is_silent=False)
            rest = max(others_end - self.clock.now, 0) + tail
            self.clock.after(rest, in_this_boot(cut)) if rest else cut()

        def cut() -> None:
            self.power_cut()
            done()
            if is_reboot:
                self.power_on_later(USEC_PER_SEC)

        self._feed(events.ShutdownBegun())
        if others:
            self._feed(events.JobsListed(has_others=True))
            self.clock.after(others, lambda: self._feed(events.JobsListed(has_others=False)))
        self.clock.after(self.rng.below(60) * USEC_PER_MSEC, lambda: services.shut_down(in_this_boot(down)))

    def _time_out_stop(self, agent: Agent, delay: int, action: Callable[[], None]) -> None:
        """Run ``action`` when the timeout of the agent's stop has passed, with all its extensions."""

        def check() -> None:
            self._time_out_stop(agent, agent.stop_extended_until - self.clock.now, action)

        if delay > 0:
            self.clock.after(delay, check)
        else:
            action()

    # Clones

    def clone(self, clock: Clock, watch: Watch) -> "Machine":
        """Return other hardware, switched off, with a copy of this machine's disk and with its address.

        This machine keeps running under ``watch``, but reaches no peer or device, and starts no new agent.
        """
        rng = self.rng.fork("clone", self.boots)
        clone = Machine(self.name, clock, rng, self._network, self._watch, self._make_node)
        clone.disk.stored = Stored(self.disk.stored.durable)
        clone.files.load(self.specs)
        clone.behaviours.update({unit: copy(behaviour) for unit, behaviour in self.behaviours.items()})
        clone.hardware, clone.boots, clone.ended = f"{self.hardware}'", self.boots, self.ended
        clone.enabled, clone.founders, clone.leases = self.enabled, self.founders, self.leases
        clone.is_member, clone.growth_bytes_min = self.is_member, self.growth_bytes_min
        clone.devices, clone.switch_off, clone.members = self.devices, self.switch_off, self.members
        clone.has_power, clone.units_max, clone.turn_usec = self.has_power, self.units_max, self.turn_usec
        clone.planted = self.planted
        self._network, self._watch, self.devices, self.is_member = Network(clock, rng), watch, {}, False
        if self.agent is not None:
            self.agent.rewire(self._network)
        return clone

    # The agent

    def start_agent_later(self, delay: int) -> None:
        """Start the agent, if it should run and does not."""
        boot = self.boots

        def start() -> None:
            is_due = self.is_on and self.boots == boot and self.is_member and self.is_agent_wanted
            if is_due and self.agent is None:
                self.start_agent()

        self.clock.after(delay, lambda: self.services.when_awake(start))

    def start_agent(self) -> None:
        """Start the agent from the durable log and the files in /run/synod."""
        assert self.agent is None
        self._agents += 1
        node = self._make_node(
            name=self.name,
            boot=self.boot,
            agent=self._agents,
            log_core=Raft(
                name=self.name,
                entropy=self.rng.fork("node", self.boots, self._agents),
                durable=self.disk.stored.durable,
                initial=Configuration.of(voters=self.founders),
                tail_bytes=self.growth_bytes_min,
            ),
            origin=Origin(hardware=self.hardware, ended=self.ended),
            is_booting="booted" not in self.run,
            gates=gates_of(self.run),
            up_files=units_below(self.run, UP),
            stops=units_below(self.run, STOP),
            saved_states=saved_states_of(self.run),
            watchdog_deadline=self.watchdog.deadline,
            lease=LeaseTiming(asked=Usec(self.leases[(self.boots + self._agents) % len(self.leases)])),
            growth_bytes_min=self.growth_bytes_min,
            units_max=self.units_max,
            members=self.members,
        )
        node.resume_locks(self.locks.records)
        self.agent = Agent(self, node, self.clock, self.rng, self._network)
        self.agent.start()
        self._begin_checks(self.specs)
        if self.is_going_down and self.agent is not None:
            self.agent.step(events.ShutdownBegun())

    def _feed(self, event: events.Event) -> None:
        if self.agent is not None:
            self.agent.step(event)

    def kill_agent(self) -> None:
        """Kill -9 the agent; PID 1 starts it again."""
        if self.agent is not None:
            self._end_agent(is_silent=False)
            self.start_agent_later(RETRY_USEC + self.rng.between(50, 300) * USEC_PER_MSEC)

    def freeze_agent(self, span: int) -> None:
        """Freeze the agent for ``span`` microseconds. PID 1 restarts it if the span reaches its timeout."""
        agent = self.agent
        if agent is None:
            return
        agent.freeze()
        hang = agent.node.lease.timing.hang if agent.node.view.is_registered else HANG_USEC_MAX

        def go_on() -> None:
            if self.agent is agent and span < hang:
                agent.thaw()
            elif self.agent is agent:
                self.kill_agent()

        self.clock.after(min(span, hang), go_on)

    def stop_agent(self, done: Callable[[], None] = lambda: None, *, is_restart: bool = False) -> None:
        """Stop or restart the agent as systemctl does."""
        agent = self.agent
        if agent is None:
            return
        self.is_agent_wanted = is_restart

        def stopped() -> None:
            if self.agent is agent:
                self._end_agent(is_silent=False)
                self.start_agent_later(RETRY_USEC)  # a waiter may have requested it meanwhile
            done()

        agent.stop(stopped, is_final=not is_restart)

    def _end_agent(self, *, is_silent: bool) -> None:
        agent, self.agent = self.agent, None
        if agent is not None:
            for waiter in agent.end(is_silent=is_silent):
                self._ask_later(waiter)

    def left(self) -> None:
        """Leave the cluster: end the agent after its last messages are sent, and erase the disk."""
        self.is_member = False
        agent = self.agent

        def forget() -> None:
            if self.agent is agent and agent is not None:
                self._end_agent(is_silent=False)
            self.disk.wipe()
            self.founders = ()

        self.clock.after(2 * USEC_PER_MSEC, forget)

    def reload(self, specs: dict[UnitName, UnitSpec]) -> None:
        """Change the annotations and run systemctl daemon-reload."""
        self.files.load(specs)
        self.services.reload()
        if self.agent is not None:
            self.agent.load_specs()
        self._begin_checks(self.specs)

    def _begin_checks(self, units: Iterable[UnitName]) -> None:
        """Run the NodeCheck= or the first checks of the active units, as synod-monitor.service does."""
        for unit in units:
            if (
                (spec := self.specs.get(unit))
                and (spec.node_check or spec.health_check)
                and unit not in self._checking
            ):
                run = self._checking[unit] = object()
                first = partial(self._check_first, unit, run, self.clock.now)
                self.clock.after(
                    CHECK_START_USEC, partial(self._check, unit, run, 0) if spec.node_check else first
                )

    def _check_first(self, unit: UnitName, run: object, begun: int) -> None:
        """Run a check if the agent waits for its first success."""
        if self._checking.get(unit) is not run:
            return
        view = self.agent.node.view if self.agent is not None else None
        if (
            self.agent is None
            or view is None
            or self.services.show(unit).is_down
            or (view.is_current and view.are_units_read and view.is_ready(unit))
        ):
            del self._checking[unit]
            return
        if unit not in self.failing_checks:
            self.agent.ask(HealthCheckPassed(unit=unit), lambda _, __: None)
        else:
            self.agent.ask(NoteCheckError(unit=unit, error=""), lambda _, __: None)
            if self.clock.now >= begun + (self.services.behaviour(unit).timeout_usec or START_TIMEOUT_USEC):
                self.agent.ask(HealthCheckFailed(unit=unit, reason="exit status 1"), lambda _, __: None)
        self.clock.after(USEC_PER_SEC, partial(self._check_first, unit, run, begun))

    def _check(self, unit: UnitName, run: object, streak: int) -> None:
        """Run a check once. ``streak`` counts the successes in a row, or if it is negative the failures."""
        spec = self.specs.get(unit)
        if self._checking.get(unit) is not run:
            return
        if not (
            self.is_on and spec and spec.node_check and spec.health_check and self.services.show(unit).is_up
        ):
            del self._checking[unit]
            return
        streak = min(streak, 0) - 1 if unit in self.failing_checks else max(streak, 0) + 1
        if self.agent is None:
            streak = 0
        elif streak >= spec.health_rise or -streak >= spec.health_threshold or not self.counts_checks:
            self.agent.ask(NodeChecked(unit=unit, has_passed=streak > 0), lambda _, __: None)
        if spec.has_checks_on:
            self.clock.after(spec.health_interval_usec, partial(self._check, unit, run, streak))

    def set_disk(self, seen: events.DiskSeen) -> None:
        """Change the device of a mount, or the result of its I/O check."""
        self.disks[seen.disk.unit] = replace(seen, has_just_failed=False)
        if self.agent is not None:
            self.storage.devices_changed()
            self.agent.bus.report_disks(seen)
        self.services.set_device(seen.disk.unit, is_present=not seen.disk.is_missing)

    def reexecute(self, span: int) -> None:
        """Run systemctl daemon-reexec, which makes PID 1 unavailable for ``span`` microseconds."""
        if self.is_reexecuting:
            return
        self.is_reexecuting, services = True, self.services
        if self.agent is not None:
            self.agent.bus.disconnected()

        def back() -> None:
            if services is not self.services or not self.is_on:
                return
            self.is_reexecuting = False
            if self.agent is not None:
                self.agent.reconnected()

        self.clock.after(span, back)

    def fail_bus(self, error: BusError, span: int) -> None:
        """Let the agent's calls to PID 1 fail for ``span`` microseconds. Signals still arrive.

        The calls also fail on PID 1's private socket, so the agent cannot bypass the fault.
        """
        if self.bus_error is not None:
            return
        self.bus_error, services = error, self.services

        def back() -> None:
            if services is self.services:
                self.bus_error = None

        def check() -> None:
            if services is self.services and self.is_on and not services.is_hung:
                self._feed(events.ManagerChecked(is_answering=self.bus_error is None))
                if self.bus_error is not None:
                    self.clock.after(MANAGER_CHECK_USEC, check)

        self.clock.after(span, back)
        if span > MANAGER_CHECK_USEC:
            self.clock.after(MANAGER_CHECK_USEC, check)

    def hang_manager(self, span: int, *, is_reloading: bool = False) -> None:
        """Let PID 1 stand still for ``span`` microseconds. It executes the agent's calls afterwards."""
        services, until = self.services, self.clock.now + span
        if services.is_hung or self.bus_error is not None:
            return
        services.hang()
        self.bus_error = BusError.NO_REPLY

        def check() -> None:
            if services is not self.services or not self.is_on:
                return
            if until <= self.clock.now:
                self.bus_error = None
                services.resume()
            else:
                self.clock.after(min(MANAGER_CHECK_USEC, until - self.clock.now), check)
            self._feed(events.ManagerChecked(is_answering=not services.is_hung, is_reloading=is_reloading))

        self.clock.after(min(self.rng.below(MANAGER_CHECK_USEC), span), check)

    def free_mount(self, mount: UnitName, done: Callable[[], None]) -> None:
        """Run synod-mount-users@, which outlives the agent that has started it."""
        services = self.services

        def step(action: Callable[[], None], delay: int = 0) -> None:
            delay += self.rng.between(20, 100) * USEC_PER_MSEC
            self.clock.after(delay, lambda: action() if services is self.services and self.is_on else None)

        def search() -> None:
            is_held, is_down = services.resources.is_held(mount), services.show(mount).is_down
            if is_held and self.agent is not None:
                request = MountBusy(unit=mount, users="a container")
                self.agent.ask(request, lambda status, _: end_holder() if is_down and not status else None)
            step(check, services.behaviour(mount).holder_usec if is_held else 0)

        def end_holder() -> None:
            if services.behaviour(mount).is_holder_killable:
                assert services.show(mount).is_down, f"the users of {mount} are killed after a new start"
                services.resources.clean_up(mount)

        def check() -> None:
            if services.show(mount).is_down:
                services.resources.check_mount(mount)
            done()

        step(search)

    def confirm_stopped(self, unit: UnitName) -> None:
        """Stop the resource of a unit that is down by hand, and run ``synodctl reset-failed --force``."""
        self.services.resources.clean_up(unit)
        self.services.reset_failed(unit)
        self.services.resources.override(unit)

    def mask(self, unit: UnitName) -> None:
        """Mask a unit, as systemctl does. The agent is not notified until it next reads the annotations."""
        self.files.mask(unit)
        self.services.reload()

    # The interface for the agent and PID 1

    def step(self, agent: Agent, event: events.Event) -> tuple[effects.Effect, ...]:
        """Pass an event to the node, and notify the observers."""
        assert agent is self.agent
        asked, error = self._watch.step(self, event), agent.node.view.defects.last_error
        if error is not None and not isinstance(error, self.planted):
            raise error
        return asked

    def note(self, report: effects.Report) -> None:
        """Write a journal record."""
        self.journal.append((self.clock.now, report.text, report.unit, report.message_id))

    def exists(self, path: str) -> bool:
        """Whether a file below /run/synod exists."""
        return path in self.run

    def changed(self, unit: UnitName) -> None:
        """Forward PID 1's signal that a unit has changed to the agent."""
        if self.agent is not None:
            self.agent.bus.signal(unit)

    def job_new(self, unit: UnitName) -> None:
        """Forward the signal JobNew to the agent."""
        if self.agent is not None:
            self.agent.bus.job_new(unit)

    def job_removed(self, unit: UnitName, result: str) -> None:
        """Forward the signal JobRemoved to the agent."""
        if self.agent is not None:
            self.agent.bus.job_removed(unit, result)

    def moved(self, unit: UnitName, old: str, new: str) -> None:
        """Forward a change of ActiveState to the observers."""
        self._watch.moved(self, unit, old, new)
        if new == "active":
            self._checking.pop(unit, None)
            self._begin_checks([unit])

    def populated(self, unit: UnitName, *, is_populated: bool) -> None:
        """Notify the observers that a unit's first process has started or its last process has ended."""
        self._watch.populated(self, unit, is_populated=is_populated)

    # The watchdog

    def set_watchdog(self, until: Usec | None) -> None:
        """Write the watchdog's deadline, and notify the observers."""
        self.watchdog.set_deadline(until)
        if until is None:
            self._watch.disarmed(self)

    def set_watchdog_running(self, *, is_running: bool) -> None:
        """Freeze the watchdog's process, or let it continue. The agent notices that immediately."""
        self._set_watchdog_process(is_running=is_running)
        if self.agent is not None:
            self.agent.step(events.WatchdogChecked(is_running=is_running))

    def _set_watchdog_process(self, *, is_running: bool) -> None:
        self.watchdog.set_running(is_running=is_running)
        self.ticket_watchdog.set_running(is_running=is_running)

    def set_hardware_watchdog(self, timeout: int) -> None:
        """Change RuntimeWatchdogSec=, in microseconds. The agent notices that immediately."""
        self.hardware_read = replace(self.hardware_read, timeout_usec=Usec(timeout))
        self._feed(self.hardware_read)

    def set_virtual(self) -> None:
        """Make this a virtual machine."""
        self.set_kind(VIRTUAL)

    def set_kind(self, machine: str) -> None:
        """Set ``NodeRow.machine``. By default it is empty, so that the lease is proof for data."""
        self.hardware_read = replace(self.hardware_read, machine=machine)
        self._feed(self.hardware_read)

    @property
    def hardware_watchdog_usec(self) -> Usec:
        """The timeout of the hardware watchdog that PID 1 pings, or 0."""
        return self.hardware_read.timeout_usec

    def hang_kernel(self, span: int, *, is_pause: bool = False) -> None:
        """Run neither the agent nor the watchdog's process for ``span`` microseconds.

        The units keep their processes, and jobs that have begun still end. A hardware watchdog resets the
        machine as late as a real device may: at the second expiry of its timer. The pause of a guest
        stops that device too.
        """
        agent, watchdog = self.agent, self.watchdog
        if agent is None or agent.is_frozen or not watchdog.is_running:
            return
        agent.freeze()
        self._set_watchdog_process(is_running=False)
        lasts = span if is_pause else min(span, 2 * self.hardware_watchdog_usec or span)
        self.paused_until = self.clock.now + span if is_pause else self.paused_until

        def end() -> None:
            if self.watchdog is not watchdog or not self.is_on:
                return
            if lasts < span:
                self.reset()
            elif self.agent is agent:
                self._set_watchdog_process(is_running=True)
                agent.thaw()
            else:
                self.set_watchdog_running(is_running=True)

        self.clock.after(lasts, end)

    def reset(self) -> None:
        """Reset the machine, as the watchdog or reboot --force --force does. It boots a second later."""
        if self.is_on:
            self._end_agent(is_silent=self.rng.chance(0.5))
            self.power_cut()
            self.power_on_later(USEC_PER_SEC)

    def power_on_later(self, delay: int) -> None:
        """Power on after a delay, unless the machine is on by then."""
        self.clock.after(delay, lambda: None if self.is_on else self.power_on())

    def opened(self, unit: UnitName) -> None:
        """Notify the observers that a gate was opened."""
        self._watch.opened(self, unit)

    # Waiters

    def ask(self, waiter: Waiter) -> None:
        """Let a waiter connect to the agent. Gates and awaits pull in the agent, so they also start it."""
        if waiter.verb in ("place", "want") and self.is_member and not self.is_agent_wanted:
            self.is_agent_wanted = True
            self.start_agent_later(self.rng.between(50, 300) * USEC_PER_MSEC)
        self._ask_later(waiter, self.rng.between(1, 5) * USEC_PER_MSEC, self.clock.now)

    def hang_up(self, waiter: Waiter) -> None:
        """Note that PID 1 killed a waiter."""
        if self.agent is not None:
            self.agent.hang_up(waiter)

    def _ask_later(self, waiter: Waiter, delay: int = RETRY_USEC, since: int | None = None) -> None:
        begun = self.clock.now if since is None else since

        def call() -> None:
            if not waiter.is_alive or not self.is_on:
                return
            has_timed_out = "booted" not in self.run and self.clock.now - begun >= BOOT_TIMEOUT_USEC
            if self.agent is not None:
                self.agent.serve(waiter, self._exited)
            elif not self.is_member or (waiter.verb in ("place", "want") and has_timed_out):
                self._exited(waiter, 0, "there is no agent")
            elif self.is_going_down and self.clock.now - begun >= LOOK_USEC and not self.is_agent_wanted:
                self.is_agent_wanted = True
                self.start_agent_later(self.rng.between(50, 300) * USEC_PER_MSEC)
                self._ask_later(waiter, RETRY_USEC, begun)
            else:
                self._ask_later(waiter, RETRY_USEC, begun)

        self.clock.after(delay, call)

    def _exited(self, waiter: Waiter, status: int, text: str) -> None:
        if waiter.is_alive and self.is_on:
            if text:
                self.journal.append((self.clock.now, text, waiter.unit, None))
            services = self.services
            services.when_awake(lambda: services.exited(waiter, status))
