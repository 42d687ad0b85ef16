# SPDX-License-Identifier: LGPL-2.1-or-later
"""Monitors this machine for the agent: unit states, daemon-reloads, the end of the boot, and shutdown.

Annotations are read from the files that PID 1 has loaded (FragmentPath and DropInPaths), not from whatever
is on disk: an annotation is not in force before the generator has gated its unit.
"""

import asyncio
import contextlib
import logging
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, TypeVar

from synod.agent.local.activation import ActivationFilter
from synod.agent.local.clock import from_monotonic
from synod.agent.local.device_waits import DeviceWaits
from synod.agent.local.disks import DiskService
from synod.agent.local.health import HealthChecks
from synod.agent.local.jobs import JobRunner
from synod.agent.local.linter import lint
from synod.base.errors import IndefiniteError, StorageError, SynodError
from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.config.dropins import scan
from synod.config.load import LoadedUnit, host_below, parse_unit
from synod.config.mounts import mount_settings
from synod.config.specifiers import Host
from synod.config.verify.linter import errors as find_errors
from synod.config.verify.ocf import missing_agents
from synod.early.unit_names import split_name, template_of
from synod.engine.protocol.events import (
    BootOver,
    Event,
    GateQueued,
    JobDropped,
    JobsListed,
    ShutdownBegun,
    SpecsLoaded,
)
from synod.host.generated import Check, FallbackChange, Generated
from synod.host.journal import Journal, Priority
from synod.host.runtime_files import GateFiles
from synod.host.systemd.activation import Activation
from synod.host.systemd.bus import Bus, NotDeliveredError
from synod.host.systemd.jobs import JobResult
from synod.host.systemd.manager import Manager
from synod.host.systemd.unitstate import UnitState
from synod.model.spec import UnitSpec
from synod.model.unit_state import (
    DOWN_STATES,
    LocalUnit,
    bound_of,
    hold_of,
    may_have_disk,
    mirror_of,
    pending_of,
    subject_of,
    watched_mounts,
)

POWEROFF: Final = UnitName("poweroff.target")
KNOW_SEC: Final = 30.0
"""How long a request for a newly annotated unit waits for the annotation. 1,000 units take 10 s to read."""
TOGETHER: Final = 8
"""The number of concurrent unit queries to PID 1. A start job waits behind at most this many."""
LINT_SEC: Final = 10.0
"""How long annotations must stay unchanged before ``synodctl verify`` looks for warnings.

It computes for a second or more, and its nice value does not count against other services. A reload is
usually followed by further reloads and by starts, which need that time. Errors are logged at once.
"""
ERROR_CHARACTERS_MAX: Final = 500
"""How much of an error goes into the log. The text of a cycle names all of its units."""
MENTION_ROUNDS_MAX: Final = 8
"""The maximum depth to which template instances name further instances. The chain could be endless."""
WRITE_RETRY_SEC: Final = 10.0
"""The interval between attempts to write drop-ins to a full file system. Each reads all annotations."""
JOBS_SEC: Final = 0.5
"""The interval at which PID 1's jobs are listed during a shutdown."""

_UNCHECKED: Final = Check(has_run=False, restored=(), ungated=(), needs_reload=False)
_UNCHANGED: Final = FallbackChange(written=(), removed=())

_ReadT = TypeVar("_ReadT")
_logger = logging.getLogger(__name__)


