# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replicated state of a cluster whose nodes a, b and c have the clone db. c and d are satellites."""

from dataclasses import replace

from synod.model.commands import AddToken, Fenced, NodeState, Proof, RequestedRole, SetNode
from synod.model.spec import UnitSpec
from tests.model.state.helpers import SECRET, Log, found, join


def clone_log() -> Log:
    log = Log()
    log.add(found())
    for node in "bcd":
        role = RequestedRole.AUTOMATIC if node == "b" else RequestedRole.SATELLITE
        log.add(AddToken(token=node, secret_hash=SECRET, role=role))
        assert not log.add(replace(join(node, node), role=role, fingerprint=node, port=ord(node))).refusal
    for node in "abcd":
        log.add(SetNode(node=node, state=NodeState.ONLINE, boot=node))
    for node in "abc":
        log.report(node, UnitSpec(unit="synod-ocf@db.service", instances=None))
    return log


def fence(log: Log, node: str, proof: Proof = Proof.OPERATOR) -> None:
    log.add(SetNode(node=node, state=NodeState.LOST))
    boot = log.state.nodes[node].boot
    assert not log.add(Fenced(node=node, boot=boot, proof=proof, by="a", since=log.index)).refusal
