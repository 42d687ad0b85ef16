# SPDX-License-Identifier: LGPL-2.1-or-later
"""Flags that define the effect of an order between two actions. They are combined as bits.

Each description refers to the two actions of a link as ``first`` and ``then``.
"""

from typing import Final

SEQUENCE: Final = 1
"""``first`` runs before ``then``, without any other effect."""
PULLS: Final = 2
"""If ``first`` is required, so is ``then``."""
PUSHES: Final = 4
"""If ``then`` is required and is not part of a live migration, ``first`` is not part of one either."""
BLOCKS: Final = 8
"""If ``first`` cannot run, neither can ``then``."""
ONE_WAY: Final = 16
"""If ``first`` cannot run, neither can ``then``, but a resource in its target state is left alone."""
RESTARTS: Final = 32
"""The stop and the start of a restart: if ``then`` is required, so is ``first``."""
DEMOTES: Final = 64
"""If ``then`` is required and its resource is promoted, the demotion ``first`` is required."""
COUNTS: Final = 128
"""``then`` can run when at least its ``minimum`` of such predecessors can run."""
MIGRATES: Final = 256
"""``first`` can run only if ``then`` can run as part of a live migration."""
REPLACES: Final = 512
"""``then`` is a pseudo-action, unless ``first`` cannot run."""
SAME_NODE: Final = 1024
"""The link is dropped if the actions are on different nodes."""
IF_NEEDED_THERE: Final = 2048
"""The order applies only to required actions on the same node."""
ROOM: Final = 4096
"""``first`` frees capacity for ``then``."""
UNLESS_MIGRATED: Final = 8192
"""The link does not apply if ``first`` is part of a live migration."""
INSIDE: Final = 16384
"""The link may connect a guest's container with a resource inside that guest."""

UP: Final = ("start", "promote", "migrate_from")
DONE: Final = {"start": "running", "stop": "stopped", "promote": "promoted", "demote": "demoted"}
"""Action of a collective -> the pseudo-action that marks its completion by all members."""
UNDONE: Final = {done: task for task, done in DONE.items()}
OPPOSITE: Final = {
    "start": "stop",
    "stop": "start",
    "promote": "demote",
    "demote": "promote",
    "running": "stopped",
    "stopped": "running",
    "promoted": "demoted",
    "demoted": "promoted",
}
TOLD: Final = "_told"
"""The suffix of the pseudo-action that marks that all instances of a clone have been notified."""
