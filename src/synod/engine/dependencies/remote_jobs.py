# SPDX-License-Identifier: LGPL-2.1-or-later
"""Remote jobs: restart or reload a unit on the nodes that run it, on a request from any node.

A remote job changes no desired state, so it bypasses the log. If its reply is lost, the outcome is unknown.
A job that goes through parents is sent again on each new route to the same agent, so that the failover of a
parent loses neither the job nor its reply.

A reload can propagate to other units. The node on which the reload began sends a job for every affected
unit, including those that are affected indirectly. The receivers do not propagate the reload further, so
cycles in the annotations are harmless.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.dependencies.health_waits import HealthWaits, health_usec
from synod.engine.dependencies.readiness import Readiness
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.messages import RemoteJob, RemoteJobDone
from synod.model.commands import Desired, NodeState
from synod.model.unit_state import UP_STATES

TIMEOUT_USEC: Final = Usec(120 * USEC_PER_SEC)
"""How long to wait for a reply. Longer than PID 1's default start and stop timeout of 90 s."""
RELOAD_WITH: Final = "reload-with"
"""The verb of a propagated reload. Its failure does not fail the original reload."""
RESTART_CHECKED: Final = "restart-checked"
"""The verb of a restart whose result includes the health of the instance (health_waits.py)."""
VERBS: Final = ("restart", "reload", RELOAD_WITH, RESTART_CHECKED)
RESULTS_MAX: Final = 256
"""The number of finished jobs whose results are kept for a repeated request."""
_GONE: Final = (NodeState.LOST, NodeState.FENCED, NodeState.LEFT)


OnEnd = Callable[[ExitStatus, str], None]
"""Gets the outcome of a job on all its nodes, and a line about it unless it has succeeded."""


@dataclass(slots=True)
class _ReloadBatch:
    """The propagated reloads that one client waits for."""

    remaining: int
    messages: list[str] = field(default_factory=list)


@dataclass(slots=True)
class _PendingJob:
    on_end: OnEnd
    unit: UnitName
    verb: str
    missing: dict[NodeName, None] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    cut_off: dict[NodeName, tuple[str, int]] = field(default_factory=dict)
    """Nodes that were disconnected after the job was sent, each with its incarnation and agent number.

    Only that agent can reply, so the wait ends when another agent replaces it.
    """
    unanswered: list[NodeName] = field(default_factory=list)
    sent: dict[NodeName, tuple[RemoteJob, tuple[str, int] | None]] = field(default_factory=dict)
    """The message for each node, with the agent that was known there when it was first sent."""


