# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.model.state: commands that report unit specs and set the desired state."""

import pytest

from synod.model.commands import (
    AdoptSpec,
    Desired,
    DrainNode,
    MoveUnit,
    NodeState,
    Release,
    ReportSpecs,
    SetNode,
    SpecReport,
    StopReason,
)
from synod.model.spec import UnitSpec, digest
from tests.model.state.helpers import APP, DB, DB_SPEC, WEB, A, B, C, Log, found

# Specs


def test_a_spec_that_all_report_is_adopted(log: Log) -> None:
    assert log.state.rows[DB].spec == DB_SPEC
    assert list(log.state.edges.needed_by[DB]) == [WEB]


def test_another_spec_waits_until_all_report_it(log: Log) -> None:
    newer = UnitSpec(unit=DB, instances=2)
    log.report(A, newer)
    assert log.state.rows[DB].spec == DB_SPEC
    log.report(B, newer)
    assert log.state.rows[DB].spec == newer


def test_a_lost_node_has_no_voice_in_adoption(log: Log) -> None:
    newer = UnitSpec(unit=DB, instances=2)
    log.report(A, newer)
    assert DB in log.add(SetNode(node=B, state=NodeState.LOST)).units
    assert log.state.rows[DB].spec == newer


def test_adoption_by_an_administrator(log: Log) -> None:
    newer = UnitSpec(unit=WEB, instances=2)
    log.report(A, newer)
    log.add(AdoptSpec(unit=WEB, node=A))
    assert log.state.rows[WEB].spec == newer
    assert DB not in log.state.edges.needed_by
    assert "has no annotated unit" in log.add(AdoptSpec(unit=WEB, node=C)).refusal
    assert "has no annotated unit" in log.add(AdoptSpec(unit=APP, node=A)).refusal


def test_a_complete_report_replaces_what_was_said_before(log: Log) -> None:
    change = log.report(A, DB_SPEC, is_complete=True)
    assert set(change.units) == {DB, WEB}
    assert A not in log.state.rows[WEB].reports
    assert A in log.state.rows[DB].reports


def test_a_unit_that_a_node_has_no_more(log: Log) -> None:
    log.add(ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=None),)))
    assert list(log.state.rows[DB].reports) == [B]
    assert log.state.rows[DB].reports[B] == digest(DB_SPEC)
    assert "not a node" in log.report(C, DB_SPEC).refusal


# Start and stop requests


def test_a_start_reaches_what_it_pulls_in(log: Log) -> None:
    change = log.start(WEB)
    assert change.units == (WEB, DB)
    for unit in (WEB, DB):
        assert log.state.rows[unit].desired is Desired.STARTED
        assert log.state.rows[unit].revision == log.index
        assert log.state.rows[unit].is_wanted


def test_a_stop_reaches_the_unit_alone(log: Log) -> None:
    log.start(WEB)
    assert log.stop(DB).units == (DB,)
    assert log.state.rows[DB].desired is Desired.STOPPED
    assert log.state.rows[WEB].desired is Desired.STARTED


def test_a_unit_that_no_node_has_cannot_be_requested(log: Log) -> None:
    assert "no node of the cluster has an annotated unit 'app.service'" in log.start(APP).refusal
    log.add(ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=None),)))
    log.add(ReportSpecs(node=B, reports=(SpecReport(unit=DB, spec=None),)))
    assert "daemon-reload" in log.state.absence(DB)


def test_a_unit_that_the_nodes_disagree_about_from_the_start_cannot_be_requested() -> None:
    log = Log()
    log.add(found())
    log.add(SetNode(node=A, state=NodeState.UNATTENDED, boot="a1"))
    log.report(A, DB_SPEC)  # it has no voice, hence nothing is adopted
    assert log.state.rows[DB].spec is None
    assert "synodctl adopt db.service --from NODE" in log.start(DB).refusal
    log.add(SetNode(node=A, state=NodeState.LEFT, boot="a1"))
    assert "no node that runs units has" in log.start(DB).refusal


def test_boot_sets_the_desired_state_only_where_there_is_none(log: Log) -> None:
    assert not log.start(DB, only_if_absent=True).refusal
    log.stop(DB)
    assert "is already stopped" in log.start(DB, only_if_absent=True).refusal
    assert log.state.rows[DB].desired is Desired.STOPPED


def test_a_late_request_counts_only_against_an_unchanged_row(log: Log) -> None:
    log.start(DB)
    revision = log.state.rows[DB].revision
    assert not log.stop(DB, revision=revision).refusal
    assert "a newer request for" in log.start(DB, revision=revision).refusal


def test_a_start_forgives_a_failure_and_a_stop_forgets_a_move(log: Log) -> None:
    log.start(DB)
    log.grant(DB, A)
    log.add(MoveUnit(unit=DB, node=B))
    epoch = log.state.rows[DB].grants[0].epoch
    log.add(Release(unit=DB, node=A, epoch=epoch, ending=StopReason.FAILED, is_failed_oneshot=True))
    assert not log.state.rows[DB].is_wanted
    log.start(DB)
    assert log.state.rows[DB].is_wanted
    assert log.state.rows[DB].pin == B
    log.stop(DB)
    assert log.state.rows[DB].pin is None


def test_a_move_is_over_when_the_unit_has_been_given_to_a_node(log: Log) -> None:
    log.start(DB)
    log.add(MoveUnit(unit=DB, node=A))
    log.grant(DB, A)
    assert log.state.rows[DB].pin is None
    log.add(MoveUnit(unit=DB, node=A))
    assert log.state.rows[DB].pin is None


@pytest.mark.parametrize("is_drained", [False, True])
def test_a_move_to_a_node_that_goes_is_forgotten(log: Log, *, is_drained: bool) -> None:
    log.add(MoveUnit(unit=DB, node=B))
    gone = SetNode(node=B, state=NodeState.LOST)
    assert DB in log.add(DrainNode(node=B, is_drained=True) if is_drained else gone).units
    assert log.state.rows[DB].pin is None


def test_a_move_needs_a_node_that_has_the_unit(log: Log) -> None:
    assert log.add(MoveUnit(unit=DB, node=B)).units == (DB,)
    assert log.state.rows[DB].pin == B
    assert "'c' is not a node of this cluster" in log.add(MoveUnit(unit=DB, node=C)).refusal
    log.report(B, is_complete=True)
    assert "'b' has no unit 'db.service'" in log.add(MoveUnit(unit=DB, node=B)).refusal
    assert "no node of the cluster" in log.add(MoveUnit(unit=APP, node=A)).refusal
