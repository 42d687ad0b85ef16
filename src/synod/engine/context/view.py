# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the parts of a node share: who it is, what it knows, and the effects that pile up during one step."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.engine.protocol.effects import (
    Effect,
    MarkStop,
    RefreshUnit,
    RemoveGrant,
    Report,
    RunJob,
    Send,
    UnmarkStop,
)
from synod.engine.protocol.messages import (
    Barrier,
    BarrierDone,
    Direct,
    Passable,
    Relay,
    RemoteJob,
    RemoteJobDone,
)
from synod.log.protocol.messages import AppendEntries
from synod.model.commands import NodeState, RequestedRole
from synod.model.rows import Grant, Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.transaction import holder
from synod.model.unit_state import LocalUnit, hold_of

NO_UNIT: Final = UnitName("")
"""Of alarms that are about a node."""
EPOCH_NONE: Final = Epoch(0)
"""Epoch of a unit that needs no grant (Instances=all)."""


@dataclass(frozen=True, slots=True)
class Claims:
    """What the log does not know of this node's instances; the first two: of those with rivals."""

    pending: dict[UnitName, None] = field(default_factory=dict)
    """Starts that wait for nothing else."""
    releasing: dict[UnitName, None] = field(default_factory=dict)
    """Ends that were reported, with no answer so far."""
    overridden: dict[UnitName, list[tuple[UnitName, int]]] = field(default_factory=dict)
    """Those that somebody has started while the log held them, with the items of Row.held then."""
    requested_stops: dict[UnitName, None] = field(default_factory=dict)
    """Those that go down for the log's own word, until their stop job has ended."""


