# SPDX-License-Identifier: LGPL-2.1-or-later
"""Equal annotations are sent once and stored once."""

from dataclasses import replace

import pytest

from synod.base.ids import NodeName, UnitName
from synod.base.node_map import to_bitmap
from synod.model.adoption import checksum
from synod.model.commands import AddToken, NodeState, ReportSpecs, SetNode
from synod.model.snapshot import SnapshotEncoder, decode_state, encode_state
from synod.model.spec import UnitSpec, digest
from tests.model.state.helpers import DB, DB_SPEC, SECRET, WEB, WEB_SPEC, A, B, Log, found, join


def reported_by_a(others: list[NodeName], *specs: UnitSpec) -> Log:
    log = Log()
    log.add(found())
    for name in others:
        log.add(AddToken(token="t", secret_hash=SECRET))
        log.add(join(name))
    for name in (A, *others):
        log.add(SetNode(node=name, state=NodeState.ONLINE, boot="b1"))
    log.report(A, *specs)
    return log


def short_report(log: Log, node: NodeName, *specs: UnitSpec) -> ReportSpecs:
    bitmap = to_bitmap(log.state.rows, frozenset(spec.unit for spec in specs))
    return ReportSpecs(node=node, reports=(), adopted=bitmap, checksum=checksum(map(digest, specs)))


def test_a_bit_has_the_effect_of_the_full_annotation() -> None:
    short, full = (reported_by_a([B], DB_SPEC, WEB_SPEC) for _ in range(2))
    encoder, command = SnapshotEncoder(), short_report(short, B, WEB_SPEC)
    encoder.encode(short.state)
    encoder.applied(command, short.add(command))
    full.report(B, WEB_SPEC)
    assert encoder.encode(short.state) == encode_state(full.state)


@pytest.mark.parametrize("specs", [(replace(DB_SPEC, instances=2), WEB_SPEC), (WEB_SPEC,)])
def test_a_report_is_refused_if_an_annotation_has_changed_or_is_gone(specs: tuple[UnitSpec, ...]) -> None:
    log = reported_by_a([B], DB_SPEC, WEB_SPEC)
    late = short_report(log, B, DB_SPEC, WEB_SPEC)
    log.report(A, *specs, is_complete=True)
    assert "has changed" in log.add(late).refusal
    assert not any(B in row.reports for row in log.state.rows.values())


def test_only_a_unit_that_lacks_a_node_concerns_the_other_nodes() -> None:
    log = reported_by_a([B], DB_SPEC, WEB_SPEC)
    log.start(WEB)
    log.grant(DB, A)
    change = log.add(short_report(log, B, DB_SPEC, WEB_SPEC))
    assert (change.units, change.offered) == ((WEB,), (DB,))


def test_units_on_the_same_nodes_share_one_set_and_take_a_bit_for_each_node() -> None:
    names = [NodeName(f"n{number}") for number in range(80)]
    specs = [UnitSpec(unit=UnitName(f"u{number}.service")) for number in range(30)]
    log = reported_by_a(names, *specs)
    before = len(encode_state(log.state))
    for name in names:
        log.add(short_report(log, name, *specs))
    data = encode_state(log.state)
    assert len(data) - before <= len(specs) * len(names) // 8 + 2  # two indexes have grown too
    for state in (log.state, decode_state(data)):
        sets = {id(nodes): nodes for row in state.rows.values() for nodes in row.reports.groups.values()}
        assert list(sets.values()) == [{A, *names}]
