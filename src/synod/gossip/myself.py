# SPDX-License-Identifier: LGPL-2.1-or-later
"""This node's announcements about itself: that it is alive, its attributes, and its departure.

Only this node increments its incarnation. An update about it is either its own announcement, a suspicion, or
an announcement from an earlier run. The node overrides the last two by announcing a higher incarnation.
"""

from synod.base.ids import NodeName
from synod.gossip.effects import AttributeRejected, Refuted
from synod.gossip.messages import Alive, Faulty, Profile, Rumour, Suspect, problem_with
from synod.gossip.state import State
from synod.gossip.timing import COUNT_MAX


class Myself:
    """The state that this node announces about itself."""

    def __init__(self, state: State, incarnation: int) -> None:
        self._state = state
        self.incarnation = incarnation
        self.profile = Profile(node=state.name, incarnation=incarnation, sequence=0, attributes=())
        self.is_leaving = False

    @property
    def rumour(self) -> Alive | Faulty:
        """The update with this node's current status."""
        name = self._state.name
        if self.is_leaving:
            return Faulty(node=name, incarnation=self.incarnation, accuser=name)
        return Alive(node=name, incarnation=self.incarnation)

    def announce(self) -> None:
        """Queue this node's status and profile for dissemination."""
        self._publish(self.rumour)
        self._publish(self.profile)

    def leave(self) -> None:
        """Announce this node's departure."""
        self.is_leaving = True
        self._publish(self.rumour)

    def set_attribute(self, name: str, value: str | None) -> None:
        """Change an attribute, or emit AttributeRejected if the result is invalid."""
        changed = {known: text for known, text in self.profile.attributes if known != name}
        if value is not None:
            changed[name] = value
        attributes = tuple(sorted(changed.items()))
        problem = problem_with(attributes)
        if problem is not None:
            self._state.effects.append(AttributeRejected(name=name, reason=problem))
        elif attributes != self.profile.attributes:
            self._say_profile(attributes)
            self._publish(self.profile)

    def hear(self, rumour: Rumour) -> None:
        """Handle an update about this node, and override it if it is wrong."""
        match rumour:
            case Alive(incarnation=incarnation):
                if incarnation > self.incarnation:
                    self._outlive(incarnation)
            case Profile():
                theirs, mine = rumour.version, self.profile.version
                if theirs > mine or (theirs == mine and rumour.attributes != self.profile.attributes):
                    self._outlive(max(rumour.incarnation, self.incarnation))
            case Suspect(accuser=accuser) | Faulty(accuser=accuser):
                if rumour.incarnation >= self.incarnation and not self.is_leaving:
                    self._refute(rumour.incarnation, accuser)

    def _refute(self, incarnation: int, accuser: NodeName) -> None:
        state = self._state
        if incarnation > self.incarnation or accuser == state.name:
            self._outlive(incarnation)
        elif incarnation + 1 < COUNT_MAX:
            self.incarnation = incarnation + 1
            self._publish(self.rumour)
        if accuser != state.name:
            state.health.worsen(1)
            state.effects.append(Refuted(accuser=accuser, incarnation=self.incarnation))

    def _outlive(self, incarnation: int) -> None:
        """Override all updates from an earlier run, by announcing an incarnation above ``incarnation``."""
        if incarnation + 1 < COUNT_MAX:
            self.incarnation = incarnation + 1
            self._say_profile(self.profile.attributes)
            self.announce()

    def _say_profile(self, attributes: tuple[tuple[str, str], ...]) -> None:
        self.profile = Profile(
            node=self._state.name,
            incarnation=self.incarnation,
            sequence=self.profile.sequence + 1,
            attributes=attributes,
        )

    def _publish(self, rumour: Rumour) -> None:
        self._state.queue.add(rumour)
        self._state.tell_mesh(rumour)
