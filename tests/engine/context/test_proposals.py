# SPDX-License-Identifier: LGPL-2.1-or-later
"""The retries of proposals, and proposals with a key."""

from synod.base.ids import NodeName
from synod.engine.context.proposals import RETRY_USEC, Proposals
from synod.engine.context.view import NodeView
from synod.model.commands import NoOp
from synod.model.state import Change


class Proposer:
    def __init__(self) -> None:
        self.view = NodeView(me=NodeName("a"), boot="1", agent=1, is_booting=False)
        self.sent = []
        self.proposals = Proposals(self.view, "1", lambda request, _: self.sent.append(request))

    def tick(self, now: int) -> None:
        self.view.set_time(now)
        self.proposals.set_time(now)
        self.view.timers.fire(now)


def test_a_key_has_one_proposal_until_that_is_settled():
    node = Proposer()
    for _ in range(2):
        node.proposals.ensure("key", NoOp())
    (request,) = node.sent
    node.proposals.settle(request, Change())
    assert (node.proposals.is_pending("key"), node.view.timers.deadline) == (False, None)


def test_a_withdrawal_by_key_spares_other_owners():
    node, outcomes, keys = Proposer(), [], ("own", ("own", 1), ("other", "own"))
    for key in keys:
        node.proposals.ensure(key, NoOp(), outcomes.append)
    node.proposals.withdraw_keyed("own")
    assert (outcomes, [*map(node.proposals.is_pending, keys)]) == ([None, None], [False, False, True])


def test_a_late_tick_retries_in_the_order_of_the_proposals():
    node = Proposer()
    node.proposals.ensure("first", NoOp())
    node.tick(1)
    node.proposals.ensure("second", NoOp())
    node.tick(RETRY_USEC)  # the second is now due before the first
    node.tick(3 * RETRY_USEC)
    assert [request.seq for request in node.sent] == [1, 2, 1, 1, 2]
