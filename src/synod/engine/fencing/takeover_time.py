# SPDX-License-Identifier: LGPL-2.1-or-later
"""The worst-case time from a node's power loss until its units get a start job elsewhere (synodctl bounds).

The bound is computed from the configuration. It excludes the start of the unit and of its requirements.

- There is no takeover if a unit that this unit needs or follows may be lost with the node for good.
- A slow stop adds nothing: a partitioned node is reset by its watchdog, regardless of TimeoutStopSec=.
- Shared data for which a lease is no proof waits for a fence device (data_proof.py).
- A hardware watchdog adds twice its timeout, unless a fence device replaces the watchdog.
- The present recovery inhibitors add their longest delay.
- The loss of the leader adds an election, during which the leases keep aging.
- If the other voters have no quorum without the node, there is no takeover.
- Of two voters with fence devices, the survivor may wait for the other's head start.
- A fence device that works is faster than the bound. ``Bound.by_device`` leaves out the device's own time.
- A child is fenced by a device once gossip suspects it. Gossip has no deadline, so the bound allows for the
  whole lease without a parent. The children of a lost parent attach elsewhere before they can take over.
- An etcd that keeps the log is assumed to have its default timeouts and to keep its majority. Its members
  may run anywhere, so the loss of any node may also be the loss of etcd's leader. A pending write then
  appears after etcd's election, and leases are counted from that time.

The *tolerance* is the other side of the same timing: the longest fault that neither stops a unit nor gets
its node declared lost, reset or fenced. It assumes that machines run and reconnect promptly afterwards.
"""

from collections import Counter
from dataclasses import dataclass, replace
from functools import cache
from typing import Final

from synod.base.batching import PAUSE_USEC_MAX
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.fencing.data_proof import exposed_on, manual_takeover, writers
from synod.engine.fencing.failure_detector import RESET_USEC, SILENT_USEC
from synod.engine.fencing.fence import RETRY_USEC, request_timeout
from synod.engine.fencing.lease import PING_USEC, LeaseTiming, hardware_wait
from synod.engine.fencing.two_node import head_start
from synod.log.protocol.quorum import majority
from synod.log.protocol.timing import Timing
from synod.log.protocol.two_node import PAIR
from synod.log.relay.child import FAILOVER_USEC
from synod.model import data
from synod.model.attributes import inhibit_max_usec
from synod.model.commands import RequestedRole
from synod.model.disk_rules import is_reserved
from synod.model.rows import NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.tickets import lack
from synod.model.unit_recovery import eligible_nodes
from synod.planner.units.takeover import Lacking, eligible_hosts, lost_providers, possible_hosts

