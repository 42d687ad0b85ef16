# SPDX-License-Identifier: LGPL-2.1-or-later
"""Injects a power loss or a crash, in the same way for both systems, and measures the recovery.

Recovery is polled cheaply. The times come from the journals and the client's replies afterwards, so polling
does not affect them.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from bench.failover.system import APP, DB, System
from harness.cluster import NODES, clock
from harness.witness import outside, silence
from harness.witness.copies import Event, Step
from synod.base.errors import SynodError

RECOVERY_SEC: Final = 60.0
_REPLY_USEC: Final = 100_000
"""A client that got a reply this recently is being served."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outage:
    """What a power loss cost, in seconds."""

    pair: float
    """Until app, the second of the two, was active elsewhere."""
    address: float
    """The longest time that the client outside went without a reply."""
    led: bool
    """Whether the node that died was the one that decides for the others."""


def lose_power(system: System, replies: Path) -> Outage:
    """Cut the power of the node that has the pair, and wait until it is active elsewhere."""
    system.settle()
    system.cluster.wait(lambda: is_served(replies), "the client is served", timeout=RECOVERY_SEC)
    victim, leader = system.holder(), system.leader()
    begin = clock()
    system.cluster.cut_power(victim)
    others = [node for node in NODES if node != victim]
    system.cluster.wait(
        lambda: any(system.invocation(node, APP) for node in others),
        "app starts elsewhere",
        timeout=RECOVERY_SEC,
    )
    system.cluster.wait(
        lambda: system.holder() in others and is_served(replies),
        "the pair is active elsewhere, and the client is served",
        timeout=RECOVERY_SEC,
    )
    gap = silence.longest(read_replies(replies), begin)
    if gap is None:
        raise SynodError(f"{system.name}: the client got no reply before the power loss")
    outage = Outage(pair=_active_after(system, APP, begin), address=gap.seconds, led=victim == leader)
    system.cluster.lab.boot(victim)
    return outage


def kill_process(system: System, phases: list[float], interval: float, timer_phase: float) -> float:
    """Kill db's main process; return the seconds until db was active again.

    A system that looks every ``interval`` seconds finds out after that time at most, so it matters when the
    kill comes: at one of the ``phases``, seconds since db's start modulo the interval. The next one is used
    up; without any the kill comes at once. ``timer_phase`` is that of ``System.kill_main_process``.
    """
    system.settle()
    if phases:
        started = max(event.usec for event in _events(system, DB) if event.step is Step.ACTIVE)
        now = clock()
        phase, delay = next_phase(phases, (now - started) / 1e6, interval)
        phases.remove(phase)
        due = now + int(delay * 1e6)
        system.cluster.wait(lambda: clock() >= due, "the moment to kill db", timeout=2 * interval)
    holder = system.holder()
    before = system.invocation(holder, DB)
    begin = system.kill_main_process(holder, DB, timer_phase)
    system.cluster.wait(
        lambda: any(system.invocation(node, DB) not in ("", before) for node in NODES),
        "db starts again",
        timeout=RECOVERY_SEC,
    )
    system.cluster.wait(lambda: bool(system.holder()), "the pair is active again", timeout=RECOVERY_SEC)
    return _active_after(system, DB, begin)


def kill_alone(system: System, node: str, unit: str, timer_phase: float) -> float:
    """Kill the main process of a unit that no cluster has to do with; otherwise as ``kill_process``."""
    before = system.invocation(node, unit)
    begin = system.kill_main_process(node, unit, timer_phase)
    system.cluster.wait(
        lambda: system.invocation(node, unit) not in ("", before) and system.are_active(node, unit),
        f"{unit} is active again",
        timeout=RECOVERY_SEC,
    )
    return _active_after(system, unit, begin)


def last_start(system: System, unit: str) -> float:
    """Return the seconds that a unit's latest start took, from PID 1's "Starting" to its "Started"."""
    last = {event.step: event.usec for event in _events(system, unit)}
    if not 0 < last.get(Step.STARTING, 0) < last.get(Step.ACTIVE, 0):
        raise SynodError(f"{system.name}: no journal says how long {unit} took to start")
    return (last[Step.ACTIVE] - last[Step.STARTING]) / 1e6


def next_phase(phases: Sequence[float], elapsed: float, interval: float) -> tuple[float, float]:
    """Return which phase comes next, ``elapsed`` seconds after a cycle began, and in how many seconds."""
    delay, phase = min(((phase - elapsed) % interval, phase) for phase in phases)
    return phase, delay


def read_replies(path: Path) -> list[int]:
    """Read when the client got a reply."""
    return [int(line) for line in outside.lines(path)]


def _events(system: System, unit: str) -> list[Event]:
    return system.cluster.events((unit,), system.begin)


def is_served(replies: Path) -> bool:
    """Return whether the client has just got a reply."""
    return clock() - max(read_replies(replies)[-1:], default=0) < _REPLY_USEC


def _active_after(system: System, unit: str, begin: int) -> float:
    """Return the seconds from a moment to the first time that a unit was active after it."""
    found = [
        event.usec for event in _events(system, unit) if event.step is Step.ACTIVE and event.usec > begin
    ]
    if not found:
        raise SynodError(f"{system.name}: no journal says when {unit} was active again")
    return (min(found) - begin) / 1e6
