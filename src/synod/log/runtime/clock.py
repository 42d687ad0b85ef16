# SPDX-License-Identifier: LGPL-2.1-or-later
"""Time and randomness: what the cores refuse to draw themselves."""

import secrets
import time

from synod.base.usec import Usec


def now() -> Usec:
    """Return CLOCK_BOOTTIME: it goes on during suspend, so that a lease ages while the node sleeps."""
    return Usec(time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1000)


class SystemEntropy:
    """Randomness from the kernel."""

    def below(self, limit: int) -> int:
        """Return an integer in [0, limit)."""
        return secrets.randbelow(limit)