HEARTBEAT_TIMEOUT_USEC: Final = Usec(800 * USEC_PER_MSEC)
SHORT_HEARTBEAT_TIMEOUT_USEC: Final = Usec(650 * USEC_PER_MSEC)
"""The heartbeat timeout of a stream, without and with fence devices. A test compares them with net/."""
IDLE_HEARTBEAT_TIMEOUT_USEC: Final = Usec(1525 * USEC_PER_MSEC)
"""That timeout between a parent and a child without a lease."""
RELAY_USEC: Final = Usec(6 * PAUSE_USEC_MAX)
"""What two tiers add: the parents' batches, and the first renewal on a child that had no lease."""
COMMIT_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""The time for the entries between the proof and the start; each is written to a majority of disks."""
NONE: Final = Usec(0)
ELECTIONS: Final = 2
"""The number of consecutive elections that the bound allows for: the first may split the vote."""
SILENCE_USEC: Final = Usec(250 * USEC_PER_MSEC)
"""The silence that is tolerated without any grace: the lateness allowed to a heartbeat, less a redial."""
RECOVERY_USEC: Final = Usec(1000 * USEC_PER_MSEC)
"""The time from the end of an outage to the next renewal: a redial, an election and a confirmation round."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Bound:
    """Microseconds from the power loss of a unit's node to the start job elsewhere; None means never."""

    unit: UnitName
    worst: Usec | None
    """The bound if the lost node was not the leader."""
    worst_of_leader: Usec | None
    """The bound if the lost node was the leader."""
    slowest: NodeName | None
    """The node whose loss has the bound ``worst``."""
    why_never: str = ""
    by_device: Usec | None = None
    """The bound if the lease is the last level and a device answers, apart from that device's own time."""
    data: str = ""
    """What protects the unit's shared data from a node that continues after its lease."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tolerance:
    """The longest faults, in microseconds, that leave a unit running on any node that may run it."""

    pause: Usec
    """The unit's node, or every node, is paused; or the unit's node alone is cut off."""
    outage: Usec | None
    """No node reaches any other. None means that the unit keeps running however long that lasts."""


def tolerances(
    state: ClusterState, lease: LeaseTiming, voters: tuple[NodeName, ...]
) -> dict[UnitName, Tolerance]:
    """Compute the tolerance of each exclusive unit, from the node that tolerates least."""
    fenced = state.nodes_with_device()
    kinds = {name: (row.lease_usec, row.has_watchdog, name in fenced) for name, row in state.nodes.items()}
    found = {}
    for unit, hosts in eligible_hosts(state).items():
        if (spec := state.rows[unit].spec) is not None and spec.is_exclusive:
            distinct = {kinds[name]: name for name in hosts or state.nodes}.values()
            each = [_tolerance_on(state, name, spec, lease, voters, name in fenced) for name in distinct]
            grants = state.rows[unit].grants.values()
            is_anchored = bool(grants) and all(grant.anchor for grant in grants)
            outages = [one.outage for one in each if one.outage is not None and not is_anchored]
            found[unit] = Tolerance(pause=min(one.pause for one in each), outage=min(outages, default=None))
    return found


def _tolerance_on(
    state: ClusterState,
    name: NodeName,
    spec: UnitSpec,
    lease: LeaseTiming,
    voters: tuple[NodeName, ...],
    has_device: bool,
) -> Tolerance:
    node = state.nodes[name]
    timing = lease.of(node)
    silence = Usec(timing.grace(awaits_lease=node.has_watchdog and not has_device) + SILENCE_USEC)
    limits: list[Usec] = []
    if node.has_watchdog or spec.stops_without_quorum:
        limits.append(Usec(timing.stop_at - timing.renew - RECOVERY_USEC))
    if len(voters) <= PAIR and (has_device or node.has_watchdog):
        limits.append(silence)  # a node can then declare another lost without reaching any peer
    outage = None if state.is_paused and not node.has_watchdog else min(limits, default=None)
    return Tolerance(pause=min(silence, Usec(timing.hang - PING_USEC), *limits), outage=outage)


def bounds(
    state: ClusterState,
    timing: Timing,
    lease: LeaseTiming,
    voters: tuple[NodeName, ...],
    vacancy: Usec = NONE,
) -> list[Bound]:
    """Compute the bound of every exclusive unit, sorted by name.

    ``vacancy`` is the time for which an external log may keep a lost leader (``LogCore.vacancy``).
    """
    leadership = _leadership(state, timing, voters)
    pair = voters if len(voters) == PAIR else ()
    rest = vacancy + COMMIT_USEC + (RELAY_USEC if state.mesh else NONE) + inhibited(state)
    rests = {name: rest + _tie(state, name, lease, pair) for name in state.nodes}

    @cache
    def times(election: Usec, unleased: frozenset[NodeName]) -> dict[NodeName, Usec]:
        each = _proofs(state, lease, election, unleased)
        return {name: Usec(proof + rests[name]) for name, proof in each.items()}

    needed = [name for name in sorted(voters or state.mesh) if not is_survived(state, name, voters)]
    hosts, early = possible_hosts(state), _first_uses_of_devices(state, lease)
    lacking, exposed = lost_providers(state, hosts), writers(state)
    found = []
    for unit, row in sorted(state.rows.items()):
        if row.spec is None or not row.spec.is_exclusive:
            continue
        eligible = hosts[unit]
        data = exposed.get(unit, ())
        manual = (manual_takeover(state, one, hosts[one.unit]) for one in data)
        if text := _why_never(state, row, eligible, lacking[unit]) or next(filter(None, manual), ""):
            found.append(Bound(unit=unit, worst=None, worst_of_leader=None, slowest=None, why_never=text))
            continue
        unleased = frozenset(name for one in data for name in exposed_on(state, one, hosts[one.unit]))
        proofs, proofs_of_leader = times(NONE, unleased), times(leadership, unleased)
        stuck = [name for name in needed if name in eligible]
        slowest = max(eligible, key=lambda name: proofs[name])
        worst = proofs[slowest]
        if stuck:
            text = f"if {' or '.join(stuck)} fails, the cluster loses its quorum; add a node or a witness"
            if pair:
                text = (
                    f"a takeover from {' or '.join(stuck)} needs confirm-off; add fence devices or a witness"
                )
            is_unsatisfiable = len(stuck) == len(eligible)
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
            worst_of_leader = max(proofs_of_leader[name] for name in eligible)
            bound = Bound(unit=unit, worst=worst, worst_of_leader=worst_of_leader, slowest=slowest)
            if all(name in early for name in eligible):
                bound = replace(bound, by_device=Usec(max(early[name] + rests[name] for name in eligible)))
            found.append(replace(bound, data=_protection(row, unleased)))
    return found


def _protection(row: Row, unleased: frozenset[NodeName]) -> str:
    if unleased:
        return "its data waits for the fence device"
    return "its disks are reserved" if any(is_reserved(row, name) for name in row.hosts()) else ""


def inhibited(state: ClusterState) -> int:
    """Return the longest time for which the present inhibitors can delay a takeover, in microseconds."""
    table = state.applications.inhibitors
    return table.longest(table.by_id, inhibit_max_usec(state.properties))


def hardware_part(state: ClusterState, bound: Bound) -> Usec:
    """Return the part of a bound for which the leader waits for the slowest node's hardware watchdog."""
    if bound.slowest is None:
        return NONE
    node = state.nodes[bound.slowest]
    has_device = any(node.name in row.fences + row.auxiliary_fences for row in state.nodes.values())
    return hardware_wait(node) if node.has_watchdog or not has_device else NONE


