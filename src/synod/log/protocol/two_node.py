# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two voters, and the proof that one is off: the one case in which a voter goes on without a majority.

A pair commits with both, so each of the two holds all that was ever committed under it. If one is proved to
be off, by a fence device or an administrator, the other may count it as agreeing, and begins its term by
making it a learner. That is safe under four conditions, each of which a mutation in the tests takes away:

1. The pair is known to be committed; so is, to both, every change away from it before anything is committed
   under what follows. Otherwise a third node, or the partner alone, might have gone on without this node.
2. An entry that this node wrote in this life is known to be committed in the present term. Otherwise the
   partner may have gone on alone while this node was off, or may do so on a proof that is on its way: what
   it sent meanwhile shows that it was there, not that it has heard of this life. Afterwards it can not,
   without proving this node off, which ends this life.
3. The proof is younger than anything heard from the partner: one that has come back has a life of its own.
4. The device, or the administrator, does not lie. No quorum helps against that; none is asked.

Not in the dissertation. Compare two_node and wait_for_all of votequorum(5), which give up the log's safety
when both nodes go on, and Viewstamped Replication's witnesses, which need a third machine.
"""

from collections.abc import Sequence

from synod.base.ids import NodeName
from synod.log.protocol.membership import Configuration

PAIR = 2


def electorates(open_views: Sequence[Configuration]) -> tuple[tuple[NodeName, ...], ...]:
    """Return the sets of voters each of which has to agree by a majority.

    ``open_views`` begin with the one that is known to be committed. The last is in effect; pairs before it
    have a say for as long as it is not known that they have agreed to what followed.
    """
    if len(open_views) == 1:
        return (open_views[0].voters,)
    pairs = [view.voters for view in open_views[:-1] if len(view.voters) == PAIR]
    return tuple(dict.fromkeys([open_views[-1].voters, *pairs]))


def partner(name: NodeName, open_views: Sequence[Configuration]) -> NodeName | None:
    """Return the voter whose absence, once proved, leaves everything to ``name``; None: there is none."""
    if any(len(view.voters) > PAIR or name not in view.voters for view in open_views):
        return None
    others = {voter for view in open_views for voter in view.voters if voter != name}
    return next(iter(others)) if len(others) == 1 else None
