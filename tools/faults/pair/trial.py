# SPDX-License-Identifier: LGPL-2.1-or-later
"""One trial: place the unit, inject a fault, look at the machines, repair, and look again.

A trial does the same in every row, and does not know what the table promises. It leaves the machines as
it found them, so that the next trial can use them. All times are seconds.
"""

from collections.abc import Callable, Hashable, Sequence
from itertools import combinations
from typing import Final, NamedTuple, Protocol

from faults.pair.verdict import NODES, Change, Step, Trial, other
from synod.base.errors import SynodError, TimedOutError
from synod.engine.status.pairs import Fault, Setup

OUTSIDE: Final = "outside"
"""The place of the fence devices on the network."""
HOLD_SEC: Final = 15
"""How long a node stays off: longer than the default lease."""
START_SEC: Final = 35
"""The further wait for a unit that is down. A takeover through a disk takes longest."""
LATE_SEC: Final = 4
"""The wait for late effects after all nodes are back."""
_REBOOTS_MAX: Final = 2


class Process(NamedTuple):
    """A process of the unit."""

    node: str
    run: Hashable


class Pair(Protocol):
    """Two machines with one exclusive unit, and whatever else their row has. Methods raise SynodError."""

    setup: Setup
    machines: Sequence[str]
    """The two nodes, and the witness if there is one."""

    def process(self) -> Process | None:
        """Return the newest process of the unit that is running."""

    def boot_of(self, machine: str) -> Hashable:
        """Return a value that changes with each boot; None while the machine is off."""

    def count_overlaps(self) -> int:
        """Return how often two processes have run at once since the last ``place``."""

    def wait(self, seconds: float, until: Callable[[], object] = lambda: False) -> None:
        """Let the time pass, but no longer than until a condition holds."""

    def place(self, node: str) -> None:
        """Move the unit to a node, and wait until it runs there."""

    def settle(self) -> None:
        """Wait until the cluster is complete again."""

    def cut_power(self, machine: str) -> None:
        """Cut the power."""

    def shut_down(self, node: str) -> None:
        """Shut a node down in order, and wait until it is off."""

    def power_on(self, machine: str) -> None:
        """Switch a machine on, unless it is on."""

    def cut(self, links: Sequence[tuple[str, str]]) -> None:
        """Drop the traffic on exactly these links, between machines or to OUTSIDE."""

    def crash(self, node: str) -> None:
        """Kill the process of the unit."""

    def confirm_off(self, node: str) -> None:
        """Run ``synodctl confirm-off`` for a node on the other node."""


def play(pair: Pair, step: Step) -> Trial:
    """Play a trial. A step that fails ends it, and is recorded as its error."""
    trial = Trial(setup=pair.setup, step=step)
    player = _Player(pair, trial)
    try:
        player.play()
    except SynodError as error:
        trial.error = str(error)
    player.note_ends()
    trial.overlaps = pair.count_overlaps()
    return trial


class _Player:
    def __init__(self, pair: Pair, trial: Trial) -> None:
        self._pair, self._trial, self._step = pair, trial, trial.step
        self._boots = {machine: pair.boot_of(machine) for machine in pair.machines}
        """The machines that should be running."""
        self._last: Process | None = None

    def play(self) -> None:
        pair, trial, step = self._pair, self._trial, self._step
        pair.place(step.active)
        self._last = pair.process()
        if step.fault in (Fault.LINK, Fault.SPLIT, Fault.OUTAGE):
            pair.cut(self._links())
            pair.wait(step.seconds)
            trial.during = self._look()
            pair.cut(())
        else:
            self._lose_node()
        self.note_ends()
        for machine in pair.machines:
            if machine not in self._boots:
                self._power_on(machine)
        self._await_rest()
        pair.wait(START_SEC, pair.process)
        trial.after = self._look()

    def _await_rest(self) -> None:
        """Wait until the cluster has been complete for LATE_SEC.

        A device that has begun to switch does so even if its node is back. The next request may then hit
        the next boot, but no further one may (docs/safety.md, 3.18).
        """
        pair = self._pair
        for _ in range(_REBOOTS_MAX + 1):
            pair.settle()
            boots = [*map(pair.boot_of, pair.machines)]
            pair.wait(LATE_SEC)
            if None not in boots and boots == [*map(pair.boot_of, pair.machines)]:
                return
        raise TimedOutError("a machine is rebooted again and again")

    def _links(self) -> list[tuple[str, str]]:
        if self._step.fault is Fault.SPLIT:
            return [NODES]
        links = combinations((*self._pair.machines, OUTSIDE), 2)
        return [link for link in links if self._step.fault is Fault.OUTAGE or self._step.victim in link]

    def _lose_node(self) -> None:
        pair, trial, (fault, _, victim, _) = self._pair, self._trial, self._step
        trial.cut.add(victim)
        for machine in pair.machines if fault is Fault.BLACKOUT else [victim]:
            del self._boots[machine]
            (pair.shut_down if fault is Fault.REBOOT else pair.cut_power)(machine)
        for machine in pair.machines:
            if machine != victim and machine not in self._boots:
                self._power_on(machine)
        pair.wait(HOLD_SEC)
        pair.wait(START_SEC, pair.process)
        trial.during = self._look()
        if trial.during is Change.DOWN and fault is Fault.POWER:
            pair.confirm_off(victim)
            pair.wait(START_SEC, pair.process)
            trial.confirmed = self._look()
        if (running := pair.process()) and running.node == other(victim):
            pair.crash(running.node)
            pair.wait(START_SEC, lambda: pair.process() not in (None, running))
            trial.crashed = self._look()

    def _power_on(self, machine: str) -> None:
        self._pair.power_on(machine)
        self._boots[machine] = self._pair.boot_of(machine)

    def _look(self) -> Change:
        """Compare the unit's process with the last one that was seen."""
        last, now = self._last, self._pair.process()
        if now is None or last is None:
            return Change.DOWN
        self._last = now
        return Change.SAME if now == last else Change.RESTARTED if now.node == last.node else Change.MOVED

    def note_ends(self) -> None:
        """Record the machines that should be running, but are off or have booted again."""
        self._trial.ended |= {one for one, boot in self._boots.items() if self._pair.boot_of(one) != boot}
