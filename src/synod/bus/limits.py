# SPDX-License-Identifier: LGPL-2.1-or-later
"""Limits for each user, so that no user can exhaust the service for the others."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from synod.client.errors import LimitExceededError


class UserLimit:
    """Counts the objects of one kind by user. ``what`` names them in the plural."""

    def __init__(self, what: str, maximum: int) -> None:
        self._what = what
        self._maximum = maximum
        self._counts: Counter[int] = Counter()

    def take(self, uid: int) -> None:
        """Count one more object, or raise LimitExceededError."""
        if self._counts[uid] >= self._maximum:
            raise LimitExceededError(f"user {uid} already has {self._maximum} {self._what} on this node")
        self._counts[uid] += 1

    def release(self, uid: int) -> None:
        """Undo a take()."""
        self._counts[uid] -= 1
        if not self._counts[uid]:
            del self._counts[uid]

    @contextmanager
    def held(self, uid: int) -> Iterator[None]:
        """Count an object for the time of a block."""
        self.take(uid)
        try:
            yield
        finally:
            self.release(uid)
