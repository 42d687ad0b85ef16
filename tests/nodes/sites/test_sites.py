# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands of synod-sites(7) on three clusters of one node each. South keeps its log in etcd."""

import json

import pytest

from harness.cluster import NODES, Cluster, at_once
from tests.nodes.labs import needs
from tests.nodes.log.etcd_nodes import CONF, settings, start_etcd

pytestmark = [pytest.mark.system, needs(image="services")]

NORTH, SOUTH, THIRD = NODES
NAMES = {NORTH: "north", SOUTH: "south", THIRD: "third"}
UNIT = "[X-Synod]\nTicket=shop\n[Service]\nExecStart=/bin/sleep infinity\n"


def ctl(sites: Cluster, node: str, line: str) -> str:
    return sites.ok(node, "synodctl", *line.split(), "--timeout=30s")


def refusal(sites: Cluster, node: str, line: str) -> str:
    done = sites.run(node, "synodctl", *line.split(), "--timeout=30s")
    assert done.returncode != 0, line
    (text,) = done.stderr.splitlines()
    return text


def states(sites: Cluster, node: str) -> dict[str, str]:
    return {row["site"]: row["state"] for row in json.loads(ctl(sites, node, "list-sites --json=short"))}


@pytest.fixture(scope="module")
def sites(module_lab: Cluster) -> Cluster:
    cluster, lab = module_lab, module_lab.lab
    cluster.everywhere("systemctl", "stop", "etcd")
    start_etcd(lab, (SOUTH,))
    lab.write(SOUTH, CONF, settings(lab, (SOUTH,)))
    cluster.ok(SOUTH, "systemctl", "restart", "synod.service")
    at_once(lambda node: ctl(cluster, node, f"init --name {NAMES[node]}"))
    assert cluster.status(SOUTH)["log"] == "etcd"
    assert "site init" in refusal(cluster, NORTH, "site token")
    ctl(cluster, NORTH, "site init")
    ctl(cluster, SOUTH, f"site join {NORTH} --token {ctl(cluster, NORTH, 'site token')}")
    ctl(cluster, THIRD, f"site join {SOUTH} --token {ctl(cluster, SOUTH, 'site token')} --arbitrator")
    return cluster


def test_a_token_admits_one_site_once(sites: Cluster) -> None:
    def leave() -> None:
        ctl(sites, THIRD, "site leave")
        sites.wait(lambda: "third" not in states(sites, NORTH), "the arbitrator is removed")

    def join(token: str) -> str:
        return f"site join {NORTH} --arbitrator --token {token}"

    leave()
    token, revoked, of_node = (ctl(sites, NORTH, verb) for verb in ("site token", "site token", "token"))
    ctl(sites, NORTH, f"revoke-token {revoked}")
    assert "invalid site token" in refusal(sites, THIRD, join(of_node))
    for invalid in (f"site-{of_node}", revoked, ctl(sites, NORTH, "site token --ttl 1ms")):
        assert "the token is unknown" in refusal(sites, THIRD, join(invalid))
    assert "'south' exists already" in refusal(sites, THIRD, f"{join(token)} --name south")
    ctl(sites, THIRD, join(token))
    ctl(sites, THIRD, join(token))  # a repeated command changes nothing
    leave()
    assert "already used" in refusal(sites, THIRD, join(token))
    ctl(sites, THIRD, join(ctl(sites, NORTH, "site token")))
    assert states(sites, THIRD) == dict.fromkeys(NAMES.values(), "voting")


def test_a_ticket_is_granted_moves_and_fails_over(sites: Cluster) -> None:
    ctl(sites, THIRD, "ticket create shop --expiry 10s --prefer north")
    sites.write_units({"shop.service": UNIT}, (NORTH, SOUTH))
    assert "arbitrator" in refusal(sites, THIRD, "ticket grant shop")
    ctl(sites, NORTH, "ticket grant shop")
    ctl(sites, NORTH, "start shop --wait")
    ctl(sites, SOUTH, "start shop")
    assert "'north' holds" in refusal(sites, SOUTH, "ticket grant shop")
    assert sites.active("shop.service") == [NORTH]

    ctl(sites, THIRD, "ticket move shop south")
    assert NORTH not in sites.active("shop.service")
    sites.wait(lambda: sites.active("shop.service") == [SOUTH], "the unit has moved")
    assert ctl(sites, SOUTH, "list-tickets --no-legend").split()[:3] == ["shop", "granted", "south"]

    sites.cut_power(SOUTH)
    sites.wait(lambda: sites.active("shop.service") == [NORTH], "north takes over", 30, poll=1)
    assert "the site 'south' is unreachable" in ctl(sites, NORTH, "status")
    ctl(sites, THIRD, "ticket revoke shop")
    assert sites.active("shop.service") == []

    ctl(sites, NORTH, "ticket standby shop")
    assert "revoked,standby" in ctl(sites, NORTH, "list-tickets")
    ctl(sites, NORTH, "ticket activate shop")
    ctl(sites, NORTH, "ticket grant shop")
    sites.cut_power(THIRD)
    sites.wait(lambda: "unconfirmed unknown" in ctl(sites, NORTH, "list-tickets"), "north is alone", poll=1)
