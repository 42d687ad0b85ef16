# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps a child attached to a working parent (synod-scale(7), FAILOVER).

The child opens a stream to the best candidate, and to the next if that takes too long. Each candidate sends
a ParentStatus, and the child attaches to the first that is suitable. A child gives up a connected parent
only when it has found a better one. So it keeps its routes to the other nodes while no parent has a quorum.
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from synod.base.ids import NodeName
from synod.base.messages import PRIORITY_INFO, PRIORITY_NOTICE, MessageId
from synod.base.transitions import Transitions
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec, sooner
from synod.engine.context.view import NodeView
from synod.engine.fencing.lease import Lease
from synod.engine.protocol.messages import ParentHealth, ParentStatus
from synod.engine.tiers.children import STATUS_USEC
from synod.engine.tiers.choice import Choice, fraction
from synod.engine.tiers.topology import Topology
from synod.log.relay.machine import RelayedLog

DIALS_MAX: Final = 3
"""The most candidates that are tried at once. Any three of five voters include a member of the majority."""
NEXT_USEC: Final = Usec(400 * USEC_PER_MSEC)
"""The interval between connection attempts, until every candidate has been tried."""
RETRY_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The interval between later attempts while the child has no parent."""
REVIEW_USEC: Final = Usec(9 * USEC_PER_SEC)
"""The interval between later attempts while the child has a parent, and between checks for a better one."""
PACE_USEC: Final = Usec(1 * USEC_PER_MSEC)
"""The longest delay of a child's first attempt, per member of the cluster: 1 s with 1,000 members."""
LEASED_PACE_USEC: Final = Usec(200)
"""The same for children with exclusive units, which go first because their leases are aging."""
LEASE_WAIT_USEC_MIN: Final = Usec(1 * USEC_PER_SEC)
"""The least wait for a renewal: longer than an election, and short enough for the shortest lease."""
REPLY_USEC: Final = Usec(4 * USEC_PER_SEC)
"""How long a child waits for a leader, a commit, the next entry or an overdue status."""
AVOID_USEC: Final = Usec(300 * USEC_PER_SEC)
"""How long a child prefers other parents to one that relayed nothing, or that it could not reach."""


class AttachmentState(Enum):
    """This node's relation to a parent."""

    NO_CHILD = auto()
    DETACHED = auto()
    """The child has no parent, and accepts any."""
    ATTACHED = auto()
    REPLACING = auto()
    """The parent does not serve the child, which tries the other candidates."""
    BALANCING = auto()
    """The parent serves the child, which tries a single candidate that is closer or has less load."""


class AttachmentInput(Enum):
    """An event that changes the AttachmentState."""

    BECAME_CHILD = auto()
    ENTERED_MESH = auto()
    """The node belongs to the mesh, or the cluster has a single tier again."""
    CANDIDATE_ANSWERED = auto()
    PARENT_LOST = auto()
    PARENT_FAILED = auto()
    PARENT_RECOVERED = auto()
    BETTER_FOUND = auto()
    TIMED_OUT = auto()


ATTACHMENT_TRANSITIONS: Final = Transitions({
    AttachmentState.NO_CHILD: {AttachmentInput.BECAME_CHILD: AttachmentState.DETACHED},
    AttachmentState.DETACHED: {
        AttachmentInput.CANDIDATE_ANSWERED: AttachmentState.ATTACHED,
        AttachmentInput.ENTERED_MESH: AttachmentState.NO_CHILD,
    },
    AttachmentState.ATTACHED: {
        AttachmentInput.PARENT_FAILED: AttachmentState.REPLACING,
        AttachmentInput.BETTER_FOUND: AttachmentState.BALANCING,
        AttachmentInput.PARENT_LOST: AttachmentState.DETACHED,
        AttachmentInput.ENTERED_MESH: AttachmentState.NO_CHILD,
    },
    AttachmentState.REPLACING: {
        AttachmentInput.CANDIDATE_ANSWERED: AttachmentState.ATTACHED,
        AttachmentInput.PARENT_RECOVERED: AttachmentState.ATTACHED,
        AttachmentInput.PARENT_LOST: AttachmentState.DETACHED,
        AttachmentInput.ENTERED_MESH: AttachmentState.NO_CHILD,
    },
    AttachmentState.BALANCING: {
        AttachmentInput.CANDIDATE_ANSWERED: AttachmentState.ATTACHED,
        AttachmentInput.TIMED_OUT: AttachmentState.ATTACHED,
        AttachmentInput.PARENT_FAILED: AttachmentState.REPLACING,
        AttachmentInput.PARENT_LOST: AttachmentState.DETACHED,
        AttachmentInput.ENTERED_MESH: AttachmentState.NO_CHILD,
    },
})  # fmt: skip


