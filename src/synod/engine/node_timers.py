# SPDX-License-Identifier: LGPL-2.1-or-later
"""The components outside the half that deals with units that still compute their own deadlines."""

from typing import Any

from synod.engine.cluster.log_adapter import LogAdapter
from synod.log.protocol.interface import LogCore


def node_timers(self: Any, _: LogCore, log: LogAdapter) -> tuple[Any, ...]:
    """Return each component with what to call at its deadline."""
    self.leader_tasks.follow(log)
    return ((self.ticket_leases, self.ticket_leases.tick),)
