# SPDX-License-Identifier: LGPL-2.1-or-later
"""The pairs of PostgreSQL in examples/, set up by the commands of their READMEs.

``Pair.prepare``, ``create_table`` and ``url`` also work on nodes without Synod, so a benchmark can give the
same servers to Pacemaker.
"""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from harness.cluster import Cluster
from harness.examples.document import COPY, copy_examples, following, read_blocks

EXAMPLES: Final = Path(__file__).parents[3] / "examples"
PEER: Final = {"node1": "node2", "node2": "node1"}
"""The nodes with a server, each with the other one."""
TABLE: Final = """CREATE USER client PASSWORD 'secret';
CREATE TABLE numbers (key text, number int);
GRANT ALL ON numbers TO client"""


def psql(port: int, query: str) -> tuple[str, ...]:
    """Return the command that prints the bare result of a query to a node's own server."""
    return ("runuser", "-u", "postgres", "--", "psql", "-XAt", "-p", str(port), "-c", query)


@dataclass(frozen=True)
class Pair:
    """An example with a primary and a standby."""

    name: str
    """The directory in examples/."""
    server: str
    """The unit that runs on both nodes."""
    role: str
    """The unit that is active on the primary."""
    address: str
    port: int
    candidate: tuple[str, str]
    """The name of an attribute, and a regular expression for its value on a standby that can take over."""

    def follow(self, cluster: Cluster, title: str, node2: str = "node2") -> None:
        """Run the commands of a section of the README. With ``node2="node1"``, the two names are swapped."""
        names = {"node2": node2, "node1": PEER[node2]}
        text = "".join(read_blocks(EXAMPLES / self.name / "README.md")[title])
        block = re.sub("node[12]", lambda match: names[match[0]], text)
        with following(cluster, [block], f"{COPY}/{self.name}") as run_next:
            run_next()

    def prepare(self, cluster: Cluster) -> None:
        """Configure both servers, and leave them stopped. The lab's image must have their packages."""
        for node in PEER:
            copy_examples(cluster, node, EXAMPLES)
        self.follow(cluster, "Prepare the servers")

    def create_table(self, cluster: Cluster, primary: str) -> None:
        """Create the user and the table that client.py needs in PostgreSQL."""
        cluster.ok(primary, *psql(self.port, TABLE))

    def url(self, host: str = "") -> str:
        """Return the URL of the floating address, or that of the server with the IP address ``host``.

        Commits of the latter do not wait for the standby, so they also reveal a primary that is cut off.
        """
        where = f"{host or self.address}:{self.port}"
        options = "?options=-csynchronous_commit%3Doff" if host else ""
        return f"postgresql://client:secret@{where}/postgres{options}"

    def primary(self, cluster: Cluster) -> str:
        """Wait until the role is active, and return its node."""
        cluster.wait(lambda: cluster.active(self.role), f"{self.role} is active", poll=0.5)
        (node,) = cluster.active(self.role)
        return node

    def can_take_over(self, cluster: Cluster, standby: str) -> bool:
        """Return whether the attributes of the standby's node allow its promotion."""
        (row,) = (row for row in cluster.request("node3", "list-nodes") if row["name"] == standby)
        name, pattern = self.candidate
        return re.fullmatch(pattern, row["attributes"].get(name, "")) is not None


PLAIN: Final = Pair(
    "postgresql-pair",
    "postgresql@17-main.service",
    "pg-primary.service",
    "10.77.0.103",
    5432,
    ("pg-data", "current"),
)
PGSQL: Final = Pair(
    "postgresql-ocf",
    "synod-ocf@pg.service",
    "synod-ocf-promoted@pg.service",
    "10.77.0.104",
    5433,
    ("master-pg", "100"),
)
PATRONI: Final = Pair(
    "patroni",
    "patroni.service",
    "synod-address@10.77.0.106-24.service",
    "10.77.0.106",
    5433,
    ("patroni-primary", "0"),
)
"""Patroni chooses the primary, so the role is only the address. It is not one of ``PAIRS``."""
PAIRS: Final = {pair.name: pair for pair in (PLAIN, PGSQL)}
