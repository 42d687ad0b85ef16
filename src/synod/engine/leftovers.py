# SPDX-License-Identifier: LGPL-2.1-or-later
"""Awaits that are no wish: those of a start of the cluster's own, or of one told to an earlier agent.

PID 1 ends no job because the one that pulled it in is over. Such an await asks when nothing here is being
started any more; taken for somebody's wish, it would start a provider that an administrator has stopped.
"""

from collections.abc import Container

from synod.base.ids import UnitName
from synod.engine.desk import Desk
from synod.engine.mirrors import Mirrors
from synod.model.unit import bound_of, mirror_of


class Leftovers:
    """Providers whose awaits may still ask, until PID 1 has shown that they will not."""

    def __init__(self, desk: Desk, mirrors: Mirrors) -> None:
        self._desk = desk
        self._mirrors = mirrors
        self._targets: dict[UnitName, UnitName] = {}
        """The target that waits for the await of each."""

    def start_ended(self, unit: UnitName) -> None:
        """Note the end of a start that this node has asked for, however it went."""
        self._expect(unit, self._mirrors.awaited)

    def inherit(self, unit: UnitName) -> None:
        """Note a start whose gate has told an earlier agent what it wishes; no await was heard since."""
        self._expect(unit, ())

    def _expect(self, unit: UnitName, heard: Container[UnitName]) -> None:
        spec = self._desk.specs.get(unit)
        if spec is None:
            return
        for provider in spec.pulled_in:
            if not self._mirrors.has_file(provider) and provider not in heard:
                self._targets[provider] = (bound_of if provider in spec.binds_to else mirror_of)(provider)
                self._desk.doubt(self._targets[provider])

    def look(self, provider: UnitName) -> None:
        """Forget an await that is over, or never began."""
        target = self._targets.get(provider)
        if target is not None and not self._desk.is_in_doubt(target) and not self._desk.seen(target).job:
            del self._targets[provider]

    def take(self, provider: UnitName) -> bool:
        """Return whether the await that asks now is one of them; the next one is not."""
        return self._targets.pop(provider, None) is not None
