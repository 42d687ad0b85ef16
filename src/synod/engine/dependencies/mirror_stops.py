# SPDX-License-Identifier: LGPL-2.1-or-later
"""Records when this agent stops mirror and bound targets, so that the side effects can be recognized.

These targets represent a provider on this node (see mirrors.py). When a target stops, PID 1 stops every unit
that needs the target, and cancels the start jobs that wait for it. PID 1 does not report why a job appeared
or ended. So only the timing distinguishes these side effects from an administrator's command, and only the
command may change the desired state (docs/safety.md, 6.4).
"""

from collections.abc import Callable, Container, Iterable
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.job_tracker import OnDone
from synod.engine.context.view import NodeView
from synod.engine.protocol.events import JobDone

CANCEL_DELAY_USEC: Final = Usec(1 * USEC_PER_SEC)
"""How long after a target's stop began PID 1 may still report the starts that this stop canceled."""


class MirrorStops:
    """Records when the targets of each provider were last stopped on this node."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._stopping: list[UnitName] = []
        """The provider and the target of each unfinished stop job; a name may occur several times."""
        self._begun: dict[UnitName, Usec] = view.unit_table()
        """For each provider, when the last stop of either of its targets began.

        For each target, when its first stop began since it was last up.
        """
        self._ended: dict[UnitName, Usec] = view.unit_table()
        """When the last stop job ended, by provider and by target."""
        self._gated: Container[UnitName] = ()
        self._unobserved: Final[dict[UnitName, UnitName]] = {}
        """Units that are stopped in case their start was not observed yet, each with its provider."""

    def share_gated(self, units: Container[UnitName]) -> None:
        """Keep a reference to the units whose gate waits for a reply."""
        self._gated = units

    def note_unobserved(self, unit: UnitName, provider: UnitName) -> None:
        """Record that a unit is stopped with a provider, in case it has started and was not observed yet."""
        self._unobserved[unit] = provider

    def stop(self, provider: UnitName, target: UnitName, on_done: OnDone) -> int:
        """Enqueue a stop job for a provider's target, and return the job number."""
        view = self._view
        is_repeat = target in self._begun and (target in self._stopping or view.observed(target).is_down)
        self._begun |= dict.fromkeys((provider,) if is_repeat else (provider, target), view.now)
        self._stopping += (provider, target)

        def stopped(done: JobDone) -> None:
            for name in (provider, target):
                self._stopping.remove(name)
                self._ended[name] = view.now
            on_done(done)

        return view.jobs.run("stop", target, stopped)

    def begun(self, target: UnitName) -> Usec:
        """Return when this agent's current or last stop of a target began; 0 if it has never stopped it."""
        return self._begun.get(target, Usec(0))

    def was_stopping(self, target: UnitName, at: Usec) -> bool:
        """Whether this agent's stop of a target was in progress at time ``at``, as far as it knows."""
        has_begun = target in self._begun and self._begun[target] <= at
        return has_begun and (target in self._stopping or self._ended[target] >= at)

    def is_known_down(self, unit: UnitName) -> bool:
        """Whether a unit is down and cannot have started unobserved. Its start may wait at a closed gate."""
        view = self._view
        return view.observed(unit).is_still and not view.may_be_starting(unit) and unit not in view.past_gate

    def would_cancel(
        self,
        provider: UnitName,
        units: Iterable[UnitName],
        is_spared: Callable[[UnitName], bool] = lambda _: False,
    ) -> bool:
        """Whether stopping the provider's targets would cancel a start of these units at its gate.

        A start that has already passed its gate is ignored. If it were not canceled, PID 1 would skip the
        unit and report the start as successful.
        """
        view = self._view
        waiting = (
            name for name in units if (name in self._gated and self.is_known_down(name)) or is_spared(name)
        )
        specs = (view.specs[name] for name in waiting if name in view.specs)
        return any(provider in spec.awaited or provider in spec.binds_to for spec in specs)

    def take_stop_cause(self, unit: UnitName) -> UnitName | None:
        """Return the provider that was recorded by note_unobserved(), if the unit turns out to be running.

        The provider is returned once, and only while this agent's stop of the unit is in progress. Otherwise
        the result is None.
        """
        if unit not in self._unobserved:
            return None
        is_stopping = self._view.jobs.is_own_stop(unit)
        if is_stopping and self._view.observed(unit).is_down:
            return None
        provider = self._unobserved.pop(unit)
        return provider if is_stopping else None

    def expects_updates(self, providers: Iterable[UnitName], since: Usec) -> bool:
        """Whether PID 1 may still report side effects of stopping a target of these providers.

        This applies to a stop that began within CANCEL_DELAY_USEC and had not ended before ``since``.
        """
        cutoff = self._view.now - CANCEL_DELAY_USEC
        recent = (name for name in providers if self._begun.get(name, cutoff) > cutoff)
        return any(name in self._stopping or self._ended[name] >= since for name in recent)
