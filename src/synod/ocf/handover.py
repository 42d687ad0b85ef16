# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the daemons that Pacemaker has started for a resource, and moves them into the resource's unit.

``synodctl handover prepare`` writes a record, which makes the next start an adoption. The record stays until
that start has succeeded, so a failed start can be repeated. Source: synod-from-pacemaker(7), proc(5).
"""

import json
import os
import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from synod.base.errors import SynodError
from synod.host.paths import Paths
from synod.ocf.actions import log
from synod.ocf.protocol import Request

_SOURCES: Final = re.compile(r".*/(pacemaker\.service|session-\w+\.scope)")
"""Where Pacemaker's daemons are: su(1) moves them into a session. Other units keep their processes."""
_ROUNDS_MAX: Final = 100
"""A process may fork before it is moved, so the search is repeated."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Process:
    """A live process."""

    pid: int
    parent: int
    name: str
    identity: str
    """The pid and the start time, which a later process with that pid does not share."""
    group: str
    """Its control group in the unified hierarchy."""
    resource: str
    """Its $OCF_RESOURCE_INSTANCE without a clone's number; "" if it has none, or has overwritten it."""

    @property
    def is_movable(self) -> bool:
        """Whether the process is in a control group from which a unit may take it."""
        return _SOURCES.fullmatch(self.group) is not None


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """How a unit is to adopt its resource."""

    resource: str
    identities: list[str]
    """The daemons that were identified by other means than their environment."""
    needs_restart: bool


def read_processes() -> dict[int, Process]:
    """Return the processes that the caller may inspect, by pid, without zombies."""
    found = {}
    for directory in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            head, _, tail = (directory / "stat").read_text(errors="replace").rpartition(")")
            state, parent, *fields = tail.split()
            variable = re.search(
                rb"(?:^|\0)OCF_RESOURCE_INSTANCE=([^\0:]*)", (directory / "environ").read_bytes()
            )
            if state != "Z":
                found[int(directory.name)] = Process(
                    pid=int(directory.name),
                    parent=int(parent),
                    name=head.partition("(")[2],
                    identity=f"{directory.name}@{fields[17]}",
                    group=_group_of(directory),
                    resource=os.fsdecode(variable[1]) if variable else "",
                )
    return found


def _group_of(process: Path) -> str:
    return f"\n{(process / 'cgroup').read_text(errors='replace')}".partition("\n0::")[2].strip()


def select(processes: Mapping[int, Process], resource: str, identities: Collection[str]) -> list[Process]:
    """List the movable processes with this resource or one of these identities, and their descendants."""
    found = {pid for pid, one in processes.items() if one.resource == resource or one.identity in identities}
    while children := {pid for pid, one in processes.items() if one.parent in found} - found:
        found |= children
    return [processes[pid] for pid in sorted(found) if processes[pid].is_movable]


def write_record(unit: str, paths: Paths, record: Record) -> None:
    """Make the next start of an OCF unit or an address an adoption. Raises OSError."""
    path = paths.adoption_record(unit)
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_suffix(".new")
    draft.write_text(json.dumps(asdict(record)), encoding="ascii")
    draft.replace(path)


def begin(unit: str, paths: Paths) -> Request:
    """Return the first event of a start: ADOPT or START. Raises OSError."""
    paths.adoption_restart(unit).unlink(missing_ok=True)
    return Request.ADOPT if paths.adoption_record(unit).exists() else Request.START


def complete(unit: str, paths: Paths) -> None:
    """Move the daemons into the caller's control group, if this start is an adoption. Raises OSError.

    Call this only when the start has succeeded: systemd kills all processes of a unit that fails.
    """
    path = paths.adoption_record(unit)
    if not path.exists():
        return
    try:
        record = Record(**json.loads(path.read_bytes()))
        log(f"Adopted the resource; processes moved into the unit: {_move(record)}")
        needs_restart = record.needs_restart
    except (OSError, ValueError, TypeError, SynodError) as error:
        log(f"Cannot move the daemons into the unit, so 'synodctl handover finish' will restart it: {error}")
        needs_restart = True
    if needs_restart:
        path.replace(paths.adoption_restart(unit))
    else:
        path.unlink()


def _move(record: Record) -> int:
    """Return the number of processes that were moved."""
    target, count = Path(f"/sys/fs/cgroup{_group_of(Path('/proc/self'))}/cgroup.procs"), 0
    if not set(record.identities) <= {one.identity for one in read_processes().values()}:
        raise SynodError("a daemon has exited since 'synodctl handover prepare'")
    for _ in range(_ROUNDS_MAX):
        outside = select(read_processes(), record.resource, record.identities)
        if not outside:
            return count
        for process in outside:
            # "r+" creates no file where the unified hierarchy is not mounted.
            with suppress(ProcessLookupError), target.open("r+b", buffering=0) as file:
                file.write(b"%d" % process.pid)
                count += 1
    raise SynodError("new processes keep appearing outside of it")
