# SPDX-License-Identifier: LGPL-2.1-or-later
"""What users may have meant by their stops, until the log has it (docs/safety.md, 6.1 and 6.4).

A stop of a running unit calls the agent. Any other stop leaves only a *sign*, which a job of the cluster or
a shutdown can leave too. So the detectors only record a suspicion. This module reads the unit again, asks
for the cause of the stop, and then proposes the stop request.

Invariant: the life cycle neither starts a unit that has an intent, nor judges its end.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import NO_HOLD, SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.stop_cause import StopCause, StopCauses
from synod.engine.units.life_cycle import LifeCycle
from synod.model.commands import Desired, SetDesired
from synod.model.rows import Row
from synod.model.saved_state import SavedHold
from synod.model.state import Change
from synod.model.unit_state import hold_of, pending_of

LOCAL_STOP_USEC: Final = Usec(86400 * USEC_PER_SEC)
"""How long the request is retried for a stop that has been carried out on this node only."""


class Sign(Enum):
    """The reason to suspect a stop."""

    BEGUN_JOB = auto()
    """A start or restart that had begun was canceled (restart.py)."""
    PENDING_TARGET = auto()
    """The pending target has stopped (stop_inactive.py)."""
    WAITING_JOB = auto()
    """A user's start waits at the gate, and may be canceled there (cancel.py)."""
    PASSED_JOB = auto()
    """A start was dropped after it had passed the gate (cancel.py)."""
    SAVED_GATE = auto()
    """A start waited at the gate when the last agent ended (resume.py)."""


Verdict = Callable[[StopCause], bool | None]
"""Gets the cause that the new read shows. Returns whether a user has stopped the unit, or None to wait."""


@dataclass(frozen=True, slots=True)
class _Check:
    revision: int
    verdict: Verdict
    done: Callable[[], None]


@dataclass(slots=True)
class _Intent:
    signs: dict[Sign, _Check | None] = field(default_factory=dict)
    """The suspicions. One without a check is followed by its detector."""
    proposals: int = 0
    """The stop requests that are not settled yet."""


def is_unplaced(row: Row) -> bool:
    """Whether a unit should run on a node that the cluster chooses, and has none or only one for a retry.

    A pre-existing instance needs no grant. The stop of a surplus one must not stop the others.
    """
    if row.is_per_node:
        return row.is_wanted and row.is_floating and not row.running_on
    return row.is_wanted and not row.found and (not row.grants or is_retried(row))


def is_retried(row: Row) -> bool:
    """Whether a unit is not up, and its failures have ruled out a node."""
    counts = row.fail_counts.items()
    return any(one.retries or row.is_given_up_on(node) for node, one in counts) and not row.is_seen_up


