# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts corosync and Pacemaker in a lab that has their packages, and writes their resources."""

from typing import Final

from harness.cluster import NODES, Cluster

MONITOR_SEC: Final = 10
"""The interval of the monitor operations, which has no default."""

# The packages have started a cluster of one on each node; an orderly stop of it would take 20 s.
_FORGET: Final = """set -e
systemctl kill --signal=KILL pacemaker corosync || true  # they may not be running
systemctl stop pacemaker corosync
rm -rf /var/lib/pacemaker/cib/* /var/lib/corosync/*
"""
_COROSYNC: Final = """totem {{
    version: 2
    cluster_name: bench
}}
quorum {{
    provider: corosync_votequorum
}}
logging {{
    to_syslog: yes
}}
nodelist {{
{nodes}}}
"""
_NODE: Final = """    node {{
        name: {name}
        nodeid: {number}
        ring0_addr: {address}
    }}
"""


def primitive(name: str, agent: str, /, **parameters: str) -> str:
    """Return the XML of a monitored resource of ocf:heartbeat:AGENT. The values are not escaped."""
    pairs = (f'<nvpair id="{name}-{key}" name="{key}" value="{text}"/>' for key, text in parameters.items())
    return f"""<primitive id="{name}" class="ocf" provider="heartbeat" type="{agent}">
    <instance_attributes id="{name}-parameters">{"".join(pairs)}</instance_attributes>
    <operations><op id="{name}-monitor" name="monitor" interval="{MONITOR_SEC}s"/></operations>
</primitive>"""


def reset_pacemaker(cluster: Cluster) -> None:
    """End the daemons on all nodes, and delete their state."""
    cluster.everywhere("sh", "-c", _FORGET)


def start_pacemaker(cluster: Cluster) -> None:
    """Start a cluster of three nodes with an empty configuration. It has no coordinator yet on return."""
    address = cluster.lab.state.address
    nodes = "".join(
        _NODE.format(name=node, number=number, address=address(node)) for number, node in enumerate(NODES, 1)
    )
    reset_pacemaker(cluster)
    for node in NODES:
        cluster.lab.write(node, "/etc/corosync/corosync.conf", _COROSYNC.format(nodes=nodes))
    cluster.everywhere("systemctl", "start", "corosync", "pacemaker")
