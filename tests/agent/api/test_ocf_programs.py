# SPDX-License-Identifier: LGPL-2.1-or-later
"""The calls of Debian's resource agents, and the rights of their writes. The outputs are Pacemaker 3.0's."""

import re
import shlex
from dataclasses import replace
from xml.etree import ElementTree

import pytest

from synod.agent.api.ocf_programs import Answer, Caller, run_program
from synod.base.ocf import Report, Role
from synod.model.commands import Proof
from synod.model.ocf import ReportInstance
from tests.ocf.cluster import clone_log, fence


def call(log, line, node="a"):
    """Return the output, a failure's exit status, or the refusal of a write."""
    caller = Caller(node=node, resource="db", agent="ocf:heartbeat:redis")
    result = run_program(shlex.split(line), caller, log.state, is_quorate=True, has_own_writes=True)
    if isinstance(result, Answer):
        return result.status or result.text
    return log.add(replace(result, boot=node)).refusal


def report(log, node, role=Role.UNPROMOTED):
    return log.add(ReportInstance(node=node, boot=node, resource="db", report=Report(role=role))).refusal


@pytest.mark.parametrize(
    ("write", "read", "output"),
    [
        ("crm_attribute -p db -v -INFINITY", "crm_attribute -l reboot -N a -n master-db -G -q", "-INFINITY"),
        ("crm_attribute -p -N b -v INFINITY", "crm_master -N b -l reboot -G --quiet", "1000000"),
        ("crm_master --quiet --update 5", "crm_master --get-value", "scope=nodes name=master-db value=5"),
        ("crm_master -v 5", "crm_master -l reboot -Q -G", 105),
        (
            "crm_attribute -l forever -N b -n db-s -v 'STREAMING|SYNC'",
            "crm_attribute -N b -n db-s -q",
            "STREAMING|SYNC",
        ),
        ("crm_attribute --type crm_config --name I -s set -v b -q", "crm_attribute -n I --query -q", "b"),
        (
            "attrd_updater --private --lifetime reboot --name n --update 'a b'",
            "attrd_updater -n n -Q",
            'name="n" host="a" value="a b"',
        ),
        ("attrd_updater -n '#health-cpu' -B red -d 5s", "crm_attribute -t status -n health-cpu -q", "red"),
        ("attrd_updater -D -n n", "attrd_updater -n n -Q", 78),
    ],
)
def test_a_write_is_read_back_and_not_repeated(write, read, output):
    log = clone_log()
    assert call(log, write) == ""
    index = log.index
    assert (call(log, write), call(log, read), log.index) == ("", output, index)


@pytest.mark.parametrize(
    "line",
    ["crm_attribute -z -n cpu", "crm_attribute -v 1", "crm_mon -1", "cibadmin --xpath /", "crm_node x"],
)
def test_other_forms_are_not_implemented(line):
    assert call(clone_log(), line) == 3


def test_a_value_has_no_character_of_the_shell():
    assert "invalid" in call(clone_log(), "attrd_updater -n n -v '$HOME'")


def test_a_satellite_writes_only_the_attributes_of_a_resource_that_it_runs():
    log = clone_log()
    assert "runs no instance" in call(log, "crm_master -N a -v 1", "c")
    assert "may not run" in report(log, "d")
    report(log, "c")
    for line in ("crm_master -N a -v 1", "crm_attribute -N a -n db-state -v 1"):
        assert "not an attribute of the resource" in call(log, line, "c"), "no other node runs it"
    report(log, "a")
    for line in (
        "crm_master -N d -v 1",
        "crm_attribute -N a -n db-state -v 1",
        "attrd_updater -n zone -v 1",
    ):
        assert call(log, line, "c") == ""
    for words in ("-N a -n zone", "-N a -n master-web", "-N d -n db-state"):
        assert "not an attribute of the resource" in call(log, f"crm_attribute {words} -v 1", "c")
    fence(log, "c")
    assert "not online" in call(log, "crm_master -N a -v 2", "c")


@pytest.mark.parametrize(
    ("proof", "online", "score"), [(Proof.LEASE, "true", "9"), (Proof.DEVICE, "false", 105)]
)
def test_a_node_that_can_return_with_its_score_is_online(proof, online, score):
    log = clone_log()
    report(log, "a", Role.PROMOTED)
    call(log, "crm_attribute -p -N b -v 9")
    fence(log, "b", proof)
    status = call(log, "crm_mon -1 --output-as=xml")
    assert ElementTree.fromstring(status).find("nodes/node[@name='b']").get("online") == online
    assert re.search('<resource id="db" .* role="Promoted" active="true" orphaned="false" failed=', status)
    assert call(log, "crm_attribute -p -N b -q") == score
    assert ("b" in call(log, "crm_node -l -p")) == (online == "true")


def test_a_fenced_primary_has_no_score():
    log = clone_log()
    report(log, "b", Role.PROMOTED)
    call(log, "crm_attribute -p -v 9", "b")
    fence(log, "b", Proof.LEASE)
    assert call(log, "crm_attribute -p -N b -q") == 105
