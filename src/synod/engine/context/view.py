# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state that all components of a node can read: identity, clock, replicated state and local units.

Every field has one owner, and no other component writes it. The owner of a value changes it with a ``set_``
method. The owner of a table keeps the table, and passes a read-only reference to a ``share_`` method once.
tests/test_ownership.py checks that only one module calls each of these methods.

Components act through ``NodeView.outbox``, ``NodeView.jobs`` and ``NodeView.timers``.
"""

from collections.abc import Callable, Collection, Container, Hashable, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any, Final

from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.usec import Usec
from synod.engine.context.defects import Defects
from synod.engine.context.job_tracker import JobTracker
from synod.engine.context.lease_state import LeaseState
from synod.engine.context.outbox import Outbox
from synod.engine.context.row_index import RowIndex, ValueT
from synod.engine.context.timers import Action, Timers
from synod.engine.protocol.messages import NodeRoute
from synod.model.commands import NodeState, Origin, RequestedRole
from synod.model.levels import OLDEST_LEVEL, SUPPORTED_LEVEL, level_of, upgrade_hint
from synod.model.locks import LockRequest
from synod.model.rows import Grant, Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.transaction import stopping_cause
from synod.model.unit_state import LocalUnit, bound_of, hold_of, mirror_of, pending_of

NO_UNIT: Final = UnitName("")
"""The unit name in an alarm that is about a node."""
EPOCH_NONE: Final = Epoch(0)
"""The epoch of a per-node unit (Instances=all), which needs no grant."""


@lru_cache(maxsize=4096)  # each reconciliation asks for several helper units that were never loaded
def _unobserved(unit: UnitName) -> LocalUnit:
    return LocalUnit(unit=unit)


class NodeView:
    """One node's knowledge of itself and of the cluster."""

    def __init__(
        self,
        *,
        me: NodeName,
        boot: str,
        agent: int,
        is_booting: bool,
        has_log: bool = True,
        stops: tuple[UnitName, ...] = (),
        origin: Origin | None = None,
        level: int = SUPPORTED_LEVEL,
    ) -> None:
        """``agent`` increases with every agent start; ``stops`` are an earlier agent's stop marks."""
        self.me: Final = me
        self.boot = boot
        """This node's incarnation. A node that was fenced returns as a new incarnation."""
        self.origin: Final = origin or Origin()
        self.agent: Final = agent
        self.level: Final = level
        """The feature level that this agent supports."""
        self.outbox: Final = Outbox(me)
        self.jobs: Final = JobTracker(self.outbox, stops, lambda: self.now, self.observed)
        self.timers: Final = Timers()
        self.defects: Final = Defects(me, self.outbox, self.timers, lambda: self.now)
        self._unit_tables: Final[list[dict[UnitName, Any]]] = []
        self.now = Usec(0)
        self.state = ClusterState()
        self._indexes: Final[list[RowIndex[Any]]] = []
        self._own_testers: tuple[object, dict[str, list[UnitName]]] = None, {}
        """A value of ``specs``, with its units by the attributes that they name."""
        self.row_changes = self._row_count = 0
        """``row_changes`` grows whenever the state may have gained or lost a row."""
        self.node_changes = 0
        """Grows whenever the row of a node may have changed."""
        self._fencers: Final[dict[NodeName, None]] = {}
        """The other online nodes that have a fence device for this node."""
        self.has_log = has_log
        """Whether this node belongs to a cluster, so that a log will deliver the state."""
        self.is_leading = False
        """Whether this node is the leader of a log that has not been closed."""
        self._is_pair = self.has_partner = self.is_alone = self.keeps_grants = False
        self.is_booting = is_booting
        self.specs: Mapping[UnitName, UnitSpec] = {}
        """This node's own annotations, adopted or not."""
        self.errors: Mapping[UnitName, str] = {}
        """The units that an error in their files keeps from starting here (docs/safety.md, 7.10)."""
        self.triggers: Mapping[UnitName, tuple[UnitName, ...]] = {}
        """See ``SpecsLoaded``."""
        self.is_rescuing = False
        """Whether the shutdown ends in rescue or emergency mode, which spares some units, such as mounts."""
        self.are_units_read = False
        """Whether the annotations and units were read from PID 1, which reports changes from then on."""
        self._observed: Final[dict[UnitName, LocalUnit]] = {}
        self._live: Final[dict[UnitName, None]] = {}
        self._live_exclusive: Final[dict[UnitName, None]] = {}
        """The live units that are annotated here and exclusive."""
        self._stopping: Final[dict[UnitName, None]] = {}
        self.observed_units: Final[Mapping[UnitName, LocalUnit]] = self._observed
        self.live_units: Final[Mapping[UnitName, None]] = self._live
        """The observed units that are not down, or still have processes."""
        self.stopping_units: Final[Mapping[UnitName, None]] = self._stopping
        """The observed units that have a stop job."""

        # The setters and share methods below describe these fields and name their owners.
        self.is_registered = self.is_announcing_watchdog = self.is_agent_ending = self.is_child = False
        self.lease_state, self.is_lease_fresh = LeaseState.NONE, False
        self.may_announce_watchdog = True
        self.is_watchdog_running: bool | None = None
        self.awaits_unfencing = self.is_state_doubtful = False
        self.is_self_fencing = self.is_shutting_down = self.is_leaving = self.is_quorum_ending = False
        self.ends_with_lease = self.is_yielding = self.is_lagging = False
        self.usable_until: int | None = None
        self.connected: Mapping[NodeName, None] = {}
        self.detours: Mapping[NodeName, Mapping[NodeName, None]] = {}
        self.parent: NodeName | None = None
        self.children: Mapping[NodeName, object] = {}
        self.relayed: Mapping[NodeName, NodeRoute] = {}
        self.grant_holders: Mapping[NodeName, int] = {}
        self.stop_failed: Mapping[UnitName, None] = {}
        self.enforced_locks: Mapping[int, LockRequest] = {}
        self.overdue: Mapping[UnitName, Usec] = {}
        self.awaiting_turn: Mapping[UnitName, None] = {}
        self.ended: Mapping[UnitName, None] = {}
        self.inert: Mapping[UnitName, None] = {}
        self.unproven: Mapping[UnitName, Usec] = {}
        self.failing_mounts: Mapping[UnitName, None] = {}
        self.frozen_units: Final[dict[UnitName, None]] = {}
        """The units and parts that were last observed with ``is_inert``."""
        self.anchored: Mapping[UnitName, Epoch] = {}
        self.ticket_deadlines: Mapping[UnitName, object] = {}
        self.unleased: Mapping[UnitName, None] = {}
        self.lapsed: Mapping[UnitName, None] = {}
        self.open_gates: Mapping[UnitName, Epoch] = {}
        self.may_be_stopped: Callable[[UnitName], bool] = lambda _: False
        self.past_gate: Mapping[UnitName, object] = {}
        self.releasing_claims: Mapping[UnitName, None] = {}
        self._overridden: Mapping[UnitName, Sequence[tuple[UnitName, int]]] = {}
        self.claimed: Mapping[UnitName, None] = {}
        self.independent: Mapping[UnitName, None] = {}

    # Owned by Node

    def set_time(self, now: Usec) -> None:
        """Set the monotonic time of the current step."""
        self.now = now

    def set_state(self, state: ClusterState, changed: Collection[NodeName] | None = None) -> None:
        """Set the replicated state after a snapshot, or after an entry that has changed these nodes."""
        self.state = state
        self.row_changes += changed is None or len(state.rows) != self._row_count  # no entry does both
        self._row_count = len(state.rows)
        self.node_changes += changed is None or bool(changed)
        for name in [*self._fencers, *state.nodes] if changed is None else changed:
            row = state.nodes.get(name)
            if row and self.me in row.fences and name != self.me and row.state is NodeState.ONLINE:
                self._fencers[name] = None
            else:
                self._fencers.pop(name, None)

    def set_rows_changed(self, units: Collection[UnitName]) -> None:
        """Tell the indexes which rows an entry or a snapshot has changed, or may concern."""
        removed = [unit for unit in units if unit not in self.state.rows]
        for index in self._indexes if units else ():
            index.note(units)
            for unit in removed:
                index.discard(unit)
        self._sort_live(filter(self._live.__contains__, units))

    def _sort_live(self, units: Iterable[UnitName]) -> None:
        for unit in units:
            if unit in self._live and unit in self.specs and self.is_exclusive(unit):
                self._live_exclusive[unit] = None
            else:
                self._live_exclusive.pop(unit, None)

    def set_has_log(self) -> None:
        """Record that the log has delivered an entry or a snapshot."""
        self.has_log = True

    def set_leading(self, *, is_leading: bool) -> None:
        """Record whether this node is the leader."""
        self.is_leading = is_leading

    def set_booted(self) -> None:
        """Record that the machine has finished booting."""
        self.is_booting = False

    def set_specs(self, specs: Mapping[UnitName, UnitSpec], errors: Mapping[UnitName, str]) -> None:
        """Replace this node's annotations, and the errors in them."""
        self.specs, self.errors = specs, errors
        self._sort_live(self._live)

    def set_triggers(self, triggers: Mapping[UnitName, tuple[UnitName, ...]]) -> None:
        """Replace the timers, sockets and paths that activate each unit."""
        self.triggers = triggers

    def set_units_read(self) -> None:
        """Record that the state of every annotated unit has been observed."""
        self.are_units_read = True

    def set_observed(self, unit: LocalUnit) -> None:
        """Record the state of a unit as PID 1 reported it."""
        self._observed[unit.unit] = unit
        if unit.is_still:
            self._live.pop(unit.unit, None)
        else:
            self._live[unit.unit] = None
        self._sort_live((unit.unit,))
        if unit.is_inert:
            self.frozen_units[unit.unit] = None
        else:
            self.frozen_units.pop(unit.unit, None)
        if unit.job == "stop":
            self._stopping[unit.unit] = None
        else:
            self._stopping.pop(unit.unit, None)

    def discard(self, unit: UnitName) -> None:
        """Drop what is known of a forgotten template instance."""
        for name in (unit, hold_of(unit), pending_of(unit), mirror_of(unit), bound_of(unit)):
            if self.observed(name).is_gone:
                self._observed.pop(name, None)
                for table in self._unit_tables:
                    table.pop(name, None)

    # Owned by fencing/watchdog.py

    def set_incarnation(self, boot: str) -> None:
        """Continue as a new incarnation after this node was fenced."""
        self.boot = boot

    def set_lease_state(self, state: LeaseState) -> None:
        """Record whether the lease lets exclusive units start, or requires them to stop."""
        self.lease_state = state

    def set_lease_fresh(self, *, is_fresh: bool) -> None:
        """Record whether the lease was renewed in time, whether or not the watchdog covers it."""
        self.is_lease_fresh = is_fresh

    def set_keeps_grants(self, *, keeps_grants: bool) -> None:
        """Record whether this node has a partner, and the end of its lease would end none of its grants."""
        self.keeps_grants = keeps_grants

    def set_watchdog_running(self, *, is_running: bool) -> None:
        """Record whether the watchdog's process runs. The field is None until the host has checked that."""
        self.is_watchdog_running = is_running

    def set_may_announce_watchdog(self, *, is_safe: bool) -> None:
        """Record whether the watchdog covers the lease, or no exclusive unit runs here.

        Only then may this node announce a watchdog in the log.
        """
        self.may_announce_watchdog = is_safe

    # Owned by node.py

    def set_awaits_unfencing(self, *, is_pending: bool) -> None:
        """Record whether exclusive units must wait before their first start (docs/safety.md, 3.20)."""
        self.awaits_unfencing = is_pending

    # Owned by fencing/stop_failure.py

    def set_self_fencing(self, *, is_self_fencing: bool) -> None:
        """Record whether the watchdog must reset this machine because a unit cannot be stopped."""
        self.is_self_fencing = is_self_fencing

    def share_stop_failed(self, units: Mapping[UnitName, None]) -> None:
        """Publish the units that recently kept running after a stop job; their next stop is delayed."""
        self.stop_failed = units

    # Owned by fencing/two_node.py

    def set_pair(self, *, is_pair: bool) -> None:
        """Record whether the log has two voters, and is not about to get a third."""
        self._is_pair = is_pair

    def set_partner(self, *, has_partner: bool, is_alone: bool) -> None:
        """Record whether the cluster is two machines that may vote, and if so, whether it has no quorum."""
        self.has_partner, self.is_alone = has_partner, is_alone

    # Owned by fencing/unresponsive.py

    def set_yielding(self, *, is_yielding: bool) -> None:
        """Record whether this node must stay lost, because its PID 1 does not answer."""
        self.is_yielding = is_yielding

    # Owned by cluster/log_adapter.py

    def set_lag(self, *, is_lagging: bool, usable_until: int | None) -> None:
        """Record whether this node lags, and the last epoch that its reports cannot end; None for all."""
        self.is_lagging, self.usable_until = is_lagging, usable_until

    # Owned by cluster/replica.py

    def set_state_doubtful(self, *, is_doubtful: bool) -> None:
        """Record whether other nodes may have applied an entry that this node has left out."""
        self.is_state_doubtful = is_doubtful

    # Owned by fencing/anchors.py

    def share_anchored(self, units: Mapping[UnitName, Epoch]) -> None:
        """Publish the exclusive units that need neither the lease nor the watchdog, with their epochs."""
        self.anchored = units

    # Owned by fencing/forced_stop.py

    def share_inert(self, units: Mapping[UnitName, None]) -> None:
        """Keep a reference to the units that have not stopped for the lease, and need no reset."""
        self.inert = units

    def share_unproven(self, units: Mapping[UnitName, Usec]) -> None:
        """Keep a reference to the active units that have not passed a check, and when each is late."""
        self.unproven = units

    def share_failing_mounts(self, units: Mapping[UnitName, None]) -> None:
        """Keep a reference to the mounts, or their owners, whose I/O check gets errors."""
        self.failing_mounts = units

    def share_forced_stops(
        self,
        awaiting_turn: Mapping[UnitName, None],
        overdue: Mapping[UnitName, Usec],
        ended: Mapping[UnitName, None],
    ) -> None:
        """Publish the units that get no stop job yet, are being killed, and have ended ahead of PID 1."""
        self.awaiting_turn, self.overdue, self.ended = awaiting_turn, overdue, ended

    # The next two methods belong to deadman.py and agent_stop.py in sites/

    def share_ticket_units(
        self,
        deadlines: Mapping[UnitName, object],
        unleased: Mapping[UnitName, None],
        lapsed: Mapping[UnitName, None],
    ) -> None:
        """Publish the units for which ticket leases arm the watchdog, prevent a start, or require a stop."""
        self.ticket_deadlines, self.unleased, self.lapsed = deadlines, unleased, lapsed

    def set_agent_ending(self) -> None:
        """Record that no agent will renew this node's ticket leases, because synod.service is stopping."""
        self.is_agent_ending = True

    # Owned by engine/locks.py

    def share_enforced_locks(self, requests: Mapping[int, LockRequest]) -> None:
        """Publish the enforced locks that local programs were given, and have not closed."""
        self.enforced_locks = requests

    # Owned by cluster/departure.py and its parts

    def set_rescuing(self) -> None:
        """Record that the shutdown ends in rescue or emergency mode."""
        self.is_rescuing = True

    def set_shutting_down(self) -> None:
        """Record that the machine is shutting down."""
        self.is_shutting_down = True

    def set_ends_with_lease(self) -> None:
        """Record that the shutdown may leave a resource in use, so that the watchdog must limit its end."""
        self.ends_with_lease = True

    def set_leaving(self, *, is_leaving: bool) -> None:
        """Record whether ``synodctl leave`` is in progress, during which no unit starts here."""
        self.is_leaving = is_leaving

    def set_quorum_ending(self, *, is_ending: bool) -> None:
        """Record whether announced departures leave the online voters without a majority."""
        self.is_quorum_ending = is_ending

    # Owned by cluster/peers.py

    def share_peers(
        self, connected: Mapping[NodeName, None], detours: Mapping[NodeName, Mapping[NodeName, None]]
    ) -> None:
        """Publish the peers of MESH streams and, for each disconnected node, the peers that relay to it."""
        self.connected, self.detours = connected, detours
        self.outbox.share_connected(connected)

    # The next four methods belong to topology.py, attachment.py, children.py and routes.py in tiers/

    def set_child(self, *, is_child: bool) -> None:
        """Record whether this node needs a parent, by the newest mesh that it knows."""
        self.is_child = is_child

    def set_parent(self, parent: NodeName | None) -> None:
        """Record the parent to which this node is attached."""
        self.parent = parent

    def share_children(self, children: Mapping[NodeName, object]) -> None:
        """Publish the children that are attached to this node."""
        self.children = children

    def share_relayed(self, routes: Mapping[NodeName, NodeRoute]) -> None:
        """Publish the nodes that are reached through the tiers: children, and on a child all others."""
        self.relayed = routes

    # Owned by fencing/lease_need.py

    def share_grant_holders(self, counts: Mapping[NodeName, int]) -> None:
        """Publish the nodes for which ``ClusterState.may_run_exclusive()`` is true."""
        self.grant_holders = counts

    # Owned by the parts of units/reporter.py

    def set_registered(self, *, is_registered: bool) -> None:
        """Record whether this agent's registration was applied. Until then the log is being replayed."""
        self.is_registered = is_registered

    def set_announcing_watchdog(self, *, is_announcing: bool) -> None:
        """Record whether an entry that announces this node's watchdog is proposed and not yet applied."""
        self.is_announcing_watchdog = is_announcing

    def share_releasing_claims(self, units: Mapping[UnitName, None]) -> None:
        """Publish the per-node units with Conflicts= whose end is reported but not yet committed."""
        self.releasing_claims = units

    # The next three methods belong to units/gates.py, units/per_node.py and jobs/cancel.py, respectively

    def share_open_gates(self, gates: Mapping[UnitName, Epoch]) -> None:
        """Publish the units whose gate is open, each with the epoch of its grant."""
        self.open_gates = gates

    def share_overridden(self, units: Mapping[UnitName, Sequence[tuple[UnitName, int]]]) -> None:
        """Publish the per-node instances that an administrator started while the log kept them stopped.

        Each unit maps to the stops that kept it down at that time, as (stopped unit, log index) pairs.
        """
        self._overridden = units

    def share_past_gate(self, units: Mapping[UnitName, object]) -> None:
        """Publish the units whose start job has passed the gate but has not begun."""
        self.past_gate = units

    # Owned by jobs/intents.py

    def share_intents(self, may_be_stopped: Callable[[UnitName], bool]) -> None:
        """Publish whether a user may have stopped a unit here, and the log does not record that yet."""
        self.may_be_stopped = may_be_stopped

    # Owned by floating/controller.py

    def share_floating(self, claimed: Mapping[UnitName, None], independent: Mapping[UnitName, None]) -> None:
        """Publish the floating units that this node claims, and the units that need no current state now."""
        self.claimed, self.independent = claimed, independent

    # This node

    @property
    def is_member(self) -> bool:
        """Whether the log lists this node as a member."""
        return self.me in self.state.nodes

    @property
    def is_witness(self) -> bool:
        """Whether this node votes and runs no units."""
        row = self.state.nodes.get(self.me)
        return row is not None and row.role is RequestedRole.WITNESS

    @property
    def is_satellite(self) -> bool:
        """Whether this node joined as a satellite, which never votes."""
        row = self.state.nodes.get(self.me)
        return row is not None and row.role is RequestedRole.SATELLITE

    @property
    def is_current(self) -> bool:
        """Whether the replay is over and the log lists this incarnation as online or leaving.

        Only then are this node's grants valid. Other modules call the state *current* in that case.
        """
        row = self.state.nodes.get(self.me)
        return (
            self.is_registered
            and row is not None
            and row.boot == self.boot
            and row.state in (NodeState.ONLINE, NodeState.LEAVING)
        )

    @property
    def may_open_gates(self) -> bool:
        """Whether the lease lets the gates of exclusive units open."""
        return self.lease_state is LeaseState.VALID

    @property
    def is_lease_expiring(self) -> bool:
        """Whether the lease was not renewed in time."""
        return self.lease_state is LeaseState.EXPIRING or self.lease_state is LeaseState.EXPIRING_MUST_STOP

    @property
    def must_stop_exclusive(self) -> bool:
        """Whether the exclusive units without an anchor must stop: a takeover or a reset may follow."""
        return self.lease_state is LeaseState.EXPIRING_MUST_STOP

    @property
    def relies_on_device(self) -> bool:
        """Whether another online node has a fence device for this node, and that replaces the watchdog.

        It does with FenceProof=device, and while the watchdog's process does not run. It also does with two
        voters, which have no quorum, and so no leases, from the loss of either until its fencing
        (docs/safety.md, 3.4).
        """
        if not self._fencers:
            return False
        return self._is_pair or self.is_watchdog_running is False or self.state.demands_device

    @property
    def is_lease_useless(self) -> bool:
        """Whether the end of this node's lease would lead to no takeover, even if the node wanted that.

        Either it relies on a fence device, or the quorum is about to end as planned, or the cluster is
        paused (docs/safety.md, 3.4, 3.9 and 4.8).
        """
        return self.is_quorum_ending or self.state.is_paused or self.relies_on_device

    @property
    def may_withdraw_watchdog(self) -> bool:
        """Whether this node should run its exclusive units without a watchdog, once the log records that.

        Each of two machines needs it only to give its units up while the other still answers
        (docs/safety.md, 3.19). Every step asks this.
        """
        if self.is_self_fencing:
            return False
        return self.is_lease_useless or (self.has_partner and not self.is_yielding)

    @property
    def is_departure_committed(self) -> bool:
        """Whether the log records that this node is leaving, so that it receives no new grants."""
        row = self.state.nodes.get(self.me)
        return row is None or row.state is NodeState.LEAVING

    @property
    def can_classify_stops(self) -> bool:
        """Whether this node knows enough to find the cause of a stop job and the unit's dependents.

        Always true without a log, because there is no cluster state to wait for.
        """
        return not self.has_log or (self.is_current and self.are_units_read)

    @property
    def awaits_upgrade(self) -> bool:
        """Whether the cluster's level is too low to start or move units (docs/safety.md, 7.5)."""
        return self.state.level < OLDEST_LEVEL

    def level_obstacle(self, value: object) -> str:
        """Return why a command or an annotation may not enter the log before an upgrade, or ""."""
        return "" if self.state.level >= self.level else upgrade_hint(self.state, level_of(value))

    # Peers

    @property
    def routes(self) -> list[tuple[NodeName, NodeName]]:
        """All (relay, destination) pairs; a connected peer is its own relay."""
        detours = [(relay, node) for node, relays in self.detours.items() for relay in relays]
        return [*((peer, peer) for peer in self.connected), *detours]

    def lags(self, node: NodeName) -> bool:
        """Whether a node does not keep up with the log. The log of this node may lack its own report."""
        row = self.state.nodes.get(node)
        return (row is not None and row.is_lagging) or (node == self.me and self.is_lagging)

    def is_reachable(self, node: NodeName) -> bool:
        """Whether a node is this node, is in contact, or can be reached through a relay."""
        return node == self.me or self.is_in_contact(node) or node in self.detours

    def is_in_contact(self, node: NodeName) -> bool:
        """Whether another node is reached in the normal way: by a MESH stream, or through the tiers."""
        return node in self.connected or node in self.relayed

    def needs_lease(self, node: NodeName) -> bool:
        """Whether the leader expects a node to renew its lease (docs/safety.md, 3.11)."""
        return not self.state.is_child(node) or node in self.grant_holders

    # Units in the log

    def row(self, unit: UnitName) -> Row:
        """Return the unit's row, or an empty row if the log has none."""
        return self.state.rows.get(unit) or Row(unit=unit)

    def add_index(self, value_of: Callable[[Row], ValueT]) -> RowIndex[ValueT]:
        """Return a new index of the rows, which follows all later entries. Call this before the first."""
        index = RowIndex(self.row, value_of)
        self._indexes.append(index)
        return index

    def testers_of(self, attributes: Iterable[str]) -> dict[UnitName, None]:
        """Return the units whose adopted or local annotation depends on any of these attributes, sorted."""
        found: list[UnitName] = []
        for name in attributes:
            found += (*self.state.edges.tested_by.get(name, ()), *self._index_own_testers().get(name, ()))
        return dict.fromkeys(sorted(found))

    def _index_own_testers(self) -> dict[str, list[UnitName]]:
        if self._own_testers[0] is not self.specs:
            self._own_testers = self.specs, {}
            for unit, spec in self.specs.items():
                for name in spec.attributes:
                    self._own_testers[1].setdefault(name, []).append(unit)
        return self._own_testers[1]

    def spec(self, unit: UnitName) -> UnitSpec | None:
        """Return the effective annotation: the adopted annotation if there is any, else this node's."""
        row = self.state.rows.get(unit)
        return (row.spec if row else None) or self.specs.get(unit)

    def is_exclusive(self, unit: UnitName) -> bool:
        """Whether the effective annotation or this node's annotation makes the unit exclusive."""
        own, spec = self.specs.get(unit), self.spec(unit)
        return (spec is not None and spec.is_exclusive) or (own is not None and own.is_exclusive)

    def is_floating(self, unit: UnitName) -> bool:
        """Whether the effective annotation has AllowOverlap=yes."""
        spec = self.spec(unit)
        return spec is not None and spec.is_floating

    def is_placed(self, unit: UnitName) -> bool:
        """Whether the cluster chooses the unit's nodes, so that a user's stop concerns the whole cluster."""
        own, spec = self.specs.get(unit), self.spec(unit)
        return (spec is not None and spec.is_placed) or (own is not None and own.is_exclusive)

    def may_act_on(self, unit: UnitName) -> bool:
        """Whether the state is current, or the unit may start without that (docs/safety.md, 11.5)."""
        return self.is_current or unit in self.independent

    def tickets_of(self, unit: UnitName) -> tuple[str, ...]:
        """Return the tickets of the adopted and of this node's annotation, with duplicates."""
        own, row = self.specs.get(unit), self.state.rows.get(unit)
        return (row.spec.tickets if row and row.spec else ()) + (own.tickets if own else ())

    def shared_tickets_of(self, unit: UnitName) -> list[str]:
        """List those of them that the ticket registry decides, in the order of Ticket=."""
        names, known = dict.fromkeys(self.tickets_of(unit)), self.state.tickets
        return [name for name in names if name in known and known[name].is_shared]

    def wait_for_sites(self, unit: UnitName) -> str:
        """Describe the sites for which an unconfirmed ticket of the unit waits; "" if it has none."""
        table = self.state.sites
        return table.wait_for_sites(self.tickets_of(unit)) if table.unconfirmed else ""

    @property
    def has_outdated_files(self) -> bool:
        """Whether this node has yet to install files that were distributed while it was absent."""
        row = self.state.nodes.get(self.me)
        return row is not None and self.state.files.has_missed(self.me, row.since)

    def is_spec_committed(self, unit: UnitName) -> bool:
        """Whether the log has this node's current annotation of the unit, which may lower Instances=."""
        own, text = self.specs.get(unit), self.row(unit).reports.get(self.me, "")
        return own is None or self.state.specs.is_same(text, own)

    def grant(self, unit: UnitName) -> Grant | None:
        """Return the grant that this incarnation of the node holds for the unit."""
        return self.row(unit).grant_on(self.me) if self.is_current else None

    def overrides(self) -> list[tuple[UnitName, UnitName, int]]:
        """List the stops that stopped_with() ignores: the unit, the cause and its revision."""
        return [(unit, *stop) for unit, stops in self._overridden.items() for stop in stops]

    def stopped_with(self, unit: UnitName) -> UnitName | None:
        """Return a unit whose stop keeps this unit down, unless the local instance was started since."""
        return stopping_cause(self.state.rows, unit, self._overridden.get(unit, ()))

    def must_stop_for_lease(self, unit: UnitName) -> bool:
        """Whether the unit must stop because the lease is expiring.

        That is the case if other nodes may take over the unit, or if it has OnQuorumLoss=stop and the
        cluster is not paused. The first case excepts only the anchored units, so the
        result is then also true for a per-node unit, which the lease does not stop. An overdue unit must
        stop even after a renewal. The end of a ticket lease stops units of both kinds.
        """
        if unit in self.overdue or unit in self.lapsed:
            return True
        if not self.is_lease_expiring:
            return False
        if self.must_stop_exclusive and unit not in self.anchored:
            return True
        spec = self.spec(unit)
        return spec is not None and spec.stops_without_quorum and not self.state.is_paused

    # Units on this node

    def unit_table(self) -> dict[UnitName, Any]:
        """Return a new table by unit, which drops the entry of a forgotten template instance by itself."""
        table: dict[UnitName, Any] = {}
        self._unit_tables.append(table)
        return table

    def wake(self, owner: object, unit: UnitName, at: Usec | None) -> None:
        """Queue a unit at a time, in place of the last time that ``owner`` has given for it."""
        self.timers.set((owner, unit), at, lambda: self.outbox.enqueue([unit]))

    def after(self, key: Hashable, span: int, action: Action | None = None) -> None:
        """Set a timer for ``span`` microseconds from now, unless the key has one already."""
        if self.timers.at(key) is None:
            self.timers.set(key, Usec(self.now + span), action)

    def observed(self, unit: UnitName) -> LocalUnit:
        """Return the unit as PID 1 last reported it."""
        return self._observed.get(unit) or _unobserved(unit)

    def owners_of(self, unit: UnitName) -> list[UnitName]:
        """List the units of which this one is a part, or else the unit itself."""
        observed = () if unit in self.specs else self._observed.values()
        return [seen.unit for seen in observed if any(one.unit == unit for one in seen.parts)] or [unit]

    def is_ready(self, unit: UnitName) -> bool:
        """Whether a unit is up for others: it runs here, and has passed its health check."""
        return self.observed(unit).is_up and unit not in self.unproven

    def is_check_late(self, unit: UnitName) -> bool:
        """Whether an instance is late with its first check, while another is up. It may never pass."""
        return unit in self.unproven and self.now >= self.unproven[unit] and self.row(unit).is_seen_up

    def may_be_starting(self, unit: UnitName) -> bool:
        """Whether a unit that was observed to be down may be starting by now."""
        return unit in self.open_gates or self.jobs.is_stale(unit) or self.jobs.is_being_started(unit)

    def is_without_hold(self, unit: UnitName) -> bool:
        """Whether the unit is up and its hold is down. The agent starts a hold only at an open gate."""
        return self.observed(unit).is_up and self.observed(hold_of(unit)).is_down

    def may_run_exclusive(self, ignored: Container[UnitName] = ()) -> bool:
        """Whether an exclusive unit that is annotated here, or the holder of an enforced lock, may run.

        This is evaluated in every step.
        """
        if self.enforced_locks:
            return True
        is_live = any(unit not in ignored for unit in self._live_exclusive)
        return is_live or self._has_exclusive(self.jobs.stale, ignored)

    def _has_exclusive(self, units: Iterable[UnitName], ignored: Container[UnitName]) -> bool:
        return any(unit not in ignored and unit in self.specs and self.is_exclusive(unit) for unit in units)
