# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.model.transaction: which units OnSuccess= and OnFailure= start when a unit ends.

tests/scenarios/dependencies tests the rest of the module.
"""

import pytest

from synod.base.ids import NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.model.commands import Desired, StopReason
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from synod.model.spec_index import Edges
from synod.model.transaction import Transaction

DB, WEB, LOG = UnitName("db.service"), UnitName("web.service"), UnitName("log.service")


@pytest.mark.parametrize(
    ("ending", "has_run", "started"),
    [
        (StopReason.FINISHED, True, WEB),
        (StopReason.FINISHED, False, None),  # skipped by a condition of its own
        (StopReason.FAILED, True, LOG),
        (StopReason.STOPPED, True, None),  # it goes to another node
    ],
)
def test_what_follows_from_an_end(ending: StopReason, has_run: bool, started: UnitName | None) -> None:
    specs = [UnitSpec(unit=DB, on_success=(WEB,), on_failure=(LOG,)), UnitSpec(unit=WEB), UnitSpec(unit=LOG)]
    rows, edges = {spec.unit: Row(unit=spec.unit, spec=spec) for spec in specs}, Edges()
    for spec in specs:
        edges.replace(None, spec)
    rows[DB].desired, rows[DB].observed = Desired.STARTED, NodeMap({NodeName("a"): "inactive"})
    transaction = Transaction(rows, edges, 7)
    transaction.ended(rows[DB], ending, has_run=has_run, is_unclean=False)
    assert [unit for unit, row in rows.items() if row.revision == 7] == ([started] if started else [])
