# SPDX-License-Identifier: LGPL-2.1-or-later
from synod.base.ids import Epoch, NodeName, UnitName
from synod.model.commands import Fenced, NodeState, Proof
from synod.model.rows import Grant, NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState

B, DB, OLD = NodeName("b"), UnitName("db.service"), UnitName("old.service")


def test_the_lease_is_not_proposed_again_for_an_instance_that_it_cannot_end() -> None:
    """The instance has lost its annotation on that node, so it does not stop with the lease."""
    node = NodeRow(
        name=B, address="10.0.0.2", port=1, fingerprint="f", state=NodeState.LOST, boot="1", since=9
    )
    anchored = Row(
        unit=DB, spec=UnitSpec(unit=DB), grants={0: Grant(instance=0, node=B, epoch=Epoch(3), anchor=4)}
    )
    state = ClusterState(nodes={B: node}, rows={DB: anchored, OLD: Row(unit=OLD, found={B: 5})}, level=3)
    assert not state.apply(Fenced(node=B, boot="1", proof=Proof.LEASE, by=B, since=9), 10).refusal
    assert (node.state, B in state.rows[OLD].found) == (NodeState.LOST, True)
    assert state.reach(node, Proof.LEASE).is_futile
