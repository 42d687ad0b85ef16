# SPDX-License-Identifier: LGPL-2.1-or-later
"""Conflicts= with a per-node unit: the gate of an instance opens for a single run at a time."""

import pytest

from harness.cluster import Cluster
from synod.host.unit_messages import STARTING, STOPPED

pytestmark = pytest.mark.system

BACKUP = "[X-Synod]\nInstances=all\nConflicts=db.service\n[Service]\n"
SERVICE = f"{BACKUP}ExecStart=/bin/sleep infinity\nRestart=always\n"
COMMAND = f"{BACKUP}Type=oneshot\nExecStart=/bin/sh -c 'echo >>/run/backups'\n"
SLOW = "[Service]\nType=oneshot\nExecStart=/bin/sleep 60\n"
INSTALL = "[Install]\nWantedBy=multi-user.target\n"


def test_the_gate_ends_with_a_start_that_waited_for_its_claim(cluster: Cluster) -> None:
    gate = "synod-gate@backup.service.service"
    with cluster.units({"backup.service": SERVICE}):
        for node in ("node1", "node2"):
            cluster.lab.cut("node3", node)
        cluster.ok("node3", "systemctl", "start", "--no-block", "backup.service")
        cluster.wait(lambda: cluster.property("node3", gate, "StatusText"), "the gate says why it waits")
        cluster.ok("node3", "systemctl", "stop", "backup.service")
        cluster.lab.heal()
        cluster.wait(lambda: cluster.property("node3", gate, "ActiveState") == "inactive", "the gate ends")
        assert cluster.active("backup.service") == []


def test_an_instance_starts_alone_restarts_and_makes_way(cluster: Cluster) -> None:
    with cluster.units({"backup.service": SERVICE}):
        for verb in ("start", "restart", "stop", "start"):
            cluster.ok("node2", "systemctl", verb, "backup.service")
            assert cluster.active("backup.service") == ([] if verb == "stop" else ["node2"])
        before = cluster.invocation("node2", "backup.service")
        cluster.ok("node2", "systemctl", "kill", "--signal=KILL", "backup.service")
        cluster.wait(lambda: cluster.invocation("node2", "backup.service") != before, "Restart= starts it")
        cluster.wait(lambda: cluster.active("backup.service") == ["node2"], "it is back")
        cluster.ok("node3", "systemctl", "start", "db.service")
        stopped = cluster.last("node2", "backup.service", STOPPED)
        assert stopped <= cluster.last("node1", "db.service", STARTING)


def test_a_command_runs_as_often_as_it_is_started(cluster: Cluster) -> None:
    """Each end closes the gate; a start that is skipped for that is made a moment later."""
    again = """: >/run/backups; for i in $(seq 20); do
        systemctl start backup.service || exit
        until [ $(wc -l </run/backups) -ge $i ]; do sleep 0.5; done
    done"""
    with cluster.units({"backup.service": f"[Unit]\nStartLimitIntervalSec=0\n{COMMAND}"}):
        cluster.ok("node2", "timeout", "30", "sh", "-c", again)
        assert cluster.ok("node2", "wc", "-l", "/run/backups") == "20 /run/backups"


def test_an_enabled_instance_starts_while_the_boot_lasts(cluster: Cluster) -> None:
    """It has a name of its own: a boot does not start what another test has stopped."""
    with cluster.units({"early-backup.service": SERVICE + INSTALL, "slow.service": SLOW + INSTALL}):
        for unit in ("early-backup.service", "slow.service"):
            cluster.dirty.append(("node2", f"/etc/systemd/system/multi-user.target.wants/{unit}"))
            cluster.ok("node2", "systemctl", "enable", unit)
        cluster.lab.kill("node2")
        cluster.lab.boot("node2", wait=False)
        cluster.wait(lambda: cluster.active("early-backup.service") == ["node2"], "it is up")
        assert cluster.property("node2", "slow.service", "ActiveState") == "activating"
        gate = "synod-gate@early-backup.service.service"
        assert cluster.journal("node2", f"UNIT={gate}", f"MESSAGE_ID={STARTING}").count("Starting") <= 2
