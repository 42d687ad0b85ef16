# SPDX-License-Identifier: LGPL-2.1-or-later
"""Anchors the grants of units that no other node could take over, so that these units need no lease.

The expiry of a lease does not end a grant that the log lists as *anchored*. The holder *relies* on an anchor
when it lets the unit run without its lease and its watchdog. The rule is in docs/safety.md, 3.22.

Invariants:

1. This node relies on an anchor only after it has applied its own entry that set it. Every removal that it
   has proposed before names an older index, and is void from then on.
2. It proposes a removal only after it has ceased to rely on the anchor, also in the saved state, and only
   while the lease and a required watchdog cover the unit.
3. Without a fresh lease it ceases to rely on an anchor only if the grant has ended.

Which grants should be anchored is a matter of availability. No proof depends on it.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals, Settled
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.model.adoption import differing, is_missed
from synod.model.anchors import AnchorGrants
from synod.model.commands import Observe
from synod.model.data import confined_to
from synod.model.rows import Grant, Row
from synod.model.saved_state import SavedExclusiveRun, anchors_in
from synod.model.spec import UnitSpec
from synod.model.state import Change, ClusterState
from synod.model.unit_recovery import eligible_nodes
from synod.model.unit_state import DOWN_STATES

REPORT_USEC: Final = Usec(USEC_PER_SEC)
"""How long the anchors of units that are down wait for the report of their start, which can set them."""


class _Held(NamedTuple):
    """All that the choice of the anchors reads from the row of a unit that this node holds."""

    grant: Grant
    spec: UnitSpec | None
    host_count: int
    has_start_lock: bool


def _count_hosts(state: ClusterState, row: Row, holder: NodeName) -> int:
    """Count the nodes that could run a unit after the loss of its holder, and the holder.

    That loss may change an attribute in Where=, or let the cluster adopt another node's annotation.
    """
    if (with_data := confined_to(row)) is not None and not differing(row, state.nodes, state.specs):
        return len({holder, *with_data})
    hosts = {holder, *differing(row, state.nodes, state.specs)}
    hosts.update(name for name in row.missed_by if name in state.nodes and is_missed(row, state.nodes[name]))
    if row.spec is not None and row.spec.where:
        return len(hosts.union(row.spec.nodes or row.reports))
    return len(hosts.union(eligible_nodes(row, state.nodes, state.specs)))


def _held(state: ClusterState, row: Row, node: NodeName) -> _Held | None:
    grant = row.grant_on(node)
    if grant is None:
        return None
    return _Held(grant, row.spec, _count_hosts(state, row, node), row.start_locks.get(node) == grant.epoch)


def _choose(state: ClusterState, held: Mapping[UnitName, _Held]) -> set[UnitName]:
    """Return those of a node's units that no other node could take over, and whose end nothing awaits."""
    edges = state.edges
    bound = {unit for unit, one in held.items() if one.host_count == 1}
    for unit in (queue := list(bound)):
        followers = [name for name in edges.followed_by.get(unit, ()) if name in held and name not in bound]
        bound.update(followers)
        queue += followers
    chosen = {
        unit
        for unit, (_, spec, host_count, has_start_lock) in held.items()
        if spec is not None
        and (unit in bound or host_count <= (spec.instances or 0))
        and not (spec.stops_without_quorum or spec.tickets or spec.absent_tickets)
        and not (has_start_lock or unit in edges.conflicts)
    }
    # A unit must not outlast a unit that stops for the lease or on another node, and that stops it too.
    leaving = [unit for unit in chosen if not chosen.issuperset(_providers(state, unit))]
    for unit in leaving:
        if unit in chosen:
            chosen.remove(unit)
            for index in (edges.needed_by, edges.stopped_with, edges.followed_by):
                leaving += index.get(unit, ())
    return chosen


def _providers(state: ClusterState, unit: UnitName) -> list[UnitName]:
    """List the units whose stop or move stops a unit, and waits for that. No floating unit waits."""
    spec = state.rows[unit].spec
    assert spec is not None
    heads = [name for name in spec.colocate_with if name in state.rows and not state.rows[name].is_per_node]
    names = (*spec.needed, *spec.requires_any, *spec.part_of, *state.edges.bound_to.get(unit, ()), *heads)
    rows = filter(None, map(state.rows.get, names))
    return [row.unit for row in rows if not (row.is_done or row.is_floating)]


