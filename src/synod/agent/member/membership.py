# SPDX-License-Identifier: LGPL-2.1-or-later
"""What makes this machine a member, on disk.

``/etc/synod/member`` holds the cluster id and the node's name, and is what the generator looks for: without
it no unit is gated. It is written last when a node joins and removed first when it leaves. The rest is in
/var/lib/synod: keys, log, and the members known when it joined, to begin with.
"""

import json
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from synod.base.errors import LostError, NotConfiguredError
from synod.base.ids import NodeName, is_node_name
from synod.config.schema import EMBEDDED
from synod.host.paths import Paths
from synod.log.wal.frames import Identity
from synod.log.wal.replay import CURE
from synod.net.files import read_file, remove_file, write_file

_BYTES_MAX: Final = 1 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """A node and where it listens."""

    name: NodeName
    address: str
    port: int
    fingerprint: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Membership:
    """What a member knows before it has read its log."""

    cluster: str
    cluster_id: str
    node: NodeName
    address: str
    port: int
    is_founder: bool
    members: tuple[Member, ...]
    log: str = EMBEDDED
    """Who keeps the cluster's log, as in synod.conf(5)."""
    moves: int = 0
    """How often that has changed: no log takes the place of an earlier one in the same etcd."""

    @property
    def log_identity(self) -> Identity:
        """Whose log this member's is."""
        return Identity(cluster=self.cluster_id, node=self.node)

    @property
    def record_identity(self) -> Identity:
        """Whose record this is of a log in etcd; no two stays there have the same."""
        return Identity(cluster=f"{self.cluster_id}/{self.moves}", node=self.node)


class MembershipFiles:
    """The files of one machine's membership."""

    def __init__(self, paths: Paths) -> None:
        self.marker: Final = paths.configuration / "member"
        self.keys: Final = paths.state / "tls"
        self.log: Final = paths.log
        self.record: Final = paths.record
        self._facts: Final = paths.state / "membership.json"

    def load(self) -> Membership | None:
        """Read the membership; None on a machine that is no member; raise LostError for a damaged one."""
        if not self.marker.exists():
            return None
        try:
            data = json.loads(read_file(self._facts, _BYTES_MAX))
            members = tuple(Member(**member) for member in data.pop("members"))
            membership = Membership(members=members, **data)
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise LostError(f"'{self._facts}' is damaged ({error}); {CURE}") from None
        except NotConfiguredError:
            raise LostError(f"'{self._facts}' is missing; {CURE}") from None
        if not is_node_name(membership.node):
            raise LostError(f"'{self._facts}' is damaged: '{membership.node}' is not a node name; {CURE}")
        return membership

    def save(self, membership: Membership) -> None:
        """Become a member; the marker is written last."""
        data = {
            "cluster": membership.cluster,
            "cluster_id": membership.cluster_id,
            "node": membership.node,
            "address": membership.address,
            "port": membership.port,
            "is_founder": membership.is_founder,
            "log": membership.log,
            "moves": membership.moves,
            "members": [_plain(member) for member in membership.members],
        }
        self.log.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_file(self._facts, json.dumps(data, indent=1).encode())
        self.marker.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        write_file(self.marker, f"{membership.cluster_id}\n{membership.node}\n".encode(), 0o644)

    def forget(self) -> None:
        """Be no member any more; the log and the keys go with it."""
        remove_file(self.marker)
        remove_file(self._facts)
        for directory in (self.log, self.record, self.keys):
            remove_tree(directory)

    def forget_log(self) -> None:
        """Remove what a join that did not come to its end has left."""
        remove_tree(self.log)


def _plain(member: Member) -> dict[str, str | int]:
    return {
        "name": member.name,
        "address": member.address,
        "port": member.port,
        "fingerprint": member.fingerprint,
    }


def remove_tree(directory: Path) -> None:
    """Remove a directory, if there is one, with all that is in it."""
    if directory.exists():
        shutil.rmtree(directory)
