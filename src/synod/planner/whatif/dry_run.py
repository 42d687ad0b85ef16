# SPDX-License-Identifier: LGPL-2.1-or-later
"""Applies commands to a copy of the state, followed by all plans that the leader would make.

The dry run uses the real state machine and the real planner. It does not model time or failures: every stop
succeeds immediately, and no inhibitor delays a takeover.
"""

from collections.abc import Iterator
from typing import Final

from synod.model.commands import Command, Desired, NodeState, Observation, Observe, Release, StopReason
from synod.model.snapshot import decode_state, encode_state
from synod.model.state import Change, ClusterState
from synod.model.unit_state import UP_STATES
from synod.planner.units.failback import delayed_routes
from synod.planner.units.plan import Decision, as_command, concerned, decide, granted_nodes

ROUNDS_MAX: Final = 100
"""The number of plans after which a dry run is considered not to converge. Few need more than three."""


class DryRun:
    """A converged copy of the cluster's state, from which each trial starts.

    Raises:
        MalformedError: the image is not a result of encode_state().
    """

    def __init__(self, image: bytes) -> None:
        self.state = decode_state(image)
        """The converged state. Do not modify it; use copy()."""
        settle(self.state)
        self._image = encode_state(self.state)

    def copy(self) -> ClusterState:
        """Return a state that may be changed."""
        return decode_state(self._image, known=self.state.specs)


def say(state: ClusterState, command: Command) -> Change:
    """Apply a command as the next entry of the log."""
    return state.apply(command, state.applied + 1)


def settle(state: ClusterState, taken: list[Decision] | None = None) -> bool:
    """Apply plans and their consequences until nothing changes; return whether the state converged.

    The planner's decisions are appended to ``taken``.
    """
    units, state.applications.inhibitors.delays = list(state.rows), ()
    for _ in range(ROUNDS_MAX):
        placed = {unit: granted_nodes(row) for unit, row in state.rows.items() if row.grants}
        decisions = decide(state, units, ripe=delayed_routes(state, placed))
        if taken is not None:
            taken += decisions
        order = as_command(state, decisions)
        changes = [say(state, order)] if order is not None else []
        changes += [say(state, proof) for proof in list(proofs(state))]
        if not changes:
            return True
        units = concerned(state, [unit for change in changes for unit in change.units])
    return False


def proofs(state: ClusterState) -> Iterator[Release | Observe]:
    """Yield the entries that grant holders would propose next.

    These are the releases of instances that have to stop, and the reports that start-first replacements are
    up.
    """
    for row in state.rows.values():
        for grant in row.grants.values():
            holder = state.nodes[grant.node].state
            is_over = grant.is_revoked or row.desired is not Desired.STARTED or holder is NodeState.LEAVING
            if is_over and holder in (NodeState.ONLINE, NodeState.LEAVING):
                yield Release(
                    unit=row.unit, node=grant.node, epoch=grant.epoch, ending=StopReason.STOPPED, was_up=True
                )
            is_starting = grant.relieves is not None and row.observed.get(grant.node) not in UP_STATES
            if is_starting and not is_over and holder is NodeState.ONLINE:
                up = Observation(unit=row.unit, active=UP_STATES[0])
                yield Observe(node=grant.node, observations=(up,))
