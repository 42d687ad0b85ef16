# SPDX-License-Identifier: LGPL-2.1-or-later
"""What an administrator sees and can do on a node that does not run a unit."""

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

PLAIN = "[X-Synod]\nPrefer=node1:10\n[Service]\nExecStart=/bin/sleep infinity\n"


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
