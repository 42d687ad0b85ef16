# SPDX-License-Identifier: LGPL-2.1-or-later
"""Join tokens in the replicated state: their lifetime, their role, and their end."""

from dataclasses import replace

import pytest

from synod.model.commands import AddToken, NodeState, RemoveNode, RequestedRole, RevokeToken, SetNode
from synod.model.snapshot import decode_state, encode_state
from tests.model.state.helpers import SECRET, A, B, C, Log, join

TOKEN = AddToken(token="u", secret_hash=SECRET, node=A, at_usec=100, expires_usec=200)


def test_a_token_expires(log: Log) -> None:
    log.add(TOKEN)
    assert log.add(replace(join(C, "u"), at_usec=201)).refusal.startswith("the token has expired")
    assert "is unknown" in log.add(replace(join(C, "u", b"guess"), at_usec=201)).refusal
    assert not log.add(replace(join(C, "u"), at_usec=200)).refusal


def test_the_next_token_drops_the_expired_tokens(log: Log) -> None:
    log.add(TOKEN)
    log.add(replace(TOKEN, token="v", at_usec=200, expires_usec=300))
    assert list(log.state.tokens) == ["u", "v"]
    log.add(replace(TOKEN, token="w", at_usec=201, expires_usec=301))
    assert list(log.state.tokens) == ["v", "w"]


@pytest.mark.parametrize("asked", [RequestedRole.AUTOMATIC, RequestedRole.WITNESS])
def test_a_token_for_a_role_gives_that_role_only(log: Log, asked: RequestedRole) -> None:
    log.add(replace(TOKEN, role=RequestedRole.WITNESS))
    log.state = decode_state(encode_state(log.state))
    refusal = log.add(replace(join(C, "u"), role=RequestedRole.VOTER)).refusal
    assert refusal == "the token is for a witness, not for a voter; omit --role"
    assert not log.add(replace(join(C, "u"), role=asked)).refusal
    assert log.state.nodes[C].role is RequestedRole.WITNESS


def test_a_token_is_revoked(log: Log) -> None:
    log.add(TOKEN)
    assert not log.add(RevokeToken(token="u")).refusal
    assert "was revoked" in log.add(join(C, "u")).refusal
    assert log.add(RevokeToken(token="u")).refusal.startswith("there is no unused token 'u'")


def test_a_token_ends_when_its_node_leaves(log: Log) -> None:
    log.add(TOKEN)
    log.add(replace(TOKEN, token="v", node=B))
    log.add(SetNode(node=B, state=NodeState.LEFT, boot="b1"))
    assert list(log.state.tokens) == ["u"]


def test_a_token_ends_when_its_node_is_removed(log: Log) -> None:
    log.add(TOKEN)
    log.add(replace(TOKEN, token="v", node=B))
    log.add(SetNode(node=B, state=NodeState.FENCED))
    assert not log.add(RemoveNode(node=B)).refusal
    assert list(log.state.tokens) == ["u"]


def test_the_check_before_a_join_includes_the_feature_level(log: Log) -> None:
    log.add(TOKEN)
    log.state.level = 2
    assert "upgrade Synod on c" in log.state.join_refusal(replace(join(C, "u"), level=1))
    assert "is unknown" in log.state.join_refusal(replace(join(C, "u", b"guess"), level=1))
    assert not log.state.join_refusal(replace(join(C, "u"), level=2))
