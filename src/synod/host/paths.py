# SPDX-License-Identifier: LGPL-2.1-or-later
"""The paths of Synod's files on a host. This module creates no file or directory.

``SYNOD_ROOT`` moves all paths below another directory, for tests and the generator. The shipped unit files
use the same names. Source: hier(7); systemd.exec(5), RuntimeDirectory= and StateDirectory=.

A daemon uses a string for a path that has a unit's name, a PID or a lock's id, or that it builds often.
Before Python 3.14, pathlib interns each part of a path (CPython issue 119518). Even a freed part uses
up a slot of the table, whose rebuild costs the agent up to 3 MB. Python 3.12 never frees such a part.
"""

import os
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple, Self

from synod.early.paths import AGENT_SOCKET, BOOTED, ENVIRONMENTS, GRANTS, HANDOVER, IN_USE, LEASE, MEMBER


@lru_cache(maxsize=8)
def _kept(root: Path, name: str) -> Path:
    """For a path that the agent needs often. Otherwise pathlib would intern its last part anew each time."""
    return root / name


class ResourceFiles(NamedTuple):
    """The runtime files of an OCF unit."""

    directory: str
    saved: str
    socket: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Paths:
    """All paths, absolute, below ``root``."""

    root: Path = Path("/")

    @classmethod
    def from_environment(cls, environ: Mapping[str, str] = os.environ) -> Self:
        """Take the root from SYNOD_ROOT."""
        return cls(root=Path(environ.get("SYNOD_ROOT") or "/"))

    @property
    def runtime(self) -> Path:
        """Files of the current boot. A soft-reboot keeps /run, so tmpfiles.d removes grants and up files."""
        return self.root / "run/synod"

    @property
    def grants(self) -> Path:
        """A grant file for each unit that may start here. Without the file, PID 1 skips every start."""
        return self.root / GRANTS

    @property
    def up(self) -> Path:
        """A file for each provider that is up, so that its mirror need not wait."""
        return self.runtime / "up"

    @property
    def environments(self) -> Path:
        """One environment file for each granted unit, with its fencing token."""
        return self.root / ENVIRONMENTS

    @property
    def stops(self) -> Path:
        """A stop mark for each unit that the cluster itself is stopping here."""
        return self.runtime / "stop"

    @property
    def proved(self) -> Path:
        """A file for each unit with synod-proof@: the end of its last run whose stop is proved."""
        return self.root / "run/synod/proved"

    @property
    def in_use(self) -> Path:
        """A record for each unit whose resource may be in use; see early/in_use.py."""
        return _kept(self.root, IN_USE)

    @property
    def saved_states(self) -> Path:
        """The saved state of each unit: facts for the next agent that neither the log nor PID 1 has."""
        return self.runtime / "state"

    @property
    def locks(self) -> Path:
        """A socket and a record for each lock that a local program holds or waits for."""
        return self.runtime / "locks"

    @property
    def lease(self) -> Path:
        """Exists while this node holds its lease. It is the second start condition of exclusive units."""
        return self.root / LEASE

    @property
    def watchdog_deadline(self) -> Path:
        """The time at which the watchdog resets this machine."""
        return self.runtime / "watchdog-deadline"

    @property
    def watchdog_ticket_deadline(self) -> Path:
        """The time at which the watchdog resets this machine because a ticket expires."""
        return self.runtime / "watchdog-ticket-deadline"

    @property
    def watchdog_heartbeat(self) -> Path:
        """The time at which the watchdog's process last read the deadline."""
        return self.runtime / "watchdog-heartbeat"

    @property
    def incarnation(self) -> Path:
        """This node's incarnation, if the node was fenced since it booted."""
        return self.runtime / "incarnation"

    @property
    def own_boot_id(self) -> Path:
        """Exists if the agents of this boot use PID 1's boot id, and /proc shows them another."""
        return self.runtime / "own-boot-id"

    @property
    def may_run_units(self) -> Path:
        """Exists on a member until a shutdown has stopped all exclusive units."""
        return self.runtime / "may-run-units"

    @property
    def booted(self) -> Path:
        """Exists once the boot transaction of this boot has finished."""
        return self.root / BOOTED

    @property
    def starts(self) -> Path:
        """How the earlier agents of this boot have started and ended."""
        return self.runtime / "starts"

    @property
    def checked_version(self) -> Path:
        """The version of the last agent of this boot that has found the persistent state readable."""
        return self.runtime / "checked-version"

    @property
    def push_trigger(self) -> Path:
        """Written when this site may have something new to push. synod-push@.path watches it."""
        return self.runtime / "push-trigger"

    @property
    def inhibitors(self) -> Path:
        """A socket for each recovery inhibitor of this node. synod-bus.service owns the directory."""
        return self.root / "run/synod-inhibitors"

    @property
    def last_generated(self) -> Path:
        """The last good drop-ins of the generator, outside the unit search path."""
        return self.runtime / "generated"

    @property
    def agent_socket(self) -> Path:
        """The socket on which gates, awaits, holds and synodctl reach the agent."""
        return self.root / AGENT_SOCKET

    @property
    def groups_socket(self) -> Path:
        """The socket of synod-groups.socket."""
        return self.root / "run/synod-api/groups.sock"

    @property
    def api_socket(self) -> Path:
        """The agent's restricted socket. It inherits the group synod-api from its directory."""
        return self.root / "run/synod-api/agent.sock"

    @property
    def state(self) -> Path:
        """Persistent state: the log, snapshots and keys."""
        return self.root / "var/lib/synod"

    @property
    def keys(self) -> Path:
        """The directory of this node's keys and certificates."""
        return self.state / "tls"

    @property
    def log(self) -> Path:
        """The directory of this node's write-ahead log and its snapshot."""
        return self.state / "log"

    @property
    def diverged(self) -> Path:
        """Records that this node's state differed from the majority's. It is deleted with the log."""
        return self.log / "diverged"

    @property
    def record(self) -> Path:
        """The directory of this node's local copy of a log that etcd keeps."""
        return self.state / "etcd"

    @property
    def history(self) -> Path:
        """The database of synod-history(7)."""
        return self.state / "history/events.db"

    @property
    def fence_checks(self) -> Path:
        """Lists the nodes whose fence device has passed its check, for the next agent."""
        return self.state / "fence-checks.json"

    @property
    def fence_socket(self) -> Path:
        """The socket of synod-fenced.socket."""
        return self.root / "run/synod-fence/fenced.sock"

    @property
    def fence_configured(self) -> Path:
        """Exists if the fence daemon has found a device file. The agent cannot read their directory."""
        return self.root / "run/synod-fence/configured"

    @property
    def fence_disk(self) -> Path:
        """Exists while synod-fence-disk.service runs."""
        return _kept(self.root, "run/synod-fence-disk")

    @property
    def fence_disk_socket(self) -> Path:
        """The socket on which that service answers its fence agents."""
        return self.fence_disk / "socket"

    @property
    def fence_disk_settled(self) -> Path:
        """Exists once that service has unfenced this node, or has given up waiting for its disks."""
        return self.fence_disk / "settled"

    @property
    def fence_disk_warning(self) -> Path:
        """A line about the disks that the service cannot watch; empty or missing if there are none."""
        return self.fence_disk / "warning"

    @property
    def fence_disk_armed(self) -> Path:
        """The boot for which that service has started a watchdog. It outlasts the service."""
        return self.root / "run/synod-fence/disk-armed"

    @property
    def admitted(self) -> Path:
        """This node's name and boot, for that service, once the cluster has registered them."""
        return self.runtime / "admitted"

    @property
    def renewed(self) -> Path:
        """For that service: from when the lease's age counts, in microseconds of CLOCK_BOOTTIME."""
        return self.runtime / "renewed"

    @property
    def fence_seen_on(self) -> Path:
        """Lists the devices that have reported their nodes as on, for the next fence daemon."""
        return self.root / "var/lib/synod-fence/seen-on.json"

    @property
    def fence_history(self) -> Path:
        """The fence daemon's records of requests."""
        return self.root / "var/lib/synod-fence/history.json"

    @property
    def undo_record(self) -> Path:
        """Lists the unit files that are being replaced, so that an interruption can be rolled back."""
        return self.state / "files-undo.json"

    @property
    def installed_files(self) -> Path:
        """The digests of the unit files that Synod has installed, which tell them from foreign files."""
        return self.state / "files-installed.json"

    @property
    def configuration(self) -> Path:
        """The administrator's files."""
        return self.root / "etc/synod"

    @property
    def member(self) -> Path:
        """Exists on a member of a cluster. Its lines are the cluster's id and the node's name."""
        return self.root / MEMBER

    @property
    def generator_output(self) -> Path:
        """The generator's output directory. PID 1 empties it before each run."""
        return self.root / "run/systemd/generator"

    @property
    def runtime_units(self) -> Path:
        """Unit files and drop-ins until the next boot. They mask generated files of the same name."""
        return self.root / "run/systemd/system"

    @property
    def local_units(self) -> Path:
        """The administrator's unit files and drop-ins."""
        return self.root / "etc/systemd/system"

    @property
    def ocf_root(self) -> Path:
        """OCF_ROOT: the resource agents and their libraries."""
        return self.root / "usr/lib/ocf"

    @property
    def resources(self) -> Path:
        """A directory for each OCF unit that has been started."""
        return _kept(self.root, "run/synod-ocf")

    def resource_files(self, unit: str) -> ResourceFiles:
        """Return the paths of resource_saved(), of resource_socket() and of their directory, as strings."""
        directory = f"{self.resources}/{unit}"
        return ResourceFiles(directory, f"{directory}/saved.json", f"{directory}/control.sock")

    def resource_saved(self, unit: str) -> Path:
        """Return the file with the parameters of a synod-ocf@ unit. It exists while the resource may run.

        For a synod-ocf-promoted@ unit the file is empty, and exists while the resource may be promoted.
        """
        return Path(self.resource_files(unit).saved)

    @property
    def drbd_program(self) -> Path:
        """synod-drbd(8)."""
        return self.root / "usr/lib/synod/synod-drbd"

    @property
    def drbd_directory(self) -> Path:
        """The directory for the locks and notes of synod-drbd(8)."""
        return self.root / "run/synod-drbd"

    @property
    def stub_program(self) -> Path:
        """The main process of the units that synod-monitor.service(8) serves."""
        return self.root / "usr/lib/synod/synod-stub"

    @property
    def monitor_socket(self) -> Path:
        """Where synod-monitor.service(8) listens for stubs."""
        return self.root / "run/synod-monitor/monitor.sock"

    @property
    def crm_programs(self) -> Path:
        """The directory of the stand-ins for Pacemaker's programs; see synod-ocf@.service(8)."""
        return self.root / "usr/lib/synod/crm"

    def resource_socket(self, unit: str) -> Path:
        """Return the control socket of the runner of a synod-ocf@ unit."""
        return Path(self.resource_files(unit).socket)

    @property
    def handover(self) -> Path:
        """The imported units and their nodes, until ``synodctl handover finish``."""
        return self.configuration / "handover.json"

    def adoption_record(self, unit: str) -> Path:
        """Return the file that lets an OCF unit or an address adopt what Pacemaker has started."""
        return self.root / HANDOVER / unit

    def adoption_restart(self, unit: str) -> Path:
        """Return the file that exists while the adopted daemons of an OCF unit may be outside of it."""
        return self.adoption_record(unit).with_suffix(".restart")

    @property
    def quadlets(self) -> Path:
        """The administrator's Quadlet files; see podman-systemd.unit(5)."""
        return self.root / "etc/containers/systemd"
