# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fixtures that boot real nodes of each Debian release, and form a cluster on three of them.

harness.cluster drives the nodes. The lab has two more machines that are not members, for the tests of
joining and leaving. A test may leave the shared cluster in any state, because the fixture repairs it before
the next test.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from harness.cluster import NODES, Cluster, join_all
from synod.lab import remains
from synod.lab.cluster import DIRECTORY, Lab
from tests.paths import ROOT

SPARES = ("node4", "node5")
"""Machines with the package that are no members of the shared cluster."""
ONLY_RELEASE: Final = os.environ.get("SYNOD_RELEASE")
"""Replaces the release of the shared lab and of the fencing tests; ``make check-sid`` sets it."""
RELEASES = (ONLY_RELEASE,) if ONLY_RELEASE else ("bookworm", "trixie")
LABS: Final = "sys"

ONE_RELEASE: Final = pytest.mark.parametrize("booted", [RELEASES[-1]], indirect=True)
"""For what no release of systemd has a part in, to save time."""


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run all tests of one release before those of the next, so that each lab is made once."""

    def rank(item: pytest.Item) -> int:
        call = getattr(item, "callspec", None)
        release = call.params.get("booted") if call is not None else None
        return RELEASES.index(release) if release in RELEASES else -1

    items.sort(key=rank)


def deb() -> Path:
    """Return the package of the working tree; ``make check`` builds it first."""
    found = sorted((ROOT / "build").glob("synod_*_all.deb"))
    assert len(found) == 1, "run: make deb"
    return found[0]


@pytest.fixture(scope="session", params=RELEASES)
def booted(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Nodes of a release, three of them with a cluster, shared by the tests of a session."""
    release = request.param
    for name in remains.orphans():
        if name.startswith(LABS):
            remains.remove(name, DIRECTORY)
    # A name of its own: sessions on one machine do not disturb each other.
    with Lab(f"{LABS}{release[0]}{os.getpid()}") as lab:
        lab.up(nodes=len(NODES) + len(SPARES), release=release, deb=deb())
        cluster = Cluster(lab)
        if release != "bookworm":
            cluster.use_dbus_broker("node2")
        join_all(cluster)
        yield cluster
        for node in filter(lab.is_on, (*NODES, *SPARES)):
            said = cluster.ok(node, "journalctl", "-u", "synod.service", "-o", "cat", "--no-pager")
            assert "Traceback" not in said, node


DB = """[Unit]
Description=Database
[X-Synod]
Nodes=node1
[Service]
Type=notify
NotifyAccess=all
ExecStart=/bin/sh -c 'sleep 0.2; systemd-notify --ready; exec sleep infinity'
"""
WEB = """[Unit]
Description=Web
[X-Synod]
Requires=db.service
After=db.service
Nodes=node2
[Service]
ExecStart=/bin/sleep infinity
"""


@pytest.fixture
def cluster(booted: Cluster) -> Cluster:
    """The shared cluster with db on node1 and web on node2, both stopped."""
    booted.repair()
    if not all(booted.show(unit).get("reports") for unit in ("web.service", "db.service")):
        booted.install(db_service=DB, web_service=WEB)
    for unit in ("web.service", "db.service"):
        row = booted.show(unit)  # one that is told to stop may be in the middle of its start
        if row["desired"] != "stopped" or row["placed_on"] or booted.active(unit):
            booted.stop(unit)
    return booted


@pytest.fixture
def running(cluster: Cluster) -> Cluster:
    """The same with both running."""
    cluster.ok("node3", "systemctl", "start", "web.service")
    return cluster
