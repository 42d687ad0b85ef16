# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.log.protocol.two_node: a cluster of two voters after one of them has continued alone."""

from random import Random

from synod.base.ids import Index, NodeName, Term
from synod.base.usec import Usec
from synod.log.protocol.effects import Persist, Role, Send
from synod.log.protocol.entries import Durable, Entry, HardState, ReqId
from synod.log.protocol.events import Event, Persisted, Receive, Tick
from synod.log.protocol.membership import Configuration
from synod.log.raft.machine import Raft

A, B = NodeName("a"), NodeName("b")
ALONE = Configuration(voters=(A,), learners=(B,))
VIEWS = (Configuration(voters=(A, B)), ALONE)


class Rng:
    def __init__(self, seed: int) -> None:
        self._random = Random(seed)

    def below(self, limit: int) -> int:
        return self._random.randrange(limit)


def after_a_crash(name: NodeName, *payloads: bytes) -> Raft:
    """Return a node to which neither change of members is known to be committed."""
    views = [Entry(index=Index(at), term=Term(1), configuration=view) for at, view in enumerate(VIEWS, 1)]
    more = [
        Entry(index=Index(at), term=Term(1), payload=text, req=ReqId(client=A, boot="1", seq=at))
        for at, text in enumerate(payloads, 3)
    ]
    durable = Durable(hard_state=HardState(term=Term(1), vote=A), entries=(*views, *more))
    return Raft(name=name, entropy=Rng(len(name)), durable=durable, initial=ALONE)


def play(nodes: dict[NodeName, Raft], rounds: int) -> None:
    """Let deadlines come, messages arrive and writes be done, at once and in order."""
    now = Usec(0)
    for _ in range(rounds):
        deadline, name = min((node.deadline or Usec(0), name) for name, node in nodes.items())
        now = max(now, deadline)
        news: list[tuple[NodeName, Event]] = [(name, Tick())]
        while news:
            name, event = news.pop(0)
            for effect in nodes[name].step(event, now):
                if isinstance(effect, Send):
                    news.append((effect.peer, Receive(peer=name, message=effect.message)))
                elif isinstance(effect, Persist):
                    news.append((name, Persisted(seq=effect.seq)))


def test_the_one_with_the_longer_log_leads_though_it_is_to_be_a_learner() -> None:
    """The leader lost in its crash what the other one holds: without its word nobody is elected."""
    nodes = {A: after_a_crash(A), B: after_a_crash(B, b"more")}
    play(nodes, 100)
    assert [node.role for node in nodes.values()].count(Role.LEADER) == 1
    assert min(node.commit_index for node in nodes.values()) >= 3
