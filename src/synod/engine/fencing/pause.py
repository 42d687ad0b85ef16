# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl pause`` and ``resume``: tells the administrator when the network may be interrupted.

While the cluster is paused, each node withdraws its watchdog in the log (units/registration.py), and disarms
it when it has applied that entry (watchdog.py). The commit alone is not enough for the administrator: a node
that is cut off before it learns of the commit still stops its units. So each node *confirms* the pause in a
further entry, and ``pause`` waits for those entries (docs/safety.md, 3.9).

A node that has confirmed a pause also outlasts the loss of its fence disk. So it confirms the resume too,
and until then that disk gives no proof (silence.py). No other takeover depends on a confirmation.
"""

from collections.abc import Callable
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Reply, ShowStatus
from synod.model.commands import ConfirmPause, NodeState
from synod.model.state import ClusterState

CONFIRM_USEC: Final = Usec(30 * USEC_PER_SEC)
"""How long ``pause`` waits for the confirmations: with the default lease, a dead node is fenced by then."""
PROGRESS_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The wait after which the client is told which nodes it waits for. Healthy nodes confirm sooner."""


def unconfirmed(state: ClusterState) -> list[NodeName]:
    """List the nodes of a paused cluster on which an outage of the network may still stop units."""
    return [
        name
        for name, row in sorted(state.nodes.items())
        if (row.state is NodeState.ONLINE and row.confirmed_pause != state.pause_index)
        or (
            row.state in (NodeState.LOST, NodeState.LEAVING)
            and row.has_watchdog
            and state.may_run_exclusive(name)
        )
    ]


class PauseControl:
    """Confirms a pause for this node, and replies to the clients of ``pause`` and ``resume``."""

    def __init__(self, view: NodeView, proposals: Proposals, may_watchdog_fire: Callable[[], bool]) -> None:
        self._view = view
        self._proposals = proposals
        self._may_watchdog_fire = may_watchdog_fire
        self._clients: Final[dict[int, Usec]] = {}
        """The clients of ``pause``, each with the time at which its wait ends."""

    def committed(self, client: int) -> None:
        """Continue with a client whose Pause entry has just been applied.

        The reply to ``pause`` is TIMEOUT if a confirmation is missing after CONFIRM_USEC, and FAILURE if the
        cluster is resumed first. The cluster stays paused after a timeout.
        """
        view, state = self._view, self._view.state
        if state.is_paused:
            self._clients[client] = Usec(view.now + CONFIRM_USEC)
            view.timers.set(self, Usec(view.now + PROGRESS_USEC), self._report_missing)
            return
        notes = (
            f"'{name}' cannot be reached, and its units do not start elsewhere until it is fenced. If it is "
            f"powered off, run: synodctl confirm-off {name} --yes"
            for name, row in sorted(state.nodes.items())
            if not view.is_reachable(name) and not row.ends_with_lease and state.may_run_exclusive(name)
        )
        self._reply(client, ExitStatus.SUCCESS, "; ".join(notes))

    def reconcile(self) -> None:
        """Confirm the pause, and reply when all nodes have. Call this after the watchdog was reconciled."""
        state = self._view.state
        if state.is_paused:
            self._confirm()
        elif self._view.is_current and state.nodes[self._view.me].ignores_disk:
            self._propose()
        for client in list(self._clients):
            if not state.is_paused:
                self._reply(client, ExitStatus.FAILURE, "the cluster was resumed in the meantime")
            elif not unconfirmed(state):
                lost = ", ".join(name for name, row in state.nodes.items() if row.state is NodeState.LOST)
                note = f"The cluster is paused, but these lost nodes may not know that: {lost}."
                self._reply(client, ExitStatus.SUCCESS, note if lost else "")

    def _report_missing(self) -> None:
        """Tell the clients which nodes have not confirmed the pause."""
        names = ", ".join(unconfirmed(self._view.state))
        for client, until in list(self._clients.items()):
            if until > self._view.now:
                self._view.outbox.put(ShowStatus(client=client, text=f"waiting for {names} to confirm"))
                continue
            text = (
                f"the cluster is paused, but {names} did not confirm that, so an outage of the network may "
                "still stop units or reset a node; see 'synodctl status', then repeat this command"
            )
            self._reply(client, ExitStatus.TIMEOUT, text)
        self._view.timers.set(self, min(self._clients.values(), default=None), self._report_missing)

    def _confirm(self) -> None:
        view = self._view
        if not view.is_current or not view.may_withdraw_watchdog:
            return
        row, index = view.state.nodes[view.me], view.state.pause_index
        is_in_use = row.has_watchdog or view.is_announcing_watchdog or self._may_watchdog_fire()
        if is_in_use or row.state is not NodeState.ONLINE or row.confirmed_pause == index:
            return
        self._propose()

    def _propose(self) -> None:
        view = self._view
        if not view.state.successor:  # a closed log would refuse the entry again and again
            self._proposals.ensure(self, ConfirmPause(node=view.me, index=view.state.pause_index))

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._clients.pop(client, None)
        if not self._clients:
            self._view.timers.set(self, None)
        self._view.outbox.put(Reply(client=client, status=status, text=text))
