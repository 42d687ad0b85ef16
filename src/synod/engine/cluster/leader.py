# SPDX-License-Identifier: LGPL-2.1-or-later
"""The leader's tasks: it chooses the voters, and proposes the entries that depend on time.

Four things have a timeout: a fail count, the pause before a retry, the wait for a node that was shut down,
and a running unit that is no longer needed (StopWhenUnneeded=). The log has no clock, so the leader measures
these times itself, from when it first saw the condition. A new leader starts again from zero.
"""

from collections.abc import Callable, Iterator
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.cluster.log_adapter import LogAdapter
from synod.engine.cluster.voters import VoterChoice
from synod.engine.context.proposals import Proposals
from synod.engine.context.row_index import RowIndex
from synod.engine.context.view import NodeView
from synod.log.protocol.membership import Operation
from synod.model.commands import (
    Desired,
    ForgetFailures,
    GiveUpWaiting,
    NodeState,
    Retry,
    SetDesired,
    SetMesh,
)
from synod.model.failures import is_failed
from synod.model.rows import Row
from synod.model.state import Change
from synod.model.transaction import is_needed
from synod.model.unit_recovery import long_pause_usec, pause_usec
from synod.model.unit_state import UP_STATES
from synod.planner.units.retries import is_group_down, retry_nodes

UNNEEDED_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long an unneeded unit stays up: a unit that will need it may still be waiting for other units."""

TimedCommand = ForgetFailures | Retry | GiveUpWaiting | SetDesired
"""A command that the leader proposes after a timeout. It has no effect if its condition has changed."""
CHECK_USEC: Final = Usec(250 * USEC_PER_MSEC)
"""The interval between checks of the membership and the timeouts while any is pending. They can wait."""
SINGLE_TIER_NODES_MAX: Final = 5
"""The most members that all have streams to each other. A larger cluster has parents and children."""

ChangeMembers = Callable[[Operation, NodeName], None]


def _retry(row: Row, nodes: list[NodeName]) -> Retry:
    return Retry(unit=row.unit, counts=tuple((node, row.fail_counts[node].count) for node in nodes))


def _may_have_timeout(row: Row) -> bool:
    is_droppable = row.spec is not None and row.spec.stops_when_unneeded and row.is_wanted
    return is_droppable or bool(row.fail_counts) or row.awaited is not None


class Expiry:
    """The timeouts of one leader in one term."""

    def __init__(self, view: NodeView, proposals: Proposals, timed: RowIndex[bool]) -> None:
        self._timed = timed
        self._view = view
        self._proposals = proposals
        self._since: dict[TimedCommand, Usec] = {}
        self._timeouts: dict[TimedCommand, int] = {}
        self._long_pauses: dict[TimedCommand, tuple[UnitName, int]] = {}
        """The retries that follow a long pause, each with its key in ``_long_retries``."""
        self._long_retries: dict[tuple[UnitName, int], int] = {}
        """The number of such retries by unit and revision, for as long as the unit has a fail count."""
        self._failed_at: dict[tuple[UnitName, NodeName, int], Usec] = {}
        """When each unit reached its present fail count on each node."""
        self._scanned_at = -1
        """The log index at which the rows were last scanned. Only a new entry can change the result."""

    @property
    def is_idle(self) -> bool:
        """Whether no timeout was running at the last reconcile()."""
        return not self._since

    def reconcile(self) -> None:
        """Propose the commands whose timeouts have passed."""
        state, now = self._view.state, self._view.now
        if self._scanned_at != state.applied:
            self._scanned_at, self._long_pauses = state.applied, {}
            self._long_retries = {
                key: count for key, count in self._long_retries.items() if self._view.row(key[0]).fail_counts
            }
            rows = [self._view.row(unit) for unit in self._timed.read()]
            failures = [(row.unit, node, one.count) for row in rows for node, one in row.fail_counts.items()]
            self._failed_at = {failure: self._failed_at.get(failure, now) for failure in failures}
            self._timeouts = {}
            for row in rows:
                with self._view.defects.confine(row.unit):
                    self._timeouts.update(self._find(row))
            self._since = {command: self._since.get(command, now) for command in self._timeouts}
        for command, since in self._since.items():
            if since + self._timeouts[command] <= now:
                self._propose(command)

    def _propose(self, command: TimedCommand) -> None:
        key = self._long_pauses.get(command)

        def settled(change: Change | None) -> None:
            if key is not None and change is not None and not change.refusal:
                self._long_retries[key] = self._long_retries.get(key, 0) + 1

        self._proposals.ensure((self, command), command, settled)

    def _retries(
        self, row: Row, soon: list[NodeName], later: list[NodeName], expire_usec: int
    ) -> Iterator[tuple[TimedCommand, int]]:
        if soon:
            # The pause began with the last failure, even if the unit has run on another node since. The
            # shortest pause remains, so that no node is opened in the moment between two grants.
            command = _retry(row, soon)
            failed_at = max(self._failed_at[row.unit, node, count] for node, count in command.counts)
            passed = self._since.get(command, self._view.now) - failed_at
            pause = pause_usec(min(row.fail_counts[node].retries for node in soon))
            yield command, min(max(pause - passed, pause_usec(0)), expire_usec)
        if later:
            command, key = _retry(row, later), (row.unit, row.revision)
            self._long_pauses[command] = key
            yield command, long_pause_usec(self._long_retries.get(key, 0), expire_usec)

    def _find(self, row: Row) -> Iterator[tuple[TimedCommand, int]]:
        """Yield the commands that a unit's row will need, each with its timeout in microseconds."""
        spec = row.spec
        if spec is None:
            return
        soon, later = retry_nodes(self._view.state, row) if row.fail_counts else ([], [])
        are_up = [row.observed.get(node) in UP_STATES for node in row.hosts()]
        # While a part of the group is down, only a retry opens a node. An expiry would shorten a long pause.
        retried = (*soon, *later) if (soon or later) and is_group_down(self._view.state, row) else ()
        is_complete = any(are_up) if row.is_floating else all(are_up)
        for node, fail_count in row.fail_counts.items():
            # Otherwise a unit that fails slowly would alternate between two nodes, and never reach a third.
            awaits_others = not is_complete and row.is_given_up_on(node) and row.grant_on(node) is None
            awaits_trigger = fail_count.is_of_job and is_failed(row)
            if not (awaits_others or awaits_trigger or node in retried):
                command = ForgetFailures(unit=row.unit, node=node, count=fail_count.count)
                yield command, spec.failure_expire_usec
        yield from self._retries(row, soon, later, spec.failure_expire_usec)
        if row.awaited is not None and spec.shutdown_wait_usec is not None:
            yield GiveUpWaiting(unit=row.unit, node=row.awaited), spec.shutdown_wait_usec
        has_been_up = row.is_seen_up or (spec.is_exclusive and row.has_been_up)
        is_idle = spec.stops_when_unneeded and row.is_wanted and has_been_up and row.kept is None
        if is_idle and not is_needed(self._view.state.rows, self._view.state.edges, row.unit):
            set_desired = SetDesired(
                unit=row.unit,
                desired=Desired.STOPPED,
                node=self._view.me,
                revision=row.revision,
                only_if_unneeded=True,
            )
            yield set_desired, UNNEEDED_USEC


