# SPDX-License-Identifier: LGPL-2.1-or-later
"""The disks below the recipes, which can vanish or hang for a single node.

Source: dmsetup(8), and Documentation/target in the kernel's tree.
"""

from dataclasses import dataclass
from typing import Final

from harness.cluster import Cluster, at_once
from harness.examples.document import for_lab
from harness.examples.pairs import PEER, PGSQL, Pair, psql
from synod.lab.kernel import PRIVATE_DISKS

SERVERS: Final = ("node1", "node2")
ARRAY: Final = "node4"
"""The iSCSI target. It is no member of the cluster, and has no faults."""
MEDIUM: Final = PRIVATE_DISKS[0]

_PORTAL: Final = for_lab("198.51.100.10")
_PORTALS: Final = (_PORTAL, for_lab("192.0.2.4"))
"""The second one is the address of ``ARRAY`` in the cluster's network."""
_INITIATOR: Final = "iqn.2001-04.com.example"
# Without reservations, each server reaches the medium through a mapping of its own, so that the disk can
# hang for one of them. Reservations belong to a store, so they need a common one.
_EXPORT: Final = """
target=$1 medium=$2 portals=$3 initiator=$4 has_reservations=$5; shift 5
ip address add ${portals%% *}/24 dev eth1
modprobe -a dm_mod target_core_iblock iscsi_target_mod
mountpoint -q /sys/kernel/config || mount -t configfs configfs /sys/kernel/config
mkdir -p /var/target/pr
group=/sys/kernel/config/target/iscsi/$target/tpgt_1
for node; do
    [ $has_reservations = 1 ] && owner=$1 || owner=$node
    store=/sys/kernel/config/target/core/iblock_0/$owner lun=$group/lun/lun_${owner#node}
    mkdir -p $store $lun $group/acls/$initiator:$node/lun_0
    if [ $owner = $node ]; then
        dmsetup create $node --table "0 $(blockdev --getsz $medium) linear $medium 0"
        echo udev_path=/dev/mapper/$node >$store/control
        echo 1 >$store/enable
        echo 0123456789abcdef >$store/wwn/vpd_unit_serial
        echo $has_reservations >$store/attrib/emulate_pr
        ln -s $store $lun/store
    fi
    ln -s $lun $group/acls/$initiator:$node/lun_0/lun
done
for portal in $portals; do mkdir $group/np/$portal:3260; done
echo 0 >$group/attrib/authentication
echo 1 >$group/enable
"""
# The commands that hang in the array fail. No fencing could keep an array from executing them late.
_RESUME: Final = """
[ "$(dmsetup info -c --noheadings -o suspended $1 2>&1)" = Suspended ] || exit 0
table=$(dmsetup table $1)
dmsetup wipe_table --noflush --nolockfs $1
until [ "$(dmsetup info -c --noheadings -o suspended $1)" = Active ]; do dmsetup resume $1; done
sleep 1
dmsetup reload $1 --table "$table"
dmsetup resume $1
"""
_RESERVATION: Final = (
    "cd /sys/kernel/config/target/core/iblock_0/*/pr; cat res_holder res_pr_registered_i_pts"
)
_MULTIPATH: Final = "defaults {\nfind_multipaths no\nuser_friendly_names yes\n}\n"


class Disk:
    """What a recipe's README asks for in prose, and its faults. This class is a node's root disk."""

    def provide(self, cluster: Cluster) -> None:
        """Make the empty disk available to the servers."""

    def remove(self, cluster: Cluster, node: str) -> None:
        """Let all I/O of a node fail."""
        raise NotImplementedError

    def hang(self, cluster: Cluster, node: str) -> None:
        """Let all I/O of a node wait."""
        raise NotImplementedError

    def restore(self, cluster: Cluster, node: str) -> None:
        """Undo both faults, if there are any. The node may be off."""

    def rejoin(self, cluster: Cluster, node: str) -> None:
        """Do what the README asks for on a running node whose service another node has taken over."""

    def is_ready(self, cluster: Cluster, node: str) -> bool:
        """Return whether a running node has the data that it should have."""
        return True

    def is_open_to(self, cluster: Cluster, node: str) -> bool:
        """Return whether a write of a node would reach the data that the other server uses."""
        return False


