# SPDX-License-Identifier: LGPL-2.1-or-later
"""The unit files that a member's PID 1 loads: the output of synod-generator, and the template units.

This module has to be kept in step with early/generator/ and units/ by hand. Conditions are paths
below /run/synod.
"""

from dataclasses import dataclass, field, replace
from typing import Final

from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.model.saved_state import SavedState, format_saved_state, parse_saved_state
from synod.model.spec import UnitSpec
from synod.model.unit_state import SHUTDOWN, bound_of, gate_of, hold_of, mirror_of, subject_of

LEASE: Final = "lease"
GRANT: Final = "grant/"
UP: Final = "up/"
STOP: Final = "stop/"
SAVED_STATE: Final = "state/"
"""The files and directories below /run/synod that the simulator models."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitFile:
    """The configuration of a unit, as PID 1 has loaded it."""

    unit: UnitName
    requires: tuple[UnitName, ...] = ()
    wants: tuple[UnitName, ...] = ()
    binds_to: tuple[UnitName, ...] = ()
    part_of: tuple[UnitName, ...] = ()
    conflicts: tuple[UnitName, ...] = ()
    after: tuple[UnitName, ...] = ()
    before: tuple[UnitName, ...] = ()
    needs: tuple[str, ...] = ()
    """Paths without which a start is skipped."""
    joins_run: bool = False
    """Whether ``needs`` is waived while the subject runs, which PID 1's invocation link shows."""
    needs_not: tuple[str, ...] = ()
    """Paths that cause a start to be skipped if all of them exist."""
    asks_at_start: str = ""
    """The request that the waiter in ExecStart= sends to the agent: place or want."""
    asks_at_stop: str = ""
    """The request that the waiter in ExecStop= sends: release or leave."""
    passes_reload: bool = False
    """Whether a reload also reloads the hold, which asks the agent to propagate it."""
    timeout_usec: int = 100 * USEC_PER_SEC
    """How long a waiter may take."""

    outlives_shutdown: bool = False
    """Whether the unit keeps running during a shutdown (DefaultDependencies=no)."""

    @property
    def subject(self) -> UnitName:
        """The unit that an instance of a Synod template refers to; for any other unit, the unit itself."""
        return subject_of(self.unit)


@dataclass(slots=True, kw_only=True)
class Behaviour:
    """The behaviour of a simulated service on a node. Times are in microseconds."""

    start_usec: int = 20 * USEC_PER_MSEC
    stop_usec: int = 20 * USEC_PER_MSEC
    timeout_usec: int = 0
    """The TimeoutSec= that PID 1 shows; 0 for infinity."""
    refused_job: str = ""
    """The type of job that PID 1 refuses to enqueue."""
    start_limit: int = 0
    """StartLimitBurst= with an infinite interval; 0 for no limit."""
    linger_usec: int = 0
    """How long a process stays in the cgroup after the unit went inactive."""
    stuck: int = 0
    """The number of further stops that the service survives."""
    failures: int = 0
    """The number of further starts that fail."""
    status_text: str = ""
    """The StatusText that it leaves when it fails."""
    is_unclean: bool = False
    """Whether a stop leaves the unit failed, as after exit status 143 or a killed ExecStartPre=."""
    has_stop_command: bool = False
    """Whether it has an ExecStop= that must succeed. The command has not if the unit ends as failed."""
    needs_teardown: bool = False
    """Whether it is a oneshot that holds a resource, and whose stop commands have failed if it ends so."""
    provides_device: bool = False
    """Whether it only makes a block device appear, like a volume group."""
    leak_usec: int = 0
    """For a mount or an address: how long its resource outlives the unit, as with a container's volume."""
    is_holder_killable: bool = True
    """Whether synod-mount-users@ can end what keeps the file system of a mount alive."""
    holder_usec: int = 0
    """How long that takes."""
    is_skipped: bool = False
    """Whether a condition of its own keeps it from starting."""
    is_brief: bool = False
    """Whether it ends with its start and is never active, like a oneshot without RemainAfterExit=."""
    has_device: bool = True
    """Whether the device of a mount is present. A start job waits for it without a limit."""
    restart_usec: int | None = None
    """RestartSec= of a unit with Restart=on-failure."""

    def survives_stop(self) -> bool:
        """Return whether the service survives this stop, and count down ``stuck``."""
        is_stuck = self.stuck > 0
        self.stuck -= is_stuck
        return is_stuck


