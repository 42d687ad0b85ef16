# SPDX-License-Identifier: LGPL-2.1-or-later
"""Logs the problems of this node's units, and runs ``synodctl verify`` to find more of them.

The check runs in a separate process with the lowest priority. It takes seconds for 1,000 units. A thread
would run at the agent's priority, and take that time from the loop that renews the lease.
"""

import asyncio
import json
import logging
import os
from collections.abc import Iterable, Sequence
from typing import Final

from synod.base.messages import MessageId
from synod.config.finding import Finding, Severity
from synod.config.secrets import without_password
from synod.host.journal import Journal, Priority
from synod.loop.process import Ended, run

VERIFY: Final = ("/usr/bin/nice", "--adjustment=39", "/usr/bin/synodctl", "verify", "--json=short")
VERIFY_SEC: Final = 600.0
LINT_SEC: Final = 10.0
"""How long annotations must stay unchanged before ``synodctl verify`` looks for warnings.

It computes for a second or more, and its nice value does not count against other services. A reload is
usually followed by further reloads and by starts, which need that time. Errors are logged at once.
It runs only if a unit file has changed, and then for all units, because most of its time is its start.
"""
FINDINGS_BYTES_MAX: Final = 16 << 20
"""The limit on the output, which is enough for several findings on each of 10,000 units."""

_logger: Final = logging.getLogger(__name__)


class Linter:
    """Logs each problem once, not at every reload."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._problems: dict[str, None] = {}
        self._linted_tree = b""

    def forget_tree(self) -> None:
        """Make the next check() run even if no file has changed."""
        self._linted_tree = b""

    async def check(self, digest: bytes) -> None:
        """Run ``synodctl verify`` after a pause, unless it has run for this ``UnitTree.digest``."""
        if digest != self._linted_tree:
            await asyncio.sleep(LINT_SEC)
            self.complain((str(finding), finding.unit) for finding in await lint())
            self._linted_tree = digest

    def complain(self, problems: Iterable[tuple[str, str | None]]) -> None:
        """Log the new ones among some pairs of a text and its unit."""
        for text, unit in problems:
            if text not in self._problems:
                self._problems[text] = None
                self._journal.send(
                    without_password(text),
                    priority=Priority.WARNING,
                    message_id=MessageId.GENERATOR_PROBLEM,
                    unit=unit or None,
                )


async def lint(argv: Sequence[str] = VERIFY, seconds: float = VERIFY_SEC) -> list[Finding]:
    """Return the errors and warnings. If the check fails, log that and return none. Cancelling ends it."""
    try:
        ended = await run(
            argv, stdin="", environment={"PATH": os.defpath}, seconds=seconds, kept=FINDINGS_BYTES_MAX
        )
        rows = json.loads(ended.stdout if isinstance(ended, Ended) else "")
    except (OSError, ValueError):
        _logger.warning("Cannot check the annotations, ignoring. To check them, run: synodctl verify")
        return []
    # synod-fenced logs the findings about fence devices.
    about_units = (row for row in rows if not row["code"].endswith("-fence-device"))
    serious = (row for row in about_units if row["severity"] != Severity.INFO)
    return [Finding(**row | {"severity": Severity(row["severity"])}) for row in serious]
