# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the leader owes the cluster: plans, the voters, and the word on who is lost.

Everything it decides goes through the log; a leader that is none any more can at worst propose a plan that
is void.

What is over after a while: failures, the wait for a node that was shut down, units that nobody needs.

No clock is in the log, so the leader says it by its own, counting from when it first knew of the matter. A
new leader counts anew.
"""

from collections.abc import Callable, Iterator
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.log.protocol.membership import Operation
from synod.log.protocol.two_node import PAIR
from synod.model.commands import Desired, ForgetFailures, GiveUpWaiting, NodeState, RequestedRole, SetDesired
from synod.model.rows import Row
from synod.model.state import Change
from synod.model.transaction import is_needed
from synod.planner.units.plan import concerned, plan

UNNEEDED_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long a unit may be up before something that needs it is: that may still wait for others."""

Word = ForgetFailures | GiveUpWaiting | SetDesired
"""What the leader says when the time is up; void when the matter is another one by then."""
CHECK_USEC: Final = Usec(250 * USEC_PER_MSEC)
"""Between two looks at members and expiries, while one is open; nothing urgent waits for it."""
VOTERS_AUTOMATIC_MAX: Final = 5
"""Voters that a cluster gives itself: two losses are survived, and commits stay fast."""
CATCH_UP_ENTRIES: Final = 64
"""How far a learner may lag behind when it is promoted (dissertation, section 4.2.1)."""

ChangeMembers = Callable[[Operation, NodeName], None]