class UnitMonitor:
    """Observes PID 1, and reports unit states and annotations to the engine."""

    def __init__(
        self,
        bus: Bus,
        generated: Generated,
        gate_files: GateFiles,
        journal: Journal,
        feed: Callable[[Event], None],
        defaults: Mapping[str, Any],
    ) -> None:
        self.manager = Manager(bus, self)
        self.activation_filter = ActivationFilter(Activation(bus), self.manager, journal)
        self.jobs = JobRunner(self.manager, feed)
        self._health_checks = HealthChecks(self.manager)
        self.disks = DiskService(self.manager, feed)
        self._device_waits = DeviceWaits(self.manager)
        self._generated = generated
        self._gate_files = gate_files
        self._journal = journal
        self._feed = feed
        self._defaults = defaults
        """The defaults from synod.conf(5) for keys that an annotation does not set."""
        self._watched: dict[UnitName, None] = {}
        self._tracked_units: tuple[UnitName, ...] = ()
        self._mentioned: dict[UnitName, None] = {}
        """Template instances that a client, the log or a spec has named. PID 1 may not have loaded them."""
        self._reported: frozenset[UnitName] | None = None
        """The units whose annotations the engine has received; None before the first read."""
        self._contents: dict[UnitName, int] = {}
        """A hash of the files of each of those units."""
        self._is_about_to_watch = False
        """Whether annotations are being read. The set of watched units is updated afterwards."""
        self._reading = asyncio.Lock()
        self._reread = asyncio.Event()
        self._retry: asyncio.TimerHandle | None = None
        self._problems: dict[str, None] = {}
        self.aliases: Mapping[str, str] = {}
        """Alias -> unit, for all units of this node, as of the last read."""
        self.templates: list[UnitName] = []
        """The annotated templates of this node, as of the last read."""
        self.called_off = asyncio.Event()
        """Set when a shutdown that had begun is canceled."""
        self.must_power_off = asyncio.Event()
        self._is_stopping = asyncio.Event()

    async def power_off_on_request(self) -> None:
        """Wait for ``must_power_off``, then start poweroff.target as systemctl does without logind."""
        await self.must_power_off.wait()
        _logger.warning("Powering off, as requested by synodctl poweroff.")
        while True:
            try:
                await self.manager.start_unit(POWEROFF, "replace-irreversibly", urgent=True)
                break
            except (IndefiniteError, NotDeliveredError):  # a repeated job is merged with the first
                await asyncio.sleep(1)
            except SynodError as error:
                _logger.error("Cannot power off this machine: %s", error)
                break
        self.called_off.set()  # a job that succeeds does not end before this process

    async def report_jobs(self) -> None:
        """Wait for a shutdown, and then feed JobsListed at intervals."""
        await self._is_stopping.wait()
        while True:
            with contextlib.suppress(SynodError):
                units = await self.manager.running_jobs()
                self._feed(JobsListed(has_others=any(unit != "synod.service" for unit in units)))
            await asyncio.sleep(JOBS_SEC)

    @property
    def is_stopping(self) -> bool:
        """Whether a shutdown has begun."""
        return self._is_stopping.is_set()

    def reread(self) -> None:
        """Schedule another read of the annotations."""
        self._reread.set()

    async def reload(self) -> None:
        """Run a daemon-reload, and pass the new annotations to the engine. Raises SynodError."""
        await self.manager.daemon_reload()
        await self._read_all()

    def mention(self, units: Iterable[UnitName]) -> None:
        """Record the template instances among the log's units. Their template may be annotated here."""
        new = [unit for unit in units if split_name(unit).instance and unit not in self._mentioned]
        self._mentioned |= dict.fromkeys(new)
        if new:
            self._reread.set()

    async def know(self, unit: UnitName) -> None:
        """Pass a new annotation to the engine, before the engine decides about a request for its unit.

        A start may directly follow the daemon-reload that annotates the unit, or name a new instance.
        """
        is_new_instance = bool(split_name(unit).instance) and unit not in self._mentioned
        if is_new_instance:
            self._mentioned[unit] = None
        elif self._reported is None or unit in self._reported:
            return
        gated = self._generated.units() or ()
        if unit not in gated and not (split_name(unit).instance and template_of(unit) in gated):
            return
        try:
            async with asyncio.timeout(KNOW_SEC), self._reading:
                if unit not in (self._reported or ()):
                    await self._read_in_turn()
        except (TimeoutError, SynodError) as error:
            _logger.warning("Cannot read the annotation of '%s': %s", unit, error)
            self._reread.set()

    def track(self, tracked_units: tuple[UnitName, ...]) -> None:
        """Keep watching the units that this node is responsible for, even without their annotations."""
        self._tracked_units = tracked_units
        if not self._is_about_to_watch and any(unit not in self._watched for unit in tracked_units):
            self._reread.set()

    # Signals from PID 1

    def on_connected(self) -> None:
        """Read everything again, because signals may have been missed."""
        self._reread.set()
        self._device_waits.review()

    def on_disconnected(self) -> None:
        """Do nothing. A lost bus connection allows no conclusion about the units."""

    def on_unit_changed(self, unit: UnitName, state: UnitState) -> None:
        """Pass on the state change of a watched unit."""
        if unit in self._watched or self.jobs.parts.owners(unit):
            self.jobs.seen(state)
            self._health_checks.reconcile(unit)

    def on_job_new(self, unit: UnitName) -> None:
        """Watch a new part. Report a gate's new job, because the gate is likely to send a request soon."""
        self.jobs.parts.add(unit)
        if unit.startswith("synod-gate@"):
            self._feed(GateQueued(unit=subject_of(unit)))
        elif unit.endswith(".device"):
            self._device_waits.review()

    def on_job_removed(self, job: JobResult) -> None:
        """Report a watched unit's job that was canceled or timed out. Other results go to their callers."""
        if job.result in ("canceled", "timeout") and job.unit in self._watched:
            self._feed(JobDropped(unit=job.unit, is_late=job.result == "timeout"))
        if job.unit.startswith("synod-gate@"):
            self._device_waits.review()

    def on_reloading(self, is_reloading: bool) -> None:
        """Read the annotations when a reload has ended."""
        if not is_reloading:
            self._reread.set()

    def on_boot_over(self) -> None:
        """Record the end of the boot, after which gates wait for the cluster."""
        self._gate_files.mark_booted()
        self._feed(BootOver())

    def on_stopping(self) -> None:
        """Report a shutdown, which may not have begun with the stop of the drain service."""
        self._feed(ShutdownBegun(is_rescue=self.manager.is_rescuing))
        self._is_stopping.set()

    def on_staying(self) -> None:
        """Make the agent re-execute itself, because the cluster still regards this node as leaving."""
        self.called_off.set()

    # Annotations

    async def keep_read(self) -> None:
        """Read the annotations whenever they may have changed, until cancelled.

        Each annotation costs PID 1 a few milliseconds, so call this only when an engine can use the result.
        """
        await self._reread.wait()
        while True:
            self._reread.clear()
            try:
                await self._read_all()
            except SynodError as error:
                _logger.warning("Cannot read the annotations, retrying: %s", error)
                await asyncio.sleep(1)
                continue
            async with asyncio.TaskGroup() as tasks:
                linting = tasks.create_task(self._lint())
                await self._reread.wait()
                linting.cancel()

    async def _read_all(self) -> None:
        async with self._reading:
            await self._read_in_turn()

    async def _read_in_turn(self) -> None:
        self._is_about_to_watch = True
        check = await self._write(self._generated.check, _UNCHECKED)
        self._complain((text, None) for text in self._generated.problems())
        for names, result in (
            (check.restored, "the last good drop-ins were restored"),
            (check.ungated, "there are no saved drop-ins to restore; run: systemctl daemon-reload"),
        ):
            if names:
                text = f"The generator left {', '.join(names)} without a gate; {result}."
                self._journal.send(text, priority=Priority.ERR, message_id=MessageId.FALLBACK_REPAIRED)
        index = await asyncio.to_thread(scan, Path("/"))
        self.aliases = {name: index.resolve(name) for name in sorted(index.aliases)}
        host = replace(host_below(Path("/")), defaults=self._defaults, resolve=index.cluster_name)
        units, parts = await self._load_all(host), self._generated.parts()
        specs = [spec for unit in units.values() if (spec := _spec_of(unit)) is not None]
        errors = await asyncio.to_thread(find_errors, units, Path("/"), host)
        self._complain((str(found), unit) for unit, found in errors.items())
        # A unit that the generator could not gate gets its only start condition from the fallback drop-in.
        ungated = [unit for unit in errors if unit not in units]
        unusable = [name for name, unit in units.items() if _spec_of(unit) is None]
        exclusive = [*(spec.unit for spec in specs if spec.is_placed), *ungated, *unusable]
        grants = {**parts, **{unit: (unit,) for unit in exclusive}}
        # For 1,000 new units the writes take seconds. In the loop, they would let the lease expire.
        fallbacks = await self._write(lambda: self._generated.set_fallbacks(grants), _UNCHANGED)
        self._complain((f"Cannot update a fallback drop-in: {text}", None) for text in fallbacks.problems)
        if fallbacks.problems:
            self._retry_later()
        if check.needs_reload or fallbacks.removed or any(unit in fallbacks.written for unit in ungated):
            await self.manager.daemon_reload()
        self.jobs.parts.load(parts, {name for name, unit in units.items() if unit.is_umbrella})
        self.jobs.batch_units = {name for name, unit in units.items() if unit.is_batch}
        self._watch(specs)
        await self.jobs.adopt_oneshots(
            {name for name, one in units.items() if one.value("Service", "ExecStopPost")}
        )
        errors = missing_agents(units.values()) | errors  # not logged: the resource may have been removed
        texts = {unit: str(found)[:ERROR_CHARACTERS_MAX] for unit, found in errors.items()}
        started = await self._read_starts([*exclusive, *self._tracked_units])
        triggers: dict[UnitName, tuple[UnitName, ...]] = {}
        for name, unit in units.items():
            if activated := unit.activated(host):
                target = UnitName(index.resolve(activated))
                triggers[target] = (*triggers.get(target, ()), name)
        states, before = await self._read_units(), self._contents
        self._contents = {name: _content_hash(unit) for name, unit in units.items()}
        edited = tuple(name for name, now in self._contents.items() if before.get(name, now) != now)
        self._feed(
            SpecsLoaded(
                specs=tuple(specs),
                units=states,
                errors=texts,
                started=started,
                triggers=triggers,
                edited=edited,
            )
        )
        self._reported = frozenset(units)
        self._health_checks.load(specs)
        mounts = {name: unit for name, unit in units.items() if may_have_disk(name)}
        for part in watched_mounts(parts, units):
            if files := [Path(path) for path in await self.manager.unit_files(part)]:
                mounts[part] = parse_unit(files[0], files[1:], unit=part, host=host)
        settings = {name: mount_settings(unit, index, host) for name, unit in mounts.items()}
        self.disks.load(specs, {name: one for name, one in settings.items() if one is not None}, parts)

    async def _write(self, change: Callable[[], _ReadT], instead: _ReadT) -> _ReadT:
        """Change drop-ins in a thread. If that fails, retry later: the engine needs the units meanwhile."""
        try:
            return await asyncio.to_thread(change)
        except StorageError as error:
            self._complain([(f"Cannot update the drop-ins, retrying: {error}", None)])
            self._retry_later()
            return instead

    def _retry_later(self) -> None:
        if self._retry is not None:
            self._retry.cancel()
        self._retry = asyncio.get_running_loop().call_later(WRITE_RETRY_SEC, self._reread.set)

    async def _load_all(self, host: Host) -> dict[UnitName, LoadedUnit]:
        """Read all annotations, including those of the template instances that they name."""
        found: dict[UnitName, LoadedUnit | None] = {}
        loaded = {row.unit for row in await self.manager.list_units(["*"]) if row.load_state == "loaded"}
        for _ in range(MENTION_ROUNDS_MAX):
            new = [unit for unit in await self._annotated() if unit not in found]
            read = await _read_each(new, lambda unit: self._load(unit, host, is_loaded=unit in loaded))
            found |= zip(new, read, strict=True)
            named = (name for spec in map(_spec_of, read) if spec is not None for name in spec.named)
            self._mentioned |= dict.fromkeys(name for name in named if split_name(name).instance)
            if not new:
                break
        return {name: unit for name, unit in found.items() if unit is not None}

    async def _annotated(self) -> list[UnitName]:
        """List the units that the generator gated; for a template, its loaded or mentioned instances."""
        names = self._generated.units()
        if names is None:  # the generator has failed, or is running again
            names = self._generated.saved_units()
        self.templates = templates = [name for name in names if "@." in name]
        patterns = [name.replace("@.", "@*.") for name in templates]
        loaded = [row.unit for row in await self.manager.list_units(patterns)] if patterns else []
        mentioned = [unit for unit in self._mentioned if template_of(unit) in templates]
        return list(dict.fromkeys([*(name for name in names if "@." not in name), *loaded, *mentioned]))

    async def _load(self, unit: UnitName, host: Host, *, is_loaded: bool) -> LoadedUnit | None:
        read = self.manager.loaded_files if is_loaded else self.manager.unit_files
        files = [Path(path) for path in await read(unit)]
        if not files:
            return None
        loaded = parse_unit(files[0], files[1:], unit=unit, host=host)
        if loaded.annotation is None:
            return None
        findings = (*loaded.findings, *loaded.annotation.findings)
        self._complain((str(finding), finding.unit) for finding in findings)
        return loaded

    async def _lint(self) -> None:
        await asyncio.sleep(LINT_SEC)
        self._complain((str(finding), finding.unit) for finding in await lint())

    def _complain(self, problems: Iterable[tuple[str, str | None]]) -> None:
        """Log each problem once, not at every reload."""
        for text, unit in problems:
            if text not in self._problems:
                self._problems[text] = None
                self._journal.send(
                    text,
                    priority=Priority.WARNING,
                    message_id=MessageId.GENERATOR_PROBLEM,
                    unit=unit or None,
                )

    def _watch(self, specs: list[UnitSpec]) -> None:
        self._is_about_to_watch = False
        wanted: dict[UnitName, None] = {}
        for spec in specs:
            wanted |= dict.fromkeys(
                (
                    spec.unit,
                    hold_of(spec.unit),
                    pending_of(spec.unit),
                    mirror_of(spec.unit),
                    bound_of(spec.unit),
                )
            )
            for provider in spec.mirrored:
                wanted |= dict.fromkeys((mirror_of(provider), bound_of(provider)))
        for unit in self._tracked_units:
            wanted |= dict.fromkeys((unit, hold_of(unit)))
        for unit in [unit for unit in self._watched if unit not in wanted]:
            self.manager.unwatch(unit)
        for unit in [unit for unit in wanted if unit not in self._watched]:
            self.manager.watch(unit)
        self._watched = wanted

    async def _read_starts(self, units: list[UnitName]) -> dict[UnitName, Usec]:
        """Return ``SpecsLoaded.started``. Units with a grant file are skipped, because each costs a call."""
        wanted = set(units).difference(self._reported or ())
        rows = await self.manager.list_units(["*"]) if wanted else ()
        names = [row.unit for row in rows if row.unit in wanted and row.active_state not in DOWN_STATES]
        names = sorted(set(names).difference(self._gate_files.grants())) if names else []
        times = await _read_each(names, self.manager.inactive_exit)
        return {unit: at for unit, at in zip(names, map(from_monotonic, times), strict=True) if at}

    async def _read_units(self) -> tuple[LocalUnit, ...]:
        """Read every watched unit that PID 1 has loaded; the others are inactive."""
        listed = [row.unit for row in await self.manager.list_units(["*"]) if row.unit in self._watched]
        # Also read tracked units that are not listed: a grant ends only when its unit was seen to be down.
        # A part may run while its owner is not loaded.
        owners = filter(self.jobs.parts.may_have, self._watched)
        # PID 1 may have unloaded a unit whose stop is not proved.
        recorded = [unit for unit in await self.jobs.review_records() if unit in self._watched]
        names = dict.fromkeys([*listed, *self._tracked_units, *owners, *recorded])
        read = await _read_each(list(names), self.jobs.read)
        # A change after a unit's read was already reported. Use that state, because the read is older.
        return tuple(map(self.jobs.latest, read))


async def _read_each(units: list[UnitName], read: Callable[[UnitName], Awaitable[_ReadT]]) -> list[_ReadT]:
    found: list[_ReadT] = []
    for start in range(0, len(units), TOGETHER):
        found += await asyncio.gather(*map(read, units[start : start + TOGETHER]))
    return found


def _content_hash(unit: LoadedUnit) -> int:
    return hash(tuple((one.section, one.key, one.value) for file in unit.files for one in file.assignments))


def _spec_of(unit: LoadedUnit | None) -> UnitSpec | None:
    return unit.annotation.spec if unit is not None and unit.annotation is not None else None


def host_name() -> str:
    """Return this machine's name in the cluster: the first label of its host name."""
    return os.uname().nodename.partition(".")[0].lower()
