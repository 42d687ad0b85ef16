# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl restart --rolling``: restarts the instances of a unit one after the other.

Each step is a remote job, whose node replies when the instance is healthy (dependencies/health_waits.py).

Invariant: a step begins only while its client waits, and while all instances that ran at the beginning are
up. So the command never takes down the last instance, and a failure ends it even if it comes late.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.remote_jobs import RemoteJobs
from synod.engine.protocol.effects import Reply, ShowStatus


@dataclass(slots=True)
class _Rollout:
    unit: UnitName
    remaining: list[NodeName]
    """The nodes whose step has not begun, in order."""
    restarted: list[NodeName] = field(default_factory=list)


class RollingRestarts:
    """The rolling restarts that local clients wait for."""

    def __init__(
        self, view: NodeView, readiness: Readiness, remote_jobs: RemoteJobs, is_quorate: Callable[[], bool]
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._remote_jobs = remote_jobs
        self._is_quorate = is_quorate
        self._rollouts: dict[int, _Rollout] = {}

    def handle(self, client: int, unit: UnitName) -> None:
        """Accept a request for a unit that has an adopted annotation."""
        view, nodes = self._view, self._readiness.holders(unit)
        if refusal := self._refusal(unit, nodes):
            view.outbox.put(Reply(client=client, status=ExitStatus.REFUSED, text=refusal))
            return
        # A primary comes last, so that a change that breaks the service is noticed on a standby.
        followers = map(view.row, view.state.edges.followed_by.get(unit, ()))
        busy = {node for row in followers for node in row.running_on}
        self._rollouts[client] = _Rollout(unit, sorted(nodes, key=lambda node: (node in busy, node)))
        self._continue(client)

    def _refusal(self, unit: UnitName, nodes: tuple[NodeName, ...]) -> str:
        spec = self._view.row(unit).spec
        if any(one.unit == unit for one in self._rollouts.values()):
            return f"a rolling restart of {unit} is in progress; wait for its end"
        if spec is not None and (spec.instances == 1 or spec.is_floating):
            found = "has only one instance"
        elif len(nodes) < 2:
            found = f"is up only on {nodes[0]}" if nodes else "is not up on any node"
        else:
            return ""
        return f"{unit} {found}, and a rolling restart needs at least two; run: synodctl restart {unit}"

    def gone(self, client: int) -> None:
        """Begin no further step for a client that has disconnected."""
        self._rollouts.pop(client, None)

    def _continue(self, client: int) -> None:
        rollout = self._rollouts[client]
        unit, holders = rollout.unit, self._readiness.holders(rollout.unit)
        if down := [node for node in (*rollout.restarted, *rollout.remaining) if node not in holders]:
            self._end(client, ExitStatus.FAILURE, f"{unit} is no longer up on {', '.join(down)}")
        elif not rollout.remaining:
            text = f"Restarted {unit} on {', '.join(rollout.restarted)}"
            if missed := ", ".join(self._remote_jobs.out_of_reach(unit)):
                self._end(
                    client, ExitStatus.OUTCOME_UNKNOWN, f"{text}; no reply from {missed}, where it may run"
                )
            else:
                self._end(client, ExitStatus.SUCCESS, f"{text}.")
        elif not self._is_quorate():
            self._end(client, ExitStatus.FAILURE, "this node has lost the quorum")
        else:
            node, total = rollout.remaining.pop(0), len(rollout.restarted) + len(rollout.remaining) + 1
            text = f"Restarting {unit} on {node} ({len(rollout.restarted) + 1} of {total})."
            self._view.outbox.put(ShowStatus(client=client, text=text))
            self._remote_jobs.restart_checked(unit, node, partial(self._step_done, client, rollout, node))

    def _step_done(
        self, client: int, rollout: _Rollout, node: NodeName, status: ExitStatus, text: str
    ) -> None:
        if self._rollouts.get(client) is not rollout:
            return
        if status is ExitStatus.SUCCESS:
            rollout.restarted.append(node)
            self._continue(client)
        else:
            self._end(client, status, text)

    def _end(self, client: int, status: ExitStatus, text: str) -> None:
        remaining = self._rollouts.pop(client).remaining
        rest = f"; it was not restarted on {', '.join(remaining)}" if remaining else ""
        self._view.outbox.put(Reply(client=client, status=status, text=text + rest))
