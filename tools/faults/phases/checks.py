# SPDX-License-Identifier: LGPL-2.1-or-later
"""The outcome of a phase under a fault, and the checks on it. Pure."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from faults.phases.cells import (
    ALL,
    BOUND,
    DB,
    LOSS_SEC,
    RUNNING,
    START_SEC,
    STOPPING,
    WEB,
    Expected,
    Fault,
    Phase,
    expected,
)

DOWN: Final = "down"
STARTING: Final = "starting"
UP: Final = "up"
STOPPING_NOW: Final = "stopping"


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Step:
    """A unit's change of state."""

    when: float
    role: str
    state: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """What became of a command."""

    node: str
    status: int | None
    """None: there was no answer."""
    took_sec: float
    """Since the fault, or since it was typed if that was later."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """All that was seen of a phase."""

    answers: tuple[Answer, ...]
    meanwhile: tuple[str, ...]
    """What ran while the fault lasted."""
    after: tuple[str, ...]
    """What ran when everything was repaired."""
    restarted: tuple[str, ...]
    """What ran before, meanwhile and afterwards, and not all the time."""
    stopped: tuple[str, ...]
    """The units whose desired state is stopped."""
    revived: tuple[str, ...]
    """What ran once db had been started again."""
    left: tuple[str, ...]
    """Jobs and waiters that are there although nothing is to be done."""
    injected_at: float
    """When the fault came, on the clock of the steps."""
    steps: tuple[Step, ...]


def complaints(phase: Phase, fault: Fault, outcome: Outcome) -> list[str]:
    """Say what ought not to be."""
    wanted = expected(phase, fault)
    found = [text for answer in outcome.answers if (text := _complaint(phase, fault, wanted, answer))]
    if set(outcome.meanwhile) != set(wanted.runs):
        found.append(f"{_units(outcome.meanwhile)} ran meanwhile, not {_units(wanted.runs)}: {wanted.rule}")
    if set(outcome.after) != set(phase.after):
        found.append(f"{_units(outcome.after)} ran afterwards, not {_units(phase.after)}")
    if phase is RUNNING and outcome.restarted:
        found.append(f"{_units(outcome.restarted)} did not run all the time")
    if phase is RUNNING and BOUND not in wanted.runs:
        ends = [step.when for step in outcome.steps if step.role == BOUND and step.state != UP]
        if not ends or min(ends) > outcome.injected_at + LOSS_SEC:
            found.append(f"{BOUND} ran on for more than {LOSS_SEC:g} s without {DB}")
    stopped = (DB,) if phase is STOPPING else ()
    if outcome.stopped != stopped:
        found.append(f"{_units(outcome.stopped)} has the desired state stopped, not {_units(stopped)}")
    if set(outcome.revived) != set(ALL):
        found.append(f"{_units(outcome.revived)} ran once {DB} was started again, not {_units(ALL)}")
    found += [f"left behind: {text}" for text in outcome.left]
    return found + disorder(outcome.steps, is_up=phase.is_up, is_stop_ordered=wanted.is_stop_ordered)


def _complaint(phase: Phase, fault: Fault, wanted: Expected, answer: Answer) -> str:
    if answer.node == fault.powers_off:
        return ""
    limit = phase.takes_sec + wanted.within_sec
    if answer.status is None or answer.took_sec > limit:
        return f"{answer.node} had no answer within {limit:g} s"
    if wanted.is_refused not in (None, bool(answer.status)):
        return f"{answer.node} was answered {answer.status}: {wanted.rule}"
    return ""


def disorder(steps: Iterable[Step], *, is_up: bool, is_stop_ordered: bool = True) -> list[str]:
    """Say where a dependent began without its provider, or was there when that began to stop."""
    found = []
    states = dict.fromkeys((DB, WEB, BOUND), UP if is_up else DOWN)
    for step in sorted(steps):
        is_beginning = states.get(step.role) == DOWN and step.state in (STARTING, UP)
        if step.role in (WEB, BOUND) and is_beginning and states[DB] != UP:
            found.append(f"{step.role} started while {DB} was {states[DB]}")
        early = [role for role in (WEB, BOUND) if states[role] != DOWN]
        if is_stop_ordered and step.role == DB and step.state == STOPPING_NOW and early:
            found.append(f"{DB} stopped before {_units(early)}")
        states[step.role] = step.state
    return found


def stall_sec(steps: Iterable[Step]) -> float:
    """Say how much longer than its own time db took to start: so long its node hardly ran."""
    found, since = 0.0, None
    for step in sorted(step for step in steps if step.role == DB):
        if step.state == UP and since is not None:
            found = max(found, step.when - since - START_SEC)
        since = step.when if step.state == STARTING else None
    return found


def _units(roles: Iterable[str]) -> str:
    return ", ".join(sorted(roles)) or "nothing"
