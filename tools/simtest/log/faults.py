# SPDX-License-Identifier: LGPL-2.1-or-later
"""The faults and client operations that a fuzz run can inject into a log, one function each."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from simtest.log import repairs
from simtest.log.clients import KEYS
from simtest.log.host import Host
from simtest.log.seeded import TIMING, SeededWorld
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC
from synod.log.protocol.events import ChangeMembership, PeerOff, Propose, TransferLeadership
from synod.log.protocol.membership import Operation
from synod.log.protocol.timing import BATCH_BYTES_MAX


@dataclass(frozen=True, slots=True)
class Fault:
    """A fault or client operation in a schedule."""

    after_usec: int
    """Time since the previous fault."""
    name: str
    node: NodeName
    other: NodeName
    amount: int
    """From 0 to 999."""


def do(world: SeededWorld, fault: Fault) -> None:
    """Inject one fault; skip it if it does not apply at this moment."""
    host = world.hosts[fault.node]
    world.remark(str(fault))
    if host.is_up:
        _INJECTORS[fault.name][0](world, host, fault)
    elif fault.amount < 300:
        world.start(host)


_Injector = Callable[[SeededWorld, Host, Fault], None]


# Clients


def _write(world: SeededWorld, host: Host, fault: Fault) -> None:
    world.write(host, _key(fault), ("write", len(world.recorder.operations)))


def _swap(world: SeededWorld, host: Host, fault: Fault) -> None:
    """Compare and swap a register, expecting the value in this node's replica."""
    expected = world.places[host.name].clients.replica.values.get(_key(fault))
    world.write(host, _key(fault), ("swap", expected, len(world.recorder.operations)))


def _read(world: SeededWorld, host: Host, fault: Fault) -> None:
    world.read(host, _key(fault))


def _repeat(world: SeededWorld, host: Host, fault: Fault) -> None:
    proposal = world.places[host.name].clients.repeat(fault.amount)
    if proposal is not None:
        world.feed(host, Propose(req=proposal[0], payload=proposal[1]))


def _key(fault: Fault) -> str:
    return KEYS[fault.amount % len(KEYS)]


# Operators


def _change(world: SeededWorld, host: Host, fault: Fault) -> None:
    """Request a random membership change from a leader. While a disk is damaged, continue its repair."""
    leaders = world.leaders()
    if repairs.is_needed(world):
        repairs.go_on(world)
    elif leaders:
        operation = list(Operation)[fault.amount // 10 % len(Operation)]
        leader = leaders[fault.amount % len(leaders)]
        world.feed(leader, ChangeMembership(operation=operation, node=fault.other))


def _transfer(world: SeededWorld, host: Host, fault: Fault) -> None:
    world.feed(host, TransferLeadership(to=fault.other))


# Machines


def _power(world: SeededWorld, host: Host, fault: Fault) -> None:
    world.lose_power(host)


def _schedule_crash(world: SeededWorld, host: Host, fault: Fault) -> None:
    world.places[host.name].is_crash_due = True


def _blackout(world: SeededWorld, host: Host, fault: Fault) -> None:
    for other in world.hosts.values():
        world.lose_power(other)
        if fault.amount < 700:
            world.start(other)


def _fence(world: SeededWorld, host: Host, fault: Fault) -> None:
    """Power off this node's partner in a two-node cluster, if it has one, and then notify this node."""
    name = host.raft.partner
    if name is not None:
        world.lose_power(world.hosts[name])
        world.reset(host, world.hosts[name])
        world.feed(host, PeerOff(peer=name))


def _freeze(world: SeededWorld, host: Host, fault: Fault) -> None:
    """Stall a node. In a third of the cases the whole machine is paused, so its clock stops too."""
    place, span = world.places[host.name], (50, 200, 500, 1500)[fault.amount % 4] * USEC_PER_MSEC
    if place.frozen_until <= world.now:
        place.frozen_until = world.now + span
        place.began += span if fault.amount % 3 == 0 else 0


# Disks


def _break(world: SeededWorld, host: Host, fault: Fault) -> None:
    world.break_disk(host)


def _stall(world: SeededWorld, host: Host, fault: Fault) -> None:
    world.places[host.name].busy_until = world.now + (1 + fault.amount % 3) * TIMING.election_max


def _rot(world: SeededWorld, host: Host, fault: Fault) -> None:
    """Power off a node and damage its disk, if the other nodes can do without it."""
    if repairs.can_spare(world, host):
        world.lose_power(host)
        host.disk.rot(world.rng)


# Network


def _reset(world: SeededWorld, host: Host, fault: Fault) -> None:
    """Reset a stream, often to a leader, so that the proposals on it have an unknown outcome."""
    leaders = world.leaders() if fault.amount % 4 else []
    world.reset(host, leaders[0] if leaders else world.hosts[fault.other])


def _split(world: SeededWorld, host: Host, fault: Fault) -> None:
    """Partition the nodes into two sides, sometimes in one direction only."""
    side = [name for place, name in enumerate(world.hosts) if fault.amount >> place & 1]
    links = [(one, other) for one in side for other in world.hosts if other not in side]
    if fault.amount % 5:
        links += [(other, one) for one, other in links]
    world.cut = dict.fromkeys(links)


def _cut(world: SeededWorld, host: Host, fault: Fault) -> None:
    """Cut a single link, in both directions or in one. Other nodes may still reach both ends."""
    world.cut[fault.node, fault.other] = None
    if fault.amount % 3:
        world.cut[fault.other, fault.node] = None


def _heal(world: SeededWorld, host: Host, fault: Fault) -> None:
    world.cut.clear()


def _fault_rates(world: SeededWorld, host: Host, fault: Fault) -> None:
    set_fault_rates(world, fault.amount)


def set_fault_rates(world: SeededWorld, amount: int) -> None:
    """Set the loss, duplication and delay of messages, the disk latency and the payload size."""
    world.loss = (0.0, 0.01, 0.1)[amount % 3]
    world.repetition = (0.0, 0.05, 0.3)[amount // 3 % 3]
    world.delay_usec = (2, 15, 80)[amount // 9 % 3] * USEC_PER_MSEC
    world.disk_usec = (1, 5, 50)[amount // 27 % 3] * USEC_PER_MSEC
    world.payload_bytes = BATCH_BYTES_MAX // 2 if amount // 81 % 4 == 0 else 0


_INJECTORS: Final[dict[str, tuple[_Injector, int]]] = {
    "write": (_write, 26),
    "swap": (_swap, 10),
    "read": (_read, 22),
    "repeat": (_repeat, 3),
    "change": (_change, 8),
    "transfer": (_transfer, 3),
    "power": (_power, 3),
    "crash soon": (_schedule_crash, 3),
    "blackout": (_blackout, 1),
    "fence": (_fence, 3),
    "freeze": (_freeze, 3),
    "break": (_break, 1),
    "stall": (_stall, 1),
    "rot": (_rot, 1),
    "reset": (_reset, 5),
    "split": (_split, 4),
    "cut": (_cut, 3),
    "heal": (_heal, 9),
    "fault rates": (_fault_rates, 2),
}
WEIGHTED_NAMES: Final = tuple(name for name, (_, weight) in _INJECTORS.items() for _ in range(weight))
"""The fault names, each repeated according to its weight."""
