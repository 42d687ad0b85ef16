# SPDX-License-Identifier: LGPL-2.1-or-later
"""Why PID 1 stops a unit that no request has named (docs/safety.md, 6.4)."""

from dataclasses import dataclass
from enum import Enum, auto

from synod.base.ids import UnitName
from synod.early.unit_names import unescape


class OriginKind(Enum):
    """What has happened to the unit at which a stop began."""

    STOPPED = auto()
    """It has got a stop or restart job."""
    ENDED = auto()
    """It has ended without a job, or is a device that has disappeared, and another unit is bound to it."""
    CONFLICTING = auto()
    """It has got a start job, and conflicts with another unit."""
    ISOLATED = auto()
    """It is the target of "systemctl isolate"."""
    UNNEEDED = auto()
    """It is the stopped unit itself, which has StopWhenUnneeded= in [Unit]."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StopOrigin:
    """The source of a unit's stop job."""

    kind: OriginKind
    source: UnitName
    through: tuple[UnitName, ...] = ()
    """The units that have passed the stop on, beginning with the nearest."""
    job: int = 0
    """PID 1's id of the stopped unit's job; 0 if it is not known."""

    @property
    def stopped(self) -> tuple[UnitName, ...]:
        """The units that stop or have ended, and have taken the unit with them; the nearest first."""
        is_down = self.kind in (OriginKind.STOPPED, OriginKind.ENDED)
        return (*self.through, self.source) if is_down else self.through

    @property
    def busy(self) -> tuple[UnitName, ...]:
        """The units whose jobs a start of the stopped unit could cancel."""
        return (*self.through, self.source) if self.kind is OriginKind.CONFLICTING else self.stopped

    def describe(self, node: str) -> str:
        """Return the reason for the loss of the stopped unit on a node, as a clause."""
        match self.kind:
            case OriginKind.ENDED if self.source.endswith(".device"):
                path = unescape(self.source.removesuffix(".device"))
                return f"its device /{path} has disappeared from {node}"
            case OriginKind.ENDED:
                return f"systemd stopped it after {self.source} had ended"
            case OriginKind.STOPPED:
                return f"systemd stopped it together with {self.source}"
            case OriginKind.CONFLICTING:
                return f"systemd stopped it to start {self.source} (Conflicts=)"
            case OriginKind.ISOLATED:
                return f"systemd stopped it to isolate {self.source}"
            case OriginKind.UNNEEDED:
                return "systemd stopped it because no unit needs it (StopWhenUnneeded= in [Unit])"
