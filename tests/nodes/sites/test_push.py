# SPDX-License-Identifier: LGPL-2.1-or-later
"""Pushes between two sites of one node each. tests/cli/verbs/sites has the other refusals."""

from collections.abc import Iterator

import pytest

from harness.cluster import NODES, Cluster
from tests.nodes.labs import OLD_RELEASE, needs

pytestmark = [pytest.mark.system, OLD_RELEASE, needs(nodes=2)]

NORTH, SOUTH = NODES[:2]
UNIT = """[X-Synod]
Ticket=mail
[Service]
EnvironmentFile=/etc/synod/site.env
ExecStart=/bin/sh -c 'echo $PLACE > /run/place; exec sleep infinity'
"""
BAD = "/etc/systemd/system/bad.service"


def ctl(sites: Cluster, node: str, line: str) -> str:
    return sites.ok(node, "synodctl", *line.split()).strip()


def apply(sites: Cluster, node: str, name: str, text: str) -> None:
    sites.ok(node, "sh", "-c", f'printf %s "$0" > /run/{name}', text)
    ctl(sites, node, f"apply --all-nodes /run/{name}")


@pytest.fixture
def sites(new_lab: Cluster) -> Iterator[Cluster]:
    cluster = new_lab
    for node, name in (NORTH, "north"), (SOUTH, "south"):
        ctl(cluster, node, f"init --name {name}")
        apply(cluster, node, "site.env", f"PLACE={name}\n")
    ctl(cluster, NORTH, "site init")
    ctl(cluster, SOUTH, f"site join {NORTH} --token {ctl(cluster, NORTH, 'site token')}")
    ctl(cluster, NORTH, "ticket create mail --manual")
    ctl(cluster, NORTH, "ticket grant mail")
    yield cluster
    for node in NORTH, SOUTH:
        print(cluster.ok(node, "journalctl", "-n", "30", "-u", "synod.service", "-u", "synod-push@*"))


def test_unit_files_are_pushed_there_and_back(sites: Cluster) -> None:
    def has(node: str, text: str, path: str) -> bool:
        return sites.run(node, "grep", "-q", text, path).returncode == 0

    def refusal() -> str:
        return sites.run(NORTH, "synodctl", "site", "push", "south").stderr

    apply(sites, NORTH, "mail.service", UNIT)
    ctl(sites, NORTH, "start mail --wait")
    assert "no subscription" in refusal()
    ctl(sites, SOUTH, "site subscribe north")
    ctl(sites, NORTH, "site subscribe south")
    sites.ok(NORTH, "sh", "-c", f'printf %s "$0" > {BAD}', "[X-Synod]\nTicket=mail\n")
    assert f"refuses the push: {BAD}: systemd cannot load" in refusal()
    sites.ok(NORTH, "rm", BAD)
    assert "add mail.service" in ctl(sites, NORTH, "site push south")
    assert ctl(sites, NORTH, "site diff south") == "keep site.env: PLACE as 'south' (here: 'north')"
    assert not has(SOUTH, ".", "/run/place")

    ctl(sites, NORTH, "ticket move mail south")
    sites.wait(lambda: has(SOUTH, "south", "/run/place"), "the unit has started with the value of south")
    sites.ok(SOUTH, "systemctl", "start", "synod-push@north.path")
    sites.ok(SOUTH, "systemctl", "stop", "synod-push@north.timer")
    apply(sites, SOUTH, "mail.service", f"{UNIT}Nice=1\n")
    sites.wait(lambda: has(NORTH, "Nice", "/etc/systemd/system/mail.service"), "it is pushed", 45, poll=1)
    assert has(NORTH, "north", "/etc/synod/site.env")