class RemoteJobs:
    """Sends remote jobs for local clients, and executes the remote jobs of peers."""

    def __init__(self, view: NodeView, readiness: Readiness) -> None:
        self._view = view
        self._readiness = readiness
        self.health_waits: Final = HealthWaits(view, readiness)
        self._count = 0
        self._pending: dict[int, _PendingJob] = {}
        self._running: set[tuple[NodeName, RemoteJob]] = set()
        """The remote jobs that are running here, each with its sender."""
        self._results: dict[tuple[NodeName, RemoteJob], str] = {}
        self._propagated: dict[UnitName, None] = {}
        """Units with a propagated reload on this node, which must not be propagated again."""

    def submit(self, client: int, unit: UnitName, verb: str) -> bool:
        """Send a job to every node that runs or starts the unit. Without one, return False and no reply."""
        holders = sorted({*self._readiness.job_targets(unit), *self._starting_on(unit)})
        missed = [name for name in self.out_of_reach(unit) if name not in holders]
        if not holders and (verb == "restart" or not missed):  # a restart then becomes a start
            return False
        pending = _PendingJob(partial(self._reply, client), unit, verb, dict.fromkeys(holders))
        pending.unanswered = missed
        self._begin(pending, verb)
        if not holders:
            self._conclude(self._count)
        return True

    def out_of_reach(self, unit: UnitName) -> list[NodeName]:
        """List the nodes on which the unit may still be up, and that no job can reach."""
        view = self._view
        up = (name for name, active in view.row(unit).observed.items() if active in UP_STATES)
        return sorted(
            name for name in up if not (view.is_reachable(name) or view.state.nodes[name].is_proved_off)
        )

    def restart_checked(self, unit: UnitName, node: NodeName, on_end: OnEnd) -> None:
        """Restart the instance on one node. The job succeeds when the instance is healthy."""
        span = TIMEOUT_USEC + health_usec(self._view.spec(unit))
        self._begin(_PendingJob(on_end, unit, "restart", {node: None}), RESTART_CHECKED, span)

    def _begin(self, pending: _PendingJob, verb: str, timeout_usec: int = TIMEOUT_USEC) -> None:
        self._count += 1
        self._view.after((self, self._count), timeout_usec, partial(self._time_out, self._count))
        order, self._pending[self._count] = (
            RemoteJob(order=self._count, unit=pending.unit, verb=verb),
            pending,
        )
        for node in list(pending.missing):
            self._send(node, order)

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._view.outbox.put(Reply(client=client, status=status, text=text))

    def _starting_on(self, unit: UnitName) -> list[NodeName]:
        """List the nodes with a start that is meant to go on. A start request would only join it."""
        view, row = self._view, self._view.row(unit)
        return [
            name
            for name, active in row.observed.items()
            if active == "activating" and row.desired is not Desired.STOPPED
            if row.is_per_node or name in row.staying_on
            if view.is_reachable(name) and not view.state.nodes[name].is_silent
        ]

    def pass_reload(self, client: int, unit: UnitName) -> None:
        """Propagate the reload of a local unit, and reply to the client when all reloads have ended."""
        visited: dict[UnitName, None] = {unit: None}
        queue = [] if unit in self._propagated else [unit]
        self._propagated.pop(unit, None)
        for current in queue:
            for name in self._view.state.edges.reloaded_with.get(current, ()):
                if name not in visited and self._readiness.job_targets(name):
                    visited[name] = None
                    queue.append(name)
        remote_jobs = [(node, name) for name in queue[1:] for node in self._readiness.job_targets(name)]
        if not remote_jobs:
            self._view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS))
            return
        batch = _ReloadBatch(len(remote_jobs))
        for node, name in remote_jobs:
            on_end = partial(self._reload_ended, client, batch)
            self._begin(_PendingJob(on_end, name, "reload", {node: None}), RELOAD_WITH)

    def _reload_ended(self, client: int, batch: _ReloadBatch, _: ExitStatus, text: str) -> None:
        batch.remaining -= 1
        batch.messages += [text] if text else []
        if not batch.remaining:
            self._reply(client, ExitStatus.SUCCESS, "; ".join(batch.messages))

    def _send(self, node: NodeName, order: RemoteJob) -> None:
        order = replace(order, agent=f"{self._view.boot}/{self._view.agent}")
        if node == self._view.me:
            self.execute(node, order)
        else:
            self._pending[order.order].sent[node] = order, self._readiness.agent_of(node)
            self._view.outbox.send(node, order)

    def resend_to(self, node: NodeName) -> None:
        """Repeat the unanswered jobs of a node whose ``Announce`` has just arrived through a parent."""
        for pending in self._pending.values():
            if node in pending.missing and node in self._view.relayed:
                order, agent = pending.sent[node]
                if agent == self._readiness.agent_of(node):  # another agent would run the job again
                    self._view.outbox.send(node, order)

    def execute(self, peer: NodeName, order: RemoteJob) -> None:
        """Execute a remote job. An unknown verb, or a duplicate of a running job, is ignored."""
        if order.verb not in VERBS or (peer, order) in self._running:
            return
        is_unread = not self._view.are_units_read and self._view.me in self._view.row(order.unit).reports
        if (peer, order) in self._results:
            self._answer(peer, order.order, self._results[peer, order])
        elif order.unit not in self._view.specs and not is_unread:
            self._answer(peer, order.order, "the unit is not annotated on that node")
        else:
            if order.verb == RELOAD_WITH:
                self._propagated[order.unit] = None
            verb = "reload" if order.verb in ("reload", RELOAD_WITH) else "restart"
            finish: Callable[[str], None] = partial(self._finish, peer, order)
            if order.verb == RESTART_CHECKED:
                finish = partial(self.health_waits.job_done, self.health_waits.begin(order.unit, finish))
            self._view.jobs.run(
                verb,
                order.unit,
                lambda done: finish(done.text or done.result),
                is_user_requested=verb == "restart",
            )
            self._running.add((peer, order))

    def _finish(self, peer: NodeName, order: RemoteJob, result: str) -> None:
        self._running.remove((peer, order))
        self._results[peer, order] = result
        if len(self._results) > RESULTS_MAX:
            del self._results[next(iter(self._results))]
        self._answer(peer, order.order, result)

    def _answer(self, peer: NodeName, order: int, result: str) -> None:
        if peer == self._view.me:
            self.receive_done(peer, RemoteJobDone(order=order, result=result))
        else:
            self._view.outbox.send(peer, RemoteJobDone(order=order, result=result))

    def receive_done(self, peer: NodeName, message: RemoteJobDone) -> None:
        """Record a node's result, and reply to the client after the last result."""
        pending = self._pending.get(message.order)
        if pending is None or peer not in pending.missing:
            return
        del pending.missing[peer]
        if message.result != "done":
            pending.failures.append(f"{peer}: {message.result}")
        self._conclude(message.order)

    def reconcile(self) -> None:
        """Stop waiting for a node that is lost, or whose agent was replaced after the job was sent."""
        view = self._view
        self.health_waits.reconcile()
        for number, pending in list(self._pending.items()):
            for node in [node for node in pending.missing if node != view.me]:
                agent, row = self._readiness.agent_of(node), view.state.nodes.get(node)
                if not view.is_in_contact(node) and agent is not None:
                    pending.cut_off.setdefault(node, agent)
                is_gone = not view.is_reachable(node) and (row is None or row.state in _GONE)
                if is_gone or pending.cut_off.get(node, agent) != agent:
                    del pending.missing[node]
                    pending.unanswered.append(node)
            self._conclude(number)

    def _conclude(self, number: int) -> None:
        pending = self._pending[number]
        if pending.missing:
            return
        del self._pending[number]
        self._view.timers.set((self, number), None)
        unit, verb, failures, nodes = (
            pending.unit,
            pending.verb,
            pending.failures,
            ", ".join(pending.unanswered),
        )
        texts = [f"{verb} of {unit} failed ({'; '.join(failures)})"] if failures else []
        if nodes:
            texts.append(f"no reply from {nodes}; it is unknown whether {unit} was {verb}ed there")
        known = ExitStatus.FAILURE if failures else ExitStatus.SUCCESS
        pending.on_end(ExitStatus.OUTCOME_UNKNOWN if nodes else known, "; ".join(texts))

    def _time_out(self, number: int) -> None:
        """Report an unknown outcome."""
        pending = self._pending[number]
        pending.unanswered += pending.missing
        pending.missing.clear()
        self._conclude(number)
