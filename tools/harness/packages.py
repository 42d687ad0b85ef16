# SPDX-License-Identifier: LGPL-2.1-or-later
"""Lists of Debian 13 packages that several labs share, because each distinct list needs an image."""

from typing import Final

RESOURCE_AGENTS: Final = (
    "resource-agents",
    "apache2",
    "curl",
    "kmod",
    "libpam-systemd",
    "nginx",
    "postgresql",
    "psmisc",
    "redis-server",
    "rsync",
)
"""OCF resource agents and their daemons, without any program of Pacemaker."""
PACEMAKER_AND_POSTGRESQL: Final = (
    "corosync",
    "pacemaker",
    "pacemaker-cli-utils",
    "resource-agents",
    "resource-agents-paf",
    "e2fsprogs",
    "kmod",
    "libpam-systemd",
    "postgresql",
    "psmisc",
)
MANAGEMENT: Final = (
    "cockpit-bridge",
    "cockpit-system",
    "cockpit-ws",
    "libpam-systemd",
    "openssh-server",
    "polkitd",
    "python3-apt",
    "python3-prometheus-client",
    "sudo",
)
"""What Cockpit, Ansible and Prometheus need on a node."""
PACEMAKER_AND_PCS: Final = (
    "corosync",
    "pacemaker",
    "pacemaker-cli-utils",
    "pcs",
    "python3-prometheus-client",
)
