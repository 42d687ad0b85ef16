# SPDX-License-Identifier: LGPL-2.1-or-later
"""The program synod-ocf with Debian's resource agents, without systemd."""

import json
import re
import socket
from pathlib import Path

import pytest

from synod.lab.process import wait_until
from tests.ocf.conftest import UNIT, WAIT_SEC, finish, stop
from tests.paths import ROOT, SRC

pytestmark = pytest.mark.slow

NO_MONITOR = "MonitorIntervalSec=infinity"


def test_start_reload_and_stop(host):
    host.faulty("", NO_MONITOR)
    runner = host.start()
    assert host.state.exists()
    assert finish(host.begin("reload"))[0] == 0
    assert stop(runner)[0] == 0
    assert host.actions() == "monitor start monitor reload stop monitor"
    assert not host.state.exists()
    assert not host.saved.parent.exists()


def test_a_promoted_instance_is_demoted_and_stopped_without_an_agent(host):
    programs = host.root / "usr/lib/synod/crm"
    programs.mkdir(parents=True)
    (programs.parent / "src").symlink_to(SRC)
    for name in ("crm_attribute", "crm_master"):
        (programs / name).symlink_to(ROOT / "libexec/synod-ocf-program")
    host.configure("heartbeat:Stateful", f"Parameter=state={host.state}", "Promotable=yes")
    runner = host.start()
    (host.root / "etc/synod").mkdir()
    (host.root / "etc/synod/member").touch()
    runner.kill()
    host.state.write_text("master\n")
    assert finish(host.begin("stop"))[0] == 0
    assert not host.state.exists()


def test_a_resource_that_already_runs_is_restarted(host):
    host.faulty("", NO_MONITOR)
    host.state.touch()
    host.start()
    assert host.actions() == "monitor stop monitor start monitor"


@pytest.mark.parametrize("stopper", ["the runner", "ExecStopPost", "the next start"])
def test_a_stop_uses_the_parameters_of_the_start(host, stopper):
    link = host.root / "link"
    host.configure("heartbeat:symlink", f"Parameter=link={link}", "Parameter=target=/etc")
    runner = host.start()
    host.configure("heartbeat:Dummy")
    status, said = finish(host.begin("reload"))
    assert (status, said) == (1, "ocf:heartbeat:symlink: reload exited with 3 (not implemented)\n")
    assert link.is_symlink()
    if stopper != "the runner":
        runner.kill()
        runner.wait(WAIT_SEC)
        runner = host.begin("stop") if stopper == "ExecStopPost" else host.start()
    assert (finish if stopper == "ExecStopPost" else stop)(runner)[0] == 0
    assert not link.is_symlink()
    assert not host.saved.exists()


@pytest.mark.parametrize(
    ("lines", "status", "text"),
    [
        (["heartbeat:Nothing"], 5, ":2: ocf:heartbeat:Nothing is not installed on this node"),
        (["heartbeat:Dummy", "state=x"], 6, f":3: {UNIT}: error: state=: [X-OCF] has no such key"),
        (["heartbeat:Dummy", "Credential=fake=x"], 6, ":3: the credential for 'fake' is missing"),
        (
            ["heartbeat:symlink"],
            6,
            ":2: ocf:heartbeat:symlink: probe exited with 6 (not configured): Mandatory",
        ),
    ],
)
def test_bad_input_starts_nothing(host, lines, status, text):
    host.configure(*lines)
    found, said = finish(host.begin("run"))
    assert found == status
    assert said.splitlines()[-1].startswith(f"{host.dropin}{text}")
    assert not host.saved.parent.exists()


@pytest.mark.parametrize(
    ("cases", "status", "text", "may_run"),
    [
        ("start) exit 0;;", 7, "monitor after start exited with 7", False),
        ("start) touch Dummy-r.state; kill $$;;", 1, "start was killed by signal 15", False),
        ("start|stop) exit 5;;", 5, "start exited with 5", False),
        ("start|stop) touch Dummy-r.state; exit 5;;", 5, "monitor after stop exited with 0", True),
        ("start|stop) exit 1;;", 1, "stop exited with 1", True),
        ("*) exit 0;;", 1, "monitor after stop exited with 0", True),
    ],
)
def test_a_failed_start_is_followed_by_a_stop(host, cases, status, text, may_run):
    host.faulty(cases)
    found, said = finish(host.begin("run"))
    assert (found, host.saved.exists()) == (status, may_run)
    assert text in said
    assert may_run or not host.state.exists()


def test_nothing_starts_after_a_stop_without_effect(host):
    host.faulty("stop) exit 0;;")
    assert stop(host.start())[0] == 1
    status, said = finish(host.begin("run"))
    assert (status, host.actions().count("start")) == (1, 1)
    assert "synodctl reset-failed --force synod-ocf@r.service" in said


def test_a_timeout_ends_an_action(host):
    host.faulty("start) exec sleep 99;;", "[Service]", "TimeoutStartSec=100ms")
    assert "start timed out after 100ms" in finish(host.begin("run"))[1]
    assert not host.saved.exists()


def test_a_stop_kills_the_process_group_of_a_start(host):
    host.faulty("start) sleep 99 & echo $! >new; mv new pid; wait;;")
    runner = host.begin("run")
    assert wait_until((host.root / "pid").exists, timeout=WAIT_SEC)
    assert stop(runner)[0] == 0
    program = Path("/proc", (host.root / "pid").read_text().strip(), "exe")
    assert wait_until(lambda: not program.exists(), timeout=WAIT_SEC)
    assert host.actions() == "monitor start stop monitor"


