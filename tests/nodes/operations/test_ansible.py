# SPDX-License-Identifier: LGPL-2.1-or-later
"""Debian's ansible-core runs examples/ansible over ssh and sudo, on nodes that begin without Synod."""

import contextlib
import json
import re
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Final, TypeVar

import pytest

from harness.cluster import NODES, Cluster
from synod.lab import cgroup, rootfs
from tests.nodes.labs import deb, needs
from tests.paths import ROOT

pytestmark = [
    pytest.mark.system,
    needs(image="services", daemons=("ssh",), package="", on_reset="boot", in_order=True),
]

PLAYBOOK_SEC: Final = 600
PROCESS_POLL_SEC: Final = 0.1
"""Less than synodctl takes to start."""
AGENT_POLL_SEC: Final = 0.5
"""Less than a node takes to reboot."""
REQUEST: Final = "/run/reboot-required"
# The lab reaches no mirror, and its image has the dependencies of the packages.
PREPARE: Final = """! command -v synodctl || exit 1
rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*
useradd --create-home --password '*' deploy
mkdir ~deploy/.ssh
cat >~deploy/.ssh/authorized_keys
echo 'deploy ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/deploy
systemctl start ssh.service
"""
SERVICE: Final = "[Service]\nExecStart=/bin/sleep infinity\nTimeoutStopSec=3s\n"

T = TypeVar("T")


@dataclass
class Control:
    """The control machine: a copy of the example, on the lab's network."""

    cluster: Cluster
    directory: Path

    def run(self, *argv: str, succeeds: bool = True) -> str:
        """Run a program in the copy, and return all its output."""
        home = self.directory
        environment = (f"PATH={home}/bin:/usr/bin:/bin", f"HOME={home}", "LANG=C.UTF-8")
        command = ("env", "-i", "-C", str(home), *environment, f"ANSIBLE_LOG_PATH={home}/log", *argv)
        done = self.cluster.lab.outside(command, timeout=PLAYBOOK_SEC, check=False)
        output = done.stdout + done.stderr
        assert (done.returncode == 0) == succeeds, output[-6000:]
        return output

    def boot_ids(self) -> set[str]:
        return {self.cluster.ok(node, "cat", "/proc/sys/kernel/random/boot_id") for node in NODES}

    def refuses_to_reboot(self, *options: str) -> str:
        """Request the reboot of all nodes, check that the playbook reboots none, and return its output."""
        before = self.boot_ids()
        self.cluster.everywhere("touch", REQUEST)
        output = self.run("ansible-playbook", "reboot.yml", *options, succeeds=False)
        assert self.boot_ids() == before
        return output


@contextlib.contextmanager
def sampling(read: Callable[[], T], interval_sec: float) -> Iterator[list[T]]:
    """Collect the results of ``read`` for the time of a block."""
    samples: list[T] = []
    ended = threading.Event()

    def collect() -> None:
        while not ended.wait(interval_sec):
            samples.append(read())

    with ThreadPoolExecutor() as pool:
        collector = pool.submit(collect)
        try:
            yield samples
        finally:
            ended.set()
        collector.result()


def command_lines(cluster: Cluster) -> str:
    """Return the command lines of the nodes and of the control machine."""
    lines = []
    for pid in cgroup.members(cluster.lab.name):
        with contextlib.suppress(OSError):
            lines.append(Path(f"/proc/{pid}/cmdline").read_text(errors="replace").replace("\0", " "))
    return "\n".join(lines)


def changes(output: str) -> list[int]:
    """Return the number of changes on each host."""
    return [int(count) for count in re.findall(r" : ok=\d+ +changed=(\d+)", output)]


