# SPDX-License-Identifier: LGPL-2.1-or-later
"""The rules L1 to L3, and their time limits."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from simtest.core.violation import ViolationError
from simtest.judge.scene import Scene, Verdict
from simtest.world import CheckedWorld
from synod.api.problems import Problem, worst
from synod.base.health import Health
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC

RECOVERY_USEC: Final = 70 * USEC_PER_SEC
"""The longest pause between two attempts is a minute; the rest is for the start."""
HEALTH_USEC: Final = 100 * USEC_PER_SEC
"""A unit's time to start is at most DependencyTimeoutSec=, and the nodes need a moment to agree."""
CLIENTS_MAX: Final = 7
"""The number of nodes that are asked for the health: all of a fuzz run, and a sample of a large cluster."""


@dataclass(frozen=True, slots=True)
class _Health:
    """The health that some nodes must report, and the reason."""

    nodes: list[NodeName]
    is_critical: bool
    reason: str

    @property
    def key(self) -> str:
        """Identifies the demand. A node that has just returned makes it a new one."""
        return f"{self.reason} {self.nodes}"


class Judge:
    """Compares the machines with the requests whenever it is called, and measures how long they differ."""

    def __init__(self, world: CheckedWorld, *, is_attended: bool = False) -> None:
        """With ``is_attended``, an operator ends every drain and every pause as soon as it shows."""
        self._world = world
        self._is_attended = is_attended
        self._since: dict[str, int] = {}
        """Since when each demand has stood without a break."""
        self._failing_stops = 0

    def scene(self) -> Scene:
        """Look at the machines."""
        return Scene(self._world, is_attended=self._is_attended)

    def complaints(self, scene: Scene) -> list[str]:
        """List the demands that are not met yet. Raises ViolationError for one whose time has passed."""
        now, found = self._world.clock.now, list(_of_units(scene))
        healths = list(_of_health(scene))
        before, self._failing_stops = self._failing_stops, scene.failing_stops()
        if self._failing_stops < before:
            # An injected failure of a stop job is a new fault, so the time limit of L2 begins again.
            self._since = {key: since for key, since in self._since.items() if not key.startswith("L2")}
        self._since = {key: self._since.get(key, now) for key in (*found, *(one.key for one in healths))}
        for text in found:
            if now - self._since[text] > RECOVERY_USEC:
                raise ViolationError(f"{text}, for {RECOVERY_USEC // USEC_PER_SEC} s")
        for health in healths:
            is_due = now - self._since[health.key] > HEALTH_USEC
            if (is_due or not found) and (text := self._wrong_health(health)):  # a query is expensive
                if is_due:
                    raise ViolationError(f"{text}, for {HEALTH_USEC // USEC_PER_SEC} s")
                found.append(text)
        return found

    def _wrong_health(self, demand: _Health) -> str:
        for name in demand.nodes[:CLIENTS_MAX]:
            problems: list[Problem] = self._world.problems(name)
            if (worst(problems) is Health.CRITICAL) != demand.is_critical:
                said = "; ".join(one.line for one in problems) or "OK"
                return f"L3 health: {name} reports '{said}' although {demand.reason}"
        return ""


def _of_units(scene: Scene) -> Iterator[str]:
    """Describe the violations of L1 and L2."""
    for unit, spec in scene.specs.items():
        running = scene.running[unit]
        for name in running if scene.is_movable(unit) else ():
            if scene.is_wanted(unit, None if spec.is_exclusive else name) is False:
                yield f"L2 stopped: {unit} runs on {name}, although it is not wanted"
            if scene.must_leave(unit, name):
                yield f"L2 stopped: {unit} runs on {name}, although that node fails its check"
        if not scene.is_wanted(unit) or scene.verdict(unit) is not Verdict.FREE:
            continue
        idle = [name for name in scene.places(unit) if name not in running]
        if scene.is_batch(unit):
            if not scene.has_run(unit):
                yield f"L1 down: the batch unit {unit} has not run, although it could"
        elif not spec.is_exclusive:
            yield from (f"L1 down: {unit} does not run on {name}, although it could" for name in idle)
        elif idle and len(running) < (spec.instances or 0):
            yield f"L1 down: {unit} has {len(running)} of {spec.instances} instances, and a free node"


def _is_outage(scene: Scene, unit: UnitName) -> bool:
    is_down = not scene.runs_anywhere(unit) and not scene.may_be_batch(unit)
    return is_down and bool(scene.is_wanted(unit)) and not scene.may_be_held(unit)


def _is_in_order(scene: Scene, unit: UnitName) -> bool:
    """Whether a unit is certainly as the administrator wants it."""
    running, instances = scene.running[unit], scene.specs[unit].instances
    if scene.is_wanted(unit) is False:
        return not running
    if scene.is_batch(unit):
        is_done = scene.has_run(unit) and not scene.is_outcome_unknown(unit)
        return is_done and scene.verdict(unit) is Verdict.FREE
    if not running:
        return scene.verdict(unit) is Verdict.HELD and not scene.has_opted_out(unit)
    return len(running) >= (instances or len(scene.places(unit)))


def _of_health(scene: Scene) -> Iterator[_Health]:
    """Yield the demands of L3."""
    lonely = [name for name in scene.cut_off if scene.answers(name) and len(scene.present) > 1]
    yield from (_Health([name], is_critical=True, reason=f"{name} has no quorum") for name in lonely)
    for unit in scene.specs:
        if _is_outage(scene, unit):
            yield _Health(scene.present, is_critical=True, reason=f"{unit} is wanted and runs nowhere")
    if scene.is_able and not scene.unstopped and all(_is_in_order(scene, unit) for unit in scene.specs):
        yield _Health(scene.present, is_critical=False, reason="all wanted units run")


def decided(scene: Scene) -> dict[UnitName, bool]:
    """Return the wanted units that L1 decides, each with whether it has to run.

    A unit that runs counts only if the judge would object to its absence.
    """
    verdicts = {unit: scene.verdict(unit) for unit in scene.specs if scene.is_wanted(unit)}
    return {unit: one is Verdict.FREE for unit, one in verdicts.items() if one is not Verdict.UNDECIDED}