def test_a_daemon_may_keep_writing_to_the_output(host):
    host.faulty("start) while echo alive; do sleep 0.05; done & ;;")
    assert stop(host.start())[0] == 0


def test_the_environment_and_its_secrets(host):
    (host.root / "word").write_text("hunter2\n")
    host.faulty("start) env | tee env;;", "Credential=fake=word", "Meta=clone-max=3")
    runner = host.start()
    assert host.saved.parent.stat().st_mode & 0o077 == 0
    assert "OCF_RESKEY_fake=***\n" in stop(runner)[1]
    seen = (host.root / "env").read_text()
    for variable in ("fake=hunter2", "CRM_meta_clone_max=3", "CRM_meta_timeout=90000"):
        assert f"OCF_RESKEY_{variable}\n" in seen
    assert "NOTIFY_SOCKET" not in seen
    assert "HA_debug=0\n" in seen


def test_a_password_of_a_private_file_stays_out_of_the_status(host):
    host.faulty("start) echo ocf-exit-reason:bad $OCF_RESKEY_passwd; exit 1;;", "Parameter=passwd=hunter2")
    said = finish(host.begin("run"))[1]
    assert ("bad ***" in said, "hunter2" in said) == (True, False)


def meta_of_a_start(host, *lines):
    host.faulty("start) env >env;;", *lines)
    assert stop(host.start())[0] == 0
    found = dict(
        re.findall(r"^OCF_RESKEY_CRM_meta_(\w+)=(.*)", (host.root / "env").read_text(), re.MULTILINE)
    )
    return {name: found[name] for name in found.keys() - {"on_node", "name", "timeout", "interval"}}


@pytest.mark.parametrize(
    ("values", "count"), [((), None), (("3",), "3"), (("all",), "1"), (("2", ""), None)]
)
def test_the_attributes_of_a_clone_follow_from_instances(host, values, count):
    anonymous = {"clone": "0", "clone_node_max": "1", "globally_unique": "false", "notify": "false"}
    found = meta_of_a_start(host, "[X-Synod]", *(f"Instances={value}" for value in values))
    assert found == ({"clone_max": count} | anonymous if count else {})


def test_all_instances_are_several_while_the_agent_does_not_reply(host):
    (host.root / "etc/synod").mkdir()
    (host.root / "etc/synod/member").touch()
    assert meta_of_a_start(host, "[X-Synod]", "Instances=all")["clone_max"] == "2"


def test_promoted_max_follows_from_the_role(host):
    role = host.root / "etc/systemd/system/synod-ocf-promoted@r.service.d/r.conf"
    role.parent.mkdir()
    role.write_text("[X-Synod]\nInstances=2\n")
    found = meta_of_a_start(host, "Promotable=yes", "[X-Synod]", "Instances=3")
    assert [found[name] for name in ("clone_max", "promoted_max", "master_max")] == ["3", "2", "2"]


@pytest.mark.parametrize("instances", ["all", "2"])
@pytest.mark.parametrize(
    ("agent", "parameters", "refusal"),
    [
        ("Filesystem", ["device=/dev/null", "fstype=ext4", "directory={}"], "is NOT cluster-aware"),
        ("sfex", ["device=/dev/null"], "DO NOT SUPPORT CLONE MODE"),
    ],
)
def test_debians_agents_refuse_a_disk_for_several_nodes(host, instances, agent, parameters, refusal):
    lines = (f"Parameter={one.format(host.root / 'mnt')}" for one in parameters)
    host.configure(f"heartbeat:{agent}", *lines, "[X-Synod]", f"Instances={instances}")
    status, said = finish(host.begin("run"))
    assert (status, refusal in said) == (6, True), said


def test_an_agent_that_would_wipe_its_data_is_never_run(host):
    host.faulty("")
    (folder := host.root / "usr/lib/ocf/resource.d/test").joinpath("Faulty").rename(
        folder / "rabbitmq-cluster"
    )
    host.configure("test:rabbitmq-cluster")
    status, said = finish(host.begin("run"))
    assert (status, "would wipe its data" in said) == (6, True)
    assert not (host.root / "actions").exists()


def test_a_failed_monitor_ends_the_unit_outside_of_a_cluster(host):
    host.configure("heartbeat:Dummy", "MonitorIntervalSec=50ms")
    runner = host.start()
    host.state.unlink()
    assert finish(runner)[0] == 7


def test_a_member_reports_a_failed_monitor_and_goes_on(host):
    for name in ("etc/synod", "run/synod"):
        (host.root / name).mkdir(parents=True)
    (host.root / "etc/synod/member").touch()
    host.configure("heartbeat:Dummy", "MonitorIntervalSec=50ms")
    runner = host.start()
    with socket.create_server(str(host.root / "run/synod/agent.sock"), family=socket.AF_UNIX) as agent:
        agent.settimeout(WAIT_SEC)
        host.state.unlink()
        for _ in range(2):
            with agent.accept()[0] as client:
                assert json.loads(client.recv(4096))["params"]["reason"].startswith("monitor exited with 7")
    host.state.touch()
    host.expect("Dummy: running")
    assert stop(runner)[0] == 0