def _why_never(state: ClusterState, row: Row, hosts: list[NodeName], lacking: Lacking) -> str:
    """Return why a unit stays down after the loss of one of its ``hosts``, despite a quorum; else ""."""
    if row.is_left_alone:
        cause = "while the cluster is paused" if row.is_paused else "with Manage=no"
        return f"{cause} it stays down until it is started again"
    if row.lacks:
        return f"it needs {lack(row, state.tickets)}"
    if data.confined_to(row) is not None:
        return f"it stays with its data in {data.whereabouts(row)}"
    if len(hosts) < 2:
        has_others = len(eligible_nodes(row, state.nodes, state.specs)) >= 2
        partners = f" together with {', '.join(row.spec.colocate_with)}" if row.spec and has_others else ""
        return f"no other node may run it{partners}"
    for node in hosts:
        if node in lacking:
            return f"it needs {lacking[node]}, which is not available if {node} fails"
    return ""


def _tie(state: ClusterState, node: NodeName, lease: LeaseTiming, pair: tuple[NodeName, ...]) -> Usec:
    """Return by how much the wait of the surviving voter of a pair can exceed the node's grace."""
    if node not in pair or not all(name in state.nodes for name in pair):
        return NONE
    (survivor,) = (state.nodes[name] for name in pair if name != node)
    graces = {name: lease.of(state.nodes.get(name)).grace(awaits_lease=False) for name in pair}
    return Usec(head_start(state.nodes[node], survivor) + RETRY_USEC + max(graces.values()) - graces[node])


def _first_uses_of_devices(state: ClusterState, lease: LeaseTiming) -> dict[NodeName, int]:
    """Return when each node that has both a watchdog and a device is declared lost, at the latest."""
    fenced = state.nodes_with_device()
    rows = (row for row in state.nodes.values() if row.has_watchdog and row.name in fenced)
    missed = 2 * _heartbeat_timeout(state)
    return {row.name: missed + _wait(state, row, lease) + SILENT_USEC for row in rows}


def _wait(state: ClusterState, node: NodeRow, lease: LeaseTiming) -> Usec:
    """Return the longest time from the end of a node's stream until its device may be used."""
    timing = lease.of(node)
    return timing.lease if state.is_child(node.name) else timing.grace(awaits_lease=False)


def _proofs(
    state: ClusterState, lease: LeaseTiming, leadership: Usec, unleased: frozenset[NodeName]
) -> dict[NodeName, int]:
    """Return the longest time until each node is proved to be off. Each query and device may time out.

    A node that can send but not receive keeps sending until its own heartbeat timeout, so its peers notice
    after two timeouts. Until then the leadership may move to a voter that has not noticed yet, and that
    voter counts the lease again. ``leadership`` is the duration of an election that has to come first.
    The lease of the nodes ``unleased`` is no proof.
    """
    requests = Counter[NodeName]()
    for row in state.nodes.values():
        span = 2 * request_timeout(row) + RESET_USEC
        requests.update(dict.fromkeys(row.fences + row.auxiliary_fences, span))
    missed = 2 * _heartbeat_timeout(state)
    earliest = max(leadership, IDLE_HEARTBEAT_TIMEOUT_USEC + FAILOVER_USEC if state.mesh else NONE)

    def proof(node: NodeRow) -> int:
        timing = lease.of(node)
        if (node.has_watchdog and node.name not in unleased) or node.name not in requests:
            return max(earliest, missed + timing.takeover + hardware_wait(node))
        return max(earliest, missed + _wait(state, node, lease)) + SILENT_USEC + requests[node.name]

    return {name: proof(row) for name, row in state.nodes.items()}


def _heartbeat_timeout(state: ClusterState) -> Usec:
    has_devices = any(row.fences for row in state.nodes.values())
    return SHORT_HEARTBEAT_TIMEOUT_USEC if has_devices else HEARTBEAT_TIMEOUT_USEC


def _leadership(state: ClusterState, timing: Timing, voters: tuple[NodeName, ...]) -> Usec:
    """Return the longest time until there is a new leader that can stay the leader."""
    latest = timing.election_max
    if any(state.nodes[name].role is RequestedRole.WITNESS for name in voters if name in state.nodes):
        latest = Usec(2 * timing.election_max - timing.election_min)  # a witness campaigns last
    election = max(_heartbeat_timeout(state) + timing.stream_loss_max, latest)
    return Usec(election + (ELECTIONS - 1) * latest)


def is_survived(state: ClusterState, node: NodeName, voters: tuple[NodeName, ...]) -> bool:
    """Whether the cluster keeps its quorum when it loses a node.

    That is the case if the other voters are a majority, or if the remaining voter of a pair can fence the
    node. With an external log no node votes, but children need a parent.
    """
    if not voters:
        return state.mesh != (node,)
    left = [name for name in voters if name != node]
    breaks_tie = len(left) == 1 and len(voters) == PAIR and node in state.nodes[left[0]].fences
    return len(left) >= majority(len(voters)) or breaks_tie
