# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl stop --wait``: whether the unit is down, so that its data may be touched.

Of an exclusive unit its grants tell, and the copies that were found. An instance of what runs everywhere
ceases to be up for others when its barrier begins, long before it is down: there the log's observations do.

``synodctl start --wait``: of what runs everywhere it is over when each node has said how it went.

An instance that is inactive again without a deed (``oneshot_results``) may have lacked something there, or
have ended while no agent looked: the outcome is unknown, not a failure. The start of what requires it does
fail.
"""

from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import NEVER, USEC_PER_MSEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import FAILURE_USEC, CheckResult, Outlook, StartCheck
from synod.engine.jobs.request_state import PendingAwait, PendingCommand, PendingRequest
from synod.engine.jobs.waiters import Waiters
from synod.model.adoption import UNHEARD
from synod.model.commands import Desired, NodeState
from synod.model.rows import Row, barred

NEWS_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""By when the log has heard of an instance that is up: its node gathers news for a fifth of that."""


class StopWait:
    """Answers those who wait for a stop that is in the log."""

    def __init__(self, view: NodeView, readiness: Readiness, waiters: Waiters) -> None:
        self._view = view
        self._readiness = readiness
        self._waiters = waiters

    def news_until(self, unit: UnitName) -> Usec:
        """Say by when the log will have heard of an instance that has only just come up."""
        row = self._view.row(unit)
        is_behind = any(row.observed.get(node) != "active" for node in self._readiness.holders(unit))
        return Usec(self._view.now + NEWS_USEC) if is_behind and not self._view.is_exclusive(unit) else NEVER

    def reconcile_request(self, one: PendingCommand) -> None:
        """End the wait for a stop that is over, or that a later start has taken the place of."""
        row, nodes = self._view.row(one.unit), self._view.state.nodes
        left = self._left(row)
        lost = [name for name in left if nodes[name].state in (NodeState.LOST, NodeState.FENCED)]
        if row.desired is Desired.STARTED:
            self._end_overtaken(one, row)
        elif left != lost or row.grants:
            where = [*left, *(grant.node for grant in row.grants.values())]
            self._waiters.show(one, f"{one.unit} is not down on {', '.join(where)} yet")
        elif (user := self._user(one.unit)) is not None:
            self._waiters.show(one, f"{user}, which needs {one.unit}, is not down yet")
        elif self._readiness.is_up(one.unit) or self._view.now < one.news_until:
            return
        elif lost:
            cure = f"if {lost[0]} has no power: synodctl confirm-off {lost[0]} --yes"
            text = f"{one.unit} may still run on {', '.join(lost)}, from where nothing is heard; {cure}"
            self._waiters.end(one, ExitStatus.OUTCOME_UNKNOWN, text)
        else:
            self._waiters.end(one, ExitStatus.SUCCESS, "")

    def _left(self, row: Row) -> list[NodeName]:
        """List the nodes on which an instance without a grant may run."""
        spec, nodes = row.spec, self._view.state.nodes
        if spec is None or spec.is_exclusive:
            return sorted(row.found)
        # A node may be lost before it has told of a start.
        said = {name: UNHEARD for name in row.reports if nodes[name].state is NodeState.LOST} | row.observed
        alive = (name for name in sorted(said) if not row.has_ended_on(name))
        return [name for name in alive if said[name] != UNHEARD or not barred(spec, nodes[name])]

    def _user(self, unit: UnitName) -> UnitName | None:
        """Name something that runs, needs a unit, and had run on after its end."""
        view = self._view
        users = map(view.row, view.state.edges.needed_by.get(unit, ()))
        held = (row for row in users if view.stopped_with(row.unit) == unit)
        running = (row.unit for row in held if row.is_seen_up or "deactivating" in row.observed.values())
        return next(running, None)

    def _end_overtaken(self, one: PendingCommand, row: Row) -> None:
        is_new = all(grant.epoch >= one.revision for grant in row.grants.values())
        if is_new and self._view.is_exclusive(one.unit):
            return self._waiters.end(one, ExitStatus.SUCCESS, "")  # it was down in between
        upholders = " or ".join(self._view.state.edges.upheld_by.get(one.unit, ()))
        is_upheld = upholders and row.revision == one.revision  # by the very entry of the stop
        why = f"{upholders} upholds it" if is_upheld else "it was started again"
        return self._waiters.end(one, ExitStatus.FAILURE, f"the stop of {one.unit} was cancelled: {why}")


