# SPDX-License-Identifier: LGPL-2.1-or-later
"""Each member has a number that it keeps, and that no other member gets."""

from dataclasses import replace

from synod.model.commands import AddToken, NodeState, RemoveNode, SetNode
from synod.model.snapshot import decode_state, encode_state
from tests.model.state.helpers import SECRET, A, B, Log, found, join


def test_numbers_begin_with_level_2_and_are_not_reused() -> None:
    log = Log()

    def numbers() -> list[int]:
        return [row.number for row in log.state.nodes.values()]

    for command in (found(), AddToken(token="t", secret_hash=SECRET), join(B)):
        assert not log.add(command).refusal
    assert numbers() == [0, 0]
    for node in B, A:
        log.add(SetNode(node=node, state=NodeState.ONLINE, boot="b", level=2))
    assert numbers() == [1, 2]
    log.add(SetNode(node=B, state=NodeState.LEFT, boot="b"))
    assert not log.add(RemoveNode(node=B)).refusal
    log.state = decode_state(encode_state(log.state))
    for command in (AddToken(token="t", secret_hash=SECRET), replace(join(B), level=2)):
        assert not log.add(command).refusal
    assert numbers() == [1, 3]
