# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.model.state: plans, grants and failures, and the invariants of any sequence of commands."""

import copy

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from synod.base.ids import Epoch, NodeName, UnitName
from synod.model.alarms import ALARM_LENGTH_MAX, ALARMS_MAX
from synod.model.attributes import ATTRIBUTES_MAX
from synod.model.commands import (
    AddToken,
    AdoptSpec,
    Alarm,
    Command,
    Desired,
    DrainNode,
    ForgetFailures,
    MoveUnit,
    NewGrant,
    NodeState,
    Observation,
    Observe,
    Plan,
    Release,
    RemoveNode,
    ReportSpecs,
    Revocation,
    SetAttribute,
    SetDesired,
    SetNode,
    SpecReport,
    StopReason,
)
from synod.model.rows import FailCount, Failure, Grant
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from tests.model.state.helpers import APP, DB, DB_SPEC, SECRET, WEB, WEB_SPEC, A, B, Log, found, join

# Plans and proofs


def test_a_grant_s_epoch_is_the_index_of_its_plan(log: Log) -> None:
    log.start(DB)
    assert log.grant(DB, B).units == (DB,)
    assert log.state.rows[DB].grants == {0: Grant(instance=0, node=B, epoch=Epoch(log.index))}


def test_a_plan_from_another_revision_is_void(log: Log) -> None:
    log.start(DB)
    order = NewGrant(unit=DB, instance=0, node=A)
    stale = Plan(revision=log.state.revision - 1, grants=(order,), revokes=())
    assert "the plan is for revision" in log.add(stale).refusal
    assert log.state.rows[DB].grants == {}


def test_observations_alarms_and_tokens_do_not_void_plans(log: Log) -> None:
    revision = log.state.revision
    log.add(Observe(node=A, observations=(Observation(unit=DB, active="active"),)))
    log.add(Alarm(node=A, unit=DB, text="late"))
    log.add(AddToken(token="v", secret_hash=SECRET))
    assert log.state.revision == revision
    assert log.state.rows[DB].observed == {A: "active"}


def test_a_refusal_changes_nothing_but_the_index(log: Log) -> None:
    before = copy.deepcopy(log.state)
    assert log.start(APP).refusal
    before.applied = log.index
    assert log.state == before


def test_a_grant_is_never_given_twice(log: Log) -> None:
    log.start(DB)
    log.grant(DB, A)
    assert log.grant(DB, B).units == ()
    assert log.state.rows[DB].grants[0].node == A


def test_a_revoked_grant_stays_until_it_is_given_back(log: Log) -> None:
    log.start(DB)
    log.grant(DB, A)
    epoch = log.state.rows[DB].grants[0].epoch
    revoke = Revocation(unit=DB, instance=0, epoch=epoch)
    log.add(Plan(revision=log.state.revision, grants=(), revokes=(revoke,)))
    assert log.state.rows[DB].grants[0].is_revoked
    assert log.state.rows[DB].grants[0].epoch == epoch
    log.add(Release(unit=DB, node=A, epoch=epoch, ending=StopReason.STOPPED))
    assert log.state.rows[DB].grants == {}
    assert log.state.rows[DB].is_wanted


def test_a_revoke_of_another_epoch_does_nothing(log: Log) -> None:
    log.start(DB)
    log.grant(DB, A)
    revoke = Revocation(unit=DB, instance=0, epoch=Epoch(1))
    log.add(Plan(revision=log.state.revision, grants=(), revokes=(revoke,)))
    assert not log.state.rows[DB].grants[0].is_revoked


@pytest.mark.parametrize("ending", [StopReason.FAILED, StopReason.FINISHED])
def test_an_end_that_nobody_asked_for_is_remembered(log: Log, ending: StopReason) -> None:
    log.start(DB)
    log.grant(DB, A)
    epoch = log.state.rows[DB].grants[0].epoch
    log.add(Release(unit=DB, node=A, epoch=epoch, ending=ending, reason="exit-code", is_failed_oneshot=True))
    failure = Failure(node=A, ending=ending, reason="exit-code", is_failed_oneshot=True)
    assert log.state.rows[DB].failure == failure
    assert not log.state.rows[DB].is_wanted


def test_an_end_after_a_stop_is_no_failure(log: Log) -> None:
    log.start(DB)
    log.grant(DB, A)
    epoch = log.state.rows[DB].grants[0].epoch
    log.stop(DB)
    log.add(Release(unit=DB, node=A, epoch=epoch, ending=StopReason.FAILED, reason="exit-code"))
    assert log.state.rows[DB].failure is None


