# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reports changes of role, term, leader and quorum to the host."""

from synod.base.ids import NodeName, Term
from synod.log.protocol.effects import QuorumLost, QuorumRegained, Role, RoleChanged
from synod.log.raft.election import Election
from synod.log.raft.state import State


class SoftState:
    """The values that were last reported."""

    def __init__(self, state: State, election: Election) -> None:
        self._state = state
        self._election = election
        self._told = self._present
        self.is_quorate = False

    @property
    def _present(self) -> tuple[Role, Term, NodeName | None]:
        return self._state.role, self._state.term, self._state.leader

    def settle(self) -> bool:
        """Emit RoleChanged if needed, and return whether a known leader has been lost or replaced."""
        state, present, (_, term, leader) = self._state, self._present, self._told
        has_lost_leader = leader is not None and (term, leader) != (state.term, state.leader)
        if present != self._told:
            self._told = present
            state.effects.append(
                RoleChanged(
                    role=state.role,
                    term=state.term,
                    leader=state.leader,
                    confirmed_at=self._election.confirmed_at,
                )
            )
        return has_lost_leader

    def settle_quorum(self) -> None:
        """Emit QuorumLost or QuorumRegained if the quorum has changed."""
        is_quorate = self._state.contact is not None
        if is_quorate is not self.is_quorate:
            self.is_quorate = is_quorate
            self._state.effects.append(QuorumRegained() if is_quorate else QuorumLost())
