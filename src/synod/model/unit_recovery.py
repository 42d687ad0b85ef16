# SPDX-License-Identifier: LGPL-2.1-or-later
"""Recovery of failed units: whether a unit is started again, when, and on which nodes.

A *batch unit* is a unit that is meant to end. Any other unit must stay active, so each end that nobody has
requested is a failure, and so is a start that a condition skips. The log applies these rules to exclusive
units. Each node applies them to its own other instances (engine/units/retries.py).

Invariant 1: a unit is restarted in place only if it has been up since its start request, or if another unit
    upholds it. Before that, each available node gets one attempt, as with Pacemaker's
    start-failure-is-fatal. A oneshot without RemainAfterExit= gets a single attempt in the whole cluster,
    unless a dependent waits for it (providers.py). Its next start request prefers the other nodes.
Invariant 2: after FailureLimit= failures on a node, the unit is not placed there until the fail count
    expires (FailureExpireSec=, on the leader's clock), a start request resets it, or a retry is due.
Invariant 3: a unit that must stay active, or is upheld, is never abandoned. While it lacks a node, the
    nodes that it has failed on get one more attempt after each pause. A batch unit stays failed instead.
Invariant 4: with OnUnitFailure=stop or ignore, or with FailureLimit=0, a unit is not started again.
Invariant 5: while the cluster is paused, no unit is recovered. Recovery takes place when the pause ends.
    Planning goes on, so that administrators can still start and move units.
Invariant 6: with OnNodeShutdown=wait, a unit stays down while the node on which it ran is shut down. The
    wait ends with its timeout (on the leader's clock), with a request for the unit, or when the node leaves,
    is removed or is drained. It has no grant meanwhile: one would look like that of a crashed node.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.model import data
from synod.model.commands import (
    SKIPPED,
    CountFailures,
    ForgetFailures,
    NodeState,
    Release,
    Retry,
    StopReason,
)
from synod.model.obstacles import ALLOWED
from synod.model.rows import PRERELEASE_LEVEL, FailCount, Failure, Grant, NodeRow, Row, may_run
from synod.model.spec import FAILURE_EXPIRE_DEFAULT, Reaction
from synod.model.spec_index import SpecIndex

FAILBACK_LEVEL: Final = 2
"""The feature level from which all scores of a group count for Failback=yes, and not only Prefer=."""
RETRY_LEVEL: Final = 2
"""The feature level from which invariant 3 holds. Before, the log treats every unit as a batch unit."""
JOB_FAILURE_LEVEL: Final = 3
"""The feature level from which the failure of a job counts against its node."""
GROUP_RETRY_LEVEL: Final = 3
"""The feature level from which a returning node is also tried at once for the sake of a follower."""
PAUSE_MAX_SEC: Final = 60
"""The longest pause between two attempts. The first is a second, and each is twice the one before."""
COUNT_MAX: Final = 1 << 31
"""Keeps a fail count within the integers of a snapshot, whatever a node reports."""


def pause_usec(retries: int) -> Usec:
    """Return the pause before the next attempt, in microseconds, after this number of retries."""
    return Usec(min(1 << min(retries, PAUSE_MAX_SEC.bit_length()), PAUSE_MAX_SEC) * USEC_PER_SEC)


def long_pause_usec(retries: int, expire_usec: int) -> Usec:
    """Return the pause before a retry that moves running units, in microseconds, after so many of those.

    It begins with a minute and triples, because each such retry is a short outage of healthy units. It stops
    growing at ``expire_usec``, the unit's FailureExpireSec=, but not below that key's default.
    """
    pause = PAUSE_MAX_SEC * USEC_PER_SEC
    for _ in range(retries):
        pause = min(3 * pause, max(FAILURE_EXPIRE_DEFAULT, expire_usec))
    return Usec(pause)


def lacks_node(row: Row) -> bool:
    """Whether an instance of an exclusive unit has no node, or only one on which it has failed too often."""
    spent = [node for node, one in row.fail_counts.items() if one.may_retry or row.is_given_up_on(node)]
    sound = [grant for grant in row.counted if grant.node not in spent]
    return row.spec is not None and row.is_due and len(sound) < (row.spec.instances or 0)


def counted(
    before: FailCount | None, reason: str, *, is_first_start: bool = False, rules_out_node: bool = False
) -> FailCount:
    """Return a fail count after one more failure. A retry is a single attempt."""
    before = before or FailCount(count=0, reason="")
    return FailCount(
        count=before.count + 1,
        reason=reason,
        is_first_start=is_first_start,
        rules_out_node=rules_out_node or before.may_retry,
        retries=before.retries,
    )


def skips(row: Row, nodes: Collection[NodeName]) -> str:
    """Return a phrase to follow the unit's name if the last failure on each node was a skip; else ""."""
    are_skips = all(node in row.fail_counts and row.fail_counts[node].reason == SKIPPED for node in nodes)
    return f"was skipped on {', '.join(nodes)} because of an unmet condition" if nodes and are_skips else ""


