# SPDX-License-Identifier: LGPL-2.1-or-later
"""What an administrator sees and can do on a node that does not run a unit."""

import pytest

from harness.cluster import NODES, Cluster

pytestmark = pytest.mark.system

PLAIN = "[X-Synod]\nPrefer=node1:10\n[Service]\nExecStart=/bin/sleep infinity\n"
INSTALL = "[Install]\nWantedBy=multi-user.target\n"


def test_reload_and_is_active(cluster: Cluster) -> None:
    def synodctl(*words: str) -> tuple[int, str]:
        done = cluster.run("node3", "synodctl", *words)
        return done.returncode, done.stdout.strip()

    with cluster.units(
        {"tls.service": f"{PLAIN}ExecReload=/bin/touch /run/reloaded\n", "old.service": PLAIN}
    ):
        assert (synodctl("is-active", "tls"), synodctl("reload", "tls")) == ((3, "inactive"), (1, ""))
        cluster.ok("node3", "synodctl", "start", "--wait", "tls", "old")
        invocation = cluster.invocation("node1", "tls.service")
        assert (synodctl("is-active", "tls"), synodctl("reload", "tls")) == ((0, "active"), (0, ""))
        cluster.ok("node1", "rm", "/run/reloaded")
        assert cluster.invocation("node1", "tls.service") == invocation
        assert synodctl("is-active", "tsl") == (4, "inactive")

        assert synodctl("reload", "old") == (1, "")
        cluster.stays(lambda: cluster.show("old.service")["health"] == "ok", "the mistake is no fault", 1)


def test_systemctl_status_follows_the_unit_and_explains_a_useless_job(cluster: Cluster) -> None:
    def ends_with(text: str, node: str = "node3") -> None:
        def last_line() -> str:
            return cluster.run(node, "systemctl", "status", "--full", "far.service").stdout.splitlines()[-1]

        cluster.wait(lambda: text in last_line(), f"the status on {node} ends with '{text}'")

    with cluster.units({"far.service": PLAIN}):
        cluster.ok("node1", "systemctl", "start", "far.service")
        ends_with("far.service runs on node1.")
        cluster.ok("node3", "systemctl", "stop", "far.service")
        ends_with("no effect on node1; use: synodctl stop far.service")
        cluster.ok("node3", "synodctl", "move", "--wait", "far.service", "node2")
        for node in "node1", "node3":
            ends_with("far.service runs on node2.", node)
        cluster.ok("node3", "systemctl", "restart", "far.service")
        cluster.wait(lambda: "no effect on node2" in cluster.journal("node3", "-u", "far.service"), "a hint")
        assert "no effect" not in cluster.journal("node1", "-u", "far.service")
        assert "runs on node1." not in cluster.ok("node3", "synodctl", "logs", "far.service")
        cluster.ok("node2", "systemctl", "stop", "far.service")
        ends_with("far.service runs on no node.")


def test_enable_and_disable_reach_a_node_without_an_agent_once(cluster: Cluster) -> None:
    def states() -> list[str]:
        return [cluster.run(node, "systemctl", "is-enabled", "site").stdout.strip() for node in NODES]

    with cluster.units({"site.service": f"{PLAIN}{INSTALL}", "static.service": PLAIN}):
        assert cluster.run("node3", "synodctl", "enable", "site", "stie").returncode == 1
        assert "nothing to enable" in cluster.run("node3", "synodctl", "enable", "static").stderr
        assert states() == ["disabled"] * 3

        cluster.ok("node2", "systemctl", "stop", "synod.service")
        cluster.wait(lambda: cluster.is_quorate("node3"), "node3 has a quorum")
        cluster.ok("node3", "synodctl", "enable", "--now", "site")
        assert (states(), cluster.active("site")) == (["enabled", "disabled", "enabled"], ["node1"])
        cluster.repair()
        cluster.wait(lambda: states() == ["enabled"] * 3, "node2 has followed")

        cluster.ok("node2", "sh", "-c", "systemctl disable site && systemctl restart synod.service")
        cluster.settle()
        cluster.stays(lambda: states()[1] == "disabled", "the local change is kept", 1)

        cluster.ok("node3", "synodctl", "disable", "--now", "site")
        assert (states(), cluster.active("site")) == (["disabled"] * 3, [])
        cluster.ok("node3", "synodctl", "revert", "site")


@pytest.mark.parametrize("instances", ["1", "all"])
def test_nothing_starts_a_masked_unit(cluster: Cluster, instances: str) -> None:
    with cluster.units({"site.service": f"{PLAIN}{INSTALL}[X-Synod]\nInstances={instances}\n"}):
        cluster.ok("node3", "synodctl", "start", "--wait", "site")
        assert cluster.run("node3", "synodctl", "mask", "site").returncode == 12
        assert "node1" in cluster.active("site")
        cluster.ok("node3", "synodctl", "mask", "--now", "site")
        try:
            assert cluster.active("site") == []
            for words in ("systemctl start", "systemctl restart", "synodctl start", "synodctl enable"):
                assert [cluster.run(node, *words.split(), "site").returncode for node in NODES] == [1] * 3
            assert (
                "synodctl unmask site.service" in cluster.run("node2", "synodctl", "status", "site").stdout
            )
            assert cluster.active("site") == []
        finally:
            cluster.ok("node2", "synodctl", "unmask", "site")
        cluster.stays(lambda: cluster.active("site") == [], "it stays stopped", 1)
        cluster.ok("node1", "systemctl", "start", "site")
        assert "node1" in cluster.active("site")
