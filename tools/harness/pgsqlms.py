# SPDX-License-Identifier: LGPL-2.1-or-later
"""A streaming pair of PostgreSQL servers for ocf_heartbeat_pgsqlms(7), under Synod or Pacemaker.

The nodes need ``packages.PACEMAKER_AND_POSTGRESQL``. Replication is asynchronous, and the servers trust the
lab's network.
"""

from typing import Final

from harness.cluster import Cluster

PEER: Final = {"node1": "node2", "node2": "node1"}
"""The nodes with a server, each with the other one."""
PRIMARY_SCORE: Final = "1001"
STANDBY_SCORE: Final = "1000"
"""The promotion score that the primary's monitor gives to the best standby."""

_DROP_IN: Final = f"""[X-Synod]
Instances=all
Nodes={" ".join(PEER)}
[X-OCF]
Agent=ocf:heartbeat:pgsqlms
Promotable=yes
Notify=yes
"""
_AS_POSTGRES: Final = ("runuser", "-u", "postgres", "--")
# If node2 streamed from the unpromoted node1, it would have received more WAL, and pgsqlms would prefer it.
_CONFIGURE: Final = """set -e
cd "$1"
echo disabled >start.conf
echo 'host all,replication postgres samenet trust' >>pg_hba.conf
echo "listen_addresses = '*'
wal_retrieve_retry_interval = 500ms
primary_conninfo = 'host=$0 target_session_attrs=primary application_name=$(uname -n)'" >conf.d/pair.conf
"""
_COPY: Final = 'rm -r "$0" && pg_basebackup --pgdata="$0" --host="$1" --checkpoint=fast'


def version_on(cluster: Cluster) -> str:
    """Return the major version of the nodes' PostgreSQL."""
    return cluster.ok(cluster.on()[0], "ls", "/usr/lib/postgresql")


def parameters(version: str) -> dict[str, str]:
    """Return the parameters of the resource agent."""
    return {
        "bindir": f"/usr/lib/postgresql/{version}/bin",
        "pgdata": f"/etc/postgresql/{version}/main",
        "datadir": f"/var/lib/postgresql/{version}/main",
    }


def drop_in(version: str) -> str:
    """Return the drop-in for an instance of synod-ocf@.service. It ends within [X-OCF]."""
    return _DROP_IN + "".join(f"Parameter={name}={value}\n" for name, value in parameters(version).items())


def prepare(cluster: Cluster) -> None:
    """Leave a stopped primary on node1 and its copy on node2. pgsqlms then chooses node1."""
    paths = parameters(version := version_on(cluster))
    cluster.everywhere("sh", "-c", f"systemctl stop postgresql@{version}-main && systemctl mask postgresql")
    for node, peer in PEER.items():
        cluster.ok(node, "sh", "-c", _CONFIGURE, cluster.lab.state.address(peer), paths["pgdata"])
    control = (*_AS_POSTGRES, f"{paths['bindir']}/pg_ctl", "-l/dev/null", "-D", paths["pgdata"])
    cluster.ok("node1", *control, "start")
    copy_primary(cluster, "node2")
    cluster.ok("node1", *control, "stop")


def copy_primary(cluster: Cluster, node: str) -> None:
    """Replace the data of a node's stopped server with a copy from the other server."""
    source = cluster.lab.state.address(PEER[node])
    cluster.ok(node, *_AS_POSTGRES, "sh", "-c", _COPY, parameters(version_on(cluster))["datadir"], source)


def query(cluster: Cluster, node: str, text: str) -> str:
    """Return what psql prints for an SQL command on a node; empty if the command fails."""
    return cluster.run(node, *_AS_POSTGRES, "psql", "-Atc", text).stdout.strip()
