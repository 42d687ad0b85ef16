# SPDX-License-Identifier: LGPL-2.1-or-later
"""Units that do not end when they are stopped, and the reset of this node for their sake (OnStopFailure=).

Law 1: as long as something is left of a unit its grant is kept, so that nobody takes over (safety rule 2.2).
Law 2: a node that is to be reset does as one that is cut off: once the log counts on its fuse it renews
       its lease no more. So its other units stop in order, and the lease's end is the proof for all.
Law 3: it is not reset when the others are no majority without it: more would stop than is stuck.
"""

from collections.abc import Callable
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.view import NodeView
from synod.engine.fencing.lease import Lease
from synod.log.protocol.quorum import majority
from synod.log.protocol.two_node import PAIR
from synod.model.unit_state import LocalUnit

TIMEOUT_USEC: Final = Usec(5 * USEC_PER_SEC)
"""From a stop that has failed to the next one; and for what is left of a unit to go."""


class StopFailures:
    """Looks after this node's units that should be gone."""

    def __init__(
        self, view: NodeView, lease: Lease, proposals: Proposals, voters: Callable[[], tuple[NodeName, ...]]
    ) -> None:
        self._view = view
        self._lease = lease
        self._proposals = proposals
        self._voters = voters
        self._due: dict[UnitName, Usec] = {}
        """Units that should be gone and are not, and when they are looked at again."""
        self._refusals: dict[UnitName, int] = {}
        """After how many stop jobs such a unit ran on: it gets a second one."""
        self._stop_failed: dict[UnitName, None] = {}
        view.share_stop_failed(self._stop_failed)
        self._told: dict[UnitName, str] = {}
        self._costly: dict[UnitName, None] = {}
        """Units for whose sake this node is to be reset."""

    @property
    def deadline(self) -> Usec | None:
        """When to look again."""
        return min(self._due.values()) if self._due else None

    def job_done(self, job: int, result: str, seen: LocalUnit) -> None:
        """Note whether a unit runs on after a stop job, such as a mount that is in use."""
        has_failed = result in ("failed", "timeout") and self._view.jobs.is_stop(job)
        if has_failed and seen.is_up:
            self.resists(seen.unit)

    def resists(self, unit: UnitName) -> None:
        """Note that a unit runs on after a stop job; several parts may have asked for the same one."""
        if unit in self._stop_failed:
            return
        self._stop_failed[unit] = None
        self._due[unit] = Usec(self._view.now + TIMEOUT_USEC)
        self._refusals[unit] = self._refusals.get(unit, 0) + 1
        if self._refusals[unit] > 1:
            self._start_check(unit, "it runs on after a stop job")

    def reconcile(self, unit: UnitName) -> None:
        """Note whether something is left of a unit that has ended."""
        seen = self._view.observed(unit)
        if seen.is_down and seen.is_populated and self._view.grant(unit) is not None:
            self._due.setdefault(unit, Usec(self._view.now + TIMEOUT_USEC))
        elif seen.is_down:
            self._forget(unit)

    def _forget(self, unit: UnitName) -> None:
        for known in (self._due, self._refusals, self._told, self._stop_failed):
            known.pop(unit, None)
        self._doom(unit, is_due=False)

    def _doom(self, unit: UnitName, *, is_due: bool) -> None:
        """Note whether a unit costs its node a reset; until the lease is given up that can change."""
        if is_due:
            self._costly[unit] = None
        else:
            self._costly.pop(unit, None)
        if not self._lease.is_void:
            self._view.set_self_fencing(is_self_fencing=bool(self._costly))

    def tick(self) -> None:
        """Draw the conclusions that are due, and let stops be tried again."""
        view = self._view
        for unit in [unit for unit, due in self._due.items() if due <= view.now]:
            self._due[unit] = Usec(view.now + TIMEOUT_USEC)
            if view.observed(unit).is_down:
                self._start_check(unit, "processes are left of it")
            elif unit in self._stop_failed:
                del self._stop_failed[unit]
                view.outbox.enqueue([unit])
            elif view.observed(unit).is_up and not view.jobs.is_being_stopped(unit):
                self._forget(unit)  # nobody wants it to stop any more

    def _start_check(self, unit: UnitName, what: str) -> None:
        view, row = self._view, self._view.row(unit)
        if view.is_shutting_down or row.spec is None:
            return
        is_costly = row.spec.is_exclusive and row.spec.fences_when_stuck and not row.is_left_alone
        self._doom(unit, is_due=is_costly and self._are_others_enough)
        if unit in self._costly:
            then = "this node is reset (OnStopFailure=fence)"
        elif is_costly:
            then = "this node is not reset, for without it no majority of voters would be left"
        elif row.spec.is_exclusive:
            then = "it is not started elsewhere before that is over"
        else:
            then = "what stops after it waits"
        text = f"'{unit}' cannot be stopped on {view.me}: {what}; {then}."
        if self._told.get(unit) != text:
            self._told[unit] = text
            alarm(view, self._proposals, MessageId.STOP_FAILED, text, unit)

    @property
    def _are_others_enough(self) -> bool:
        """Whether decisions go on without this node; of two voters the other one needs a device for it."""
        view, voters = self._view, self._voters()
        others = [name for name in voters if name != view.me and name in view.connected]
        if len(voters) == PAIR and view.me in voters:
            return any(view.me in view.state.nodes[name].fences for name in others)
        return not voters or len(others) >= majority(len(voters))
