# SPDX-License-Identifier: LGPL-2.1-or-later
"""Describes all units in time slices, so that heartbeats and renewals of leases do not wait for a query."""

import asyncio
import time
from typing import Final

from synod.api.replies import UnitInfo
from synod.engine.node import Node
from synod.engine.status.cluster import has_current_state, iterate_units

SLICE_SEC: Final = 0.01
"""CPU time. It is enough for about 200 units, and a fiftieth of the interval between two renewals."""


async def describe_units(node: Node, slice_sec: float = SLICE_SEC) -> list[UnitInfo]:
    """Return the reply to ``list-units``, and let the event loop run after each slice.

    Each unit is described as it was at some moment of the call. The description begins again if the node
    loses or regains its knowledge of the cluster, so that the caller never presents old states as current.
    """
    described, remaining = list[UnitInfo](), iterate_units(node)
    while True:
        end = time.thread_time() + slice_sec
        with node.start_check.caching():
            for unit in remaining:
                described.append(unit)
                if time.thread_time() >= end:
                    break
            else:
                return described
        before = node.log_core.quorate, has_current_state(node)
        await asyncio.sleep(0)
        if before != (node.log_core.quorate, has_current_state(node)):
            described, remaining = [], iterate_units(node)
