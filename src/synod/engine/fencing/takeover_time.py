# SPDX-License-Identifier: LGPL-2.1-or-later
"""Bounds: how long after a node's power loss its units have been asked to start elsewhere, at the worst.

Added up from what is configured; what the unit's own start takes, and that of what it requires, comes on
top. A slow stop costs nothing: a node that is cut off instead of dead is reset by its fuse, whatever
TimeoutStopSec= says. The leader's own loss costs an election; the leases run on meanwhile. Where the others
are no majority without the node, nobody takes anything over; of two voters with fence devices the one that
is left may have held back before it used its own. An etcd that keeps the log is taken to have its default
timeouts, and a majority of its members: nothing here knows where they run. So any node may take etcd's
leader with it. What was being written then appears after etcd's election, and leases count from there.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.fencing.failure_detector import SILENT_USEC
from synod.engine.fencing.fence import ANSWER_USEC
from synod.engine.fencing.lease import LeaseTiming
from synod.engine.fencing.two_node import HOLD_BACK_USEC
from synod.log.protocol.quorum import majority
from synod.log.protocol.timing import Timing
from synod.log.protocol.two_node import PAIR
from synod.model.commands import RequestedRole
from synod.model.recovery import eligible_nodes
from synod.model.state import ClusterState
from synod.model.tickets import lack

HEARING_USEC: Final = Usec(800 * USEC_PER_MSEC)
BRISK_HEARING_USEC: Final = Usec(650 * USEC_PER_MSEC)
"""Silence after which a stream is lost, without and with fence devices: held to the streams' by a test."""
COMMIT_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""For the entries between the proof and the start: several, each with a write on a majority of disks."""
NONE: Final = Usec(0)
ELECTIONS: Final = 2
"""Elections in a row that are reckoned with: the first may split the vote."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Bound:
    """Spans from the power loss of the node that runs a unit to the start job elsewhere; None: never."""

    unit: UnitName
    worst: Usec | None
    """When another node led."""
    worst_of_leader: Usec | None
    """When the node led itself."""
    slowest: NodeName | None
    """The node whose loss takes that long."""
    why_never: str = ""


def bounds(
    state: ClusterState,
    timing: Timing,
    lease: LeaseTiming,
    voters: tuple[NodeName, ...],
    vacancy: Usec = NONE,
) -> list[Bound]:
    """Reckon for every exclusive unit, by name; ``vacancy`` as in LogCore."""
    leadership = _leadership(state, timing, voters)
    ties = {name: HOLD_BACK_USEC if len(voters) == PAIR and name in voters else NONE for name in state.nodes}
    rest = vacancy + COMMIT_USEC
    proofs = {name: Usec(_proof(state, name, lease) + ties[name] + rest) for name in state.nodes}
    proofs_of_leader = {
        name: Usec(_proof(state, name, lease, leadership=leadership) + ties[name] + rest)
        for name in state.nodes
    }
    found = []
    for unit, row in sorted(state.rows.items()):
        if row.spec is None or not row.spec.is_exclusive:
            continue
        if row.is_left_alone:
            cause = "while the cluster is paused" if row.is_paused else "with Manage=no"
            found.append(_never(unit, f"{cause} it stays down until somebody starts it"))
            continue
        if row.lacks:
            found.append(_never(unit, f"it needs {lack(row, state.tickets)}"))
            continue
        homes = eligible_nodes(row, state.nodes, state.specs)
        if len(homes) < 2:
            found.append(_never(unit, "no other node may run it"))
            continue
        stuck = [name for name in sorted(homes) if not is_survived(state, name, voters)]
        slowest = max(sorted(homes), key=lambda name: proofs[name])
        worst = proofs[slowest]
        if stuck:
            text = f"without {', '.join(stuck)} no majority of voters is left: add a node, or a witness"
            is_unsatisfiable = len(stuck) == len(homes)
            found.append(
                Bound(
                    unit=unit,
                    worst=None if is_unsatisfiable else worst,
                    worst_of_leader=None,
                    slowest=slowest,
                    why_never=text,
                )
            )
        else:
            worst_of_leader = max(proofs_of_leader[name] for name in homes)
            found.append(Bound(unit=unit, worst=worst, worst_of_leader=worst_of_leader, slowest=slowest))
    return found


def _never(unit: UnitName, text: str) -> Bound:
    return Bound(unit=unit, worst=None, worst_of_leader=None, slowest=None, why_never=text)


def _proof(state: ClusterState, node: NodeName, lease: LeaseTiming, *, leadership: Usec = NONE) -> Usec:
    """Say how long the proof takes at most that a node is gone: each of its devices may be waited for.

    A node that is only deaf speaks until the silence has ended its streams, and is missed as much later.
    Until then the leader may give way to a voter that has not missed it yet, and that one counts its lease
    anew. ``leadership`` is the time of an election that has to come first.
    """
    devices = sum(1 for row in state.nodes.values() if node in row.fences)
    missed = 2 * _hearing(state)
    if devices and not state.nodes[node].has_watchdog:
        return Usec(max(leadership, missed) + SILENT_USEC + devices * ANSWER_USEC)
    return max(leadership, Usec(missed + lease.of(state.nodes[node]).takeover))


def _hearing(state: ClusterState) -> Usec:
    return BRISK_HEARING_USEC if any(row.fences for row in state.nodes.values()) else HEARING_USEC


def _leadership(state: ClusterState, timing: Timing, voters: tuple[NodeName, ...]) -> Usec:
    """Say how long it takes at most until another node leads that may go on leading."""
    latest = timing.election_max
    if any(state.nodes[name].role is RequestedRole.WITNESS for name in voters if name in state.nodes):
        latest = Usec(2 * timing.election_max - timing.election_min)  # it lets the others begin
    election = max(_hearing(state) + timing.stream_loss_max, latest)
    return Usec(election + (ELECTIONS - 1) * latest)


def is_survived(state: ClusterState, node: NodeName, voters: tuple[NodeName, ...]) -> bool:
    """Whether the others are a majority of voters without a node, or the last one can break the tie.

    Where no node votes, none is needed.
    """
    left = [name for name in voters if name != node]
    breaks_tie = len(left) == 1 and len(voters) == PAIR and node in state.nodes[left[0]].fences
    return not voters or len(left) >= majority(len(voters)) or breaks_tie
