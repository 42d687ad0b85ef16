# SPDX-License-Identifier: LGPL-2.1-or-later
"""iSCSI between nodes that have their own kernels and the packages of ``harness.packages.STORAGE``.

The target is the kernel's LIO, set up through configfs. All traffic is on the storage network.
"""

from typing import Final

from harness.cluster import Cluster
from synod.lab.kernel import PRIVATE_DISKS

STORAGE_NETWORK: Final = 1
TARGET: Final = "iqn.2027-01.test.synod:disks"
_PORT: Final = 3260
_LOGIN_SEC: Final = 120.0

# The writes of "fileio" stay in the target's page cache until the initiator flushes them, as in the write
# cache of a disk array. /var/target/pr is for persistent reservations.
_EXPORT: Final = """device=$1 lun=$2 target=$3 portal=$4
modprobe -a target_core_file iscsi_target_mod
mountpoint -q /sys/kernel/config || mount -t configfs configfs /sys/kernel/config
store=/sys/kernel/config/target/core/fileio_0/lun$lun group=/sys/kernel/config/target/iscsi/$target/tpgt_1
mkdir -p "$store" "$group/lun/lun_$lun" /var/target/pr
echo "fd_dev_name=$device,fd_buffered_io=1" >"$store/control"
echo 1 >"$store/enable"
echo "$(hostname)-$lun" | md5sum | cut -c-32 >"$store/wwn/vpd_unit_serial"
ln -s "$store" "$group/lun/lun_$lun/store"
cd "$group"
[ "$(cat enable)" = 0 ] || exit 0
mkdir "np/$portal"
echo 0 >attrib/authentication
echo 1 >attrib/generate_node_acls
echo 0 >attrib/demo_mode_write_protect
echo 1 >enable
"""
_LOGIN: Final = """device=$1 target=$2 portal=$3
node() { iscsiadm --mode node --targetname "$target" --portal "$portal" "$@"; }
if node >/dev/null 2>&1; then
    node --rescan
else
    echo "InitiatorName=${target%:*}:$(hostname)" >/etc/iscsi/initiatorname.iscsi
    printf '%s\\n' iscsi_tcp sd_mod >/etc/modules-load.d/iscsi.conf
    modprobe -a iscsi_tcp sd_mod
    systemctl --quiet enable iscsid.service open-iscsi.service
    systemctl restart iscsid.service
    node --op new
    node --op update --name node.startup --value automatic
    systemctl restart open-iscsi.service
    sync -f /
fi
udevadm wait --timeout 60 "$device"
"""


def portal(cluster: Cluster, target: str) -> str:
    """Return the address and port at which the node ``target`` exports its disks."""
    return f"{cluster.lab.state.address(target, STORAGE_NETWORK)}:{_PORT}"


def device(cluster: Cluster, target: str, lun: int = 0) -> str:
    """Return the path of a LUN of the node ``target`` on each node that has logged in."""
    return f"/dev/disk/by-path/ip-{portal(cluster, target)}-iscsi-{TARGET}-lun-{lun}"


def export(cluster: Cluster, node: str, device: str = PRIVATE_DISKS[0], lun: int = 0) -> None:
    """Export a block device of a node to all initiators, until the node goes off."""
    cluster.ok(node, "sh", "-ec", _EXPORT, "sh", device, str(lun), TARGET, portal(cluster, node))


def login(cluster: Cluster, node: str, target: str, lun: int = 0) -> str:
    """Log a node in at the node ``target``, now and at each boot. Return ``device()`` once it exists."""
    path = device(cluster, target, lun)
    cluster.ok(node, "sh", "-ec", _LOGIN, "sh", path, TARGET, portal(cluster, target), timeout=_LOGIN_SEC)
    return path
