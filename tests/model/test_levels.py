# SPDX-License-Identifier: LGPL-2.1-or-later
"""The feature level rises only with all members, and a new field is invisible until it is used."""

from dataclasses import dataclass, field, replace

import pytest

from synod.base.codec import SINCE, Codec, MalformedError
from synod.base.ids import NodeName
from synod.model import commands
from synod.model.commands import Command, NodeState, RequestedRole
from synod.model.levels import SUPPORTED_LEVEL, level_of, upgrade_hint
from synod.model.snapshot import decode_state, encode_state
from synod.model.state import ClusterState
from tests.model.test_snapshot import NODES, founded

A, B, C = NODES


def register(state: ClusterState, node: NodeName, level: int) -> str:
    command = commands.SetNode(node=node, state=NodeState.ONLINE, boot="b1", level=level)
    return state.apply(command, state.applied + 1).refusal


def upgraded(*nodes: NodeName) -> ClusterState:
    state = founded()
    for node in nodes:
        assert register(state, node, 2) == ""
    return state


def test_every_command_has_a_level_that_this_version_supports() -> None:
    assert [kind for kind in Command.__args__ if not 1 <= kind.LEVEL <= SUPPORTED_LEVEL] == []


def test_the_level_rises_with_the_last_member_and_survives_a_snapshot() -> None:
    state = upgraded(A, B)
    assert state.level == 1
    assert upgrade_hint(state, 2) == "needs feature level 2, but the cluster has level 1; upgrade Synod on c"
    register(state, C, 3)
    assert decode_state(encode_state(state)).level == 2
    assert upgrade_hint(state, 2) == ""


@pytest.mark.parametrize("role", RequestedRole)
@pytest.mark.parametrize("absence", [NodeState.LOST, NodeState.FENCED, NodeState.UNATTENDED])
def test_every_member_that_may_return_counts(role: RequestedRole, absence: NodeState) -> None:
    state = founded()
    state.nodes[C].role, state.nodes[C].state = role, absence
    register(state, A, 2)
    register(state, B, 2)
    assert state.level == 1


def test_a_node_that_has_left_or_was_removed_does_not_count() -> None:
    state = upgraded(A, B)
    state.apply(commands.SetNode(node=C, state=NodeState.LEFT, boot="b1"), state.applied + 1)
    assert state.level == 2
    state = upgraded(A, B)
    state.nodes[C].state = NodeState.FENCED
    state.apply(commands.RemoveNode(node=C), state.applied + 1)
    assert state.level == 2


def test_a_node_may_be_downgraded_only_until_the_level_has_risen() -> None:
    state = upgraded(A, B)
    assert register(state, A, 1) == ""
    register(state, C, 2)
    assert state.level == 1
    register(state, A, 2)
    assert register(state, A, 1).endswith("the cluster has level 2; upgrade Synod on a")
    assert (state.level, state.nodes[A].level) == (2, 2)


@dataclass(frozen=True, slots=True, kw_only=True)
class Old:
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class New:
    name: str
    second: int = field(default=0, metadata={SINCE: 2})
    third: tuple[str, ...] = field(default=(), metadata={SINCE: 3})


def test_an_older_version_reads_a_value_exactly_if_it_uses_no_newer_field() -> None:
    older, newer = Codec({1: Old}, is_strict=True), Codec({1: New}, is_strict=True)
    plain = New(name="x")
    assert newer.encode(plain) == older.encode(Old(name="x"))
    assert level_of(plain) == 1
    for value, level in ((replace(plain, second=1), 2), (replace(plain, third=("y",)), 3)):
        assert level_of(value) == level_of((plain, (value,))) == level
        assert newer.decode(newer.encode(value)) == value
        with pytest.raises(MalformedError, match="Old: unknown field 2"):
            older.decode(newer.encode(value))
