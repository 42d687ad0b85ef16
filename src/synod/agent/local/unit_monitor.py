# SPDX-License-Identifier: LGPL-2.1-or-later
"""Monitors this machine for the agent: unit states, daemon-reloads, the end of the boot, and shutdown.

Annotations are read from the files that PID 1 has loaded (FragmentPath and DropInPaths), not from whatever
is on disk: an annotation is not in force before the generator has gated its unit.

The work follows what has changed. After a daemon-reload, unit_reader.py finds the units whose files differ,
and a single list of PID 1's units shows whose states differ. A new template instance needs neither.
"""

import asyncio
import contextlib
import logging
import os
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, TypeVar

from synod.agent.local.activation import ActivationFilter
from synod.agent.local.address_interfaces import AddressInterfaces
from synod.agent.local.clock import from_monotonic
from synod.agent.local.data import DataService
from synod.agent.local.device_waits import DeviceWaits
from synod.agent.local.disks import DiskService
from synod.agent.local.health import HealthChecks
from synod.agent.local.jobs import JobRunner
from synod.agent.local.linter import lint
from synod.agent.local.unit_reader import UnitReader
from synod.base.errors import IndefiniteError, StorageError, SynodError
from synod.base.ids import UnitName, node_of_host
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.config.dropins import scan
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.mounts import MountSettings, mount_settings
from synod.config.secrets import without_password
from synod.config.unit_tree import UnitTree
from synod.config.verify.files import type_wide
from synod.config.verify.incremental import changed_units
from synod.config.verify.ocf import missing_agents
from synod.early.unit_names import template_of
from synod.engine.protocol.events import (
    BootOver,
    Event,
    GateQueued,
    JobDropped,
    JobsListed,
    ShutdownBegun,
    SpecsLoaded,
)
from synod.host import in_use
from synod.host.generated import Check, FallbackChange, Generated
from synod.host.journal import Journal, Priority
from synod.host.paths import Paths
from synod.host.runtime_files import GateFiles
from synod.host.systemd.activation import Activation
from synod.host.systemd.bus import Bus, NotDeliveredError
from synod.host.systemd.jobs import JobResult
from synod.host.systemd.manager import Manager
from synod.host.systemd.unitstate import ListedUnit, UnitState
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
It runs only if a unit file has changed, and then for all units, because most of its time is its start.
"""
PATTERNS_MAX: Final = 20
"""For more units than this, all units are listed: PID 1 compares each of its units with each pattern."""
ERROR_CHARACTERS_MAX: Final = 500
"""How much of an error goes into the log. The text of a cycle names all of its units."""
MENTION_ROUNDS_MAX: Final = 8
"""The maximum depth to which template instances name further instances. The chain could be endless."""
WRITE_RETRY_SEC: Final = 10.0
"""The interval between attempts to write drop-ins to a full file system."""
JOBS_SEC: Final = 0.5
"""The interval at which PID 1's jobs are listed during a shutdown."""

_UNCHECKED: Final = Check(has_run=False, restored=(), ungated=(), needs_reload=False)
_UNCHANGED: Final = FallbackChange(written=(), removed=())

