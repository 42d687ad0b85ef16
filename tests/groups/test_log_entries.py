# SPDX-License-Identifier: LGPL-2.1-or-later
"""The view in the replicated state, and what the agent lets a daemon commit."""

from base64 import b64encode

import pytest

from synod.agent.api.groups import EntryLimit, parse_command
from synod.base.errors import RefusedError, UsageError
from synod.base.usec import USEC_PER_SEC
from synod.model.commands import Command, NodeState, RemoveNode, SetNode
from synod.model.encoding import encode_command
from synod.model.groups import (
    DAEMONS_MAX,
    AddGroupDaemon,
    GroupView,
    RemoveGroupDaemon,
    ReportGroupView,
    apply_group_command,
)
from synod.model.rows import NodeRow
from synod.model.snapshot import decode_state, encode_state
from synod.model.state import ClusterState


@pytest.fixture
def state() -> ClusterState:
    state = ClusterState()
    for name in "ab":
        state.nodes[name] = NodeRow(name=name, address="", port=1, fingerprint=name)
        state.apply(SetNode(node=name, state=NodeState.ONLINE, boot="1"), 1)
        state.apply(AddGroupDaemon(node=name, certificate=name.encode()), 2)
    for node, daemon, view in (("a", 1, 0), ("b", 2, 1), ("a", 1, 1)):
        state.apply(ReportGroupView(node=node, daemon=daemon, view=view, received=0), 3)
    assert (state.applications.groups.view.members, state.revision) == ((1, 2), 1)
    return state


@pytest.mark.parametrize(
    ("command", "stays"),
    [
        (SetNode(node="b", state=NodeState.LOST), False),
        (SetNode(node="b", state=NodeState.LEFT, boot="1"), False),
        (SetNode(node="b", state=NodeState.ONLINE, boot="2"), False),
        (SetNode(node="b", state=NodeState.ONLINE, boot="1"), True),
        (SetNode(node="b", state=NodeState.UNATTENDED, boot="1"), True),
        (RemoveGroupDaemon(node="a", daemon=2), True),
    ],
)
def test_what_removes_a_daemon(state: ClusterState, command: Command, stays: bool) -> None:
    state.apply(command, 4)
    view = state.applications.groups.view
    assert (view.daemon_on("b") is not None, view.is_changing) == (stays, not stays)
    assert decode_state(encode_state(state)).applications.groups.view == view


def test_the_number_of_daemons_is_limited() -> None:
    view = GroupView()
    for number in range(DAEMONS_MAX + 1):
        view = apply_group_command(view, AddGroupDaemon(node=f"n{number}", certificate=bytes([number])))
    assert view == "32 nodes have members of groups already"


@pytest.mark.parametrize("command", [RemoveNode(node="b"), AddGroupDaemon(node="a", certificate=bytes(999))])
def test_a_daemon_commits_only_its_own_small_commands(command: Command) -> None:
    with pytest.raises(UsageError):
        parse_command(b64encode(encode_command(command)).decode())


def test_the_rate_of_entries_is_limited() -> None:
    limit = EntryLimit(3, 60)
    for seconds in (0, 0, 0, 60):
        limit.take(seconds * USEC_PER_SEC)
    with pytest.raises(RefusedError, match="try again in 21 s"):
        limit.take(100 * USEC_PER_SEC)
