# SPDX-License-Identifier: LGPL-2.1-or-later
"""The row of a template instance is removed only if it is idle, and every member has found it unnamed."""

from dataclasses import replace

import pytest

from synod.base.ids import NodeName, UnitName
from synod.model.commands import (
    AddToken,
    Alarm,
    Desired,
    NodeState,
    Observation,
    Observe,
    Release,
    ReportUnnamed,
    RestoreDesired,
    SetDesired,
    SetMask,
    SetNode,
    StopReason,
)
from synod.model.events.causes import Causes
from synod.model.files.aliases import ReportNames
from synod.model.generation import restoring
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from tests.model.state.helpers import DB, DB_SPEC, SECRET, A, B, Log, found, join

JOB = UnitName("job@1.service")
JOB_SPEC = UnitSpec(unit=JOB, requires=(DB,), after=(DB,))


@pytest.fixture
def log() -> Log:
    log = Log()
    for command in (found(), AddToken(token="t", secret_hash=SECRET), join(B)):
        assert not log.add(command).refusal
    for node in A, B:
        register(log, node)
        log.report(node, DB_SPEC, JOB_SPEC)
    return log


def register(log: Log, node: NodeName, state: NodeState = NodeState.ONLINE) -> None:
    assert not log.add(SetNode(node=node, state=state, boot="b", level=2)).refusal


def is_kept(log: Log, *nodes: NodeName, unit: UnitName = JOB) -> bool:
    for node in nodes:
        log.add(ReportUnnamed(node=node, unnamed=(unit,)))
    assert decode_state(encode_state(log.state)) == log.state
    return unit in log.state.rows


def end(log: Log, ending: StopReason) -> None:
    epoch = log.state.rows[JOB].grants[0].epoch
    assert not log.add(Release(unit=JOB, node=A, epoch=epoch, ending=ending, has_worked=True)).refusal


def test_the_last_report_removes_all_that_the_state_has_of_a_stopped_instance(log: Log) -> None:
    log.start(JOB)
    log.stop(JOB)
    assert is_kept(log, A, A)
    assert not is_kept(log, B)
    assert "job@" not in repr(log.state)


def test_the_history_has_a_request_for_each_unit_of_a_start(log: Log) -> None:
    command = SetDesired(unit=DB, desired=Desired.STARTED, node=A, along=(JOB,))
    found = Causes().explain(log.state, command, log.add(command), ())
    assert [event.text for event, _ in found] == [f"start {DB}", f"start {JOB}"]


def test_the_causes_of_the_history_forget_it_too(log: Log) -> None:
    causes = Causes()
    requests = (SetDesired(unit=JOB, desired=one, node=A) for one in (Desired.STARTED, Desired.STOPPED))
    for command in (*requests, *(ReportUnnamed(node=node, unnamed=(JOB,)) for node in (A, B))):
        causes.explain(log.state, command, log.add(command), ())
        assert (repr(JOB) in repr(vars(causes))) == (JOB in log.state.rows)
    assert JOB not in log.state.rows


def test_a_completed_instance_is_removed(log: Log) -> None:
    log.start(JOB)
    log.grant(JOB, A)
    end(log, StopReason.FINISHED)
    assert not is_kept(log, A, B)


def test_a_plain_unit_is_kept(log: Log) -> None:
    log.report(A, UnitSpec(unit=UnitName("plain.service")))
    assert is_kept(log, A, B, unit=UnitName("plain.service"))


def test_an_instance_is_kept_while_it_is_wanted_or_granted(log: Log) -> None:
    log.start(JOB)
    assert is_kept(log, A, B)
    log.grant(JOB, A)
    log.stop(JOB)
    assert is_kept(log, A, B)
    end(log, StopReason.STOPPED)
    assert not is_kept(log, A, B)


@pytest.mark.parametrize("active", ["active", "deactivating", "failed"])
def test_an_instance_is_kept_that_runs_or_has_failed(log: Log, active: str) -> None:
    for node in A, B:
        log.report(node, replace(JOB_SPEC, instances=None))
    log.add(Observe(node=A, observations=(Observation(unit=JOB, active=active),)))
    assert is_kept(log, A, B)


@pytest.mark.parametrize("key", ["wants", "conflicts", "on_failure", "before"])
def test_the_stop_of_an_instance_is_kept_that_an_annotation_names(log: Log, key: str) -> None:
    log.stop(JOB)
    log.report(A, UnitSpec(unit=UnitName("web.service"), **{key: (JOB,)}))
    assert is_kept(log, A, B)


def test_an_instance_with_an_alarm_is_kept(log: Log) -> None:
    log.add(Alarm(node=A, unit=JOB, text="look"))
    assert is_kept(log, A, B)


@pytest.mark.parametrize("event", ["withdrawal", "new agent", "no agent", "new stop"])
def test_a_report_ends(log: Log, event: str) -> None:
    assert is_kept(log, A)
    if event == "withdrawal":
        log.add(ReportUnnamed(node=A, unnamed=(), named=(JOB,)))
    elif event == "new stop":
        log.stop(JOB)
    else:
        register(log, A, NodeState.ONLINE if event == "new agent" else NodeState.UNATTENDED)
    assert is_kept(log, B)


def test_a_restore_starts_an_instance_that_was_forgotten_since_the_backup(log: Log) -> None:
    log.add(ReportNames(node=A, aliases=(), templates=(UnitName("job@.service"),)))
    log.start(JOB)
    backup = decode_state(encode_state(log.state))
    log.stop(JOB)
    assert not is_kept(log, A, B)
    assert restoring(log.state, backup) == [RestoreDesired(started=(DB, JOB), stopped=())]


def test_a_masked_instance_is_kept_and_a_backup_restores_its_mask(log: Log) -> None:
    assert not log.add(SetMask(unit=JOB, is_masked=True)).refusal
    assert is_kept(log, A, B)
    backup = decode_state(encode_state(log.state))
    log.add(SetMask(unit=JOB, is_masked=False))
    assert not log.start(JOB).refusal
    for command in restoring(log.state, backup):
        assert not log.add(command).refusal
    assert "is masked" in log.start(JOB).refusal
