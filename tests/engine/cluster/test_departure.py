# SPDX-License-Identifier: LGPL-2.1-or-later
"""Leaves that time out or overlap: the transitions that no scenario reaches."""

import pytest

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.departing import LEAVE_USEC
from synod.engine.cluster.departure import Departure
from synod.engine.context.proposals import Proposals
from synod.engine.context.stops import Stops
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Left, Reply
from synod.log.protocol.entries import ReqId
from synod.model.commands import NodeState, SetNode
from synod.model.encoding import decode_command
from synod.model.rows import NodeRow
from synod.model.state import Change

A, B = NodeName("a"), NodeName("b")
ORDINARY, FORCED = 1, 2


class LeavingNode:
    """A voter that has proposed ``left``. A unit that does not stop holds up a forced leave."""

    def __init__(self, other: NodeState = NodeState.ONLINE) -> None:
        """With ``other`` not online there is no successor, so ``left`` is not proposed yet."""
        self.view = NodeView(me=A, boot="1", agent=1, is_booting=False)
        self.view.set_units_read()
        self.view.share_peers({B: None}, {})
        for name, state in ((A, NodeState.LEAVING), (B, other)):
            self.view.state.nodes[name] = NodeRow(name=name, address="", port=0, fingerprint="", state=state)
        self.requests: list[ReqId] = []
        self.proposed: list[NodeState] = []
        self.proposals = Proposals(self.view, "1", self._propose)
        self.is_voter = self.may_run_any = True
        self.departure = Departure(
            self.view,
            Stops(self.view, lambda _: True),
            self.proposals,
            hand_over=lambda: None,
            voters=lambda: (A, B) if self.is_voter else (B,),
            is_quorate=lambda: True,
            is_needed=lambda: False,
            is_committing=lambda: False,
            may_run_any=lambda: self.may_run_any,
            may_watchdog_fire=lambda: False,
            stop_problem=lambda _: "",
            is_freeing_mount=lambda: False,
        )
        self.departure.leaving.handle(ORDINARY)
        self.departure.reconcile()

    def _propose(self, request: ReqId, payload: bytes) -> None:
        command = decode_command(payload)
        assert isinstance(command, SetNode)
        self.requests.append(request)
        self.proposed.append(command.state)

    def commit(self) -> None:
        self.proposals.settle(self.requests[-1], Change())

    def force(self) -> None:
        self.view.set_time(Usec(USEC_PER_SEC))
        self.departure.leaving.handle(FORCED, is_forced=True)

    def step(self, now: int = USEC_PER_SEC) -> tuple[dict[int, int], bool]:
        """Return the status of each client that gets a reply, and whether the node has left."""
        self.view.set_time(Usec(now))
        self.proposals.set_time(Usec(now))
        self.view.timers.fire(Usec(now))
        self.departure.reconcile()
        effects = self.view.outbox.take()
        return {e.client: e.status for e in effects if isinstance(e, Reply)}, Left() in effects


@pytest.mark.parametrize("is_committed_first", [True, False])
def test_a_committed_leave_continues_after_a_forced_leave_times_out(*, is_committed_first: bool) -> None:
    node = LeavingNode()
    for action in (node.commit, node.force) if is_committed_first else (node.force, node.commit):
        action()
    later = 2 * LEAVE_USEC
    assert node.step(later) == ({ORDINARY: ExitStatus.TIMEOUT, FORCED: ExitStatus.TIMEOUT}, False)
    assert node.view.is_leaving
    node.is_voter = False
    assert node.step(later) == ({}, True)


def test_a_leave_that_the_log_refuses_keeps_the_membership() -> None:
    node = LeavingNode()
    node.is_voter = False
    node.proposals.settle(node.requests[-1], Change(refusal="the cluster's log is being migrated"))
    assert node.step() == ({ORDINARY: ExitStatus.REFUSED}, False)
    assert not node.view.is_leaving


def test_a_forced_leave_continues_after_the_proposal_times_out() -> None:
    node = LeavingNode()
    node.force()
    assert node.step(LEAVE_USEC) == ({ORDINARY: ExitStatus.TIMEOUT}, False)
    assert node.view.is_leaving
    node.may_run_any = False
    assert node.step(LEAVE_USEC) == ({FORCED: ExitStatus.SUCCESS}, True)


def test_a_forced_leave_still_times_out_after_the_proposal_has() -> None:
    """Otherwise the node would be online in the log, and start none of the units that it is granted."""
    node = LeavingNode()
    node.force()
    node.step(LEAVE_USEC)
    assert node.step(2 * LEAVE_USEC) == ({FORCED: ExitStatus.TIMEOUT}, False)
    assert not node.view.is_leaving


@pytest.mark.parametrize("is_committed", [True, False])
def test_a_result_after_a_forced_leave_has_ended_changes_nothing(*, is_committed: bool) -> None:
    node = LeavingNode()
    node.force()
    node.may_run_any = node.is_voter = False
    assert node.step() == (dict.fromkeys((ORDINARY, FORCED), ExitStatus.SUCCESS), True)
    if is_committed:
        node.commit()
    assert node.step(LEAVE_USEC) == ({}, False)
    assert node.view.is_leaving


def test_a_timeout_after_left_was_proposed_is_an_unknown_outcome() -> None:
    node = LeavingNode(other=NodeState.LOST)
    node.view.state.nodes[B].state = NodeState.ONLINE
    node.step()
    assert NodeState.LEFT in node.proposed
    assert node.step(LEAVE_USEC) == ({ORDINARY: ExitStatus.OUTCOME_UNKNOWN}, False)


@pytest.mark.parametrize("is_forced", [True, False])
@pytest.mark.parametrize("is_shutting_down", [True, False])
def test_a_leave_that_times_out_is_undone_except_in_a_shutdown(
    *, is_forced: bool, is_shutting_down: bool
) -> None:
    node = LeavingNode(other=NodeState.LOST)
    if is_forced:
        node.force()
    if is_shutting_down:
        node.departure.shutdown.begin()
    node.step(2 * LEAVE_USEC)
    assert not node.view.is_leaving
    assert (NodeState.ONLINE in node.proposed) is not is_shutting_down


@pytest.mark.parametrize(
    ("state", "is_forced", "cause"),
    [
        (NodeState.LEAVING, False, "another node to replace this voter"),
        (NodeState.ONLINE, False, "the commit of the request"),
        (NodeState.LEAVING, True, "the stop of the exclusive units"),
    ],
)
def test_a_leave_that_times_out_names_the_cause(state: NodeState, cause: str, *, is_forced: bool) -> None:
    node = LeavingNode(other=NodeState.LOST)
    node.view.state.nodes[A].state = state
    if state is NodeState.LEAVING:
        node.commit()
    if is_forced:
        node.force()
    node.view.set_time(Usec(2 * LEAVE_USEC))
    node.view.timers.fire(node.view.now)
    replies = [effect for effect in node.view.outbox.take() if isinstance(effect, Reply)]
    assert cause in replies[-1].text
