# SPDX-License-Identifier: LGPL-2.1-or-later
"""The files and commands of ``synodctl import cib`` on real nodes, with the agents ping and Stateful."""

import pytest

from harness.cluster import NODES, Cluster, join_all
from tests.importers.cib.imported import cib, meta, primitive
from tests.nodes.labs import needs

pytestmark = pytest.mark.system

GATEWAY = "192.0.2.1"
"""Each node has this address on its loopback interface, and loses its connectivity with it."""
MONITOR = '<operations><op name="monitor" interval="3s" timeout="60s"/></operations>'
PING = primitive("ping", "ping", MONITOR, host_list=GATEWAY, attempts="1", timeout="1")
RESOURCES = f"""<clone id="pings">{PING.replace("heartbeat", "pacemaker")}</clone>
<master id="dbs">{meta(notify="true")}{primitive("db", "Stateful", MONITOR, state="/run/db")}</master>
{primitive("front", "IPaddr2", ip="10.77.0.100", cidr_netmask="24", nic="eth0")}
<clone id="workers">{meta(clone_max="2", globally_unique="true")}{primitive("worker", "Dummy")}</clone>
{primitive("web", "Dummy", MONITOR, fake="--password hunter2")}"""
UNREACHABLE = """score="-INFINITY" boolean-op="or"><expression attribute="pingd" operation="not_defined"/>
<expression attribute="pingd" operation="lte" value="0"/>"""
CONSTRAINTS = f"""<rsc_location id="a" rsc="dbs"><rule role="Promoted" {UNREACHABLE}</rule></rsc_location>
<rsc_location id="b" rsc="web"><rule {UNREACHABLE}</rule></rsc_location>
<rsc_colocation id="c" rsc="front" with-rsc="dbs" with-rsc-role="Promoted" score="INFINITY"/>
<rsc_order id="d" first="dbs" first-action="promote" then="front" then-action="start"/>
<rsc_order id="e" first="workers" then="web"/>"""
PREPARE = f"""set -e
systemctl mask pacemaker corosync postgresql
systemctl kill -s KILL pacemaker corosync || true
cat >/root/cib.xml
synodctl import cib /root/cib.xml --to / >/root/commands
systemctl daemon-reload
synodctl verify
ip route add unreachable {GATEWAY}
"""
CONNECTED = "synod-ocf-promoted@db.service", "synod-address@10.77.0.100-24.service", "synod-ocf@web.service"


def connect_only(nodes: Cluster, node: str) -> None:
    nodes.everywhere("ip", "address", "flush", "to", GATEWAY)
    nodes.ok(node, "ip", "address", "add", GATEWAY, "dev", "lo")
    nodes.wait(lambda: all(nodes.active(unit) == [node] for unit in CONNECTED), f"all run on {node}", poll=1)
    assert [one for one in NODES if "master" in nodes.run(one, "cat", "/run/db").stdout] == [node]


@needs(image="pacemaker")
def test_the_resources_run_and_follow_the_connectivity(new_lab: Cluster) -> None:
    text = cib(RESOURCES, CONSTRAINTS, "".join(f'<node id="{node}" uname="{node}"/>' for node in NODES))
    nodes = new_lab
    nodes.wait_sec = 60
    join_all(nodes, is_fast=False)
    nodes.everywhere("sh", "-c", PREPARE, stdin=text)
    nodes.ok("node1", "sh", "-e", "/root/commands")
    connect_only(nodes, "node2")
    connect_only(nodes, "node3")
    (first,), (second,) = (nodes.active(f"synod-ocf@worker:{number}.service") for number in (0, 1))
    assert first != second
