# SPDX-License-Identifier: LGPL-2.1-or-later
"""I9: a unit does not stay on a node that a unit of its ColocateWith= has left (docs/safety.md, 5.8).

The check reads the committed entries. It covers a pair from the moment at which both units have a grant on
the same node, because a new annotation alone moves no unit. By I2, a unit runs only under its grant.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from simtest.checks.base import Checker
from simtest.checks.grants import GrantChecker
from simtest.core.violation import ViolationError
from synod.base.ids import Epoch, NodeName, UnitName
from synod.engine.protocol.effects import Effect
from synod.model.commands import Desired
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from synod.sim.machine.machine import Machine


@dataclass(frozen=True, slots=True)
class _Pair:
    """A grant of a follower, and a unit that it names."""

    follower: UnitName
    node: NodeName
    epoch: Epoch
    partner: UnitName


class ColocationChecker(Checker):
    """I9. It must be called after the GrantChecker, whose state it reads."""

    def __init__(self, grants: GrantChecker) -> None:
        self._grants = grants
        self._applied = 0
        self._pairs: dict[_Pair, tuple[UnitSpec | None, UnitSpec | None]] = {}
        """The pairs that have been together, with their annotations at that time."""

    def stepped(self, machine: Machine, effects: tuple[Effect, ...]) -> None:
        """Require that no entry places a single instance elsewhere and leaves its followers behind."""
        state = self._grants.state
        if state.applied == self._applied:
            return
        self._applied, rows = state.applied, state.rows
        known, self._pairs = self._pairs, {}
        for partner, followers in state.edges.followed_by.items():
            for name in followers if partner in rows else ():
                specs = rows[name].spec, rows[partner].spec
                for grant in rows[name].grants.values():
                    pair = _Pair(name, grant.node, grant.epoch, partner)
                    is_together = rows[partner].grant_on(grant.node) is not None
                    if not grant.is_revoked and (is_together or known.get(pair) == specs):
                        self._pairs[pair] = specs
        for pair, _, row in self._apart():
            if row.grants and row.spec is not None and row.spec.instances == 1:
                text = f"{pair.follower} stays on {pair.node} although {pair.partner} has moved"
                raise ViolationError(f"I9 colocation: {text}")

    def _apart(self) -> Iterator[tuple[_Pair, Row, Row]]:
        rows = self._grants.state.rows
        for pair in self._pairs:
            if rows[pair.partner].grant_on(pair.node) is None and pair.node not in rows[pair.partner].found:
                yield pair, rows[pair.follower], rows[pair.partner]

    def left_behind(self) -> Iterator[str]:
        """Describe the followers whose partner has ended on their node. An idle cluster has none."""
        for pair, follower, row in self._apart():
            is_needed = follower.spec is not None and pair.partner in follower.spec.needed
            is_stopped_with_it = is_needed and row.desired is Desired.STOPPED
            if follower.is_due and not (follower.is_left_alone or row.is_done or is_stopped_with_it):
                yield f"{pair.follower} stays on {pair.node} without {pair.partner}"