def fail(log: Log, node: NodeName, *, was_up: bool = True) -> None:
    """Grant db to a node and let it fail there."""
    log.grant(DB, node)
    epoch = log.state.rows[DB].grants[0].epoch
    release = Release(
        unit=DB, node=node, epoch=epoch, ending=StopReason.FAILED, reason="exit-code", was_up=was_up
    )
    assert not log.add(release).refusal


def test_a_failure_of_what_was_up_leaves_the_unit_wanted(log: Log) -> None:
    log.start(DB)
    fail(log, A)
    row = log.state.rows[DB]
    assert row.is_wanted
    assert row.fail_counts == {A: FailCount(count=1, reason="exit-code")}
    # A start that is part of a recovery is one.
    fail(log, B, was_up=False)
    assert row.is_wanted
    assert row.fail_counts[B].count == 1
    assert row.homes == {0: B}


def test_a_unit_that_was_seen_up_is_recovered_even_if_its_agent_did_not_see_it(log: Log) -> None:
    log.start(DB)
    log.grant(DB, A)
    log.add(Observe(node=B, observations=(Observation(unit=DB, active="active"),)))
    assert not log.state.rows[DB].has_been_up
    log.add(Observe(node=A, observations=(Observation(unit=DB, active="active"),)))
    epoch = log.state.rows[DB].grants[0].epoch
    log.add(Release(unit=DB, node=A, epoch=epoch, ending=StopReason.FAILED))
    assert log.state.rows[DB].is_wanted


def test_a_start_counts_anew_and_only_a_unit_that_runs_counts_as_proved(log: Log) -> None:
    log.start(DB)
    fail(log, A)
    row = log.state.rows[DB]
    log.start(DB)
    assert (row.fail_counts, row.has_been_up) == ({}, False)
    fail(log, A, was_up=False)
    assert row.is_given_up_on(A)
    log.start(DB)
    log.grant(DB, A)
    log.add(Observe(node=A, observations=(Observation(unit=DB, active="active"),)))
    log.start(WEB)  # which starts db as well, were it not up
    assert row.has_been_up
    log.stop(DB)
    assert not row.has_been_up


def test_a_reboot_and_a_move_give_a_node_another_try(log: Log) -> None:
    log.start(DB)
    fail(log, A)
    fail(log, B)
    log.add(SetNode(node=A, state=NodeState.ONLINE, boot="a2"))
    assert list(log.state.rows[DB].fail_counts) == [B]
    log.add(MoveUnit(unit=DB, node=B))
    assert log.state.rows[DB].fail_counts == {}


def test_failures_are_forgotten_unless_another_one_came(log: Log) -> None:
    log.start(DB)
    fail(log, A)
    fail(log, A)
    refused = log.add(ForgetFailures(unit=DB, node=A, count=1))
    assert refused.refusal == "the fail count of 'db.service' on 'a' is not 1"
    assert log.add(ForgetFailures(unit=DB, node=A, count=2)).units == (DB,)
    assert log.state.rows[DB].fail_counts == {}
    assert "on 'a' is not 2" in log.add(ForgetFailures(unit=APP, node=A, count=2)).refusal


def test_a_node_that_is_removed_is_nobody_s_home(log: Log) -> None:
    log.start(DB)
    fail(log, B)
    log.add(SetNode(node=B, state=NodeState.LEFT, boot="b1"))
    log.add(RemoveNode(node=B))
    assert log.state.rows[DB].homes == {}
    assert log.state.rows[DB].fail_counts == {}


def test_attributes_are_set_replaced_and_taken_away(log: Log) -> None:
    node = log.state.nodes[A]
    assert log.add(SetAttribute(node=A, name="rack", value="r1")).nodes == (A,)
    assert node.attribute("rack") == "r1"
    log.add(SetAttribute(node=A, name="rack", value="r2"))
    assert node.attribute("rack") == "r2"
    log.add(SetAttribute(node=A, name="rack", value=""))
    assert node.attribute("rack") is None
    assert (node.attribute("name"), node.attribute("role")) == ("a", "automatic")


def test_attributes_that_are_refused(log: Log) -> None:
    def refusal(**keys: str) -> str:
        values = {"node": A, "name": "rack", "value": "r1"} | keys
        return log.add(SetAttribute(**values)).refusal  # type: ignore[arg-type]

    assert refusal(node="c") == "'c' is not a node of this cluster"
    assert refusal(name="role") == "the attribute 'role' is built in"
    assert refusal(name="a b") == "'a b=r1' has an invalid attribute name or value"
    assert refusal(value="a;b") == "'rack=a;b' has an invalid attribute name or value"
    for number in range(ATTRIBUTES_MAX):
        assert not refusal(name=f"x{number}")
    assert refusal() == f"'a' already has the maximum of {ATTRIBUTES_MAX} attributes"
    assert not refusal(name="x7", value="other")
    assert not refusal(value="")


