# SPDX-License-Identifier: LGPL-2.1-or-later
"""One local client that waits for a start or a stop: what it asked, and what it was told so far."""

from dataclasses import dataclass, field

from synod.base.ids import UnitName
from synod.base.usec import NEVER, Usec
from synod.engine.protocol.requests import AwaitRequest, GateRequest, StartUnits, StopUnits


@dataclass(slots=True)
class PendingRequest:
    """A gate, an await, or synodctl with --wait."""

    client: int
    request: GateRequest | AwaitRequest | StartUnits | StopUnits
    asked_at: Usec
    deadline: Usec
    is_early: bool = False
    """Whether it has asked before this agent knew what the one before it had been asked."""
    is_committed: bool = False
    """Whether the wish is in the log: before that, an old failure is no verdict."""
    is_saying: bool = False
    """Whether a wish of its own is on its way into the log."""
    said: dict[UnitName, None] = field(default_factory=dict)
    """What it has wished for, and does not look at again: two wishes may undo each other."""
    is_optional: bool = False
    """Whether a start of the cluster's own has brought an await along that it can do without (Wants=)."""
    shown: str = ""
    """What it waits for."""
    told: str = ""
    """What it was told last of that."""
    tell_at: Usec = NEVER
    """When it may be told something else."""
    propose_at: Usec = NEVER
    """When its wish is said at the latest; never, if it was said or nobody needs it."""
    news_until: Usec = NEVER
    """Until when other nodes may report what this one has just told them of."""
    ended_at: Usec = NEVER
    """Since when all instances that it waits for are said to be down."""
    stalled_at: Usec = NEVER
    """The same of a provider, however far down."""
    revision: int = 0
    """The entry of its own wish, if it needed one."""
    overrules: int = 0
    """The entry of the last word before somebody's start of one instance, which needs no entry itself."""
    is_judged: bool = False
    """Whether there was a verdict, so that the next one can wait."""
    is_resting: bool = False
    """Whether nothing but news of its own unit, or the next verdict, can end its wait."""
    has_job: bool = False
    """Whether PID 1 has shown the start that a gate belongs to."""
    is_left: bool = False
    """Whether that start ends, or has ended, by nobody's word, which the next agent could not tell."""
    has_joined: bool = False
    """Whether a start of its unit was past the gate already: with that one it ends, well or not."""
    is_read: bool = False
    """Whether PID 1 has been asked if that start is really gone."""
    is_off: bool = False
    """Whether it is, and by somebody's word."""

    @property
    def unit(self) -> UnitName:
        """Return the unit that is waited for."""
        return self.request.unit
