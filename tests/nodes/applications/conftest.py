# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster of three nodes with polkitd, gdbus, sshd and two unprivileged users. node2 has dbus-broker."""

import os
from collections.abc import Iterator

import pytest

from harness.cluster import Cluster, boot, join_all
from tests.nodes.conftest import RELEASES, deb

PACKAGES = ("polkitd", "libglib2.0-bin", "openssh-server")
ALICE = ("setpriv", "--reuid=alice", "--regid=alice", "--init-groups", "--reset-env")
"""Runs a command as a user to whom polkit grants every action of org.synod1."""
BOB = ("setpriv", "--reuid=bob", "--regid=bob", "--init-groups", "--reset-env")
"""Runs a command as a user who has only the defaults of the policy."""

SETUP = """set -e
useradd --create-home alice
useradd --create-home bob
cat >/etc/polkit-1/rules.d/50-alice.rules <<END
polkit.addRule(function(action, subject) {
    if (action.id.indexOf("org.synod1.") == 0 && subject.user == "alice")
        return polkit.Result.YES;
});
END
chmod 644 /etc/polkit-1/rules.d/50-alice.rules
"""


@pytest.fixture(scope="module", params=RELEASES)
def apps_lab(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with boot(f"app{os.getpid()}", release=request.param, deb=deb(), packages=PACKAGES) as cluster:
        cluster.everywhere("sh", "-c", SETUP)
        cluster.use_dbus_broker("node2")
        join_all(cluster)
        yield cluster
        for node in cluster.on():
            said = cluster.ok(node, "journalctl", "-u", "synod*.service", "-o", "cat", "--no-pager")
            assert "Traceback" not in said, said


@pytest.fixture
def apps(apps_lab: Cluster) -> Cluster:
    """The cluster, repaired after the previous test."""
    apps_lab.repair()
    return apps_lab
