# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts Debian's keepalived in a lab, with the shortest configuration that moves nothing back."""

from collections.abc import Sequence
from dataclasses import dataclass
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
{addresses}
    }}
{tracking}}}
"""
_SCRIPT: Final = """vrrp_script check {{
    script {0.path}
    user root
    interval {0.interval_sec}
    rise {0.rise}
    fall {0.fall}
}}
"""
_TRACKING: Final = "    track_script {\n        check\n    }\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class Script:
    """A check without which a node gets no address; see vrrp_script in keepalived.conf(5)."""

    path: str
    interval_sec: int
    rise: int
    fall: int


def start(cluster: Cluster, addresses: Sequence[str], script: Script | None = None) -> None:
    """Let the members share addresses of the form ADDRESS/LENGTH. The package has enabled the service."""
    text = _CONFIGURATION.format(addresses="\n".join(addresses), tracking=_TRACKING if script else "")
    text = _SCRIPT.format(script) + text if script else text
    for node in cluster.members:
        cluster.lab.write(node, "/etc/keepalived/keepalived.conf", text)
    cluster.everywhere("systemctl", "restart", "keepalived.service")
