# SPDX-License-Identifier: LGPL-2.1-or-later
"""The trials of ``make faults-pair`` in the simulator: each cell of the table in synod-quorum(7)."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import product

import pytest

from faults.pair.trial import OUTSIDE, Process, play
from faults.pair.verdict import CERTAIN_SEC, NODES, WITNESS, Step, other, problems
from simtest.core.violation import StuckError
from simtest.world import CheckedWorld
from synod.engine.protocol.requests import ConfirmOff, MoveTo
from synod.engine.status import pairs
from synod.engine.status.pairs import Fault, Setup
from synod.model.commands import RequestedRole
from synod.model.rows import DEFAULT_LEASE_USEC
from tests.scenarios.helpers import SEC, becomes, spec, state, synodctl, systemctl, u, voters, where

DB = u("db")


class SimulatedPair:
    """A ``faults.pair.trial.Pair``. The checkers of its world raise an error at a second copy."""

    def __init__(self, setup: Setup, *, fence_usec: int = 0) -> None:
        self.setup, self.machines = setup, (*NODES, WITNESS) if setup is pairs.WITNESS else NODES
        self.world = world = CheckedWorld(0, self.machines, [spec("db")])
        world.is_traced = False
        world.roles[WITNESS] = RequestedRole.WITNESS
        for machine in world.machines.values():
            machine.leases, machine.fence_usec = (DEFAULT_LEASE_USEC,), fence_usec
        self.cut(())
        world.form()
        self.settle()
        assert pairs.setup_of(state(world), watches_disk=setup is pairs.DISK) is setup
        assert systemctl(world, NODES[0], "start", "db").status == 0

    def process(self) -> Process | None:
        node = where(self.world, "db")
        return Process(node, (self.boot_of(node), self.world[node].services.runs(DB))) if node else None

    def boot_of(self, machine: str) -> int | None:
        return self.world[machine].boots if self.world[machine].is_on else None

    def count_overlaps(self) -> int:
        return 0

    def wait(self, seconds: float, until: Callable[[], object] = lambda: False) -> None:
        with suppress(StuckError):
            self.world.run_until(lambda: bool(until()), "", int(seconds * SEC))

    def place(self, node: str) -> None:
        if where(self.world, "db") != node:
            assert synodctl(self.world, node, MoveTo(unit=DB, node=node)).status == 0
        becomes(self.world, lambda: where(self.world, "db") == node, "db has moved")

    def settle(self) -> None:
        def is_complete() -> bool:
            return voters(self.world) == self.machines and all(map(self.world.is_settled, self.machines))

        self.world.run_until(is_complete, "all nodes are online and vote")

    def cut_power(self, machine: str) -> None:
        self.world[machine].power_cut()

    def shut_down(self, node: str) -> None:
        self.world[node].shut_down(is_reboot=False)
        self.world.run_until(lambda: not self.world[node].is_on, "the node is off")

    def power_on(self, machine: str) -> None:
        if not self.world[machine].is_on:
            self.world[machine].power_on()

    def cut(self, links: Sequence[tuple[str, str]]) -> None:
        self.world.network.heal_all()
        for link in links:
            if OUTSIDE not in link:
                self.world.network.cut(*link)
        for node in NODES if self.setup in (pairs.DEVICES, pairs.DISK) else ():
            is_cut = (node, OUTSIDE) in links and self.setup is pairs.DEVICES  # a disk has its own path
            self.world[node].devices[other(node)] = "unreachable" if is_cut else "works"

    def crash(self, node: str) -> None:
        self.world[node].services.crash(DB)

    def confirm_off(self, node: str) -> None:
        assert synodctl(self.world, other(node), ConfirmOff(node=node)).status == 0


def each_row() -> pytest.MarkDecorator:
    return pytest.mark.parametrize("setup", pairs.TABLE, ids=lambda setup: setup.title.split()[-1])


def check(pair: SimulatedPair, fault: Fault, victims: Sequence[str], seconds: int = CERTAIN_SEC) -> None:
    for active, victim in product(NODES, victims):
        step = Step(fault, active, victim, seconds)
        assert problems(play(pair, step)) == [], str(step)


@pytest.mark.parametrize("fault", Fault, ids=lambda fault: fault.name.lower())
@each_row()
def test_each_fault_has_the_outcome_of_the_table(setup: Setup, fault: Fault) -> None:
    check(SimulatedPair(setup), fault, NODES)


@pytest.mark.parametrize("seconds", range(1, CERTAIN_SEC))
@pytest.mark.parametrize("fault", [Fault.LINK, Fault.OUTAGE], ids=["link", "outage"])
@each_row()
def test_a_shorter_fault_of_the_network_does_no_more(setup: Setup, fault: Fault, seconds: int) -> None:
    check(SimulatedPair(setup), fault, [NODES[seconds % 2]], seconds)


@pytest.mark.parametrize("seconds", range(1, CERTAIN_SEC))
@pytest.mark.parametrize("fault", [Fault.LINK, Fault.SPLIT], ids=["link", "split"])
def test_slow_devices_leave_a_survivor_whenever_the_network_returns(fault: Fault, seconds: int) -> None:
    pair = SimulatedPair(pairs.DEVICES, fence_usec=6 * SEC)
    for active in NODES:
        trial = play(pair, Step(fault, active, NODES[0], seconds))
        pair.wait(30)
        process, boots = pair.process(), [*map(pair.boot_of, NODES)]
        pair.wait(15)
        assert process is not None
        assert (trial.is_both_off, pair.process(), [*map(pair.boot_of, NODES)]) == (False, process, boots)
