# SPDX-License-Identifier: LGPL-2.1-or-later
"""The clock and the source of randomness for the pure state machines."""

import secrets
import time

from synod.base.usec import Usec


def now() -> Usec:
    """Return CLOCK_BOOTTIME, which includes suspend, so that a lease ages while the node is suspended."""
    return Usec(time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1000)


class SystemEntropy:
    """Randomness from the kernel."""

    def below(self, limit: int) -> int:
        """Return an integer in [0, limit)."""
        return secrets.randbelow(limit)
