# SPDX-License-Identifier: LGPL-2.1-or-later
"""Whether a node is back, and whether anything waits for the proof that it is off (docs/safety.md, 3.18).

The node that decides (switch_off.py) and the node that runs the device (fence.py) both ask here.
"""

from synod.base.ids import NodeName
from synod.engine.context.view import NodeView
from synod.model.attributes import FENCE_LOST, value_of
from synod.model.commands import NodeState, Proof
from synod.model.node_checks import needs_check
from synod.model.rows import NodeRow, Row
from synod.model.shared_storage import may_write_late, storage_of
from synod.model.state import ClusterState
from synod.model.tickets import rows_of
from synod.model.transaction import is_meant_to_run
from synod.model.unit_recovery import eligible_nodes


def fencers_of(state: ClusterState, target: NodeName) -> list[NodeName]:
    """List the other online nodes that have a fence device for the target, sorted by name."""
    return sorted(
        name
        for name, row in state.nodes.items()
        if target in row.fences + row.auxiliary_fences and name != target and row.state is NodeState.ONLINE
    )


def is_back(view: NodeView, row: NodeRow) -> bool:
    """Whether a node is in contact, and that is a sign of life: it is no copy, and its PID 1 answers."""
    return (row.name == view.me or view.is_in_contact(row.name)) and not (row.has_copy or row.is_hung)


def is_device_needed(view: NodeView, row: NodeRow) -> bool:
    """Whether a device's proof for a missing node would free something, or is always demanded."""
    state, name = view.state, row.name
    if row.is_proved_off or row.state in (NodeState.UNATTENDED, NodeState.LEFT):
        return False
    if row.state is NodeState.ONLINE and view.is_in_contact(name):
        return False  # an unresponsive node decides itself whether to yield (unresponsive.py)
    if name in view.grant_holders and (row.has_copy or _holds_back(state, name)):
        return True
    if _holds_manual_ticket(state, name) and fencers_of(state, name):
        return True
    if value_of(state.properties, FENCE_LOST) == "always" and row.state is not NodeState.LEAVING:
        is_absent = row.newcomer != row.hardware and not view.is_reachable(name)
        if is_absent and fencers_of(state, name):
            return True
    return blocks_a_start(view, name)


def awaits_power_off(state: ClusterState, row: NodeRow) -> str:
    """Return why something would wait for a node after the expiry of its lease, as a clause; else ""."""
    reach = state.reach(row, Proof.LEASE)
    paused = "it may be a paused virtual machine" if row.is_virtual else "no hardware watchdog resets it"
    for kept in (state.rows[unit] for unit in reach.kept):
        if not row.has_copy and _only_waits_for(state, kept, row.name):  # a copy waits for every grant
            continue
        if may_write_late(kept, row):
            return f"{paused}, and {kept.unit} writes to {storage_of(kept, row.name)}"
        return f"{kept.unit} runs without a lease"
    locks = (claim.request.name for claim in reach.kept_locks)
    return next((f"{paused}, and its kernel has the lock {name}" for name in locks), "")


def blocks_a_start(view: NodeView, name: NodeName) -> bool:
    """Whether a unit that should run conflicts with a per-node unit that may still run on the node.

    The expiry of a lease does not stop a per-node unit, but a fence device does.
    """
    for unit, others in view.state.edges.conflicts.items():
        row = view.row(unit)
        is_left = name in row.observed and not row.is_wanted and not row.has_ended_on(name)
        if is_left and any(view.row(other).is_wanted for other in others):
            return True
    return False


def _holds_manual_ticket(state: ClusterState, name: NodeName) -> bool:
    """Whether a node may run a per-node unit of a ticket that never expires, which then cannot move."""
    used = (ticket for ticket, one in state.tickets.items() if name in one.users and not one.expiry_usec)
    return any(row.is_per_node for ticket in used for row in rows_of(ticket, state.rows))


def _holds_back(state: ClusterState, name: NodeName) -> bool:
    """Whether a node has an enforced lock, or an instance whose end another node waits for."""
    if name in state.applications.locks.enforced:
        return True
    rows = (row for row in state.rows.values() if row.grant_on(name) is not None or name in row.found)
    return not all(_only_waits_for(state, row, name) for row in rows)


def _only_waits_for(state: ClusterState, row: Row, name: NodeName) -> bool:
    """Whether a unit is to keep running on a node, and would wait for that node if it were fenced.

    A role does not count, because another node may become eligible only after the loss. Nor does a
    condition on a check of the nodes.
    """
    spec = row.spec
    if spec is None or spec.needs_score or name not in row.staying_on or name in row.start_locks:
        return False
    providers = filter(None, map(state.rows.get, spec.needed))
    is_stopping = any(grant.is_revoked for one in providers for grant in one.grants.values())
    if is_stopping or not is_meant_to_run(state.rows, row):
        return False
    group = (row, *filter(None, map(state.rows.get, spec.colocate_with)))
    settled = (one for one in group if one.spec is None or not needs_check(one.spec, state.edges))
    return any(set(eligible_nodes(one, state.nodes, state.specs)) <= {name} for one in settled)
