# SPDX-License-Identifier: LGPL-2.1-or-later
"""Interprets the result of a single operation: the resource's role, or a failure and its consequences.

Source: Pacemaker's unpack.c.
"""

from dataclasses import dataclass

from synod.importers.cib.parse.resources import Configured, Inventory
from synod.importers.cib.status.digests import Match, check
from synod.importers.cib.status.failures import Failures
from synod.importers.cib.status.history import (
    DEGRADED,
    DONE,
    ERROR,
    FAILED_PROMOTED,
    FATAL,
    HARD,
    MISSING,
    NO_DEVICE,
    NO_SECRETS,
    NOT_CONNECTED,
    NOT_INSTALLED,
    NOT_RUNNING,
    NOT_SUPPORTED,
    OK,
    PENDING,
    PROMOTED,
    Entry,
    Histories,
)
from synod.importers.cib.status.on_fail import Handling, handling
from synod.importers.cib.status.status import add_running, ban, can_fence
from synod.planner.core.facts import Kind, Node, Role

_NO_CONFIGURATION, _UNIMPLEMENTED = 6, 3
_HARD_CODES = (2, 4, 5)


@dataclass(slots=True, kw_only=True)
class State:
    """The replay state of a resource on a node."""

    one: Configured
    node: Node
    on_fail: Handling = Handling.IGNORE
    last_failure: Entry | None = None


