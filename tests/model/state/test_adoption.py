# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.model.state: instances that run, or may run, without a grant."""

import pytest

from synod.base.ids import NodeName
from synod.model.adoption import alarm_text, surplus
from synod.model.commands import (
    AdoptSpec,
    Desired,
    Fenced,
    MoveUnit,
    NewGrant,
    NodeState,
    Observation,
    Observe,
    OneshotResult,
    Origin,
    Plan,
    Proof,
    ReportSpecs,
    SetDesired,
    SetNode,
    SpecReport,
)
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from tests.model.state.helpers import APP, DB, DB_SPEC, A, B, Log

# Copies that were found


def found_by(log: Log, *nodes: NodeName, spec: UnitSpec = DB_SPEC) -> None:
    for node in nodes:
        log.add(ReportSpecs(node=node, reports=(SpecReport(unit=spec.unit, spec=spec, is_running=True),)))


def test_a_copy_is_found_whatever_its_own_node_allows(log: Log) -> None:
    """The others have to know that it runs: their annotation, which allows one copy, counts."""
    found_by(log, B, spec=UnitSpec(unit=DB, instances=None))
    assert list(log.state.rows[DB].found) == [B]


def test_a_copy_is_found_until_it_is_granted_or_down(log: Log) -> None:
    found_by(log, A, B)
    row = log.state.rows[DB]
    assert list(row.found) == [A, B]
    order = NewGrant(unit=DB, instance=0, node=A, in_place=True)
    log.add(Plan(revision=log.state.revision, grants=(order,), revokes=()))
    assert (list(row.found), row.desired, row.has_been_up, row.kept) == ([B], Desired.STARTED, True, 1)
    log.add(Observe(node=B, observations=(Observation(unit=DB, active="deactivating"),)))
    assert list(row.found) == [B]
    log.add(Observe(node=B, observations=(Observation(unit=DB, active="inactive"),)))
    assert row.found == {}


def test_what_stopped_meanwhile_is_not_granted_in_place(log: Log) -> None:
    found_by(log, A)
    order = NewGrant(unit=DB, instance=0, node=A, in_place=True)
    plan = Plan(revision=log.state.revision, grants=(order,), revokes=())
    log.add(Observe(node=A, observations=(Observation(unit=DB, active="failed"),)))
    assert log.add(plan).refusal == ""
    assert log.state.rows[DB].grants == {}


def test_a_copy_is_not_found_any_more_when_its_node_or_its_annotation_is_gone(log: Log) -> None:
    row = log.state.rows[DB]
    found_by(log, A, B)
    log.add(ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=None),)))
    assert list(row.found) == [B]
    log.add(SetNode(node=B, state=NodeState.ONLINE, boot="another", origin=Origin(ended="b1")))
    assert row.found == {}


def test_a_holder_is_not_found_and_what_may_run_everywhere_is_not_either(log: Log) -> None:
    order = NewGrant(unit=DB, instance=0, node=A)
    log.add(Plan(revision=log.state.revision, grants=(order,), revokes=()))
    found_by(log, A)
    found_by(log, B, spec=UnitSpec(unit=APP, instances=None))
    assert log.state.rows[DB].found == log.state.rows[APP].found == {}


def everywhere(log: Log) -> Row:
    """Let both nodes have a unit that may run everywhere; B is lost."""
    for node in (A, B):
        log.report(node, UnitSpec(unit=APP, instances=None))
    log.add(SetNode(node=B, state=NodeState.LOST))
    return log.state.rows[APP]


def test_who_cannot_be_heard_may_run_what_had_no_number(log: Log) -> None:
    row = everywhere(log)
    log.report(A, UnitSpec(unit=APP))
    assert row.spec == UnitSpec(unit=APP)
    assert list(row.found) == [B]
    log.add(SetNode(node=B, state=NodeState.ONLINE, boot="b1+1"))
    assert list(row.found) == [B], "without a reboot it may have run on: its node is to say"
    log.add(SetNode(node=B, state=NodeState.ONLINE, boot="b2", origin=Origin(ended="b1+1")))
    assert row.found == {}


def test_who_cannot_be_heard_may_have_begun_what_it_was_granted(log: Log) -> None:
    """For a while, the only annotation that counts is from a node that knows no limit."""
    log.report(A, UnitSpec(unit=APP))
    log.report(B, UnitSpec(unit=APP))
    log.add(SetDesired(unit=APP, node=A, desired=Desired.STARTED))
    order = NewGrant(unit=APP, instance=0, node=B)
    log.add(Plan(revision=log.state.revision, revokes=(), grants=(order,)))
    log.add(SetNode(node=B, state=NodeState.UNATTENDED, boot="b1"))
    log.report(A, UnitSpec(unit=APP, instances=None))
    log.add(AdoptSpec(unit=APP, node=A))
    assert log.state.rows[APP].grants == {}
    log.report(A, UnitSpec(unit=APP))
    assert list(log.state.rows[APP].found) == [B]


def test_who_has_left_runs_nothing_of_the_cluster_s(log: Log) -> None:
    row = everywhere(log)
    log.add(SetNode(node=B, state=NodeState.LEFT, boot="b1"))
    log.report(A, UnitSpec(unit=APP))
    assert row.found == {}


