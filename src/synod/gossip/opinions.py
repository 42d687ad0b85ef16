# SPDX-License-Identifier: LGPL-2.1-or-later
"""Derives each member's status from updates and failed probes (SWIM, section 4.2).

A newer update is applied and disseminated, and a change of status is reported to the host. This node never
declares a member faulty while data arrives on its stream. Other nodes may do so; the member then receives
that update and refutes it.

With two tiers, a child's profile and its first Alive are *minor* updates: nothing waits for them, and there
are thousands when a cluster starts. The caller decides whether they are disseminated; see take_minor().
"""

from dataclasses import replace
from sys import intern

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.gossip.effects import AttributesChanged, PeerRestarted, StatusChanged
from synod.gossip.members import Member, Status, Tier
from synod.gossip.messages import Alive, Faulty, Profile, Rumour, Suspect
from synod.gossip.myself import Myself
from synod.gossip.state import State
from synod.gossip.suspicion import Suspicion
from synod.gossip.timing import MINOR_QUEUED_MAX


class Opinions:
    """Keeps the statuses of all members."""

    def __init__(self, state: State, myself: Myself) -> None:
        self._state = state
        self._myself = myself
        self._minor: list[tuple[Member, Rumour]] = []

    @property
    def deadline(self) -> Usec | None:
        """When the next suspicion times out. None while this node's own link is down."""
        return self._state.members.deadline if self._state.deaf_since is None else None

    def take_minor(self) -> list[Rumour]:
        """Return the minor updates since the last call that are still current. They were not queued."""
        minor, self._minor = self._minor, []
        return [rumour for member, rumour in minor if rumour in (member.profile, member.rumour)]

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
        self._state.tell_mesh(member.rumour)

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
        state, due = self._state, self.deadline
        for member in state.members.suspects if due is not None and due <= state.now else ():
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
            suspicion = Suspicion(
                began=state.now,
                shortest=shortest,
                longest=Usec(shortest * timing.suspicion_max_mult),
                confirmations=timing.confirmations(nodes),
                accusers=(accuser,),
            )
            self._believe(member, rumour, Status.SUSPECT, accusers=(accuser,), suspicion=suspicion)
        elif member.suspicion is not None and member.incarnation == rumour.incarnation:
            joined = member.suspicion.joined_by(accuser)
            if joined is not member.suspicion:
                state.members.suspect(member, joined)
                state.queue.add(rumour)

    def _believe(
        self,
        member: Member,
        rumour: Alive | Suspect | Faulty,
        status: Status,
        accusers: tuple[NodeName, ...] = (),
        suspicion: Suspicion | None = None,
    ) -> None:
        state, before = self._state, member.status
        if not member.is_older_than(rumour.incarnation, status):
            return
        is_minor = not member.incarnation and status is Status.ALIVE
        state.members.settle(member, rumour.incarnation, status, accusers, suspicion)
        self._pass_on(member, rumour, is_minor=is_minor)
        if status is not before:
            state.effects.append(
                StatusChanged(
                    peer=member.name, status=status, accusers=accusers, incarnation=member.incarnation
                )
            )

    def _learn(self, member: Member, profile: Profile) -> None:
        if profile.version <= member.profile.version:
            return
        state, before = self._state, member.profile
        # Most members have the same names and values, so keep one copy of each.
        attributes = tuple((intern(name), intern(value)) for name, value in profile.attributes)
        state.members.set_profile(
            member,
            Profile(
                node=member.name,
                incarnation=profile.incarnation,
                sequence=profile.sequence,
                attributes=attributes,
            ),
        )
        self._pass_on(member, member.profile, is_minor=True)
        if state.has_tiers and not member.is_connected and profile.incarnation > before.incarnation:
            state.effects.append(PeerRestarted(peer=member.name))
        if attributes != before.attributes:
            state.effects.append(AttributesChanged(peer=member.name, attributes=attributes))

    def _pass_on(self, member: Member, rumour: Rumour, *, is_minor: bool) -> None:
        state = self._state
        is_child = state.has_tiers and member.name not in state.mesh_names
        if is_child and state.tier is Tier.MESH and member.is_connected:
            # The child's datagrams may be blocked, so its parent publishes its updates too.
            state.tell_mesh(rumour)
            if not is_minor or len(state.queue) < MINOR_QUEUED_MAX:
                state.queue.add(rumour)
        elif is_child and is_minor:
            self._minor.append((member, rumour))
        else:
            state.queue.add(rumour)
