# SPDX-License-Identifier: LGPL-2.1-or-later
"""apply() takes any well-typed command: it has the same result on every replica, and never raises."""

import random
import sys

from hypothesis import given, settings
from hypothesis import strategies as st

from fuzz.values import apply_commands
from synod.base.ids import UnitName
from synod.model import commands
from synod.model.commands import Desired, StopReason
from synod.model.providers import Occasion
from synod.model.rows import Failure, Row
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.transaction import Transaction
from tests.model.test_snapshot import NODES, UNITS, founded


@settings(max_examples=40, deadline=None)
@given(st.integers(0, 2**32))
def test_any_sequence_of_commands(seed: int) -> None:
    apply_commands(random.Random(seed).randrange, 60)


def test_the_order_of_adoption_does_not_survive_a_snapshot_and_so_has_no_effect() -> None:
    state, (db, web, other) = founded(), UNITS
    for unit in (other, web):  # not the order of the rows
        report = commands.SpecReport(unit=unit, spec=UnitSpec(unit=unit, part_of=(db,)))
        for node in NODES:
            state.apply(commands.ReportSpecs(node=node, reports=(report,)), state.applied + 1)
        start = commands.SetDesired(unit=unit, desired=Desired.STARTED, node=NODES[0])
        state.apply(start, state.applied + 1)
    copy = decode_state(encode_state(state))
    stop = commands.SetDesired(unit=db, desired=Desired.STOPPED, node=NODES[0])
    assert copy.apply(stop, copy.applied + 1) == state.apply(stop, state.applied + 1)


def test_a_chain_of_completed_providers_may_be_longer_than_the_stack() -> None:
    names = [UnitName(f"u{number}.service") for number in range(sys.getrecursionlimit() + 2)]
    done = Failure(node=NODES[0], ending=StopReason.FINISHED, reason="", is_done=True)
    rows = {
        name: Row(
            unit=name,
            spec=UnitSpec(unit=name, requires=tuple(names[place + 1 : place + 2])),
            desired=Desired.STARTED,
            failure=done if place else None,
        )
        for place, name in enumerate(names)
    }
    state = ClusterState(rows=rows)
    transaction = Transaction(rows, state.edges, 9)
    assert state.providers.start(rows[names[0]], Occasion.LOSS, transaction) == names[1:]