def after_pause(fail_count: FailCount) -> FailCount:
    """Return a fail count that allows one more attempt."""
    return replace(fail_count, retries=fail_count.retries + 1, may_retry=True)


def is_loss(release: Release) -> bool:
    """Whether a release reports the end of a unit that should have stayed active."""
    is_batch = release.is_batch or release.has_worked or release.is_failed_oneshot
    return not (is_batch or release.had_stop_job or release.ending is StopReason.STOPPED)


def note_failure(
    row: Row,
    nodes: Mapping[NodeName, NodeRow],
    specs: SpecIndex,
    release: Release,
    *,
    level: int,
    is_upheld: bool = False,
) -> None:
    """Record that a wanted unit exited by itself. Set ``row.failure`` if it is not to be recovered.

    An upheld unit (Upholds=) is also started again after a successful exit.
    """
    spec, has_failed, has_retries = row.spec, release.ending is StopReason.FAILED, level >= RETRY_LEVEL
    must_stay_active = has_retries and is_loss(release)
    is_first_start = not (row.has_been_up or is_upheld)
    has_one_attempt = release.is_failed_oneshot or row.is_left_alone or level == PRERELEASE_LEVEL
    is_final = is_first_start and has_one_attempt and not must_stay_active
    is_counted = spec is not None and spec.failure_limit > 0 and not is_final
    is_recovered = spec is not None and spec.when_failed is Reaction.RECOVER
    if is_counted and (is_recovered if has_failed else is_upheld or (is_recovered and must_stay_active)):
        fail_count = counted(
            row.fail_counts.get(release.node),
            release.reason,
            is_first_start=is_first_start,
            rules_out_node=release.rules_out_node,
        )
        lacked_disk = release.node in row.disks and row.disks[release.node].is_missing
        row.fail_counts[release.node] = replace(fail_count, lacked_disk=lacked_disk)
        if must_stay_active or (has_retries and is_upheld):
            return
        # Release 0.1.0 also waited for an absent node, and with FailureRetry= for a count to expire.
        is_patient = not has_retries and not is_first_start
        others = (nodes[name] for name in eligible_nodes(row, nodes, specs) if not row.is_given_up_on(name))
        if any(node.may_be_granted or is_patient for node in others):
            return
        if is_patient and spec is not None and spec.retries_after_expiry and row.has_been_up:
            return
    elif level >= JOB_FAILURE_LEVEL and release.is_failed_oneshot and row.is_recovered:
        fail_count = counted(row.fail_counts.get(release.node), release.reason)
        row.fail_counts[release.node] = replace(fail_count, is_of_job=True)
    elif release.has_worked and release.node in of_jobs(row):
        del row.fail_counts[release.node]
    row.failure = Failure(
        node=release.node,
        ending=release.ending,
        reason=release.reason,
        was_skipped=release.was_skipped,
        is_done=release.ending is StopReason.FINISHED
        and (release.has_worked or release.was_skipped)
        and not must_stay_active,
        is_failed_oneshot=release.is_failed_oneshot,
        is_batch=release.is_batch,
    )


def of_jobs(row: Row) -> dict[NodeName, FailCount]:
    """Return the fail counts that a start request keeps, because each run of a job is such a request."""
    return {node: one for node, one in row.fail_counts.items() if one.is_of_job}


