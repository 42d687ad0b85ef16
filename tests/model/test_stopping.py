# SPDX-License-Identifier: LGPL-2.1-or-later
"""Row.stopping: the log stops the dependents of a stopped unit exactly if no barrier has stopped them."""

import pytest

from synod.base.ids import Epoch, NodeName, UnitName
from synod.model.commands import Desired, NodeState, Observation, Observe, Release, StopReason
from synod.model.grants import observe, release
from synod.model.rows import Grant, NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.spec_index import Edges
from synod.model.transaction import Transaction

A = NodeName("a")
DB, WEB, TOP = UnitName("db.service"), UnitName("web.service"), UnitName("top.service")
STOP = 7
"""The entry of the stop."""


class Chain:
    """Three units that run on one node; each requires the one before it."""

    def __init__(self, instances: int | None) -> None:
        specs = [
            UnitSpec(unit=DB, instances=instances),
            UnitSpec(unit=WEB, requires=(DB,), instances=instances),
            UnitSpec(unit=TOP, requires=(WEB,)),
        ]
        self.rows, edges = dict[UnitName, Row](), Edges()
        for spec in specs:
            self.rows[spec.unit] = Row(unit=spec.unit, spec=spec, desired=Desired.STARTED)
            self.rows[spec.unit].observed[A] = "active"
            edges.replace(None, spec)
        self.node = NodeRow(name=A, address="a", port=1, fingerprint="f", state=NodeState.ONLINE)
        self.transaction = Transaction(self.rows, edges, STOP)

    def stop(self) -> None:
        self.transaction.request_stop(DB, is_canceled=False)

    def see(self, unit: UnitName, active: str) -> None:
        news = Observe(node=A, observations=(Observation(unit=unit, active=active),))
        observe(self.rows, {A: self.node}, self.transaction, news)

    def release(self, *, is_unclean: bool) -> None:
        row, grant = self.rows[DB], Grant(instance=0, node=A, epoch=Epoch(1))
        row.grants[0] = grant
        proof = Release(unit=DB, node=A, epoch=grant.epoch, ending=StopReason.STOPPED, is_unclean=is_unclean)
        release(row, grant, self.node, proof)
        self.transaction.vanished(row)

    @property
    def stopped_with(self) -> list[UnitName]:
        return [unit for unit, row in self.rows.items() if row.stopped_with]


@pytest.mark.parametrize("instances", [1, None])
@pytest.mark.parametrize("mishap", ["", "crashed", "is lost", "was lost"])
def test_the_end_of_a_unit_that_was_to_stop(instances: int | None, mishap: str) -> None:
    chain = Chain(instances)
    chain.stop()
    assert not chain.stopped_with
    chain.node.state = NodeState.LOST if mishap == "is lost" else NodeState.ONLINE
    chain.node.since = STOP + 1 if mishap == "was lost" else 1
    if instances is None:
        chain.see(DB, "failed" if mishap == "crashed" else "inactive")
    else:
        chain.release(is_unclean=mishap == "crashed")
    assert (chain.stopped_with, chain.rows[DB].stopping) == ([WEB] if mishap else [], {})


def test_what_only_waits_for_its_start_is_not_held() -> None:
    chain = Chain(1)
    chain.see(DB, "inactive")
    chain.see(WEB, "inactive")
    chain.stop()
    assert not chain.stopped_with


def test_the_crash_of_what_goes_down_for_another_unit_is_no_stop() -> None:
    chain = Chain(None)
    chain.stop()
    chain.see(WEB, "failed")
    assert not chain.stopped_with


def test_a_start_overtakes_the_stop() -> None:
    chain = Chain(None)
    chain.stop()
    assert [row.stopping for row in chain.rows.values()] == [{A: DB}, {A: DB}, {}]
    chain.transaction.start(DB)
    chain.see(DB, "failed")
    assert (chain.stopped_with, chain.rows[WEB].stopping) == ([], {})
