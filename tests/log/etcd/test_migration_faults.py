# SPDX-License-Identifier: LGPL-2.1-or-later
"""Migration of a simulated cluster's log to etcd during faults: no unit runs twice, no state is lost.

The simulated machines perform the same steps as synod.agent.member.log_migration. test_migration.py tests
that module against a real etcd.
"""

import pytest

from simtest.checks.base import CopiesChecker
from simtest.convergence import bring_up_nodes, repair_all
from simtest.world import CheckedWorld
from synod.base.ids import Index, NodeName, Term, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.node import Node
from synod.engine.protocol.effects import LogClosed
from synod.engine.protocol.requests import AttributeRequest, MoveLog
from synod.log.etcd.keys import Anchor, Keys, encode_value
from synod.log.etcd.requests import TXN, is_created_at, put, read, txn
from synod.log.protocol.entries import Entry
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot, encode_snapshot
from synod.model.spec import UnitSpec
from synod.sim.machine.disk import Disk
from synod.sim.machine.machine import Machine
from tests.log.etcd.cluster import Service

KEYS = Keys("/synod/sim")
UNITS = [UnitName(name) for name in ("db.service", "web.service")]
POLL_USEC = 500 * USEC_PER_MSEC


class Move(Service):
    """An etcd to which the log is migrated."""

    committed: list[Entry] = []

    def __init__(self, seed: object) -> None:
        super().__init__(seed)
        self.moved: dict[NodeName, None] = {}
        self.committed: list[Entry] = []

    def make_node(self, **options: object) -> Node:
        return super().make_node(**options) if options["name"] in self.moved else Node(**options)

    def serve(self, world: CheckedWorld) -> None:
        super().serve(world)
        world.observers = (CopiesChecker(world.machines),)  # the others follow a single log
        for machine in world.machines.values():
            machine.log_closed = lambda closed, machine=machine: self.begin(machine, closed)
            self.look(machine)

    def begin(self, machine: Machine, closed: LogClosed) -> None:
        """Write the state into etcd, unless it is there, as soon as that can be reached."""
        if self.is_reached(machine):
            snapshot = Snapshot(
                index=closed.index,
                term=closed.term,
                configuration=Configuration(),
                requests=(),
                state=closed.state,
            )
            anchor = Anchor(revision=self.etcd.revision, batches=0, index=closed.index, base=closed.term)
            piece = put(f"{KEYS.parts(anchor.revision)}0", encode_snapshot(snapshot))
            first = put(KEYS.anchor, encode_value(anchor))
            self.etcd.ask(TXN, txn(piece, first, when=(is_created_at(KEYS.anchor, 0),)))
            self.committed += [Entry(index=Index(0), term=Term(0))] * (closed.index - len(self.committed))
            self.follow(machine)
        elif machine.is_on:
            self.world.clock.after(POLL_USEC, lambda: self.begin(machine, closed))

    def look(self, machine: Machine) -> None:
        """Let a machine follow that has missed the end of the old log."""
        found = self.etcd.ask(TXN, txn(read(KEYS.anchor)))[1]["responses"][0]["response_range"]
        if self.is_reached(machine) and "kvs" in found:
            self.follow(machine)
        self.world.clock.after(POLL_USEC, lambda: self.look(machine))

    def follow(self, machine: Machine) -> None:
        if machine.name not in self.moved:
            self.moved[machine.name] = None
            machine.kill_agent()
            machine.disk = Disk(machine.clock, machine.rng)  # where its own log was stays as it is


def fault(move: Move) -> None:
    """Do one thing that may happen to a node at the worst moment."""
    world, rng = move.world, move.rng
    machine = world.machines[rng.pick(tuple(world.machines))]
    match rng.pick(("kill", "power", "isolate", "etcd", "freeze", "heal")):
        case "kill":
            machine.kill_agent()
        case "power":
            machine.power_cut()
        case "isolate":
            world.network.isolate(lambda name: name == machine.name, tuple(world.machines))
        case "etcd":
            move.cut[machine.name] = world.clock.now + rng.pick((1, 12)) * USEC_PER_SEC
        case "freeze":
            machine.freeze_agent(rng.pick((1, 4)) * USEC_PER_SEC)
        case _:
            world.network.heal_all()


def formed(seed: object) -> Move:
    """Return a cluster of three nodes whose log is on their disks, with both units running."""
    move = Move(seed)
    world = CheckedWorld(seed, "abc", [UnitSpec(unit=unit) for unit in UNITS], make_node=move.make_node)
    move.serve(world)
    world.form()
    world.run_until(lambda: len(world["a"].agent.node.log_core.voters) == 3, "three voters")
    for unit in UNITS:
        world.wait(world.systemctl("a", "start", unit))
    return move


def run_until_moved(move: Move) -> None:
    world = move.world
    world.run_until(lambda: len(move.moved) == 3, "all have moved")
    world.run_until(lambda: all(map(world.is_settled, world.machines)), "all are members")
    world.run_until(lambda: all(len(world.active(unit)) == 1 for unit in UNITS), "all units run")


@pytest.mark.parametrize("seed", range(100, 103))
def test_a_majority_that_etcd_does_not_reach_holds_nothing(seed: int) -> None:
    move = formed(seed)
    world = move.world
    for name in ("b", "c"):
        move.cut[NodeName(name)] = world.clock.now + 20 * USEC_PER_SEC
    world.synodctl("b", MoveLog(successor="etcd"))
    world.run(15 * USEC_PER_SEC)
    assert list(move.moved) == ["a"]
    assert [world.active(unit) for unit in UNITS] == [["a"], ["a"]]
    said = [text for _, text, *_ in world["b"].journal]
    assert len(said) < 50, said[-10:]
    run_until_moved(move)


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize("seed", range(40))
def test_a_log_moves_through_any_fault(seed: int) -> None:
    move = formed(seed)
    world = move.world
    world.wait(world.synodctl("b", AttributeRequest(node=NodeName("c"), name="rack", value="7")))
    world.synodctl("b", MoveLog(successor="etcd"))
    for _ in range(move.rng.pick((0, 1, 4, 8))):
        world.run(move.rng.below(600) * USEC_PER_MSEC)
        fault(move)
    world.run(move.rng.pick((0, 15)) * USEC_PER_SEC)
    repair_all(world)
    move.cut.clear()
    bring_up_nodes(world)
    if not move.moved:  # the question was lost with the agent that it was put to
        world.run(10 * USEC_PER_SEC)
        world.synodctl("b", MoveLog(successor="etcd"))
    run_until_moved(move)
    for machine in world.machines.values():
        assert machine.agent is not None
        assert machine.agent.node.state.nodes[NodeName("c")].attributes == {"rack": "7"}
