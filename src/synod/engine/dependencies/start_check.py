# SPDX-License-Identifier: LGPL-2.1-or-later
"""Verdicts: may a unit start now, and if not, what is it waiting for or why will it never.

The same words answer a waiting gate, ``synodctl why`` and the status line of a waiter.

What the judge (``result``) says of a start.

Why a unit that has a grant is not up, as far as it lies with the node that holds it.
"""

from collections.abc import Container
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import NEVER, USEC_PER_SEC, Usec
from synod.engine.context.view import NO_UNIT, NodeView
from synod.engine.dependencies.conflicts import conflicting_unit, why_not_down
from synod.engine.dependencies.eligibility import Eligibility
from synod.engine.dependencies.graph import all_dependencies, pending_stop
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.model.commands import Desired, NodeState
from synod.model.grants import start_lock_holder
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.unit_state import AUTO_RESTART, MOVING_STATES, bound_of, mirror_of
from synod.planner.units.constraints import awaited, stands_in_the_way

FAILURE_USEC: Final = Usec(1 * USEC_PER_SEC)
"""How long the failure of an instance has to stand: it may be that of the run before the last word."""
TRANSIENT_STATES: Final = (AUTO_RESTART, *MOVING_STATES)


class Outlook(Enum):
    """What a start of a unit has before it."""

    UP = auto()
    WAITING = auto()
    UNSATISFIABLE = auto()
    """It will not come up unless somebody changes something."""


@dataclass(frozen=True, slots=True)
class CheckResult:
    """A prospect and the sentence that explains it."""

    outlook: Outlook
    text: str
    is_cycle: bool = False
    """Whether the units wait for each other."""
    stalled: UnitName = NO_UNIT
    """What is waited for that runs everywhere, has ended on all nodes, and starts only on a further word."""

    def for_dependent(self, text: str) -> "CheckResult":
        """Return the verdict on a unit that cannot start without the one of this verdict."""
        return CheckResult(Outlook.WAITING, f"{text}: {self.text}", stalled=self.stalled)


def delay_on(state: ClusterState, row: Row, node: NodeName) -> str:
    """Return a clause to follow the node's name; empty when nothing is known to be amiss there."""
    action = "may be started" if row.is_left_alone else "starts"
    return _node_delay(state, node, action) or _last_alarm(state, row, node)


def _node_delay(state: ClusterState, node: NodeName, action: str) -> str:
    """Say why nothing is known of a node that holds grants, and what its unit does elsewhere after that.

    Empty when its agent is there.
    """
    row = state.nodes[node]
    match row.state:
        case NodeState.LOST:
            texts = [alarm.text for index, alarm in state.alarms
                    if alarm.node == node and alarm.unit == NO_UNIT and index > row.since]  # fmt: skip
            trouble = f": {texts[-1]}" if texts else ""
            return f"which is lost; it {action} elsewhere once that is proved to be off{trouble}"
        case NodeState.UNMANAGED:
            return "whose agent was stopped; nobody takes its units over"
        case NodeState.LEAVING:
            return "which is going down"
        case _:
            return ""


def _last_alarm(state: ClusterState, row: Row, node: NodeName) -> str:
    """Return the last alarm about a unit since a node has its grant, as that it does not end there."""
    grant = row.grant_on(node)
    since = grant.epoch if grant is not None else state.applied
    texts = [alarm.text for index, alarm in state.alarms
            if (alarm.node, alarm.unit) == (node, row.unit) and index > since]  # fmt: skip
    return f"which has told: {texts[-1]}" if texts else ""


