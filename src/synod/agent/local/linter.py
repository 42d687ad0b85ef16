# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs ``synodctl verify`` on this node's units. The findings only go to the journal.

The check runs in a separate process with the lowest priority. It takes seconds for 1,000 units. A thread
would run at the agent's priority, and take that time from the loop that renews the lease.
"""

import json
import logging
import os
from collections.abc import Sequence
from typing import Final

from synod.config.finding import Finding, Severity
from synod.loop.process import Ended, run

VERIFY: Final = ("/usr/bin/nice", "--adjustment=39", "/usr/bin/synodctl", "verify", "--json=short")
VERIFY_SEC: Final = 600.0
FINDINGS_BYTES_MAX: Final = 16 << 20
"""The limit on the output, which is enough for several findings on each of 10,000 units."""

_logger: Final = logging.getLogger(__name__)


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