class ParentMonitor:
    """Judges a single parent by its own status, and by whether the child gets what it waits for."""

    def __init__(self, view: NodeView, log: RelayedLog, lease: Lease, status: ParentStatus) -> None:
        self._view = view
        self._log = log
        self._lease = lease
        self._status = status
        self._status_at = self._health_since = self._progress_at = view.now
        self._counted_from = view.now
        """No wait counts from before the child attached, or was last delayed by its own disk."""
        self._commit = log.commit_index

    def receive(self, status: ParentStatus) -> None:
        """Record the parent's next status."""
        self.note_progress()
        if status.health is not self._status.health:
            self._health_since = self._view.now
        self._status, self._status_at = status, self._view.now

    def note_progress(self) -> None:
        """Record the time if the log has advanced, or has everything that the parent has committed."""
        commit = self._log.commit_index
        if commit != self._commit or commit >= self._status.commit:
            self._commit, self._progress_at = commit, self._view.now
        if self._log.has_unstored:
            self._counted_from = self._view.now

    @property
    def fails_at(self) -> Usec:
        """When the parent counts as failed, unless it does something before. May be in the past."""
        health = self._status.health
        is_leaving_first = health is ParentHealth.LEAVING and not self._view.is_shutting_down
        if health is ParentHealth.CUT_OFF or is_leaving_first:
            return self._health_since
        overdue_at = self._overdue_at(self._counted_from)
        if health is ParentHealth.NO_LEADER:
            return min(overdue_at, Usec(self._health_since + REPLY_USEC))
        return overdue_at

    @property
    def relays_nothing(self) -> bool:
        """Whether the parent has failed although it claimed to serve during the whole wait."""
        is_overdue = self._overdue_at(max(self._health_since, self._counted_from)) <= self._view.now
        return is_overdue and self._status.health is ParentHealth.SERVING

    def _overdue_at(self, begin: Usec) -> Usec:
        """Return when the first wait times out, if no wait counts from before ``begin``."""
        view, lease = self._view, self._lease
        waits: list[tuple[Usec | None, int]] = [
            (self._status_at, STATUS_USEC + REPLY_USEC),
            (self._log.waiting_since, REPLY_USEC),
            (self._progress_at if self._commit < self._status.commit else None, REPLY_USEC),
            (None if view.relayed else begin, REPLY_USEC),
        ]
        if view.is_current:  # a lost node gets no renewal from any parent
            span = max(lease.timing.stop_at // 3, LEASE_WAIT_USEC_MIN, self._log.vacancy)
            waits.append((lease.waiting_since, span))
        return Usec(min(max(since, begin) + span for since, span in waits if since is not None))


class Attachment:
    """Chooses this node's parent. Owns the view's ``parent``."""

    def __init__(
        self,
        view: NodeView,
        log: RelayedLog,
        lease: Lease,
        topology: Topology,
        choice: Choice,
        changed: Callable[[NodeName | None], None],
    ) -> None:
        """``changed`` is called with the previous parent whenever ``view.parent`` has changed."""
        self._view = view
        self._log = log
        self._lease = lease
        self._topology = topology
        self._choice = choice
        self._changed = changed
        self._state = AttachmentState.NO_CHILD
        self._monitor: ParentMonitor | None = None
        self._dialed: dict[NodeName, ParentStatus | None] = {}
        """The candidates that are being tried, oldest first, each with its status once it has answered."""
        self._tried_at: dict[NodeName, Usec] = {}
        """When each candidate was last tried in the current search."""
        self._fallback: NodeName | None = None
        """A member outside the mesh that is asked for a newer mesh, because no candidate answers."""
        self._dial_at: Usec | None = None
        self._review_at = Usec(0)
        self._reconsider_at: Usec | None = None
        """When the child looks for a better parent because of ``synodctl set-parent``."""
        self._avoided: dict[NodeName, Usec] = {}
        """The candidates that are tried last, each until when."""
        self.unresponsive: tuple[NodeName, ...] = ()
        """Those of them that answered but relayed nothing, for ``synodctl status`` on all nodes."""

    @property
    def streams(self) -> tuple[NodeName, ...]:
        """The peers to which this node wants PARENT streams."""
        return tuple(name for name in [self._view.parent, *self._dialed, self._fallback] if name is not None)

    def receive(self, peer: NodeName, status: ParentStatus) -> None:
        """Record the status of the parent or of a candidate."""
        if status.is_external != self._log.is_external:
            return  # only one of the two nodes has migrated its log, and entries of two logs must not mix
        if peer == self._view.parent and self._monitor is not None:
            self._monitor.receive(status)
        elif peer in self._dialed:
            self._dialed[peer] = status

    def lost(self, peer: NodeName) -> None:
        """Handle the end of a PARENT stream."""
        if peer in self._dialed:
            self._dialed[peer] = None
        elif peer == self._view.parent:
            text = f"Lost the parent '{peer}'; looking for another."
            self._view.outbox.report(MessageId.PARENT_CHANGED, PRIORITY_NOTICE, text)
            self._set_parent(None, None)
            self._search(AttachmentInput.PARENT_LOST)
            self._tried_at[peer] = self._view.now

    def mesh_changed(self) -> None:
        """Stop trying nodes that are no candidates any more, and try a new candidate at once."""
        nodes = self._topology.mesh.nodes
        self._dialed = {name: status for name, status in self._dialed.items() if name in nodes}
        if self._fallback is not None and self._fallback in nodes:
            self._dialed[self._fallback], self._fallback = None, None
        is_detached = self._state is AttachmentState.DETACHED
        has_untried = is_detached and self._tried_at and any(name not in self._tried_at for name in nodes)
        if self._dial_at is not None and (has_untried or not self._dialed):
            self._dial_at = self._view.now

    def reconsider(self) -> None:
        """Look for a better parent soon, also among those that this node could not reach."""
        self._avoided = {name: until for name, until in self._avoided.items() if name in self.unresponsive}
        self._reconsider_at = self._paced(PACE_USEC)

    def reconcile(self) -> None:
        """Begin, continue or end the search for a parent."""
        view = self._view
        if not view.is_child:
            if self._state is not AttachmentState.NO_CHILD:
                text = "Connecting to all voters, because this node is no longer a child."
                view.outbox.report(MessageId.PARENT_CHANGED, PRIORITY_INFO, text)
                self._set_parent(None, None)
                self._end_search(AttachmentInput.ENTERED_MESH)
                view.timers.set(self, None)
            return
        if self._state is AttachmentState.NO_CHILD:
            self._search(AttachmentInput.BECAME_CHILD)
        self._check_parent()
        for name, status in self._dialed.items():
            if status is not None and self._is_suitable(name, status):
                self._attach(name, status)
                break
        if self._dial_at is not None and self._dial_at <= view.now:
            self._dial_next()
        next_at = self._reconsider_at if self._state is AttachmentState.ATTACHED else self._dial_at
        if self._monitor is not None and self._state is not AttachmentState.REPLACING:
            next_at = sooner(next_at, self._monitor.fails_at)
        view.timers.set(self, next_at)

    def _check_parent(self) -> None:
        parent, monitor, now = self._view.parent, self._monitor, self._view.now
        if parent is None or monitor is None:
            return
        monitor.note_progress()
        if monitor.fails_at <= now:
            if self._state is not AttachmentState.REPLACING:
                self._search(AttachmentInput.PARENT_FAILED)
        elif self._state is AttachmentState.REPLACING:
            self._end_search(AttachmentInput.PARENT_RECOVERED)
        if self._state is AttachmentState.ATTACHED and (self._reconsider_at or self._review_at) <= now:
            self._review(parent)

    def _review(self, parent: NodeName) -> None:
        now = self._view.now
        self._review_at, self._reconsider_at = Usec(now + REVIEW_USEC), None
        self._avoided = {name: until for name, until in self._avoided.items() if until > now}
        self.unresponsive = tuple(name for name in self.unresponsive if name in self._avoided)
        others = [name for name in self._topology.mesh.nodes if name != parent and name not in self._avoided]
        if not self._view.is_shutting_down and (better := self._choice.better(parent, others)) is not None:
            self._state = ATTACHMENT_TRANSITIONS.next(self._state, AttachmentInput.BETTER_FOUND)
            self._dialed, self._dial_at = {better: None}, Usec(now + REPLY_USEC)

    def _search(self, cause: AttachmentInput) -> None:
        view = self._view
        self._state = ATTACHMENT_TRANSITIONS.next(self._state, cause)
        self._dial_at = self._paced(LEASED_PACE_USEC if view.me in view.grant_holders else PACE_USEC)
        self._tried_at = {}

    def _paced(self, pace: Usec) -> Usec:
        """Return this node's turn, if all members act from now on at intervals of ``pace``."""
        view = self._view
        return Usec(view.now + int(fraction(view.me) * pace * len(view.state.nodes)))

    def _end_search(self, cause: AttachmentInput) -> None:
        self._state = ATTACHMENT_TRANSITIONS.next(self._state, cause)
        self._dialed, self._fallback, self._dial_at = {}, None, None
        self._review_at = Usec(self._view.now + REVIEW_USEC)

    def _dial_next(self) -> None:
        now = self._view.now
        if self._state is AttachmentState.BALANCING:
            self._avoided |= {
                name: Usec(now + AVOID_USEC) for name, got in self._dialed.items() if got is None
            }
            self._end_search(AttachmentInput.TIMED_OUT)
            self._check_parent()
            return
        others = [name for name in self._topology.mesh.nodes if name not in self.streams]
        ranked = self._choice.ranked(others)
        ranked.sort(key=lambda name: (self._tried_at.get(name, -1), name in self._avoided))
        is_first_try = bool(ranked) and ranked[0] not in self._tried_at
        if ranked:
            if len(self._dialed) >= DIALS_MAX:
                del self._dialed[next(iter(self._dialed))]
            self._dialed[ranked[0]], self._tried_at[ranked[0]] = None, now
        is_detached = self._state is AttachmentState.DETACHED
        if is_detached and not is_first_try and (fallbacks := self._topology.fallbacks):
            self._fallback = fallbacks[int(fraction(self._view.me, now // REPLY_USEC) * len(fallbacks))]
        retry = RETRY_USEC if is_detached else REVIEW_USEC
        self._dial_at = Usec(now + (NEXT_USEC if is_first_try else retry))

    def _is_suitable(self, name: NodeName, status: ParentStatus) -> bool:
        if self._monitor is None:
            return True
        # If no parent relays anything, the cause is elsewhere, and quick changes would only add load.
        if name in self.unresponsive and self._monitor.relays_nothing and self._view.now < self._review_at:
            return False
        return status.health is ParentHealth.SERVING

    def _attach(self, name: NodeName, status: ParentStatus) -> None:
        view, previous = self._view, self._view.parent
        self.unresponsive = tuple(one for one in self.unresponsive if one != name)
        if previous is not None and self._monitor is not None and self._monitor.relays_nothing:
            self._avoided[previous] = Usec(view.now + AVOID_USEC)
            self.unresponsive += (previous,)
            text = f"The parent '{previous}' answers, but does not relay in time."
            view.outbox.report(MessageId.PARENT_CHANGED, PRIORITY_NOTICE, text)
        view.outbox.report(MessageId.PARENT_CHANGED, PRIORITY_INFO, f"Attached to the parent '{name}'.")
        self._end_search(AttachmentInput.CANDIDATE_ANSWERED)
        self._set_parent(name, ParentMonitor(view, self._log, self._lease, status))
        self._check_parent()

    def _set_parent(self, parent: NodeName | None, monitor: ParentMonitor | None) -> None:
        previous, self._monitor = self._view.parent, monitor
        self._view.set_parent(parent)
        self._changed(previous)
