# SPDX-License-Identifier: LGPL-2.1-or-later
"""Entries of the prerelease have the effect that they had there, and no later cluster accepts them."""

from dataclasses import replace

import msgpack
import pytest

from synod.log.wal import inspect
from synod.model.commands import (
    Alarm,
    Desired,
    Fenced,
    MoveUnit,
    NewGrant,
    NodeState,
    Origin,
    Pause,
    Plan,
    Proof,
    Release,
    Revocation,
    SetDesired,
    SetNode,
    StopReason,
)
from synod.model.encoding import decode_command
from tests.stored.archives import PRERELEASE, unpack

DB, IDLE = "db.service", "idle.service"
"""db.service runs on node2, and idle.service is stopped."""
OLD_REBOOT = decode_command(msgpack.packb([SetNode.TAG, "node2", "online", "another", None, None, 0]))
REBOOT = SetNode(node="node2", state=NodeState.ONLINE, boot="another", level=2, origin=Origin(hardware="h"))


@pytest.fixture(params=["log", "snapshot"])
def state(request, tmp_path):
    return unpack(PRERELEASE, request.param, tmp_path).state("node1")


def apply(state, command):
    return state.apply(command, state.applied + 1).refusal


def test_a_new_boot_id_was_proof(state):
    assert apply(state, OLD_REBOOT) == ""
    assert (state.nodes["node2"].boot, state.rows[DB].grants) == ("another", {})


def test_a_later_agent_needs_proof_but_is_no_copy(state):
    state.nodes["node2"].has_watchdog = False
    assert apply(state, REBOOT) == ""
    row = state.nodes["node2"]
    assert (row.state, len(state.rows[DB].grants)) == (NodeState.LOST, 1)
    assert (row.has_copy, row.ends_with_lease) == (False, True)
    assert apply(state, replace(REBOOT, origin=Origin(hardware="other"))) == ""
    assert row.has_copy


def test_the_old_rules_end_with_the_first_later_agent(state):
    assert apply(state, replace(REBOOT, node="node3")) == ""
    assert "upgrade Synod on node2" in apply(state, OLD_REBOOT)
    apply(state, Pause(is_paused=True))
    assert state.pause_index == state.applied


@pytest.mark.parametrize("commit", ["7dd7443c", "784dc62c"])
def test_a_later_cluster_refuses_the_old_form(commit, tmp_path):
    state = unpack(commit, "log", tmp_path).state("node1")
    assert apply(state, OLD_REBOOT) != ""
    assert state.rows[DB].grants


def test_a_failed_first_start_was_final(state):
    apply(state, SetDesired(unit=IDLE, desired=Desired.STARTED, node="node1"))
    grant = NewGrant(unit=IDLE, instance=0, node="node1")
    apply(state, Plan(revision=state.revision, grants=(grant,), revokes=()))
    assert (
        apply(state, Release(unit=IDLE, node="node1", epoch=state.applied, ending=StopReason.FAILED)) == ""
    )
    assert (state.rows[IDLE].failure.node, state.rows[IDLE].fail_counts) == ("node1", {})


def test_a_move_back_to_a_revoked_grant_set_no_pin(state):
    revocation = Revocation(unit=DB, instance=0, epoch=state.rows[DB].grants[0].epoch)
    apply(state, Plan(revision=state.revision, grants=(), revokes=(revocation,)))
    assert apply(state, MoveUnit(unit=DB, node="node2")) == ""
    assert state.rows[DB].pin is None


def test_repeated_and_long_alarms_were_kept(state):
    for _ in range(2):
        apply(state, Alarm(node="node1", unit=DB, text="x" * 2000))
    assert len(state.alarms) == 2


def test_a_replay_sets_no_field_that_an_old_snapshot_lacks(state):
    row = state.nodes["node2"]
    apply(state, Pause(is_paused=True))
    assert apply(state, Fenced(node="node2", boot=row.boot, proof=Proof.DEVICE, by="node1")) == ""
    assert (state.pause_index, row.is_proved_off) == (0, False)


def test_a_replay_and_an_old_snapshot_list_the_stopping_instances_in_the_same_order(state):
    state.rows["cache.service"].stopping = {"node3": "cache.service"}
    apply(state, SetDesired(unit="cache.service", desired=Desired.STOPPED, node="node1"))
    assert list(state.rows["cache.service"].stopping) == ["node1", "node2", "node3", "node4"]


def test_an_unused_token_is_kept_as_expired(tmp_path):
    log = unpack(PRERELEASE, "snapshot", tmp_path).paths("node1").log / "wal"
    assert {token.expires_usec for token in inspect.check(log).state.tokens.values()} == {0}
