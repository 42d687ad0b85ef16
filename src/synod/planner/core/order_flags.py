# SPDX-License-Identifier: LGPL-2.1-or-later
"""What one action means for another that comes after it: bits that are combined.

Read each as a sentence about the *first* and the *then* action of a link.
"""

from typing import Final

SEQUENCE: Final = 1
"""Nothing but the order."""
PULLS: Final = 2
"""If first has to be done, so has then."""
PUSHES: Final = 4
"""If then has to be done, so has first."""
BLOCKS: Final = 8
"""If first cannot be done, neither can then."""
ONE_WAY: Final = 16
"""If first cannot be done, then must not happen, but what has happened stays."""
RESTARTS: Final = 32
"""First undoes what then does again: one without the other makes no sense."""
DEMOTES: Final = 64
"""As PUSHES, where then stops what is promoted."""
COUNTS: Final = 128
"""Then can be done when enough of its firsts can."""
MIGRATES: Final = 256
"""First can only be done if then can be, as a part of a live migration."""
REPLACES: Final = 512
"""Then is only a formality, unless first cannot be done."""
SAME_NODE: Final = 1024
"""The link counts where both happen on one node."""
IF_NEEDED_THERE: Final = 2048
"""An order for actions that have to be done on one node."""
ROOM: Final = 4096
"""First makes room for then."""
UNLESS_MIGRATED: Final = 8192
"""The link does not count where first is a part of a live migration."""
INSIDE: Final = 16384
"""The link may join a guest's container and what runs inside."""

UP: Final = ("start", "promote", "migrate_from")
DONE: Final = {"start": "running", "stop": "stopped", "promote": "promoted", "demote": "demoted"}
"""Action of a collective -> the moment when all its members have done it."""
UNDONE: Final = {done: task for task, done in DONE.items()}
OPPOSITE: Final = {"start": "stop", "stop": "start", "promote": "demote", "demote": "promote",
                   "running": "stopped", "stopped": "running", "promoted": "demoted",
                   "demoted": "promoted"}  # fmt: skip
TOLD: Final = "_told"
"""Ends the name of the moment when all instances of a clone have heard of it."""
