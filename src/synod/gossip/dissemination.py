# SPDX-License-Identifier: LGPL-2.1-or-later
"""Selects the updates that are piggybacked on the next packet (SWIM, section 4.1).

A new update replaces a queued update about the same subject, without a comparison of their versions. So the
queue holds at most two updates for each member: its status and its profile.

The updates that were sent least often go first. A large update that did not fit is therefore ahead of all
updates that did, and is sent soon.
"""

from typing import Final

from synod.base.ids import NodeName
from synod.gossip.messages import Profile, Rumour, bytes_max

_Subject = tuple[NodeName, bool]
"""A node, and whether the update is about its profile."""

_MISFITS_MAX: Final = 16
"""A packet is full after this many updates did not fit, so that its cost is independent of the queue."""


class Queue:
    """The updates that are still being disseminated."""

    def __init__(self) -> None:
        self._tiers: list[dict[_Subject, Rumour]] = []  # indexed by the number of transmissions

    @property
    def is_empty(self) -> bool:
        """Whether there is no update to send."""
        return not any(self._tiers)

    def __len__(self) -> int:
        return sum(map(len, self._tiers))

    def add(self, rumour: Rumour, told: int = 0) -> None:
        """Queue an update as if it had been sent ``told`` times, replacing any about the same subject."""
        subject = (rumour.node, isinstance(rumour, Profile))
        self._drop(subject)
        self._put(told, subject, rumour)

    def take(self, room: int, limit: int) -> list[Rumour]:
        """Return the updates that fit in ``room`` bytes. Drop an update after ``limit`` transmissions."""
        taken: list[tuple[int, _Subject, Rumour]] = []
        misfits = 0
        for told, tier in enumerate(self._tiers):
            for subject, rumour in tier.items():
                if misfits == _MISFITS_MAX:
                    break
                size = bytes_max(rumour)
                if size <= room:
                    room -= size
                    taken.append((told, subject, rumour))
                else:
                    misfits += 1
        for told, subject, rumour in taken:
            del self._tiers[told][subject]
            if told + 1 < limit:
                self._put(told + 1, subject, rumour)
        return [rumour for _, _, rumour in taken]

    def forget(self, node: NodeName) -> None:
        """Drop all updates about a node."""
        self._drop((node, False))
        self._drop((node, True))

    def _put(self, told: int, subject: _Subject, rumour: Rumour) -> None:
        while len(self._tiers) <= told:
            self._tiers.append({})
        self._tiers[told][subject] = rumour

    def _drop(self, subject: _Subject) -> None:
        for tier in self._tiers:
            tier.pop(subject, None)
