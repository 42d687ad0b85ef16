# SPDX-License-Identifier: LGPL-2.1-or-later
"""Lists of Debian packages that several labs share, because each distinct list needs an image."""

from typing import Final

ACCESS: Final = ("libglib2.0-bin", "openssh-server", "polkitd")
"""For users without privileges and remote users. The other lists are for Debian 13 only."""
SERVICES: Final = (
    *ACCESS,
    "etcd-server",
    # Resource agents, the examples, and their daemons
    "apache2",
    "curl",
    "haproxy",
    "kmod",
    "libpam-systemd",
    "mariadb-server",
    "nginx",
    "patroni",
    "podman",
    "postgresql",
    "psmisc",
    "python3-etcd",
    "redis-server",
    "resource-agents",
    "rsync",
    # Cockpit, Ansible and Prometheus
    "cockpit-bridge",
    "cockpit-system",
    "cockpit-ws",
    "python3-apt",
    "python3-prometheus-client",
    "sudo",
    # Fence devices
    "fence-agents-ipmilan",
    "fence-agents-redfish",
    "ipmitool",
)
"""All that the tests run on nodes, but no program of Pacemaker: resource agents must work without those."""
PACEMAKER: Final = ("corosync", "pacemaker", "pacemaker-cli-utils", "resource-agents")
PACEMAKER_AND_POSTGRESQL: Final = (
    *PACEMAKER,
    "resource-agents-paf",
    "e2fsprogs",
    "kmod",
    "libpam-systemd",
    "postgresql",
    "psmisc",
)
PACEMAKER_AND_PCS: Final = (
    "corosync",
    "pacemaker",
    "pacemaker-cli-utils",
    "pcs",
    "python3-prometheus-client",
)
STORAGE: Final = (
    "drbd-utils",
    "e2fsprogs",
    "lvm2",
    "mariadb-server",
    "nfs-common",
    "nfs-kernel-server",
    "open-iscsi",
    "psmisc",
    "redis-server",
    "resource-agents",
    "sbd",
    "sg3-utils",
    "xfsprogs",
)
"""For nodes with their own kernel: file systems, block devices, and services that use them."""
MULTIPATH_AND_POSTGRESQL: Final = (
    "lvm2",
    "multipath-tools",
    "open-iscsi",
    "postgresql",
    "psmisc",
    "redis-server",
    "resource-agents",
    "xfsprogs",
)
"""For nodes with their own kernel. It is apart from STORAGE, because multipath's udev rules claim disks."""
GFS2: Final = ("corosync", "dlm-controld", "gfs2-utils", "lvm2-lockd", "psmisc")
"""For nodes with their own kernel. Disable the first two, unless they are the subject."""
NETWORK_MANAGERS: Final = ("dhcpcd-base", "dnsmasq-base", "ifenslave", "ifupdown", "network-manager")
"""With systemd-networkd, which every image has, and a DHCP server."""


def only_daemons(*names: str) -> str:
    """Return a ``setup`` for ``Lab.up`` that disables the services of the image, except for these."""
    kept = ("synod*", "systemd-*", "*.target", *(f"{name}.service" for name in names))
    others = " ".join(f"! -name '{pattern}'" for pattern in kept)
    return f"find /etc/systemd/system/*.target.wants -type l {others} -delete"
