# SPDX-License-Identifier: LGPL-2.1-or-later
"""Questions that come too late to be a wish: taken for one, they would start what was stopped meanwhile.

PID 1 ends no job because the one that pulled it in is over. So the await of a start of the cluster's own, or
of one told to an earlier agent, may ask when nothing here is being started any more.
"""

from collections.abc import Container
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.dependencies.mirrors import Mirrors
from synod.model.unit_state import bound_of, mirror_of

GATE_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""How long an await leaves the wish to the gate of whoever needs the provider: asked for alone, and a moment
earlier, the provider might be placed where that unit may not follow it.
"""


class StaleAwaits:
    """Providers whose awaits may still ask, until PID 1 has shown that they will not."""

    def __init__(self, view: NodeView, mirrors: Mirrors) -> None:
        self._view = view
        self._mirrors = mirrors
        self._targets: dict[UnitName, UnitName] = {}
        """The target that waits for the await of each."""
        self._requested: dict[UnitName, Usec] = {}
        """When the gate has asked whose wish has pulled in a provider last."""

    def start_ended(self, unit: UnitName) -> None:
        """Note the end of a start that this node has asked for, however it went."""
        self._expect(unit, self._mirrors.awaited)

    def inherit(self, unit: UnitName) -> None:
        """Note a start whose gate has told an earlier agent what it wishes; no await was heard since."""
        self._expect(unit, ())

    def _expect(self, unit: UnitName, waiting: Container[UnitName]) -> None:
        spec = self._view.specs.get(unit)
        if spec is None:
            return
        for provider in spec.awaited:
            if not self._mirrors.has_file(provider) and provider not in waiting:
                self._targets[provider] = (bound_of if provider in spec.binds_to else mirror_of)(provider)
                self._view.jobs.invalidate(self._targets[provider])

    def reconcile(self, unit: UnitName) -> None:
        """Forget an await for a unit that is over, or never began."""
        target = self._targets.get(unit)
        if (
            target is not None
            and not self._view.jobs.is_stale(target)
            and not self._view.observed(target).job
        ):
            del self._targets[unit]

    def gate_committed(self, unit: UnitName, received_at: Usec) -> None:
        """Note that the wish of a gate is in the log."""
        spec = self._view.spec(unit)
        self._requested |= dict.fromkeys(spec.pulled_in if spec is not None else (), received_at)

    def is_requested(self, provider: UnitName, received_at: Usec) -> bool:
        """Whether an await came with a gate that has spoken for it: twice would repeat a failed start."""
        return provider in self._requested and abs(self._requested[provider] - received_at) < GATE_USEC

    def take(self, provider: UnitName) -> bool:
        """Return whether the await that asks now is one of them; the next one is not."""
        return self._targets.pop(provider, None) is not None
