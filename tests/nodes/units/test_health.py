# SPDX-License-Identifier: LGPL-2.1-or-later
"""HealthCheck= with real commands, and the life cycle of synod-health@ under PID 1."""

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

UNIT = "checked.service"
CHECK = f"synod-health@{UNIT}.service"
PLAIN = """[Service]
ExecStart=/bin/sleep infinity
Restart=always
TimeoutStartSec=5
[X-Synod]
Nodes=node1 node2
Prefer=node1:100
FailureLimit=2
"""


def with_check(command: str) -> dict[str, str]:
    return {UNIT: f"{PLAIN}HealthCheck={command}\nHealthCheckIntervalSec=200ms\nHealthCheckThreshold=2\n"}


def test_a_check_that_is_added_to_a_running_unit_moves_it(cluster: Cluster) -> None:
    with cluster.units({UNIT: PLAIN}):
        cluster.ok("node3", "systemctl", "start", UNIT)
        first = cluster.invocation("node1", UNIT)
        cluster.write_units(with_check("/usr/local/bin/selep 0"))
        error = "cannot execute /usr/local/bin/selep: no such file; did you mean /usr/bin/sleep?"
        for node in cluster.members:
            cluster.wait(
                lambda n=node: error in cluster.run(n, "synodctl", "is-healthy").stdout, "a warning"
            )
        cluster.ok("node1", "ln", "-s", "/usr/bin/true", "/usr/local/bin/selep")
        cluster.wait(lambda: cluster.show(UNIT)["health"] == "ok", "the check runs")
        cluster.ok("node1", "rm", "/usr/local/bin/selep")
        cluster.wait(lambda: cluster.show(UNIT)["health"] == "warning", "the program is missed again")
        assert cluster.invocation("node1", UNIT) == first
        cluster.write_units(with_check("sh -c 'echo %N is ill; test %H != node1'"))
        cluster.wait(lambda: cluster.active(UNIT) == cluster.active(CHECK) == ["node2"], "it has moved")
        assert cluster.show(UNIT)["failures"] == {"node1": 2}
        assert "node1: its health check failed" in cluster.show(UNIT)["reason"]
        assert "its health check failed (exit status 1)" in cluster.journal("node1", "-u", UNIT)
        assert "checked is ill" in cluster.journal("node1", "-t", "synod-health")


def test_a_unit_is_up_when_it_has_passed_its_check(cluster: Cluster) -> None:
    user = (
        f"[Service]\nExecStart=/bin/sleep infinity\n[X-Synod]\nNodes=node3\nRequires={UNIT}\nAfter={UNIT}\n"
    )
    with cluster.units(with_check("ls /run/ready") | {"user.service": user}):
        try:
            cluster.ok("node3", "synodctl", "start", "user.service")
            cluster.wait(lambda: cluster.active(UNIT) == ["node2"], "the start has failed on node1")
            cluster.stays(lambda: not cluster.active("user.service"), "the dependent waits", 1)
            cluster.ok("node2", "touch", "/run/ready")
            cluster.ok("node3", "synodctl", "start", "--wait", "user.service")
            assert cluster.active(UNIT) == ["node2"]
            status = cluster.run("node3", "synodctl", "status", UNIT).stdout
            assert "not passed within 5s" in status
            assert "cannot access '/run/ready'" in status
        finally:
            cluster.everywhere("rm", "-f", "/run/ready")


def test_the_check_follows_each_run_of_its_unit(cluster: Cluster) -> None:
    with cluster.units(with_check("true")):
        cluster.ok("node3", "systemctl", "start", UNIT)
        cluster.wait(lambda: cluster.active(CHECK) == ["node1"], "the check runs")
        for verb in (("restart",), ("kill", "--signal=KILL")):
            old = ("", cluster.invocation("node1", CHECK))
            cluster.ok("node1", "systemctl", *verb, UNIT)
            cluster.wait(lambda old=old: cluster.invocation("node1", CHECK) not in old, "a new check runs")
            assert cluster.active(UNIT) == cluster.active(CHECK) == ["node1"]
        cluster.ok("node1", "systemctl", "stop", UNIT)
        assert (cluster.active(CHECK), cluster.show(UNIT)["desired"]) == ([], "stopped")


def test_a_frozen_check_is_a_warning_and_no_failure(cluster: Cluster) -> None:
    with cluster.units(
        {UNIT: with_check("true")[UNIT] + "HealthCheckTimeoutSec=2\nHealthCheckThreshold=1\n"}
    ):
        cluster.ok("node3", "systemctl", "start", UNIT)
        cluster.wait(lambda: cluster.active(CHECK) == ["node1"], "the check runs")
        cluster.wait(lambda: cluster.run("node1", "pgrep", "-f", "SYNOD_[L]INE").stdout, "its stub rests")
        first = cluster.invocation("node1", UNIT)
        cluster.ok("node1", "systemctl", "freeze", CHECK)
        cluster.wait(
            lambda: f"thaw {CHECK}" in cluster.run("node3", "synodctl", "is-healthy").stdout, "a warning"
        )
        cluster.ok("node1", "systemctl", "thaw", CHECK)
        cluster.wait(lambda: cluster.show(UNIT)["health"] == "ok", "the warning has ended")
        assert cluster.invocation("node1", UNIT) == first


def test_a_frozen_unit_is_a_warning_and_can_be_moved(cluster: Cluster) -> None:
    def health() -> str:
        return cluster.run("node3", "synodctl", "is-healthy").stdout

    with cluster.units({UNIT: PLAIN}):
        cluster.ok("node3", "systemctl", "start", UNIT)
        cluster.ok("node1", "systemctl", "freeze", UNIT)
        cluster.wait(lambda: "frozen on node1" in health(), "a warning")
        cluster.ok("node1", "systemctl", "thaw", UNIT)
        cluster.wait(lambda: UNIT not in health(), "the warning has ended")
        cluster.ok("node1", "systemctl", "freeze", UNIT)
        cluster.ok("node3", "synodctl", "move", "--wait", UNIT, "node2")
        assert (cluster.active(UNIT), cluster.on()) == (["node2"], list(cluster.members))
