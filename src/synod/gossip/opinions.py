# SPDX-License-Identifier: LGPL-2.1-or-later
"""Derives each member's status from updates and failed probes (SWIM, section 4.2).

A newer update is applied and disseminated, and a change of status is reported to the host. This node never
declares a member faulty while data arrives on its stream. Other nodes may do so; the member then receives
that update and refutes it.
"""

from dataclasses import replace

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.gossip.effects import AttributesChanged, StatusChanged
from synod.gossip.members import Member, Status
from synod.gossip.messages import Alive, Faulty, Profile, Rumour, Suspect
from synod.gossip.myself import Myself
from synod.gossip.state import State
from synod.gossip.suspicion import Suspicion


class Opinions:
    """Keeps the statuses of all members."""

    def __init__(self, state: State, myself: Myself) -> None:
        self._state = state
        self._myself = myself

    @property
    def deadline(self) -> Usec | None:
        """When the next suspicion times out. None while this node's own link is down."""
        if self._state.deaf_since is not None:
            return None
        return min((member.suspicion.deadline for member in self._state.members.suspects
                    if member.suspicion is not None), default=None)

    def hear(self, rumour: Rumour) -> None:
        """Handle an update about any node."""
        if rumour.node == self._state.name:
            self._myself.hear(rumour)
            return
        member = self._state.members.get(rumour.node)
        if member is None:
            return
        match rumour:
            case Alive():
                self._believe(member, rumour, Status.ALIVE)
            case Suspect(accuser=accuser):
                self._suspect(member, rumour, accuser)
            case Faulty(accuser=accuser):
                status = Status.LEFT if accuser == member.name else Status.FAULTY
                self._believe(member, rumour, status, accusers=(accuser,))
            case Profile():
                self._learn(member, rumour)

    def accuse(self, member: Member) -> None:
        """Suspect a member that failed this node's probe."""
        if member.is_reachable:
            known = max(1, member.incarnation)  # 1 is the lowest valid incarnation
            self.hear(Suspect(node=member.name, incarnation=known, accuser=self._state.name))

    def refutation(self, accusation: Suspect | Faulty) -> Alive | None:
        """Return the Alive that overrides an already handled suspicion, or None if there is none."""
        member = self._state.members.get(accusation.node)
        if accusation.node == self._state.name:
            word: Rumour | None = self._myself.rumour
        else:
            word = None if member is None else member.rumour
        return word if isinstance(word, Alive) and word.incarnation > accusation.incarnation else None

    def tick(self) -> None:
        """Declare members faulty whose suspicion has timed out, unless their stream shows them alive."""
        state = self._state
        for member in state.members.suspects if state.deaf_since is None else ():
            suspicion = member.suspicion
            if suspicion is None or state.now < suspicion.deadline:
                continue
            if member.has_stream(state.now, Usec(state.now - state.timing.stream_fresh)):
                state.members.suspect(member, replace(suspicion, began=state.now))
            else:
                self.hear(Faulty(node=member.name, incarnation=member.incarnation, accuser=state.name))

    def postpone(self, span: Usec) -> None:
        """Extend all suspicions by time that this node has missed."""
        for member in self._state.members.suspects:
            if member.suspicion is not None:
                self._state.members.suspect(member, member.suspicion.postponed(span))

    def _suspect(self, member: Member, rumour: Suspect, accuser: NodeName) -> None:
        state = self._state
        if member.is_older_than(rumour.incarnation, Status.SUSPECT):
            nodes, timing = state.members.nodes, state.timing
            shortest = timing.suspicion_shortest(nodes)
            suspicion = Suspicion(began=state.now, shortest=shortest,
                                  longest=Usec(shortest * timing.suspicion_max_mult),
                                  confirmations=timing.confirmations(nodes), accusers=(accuser,))
            self._believe(member, rumour, Status.SUSPECT, accusers=(accuser,), suspicion=suspicion)
        elif member.suspicion is not None and member.incarnation == rumour.incarnation:
            joined = member.suspicion.joined_by(accuser)
            if joined is not member.suspicion:
                state.members.suspect(member, joined)
                state.queue.add(rumour)

    def _believe(self, member: Member, rumour: Alive | Suspect | Faulty, status: Status,
                 accusers: tuple[NodeName, ...] = (), suspicion: Suspicion | None = None) -> None:
        state, before = self._state, member.status
        if not member.is_older_than(rumour.incarnation, status):
            return
        state.members.settle(member, rumour.incarnation, status, accusers, suspicion)
        state.queue.add(rumour)
        if status is not before:
            state.effects.append(StatusChanged(peer=member.name, status=status, accusers=accusers,
                                               incarnation=member.incarnation))

    def _learn(self, member: Member, profile: Profile) -> None:
        if profile.version <= member.profile.version:
            return
        changed = profile.attributes != member.profile.attributes
        member.profile = profile
        self._state.queue.add(profile)
        if changed:
            self._state.effects.append(AttributesChanged(peer=member.name, attributes=profile.attributes))
