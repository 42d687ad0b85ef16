# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a real PID 1 says about a job reaches the other nodes."""

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

HOME = "[X-Synod]\nNodes=node2\n"
DAEMON = "[Service]\nExecStart=/bin/sleep infinity\n"
AGENT = """#!/bin/sh
case $1 in
start) echo 'ocf-exit-reason:Volume group vg0 not found' >&2; exit 1 ;;
monitor) exit 7 ;;
esac
"""


def reason(cluster: Cluster, name: str) -> str:
    return cluster.ok("node3", "synodctl", "why", name)


@pytest.mark.parametrize(
    ("lines", "text"),
    [
        ("Requires=absent.service", "Unit absent.service not found"),
        ("Requires=broken.service\nAfter=broken.service", "its local dependency broken.service is failed"),
        ("AssertPathExists=/absent", "an assertion in its unit file has failed"),
    ],
    ids=["missing", "failed", "assertion"],
)
def test_a_refused_start_is_explained(cluster: Cluster, lines: str, text: str) -> None:
    name, broken = "refused.service", "[Service]\nType=oneshot\nExecStart=/bin/false\n"
    with cluster.units({name: f"[Unit]\n{lines}\n{HOME}{DAEMON}", "broken.service": broken}):
        cluster.ok("node3", "synodctl", "start", name)
        cluster.wait(lambda: text in reason(cluster, name), "the reason")
        assert cluster.show(name)["health"] == "critical"
        assert cluster.journal("node2", "-t", "synodd").count(f"could not start {name}: {text}") == 1


def test_the_start_limit_does_not_prevent_a_recovery(cluster: Cluster) -> None:
    name = "limited.service"
    with cluster.units({name: f"[Unit]\nStartLimitBurst=1\nStartLimitIntervalSec=1h\n{HOME}{DAEMON}"}):
        cluster.ok("node3", "synodctl", "start", "--wait", name)
        first = cluster.property("node2", name, "MainPID")
        cluster.ok("node2", "systemctl", "kill", "--signal=KILL", name)
        cluster.wait(lambda: cluster.property("node2", name, "MainPID") not in (first, "0"), "the recovery")


def test_a_failure_has_the_exit_reason_of_the_resource_agent(cluster: Cluster) -> None:
    name, path = "synod-ocf@vg.service", "/usr/lib/ocf/resource.d/refusals/vg"
    cluster.ok("node2", "sh", "-c", 'mkdir -p "${0%/*}"; printf %s "$1" >"$0"; chmod +x "$0"', path, AGENT)
    template = cluster.ok("node2", "cat", "/usr/lib/systemd/system/synod-ocf@.service")
    with cluster.units({name: f"{template}\n[X-OCF]\nAgent=ocf:refusals:vg\n{HOME}"}):
        cluster.ok("node3", "synodctl", "start", name)
        cluster.wait(lambda: "Volume group vg0 not found" in reason(cluster, name), "the exit reason")
        assert cluster.show(name)["health"] == "critical"


def test_the_log_learns_the_timeout_of_a_slow_start_and_that_a_batch_unit_is_working(
    cluster: Cluster,
) -> None:
    slow, job = "slow.service", "long-job.service"
    waiting = f"{HOME}[Service]\nExecStart=/bin/sh -c 'until test -e /run/go; do sleep 0.2; done; %s'\n"
    files = {
        slow: waiting % "sleep infinity &" + "Type=forking\nTimeoutStartSec=200\n",
        job: waiting % "true" + "Type=oneshot\n",
    }
    with cluster.units(files):
        cluster.ok("node3", "synodctl", "start", slow, job)
        cluster.wait(lambda: all(cluster.state().rows[name].job_notes for name in files), "the notes")
        notes = [cluster.state().rows[name].job_notes["node2"] for name in files]
        cluster.ok("node2", "touch", "/run/go")
        assert [(one.timeout_usec, one.is_working) for one in notes] == [(200_000_000, False), (0, True)]
