# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.model.transaction: which units start when a unit ends, and that the work of an entry is linear.

tests/scenarios/dependencies tests the rest of the module.
"""

import sys

import pytest

from soak.growth import Meter
from synod.base.ids import NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.model.commands import Desired, Observation, Observe, StopReason
from synod.model.grants import observe
from synod.model.levels import SUPPORTED_LEVEL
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


# The work of an entry

SIZE = 200
SPARE = UnitName("spare.service")
NAMES = [UnitName(f"u{place}.service") for place in range(SIZE)]
counts_work = pytest.mark.skipif(sys.version_info < (3, 12), reason="needs sys.monitoring")


def chain(*keys: str, width: int = 1, **common) -> tuple[dict[UnitName, Row], Transaction]:
    """Each unit names the ``width`` units before it with ``keys``."""
    specs = [
        UnitSpec(unit=name, **dict.fromkeys(keys, tuple(NAMES[max(place - width, 0) : place])), **common)
        for place, name in enumerate(NAMES)
    ]
    rows, edges = {one.unit: Row(unit=one.unit, spec=one) for one in (*specs, UnitSpec(unit=SPARE))}, Edges()
    for row in rows.values():
        edges.replace(None, row.spec)
    return rows, Transaction(rows, edges, 7, SUPPORTED_LEVEL)


def in_linear_time(action):
    meter = Meter(200 * SIZE)
    with meter.installed():
        return meter.measure(action)


@counts_work
@pytest.mark.parametrize("key", ["conflicts", "requisite", "wants"])
def test_a_joint_start_of_a_chain(key: str) -> None:
    rows, transaction = chain("requires", **{key: (SPARE,)})
    rows[SPARE].desired, rows[SPARE].is_masked = (
        Desired.STARTED if key == "requisite" else None,
        key == "wants",
    )
    assert in_linear_time(lambda: transaction.start_together(NAMES)) == ""
    assert [unit for unit, row in rows.items() if row.is_wanted and row.revision == 7] == NAMES


@counts_work
@pytest.mark.parametrize(("key", "width"), [("requires", 1), ("requires_any", 2)])
def test_the_refusal_of_a_start_above_masked_units(key: str, width: int) -> None:
    rows, transaction = chain(key, width=width)
    rows[NAMES[0]].is_masked = True
    refusal = in_linear_time(lambda: transaction.start(NAMES[-1]))
    assert refusal.startswith(f"{NAMES[-1]} requires ")
    assert refusal.endswith(f"synodctl unmask {NAMES[0]}")
    assert len(refusal) < 2000
    assert not transaction.touched


@counts_work
@pytest.mark.parametrize(("key", "instances"), [("requires", None), ("requires_any", 1)])
def test_a_report_about_a_chain_that_is_kept_down(key: str, instances: int | None) -> None:
    rows, transaction = chain(key, instances=instances)
    rows[NAMES[-1]].stopped_with = {NAMES[-2]: 3}
    rows[NAMES[-3]].stopped_with = {NAMES[0]: 3}
    seen = tuple(Observation(unit=unit, active="active") for unit in NAMES[:-2])
    in_linear_time(lambda: observe(rows, {}, transaction, Observe(node=NodeName("a"), observations=seen)))
    assert rows[NAMES[-1]].stopped_with
    assert bool(rows[NAMES[-3]].stopped_with) == (instances is not None)
