# SPDX-License-Identifier: LGPL-2.1-or-later
"""What init and join tell an administrator of what the cluster cannot do yet."""

from typing import Final

from synod.agent.membership import Membership
from synod.ledger.pair import PAIR
from synod.model.command import RoleWish

FOUNDER_NOTE: Final = (
    "Failover needs three nodes, or two and a third with --role witness, or two with fence devices for "
    "each other: two alone cannot tell a lost node from a broken link."
)
WITNESS_NOTE: Final = "This witness votes as soon as there are two nodes to decide between."
PAIR_NOTE: Final = (
    "Two nodes are no failover pair: only one has a vote, and without it the other takes nothing over. "
    "A third node, or one with --role witness, or a fence device on each for the other (synod.fence(5)) "
    "makes either of them expendable."
)
"""Two nodes cannot take over from each other without a witness or a device (safety rule 7.4)."""
UNHEARD_NOTE: Final = (
    "It has not got the cluster's log yet, and starts no annotated unit until it has. "
    "Can the other nodes reach its port? Look at: synodctl status"
)


def note_of_join(membership: Membership, role: str) -> str:
    """Return what a node that has joined is told; mostly nothing."""
    if len(membership.members) != PAIR:
        return ""
    return WITNESS_NOTE if role == RoleWish.WITNESS else PAIR_NOTE
