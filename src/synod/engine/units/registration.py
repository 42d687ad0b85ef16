# SPDX-License-Identifier: LGPL-2.1-or-later
"""This agent's registration, and the later entries that announce or withdraw its watchdog.

The registration is the first report of every agent. Until that entry is applied, the replicated state is a
replay of the past, and the node does not act on it.
"""

from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals, loss_time_usec
from synod.engine.context.view import NodeView
from synod.engine.protocol.events import HardwareRead
from synod.engine.units.observations import Observations
from synod.model.commands import NodeState, SetNode
from synod.model.rows import VIRTUAL_LEVEL, NodeRow
from synod.model.state import Change

REGISTRATION_TIMEOUT_USEC: Final = Usec(365 * 86400 * USEC_PER_SEC)
"""The timeout of a registration: in effect unlimited, so that it is retried until there is a quorum."""


class Registration:
    """Owns the view's ``is_registered`` and ``is_announcing_watchdog``."""

    def __init__(
        self, view: NodeView, proposals: Proposals, observations: Observations, lease: Usec
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._observations = observations
        self._lease = lease
        self._hardware: HardwareRead | None = None

    def note_hardware(self, hardware: HardwareRead) -> None:
        """Record what the host has read about this machine."""
        self._hardware = hardware

    def end_replay(self) -> None:
        """Let this agent act on the state: its registration is applied, or it is alone (two_node.py)."""
        view = self._view
        view.set_registered(is_registered=True)
        view.outbox.enqueue([*view.specs, *view.state.rows])
        self._observations.report_again()

    def register_again(self) -> None:
        """Treat the state as a replay until a new registration of this agent is applied."""
        self._view.set_registered(is_registered=False)

    def reconcile(self) -> bool:
        """Propose what the log lacks. Return whether the node may go on to report its units and devices."""
        view = self._view
        row = view.state.nodes.get(view.me)
        if row is None or view.is_leaving or (view.is_shutting_down and view.is_registered):
            self._report_in_shutdown()
            return False
        if row.state is NodeState.FENCED and row.boot == view.boot:
            return False  # it registers as a new incarnation when its units are down (fencing/watchdog.py)
        if row.newcomer == view.origin.hardware and view.state.awaits_proof(row, view.boot, view.origin):
            return False  # it registers when the leader has fenced the previous incarnation
        if not view.is_registered:
            self._register()
        elif row.state is NodeState.LOST or row.boot != view.boot:
            self.register_again()
            self._register()
        elif view.are_units_read and view.is_current:
            self._report_watchdog(row)
            return True
        return False

    def _report_in_shutdown(self) -> None:
        view = self._view
        if view.is_shutting_down and view.is_current and view.are_units_read and view.is_departure_committed:
            self._report_watchdog(view.state.nodes[view.me])

    def _report_watchdog(self, row: NodeRow) -> None:
        """Announce the watchdog only while it is armed or no unit needs it; withdraw it at any time.

        The units of a node without a watchdog keep running without a quorum.
        """
        view = self._view
        has_watchdog = not view.may_withdraw_watchdog and view.is_watchdog_running is not False
        has_new_timeout = (
            self._hardware is not None and self._hardware.timeout_usec != row.hardware_watchdog_usec
        )
        has_changed = (
            row.has_watchdog != has_watchdog or has_new_timeout or self._machine_news(row) is not None
        )
        if has_changed and (view.may_announce_watchdog or not has_watchdog) and not view.ends_with_lease:
            self._register(has_watchdog=has_watchdog)

    def _machine_news(self, row: NodeRow) -> str | None:
        """Return what kind of machine this is, or None if the log knows that or cannot record it."""
        if self._hardware is None or self._view.state.level < VIRTUAL_LEVEL:
            return None
        return None if self._hardware.machine == row.machine else self._hardware.machine

    def _register(self, *, has_watchdog: bool | None = None) -> None:
        view = self._view
        stays_lost = view.is_yielding or (view.is_self_fencing and view.has_partner)
        row = view.state.nodes[view.me]
        if self._proposals.is_pending(self) or (stays_lost and row.state is NodeState.LOST):
            return  # a yielding node registers when PID 1 answers again (fencing/unresponsive.py)
        view.set_announcing_watchdog(is_announcing=bool(has_watchdog))

        def settled(change: Change | None) -> None:
            view.set_announcing_watchdog(is_announcing=False)
            if change is not None and not change.refusal and view.state.nodes[view.me].boot == view.boot:
                self.end_replay()

        command = SetNode(
            node=view.me,
            state=NodeState.LEAVING if view.is_shutting_down else NodeState.ONLINE,
            boot=view.boot,
            has_watchdog=has_watchdog,
            # The announcement is valid only for this agent, which may die before it is committed.
            since=row.since if has_watchdog is not None else None,
            lease_usec=self._lease,
            origin=view.origin,
            level=view.level,
            is_shutdown=view.is_shutting_down,
            hardware_watchdog_usec=None if self._hardware is None else self._hardware.timeout_usec,
            machine=self._machine_news(row),
            at_usec=loss_time_usec(view, self._proposals),
        )
        self._proposals.ensure(self, command, settled, timeout_usec=REGISTRATION_TIMEOUT_USEC)
