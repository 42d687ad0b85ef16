# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the annotations whenever they may have changed, and reports them to the engine.

Annotations are read from the files that PID 1 has loaded (FragmentPath and DropInPaths), not from whatever
is on disk: an annotation is not in force before the generator has gated its unit.

The work follows what has changed. After a daemon-reload, unit_reader.py finds the units whose files differ,
and a single list of PID 1's units shows whose states differ. A new template instance needs neither.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from typing import Any, Final

from synod.agent.local.address_interfaces import AddressInterfaces
from synod.agent.local.data import DataService
from synod.agent.local.disks import DiskService
from synod.agent.local.drop_ins import UNCHECKED, DropIns
from synod.agent.local.health import HealthChecks
from synod.agent.local.jobs import JobRunner
from synod.agent.local.linter import Linter
from synod.agent.local.unit_reader import UnitReader
from synod.agent.local.watched_units import Listing, WatchedUnits, read_each
from synod.base.errors import SynodError
from synod.base.ids import UnitName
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
    Event,
    SpecsLoaded,
)
from synod.host import in_use
from synod.host.generated import Check, Generated
from synod.host.journal import Journal
from synod.host.paths import Paths
from synod.host.systemd.manager import Manager
from synod.loop.tasks import keep_trying
from synod.model.spec import UnitSpec
from synod.model.unit_state import (
    hold_of,
    may_have_disk,
    watched_mounts,
)

KNOW_SEC: Final = 30.0
"""How long a request for a newly annotated unit waits for the annotation. 1,000 units take 10 s to read."""
ERROR_CHARACTERS_MAX: Final = 500
"""How much of an error goes into the log. The text of a cycle names all of its units."""
MENTION_ROUNDS_MAX: Final = 8
"""The maximum depth to which template instances name further instances. The chain could be endless."""

_logger = logging.getLogger(__name__)


