# SPDX-License-Identifier: LGPL-2.1-or-later
"""An old value of a fact about data does not return by a restore, a recovery or a join."""

from dataclasses import replace

import pytest

from synod.engine.status.copies import copy_warnings
from synod.model.attributes import Condition, Operator
from synod.model.commands import AddToken, NodeState, RemoveNode, SetAttribute, SetNode
from synod.model.facts import RECORDED_MAX
from synod.model.generation import begin_generation, differences, restoring
from synod.model.ocf import SetOcfAttribute
from synod.model.rows import NodeRow, barred
from synod.model.sites.registry import Registry, Settings, SharedTicket
from synod.model.snapshot import decode_state, encode_state
from tests.model.state.helpers import DB, SECRET, A, B, Log, found, join
from tests.planner.scripts import annotate


def admit(log, node, level=2):
    log.add(AddToken(token=node, secret_hash=SECRET))
    assert not log.add(replace(join(node, node), level=level)).refusal


def pair(line="Where=zone!=r9", level=2):
    log = Log()
    log.add(found())
    admit(log, B, level)
    for node in A, B:
        log.add(SetNode(node=node, state=NodeState.ONLINE, boot=node, level=level))
        log.report(node, annotate(DB, [line]))
    return log


def by_hand(name, value, node=B):
    return SetAttribute(node=node, name=name, value=value)


def by_program(name, value, node=B):
    return replace(by_hand(name, value, node), is_by_program=True)


def by_resource_agent(name, value):
    return SetOcfAttribute(node=A, boot=A, resource="pg", target=B, name=name, value=value, is_runtime=False)


def copy(log):
    return decode_state(encode_state(log.state))


def may_run(log, node):
    return not barred(log.state.rows[DB].spec, log.state.nodes[node])


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ([by_hand("x", "good")], [by_program("x", "bad")], {"x": "bad"}),
        ([by_program("x", "good")], [by_hand("x", "bad")], {"x": "bad"}),
        ([by_program("x", "good", A), by_hand("x", "good")], [by_hand("x", "bad")], {"x": "bad"}),
        ([], [by_program("x", "bad")], {"x": "bad"}),
        ([by_hand("x", "good")], [by_program("x", "")], {}),
        ([by_hand("x", "good")], [by_resource_agent("x", "bad")], {"x": "bad"}),
        ([by_hand("x", "current")], [by_hand("x", "")], {}),
        ([], [by_hand("x", "stale"), by_hand("x", "worse")], {"x": "worse"}),
        ([by_hand("master-pg", "1000")], [by_hand("master-pg", "-1")], {"master-pg": "-1"}),
    ],
)
def test_a_restore_sets_the_settings_and_leaves_the_facts(before, after, expected):
    log = pair()
    for command in (by_hand("zone", "r1"), *before):
        assert not log.add(command).refusal
    backup = copy(log)
    for command in (by_hand("zone", "r9"), *after):
        assert not log.add(command).refusal
    log.state = copy(log)
    told = "\n".join(differences(log.state, backup))
    assert "zone=r1 of b; db.service may then run there" in told
    assert "it may be a fact about data" in told
    for command in restoring(log.state, backup):
        log.add(command)
    assert log.state.nodes[B].attributes == {"zone": "r1", **expected}


@pytest.mark.parametrize("level", [1, 2])
@pytest.mark.parametrize("is_survivor", [True, False])
@pytest.mark.parametrize(
    ("where", "value"), [("x=current", "current"), ("x!=stale", ""), ("x=good", "good"), ("x>=7", "7")]
)
def test_only_the_survivor_of_a_recovery_keeps_its_facts(where, value, is_survivor, level):
    log = pair(f"Where={where}", level)
    log.start(DB)
    for node in A, B:
        log.add(by_hand("x", value, node))
        log.add(by_hand("rack", "r1", node))
        assert may_run(log, node)
    spec, key = log.state.rows[DB].spec, "fa" if is_survivor else "new"
    begin_generation(log.state, NodeRow(name=A, address="10.0.0.1", port=7000, fingerprint=key), log.index)
    admit(log, B)
    assert [not barred(spec, log.state.nodes[node]) for node in (A, B)] == [is_survivor, False]
    assert [log.state.nodes[node].attribute("rack") for node in (A, B)] == ["r1", "r1"]


@pytest.mark.parametrize(
    "line", ["Where=x=7", "Where=x!=3", "Where=x>=5", "Prefer=x<5:-INFINITY", "Requires=x=7/web.service"]
)
@pytest.mark.parametrize(("old", "new"), [("7", "3"), ("3", "7"), ("", "3"), ("7", "")])
def test_a_restore_leaves_what_a_condition_tests_whoever_has_set_it(line, old, new):
    log = pair(line)
    log.add(by_hand("x", old))
    log.add(by_hand("rack", "r1"))
    backup = copy(log)
    log.add(by_hand("x", new))
    log.add(by_hand("rack", "r9"))
    assert restoring(log.state, backup) == [by_hand("rack", "r1")]


def test_the_condition_of_a_ticket_makes_a_fact_too():
    log = pair()
    condition = Condition(attribute="x", operator=Operator.EQUAL, value="good")
    ticket = SharedTicket(name="shop", settings=Settings(conditions=(condition,)))
    log.state.sites.registry = Registry(tickets=(ticket,))
    log.add(by_hand("x", "good"))
    begin_generation(log.state, log.state.nodes[A], log.index)
    admit(log, B)
    assert log.state.nodes[B].attributes == {}


@pytest.mark.parametrize("line", ["Where=x!=behind", "Prefer=x=behind:-INFINITY"])
def test_a_successor_keeps_a_value_that_excludes_it(line):
    log = pair(line)
    log.add(by_hand("x", "behind"))
    begin_generation(log.state, log.state.nodes[A], log.index)
    admit(log, B)
    assert log.state.nodes[B].attributes == {"x": "behind"}


@pytest.mark.parametrize("name", ["b", "c"])
def test_a_machine_that_joins_after_the_first_start_is_stale(name):
    log = pair("Where=x!=stale")
    admit(log, "early")
    log.start(DB)
    log.add(SetNode(node=B, state=NodeState.LEFT, boot=B))
    log.add(RemoveNode(node=B))
    admit(log, name)
    assert may_run(log, "early")
    assert not may_run(log, name)


def test_a_cluster_of_level_1_records_nothing():
    log = pair(level=1)
    log.add(by_hand("x", "stale"))
    log.add(by_resource_agent("y", "1"))
    assert log.state.recorded_facts == ()


def test_the_names_that_no_node_has_do_not_accumulate():
    log = pair()
    log.add(by_program("kept", "1"))
    for number in range(2 * RECORDED_MAX):
        log.add(by_program(f"n{number}", ""))
    assert len(log.state.recorded_facts) <= RECORDED_MAX
    assert "kept" in log.state.facts


def test_stale_data_is_a_warning_while_its_unit_should_run():
    log = pair("Where=x=current")
    log.add(by_hand("x", "stale"))
    assert copy_warnings(log.state) == []
    log.start(DB)
    assert copy_warnings(log.state) == [
        "the data on 'b' is stale (x=stale), so it cannot take over 'db.service'"
    ]
