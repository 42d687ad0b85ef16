# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.model.state: commands that found the cluster, and add, change and remove nodes."""

import pytest

from synod.model.commands import (
    AddToken,
    DrainNode,
    NodeState,
    Observation,
    Observe,
    Origin,
    RemoveNode,
    SetNode,
)
from synod.model.state import Change
from tests.model.state.helpers import DB, SECRET, A, B, C, Log, found, join

# Cluster and nodes


def test_the_first_entry_founds_the_cluster_and_its_first_node() -> None:
    log = Log()
    assert log.add(found()) == Change(nodes=(A,))
    assert (log.state.cluster, log.state.cluster_id) == ("demo", "id")
    assert log.state.nodes[A].state is NodeState.UNATTENDED


def test_a_cluster_is_founded_once(log: Log) -> None:
    assert "already initialized as 'demo'" in log.add(found("other")).refusal
    assert log.state.cluster == "demo"


def test_a_token_admits_one_node_once(log: Log) -> None:
    assert "unknown or already used" in log.add(join(C)).refusal
    log.add(AddToken(token="u", secret_hash=SECRET))
    assert "unknown" in log.add(join(C, "u", b"guess")).refusal
    assert "'b' is taken" in log.add(join(B, "u")).refusal
    assert log.add(join(C, "u")) == Change(nodes=(C,))
    assert log.state.tokens == {}
    assert log.state.nodes[C].state is NodeState.UNATTENDED


def test_a_node_says_its_own_state_and_incarnation(log: Log) -> None:
    assert log.add(SetNode(node=A, state=NodeState.LEAVING, boot="a1")).nodes == (A,)
    assert log.state.nodes[A].state is NodeState.LEAVING
    assert "not a node" in log.add(SetNode(node=C, state=NodeState.ONLINE, boot="c1")).refusal


def test_a_promise_is_void_after_a_departure(log: Log) -> None:
    online = log.state.nodes[A].since
    log.add(SetNode(node=A, state=NodeState.UNATTENDED, boot="a1", has_watchdog=False))
    late = SetNode(node=A, state=NodeState.ONLINE, boot="a1", has_watchdog=True, since=online)
    assert "by a later log entry" in log.add(late).refusal
    assert (log.state.nodes[A].state, log.state.nodes[A].has_watchdog) == (NodeState.UNATTENDED, False)


@pytest.mark.parametrize("own", [NodeState.LEFT, NodeState.LEAVING, NodeState.UNATTENDED])
def test_what_a_node_said_itself_no_peer_contradicts(log: Log, own: NodeState) -> None:
    log.add(SetNode(node=B, state=own, boot="b1"))
    assert "has declared itself" in log.add(SetNode(node=B, state=NodeState.LOST)).refusal
    assert log.state.nodes[B].state is own


def test_a_peer_may_call_an_online_node_lost_and_its_grants_stay(log: Log) -> None:
    log.start(DB)
    log.grant(DB, B)
    log.add(SetNode(node=B, state=NodeState.LOST))
    assert log.state.nodes[B].state is NodeState.LOST
    assert log.state.rows[DB].grant_on(B) is not None


def test_a_new_boot_id_alone_only_makes_a_holder_lost(log: Log) -> None:
    log.start(DB)
    log.grant(DB, B)
    log.add(SetNode(node=B, state=NodeState.ONLINE, boot="b2", origin=Origin(hardware="other", ended="b0")))
    row = log.state.nodes[B]
    assert (row.state, row.boot, row.has_copy) == (NodeState.LOST, "b1", True)
    assert log.state.rows[DB].grant_on(B) is not None
    log.add(SetNode(node=B, state=NodeState.ONLINE, boot="b1"))
    assert row.newcomer is None


@pytest.mark.parametrize(("boot", "ended"), [("b2", "b1"), ("b1.1", "")], ids=["shutdown", "soft-reboot"])
def test_a_new_incarnation_with_proof_voids_the_old_grants(log: Log, boot: str, ended: str) -> None:
    log.start(DB)
    log.grant(DB, B)
    log.add(Observe(node=B, observations=(Observation(unit=DB, active="active"),)))
    change = log.add(SetNode(node=B, state=NodeState.ONLINE, boot=boot, origin=Origin(ended=ended)))
    assert DB in change.units
    assert log.state.rows[DB].grants == {}
    assert log.state.rows[DB].observed == {}


def test_the_same_incarnation_keeps_its_grants(log: Log) -> None:
    log.start(DB)
    log.grant(DB, B)
    log.add(SetNode(node=B, state=NodeState.ONLINE, boot="b1"))
    assert log.state.rows[DB].grant_on(B) is not None


def test_a_drain_is_an_administrator_s_request_about_a_node(log: Log) -> None:
    assert log.add(DrainNode(node=B, is_drained=True)) == Change(nodes=(B,))
    assert not log.state.nodes[B].may_be_granted
    log.add(DrainNode(node=B, is_drained=False))
    assert log.state.nodes[B].may_be_granted
    assert "not a node" in log.add(DrainNode(node=C, is_drained=True)).refusal


@pytest.mark.parametrize("state", [NodeState.ONLINE, NodeState.LEAVING, NodeState.UNATTENDED])
def test_a_node_that_may_run_units_is_not_removed(log: Log, state: NodeState) -> None:
    log.add(SetNode(node=B, state=state, boot="b1"))
    assert "may still run units" in log.add(RemoveNode(node=B)).refusal
    assert B in log.state.nodes


def test_a_node_that_left_is_removed_with_all_that_it_said(log: Log) -> None:
    log.add(SetNode(node=B, state=NodeState.LEFT, boot="b1"))
    log.add(RemoveNode(node=B))
    assert log.state.rotation == log.state.applied, "keys that are older have to be replaced"
    assert list(log.state.nodes) == [A]
    assert list(log.state.rows[DB].reports) == [A]
    assert "not a node" in log.add(RemoveNode(node=B)).refusal
