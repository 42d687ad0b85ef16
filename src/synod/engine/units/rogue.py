# SPDX-License-Identifier: LGPL-2.1-or-later
"""Copies that run on this node without a grant: those that were found, and those that are rogue.

Law 1: a copy that ran when this node first annotated the unit was *found*: it is left alone until it is
       granted, or until somebody stops the unit (safety rule 7.2).
Law 2: any other exclusive unit that is up without a grant is a rogue copy: somebody has passed the gate by
       force. It is alarmed and stopped, or only alarmed with RogueCopy=alarm (safety rule 2.4).
Law 3: no verdict before the log knows this node's present annotation: until then the report that it was
       found may be on its way.
"""

from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.view import NodeView
from synod.model.commands import Desired
from synod.model.rows import Row
from synod.model.unit_state import DOWN_JOBS, LocalUnit


class RogueInstances:
    """Looks at exclusive units of this node that hold no grant."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._rogues: dict[UnitName, None] = {}

    def forged(self, text: str) -> None:
        """Tell that somebody wrote a file of the agent's; what was started by it is found by its unit."""
        alarm(self._view, self._proposals, MessageId.FORGED_FILE, f"{self._view.me}: {text}.")

    def forget(self, unit: UnitName) -> None:
        """Note that a unit has a grant."""
        self._rogues.pop(unit, None)

    def reconcile(self, unit: UnitName, seen: LocalUnit) -> None:
        """Draw the conclusion from a unit without a grant."""
        view, row = self._view, self._view.row(unit)
        if seen.is_unclear:
            return
        if seen.is_down or not view.is_current or not self._is_known(row):
            self._rogues.pop(unit, None)
        elif view.me in row.found:
            if view.must_stop_for_lease(unit) or self._is_stopped(row):
                self._stop(unit, seen)
        elif unit not in self._rogues and seen.active != "deactivating" and seen.job not in DOWN_JOBS:
            self._rogues[unit] = None
            self._alarm(unit, row, seen)

    def _is_known(self, row: Row) -> bool:
        """Whether the log has the present annotation of this node, and not only an earlier one."""
        own, known = self._view.specs.get(row.unit), row.reports.get(self._view.me)
        return known is not None and (own is None or self._view.state.specs.is_same(known, own))

    def _is_stopped(self, row: Row) -> bool:
        return row.desired is Desired.STOPPED and row.revision > row.found[self._view.me]

    def _stop(self, unit: UnitName, seen: LocalUnit) -> None:
        is_going = seen.active == "deactivating" or seen.job in DOWN_JOBS or self._view.is_shutting_down
        if not is_going and unit not in self._view.stop_failed:
            self._view.jobs.stop(unit)

    def _alarm(self, unit: UnitName, row: Row, seen: LocalUnit) -> None:
        holders = ", ".join(sorted(grant.node for grant in row.grants.values()))
        held = f"{holders} holds it" if holders else "nobody holds it"
        is_stopped = row.spec is None or row.spec.stops_rogue_copies
        what = "it is stopped" if is_stopped else f"RogueCopy=alarm; stop it there: systemctl stop {unit}"
        text = f"'{unit}' runs on {self._view.me} without a grant, and {held}: {what}."
        alarm(self._view, self._proposals, MessageId.ROGUE_COPY, text, unit)
        if is_stopped:
            self._stop(unit, seen)
