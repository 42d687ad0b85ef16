# SPDX-License-Identifier: LGPL-2.1-or-later
"""Members whose certificates have expired renew them while their units run, and admit new nodes again."""

import datetime
import time
from dataclasses import replace

import pytest

from harness.cluster import Cluster
from synod.base.usec import USEC_PER_SEC
from synod.net.authority import NODE_DAYS, renew, renewal_due, validity
from synod.net.keys import load_authority, load_identity, save_identity

pytestmark = pytest.mark.system

KEYS = "/var/lib/synod/tls"
DB = "[X-Synod]\nNodes=node2\n[Service]\nExecStart=/bin/sleep infinity\n"


def join(cluster: Cluster, node: str, *options: str) -> None:
    token = cluster.ok("node1", "synodctl", "token")
    cluster.ok(node, "synodctl", "join", "node1", "--token", token, *options)


def is_renewed(cluster: Cluster, node: str) -> bool:
    status = cluster.ask(node, "status")[1] or {}
    return bool(status.get("certificate_expires", 0) > time.time() * USEC_PER_SEC)


def test_a_voter_and_a_satellite_renew_expired_certificates(new_lab: Cluster) -> None:
    cluster = new_lab
    cluster.members = pair = ("node1", "node2")
    cluster.ok("node1", "synodctl", "init", "--name", "old", "--address", "10.77.0.1")
    join(cluster, "node2", "--role", "satellite")
    cluster.write_units({"db.service": DB}, pair)
    cluster.ok("node2", "systemctl", "start", "db.service")
    invocation = cluster.invocation("node2", "db.service")
    authority = load_authority(cluster.path("node1", KEYS))
    assert authority is not None
    assert load_authority(cluster.path("node2", KEYS)) is None
    now = datetime.datetime.now(datetime.UTC)
    for node in pair:
        identity = load_identity(cluster.path(node, KEYS))
        expired = renew(authority, identity.certificate_pem, now - datetime.timedelta(NODE_DAYS + 9))
        save_identity(cluster.path(node, KEYS), replace(identity, certificate_pem=expired))
        cluster.ok(node, "systemctl", "restart", "synod.service")
        cluster.wait(lambda node=node: is_renewed(cluster, node), f"{node} has renewed", 30)
        saved = load_identity(cluster.path(node, KEYS)).certificate_pem
        assert not renewal_due(saved, now)
        shown = cluster.ok(node, "synodctl", "status", "--verbose", "--utc")
        assert f"valid until {validity(saved)[1]:%F}" in shown
    join(cluster, "node3")
    assert cluster.invocation("node2", "db.service") == invocation