@dataclass(frozen=True)
class Iscsi(Disk):
    """LUN 0 of a target on ``ARRAY``."""

    target: str
    has_reservations: bool = False
    paths: int = 1
    """With two, the servers run multipathd."""

    @property
    def devices(self) -> list[str]:
        """The device of each path on the servers."""
        return [
            f"/dev/disk/by-path/ip-{one}:3260-iscsi-{self.target}-lun-0" for one in _PORTALS[: self.paths]
        ]

    def provide(self, cluster: Cluster) -> None:
        """Export the disk, and give each server a name of its own."""
        portals = " ".join(_PORTALS[: self.paths])
        arguments = self.target, MEDIUM, portals, _INITIATOR, str(int(self.has_reservations)), *SERVERS
        cluster.ok(ARRAY, "sh", "-ec", _EXPORT, "sh", *arguments)

        def name(node: str) -> None:
            cluster.lab.write(node, "/etc/iscsi/initiatorname.iscsi", f"InitiatorName={_INITIATOR}:{node}\n")
            if self.paths > 1:
                cluster.lab.write(node, "/etc/multipath.conf", _MULTIPATH)
                cluster.ok(node, "systemctl", "restart", "multipathd.service")
            cluster.ok(node, "systemctl", "try-restart", "iscsid.service")

        at_once(name, SERVERS)

    def remove(self, cluster: Cluster, node: str) -> None:
        """Delete the SCSI device of the first path, as the kernel does when a transport gives up on it."""
        script = 'echo 1 >"/sys/block/$(basename "$(readlink -e "$1")")/device/delete"'
        cluster.ok(node, "sh", "-ec", script, "sh", self.devices[0])

    def hang(self, cluster: Cluster, node: str) -> None:
        """Let the array accept the node's commands and answer its pings, but complete nothing."""
        cluster.ok(ARRAY, "dmsetup", "suspend", "--noflush", "--nolockfs", node)

    def restore(self, cluster: Cluster, node: str) -> None:
        """Let the array work again, and have the node look for the disk."""
        cluster.ok(ARRAY, "sh", "-ec", _RESUME, "sh", node)
        if cluster.lab.is_on(node) and cluster.run(node, "test", "-b", self.devices[0]).returncode != 0:
            cluster.ok(node, "iscsiadm", "-m", "session", "--rescan")

    def is_ready(self, cluster: Cluster, node: str) -> bool:
        """Return whether the node can read from the disk on each path."""
        argv = ("dd", "of=/dev/null", "iflag=direct", "bs=4k", "count=1")
        return all(cluster.run(node, *argv, f"if={one}").returncode == 0 for one in self.devices)

    def is_open_to(self, cluster: Cluster, node: str) -> bool:
        """Ask the array whether the disk is not reserved, or has a key of the node."""
        if not self.has_reservations:
            return True
        state = cluster.ok(ARRAY, "sh", "-ec", _RESERVATION)
        return "No SPC-3 Reservation holder" in state or f"{_INITIATOR}:{node}" in state


@dataclass(frozen=True)
class Replicated(Disk):
    """A logical volume on each server, below a DRBD resource."""

    group: str
    volume: str
    resource: str

    @property
    def device(self) -> str:
        """The path of the logical volume."""
        return f"/dev/{self.group}/{self.volume}"

    def provide(self, cluster: Cluster) -> None:
        """Create the logical volumes."""
        for node in SERVERS:
            cluster.ok(node, "vgcreate", self.group, MEDIUM)
            cluster.ok(node, "lvcreate", "-n", self.volume, "-l", "100%FREE", self.group)

    def remove(self, cluster: Cluster, node: str) -> None:
        """Replace the volume's mapping by one that fails."""
        cluster.ok(node, "dmsetup", "wipe_table", "--noflush", "--nolockfs", self.device)

    def hang(self, cluster: Cluster, node: str) -> None:
        """Suspend the volume's mapping."""
        cluster.ok(node, "dmsetup", "suspend", "--noflush", "--nolockfs", self.device)

    def restore(self, cluster: Cluster, node: str) -> None:
        """Load the mapping again, and attach a disk that DRBD has given up. A boot does both."""
        if cluster.lab.is_on(node):
            cluster.ok(node, "lvchange", "--refresh", self.device)
            if "ds:Diskless" in self._state(cluster, node):
                cluster.ok(node, "drbdadm", "attach", self.resource)

    def is_ready(self, cluster: Cluster, node: str) -> bool:
        """Return whether both copies are current."""
        return "ds:UpToDate/UpToDate" in self._state(cluster, node)

    def _state(self, cluster: Cluster, node: str) -> str:
        return cluster.run(node, "cat", "/proc/drbd").stdout


@dataclass(frozen=True)
class Standby(Disk):
    """The root disk of each server, between which PostgreSQL replicates."""

    pair: Pair

    def rejoin(self, cluster: Cluster, node: str) -> None:
        """Give a former primary a new copy, if its recipe needs that."""
        if self.pair is PGSQL:
            self.pair.follow(cluster, "Copy the primary", node)

    def is_ready(self, cluster: Cluster, node: str) -> bool:
        """Return whether the node is the primary, or its synchronous standby and may take over."""
        query = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'"

        def replicates(primary: str) -> bool:
            return cluster.run(primary, *psql(self.pair.port, query)).stdout.strip() == "1"

        return replicates(node) or (self.pair.can_take_over(cluster, node) and replicates(PEER[node]))
