# SPDX-License-Identifier: LGPL-2.1-or-later
"""The client of this host's service manager: jobs, unit states, and events such as reload and shutdown.

D-Bus errors are raised as exceptions, while a failed job is returned as a JobResult. After a reconnect or a
re-execution of PID 1, a new read of every watched unit is queued before on_connected() is called.

Signals are accepted only from the owner of systemd's bus name, because any local user can send the agent a
forged signal. Source: org.freedesktop.systemd1(5).
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from signal import SIGKILL
from typing import Any, Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.host.paths import Paths
from synod.host.string_paths import exists
from synod.host.systemd.bus import DAEMON_NAME, PROPERTIES, Bus, CallError, NoSuchUnitError, Reply, Signal
from synod.host.systemd.cgroup import GROUPED
from synod.host.systemd.job_history import JobHistory
from synod.host.systemd.job_journal import JobJournal
from synod.host.systemd.jobs import JOBS_OUTSTANDING_MAX, JobResult, Jobs
from synod.host.systemd.list_units import Rows
from synod.host.systemd.names import JOB, MANAGER, MATCHES, NAME, PATH, SERVICE, UNIT
from synod.host.systemd.observer import Observer
from synod.host.systemd.shim import Variant, plain
from synod.host.systemd.unitstate import ListedUnit, UnitState, brief_state, job_of, listed_unit, unit_state
from synod.host.systemd.unitstate import unit_path as path_of
from synod.host.systemd.watches import Watches
from synod.model.unit_state import is_checked

RELOAD_TIMEOUT_USEC: Final = Usec(90 * USEC_PER_SEC)
"""daemon-reload blocks PID 1 for about 0.5 ms for each loaded unit, and generators may take their 90 s."""

JOB_READS_MAX: Final = 3
"""How often a unit is read if its job keeps ending mid-read. Then the state is returned without job type."""

REFERENCES_MAX: Final = 500 - 2 * JOBS_OUTSTANDING_MAX
"""Like a job, each reference takes one of the 512 match rules that dbus-daemon allows PID 1."""
RETAINED_MAX: Final = 50

SHUTDOWN_TARGET: Final = UnitName("shutdown.target")
RESCUE_TARGETS: Final = (UnitName("rescue.target"), UnitName("emergency.target"))
"""They stop the bus and the network. So Synod's units conflict with them, and leave as in a shutdown."""
DEFAULT_TARGET: Final = UnitName("default.target")

_FILE_NOT_FOUND: Final = "org.freedesktop.DBus.Error.FileNotFound"
_FINAL_TARGETS: Final = (SHUTDOWN_TARGET, *RESCUE_TARGETS)
_TEMPLATES: Final = ("synod-hold@", "synod-mirror@", "synod-bound@", "synod-pending@")
"""Synod's own templates, which are always installed and have no aliases."""
_KERNEL_TYPES: Final = (".mount", ".swap")
"""The types of unit that become active without a job, by mount(8) or swapon(8)."""

_logger = logging.getLogger(__name__)