class Results:
    """Applies operation results, oldest first."""

    def __init__(self, inventory: Inventory, histories: Histories, failures: Failures) -> None:
        """Use the replay's inventory, histories and fail counts."""
        self.inventory = inventory
        self.histories = histories
        self.failures = failures

    def read(self, state: State, entry: Entry) -> None:
        """Apply an operation's result to ``state`` and to the resource."""
        if not entry.is_telling:
            return
        one, facts, node = state.one, state.one.facts, state.node
        is_expired = self._is_expired(state, entry)
        is_masked = entry.is_masked and not one.is_bundled
        original = entry.rc
        self._remap(state, entry, is_expired=is_expired, is_masked=is_masked)
        if is_expired and self._skips(state, entry, original, is_masked=is_masked):
            return
        if is_masked:
            self._succeed(state, entry, entry.expected, is_masked=True)
            banned = facts if facts.is_unique else one.top.facts
            ban(self.inventory, banned, node.name)
        elif entry.status == PENDING:
            self._pend(state, entry)
        elif entry.status == DONE:
            self._succeed(state, entry, entry.rc, is_masked=False)
        else:
            self._fail(state, entry)

    def _is_expired(self, state: State, entry: Entry) -> bool:
        """Return whether an entry has passed the failure timeout; clear the fail count if that is due."""
        one, node, failures = state.one, state.node, self.failures
        if entry.status == MISSING:
            return False
        is_last = entry.id.endswith("_last_failure_0")
        is_expired, clears, seconds = False, False, self.inventory.options.seconds
        if one.timeout_msec >= 1000 and entry.changed >= 0:
            is_expired = seconds >= entry.changed + one.timeout_msec // 1000 and not self._is_kept(
                one, entry
            )
            count = failures.count(node, one, entry)
            if is_expired and failures.count(node, one, entry, is_effective=False):
                clears, is_expired = count == 0, count == 0
            elif is_expired:
                clears = is_last and one.reconnect_msec > 0
        if not is_expired and is_last and entry.task in ("start", "monitor"):
            match = check(self.inventory, one, entry, node.name)
            clears = clears or match not in (Match.SAME, Match.UNKNOWN)
        if clears:
            failures.clear(node, one)
        return is_expired and not (entry.is_probe and entry.rc in (OK, NOT_RUNNING, PROMOTED, *DEGRADED))

    def _is_kept(self, one: Configured, entry: Entry) -> bool:
        """Return whether a connection's failure must not expire before its node has been fenced."""
        remote = self.inventory.members.nodes.get(one.facts.id)
        fences = self.inventory.options.tunables.fences
        is_monitor = entry.task == "monitor" and entry.interval > 0
        return (
            one.reconnect_msec > 0 and fences and is_monitor and remote is not None and not remote.was_fenced
        )

    def _skips(self, state: State, entry: Entry, original: int, *, is_masked: bool) -> bool:
        facts = state.one.facts
        if is_masked and original != entry.expected:
            facts.role = Role.UNKNOWN if facts.role <= Role.STOPPED else facts.role
            return True
        if entry.rc == entry.expected:
            return False
        return not entry.interval or (state.node.is_online and not state.node.is_unclean)

    def _remap(self, state: State, entry: Entry, *, is_expired: bool, is_masked: bool) -> None:
        """Set an entry's status by comparing its exit code with the expected exit code."""
        facts = state.one.facts
        entry.rc = DEGRADED.get(entry.rc, entry.rc)
        if is_masked:
            entry.status, entry.rc = DONE, NOT_RUNNING
        if entry.status in (NO_DEVICE, NO_SECRETS):
            entry.status = HARD
        if entry.status not in (DONE, ERROR):
            return
        is_expected = entry.rc == entry.expected
        entry.status = DONE if is_expected else ERROR
        if entry.rc == OK:
            entry.status = DONE if entry.is_probe and entry.expected == NOT_RUNNING else entry.status
        elif entry.rc == NOT_RUNNING:
            if entry.is_probe or is_expected or not facts.is_managed:
                entry.status, facts.role = DONE, Role.STOPPED
                state.on_fail = Handling.IGNORE
                facts.next_role = Role.UNKNOWN
        elif entry.rc in (PROMOTED, FAILED_PROMOTED):
            is_good = entry.rc == PROMOTED
            entry.status = (DONE if entry.is_probe else entry.status) if is_good else ERROR
            if not is_expired or (is_good and is_expected):
                facts.role = Role.PROMOTED
        else:
            self._remap_error(state, entry, is_expired=is_expired)

    def _remap_error(self, state: State, entry: Entry, *, is_expired: bool) -> None:
        if entry.rc == _NO_CONFIGURATION:
            entry.status = FATAL
        elif entry.rc == _UNIMPLEMENTED and entry.interval:
            entry.status = NOT_SUPPORTED
        elif entry.rc in _HARD_CODES or entry.rc == _UNIMPLEMENTED:
            entry.status = HARD
            if not is_expired and entry.task == "stop" and not can_fence(self.inventory, state.node):
                state.one.facts.is_managed, state.one.facts.is_blocked = False, True
        elif entry.status == DONE:
            entry.status = ERROR

    # Success

    def _succeed(self, state: State, entry: Entry, rc: int, *, is_masked: bool) -> None:
        """Set the role that follows from a successful operation, or from an ignored failure."""
        facts, task = state.one.facts, entry.task
        forgives = False
        if rc == NOT_INSTALLED or is_masked:
            facts.role = Role.STOPPED
        elif rc == NOT_RUNNING:
            forgives = True
        elif task in ("start", "stop", "promote", "migrate_from"):
            forgives = True
            facts.role = {"stop": Role.STOPPED, "promote": Role.PROMOTED}.get(task, Role.STARTED)
        elif task == "demote":
            forgives = state.on_fail is Handling.DEMOTE
            facts.role = Role.UNPROMOTED
        elif task == "migrate_to":
            self._leave(state, entry)
        else:
            last = state.last_failure
            forgives = task == "monitor" and last is not None and last.key == entry.key
            _activate(state.one)
        kept = (Handling.STOP, Handling.BAN, Handling.STANDBY, Handling.FENCE)
        if state.on_fail is Handling.RESET_REMOTE and state.one.reconnect_msec:
            return
        if forgives and state.on_fail not in kept:
            state.on_fail = Handling.IGNORE
            facts.next_role = Role.UNKNOWN

    def _pend(self, state: State, entry: Entry) -> None:
        """Apply an operation that is still pending."""
        one, last = state.one, state.last_failure
        is_same = last is not None and (last.task, last.interval) == (entry.task, entry.interval)
        if is_same and last is not None and last.changed >= entry.changed >= 0:
            return  # the operation has already failed
        if entry.task == "start":
            one.facts.is_start_pending = True
            _activate(one, is_forced=True)
        elif entry.task == "promote":
            one.facts.role = Role.PROMOTED
        elif entry.task == "migrate_to" and state.node.is_unclean:
            target = self.inventory.members.find(None, entry.element.get("migrate_target"))
            if target is not None:
                one.facts.stops[target.name] = True
        if not one.pending and not entry.is_probe:
            one.pending = entry.task
            one.facts.pending_on = state.node.name

    # Failure

    def _fail(self, state: State, entry: Entry) -> None:
        one, facts, node = state.one, state.one.facts, state.node
        banned = facts if facts.is_unique else one.top.facts
        remote = self.inventory.members.nodes.get(facts.id)
        is_remote = facts.is_connection and remote is not None and not remote.launcher
        wanted = handling(one, self.inventory.options, entry.task, entry.interval, is_remote=is_remote)
        if entry.status == MISSING:
            if wanted is Handling.IGNORE:
                state.on_fail = Handling.BAN
            ban(self.inventory, banned, node.name)
            self._record(state, entry, wanted)
            return
        if entry.status == NOT_CONNECTED and node.connection:
            connection = self.inventory.all[node.connection].facts
            if connection.is_managed:
                connection.is_failed = connection.must_stop = True
        is_stop = entry.task == "stop"
        if wanted is Handling.IGNORE or (wanted is Handling.RESTART_CONTAINER and is_stop):
            self._succeed(state, entry, entry.expected, is_masked=False)
            facts.ignores_failures = True
            if wanted is Handling.RESTART_CONTAINER and state.on_fail <= Handling.RESTART:
                state.on_fail = wanted
            return
        self._record(state, entry, wanted)
        if entry.status == HARD:
            ban(self.inventory, banned, node.name)
        elif entry.status == FATAL:
            ban(self.inventory, banned)

    def _record(self, state: State, entry: Entry, wanted: Handling) -> None:
        """Record a failure, and the role in which it leaves the resource."""
        one, facts, node = state.one, state.one.facts, state.node
        state.last_failure = entry
        state.on_fail = max(state.on_fail, wanted)
        if entry.task == "stop":
            ban(self.inventory, facts, node.name)
        elif entry.task == "migrate_to":
            self._fail_to_leave(state, entry)
        elif entry.task == "migrate_from":
            self._fail_to_arrive(state, entry)
        elif entry.task == "promote":
            facts.role = Role.PROMOTED
        elif entry.task == "demote" and wanted is Handling.BLOCK:
            facts.role, facts.next_role = Role.PROMOTED, Role.STOPPED
        elif entry.task == "demote":
            facts.role = Role.STOPPED if entry.rc == NOT_RUNNING else Role.UNPROMOTED
        if entry.is_probe and entry.rc == NOT_INSTALLED:
            facts.role = Role.STOPPED
        elif facts.role < Role.STARTED:
            _activate(one)
        self._limit(state, entry, wanted)

    def _limit(self, state: State, entry: Entry, wanted: Handling) -> None:
        """Limit the role that a resource may have after a failure."""
        one, facts = state.one, state.one.facts
        stops = wanted is Handling.STOP or (wanted is Handling.RESET_REMOTE and one.reconnect_msec > 0)
        limit = Role.STOPPED if stops else Role.UNPROMOTED if entry.task == "promote" else Role.STARTED
        if limit is not Role.STARTED:
            facts.next_role = max(facts.next_role, limit)
        if stops:
            top = one.top.facts
            ban(self.inventory, top if top.kind is Kind.CLONE and not top.is_unique else facts)

    # Live migration

    def _leave(self, state: State, entry: Entry) -> None:
        """Apply a successful migrate_to, which is the first half of a live migration."""
        facts, histories, nodes = state.one.facts, self.histories, self.inventory.members
        source, target = (entry.element.get(name) for name in ("migrate_source", "migrate_target"))
        if source is None or target is None or source.casefold() != state.node.name.casefold():
            return
        has_changed = histories.has_changed_since(source, facts.id, entry)
        arrival = histories.find(target, facts.id, "migrate_from", source)
        if arrival is not None and has_changed:
            return
        is_over = self._is_over(target, facts.id, entry, arrival)
        if has_changed and is_over:
            return
        status = PENDING if arrival is None else arrival.status
        if arrival is not None and (arrival.rc, status) == (OK, DONE):
            facts.role = Role.STOPPED
            facts.dangling.append(state.node.name)
            return
        facts.role = Role.STARTED
        there = nodes.find(None, target)
        is_there = there is not None and there.is_online and not is_over
        if (
            status == PENDING
            and there is not None
            and there.is_online
            and histories.is_unknown(target, facts.id)
        ):
            return
        if is_there and there is not None:
            add_running(self.inventory, state.one, there)
            if status == PENDING and state.node.is_online:
                facts.source, facts.target = state.node.name, there.name
        elif status != PENDING or not has_changed:
            facts.is_failed = facts.must_stop = True
            facts.is_migratable = False

    def _is_over(self, node: str, name: str, leave: Entry | None, arrival: Entry | None) -> bool:
        """Return whether a node has a result for the resource that is newer than the migration."""
        entry = arrival or leave
        if entry is None:
            return False
        if leave is not None and node.casefold() == (entry.element.get("migrate_source") or "").casefold():
            entry = leave
        histories = self.histories
        return histories.has_changed_since(node, name, entry) or histories.is_stopped_since(
            node, name, entry
        )

    def _fail_to_leave(self, state: State, entry: Entry) -> None:
        facts, histories = state.one.facts, self.histories
        source, target = (entry.element.get(name) for name in ("migrate_source", "migrate_target"))
        if source is None or target is None:
            return
        facts.role = Role.STARTED
        arrival = histories.find(target, facts.id, "migrate_from", source)
        if arrival is not None and (arrival.rc, arrival.status) != (OK, DONE):
            arrival = None
        if not histories.is_unknown(target, facts.id) and not self._is_over(
            target, facts.id, entry, arrival
        ):
            self._run_also_on(target, state)
        elif not histories.has_changed_since(source, facts.id, entry):
            facts.dangling.append(state.node.name)

    def _fail_to_arrive(self, state: State, entry: Entry) -> None:
        facts, histories = state.one.facts, self.histories
        source, target = (entry.element.get(name) for name in ("migrate_source", "migrate_target"))
        if source is None or target is None:
            return
        facts.role = Role.STARTED
        leave = histories.find(source, facts.id, "migrate_to", target)
        if leave is not None and (leave.rc, leave.status) != (OK, DONE):
            leave = None
        if not histories.is_unknown(source, facts.id) and not self._is_over(source, facts.id, leave, entry):
            self._run_also_on(source, state)

    def _run_also_on(self, name: str, state: State) -> None:
        there = self.inventory.members.find(None, name)
        if there is not None and there.is_online:
            add_running(self.inventory, state.one, there)


def _activate(one: Configured, *, is_forced: bool = False) -> None:
    """Set a resource's role to the lowest active role, unless it is already active and not forced."""
    if is_forced or one.facts.role < Role.STARTED:
        one.facts.role = Role.UNPROMOTED if one.top.facts.is_promotable else Role.STARTED
