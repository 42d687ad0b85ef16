# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node's claim to a floating group. It is defined here because the peers are told of it.

floating/controller.py computes the inputs, and is the only module that changes a claim.
"""

from enum import Enum, auto
from typing import Final

from synod.base.transitions import Transitions


class Claim(Enum):
    """A node's part in the election of a floating group (engine/floating/election.py)."""

    NONE = "none"
    BIDDING = "bidding"
    """The node will start the group if no peer objects."""
    HOLDING = "holding"
    """The node runs the group."""
    RELEASING = "releasing"
    """The node is stopping the group."""


class ClaimInput(Enum):
    """A condition that changes a node's claim."""

    VACANT = auto()
    """No node claims the group, and this node has the best offer."""
    UNOPPOSED = auto()
    """All nodes in contact have answered the bid, and none has a claim."""
    GIVEN_UP = auto()
    """This node cannot run the group, or another node is to run it."""
    STOPPED = auto()
    """The units of the group are down on this node."""


CLAIM_TRANSITIONS: Final = Transitions({
    Claim.NONE: {ClaimInput.VACANT: Claim.BIDDING},
    Claim.BIDDING: {ClaimInput.UNOPPOSED: Claim.HOLDING, ClaimInput.GIVEN_UP: Claim.NONE},
    Claim.HOLDING: {ClaimInput.GIVEN_UP: Claim.RELEASING},
    Claim.RELEASING: {ClaimInput.STOPPED: Claim.NONE},
})  # fmt: skip
