# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodctl ends a start that hangs, as systemctl does on a single node."""

import contextlib
from collections.abc import Iterator

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

UNIT, HOME = "hanging.service", "node2"
MARK = "/run/hang-once"
HANG = f"if rm {MARK} 2>/dev/null; then exec sleep infinity; fi"
NOTIFY = f"Type=notify\nNotifyAccess=all\nExecStart=/bin/sh -c '{HANG}; systemd-notify --ready; sleep 1d'\n"
PRE = f"ExecStartPre=/bin/sh -c '{HANG}'\nExecStart=/bin/sleep infinity\n"
EXCLUSIVE, PER_NODE = f"Prefer={HOME}:100\n", f"Instances=all\nNodes={HOME}\n"
SERVICES = pytest.mark.parametrize("service", [NOTIFY, PRE], ids=["notify", "pre"])
KINDS = pytest.mark.parametrize("annotation", [EXCLUSIVE, PER_NODE], ids=["exclusive", "per-node"])


@contextlib.contextmanager
def hanging(cluster: Cluster, service: str, annotation: str) -> Iterator[None]:
    """Let the unit's first start hang on HOME. Any later start succeeds."""

    def hangs() -> bool:
        states = [one["state"] for one in cluster.show(UNIT)["instances"]]
        return "activating" in states and cluster.run(HOME, "test", "-e", MARK).returncode != 0

    with cluster.units({UNIT: f"[Service]\nTimeoutStartSec=infinity\n{service}[X-Synod]\n{annotation}"}):
        cluster.ok(HOME, "touch", MARK)
        cluster.ok("node1", "synodctl", "start", UNIT)
        cluster.wait(hangs, "the start hangs")
        yield
        cluster.ok("node1", "synodctl", "reset-failed", UNIT)  # a killed ExecStartPre= leaves it failed


@SERVICES
@KINDS
def test_a_stop(cluster: Cluster, service: str, annotation: str) -> None:
    with hanging(cluster, service, annotation):
        cluster.ok("node1", "synodctl", "stop", "--wait", UNIT)
        assert cluster.property(HOME, UNIT, "ActiveState") in ("inactive", "failed")
        assert cluster.active(UNIT) == []


@SERVICES
@KINDS
def test_a_restart(cluster: Cluster, service: str, annotation: str) -> None:
    with hanging(cluster, service, annotation):
        cluster.ok("node1", "synodctl", "restart", UNIT)
        assert cluster.active(UNIT) == [HOME]


@KINDS
def test_a_unit_whose_gate_closes_during_its_start_gets_its_hold(cluster: Cluster, annotation: str) -> None:
    """The provider fails and hangs in its next start, so the gate stays closed."""
    disk, hold, go = "disk.service", f"synod-hold@{UNIT}.service", "/run/go-on"
    waits = f"ExecStartPre=/bin/sh -c 'until rm {go} 2>/dev/null; do sleep 0.1; done'\n"
    head = "[Service]\nTimeoutStartSec=infinity\n"
    needs = f"[X-Synod]\n{annotation}Requires={disk}\nAfter={disk}\n"
    units = {
        disk: f"{head}{PRE}[X-Synod]\nNodes=node1\n",
        UNIT: f"{head}{waits}ExecStart=/bin/sleep infinity\n{needs}",
    }

    def is_open() -> bool:
        return cluster.run(HOME, "test", "-e", f"/run/synod/grant/{UNIT}").returncode == 0

    with cluster.units(units):
        cluster.ok("node1", "synodctl", "start", UNIT)
        cluster.wait(lambda: cluster.property(HOME, UNIT, "ActiveState") == "activating", "the start begins")
        cluster.ok("node1", "touch", MARK)
        cluster.ok("node1", "systemctl", "kill", "--signal=KILL", disk)
        cluster.wait(lambda: not is_open(), "the gate closes")
        cluster.ok(HOME, "touch", go)
        cluster.wait(lambda: cluster.active(hold) == [HOME], "the hold is active")
        assert not is_open()
        cluster.ok(HOME, "systemctl", "stop", UNIT)
        assert cluster.show(UNIT, HOME)["desired"] == ("stopped" if annotation == EXCLUSIVE else "started")
        cluster.ok("node1", "synodctl", "stop", "--wait", UNIT, disk)
        cluster.ok("node1", "synodctl", "reset-failed", disk)
