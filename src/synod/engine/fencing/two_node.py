# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides which of two voters continues when they lose their connection (docs/safety.md, 7.4).

Neither has a majority, so neither may commit. A voter may continue alone once it has proved that the other
voter, its *partner*, is off: by a fence device or by an administrator's confirmation. An expired lease is
not enough, because it does not show which entries the partner has committed. log/protocol/two_node.py states
the requirements; this module obtains the proof.

Both voters may be alive and have a fence device. To avoid a fence race, the voter with more grants has a
*head start*: the other waits for longer than a device takes to act, unless its device reports the partner as
off (switch_off.py). An orderly departure causes no tie: the voter becomes a learner first
(cluster/leader.py, cluster/departure.py).
"""

from collections.abc import Callable
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.engine.cluster.voters import choose_voters
from synod.engine.context.view import NodeView
from synod.engine.fencing.fence import Fencing
from synod.log.protocol.interface import LogCore
from synod.log.protocol.two_node import PAIR
from synod.model.attributes import voters_min
from synod.model.commands import NodeState
from synod.model.rows import NodeRow
from synod.model.state import ClusterState

ACTIVE_STATES: Final = (NodeState.ONLINE, NodeState.LOST)
"""A node that is leaving or unmanaged is not fenced, and does not fence its partner."""


def head_start(favoured: NodeRow, other: NodeRow) -> Usec:
    """Return the longer DelaySec= of the two voters; by default the favoured one's TimeoutSec=."""
    delay = max(favoured.fence_delay(other.name), other.fence_delay(favoured.name))
    return Usec(delay or favoured.fence_timeout_usec)


def wait_for_partner(state: ClusterState, me: NodeName, partner: NodeName) -> Usec:
    """Return the partner's head start; 0 if this node has it. Both voters get opposite results.

    The voter with more grants has it, then the one that the longer DelaySec= protects, then the first name.
    """
    own, other = state.nodes[me], state.nodes[partner]
    here, there = (
        sum(row.grant_on(name) is not None for row in state.rows.values()) for name in (me, partner)
    )
    is_favoured = (here, other.fence_delay(me), partner) > (there, own.fence_delay(partner), me)
    return Usec(0) if is_favoured else head_start(other, own)


class TieBreak:
    """Lets the log continue without the other of two voters, once that is proved to be off."""

    def __init__(
        self, view: NodeView, log_core: LogCore, fencing: Fencing, peer_off: Callable[[NodeName], None]
    ) -> None:
        self._view = view
        self._log_core = log_core
        self._fencing = fencing
        self._peer_off = peer_off
        self._noted: tuple[int, tuple[NodeName, ...]] = 0, ()
        self._reported: NodeName | None = None
        """The partner that was reported to the log as off. The log needs no further input."""

    @property
    def partner(self) -> NodeName | None:
        """The other of two voters, if it is disconnected and this node could continue without it."""
        partner = self._log_core.partner
        return None if partner is None or partner in self._view.connected else partner

    def note_voters(self) -> None:
        """Publish whether the voters are a pair. They also number two while one of three is replaced."""
        state, voters = self._view.state, self._log_core.voters
        if self._noted != (state.revision, voters):
            self._noted = state.revision, voters
            minimum = voters_min(state.properties)
            is_pair = (
                len(voters) == PAIR and len(choose_voters(state.nodes, voters, minimum=minimum)) <= PAIR
            )
            self._view.set_pair(is_pair=is_pair)

    def needs_proof(self, partner: NodeRow) -> bool:
        """Whether this node waits for the proof that its partner is off, and may obtain it."""
        own = self._view.state.nodes.get(self._view.me)
        is_active = own is not None and own.state in ACTIVE_STATES and partner.state in ACTIVE_STATES
        return is_active and not self._fencing.is_proved_off(partner.name)

    def reconcile(self) -> None:
        """Report to the log when the partner is proved to be off."""
        partner = self.partner
        if partner is None or partner != self._reported:
            self._reported = None
        if partner is not None and self._reported is None and self._fencing.is_proved_off(partner):
            self._reported = partner
            self._peer_off(partner)
