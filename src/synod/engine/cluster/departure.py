# SPDX-License-Identifier: LGPL-2.1-or-later
"""Farewells: a node that shuts down, an agent that stops while units run, a node that leaves for good.

Each commits what it is about to do before it does it (safety rules 4.1 and 4.2), and none waits for ever:
without a quorum a shutdown goes on by itself, barriers direct.
"""

from collections.abc import Callable
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Left, Reply
from synod.model.commands import NodeState, RequestedRole, SetNode
from synod.model.state import Change

QUIT_USEC: Final = Usec(15 * USEC_PER_SEC)
"""How long an agent's stop waits for its word, below TimeoutStopSec= of synod.service."""
QUORUM_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a shutdown or an agent's stop waits for its word to be committed."""
FOR_EVER: Final = Usec(365 * 86400 * USEC_PER_SEC)
LEAVE_USEC: Final = Usec(300 * USEC_PER_SEC)
"""How long ``leave`` waits for the node's units to stop."""


class Departure:
    """The three ways in which a node goes."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        hand_over: Callable[[], None],
        is_voter: Callable[[], bool],
        is_holding: Callable[[], bool],
        is_needed: Callable[[], bool],
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._hand_over = hand_over
        self._is_voter = is_voter
        self._is_holding = is_holding
        self._is_needed = is_needed
        self._draining: dict[int, Usec] = {}
        self._leaving: dict[int, Usec] = {}
        self._parting: dict[int, Usec] = {}
        """At the end of a shutdown: the last grants are given back, and ends told, before the agent goes."""
        self._quitting: dict[int, Usec] = {}
        """The agent stops: after the word is committed and the fuse is out, or after the last unit is."""
        self._is_said = False
        self._has_left = False
        self._is_forced = False

    @property
    def deadline(self) -> Usec | None:
        """When the first of those who wait has waited long enough."""
        if not (self._draining or self._leaving or self._parting or self._quitting):
            return None
        waiting = (
            *self._draining.values(),
            *self._leaving.values(),
            *self._parting.values(),
            *self._quitting.values(),
        )
        return min(waiting)

    def shut_down(self, client: int) -> None:
        """Commit that this node is leaving, before PID 1 stops the first of its units.

        The units still run when this is asked, and their stop jobs wait for the answer; what depends on
        them is stopped by their barriers.
        """
        self.shutdown_begun()
        self._draining[client] = Usec(self._view.now + QUORUM_USEC)

    def shutdown_begun(self) -> None:
        """Note that the machine is about to go down."""
        if self._view.is_shutting_down:
            return
        self._view.set_shutting_down()
        self._view.outbox.enqueue(self._view.specs)
        if self._view.is_member:
            self._hand_over()
            # However late it is accepted: while the log calls this node online, it is given units.
            self._say(NodeState.LEAVING, lambda _: None, timeout_usec=FOR_EVER)

    def unmanage(self, client: int) -> None:
        """Say that the agent stops, while its units run on or after they were stopped."""
        if not self._view.is_current:
            self._reply(client, ExitStatus.SUCCESS, "")
            return
        if self._view.is_shutting_down:
            self._parting[client] = Usec(self._view.now + QUORUM_USEC)
            return
        self._hand_over()
        self._quitting[client] = Usec(self._view.now + QUIT_USEC)
        self._say(NodeState.UNMANAGED, lambda _: None, timeout_usec=QUIT_USEC)

    def _quit(self) -> None:
        row = self._view.state.nodes.get(self._view.me)
        is_free = row is None or (row.state is NodeState.UNMANAGED and not self._is_needed())
        if is_free or self._view.must_yield:
            for client in self._quitting:
                self._reply(client, ExitStatus.SUCCESS, "")
            self._quitting.clear()

    def leave(self, client: int, *, is_forced: bool = False) -> None:
        """Stop this node's units and leave the cluster for good; if forced, without its word."""
        if is_forced:
            self._leaving[client] = Usec(self._view.now + LEAVE_USEC)
            self._is_forced = True
            self._view.set_leaving(is_leaving=True)
            self._view.outbox.enqueue(self._view.specs)
            return
        if not self._view.is_member:
            self._reply(client, ExitStatus.NOT_CONFIGURED, "this node is not a member of a cluster")
            return
        self._leaving[client] = Usec(self._view.now + LEAVE_USEC)
        if not self._view.is_leaving:
            self._view.set_leaving(is_leaving=True)
            self._view.outbox.enqueue(self._view.specs)
            self._say(NodeState.LEAVING, lambda _: None, timeout_usec=LEAVE_USEC)

    def reconcile(self) -> None:
        """Go on where the units are down."""
        if self._draining and self._view.is_departure_committed and not self._is_needed():
            for client in self._draining:
                self._reply(client, ExitStatus.SUCCESS, "")
            self._draining.clear()
        if self._parting and not self._holds_grants() and not self._has_untold_ends():
            for client in self._parting:
                self._reply(client, ExitStatus.SUCCESS, "")
            self._parting.clear()
        if self._quitting and not self._view.is_watchdog_armed:
            self._quit()
        if self._is_forced:
            self._look_forced()
        else:
            self._look_leaving()

    def _look_leaving(self) -> None:
        is_done = self._view.is_departure_committed and not self._holds_grants()
        if self._leaving and is_done and not self._is_said:
            if self._is_last():
                self._is_said = self._has_left = True
            elif not self._is_voter() or self._has_successor():
                self._is_said = True
                self._hand_over()
                self._say(NodeState.LEFT, self._left, timeout_usec=LEAVE_USEC)
        # A voter that went at once would leave the others without a majority of voters.
        if self._has_left and (not self._is_voter() or self._is_last()):
            self._has_left = False
            self._end_leave(ExitStatus.SUCCESS, "")
            self._view.outbox.put(Left())

    def _look_forced(self) -> None:
        """Go once nothing exclusive runs here; for the others this node stays what it is."""
        view = self._view
        if not view.are_units_read:
            return
        for unit, spec in view.specs.items():
            seen = view.observed(unit)
            if spec.is_exclusive and not seen.is_down and seen.active != "deactivating" and not seen.job:
                view.jobs.stop(unit)
        if not self._is_holding() and not view.is_watchdog_armed:
            self._is_forced = False
            self._end_leave(ExitStatus.SUCCESS, "")
            view.outbox.put(Left())

    def _is_last(self) -> bool:
        """Whether all others have left: with this node the cluster ends."""
        return all(
            name == self._view.me or node.state is NodeState.LEFT
            for name, node in self._view.state.nodes.items()
        )

    def _has_successor(self) -> bool:
        """Whether somebody is there who can vote in this node's place."""
        return any(
            name != self._view.me
            and node.state is NodeState.ONLINE
            and node.role is not RequestedRole.SATELLITE
            for name, node in self._view.state.nodes.items()
        )

    def _left(self, change: Change | None) -> None:
        if change is not None:
            self._has_left = True
        else:
            self._is_said = False
            self._stay()
            text = "the cluster's log did not accept it; the node may or may not have left"
            self._end_leave(ExitStatus.OUTCOME_UNKNOWN, text)

    def _end_leave(self, status: ExitStatus, text: str) -> None:
        for client in self._leaving:
            self._reply(client, status, text)
        self._leaving.clear()

    def tick(self) -> None:
        """Give up on what took too long."""
        for client, until in list(self._draining.items()):
            if until <= self._view.now:
                del self._draining[client]
                self._reply(client, ExitStatus.SUCCESS, "going down without the cluster's word")
        for client, until in list(self._parting.items()):
            if until <= self._view.now:
                del self._parting[client]
                text = "going while the cluster takes units for running here"
                self._reply(client, ExitStatus.SUCCESS, text)
        for client, until in list(self._quitting.items()):
            if until <= self._view.now:
                del self._quitting[client]
                text = "the log did not accept it and units run on: the fuse will reset this machine"
                self._reply(client, ExitStatus.SUCCESS, text if self._view.is_watchdog_armed else "")
        self._tick_leaving()

    def _tick_leaving(self) -> None:
        for client, until in list(self._leaving.items()):
            if until <= self._view.now:
                del self._leaving[client]
                self._reply(client, ExitStatus.TIMEOUT, self._explain_delay())
        if not self._leaving and self._is_forced:
            self._is_forced = False
            self._view.set_leaving(is_leaving=False)
        elif not self._leaving and not self._is_said and self._view.is_leaving:
            self._stay()

    def _stay(self) -> None:
        """Take ``leave`` back."""
        self._view.set_leaving(is_leaving=False)
        self._view.outbox.enqueue(self._view.specs)
        self._say(NodeState.ONLINE, lambda _: None, timeout_usec=FOR_EVER)

    def _explain_delay(self) -> str:
        if self._has_left:
            return "this node has left, but waits for another one to take its vote; keep it running"
        if self._holds_grants():
            return "this node's units did not stop in time; it has not left"
        return "no other node is online that could vote in this one's place; it has not left"

    def _holds_grants(self) -> bool:
        return any(row.grant_on(self._view.me) is not None for row in self._view.state.rows.values())

    def _has_untold_ends(self) -> bool:
        """Whether the log takes an instance for running that ends: it would until this node is back."""
        view = self._view
        free = (view.row(unit) for unit in view.specs if not view.is_exclusive(unit))
        alive = (row.unit for row in free if view.me in row.observed and not row.has_ended_on(view.me))
        return any(not seen.is_up or seen.job == "stop" for seen in map(view.observed, alive))

    def _say(
        self, state: NodeState, settled: Callable[[Change | None], None], *, timeout_usec: Usec = QUORUM_USEC
    ) -> None:
        """Say what becomes of this node; who goes promises no fuse, who stays first has to light it."""
        command = SetNode(node=self._view.me, state=state, boot=self._view.boot, has_watchdog=False)
        self._proposals.put(command, settled, timeout_usec=timeout_usec)

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._view.outbox.put(Reply(client=client, status=status, text=text))