def annotated(spec: UnitSpec, *, remote: set[UnitName], passes_reload: bool = False) -> UnitFile:
    """Return a unit with the generator's drop-in; ``remote`` lists the units that Nodes= excludes here."""
    gate = gate_of(spec.unit)
    requires, wants, after = [gate], [hold_of(spec.unit)], [gate]
    earlier = [name for name in spec.after if name not in spec.stop_after]
    for names, mirror, found in (
        (() if spec.is_exclusive else spec.requires, mirror_of, requires),
        ((*spec.wants, *spec.upholds, *spec.requires_any), mirror_of, wants),
        (spec.binds_to, bound_of, requires),
    ):
        for name in () if spec.is_floating else names:
            found.append(mirror(name))
            if name in earlier and mirror(name) not in after:
                after.append(mirror(name))
    mirrored = remote.intersection((*spec.requires, *spec.binds_to))
    needs = (GRANT + spec.unit, LEASE) if spec.is_exclusive else (GRANT + spec.unit,)
    return UnitFile(
        unit=spec.unit,
        requires=tuple(requires),
        wants=tuple(wants),
        after=(*after, *(name for name in earlier if name not in mirrored)),
        before=(SHUTDOWN, *spec.before),
        needs=needs,
        passes_reload=passes_reload or bool(spec.propagates_reload_to),
    )


def part_of(unit: UnitName, owner: UnitName) -> UnitFile:
    """Return a part of an exclusive unit with the generator's drop-in; it starts before that unit."""
    return UnitFile(
        unit=unit,
        part_of=(owner,),
        after=(gate_of(owner),),
        before=(owner, hold_of(owner), SHUTDOWN),
        needs=(GRANT + owner, LEASE),
    )


def is_helper(unit: UnitName) -> bool:
    """Whether a unit only connects jobs to the agent. synod-address@ and synod-ocf@ are ordinary units."""
    return unit == SHUTDOWN or subject_of(unit) != unit


def of_synod(unit: UnitName) -> UnitFile | None:
    """Return one of Synod's own units."""
    prefix, _, rest = unit.partition("@")
    subject = UnitName(rest.rpartition(".")[0])
    match prefix:
        case "synod-gate":
            return UnitFile(unit=unit, needs_not=(GRANT + subject, LEASE), asks_at_start="place")
        case "synod-await":
            return UnitFile(unit=unit, needs_not=(UP + subject,), asks_at_start="want")
        case "synod-mirror":
            waiter = UnitName(f"synod-await@{subject}.service")
            return UnitFile(unit=unit, requires=(waiter,), after=(waiter,))
        case "synod-bound":
            return UnitFile(unit=unit, requires=(mirror_of(subject),), after=(mirror_of(subject),))
        case "synod-hold":
            return UnitFile(
                unit=unit,
                part_of=(subject,),
                after=(subject,),
                before=(SHUTDOWN,),
                needs=(GRANT + subject,),
                joins_run=True,
                asks_at_stop="release",
                timeout_usec=60 * USEC_PER_SEC,
            )
        case "synod-pending":
            return UnitFile(unit=unit, part_of=(subject,), outlives_shutdown=True)
        case _ if unit == SHUTDOWN:
            return UnitFile(unit=unit, asks_at_stop="leave", timeout_usec=120 * USEC_PER_SEC)
    return None


