# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a node could still write to shared storage after a takeover (docs/safety.md, 3.5).

A lease and a watchdog count on the node's clock. A virtual machine can be paused for any time, and then
completes the writes that it had begun, even if it is reset a moment later. So does a physical machine whose
kernel hangs, unless a hardware watchdog resets it. On such a node, a proof that rests on the clock ends only
what cannot reach the data of a successor.
"""

from synod.base.ids import NodeName
from synod.model.data import shared_path
from synod.model.disk_rules import is_reserved
from synod.model.locks import Claim
from synod.model.rows import NodeRow, Row
from synod.model.unit_state import may_have_disk


def storage_of(row: Row, node: NodeName) -> str:
    """Name the shared storage that a unit's instance writes to, and that would not reject it; else ""."""
    if shared_path(row) or is_reserved(row, node):
        return shared_path(row)
    disk = row.disks.get(node)
    if disk is None or disk.storage is None:  # in doubt, a mount has data
        return "" if not may_have_disk(row.unit) else disk.path if disk and disk.path else "its file system"
    # Only a node that has the device sees that it is a replica.
    is_replica = disk.is_missing and any(one.storage == "" for one in row.disks.values())
    return "" if is_replica else disk.storage


def may_write_late(row: Row, node: NodeRow, *, are_disks_fenced: bool = False) -> bool:
    """Whether a unit's instance could damage its successor's data after its node has stood still."""
    storage = storage_of(row, node.name) if node.may_continue_late else ""
    return bool(storage) and not (are_disks_fenced and storage.startswith("/dev/"))


def guards_late_writes(claim: Claim, node: NodeRow, *, are_disks_fenced: bool = False) -> bool:
    """Whether a lock must outlast a pause of its node. The kernel holds a bound lock for a GFS2."""
    is_bound = claim.is_enforced and bool(claim.request.path)
    return is_bound and node.may_continue_late and not are_disks_fenced