class NodeView:
    """The facts of one node, and the tray for its effects."""

    def __init__(
        self,
        *,
        me: NodeName,
        boot: str,
        agent: int,
        is_booting: bool,
        has_log: bool = True,
        stops: tuple[UnitName, ...] = (),
    ) -> None:
        self.me: Final = me
        self.boot = boot
        """This node's incarnation; a node that was fenced becomes a new one."""
        self.agent: Final = agent
        self.state, self.observed_units = ClusterState(), dict[UnitName, LocalUnit]()
        self.live_units, self.stopping_units = dict[UnitName, None](), dict[UnitName, None]()
        """Those of them of which something runs, and those that have a stop job."""
        self.specs: dict[UnitName, UnitSpec] = {}
        """This node's own annotations, adopted or not."""
        self.connected: dict[NodeName, None] = {}
        self.detours: dict[NodeName, dict[NodeName, None]] = {}
        """Nodes to which there is no stream, with the peers that have one to them."""
        self.is_booting, self.is_shutting_down = is_booting, False
        self.is_registered = False
        """Whether the log has this agent's own entry: from then on the state is not a replay of the past."""
        self.are_units_read = False
        """Whether PID 1 was asked for this node's annotations and units, since when it reports changes."""
        self.has_log = has_log
        """Whether there is a cluster whose state will come out of the log."""
        self.may_open = False
        """Whether gates of exclusive units may open: the lease is fresh, its fuse burns."""
        self.is_cut_off = self.must_yield = False
        """Whether the lease is running out, and whether exclusive units have to stop: the fuse as well."""
        self.is_protected = True
        """Whether no exclusive unit runs here, or the fuse burns: only then may one be promised."""
        self.is_announcing_watchdog = False
        """Whether the word that this node has a fuse is on its way into the log."""
        self.is_watchdog_armed = False
        """Whether the fuse burns, or is being lit: without renewals this machine is reset."""
        self.is_self_fencing = False
        """Whether this machine is to be reset by its fuse, for something that only a reset ends."""
        self.claims: Final = Claims()
        self.stop_failed: dict[UnitName, None] = {}
        """Units that ran on after a stop job lately: another one waits for a while."""
        self.is_leaving = False
        """``synodctl leave`` was said: nothing is started here any more."""
        self.now, self.work_queue = Usec(0), dict[UnitName, None]()
        self.open_gates: dict[UnitName, Epoch] = {}
        """Units whose gate is open, under which grant."""
        self.past_gate: dict[UnitName, None] = {}
        """Units whose start has passed its gate and has yet to begin."""
        self._stale: dict[UnitName, int] = {}
        """Units whose gate was closed, or that were in doubt, with the look that is awaited."""
        self._outbox: list[Effect] = []
        self._notices: dict[NodeName, int] = {}
        """Where on the tray the mere news of a commit lies, for each peer."""
        self._refreshes = self._jobs = 0
        self._starts, self._automatic, self._stops = (dict[int, UnitName]() for _ in range(3))
        self._stop_marks: dict[UnitName, Usec] = dict.fromkeys(stops, Usec(0))
        """Units whose stop is the cluster's own doing, and nobody's wish; since when, the oldest first."""

    # Effects

    def put(self, effect: Effect) -> None:
        """Add an effect of this step."""
        self._outbox.append(effect)

    def replicate(self, peer: NodeName, message: AppendEntries, *, is_notice: bool) -> None:
        """Send entries; they take the place of the mere news of a commit, which they carry as well."""
        place = self._notices.pop(peer, len(self._outbox))
        self._outbox[place : place + 1] = [Send(peer=peer, message=message)]
        if is_notice:
            self._notices[peer] = place

    def take(self) -> tuple[Effect, ...]:
        """Empty the tray."""
        effects, self._outbox, self._notices = tuple(self._outbox), [], {}
        return effects

    def run(self, verb: str, unit: UnitName, *, is_ordered: bool = False) -> int:
        """Ask for a job and return its number; an ordered one is somebody's command (synodctl restart)."""
        self._jobs += 1
        if verb != "stop":
            self._starts[self._jobs] = unit
        if verb != "stop" and not is_ordered:
            self._automatic[self._jobs] = unit
        self.put(RunJob(job=self._jobs, verb=verb, unit=unit))
        return self._jobs

    def stop(self, unit: UnitName) -> int:
        """Ask for a stop job of an annotated unit that is nobody's wish, and return its number."""
        if unit not in self._stop_marks:
            self._stop_marks[unit] = self.now
            self.put(MarkStop(unit=unit))
            self.enqueue([unit])
        job = self.run("stop", unit)
        self._stops[job] = unit
        return job

    def job_done(self, job: int) -> None:
        """Note that a job ended."""
        self._starts.pop(job, None)
        self._automatic.pop(job, None)
        unit = self._stops.pop(job, None)
        if unit is not None:
            self.unmark_if_stopped(self.observed(unit))

    def is_automatic_start(self, job: int) -> bool:
        """Whether a job that has not ended may start a unit, and is nobody's command."""
        return job in self._automatic

    def is_stop(self, job: int) -> bool:
        """Whether a job that has not ended is a stop of an annotated unit."""
        return job in self._stops

    def unmark_if_stopped(self, unit: LocalUnit) -> bool:
        """Return whether the last stop job that this node's agents asked for has just ended."""
        name = unit.unit
        is_over = not unit.is_unclear and unit.job != "stop"
        if not is_over or name not in self._stop_marks or name in self._stops.values():
            return False
        del self._stop_marks[name]
        self.put(UnmarkStop(unit=name))
        return True

    def is_own_stop(self, unit: UnitName) -> bool:
        """Whether a unit's stop job is this node's own, or that of its agent before this one."""
        return unit in self._stop_marks

    @property
    def stopping_since(self) -> Usec | None:
        """When the oldest of those was asked for; 0 for one of an earlier agent, None without any."""
        return next(iter(self._stop_marks.values()), None)

    def report(self, message_id: MessageId, priority: int, text: str, unit: UnitName | None = None) -> None:
        """Write a journal record."""
        self.put(Report(message_id=message_id, priority=priority, text=text, unit=unit))

    def send(self, peer: NodeName, message: Direct) -> None:
        """Send directly, or through another node when there is no stream but the message must arrive."""
        if peer in self.connected or not isinstance(
            message, Barrier | BarrierDone | RemoteJob | RemoteJobDone
        ):
            self.put(Send(peer=peer, message=message))
            return
        for helper in sorted(self.connected):
            self.send_via(helper, peer, message)

    def send_via(self, helper: NodeName, peer: NodeName, message: Passable) -> None:
        """Send by one of the ``ways``."""
        is_direct = helper == peer
        self.put(
            Send(
                peer=helper,
                message=message if is_direct else Relay(source=self.me, target=peer, message=message),
            )
        )

    # Facts

    @property
    def routes(self) -> list[tuple[NodeName, NodeName]]:
        """List who passes a message on, and to whom; a peer with a stream takes its own."""
        detours = [(helper, node) for node, helpers in self.detours.items() for helper in helpers]
        return [*((peer, peer) for peer in self.connected), *detours]

    def is_reachable(self, node: NodeName) -> bool:
        """Whether a node can be reached, by whichever way."""
        return node == self.me or node in self.connected or node in self.detours

    def close_gate(self, unit: UnitName) -> None:
        """Close the gate of a unit.

        A start that has passed it shows in whatever is read of the unit from now on: PID 1 looks at the
        conditions and changes the state at once.
        """
        self.put(RemoveGrant(unit=unit))
        self.invalidate(unit)

    def invalidate(self, unit: UnitName) -> None:
        """Have a unit read anew: what is known of it may be older than this step."""
        self._refreshes += 1
        self._stale[unit] = self._refreshes
        self.put(RefreshUnit(refresh_id=self._refreshes, unit=unit))

    def set_observed(self, unit: LocalUnit) -> None:
        """Take what PID 1 says of a unit."""
        self.observed_units[unit.unit] = unit
        if unit.is_still:
            self.live_units.pop(unit.unit, None)
        else:
            self.live_units[unit.unit] = None
        if unit.job == "stop":
            self.stopping_units[unit.unit] = None
        else:
            self.stopping_units.pop(unit.unit, None)

    def refreshed(self, refresh_id: int) -> None:
        """Note that a unit was read since it came into doubt, unless it has come into doubt again."""
        for unit in [unit for unit, number in self._stale.items() if number == refresh_id]:
            del self._stale[unit]
            self.enqueue([unit])

    def is_stale(self, unit: UnitName) -> bool:
        """Whether a start may have passed the gate, or a new one be there, that has not shown yet."""
        return unit in self._stale

    @property
    def may_run_exclusive(self) -> bool:
        """Whether something may run of an exclusive unit that is annotated here; asked in every step."""
        return self._has_exclusive(self.live_units) or self._has_exclusive(self._stale)

    def _has_exclusive(self, units: Iterable[UnitName]) -> bool:
        return any(unit in self.specs and self.is_exclusive(unit) for unit in units)

    @property
    def has_stale(self) -> bool:
        """Whether any unit is in doubt."""
        return bool(self._stale)

    def may_be_starting(self, unit: UnitName) -> bool:
        """Whether a unit that is seen to be down may be on its way up."""
        return unit in self.open_gates or self.is_stale(unit) or self.is_being_started(unit)

    def is_being_started(self, unit: UnitName) -> bool:
        """Whether this node has asked for a start of the unit that has not ended."""
        return unit in self._starts.values()

    def is_started_automatically(self, unit: UnitName) -> bool:
        """Whether such a start is nobody's command, so that it pulls nothing in."""
        return unit in self._automatic.values()

    def is_being_stopped(self, unit: UnitName) -> bool:
        """Whether this node has asked for a stop of the unit that has not ended."""
        return unit in self._stops.values()

    def enqueue(self, units: Iterable[UnitName]) -> None:
        """Note units that have to be looked at before this step ends."""
        for unit in units:
            self.work_queue[unit] = None

    @property
    def is_member(self) -> bool:
        """Whether the log says that this node belongs to the cluster."""
        return self.me in self.state.nodes

    @property
    def is_witness(self) -> bool:
        """Whether this node votes and runs no units."""
        row = self.state.nodes.get(self.me)
        return row is not None and row.role is RequestedRole.WITNESS

    @property
    def is_current(self) -> bool:
        """Whether the state is of today and knows this incarnation, so that this node's grants count."""
        row = self.state.nodes.get(self.me)
        return (
            self.is_registered
            and row is not None
            and row.boot == self.boot
            and row.state in (NodeState.ONLINE, NodeState.LEAVING)
        )

    @property
    def is_fenceable(self) -> bool:
        """Whether a fence device for this node takes the place of its fuse; asked in every step."""
        if self.is_self_fencing:
            return False
        for name, row in self.state.nodes.items():
            if row.fences and self.me in row.fences and name != self.me and row.state is NodeState.ONLINE:
                return True
        return False

    @property
    def is_departure_committed(self) -> bool:
        """Whether the log knows that this node is about to go, so that it gives it nothing any more."""
        row = self.state.nodes.get(self.me)
        return row is None or row.state is NodeState.LEAVING

    @property
    def can_classify_stops(self) -> bool:
        """Whether a stop can be told from a wish now, and its dependents are known.

        A node without a log has no cluster to know.
        """
        return not self.has_log or (self.is_current and self.are_units_read)

    def row(self, unit: UnitName) -> Row:
        """Return the unit's row, or an empty one."""
        return self.state.rows.get(unit) or Row(unit=unit)

    def spec(self, unit: UnitName) -> UnitSpec | None:
        """Return the annotation that counts: the adopted one, else this node's own."""
        return self.row(unit).spec or self.specs.get(unit)

    def stopped_with(self, unit: UnitName) -> UnitName | None:
        """Name a unit with which one went down, unless somebody has started this node's instance since."""
        return holder(self.state.rows, unit, self.claims.overridden.get(unit, ()))

    def must_stop_for_lease(self, unit: UnitName) -> bool:
        """Whether a unit has to stop for want of the quorum: others may take it over, or it says so."""
        if self.must_yield or not self.is_cut_off:
            return self.must_yield
        spec = self.spec(unit)
        return spec is not None and spec.stops_without_quorum

    def is_exclusive(self, unit: UnitName) -> bool:
        """Whether a unit is so by the annotation that counts, or by this node's own."""
        own, spec = self.specs.get(unit), self.spec(unit)
        return (spec is not None and spec.is_exclusive) or (own is not None and own.is_exclusive)

    def grant(self, unit: UnitName) -> Grant | None:
        """Return this node's grant of its present incarnation."""
        return self.row(unit).grant_on(self.me) if self.is_current else None

    def observed(self, unit: UnitName) -> LocalUnit:
        """Return the unit as PID 1 last reported it."""
        return self.observed_units.get(unit) or LocalUnit(unit=unit)

    def is_spec_committed(self, unit: UnitName) -> bool:
        """Whether the log has this node's annotation of a unit, which may allow fewer copies than before."""
        own, text = self.specs.get(unit), self.row(unit).reports.get(self.me, "")
        return own is None or self.state.specs.is_same(text, own)

    def is_without_hold(self, unit: UnitName) -> bool:
        """Whether a unit has come up when its gate was closed already: its hold waits for the gate."""
        return self.observed(unit).is_up and self.observed(hold_of(unit)).is_down
