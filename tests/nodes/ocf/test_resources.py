# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-ocf@.service with Debian's resource agents, in a cluster. Resources prefer node1, then node2."""

import pytest

from harness.cluster import Cluster, join_all
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(image="services")]

AGENTS = {
    # type: (parameters, a command that succeeds while the resource runs)
    "Dummy": ("state=/run/dummy", "test -e /run/dummy"),
    "Delay": ("startdelay=0 stopdelay=0 mondelay=0", "ls /run/resource-agents/Delay*"),
    "symlink": ("link=/run/link target=/etc", "test -L /run/link"),
    "Filesystem": ("device=tmpfs directory=/mnt fstype=tmpfs", "mountpoint /mnt"),
    "IPaddr2": ("ip=10.77.0.100 cidr_netmask=24 nic=eth0", "ip address | grep -F 10.77.0.100/"),
    "Route": ("destination=192.0.2.0/24 device=eth0 family=ip4", "ip route | grep -F 192.0.2.0/"),
    "anything": ("binfile=/bin/sleep cmdline_options=9999 user=tester", "pgrep -u tester -x sleep"),
    "rsyncd": ("conffile=/etc/rsyncd.conf", "pgrep -x rsync"),
    "nginx": ("configfile=/etc/nginx/nginx.conf", "pgrep -x nginx"),
    "apache": ("configfile=/etc/apache2/apache2.conf", "pgrep -x apache2"),
    "redis": ("config=/etc/redis/redis.conf", "pgrep -x redis-server"),
    "pgsql": (
        "pgctl=/opt/pg/bin/pg_ctl pgdata=/opt/data config=/opt/etc/postgresql.conf"
        " socketdir=/run/postgresql",
        "pgrep -x postgres",
    ),
}
PREPARE = """set -e
systemctl mask --now apache2 nginx redis-server postgresql
systemctl stop 'postgresql@*'
useradd -m tester
echo 'pid file = /run/rsyncd.pid' >/etc/rsyncd.conf
ln -s /usr/lib/postgresql/* /opt/pg
ln -s /var/lib/postgresql/*/main /opt/data
ln -s /etc/postgresql/*/main /opt/etc
printf /run/secret >/etc/credential
mkdir /usr/lib/ocf/resource.d/test
install /dev/stdin /usr/lib/ocf/resource.d/test/Faulty
cp /usr/lib/ocf/resource.d/heartbeat/Dummy /usr/lib/ocf/resource.d/test/Rare
"""
FAULTY = """#!/bin/sh
if [ -e /run/fault-$1 ]; then . /run/fault-$1; fi
exec $OCF_ROOT/resource.d/heartbeat/Dummy $1
"""


def unit_of(name: str) -> str:
    return f"synod-ocf@{name}.service"


def dropin(agent: str, parameters: str = "", more: str = "") -> str:
    lines = "".join(f"Parameter={one}\n" for one in parameters.split())
    placement = "" if "Instances=all" in more else "[X-Synod]\nPrefer=node1:20 node2:10\n"
    return f"[X-OCF]\nAgent=ocf:{agent}\nMonitorIntervalSec=1\n{lines}{more}\n{placement}"


FAULTS = {
    # name: (the faults of the resource agent, the command after the start)
    "idle": ({"stop": "exit 0"}, "synodctl move {} node2"),
    "hung": ({"stop": "sleep 99"}, "systemctl kill -s KILL {}"),
    "half": ({"stop": "exit 0", "start": "touch /run/half; exit 1"}, ""),
}
CLONE = "[X-Synod]\nInstances=all"
RESOURCES = {
    **{name: dropin(f"heartbeat:{name}", parameters) for name, (parameters, _) in AGENTS.items()},
    **{name: dropin("test:Faulty", f"state=/run/{name}", "[Service]\nTimeoutStopSec=2") for name in FAULTS},
    "rare": dropin("test:Rare"),
    "slow": dropin("test:Faulty", more="[Service]\nTimeoutSec=2"),
    "clone": dropin("heartbeat:Dummy", "state=/run/clone", CLONE),
    "disk": dropin("heartbeat:Filesystem", "device=/dev/null directory=/mnt fstype=ext4", CLONE),
    "counted": dropin("test:Faulty", "state=/run/counted", CLONE),
    "secret": dropin(
        "heartbeat:Dummy", "", "Credential=state=s\n[Service]\nLoadCredential=s:/etc/credential"
    ),
}


