# SPDX-License-Identifier: LGPL-2.1-or-later
"""Recognizes awaits that call the agent after the start that pulled them in has ended.

The call of an await is normally a request to start its provider. But PID 1 does not cancel a job when the
job that pulled it in has ended. So an await may call when no unit is being started any more: after a start
by the cluster or the boot, or after a start that was requested from the previous agent. Such an await is
*stale*. If it were taken for a start request, it would undo a later stop.

A stale await of the boot does not even wait. It would keep the system in the state "starting" until there is
a quorum, and leave it "degraded" if the provider is stopped.
"""

from collections.abc import Container
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.dependencies.mirrors import Mirrors
from synod.model.unit_state import bound_of, mirror_of

GATE_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""How long an await waits for the dependent's gate to propose the start.

If the provider were requested alone, it might be placed on a node where the dependent may not run.
"""


class StaleAwaits:
    """Tracks providers for which a stale await may still arrive, until PID 1 shows that none will."""

    def __init__(self, view: NodeView, mirrors: Mirrors) -> None:
        self._view = view
        self._mirrors = mirrors
        self._targets: dict[UnitName, UnitName] = {}
        """For each provider, the target that pulls in its await."""
        self._of_boot: set[UnitName] = set()
        """The providers in ``_targets`` whose await was pulled in by the boot."""
        self._unread: dict[UnitName, bool] = {}
        """Inherited starts whose providers are not known yet, and whether the boot has made each.

        Until the providers are known, any await may be theirs.
        """
        self._requested: dict[UnitName, Usec] = view.unit_table()
        """For each provider, the arrival time of the last gate whose committed request pulled it in."""

    def start_ended(self, unit: UnitName) -> None:
        """Expect stale awaits after a start job of this agent has ended, whatever its result."""
        self._expect(unit, self._mirrors.awaited, is_of_boot=False)

    def inherit(self, unit: UnitName, *, is_of_boot: bool) -> None:
        """Expect stale awaits for a start of the boot, or one that was requested from the previous agent."""
        if self._view.are_units_read:
            self._expect(unit, (), is_of_boot=is_of_boot)
        else:
            self._unread[unit] = is_of_boot

    def _expect(self, unit: UnitName, waiting: Container[UnitName], *, is_of_boot: bool) -> None:
        spec = self._view.specs.get(unit)
        if spec is None:
            return
        for provider in spec.awaited:
            # The boot starts an await before the agent can have written the file that would skip it.
            if (is_of_boot or not self._mirrors.has_file(provider)) and provider not in waiting:
                self._targets[provider] = (bound_of if provider in spec.binds_to else mirror_of)(provider)
                self._view.jobs.invalidate(self._targets[provider])
                (self._of_boot.add if is_of_boot else self._of_boot.discard)(provider)

    def reconcile(self, unit: UnitName) -> None:
        """Stop expecting an await when its target has no job."""
        while self._unread and self._view.are_units_read:
            inherited, is_of_boot = self._unread.popitem()
            self._expect(inherited, (), is_of_boot=is_of_boot)
        target = self._targets.get(unit)
        if (
            target is not None
            and not self._view.jobs.is_stale(target)
            and not self._view.observed(target).job
        ):
            self.take(unit)

    def gate_committed(self, unit: UnitName, received_at: Usec) -> None:
        """Record that a gate's start request is committed."""
        spec = self._view.spec(unit)
        self._requested |= dict.fromkeys(spec.pulled_in if spec is not None else (), received_at)

    def is_requested(self, provider: UnitName, received_at: Usec) -> bool:
        """Whether a gate has just requested this provider. A second request would repeat a failed start."""
        return provider in self._requested and abs(self._requested[provider] - received_at) < GATE_USEC

    def is_of_boot(self, provider: UnitName) -> bool:
        """Whether the boot has pulled in the await that arrives now."""
        return provider in self._of_boot or any(self._unread.values())

    def take(self, provider: UnitName) -> bool:
        """Return whether the await that arrives now is stale. The next await for the provider is not."""
        self._of_boot.discard(provider)
        return self._targets.pop(provider, None) is not None or bool(self._unread)
