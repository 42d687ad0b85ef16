# SPDX-License-Identifier: LGPL-2.1-or-later
"""How far each kind of proof about a lost node reaches (docs/safety.md, section 1).

===========================================  =================================================
Proof                                        What outlives it
===========================================  =================================================
A device or an administrator: it is off.     nothing
The lease, after a boot of the same machine  nothing
The lease                                    see ``grants.outlives_lease`` and shared_storage.py
sbd                                          on a guest, all that writes to shared storage
SCSI reservations                            on a guest, all that writes to a network directory
===========================================  =================================================

A node is fenced only by a proof that nothing outlives. Any other proof ends what it reaches, and leaves the
node lost. Such a node may return as the same incarnation, and then continues with what it has kept.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from synod.base.ids import UnitName
from synod.model.commands import SCSI_DISK, Proof
from synod.model.grants import outlives_lease
from synod.model.locks import Claim, LockTable
from synod.model.rows import NodeRow, Row
from synod.model.shared_storage import guards_late_writes, may_write_late


@dataclass(frozen=True, slots=True, kw_only=True)
class Reach:
    """A node's instances of exclusive units and its enforced locks, divided by a proof."""

    ended: tuple[UnitName, ...] = ()
    """Only those with a grant. A pre-existing instance may need no lease, and waits for the fencing."""
    kept: tuple[UnitName, ...] = ()
    ended_locks: tuple[Claim, ...] = ()
    kept_locks: tuple[Claim, ...] = ()

    @property
    def is_partial(self) -> bool:
        """Whether the node stays lost."""
        return bool(self.kept or self.kept_locks)

    @property
    def is_futile(self) -> bool:
        """Whether the proof would change nothing."""
        return self.is_partial and not (self.ended or self.ended_locks)


def reach_of(
    rows: Mapping[UnitName, Row], locks: LockTable, node: NodeRow, proof: Proof, disk: str
) -> Reach:
    """Divide what a node holds. ``disk`` is as in ``Fenced``."""
    is_lease = proof is Proof.LEASE
    is_final = node.newcomer == node.hardware or not (is_lease or disk)
    is_scsi = disk == SCSI_DISK

    def outlives(row: Row) -> bool:
        return outlives_lease(row, node) if is_lease else may_write_late(row, node, are_disks_fenced=is_scsi)

    held = [row for row in rows.values() if row.grant_on(node.name) is not None or node.name in row.found]
    held = [row for row in held if not row.is_per_node]
    kept = {row.unit: None for row in held if not is_final and outlives(row)}
    claims = [claim for _, claim in sorted(locks.claims_of(node.name).items()) if claim.is_enforced]
    guards = [
        one for one in claims if not is_final and guards_late_writes(one, node, are_disks_fenced=is_scsi)
    ]
    return Reach(
        ended=tuple(row.unit for row in held if row.unit not in kept and row.grant_on(node.name)),
        kept=tuple(kept),
        ended_locks=tuple(claim for claim in claims if claim not in guards),
        kept_locks=tuple(guards),
    )
