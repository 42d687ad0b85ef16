# SPDX-License-Identifier: LGPL-2.1-or-later
"""Prints progress messages during a long wait, whether or not standard error is a terminal."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec, format_span

FIRST_SEC: Final = 5.0
"""Most commands end sooner, and print no progress unless it was requested."""
REPEAT_SEC: Final = 10.0
"""Often enough for a person, and rarely enough for the log of a script."""


class Progress:
    """Repeats the reason for a wait from a thread, so that the waiting code may block in any call."""

    def __init__(self) -> None:
        self.reason = ""
        """The latest explanation of the current wait; empty if there is none."""
        self._is_waiting = False

    @contextlib.contextmanager
    def waiting(self, subject: str, write: Callable[[str], None]) -> Iterator[None]:
        """Report a wait for ``subject`` while the block runs. A nested block is part of the outer wait."""
        if self._is_waiting:
            yield
            return
        self.reason, self._is_waiting = "", True
        ended = threading.Event()
        thread = threading.Thread(target=self._repeat, args=(subject, write, ended), daemon=True)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()
            self._is_waiting = False

    def _repeat(self, subject: str, write: Callable[[str], None], ended: threading.Event) -> None:
        begun, delay = time.monotonic(), FIRST_SEC
        with contextlib.suppress(OSError):  # the command must not fail because its progress is not written
            while not ended.wait(delay):
                span = format_span(Usec(int(time.monotonic() - begun) * USEC_PER_SEC))
                write(f"Still waiting for {subject} ({span}){f': {self.reason}' if self.reason else '.'}")
                delay = REPEAT_SEC
