# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fuzz runs over a log, drawn from a seed: faults are injected, and then the log has to recover.

At the end the clients' history must be linearizable.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from simtest.core.history import Operation, specify
from simtest.core.linearizability import UndecidedError, check
from simtest.core.schedules import choose, name_fuzz_run
from simtest.core.violation import ViolationError
from simtest.log import repairs
from simtest.log.clients import KEYS
from simtest.log.faults import WEIGHTED_NAMES, Fault, do, set_fault_rates
from simtest.log.host import Host
from simtest.log.seeded import SeededWorld
from synod.base.ids import Index
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.log.protocol.events import ChangeMembership
from synod.log.protocol.membership import Operation as Change
from synod.sim.clock import Rng

FAULTS: Final = 100
"""Faults in one fuzz run: enough for several elections, few enough for thousands of runs."""

_PAUSES_USEC: Final = (20 * USEC_PER_MSEC, 60 * USEC_PER_MSEC, 120 * USEC_PER_MSEC)
"""Longest time between two faults; each run picks one value. An election takes 200 ms or more."""

_ATTEMPTS_MAX: Final = 120
"""The number of attempts after all faults have ended, with a pause of 50 ms before each."""


@dataclass(slots=True)
class FuzzRun:
    """A world and its schedule of faults."""

    world: SeededWorld
    faults: list[Fault]
    kept: Sequence[int] | None = None
    """The numbers of the faults to inject; None means all."""

    def introduce(self) -> Iterator[str]:
        """Yield for each node whether it founds the log or may join it."""
        for name in self.world.hosts:
            yield f"{name} {'founds the log' if name in self.world.founders.voters else 'may join'}"

    def summarise(self) -> str:
        """Return a short summary of the run."""
        world = self.world
        known = sum(operation.ended is not None for operation in world.recorder.operations)
        return (
            f"{world.now / USEC_PER_SEC:.3f} s, {len(world.checker.committed)} entries, "
            f"{known} of {len(world.recorder.operations)} operations answered"
        )


def make_fuzz_run(seed: int, kept: Sequence[int] | None = None) -> FuzzRun:
    """Draw a world and a schedule; ``kept`` selects the faults to inject by number."""
    rng = Rng("log fuzz", seed)
    voters, joiners = rng.pick((1, 2, 2, 3, 3, 3, 4, 5, 5)), rng.pick((0, 0, 1, 2))
    names = [f"n{number + 1}" for number in range(voters + joiners)]
    world = SeededWorld(names[:voters], names[voters:], seed)
    set_fault_rates(world, rng.below(1000))
    nodes, pause_usec = list(world.hosts), rng.pick(_PAUSES_USEC)
    faults = [
        Fault(
            after_usec=rng.below(pause_usec),
            name=rng.pick(WEIGHTED_NAMES),
            node=rng.pick(nodes),
            other=rng.pick(nodes),
            amount=rng.below(1000),
        )
        for _ in range(FAULTS)
    ]
    return FuzzRun(world, faults, kept)


def play(fuzz_run: FuzzRun) -> SeededWorld:
    """Inject the faults, then let the log recover; AssertionError names the violation and the seed."""
    world = fuzz_run.world
    try:
        for host in world.hosts.values():
            world.start(host)
        for wait, fault in choose(fuzz_run.faults, fuzz_run.kept):
            world.run(wait)
            do(world, fault)
        _calm(world)
        _agree(world)
        _thin_out(world)
        _explain(world)
    except (AssertionError, UndecidedError) as error:
        again = name_fuzz_run("simtest.log", world.seed, fuzz_run.kept)
        error.add_note(f"at {world.now / USEC_PER_SEC:.6f} s; play it again: {again}")
        raise
    return world


def _calm(world: SeededWorld) -> None:
    """Repair everything, restart all nodes, and require that the log commits entries again."""
    set_fault_rates(world, 0)
    world.payload_bytes = 0
    world.cut.clear()
    for host in world.hosts.values():
        world.lose_power(host)
        world.start(host)
    for _ in range(_ATTEMPTS_MAX):
        world.run(50 * USEC_PER_MSEC)
        repairs.go_on(world)
        if not repairs.is_needed(world) and _is_working(world):
            return
    raise AssertionError("liveness: nothing was committed although all faults had ended")


def _is_working(world: SeededWorld) -> bool:
    """Whether a leader commits a new write within 50 ms."""
    leader = next(iter(world.leaders()), None)
    if leader is None:
        return False
    req = world.write(leader, KEYS[0], ("write", len(world.recorder.operations)))
    world.run(50 * USEC_PER_MSEC)
    return req in world.places[leader.name].clients.replica.answers


def _leader(world: SeededWorld) -> Host:
    leaders = world.leaders()
    assert leaders, "liveness: there is no leader any more"
    return leaders[0]


def _agree(world: SeededWorld) -> None:
    """Require that all members have the same commit index, and read every register on each of them."""
    world.run(500 * USEC_PER_MSEC)
    leader, committed = _leader(world), Index(len(world.checker.committed))
    for name in leader.raft.voters + leader.raft.learners:
        member = world.hosts[name]
        assert member.raft.commit_index == leader.raft.commit_index == committed, (
            f"liveness: {name} has {member.raft.commit_index} of {committed}"
        )
        assert member.raft.quorate, f"liveness: {name} is connected to the leader but not quorate"
        for key in KEYS:
            world.read(member, key)
    world.run(50 * USEC_PER_MSEC)


def _thin_out(world: SeededWorld) -> None:
    """Require that any majority of the voters can commit, even directly after a membership change."""
    leader, rng = _leader(world), world.rng
    member = rng.pick(leader.raft.voters + leader.raft.learners)
    operation = Change.DEMOTE if member in leader.raft.voters else Change.PROMOTE
    world.feed(leader, ChangeMembership(operation=operation, node=member))
    world.run(200 * USEC_PER_MSEC)
    voters = list(leader.raft.voters)
    for _ in range((len(voters) - 1) // 2):
        voters.remove(rng.pick(voters))
    for host in world.hosts.values():
        world.lose_power(host)
    for name in voters:
        world.start(world.hosts[name])
    for _ in range(_ATTEMPTS_MAX):
        world.run(50 * USEC_PER_MSEC)
        if _is_working(world):
            return
    raise AssertionError(f"liveness: {', '.join(voters)} are a majority but commit nothing")


def _explain(world: SeededWorld) -> None:
    """Require that the clients' history is linearizable."""
    refusal = check(world.recorder.operations, specify, None, _order_by_log(world))
    if refusal is not None:
        raise ViolationError(f"linearizability: {refusal}")


def _order_by_log(world: SeededWorld) -> list[Operation]:
    """Return the order that the log suggests: a write at its entry, a read after the last entry it saw."""
    written: dict[str, int] = {}
    for entry in world.checker.committed:
        if entry.req is not None:
            written.setdefault(f"{entry.req.client}/{entry.req.boot}/{entry.req.seq}", entry.index)
    places: dict[Operation, tuple[int, bool, int]] = {}
    for operation in world.recorder.operations:
        is_read = operation.call == ("read",)
        index = world.recorder.read_at.get(operation.begun) if is_read else written.get(operation.client)
        if index is not None:
            places[operation] = index, is_read, operation.begun
    return sorted(places, key=places.__getitem__)
