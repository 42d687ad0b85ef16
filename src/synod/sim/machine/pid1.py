# SPDX-License-Identifier: LGPL-2.1-or-later
"""A model of a node's PID 1, with units that take time, fail, crash, restart and stop in order.

It models units, jobs, conditions, waiters and control groups, and knows nothing of the cluster. It omits
the interval of start limits, job modes other than replace, and job timeouts except as an injected fault. All
units behave like a target, a oneshot service or a notify service.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from synod.base.ids import UnitName
from synod.model.stop_origin import OriginKind, StopOrigin
from synod.model.unit_state import (
    DOWN_STATES,
    SHUTDOWN,
    LocalUnit,
    is_address,
    is_checked,
    is_mount,
    ocf_stop_of,
)
from synod.sim.clock import Timekeeper
from synod.sim.machine.pid1_jobs import (
    Job,
    Listener,
    blockers,
    is_conflicting,
    merge,
    origin_in,
    outcome,
    transaction,
)
from synod.sim.machine.pid1_state import Environment, Unit, Waiter
from synod.sim.machine.resources import Resources
from synod.sim.machine.unit_files import Behaviour, UnitFile, UnitFiles, is_helper

_UP: Final = ("active", "activating")


class ServiceManager:
    """One boot of PID 1."""

    def __init__(
        self, clock: Timekeeper, files: UnitFiles, behaviours: dict[UnitName, Behaviour], around: Environment
    ) -> None:
        self._clock = clock
        self._files = files
        self._behaviours = behaviours
        self._around = around
        self.resources: Final = Resources()
        self._units: dict[UnitName, Unit] = {}
        self._jobs: dict[UnitName, Job] = {}
        self._bound: dict[UnitName, UnitName] = {}
        """Units that have to stop because a unit in their BindsTo= has stopped without a job."""
        self._has_bindings = False
        """Whether any unit has had BindsTo=. If not, no change of a unit needs a search of all others."""
        self.last_jobs: Final[dict[UnitName, Job]] = {}
        """The last job of each unit, even if it has ended."""
        self._is_settling = self._is_dead = False
        self._powered_down: Callable[[], None] | None = None
        self._backlog: list[Callable[[], None]] | None = None
        """What PID 1 does when it continues; None unless it hangs."""

    # Queries

    def show(self, unit: UnitName) -> LocalUnit:
        """Return a unit as D-Bus would show it."""
        known = self._units.get(unit)
        if known is None:
            load = "loaded" if self._files.get(unit) is not None else "not-found"
            return LocalUnit(
                unit=unit, load=load, is_batch=unit in self._behaviours and self._behaviours[unit].is_brief
            )
        shown = known.show(self.job_of(unit))
        return replace(shown, load="masked") if unit in self._files.masked else shown

    def is_active(self, unit: UnitName) -> bool:
        """Whether a unit is active. The checkers ask every machine, and show() takes much longer."""
        known = self._units.get(unit)
        return known is not None and known.active == "active"

    def is_populated(self, unit: UnitName) -> bool:
        """Whether a unit has a process."""
        known = self._units.get(unit)
        return known is not None and known.is_populated

    def started_at(self, name: UnitName) -> int:
        """Return when a loaded unit was last started, on the machine's clock."""
        return self._units[name].started_at

    def is_in_use(self, unit: UnitName) -> bool:
        """Whether a unit has a process, or its resource is still held."""
        return self.is_populated(unit) or (self.resources.is_held(unit) and not self._is_dead)

    def behaviour(self, unit: UnitName) -> Behaviour:
        """Return how a unit behaves on this node."""
        return self._unit(unit).behaviour

    def runs(self, unit: UnitName) -> int:
        """Return how often a unit's process was started in this boot."""
        known = self._units.get(unit)
        return known.runs if known is not None else 0

    def reloads(self, unit: UnitName) -> int:
        """Return how often a unit was reloaded in this boot."""
        return self._unit(unit).reloads

    def loaded(self) -> tuple[UnitName, ...]:
        """List the units that were ever used in this boot, and all annotated ones."""
        return tuple(dict.fromkeys((*self._files.specs, *self._units)))

    def job_of(self, unit: UnitName) -> str:
        """Return the type of a unit's job, empty when there is none."""
        return self._jobs[unit].verb if unit in self._jobs else ""

    def stop_origin(self, unit: UnitName) -> StopOrigin | None:
        """Return the origin of a unit's last job, if that is a stop job which no request has named."""
        job = self.last_jobs.get(unit)
        is_canceled = self.is_active(unit) and unit not in self._jobs
        return None if job is None or is_canceled or job.is_named else job.origin

    def is_busy(self) -> bool:
        """Whether any job is queued or running, except Synod's own and those waiting for the cluster."""
        waiting = {
            unit.waiter.subject
            for unit in self._units.values()
            if unit.waiter is not None and unit.waiter.verb in ("place", "want")
        }
        return any(not is_helper(name) and name not in waiting for name in self._jobs)

    # Requests

    def run(self, verb: str, unit: UnitName, listener: Listener, *, is_by_user: bool = True) -> None:
        """Enqueue a job in mode replace. The result is ``error`` for an unknown unit or in a shutdown."""
        is_startable = self._files.get(unit) is not None and self._powered_down is None
        is_refused = unit in self._behaviours and self._behaviours[unit].refused_job == verb
        if is_refused or (not is_startable and (verb != "stop" or not self._is_loaded(unit))):
            listener("error")
        elif verb == "reload":
            listener(self._unit(unit).reload(self._around, self._clock.now))
        elif verb == "cancel":
            self._finish(self._jobs[unit], "canceled")
            self._settle()
            listener("done")
        else:
            is_merged = verb == self.job_of(unit)
            self._transact({unit: verb})
            job = self._jobs[unit]
            if verb == "stop" and is_by_user:
                job.is_named, job.is_by_user = is_merged, job.is_by_user or not is_merged
            job.listeners.append(listener)
            self._settle()

    def stopped_with(self, unit: UnitName) -> list[UnitName]:
        """List the other units that a stop job would stop now, like the reply to EnqueueUnitJob()."""
        plan = transaction({unit: "stop"}, self._files, lambda name: self.show(name).active, self._jobs)
        return [name for name in plan if name != unit]

    def _is_loaded(self, unit: UnitName) -> bool:
        """Whether a unit exists. A loaded unit remains after its file was removed."""
        return self._files.get(unit) is not None or unit in self._units

    def boot(self, units: list[UnitName], listener: Listener) -> None:
        """Start the enabled units in a single transaction, and call ``listener`` after their last job."""
        left = dict.fromkeys((SHUTDOWN, *units), "start")

        def done(unit: UnitName) -> None:
            left.pop(unit, None)
            if not left:
                listener("done")

        self._enqueue(dict(left), *(lambda _, unit=unit: done(unit) for unit in list(left)))

    def isolate(self, target: UnitName) -> None:
        """Isolate a target that pulls nothing in: stop all units but Synod's own."""
        busy = (
            name
            for name, unit in self._units.items()
            if unit.active not in DOWN_STATES or name in self._jobs
        )
        cause = StopOrigin(kind=OriginKind.ISOLATED, source=target)
        self._transact({name: "stop" for name in busy if not is_helper(name)}, cause)
        self._settle()

    def set_active(self, unit: UnitName) -> None:
        """Make a unit active without a job or a signal, as if it had started before the simulation began."""
        known = self._unit(unit)
        known.active, known.is_populated = "active", not is_helper(unit)
        known.sub = "running" if known.is_populated else "active"

    def shut_down(self, listener: Callable[[], None]) -> None:
        """Stop everything in order; nothing is started any more."""
        self._powered_down = listener
        starts = {name: job for name, job in self._jobs.items() if job.verb != "stop"}
        for job in starts.values():
            self._finish(job, "canceled", is_recursive=False)
        for name, unit in list(self._units.items()):
            # A stop that replaces a start job propagates through PartOf=. The stop of an idle unit does not.
            is_spared = unit.file.outlives_shutdown and starts.keys().isdisjoint(unit.file.part_of)
            if unit.active not in DOWN_STATES and not is_spared:
                self._install(name, "stop")
        self._settle()

    def die(self) -> None:
        """Lose power: end all processes, and cancel all timers of this boot."""
        self._is_dead = True
        for name, unit in list(self._units.items()):
            unit.life += 1
            if unit.waiter is not None:
                unit.waiter.is_alive = False
            self._populate(name, is_populated=False)

    @property
    def is_hung(self) -> bool:
        """Whether PID 1 stands still."""
        return self._backlog is not None

    def hang(self) -> None:
        """Stand still: run no job and no timer. Processes keep running, and may still crash."""
        self._backlog = self._backlog or []

    def resume(self) -> None:
        """Continue after hang()."""
        backlog, self._backlog = self._backlog or [], None
        for action in backlog:
            self.when_awake(action)
        self._settle()

    def when_awake(self, action: Callable[[], None]) -> None:
        """Run an action of PID 1 now, or when it continues."""
        if self._backlog is None:
            action()
        else:
            self._backlog.append(action)

    def crash(self, unit: UnitName) -> None:
        """Let a service's main process die, if it runs."""
        known = self._unit(unit)
        if known.active == "active" and known.is_populated:
            self._fail(unit)
            self._settle()

    def finish(self, unit: UnitName) -> None:
        """Let a service's main process exit with status 0, if it runs."""
        if self._unit(unit).active == "active":
            self._end_processes(unit)
            self._move(unit, "inactive", "dead")
            self._settle()

    def set_device(self, mount: UnitName, *, is_present: bool) -> None:
        """Add or remove the device of a mount. PID 1 stops a mount that loses its device."""
        known = self._unit(mount)
        known.behaviour.has_device = is_present
        if not is_present and known.active == "active":
            device = UnitName(f"dev-{mount.removesuffix('.mount')}.device")
            self._transact({mount: "stop"}, StopOrigin(kind=OriginKind.ENDED, source=device))
        self._settle()

    def has_main_process(self, unit: UnitName) -> bool:
        """Whether the main process of a unit's last run is alive."""
        known = self._units.get(unit)
        return known is not None and known.is_populated and known.has_invocation_link

    def kill(self, unit: UnitName) -> None:
        """Kill a service that consists of nothing but processes. A lingering process does not end.

        The kernel does that at once, and PID 1 notices it when it is awake.
        """
        known, run = self._unit(unit), self.runs(unit)
        behaviour = known.behaviour
        if (
            not self.has_main_process(unit)
            or behaviour.has_stop_command
            or behaviour.stuck
            or is_mount(unit)
        ):
            return
        self._end_processes(unit)
        if is_address(unit):
            self.resources.ended(unit, behaviour, has_failed=False)

        def notice() -> None:
            if known.runs != run or not known.has_invocation_link or self._is_dead:
                return
            if not is_address(unit) or known.active == "activating":
                self._fail(unit)
            elif known.active == "active":
                self._move(unit, "deactivating", "stop-post")
                self._later(unit, behaviour.stop_usec, lambda: self._stopped(unit))
            self._settle()

        self.when_awake(notice)

    def freeze(self, unit: UnitName) -> bool:
        """Make a service inert, if that is possible, and return whether it is."""
        known = self._unit(unit)
        has_teardown = known.behaviour.has_stop_command or known.behaviour.needs_teardown
        is_plain = not (has_teardown or is_checked(unit) or known.active == "activating")
        if not known.is_inert and known.is_populated and (is_plain or known.behaviour.provides_device):
            known.is_inert = True
            self._around.changed(unit)
        return known.is_inert

    def thaw(self, unit: UnitName, *, kills: bool) -> None:
        """Undo freeze()."""
        known = self._unit(unit)
        if kills and known.is_inert:
            self.kill(unit)
        known.is_inert, overdue, known.overdue = False, known.overdue, []
        self._around.changed(unit)
        for action in overdue:
            self.when_awake(action)

    def is_inert(self, unit: UnitName) -> bool:
        """Whether freeze() is in effect."""
        return unit in self._units and self._units[unit].is_inert

    def reset_failed(self, unit: UnitName) -> None:
        """Make a failed unit inactive, as ``systemctl reset-failed`` does."""
        known = self._unit(unit)
        known.runs_at_reset = known.runs
        if known.active == "failed":
            known.result = "success"
            self._move(unit, "inactive", "dead")
            self._settle()

    def repeat_stop(self, service: UnitName) -> None:
        """Run an instance of synod-ocf-stop@."""
        for name, known in self._units.items():
            if ocf_stop_of(name) == service and known.active in DOWN_STATES:
                self.resources.ended(name, known.behaviour, has_failed=known.behaviour.is_unclean)

    def time_out(self, unit: UnitName) -> None:
        """End a unit's job as JobTimeoutSec= does. The operation that the job has begun continues."""
        self._finish(self._jobs[unit], "timeout")
        self._settle()

    def exited(self, waiter: Waiter, status: int) -> None:
        """Note that a waiter's process ended."""
        known = self._unit(waiter.unit)
        if not waiter.is_alive or known.waiter is not waiter or self._is_dead:
            return
        waiter.is_alive, known.waiter = False, None
        known.result = "success" if status == 0 else "exit-code"
        self._move(waiter.unit, "inactive" if status == 0 else "failed", "dead" if status == 0 else "failed")
        self._settle()

    def reload(self) -> None:
        """Reload the unit files."""
        for name, unit in self._units.items():
            unit.file = self._files.get(name) or unit.file
            self._has_bindings |= bool(unit.file.binds_to)
        self._settle()

    # Transactions

    def _enqueue(self, anchors: dict[UnitName, str], *listeners: Listener) -> None:
        self._transact(anchors)
        for unit, listener in zip(anchors, listeners, strict=True):
            self._jobs[unit].listeners.append(listener)
        self._settle()

    def _transact(self, anchors: dict[UnitName, str], cause: StopOrigin | None = None) -> None:
        parents: dict[UnitName, UnitName] = {}
        plan = transaction(anchors, self._files, lambda name: self._unit(name).active, self._jobs, parents)
        for unit, verb in plan.items():
            self._install(unit, verb, origin_in(plan, parents, unit, cause) if verb == "stop" else None)

    def _install(self, unit: UnitName, verb: str, origin: StopOrigin | None = None) -> None:
        job = self._jobs.get(unit)
        if job is not None and is_conflicting(job.verb, verb):
            self._finish(job, "canceled", is_recursive=False)
            job = None
        if job is None:
            self._jobs[unit] = self.last_jobs[unit] = Job(unit, verb, origin=origin)
            self._around.job_new(unit)
        else:
            merged = merge(job.verb, verb)
            if merged != job.verb:
                job.verb, job.is_running, job.is_put_off = merged, False, False
        self._around.changed(unit)

    def _settle(self) -> None:
        """Run jobs until no job is runnable."""
        if self._is_settling or self._is_dead or self.is_hung:
            return
        self._is_settling = True
        while not self._is_dead:
            job = next((job for job in self._jobs.values() if self._is_runnable(job)), None)
            if job is not None:
                self._perform(job)
            elif not self._stop_bound():
                break
        self._is_settling = False
        if self._powered_down is not None and not self._jobs and not self._is_dead:
            done, self._powered_down = self._powered_down, lambda: None
            done()

    def _is_runnable(self, job: Job) -> bool:
        if job.is_running or job.is_put_off:
            return False
        if job.verb == "start" and not self._unit(job.unit).behaviour.has_device:
            return False
        return next(blockers(self._files, self._jobs, job), None) is None

    def _stop_bound(self) -> bool:
        """Enqueue a stop of one unit whose BindsTo= dependency is down; return whether there was one."""
        for name, unit in self._units.items() if self._bound or self._has_bindings else ():
            ended = self._bound.get(name) if unit.active not in DOWN_STATES else None
            for other in unit.file.binds_to if unit.active == "active" and name not in self._jobs else ():
                if self._unit(other).active in DOWN_STATES and other not in self._jobs:
                    ended = other
            if ended is not None:
                self._bound.pop(name, None)
                self._transact({name: "stop"}, StopOrigin(kind=OriginKind.ENDED, source=ended))
                return True
        self._bound.clear()
        return False

    def _finish(self, job: Job, result: str, *, is_recursive: bool = True) -> None:
        if job.verb == "restart" and result == "done":
            job.verb, job.is_running, job.is_put_off = "start", False, False
            self._around.changed(job.unit)
            return
        if self._jobs.get(job.unit) is not job:
            return
        del self._jobs[job.unit]
        self._around.job_removed(job.unit, result)
        for listener in job.listeners:
            listener(result)
        if result != "done" and is_recursive and job.verb == "start":
            back = self._files.reverse(job.unit)
            for name in (*back.required_by, *back.bound_by):
                if name in self._jobs and self._jobs[name].verb == "start":
                    self._finish(self._jobs[name], "dependency")

    # One job

    def _perform(self, job: Job) -> None:
        job.is_running = True
        if job.verb == "start" and self._unit(job.unit).sub == "auto-restart":
            job.verb = "restart"  # so that the conditions are checked
        result = self._start(job.unit) if job.verb == "start" else self._stop(job.unit)
        if result == "again":
            job.is_running, job.is_put_off = False, True
        elif result:
            self._finish(job, result)

    def _start(self, name: UnitName) -> str:
        unit = self._unit(name)
        if unit.active == "active":
            return "done"
        if unit.active == "deactivating":
            return "again"
        if unit.active == "activating":
            return ""
        subject = self._units.get(unit.file.subject) if unit.file.joins_run else None
        if unit.is_kept(self._around.exists, is_waived=subject is not None and subject.has_invocation_link):
            return "done"
        # Only with After= (systemd's unit_verify_deps()). Without it, both units start concurrently.
        ordered = (other for other in unit.file.binds_to if other in unit.file.after)
        if any(self._unit(other).active != "active" for other in ordered):
            return "dependency"
        if 0 < unit.behaviour.start_limit <= unit.runs - unit.runs_at_reset:
            unit.result = "start-limit-hit"
            self._move(name, "failed", "failed")
            return "failed"
        unit.life, unit.result = unit.life + 1, "success"
        if unit.file.asks_at_start:
            self._move(name, "activating", "start")
            self._wait(name, unit.file.asks_at_start)
        elif is_helper(name):
            self._move(name, "active", "active")
        else:
            self._move(name, "activating", "start")
            unit.runs, unit.started_at = unit.runs + 1, self._clock.now
            self.resources.starting(name, unit.behaviour)
            self._populate(name, is_populated=True)
            self._later(name, unit.behaviour.start_usec, lambda: self._started(name))
        return ""

    def _stop(self, name: UnitName) -> str:
        unit = self._unit(name)
        if unit.active in DOWN_STATES:
            return "done"
        if unit.active == "deactivating":
            return ""
        unit.life += 1
        if unit.waiter is not None:
            self._kill(unit)
        if unit.file.asks_at_stop:
            self._move(name, "deactivating", "stop")
            self._wait(name, unit.file.asks_at_stop)
        elif not unit.is_populated or unit.sub == "auto-restart":
            self._move(name, "inactive", "dead")
        else:
            self._move(name, "deactivating", "stop-sigterm")
            self._later(name, unit.behaviour.stop_usec, lambda: self._stopped(name))
        return ""

    # Processes

    def _started(self, name: UnitName) -> None:
        unit = self._unit(name)
        if unit.behaviour.failures > 0:
            unit.behaviour.failures -= 1
            self._fail(name)
        elif unit.is_over():
            self._end_processes(name)
            self._move(name, "inactive", "dead")
        else:
            self._move(name, "active", "running")

    def _stopped(self, name: UnitName) -> None:
        unit = self._unit(name)
        if unit.behaviour.survives_stop():
            self._move(name, "active", "running")
            return
        self._end_processes(name)
        unit.result = "exit-code" if unit.behaviour.is_unclean else unit.result
        self._move(name, *(("failed", "failed") if unit.behaviour.is_unclean else ("inactive", "dead")))

    def _fail(self, name: UnitName) -> None:
        unit = self._unit(name)
        unit.life, unit.result = unit.life + 1, "exit-code"
        self._end_processes(name)
        is_over = self._powered_down is not None or self.job_of(name) == "stop"
        self._move(name, "failed", "failed")
        if (restart_usec := unit.behaviour.restart_usec) is not None and not is_over:
            self._move(name, "activating", "auto-restart")
            self._later(name, restart_usec, lambda: self._restart(name))

    def _restart(self, name: UnitName) -> None:
        """Restart a failed unit, unless it has a stop job. In that case only a new start brings it back."""
        if self.job_of(name) != "stop":
            self._enqueue({name: "restart"}, lambda _: None)

    def _end_processes(self, name: UnitName) -> None:
        unit = self._unit(name)
        if unit.behaviour.linger_usec:
            run = unit.runs

            def gone() -> None:
                if unit.runs == run and not self._is_dead:
                    self._populate(name, is_populated=False)
                    self._settle()

            self._clock.after(unit.behaviour.linger_usec, gone)
        else:
            self._populate(name, is_populated=False)

    def _populate(self, name: UnitName, *, is_populated: bool) -> None:
        unit = self._unit(name)
        if unit.is_populated != is_populated:
            unit.is_populated, unit.is_inert = is_populated, False
            self._around.populated(name, is_populated=is_populated)
            self._around.changed(name)

    def _wait(self, name: UnitName, verb: str) -> None:
        unit = self._unit(name)
        deadline = self._clock.now + unit.file.timeout_usec
        waiter = unit.waiter = Waiter(name, verb, unit.file.subject, deadline, self._clock.now)
        self._watch(waiter)
        self._around.ask(waiter)

    def _watch(self, waiter: Waiter) -> None:
        def look() -> None:
            if not waiter.is_alive or self._is_dead:
                return
            if waiter.deadline > self._clock.now:
                self._watch(waiter)
                return
            unit = self._unit(waiter.unit)
            self._kill(unit)
            unit.result = "timeout"
            self._move(waiter.unit, "failed", "failed")
            self._settle()

        self._clock.after(waiter.deadline - self._clock.now, lambda: self.when_awake(look))

    def _kill(self, unit: Unit) -> None:
        waiter, unit.waiter = unit.waiter, None
        if waiter is not None and waiter.is_alive:
            waiter.is_alive = False
            self._around.hang_up(waiter)

    def _later(self, name: UnitName, delay: int, action: Callable[[], None]) -> None:
        unit = self._unit(name)
        life = unit.life

        def due() -> None:
            if unit.is_inert:
                unit.overdue.append(due)
            elif unit.life == life and not self._is_dead:
                action()
                self._settle()

        self._clock.after(delay, lambda: self.when_awake(due))

    # States

    def _unit(self, name: UnitName) -> Unit:
        known = self._units.get(name)
        if known is None:
            behaviour = self._behaviours.setdefault(name, Behaviour())
            known = Unit(self._files.get(name) or UnitFile(unit=name), behaviour=behaviour)
            self._units[name] = known
            self._has_bindings |= bool(known.file.binds_to)
        return known

    def _move(self, name: UnitName, active: str, sub: str) -> None:
        """Change a unit's state, and update its job and the units that are bound to it."""
        unit = self._unit(name)
        old, unit.active, unit.sub = unit.active, active, sub
        if active in DOWN_STATES and old not in DOWN_STATES:
            release = self.resources.ended(name, unit.behaviour, has_failed=active == "failed")
            if release is not None:
                self._clock.after(unit.behaviour.leak_usec, release)
        self._around.moved(name, old, active)
        self._around.changed(name)
        job = self._jobs.get(name)
        is_expected = False
        if job is not None:
            job.is_put_off = False
            result, is_expected = outcome(job, active)
            if result:
                self._finish(job, result)
        if not is_expected and old in _UP and active not in _UP:
            self._bound |= dict.fromkeys(self._files.reverse(name).bound_by, name)
