# SPDX-License-Identifier: LGPL-2.1-or-later
"""A proposal gets a single result: it is never reported as both committed and rejected."""

from synod.base.ids import NodeName
from synod.log.protocol.effects import Committed, ProposalRejected
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Receive, Several
from synod.log.protocol.messages import ForwardRefused
from tests.log.raft.scripts import Stage

A, B = NodeName("A"), NodeName("B")


def test_a_refused_retry_does_not_deny_what_was_committed_at_the_same_moment() -> None:
    """The first attempt got through, and its leader was gone when it read the second."""
    stage = Stage()
    for line in ("reign A B C", "propose B hello", "deliver B A", "flush A", "deliver A B", "flush B"):
        stage.perform(line)
    stage.perform("deliver B A")  # which makes a majority
    stage.perform("tick A")
    follower = stage.hosts[B]
    req = ReqId(client=B, boot="b1", seq=1)
    refused = ForwardRefused(term=follower.raft.term, req=req, reason="not the leader")
    news = (*stage._messages(A, B), refused)
    effects = stage.step(follower, Several(events=tuple(Receive(peer=A, message=one) for one in news)))
    assert [effect.req for effect in effects if isinstance(effect, Committed)] == [req]
    assert not [effect for effect in effects if isinstance(effect, ProposalRejected)]