Listing = Mapping[UnitName, ListedUnit]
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
        self.health_checks = HealthChecks(self.manager)
        self.disks = DiskService(self.manager, feed)
        self.data = DataService(feed)
        self._address_interfaces = AddressInterfaces(feed)
        self._device_waits = DeviceWaits(self.manager)
        self._generated = generated
        self._gate_files = gate_files
        self._journal = journal
        self._feed = feed
        self._root = Paths.from_environment().root
        self._new_reader = partial(UnitReader, self.manager, self._root, defaults)
        self._reader = self._new_reader()
        self._watched: dict[UnitName, None] = {}
        self._unread: set[UnitName] = set()
        """The new and the changed units. The next SpecsLoaded has the states of those that are loaded."""
        self._differing: list[UnitName] = []
        """The units whose states may have changed without a signal."""
        self._tracked_units: tuple[UnitName, ...] = ()
        self._gated: list[UnitName] = []
        """The units that the generator has gated by their own names."""
        self._parts: Mapping[UnitName, tuple[str, ...]] = {}
        self._mentioned: dict[UnitName, None] = {}
        """Template instances that a client, the log, a spec or PID 1 has named."""
        self._logged: set[UnitName] = set()
        """The template instances that have a row in the log."""
        self._forgotten: set[UnitName] = set()
        """Those that have lost their row, until the engine has been told."""
        self._reported: Mapping[UnitName, LoadedUnit] | None = None
        """The annotations that the engine has received; None before the first read."""
        self._missing_agents: dict[UnitName, Finding] = {}
        self._mounts: dict[UnitName, MountSettings | None] = {}
        self._reported_tree = self._linted_tree = b""
        """``UnitTree.digest`` at the last SpecsLoaded, and at the last ``synodctl verify``."""
        self._newest_tree = self._reader.tree
        self._reloads, self._reloads_read = 1, 0
        """How often the files may have changed, and how many of those times the engine has been told of."""
        self.reloaded: Final = asyncio.Event()
        """Is set after each daemon-reload, and cleared by its single waiter."""
        self._must_start_afresh = False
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
        self.warnings: list[str] = []
        """The annotations that belong to no unit, as of the last read. No alarm about a unit names them."""
        self.job_done: Callable[[UnitName], None] = lambda _: None
        """Gets each watched unit of which a job has succeeded."""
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
        """Schedule a read of all annotations and all states, whether or not they have changed."""
        self._must_start_afresh = True
        self._note_reload()

    def _note_reload(self) -> None:
        self.reloaded.set()
        self._reloads += 1
        self._reread.set()

    async def reload(self) -> None:
        """Run a daemon-reload, and pass the new annotations to the engine. Raises SynodError."""
        await self.manager.daemon_reload()
        self._reloads += 1
        await self._read_changes()

    def set_logged(self, units: Iterable[UnitName], requested: Collection[UnitName]) -> None:
        """Record the log's units. The template of an instance among them may be annotated here.

        An instance that has lost its row is forgotten, unless a request for it is waiting.
        """
        before, self._logged = self._logged, set(filter(template_of, units))
        self._mentioned |= dict.fromkeys(sorted(self._logged - before))
        for unit in (before - self._logged).difference(requested):
            self._mentioned.pop(unit, None)
            self._forgotten.add(unit)
        # The engine reports an instance that has lost its row only after the next SpecsLoaded.
        if before != self._logged or any(map(template_of, set(self._reported or ()) - self._logged)):
            self._reread.set()

    async def unnamed(self, instances: Collection[UnitName], *, is_thorough: bool = False) -> set[UnitName]:
        """Return those of the template instances that no file names, and that PID 1 has no use for.

        PID 1 keeps a unit loaded while it runs, has failed or has a job, or another such unit refers to it.
        The hold of a unit that has ended by itself is such a unit, and does not count.

        With ``is_thorough``, files count that no reload has followed, and those holds are stopped to see
        whether PID 1 has another reason. Raises the errors of Bus.call().
        """
        if is_thorough:
            self._newest_tree = await asyncio.to_thread(lambda: UnitTree(scan(self._root)))
        found = {unit for unit in instances if not self._newest_tree.names(unit)}
        if not found:
            return found
        found.difference_update(self._tracked_units, in_use.units())
        listed = await self._list({*found, *map(hold_of, found)})
        ended = (unit for unit, row in listed.items() if row.active_state == "inactive" and not row.job_id)
        held = [unit for unit in ended if hold_of(unit) in listed and listed[hold_of(unit)].is_running]
        if not is_thorough:
            return found.difference(listed).union(held)
        # With the job mode "fail", the stop does not replace the job of a new start.
        await _read_each(held, lambda unit: self.manager.stop_unit(hold_of(unit), "fail"))
        return found.difference(await self._list(found) if held else listed)

    async def running(self) -> list[UnitName]:
        """List the units that are up or starting here, except devices, scopes and slices."""
        units = (row.unit for row in await self.manager.list_units(["*"]) if row.is_running)
        return [unit for unit in units if not unit.endswith((".device", ".scope", ".slice"))]

    async def know(self, unit: UnitName, *, awaits_first_read: bool = False) -> None:
        """Pass a new annotation to the engine, before the engine decides about a request for its unit.

        A start may directly follow the daemon-reload that annotates the unit, or name a new instance.
        A new agent may need seconds to read all annotations. This waits for that only with
        ``awaits_first_read``, which the caller sets if the log does not know the unit.
        """
        template = template_of(unit)
        if template is not None and unit not in self._mentioned:
            self._mentioned[unit] = None
        elif unit in (self._reported or ()) or (self._reported is None and not awaits_first_read):
            return
        if template not in self.templates:
            gated = self._generated.units() or ()
            if unit not in gated and template not in gated:
                return
        try:
            async with asyncio.timeout(KNOW_SEC), self._reading:
                if unit not in (self._reported or ()):
                    self._reloads += template not in self.templates  # its signal may still be on the way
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
        """Look for changes, because the signal of a reload may have been missed."""
        self._note_reload()
        self._device_waits.review()

    def on_disconnected(self) -> None:
        """Do nothing. A lost bus connection allows no conclusion about the units."""

    def on_unit_changed(self, unit: UnitName, state: UnitState) -> None:
        """Pass on the state change of a watched unit."""
        if unit in self._watched or self.jobs.parts.owners(unit):
            self.jobs.seen(state)
            self.health_checks.reconcile(unit)

    def on_job_new(self, unit: UnitName) -> None:
        """Watch a new part. Report a gate's new job, because the gate is likely to send a request soon."""
        self.jobs.parts.add(unit)
        if unit.startswith("synod-gate@"):
            self._feed(GateQueued(unit=subject_of(unit)))
        elif unit.endswith(".device"):
            self._device_waits.review()

    def on_job_removed(self, job: JobResult) -> None:
        """Report the end of a watched unit's job. The engine gets the results of its own from JobRunner."""
        if job.result in ("canceled", "timeout") and job.unit in self._watched:
            self._feed(JobDropped(unit=job.unit, is_late=job.result == "timeout"))
        if job.result == "done" and job.unit in self._watched:
            self.job_done(job.unit)
        if job.unit.startswith("synod-gate@"):
            self._device_waits.on_gate_ended()

    def on_reloading(self, is_reloading: bool) -> None:
        """Read the annotations when a reload has ended."""
        if not is_reloading:
            self._note_reload()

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
                await self._read_changes()
            except SynodError as error:
                _logger.warning("Cannot read the annotations, retrying: %s", error)
                await asyncio.sleep(1)
                continue
            async with asyncio.TaskGroup() as tasks:
                linting = tasks.create_task(self._lint())
                await self._reread.wait()
                linting.cancel()

    async def _read_changes(self) -> None:
        async with self._reading:
            await self._read_in_turn()

    async def _read_in_turn(self) -> None:
        """Feed SpecsLoaded. A read may be canceled, so changes count from the last such event."""
        self._is_about_to_watch = True
        if self._must_start_afresh:
            self._reader, self._must_start_afresh = self._new_reader(), False
            self._reported_tree = self._linted_tree = b""
            self._unread.update(self._watched)
        self._reloads += self._reader.has_other_names()
        reloads, forgotten, reported = self._reloads, set(self._forgotten), self._reported or {}
        listing, check = await self._rescan() if reloads != self._reloads_read else (None, _UNCHECKED)
        self._mentioned |= dict.fromkeys(await self._list(forgotten))  # a job has come in between
        reader, parts = self._reader, self._parts
        units, mounts = await self._load(listing)
        changed = set(changed_units(reported, units))
        specs = [spec for unit in units.values() if (spec := _spec_of(unit)) is not None]
        errors = await reader.errors(units)
        self._complain((str(found), unit) for unit, found in errors.items())
        # A unit that the generator could not gate gets its only start condition from the fallback drop-in.
        ungated = [unit for unit in errors if unit not in units]
        unusable = [name for name, unit in units.items() if _spec_of(unit) is None]
        exclusive = [*(spec.unit for spec in specs if spec.is_placed), *ungated, *unusable]
        grants = {**parts, **{unit: (unit,) for unit in exclusive}}
        fallbacks = await self._set_fallbacks(grants, changed | forgotten if listing is None else None)
        has_lost_fallback = not forgotten.issuperset(fallbacks.removed)  # PID 1 has not loaded the forgotten
        if check.needs_reload or has_lost_fallback or any(unit in fallbacks.written for unit in ungated):
            await self.manager.daemon_reload()
        self.jobs.parts.load(parts, {name for name, unit in units.items() if unit.is_umbrella})
        self.jobs.batch_units = {name for name, unit in units.items() if unit.is_batch}
        self._watch(specs, unusable)
        self._unread |= changed
        states, started = await self._read_units(units, listing, exclusive)
        # A new engine must get all states in its first event, and a forgotten instance would get a new row.
        if self._must_start_afresh or self._forgotten != forgotten:
            await self._read_in_turn()
            return
        fresh = {name: units[name] for name in sorted(changed) if name in units}
        missing = {name: one for name, one in self._missing_agents.items() if name not in changed}
        self._missing_agents = missing | missing_agents(fresh.values())
        errors = self._missing_agents | errors  # not logged: the resource may have been removed
        edited = (
            name for name, one in fresh.items() if _settings(reported.get(name, one)) != _settings(one)
        )
        self._reported, self._reported_tree, self._reloads_read = units, reader.tree.digest, reloads
        self._unread, self._differing = set(), []
        self._forgotten = set()
        settings = self._mount_settings(mounts, has_new_files=listing is not None)
        self.data.load(units, reader.host, (one.where for name, one in settings.items() if name in grants))
        self._feed(
            SpecsLoaded(
                specs=tuple(specs),
                units=states,
                errors={
                    unit: without_password(str(one))[:ERROR_CHARACTERS_MAX] for unit, one in errors.items()
                },
                started=started,
                triggers=self._triggers(units),
                edited=tuple(edited),
                services={name: one.declares_data for name, one in self.data.settings.items()},
            )
        )
        self.health_checks.load(units)
        self._address_interfaces.load(units.values())
        self.disks.load(specs, settings, parts, has_services=bool(self.data.settings))

    async def _rescan(self) -> tuple[Listing, Check]:
        """Look at the generator's output and the unit directories. Also return PID 1's units."""
        # First, because PID 1 answers only when a further reload has ended, and its generators with it.
        listing = {row.unit: row for row in await self.manager.list_units(["*"])}
        self._differing = self.manager.differing(listing)
        check = await self._write(self._generated.check, _UNCHECKED)
        self._complain((text, None) for text in self._generated.problems())
        for names, result in (
            (check.restored, "the last good drop-ins were restored"),
            (check.ungated, "there are no saved drop-ins to restore; run: systemctl daemon-reload"),
        ):
            if names:
                text = f"The generator left {', '.join(names)} without a gate; {result}."
                self._journal.send(text, priority=Priority.ERR, message_id=MessageId.FALLBACK_REPAIRED)
        await self._reader.rescan(_load_states(listing))
        tree = self._newest_tree = self._reader.tree
        self.aliases = {name: tree.index.resolve(name) for name in sorted(tree.index.aliases)}
        self.warnings = [str(found) for found in type_wide(tree.index)]
        gated = self._generated.units()
        if gated is None:  # the generator has failed, or is running again
            gated = self._generated.saved_units()
        self.templates = [name for name in gated if "@." in name]
        # The generator also lists the instances whose only file is the fallback drop-in.
        plain = {one for one in gated if template_of(one) in self.templates and not tree.has_own_file(one)}
        self._gated = [name for name in gated if "@." not in name and name not in plain]
        self._mentioned |= dict.fromkeys(filter(tree.has_fallback, sorted(plain - self._forgotten)))
        self._mentioned |= {unit: None for unit in listing if template_of(unit) in self.templates}
        if (parts := self._generated.parts()) != self._parts:
            self._unread.update(self._watched)  # the state of a unit includes those of its parts
        self._parts = parts
        return listing, check

    async def _load(
        self, listing: Listing | None
    ) -> tuple[dict[UnitName, LoadedUnit], dict[UnitName, LoadedUnit]]:
        """Return the annotated units, with the instances that they name, and the mounts to be watched."""
        reader, names = self._reader, list[UnitName]()
        load_states = None if listing is None else _load_states(listing)

        async def read(name: UnitName) -> None:
            await reader.read(name, load_states)
            if (unit := reader.get(name)) is not None and unit.annotation is not None:
                self._mention_named([unit])
                self._complain((str(one), one.unit) for one in (*unit.findings, *unit.annotation.findings))

        if self._forgotten:  # an annotation may have named one of them since the last report
            self._mention_named(
                one for name, one in (self._reported or {}).items() if name not in self._forgotten
            )
        for _ in range(MENTION_ROUNDS_MAX):
            instances = (unit for unit in self._mentioned if template_of(unit) in self.templates)
            names = sorted({*self._gated, *instances})
            if not (new := [unit for unit in names if unit not in reader]):
                break
            await _read_each(new, read)
        loaded = filter(None, map(reader.get, names))
        units = {unit.name: unit for unit in loaded if unit.annotation is not None}
        mounts = [*filter(may_have_disk, units), *watched_mounts(self._parts, units)]
        await _read_each([unit for unit in mounts if unit not in reader], read)
        reader.keep_only({*names, *mounts})
        return units, {unit.name: unit for unit in filter(None, map(reader.get, mounts))}

    def _mention_named(self, units: Iterable[LoadedUnit]) -> None:
        named = (name for spec in map(_spec_of, units) if spec is not None for name in spec.named)
        self._mentioned |= dict.fromkeys(filter(template_of, named))

    def _triggers(self, units: Mapping[UnitName, LoadedUnit]) -> dict[UnitName, tuple[UnitName, ...]]:
        triggers: dict[UnitName, tuple[UnitName, ...]] = {}
        for name, unit in units.items():
            if activated := unit.activated(self._reader.host):
                target = UnitName(self._reader.tree.index.resolve(activated))
                triggers[target] = (*triggers.get(target, ()), name)
        return triggers

    def _mount_settings(
        self, mounts: Mapping[UnitName, LoadedUnit], *, has_new_files: bool
    ) -> dict[UnitName, MountSettings]:
        if has_new_files or mounts.keys() != self._mounts.keys():
            index, host = self._reader.tree.index, self._reader.host
            self._mounts = {name: mount_settings(unit, index, host) for name, unit in mounts.items()}
        return {name: one for name, one in self._mounts.items() if one is not None}

    async def _set_fallbacks(
        self, grants: Mapping[UnitName, Sequence[str]], among: Collection[UnitName] | None
    ) -> FallbackChange:
        # For 1,000 new units the writes take seconds. In the loop, they would let the lease expire.
        fallbacks = await self._write(lambda: self._generated.set_fallbacks(grants, among), _UNCHANGED)
        self._complain((f"Cannot update a fallback drop-in: {text}", None) for text in fallbacks.problems)
        if fallbacks.problems:
            self._retry_later()
        return fallbacks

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
        self._retry = asyncio.get_running_loop().call_later(WRITE_RETRY_SEC, self._note_reload)

    async def _lint(self) -> None:
        if (digest := self._reported_tree) != self._linted_tree:
            await asyncio.sleep(LINT_SEC)
            self._complain((str(finding), finding.unit) for finding in await lint())
            self._linted_tree = digest

    def _complain(self, problems: Iterable[tuple[str, str | None]]) -> None:
        """Log each problem once, not at every reload."""
        for text, unit in problems:
            if text not in self._problems:
                self._problems[text] = None
                self._journal.send(
                    without_password(text),
                    priority=Priority.WARNING,
                    message_id=MessageId.GENERATOR_PROBLEM,
                    unit=unit or None,
                )

    def _watch(self, specs: list[UnitSpec], unusable: list[UnitName]) -> None:
        """``unusable`` units have no spec, but may be running. Unwatched, they would count as down."""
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
        for unit in (*self._tracked_units, *unusable):
            wanted |= dict.fromkeys((unit, hold_of(unit)))
        for unit in [unit for unit in self._watched if unit not in wanted]:
            self.manager.unwatch(unit)
        for unit in [unit for unit in wanted if unit not in self._watched]:
            self.manager.watch(unit)
            self._unread.add(unit)
        self._watched = wanted

    async def _list(self, units: Collection[UnitName]) -> Listing:
        """Return those of the units that PID 1 has loaded, without loading any."""
        rows = (
            await self.manager.list_units(sorted(units) if len(units) <= PATTERNS_MAX else ["*"])
            if units
            else ()
        )
        return {row.unit: row for row in rows if row.unit in units}

    async def _read_units(
        self, units: Mapping[UnitName, LoadedUnit], listing: Listing | None, exclusive: list[UnitName]
    ) -> tuple[tuple[LocalUnit, ...], dict[UnitName, Usec]]:
        """Return ``SpecsLoaded.units`` and ``started``. ``listing`` is from after the reload, if any."""
        # A reload may have changed any unannotated unit, such as a part.
        has_new_files, parts, unread = (
            self._reader.tree.digest != self._reported_tree,
            self.jobs.parts,
            self._unread,
        )

        def is_changed(unit: UnitName) -> bool:
            return unit in unread or (has_new_files and unit not in units)

        def is_record_due(unit: UnitName) -> bool:
            is_up = listing is None or (unit in listing and listing[unit].is_running)
            return is_changed(unit) or not is_up

        # List them again, because a unit may have started before it was watched.
        listed = await self._list(unread)
        rows = [row for row in {**(listing or {}), **listed}.values() if row.sub_state == "exited"]
        due = [row for row in rows if is_changed(row.unit)]
        with_teardown = {
            row.unit for row in due if row.unit in units and units[row.unit].value("Service", "ExecStopPost")
        }
        await self.jobs.adopt_oneshots(due, with_teardown)
        started = await self._read_starts(listed, {*exclusive, *self._tracked_units})
        # A unit that is not listed is inactive. But a grant ends only when its unit was seen to be down, a
        # part may run while its owner is not loaded, and PID 1 may unload a unit whose stop is not proved.
        names = [*listed, *unread.intersection(self._tracked_units), *filter(parts.may_have, unread)]
        names += await self.jobs.review_records(is_record_due)
        names += [name for unit in self._differing for name in (unit, *parts.owners(unit))]
        read = await _read_each(sorted(self._watched.keys() & names), self.jobs.read)
        # A change after a unit's read was already reported. Use that state, because the read is older.
        return tuple(map(self.jobs.latest, read)), started

    async def _read_starts(self, listed: Listing, units: set[UnitName]) -> dict[UnitName, Usec]:
        """Return ``SpecsLoaded.started``. Units with a grant file are skipped, because each costs a call."""
        wanted = units.difference(self._reported or ())
        names = [
            row.unit for row in listed.values() if row.unit in wanted and row.active_state not in DOWN_STATES
        ]
        names = sorted(set(names).difference(self._gate_files.grants())) if names else []
        times = await _read_each(names, self.manager.inactive_exit)
        return {unit: at for unit, at in zip(names, map(from_monotonic, times), strict=True) if at}


async def _read_each(units: list[UnitName], read: Callable[[UnitName], Awaitable[_ReadT]]) -> list[_ReadT]:
    found: list[_ReadT] = []
    for start in range(0, len(units), TOGETHER):
        found += await asyncio.gather(*map(read, units[start : start + TOGETHER]))
    return found


def _load_states(listing: Listing) -> dict[UnitName, str]:
    return {unit: row.load_state for unit, row in listing.items()}


def _settings(unit: LoadedUnit) -> list[tuple[str, str, str]]:
    return [(one.section, one.key, one.value) for file in unit.files for one in file.assignments]


def _spec_of(unit: LoadedUnit | None) -> UnitSpec | None:
    return unit.annotation.spec if unit is not None and unit.annotation is not None else None


def host_name() -> str:
    """Return this machine's name in the cluster: the first label of its host name."""
    return node_of_host(os.uname().nodename)
