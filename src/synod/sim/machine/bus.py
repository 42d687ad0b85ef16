# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's D-Bus connection to PID 1, modelled on agent.local.unit_monitor and agent.local.jobs.

Updates arrive late but in order. Updates of a starting unit are deferred (synod.host.systemd.watches), so a
short start may produce none. During a daemon-reexec PID 1 answers nothing. A call made during it, or just
before it, has an unknown outcome, and the results of jobs that end meanwhile are missed. When PID 1 is back,
the agent reads all units again. BusError lists the other ways in which a call can fail.
"""

from collections.abc import Callable
from dataclasses import replace
from enum import Enum
from functools import partial
from typing import Final, Protocol

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.protocol import effects, events
from synod.model.data_reports import Data
from synod.model.disks import Disk
from synod.model.spec import UnitSpec
from synod.model.stop_origin import StopOrigin
from synod.model.unit_state import (
    LocalUnit,
    Tally,
    bound_of,
    hold_of,
    is_address,
    may_have_disk,
    mirror_of,
    pending_of,
    subject_of,
    unclear,
    with_parts,
)
from synod.sim.clock import Rng, Timekeeper
from synod.sim.machine.pid1 import ServiceManager
from synod.sim.machine.pid1_jobs import Job
from synod.sim.machine.unit_files import GRANT, UnitFiles

RECHECK_USEC: Final = 50 * USEC_PER_MSEC
"""The interval between two attempts to read a unit."""
RETRY_USEC: Final = 500 * USEC_PER_MSEC
"""The pause after a read that has failed."""
REFRESH_USEC: Final = 2 * USEC_PER_SEC
"""The interval between two checks of the list of units for which this node is responsible."""
START_USEC: Final = 100 * USEC_PER_MSEC
"""How long the updates of a starting unit are deferred."""
FOLLOW_USEC: Final = 100 * USEC_PER_MSEC
"""The interval at which the jobs of a FollowStop effect are listed."""
REPLY_USEC: Final = 1 * USEC_PER_MSEC
"""How long the reply to a call may take."""


class BusError(Enum):
    """The classes of errors in host/systemd/bus.py that say nothing about a unit. Each also fails a read."""

    NOT_DELIVERED = "not delivered"
    """The call was not sent, or the bus could not pass it on."""
    NO_REPLY = "no reply"
    """PID 1 executes the call, but the reply times out or is lost."""
    REFUSED = "refused"
    """The bus or PID 1 refuses the call, for a policy, a limit, or lack of memory."""


class Host(Protocol):
    """The machine of a PID 1."""

    services: ServiceManager
    files: UnitFiles
    news_usec: int
    """The longest delay of an update from PID 1 to the agent; the shortest is a tenth of it."""
    is_reexecuting: bool
    disks: dict[UnitName, events.DiskSeen]
    data: dict[UnitName, Data]
    bus_error: BusError | None
    run: dict[str, int]

    def free_mount(self, mount: UnitName, done: Callable[[], None]) -> None:
        """Run synod-mount-users@."""

    @property
    def specs(self) -> dict[UnitName, UnitSpec]:
        """The annotations in effect."""


class Bus:
    """One agent's connection to PID 1.

    ``later`` schedules an action, which is deferred while the agent is frozen and dropped if it has ended.
    ``feed`` accepts an event at any time. ``tracked_units`` returns the units that the engine tracks.
    """

    def __init__(
        self,
        host: Host,
        clock: Timekeeper,
        rng: Rng,
        later: Callable[[int, Callable[[], None]], None],
        feed: Callable[[events.Event], None],
        tracked_units: Callable[[], tuple[UnitName, ...]],
    ) -> None:
        self._host = host
        self._clock = clock
        self._rng = rng
        self._later = later
        self._feed = feed
        self._list_tracked = tracked_units
        self._tracked_units: tuple[UnitName, ...] = ()
        self._heard_until = 0
        self._called_until = 0
        self._calls: dict[int, tuple[effects.RunJob, int]] = {}
        """Job number -> the request and the time of the call, for the jobs whose result is outstanding."""
        self._signalled: dict[UnitName, None] = {}
        self._put_off: dict[UnitName, int] = {}
        """When units that are starting will be read."""
        self._told: dict[UnitName, LocalUnit | None] = {}
        """The last reported state of each unit; None if its next state is to be reported in any case."""
        self._watched: dict[UnitName, None] = {}
        self._tallies: dict[UnitName, Tally] = {}
        self._runs: dict[UnitName, int] = {}
        """The number of each unit's last run that was read as killable (agent.local.killer)."""
        self._sealed: dict[UnitName, None] = {}
        self._is_reading = False
        self._retried: dict[UnitName | None, None] = {}
        """The units that are read again after an error; None stands for the annotations."""

    # Unit updates

    def begin(self, span: int) -> None:
        """Do the initial read within ``span``: the annotations, and then their units."""
        self._is_reading = span > 0
        if not self._is_reading:
            self.load_specs()
            return
        self._later(span // 2, lambda: self._watch(self._wanted()))
        self._later(span, self._end_reading)

    def _watch(self, units: dict[UnitName, None]) -> None:
        self._watched = units
        for unit in units:
            self.read(unit)

    def _end_reading(self) -> None:
        self._is_reading = False
        self.connected()

    def load_specs(self) -> None:
        """Read the annotations and the units, as at the start and after every daemon-reload."""
        if self._host.is_reexecuting:
            return  # connected() follows
        if self._host.bus_error is not None:
            self._retry(None)
            return
        if self._is_reading:
            self._watch(self._watched)
            return
        self._watched = self._wanted()
        names = dict.fromkeys((*self._host.services.loaded(), *self._tracked_units, *self._told))
        units = [self._look(unit) for unit in names if unit in self._watched]
        specs, errors = tuple(self._host.specs.values()), dict(self._host.files.errors)
        services = self._host.services
        running = [
            unit for unit in services.loaded() if unit in self._watched and services.is_populated(unit)
        ]
        started = {unit: Usec(services.started_at(unit)) for unit in running}
        edited, self._host.files.edited = self._host.files.edited, ()
        self.hear(
            events.SpecsLoaded(
                specs=specs,
                units=tuple(filter(None, units)),
                errors=errors,
                started=started,
                edited=edited,
                services=dict.fromkeys(self._host.data, True),
            )
        )
        self.report_disks()

    def report_disks(self, *changed: events.DiskSeen) -> None:
        """Report as synod-disks.service does, if the node has a mount."""
        known = self._host.disks | {one.disk.unit: one for one in changed}
        mounts = [unit for unit in self._host.specs if may_have_disk(unit)]
        mounts += [unit for unit, one in known.items() if one.part_of]
        if disks := tuple(known.get(unit) or events.DiskSeen(disk=Disk(unit=unit)) for unit in mounts):
            self.hear(events.DisksSeen(disks=disks))

    def watch_data(self, effect: effects.WatchData) -> None:
        """Look at a service once, as synod-disks.service does."""
        if effect.look and (found := self._host.data.get(effect.unit)) is not None:
            self.hear(events.DataSeen(data=found, look=effect.look, is_unreadable=bool(found.fault)))

    def _retry(self, unit: UnitName | None) -> None:
        def again() -> None:
            del self._retried[unit]
            self.load_specs() if unit is None else self.read(unit)

        if unit not in self._retried:
            self._retried[unit] = None
            self._later(RETRY_USEC, again)

    def keep_watch(self) -> None:
        """Periodically start watching the units for which this node is responsible, annotated or not."""
        self._tracked_units = self._list_tracked()
        if any(unit not in self._watched for unit in self._tracked_units):
            self.load_specs()
        self._later(REFRESH_USEC, self.keep_watch)

    def signal(self, unit: UnitName) -> None:
        """Handle PID 1's signal that a unit has changed, by reading the unit a moment later."""
        if unit not in self._watched or self._host.is_reexecuting:
            return
        for owner, parts in self._host.files.parts.items():
            if unit in parts:
                self.glance(owner)
        known, told = self._host.services.show(unit), self._told.get(unit)
        self._tally(unit).changed(known.active, known.sub)
        if told is not None and told.active == "inactive" and known.job:
            self._read_later(unit)
        else:
            self.glance(unit)

    def glance(self, unit: UnitName) -> None:
        """Read a unit in a moment, even if its update was deferred."""
        if unit not in self._watched or unit in self._signalled:
            return
        self._signalled[unit] = None

        def read() -> None:
            del self._signalled[unit]
            self.read(unit)

        self._later(self._rng.below(USEC_PER_MSEC), read)

    def _read_later(self, unit: UnitName) -> None:
        if unit in self._put_off:
            return
        due = self._put_off[unit] = self._clock.now + START_USEC

        def read() -> None:
            if self._put_off.get(unit) == due:
                self.read(unit)

        self._later(START_USEC, read)

    def job_new(self, unit: UnitName) -> None:
        """Report every new job of a gate, regardless of its origin."""
        if unit.startswith("synod-gate@") and not self._host.is_reexecuting:
            self.hear(events.GateQueued(unit=subject_of(unit)))

    def job_removed(self, unit: UnitName, result: str) -> None:
        """Handle JobRemoved. Report a job that timed out or was cancelled, by any cause."""
        if unit not in self._watched or self._host.is_reexecuting:
            return
        self._tally(unit).job_removed(result)
        self.signal(unit)
        if result in ("canceled", "timeout"):
            self.hear(events.JobDropped(unit=unit, is_late=result == "timeout"))

    def _wanted(self) -> dict[UnitName, None]:
        wanted: dict[UnitName, None] = {}
        for unit, spec in self._host.specs.items():
            wanted |= dict.fromkeys((unit, hold_of(unit), pending_of(unit), mirror_of(unit), bound_of(unit)))
            wanted |= dict.fromkeys(self._host.files.parts.get(unit, ()))
            for provider in spec.mirrored:
                wanted |= dict.fromkeys((mirror_of(provider), bound_of(provider)))
        for unit in (*self._tracked_units, *self._host.files.errors):
            wanted |= dict.fromkeys((unit, hold_of(unit)))
        return wanted

    def _tally(self, unit: UnitName) -> Tally:
        """Return a unit's tally of signals. PID 1 remembers an earlier skip while a hold keeps it loaded."""
        if unit not in self._tallies:
            self._tallies[unit], services = Tally(), self._host.services
            if services.show(unit).was_skipped and services.show(hold_of(unit)).is_up:
                self._tallies[unit].was_skipped()
        return self._tallies[unit]

    def _show(self, unit: UnitName) -> LocalUnit:
        """Return a unit's state. The result of an inactive unit's last job is known only from signals."""
        tally, known = self._tally(unit), self._with_remains(unit)
        if parts := self._host.files.parts.get(unit):
            known = with_parts(known, tuple(map(self._with_remains, parts)), is_umbrella=True)
        if not known.is_down and (unit in self._sealed or known.sub == "running") and self._is_plain(unit):
            known = replace(known, is_killable=True)
        if tally.restarts:
            known = replace(known, restarts=tally.restarts)
        tally.read(known.active)
        if known.job == "start" and known.is_down:
            tally.waits()
        is_inactive = known.active == "inactive"
        was_skipped = not tally.has_run if is_inactive else known.was_skipped and known.is_down
        has_worked = is_inactive and tally.has_worked
        is_same = (known.was_skipped, known.has_worked) == (was_skipped, has_worked)
        return known if is_same else replace(known, was_skipped=was_skipped, has_worked=has_worked)

    def _with_remains(self, unit: UnitName) -> LocalUnit:
        services = self._host.services
        known, is_gate_open = services.show(unit), GRANT + unit in self._host.run
        remains = services.resources.remains(unit, is_gate_open=is_gate_open) if known.is_down else ""
        if not remains:
            return known
        return replace(known, remains=remains, is_failed_oneshot=services.behaviour(unit).is_brief)

    def _look(self, unit: UnitName) -> LocalUnit | None:
        known = self._show(unit)
        is_news = self._told.get(unit) != known
        return self._note(known) if is_news else None

    def _note(self, known: LocalUnit) -> LocalUnit:
        """Record a state as reported, and return it with the tally, which alone triggers no report."""
        self._told[known.unit] = known
        if known.is_killable and known.sub == "running":
            self._runs[known.unit] = self._host.services.runs(known.unit)
        self._put_off.pop(known.unit, None)
        tally = self._tally(known.unit)
        if known.parts:
            parts = (replace(one, jobs_done=self._tally(one.unit).jobs_done) for one in known.parts)
            known = replace(known, parts=tuple(parts))
        if known.active == "inactive" or not (tally.jobs_done or tally.was_unclean):
            return known
        return replace(known, jobs_done=tally.jobs_done, was_unclean=tally.was_unclean)

    def read(self, unit: UnitName) -> None:
        """Read a unit, and report its state if that has changed."""
        self._put_off.pop(unit, None)
        if self._host.bus_error is not None:
            self._retry(unit)
            return
        known = self._look(unit) if not self._host.is_reexecuting else None
        if known is not None:
            self.hear(events.UnitObserved(unit=known))

    def hear(self, event: events.Event) -> None:
        """Deliver an event after a random delay, preserving the order of events."""
        delay = self._rng.between(self._host.news_usec // 10, self._host.news_usec)
        self._heard_until = max(self._heard_until, self._clock.now + delay)
        self._clock.after(self._heard_until - self._clock.now, lambda: self._feed(event))

    def refresh(self, effect: effects.RefreshUnit) -> None:
        """Read a unit's current state, retrying for as long as PID 1 is unavailable."""
        self._later(self._rng.below(USEC_PER_MSEC), lambda: self._look_now(effect))

    def _look_now(self, effect: effects.RefreshUnit) -> None:
        if self._is_out:
            self._later(RECHECK_USEC, lambda: self._look_now(effect))
            return
        origin = self._host.services.stop_origin(effect.unit) if effect.with_origin else None
        self.read_sources(origin)
        known = self._note(self._show(effect.unit))
        self.hear(events.UnitRefreshed(refresh_id=effect.refresh_id, unit=known, origin=origin))

    def read_sources(self, origin: StopOrigin | None) -> None:
        """Read the watched units that a stop has come from."""
        for unit in origin.stopped if origin is not None else ():
            if unit in self._watched:
                self.read(unit)

    def follow(self, effect: effects.FollowStop) -> None:
        """Wait until the jobs of a unit and of its stop's origin have ended, or until it is named."""
        last = self._host.services.last_jobs
        jobs = [last[unit] for unit in (effect.unit, *effect.origin.busy) if unit in last]
        self._later(self._rng.below(USEC_PER_MSEC), lambda: self._follow(effect, jobs))

    def _follow(self, effect: effects.FollowStop, jobs: list[Job]) -> None:
        services = self._host.services
        is_named = any(job.unit == effect.unit and job.is_named for job in jobs)
        is_busy = any(services.last_jobs[job.unit] is job and services.job_of(job.unit) for job in jobs)
        if self._is_out or (is_busy and not is_named):
            self._later(FOLLOW_USEC, lambda: self._follow(effect, jobs))
        else:
            self.hear(events.StopFollowed(unit=effect.unit, origin=effect.origin, is_named=is_named))

    # Jobs

    def run(self, effect: effects.RunJob) -> None:
        """Request a job. Calls arrive in the order in which they are made."""
        self._called_until = max(self._called_until, self._clock.now + self._rng.below(USEC_PER_MSEC))
        known = self._host.services.last_jobs.get(effect.unit)
        self._later(self._called_until - self._clock.now, lambda: self._call(effect, known))

    def read_timeout(self, effect: effects.ReadTimeout) -> None:
        """Report the timeout of a unit. The simulated PID 1 does not enforce it."""
        found = self._host.services.behaviour(effect.unit)
        is_working = found.is_brief and not effect.is_stop
        event = events.TimeoutRead(
            unit=effect.unit, is_stop=effect.is_stop, usec=found.timeout_usec, is_working=is_working
        )
        self._later(0, lambda: None if self._is_out else self.hear(event))

    def _is_plain(self, unit: UnitName) -> bool:
        """Whether a unit is an exclusive service whose end needs nothing from PID 1."""
        spec = self._host.specs.get(unit)
        if spec is None or not spec.is_exclusive or self._host.files.parts.get(unit):
            return False
        found = self._host.services.behaviour(unit)
        return unit.endswith(".service") and not (
            found.has_stop_command or found.needs_teardown or found.stuck
        )

    def unseal(self, unit: UnitName) -> None:
        """Note that a unit's gate opens."""
        self._sealed.pop(unit, None)

    def seal(self, unit: UnitName) -> bool:
        """Return whether the run that was read has been alive behind the unit's closed gate."""
        services = self._host.services
        is_alive = self._runs.get(unit) == services.runs(unit) and services.has_main_process(unit)
        if not self._is_plain(unit):
            self.unseal(unit)
        elif is_alive and GRANT + unit not in self._host.run:
            self._sealed[unit] = None
        return unit in self._sealed

    def kill(self, effect: effects.KillUnits) -> None:
        """Kill or freeze the sealed units at once, and the others through PID 1."""
        services = self._host.services

        def end(unit: UnitName) -> None:
            if not (unit in effect.spared and not is_address(unit) and services.freeze(unit)):
                services.kill(unit)

        # The kernel needs a moment, so only a later effect finds the end.
        sealed = dict.fromkeys(filter(self.seal, effect.units))
        if ended := tuple(unit for unit in sealed if not services.is_in_use(unit)):
            self._later(0, lambda: self._feed(events.UnitsEnded(units=ended, at=effect.at)))
        for unit in effect.units:
            if unit in sealed:
                self._later(0, partial(self._end_sealed, unit, end))
            else:
                self._request(partial(end, unit))

    def _end_sealed(self, unit: UnitName, end: Callable[[UnitName], None]) -> None:
        end(unit)
        if self._host.services.is_inert(unit) and (told := self._told.get(unit)) and not told.is_inert:
            self.hear(events.UnitObserved(unit=self._note(replace(told, is_inert=True))))

    def reset_failed(self, unit: UnitName) -> None:
        """Request the reset of a unit's failed state."""
        self._request(lambda: self._host.services.reset_failed(unit))

    def _request(self, action: Callable[[], None]) -> None:
        """Make a call without a reply, in order with the jobs. It is lost during a daemon-reexec."""
        self._called_until = max(self._called_until, self._clock.now + self._rng.below(USEC_PER_MSEC))
        delay = self._called_until - self._clock.now
        self._later(delay, lambda: self._host.services.when_awake(action) if self._is_delivered else None)

    @property
    def _is_out(self) -> bool:
        """Whether a read fails."""
        return self._host.is_reexecuting or self._host.bus_error is not None

    @property
    def _is_delivered(self) -> bool:
        """Whether PID 1 executes a call."""
        return not self._host.is_reexecuting and self._host.bus_error in (None, BusError.NO_REPLY)

    def _call(self, effect: effects.RunJob, known: Job | None) -> None:
        """Execute a call. ``known`` was the unit's last job when the call was sent."""

        def ended(result: str) -> None:
            job = self._host.services.last_jobs.get(effect.unit)
            is_named = job is not None and (job.is_named or (job.is_by_user and job is not known))
            self._ended(effect, result, is_named=is_named and effect.verb == "stop")

        self._calls[effect.job] = (effect, self._clock.now)
        error = self._host.bus_error
        if self._is_out:
            self._ended(effect, "error" if error is BusError.REFUSED else "unknown")
        if not self._is_delivered:
            return
        if effect.unit.startswith("synod-mount-users@"):
            mount = UnitName(effect.unit.partition("@")[2].removesuffix(".service") + ".mount")
            self._host.free_mount(mount, lambda: self._ended(effect, "done"))
        elif effect.unit.startswith("synod-ocf-stop@"):
            self._host.services.repeat_stop(effect.unit)
            self._ended(effect, "done")
        else:
            for unit in effect.resets:
                self._host.services.reset_failed(unit)
            stopped = self._host.services.stopped_with(effect.unit) if effect.verb == "stop" else ()
            self._host.services.run(effect.verb, effect.unit, ended, is_by_user=False)
            if error is None and (units := tuple(unit for unit in stopped if subject_of(unit) == unit)):
                self.hear(events.StopPropagated(job=effect.job, units=units))

    def _ended(self, effect: effects.RunJob, result: str, *, is_named: bool = False) -> None:
        if self._calls.pop(effect.job, None) is None:
            return
        if self._host.is_reexecuting and result != "unknown":
            result = "missed"
        self._later(self._rng.below(USEC_PER_MSEC), lambda: self._tell(effect, result, is_named=is_named))

    def _tell(self, effect: effects.RunJob, result: str, *, is_named: bool = False) -> None:
        if result == "missed" and self._host.is_reexecuting:
            self._later(RECHECK_USEC, lambda: self._tell(effect, result))
            return
        known = self._note(unclear(effect.unit) if self._is_out else self._show(effect.unit))
        if self._host.bus_error is not None:
            self._retry(effect.unit)
        refusal = f"Unit {effect.unit} not found." if known.load == "not-found" else "Operation refused."
        text = refusal if result == "error" else ""
        is_named = is_named and result == "done" and not self._is_out
        self.hear(events.JobDone(job=effect.job, result=result, unit=known, text=text, is_named=is_named))

    # daemon-reexec

    def disconnected(self) -> None:
        """Handle the disconnection of PID 1. The most recent calls get an unknown outcome."""
        for effect, called in list(self._calls.values()):
            if self._clock.now - called < REPLY_USEC:
                self._ended(effect, "unknown")

    def connected(self) -> None:
        """Handle the return of PID 1: read and report all units again."""
        self._told = dict.fromkeys(self._told)
        self.load_specs()
