# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts Debian's keepalived in a lab, with the shortest configuration that moves nothing back."""

from collections.abc import Sequence
from typing import Final

from harness.cluster import Cluster

PACKAGES: Final = ("keepalived",)
ADVERTISEMENT_SEC: Final = 1.0
"""keepalived's default interval. Its gap depends on when in that interval the power fails."""
_CONFIGURATION: Final = """vrrp_instance bench {{
    interface eth0
    virtual_router_id 1
    nopreempt
    virtual_ipaddress {{
{}
    }}
}}
"""


def start(cluster: Cluster, addresses: Sequence[str]) -> None:
    """Let the members share addresses of the form ADDRESS/LENGTH. The package has enabled the service."""
    for node in cluster.members:
        cluster.lab.write(
            node, "/etc/keepalived/keepalived.conf", _CONFIGURATION.format("\n".join(addresses))
        )
    cluster.everywhere("systemctl", "restart", "keepalived.service")
