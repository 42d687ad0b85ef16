# SPDX-License-Identifier: LGPL-2.1-or-later
"""The files that make this machine a member of a cluster.

``/etc/synod/member`` holds the cluster id and the node's name. The generator checks for this marker, and
gates no unit without it. The marker is written last when a node joins, and removed first when it leaves.
/var/lib/synod has the rest: the keys, the log, and the list of members to contact when the agent starts.
"""

import json
import shutil
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from synod.agent.member import prerelease
from synod.base.errors import NotConfiguredError, SupersededError
from synod.base.ids import NodeName, is_node_name
from synod.config.schema import EMBEDDED
from synod.host.paths import Paths
from synod.log.wal.frames import Identity
from synod.log.wal.replay import RejoinRequiredError
from synod.log.wal.wal import FILE
from synod.model.commands import RequestedRole
from synod.model.rows import NodeRow
from synod.net.files import read_file, read_json, remove_file, write_file

_BYTES_MAX: Final = 16 << 20
"""The limit on a file. It has a kilobyte for each member of the largest join reply."""
UNSAVED_SHARE: Final = 1 / 8
"""The growth at which the list is saved. The writes for a growing cluster then total nine times its size."""
UNSAVED_SEC: Final = 300.0
"""The age at which a list that lacks a member is replaced in any case."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """A node's name and address, the fingerprint of its key, and the role with which it joined."""

    name: NodeName
    address: str
    port: int
    fingerprint: str
    role: RequestedRole = RequestedRole.AUTOMATIC
    address_serial: int = 0

    @classmethod
    def of(cls, row: NodeRow) -> "Member":
        """Return the member that a row of the replicated state describes."""
        return cls(
            name=row.name,
            address=row.address,
            port=row.port,
            fingerprint=row.fingerprint,
            role=row.role,
            address_serial=row.address_serial,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Membership:
    """The facts that a member needs before it has read its log."""

    cluster: str
    cluster_id: str
    node: NodeName
    address: str
    port: int
    is_founder: bool
    members: tuple[Member, ...]
    log: str = EMBEDDED
    """The backend of the cluster's log: a value of Log= in synod.conf(5)."""
    moves: int = 0
    """The number of log migrations. It is part of the key prefix, so that no log in etcd reuses old keys."""
    address_serial: int = 0
    """How often this node has changed its address."""
    generation: int = 0
    """The time of the cluster's last recovery in microseconds since 1970, or 0."""

    @property
    def log_identity(self) -> Identity:
        """The identity stored in this member's log files."""
        return Identity(cluster=self.cluster_id, node=self.node)

    @property
    def record_identity(self) -> Identity:
        """The identity stored in the local cache of a log in etcd. It changes with each migration."""
        return Identity(cluster=f"{self.cluster_id}/{self.moves}", node=self.node)


class MembershipFiles:
    """The files of one machine's membership."""

    def __init__(self, paths: Paths) -> None:
        self.marker: Final = paths.member
        self.keys: Final = paths.keys
        self.log: Final = paths.log
        self.record: Final = paths.record
        self.recovery: Final = paths.state / "recovery"
        self._superseded: Final = paths.log / "superseded"
        self._facts: Final = paths.state / "membership.json"
        self._ended: Final = paths.state / "ended"
        self._fence_checks: Final = paths.fence_checks
        self._history: Final = paths.history.parent

    def load(self) -> Membership | None:
        """Read the membership; None if this machine is not a member. Raises LostError if it is unusable."""
        if not self.marker.exists():
            return None
        if self._superseded.exists():
            raise SupersededError(read_file(self._superseded, _BYTES_MAX).decode(errors="replace"))
        try:
            membership = read_json(self._facts, _BYTES_MAX, self._build)
        except ValueError as error:
            raise RejoinRequiredError(f"'{self._facts}' is damaged ({error})") from None
        except NotConfiguredError:
            raise RejoinRequiredError(f"'{self._facts}' is missing") from None
        if not is_node_name(membership.node):
            raise RejoinRequiredError(f"'{self._facts}' is damaged: '{membership.node}' is not a node name")
        return membership

    def _build(self, data: Any) -> Membership:
        log = (self.log if data.get("log", EMBEDDED) == EMBEDDED else self.record) / FILE
        listed: Any = prerelease.with_roles(data.pop("members"), log)
        members = tuple(Member(**member | {"role": RequestedRole(member["role"])}) for member in listed)
        return Membership(members=members, **data)

    def save(self, membership: Membership) -> None:
        """Write the membership. The marker is written last."""
        data = {
            "cluster": membership.cluster,
            "cluster_id": membership.cluster_id,
            "node": membership.node,
            "address": membership.address,
            "port": membership.port,
            "is_founder": membership.is_founder,
            "log": membership.log,
            "moves": membership.moves,
            "address_serial": membership.address_serial,
            "generation": membership.generation,
            "members": [_plain(member) for member in membership.members],
        }
        self.log.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_file(self._facts, json.dumps(data, indent=1).encode())
        self.marker.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        write_file(self.marker, f"{membership.cluster_id}\n{membership.node}\n".encode(), 0o644)

    def mark_superseded(self, error: SupersededError) -> None:
        """Make load() raise the error until the log is deleted. Raises StorageError."""
        write_file(self._superseded, str(error).encode())

    def save_ended_incarnation(self, incarnation: str) -> None:
        """Record that an incarnation has stopped all its exclusive units for good. Raises StorageError."""
        write_file(self._ended, incarnation.encode())

    def ended_incarnation(self, current: str) -> str:
        """Return the incarnation that last recorded its end, or "". Raises StorageError.

        If that is ``current``, its shutdown was canceled, and the record is deleted.
        """
        try:
            ended = read_file(self._ended, _BYTES_MAX).decode(errors="replace")
        except NotConfiguredError:
            return ""
        if ended != current:
            return ended
        remove_file(self._ended)
        return ""

    def forget(self) -> None:
        """Delete the membership, together with the log and the keys."""
        remove_file(self.recovery)
        remove_file(self.marker)
        remove_file(self._facts)
        remove_file(self._ended)
        remove_file(self._fence_checks)
        for directory in (self.log, self.record, self.keys, self._history):
            remove_tree(directory)

    def forget_log(self) -> None:
        """Delete a log that an incomplete join has left behind."""
        remove_tree(self.log)


def is_save_due(
    saved: tuple[Member, ...], members: tuple[Member, ...], mesh: Collection[NodeName], age_sec: float
) -> bool:
    """Return whether ``members`` must replace a different list that was saved ``age_sec`` ago.

    Only new members outside the mesh may wait: a starting agent needs none of them to receive the log, and
    learns of them from the log.
    """
    new = set(members).difference(saved)
    if len(saved) + len(new) != len(members) or any(member.name in mesh for member in new):
        return True
    return len(new) >= UNSAVED_SHARE * len(saved) or age_sec >= UNSAVED_SEC


def _plain(member: Member) -> dict[str, str | int]:
    return {
        "name": member.name,
        "address": member.address,
        "port": member.port,
        "fingerprint": member.fingerprint,
        "role": member.role.value,
        "address_serial": member.address_serial,
    }


def remove_tree(directory: Path) -> None:
    """Remove a directory and its contents, if it exists."""
    if directory.exists():
        shutil.rmtree(directory)
