# SPDX-License-Identifier: LGPL-2.1-or-later
"""Repairs the generator's output, and writes the fallback drop-ins (docs/safety.md, 4.4)."""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, TypeVar

from synod.agent.local.linter import Linter
from synod.base.errors import StorageError
from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.host.generated import Check, FallbackChange, Generated
from synod.host.journal import Journal, Priority

WRITE_RETRY_SEC: Final = 10.0
"""The interval between attempts to write drop-ins to a full file system."""

UNCHECKED: Final = Check(has_run=False, restored=(), ungated=(), needs_reload=False)
_UNCHANGED: Final = FallbackChange(written=(), removed=())

_ChangeT = TypeVar("_ChangeT")


class DropIns:
    """Changes drop-ins in a thread: for 1,000 new units that takes seconds, and the lease would expire."""

    def __init__(
        self, generated: Generated, journal: Journal, linter: Linter, retry: Callable[[], None]
    ) -> None:
        """``retry`` is called some time after a write has failed."""
        self._generated = generated
        self._journal = journal
        self._linter = linter
        self._retry = retry
        self._timer: asyncio.TimerHandle | None = None

    async def check(self) -> Check:
        """Restore the gates that the generator has left out, and log its problems."""
        check = await self._write(self._generated.check, UNCHECKED)
        self._linter.complain((text, None) for text in self._generated.problems())
        for names, result in (
            (check.restored, "the last good drop-ins were restored"),
            (check.ungated, "there are no saved drop-ins to restore; run: systemctl daemon-reload"),
        ):
            if names:
                text = f"The generator left {', '.join(names)} without a gate; {result}."
                self._journal.send(text, priority=Priority.ERR, message_id=MessageId.FALLBACK_REPAIRED)
        return check

    async def set_fallbacks(
        self, grants: Mapping[UnitName, Sequence[str]], among: Collection[UnitName] | None
    ) -> FallbackChange:
        """Call Generated.set_fallbacks(), and log its problems."""
        fallbacks = await self._write(lambda: self._generated.set_fallbacks(grants, among), _UNCHANGED)
        self._linter.complain(
            (f"Cannot update a fallback drop-in: {text}", None) for text in fallbacks.problems
        )
        if fallbacks.problems:
            self._retry_later()
        return fallbacks

    async def _write(self, change: Callable[[], _ChangeT], instead: _ChangeT) -> _ChangeT:
        """Return ``instead`` if the change fails, because the engine needs the units until the retry."""
        try:
            return await asyncio.to_thread(change)
        except StorageError as error:
            self._linter.complain([(f"Cannot update the drop-ins, retrying: {error}", None)])
            self._retry_later()
            return instead

    def _retry_later(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(WRITE_RETRY_SEC, self._retry)
