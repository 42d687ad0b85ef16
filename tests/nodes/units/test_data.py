# SPDX-License-Identifier: LGPL-2.1-or-later
"""Debian's services, with their units unchanged and an empty annotation, stay with their data or move."""

import pytest

from harness.cluster import NODES, Cluster, join_all
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(image="services", daemons=())]

STAYING = {
    "redis-server.service": "/var/lib/redis",
    "mariadb.service": "/var/lib/mysql",
    "postgresql@17-main.service": "/var/lib/postgresql/17/main",
    "etcd.service": "/var/lib/etcd",
}
MOVING = ("nginx.service", "apache2.service", "haproxy.service")
SECOND_PORT = "sed -i 's/^Listen 80$/Listen 81/' /etc/apache2/ports.conf"


@pytest.fixture(scope="module")
def shop(module_lab: Cluster) -> Cluster:
    cluster, units = module_lab, (*STAYING, *MOVING)
    cluster.wait_sec = 90
    cluster.everywhere("systemctl", "stop", *units)
    cluster.everywhere("sh", "-c", SECOND_PORT)
    cluster.write_units({f"{unit}.d/cluster.conf": "[X-Synod]\n" for unit in units})
    join_all(cluster, is_fast=False)
    cluster.wait_reported(units)
    return cluster


def start(cluster: Cluster, unit: str) -> tuple[str, str]:
    """Start a unit, and return its node and another."""
    cluster.ok("node1", "synodctl", "start", "--wait", unit, timeout=120)
    (home,) = cluster.active(unit)
    return home, next(node for node in NODES if node != home)


@pytest.mark.parametrize("unit", STAYING)
def test_a_database_is_not_moved(shop: Cluster, unit: str) -> None:
    home, other = start(shop, unit)
    refusal = shop.run("node1", "synodctl", "move", unit, other)
    assert f"stays with its data in {STAYING[unit]}" in refusal.stderr
    why = shop.ok(other, "synodctl", "why", unit)
    assert STAYING[unit] in why
    assert "StayWithData=no" in why
    assert shop.active(unit) == [home]
    shop.stop(unit)


@pytest.mark.parametrize("unit", MOVING)
def test_a_web_server_is(shop: Cluster, unit: str) -> None:
    _, other = start(shop, unit)
    shop.ok("node1", "synodctl", "move", "--wait", unit, other)
    assert shop.active(unit) == [other]


def test_redis_never_answers_from_an_empty_copy(shop: Cluster) -> None:
    unit = "redis-server.service"
    home, other = start(shop, unit)
    shop.ok(home, "sh", "-c", "redis-cli set order 1 && redis-cli save")
    for web in MOVING:
        shop.ok(other, "synodctl", "start", "--wait", web)
        shop.ok(other, "synodctl", "move", "--wait", web, home)
    shop.cut_power(home)
    shop.wait(lambda: all(map(shop.active, MOVING)), "the web servers have failed over")
    assert shop.active(unit) == []
    assert f"/var/lib/redis on {home}" in shop.run(other, "synodctl", "is-healthy").stdout
    shop.repair()
    shop.wait(lambda: shop.active(unit) == [home], "Redis is back")
    assert shop.ok(home, "redis-cli", "get", "order").strip() == "1"

    shop.ok(home, "synodctl", "move", "--wait", "--force", unit, other)
    assert shop.active(unit) == [other]
