# SPDX-License-Identifier: LGPL-2.1-or-later
"""A Pacemaker cluster with PostgreSQL on a shared disk, and a client that writes to the database."""

from typing import Final

from bench.failover.pacemaker import Pacemaker
from bench.failover.system import ADDRESS, PREFIX_LENGTH
from harness import disk
from harness.cluster import Cluster
from harness.pacemaker import primitive

CLIENT: Final = "node1"
"""The node that runs the client. It has no access to the disk."""
SERVERS: Final = ("node2", "node3")
LABEL: Final = "data"
DB: Final = "synod-ocf@db.service"

_BIN: Final = "/usr/lib/postgresql/17/bin"
_DEVICE: Final = f"/dev/disk/by-label/{LABEL}"
_DATA: Final = "/srv/data/db"
_PSQL: Final = f"{_BIN}/psql -qAt 'host={ADDRESS} user=postgres connect_timeout=5 tcp_user_timeout=5000'"
_CREATE: Final = f"""mount --mkdir {_DEVICE} /srv/data
install -d -o postgres {_DATA}
runuser -u postgres -- {_BIN}/initdb --no-sync {_DATA}
printf "listen_addresses = '*'\\nautovacuum = off\\n" >>{_DATA}/postgresql.conf
echo 'host all all samenet trust' >>{_DATA}/pg_hba.conf
umount /srv/data
"""
_CONFIGURATION: Final = f"""<configuration><resources><group id="shop">
{primitive("data", "Filesystem", device=_DEVICE, directory="/srv/data", fstype="ext4")}
{primitive("db", "pgsql", pgctl=f"{_BIN}/pg_ctl", psql=f"{_BIN}/psql", pgdata=_DATA)}
{primitive("address", "IPaddr2", ip=ADDRESS, cidr_netmask=str(PREFIX_LENGTH))}
</group></resources><constraints>
<rsc_location id="no-disk" rsc="shop" node="{CLIENT}" score="-INFINITY"/>
<rsc_location id="home" rsc="shop" node="{SERVERS[1]}" score="INFINITY"/>
</constraints></configuration>"""
_WRITER: Final = f"""number=0
while sleep 0.1; do
    number=$((number + 1))
    timeout 10 {_PSQL} -c "insert into orders values ($number)"
    echo $number $? >>/run/requests
done
"""


def set_up(cluster: Cluster, device: str) -> None:
    """Have Pacemaker run the resources on the last server, which Synod would not choose by itself."""
    cluster.everywhere("systemctl", "mask", "--now", "postgresql.service", "postgresql@17-main.service")
    for node in SERVERS:
        disk.attach(cluster, node, LABEL, device)
    cluster.ok(SERVERS[0], "sh", "-ec", _CREATE)
    pacemaker = Pacemaker(cluster)
    pacemaker.form()
    pacemaker.enable_fencing()
    cluster.ok(CLIENT, "cibadmin", "--modify", "--xml-pipe", stdin=_CONFIGURATION)
    cluster.ok(CLIENT, "crm_resource", "--wait")
    cluster.ok(CLIENT, "cibadmin", "--delete", "--xml-text", '<rsc_location id="home"/>')
    query(cluster, "create table orders (number integer)")
    cluster.lab.write(CLIENT, "/run/requests", "")
    for name, text in ("writer", _WRITER), ("connection", f"sleep infinity | PGAPPNAME=idle {_PSQL}"):
        cluster.lab.write(CLIENT, f"/run/{name}.sh", text)
        cluster.ok(CLIENT, "systemd-run", f"--unit={name}", "sh", f"/run/{name}.sh")
    idle = "select pid from pg_stat_activity where application_name = 'idle'"
    cluster.wait(lambda: query(cluster, idle), "the idle connection exists")


def query(cluster: Cluster, statement: str) -> list[str]:
    """Return the rows of a statement, which the client sends to the virtual address."""
    return cluster.ok(CLIENT, "sh", "-c", f"{_PSQL} -v ON_ERROR_STOP=1", stdin=statement).splitlines()


def requests(cluster: Cluster) -> dict[str, bool]:
    """Return the number of each row that the client has sent, and whether the database acknowledged it."""
    lines = cluster.path(CLIENT, "/run/requests").read_text().split("\n")[:-1]
    return {number: status == "0" for number, status in map(str.split, lines)}


def wait_written(cluster: Cluster) -> float:
    """Wait until a request that begins after this call succeeds; return the seconds that took."""
    first = len(requests(cluster)) + 1
    return cluster.wait(lambda: any(list(requests(cluster).values())[first:]), "the client writes a row")


def processes(cluster: Cluster, node: str) -> dict[str, str]:
    """Return pid -> unit for the server, its background processes, and that of the idle connection."""
    lasting = "select pid from pg_stat_activity where application_name = 'idle' or client_port is null"
    pids = [cluster.ok(node, "head", "-1", f"{_DATA}/postmaster.pid"), *query(cluster, lasting)]
    return {pid: cluster.ok(node, "grep", "^0::", f"/proc/{pid}/cgroup").rpartition("/")[2] for pid in pids}
