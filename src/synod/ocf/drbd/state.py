# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state of a DRBD resource in this node's kernel, and what it proves about the peer's copy (pure).

Source: "events2" in drbdsetup(8), and "Disk states" in the DRBD 8.4 User's Guide.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.ocf import Mark

UP_TO_DATE: Final = "UpToDate"
_BEHIND: Final = ("Diskless", "Failed", "Inconsistent", "Outdated")
"""The disk states that lack writes. The others are unknown, or pass during a handshake."""


@dataclass(frozen=True, slots=True, kw_only=True)
class State:
    """``disks`` and ``peer_disks`` have a disk state for each volume. The defaults mean "not configured"."""

    is_primary: bool = False
    is_frozen: bool = False
    """Whether I/O waits for the fence-peer handler."""
    connection: str = "StandAlone"
    disks: tuple[str, ...] = ()
    peer_disks: tuple[str, ...] = ()

    @property
    def is_connected(self) -> bool:
        """Whether the replication link is up, and its handshake is over."""
        return self.connection == "Connected" and "DUnknown" not in self.peer_disks

    @property
    def proof(self) -> Mark | None:
        """The mark that this state justifies for the peer's copy, if any."""
        if set(self.disks) != {UP_TO_DATE}:
            return None
        if self.is_connected and self.peer_disks == self.disks:
            return Mark.CURRENT
        is_alone = self.is_primary and not self.is_connected
        return Mark.STALE if is_alone or any(disk in _BEHIND for disk in self.peer_disks) else None


def parse_events(text: str) -> State:
    """Parse the output of ``drbdsetup events2 --now RESOURCE``. Unknown lines and fields are ignored."""
    found: dict[tuple[str, str], list[str]] = {}
    for words in map(str.split, text.splitlines()):
        for key, _, value in (word.partition(":") for word in words[2:]):
            found.setdefault((words[1], key), []).append(value)
    return State(
        is_primary=found.get(("resource", "role")) == ["Primary"],
        is_frozen=found.get(("resource", "suspended")) == ["fencing"],
        connection=" ".join(found.get(("connection", "connection"), [State().connection])),
        disks=tuple(found.get(("device", "disk"), ())),
        peer_disks=tuple(found.get(("peer-device", "peer-disk"), ())),
    )
