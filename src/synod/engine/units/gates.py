# SPDX-License-Identifier: LGPL-2.1-or-later
"""The gates of this node: the files by which PID 1 lets a unit start (safety rule 2.1).

Whether a unit may start is for the keeper to say. Here is what holds for all of them: no gate opens under a
grant before the lease is fresh, its fuse burns, and the log has this node's annotation. Nor while
this node's stop is on its way into the log: a later start has to ask, or that stop would undo it.

Turns of this node's units that must not start at the same time as others (Serialize=).

A start that is otherwise free to begin asks the log first; the turn is given back when its job has ended.
"""

from synod.base.ids import Epoch, UnitName
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.protocol.effects import RemoveGrant, WriteGrant
from synod.model.commands import Desired, StartLock
from synod.model.grants import is_start_lock_of, start_lock_holder
from synod.model.rows import Grant
from synod.model.state import Change


class Gates:
    """Opens and closes; which ones are open is in ``NodeView.open_gates``."""

    def __init__(self, view: NodeView, proposals: Proposals, found_open: dict[UnitName, Epoch]) -> None:
        self._view = view
        self._proposals = proposals
        self._open = dict(found_open)
        view.share_open_gates(self._open)
        self._sources: dict[UnitName, str] = {}
        """What the open gates say of the node from which a unit comes: a later start must not look there."""

    def set(self, unit: UnitName, grant: Grant, *, is_open: bool) -> None:
        """Open a gate if that is safe, else close it; one that is as it should be is not touched."""
        if is_open and grant.epoch != EPOCH_NONE:
            is_open = self._view.may_open and (unit in self._open or self._view.is_spec_committed(unit))
            is_open = is_open and self._proposals.proposed_state(unit) is not Desired.STOPPED
        if not is_open:
            self.close(unit)
            return
        source = self._view.row(unit).source_of(grant)
        if self._open.get(unit) != grant.epoch or self._sources.get(unit, "") != source:
            self._open[unit], self._sources[unit] = grant.epoch, source
            self._view.outbox.put(
                WriteGrant(unit=unit, instance=grant.instance, epoch=grant.epoch, source=source)
            )

    def close(self, unit: UnitName) -> None:
        """Close a gate, and mark its unit as stale.

        A start that has passed the gate shows in every later reading of the unit, because PID 1 checks the
        conditions and changes the unit's state in one step.
        """
        self._sources.pop(unit, None)
        if self._open.pop(unit, None) is not None:
            self._view.outbox.put(RemoveGrant(unit=unit))
            self._view.jobs.invalidate(unit)


class StartLocks:
    """Takes turns and gives them back."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._asking: dict[UnitName, Epoch] = {}

    def is_free(self, unit: UnitName, grant: Grant) -> bool:
        """Whether a unit may start now as far as others are concerned; else ask for its turn."""
        state = self._view.state
        if unit not in state.edges.serialized:
            return True
        if self.has(unit, grant):
            return unit not in self._asking  # else it is being given back
        if start_lock_holder(state.rows, state.edges, unit) is None:
            self._say(unit, grant, is_over=False)
        return False

    def has(self, unit: UnitName, grant: Grant) -> bool:
        """Whether it is a unit's turn to start."""
        return is_start_lock_of(self._view.row(unit), grant)

    def end(self, unit: UnitName, grant: Grant) -> None:
        """Let others start: the unit is up, or cannot start any more."""
        self._say(unit, grant, is_over=True)

    def _say(self, unit: UnitName, grant: Grant, *, is_over: bool) -> None:
        if self._asking.get(unit) == grant.epoch:
            return
        self._asking[unit] = grant.epoch

        def settled(_: Change | None) -> None:
            self._asking.pop(unit, None)
            self._view.outbox.enqueue([unit])

        turn = StartLock(unit=unit, node=self._view.me, epoch=grant.epoch, is_over=is_over)
        self._proposals.put(turn, settled)