def test_only_the_holder_gives_back_and_only_what_it_holds(log: Log) -> None:
    log.start(DB)
    log.grant(DB, A)
    epoch = log.state.rows[DB].grants[0].epoch
    for node, which, unit in ((B, epoch, DB), (A, Epoch(1), DB), (A, epoch, APP)):
        release = Release(unit=unit, node=node, epoch=which, ending=StopReason.STOPPED)
        assert "does not hold" in log.add(release).refusal
    assert log.state.rows[DB].grants


def test_only_the_last_alarms_are_kept(log: Log) -> None:
    for number in range(ALARMS_MAX + 5):
        log.add(Alarm(node=A, unit=DB, text=str(number)))
    assert len(log.state.alarms) == ALARMS_MAX
    assert log.state.alarms[-1] == (log.index, Alarm(node=A, unit=DB, text=str(ALARMS_MAX + 4)))


def test_an_alarm_with_a_long_field_is_refused(log: Log) -> None:
    long = "x" * (ALARM_LENGTH_MAX + 1)
    for node, unit, text in ((NodeName(long), DB, "t"), (A, UnitName(long), "t"), (A, DB, long)):
        assert log.add(Alarm(node=node, unit=unit, text=text)).refusal
    assert not log.add(Alarm(node=A, unit=DB, text=long[1:])).refusal
    assert len(log.state.alarms) == 1


# Invariants

_specs = st.sampled_from([None, DB_SPEC, UnitSpec(unit=DB, instances=2)])
_nodes = st.sampled_from([A, B])
_units = st.sampled_from([DB, WEB])
_observations = st.builds(Observation, unit=_units, active=st.sampled_from(["active", "failed"]))
_commands = st.one_of(
    st.builds(SetNode, node=_nodes, state=st.sampled_from(NodeState), boot=st.sampled_from(["", "1", "2"])),
    st.builds(DrainNode, node=_nodes, is_drained=st.booleans()),
    st.builds(RemoveNode, node=_nodes),
    st.builds(SetDesired, unit=_units, desired=st.sampled_from(Desired), node=_nodes),
    st.builds(MoveUnit, unit=_units, node=_nodes),
    st.builds(AdoptSpec, unit=_units, node=_nodes),
    st.builds(
        ReportSpecs,
        node=_nodes,
        reports=st.tuples(st.builds(SpecReport, unit=st.just(DB), spec=_specs)),
        is_complete=st.booleans(),
    ),
    st.builds(
        Release,
        unit=_units,
        node=_nodes,
        epoch=st.integers(1, 30).map(Epoch),
        ending=st.sampled_from(StopReason),
        was_up=st.booleans(),
    ),
    st.builds(Observe, node=_nodes, observations=st.tuples(_observations)),
    st.builds(SetAttribute, node=_nodes, name=st.just("rack"), value=st.sampled_from(["", "r1"])),
    st.builds(ForgetFailures, unit=_units, node=_nodes, count=st.integers(1, 2)),
    st.tuples(_units, _nodes, st.integers(0, 1)),
)


@settings(max_examples=150)
@given(st.lists(_commands, max_size=30))
def test_replay_reproduces_the_state_and_grants_end_by_proof_only(
    commands: list[Command | tuple[UnitName, NodeName, int]],
) -> None:
    log, applied = Log(), list[Command]()
    for node in (A, B):
        reports = (SpecReport(unit=DB, spec=DB_SPEC), SpecReport(unit=WEB, spec=WEB_SPEC))
        prelude: list[Command] = [
            AddToken(token="t", secret_hash=SECRET),
            found() if node == A else join(B),
            SetNode(node=node, state=NodeState.ONLINE, boot="1"),
            ReportSpecs(node=node, reports=reports),
        ]
        for first in prelude:
            log.add(first)
            applied.append(first)
    for drawn in commands:
        command: Command
        if isinstance(drawn, tuple):
            unit, node, instance = drawn
            order = NewGrant(unit=unit, instance=instance, node=node)
            command = Plan(revision=log.state.revision, grants=(order,), revokes=())
        else:
            command = drawn
        before = {(unit, g.instance): g for unit, row in log.state.rows.items() for g in row.grants.values()}
        log.add(command)
        applied.append(command)
        after = {(unit, g.instance): g for unit, row in log.state.rows.items() for g in row.grants.values()}
        for key, grant in before.items():
            is_proof = isinstance(command, Release | SetNode | RemoveNode) and command.node == grant.node
            assert after.get(key) == grant or is_proof
    replayed = ClusterState()
    for index, command in enumerate(applied, 1):
        replayed.apply(command, index)
    assert replayed == log.state