class StartCheck:
    """Reads the state, the readiness and the barriers; changes none of them."""

    def __init__(self, view: NodeView, readiness: Readiness, barriers: StopBarriers) -> None:
        self._view = view
        self._readiness = readiness
        self._barriers = barriers
        self.eligibility: Final = Eligibility(view)
        self._unprepared: Container[UnitName] = ()
        self._last_missing: dict[UnitName, UnitName] = {}
        """The provider that each unit lacked last: of hundreds it is the one to ask about first."""
        self._failed: dict[UnitName, tuple[int, Usec]] = {}
        """Of what runs everywhere and has failed: after which word, and since when that is known here."""

    def share_unprepared(self, units: Container[UnitName]) -> None:
        """Keep a reference to the restarting units that may not start before their gate has asked."""
        self._unprepared = units

    # May it start on this node, now?

    def may_start(self, unit: UnitName, *, is_running: bool = False) -> bool:
        """Whether everything that the unit needs or comes after is settled.

        For a unit that runs, its Restart= included, an old word of a provider is good enough.
        """
        spec = self._view.spec(unit)
        if spec is None or self._view.is_leaving or self._view.is_shutting_down or unit in self._unprepared:
            return False
        if spec.is_exclusive and self._view.must_stop_for_lease(unit):
            return False
        if self._view.row(unit).lacks and not self._view.is_without_hold(unit):
            return False
        if not is_running and (self._awaits_stop_cause(unit) or self.has_conflict(unit)):
            return False

        def serves(name: UnitName) -> bool:
            return self._serves(name, spec, is_sure=not is_running)

        needed, missed = spec.needed, self._last_missing.pop(unit, NO_UNIT)
        for name in (missed, *needed) if missed in needed else needed:
            if not serves(name) and not self._has_completed(name, spec):
                self._last_missing[unit] = name
                return False
        if spec.requires_any and not any(map(serves, spec.requires_any)):
            return False
        return not self.pending(unit) and (is_running or pending_stop(self._view, unit) is None)

    def _serves(self, name: UnitName, spec: UnitSpec | None, *, is_sure: bool) -> bool:
        has_barrier = self._barriers.is_raised(name) or self._barriers.is_served(name)
        return not has_barrier and self._readiness.serves(name, spec, is_sure=is_sure)

    def lacks_requirement(self, unit: UnitName) -> bool:
        """Whether something that a unit requires is down, or on its way there."""
        spec = self._view.spec(unit)
        required = spec.requires if spec is not None else ()
        return not all(self._serves(name, spec, is_sure=False) for name in required)

    def affected_by(self, unit: UnitName) -> dict[UnitName, None]:
        """Name the units for whose start news of this one may make a difference."""
        edges, found = self._view.state.edges, dict[UnitName, None]()
        for index in (edges.named_by, edges.needed_by, edges.before):
            found |= {name: None for name in index.get(unit, ()) if self._matters(unit, name)}
        for index in (edges.after_any, edges.stopped_with, edges.conflicts, edges.serialized):
            found |= dict.fromkeys(index.get(unit, ()))
        if self._view.row(unit).desired is Desired.STOPPED:
            found |= {
                name: None for name in edges.after.get(unit, ()) if not self._view.open_gates.get(name)
            }
        return found

    def _matters(self, provider: UnitName, unit: UnitName) -> bool:
        """Whether news of a provider is reason to look at a unit, and so at its hundreds of others.

        One that serves closes no gate; and behind the open gate of a grant nothing is waited for.
        """
        is_open = bool(self._view.open_gates.get(unit))
        return not is_open or not self._serves(provider, self._view.spec(unit), is_sure=True)

    def _has_completed(self, name: UnitName, spec: UnitSpec) -> bool:
        """Whether a provider has done its work for a unit that needs that, and not that it is active."""
        row = self._view.row(name)
        if not row.is_done or name in spec.binds_to or name in spec.requisite:
            return False
        done = [node for node in row.oneshot_results if row.is_done_on(node)]
        return row.failure is not None or self._readiness.suffice(done, name, spec)

    def pending(self, unit: UnitName, likely: UnitName = NO_UNIT) -> UnitName | None:
        """Name a unit that this one comes after and that is on its way up; ``likely`` if that is one."""
        names = dict.fromkeys(self._view.state.edges.after.get(unit, {}))
        own, spec = self._view.specs.get(unit), self._view.spec(unit)
        if own is not None:
            names |= dict.fromkeys(own.after)
        if spec is not None and not any(self._readiness.serves(name, spec) for name in spec.after_any):
            names |= dict.fromkeys(spec.after_any)
        for name in [likely, *names] if likely in names else list(names):
            if name != unit and not self._readiness.serves(name, spec) and self._has_job(name):
                return name
        return None

    def _has_job(self, unit: UnitName) -> bool:
        """Whether a unit would have a job on one node, for which all that comes after it waits.

        Of what runs everywhere the log may know no wish: systemctl starts an instance without one.
        """
        row = self._view.row(unit)
        states = self._readiness.pending_states(unit)
        if states == {AUTO_RESTART}:
            return False  # its start has failed, and may do so for ever
        is_changing = not states.isdisjoint(MOVING_STATES)
        return (is_changing and (row.is_per_node or row.is_frozen)) or self._expects_instance(unit)

    def has_propagated_stop(self, unit: UnitName) -> bool:
        """Whether a unit went down with another one that stays down, and nobody has asked for it since."""
        return self._view.stopped_with(unit) is not None

    def is_kept_down(self, unit: UnitName) -> bool:
        """Whether a unit that is down will not be started as things are."""
        return self.has_propagated_stop(unit) or not self.may_start(unit)

    def _awaits_stop_cause(self, unit: UnitName) -> bool:
        """Whether a unit has just gone down with another one that is about to come back.

        The log may be about to say that this one stays down.
        """
        cause, edges = self._barriers.stopped_by.get(unit), self._view.state.edges
        if cause is not None and any(map(self._is_stop_unlogged, self._view.row(unit).stopped_with)):
            return True
        if cause is None or unit not in edges.stopped_with.get(cause, {}):
            return False
        if unit in all_dependencies(self._view, cause):
            return False
        row = self._view.row(cause)
        is_restarted = row.is_per_node and not self._readiness.pending_states(cause).isdisjoint(
            TRANSIENT_STATES
        )
        is_away = is_restarted and not self._readiness.is_up(cause)
        return self._is_stop_unlogged(cause) or is_away or self.may_come_up(cause)

    def _is_stop_unlogged(self, unit: UnitName) -> bool:
        """Whether what runs everywhere has gone down, and the log has yet to hear of it."""
        row = self._view.row(unit)
        return row.is_seen_up and not self._view.is_exclusive(unit) and not self._readiness.is_up(unit)

    def has_conflict(self, unit: UnitName) -> bool:
        """Whether a unit that conflicts with one may be running."""
        return conflicting_unit(self._view, self._readiness, unit) is not None

    def may_come_up(self, unit: UnitName) -> bool:
        """Whether a unit is not up, and may come up without a further word."""
        return not self._readiness.is_up(unit) and self._expects_instance(unit)

    def _expects_instance(self, unit: UnitName) -> bool:
        """Whether an instance that is not up may come up without a further word."""
        row, holders = self._view.row(unit), self._readiness.holders(unit)
        if not row.is_due or self.has_propagated_stop(unit) or self._is_unsatisfiable(unit):
            return False
        return self._may_add_instance(row, holders)

    def _may_add_instance(self, row: Row, holders: tuple[NodeName, ...]) -> bool:
        """Whether an instance may come up beside those that are, if nothing holds the unit back."""
        if row.spec is None:
            return False
        if row.spec.instances is None:
            return self.eligibility.may_start_elsewhere(row, row.spec, holders)
        if len(row.grants) > len(holders):
            return True
        return len(row.counted) < row.spec.instances and not all(
            self.eligibility.refusals(row.unit).values()
        )

    def _is_unsatisfiable(self, unit: UnitName, visited: tuple[UnitName, ...] = ()) -> bool:
        """Whether something that the unit requires will not come up: nobody waits for it then."""
        spec = self._view.spec(unit)
        if spec is None:
            return False

        def is_unavailable(name: UnitName) -> bool:
            holders = self._readiness.holders(name)
            if name in visited or (
                holders and (not spec.share_of(name) or self._readiness.serves(name, spec))
            ):
                return False
            has_node = (
                self._may_add_instance(self._view.row(name), holders) if holders else self._has_node(name)
            )
            is_stuck = (
                self.has_propagated_stop(name)
                or not has_node
                or bool(stands_in_the_way(self._view.state, name))
            )
            return is_stuck or self._is_unsatisfiable(name, (*visited, unit))

        if any(is_unavailable(name) for name in spec.needed if not self._has_completed(name, spec)):
            return True
        if self._missing_requisite(spec) is not None or self._lacks_local_provider(unit, spec):
            return True
        return bool(spec.requires_any) and all(map(is_unavailable, spec.requires_any))

    def _lacks_local_provider(self, unit: UnitName, spec: UnitSpec) -> bool:
        """Whether a unit that nobody moves, or can, is where what it needs is not, and will not be."""
        row = self._view.row(unit)
        is_placed = bool(spec.colocate_with and row.grants)
        if not row.is_left_alone and not (is_placed and all(self.eligibility.refusals(unit).values())):
            return False
        return any(
            not self._readiness.serves(name, spec)
            and not self._has_completed(name, spec)
            and not self._may_add_instance(self._view.row(name), self._readiness.holders(name))
            for name in spec.needed
        )

    def _has_node(self, unit: UnitName) -> bool:
        """Whether some node runs, starts or might be given the unit."""
        row = self._view.row(unit)
        if row.spec is None:
            return True
        if not row.spec.is_exclusive:
            return self.eligibility.may_start_elsewhere(row, row.spec)
        return bool(row.grants) or not all(self.eligibility.refusals(unit).values())

    # What becomes of it?

    def evaluate(
        self, unit: UnitName, path: tuple[UnitName, ...] = (), *, overruled: int = 0
    ) -> CheckResult:
        """Say what a wanted unit's start has before it; a stop in the entry ``overruled`` does not count."""
        holders = self._readiness.holders(unit)
        if holders:
            return CheckResult(Outlook.UP, f"{unit} runs on {', '.join(holders)}")
        if unit in path:
            cycle = " -> ".join([*path[path.index(unit) :], unit])
            return CheckResult(
                Outlook.UNSATISFIABLE, f"the units wait for each other: {cycle}", is_cycle=True
            )
        if not self._view.state.cluster_id:
            return CheckResult(Outlook.WAITING, "waiting for the cluster's log")
        obstacle, row = stands_in_the_way(self._view.state, unit), self._view.row(unit)
        is_overruled = row.desired is Desired.STOPPED and row.revision == overruled and not row.lacks
        if obstacle and not is_overruled:
            return CheckResult(Outlook.UNSATISFIABLE, obstacle)
        subpath = (*path, unit)
        return (
            self._precondition(unit)
            or self._providers(unit, subpath)
            or self._colocation(unit, subpath)
            or self._placement(unit)
        )

    def blocker(self, unit: UnitName) -> CheckResult | None:
        """Say what the start of a unit that runs has before it: what that requires may have ended."""
        return self._providers(unit, ())

    def _precondition(self, unit: UnitName) -> CheckResult | None:
        """Say what others have to do before a unit can start, though it does not start them."""
        spec, cause = self._view.spec(unit), self._view.stopped_with(unit)
        lacking = self._missing_requisite(spec) if spec is not None else None
        if lacking is not None:
            return CheckResult(
                Outlook.UNSATISFIABLE, f"{unit} needs {lacking} to run already (Requisite=), and it does not"
            )
        if cause is not None:
            return CheckResult(
                Outlook.UNSATISFIABLE, f"{unit} went down with {cause}, and comes back with it"
            )
        conflicting = conflicting_unit(self._view, self._readiness, unit)
        if conflicting is not None:
            return CheckResult(
                Outlook.WAITING,
                f"{unit} conflicts with {conflicting}, {why_not_down(self._view, conflicting)}",
            )
        starting = start_lock_holder(self._view.state.rows, self._view.state.edges, unit)
        if starting is not None:
            return CheckResult(Outlook.WAITING, f"{unit} waits until {starting} has started (Serialize=)")
        return None

    def _missing_requisite(self, spec: UnitSpec) -> UnitName | None:
        """Name a unit that would have to run already, and does not."""
        return next(
            (name for name in spec.requisite
             if not self._readiness.is_up(name) and not self._view.row(name).is_wanted), None
        )  # fmt: skip

    def _providers(self, unit: UnitName, path: tuple[UnitName, ...]) -> CheckResult | None:
        spec = self._view.spec(unit)
        waiting: CheckResult | None = None
        for name in spec.needed if spec is not None else ():
            if spec is not None and self._has_completed(name, spec):
                continue
            result = self._evaluate_provider(name, path)
            if result.outlook is Outlook.UNSATISFIABLE:
                return CheckResult(
                    Outlook.UNSATISFIABLE, f"{unit} requires {name}: {result.text}", result.is_cycle
                )
            is_served = result.outlook is Outlook.UP and self._readiness.serves(name, spec)
            if waiting is None and not is_served:
                wanted = (spec.share_of(name) if spec is not None else None) or name
                colocated = self._readiness.colocated_nodes(name, spec)
                where = f" on {' or '.join(colocated)}" if colocated else ""
                waiting = result.for_dependent(f"{unit} waits for {wanted}{where}")
        waiting = waiting or self._any_provider(unit, path)
        if waiting is not None:
            return waiting
        if (stopping := pending_stop(self._view, unit)) is not None:
            return CheckResult(
                Outlook.WAITING, f"{unit} waits until {stopping} has stopped (After=, Before=)"
            )
        pending = self.pending(unit)
        if pending is not None:
            result = self.evaluate(pending, path)
            if result.is_cycle:
                return result
            return CheckResult(Outlook.WAITING, f"{unit} comes after {pending}: {result.text}")
        return None

    def _evaluate_provider(self, unit: UnitName, path: tuple[UnitName, ...]) -> CheckResult:
        """Say what becomes of a provider for a unit to which what it has done so far is of no use."""
        result = self.evaluate(unit, path)
        has_finished = result.outlook is Outlook.WAITING and self._view.row(unit).is_done
        return (
            CheckResult(Outlook.UNSATISFIABLE, result.text)
            if has_finished and not self.may_come_up(unit)
            else result
        )

    def _any_provider(self, unit: UnitName, path: tuple[UnitName, ...]) -> CheckResult | None:
        """Say what a unit waits for that needs one of several; nothing when one is up."""
        spec = self._view.spec(unit)
        names = spec.requires_any if spec is not None else ()
        if not names or any(self._readiness.serves(name, spec) for name in names):
            return None
        results = [self._evaluate_provider(name, path) for name in names]
        possible = [result for result in results if result.outlook is not Outlook.UNSATISFIABLE]
        if not possible:
            reasons = "; ".join(result.text for result in results)
            return CheckResult(
                Outlook.UNSATISFIABLE, f"{unit} requires one of {', '.join(names)}: {reasons}"
            )
        best = next((result for result in possible if not result.stalled), possible[0])
        return best.for_dependent(f"{unit} waits for one of {', '.join(names)}")

    def _colocation(self, unit: UnitName, path: tuple[UnitName, ...]) -> CheckResult | None:
        """Say whom a unit that has no place yet waits for to have one."""
        row = self._view.row(unit)
        for name in row.spec.colocate_with if row.spec is not None and not row.grants else ():
            partner = self._view.row(name)
            if name in path or not partner.is_wanted or self._readiness.is_up(name):
                continue
            result = self.evaluate(name, path)
            if result.outlook is Outlook.WAITING:
                return CheckResult(Outlook.WAITING, f"{unit} goes where {name} goes: {result.text}")
        return None

    def _placement(self, unit: UnitName) -> CheckResult:
        row = self._view.row(unit)
        nodes = sorted(grant.node for grant in row.grants.values())
        for node in nodes:
            if delay := delay_on(self._view.state, row, node):
                return CheckResult(Outlook.WAITING, f"{unit} is held by {node}, {delay}")
        if nodes:
            return CheckResult(Outlook.WAITING, f"{unit} is starting on {', '.join(nodes)}")
        if row.desired is None:
            return self._unrequested(row)
        if row.spec is not None and row.is_per_node:
            return self._per_node(row, row.spec)
        refusals, home = self.eligibility.refusals(unit), awaited(self._view.state, row)
        if home is not None:
            text = f"waits for {home}, which was shut down; to start it elsewhere: systemctl start {unit}"
            return CheckResult(Outlook.WAITING, f"{unit} {text}")
        if all(refusals.values()):
            reasons = "; ".join(f"{node}: {text}" for node, text in refusals.items())
            return CheckResult(Outlook.UNSATISFIABLE, f"no node may run {unit} ({reasons})")
        return CheckResult(Outlook.WAITING, f"{unit} is being placed")

    def _unrequested(self, row: Row) -> CheckResult:
        """Say what becomes of a unit without a wish; an instance may have run, and a gate have found it."""
        unit = row.unit
        if self._view.is_exclusive(unit) or row.is_seen_alive or self._readiness.pending_states(unit):
            return CheckResult(Outlook.WAITING, f"nobody has asked for {unit} yet")
        text = f"{unit} is down, and nobody has asked for it; start it with: systemctl start {unit}"
        return CheckResult(Outlook.WAITING, text, stalled=unit)

    def _per_node(self, row: Row, spec: UnitSpec) -> CheckResult:
        """Say what becomes of a unit that needs no grant, and is up nowhere."""
        unit, failed = row.unit, [name for name, state in sorted(row.observed.items()) if state == "failed"]
        known = self._failed.pop(unit, None)
        if not self.eligibility.may_run_on(row.reports, spec):
            return CheckResult(Outlook.WAITING, f"{unit} may run on none of the nodes that are here")
        if self.eligibility.may_start_elsewhere(row, spec):
            return CheckResult(Outlook.WAITING, f"{unit} is starting")
        if not failed:
            text = f"{unit} is {'done' if row.is_done else 'down'}; start it with: systemctl start {unit}"
            return CheckResult(Outlook.WAITING, text, stalled=unit)
        since = known[1] if known is not None and known[0] == row.revision else self._view.now
        self._failed[unit] = (row.revision, since)
        outlook = Outlook.UNSATISFIABLE if since + FAILURE_USEC <= self._view.now else Outlook.WAITING
        return CheckResult(
            outlook, f"{unit} has failed on {failed[0]}; start it with: systemctl start {unit}"
        )

    def is_stopped_by_a_dependency(self, unit: UnitName) -> bool:
        """Whether a stop job of the unit follows from a provider, and thus is nobody's wish."""
        spec = self._view.spec(unit)
        is_bound = spec is not None and any(not self._readiness.is_up(name) for name in spec.binds_to)
        return (
            is_bound or unit in self._barriers.stopped_by or self.stops_with_provider(unit, is_running=True)
        )

    def stops_with_provider(self, unit: UnitName, *, is_running: bool = False, since: Usec = NEVER) -> bool:
        """Whether a provider that goes down takes the unit along, or a start that was there at ``since``."""
        spec = self._view.spec(unit)
        if spec is None:
            return False
        if self.has_propagated_stop(unit):
            return True
        needed = spec.needed
        if not self._barriers.providers.isdisjoint(needed):
            return True
        # Of a start that was called off there may be news when the provider is back; a stop asks at once.
        late = [name for name in needed if not (is_running and self._readiness.is_confirmed(name))]
        if self._barriers.mirror_stops.expects_updates(late, since):
            return True
        stopping = self._view.stopping_units  # an earlier agent may have begun this
        return bool(stopping) and any(
            mirror_of(name) in stopping or bound_of(name) in stopping for name in needed
        )
