# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster of three nodes with polkitd, gdbus, sshd and two unprivileged users. node2 has dbus-broker."""

import pytest

from harness.cluster import Cluster, join_all
from tests.nodes.labs import needs

APPS = needs(image="access", daemons=("ssh",), has_broker=True, has_fast_lease=True)
"""The marker of the modules that use ``apps``."""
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


@pytest.fixture(scope="module")
def apps_lab(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    cluster.everywhere("sh", "-c", SETUP)
    join_all(cluster, is_fast=False)
    return cluster


@pytest.fixture
def apps(apps_lab: Cluster) -> Cluster:
    """The cluster, repaired after the previous test."""
    apps_lab.repair()
    return apps_lab
