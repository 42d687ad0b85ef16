# SPDX-License-Identifier: LGPL-2.1-or-later
"""The only case in which a voter continues without a majority: the other of two voters is off.

A configuration of two voters, a *pair*, needs both for a commit. So each has every entry that was committed
under that configuration. If a fence device or an administrator confirms that one voter is off, the other may
count it as agreeing, and begins a term whose first entry makes it a learner. This is safe under four
conditions. The tests have a mutation that removes each of them.

1. The pair is known to be committed. Both voters also know that a change away from the pair is committed
   before anything is committed under the next configuration. Otherwise a third node, or the partner alone,
   might have continued without this node.
2. An entry that this node has written since it started is known to be committed in the current term.
   Otherwise the partner may have continued alone while this node was off, or may still do so on a proof that
   is in transit. Messages from the partner show only that it was running, not that it knows of this node's
   restart. After that commit, the partner can continue alone only with a new proof that this node is off,
   which ends this run of the node. So a new process on a machine that has not been off inherits this
   condition (the event SameBoot). If only an administrator can have given that proof, their word that
   they have not takes the place of this condition.
3. The proof is newer than the last message from the partner. It does not apply to a partner that has
   restarted since.
4. The device or the administrator reports the truth. A quorum could not check that, and none is required.

This is not in the dissertation. Compare two_node and wait_for_all of votequorum(5), which give up the log's
safety if both nodes continue, and the witnesses of Viewstamped Replication, which need a third machine.
"""

from collections.abc import Sequence

from synod.base.ids import NodeName
from synod.log.protocol.membership import Configuration

PAIR = 2


def voter_sets(open_views: Sequence[Configuration]) -> tuple[tuple[NodeName, ...], ...]:
    """Return the sets of voters that must each agree by a majority.

    ``open_views`` begins with the last configuration that is known to be committed, and ends with the
    configuration in effect. An earlier pair must also agree until it is known to have committed the change.
    """
    if len(open_views) == 1:
        return (open_views[0].voters,)
    pairs = [view.voters for view in open_views[:-1] if len(view.voters) == PAIR]
    return tuple(dict.fromkeys([open_views[-1].voters, *pairs]))


def partner(name: NodeName, open_views: Sequence[Configuration]) -> NodeName | None:
    """Return the voter whose proven absence would leave ``name`` as the only voter, or None."""
    if any(len(view.voters) > PAIR or name not in view.voters for view in open_views):
        return None
    others = {voter for view in open_views for voter in view.voters if voter != name}
    return next(iter(others)) if len(others) == 1 else None
