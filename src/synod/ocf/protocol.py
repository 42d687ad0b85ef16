# SPDX-License-Identifier: LGPL-2.1-or-later
"""The exit codes of resource agents, and the events and effects of machine.py."""

from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from synod.base.ocf import Notification, Report, View
from synod.base.usec import Usec

SUCCESS: Final = 0
GENERIC_ERROR: Final = 1
NOT_INSTALLED: Final = 5
NOT_CONFIGURED: Final = 6
NOT_RUNNING: Final = 7
PROMOTED: Final = 8
FAILED_PROMOTED: Final = 9
DEGRADED: Final = 190
DEGRADED_PROMOTED: Final = 191
REFUSALS: Final = range(2, NOT_RUNNING)
"""The exit codes of a resource agent that cannot work with these parameters, or on this node."""
MEANINGS: Final = {
    0: "running",
    1: "error",
    2: "invalid parameter",
    3: "not implemented",
    4: "insufficient privileges",
    5: "not installed",
    6: "not configured",
    7: "not running",
    8: "promoted",
    9: "promoted and failed",
    190: "degraded",
    191: "promoted and degraded",
}


class Request(Enum):
    """The events without data. The first is START, ADOPT, RESUME or STOP; TICK is due at the deadline."""

    START = auto()
    ADOPT = auto()
    """Take over a running resource. If the probe does not find it healthy, exit without another action."""
    RESUME = auto()
    """Go on with a resource without peers, after another machine has reached READY."""
    STOP = auto()
    RELOAD = auto()
    PROMOTE = auto()
    DEMOTE = auto()
    TICK = auto()


@dataclass(frozen=True)
class Finished:
    """The action has ended with an exit code, or with a negated signal number. None is a timeout."""

    code: int | None
    reason: str = ""


@dataclass(frozen=True)
class Run:
    """Begin an action, and answer with Finished. A monitor with the interval 0 is a probe."""

    action: str
    timeout_usec: Usec
    interval_usec: int = 0
    notification: Notification | None = None
    meta: tuple[tuple[str, str], ...] = ()
    """Further meta attributes. Meta= overrides them."""
    is_ending: bool = False
    """Whether the action belongs to a demotion or a stop, and must therefore not wait for a quorum."""


class PlainEffect(Enum):
    """The effects without data."""

    KILL = auto()
    """Kill the running action. No Finished follows."""
    READY = auto()


@dataclass(frozen=True)
class Status:
    """Log a line, and show it in ``systemctl status`` if it is lasting."""

    text: str
    is_problem: bool = False
    is_lasting: bool = True


@dataclass(frozen=True)
class Unhealthy:
    """A periodic monitor has failed. Whoever manages the unit decides whether STOP follows."""

    problem: str


@dataclass(frozen=True)
class Reply:
    """The answer to all open requests of one kind; ``problem`` is empty after a success."""

    request: Request
    problem: str


@dataclass(frozen=True)
class Exit:
    """The last effect. ``status`` is from 0 to 7."""

    status: int
    is_stopped: bool


@dataclass(frozen=True, kw_only=True)
class Rest:
    """A first event: continue with a healthy instance that version 0.2.0 has left to its stub."""

    report: Report
    view: View | None
    """None outside of a cluster."""
    code: int
    """The exit code of the last monitor."""
    result: Finished | None
    """The end of a later monitor, if that had another code."""


Event = Request | Finished | View | Rest
Effect = Run | PlainEffect | Status | Unhealthy | Reply | Report | Exit