@dataclass(slots=True)
class UnitFiles:
    """All unit files of a node, and their reverse dependencies."""

    node: NodeName
    specs: dict[UnitName, UnitSpec] = field(default_factory=dict)
    plain: dict[UnitName, None] = field(default_factory=dict)
    """Units that have a file whether they are annotated or not."""
    masked: dict[UnitName, None] = field(default_factory=dict)
    errors: dict[UnitName, str] = field(default_factory=dict)
    """The errors that ``synodctl verify`` would find."""
    edited: tuple[UnitName, ...] = ()
    """The units whose files have changed outside [X-Synod], until an agent has read them."""
    parts: dict[UnitName, tuple[UnitName, ...]] = field(default_factory=dict)
    """Umbrella units, each with the parts that it wants. A change takes effect with the next load()."""
    local: list[UnitFile] = field(default_factory=list)
    """The dependencies in [Unit] of any unit, without Wants= and Before=. The next load() applies them."""
    reading_usec: int = 0
    """Extra time that a new agent takes to read the units. A thousand real units take ten seconds."""
    _loaded: dict[UnitName, UnitFile] = field(default_factory=dict)
    _reverse: dict[UnitName, "Reverse"] | None = None

    def load(self, specs: dict[UnitName, UnitSpec]) -> None:
        """Read the annotations again; templates stay loaded."""
        self.specs = dict(specs)
        self._reverse = None
        for unit in [unit for unit in self._loaded if not is_helper(unit)]:
            del self._loaded[unit]
        listened_to = {name for spec in specs.values() for name in spec.reload_propagated_from}
        remote = {unit for unit, spec in specs.items() if spec.nodes and self.node not in spec.nodes}
        for spec in specs.values():
            self._loaded[spec.unit] = annotated(spec, remote=remote, passes_reload=spec.unit in listened_to)
        for owner, parts in self.parts.items():
            if owner in specs:
                file = self._loaded[owner]
                self._loaded[owner] = replace(file, wants=(*file.wants, *parts))
                self._loaded.update({part: part_of(part, owner) for part in parts})
        for own in self.local:
            file = self._loaded.get(own.unit, UnitFile(unit=own.unit))
            requires, after = (*file.requires, *own.requires), (*file.after, *own.after)
            file = replace(file, part_of=own.part_of, binds_to=own.binds_to, conflicts=own.conflicts)
            self._loaded[own.unit] = replace(file, requires=requires, after=after)

    def mask(self, unit: UnitName) -> None:
        """Remove a unit's annotation and dependencies, as masking it and reloading does."""
        self.load({name: spec for name, spec in self.specs.items() if name != unit})
        self.masked[unit] = None
        self._loaded[unit] = UnitFile(unit=unit)

    def get(self, unit: UnitName) -> UnitFile | None:
        """Return a unit's file, loading a template on demand."""
        file = self._loaded.get(unit)
        if file is None and unit in self.plain:
            return UnitFile(unit=unit)
        if file is None and (file := of_synod(unit)) is not None:
            self._loaded[unit] = file
            if self._reverse is not None:
                _index(self._reverse, file)
        return file

    def reverse(self, unit: UnitName) -> "Reverse":
        """Return the reverse dependencies of a unit."""
        if self._reverse is None:
            self._reverse = {}
            for file in self._loaded.values():
                _index(self._reverse, file)
        return self._reverse.get(unit, _NOBODY)


@dataclass(slots=True)
class Reverse:
    """The units that refer to a unit, by type of dependency."""

    required_by: list[UnitName] = field(default_factory=list)
    bound_by: list[UnitName] = field(default_factory=list)
    consists_of: list[UnitName] = field(default_factory=list)
    conflicted_by: list[UnitName] = field(default_factory=list)
    before: list[UnitName] = field(default_factory=list)
    """Units that come after it by their own After=."""
    after: list[UnitName] = field(default_factory=list)
    """Units that come before it by their own Before=."""


_NOBODY: Final = Reverse()


def _index(reverse: dict[UnitName, Reverse], file: UnitFile) -> None:
    """Add the dependencies of a file to the reverse dependencies of the units that it names."""
    for names, kind in (
        (file.requires, "required_by"),
        (file.binds_to, "bound_by"),
        (file.part_of, "consists_of"),
        (file.conflicts, "conflicted_by"),
        (file.after, "before"),
        (file.before, "after"),
    ):
        for name in names:
            if name not in reverse:
                reverse[name] = Reverse()
            getattr(reverse[name], kind).append(file.unit)


def gates_of(run: dict[str, int]) -> dict[UnitName, Epoch]:
    """Return the grants that an earlier agent left in /run/synod."""
    return {
        UnitName(path.removeprefix(GRANT)): Epoch(epoch)
        for path, epoch in run.items()
        if path.startswith(GRANT)
    }


def units_below(run: dict[str, int], folder: str) -> tuple[UnitName, ...]:
    """Return the units for which an earlier agent left a file in a folder of /run/synod."""
    return tuple(UnitName(path.removeprefix(folder)) for path in run if path.startswith(folder))


def put_saved_state(run: dict[str, int], unit: UnitName, saved_state: SavedState | None) -> None:
    """Write or remove a saved state. A simulated file holds only a number, so the name has the text."""
    folder = f"{SAVED_STATE}{unit}/"
    for path in [path for path in run if path.startswith(folder)]:
        del run[path]
    if saved_state is not None:
        run[folder + format_saved_state(saved_state)] = 0


def saved_states_of(run: dict[str, int]) -> dict[UnitName, SavedState]:
    """Return the saved states that an earlier agent left in /run/synod."""
    found = [path.split("/", 2) for path in run if path.startswith(SAVED_STATE)]
    return {UnitName(unit): record for _, unit, text in found if (record := parse_saved_state(text))}
