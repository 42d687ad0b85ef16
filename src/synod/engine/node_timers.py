# SPDX-License-Identifier: LGPL-2.1-or-later
"""The components outside the half that deals with units that still compute their own deadlines."""

from typing import Any

from synod.engine.cluster.log_adapter import LogAdapter
from synod.log.protocol.interface import LogCore


def node_timers(self: Any, log_core: LogCore, log: LogAdapter) -> tuple[Any, ...]:
    """Return each component with what to call at its deadline."""
    return (
        (self.budget, self.budget.tick),
        (self.planning, self.planning.tick),
        (self.proposals, self.proposals.tick),
        (self.unresponsive, self.unresponsive.tick),
        (self.replica, self.replica.tick),
        (self.pause, self.pause.tick),
        (self.roles, self.roles.tick),
        (self.delays, self.delays.tick),
        (self.tenures, self.tenures.tick),
        (self.ticket_leases, self.ticket_leases.tick),
        (self.agent_stop, self.agent_stop.tick),
        (self.leader_tasks, lambda: self.leader_tasks.tick(log_core.voters, log_core.learners, log.lag)),
        (self.locks, None),
        (self.manual_fencing, None),
        (self.site, None),
        (self.site_clients, None),
        (self.failure_detector, None),
        (self.switch_off, None),
    )
