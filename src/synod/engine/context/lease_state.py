# SPDX-License-Identifier: LGPL-2.1-or-later
"""Whether this node's lease lets exclusive units start, lets them keep running, or requires them to stop.

fencing/watchdog.py computes the inputs and is the only module that changes the state. The state is defined
here because the components that start and stop units read it through NodeView.
"""

from enum import Enum, auto
from typing import Final

from synod.base.transitions import Transitions


class LeaseState(Enum):
    """The effect of the lease on this node's exclusive units."""

    NONE = auto()
    """No exclusive unit may start, and none has to stop."""
    VALID = auto()
    """Gates may open: the lease is fresh, and the watchdog covers it or is not required."""
    EXPIRING = auto()
    """The lease is too old, but a takeover needs other proof. Only units with OnQuorumLoss=stop stop."""
    EXPIRING_MUST_STOP = auto()
    """The lease is too old, and its expiry permits a takeover or a reset. Only anchored units stay."""


class LeaseInput(Enum):
    """A condition that changes the LeaseState."""

    USABLE = auto()
    """All conditions of VALID hold."""
    UNUSABLE = auto()
    """A required watchdog does not cover the lease, or this node no longer needs a lease."""
    STOP_AGE_REACHED = auto()
    """The lease has reached the age ``LeaseTiming.stop_at``."""
    EXTENDED = auto()
    """The lease is below that age again: it was renewed, or the log has made it longer."""
    NOT_REQUIRED = auto()
    """The log lists this node as left, unattended or leaving without a watchdog, or does not list it."""
    WATCHDOG_IN_USE = auto()
    """The watchdog is armed, or the log records that this node has a watchdog."""
    WATCHDOG_UNUSED = auto()
    """The watchdog is disarmed, and the log does not record it."""


LEASE_TRANSITIONS: Final = Transitions({
    LeaseState.NONE: {
        LeaseInput.USABLE: LeaseState.VALID,
        LeaseInput.STOP_AGE_REACHED: LeaseState.EXPIRING,
    },
    LeaseState.VALID: {
        LeaseInput.UNUSABLE: LeaseState.NONE,
        LeaseInput.STOP_AGE_REACHED: LeaseState.EXPIRING,
    },
    LeaseState.EXPIRING: {
        LeaseInput.WATCHDOG_IN_USE: LeaseState.EXPIRING_MUST_STOP,
        LeaseInput.EXTENDED: LeaseState.NONE,
        LeaseInput.NOT_REQUIRED: LeaseState.NONE,
    },
    LeaseState.EXPIRING_MUST_STOP: {
        LeaseInput.WATCHDOG_UNUSED: LeaseState.EXPIRING,
        LeaseInput.EXTENDED: LeaseState.NONE,
        LeaseInput.NOT_REQUIRED: LeaseState.NONE,
    },
})  # fmt: skip
