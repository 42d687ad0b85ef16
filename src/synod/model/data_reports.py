# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a node has found out about where a service keeps its data. data.py draws the conclusions."""

from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, UnitName

DATA_LEVEL: Final = 3
"""The feature level from which the log records where units keep their data."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Data:
    """The directories of a service on one node: one for each kind of storage, or "" if there is none."""

    unit: UnitName
    local: str = ""
    """A directory on the node's own disk."""
    is_certain: bool = False
    """Whether the unit writes to ``local`` or has it as its StateDirectory=. Otherwise it only may write."""
    remote: str = ""
    """A directory that is certain in that sense, and on storage that other nodes can reach."""
    shared: str = ""
    """A directory on a network or cluster file system that is no mount unit of the cluster, or a device."""
    fault: str = ""
    """Why the last look is incomplete, as a clause."""
    is_lost: bool = False
    """Whether the node has left the cluster. Another machine may have taken its name since."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportData:
    """Reports the latest look at some units that have their grants on a node, or had them there last."""

    TAG = 200
    LEVEL = 3

    node: NodeName
    found: tuple[Data, ...]