@pytest.fixture(scope="module")
def nodes(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    cluster.wait_sec = 40
    cluster.everywhere("sh", "-c", PREPARE, stdin=FAULTY)
    cluster.ok("node1", "rm", "/usr/lib/ocf/resource.d/test/Rare")
    join_all(cluster)
    files = {f"/root/{unit_of(name)}.d/resource.conf": text for name, text in RESOURCES.items()}
    for path, text in files.items():
        cluster.path("node3", path).parent.mkdir()
        cluster.path("node3", path).write_text(text)
    cluster.ok("node3", "synodctl", "apply", "--all-nodes", *files)
    cluster.wait_reported(map(unit_of, RESOURCES))
    return cluster


@pytest.fixture(autouse=True)
def no_faults(nodes: Cluster) -> None:
    nodes.ok("node1", "sh", "-c", "rm -f /run/fault-*")


def holders(nodes: Cluster, command: str) -> list[str]:
    return [node for node in nodes.on() if nodes.run(node, "sh", "-c", command).returncode == 0]


def wait_restarted(nodes: Cluster, unit: str, old: str) -> None:
    nodes.wait(
        lambda: nodes.invocation("node1", unit) != old and "node1" in nodes.active(unit), "it has restarted"
    )


@pytest.mark.parametrize("name", AGENTS)
def test_start_monitor_and_stop(nodes: Cluster, name: str) -> None:
    unit, command = unit_of(name), AGENTS[name][1]
    nodes.ok("node3", "systemctl", "start", unit)
    assert holders(nodes, command) == ["node1"]
    if command.startswith("pgrep"):
        assert unit in nodes.ok("node1", "sh", "-c", f"cat /proc/$({command} -o)/cgroup")
    # The page faults of the runner's children (proc(5), cminflt) grow when it has waited for an action.
    stat = nodes.path("node1", f"/proc/{nodes.property('node1', unit, 'MainPID')}/stat")
    before = stat.read_text().split()[10]
    nodes.wait(lambda: stat.read_text().split()[10] != before, "a periodic monitor has ended")
    assert nodes.property("node1", unit, "StatusText") == f"ocf:heartbeat:{name}: running"
    nodes.stop(unit)
    assert nodes.property("node1", unit, "ActiveState") == "inactive"
    assert holders(nodes, command) == []


def test_a_resource_on_all_nodes_knows_that_it_is_a_clone(nodes: Cluster) -> None:
    nodes.lab.write("node1", "/run/fault-start", "echo $OCF_RESKEY_CRM_meta_clone_max >/run/count")
    nodes.ok("node1", "synodctl", "start", "--wait", unit_of("counted"))
    nodes.wait(lambda: "node1" in nodes.active(unit_of("counted")), "it runs")
    assert nodes.ok("node1", "cat", "/run/count").strip() == "3"
    nodes.run("node1", "systemctl", "start", unit_of("disk"))
    journal = ("journalctl", "--unit", unit_of("disk"))
    nodes.wait(lambda: "NOT cluster-aware" in nodes.ok("node1", *journal), "Filesystem refuses ext4")
    nodes.ok("node1", "synodctl", "stop", "--wait", unit_of("counted"), unit_of("disk"))


@pytest.mark.parametrize(("name", "where"), [("secret", ["node1"]), ("clone", ["node1", "node2", "node3"])])
def test_reload_and_recovery_after_a_failed_monitor(nodes: Cluster, name: str, where: list[str]) -> None:
    unit = unit_of(name)
    nodes.ok("node1", "synodctl", "start", "--wait", unit)
    nodes.wait(lambda: nodes.active(unit) == where, "it runs")
    nodes.ok("node1", "systemctl", "reload", unit)
    old = nodes.invocation("node1", unit)
    nodes.ok("node1", "rm", f"/run/{name}")
    wait_restarted(nodes, unit, old)
    assert holders(nodes, f"test -e /run/{name}") == where
    assert "monitor exited with 7 (not running)" in nodes.journal("node1", "-u", unit)
    nodes.stop(unit)


def test_monitors_do_not_count_against_the_timeouts_of_the_jobs(nodes: Cluster) -> None:
    unit = unit_of("slow")
    nodes.lab.write("node1", "/run/fault-monitor", "sleep 2.1")
    nodes.ok("node1", "systemctl", "start", unit)
    assert nodes.active(unit) == ["node1"]
    nodes.stop(unit)
    assert nodes.property("node1", unit, "ActiveState") == "inactive"


def test_a_killed_runner_is_followed_by_a_stop_with_the_old_parameters(nodes: Cluster) -> None:
    unit = unit_of("symlink")
    nodes.ok("node1", "systemctl", "start", unit)
    old = nodes.invocation("node1", unit)
    with nodes.drop_in("node1", unit, "[X-OCF]\nParameter=link=/run/link2\n"):
        nodes.ok("node1", "systemctl", "kill", "-s", "KILL", unit)
        wait_restarted(nodes, unit, old)
        assert nodes.ok("node1", "sh", "-c", "echo /run/link*") == "/run/link2"
    nodes.stop(unit)
    assert holders(nodes, "ls /run/link*") == []


def test_an_agent_that_is_missing_on_one_node(nodes: Cluster) -> None:
    unit, text = unit_of("rare"), "ocf:test:Rare is not installed on this node"
    said = nodes.ok("node1", "synodctl", "verify")
    assert f"resource.conf:2: warning: resource-agent: {unit}: {text}" in said
    assert "resource-parameter" not in said
    nodes.run("node3", "systemctl", "start", unit)
    nodes.wait(lambda: nodes.active(unit) == ["node2"], "it runs on the next node")
    assert f"resource.conf:2: {text}" in nodes.journal("node1", "-u", unit)
    nodes.stop(unit)


@pytest.mark.parametrize("name", FAULTS)
def test_no_other_node_starts_a_resource_that_has_not_stopped(nodes: Cluster, name: str) -> None:
    unit, (faults, command) = unit_of(name), FAULTS[name]
    for action, text in faults.items():
        nodes.lab.write("node1", f"/run/fault-{action}", text)
    nodes.ok("node3", "synodctl", "start", unit)
    if command:
        nodes.wait(lambda: nodes.active(unit) == ["node1"], "it runs")
        nodes.run("node1", *command.format(unit).split())
    nodes.wait(lambda: nodes.property("node1", unit, "ActiveState") == "failed", "it has failed")
    nodes.ok("node1", "systemctl", "daemon-reload")
    alarm = f"'{unit}' cannot be stopped on node1"
    nodes.wait(lambda: alarm in nodes.journal("node1", "-u", "synod.service"), "an alarm", poll=0.5)
    assert "may still be running" in nodes.run("node1", "systemctl", "status", "-n0", unit).stdout
    assert holders(nodes, f"test -e /run/{name}") == ["node1"]
    nodes.ok("node1", "sh", "-c", "rm /run/fault-*")
    nodes.wait(lambda: nodes.active(unit), "it runs again")
    assert len(holders(nodes, f"test -e /run/{name}")) == 1
    nodes.stop(unit)


def test_a_node_without_the_drop_in_of_a_clone_holds_up_no_other(nodes: Cluster) -> None:
    unit, text = unit_of("partial"), dropin("heartbeat:Dummy", "state=/run/partial", CLONE)
    with nodes.drop_in("node1", unit, text), nodes.drop_in("node2", unit, text):
        nodes.everywhere("systemctl", "daemon-reload")
        nodes.ok("node3", "synodctl", "start", unit)
        nodes.wait(lambda: holders(nodes, "test -e /run/partial") == ["node1", "node2"], "two instances")
        nodes.wait(lambda: "cannot start on node3" in nodes.show(unit)["reason"], "the reason")
        assert "no resource agent is set" in nodes.run("node1", "synodctl", "why", unit).stdout
        nodes.stop(unit)


def test_move_and_failover(nodes: Cluster) -> None:
    unit, command = unit_of("IPaddr2"), AGENTS["IPaddr2"][1]
    nodes.ok("node3", "systemctl", "start", unit)
    nodes.ok("node3", "synodctl", "move", "--wait", unit, "node2")
    assert holders(nodes, command) == ["node2"]
    nodes.cut_power("node2")
    nodes.wait(lambda: nodes.active(unit) == ["node1"], "node1 has taken over", poll=0.5)
    assert holders(nodes, command) == ["node1"]
    nodes.ok("node3", "ping", "-c1", "-w20", "10.77.0.100")