class Manager:
    """The client. run() must be running for anything else to work."""

    def __init__(self, bus: Bus, observer: Observer) -> None:
        self._bus = bus
        self._observer = observer
        self._jobs = Jobs()
        self.history: Final = JobHistory()
        self.journal: Final = JobJournal(self.list_jobs)
        self._rows = Rows(lambda units: self._call("ListUnitsByNames", "as", units))
        self._paths = Paths.from_environment()
        self._watches = Watches(self._watched_state, observer.on_unit_changed)
        self._proper: set[UnitName] = set()
        """Units known to have a fragment of their own name, so no load is needed to rule out an alias."""
        self._references: list[UnitName] = []
        """All references of this connection."""
        self._referenced: set[UnitName] = set()
        """The units that this connection keeps loaded; see _keep_loaded()."""
        self._retained: list[UnitName] | None = None
        """The references that unit_files() has taken during retaining_units(); None outside of it."""
        self._owner = ""
        self._recheck = asyncio.Event()
        self._needs_resync = False
        self._is_boot_over = False
        self._is_stopping = False
        self._reload_began_at: int | None = None
        """``Bus.replies`` when PID 1 last announced a reload or a re-execution."""
        self._rescues: dict[UnitName, None] = {}
        """Those of RESCUE_TARGETS that have had a job. None is active when the agent starts."""
        self.is_rescuing = False
        """Whether the last is_stopping() has found one of RESCUE_TARGETS, and no shutdown."""
        bus.add_listener(self, MATCHES)

    async def run(self) -> None:
        """Run the background tasks until cancelled. The caller runs the bus separately."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watches.run(), name="unit-watches")
            tasks.create_task(self._keep_checked(), name="manager-checks")

    # Calls

    async def start_unit(self, unit: UnitName, mode: str = "replace", *, urgent: bool = False) -> JobResult:
        """Start a unit and wait for the job.

        Beyond JOBS_OUTSTANDING_MAX, further jobs are enqueued one by one. An ``urgent`` job, such as a stop
        or a mirror's start, overtakes them because other jobs wait for it. Only the unit's own timeouts
        limit the job. Raises the errors of Bus.call(), including NoSuchUnitError, and IndefiniteError if the
        end of the job was missed.
        """
        return await self._run_job("StartUnit", unit, mode, urgent=urgent)

    async def stop_unit(self, unit: UnitName, mode: str = "replace", *, urgent: bool = False) -> JobResult:
        """Stop a unit and wait for the job; see start_unit()."""
        return await self._run_job("StopUnit", unit, mode, urgent=urgent)

    async def stop_with_dependents(
        self, unit: UnitName, on_enqueued: Callable[[tuple[UnitName, ...]], None]
    ) -> JobResult:
        """Like an urgent stop_unit(). ``on_enqueued`` gets the other units that the transaction stops."""

        async def enqueue(bus: Bus) -> str:
            reply = await self._call("EnqueueUnitJob", "sss", unit, "stop", "replace", bus=bus)
            _, path, *_, affected = reply.body
            on_enqueued(tuple(sorted(name for _, _, name, _, kind in affected if kind == "stop")))
            return str(path)

        request = self.history.requested(unit)
        job = await self._await_job(enqueue, urgent=True)
        self.history.fulfilled(unit, request)
        return job

    async def restart_unit(
        self, unit: UnitName, mode: str = "replace", *, urgent: bool = False
    ) -> JobResult:
        """Restart a unit, or start it, and wait for the job; see start_unit()."""
        return await self._run_job("RestartUnit", unit, mode, urgent=urgent)

    async def reload_unit(self, unit: UnitName, mode: str = "replace", *, urgent: bool = False) -> JobResult:
        """Reload a unit and wait for the job; CallError JobTypeNotApplicable when it cannot be reloaded."""
        return await self._run_job("ReloadUnit", unit, mode, urgent=urgent)

    async def _run_job(self, member: str, unit: UnitName, mode: str, *, urgent: bool) -> JobResult:
        async def enqueue(bus: Bus) -> str:
            return str((await self._call(member, "ss", unit, mode, bus=bus)).body[0])

        return await self._await_job(enqueue, urgent=urgent)

    async def _await_job(self, enqueue: Callable[[Bus], Awaitable[str]], *, urgent: bool) -> JobResult:
        async def aside() -> str:
            await self.ping()  # ensures that PID 1 has received the earlier calls
            async with self._bus.passing() as bus:  # PID 1 drops its match rule when the caller disconnects
                return await enqueue(bus)

        return await self._jobs.run(lambda: enqueue(self._bus), aside, is_urgent=urgent)

    async def kill_unit(self, unit: UnitName) -> None:
        """Send SIGKILL to all processes of a unit."""
        await self._call("KillUnit", "ssi", unit, "all", int(SIGKILL))

    async def run_transient(self, unit: UnitName, program: str) -> None:
        """Start a program as a service that waits for no other unit, and is forgotten when it ends."""
        settings = [
            ["ExecStart", Variant("a(sasb)", [[program, [program], True]])],
            ["DefaultDependencies", Variant("b", value=False)],
            ["CollectMode", Variant("s", "inactive-or-failed")],
        ]
        await self._call("StartTransientUnit", "ssa(sv)a(sa(sv))", unit, "fail", settings, [])

    async def reset_failed_unit(self, unit: UnitName) -> None:
        """Reset a unit's failed state and its start rate counter."""
        await self._call("ResetFailedUnit", "s", unit)

    async def set_enabled(self, unit: UnitName, *, is_enabled: bool) -> bool:
        """Create or remove the links of a unit's [Install] section in /etc, and return whether any changed.

        A unit that is missing, masked or generated is left as it is. Call daemon_reload() after a change.
        """
        try:
            state = (await self._call("GetUnitFileState", "s", unit)).body[0]
        except CallError as error:
            if isinstance(error, NoSuchUnitError) or error.name == _FILE_NOT_FOUND:
                return False
            raise
        if state in ("masked", "masked-runtime", "generated", "transient"):
            return False
        if is_enabled:
            return bool((await self._call("EnableUnitFiles", "asbb", [unit], False, False)).body[1])
        return bool((await self._call("DisableUnitFiles", "asb", [unit], False)).body[0])

    async def thaw_unit(self, unit: UnitName) -> None:
        """Undo ``systemctl freeze``. Raises CallError if the unit is frozen with its slice."""
        await self._call("ThawUnit", "s", unit)

    async def ref_unit(self, unit: UnitName) -> None:
        """Load a unit, and keep it loaded until unref_unit() or the end of this connection.

        Raises CallError at REFERENCES_MAX. The last quarter of that is left to _keep_loaded().
        """
        most = REFERENCES_MAX if unit.endswith(_KERNEL_TYPES) else REFERENCES_MAX * 3 // 4
        if self._bus.peer is not None or len(self._references) >= most:
            raise CallError("PID 1 keeps only some references, and only for clients of the bus", "")
        self._references.append(unit)
        try:
            await self._call("RefUnit", "s", unit)
        except CallError:
            self._forget_reference(unit)
            raise

    async def unref_unit(self, unit: UnitName) -> None:
        """Release the reference, so that PID 1 may unload the unit when it is inactive."""
        self._forget_reference(unit)
        await self._call("UnrefUnit", "s", unit)

    def _forget_reference(self, unit: UnitName) -> None:
        with suppress(ValueError):  # it has ended with an earlier connection
            self._references.remove(unit)

    async def properties(self, unit: UnitName) -> Mapping[str, Any]:
        """Return all properties of a unit in one snapshot (0.5 ms), Variants stripped."""
        stripped: Mapping[str, Any] = plain(await self._properties(path_of(unit)))
        return stripped

    async def service_properties(self, unit: UnitName) -> Mapping[str, Any]:
        """Return what stop_commands.py needs of a service, but not in one snapshot.

        For properties(), PID 1 would also search all unit directories.
        """
        path, keys = path_of(unit), ("Requires", "BindsTo", "Conditions")
        found: dict[str, Any] = plain(await self._properties(path, SERVICE))
        return found | {"Id": unit} | {key: await self._property(path, UNIT, key) for key in keys}

    async def is_running_as(self, unit: UnitName, pid: int) -> bool:
        """Whether a service has completed its start, and afterwards still has this main process."""
        is_running = await self._property(path_of(unit), UNIT, "SubState") == "running"
        return bool(is_running and await self._property(path_of(unit), SERVICE, "MainPID") == pid)

    async def active_exit(self, unit: UnitName) -> int:
        """Return when a unit last ceased to be active, in microseconds of CLOCK_MONOTONIC; 0 for never."""
        return int(await self._property(path_of(unit), UNIT, "ActiveExitTimestampMonotonic"))

    async def inactive_exit(self, unit: UnitName) -> int:
        """Return when a unit last began to start, in microseconds of CLOCK_MONOTONIC; 0 for never."""
        return int(await self._property(path_of(unit), UNIT, "InactiveExitTimestampMonotonic"))

    async def restart_delay(self, unit: UnitName) -> Usec:
        """Return RestartSec= of a service."""
        return Usec(int(await self._property(path_of(unit), SERVICE, "RestartUSec")))

    async def list_jobs(self) -> list[tuple[int, UnitName, str]]:
        """Return the id, the unit and the type of each job. From now on the history follows them all."""
        rows = (await self._call("ListJobs", "")).body[0]
        for job_id, unit, _, state, *_ in rows:
            self.history.found(job_id, unit, state)
        return [(row[0], row[1], row[2]) for row in rows]

    async def running_jobs(self) -> list[UnitName]:
        """List the units whose jobs PID 1 is executing, as opposed to those that wait for other jobs."""
        return [row[1] for row in (await self._call("ListJobs", "")).body[0] if row[3] == "running"]

    async def unit_state(self, unit: UnitName) -> UnitState:
        """Return the state of a unit, loading it if necessary. ``load_state`` shows whether it exists."""
        path = path_of(unit)
        for _ in range(JOB_READS_MAX):
            properties = await self._properties(path)
            job_id, job_path = job_of(properties)
            if job_id == 0:
                return unit_state(properties)
            try:
                return unit_state(properties, job_type=await self._job_type(job_path))
            except NoSuchUnitError:
                continue  # the job has ended meanwhile, so the snapshot is stale
        return unit_state(properties)

    async def unit_files(self, unit: UnitName) -> tuple[str, ...]:
        """Return a unit's fragment and drop-ins, or an empty tuple if the unit cannot be loaded.

        Only these properties are read, because for some others PID 1 searches all unit directories, which
        takes 8 ms per unit with 1,000 units. A reference keeps PID 1 from loading the unit and its
        dependencies again for each property.
        """
        path = path_of(unit)
        try:
            await self.ref_unit(unit)
        except CallError:
            if await self._property(path, UNIT, "LoadState") != "loaded":
                return ()  # the unit does not exist, is masked, or has a bad setting
            return await self.loaded_files(unit)
        try:
            return await self.loaded_files(unit)
        finally:
            if self._retained is None:
                await self.unref_unit(unit)
            else:
                self._retained.append(unit)
                if len(self._retained) > RETAINED_MAX:
                    await self._release([self._retained.pop(0)])

    @asynccontextmanager
    async def retaining_units(self) -> AsyncIterator[None]:
        """Keep the last units of unit_files() loaded during a block. Such blocks must not overlap.

        PID 1 loads a unit with all that it depends on, and unloads these with it. Without this, it would
        load a chain of units once for each of its members.
        """
        retained = self._retained = []
        try:
            yield
        finally:
            self._retained = None
            await asyncio.shield(self._release(retained))

    async def _release(self, units: Sequence[UnitName]) -> None:
        for unit in units:
            with suppress(SynodError):  # the reference may have ended with an earlier connection
                await self.unref_unit(unit)

    async def loaded_files(self, unit: UnitName) -> tuple[str, ...]:
        """Like unit_files(), for a loaded unit. Takes no reference, whose release would start PID 1's GC."""
        fragment = await self._property(path_of(unit), UNIT, "FragmentPath")
        if fragment.endswith(f"/{unit}"):
            self._proper.add(unit)
        return (fragment, *await self._property(path_of(unit), UNIT, "DropInPaths")) if fragment else ()

    async def fresh_state(self, unit: UnitName) -> UnitState:
        """Like unit_state(), but for a watched unit the result is ordered with the reported states."""
        watched = await self._watches.fresh(unit)
        return watched if watched is not None else await self.unit_state(unit)

    async def list_units(self, patterns: Sequence[str]) -> tuple[ListedUnit, ...]:
        """Return the loaded units whose names match one of the globs."""
        reply = await self._call("ListUnitsByPatterns", "asas", [], list(patterns))
        return tuple(listed_unit(row) for row in reply.body[0])

    async def list_by_names(self, units: Sequence[UnitName]) -> tuple[ListedUnit, ...]:
        """Return these units in one snapshot and in the same order, loading them if necessary."""
        reply = await self._call("ListUnitsByNames", "as", list(units))
        return tuple(listed_unit(row) for row in reply.body[0])

    async def waiting_for(self, job_id: int) -> tuple[UnitName, ...]:
        """Return the units whose jobs wait for a job. Raises CallError if that job has ended."""
        return tuple(UnitName(row[1]) for row in (await self._call("GetJobAfter", "u", job_id)).body[0])

    async def ordered_before(self, unit: UnitName) -> list[UnitName]:
        """Return the units that a unit comes after, by its own After= or by their Before=."""
        return list(await self._property(path_of(unit), UNIT, "After"))

    async def required_paths(self, unit: UnitName) -> tuple[str, ...]:
        """Return the paths in a unit's ConditionPathExists= that have neither the prefix "|" nor "!"."""
        conditions = await self._property(path_of(unit), UNIT, "Conditions")
        return tuple(one[3] for one in conditions if tuple(one[:3]) == ("ConditionPathExists", False, False))

    async def ping(self, timeout_usec: Usec | None = None, bus: Bus | None = None) -> None:
        """Return when PID 1 has answered a query that costs it nothing.

        org.freedesktop.DBus.Peer.Ping would not do: a policy of the bus may pass it and refuse all else.
        """
        await self._call("ListUnitsByNames", "as", [], timeout_usec=timeout_usec, bus=bus)

    async def daemon_reload(self) -> None:
        """Reload all unit files and run the generators; blocks PID 1 meanwhile."""
        await self._call("Reload", "", timeout_usec=RELOAD_TIMEOUT_USEC)

    @property
    def is_reloading(self) -> bool:
        """Whether PID 1 has announced a reload or a re-execution, and has not answered a call since."""
        return self._reload_began_at == self._bus.replies

    async def soft_reboots(self) -> int:
        """Return how often user space was restarted since the kernel booted; 0 before systemd 256."""
        try:
            return int(await self._property(PATH, MANAGER, "SoftRebootsCount"))
        except CallError:
            return 0

    async def is_stopping(self) -> bool:
        """Whether a shutdown of any kind, or rescue or emergency mode, was requested or is under way."""
        is_shutdown = await self._is_wanted(SHUTDOWN_TARGET)
        self.is_rescuing = not is_shutdown and any(
            [await self._is_wanted(one) for one in list(self._rescues)]
        )
        return is_shutdown or self.is_rescuing

    async def _is_wanted(self, target: UnitName) -> bool:
        state = await self.unit_state(target)
        return state.active_state in ("active", "activating") or state.job_type == "start"

    @property
    def has_seen_boot_end(self) -> bool:
        """Whether boot_is_over() has been true."""
        return self._is_boot_over

    async def boot_is_over(self) -> bool:
        """Return whether the boot transaction has finished. Once true, the result stays true.

        It has finished when default.target has no job. SystemState is not used, because Synod's own jobs may
        keep it at ``starting``. It has also finished if PID 1 has recorded the end of startup; a job of
        default.target then belongs to a later ``isolate``.
        """
        if not self._is_boot_over:
            finished = await self._property(PATH, MANAGER, "FinishTimestampMonotonic")
            is_over = finished or (await self.unit_state(DEFAULT_TARGET)).job_id == 0
            if is_over and not self._is_boot_over:
                self._is_boot_over = True
                self._observer.on_boot_over()
        return self._is_boot_over

    def watch(self, unit: UnitName) -> None:
        """Report this unit's state now and whenever it changes. An alias is followed.

        For an inactive unit without a job, the report has only the name, the load, active and sub states,
        and the last cgroup, in which processes may be left.
        """
        self._watches.add(unit)

    def note_unloaded(self, units: Iterable[UnitName]) -> None:
        """Call Watches.note_unloaded() for the instances of Synod's own templates among some units."""
        self._watches.note_unloaded(unit for unit in units if unit.startswith(_TEMPLATES))

    def poll(self) -> None:
        """Read every watched unit again, and report those that have changed."""
        self._watches.poll()

    def differing(self, rows: Mapping[UnitName, ListedUnit]) -> list[UnitName]:
        """List the watched units that must be read again, given all loaded units by name.

        After a daemon-reload PID 1 announces each unit as new, also if its state has changed.
        """
        return self._watches.differing(rows)

    def unwatch(self, unit: UnitName) -> None:
        """Undo watch()."""
        self._watches.remove(unit)
        self._proper.discard(unit)
        if unit in self._referenced:
            self._recheck.set()

    async def _keep_loaded(self, unit: UnitName) -> None:
        """Reference a watched unit that can become active without a job.

        Without the reference, the agent did not notice mount(8) of such a unit (systemd 252 and 257).
        PID 1 announces a unit that it has just loaded with UnitNew, which every read of it causes too.
        """
        if unit.endswith(_KERNEL_TYPES) and unit not in self._referenced:
            with suppress(CallError):  # the unit does not exist or is masked, or there are too many
                await self.ref_unit(unit)
                self._referenced.add(unit)

    async def _release_unwatched(self) -> None:
        while unwatched := [unit for unit in self._referenced if unit not in self._watches]:
            self._referenced.remove(unit := min(unwatched))
            with suppress(CallError):
                await self.unref_unit(unit)

    def last_state(self, unit: UnitName) -> UnitState | None:
        """Return the last reported state of a watched unit, or None."""
        return self._watches.last(unit)

    async def _watched_state(self, unit: UnitName) -> UnitState:
        """Read the state of a watched unit, with its last run if the stop of that is in question."""
        state = await self._cheapest_state(unit)
        records = (f"{self._paths.proved}/{state.unit}", f"{self._paths.in_use}/{state.unit}")
        if state.active_state != "inactive" or is_checked(unit) or not any(map(exists, records)):
            return state
        full = await self.unit_state(unit)
        return replace(state, last_run=full.last_run) if full.active_state == "inactive" else full

    async def _cheapest_state(self, unit: UnitName) -> UnitState:
        """Read the state of a watched unit with the cheapest calls, and avoid loading the unit.

        PID 1 unloads inactive units. Loading a unit again also loads its dependencies, recursively. That
        takes 10 to 100 ms for a chain of 20 units, during which PID 1 starts nothing.
        """
        await self._keep_loaded(unit)
        last = self._watches.last(unit)
        group = last.control_group if last is not None else ""
        # The first read has to load a unit that may be an alias. A masked unit may have been unmasked.
        is_proper = unit.startswith(_TEMPLATES) or unit in self._proper
        is_known = is_proper if last is None else last.load_state == "loaded"
        if is_known and not self._watches.is_loaded(unit) and not await self.is_loaded(unit):
            return brief_state(last.unit if last is not None else unit, control_group=group)
        row = await self._rows.read(unit)
        if row.active_state == "inactive" and (last is not None or row.job_id == 0):
            if last is None and unit in self._proper and await self._was_skipped(unit):
                self._watches.was_skipped(unit)
            return row.state(group)
        if row.is_running or row.active_state == "deactivating":
            group = await self._control_group(row.unit)
            # A unit that has just ended may have left processes in a group that is not known yet.
            if group or row.is_without_processes or unit.startswith(_TEMPLATES):
                return row.state(group)
        state = await self.unit_state(unit)
        if state.active_state == "inactive" and state.job_id == 0:
            return brief_state(
                state.unit,
                load_state=state.load_state,
                sub_state=state.sub_state,
                control_group=state.control_group or group,
            )
        return state

    async def _control_group(self, unit: UnitName) -> str:
        kind = unit.rpartition(".")[2]
        if kind not in GROUPED or unit.startswith(_TEMPLATES):
            return ""
        return str(await self._property(path_of(unit), f"{NAME}.{kind.capitalize()}", "ControlGroup"))

    async def _was_skipped(self, unit: UnitName) -> bool:
        was_checked = await self._property(path_of(unit), UNIT, "ConditionTimestampMonotonic")
        return bool(was_checked) and not await self._property(path_of(unit), UNIT, "ConditionResult")

    async def is_loaded(self, unit: UnitName) -> bool:
        """Whether PID 1 has a unit in memory. This does not load it."""
        try:
            await self._call("GetUnit", "s", unit)
        except NoSuchUnitError:
            return False
        return True

    async def _call(
        self,
        member: str,
        signature: str,
        *body: Any,
        timeout_usec: Usec | None = None,
        bus: Bus | None = None,
    ) -> Reply:
        return await (bus or self._bus).call(
            destination=NAME,
            path=PATH,
            interface=MANAGER,
            member=member,
            signature=signature,
            body=body,
            timeout_usec=timeout_usec,
        )

    async def _properties(self, path: str, interface: str = "") -> Mapping[str, Any]:
        # The empty interface stands for all: one snapshot of Unit and of the type's own properties.
        reply = await self._bus.call(
            destination=NAME,
            path=path,
            interface=PROPERTIES,
            member="GetAll",
            signature="s",
            body=(interface,),
        )
        properties: Mapping[str, Any] = reply.body[0]
        return properties

    async def _property(self, path: str, interface: str, name: str) -> Any:
        reply = await self._bus.call(
            destination=NAME,
            path=path,
            interface=PROPERTIES,
            member="Get",
            signature="ss",
            body=(interface, name),
        )
        return plain(reply.body[0])

    async def _job_type(self, path: str) -> str:
        return str(await self._property(path, JOB, "JobType"))

    async def _job_paths(self) -> frozenset[str]:
        return frozenset(row[4] for row in (await self._call("ListJobs", "")).body[0])

    # Listener

    async def resync(self) -> None:
        """Subscribe to PID 1's signals, and read all state again."""
        self._owner = await self._bus.name_owner(NAME) or ""
        if not self._owner:
            return  # NameOwnerChanged will trigger another resync
        try:
            await self._call("Subscribe", "")
        except CallError as error:
            if error.name != NAME + ".AlreadySubscribed":
                raise
        if self._jobs.waiting:
            self._jobs.keep_only(
                await self._job_paths(), "the service manager restarted and the end of the job was missed"
            )
        await self._check()
        self._watches.resync()
        self._observer.on_connected()

    def lost(self) -> None:
        """Fail all awaited jobs, and report the disconnect."""
        was_known, self._owner = bool(self._owner), ""
        self._references.clear()
        self._referenced.clear()
        if self._retained:
            self._retained.clear()
        self.history.interrupted()
        self._jobs.keep_only((), "the connection to the service manager was lost before the job ended")
        if was_known:
            self._observer.on_disconnected()

    def received(self, signal: Signal) -> None:
        """Handle one signal."""
        if signal.sender == DAEMON_NAME and signal.member == "NameOwnerChanged" and signal.body[0] == NAME:
            self._owner_changed(str(signal.body[2]))
        elif signal.sender != self._owner:
            return
        elif signal.interface == PROPERTIES and signal.body[0] == JOB:
            self.history.changed(int(signal.path.rpartition("/")[2]), plain(signal.body[1].get("State", "")))
        elif signal.interface == PROPERTIES:
            state, sub = (plain(signal.body[1].get(key, "")) for key in ("ActiveState", "SubState"))
            if job_id := job_of(signal.body[1])[0] if "Job" in signal.body[1] else 0:
                self.history.shown(job_id)
            self._watches.changed(signal.path, state, sub, has_job=job_id != 0)
        elif signal.interface == MANAGER:
            self._manager_signal(signal.member, signal.body)

    def _owner_changed(self, owner: str) -> None:
        if owner == self._owner:
            return
        if self._owner:
            self.history.interrupted()
            self._observer.on_disconnected()
        self._owner = owner
        if owner:
            self._needs_resync = True
            self._recheck.set()

    def _manager_signal(self, member: str, body: Sequence[Any]) -> None:
        if member == "JobNew":
            self.history.added(body[0], UnitName(body[2]))
            self._rescues |= {one: None for one in RESCUE_TARGETS if one == body[2]}
        if member == "JobRemoved":
            self.history.removed(body[0], body[3])
            job = JobResult(job_id=body[0], unit=UnitName(body[2]), result=body[3])
            self._jobs.removed(body[1], job)
            self._watches.job_removed(job.unit, job.result)
            self._observer.on_job_removed(job)
            is_canceled = self._is_stopping and job.unit in _FINAL_TARGETS
            if is_canceled or (not self._is_boot_over and job.unit.endswith(".target")):
                self._recheck.set()  # the default target can have any name, and few targets finish before it
        elif member == "Reloading":
            self._reload_began_at = self._bus.replies if body[0] else None
            self._observer.on_reloading(bool(body[0]))
        elif member == "StartupFinished" or (member == "JobNew" and body[2] in _FINAL_TARGETS):
            self._recheck.set()
        elif member == "JobNew":
            self._watches.job_new(UnitName(body[2]))
            self._observer.on_job_new(UnitName(body[2]))

    async def _keep_checked(self) -> None:
        while True:
            await self._recheck.wait()
            self._recheck.clear()
            try:
                if self._needs_resync:
                    self._needs_resync = False
                    await self.resync()
                else:
                    await self._check()
            except SynodError as error:
                _logger.warning("Cannot query the service manager, retrying: %s", error)
                await asyncio.sleep(1)
                if self._bus.is_connected:
                    self._needs_resync = True
                    self._recheck.set()

    async def _check(self) -> None:
        await self._release_unwatched()
        await self.boot_is_over()
        was_stopping, self._is_stopping = self._is_stopping, await self.is_stopping()
        if self._is_stopping and not was_stopping:
            self._observer.on_stopping()
        elif was_stopping and not self._is_stopping:
            self._observer.on_staying()
