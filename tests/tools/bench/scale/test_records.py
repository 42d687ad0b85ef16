# SPDX-License-Identifier: LGPL-2.1-or-later
"""The journal records from which bench-scale takes its times."""

from bench.scale.records import LOST, Record, named, reattachment
from harness.results import OURS
from synod.base.messages import MessageId
from tests.scenarios.helpers import SEC, cluster, said


def test_every_node_logs_a_loss_but_not_in_a_replay() -> None:
    world = cluster()
    world.run(3 * SEC)
    world["c"].power_cut()
    world.run(10 * SEC)
    world["b"].kill_agent()
    world.run(10 * SEC)
    for name in "ab":
        (text,) = said(world[name], MessageId.NODE_LOSS_COMMITTED)
        assert named([Record(1, text), Record(2, text)], LOST[OURS]) == {"c": 1}


def test_only_an_attachment_after_the_loss_counts() -> None:
    records = [Record(0, "Attached to the parent 'node1'."), Record(2, "Lost the parent 'node1'.")]
    assert reattachment(records, "node1") is None
    records.append(Record(2.5, "Attached to the parent 'node2'."))
    assert reattachment(records, "node1") == (2, 2.5)
    assert reattachment(records, "node10") is None
