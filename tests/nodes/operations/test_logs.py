# SPDX-License-Identifier: LGPL-2.1-or-later
"""The lines of a unit reach the administrator on any node: ``synodctl logs``, and the cause of a failure."""

import pytest

from harness.cluster import Cluster
from synod.base.exits import ExitStatus

pytestmark = pytest.mark.system

# The shell computes the numbers, so that no unit file and no command line has them.
BROKEN = """[X-Synod]
Nodes=node1
[Service]
Type=notify
Restart=on-failure
ExecStart=/bin/sh -c 'echo "error in line $$((6 * 7))"; sleep 0.1; exit 3'
"""
USER = "[X-Synod]\nRequires=broken.service\nAfter=broken.service\n[Service]\nExecStart=/bin/sleep infinity\n"
GREETER = """[X-Synod]
Prefer=node1:10
[Service]
ExecStart=/bin/sh -c 'echo "greeting $$((6 * 7)) from %H"; exec sleep infinity'
"""
SICK = """[X-Synod]
Nodes=node1
HealthCheck=/bin/sh -c 'expr 6 "*" 7 | sed s/^/symptom-/; exit 1'
HealthCheckIntervalSec=1
HealthCheckThreshold=1
[Service]
TimeoutStartSec=2
ExecStart=/bin/sleep infinity
"""
NOBODY = ("runuser", "-u", "nobody", "--")


def test_a_failure_on_another_node_shows_its_cause(cluster: Cluster) -> None:
    with cluster.units({"broken.service": BROKEN, "needy.service": USER}):
        start = cluster.run("node3", "synodctl", "start", "--wait", "needy")
        assert start.returncode
        queries = ("status", "broken"), ("why", "broken"), ("status", "needy")
        for text in (start.stderr, *(cluster.run("node3", "synodctl", *words).stdout for words in queries)):
            assert "error in line 42" in text, text
            assert "status=3/" in text, text
        hidden = cluster.run("node3", *NOBODY, "synodctl", "status", "broken").stdout
        assert ("line 42" in hidden, "sudo synodctl status" in hidden) == (False, True)
        refused = cluster.run("node1", *NOBODY, "synodctl", "logs", "broken")
        assert (refused.returncode, refused.stdout) == (ExitStatus.NO_PRIVILEGE, "")
        assert cluster.run("node3", "grep", "-rq", "in line 42", "/var/lib/synod").returncode == 1
        cluster.stop("needy.service")
        cluster.stop("broken.service")
        cluster.ok("node3", "synodctl", "reset-failed")


def test_the_output_of_a_failed_health_check_is_shown(cluster: Cluster) -> None:
    with cluster.units({"sick.service": SICK}):
        cluster.ok("node3", "synodctl", "start", "sick")
        cluster.wait(
            lambda: "symptom-42" in cluster.run("node3", "synodctl", "status", "sick").stdout, "it is shown"
        )
        assert "symptom-42" in cluster.ok("node3", "synodctl", "logs", "sick")
        cluster.stop("sick.service")
        cluster.ok("node3", "synodctl", "reset-failed")


def test_the_journals_are_merged_and_followed_through_a_move(cluster: Cluster) -> None:
    def greetings(text: str) -> list[str]:
        return [line.split()[-1] for line in text.splitlines() if "greeting 42" in line]

    def followed() -> list[str]:
        return greetings(cluster.run("node3", "cat", "/run/followed").stdout)

    with cluster.units({"greeter.service": GREETER}):
        cluster.ok("node3", "synodctl", "start", "--wait", "greeter")
        follower = ("--unit=follower", "--collect", "-p", "StandardOutput=file:/run/followed")
        cluster.ok("node3", "systemd-run", *follower, "synodctl", "logs", "-f", "greeter")
        try:
            cluster.wait(followed, "the first greeting")
            for node in ("node2", "node1"):
                cluster.ok("node3", "synodctl", "move", "--wait", "greeter", node)
            cluster.wait(lambda: len(followed()) >= 3, "three greetings")
            assert sorted(followed()) == ["node1", "node1", "node2"]
        finally:
            cluster.ok("node3", "sh", "-c", "systemctl stop follower; rm /run/followed")
        assert greetings(cluster.ok("node3", "synodctl", "logs", "greeter")) == ["node1", "node2", "node1"]
        assert "did you mean greeter.service?" in cluster.run("node3", "synodctl", "logs", "greetre").stderr
        with cluster.isolated(["node2"]):
            partial = cluster.run("node3", "synodctl", "logs", "greeter")
        assert (partial.returncode, greetings(partial.stdout)) == (1, ["node1", "node1"])
        assert "The entries of node2 are missing" in partial.stderr
        # The last lines on the other nodes now only say where the unit runs, and are not shown.
        cluster.settle()
        cluster.ok("node3", "synodctl", "move", "--wait", "greeter", "node2")
        last = ("journalctl", "--unit=greeter", "--lines=1", "--output=cat")
        cluster.wait(
            lambda: all("node2" in cluster.ok(one, *last) for one in ("node1", "node3")), "they say so"
        )
        with cluster.isolated(["node2"]):
            assert len(cluster.run("node3", "synodctl", "logs", "-n1", "greeter").stdout.splitlines()) == 1
