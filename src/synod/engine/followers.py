# SPDX-License-Identifier: LGPL-2.1-or-later
"""Units that only come after another one (After=): it waits for them if they happen to be stopping too.

The log knows that only of a unit that is to stay down. Of a restart, a move, a shutdown, the fall of a third
unit or the stop of one instance it is the follower's node that knows, and is asked. Since a follower may as
well run on, a node that cannot answer holds nothing up.
"""

from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.desk import Desk
from synod.engine.fall import falling
from synod.engine.readiness import Readiness
from synod.model.command import NodeState
from synod.model.unit import DOWN_JOBS

JOB_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a unit without a stop job is waited for in a shutdown: news is late, or it outlives that."""


def followers(desk: Desk, unit: UnitName) -> list[UnitName]:
    """List what comes after a unit and does not go down with it, but for what waits for its stop."""
    later = desk.state.edges.before.get(unit)
    if not later:
        return []
    fallen = falling(desk, unit)
    return [name for name in later if name not in fallen and not _waits_for(desk, name, unit)]


def _waits_for(desk: Desk, unit: UnitName, other: UnitName) -> bool:
    """Whether the stop of a unit may wait for that of another one, at any remove."""
    found, ahead = dict[UnitName, None](), [unit]
    while ahead and other not in found:
        name = ahead.pop()
        above = (*falling(desk, name), *desk.state.edges.before.get(name, ()))
        ahead += [one for one in above if one not in found]
        found |= dict.fromkeys(above)
    return other in found


def hosts(desk: Desk, readiness: Readiness, units: list[UnitName]) -> list[NodeName]:
    """List the nodes on which some of these units may run, and that can be asked."""
    nodes = dict[NodeName, None]()
    for row in map(desk.row, units):
        is_free = row.spec is not None and not row.spec.is_exclusive
        nodes |= dict.fromkeys(row.reports if is_free else [grant.node for grant in row.grants.values()])
    there = (NodeState.ONLINE, NodeState.LEAVING)
    return [name for name in nodes if readiness.is_heard(name) and desk.state.nodes[name].state in there]


def is_on_its_way_down(desk: Desk, unit: UnitName, asked_at: Usec) -> bool:
    """Whether a unit of this node is stopping, or about to."""
    seen = desk.seen(unit)
    is_due = desk.is_stopping and desk.now < asked_at + JOB_USEC
    return not seen.is_still and (seen.job in DOWN_JOBS or desk.is_being_stopped(unit) or is_due)