def set_up_ssh(cluster: Cluster, home: Path) -> None:
    subprocess.run(("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home / "key"), check=True)
    cluster.everywhere("sh", "-ec", PREPARE, stdin=(home / "key.pub").read_text())
    (home / "ssh_config").write_text(
        f"User deploy\nIdentityFile {home}/key\nUserKnownHostsFile {home}/known_hosts\n"
        "StrictHostKeyChecking accept-new\n"
        + "".join(f"Host {node}\nHostName {cluster.lab.state.address(node)}\n" for node in NODES)
    )
    (home / "bin").mkdir()
    for name in ("ssh", "sftp"):  # they do not look for their configuration in $HOME
        (home / "bin" / name).write_text(f'#!/bin/sh\nexec /usr/bin/{name} -F {home}/ssh_config "$@"\n')
        (home / "bin" / name).chmod(0o755)


@pytest.fixture(scope="module")
def blank(tmp_path_factory: pytest.TempPathFactory, module_lab: Cluster) -> Control:
    home = tmp_path_factory.mktemp("ansible")
    shutil.copytree(ROOT / "examples/ansible", home, dirs_exist_ok=True)
    (home / "packages").mkdir()
    for file in rootfs.package_files(deb()):
        shutil.copy(file, home / "packages")
    cluster = module_lab
    set_up_ssh(cluster, home)
    return Control(cluster, home)


@pytest.fixture(scope="module")
def first_run(blank: Control) -> tuple[str, str]:
    """The output of the run that builds the cluster, and the command lines during it."""
    with sampling(lambda: command_lines(blank.cluster), PROCESS_POLL_SEC) as samples:
        output = blank.run("ansible-playbook", "-vvvv", "cluster.yml")
    return output, "\n".join(samples)


@pytest.fixture
def control(blank: Control, first_run: tuple[str, str]) -> Control:
    cluster = blank.cluster
    cluster.repair()
    cluster.wait(lambda: cluster.run("node1", "synodctl", "is-healthy").returncode == 0, "health")
    return blank


def test_the_cluster_is_built_once(control: Control, first_run: tuple[str, str]) -> None:
    assert min(changes(first_run[0])) > 0
    assert [(row["role"], row["attributes"]) for row in control.cluster.status()["nodes"]] == [
        ("voter", {"rack": "r1"}),
        ("voter", {"rack": "r2"}),
        ("witness", {}),
    ]
    assert len(control.cluster.active("hello.service")) == 1
    assert changes(control.run("ansible-playbook", "cluster.yml")) == [0, 0, 0]
    assert "without --limit" in control.run("ansible-playbook", "cluster.yml", "-lnode2", succeeds=False)


def test_no_token_is_visible_or_left(control: Control, first_run: tuple[str, str]) -> None:
    cluster = control.cluster
    assert cluster.request("node1", "list-tokens") == []
    assert "synodctl join" in first_run[1]
    _, secret, fingerprint = cluster.ok("node1", "synodctl", "token").split(".")
    journals = [cluster.ok(node, "journalctl", "-o", "json", "--all") for node in NODES]
    for text in (*first_run, (control.directory / "log").read_text(), *journals):
        assert re.findall(rf"\.\w{{{len(secret)}}}\.{fingerprint}", text) == []


def test_the_inventory_follows_a_unit(control: Control) -> None:
    for node in ("node2", "node1"):
        control.cluster.ok(node, "synodctl", "move", "--wait", "hello.service", node)
        groups = json.loads(control.run("ansible-inventory", "-i", "synod-inventory", "--list"))
        assert groups["synod_unit_hello_service"]["hosts"] == [node]
        assert groups["synod_attribute_rack_r2"]["hosts"] == ["node2"]
        assert groups["_meta"]["hostvars"][node]["synod_node"]["units"] == ["hello.service"]


def test_the_module_acts_on_a_unit_of_another_node_once(control: Control) -> None:
    cluster = control.cluster
    (home,) = cluster.active("hello.service")

    def is_changed(state: str, *options: str) -> bool:
        task = ("-m", "synod_unit", "-a", f"name=hello state={state}")
        other = "node1" if home == "node2" else "node2"
        return "| CHANGED" in control.run("ansible", other, "--become", *task, *options)

    before = cluster.invocation(home, "hello.service")
    assert (is_changed("started"), is_changed("stopped", "--check")) == (False, True)
    assert cluster.invocation(home, "hello.service") == before
    assert is_changed("restarted")
    assert cluster.invocation(home, "hello.service") not in (before, "")
    for state, count in ("stopped", 0), ("started", 1):
        assert (is_changed(state), is_changed(state)) == (True, False)
        assert len(cluster.active("hello.service")) == count
    assert "whichever" in control.run("ansible-doc", "synod_unit")


def test_each_node_reboots_once_and_alone(control: Control) -> None:
    cluster, before = control.cluster, control.boot_ids()
    # After a boot, this unit starts more slowly than Ansible would reach the next node.
    delay = f"ExecStartPre=/bin/sh -c 'test -e {REQUEST} || sleep 25'\n"
    cluster.everywhere("touch", REQUEST)

    def count() -> tuple[int, int]:
        """Return the number of running agents, and the most active instances that one of them knows."""
        rows = [row for node in NODES if (row := cluster.show("slow.service", node))]
        return len(rows), max(sum(one["state"] == "active" for one in row["instances"]) for row in rows)

    with cluster.units({"slow.service": f"{SERVICE}{delay}[X-Synod]\nInstances=all\n"}, NODES[:2]):
        cluster.ok("node1", "synodctl", "start", "--wait", "slow.service")
        with sampling(count, AGENT_POLL_SEC) as samples:
            control.run("ansible-playbook", "-i", "synod-inventory", "reboot.yml")
    assert [min(column) for column in zip(*samples, strict=True)] == [2, 1]
    assert not control.boot_ids() & before
    assert cluster.is_settled()
    assert len(cluster.active("hello.service")) == 1
    assert changes(control.run("ansible-playbook", "reboot.yml")) == [0, 0, 0]


def test_a_failed_drain_is_undone_and_ends_the_run(control: Control) -> None:
    cluster = control.cluster
    with cluster.units({"pinned.service": f"{SERVICE}[X-Synod]\nNodes=node1\n"}, NODES[:2]):
        cluster.ok("node1", "synodctl", "start", "--wait", "pinned.service")
        output = control.refuses_to_reboot()
        assert "node1 was not rebooted" in output
        assert changes(output)[1:] == [0, 0]
        cluster.wait(lambda: cluster.active("pinned.service") == ["node1"], "the unit runs again")


def test_a_voter_that_fails_during_the_drain_ends_the_run(control: Control) -> None:
    cluster = control.cluster
    # The drain ends only after the test has created the file on node2.
    wait = "ExecStartPre=/bin/sh -c 'until test -e /run/continue; do sleep 0.2; done'\n"
    unit = f"{SERVICE}{wait}[X-Synod]\nPrefer=node1:100\n"
    with cluster.units({"held.service": unit}, NODES[:2]), ThreadPoolExecutor() as pool:
        cluster.ok("node1", "touch", "/run/continue")
        cluster.ok("node1", "synodctl", "start", "--wait", "held.service")
        run = pool.submit(control.refuses_to_reboot)
        cluster.wait(lambda: cluster.states()["node1"] == "drained", "the drain begins", 60)
        cluster.ok("node3", "systemctl", "stop", "synod.service")
        cluster.ok("node2", "touch", "/run/continue")
        assert "node3 is unattended" in run.result()
        assert changes(control.refuses_to_reboot("--limit=node2")) == [0]


def test_a_blank_machine_joins_although_it_is_listed_first(control: Control) -> None:
    cluster = control.cluster
    cluster_id = cluster.status()["cluster_id"]
    cluster.ok("node1", "synodctl", "leave", "--yes")
    cluster.ok("node2", "synodctl", "remove", "node1")
    assert "The quorum may depend on node2" in control.refuses_to_reboot("--limit=node2")
    control.run("ansible-playbook", "cluster.yml")
    assert cluster.status("node1")["cluster_id"] == cluster_id


def test_two_machines_reboot_in_turn(control: Control) -> None:
    cluster, before = control.cluster, control.boot_ids()
    cluster.ok("node3", "synodctl", "leave", "--yes")
    cluster.ok("node1", "synodctl", "remove", "node3")
    cluster.wait(lambda: sorted(cluster.status("node1")["voters"]) == ["node1", "node2"], "both vote")
    cluster.everywhere("touch", REQUEST)
    control.run("ansible-playbook", "-i", "synod-inventory", "reboot.yml")
    assert len(control.boot_ids() & before) == 1
    assert len(cluster.active("hello.service")) == 1