class Annotations:
    """Feeds SpecsLoaded, and passes the annotations to the other parts of the agent that need them."""

    def __init__(
        self,
        manager: Manager,
        jobs: JobRunner,
        watched: WatchedUnits,
        generated: Generated,
        journal: Journal,
        feed: Callable[[Event], None],
        defaults: Mapping[str, Any],
    ) -> None:
        self.health_checks: Final = HealthChecks(manager)
        self.disks: Final = DiskService(manager, feed)
        self.data: Final = DataService(feed)
        self._address_interfaces = AddressInterfaces(feed)
        self._manager = manager
        self._jobs = jobs
        self._watched = watched
        self._generated = generated
        self._linter = Linter(journal)
        self._drop_ins = DropIns(generated, journal, self._linter, self.note_reload)
        self._feed = feed
        self._root = Paths.from_environment().root
        self._new_reader = partial(UnitReader, self._manager, self._root, defaults)
        self._reader = self._new_reader()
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
        self._reported_tree = b""
        """``UnitTree.digest`` at the last SpecsLoaded."""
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
        self.aliases: Mapping[str, str] = {}
        """Alias -> unit, for all units of this node, as of the last read."""
        self.templates: list[UnitName] = []
        """The annotated templates of this node, as of the last read."""
        self.warnings: list[str] = []
        """The annotations that belong to no unit, as of the last read. No alarm about a unit names them."""

    def reread(self) -> None:
        """Schedule a read of all annotations and all states, whether or not they have changed."""
        self._must_start_afresh = True
        self.note_reload()

    def note_reload(self) -> None:
        """Schedule a read of what has changed in the files."""
        self.reloaded.set()
        self._reloads += 1
        self._reread.set()

    async def reload(self) -> None:
        """Run a daemon-reload, and pass the new annotations to the engine. Raises SynodError."""
        await self._manager.daemon_reload()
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
        found.difference_update(self._watched.tracked, in_use.units())
        listed = await self._watched.list_loaded({*found, *map(hold_of, found)})
        ended = (unit for unit, row in listed.items() if row.active_state == "inactive" and not row.job_id)
        held = [unit for unit in ended if hold_of(unit) in listed and listed[hold_of(unit)].is_running]
        if not is_thorough:
            return found.difference(listed).union(held)
        # With the job mode "fail", the stop does not replace the job of a new start.
        await read_each(held, lambda unit: self._manager.stop_unit(hold_of(unit), "fail"))
        return found.difference(await self._watched.list_loaded(found) if held else listed)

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
            reason = str(error) or f"the unit files were not read within {KNOW_SEC:.0f} s"
            _logger.warning("Cannot read the annotation of '%s': %s", unit, reason)
            self._reread.set()

    def track(self, tracked_units: tuple[UnitName, ...]) -> None:
        """Keep watching the units that this node is responsible for, even without their annotations."""
        self._watched.tracked = tracked_units
        if not self._is_about_to_watch and any(unit not in self._watched for unit in tracked_units):
            self._reread.set()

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
            except Exception as error:  # all nodes have the same files (docs/safety.md, 4.12)
                text = f"A defect of Synod ({error!r:.200}) keeps this node from reading its unit files"
                _logger.exception("%s; it tries again at the next daemon-reload.", text)
                self.warnings = [f"{text}. See the journal there."]
                await self._reread.wait()
                continue
            async with asyncio.TaskGroup() as tasks:
                check = partial(self._linter.check, self._reported_tree)
                linting = tasks.create_task(keep_trying("the check of the unit files", check))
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
            self._reported_tree = b""
            self._linter.forget_tree()
            self._watched.mark_unread()
        self._reloads += self._reader.has_other_names()
        reloads, forgotten, reported = self._reloads, set(self._forgotten), self._reported or {}
        listing, check = await self._rescan() if reloads != self._reloads_read else (None, UNCHECKED)
        self._mentioned |= dict.fromkeys(
            await self._watched.list_loaded(forgotten)
        )  # a job has come in between
        reader, parts = self._reader, self._parts
        async with self._manager.retaining_units():
            units, mounts = await self._load(listing)
        changed = set(changed_units(reported, units))
        specs = [spec for unit in units.values() if (spec := _spec_of(unit)) is not None]
        errors = await reader.errors(units)
        self._linter.complain((str(found), unit) for unit, found in errors.items())
        # A unit that the generator could not gate gets its only start condition from the fallback drop-in.
        ungated = [unit for unit in errors if unit not in units]
        unusable = [name for name, unit in units.items() if _spec_of(unit) is None]
        exclusive = [*(spec.unit for spec in specs if spec.is_placed), *ungated, *unusable]
        grants = {**parts, **{unit: (unit,) for unit in exclusive}}
        fallbacks = await self._drop_ins.set_fallbacks(
            grants, changed | forgotten if listing is None else None
        )
        has_lost_fallback = not forgotten.issuperset(fallbacks.removed)  # PID 1 has not loaded the forgotten
        if check.needs_reload or has_lost_fallback or any(unit in fallbacks.written for unit in ungated):
            await self._manager.daemon_reload()
        self._jobs.parts.load(parts, {name for name, unit in units.items() if unit.is_umbrella})
        self._jobs.batch_units = {name for name, unit in units.items() if unit.is_batch}
        leased = (spec.unit for spec in specs if spec.is_exclusive and spec.unit.endswith(".service"))
        self._jobs.killer.load({unit for unit in leased if not self._jobs.parts.may_have(unit)}, changed)
        self._is_about_to_watch = False
        self._watched.watch(specs, unusable)
        self._watched.mark_unread(changed)
        states, started = await self._watched.read_states(
            units, listing, exclusive, reported, has_new_files=reader.tree.digest != self._reported_tree
        )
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
        self._watched.mark_reported()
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
        listing = await self._watched.list_all()
        check = await self._drop_ins.check()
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
            self._watched.mark_unread()  # the state of a unit includes those of its parts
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
                self._linter.complain(
                    (str(one), one.unit) for one in (*unit.findings, *unit.annotation.findings)
                )

        if self._forgotten:  # an annotation may have named one of them since the last report
            self._mention_named(
                one for name, one in (self._reported or {}).items() if name not in self._forgotten
            )
        for _ in range(MENTION_ROUNDS_MAX):
            instances = (unit for unit in self._mentioned if template_of(unit) in self.templates)
            names = sorted({*self._gated, *instances})
            if not (new := [unit for unit in names if unit not in reader]):
                break
            await read_each(new, read)
        loaded = filter(None, map(reader.get, names))
        units = {unit.name: unit for unit in loaded if unit.annotation is not None}
        mounts = [*filter(may_have_disk, units), *watched_mounts(self._parts, units)]
        await read_each([unit for unit in mounts if unit not in reader], read)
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


def _load_states(listing: Listing) -> dict[UnitName, str]:
    return {unit: row.load_state for unit, row in listing.items()}


def _settings(unit: LoadedUnit) -> list[tuple[str, str, str]]:
    return [(one.section, one.key, one.value) for file in unit.files for one in file.assignments]


def _spec_of(unit: LoadedUnit | None) -> UnitSpec | None:
    return unit.annotation.spec if unit is not None and unit.annotation is not None else None