class Anchors:
    """Owns ``view.anchored``."""

    def __init__(self, view: NodeView, proposals: Proposals, saved: SavedStates) -> None:
        self._view = view
        self._proposals = proposals
        self._saved = saved
        self._anchored: Final[dict[UnitName, Epoch]] = anchors_in(saved.runs)
        view.share_anchored(self._anchored)
        self._held = view.add_index(lambda row: _held(view.state, row, view.me))
        self._unawaited = view.add_index(lambda row: row.is_done or row.is_floating)
        self._inputs: tuple[int, int, bool] | None = None
        """What the next two lists were computed from; None if they are outdated."""
        self._to_set: list[UnitName] = []
        self._to_remove: list[UnitName] = []
        self._is_proposing = False

    def note(self, units: Iterable[UnitName]) -> None:
        """Cease to rely on the anchors of grants that have ended. An epoch is the index of the grant."""
        view = self._view
        for unit in filter(self._anchored.__contains__, units) if self._anchored else ():
            epoch, grant = self._anchored[unit], view.row(unit).grant_on(view.me)
            if epoch <= view.state.applied and (grant is None or grant.epoch != epoch):
                self._rely(unit, EPOCH_NONE)

    def reconcile(self) -> None:
        """Compare the anchors with the units that should have one. Call this before the watchdog."""
        view = self._view
        if not (view.is_current and view.is_lease_fresh) or view.state.level < AnchorGrants.LEVEL:
            return
        # A unit has its time to stop before a reset only if it depends on the lease.
        expects_reset = view.is_self_fencing or any(one.path for one in view.enforced_locks.values())
        held, _ = self._held.read(), self._unawaited.read()
        inputs = self._held.changes, self._unawaited.changes, expects_reset
        if inputs == self._inputs:
            return
        self._inputs, units = inputs, {unit: one for unit, one in sorted(held.items()) if one is not None}
        chosen = set[UnitName]() if expects_reset else _choose(view.state, units)
        for unit in [unit for unit in self._anchored if unit not in chosen]:
            self._rely(unit, EPOCH_NONE)
        was_due = bool(self._to_set) and view.timers.at(self) is None
        self._to_set = [unit for unit in units if unit in chosen and unit not in self._anchored]
        self._to_remove = [unit for unit, one in units.items() if one.grant.anchor and unit not in chosen]
        states = {view.row(unit).observed.get(view.me, "inactive") for unit in self._to_set}
        if states and states.issubset(DOWN_STATES) and not was_due:
            view.after(self, REPORT_USEC)
        else:
            view.timers.set(self, None)

    @property
    def _may_propose(self) -> bool:
        view = self._view
        return not (self._is_proposing or self._inputs is None or view.state.successor) and view.is_current

    def propose(self) -> None:
        """Propose the differences. Call this after the watchdog, which must cover a removal."""
        view = self._view
        if not (self._to_remove or self._to_set) or not self._may_propose:
            return
        if self._to_remove and view.may_open_gates:
            self._is_proposing = True
            units = tuple(self._to_remove)
            removal = AnchorGrants(node=view.me, units=units, removes_until=view.state.applied)
            self._proposals.put(removal, partial(self._settled, ()))
        elif view.timers.at(self) is None and (units := self._take_new()):
            self._proposals.put(AnchorGrants(node=view.me, units=units), partial(self._settled, units))

    def add_to(self, report: Observe, settled: Settled) -> tuple[Observe, Settled]:
        """Let a report set the new anchors. The caller must propose the result."""
        if not (units := self._take_new()):
            return report, settled

        def both(change: Change | None) -> None:
            self._settled(units, change)
            settled(change)

        return replace(report, anchors=units), both

    def _take_new(self) -> tuple[UnitName, ...]:
        """Return the units whose anchors may be proposed now, and count them as proposed."""
        if not (self._to_set and self._may_propose and self._view.is_lease_fresh):
            return ()
        units, self._to_set, self._is_proposing = tuple(self._to_set), [], True
        self._view.timers.set(self, None)
        return units

    def _settled(self, units: tuple[UnitName, ...], change: Change | None) -> None:
        """Rely on the anchors that the last applied entry has set for these units."""
        self._is_proposing, self._inputs = False, None
        for unit in units if change is not None and not change.refusal else ():
            if (grant := self._view.grant(unit)) is not None and grant.anchor == self._view.state.applied:
                self._rely(unit, grant.epoch)

    def _rely(self, unit: UnitName, epoch: Epoch) -> None:
        """Rely on the anchor of the grant with this epoch, or with EPOCH_NONE on no anchor."""
        record = self._saved.run(unit)
        if epoch:
            self._anchored[unit] = epoch
        else:
            del self._anchored[unit]
        if isinstance(record, SavedExclusiveRun):
            self._saved.save(unit, replace(record, anchored_epoch=epoch))
        elif epoch:
            self._saved.save(
                unit,
                SavedExclusiveRun(
                    handled_revision=record.handled_revision,
                    stopped_by=record.stopped_by,
                    is_start_pending=record.is_start_pending,
                    anchored_epoch=epoch,
                ),
            )
        self._view.outbox.enqueue([unit])
