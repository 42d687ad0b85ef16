# SPDX-License-Identifier: LGPL-2.1-or-later
"""How the binding of a unit to its data begins and ends."""

from dataclasses import replace

import pytest

from synod.base.ids import NodeName, UnitName
from synod.config.terms import parse_condition, parse_preference
from synod.model.adoption import surplus
from synod.model.commands import NodeState, RemoveNode, ReportSpecs, SetNode, SpecReport
from synod.model.data import shared_path, whereabouts
from synod.model.data_reports import Data, ReportData
from synod.model.instances import is_idle_instance
from synod.model.rows import Row
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.model.unit_recovery import eligible_nodes
from tests.model.state.helpers import DB, DB_SPEC, A, B, Log

POSSIBLE = Data(unit=DB, local="/var/lib/db")
CERTAIN = replace(POSSIBLE, is_certain=True)


def annotate(log: Log, spec: UnitSpec) -> None:
    for node in (A, B):
        log.report(node, spec)


def eligible(log: Log, *found: Data, node: NodeName = B) -> list[NodeName]:
    """Apply the reports, and list the nodes that may run db."""
    for one in found:
        assert not log.add(ReportData(node=node, found=(one,))).refusal
    state = decode_state(encode_state(log.state))
    return sorted(eligible_nodes(state.rows[DB], state.nodes, state.specs))


@pytest.fixture(autouse=True)
def db_on_b(log: Log) -> None:
    log.start(DB)
    log.grant(DB, B)


@pytest.mark.parametrize("found", [POSSIBLE, CERTAIN])
def test_a_look_without_evidence_ends_no_binding(log: Log, found: Data) -> None:
    assert eligible(log, found, Data(unit=DB)) == [B]


def test_only_the_node_of_the_instance_is_believed(log: Log) -> None:
    assert eligible(log, CERTAIN, node=A) == [A, B]


def test_data_on_other_storage_outweighs_only_a_suspicion(log: Log) -> None:
    assert eligible(log, POSSIBLE, Data(unit=DB, remote="/srv/db")) == [A, B]
    assert eligible(log, CERTAIN, Data(unit=DB, remote="/srv/db")) == [B]


def test_a_directory_that_becomes_a_mount_binds_no_longer(log: Log) -> None:
    assert eligible(log, CERTAIN, Data(unit=DB, remote="/var/lib/db", shared="/var/lib/db")) == [A, B]
    assert shared_path(log.state.rows[DB]) == "/var/lib/db"
    eligible(log, Data(unit=DB, remote="/var/lib/db"))
    assert shared_path(log.state.rows[DB]) == ""


def test_the_key_makes_the_log_forget(log: Log) -> None:
    assert eligible(log, CERTAIN) == [B]
    annotate(log, replace(DB_SPEC, stays_with_data=False))
    assert eligible(log, CERTAIN) == [A, B]
    annotate(log, DB_SPEC)
    assert eligible(log) == [A, B]


def test_a_role_is_not_bound(log: Log) -> None:
    score = {"where": (parse_condition("master-db>=0"),), "prefer": (parse_preference("@master-db:1"),)}
    annotate(log, replace(DB_SPEC, **score))
    eligible(log, CERTAIN)
    assert whereabouts(log.state.rows[DB]) == ""


def test_the_removal_of_its_node_releases_no_unit(log: Log) -> None:
    eligible(log, CERTAIN)
    log.add(SetNode(node=B, state=NodeState.LEFT, boot="b1"))
    assert not log.add(RemoveNode(node=B)).refusal
    assert eligible(log) == []
    assert whereabouts(log.state.rows[DB]) == "/var/lib/db on the former member b"


def test_a_copy_that_runs_elsewhere_gets_no_grant(log: Log) -> None:
    eligible(log, CERTAIN)
    row = log.state.rows[DB]
    row.grants.clear()
    log.add(ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=DB_SPEC, is_running=True),)))
    assert surplus(row, log.state.nodes, log.state.specs).endswith("its data is in /var/lib/db on b")


def test_the_row_of_a_stopped_instance_is_kept_for_its_data() -> None:
    unit = UnitName("db@1.service")
    row = Row(unit=unit, spec=UnitSpec(unit=unit))
    assert is_idle_instance(row)
    row.data[B] = replace(CERTAIN, unit=unit)
    assert not is_idle_instance(row)


def test_a_network_directory_outranks_a_device_because_scsi_fencing_does_not_cover_it(log: Log) -> None:
    eligible(log, *(Data(unit=DB, shared=path) for path in ("/dev/sdb", "/srv/nfs", "/dev/sdb")))
    assert shared_path(log.state.rows[DB]) == "/srv/nfs"


def test_a_device_counts_until_a_complete_look_finds_it_closed(log: Log) -> None:
    eligible(log, Data(unit=DB, shared="/dev/sdb"), Data(unit=DB, fault="no answer"))
    assert shared_path(log.state.rows[DB]) == "/dev/sdb"
    eligible(log, Data(unit=DB))
    assert shared_path(log.state.rows[DB]) == ""
