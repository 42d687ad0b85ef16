# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node whose PID 1 does not answer can neither recover nor release its units (docs/safety.md, 3.17).

The node first records in the log that it is *unresponsive*, so that it gets no grant and every node reports
it. Later it *yields*: it declares itself lost, and does not register again while PID 1 is silent. That
proves nothing. As for any lost node, the proof is the reset by its watchdog or a device's confirmation.

Its units may still work. So it yields only if such a proof will come and another node would then start one
of them.
"""

from collections.abc import Callable
from typing import Final

from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.departure import Departure
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.fencing.fence_need import fencers_of
from synod.engine.protocol.events import ManagerChecked
from synod.model.commands import NodeState, ReportManager, SetNode
from synod.planner.whatif.operations import taken_over

REPORT_USEC: Final = Usec(15 * USEC_PER_SEC)
"""The silence after which a node is unresponsive. A daemon-reload of 2,000 units takes about a second."""
YIELD_USEC: Final = Usec(40 * USEC_PER_SEC)
"""The silence after which it yields. PID 1 gives up a blocking call on the bus after 25 s."""
RELOAD_USEC: Final = Usec(120 * USEC_PER_SEC)
"""The same if PID 1 has announced a reload or a re-execution, whose generators may take 90 s."""
CHECK_USEC: Final = Usec(5 * USEC_PER_SEC)
"""The interval between two checks while PID 1 is silent. It divides the three spans above."""


class UnresponsiveManager:
    """Reports the state of PID 1 to the log, and owns ``view.is_yielding``."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        departure: Departure,
        hand_over: Callable[[], None],
        have_others_quorum: Callable[[], bool],
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._departure = departure
        self._hand_over = hand_over
        self._have_others_quorum = have_others_quorum
        self._last = ManagerChecked(is_answering=True)
        self._silent_since = Usec(0)
        self._is_unresponsive = False

    def checked(self, event: ManagerChecked) -> None:
        """Record a change in whether and how PID 1 answers."""
        if event.is_answering:
            self._is_unresponsive = False
            self._view.timers.set(self, None)
        elif self._last.is_answering:
            self._silent_since = self._view.now
            self._view.timers.set(self, Usec(self._view.now + CHECK_USEC), self._check)
        self._last = event

    def _check(self) -> None:
        """Act on the length of the silence."""
        view, silence = self._view, self._view.now - self._silent_since
        view.timers.set(self, Usec(view.now + CHECK_USEC), self._check)
        if silence >= REPORT_USEC and not self._is_unresponsive:
            self._is_unresponsive = True
            self._report("The cluster cannot start, stop or recover units on this node.")
        if view.is_current and not self._proposals.is_pending(self):
            is_due = silence >= (RELOAD_USEC if self._last.is_reloading else YIELD_USEC)
            view.set_yielding(is_yielding=is_due and self._is_useful())
            if view.is_yielding:
                self._yield()
        if view.is_yielding:
            self._hand_over()  # a leader does not fence itself

    def reconcile(self) -> None:
        """Bring the log up to date. Call this before the reporter, which registers a node that recovers."""
        view = self._view
        if view.is_yielding and not (self._is_unresponsive and self._can_be_proved()):
            view.set_yielding(is_yielding=False)
        if self._proposals.is_pending(self) or not view.is_current:
            return
        row, lacks_bus = view.state.nodes[view.me], not self._last.has_bus
        if (row.is_unresponsive, row.lacks_bus) != (self._is_unresponsive, lacks_bus):
            report = ReportManager(node=view.me, is_unresponsive=self._is_unresponsive, lacks_bus=lacks_bus)
            self._proposals.ensure(self, report)

    def _can_be_proved(self) -> bool:
        """Whether the watchdog or a fence device will end this node once it is lost."""
        view, row = self._view, self._view.state.nodes[self._view.me]
        if row.has_watchdog:
            return bool(view.is_watchdog_running)
        has_device = any(map(view.is_in_contact, fencers_of(view.state, view.me)))
        can_arm = view.is_shutting_down or (view.has_partner and not view.is_alone)
        return has_device or (can_arm and bool(view.is_watchdog_running))

    def _is_useful(self) -> bool:
        """Whether yielding would bring a unit to another node, and end no unit that is left alone."""
        view, state = self._view, self._view.state
        if not state.nodes[view.me].is_unresponsive or view.is_leaving or state.is_paused:
            return False
        if any(row.is_left_alone and row.grant_on(view.me) is not None for row in state.rows.values()):
            return False
        return self._can_be_proved() and self._have_others_quorum() and bool(taken_over(state, view.me))

    def _yield(self) -> None:
        view = self._view
        has_device = any(map(view.is_in_contact, fencers_of(view.state, view.me)))
        has_proof = has_device or view.is_shutting_down or view.state.nodes[view.me].has_watchdog
        if view.ends_with_lease or not has_proof:  # one of two machines announces its watchdog first
            return
        self._report("This node will be reset or fenced, so that other nodes can take over its units.")
        has_lease = bool(view.is_watchdog_running) and not view.relies_on_device
        if view.is_shutting_down and (has_lease or not has_device):
            self._departure.shutdown.end_with_lease()
        else:
            since = view.state.nodes[view.me].since
            command = SetNode(node=view.me, state=NodeState.LOST, boot=view.boot, since=since)
            self._proposals.ensure(self, command)

    def _report(self, consequence: str) -> None:
        seconds = (self._view.now - self._silent_since) // USEC_PER_SEC
        text = f"PID 1 has not answered for {seconds} s. {consequence}"
        self._view.outbox.report(MessageId.MANAGER_UNRESPONSIVE, PRIORITY_ERROR, text)
