# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compares what a trial has seen with the table of synod-quorum(7). Pure."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final, NamedTuple

from synod.engine.status.pairs import Fault, Outcome, Setup

NODES: Final = ("node1", "node2")
WITNESS: Final = "node3"
TOLERATED_SEC: Final = 2
"""A fault of the network that is no longer than this has no effect in any row (synod.conf(5), LeaseSec=)."""
CERTAIN_SEC: Final = 30
"""One that lasts this long has the outcome of the table. In between, it may have it or not."""

_OF_ONE_NODE: Final = (Fault.POWER, Fault.LINK, Fault.REBOOT)


class Change(Enum):
    """The process of the unit, compared with an earlier one."""

    SAME = "kept running"
    RESTARTED = "was restarted"
    MOVED = "moved"
    DOWN = "was down"


_RUNS: Final = (Change.SAME, Change.RESTARTED, Change.MOVED)
_STARTED: Final = (Change.RESTARTED, Change.MOVED)
_DURING: Final = {
    Outcome.KEEP: (Change.SAME,),
    Outcome.FENCE: (Change.SAME,),
    Outcome.MOVE: (Change.MOVED,),
    Outcome.MANUAL: (Change.DOWN,),
    Outcome.STOP: (Change.DOWN,),
    Outcome.WAIT: (Change.DOWN,),
    Outcome.START: _STARTED,
}
"""What each outcome looks like at the end of the fault."""


class Step(NamedTuple):
    """A trial that is to be played."""

    fault: Fault
    active: str
    """The node that runs the unit before the fault."""
    victim: str
    """The node that has the fault, or boots late. A split and an outage have none, and ignore it."""
    seconds: int = CERTAIN_SEC
    """The duration of a fault of the network."""

    @property
    def idle(self) -> str:
        """The node that does not run the unit before the fault."""
        return other(self.active)

    def __str__(self) -> str:
        span = f" {self.seconds} s" if self.fault in (Fault.LINK, Fault.OUTAGE) else ""
        role = "active" if self.victim == self.active else "idle"
        has_victim = self.fault not in (Fault.SPLIT, Fault.OUTAGE)
        where = f"{role} {self.victim}" if has_victim else f"unit on {self.active}"
        return f"{self.fault.name.lower()}{span}, {where}"


@dataclass(slots=True, kw_only=True)
class Trial:
    """What was seen on the machines. A step that the trial has not reached is None."""

    setup: Setup
    step: Step
    during: Change | None = None
    """At the end of the fault."""
    confirmed: Change | None = None
    """After ``confirm-off``, which the trial runs only if the unit is down after a power loss."""
    crashed: Change | None = None
    """After the trial has killed the unit's process, while the other node was still missing."""
    after: Change | None = None
    """From the end of the fault until all nodes have been back for a while."""
    cut: set[str] = field(default_factory=set)
    """The machines that the trial itself has left without power."""
    ended: set[str] = field(default_factory=set)
    """The machines that anything else has switched off or reset."""
    overlaps: int = 0
    error: str = ""

    @property
    def is_both_off(self) -> bool:
        """Whether the cluster has ended the last of its two machines, even if they booted again."""
        return bool(self.ended.intersection(NODES)) and self.ended | self.cut >= set(NODES)


def other(node: str) -> str:
    """Return the other of the two nodes."""
    return NODES[1 - NODES.index(node)]


def expected(setup: Setup, step: Step) -> Outcome:
    """Return the outcome that the manual promises."""
    is_idle = step.fault in _OF_ONE_NODE and step.victim != step.active
    return Outcome.KEEP if is_idle or step.seconds <= TOLERATED_SEC else setup.outcomes[step.fault]


def differences(trial: Trial) -> list[str]:
    """Return how a trial differs from the table; empty if it does not."""
    outcome = expected(trial.setup, trial.step)
    is_open = trial.step.seconds < CERTAIN_SEC and outcome is not Outcome.KEEP
    stays_up = trial.during is not Change.DOWN or trial.confirmed is not None
    checks = (
        ("during the fault", trial.during, tuple(Change) if is_open else _DURING[outcome]),
        ("after confirm-off", trial.confirmed, (Change.MOVED,)),
        ("after a crash", trial.crashed, (Change.RESTARTED,)),
        ("after the fault", trial.after, _RUNS if is_open else (Change.SAME,) if stays_up else _STARTED),
    )
    found = [f"the unit {seen.value} {when}" for when, seen, right in checks if seen and seen not in right]
    must, may = _fenced(trial.setup, trial.step, outcome)
    found += [f"{node} was switched off or reset" for node in sorted(trial.ended - may)]
    found += [f"{node} was not fenced" for node in sorted(must - trial.ended)]
    return [*found, trial.error] if trial.error else found


def _fenced(setup: Setup, step: Step, outcome: Outcome) -> tuple[set[str], set[str]]:
    """Return the running machines that must be ended, and those that may be."""
    if outcome is Outcome.FENCE:
        return {step.idle} if step.seconds >= CERTAIN_SEC else set(), {step.idle}
    has_devices = Outcome.FENCE in setup.outcomes.values()
    is_unplugged = step.fault is Fault.LINK and step.seconds > TOLERATED_SEC
    return set(), {step.victim} if has_devices and is_unplugged else set()


def problems(trial: Trial) -> list[str]:
    """Return all that is wrong with a trial."""
    return [
        *(["two copies ran at once"] if trial.overlaps else []),
        *(["both machines were off"] if trial.is_both_off else []),
        *differences(trial),
    ]


def figures(trials: Sequence[Trial]) -> dict[str, int]:
    """Return the figures of the last line."""
    return {
        "trials": len(trials),
        "overlaps": sum(trial.overlaps for trial in trials),
        "both_off": sum(trial.is_both_off for trial in trials),
        "unexpected": sum(bool(differences(trial)) for trial in trials),
    }
