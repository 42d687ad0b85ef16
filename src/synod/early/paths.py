# SPDX-License-Identifier: LGPL-2.1-or-later
"""The files that the programs of this package share with the agent; host/paths.py describes them.

A path is relative to a root directory. In this package a root has no final slash, so "" is the real root.
"""

import posix

MEMBER = "etc/synod/member"
CLUSTER_ALIASES = "etc/synod/aliases"
"""The agent keeps a line ``ALIAS UNIT`` in this file for each alias that the nodes have reported."""
STOP_MARKS = "run/synod/stop"
AGENT_SOCKET = "run/synod/agent.sock"
BOOTED = "run/synod/booted"
GRANTS = "run/synod/grant"
LEASE = "run/synod/lease"
ENVIRONMENTS = "run/synod/env"
ADDRESSES = "run/synod-address"
IN_USE = "run/synod/in-use"
TEARDOWN = "/usr/lib/synod/synod-teardown"
HANDOVER = "run/synod-handover"
DISKS_SOCKET = "run/synod-disks/wake"
"""A datagram makes synod-disks.service call the agent."""
FENCE_DISKS = "run/synod-fence-disk/disks"
"""The paths of the disks of synod-fence-disk.service, one on each line."""

DROPIN = "zzzz-synod.conf"
"""Sorts after an administrator's override.conf, where an empty ConditionPathExists= would open the gate."""
FALLBACK = "zzzz-synod-fallback.conf"
# These three are in the generator's output directory; see synod-generator(8).
UNITS_FILE = "synod-units"
PARTS_FILE = "synod-parts"
OVERRIDES_FILE = "synod-overrides"
PROBLEMS_FILE = "synod-problems"


def root_directory() -> str:
    """Return the root that SYNOD_ROOT names. Only tests set that variable."""
    return posix.environ.get(b"SYNOD_ROOT", b"").decode("utf-8", "surrogateescape").rstrip("/")