class StartWait:
    """Answers synodctl start, and tells an await when no instance is coming."""

    def __init__(
        self, view: NodeView, readiness: Readiness, start_check: StartCheck, waiters: Waiters
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._start_check = start_check
        self._waiters = waiters

    def reconcile_request(self, one: PendingCommand, result: CheckResult) -> None:
        """End the wait for a start that is not hopeless, or say what it is for."""
        row = self._view.row(one.unit)
        missing = self._missing(row)
        if missing and all(map(row.is_done_on, missing)):
            self._waiters.end(one, ExitStatus.SUCCESS, _oneshot_results(row, missing))
        elif self.is_over(one):
            self._end(one, row, [name for name in missing if not row.is_done_on(name)])
        elif result.outlook is Outlook.WAITING:
            self._waiters.show(one, result.text)
        elif missing:
            self._waiters.show(one, f"{one.unit} is not up on {', '.join(missing)} yet")
        else:
            self._waiters.end(one, ExitStatus.SUCCESS, "")

    def _missing(self, row: Row) -> list[NodeName]:
        """List the nodes without the instance that is wanted there; none for an exclusive unit."""
        if row.spec is None or row.spec.is_exclusive:
            return []
        holders, nodes = self._readiness.holders(row.unit), self._view.state.nodes
        return [
            name
            for name in sorted(row.reports)
            if nodes[name].may_be_granted and not barred(row.spec, nodes[name]) and name not in holders
        ]

    def is_over(self, one: PendingRequest) -> bool:
        """Whether no further instance will come up. An end has to stand: it may be of the run before."""
        row, now = self._view.row(one.unit), self._view.now
        missing = self._missing(row)
        have_ended = (
            bool(missing)
            and all(map(row.has_ended_on, missing))
            and self._start_check.blocker(one.unit) is None
            and not self._start_check.has_conflict(one.unit)
        )
        return one.time_ended(now, have_ended=have_ended) >= FAILURE_USEC

    def is_stalled(self, one: PendingRequest, result: CheckResult) -> bool:
        """Whether a provider has ended on all nodes without serving; that has to stand, too."""
        is_own = result.stalled == one.unit and not isinstance(one, PendingAwait)  # it is about to start
        is_stalled = bool(result.stalled) and not is_own
        return one.time_stalled(self._view.now, is_stalled=is_stalled) >= FAILURE_USEC

    def _end(self, one: PendingCommand, row: Row, missing: list[NodeName]) -> None:
        """Say what has become of the instances that are not up."""
        if failed := [name for name in missing if row.observed[name] == "failed"]:
            text = f"{one.unit} has failed on {', '.join(failed)}; the journal there says why"
            self._waiters.end(one, ExitStatus.FAILURE, text)
        else:
            text = f"{one.unit} is inactive on {', '.join(missing)}; the journal there says whether it ran"
            self._waiters.end(one, ExitStatus.OUTCOME_UNKNOWN, text)


def _oneshot_results(row: Row, nodes: list[NodeName]) -> str:
    ran = ", ".join(name for name in nodes if not row.oneshot_results[name].was_skipped)
    skipped = ", ".join(name for name in nodes if row.oneshot_results[name].was_skipped)
    told = (ran and f"ran, and has ended on {ran}", skipped and f"was skipped for a condition on {skipped}")
    return f"{row.unit} {'; it '.join(filter(None, told))}"
