# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-pending@ reveals the stop of a unit whose start is pending, and no other job counts as a stop."""

import time
from collections.abc import Iterator

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
BASE = (
    f"[Unit]\nStartLimitIntervalSec=0\n[X-Synod]\nNodes=node1\nFailureLimit=0\n{SERVICE}"
    "ExecStartPre=/bin/sh -c 'while [ -e /run/slow ]; do sleep 0.05; done; ! rm /run/bad'\n"
)
USER = "[Unit]\nStartLimitIntervalSec=0\n[X-Synod]\nNodes=node2\nAfter=base.service\n"
KEYS = {
    "instance": "Requires=base.service\nInstances=all",
    "exclusive": "Requires=base.service",
    "bound": "BindsTo=base.service",
}
DUE = "synod-pending@user.service.target"


@pytest.fixture(params=KEYS)
def pair(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """The cluster with base on node1, and user on node2."""
    with cluster.units({"base.service": BASE, "user.service": f"{USER}{KEYS[request.param]}\n{SERVICE}"}):
        try:
            yield cluster
        finally:
            cluster.ok("node1", "rm", "-f", "/run/slow", "/run/bad")


def fell(pair: Cluster) -> None:
    """Have user go down with base."""
    pair.ok("node2", "systemctl", "start", "user.service")
    pair.ok("node1", "systemctl", "stop", "base.service")
    pair.wait(lambda: pair.property("node2", DUE, "ActiveState") == "active", "it is due")
    saved_state = ("grep", "-qx", "is_active=1", f"/run/synod/state/{DUE}")
    pair.wait(lambda: pair.run("node2", *saved_state).returncode == 0, "the agent knows that")


def wait_at_the_gate(pair: Cluster) -> None:
    """Begin a start of user that needs no change of a desired state."""
    pair.ok("node1", "sh", "-c", "touch /run/slow; systemctl start --no-block base.service")
    pair.wait(lambda: pair.property("node1", "base.service", "ActiveState") == "activating", "base starts")
    pair.wait(lambda: bool(pair.show("base.service", "node2")["placed_on"]), "node2 knows that")
    pair.ok("node2", "systemctl", "start", "--no-block", "user.service")

    def is_told_to_wait(unit: str) -> bool:
        is_starting = pair.property("node2", unit, "ActiveState") == "activating"
        return is_starting and bool(pair.property("node2", unit, "StatusText"))

    helpers = "synod-gate@user.service.service", "synod-await@base.service.service"
    pair.wait(lambda: any(map(is_told_to_wait, helpers)), "the agent has the request")


def start_base(pair: Cluster) -> None:
    pair.ok("node1", "sh", "-c", "rm -f /run/slow; systemctl start base.service")


def check_stays_down(pair: Cluster) -> None:
    start_base(pair)
    time.sleep(0.5)
    assert pair.active("user.service") == []


def check_comes_back(pair: Cluster) -> None:
    start_base(pair)
    pair.wait(lambda: pair.active("user.service") == ["node2"], "that was no stop")


def test_a_stop_counts(pair: Cluster) -> None:
    before_the_gate_asks = "systemctl start --no-block user; systemctl stop user"
    for script in "systemctl stop user", f"systemctl stop {DUE}", before_the_gate_asks:
        fell(pair)
        pair.ok("node1", "touch", "/run/slow")
        pair.ok("node2", "sh", "-c", script)
        check_stays_down(pair)
    fell(pair)
    wait_at_the_gate(pair)
    pair.ok("node2", "systemctl", "stop", "user.service")
    check_stays_down(pair)


def test_nothing_else_is_taken_for_one(pair: Cluster) -> None:
    fell(pair)
    for command in "try-restart user.service", "daemon-reexec", "stop synod-mirror@base.service.target":
        pair.ok("node2", "systemctl", *command.split())
    check_comes_back(pair)
    fell(pair)
    wait_at_the_gate(pair)
    pair.ok("node2", "systemctl", "cancel", pair.property("node2", "user.service", "Job"))
    check_comes_back(pair)
    fell(pair)
    wait_at_the_gate(pair)
    pair.ok("node1", "sh", "-c", "touch /run/bad; rm /run/slow")
    pair.wait(lambda: not pair.property("node2", "user.service", "Job"), "it fails with its provider")
    check_comes_back(pair)


@pytest.mark.parametrize("pair", ["exclusive"], indirect=True)
def test_nor_is_a_poweroff_that_cancels_a_start(pair: Cluster) -> None:
    fell(pair)
    wait_at_the_gate(pair)
    pair.run("node2", "systemctl", "poweroff")
    pair.wait(lambda: not pair.lab.is_on("node2"), "it is off", timeout=60)
    assert pair.show("user.service")["desired"] == "started"
    pair.repair()
    check_comes_back(pair)
