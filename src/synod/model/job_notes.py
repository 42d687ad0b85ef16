# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a node tells the others about PID 1's jobs for a unit, so that all nodes report the same health.

No decision about a unit depends on these notes.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, UnitName

REFUSAL_LENGTH_MAX: Final = 500
"""In characters. The journal of the node has the full text."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobNote:
    """The jobs of a unit on one node. A note with the default values says nothing."""

    timeout_usec: int = 0
    """The time that PID 1 allows the slow start or stop in progress; 0 if it sets no limit."""
    is_working: bool = False
    """Whether that start is the whole run of a oneshot without RemainAfterExit=."""
    refusal: str = ""
    """A clause about a job that PID 1 has refused or failed, and that is still needed."""
    check_error: str = ""
    """Why the HealthCheck= of the active unit cannot be executed."""
    stopped_revision: int = 0
    """If an administrator's stop job keeps a per-node instance down: the unit's revision at that stop."""
    check_failure: str = ""
    """Why the check of the active unit fails, while the cluster must leave the unit as it is."""
    is_frozen: bool = False
    """Whether ``systemctl freeze`` has suspended the active unit."""
    is_foreign: bool = False
    """For an address whose unit is down: whether another program has added it to the node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NoteJobs:
    """Replaces the note of a node about a unit."""

    TAG = 183
    LEVEL = 2

    node: NodeName
    unit: UnitName
    note: JobNote