@pytest.mark.parametrize(("proof", "found"), [(Proof.LEASE, [B]), (Proof.DEVICE, []), (Proof.OPERATOR, [])])
def test_a_lease_that_is_over_proves_nothing_of_what_needed_none(
    log: Log, proof: Proof, found: list[NodeName]
) -> None:
    row = everywhere(log)
    since = log.state.nodes[B].since
    assert log.add(Fenced(node=B, boot="b1", proof=proof, by=A, since=since)).refusal == ""
    log.report(A, UnitSpec(unit=APP))
    assert list(row.found) == found


def test_a_lease_that_is_over_proves_that_a_limited_copy_is_gone(log: Log) -> None:
    found_by(log, B)
    log.add(SetNode(node=B, state=NodeState.LOST))
    since = log.state.nodes[B].since
    log.add(Fenced(node=B, boot="b1", proof=Proof.LEASE, by=A, since=since))
    assert log.state.rows[DB].found == {}


def test_a_lease_that_is_over_proves_nothing_of_what_was_told_since(log: Log) -> None:
    """The unit ran without a limit, and so without a watchdog, until its annotation changed."""
    log.add(SetNode(node=B, state=NodeState.LOST))
    since = log.state.nodes[B].since
    found_by(log, B)
    log.add(Fenced(node=B, boot="b1", proof=Proof.LEASE, by=A, since=since))
    assert list(log.state.rows[DB].found) == [B]


def test_an_operator_s_confirmation_is_void_once_the_node_was_heard(log: Log) -> None:
    def word(since: int) -> str:
        row = log.state.nodes[B]
        command = Fenced(node=B, boot=row.boot, proof=Proof.OPERATOR, by=A, since=since)
        return log.add(command).refusal

    assert "was reachable in the meantime" in word(log.state.nodes[B].since)
    for state in (NodeState.LOST, NodeState.UNATTENDED, NodeState.LEAVING):
        boot = "" if state is NodeState.LOST else log.state.nodes[B].boot
        log.add(SetNode(node=B, state=state, boot=boot))
        assert log.state.nodes[B].state is state
        assert "was reachable in the meantime" in word(log.state.nodes[B].since - 1)
        assert word(log.state.nodes[B].since) == ""
        assert log.state.nodes[B].state is NodeState.FENCED
        log.add(SetNode(node=B, state=NodeState.ONLINE, boot=log.state.nodes[B].boot + "+1"))


def test_a_move_to_where_the_unit_may_not_run_is_refused(log: Log) -> None:
    only_a = UnitSpec(unit=DB, nodes=(A,))
    for node in (A, B):
        log.add(ReportSpecs(node=node, reports=(SpecReport(unit=DB, spec=only_a),)))
    assert log.add(MoveUnit(unit=DB, node=B)).refusal == "'db.service' may not run on 'b': not in Nodes=a"
    assert log.state.rows[DB].pin is None


@pytest.mark.parametrize(
    ("active", "expected"),
    [("active", [A]), ("activating", [A]), ("deactivating", [A]), ("inactive", []), ("failed", [])],
)
def test_what_is_not_down_is_found_when_the_number_is_limited(
    log: Log, active: str, expected: list[NodeName]
) -> None:
    for node in (A, B):
        log.report(node, UnitSpec(unit=APP, instances=None))
    log.add(Observe(node=A, observations=(Observation(unit=APP, active=active),)))
    for node in (A, B):
        log.report(node, UnitSpec(unit=APP))
    assert list(log.state.rows[APP].found) == expected


def test_a_oneshot_result_counts_for_its_request_and_its_boot_only(log: Log) -> None:
    for node in (A, B):
        log.report(node, UnitSpec(unit=DB, instances=None))
    row = log.state.rows[DB]

    def is_done_after(revision: int | None) -> bool:
        oneshot_result = (
            OneshotResult(revision=revision, was_skipped=False) if revision is not None else None
        )
        log.add(
            Observe(
                node=B,
                observations=(Observation(unit=DB, active="inactive", oneshot_result=oneshot_result),),
            )
        )
        return row.is_done

    log.start(DB)
    earlier = row.revision
    log.start(DB)
    assert [is_done_after(revision) for revision in (earlier, row.revision, None)] == [False, True, True]
    log.add(SetNode(node=B, state=NodeState.ONLINE, boot="anew"))
    assert not is_done_after(None)


def test_the_text_of_a_conflict_is_a_format(log: Log) -> None:
    """apply() compares it with the text of an alarm, which another version may have written."""
    found_by(log, A, B)
    assert surplus(log.state.rows[DB], log.state.nodes, log.state.specs) == (
        "surplus: db.service runs on a, b, Instances=1: nothing is started or stopped until this is "
        "resolved; run 'systemctl stop db.service' on all but 1 of a, b"
    )


def test_a_cluster_of_level_1_stores_the_alarm_in_the_words_of_its_older_agents() -> None:
    text = "surplus: db.service runs on a and cannot be granted there: the node is unattended"
    older = "conflict: db.service runs on a and cannot be granted there: the node is unmanaged"
    assert (alarm_text(text, 1), alarm_text(text, 2)) == (older, text)
