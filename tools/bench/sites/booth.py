# SPDX-License-Identifier: LGPL-2.1-or-later
"""booth with Pacemaker, from Debian's packages. Each site is the one-node cluster that the packages start.

booth has the expiry of Synod's ticket, and the default ``acquire-after`` of 0, which gives its fastest
failover. ``timeout`` and ``retries`` are lowered, because boothd(8) requires that they fit into the expiry.
"""

from collections.abc import Mapping
from typing import ClassVar, Final

from harness.cluster import at_once
from harness.sites.testbed import EXPIRY_SEC, NORTH, OTHER, SERVICE, SOUTH, THIRD, TICKET, UNITS, Testbed

PEER: Final = "booth"
PACKAGES: Final = ("booth", "corosync", "pacemaker", "pacemaker-cli-utils")

_CONFIGURATION: Final = f"""transport = UDP
site = {{north}}
site = {{south}}
arbitrator = {{third}}
ticket = {TICKET}
    expire = {EXPIRY_SEC}
    timeout = 1
    retries = 3
"""
_CALLS: Final = "/var/lib/booth/calls"
_WRAPPER: Final = f'#!/bin/bash\necho "$EPOCHREALTIME $*" >>{_CALLS}\nexec /usr/sbin/crm_ticket "$@"\n'
"""booth passes each grant, renewal and revocation to crm_ticket(8). This records the times."""
_INSTALL: Final = f"""set -e
install -m 755 /dev/stdin /usr/local/sbin/crm_ticket
install -D -o hacluster -m 644 /dev/null {_CALLS}
"""
_DAEMON: Final = "[Service]\nExecStart=boothd daemon -S -c bench\n[Install]\nWantedBy=multi-user.target\n"
"""Debian's booth@.service is for arbitrators: it conflicts with pacemaker.service."""
_AFTER_PACEMAKER: Final = """[Service]
ExecStartPre=/bin/sh -c 'until crmadmin --dc_lookup --timeout=1s | grep -q node1; do sleep 1; done'
"""
"""A site's boothd is usually a resource of Pacemaker, and so starts only when the cluster works."""
_CIB: Final = f"""<configuration>
<crm_config><cluster_property_set id="cib-bootstrap-options">
    <nvpair id="no-device" name="stonith-enabled" value="false"/>
    <nvpair id="short-boot" name="dc-deadtime" value="2s"/>
</cluster_property_set></crm_config>
<nodes><node id="1" uname="node1"/></nodes>
<resources><group id="units">
    <primitive id="db" class="systemd" type="db"/><primitive id="web" class="systemd" type="web"/>
</group></resources>
<constraints><rsc_ticket id="needs" rsc="units" ticket="{TICKET}" loss-policy="stop"/></constraints>
</configuration>"""


class Booth(Testbed):
    """The sites of booth."""

    name: ClassVar[str] = PEER
    nodes: ClassVar[Mapping[str, tuple[str, ...]]] = {
        NORTH: ("node1",),
        SOUTH: ("node2",),
        THIRD: ("node3",),
    }
    daemon: ClassVar[str] = "bench-booth.service"

    def set_up(self) -> None:
        """Configure Pacemaker and booth, and grant the ticket to north."""
        at_once(self._configure, self.nodes)
        self.cluster.wait(lambda: self._holders() == {"NONE"}, "boothd answers at all sites", poll=1)
        self.cluster.ok(*self.nodes[NORTH], "booth", "grant", "-c", "bench", "-w", TICKET)

    def _configure(self, site: str) -> None:
        cluster, (node,) = self.cluster, self.nodes[site]
        addresses = {name: cluster.lab.state.address(*nodes) for name, nodes in self.nodes.items()}
        cluster.lab.write(node, "/etc/booth/bench.conf", _CONFIGURATION.format(**addresses))
        if site == THIRD:
            cluster.ok(node, "systemctl", "disable", "--now", "--no-block", "pacemaker", "corosync")
            cluster.write_units({self.daemon: _DAEMON}, [node])
        else:
            cluster.ok(node, "sh", "-c", _INSTALL, stdin=_WRAPPER)
            units = dict.fromkeys(UNITS, SERVICE) | {self.daemon: _DAEMON + _AFTER_PACEMAKER}
            cluster.write_units(units, [node])
        cluster.ok(node, "systemctl", "enable", "--now", self.daemon)
        if site != THIRD:
            cluster.ok(node, "cibadmin", "--replace", "--scope=configuration", "--xml-pipe", stdin=_CIB)

    def is_healthy(self) -> bool:
        """Return whether all daemons name the same holder, and only that site has the grant."""
        granted = {self.cluster.lab.state.address(*self.nodes[one]) for one in OTHER if self.is_granted(one)}
        return len(granted) == 1 and self._holders() == granted

    def is_granted(self, site: str) -> bool:
        """Return whether booth's last change of the site's ticket was a grant."""
        changes = self._changes(site)
        return bool(changes) and "-g" in changes[-1]

    def last_renewal(self, site: str) -> float:
        """Return when booth last repeated the grant."""
        return max(float(words[0]) for words in self._changes(site) if "-g" in words)

    def _changes(self, site: str) -> list[list[str]]:
        lines = self.cluster.path(*self.nodes[site], _CALLS).read_text().splitlines()
        return [words for words in map(str.split, lines) if TICKET in words and {"-g", "-r"} & set(words)]

    def _holders(self) -> set[str]:
        lists = [self.cluster.run(node, "booth", "list", "-c", "bench") for node in self.cluster.members]
        return {done.stdout.partition("leader: ")[2].partition(",")[0].strip() for done in lists}
