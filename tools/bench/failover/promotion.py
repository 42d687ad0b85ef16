# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures the time from the power loss of a PostgreSQL primary until a write succeeds again.

Both systems run pgsqlms with the same parameters, servers and fence device, and start an address after the
promotion. node3 only votes. Pacemaker has the constraints that the guides of PostgreSQL Automatic
Failover (PAF) recommend. As they also advise, the cluster does not start at boot, so that a former primary
can be rebuilt first.
"""

import sys
from abc import abstractmethod
from pathlib import Path
from typing import ClassVar, Final

from bench.failover.ours import ADDRESS_UNIT, Ours
from bench.failover.pacemaker import Pacemaker
from bench.failover.system import ADDRESS, PREFIX_LENGTH, System, follows
from bench.failover.trial import RECOVERY_SEC
from harness import pgsqlms
from harness.cluster import NODES, clock, join_all
from harness.pacemaker import MONITOR_SEC, primitive
from harness.pgsqlms import PEER, PRIMARY_SCORE, STANDBY_SCORE, query
from synod.base.errors import SynodError

_CLIENT: Final = (sys.executable, "-I", str(Path(__file__).with_name("first_write.py")), ADDRESS)
_COUNT: Final = "SELECT count(*) FROM writes"
_POLL_SEC: Final = 0.5
_SERVER: Final = "synod-ocf@db.service"
_ROLE: Final = "synod-ocf-promoted@db.service"
_SCORE: Final = "master-db"
_PROMOTED: Final = f'<op id="db-promoted" name="monitor" role="Promoted" interval="{MONITOR_SEC - 1}s"/>'
"""Pacemaker monitors a promoted instance only with an operation of its own, whose interval must differ."""
_RESOURCES: Final = f"""<resources>
<clone id="pair">
    <meta_attributes id="pair-options">
        <nvpair id="pair-promotable" name="promotable" value="true"/>
        <nvpair id="pair-notify" name="notify" value="true"/>
        <nvpair id="pair-max" name="clone-max" value="{len(PEER)}"/>
    </meta_attributes>
    {{server}}
</clone>
{primitive("address", "IPaddr2", ip=ADDRESS, cidr_netmask=str(PREFIX_LENGTH))}
</resources>"""
_CONSTRAINTS: Final = """<constraints>
    <rsc_location id="no-server" rsc="pair" node="node3" score="-INFINITY" resource-discovery="never"/>
    <rsc_colocation id="on-primary" rsc="address" with-rsc="pair" with-rsc-role="Promoted" score="INFINITY"/>
    <rsc_order id="promote-first" first="pair" first-action="promote" then="address" then-action="start"
               symmetrical="false"/>
    <rsc_order id="demote-first" first="pair" first-action="demote" then="address" then-action="stop"
               symmetrical="false"/>
</constraints>"""


class Database(System):
    """A system whose pair is a primary and a standby."""

    @abstractmethod
    def start_database(self) -> None:
        """Form the cluster, and request the start of the prepared servers and of the address."""

    @abstractmethod
    def score(self, node: str) -> str:
        """Return a node's promotion score; empty if it has none."""

    def set_up(self) -> None:
        """Start the database and its address, with the fence device."""
        pgsqlms.prepare(self.cluster)
        self.start_database()
        self.enable_fencing()
        self.cluster.everywhere("systemctl", "disable", *self.daemons)

    def holder(self) -> str:
        """Return the primary; empty unless the standby may be promoted."""
        nodes = {self.score(node): node for node in PEER}
        return nodes.get(PRIMARY_SCORE, "") if STANDBY_SCORE in nodes else ""

    def lose_primary(self) -> tuple[float, bool]:
        """Cut the primary's power. Return the seconds until a write succeeded, and whether that node led.

        Raises SynodError unless the former standby has the earlier rows and the new one.
        """
        cluster = self.cluster
        self.settle()
        primary, leader = self.holder(), self.leader()
        query(cluster, primary, "CREATE TABLE IF NOT EXISTS writes ()")
        self._write()
        rows, standby = query(cluster, primary, _COUNT), PEER[primary]
        cluster.wait(lambda: query(cluster, standby, _COUNT) == rows, "the row arrives", poll=_POLL_SEC)
        begin = clock()
        cluster.cut_power(primary)
        seconds = (self._write() - begin) / 1e6
        if query(cluster, standby, _COUNT) != str(int(rows) + 1):
            raise SynodError(f"{self.name}: {standby} does not have the rows that the client has written")
        return seconds, primary == leader

    def rebuild_standby(self) -> None:
        """Boot the former primary, and wait until it is a standby."""
        node = self.cluster.losses[-1].node
        self.cluster.power_on()
        pgsqlms.copy_primary(self.cluster, node)
        # The node still has a primary's score, and must not return with the highest one.
        self.cluster.wait(
            lambda: self.score(PEER[node]) == PRIMARY_SCORE, "the new primary has its score", poll=_POLL_SEC
        )
        self.cluster.ok(node, "systemctl", "start", *self.daemons)
        self.settle()

    def _write(self) -> int:
        return int(self.cluster.lab.outside(_CLIENT, timeout=RECOVERY_SEC).stdout)


class OurDatabase(Database, Ours):
    """The database under Synod."""

    lab_name: ClassVar[str] = "bdo"

    def start_database(self) -> None:
        """End the Pacemaker that the resource agent's package has pulled in, and start the units."""
        self.cluster.everywhere("systemctl", "mask", *Pacemaker.daemons)
        for node in NODES:
            self.cluster.systemctl(node, "kill", "--signal=KILL", *Pacemaker.daemons)
        join_all(self.cluster, is_fast=False)
        drop_ins = {_SERVER: pgsqlms.drop_in(pgsqlms.version_on(self.cluster)), ADDRESS_UNIT: follows(_ROLE)}
        self.cluster.write_units({f"{unit}.d/bench.conf": text for unit, text in drop_ins.items()})
        self.cluster.wait_reported(drop_ins)
        self.cluster.ok(NODES[0], "synodctl", "start", "--wait", ADDRESS_UNIT)

    def score(self, node: str) -> str:
        """Read the node's attribute."""
        rows = self.cluster.request("node3", "list-nodes")
        return next(row["attributes"].get(_SCORE, "") for row in rows if row["name"] == node)

    def is_whole(self) -> bool:
        """Return whether all nodes are online and vote, and both servers are active."""
        cluster = self.cluster
        all_vote = len(cluster.status().get("voters", ())) == len(NODES)
        return all_vote and cluster.is_settled() and cluster.active(_SERVER) == list(PEER)


class PacemakerDatabase(Database, Pacemaker):
    """The database under Pacemaker."""

    lab_name: ClassVar[str] = "bdp"

    def start_database(self) -> None:
        """Add the resources and the constraints in one change, so that node3 never probes a server."""
        self.form()
        cibadmin = (NODES[0], "cibadmin", "--scope=configuration")
        text = self.cluster.ok(*cibadmin, "--query")
        server = primitive("db", "pgsqlms", **pgsqlms.parameters(pgsqlms.version_on(self.cluster)))
        resources = _RESOURCES.format(server=server.replace("<operations>", f"<operations>{_PROMOTED}"))
        text = text.replace("<resources/>", resources).replace("<constraints/>", _CONSTRAINTS)
        self.cluster.ok(*cibadmin, "--replace", "--xml-pipe", stdin=text)

    def score(self, node: str) -> str:
        """Read the node's permanent attribute."""
        argv = ("crm_attribute", f"--node={node}", f"--name={_SCORE}", "--query", "--quiet")
        return self.cluster.run("node3", *argv).stdout.strip()
