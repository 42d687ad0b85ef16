# SPDX-License-Identifier: LGPL-2.1-or-later
"""The start check: whether a unit may start now, and if not, why it waits or cannot start.

There are two entry points:

- may_start() decides whether a unit's gate on this node may be open. The controllers call it.
- evaluate() returns the outlook of a start in the whole cluster, with an explanation for the user. The
  explanation appears in the reply to a gate, in the status text of a waiting client, and in ``synodctl
  why``. For a unit that has a grant and is not up, it includes the state of the grant's holder.

A unit is *wanted* if its desired state is started and no recorded failure prevents a start
(``Row.is_wanted``).
"""

from collections.abc import Collection, Container, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.base.walks import Steps, Walk, holds, run
from synod.engine.context.view import NO_UNIT, NodeView
from synod.engine.dependencies.conflicts import conflicting_unit, why_not_down
from synod.engine.dependencies.eligibility import Eligibility
from synod.engine.dependencies.graph import dependencies_among, is_later_provider, pending_stop
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import StopCauses
from synod.model.commands import AlarmKind, Desired, NodeState
from synod.model.grants import is_stranded, start_lock_holder
from synod.model.levels import upgrade_wait
from synod.model.rows import Row, file_errors
from synod.model.spec import UnitSpec
from synod.model.spec_index import closure
from synod.model.state import ClusterState
from synod.model.tickets import is_replaced_by
from synod.model.unit_recovery import skips
from synod.model.unit_state import AUTO_RESTART, MOVING_STATES
from synod.planner.units.constraints import awaited, colocated, stands_in_the_way

FAILURE_USEC: Final = Usec(1 * USEC_PER_SEC)
"""How long an instance must stay failed before a start request fails.

At first, the reported failure may be from before that request.
"""
TRANSIENT_STATES: Final = (AUTO_RESTART, *MOVING_STATES)
REASONS_CHARACTERS_MAX: Final = 2000
"""Above this length, only the first of the reasons for the units of RequiresAny= is given.

Each reason may contain such a list again, so the text would double with each layer of units.
"""
_KEEPS_TRYING: Final = "; the cluster keeps trying"


class Outlook(Enum):
    """The expected outcome of a unit's start."""

    UP = auto()
    WAITING = auto()
    UNSATISFIABLE = auto()
    """The unit will not come up without intervention, or has failed on every node and awaits a retry."""


@dataclass(frozen=True, slots=True)
class CheckResult:
    """An outlook and the sentence that explains it."""

    outlook: Outlook
    text: str
    is_cycle: bool = False
    """Whether the units wait for each other."""
    stalled: UnitName = NO_UNIT
    """The per-node unit that the start waits for, if it is down on all nodes and needs a new request."""
    has_no_node: bool = False
    """Whether no node may run the unit now, or a unit that it waits for. A request may wait all the same."""

    def for_dependent(self, text: str) -> "CheckResult":
        """Return a WAITING result for a dependent of this result's unit, with ``text`` as its prefix."""
        text = f"{text}: {self.text}"
        return CheckResult(Outlook.WAITING, text, stalled=self.stalled, has_no_node=self.has_no_node)


_Walk = Walk[UnitName, CheckResult]


def _is_possible(result: CheckResult) -> bool:
    return result.outlook is not Outlook.UNSATISFIABLE


def delay_on(state: ClusterState, row: Row, node: NodeName) -> str:
    """Return a clause that follows the node's name and explains why a granted unit is delayed there.

    The result is "" if no reason is known.
    """
    grant = row.grant_on(node)
    stays_down = row.is_left_alone or (grant is not None and grant.has_job_begun)
    action = "may be started" if stays_down else "starts"
    return _node_delay(state, node, action) or _last_alarm(state, row, node)


def _node_delay(state: ClusterState, node: NodeName, action: str) -> str:
    """Return a clause about a grant holder that is lost, unattended or leaving; otherwise "".

    ``action`` is the verb phrase in "the unit ... elsewhere once the node is fenced".
    """
    row = state.nodes[node]
    match row.state:
        case NodeState.LOST:
            texts = [
                alarm.text
                for _, alarm in state.alarms
                if alarm.node == node and alarm.kind is AlarmKind.FENCING_FAILED
            ]
            trouble = f": {texts[-1]}" if texts else ""
            return f"which is lost; the unit {action} elsewhere once {node} is fenced{trouble}"
        case NodeState.UNATTENDED:
            return "whose agent was stopped; other nodes do not take over its units"
        case NodeState.LEAVING:
            return "which is shutting down or leaving the cluster"
        case NodeState.ONLINE if row.is_unresponsive:
            return "whose PID 1 does not answer"
        case NodeState.ONLINE if row.misses_entries:
            return "which does not keep up with the log"
        case _:
            return ""


