# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state of a DRBD resource in this node's kernel, and what it proves about the two copies (pure).

Source: "events2" and "get-gi" in drbdsetup(8); "Disk states" and "Generation Identifiers" in the DRBD 8.4
User's Guide.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.ocf import Mark

UP_TO_DATE: Final = "UpToDate"
CONSISTENT: Final = "Consistent"
"""The state of a disk that has not met its peer since it was attached. A failed disk that works again has it
too, because DRBD could not record the failure there."""
_BEHIND: Final = ("Diskless", "Failed", "Inconsistent", "Outdated")
"""The disk states that lack writes. The others are unknown, or pass during a handshake."""


@dataclass(frozen=True, slots=True, kw_only=True)
class State:
    """Each tuple but ``ahead`` has an item for each volume. The defaults mean "not configured"."""

    is_primary: bool = False
    suspensions: frozenset[str] = frozenset()
    """The reasons for which I/O is held back."""
    connection: str = "StandAlone"
    volumes: tuple[str, ...] = ()
    disks: tuple[str, ...] = ()
    peer_disks: tuple[str, ...] = ()
    ahead: tuple[str, ...] = ()
    """The volumes of the Consistent disks that have continued without their peers; see is_ahead()."""

    @property
    def is_frozen(self) -> bool:
        """Whether I/O waits for the fence-peer handler."""
        return "fencing" in self.suspensions

    @property
    def may_resume(self) -> bool:
        """Whether I/O waits for nothing else. "resume-io" would also end an administrator's suspension."""
        return self.suspensions == {"fencing"}

    @property
    def is_connected(self) -> bool:
        """Whether the replication link is up, and its handshake is over."""
        return self.connection == "Connected" and "DUnknown" not in self.peer_disks

    @property
    def is_complete(self) -> bool:
        """Whether no disk of this node can have failed while the peer's disk took further writes."""
        volumes = zip(self.volumes, self.disks, strict=True)
        return all(disk == UP_TO_DATE or volume in self.ahead for volume, disk in volumes)

    @property
    def is_unconfirmed(self) -> bool:
        """Whether only the peer can tell if this copy has all writes."""
        return CONSISTENT in self.disks and not self.is_complete

    @property
    def proof(self) -> Mark | None:
        """The mark that this state justifies for the peer's copy, if any."""
        if self.is_connected and set(self.peer_disks) == {UP_TO_DATE}:
            return Mark.CURRENT
        if set(self.disks) != {UP_TO_DATE}:
            return None
        is_alone = self.is_primary and not self.is_connected
        return Mark.STALE if is_alone or any(disk in _BEHIND for disk in self.peer_disks) else None


def is_ahead(identifiers: str) -> bool:
    """Return whether the output of ``drbdadm get-gi`` has a bitmap UUID, which is its second field.

    A disk gets one when a primary continues without the other disk, and loses it by a resynchronization.
    """
    return bool(identifiers.partition(":")[2].partition(":")[0].strip("0"))


def parse_events(text: str) -> State:
    """Parse the output of ``drbdsetup events2 --now RESOURCE``. Unknown lines and fields are ignored."""
    found: dict[tuple[str, str], list[str]] = {}
    for words in map(str.split, text.splitlines()):
        for key, _, value in (word.partition(":") for word in words[2:]):
            found.setdefault((words[1], key), []).append(value)
    return State(
        is_primary=found.get(("resource", "role")) == ["Primary"],
        suspensions=frozenset(",".join(found.get(("resource", "suspended"), ["no"])).split(",")) - {"no"},
        connection=" ".join(found.get(("connection", "connection"), [State().connection])),
        volumes=tuple(found.get(("device", "volume"), ())),
        disks=tuple(found.get(("device", "disk"), ())),
        peer_disks=tuple(found.get(("peer-device", "peer-disk"), ())),
    )
