# SPDX-License-Identifier: LGPL-2.1-or-later
"""The recording of a demo: filled in while it runs, and drawn as a timeline afterwards.

Times are microseconds of CLOCK_REALTIME, which all nodes share, so times of different nodes are comparable.
"""

from dataclasses import dataclass, field
from enum import Enum

from harness.witness.silence import Silence

OUTSIDE = "outside"


class Step(Enum):
    """What systemd wrote about a unit."""

    STARTING = "starting"
    STARTED = "started"
    STOPPING = "stopping"
    STOPPED = "stopped"
    FAILED = "failed"
    REFUSED = "not started: a dependency failed"
    """A start job that ended before it could touch the unit."""
    SKIPPED = "skipped: not placed on this node"
    """A start job that ended well without starting the unit: its conditions do not hold on the node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Moment:
    """One line of systemd in the journal of a node."""

    usec: int
    node: str
    unit: str
    step: Step


class Change(Enum):
    """A new state of a node."""

    POWER_LOST = "loses power"
    POWER_BACK = "has power again"
    OFF = "is off"
    LOST = "is declared lost"
    """So the cluster's leader says."""
    FENCED = "is fenced"
    """It is proved that nothing runs there any more."""
    ONLINE = "is online"
    """All nodes say so."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Mark:
    """A change of a node's state."""

    usec: int
    node: str
    change: Change
    reason: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Command:
    """What was typed on a node, and what came of it."""

    node: str
    text: str
    begin: int
    end: int
    status: int
    stdout: str = ""
    stderr: str = ""

    @property
    def seconds(self) -> float:
        """How long it took."""
        return (self.end - self.begin) / 1e6


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """One request of the client outside."""

    usec: int
    end: int
    """When the answer was there, or the client gave up."""
    is_answered: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """That one thing came before another: the evidence for an order."""

    first: Moment | Mark
    then: Moment | Mark
    text: str

    @property
    def usec(self) -> int:
        """Negative when the order was the other one."""
        return self.then.usec - self.first.usec


@dataclass(slots=True, kw_only=True)
class Scenario:
    """One scenario, with its commands and the results of its checks."""

    number: int
    title: str
    begin: int
    end: int = 0
    commands: list[Command] = field(default_factory=list)
    kept: list[str] = field(default_factory=list)
    broken: list[str] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class Recording:
    """The whole demo."""

    nodes: tuple[str, ...]
    subtitle: str
    labels: dict[str, str]
    """Unit -> what it is called in the picture."""
    scenarios: list[Scenario] = field(default_factory=list)
    moments: list[Moment] = field(default_factory=list)
    marks: list[Mark] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)
    silences: list[Silence] = field(default_factory=list)
    """How long the client outside went without an answer when a node had lost its power."""
