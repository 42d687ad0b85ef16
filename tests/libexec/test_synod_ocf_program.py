# SPDX-License-Identifier: LGPL-2.1-or-later
"""The stand-in for Pacemaker's programs. tests/agent/api/test_ocf_programs.py has the agent's answers."""

import os
import signal
import subprocess

import pytest

from synod.api import methods, wire
from tests.libexec.test_synod_wait import ScriptedAgent
from tests.paths import ROOT, SRC

WAIT_SEC = 60
TEXT = 'a "b"\nc\\ \u00e4'
ACTION = {
    "OCF_RESOURCE_INSTANCE": "db",
    "OCF_RESOURCE_PROVIDER": "heartbeat",
    "OCF_RESOURCE_TYPE": "pgsql",
    "OCF_RESKEY_CRM_meta_on_node": "node1",
    "OCF_RESKEY_CRM_meta_master_max": "1",
}
ALONE = "this node is not a member of a cluster\n"


@pytest.fixture
def runner():
    with subprocess.Popen(("sleep", "600")) as process:
        yield process
        process.kill()


@pytest.fixture
def call(tmp_path, runner):
    (tmp_path / "src").symlink_to(SRC)
    (tmp_path / "crm").mkdir()

    def call(program, *words, is_member=True, stdout=subprocess.PIPE, **variables):
        (link := tmp_path / "crm" / program).symlink_to(ROOT / "libexec/synod-ocf-program")
        if is_member:
            (tmp_path / "etc/synod").mkdir(parents=True)
            (tmp_path / "etc/synod/member").touch()
        variables |= ACTION | {"SYNOD_ROOT": str(tmp_path), "SYNOD_OCF_RUNNER": str(runner.pid)}
        done = subprocess.run(
            (link, *words),
            env=variables,
            stdout=stdout,
            stderr=subprocess.PIPE,
            check=False,
            timeout=WAIT_SEC,
        )
        return done.returncode, (done.stdout or b"").decode(), done.stderr.decode()

    return call


def answered(status, text):
    return wire.encode_reply(wire.Reply(status, text, "answered"))


@pytest.mark.parametrize(
    ("line", "result"),
    [
        ("pacemakerd -$", (0, "Pacemaker 2.1.9 (stand-in of Synod)\n", "")),
        ("crm_node -n", (0, "node1\n", "")),
        ("cibadmin -Ql", (0, "<cib/>\n", "")),
        ("crm_resource --resource db --meta --get-parameter master-max", (0, "1\n", "")),
        ("crm_resource --get-parameter=master-max -m --resource=db", (0, "1\n", "")),
        ("crm_resource -r db -m -g other", (105, "", "")),
        ("crm_resource -r db2 -m -g master-max", (102, "", f"crm_resource: {ALONE}")),
        ("crm_resource -B -r db -N node2", (102, "", f"crm_resource: {ALONE}")),
        ("crm_master -v 1", (102, "", f"crm_master: {ALONE}")),
    ],
)
def test_outside_of_a_cluster(call, runner, line, result):
    assert call(*line.split(), is_member=False) == result
    assert runner.poll() is None


def test_a_ban_stops_the_instance(call, runner):
    assert call("crm_resource", "-B", "-r", "db", "-N", "node1", "-Q")[:2] == (0, "")
    assert runner.wait(WAIT_SEC) == -signal.SIGTERM


@pytest.mark.parametrize(
    ("status", "output"), [(0, (f"{TEXT}\n", "")), (105, ("", f"crm_attribute: {TEXT}\n"))]
)
def test_the_agent_gets_the_call_and_answers_it(call, tmp_path, status, output):
    agent = ScriptedAgent(tmp_path, answered(status, TEXT))
    assert call("crm_attribute", "-v", TEXT, b"\xff") == (status, *output)
    agent.join()
    method, params = wire.parse_request(wire.decode(agent.questions[0]))
    assert method == methods.OCF_PROGRAM.name
    assert methods.OCF_PROGRAM.validate(params) == {
        "resource": "db",
        "agent": "ocf:heartbeat:pgsql",
        "is_ending": False,
        "argv": ["crm_attribute", "-v", TEXT, "\ufffd"],
    }


def test_it_asks_until_the_agent_answers(call, tmp_path):
    refusal, long = wire.encode_reply(wire.Reply(1, "degraded", None)), "x" * 200_000
    agent = ScriptedAgent(tmp_path, b"", b"nonsense\n", refusal, answered(0, "a")[:-2], answered(0, long))
    assert call("crm_mon", "-X") == (0, f"{long}\n", "")
    agent.join()


@pytest.mark.parametrize(
    ("line", "result"),
    [
        ("crm_master -l reboot -D", (0, "", "")),
        ("crm_attribute --name a --update=1", (0, "", "")),
        ("crm_attribute -n a -G", (102, "", "")),
        ("crm_mon -X", (0, "<pacemaker-result/>\n", "")),
    ],
)
def test_a_stop_does_not_wait_for_an_agent(call, line, result):
    assert call(*line.split(), SYNOD_OCF_ENDING="1") == result


def test_the_reader_may_have_gone(call):
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "wb") as stdout:
        assert call("cibadmin", "-Q", stdout=stdout) == (0, "", "")
