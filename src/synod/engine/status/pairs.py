# SPDX-License-Identifier: LGPL-2.1-or-later
"""What each fault does to the exclusive units of two machines: the table that begins synod-quorum(7).

The table decides nothing. ``synodctl join`` prints a row, and ``make faults-pair`` plays all of them.
It holds for the default settings. A fault of the idle node alone stops no unit, so it has no column.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final

from synod.engine.cluster.voters import can_fence_each_other
from synod.log.protocol.two_node import PAIR
from synod.model.commands import NodeState, RequestedRole
from synod.model.state import ClusterState


class Fault(Enum):
    """A column of the table. The value describes the fault."""

    POWER = "The active node loses power"
    LINK = "The active node loses its network"
    SPLIT = "The two nodes lose only each other"
    OUTAGE = "The whole network fails for a while"
    REBOOT = "The active node shuts down in order"
    BLACKOUT = "All lose power, and one node boots late"


class Outcome(Enum):
    """A cell of the table. The value says what happens to the units."""

    KEEP = "the units keep running"
    FENCE = "the units keep running, and the idle node is fenced"
    MOVE = "the units move to the other node"
    MANUAL = "the units are down until you run synodctl confirm-off"
    STOP = "the units stop, and start again when the network is back"
    WAIT = "the units start when both nodes are back"
    START = "the units start without the late node"


@dataclass(frozen=True, slots=True)
class Setup:
    """A row of the table: what the administrator has, and the outcome of each fault."""

    title: str
    outcomes: Mapping[Fault, Outcome]


def _setup(title: str, cells: str) -> Setup:
    """Return a row; ``cells`` names the outcomes in the order of Fault."""
    return Setup(title, {fault: Outcome[cell] for fault, cell in zip(Fault, cells.split(), strict=True)})


PLAIN: Final = _setup("two machines", "MANUAL KEEP KEEP KEEP MOVE WAIT")
DEVICES: Final = _setup("with devices", "MOVE MOVE FENCE KEEP MOVE WAIT")
DISK: Final = _setup("with a disk", "MOVE FENCE FENCE FENCE MOVE WAIT")
WITNESS: Final = _setup("with a witness", "MOVE MOVE KEEP STOP MOVE START")
TABLE: Final = (PLAIN, DEVICES, DISK, WITNESS)


def setup_of(state: ClusterState, *, watches_disk: bool = False) -> Setup | None:
    """Return the row that applies to a cluster; None unless two nodes run units, with at most a witness.

    ``watches_disk`` says that synod-fence-disk.service runs here. The log does not know a device's kind.
    """
    members = [row for row in state.nodes.values() if row.state is not NodeState.LEFT]
    workers = [row for row in members if row.role is not RequestedRole.WITNESS]
    if len(workers) != PAIR or len(members) > PAIR + 1:
        return None
    if not all(row.voting_role.may_administer for row in workers):
        return None  # a satellite never votes, so it cannot continue alone
    if len(members) > PAIR:
        return WITNESS
    if not can_fence_each_other(workers):
        return PLAIN
    return DISK if watches_disk else DEVICES


def describe(setup: Setup) -> list[str]:
    """Return a row as lines for a terminal."""
    lines = [f"  {fault.value}: {outcome.value}." for fault, outcome in setup.outcomes.items()]
    advice = "For a takeover without an administrator, add fence devices, a shared disk or a witness."
    return [
        f"The row '{setup.title}' in synod-quorum(7) applies to this cluster:",
        *lines,
        "  A fault of the idle node stops no unit.",
        "  A unit with data on a node's own disk never moves, and needs no network.",
        *([advice] if Outcome.MANUAL in setup.outcomes.values() else []),
    ]