class LeaderTasks:
    """The work that a node does while it is the leader."""

    def __init__(self, view: NodeView, proposals: Proposals, log: LogAdapter) -> None:
        self._view = view
        self._proposals = proposals
        self._timed = view.add_index(_may_have_timeout)
        self._log = log
        self._expiry = Expiry(view, proposals, self._timed)
        self._choice = VoterChoice(view)

    def became_leader(self) -> None:
        """Restart all expiry timers."""
        self._expiry = Expiry(self._view, self._proposals, self._timed)
        self._choice = VoterChoice(self._view)
        self._view.timers.set(self, self._view.now, self._check)

    def note(self, change: Change) -> None:
        """Schedule a check after an applied entry."""
        if not self._view.is_leading:
            return
        self._view.timers.at_latest(self, Usec(self._view.now + CHECK_USEC), self._check)
        self._choice.note(change.nodes)

    def _check(self) -> None:
        """Check the log's membership and the timeouts, and again later while any of them is pending."""
        if not self._view.is_leading:
            return
        voters, learners = self._log.core.voters, self._log.core.learners
        self._expiry.reconcile()
        self._choice.report(voters)
        self._match_members(voters, learners)
        self._match_mesh(voters)
        is_done = (
            self._expiry.is_idle
            and not self._proposals.is_pending(self)
            and self._are_members_matched(voters, learners)
        )
        at = self._choice.next_overdue_at() if is_done else Usec(self._view.now + CHECK_USEC)
        self._view.timers.set(self, at, self._check)

    def _match_mesh(self, voters: tuple[NodeName, ...]) -> None:
        """Keep the present and the desired voters in the mesh, if the cluster is large enough for one.

        A node that shuts down keeps its streams, over which its stops are being ordered.
        """
        state, mesh = self._view.state, list[NodeName]()
        count = sum(row.state is not NodeState.LEFT for row in state.nodes.values())
        if voters and count > SINGLE_TIER_NODES_MAX:
            rows = (state.nodes[name] for name in state.mesh if name in state.nodes)
            stopping = {row.name for row in rows if row.is_going_off} & self._view.connected.keys()
            kept = {self._view.me, *voters, *self.desired_voters(voters), *stopping}
            mesh = sorted(kept & state.nodes.keys())
        elif count > SINGLE_TIER_NODES_MAX:
            mesh = self._choice.parents()
        if tuple(mesh) != state.mesh:
            self._proposals.ensure(self, SetMesh(nodes=tuple(mesh)), timeout_usec=Usec(2 * USEC_PER_SEC))

    def _log_members(self) -> list[NodeName]:
        """List the nodes to which the leader itself must replicate. Children get the log from parents."""
        state = self._view.state
        rows = (state.nodes[name] for name in state.mesh or state.nodes if name in state.nodes)
        return [row.name for row in rows if row.state is not NodeState.LEFT]

    def _are_members_matched(self, voters: tuple[NodeName, ...], learners: tuple[NodeName, ...]) -> bool:
        present = set(self._log_members())
        return not voters or (
            {*voters, *learners} == present and {*voters} == {*self.desired_voters(voters)}
        )

    def _match_members(self, voters: tuple[NodeName, ...], learners: tuple[NodeName, ...]) -> None:
        """Make the log's members match the cluster's nodes, one change at a time.

        An external log has no voters among the nodes, and needs no changes.
        """
        if not voters:
            return None
        nodes = self._view.state.nodes
        for name in (*voters, *learners):
            is_connected = name == self._view.me or name in self._view.connected
            is_gone = name not in nodes or (nodes[name].state is NodeState.LEFT and not is_connected)
            if is_gone or (name in learners and self._view.state.is_child(name)):
                return self._log.change_members(Operation.REMOVE, name)
        for name in self._log_members():
            if name not in voters and name not in learners:
                return self._log.change_members(Operation.ADD_LEARNER, name)
        wanted = self.desired_voters(voters)
        change = self._choice.next_change(voters, wanted, {name: self._log.lag(name) for name in learners})
        return None if change is None else self._log.change_members(*change)

    def desired_voters(self, voters: tuple[NodeName, ...]) -> list[NodeName]:
        """Choose the voters, given the current voters; see voters.py."""
        return self._choice.desired(voters)