class Intents:
    """The stops that are suspected or proposed."""

    def __init__(
        self, view: NodeView, life: LifeCycle, causes: StopCauses, proposals: Proposals, saved: SavedStates
    ) -> None:
        self._view = view
        self._life = life
        self._causes = causes
        self._proposals = proposals
        self._saved = saved
        self._intents: Final[dict[UnitName, _Intent]] = {}
        view.share_intents(self._may_be_stopped)
        self._committed = dict.fromkeys(saved.committed_holds)
        """The units whose hold is still stopping, and whose stop request is committed.

        If such a hold calls again, as after a restart of the agent, a second entry could undo a later start.
        """

    def _may_be_stopped(self, unit: UnitName) -> bool:
        intent = self._intents.get(unit)
        if intent is None:
            return False
        if intent.proposals and self._proposals.proposed_state(unit) is not Desired.STARTED:
            return True
        # Only the log could clear most suspicions, and such a unit must start without it.
        return Sign.BEGUN_JOB in intent.signs if unit in self._view.independent else bool(intent.signs)

    def has(self, unit: UnitName, sign: Sign) -> bool:
        """Whether a stop is suspected for this reason."""
        return unit in self._intents and sign in self._intents[unit].signs

    def is_proposed(self, unit: UnitName) -> bool:
        """Whether a user's stop request is on its way to the log."""
        return unit in self._intents and self._intents[unit].proposals > 0

    def is_committed(self, unit: UnitName) -> bool:
        """Whether the log has the request for the stop for which the unit's hold waits."""
        return unit in self._committed

    def suspect(self, unit: UnitName, sign: Sign) -> None:
        """Keep a unit from being started until dismiss()."""
        self._intents.setdefault(unit, _Intent()).signs[sign] = None

    def check(
        self,
        unit: UnitName,
        sign: Sign,
        revision: int,
        verdict: Verdict,
        done: Callable[[], None] | None = None,
    ) -> None:
        """Like suspect(), but read the unit again, and propose its stop if ``verdict`` confirms the sign."""
        self._intents.setdefault(unit, _Intent()).signs[sign] = _Check(revision, verdict, done or _nothing)
        self._causes.recheck(_read_for(unit, sign))

    def dismiss(self, unit: UnitName, sign: Sign) -> None:
        """Drop a suspicion, if there is one."""
        if self.has(unit, sign):
            del self._intents[unit].signs[sign]
            self._release(unit)

    def _release(self, unit: UnitName) -> None:
        intent = self._intents[unit]
        if not (intent.signs or intent.proposals):
            del self._intents[unit]
            if self._view.observed(unit).is_gone:
                self._view.outbox.enqueue([unit])

    def reconcile(self) -> None:
        """Decide the suspicions whose units have been read again."""
        self._view.defects.each(self, self._decide, list(self._intents))
        self._view.defects.each(self, self._forget_hold, list(self._committed))

    def _decide(self, unit: UnitName) -> None:
        for sign, check in list(self._intents.get(unit, _Intent()).signs.items()):
            cause = None if check is None else self._causes.rechecked(_read_for(unit, sign))
            if check is None or cause is None or (is_meant := check.verdict(cause)) is None:
                continue
            if is_meant and not self.is_proposed(unit):
                self.propose(unit, check.revision, check.done)
            else:
                check.done()
            self.dismiss(unit, sign)

    def _forget_hold(self, unit: UnitName) -> None:
        if self._has_hold_stopped(unit):
            del self._committed[unit]
            self._saved.save(unit, NO_HOLD)

    def _has_hold_stopped(self, unit: UnitName) -> bool:
        seen = self._view.observed(hold_of(unit))
        return self._view.are_units_read and seen.active != "deactivating" and not seen.is_unclear

    def may_request_stop(self, unit: UnitName) -> bool:
        """Whether a user's stop here changes the desired state: the unit is or was here, or is nowhere."""
        row, me = self._view.row(unit), self._view.me
        has_ended_here = not row.grants and row.failure is not None and row.failure.node == me
        is_here = row.grant_on(me) is not None or has_ended_here or unit in self._view.claimed
        is_nowhere = is_unplaced(row) or (row.is_floating and all(node == me for node in row.running_on))
        return row.desired is not Desired.STOPPED and (is_here or is_nowhere)

    def propose(self, unit: UnitName, revision: int, done: Callable[[], None] | None = None) -> None:
        """Propose a user's stop until the log is available. It is refused after a newer request."""
        view, intent = self._view, self._intents.setdefault(unit, _Intent())

        def settled(change: Change | None) -> None:
            if not self._has_hold_stopped(unit):
                self._committed[unit] = None
                self._saved.save(unit, SavedHold(is_committed=True))
            is_over = not view.observed(hold_of(unit)).job
            (done or _nothing)()
            if change is None or (change.refusal and (is_over or view.row(unit).is_wanted)):
                why = change.refusal if change is not None else "it was not committed in time"
                text = f"The stop of '{unit}' was dropped: {why}."
                view.outbox.report(MessageId.REQUEST_DROPPED, PRIORITY_WARNING, text, unit)
            intent.proposals -= 1
            self._release(unit)
            self._life.reset(unit)  # even if it was committed: a later start may be applied in the same step

        intent.proposals += 1
        request = SetDesired(unit=unit, desired=Desired.STOPPED, node=view.me, revision=revision)
        self._proposals.put(request, settled, timeout_usec=LOCAL_STOP_USEC)


def _read_for(unit: UnitName, sign: Sign) -> UnitName:
    return pending_of(unit) if sign is Sign.PENDING_TARGET else unit


def _nothing() -> None:
    pass