def _last_alarm(state: ClusterState, row: Row, node: NodeName) -> str:
    """Return a clause with the node's last alarm about the unit since it received the grant, or ""."""
    grant = row.grant_on(node)
    since = grant.epoch if grant is not None else state.applied
    if grant is not None and row.observed.get(node) == "activating":
        since = max(since, grant.requested)  # an older alarm is about the previous run
    texts = [
        alarm.text
        for index, alarm in state.alarms
        if (alarm.node, alarm.unit) == (node, row.unit) and index > since
    ]
    return f"which reported: {texts[-1]}" if texts else ""


class StartCheck:
    """Evaluates starts from the replicated state, readiness and barriers, and changes none of them."""

    def __init__(
        self, view: NodeView, readiness: Readiness, barriers: StopBarriers, stop_causes: StopCauses
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._barriers = barriers
        self._stop_causes = stop_causes
        self.eligibility: Final = Eligibility(view)
        self._unprepared: Container[UnitName] = ()
        self._awaiting_disk: Container[UnitName] = ()
        self._awaiting_data: Container[UnitName] = ()
        self._last_missing: dict[UnitName, UnitName] = {}
        """For each unit, the provider that was missing at the last check.

        That provider is checked first, because a unit may have hundreds of providers.
        """
        self._failed: dict[UnitName, tuple[int, Usec]] = {}
        """For each failed per-node unit: its revision, and when this node first noticed the failure."""
        self._cache: dict[UnitName, CheckResult] | None = None
        self._memos: dict[object, dict[UnitName, bool]] = {}
        self._unsatisfiable: dict[UnitName, bool] = {}
        self._failing: dict[UnitName, bool] = {}
        self._inputs: tuple[object, ...] = ()
        """All that the results in ``_unsatisfiable`` and ``_failing`` depend on."""

    @contextmanager
    def caching(self) -> Iterator[None]:
        """Evaluate each provider only once during a block, in which the node must not take a step."""
        self._cache = {}
        try:
            yield
        finally:
            self._cache, self._memos = None, {}

    def memo(self, owner: object) -> dict[UnitName, bool]:
        """Return a place for the results of another component's walk. They are kept only in caching()."""
        return {} if self._cache is None else self._memos.setdefault(owner, {})

    def share_unprepared(self, units: Container[UnitName]) -> None:
        """Keep a reference to the restarting units that must wait for the commit of their gate's request."""
        self._unprepared = units

    def share_awaiting_disk(self, units: Container[UnitName]) -> None:
        """Keep a reference to the mounts whose device is missing, or is not known to be free."""
        self._awaiting_disk = units

    def share_awaiting_data(self, units: Container[UnitName]) -> None:
        """Keep a reference to the services for which the log does not know yet where their data is."""
        self._awaiting_data = units

    # Whether a unit may start on this node now

    def may_start(self, unit: UnitName, *, is_running: bool = False) -> bool:
        """Whether the unit's gate may be open: its providers are up and no ordering or conflict blocks it.

        Pass ``is_running`` for a unit that is already running, whose gate stays open for Restart=. An
        unconfirmed export of a provider is then enough, and conflicts and pending stops are ignored.
        """
        spec = self._view.spec(unit)
        if spec is None or self._view.is_leaving or self._view.is_shutting_down or unit in self._unprepared:
            return False
        if unit in self._view.unleased or (spec.is_exclusive and self._view.must_stop_for_lease(unit)):
            return False
        if self._view.row(unit).lacks and not self._view.is_without_hold(unit):
            return False
        # An instance that ran before its annotation needs an open gate to get its hold, and count as up.
        has_error = unit in self._view.errors and not self._view.observed(unit).is_up
        has_bad_files = has_error or self._view.has_outdated_files
        awaits_storage = unit in self._awaiting_disk or unit in self._awaiting_data
        if not is_running and (has_bad_files or awaits_storage or self._is_apart(spec)):
            return False
        if not is_running and (
            self._awaits_upgrade or self._awaits_stop_cause(unit) or self.has_conflict(unit)
        ):
            return False

        def serves(name: UnitName) -> bool:
            is_served = self._serves(name, spec, is_sure=not is_running)
            return is_served and (is_running or not self._is_left_behind(name, spec))

        needed, missed = spec.needed, self._last_missing.pop(unit, NO_UNIT)
        for name in (missed, *needed) if missed in needed else needed:
            if not (serves(name) or self._has_completed(name, spec) or self._comes_later(name, unit)):
                self._last_missing[unit] = name
                return False
        has_choice = not spec.requires_any or any(map(serves, spec.requires_any))
        return has_choice and self._is_in_order(unit, missed, is_running=is_running)

    def _is_in_order(self, unit: UnitName, likely: UnitName, *, is_running: bool) -> bool:
        if earlier := self.pending(unit, likely):
            self._last_missing[unit] = earlier
            return False
        return is_running or pending_stop(self._view, unit) is None

    @property
    def _awaits_upgrade(self) -> bool:
        """A replay passes through the earlier levels, and must not delay the units that need no quorum."""
        return self._view.is_current and self._view.awaits_upgrade

    def _is_apart(self, spec: UnitSpec) -> bool:
        """Whether an exclusive unit of ColocateWith= is not placed on this node (docs/safety.md, 5.8)."""
        view = self._view
        for row in map(view.row, spec.colocate_with if spec.is_exclusive else ()):
            if row.spec is None or not row.spec.is_exclusive or row.is_done or view.me in row.found:
                continue
            grant, holders = row.grant_on(view.me), self._readiness.holders(row.unit)
            # The report that the unit is up on another node may arrive before the log entries of its move.
            has_moved = row.spec.instances == 1 and bool(holders) and view.me not in holders
            if grant is None or grant.is_revoked or (has_moved and not row.spec.starts_first):
                return True
        return False

    def _is_left_behind(self, provider: UnitName, spec: UnitSpec) -> bool:
        """Whether a provider colocated with an exclusive unit has only revoked grants (docs/safety.md, 5.8).

        The entry that grants the unit may revoke them too, and then arrives before the provider's barrier.
        """
        state, grants = self._view.state, self._view.row(provider).grants
        if not (spec.is_exclusive and grants and all(grant.is_revoked for grant in grants.values())):
            return False
        return not colocated(state, [provider]).keys().isdisjoint(colocated(state, [spec.unit]))

    def _serves(self, name: UnitName, spec: UnitSpec | None, *, is_sure: bool) -> bool:
        has_barrier = self._barriers.is_raised(name) or self._barriers.is_served(name)
        return not has_barrier and self._readiness.serves(name, spec, is_sure=is_sure)

    def lacks_requirement(self, unit: UnitName) -> bool:
        """Whether a unit that this unit requires is down or has a stop barrier."""
        spec = self._view.spec(unit)
        required = spec.requires if spec is not None else ()
        return not all(self._serves(name, spec, is_sure=False) for name in required)

    def affected_by(self, unit: UnitName) -> dict[UnitName, None]:
        """Return the units whose start check may change when this unit changes."""
        edges, found = self._view.state.edges, dict[UnitName, None]()
        for index in (edges.named_by, edges.needed_by, edges.before):
            found |= {name: None for name in index.get(unit, ()) if self._matters(unit, name)}
        for index in (edges.after_any, edges.stopped_with, edges.conflicts, edges.serialized):
            found |= dict.fromkeys(index.get(unit, ()))
        found |= dict.fromkeys(edges.followed_by.get(unit, ()))
        found |= dict.fromkeys(self._barriers.stopped_for(unit))
        row = self._view.row(unit)
        if AUTO_RESTART in row.observed.groups:  # that state may not last until the next poll (recheck.py)
            for name in closure([unit], lambda one: edges.needed_by.get(one, ())):
                found |= dict.fromkeys(edges.before.get(name, ()))
        for name in edges.after.get(unit, ()) if row.desired is Desired.STOPPED or row.lacks else ():
            is_awaited = row.desired is Desired.STOPPED or is_replaced_by(row, self._view.row(name))
            if is_awaited and not self._view.open_gates.get(name):
                found[name] = None
        return found

    def _matters(self, provider: UnitName, unit: UnitName) -> bool:
        """Whether a change of the provider requires another check of the unit.

        The check is unnecessary if the unit's gate is open under a grant and the provider is confirmed to be
        up: the gate stays open and no start waits. This saves time for a unit with hundreds of providers.
        """
        is_open = bool(self._view.open_gates.get(unit))
        return not is_open or not self._serves(provider, self._view.spec(unit), is_sure=True)

    def _has_completed(self, name: UnitName, spec: UnitSpec) -> bool:
        """Whether a oneshot or skipped provider has completed, and the dependent does not need it active."""
        row = self._view.row(name)
        if not row.is_done or name in spec.binds_to or name in spec.requisite:
            return False
        done = [node for node in row.oneshot_results if row.is_done_on(node)]
        return row.failure is not None or self._readiness.suffice(done, name, spec)

    def _comes_later(self, provider: UnitName, unit: UnitName) -> bool:
        """Whether a provider that waits for the unit is expected to start after it."""
        is_later = is_later_provider(self._view, unit, provider) and not self._readiness.is_up(provider)
        return is_later and self._expects_instance(provider, given=(unit,))

    def pending(self, unit: UnitName, likely: UnitName = NO_UNIT) -> UnitName | None:
        """Return a starting unit that this unit is ordered after, or None. ``likely`` is checked first."""
        names = dict.fromkeys(self._view.state.edges.after.get(unit, {}))
        own, spec = self._view.specs.get(unit), self._view.spec(unit)
        if own is not None:
            names |= dict.fromkeys(own.after)
        if spec is not None and not any(self._readiness.serves(name, spec) for name in spec.after_any):
            names |= dict.fromkeys(spec.after_any)
        for name in [likely, *names] if likely in names else list(names):
            row = self._view.state.rows.get(name)
            if row is None or (not row.is_due and row.observed.groups.keys().isdisjoint(MOVING_STATES)):
                continue  # a quick test, because a unit may come after hundreds
            if name != unit and not self._readiness.serves(name, spec) and self._has_job(name):
                return name
        return None

    def _has_job(self, unit: UnitName) -> bool:
        """Whether the unit would have a job on a single node, which delays the units ordered after it.

        A per-node unit may be starting without a desired state in the log, because systemctl starts a single
        instance without setting the desired state.
        """
        row = self._view.row(unit)
        states = self._readiness.pending_states(unit)
        if not states.isdisjoint(MOVING_STATES) and (row.is_per_node or row.is_frozen):
            return True
        return self._expects_instance(unit) and not self.has_failed_once(unit)

    def has_failed_once(self, unit: UnitName) -> bool:
        """Whether a unit waits for Restart=, or for a provider that does. That may go on forever.

        On a single node its start job would have failed, so only the units that need it go on waiting.
        """
        self._forget_outdated()
        return holds(unit, self._failure_grounds, self._failing)

    def _failure_grounds(self, unit: UnitName) -> list[Collection[UnitName]]:
        """List the sets of providers that fail a unit's start job if all of their members have failed."""
        spec, states = self._view.spec(unit), self._readiness.pending_states(unit)
        if states == {AUTO_RESTART}:
            return [()]
        if spec is None or not states.isdisjoint(MOVING_STATES):
            return []
        needs = (name for name in spec.needed if not is_later_provider(self._view, unit, name))
        choices = [*((name,) for name in needs if not self._has_completed(name, spec)), spec.requires_any]
        return [
            one for one in choices if one and not any(self._readiness.serves(name, spec) for name in one)
        ]

    def has_propagated_stop(self, unit: UnitName) -> bool:
        """Whether a unit stopped with another unit that stays down, and has not been requested since."""
        return self._view.stopped_with(unit) is not None

    def is_kept_down(self, unit: UnitName) -> bool:
        """Whether a unit that is down will not be started in the current state."""
        return self.has_propagated_stop(unit) or not self.may_start(unit)

    def _awaits_stop_cause(self, unit: UnitName) -> bool:
        """Whether a unit must wait for the unit whose stop was just propagated to it.

        Either that unit is about to start again, or the log may be about to record that it stays down.
        """
        cause, edges = self._barriers.stopped_by.get(unit), self._view.state.edges
        if self._stop_causes.awaited_provider(unit) is not None:
            return True
        if cause is not None and any(map(self._is_stop_unlogged, self._view.row(unit).stopped_with)):
            return True
        if cause is None or unit not in edges.stopped_with.get(cause, {}):
            return False
        if dependencies_among(self._view, cause, [unit]):
            return False
        row = self._view.row(cause)
        is_restarted = row.is_per_node and not self._readiness.pending_states(cause).isdisjoint(
            TRANSIENT_STATES
        )
        is_away = is_restarted and not self._readiness.is_up(cause)
        return self._is_stop_unlogged(cause) or is_away or self.may_come_up(cause)

    def _is_stop_unlogged(self, unit: UnitName) -> bool:
        """Whether a per-node unit is down while the log still records it as up."""
        row = self._view.row(unit)
        return row.is_seen_up and not self._view.is_exclusive(unit) and not self._readiness.is_up(unit)

    def has_conflict(self, unit: UnitName) -> bool:
        """Whether a unit that conflicts with this unit may be running."""
        return conflicting_unit(self._view, self._readiness, unit) is not None

    def may_come_up(self, unit: UnitName) -> bool:
        """Whether a unit is not up and may come up without a new request."""
        return not self._readiness.is_up(unit) and self._expects_instance(unit)

    def _expects_instance(self, unit: UnitName, *, given: tuple[UnitName, ...] = ()) -> bool:
        """Whether an instance that is not up may come up without a new request, if the ``given`` do."""
        row, holders = self._view.row(unit), self._readiness.holders(unit)
        if not row.is_due or self.has_propagated_stop(unit) or self._is_unsatisfiable(unit, given):
            return False
        return self._may_add_instance(row, holders)

    def _may_add_instance(self, row: Row, holders: tuple[NodeName, ...]) -> bool:
        """Whether placement allows an instance in addition to those on ``holders``."""
        if row.spec is None:
            return False
        if row.spec.instances is None:
            return self.eligibility.may_start_elsewhere(row, row.spec, holders)
        if self._count_usable_grants(row) > len(holders):
            return True
        return len(row.counted) < row.spec.instances and not all(
            self.eligibility.refusals(row.unit).values()
        )

    def _count_usable_grants(self, row: Row) -> int:
        return sum(not is_stranded(grant, self._view.state.nodes) for grant in row.grants.values())

    def _is_unsatisfiable(self, unit: UnitName, given: tuple[UnitName, ...]) -> bool:
        """Whether a requirement of the unit will not come up, if the unit itself and the ``given`` do.

        Other units then do not wait for the unit.
        """
        self._forget_outdated()
        if not holds(unit, self._grounds, self._unsatisfiable):
            return False
        if not given and not self._is_stuck(unit):
            return True
        return holds(unit, lambda name: self._grounds(name, given if name == unit else (*given, unit)), {})

    def _forget_outdated(self) -> None:
        view = self._view
        shared = view.state.applied, self._readiness.revision, view.state
        inputs = (*shared, view.specs, tuple(view.claimed), view.overrides())
        if inputs != self._inputs:
            self._unsatisfiable, self._failing = {}, {}
        self._inputs = inputs  # the next comparison is then by identity

    def _grounds(self, unit: UnitName, given: tuple[UnitName, ...] = ()) -> list[Collection[UnitName]]:
        """List the sets of providers that make a unit unsatisfiable if all of their members are."""
        spec = self._view.spec(unit)
        if spec is None:
            return []

        def is_available(name: UnitName) -> bool:
            is_up = self._readiness.is_up(name)
            return name in given or (
                is_up and (not spec.share_of(name) or self._readiness.serves(name, spec))
            )

        needs = [name for name in self._open_needs(spec) if not is_available(name)]
        if any(map(self._is_stuck, needs)):
            return [()]
        if self._missing_requisite(spec) is not None or self._lacks_local_provider(unit, spec):
            return [()]
        grounds: list[Collection[UnitName]] = [(name,) for name in needs]
        if spec.requires_any and not any(map(is_available, spec.requires_any)):
            grounds.append([name for name in spec.requires_any if not self._is_stuck(name)])
        return grounds

    def _is_stuck(self, unit: UnitName) -> bool:
        """Whether a unit will get no further instance, whatever its providers do."""
        holders = self._readiness.holders(unit)
        has_node = self._may_add_instance(self._view.row(unit), holders) if holders else self._has_node(unit)
        return (
            self.has_propagated_stop(unit) or not has_node or bool(stands_in_the_way(self._view.state, unit))
        )

    def _open_needs(self, spec: UnitSpec) -> list[UnitName]:
        """List the needed units that have not completed.

        One that follows the unit, as its Address= does, has no node before the unit has one. Until then only
        the unit's own placement can be in the way.
        """
        is_unplaced = spec.is_exclusive and not self._view.row(spec.unit).grants
        followers = self._view.state.edges.followed_by.get(spec.unit, ()) if is_unplaced else ()
        later = [name for name in followers if not stands_in_the_way(self._view.state, name)]
        return [name for name in spec.needed if name not in later and not self._has_completed(name, spec)]

    def _lacks_local_provider(self, unit: UnitName, spec: UnitSpec) -> bool:
        """Whether a unit that will not be moved lacks a provider that will get no further instance."""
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
        """Whether some node runs the unit, is starting it, or is eligible for it."""
        row = self._view.row(unit)
        if row.spec is None:
            return True
        if not row.spec.is_exclusive:
            return self.eligibility.may_start_elsewhere(row, row.spec)
        return bool(self._count_usable_grants(row)) or not all(self.eligibility.refusals(unit).values())

    # The outlook of a start in the cluster

    def evaluate(self, unit: UnitName, *, overruled: int = 0) -> CheckResult:
        """Return the outlook of a wanted unit's start.

        ``overruled`` is the log index of a stop request to ignore, because the start of a single instance
        was requested after it.
        """
        if (up := self._up(unit)) is not None:
            return up
        walk: _Walk = Walk(_is_possible)
        result = run(walk.visit(unit, self._outlook(unit, walk, overruled)))
        if self._cache is not None and not walk.has_cycle and not overruled:
            self._cache.update(walk.results)
        return result

    def _up(self, unit: UnitName) -> CheckResult | None:
        holders = self._readiness.holders(unit)
        return CheckResult(Outlook.UP, f"{unit} runs on {', '.join(holders)}") if holders else None

    def _evaluate(self, unit: UnitName, walk: _Walk) -> Steps[CheckResult]:
        """Return the outlook of a unit for which the units on the path of ``walk`` wait."""
        if unit in walk.path:
            walk.assume(unit, is_good=False)
            path = list(walk.path)
            cycle = " -> ".join([*path[path.index(unit) :], unit])
            return CheckResult(
                Outlook.UNSATISFIABLE, f"the units wait for each other: {cycle}", is_cycle=True
            )
        known = self._cache.get(unit) if self._cache is not None else None
        return known or self._up(unit) or (yield from walk.visit(unit, self._outlook(unit, walk)))

    def _outlook(self, unit: UnitName, walk: _Walk, overruled: int = 0) -> Steps[CheckResult]:
        """Compute the outlook of a unit that is not up."""
        if not self._view.state.cluster_id:
            return CheckResult(Outlook.WAITING, "waiting for the cluster's log")
        obstacle, row = stands_in_the_way(self._view.state, unit), self._view.row(unit)
        if not row.reports:
            obstacle = self._view.errors.get(unit, obstacle)
        is_overruled = row.desired is Desired.STOPPED and row.revision == overruled and not row.lacks
        if obstacle and not is_overruled:
            return CheckResult(Outlook.UNSATISFIABLE, obstacle)
        return (
            self._precondition(unit)
            or (yield from self._providers(unit, walk))
            or (yield from self._colocation(unit, walk))
            or self._placement(unit)
        )

    def blocker(self, unit: UnitName) -> CheckResult | None:
        """Return the result for a provider or ordering that blocks a start of the unit, or None.

        Unlike evaluate(), this also checks a unit that is already up.
        """
        return run(self._providers(unit, Walk(_is_possible)))

    def _precondition(self, unit: UnitName) -> CheckResult | None:
        """Return the result for a requisite, propagated stop, upgrade, ticket, conflict or start lock."""
        spec, cause = self._view.spec(unit), self._view.stopped_with(unit)
        lacking = self._missing_requisite(spec) if spec is not None else None
        if lacking is not None:
            return CheckResult(
                Outlook.UNSATISFIABLE, f"{unit} needs {lacking} to run already (Requisite=), and it does not"
            )
        if cause is not None:
            return CheckResult(
                Outlook.UNSATISFIABLE, f"{unit} was stopped with {cause}, and starts again when {cause} does"
            )
        if self._awaits_upgrade:
            return CheckResult(
                Outlook.WAITING, f"{unit} waits: {upgrade_wait(self._view.state)}", has_no_node=True
            )
        if self._view.row(unit).is_due and (sites := self._view.wait_for_sites(unit)):
            return CheckResult(Outlook.WAITING, f"{unit} waits for {sites}", has_no_node=True)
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
        """Return a Requisite= unit that is neither up nor wanted, or None."""
        return next(
            (
                name
                for name in spec.requisite
                if not self._readiness.is_up(name) and not self._view.row(name).is_wanted
            ),
            None,
        )

    def _providers(self, unit: UnitName, walk: _Walk) -> Steps[CheckResult | None]:
        spec = self._view.spec(unit)
        waiting: CheckResult | None = None
        for name in self._open_needs(spec) if spec is not None else ():
            if self._comes_later(name, unit):
                continue
            result = yield from self._evaluate_provider(name, walk)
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
        waiting = waiting or (yield from self._any_provider(unit, walk))
        if waiting is not None:
            return waiting
        if (stopping := pending_stop(self._view, unit)) is not None:
            return CheckResult(
                Outlook.WAITING, f"{unit} waits until {stopping} has stopped (After=, Before=)"
            )
        pending = self.pending(unit)
        if pending is not None:
            result = yield from self._evaluate(pending, walk)
            if result.is_cycle:
                return result
            return CheckResult(Outlook.WAITING, f"{unit} is ordered after {pending}: {result.text}")
        return None

    def _evaluate_provider(self, unit: UnitName, walk: _Walk) -> Steps[CheckResult]:
        """Evaluate a provider for a dependent that needs it to be active, and not merely completed.

        If the provider has completed and will not run again, the result is UNSATISFIABLE.
        """
        result = yield from self._evaluate(unit, walk)
        has_finished = result.outlook is Outlook.WAITING and self._view.row(unit).is_done
        return (
            CheckResult(Outlook.UNSATISFIABLE, result.text)
            if has_finished and not self.may_come_up(unit)
            else result
        )

    def _any_provider(self, unit: UnitName, walk: _Walk) -> Steps[CheckResult | None]:
        """Return the result for RequiresAny=; None if the key is unset or a provider serves the unit."""
        spec = self._view.spec(unit)
        names = spec.requires_any if spec is not None else ()
        if not names or any(self._readiness.serves(name, spec) for name in names):
            return None
        results = list[CheckResult]()
        for name in names:
            results += [(yield from self._evaluate_provider(name, walk))]
        possible = list(filter(_is_possible, results))
        if not possible:
            reasons = "; ".join(result.text for result in results)
            reasons = reasons if len(reasons) <= REASONS_CHARACTERS_MAX else results[0].text
            return CheckResult(
                Outlook.UNSATISFIABLE, f"{unit} requires one of {', '.join(names)}: {reasons}"
            )
        best = next((result for result in possible if not result.stalled), possible[0])
        return best.for_dependent(f"{unit} waits for one of {', '.join(names)}")

    def _colocation(self, unit: UnitName, walk: _Walk) -> Steps[CheckResult | None]:
        """Return the result for an unplaced unit that waits for a unit it is colocated with, or None."""
        row = self._view.row(unit)
        for name in row.spec.colocate_with if row.spec is not None and not row.grants else ():
            partner = self._view.row(name)
            holders = self._readiness.holders(name) if partner.is_per_node else ()
            if holders and not partner.is_seen_up:  # the planner goes by the log, which comes a moment later
                return CheckResult(Outlook.WAITING, f"{unit} is being placed")
            if not partner.is_wanted or self._readiness.is_up(name):
                continue
            result = yield from self._evaluate(name, walk)
            if result.outlook is Outlook.WAITING:
                return CheckResult(Outlook.WAITING, f"{unit} is colocated with {name}: {result.text}")
        return None

    def _placement(self, unit: UnitName) -> CheckResult:
        row = self._view.row(unit)
        nodes = sorted(grant.node for grant in row.grants.values() if self._has_node(unit))
        if provider := self._stop_causes.awaited_provider(unit):
            return CheckResult(Outlook.WAITING, f"{unit} was stopped with {provider}, and waits for it")
        for node in nodes:
            if delay := delay_on(self._view.state, row, node):
                return CheckResult(Outlook.WAITING, f"{unit} is granted to {node}, {delay}")
        if nodes and all(grant.is_revoked for grant in row.grants.values()):
            return CheckResult(Outlook.WAITING, f"{unit} is stopping on {', '.join(nodes)}")
        if nodes:
            return CheckResult(Outlook.WAITING, f"{unit} is starting on {', '.join(nodes)}")
        if row.desired is None:
            return self._unrequested(row)
        if row.spec is not None and row.is_per_node:
            return self._per_node(row, row.spec)
        refusals, home = self.eligibility.refusals(unit), awaited(self._view.state, row)
        if home is not None:
            hint = f"to start it elsewhere, run: systemctl start {unit}"
            is_back = self._view.state.nodes[home].state is NodeState.ONLINE
            why = "has not been checked yet (NodeCheck=)" if is_back else "was shut down"
            text = f"{unit} waits for {home}, which {why}; {hint}"
            return CheckResult(Outlook.WAITING, text, has_no_node=True)
        if all(refusals.values()) and not self.eligibility.awaits_group(row):
            return self._without_node(row, refusals)
        progress = self.eligibility.inhibition(unit) or "is being placed"
        return CheckResult(Outlook.WAITING, f"{unit} {progress}")

    def _without_node(self, row: Row, refusals: dict[NodeName, str]) -> CheckResult:
        """Return the result for an exclusive unit that every node refuses."""
        failed = sorted(filter(row.is_given_up_on, row.fail_counts))
        others = "; ".join(f"{node}: {text}" for node, text in refusals.items() if node not in failed)
        text = f"no node may run {row.unit} ({others})"
        if failed:
            causes = ", ".join(sorted({row.fail_counts[node].reason for node in failed}))
            rest = f"; no other node may run it ({others})" if others else ""
            what = skips(row, failed) or f"failed on {', '.join(failed)}: {causes}"
            text = f"{row.unit} {what}{rest}{_KEEPS_TRYING}"
        outlook = Outlook.WAITING if self.eligibility.awaits_score(row) else Outlook.UNSATISFIABLE
        return CheckResult(outlook, text, has_no_node=True)

    def _unrequested(self, row: Row) -> CheckResult:
        """Return the result for a unit without a desired state. An instance may have run earlier."""
        unit = row.unit
        if self._view.is_exclusive(unit) or row.is_seen_alive or self._readiness.pending_states(unit):
            return CheckResult(Outlook.WAITING, f"no start of {unit} has been requested yet")
        text = f"{unit} is down, and no start was requested; start it with: systemctl start {unit}"
        return CheckResult(Outlook.WAITING, text, stalled=unit)

    def _per_node(self, row: Row, spec: UnitSpec) -> CheckResult:
        """Return the result for a per-node unit that is not up on any node."""
        unit, failed = row.unit, row.failed_instances
        known = self._failed.pop(unit, None)
        errors = file_errors(row, self._view.state.nodes)
        if errors and not self.eligibility.may_run_on(row.offered_by, spec):
            return CheckResult(Outlook.UNSATISFIABLE, errors[min(errors)])
        if not self.eligibility.may_run_on(row.reports, spec):
            return CheckResult(
                Outlook.WAITING, f"{unit} may not run on any available node", has_no_node=True
            )
        if self.eligibility.may_start_elsewhere(row, spec):
            return CheckResult(Outlook.WAITING, f"{unit} is starting")
        if not failed:
            state = "has completed" if row.is_done else "is down"
            text = f"{unit} {state}; start it with: systemctl start {unit}"
            return CheckResult(Outlook.WAITING, text, stalled=unit)
        since = known[1] if known is not None and known[0] == row.revision else self._view.now
        self._failed[unit] = (row.revision, since)
        outlook = Outlook.UNSATISFIABLE if since + FAILURE_USEC <= self._view.now else Outlook.WAITING
        fail_count = row.fail_counts.get(failed[0])
        cause = f": {fail_count.reason}" if fail_count is not None else " (see its journal)"
        is_retried = fail_count is not None and row.is_recovered and not row.is_left_alone
        outcome = _KEEPS_TRYING if is_retried else f"; start it with: systemctl start {unit}"
        what = skips(row, failed) or f"has failed on {failed[0]}{cause}"
        return CheckResult(outlook, f"{unit} {what}{outcome}")
