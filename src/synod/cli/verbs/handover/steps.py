# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides for each resource of this node whether it keeps running, or has to be restarted."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from synod.base.errors import RefusedError, UsageError
from synod.cli.verbs.handover import programs
from synod.config.ocf import is_resource
from synod.host.paths import Paths
from synod.importers.cib.handover import Entry, Handover, instances, require_units, running_on
from synod.importers.cib.load import Loaded
from synod.importers.cib.translate.nodes import node_name
from synod.model.attributes import assignment_problem
from synod.ocf.handover import Process, Record, read_processes, select

_WITHOUT_DAEMON: Final = re.compile(
    r"Delay|Dummy|Filesystem|Health.*|IPaddr2?|IPsrcaddr|IPv6addr|LVM(-activate)?|MailTo|Raid1|Route|Stateful"
    r"|SysInfo|VirtualDomain|Xen|ZFS|attribute|aws.*|crypt|docker|drbd|ethmonitor|exportfs|gcp-.*-move.*"
    r"|iSCSI.*|iface-.*|iscsi|mdraid|mpathpersist|nfsnotify|nvmet-.*|ping|podman|portblock|sg_persist|symlink"
)
"""Resource agents that leave no process, or have another service start it. Metadata does not tell."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """What happens to a unit on this node. ``action`` is "adopt", "restart" or "none"."""

    unit: str
    action: str
    detail: str
    record: Record | None = None
    pids: tuple[int, ...] = ()


class Survey:
    """This node as Pacemaker has just probed it, and its processes."""

    def __init__(self, host: str, loaded: Loaded, paths: Paths) -> None:
        """``host`` is Pacemaker's name of this node."""
        self._host, self._loaded, self._paths = host, loaded, paths
        self.node: Final = node_name(host)
        self._processes = read_processes()

    def steps(self, handover: Handover, named: Mapping[str, list[int]]) -> list[Step]:
        """Return a step for each unit that runs here. ``named`` has the pids of --daemon, by resource.

        Raises SynodError if the node differs from the import, or ``named`` from the node.
        """
        require_units(self._loaded, handover, "cibadmin --query")
        for entry in handover.entries:
            is_here = self.node in running_on(self._loaded, entry.resource, is_role=entry.is_role)
            if is_here != (self.node in entry.nodes):
                state = f"{'now' if is_here else 'no longer'} {'promoted' if entry.is_role else 'running'}"
                raise RefusedError(f"resource {entry.resource} is {state} on {self.node}; import a new CIB")
        entries = [entry for entry in handover.entries if self.node in entry.nodes]
        if unknown := named.keys() - {entry.resource for entry in entries if is_resource(entry.unit)}:
            raise UsageError(f"--daemon: no OCF resource '{min(unknown)}' runs on {self.node}")
        steps = [self._step(entry, named.get(entry.resource)) for entry in entries]
        owners: dict[int, str] = {}
        for unit, pid in ((step.unit, pid) for step in steps for pid in step.pids):
            if owners.setdefault(pid, unit) != unit:
                raise RefusedError(f"process {pid} would belong to {owners[pid]} and {unit}; check --daemon")
        return steps

    def unassigned(self, steps: list[Step]) -> list[Process]:
        """List the daemons in Pacemaker's control group that no step moves, without their children."""
        moved = {pid for step in steps for pid in step.pids}
        inside = {pid: one for pid, one in self._processes.items() if one.group.endswith(programs.PACEMAKER)}
        daemons = (one for one in inside.values() if one.parent not in inside and one.pid not in moved)
        return [one for one in daemons if not one.name.startswith("pacemaker")]

    def attributes(self, steps: list[Step]) -> Iterator[tuple[str, str]]:
        """Yield the transient attributes of the resources to adopt. Many agents set them only in a start."""
        resources = [step.record.resource for step in steps if step.record is not None]
        states = (one for one in self._loaded.status.all("node_state") if one.get("uname") == self._host)
        for pair in (pair for state in states for pair in state.walk() if pair.tag == "nvpair"):
            name, value = pair.get("name") or "", pair.get("value") or ""
            is_theirs = any(name == f"master-{one}" or name.startswith(f"{one}-") for one in resources)
            if is_theirs and not assignment_problem(name, value):
                yield name, value

    def _step(self, entry: Entry, named: list[int] | None) -> Step:
        unit = entry.unit
        if not programs.is_down(unit):
            if self._paths.adoption_restart(unit).exists():
                return _restart(entry, None)
            return Step(unit=unit, action="none", detail="the unit is already active")
        if is_resource(unit):
            return self._resource_step(entry, named)
        if entry.is_role:
            return Step(unit=unit, action="adopt", detail="the instance stays promoted")
        if unit.startswith("synod-address@"):
            record = Record(resource=entry.resource, identities=[], needs_restart=False)
            return Step(unit=unit, action="adopt", detail="the address stays configured", record=record)
        raise RefusedError(
            f"resource {entry.resource} runs outside of {unit}, which cannot adopt it; stop the resource, "
            "and import the CIB again"
        )

    def _resource_step(self, entry: Entry, named: list[int] | None) -> Step:
        """``named`` is None without --daemon, and empty for ``--daemon RESOURCE=none``."""
        inventory = self._loaded.inventory
        configured = inventory.all[next(instances(self._loaded, entry.resource)).id]
        for pid in named or ():
            if not self._may_be_daemon(pid):
                raise UsageError(f"--daemon: process {pid} is no daemon that Pacemaker has started")
        pids = _read_pid_files(inventory.parameters(configured, self._host)) if named is None else named
        identities = [self._processes[pid].identity for pid in pids if self._may_be_daemon(pid)]
        found = select(self._processes, entry.resource, identities)
        is_known = found or named is not None or _WITHOUT_DAEMON.fullmatch(configured.agent[2] or "")
        record = Record(resource=entry.resource, identities=identities, needs_restart=not is_known)
        if not is_known:
            return _restart(entry, record)
        moved = tuple(one.pid for one in found)
        daemons = ", ".join(f"{one.name} ({one.pid})" for one in found if one.parent not in moved)
        detail = f"moves {daemons} into the unit" if found else "it has no daemon"
        return Step(unit=entry.unit, action="adopt", detail=detail, record=record, pids=moved)

    def _may_be_daemon(self, pid: int) -> bool:
        one = self._processes.get(pid)
        return one is not None and one.is_movable and not one.name.startswith("pacemaker")


def _restart(entry: Entry, record: Record | None) -> Step:
    others = f"; this also restarts {', '.join(entry.dependents)}" if entry.dependents else ""
    return Step(unit=entry.unit, action="restart", detail=f"its daemon is unknown{others}", record=record)


def _read_pid_files(parameters: Mapping[str, str]) -> list[int]:
    pids = []
    for name, value in parameters.items():
        with suppress(OSError, ValueError):
            if "pid" in name.lower() and value.startswith("/") and Path(value).is_file():
                pids.append(int(Path(value).read_bytes().partition(b"\n")[0]))
    return pids