class Expiry:
    """Counts for one leader, in one term."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._since: dict[Word, Usec] = {}
        self._spans: dict[Word, int] = {}
        self._said: dict[Word, None] = {}
        self._looked_at = -1
        """Up to which entry of the log all units were looked at: only an entry gives reason to."""

    @property
    def is_idle(self) -> bool:
        """Whether no time was running at the last look."""
        return not self._since

    def reconcile(self) -> None:
        """Say what is due."""
        state, now = self._view.state, self._view.now
        if self._looked_at != state.applied:
            self._looked_at = state.applied
            self._spans = dict(word for row in state.rows.values() for word in self._find(row))
            self._since = {word: self._since.get(word, now) for word in self._spans}
        for word, since in self._since.items():
            if since + self._spans[word] <= now and word not in self._said:
                self._say(word)

    def _say(self, word: Word) -> None:
        self._said[word] = None
        self._proposals.put(word, lambda _: self._said.pop(word, None))

    def _find(self, row: Row) -> Iterator[tuple[Word, int]]:
        """Yield what will have to be said of a unit, and after how many microseconds."""
        spec = row.spec
        if spec is None:
            return
        for node, fail_count in row.fail_counts.items():
            word = ForgetFailures(unit=row.unit, node=node, count=fail_count.count)
            yield word, spec.failure_expire_usec
        if row.awaited is not None and spec.shutdown_wait_usec is not None:
            yield GiveUpWaiting(unit=row.unit, node=row.awaited), spec.shutdown_wait_usec
        has_been_up = row.is_seen_up or (spec.is_exclusive and row.has_been_up)
        is_idle = spec.stops_when_unneeded and row.is_wanted and has_been_up and row.kept is None
        if is_idle and not is_needed(self._view.state.rows, self._view.state.edges, row.unit):
            set_desired = SetDesired(
                unit=row.unit, desired=Desired.STOPPED, node=self._view.me, revision=row.revision,
                only_if_unneeded=True,
            )  # fmt: skip
            yield set_desired, UNNEEDED_USEC


class LeaderTasks:
    """Work of a node while it leads."""

    def __init__(self, view: NodeView, proposals: Proposals, change: ChangeMembers) -> None:
        self._view = view
        self._proposals = proposals
        self._change = change
        self._unplanned: dict[UnitName, None] = {}
        self._is_planning = False
        self._check_at: Usec | None = None
        """None while there is nothing to look after, until the next entry."""
        self._expiry = Expiry(view, proposals)

    @property
    def deadline(self) -> Usec | None:
        """When to look again."""
        return self._check_at if self._view.is_leading else None

    def became_leader(self) -> None:
        """Plan every unit again, and restart all expiry timers."""
        self._expiry = Expiry(self._view, self._proposals)
        self._unplanned = dict.fromkeys(self._view.state.rows)
        self._check_at = self._view.now

    def note(self, change: Change) -> None:
        """Note what an applied entry touched."""
        if not self._view.is_leading:
            return
        if self._check_at is None:
            self._check_at = Usec(self._view.now + CHECK_USEC)
        self._unplanned |= dict.fromkeys(self._view.state.rows if change.nodes else change.units)

    def plan(self) -> None:
        """Propose what follows from the state; one plan at a time."""
        if not self._view.is_leading or self._is_planning or not self._unplanned:
            return
        units, self._unplanned = self._unplanned, {}
        draft = plan(self._view.state, concerned(self._view.state, units))
        if draft is None:
            return
        self._is_planning = True

        def settled(change: Change | None) -> None:
            self._is_planning = False
            if change is None or change.refusal:
                self._unplanned |= units

        self._proposals.put(draft, settled, timeout_usec=Usec(2 * USEC_PER_SEC))

    def tick(
        self, voters: tuple[NodeName, ...], learners: tuple[NodeName, ...], lag: Callable[[NodeName], int]
    ) -> None:
        """Look at members and expiries when it is time."""
        if not self._view.is_leading or self._check_at is None or self._check_at > self._view.now:
            return
        self._expiry.reconcile()
        self._match_members(voters, learners, lag)
        is_calm = self._expiry.is_idle and self._are_members_matched(voters, learners)
        self._check_at = None if is_calm else Usec(self._view.now + CHECK_USEC)

    def _are_members_matched(self, voters: tuple[NodeName, ...], learners: tuple[NodeName, ...]) -> bool:
        present = {name for name, node in self._view.state.nodes.items() if node.state is not NodeState.LEFT}
        return not voters or (
            {*voters, *learners} == present and {*voters} == {*self.desired_voters(voters)}
        )

    def _match_members(
        self, voters: tuple[NodeName, ...], learners: tuple[NodeName, ...], lag: Callable[[NodeName], int]
    ) -> None:
        """Bring the log's members in line with the cluster's nodes, one server at a time.

        Who leads without voters leads where others than the nodes keep the log.
        """
        if not voters:
            return None
        nodes = self._view.state.nodes
        for name in (*voters, *learners):
            is_heard = name == self._view.me or name in self._view.connected
            if name not in nodes or (nodes[name].state is NodeState.LEFT and not is_heard):
                return self._change(Operation.REMOVE, name)
        for name, node in nodes.items():
            if name not in voters and name not in learners and node.state is not NodeState.LEFT:
                return self._change(Operation.ADD_LEARNER, name)
        wanted = self.desired_voters(voters)
        for name in wanted:
            if name in learners and lag(name) <= CATCH_UP_ENTRIES and nodes[name].state is NodeState.ONLINE:
                return self._change(Operation.PROMOTE, name)
        for name in sorted(voters, key=lambda name: (nodes[name].state is not NodeState.LEFT, name)):
            if name not in wanted and len(voters) > len(wanted):
                return self._change(Operation.DEMOTE, name)
        return None

    def desired_voters(self, voters: tuple[NodeName, ...]) -> list[NodeName]:
        """Choose who should vote: an odd number, present voters first, so that nothing changes without need.

        Two nodes have one voter: with two, the loss of either would stop both (safety rule 7.4), unless each
        can prove that the other is off (tiebreak.py). A witness votes where it makes the number odd, and
        never alone.
        """
        nodes = {
            name: node
            for name, node in self._view.state.nodes.items()
            if node.role is not RequestedRole.SATELLITE and node.state is not NodeState.LEFT
        }
        firm = [name for name, node in nodes.items() if node.role is RequestedRole.VOTER]
        ranked = sorted(nodes, key=lambda name: (name not in firm, name not in voters, name))
        witnesses = [name for name in ranked if nodes[name].role is RequestedRole.WITNESS]
        chosen = [name for name in ranked if name not in witnesses][: max(VOTERS_AUTOMATIC_MAX, len(firm))]
        if (len(chosen) + len(witnesses)) % 2:
            return [*chosen, *witnesses]
        if len(chosen) == PAIR and not witnesses and self._are_tied(*chosen):
            present = [name for name in chosen if nodes[name].state is NodeState.ONLINE]
            return present or chosen[:1]
        return [*chosen, *witnesses[:-1]] if witnesses else chosen[:-1]

    def _are_tied(self, one: NodeName, other: NodeName) -> bool:
        """Whether each of two nodes has a fence device for the other."""
        nodes = self._view.state.nodes
        return one in nodes[other].fences and other in nodes[one].fences
