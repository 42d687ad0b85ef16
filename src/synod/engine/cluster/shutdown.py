# SPDX-License-Identifier: LGPL-2.1-or-later
"""A shutdown of the machine (docs/safety.md, 4.2), and ``synodctl poweroff``.

The node commits ``leaving``, lets PID 1 stop the units, and keeps the agent running until the log has
recorded that they are down. It keeps its lease and its watchdog meanwhile, in case it fails. If a stop has
failed, the node declares itself lost: the expiry of its lease is then the proof. A voter also waits for an
online node to get its vote.

For a poweroff, a single entry lists all nodes as leaving, and each then begins its own shutdown.

Rescue and emergency mode count as a shutdown, because they stop the message bus.
"""

from collections.abc import Callable
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.messages import PRIORITY_ERROR, MessageId
from synod.base.usec import USEC_PER_SEC, Usec, sooner
from synod.engine.cluster.departing import FOR_EVER, QUORUM_USEC, Clients, DepartingNode
from synod.engine.cluster.voters import replaces_voters
from synod.engine.context.proposals import Proposals
from synod.engine.protocol.effects import PowerOffMachine
from synod.model.commands import NodeState, SetNode

START_USEC: Final = Usec(15 * USEC_PER_SEC)
"""How long a shutdown waits for an agent that it has started: 1,000 annotations take 10 s to read."""
VOTE_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long the end of a shutdown waits for another node to get its vote; enough for several such changes."""


class Shutdown:
    """Owns the view's ``is_shutting_down``, ``is_rescuing`` and ``ends_with_lease``."""

    def __init__(
        self, node: DepartingNode, proposals: Proposals, is_freeing_mount: Callable[[], bool]
    ) -> None:
        """``is_freeing_mount`` returns whether a mount's users are being ended, or its stop is checked."""
        self._view = node.view
        self._node = node
        self._proposals = proposals
        self._is_freeing_mount = is_freeing_mount
        self._freeing_until = Usec(0)
        """Until when the end of a shutdown waits for the release of a mount that was being freed."""
        self._ready_by = Usec(0)
        """Until when a shutdown waits for this agent, which is new, to register and to read its units."""
        self._has_other_jobs = False
        self._is_lost_proposed = False
        self._first: Final = Clients(node.view)
        """Clients that wait, at the beginning of a shutdown, until ``leaving`` is committed."""
        self._final: Final = Clients(node.view)
        """Clients that keep the agent running, at the end of a shutdown, until the stops are committed."""
        self._vote_until = Usec(0)

    @property
    def is_ending(self) -> bool:
        """Whether the shutdown has come to stop the agent."""
        return bool(self._final.until)

    def reconcile(self) -> None:
        """Begin a poweroff, and reply to the clients whose condition now holds."""
        view, node = self._view, self._node
        if view.state.poweroff and not view.is_shutting_down:
            self._power_off_if_requested()
        if not view.is_shutting_down:
            return
        is_committed = view.is_departure_committed and view.can_classify_stops
        if self._first.until and is_committed and not node.is_awaited():
            self._first.reply()
        if self.is_ending and view.now < node.stay_until and self._is_freeing_mount():
            self._freeing_until = Usec(view.now + QUORUM_USEC)
        if view.ends_with_lease and view.is_current and not self._is_lost_proposed:
            self._declare_lost()
        if self.is_ending and self._is_done() and not node.is_awaited() and not self._must_stay():
            self._final.reply()
        view.timers.set(self, sooner(self._first.first_end, self._final.first_end), self._time_out)

    def _time_out(self) -> None:
        """Reply to the clients whose wait has ended. The shutdown then continues anyway."""
        text = "shutting down without notifying the cluster: the change was not committed in time"
        self._first.reply_overdue(ExitStatus.SUCCESS, "" if self._view.is_departure_committed else text)
        must_stay = self.is_ending and self._is_done() and self._must_stay()
        if must_stay or self._view.now < self._freeing_until or self._stays_for_failed_stop():
            self._final.extend()
        text = "shutting down although the cluster still lists units as running on this node"
        self._final.reply_overdue(ExitStatus.SUCCESS, "" if self._is_done() else text)

    def end(self, client: int, grace_usec: int) -> None:
        """Reply when the agent may exit. The stops get ``grace_usec`` microseconds more to be committed."""
        self._vote_until = Usec(self._view.now + VOTE_USEC)
        self._final.wait(client, grace_usec + QUORUM_USEC)

    def handle(self, client: int) -> None:
        """Begin a shutdown, and reply when the log lists this node as leaving.

        The units are still running, and their stop jobs wait for the reply. Their stop barriers then stop
        the dependents on other nodes.
        """
        self.begin()
        self._first.wait(client, max(QUORUM_USEC, self._ready_by - self._view.now))

    def begin(self, *, is_rescue: bool = False) -> None:
        """Record that the machine is shutting down, and propose ``leaving``. Later calls do nothing."""
        if is_rescue:  # synod-shutdown.service may have called first
            self._view.set_rescuing()
            self._view.outbox.enqueue(self._view.specs)
        if self._view.is_shutting_down:
            return
        self._view.set_shutting_down()
        if not self._view.are_units_read and not self._view.is_booting:
            self._ready_by = Usec(self._view.now + START_USEC)
        self._view.outbox.enqueue(self._view.specs)
        if self._view.is_member:
            self._node.hand_over()
            # Retry indefinitely: the planner uses this node as long as the log lists it as online.
            self._proposals.put(self._node.entry(NodeState.LEAVING), lambda _: None, timeout_usec=FOR_EVER)

    def note_other_jobs(self, *, has_others: bool) -> None:
        """Record whether PID 1 is still stopping other units than the agent."""
        self._has_other_jobs = has_others

    def _stays_for_failed_stop(self) -> bool:
        """Whether the last wait of a shutdown is repeated, because an exclusive unit has not stopped.

        The agent stays while other units stop. They may have the resource, and the watchdog must not cut
        their stops short. The watchdog is of no use without a quorum, or if a device replaces it.
        """
        view = self._view
        is_over = any(until <= view.now for until in self._final.until.values())
        if not is_over or view.ends_with_lease or self._is_done() or not self._node.may_run_any():
            return False
        if self._has_other_jobs and view.now < self._node.stay_until:
            return True
        if (
            view.is_watchdog_running
            and self._node.is_quorate()
            and (view.is_self_fencing or not view.is_lease_useless)
        ):
            view.set_ends_with_lease()
        return view.ends_with_lease

    def end_with_lease(self) -> None:
        """Let the watchdog end a shutdown that PID 1 does not continue."""
        self._view.set_ends_with_lease()

    def _declare_lost(self) -> None:
        """Announce the watchdog once it is armed, and let the lease run out (docs/safety.md, 4.2)."""
        view = self._view
        if self._node.may_watchdog_fire():
            self._is_lost_proposed = True
            since = view.state.nodes[view.me].since
            command = SetNode(
                node=view.me, state=NodeState.LOST, boot=view.boot, has_watchdog=True, since=since
            )
            self._proposals.put(command, lambda _: self._final.reply())
            text = "A unit has not stopped. The machine is reset unless it is off before its lease expires."
            view.outbox.report(MessageId.STOP_FAILED, PRIORITY_ERROR, text)

    def _power_off_if_requested(self) -> None:
        """Power this machine off if the last entry about this node is that of ``synodctl poweroff``."""
        view = self._view
        if view.is_current and view.state.nodes[view.me].since == view.state.poweroff:
            self.begin()  # the barriers of other nodes may arrive before PID 1's signal
            view.outbox.put(PowerOffMachine())

    def _must_stay(self) -> bool:
        """Whether a peer that shuts down needs this node as its parent, or its vote to release its grants.

        That peer's own timeouts limit the wait: it disconnects at most QUORUM_USEC after its stop jobs.
        """
        leaving = (row.name for row in self._node.peers_that_need_me() if row.state is NodeState.LEAVING)
        is_needed = any(name in self._view.children or name in self._view.grant_holders for name in leaving)
        return is_needed or self._node.must_renew() or self._must_pass_vote()

    def _must_pass_vote(self) -> bool:
        """Whether the quorum would end with this voter, although a promotion or a demotion can save it.

        The leader's own list of voters includes a change that it has not sent yet.
        """
        view, voters = self._view, self._node.voters()
        online = [row for row in self._node.peers_that_need_me() if row.state is NodeState.ONLINE]
        has_learner = any(row.name not in voters and row.voting_role.may_administer for row in online)
        is_one_too_many = 2 * sum(row.name in voters for row in online) == len(voters) > 0
        is_possible = replaces_voters(view.state) and view.now < self._vote_until and self._node.is_quorate()
        return (
            has_learner or is_one_too_many or (view.is_leading and self._node.is_committing())
        ) and is_possible

    def _is_done(self) -> bool:
        """Whether the log has recorded the stops of this node's shutdown."""
        is_listed = self._view.state.may_run_exclusive(self._view.me) or self._node.has_claims
        return not is_listed and not self._has_unreported_ends()

    def _has_unreported_ends(self) -> bool:
        """Whether a local instance of a per-node unit is down or stopping, but the log lists it as running.

        If the agent exited now, the log would be wrong until this node returns.
        """
        view = self._view
        rows = (view.row(unit) for unit in view.specs if not view.is_exclusive(unit))
        listed = (row.unit for row in rows if view.me in row.observed and not row.has_ended_on(view.me))
        return any(not seen.is_up or seen.job == "stop" for seen in map(view.observed, listed))
