# SPDX-License-Identifier: LGPL-2.1-or-later
"""This node's own stops of mirrors and bound targets, and what they may have taken along.

PID 1 carries such a stop to all that needs the target, and cancels the starts that wait for it. It does not
say why a job came or went: only the time tells that from an administrator's word (safety rule 6.2).
"""

from collections.abc import Container, Iterable
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.job_tracker import OnDone
from synod.engine.context.view import NodeView
from synod.engine.protocol.events import JobDone

CANCEL_DELAY_USEC: Final = Usec(1 * USEC_PER_SEC)
"""How long after a target's stop PID 1 may tell of the starts that it has called off with it."""


class MirrorStops:
    """When the targets of each provider were last stopped here."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._stopping: list[UnitName] = []
        """The provider and the target of each unfinished stop job; a name may occur several times."""
        self._begun: dict[UnitName, Usec] = {}
        """By provider its last stop; by target the first one since that was up."""
        self._ended: dict[UnitName, Usec] = {}
        """By provider and by target."""
        self._gated: Container[UnitName] = ()
        self._unobserved: Final[dict[UnitName, UnitName]] = {}
        """Units that are stopped in case somebody's start has not shown yet, and with which provider."""

    def share_gated(self, units: Container[UnitName]) -> None:
        """Keep a reference to the units whose gate waits for a reply."""
        self._gated = units

    def note_unobserved(self, unit: UnitName, provider: UnitName) -> None:
        """Record that a unit is stopped with a provider in case it has started unobserved."""
        self._unobserved[unit] = provider

    def stop(self, provider: UnitName, target: UnitName, on_done: OnDone) -> int:
        """Ask for a stop job of a provider's target, and return its number."""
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
        """Say since when this agent has been stopping a target, or was last; 0 if it never has."""
        return self._begun.get(target, Usec(0))

    def was_stopping(self, target: UnitName, at: Usec) -> bool:
        """Whether the stop of a target was under way at some time, as far as this agent has heard."""
        has_begun = target in self._begun and self._begun[target] <= at
        return has_begun and (target in self._stopping or self._ended[target] >= at)

    def is_surely_down(self, unit: UnitName) -> bool:
        """Whether a unit is down, or waits at its closed gate."""
        view = self._view
        return view.observed(unit).is_still and not view.may_be_starting(unit) and unit not in view.past_gate

    def would_cancel(self, provider: UnitName, units: Iterable[UnitName]) -> bool:
        """Whether the start of one of these would end with the provider's targets, though its gate holds it.

        One whose gate was open at the time does not count: it would be skipped, and told that it went well.
        """
        view = self._view
        waiting = (name for name in units if name in self._gated and self.is_surely_down(name))
        specs = (view.specs[name] for name in waiting if name in view.specs)
        return any(provider in spec.awaited or provider in spec.binds_to for spec in specs)

    def take_stop_cause(self, unit: UnitName) -> UnitName | None:
        """Return, once, the provider with which a run goes down that has shown only after its stop began."""
        if unit not in self._unobserved:
            return None
        is_stopping = self._view.jobs.is_own_stop(unit)
        if is_stopping and self._view.observed(unit).is_down:
            return None
        provider = self._unobserved.pop(unit)
        return provider if is_stopping else None

    def expects_updates(self, providers: Iterable[UnitName], since: Usec) -> bool:
        """Whether news may still come of what a stop has done that was not over before ``since``."""
        cutoff = self._view.now - CANCEL_DELAY_USEC
        recent = (name for name in providers if self._begun.get(name, cutoff) > cutoff)
        return any(name in self._stopping or self._ended[name] >= since for name in recent)
