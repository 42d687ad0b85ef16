# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps the desired state of an address in line with its *owner*: the unit that has it in Address=.

The log knows an owner by its dependencies: it pulls in the address, and the address follows it. An address
is a setting of its owner, so a changed annotation takes effect without a request (docs/safety.md, 7.1).

Invariant 1: an address that a running unit gains is started, beside that unit.
Invariant 2: an address is stopped when its owner is stopped, and when it has lost its owner and no
    annotation connects it with any unit.
Invariant 3: while an address is left alone, only a stop of its owner changes it.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model.adoption import candidates
from synod.model.commands import Desired
from synod.model.rows import NodeRow, Row
from synod.model.spec_index import Edges
from synod.model.transaction import Transaction
from synod.model.unit_state import is_address

OWNER_LEVEL: Final = 2
"""The feature level from which the log records the owner of an address."""


def owner_of(rows: Mapping[UnitName, Row], edges: Edges, address: Row) -> Row | None:
    """Return the unit that an address follows and that pulls it in, by the adopted annotations."""
    users = edges.named_by.get(address.unit, ())
    return next((rows[name] for name in address.followed if name in users), None)


@dataclass(frozen=True, slots=True)
class Addresses:
    """Applies the rule to these parts of the replicated state."""

    rows: Mapping[UnitName, Row]
    nodes: Mapping[NodeName, NodeRow]
    edges: Edges
    transaction: Transaction

    def follow(self, units: Iterable[UnitName]) -> list[UnitName]:
        """Update the addresses that are among ``units`` or that these pull in. Return the changed units."""
        specs = (self.rows[unit].spec for unit in units if unit in self.rows)
        near = (name for spec in specs if spec is not None for name in (spec.unit, *spec.pulled_in))
        found = [self.rows[name] for name in sorted(set(filter(is_address, near))) if name in self.rows]
        changed = [row.unit for row in found if self._update(row)]
        self.transaction.settle()
        return [*changed, *self.transaction.touched]

    def _update(self, row: Row) -> bool:
        """Return whether the row has changed."""
        owner = owner_of(self.rows, self.edges, row)
        if owner is None:
            if row.owner is None or row.is_left_alone or self._is_connected(row):
                return False
            row.owner = None
            self._stop(row)
        elif owner.unit != row.owner:
            return self._attach(row, owner)
        elif row.desired is Desired.STARTED and owner.desired is Desired.STOPPED:
            if owner.revision > row.revision:  # the address may have been started alone since
                self._stop(row)
        else:
            return False
        return True

    def _attach(self, row: Row, owner: Row) -> bool:
        """Record a new owner as soon as either unit is meant to run."""
        runs = owner.desired is not Desired.STOPPED and bool(owner.grants or owner.is_seen_alive)
        if row.desired is not Desired.STARTED:
            if row.is_left_alone or row.is_masked or not runs:
                return False
            self.transaction.set_started([row.unit])
        elif row.owner is not None:
            if row.is_left_alone:
                return False
            for grant in [one for one in row.grants.values() if one.node not in owner.hosts()]:
                row.grants[grant.instance] = replace(grant, is_revoked=True)
        row.owner = owner.unit
        return True

    def _stop(self, row: Row) -> None:
        self.transaction.stop(row.unit)
        row.may_be_pulled_in = True
        # A floating address becomes a pre-existing instance with the loss of its owner's AllowOverlap=. A
        # stop applies only to instances that are older than itself.
        row.found = {node: min(index, row.revision - 1) for node, index in row.found.items()}

    def _is_connected(self, row: Row) -> bool:
        """Whether an address names a unit, or is named by one that some node still has or runs."""
        edges = self.edges
        indexes = edges.named_by, edges.needed_by, edges.followed_by
        users = [self.rows[name] for index in indexes for name in index.get(row.unit, ())]
        is_named = any(one.grants or candidates(one, self.nodes) for one in users)
        return is_named or (row.spec is not None and bool(row.spec.named))
