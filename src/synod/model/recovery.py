# SPDX-License-Identifier: LGPL-2.1-or-later
"""What becomes of a unit that failed: whether it is tried again, and where it may still be tried.

Law 1: only what has been up since somebody asked for it is recovered, or what another unit upholds; a start
       that fails is told to whoever asked for it, and not repeated behind their back.
Law 2: a node is given up after FailureLimit= failures, until they are forgotten (FailureExpireSec=, by the
       leader's clock) or somebody asks for the unit anew.
Law 3: when every node that may ever run the unit is given up, so is the unit.
Law 4: with OnUnitFailure=stop or ignore nothing is tried again that has failed.
Law 5: while the cluster is paused nothing is recovered; afterwards that is made up for.
Law 6: with OnNodeShutdown=wait a unit stays down while the node that was shut down under it is away. That
       ends with the time that it has (by the leader's clock), with a word on the unit, and with the node.
"""

from collections.abc import Iterable, Mapping

from synod.base.ids import NodeName, UnitName
from synod.model.commands import ForgetFailures, NodeState, Release, RequestedRole, StopReason
from synod.model.rows import FailCount, Failure, Grant, NodeRow, Row, barred
from synod.model.spec import Reaction
from synod.model.spec_index import SpecIndex


def note_failure(
    row: Row,
    nodes: Mapping[NodeName, NodeRow],
    specs: SpecIndex,
    release: Release,
    *,
    is_upheld: bool = False,
) -> None:
    """Note that a wanted unit ended by itself, and give it up if there is nothing to try any more.

    What is upheld is tried again however it ended (Upholds=).
    """
    spec, has_failed = row.spec, release.ending is StopReason.FAILED
    is_recovered = (row.has_been_up or is_upheld) and spec is not None and spec.failure_limit > 0
    is_a_case = spec is not None and spec.when_failed is Reaction.RECOVER if has_failed else is_upheld
    if is_a_case and is_recovered:
        before = row.fail_counts.get(release.node)
        count = before.count + 1 if before is not None else 1
        row.fail_counts[release.node] = FailCount(count=count, reason=release.reason)
        if any(not row.is_given_up_on(node) for node in eligible_nodes(row, nodes, specs)):
            return
    row.failure = Failure(
        node=release.node, ending=release.ending, reason=release.reason, was_skipped=release.was_skipped,
        is_done=release.ending is StopReason.FINISHED and (release.has_worked or release.was_skipped),
    )  # fmt: skip


def ask_again(
    rows: Mapping[UnitName, Row], row: Row, index: int, *, is_moved: bool = False
) -> list[UnitName]:
    """Want those anew that have done their work for a unit which has lost its place and is to come back.

    On one node, too, each start runs them. For a unit that the cluster moves only those run again that have
    to be where it is: the others would take the room for which it leaves, and give it back, without end.
    What runs everywhere has been there already.
    """
    found = list[UnitName]()
    spec = row.spec if row.is_wanted and not row.grants else None
    needed = spec.requires if spec is not None else ()
    if spec is not None and is_moved:
        needed = tuple(name for name in needed if name in spec.colocate_with)
    for name in needed:
        other = rows.get(name)
        if other is not None and other.is_done and not (is_moved and other.oneshot_results):
            other.failure, other.revision = None, index
            if other.oneshot_results:
                other.forget_ends()
            found += (name, *ask_again(rows, other, index))
    return found


def forget(row: Row | None, command: ForgetFailures) -> str:
    """Forget failures that are too old; return why not."""
    fail_count = row.fail_counts.get(command.node) if row is not None else None
    if row is None or fail_count is None or fail_count.count != command.count:
        return f"the fail count of '{command.unit}' on '{command.node}' is not {command.count}"
    del row.fail_counts[command.node]
    return ""


def went_with(row: Row, grant: Grant, node: NodeRow) -> None:
    """Note that a unit was stopped because its node is shut down, unless another instance relieves it."""
    is_at_home = row.is_due and not row.grants and not grant.is_revoked and not node.is_drained
    if _waits_for(row, node) and is_at_home and row.revision < node.since:
        row.awaited = node.name


def _waits_for(row: Row, node: NodeRow) -> bool:
    is_patient = row.spec is not None and row.spec.instances == 1 and row.spec.shutdown_wait_usec != 0
    return is_patient and node.state is NodeState.LEAVING


def is_held_up(row: Row, nodes: Mapping[NodeName, NodeRow]) -> bool:
    """Whether another start would change where or when a wanted unit starts."""
    if row.grants:
        return any(_waits_for(row, nodes[grant.node]) for grant in row.grants.values())
    return bool(row.fail_counts) or row.awaited is not None


def give_up_waiting(rows: Iterable[Row], node: NodeName) -> list[UnitName]:
    """Let units start elsewhere that have waited for a node; return which."""
    found = [row for row in rows if row.awaited == node]
    for row in found:
        row.awaited = None
    return [row.unit for row in found]


def node_changed(rows: Iterable[Row], node: NodeName, *, is_back: bool) -> list[UnitName]:
    """Note that a node may run units again, or not any more; return the units that this concerns.

    Those that prefer it go back to it (Failback=yes). A move to it that has not begun will not: nobody
    expects it later.
    """
    found = list[UnitName]()
    for row in rows:
        fails_back = is_back and row.spec is not None and row.spec.fails_back and bool(row.grants)
        if fails_back or row.pin == node:
            row.may_fail_back = row.may_fail_back or fails_back
            row.pin = None if row.pin == node else row.pin
            found.append(row.unit)
    return found


def pause(rows: Mapping[UnitName, Row], *, is_paused: bool, index: int) -> tuple[UnitName, ...]:
    """Leave all units to administrators, or take care of them again: also of what went down meanwhile."""
    for row in rows.values():
        row.is_paused = is_paused
        if not is_paused and row.failure is not None and row.failure.ends_with_pause:
            row.failure, row.revision = None, index  # with which those come back that went down with it
        if not is_paused and any(row.lacks.values()) and row.is_per_node:
            row.revision = index  # each node stops its own instance now
    return tuple(rows)


def eligible_nodes(row: Row, nodes: Mapping[NodeName, NodeRow], specs: SpecIndex) -> list[NodeName]:
    """List the nodes that may run a unit sooner or later, whatever their state is now."""
    spec = row.spec
    if spec is None:
        return []
    return [
        name
        for name, text in row.reports.items()
        if specs.is_same(text, spec)
        and nodes[name].state is not NodeState.LEFT
        and nodes[name].role is not RequestedRole.WITNESS
        and not barred(spec, nodes[name])
    ]