def count_failures(row: Row | None, command: CountFailures) -> str:
    """Add failures that ended no grant. Return the reason for a refusal, or ""."""
    if row is None or command.node not in row.reports or command.count < 1:
        return f"'{command.unit}' cannot have failed {command.count} times on '{command.node}'"
    before = row.fail_counts.get(command.node, FailCount(count=0, reason=""))
    count = min(before.count + command.count, COUNT_MAX)
    row.fail_counts[command.node] = replace(before, count=count, reason=command.reason, may_retry=False)
    return ""


def retry(row: Row | None, command: Retry) -> str:
    """End a pause. Return the reason for a refusal, or ""."""
    counts = row.fail_counts if row is not None else {}
    due = {
        node: counts[node]
        for node, count in command.counts
        if node in counts and counts[node].count == count
    }
    counts |= {node: after_pause(fail_count) for node, fail_count in due.items() if not fail_count.may_retry}
    return "" if due else f"the fail counts of '{command.unit}' have changed"


def shorten_pauses(rows: Iterable[Row]) -> list[UnitName]:
    """Begin again with the shortest pause, because a node has booted. Return the affected units.

    That node may provide what the units lack, such as their storage.
    """
    found = [row for row in rows if any(one.retries for one in row.fail_counts.values())]
    for row in found:
        row.fail_counts = {node: replace(one, retries=0) for node, one in row.fail_counts.items()}
    return [row.unit for row in found]


def forget(row: Row | None, command: ForgetFailures) -> str:
    """Clear a fail count. Return the reason for a refusal, or ""."""
    fail_count = row.fail_counts.get(command.node) if row is not None else None
    if row is None or fail_count is None or fail_count.count != command.count:
        return f"the fail count of '{command.unit}' on '{command.node}' is not {command.count}"
    del row.fail_counts[command.node]
    return ""


def went_with(row: Row, grant: Grant, node: NodeRow) -> None:
    """Make a unit wait for its node if a shutdown stopped it, unless another instance relieves it."""
    is_at_home = row.is_due and not row.grants and not grant.is_revoked and not node.is_drained
    if _waits_for(row, node) and is_at_home and row.revision < node.since:
        row.awaited = node.name


def _waits_for(row: Row, node: NodeRow) -> bool:
    is_patient = row.spec is not None and row.spec.instances == 1 and row.spec.shutdown_wait_usec != 0
    return is_patient and node.state is NodeState.LEAVING


def is_held_up(row: Row, nodes: Mapping[NodeName, NodeRow]) -> bool:
    """Whether a new start request would change where or when a wanted unit starts."""
    if row.grants:
        return any(_waits_for(row, nodes[grant.node]) for grant in row.grants.values())
    return bool(row.fail_counts) or row.awaited is not None


def give_up_waiting(rows: Iterable[Row], node: NodeName) -> list[UnitName]:
    """Let the units that wait for a node start elsewhere, and return them."""
    found = [row for row in rows if row.awaited == node]
    for row in found:
        row.awaited = None
    return [row.unit for row in found]


def drop_moves(rows: Iterable[Row], node: NodeName) -> list[UnitName]:
    """Drop the moves to a node that may run units again, or no longer. Return the affected units.

    An administrator would not expect a move that has not begun to happen later.
    """
    found = [row for row in rows if row.pin == node]
    for row in found:
        row.pin = None
    return [row.unit for row in found]


def pause(rows: Mapping[UnitName, Row], *, is_paused: bool, index: int) -> tuple[UnitName, ...]:
    """Pause or resume the cluster, and return all units. Resuming recovers units that went down."""
    for row in rows.values():
        row.is_paused = is_paused
        if not is_paused and row.failure is not None and row.failure.ends_with_pause:
            row.failure, row.revision = None, index  # this also releases the units that it kept down
        if not is_paused and any(row.lacks.values()) and row.is_per_node:
            row.revision = index  # each node stops its own instance now
    return tuple(rows)


def eligible_nodes(row: Row, nodes: Mapping[NodeName, NodeRow], specs: SpecIndex) -> list[NodeName]:
    """List the nodes that may run a unit now or later, including nodes that are not online."""
    spec, with_data = row.spec, data.confined_to(row)
    if spec is None:
        return []
    names = sorted(set(spec.nodes)) or row.reports if with_data is None else sorted(with_data)
    same = (name for name in names if specs.is_same(row.reports.get(name, ""), spec))
    return [name for name in same if may_run(row, nodes[name], ALLOWED)]
