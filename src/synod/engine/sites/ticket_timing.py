# SPDX-License-Identifier: LGPL-2.1-or-later
"""The times that follow from a ticket's expiry, in microseconds from the proposal of its last renewal."""

from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.fencing.lease import SPARE_USEC, LeaseTiming, hardware_wait
from synod.model.state import ClusterState

STOP_AGE_PERCENT: Final = 75
"""With an expiry of 10 s, this leaves time for an election in the cluster and another in the registry."""
RECOVERY_USEC: Final = Usec(4 * USEC_PER_SEC)
"""The time from the end of an outage to the next renewal, with both of those elections."""
USUAL_AGE_PERMILLE: Final = 150
"""The age of a ticket lease without a fault: an interval between renewals, and two between requests."""


def stop_age(expiry: int) -> Usec:
    """Return when the ticket's units begin to stop."""
    return Usec(expiry * STOP_AGE_PERCENT // 100)


def kill_age(expiry: int) -> Usec:
    """Return when the units that are left are killed. A quarter of their time to stop remains."""
    return Usec(reset_age(expiry) - (reset_age(expiry) - stop_age(expiry)) // 4)


def reset_age(expiry: int) -> Usec:
    """Return when the watchdog resets a node that may still run a unit."""
    return Usec(expiry - SPARE_USEC)


def tolerance(expiry: int) -> Usec:
    """Return the longest outage of a site's network that stops none of the ticket's units."""
    return Usec(max(stop_age(expiry) - expiry * USUAL_AGE_PERMILLE // 1000 - RECOVERY_USEC, 0))


def takeover_usec(expiry: int, hardware_wait_usec: int = 0) -> Usec:
    """Return when, by any other machine's clock, the units are certainly down."""
    return Usec(LeaseTiming(lease=Usec(expiry)).takeover + hardware_wait_usec)


def site_hardware_wait(state: ClusterState) -> Usec:
    """Return the longest wait for the hardware watchdog of a node that runs units (docs/safety.md, 3.12)."""
    return Usec(max([hardware_wait(row) for row in state.nodes.values() if row.is_worker], default=0))
