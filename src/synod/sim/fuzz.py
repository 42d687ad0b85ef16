# SPDX-License-Identifier: LGPL-2.1-or-later
"""Schedules of misfortune and of users, drawn from a seed before the run: they can be read and cut short.

A run is: form a cluster, let things happen, repair everything, and see the cluster do what was asked of it.

What only some storms have: rare keys, and administrators who meddle with jobs that are under way.

All of it is added to a finished draw, with dice of its own: the other storms are what they were.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.node import Node
from synod.engine.protocol.requests import SayAttribute, SayTicket
from synod.log.protocol.two_node import PAIR
from synod.model.attributes import NAME, Condition, Operator, Preference
from synod.model.commands import TicketVerb
from synod.model.placement import Company, Share, Use
from synod.model.spec import Reaction, UnitSpec
from synod.sim.convergence import agree, calm, converge
from synod.sim.core.clock import Dice
from synod.sim.core.schedules import choose, name_storm
from synod.sim.core.violation import StuckError, ViolationError
from synod.sim.faults import TICKET, Deed, do
from synod.sim.machine.machine import MakeNode
from synod.sim.machine.unit_files import Behaviour
from synod.sim.world import World

RARELY: Final = 0.3
"""The share of storms that have each of these."""
_CAUSES: Final = ("start", "stop", "restart", "startd", "stopd", "move", "crash")
_MEDDLING: Final = ("cancel", "cancel", "timeout", "restartd", "restartd", "reloadunit")
DRIFT_PPM_MAX: Final = 4900
"""Two clocks differ by less than 1 % in speed."""

SHORT_REST_USEC: Final = 2 * USEC_PER_SEC
LONG_REST_USEC: Final = 12 * USEC_PER_SEC
"""Longer than a mirror lingers; most seeds spend their time better in other storms."""


def with_rare_keys(dice: Dice, specs: list[UnitSpec], names: tuple[NodeName, ...]) -> list[UnitSpec]:
    """Return the units of a storm, perhaps with more dependencies."""
    if dice.fork("beyond").chance(RARELY):
        specs = _with_choices(dice.fork("choices"), specs, names)
    return _with_groups(dice.fork("groups"), specs) if dice.fork("circles").chance(RARELY) else specs


def _with_choices(dice: Dice, specs: list[UnitSpec], names: tuple[NodeName, ...]) -> list[UnitSpec]:
    """Add what systemd has no word for: turns, one of several providers, and certain instances of one."""
    found: list[UnitSpec] = []
    for place, spec in enumerate(specs):
        earlier = [one.unit for one in specs[:place]]
        spare = tuple(name for name in earlier if name not in spec.needed)[-2:]
        several = [one for one in specs[:place] if one.instances != 1 and one.unit in spec.needed]
        on_node = Condition(attribute=NAME, operator=Operator.EQUAL, value=dice.pick(names))
        shares = tuple(
            dice.pick((Share(unit=one.unit, count=2), Share(unit=one.unit, where=(on_node,))))
            for one in several if dice.chance(0.5)
        )  # fmt: skip
        changed = replace(
            spec,
            serialize=tuple(name for name in earlier if dice.chance(0.4)),
            requires_any=spare if dice.chance(0.5) else (),
            after_any=tuple(earlier[-2:]) if dice.chance(0.3) else (),
            shares=shares,
        )
        found.append(changed)
    return found


def _with_groups(dice: Dice, specs: list[UnitSpec]) -> list[UnitSpec]:
    """Add keys that point at later units, as those of a target do: what is pulled in may form circles."""
    found: list[UnitSpec] = []
    for place, spec in enumerate(specs):
        later = [one.unit for one in specs[place + 1 :]]
        changed = replace(
            spec,
            wants=(*spec.wants, *(name for name in later if dice.chance(0.3))),
            before=tuple(name for name in later if dice.chance(0.2)),
            propagates_reload_to=tuple(name for name in later if dice.chance(0.2)),
            propagates_stop_to=(*spec.propagates_stop_to, *(name for name in later if dice.chance(0.1))),
            conflicts=(*spec.conflicts, *(name for name in later if dice.chance(0.05))),
        )
        found.append(changed)
    return found


def with_meddling(dice: Dice, deeds: list[Deed]) -> list[Deed]:
    """Return the deeds of a storm, perhaps with others that meet the jobs which they have caused."""
    if not dice.fork("meddler").chance(RARELY):
        return deeds
    own, found = dice.fork("meddling"), list[Deed]()
    for deed in deeds:
        found.append(deed)
        if deed.name in _CAUSES and own.chance(0.5):
            after_usec = own.between(1, own.pick((20, 200, 1500))) * USEC_PER_MSEC
            unit = own.pick((deed, deed, own.pick(deeds))).unit
            found.append(replace(deed, after_usec=after_usec, name=own.pick(_MEDDLING), unit=unit))
    return found


@dataclass(slots=True)
class Storm:
    """A world and what is going to happen in it."""

    world: World
    deeds: list[Deed]
    rest_usec: int
    """How long all has to stay at rest at the end."""
    kept: Sequence[int] | None = None
    """The numbers of the deeds that are done; None: all."""
    memory: Mapping[NodeName, int] = field(default_factory=dict)
    """How much each node says it has, if units use any."""

    def introduce(self) -> Iterator[str]:
        """Yield what units there are, and how they behave on each node."""
        machines = list(self.world.machines.values())
        yield from map(str, machines[0].specs.values())
        for machine in machines:
            for unit, behaviour in machine.behaviours.items():
                yield f"{machine.name} {unit} {behaviour}"

    def summarise(self) -> str:
        """Say in a few words how it went."""
        world = self.world
        answered = sum(call.status == 0 for call in world.calls)
        return (
            f"{world.clock.now / USEC_PER_SEC:.3f} s, {len(world.log.committed)} entries, "
            f"{answered} of {len(world.calls)} commands succeeded"
        )


_WEIGHTS: Final = {
    "start": 22,
    "stop": 14,
    "restart": 8,
    "crash": 10,
    "kill": 12,
    "cut": 6,
    "isolate": 5,
    "heal": 12,
    "reset": 6,
    "power": 5,
    "boot": 10,
    "reboot": 4,
    "drain": 3,
    "undrain": 4,
    "move": 3,
    "startd": 4,
    "stopd": 3,
    "agent": 2,
    "weather": 3,
    "reload": 2,
    "reexec": 3,
    "disk": 2,
    "freeze": 8,
    "crashloop": 4,
    "holder": 6,
    "leader": 4,
    "both": 3,
    "cutoff": 6,
    "oneway": 5,
    "blackout": 2,
    "device": 4,
    "slow": 3,
    "drift": 3,
    "forget": 3,
    "confirm": 2,
    "ticket": 4,
    "pause": 4,
    "strategy": 3,
}
_BAG: Final = tuple(name for name, weight in _WEIGHTS.items() for _ in range(weight))


_COMPANY: Final = (
    "requisite", "part_of", "part_of", "upholds", "conflicts", "propagates_stop_to", "stop_propagated_from",
    "on_failure", "on_success", "reload_propagated_from",
)  # fmt: skip


_REACTIONS: Final = (*(Reaction.RECOVER for _ in range(8)), *Reaction)
"""What is done about units that have failed; most are recovered."""


def draw_specs(dice: Dice, names: tuple[NodeName, ...]) -> list[UnitSpec]:
    """Draw a handful of units, their edges always towards those before them."""
    specs: list[UnitSpec] = []
    room = dice.fork("room")
    is_scarce = room.chance(0.2)
    units = [UnitName(f"u{number}.service") for number in range(dice.between(2, 5))]
    for place, unit in enumerate(units):
        earlier = [name for name in units[:place] if dice.chance(0.6)]
        kinds = [dice.pick(("requires", "requires", "binds_to", "wants", "")) for _ in earlier]
        chosen = {
            kind: tuple(name for name, k in zip(earlier, kinds, strict=True) if k == kind)
            for kind in ("requires", "binds_to", "wants")
        }
        specs.append(
            UnitSpec(
                unit=unit,
                after=tuple(name for name in earlier if dice.chance(0.9)),
                requires=chosen["requires"],
                binds_to=chosen["binds_to"],
                wants=chosen["wants"],
                colocate_with=(units[place - 1],) if place and dice.chance(0.08) else (),
                separate_from=(units[place - 1],) if place > 1 and dice.chance(0.08) else (),
                nodes=tuple(name for name in names if dice.chance(0.7)) if dice.chance(0.4) else (),
                instances=dice.pick((1, 1, 1, 1, 1, 2, None)),
                dependency_timeout_usec=Usec(dice.pick((5, 20, 90)) * USEC_PER_SEC),
                uses=(Use(attribute="memory", amount=room.between(1, 3)),) if is_scarce else (),
                **draw_likings(dice.fork("liking", unit), [name for name in units if name != unit]),
                **draw_placement(dice, names),
                **draw_company(dice.fork("company", unit), earlier),
                is_managed=not dice.fork("manage", unit).chance(0.1),
                fails_back=dice.fork("failback", unit).chance(0.3),
                tickets=(TICKET,) if dice.fork("ticket", unit).chance(0.15) else (),
                stops_without_ticket=dice.fork("loss", unit).chance(0.7),
                has_influence=dice.fork("influence", unit).chance(0.7),
                when_failed=dice.fork("failed", unit).pick(_REACTIONS),
                fences_when_stuck=dice.fork("stuck", unit).chance(0.5),
                stops_without_quorum=dice.fork("quorum", unit).chance(0.2),
                starts_first=dice.fork("first", unit).chance(0.15),
                shutdown_wait_usec=dice.fork("shutdown", unit).pick((0, 0, 0, 0, 20 * USEC_PER_SEC, None)),
            )
        )
    return with_rare_keys(dice, specs, names)


def draw_company(dice: Dice, earlier: list[UnitName]) -> dict[str, Any]:
    """Draw one of the rarer dependencies, on a unit that is also named otherwise; half of all have none."""
    found: dict[str, Any] = {"stops_when_unneeded": dice.chance(0.1)}
    if earlier and dice.chance(0.5):
        found[dice.pick(_COMPANY)] = (dice.pick(earlier),)
    return found


def draw_likings(dice: Dice, others: list[UnitName]) -> dict[str, Any]:
    """Draw whom a unit would rather be with, or apart from; most do not care."""
    if not dice.chance(0.2):
        return {}
    wish = Company(unit=dice.pick(others), score=dice.pick((1, 100, 5000)))
    return {dice.pick(("prefer_with", "prefer_apart")): (wish,)}


def draw_placement(dice: Dice, names: tuple[NodeName, ...]) -> dict[str, Any]:
    """Draw what is preferred, who goes first, and how often a unit may fail."""
    prefer = [name for name in names if dice.chance(0.2)]
    return {
        "prefer": tuple(
            Preference(attribute="name", value=name, score=dice.pick((-10, 10, 1000))) for name in prefer
        ),
        "priority": dice.pick((0, 0, 0, 1, 2)),
        "stickiness": dice.pick((0, 1, 1, 100)),
        "failure_limit": dice.pick((0, 1, 3, 3)),
        "failure_expire_usec": Usec(dice.pick((5, 600)) * USEC_PER_SEC),
    }


def draw_behaviour(dice: Dice) -> Behaviour:
    """Draw how a service behaves."""
    return Behaviour(
        start_usec=dice.pick((1, 20, 200, 1500)) * USEC_PER_MSEC,
        stop_usec=dice.pick((1, 20, 20, 200, 1500, 8000)) * USEC_PER_MSEC,
        linger_usec=dice.pick((0, 0, 0, 300)) * USEC_PER_MSEC,
        failures=dice.pick((0, 0, 0, 0, 1)),
        restart_usec=dice.pick((None, 100, 1000)) and dice.pick((100, 1000)) * USEC_PER_MSEC,
    )


def draw_resistance(dice: Dice, behaviour: Behaviour) -> None:
    """Let some services outlast a stop: they run on, or leave a process behind; and some fail in it."""
    behaviour.stuck = dice.pick((*(0 for _ in range(20)), 1, 3))
    if dice.chance(0.05):
        behaviour.linger_usec = 12 * USEC_PER_SEC
    behaviour.is_unclean = dice.chance(0.15)


def draw_devices(dice: Dice, world: World) -> None:
    """Give some nodes fence devices for some others; most clusters have none, but for pairs."""
    chance = dice.pick((0.0, 0.0, 0.0, 0.3, 0.8))
    if len(world.machines) == PAIR:
        chance = dice.pick((chance, 1.0))
    for machine in world.machines.values():
        for target in world.machines:
            if target != machine.name and dice.chance(chance):
                machine.devices[target] = dice.pick(("works", "works", "works", "fails", "hangs"))


def draw_readings(dice: Dice, world: World) -> None:
    """Let the new agents of some clusters be members long before they know their units."""
    if dice.chance(0.1):
        for machine in world.machines.values():
            machine.files.reading_usec = dice.pick((0, 300, 1000, 3000, 8000)) * USEC_PER_MSEC


def draw_leases(dice: Dice, world: World) -> None:
    """Let the administrators of some clusters change LeaseSec= all the time."""
    if dice.chance(0.15):
        for machine in world.machines.values():
            machine.leases = tuple(dice.pick((5, 5, 8, 15)) * USEC_PER_SEC for _ in range(3))


def draw_overlap(dice: Dice, world: World) -> list[Deed]:
    """Draw jobs of two units that are only ordered, each begun while the other's may be under way.

    Deeds that are drawn one by one hardly ever meet like that.
    """
    specs = world.specs.values()
    pairs = [(name, one.unit) for one in specs for name in one.after if name not in one.needed]
    if not pairs or not dice.chance(0.4):
        return []
    (earlier, later), names, downs = dice.pick(pairs), tuple(world.machines), ("stop", "restart")
    steps = (
        (1000, "start", earlier),
        (dice.between(1, 800), "start", later),
        (3000, dice.pick(downs), later),
        (dice.between(1, 800), dice.pick(downs), earlier),
    )
    return [
        Deed(msec * USEC_PER_MSEC, verb, node=dice.pick(names), unit=unit, other=names[0], amount=0)
        for msec, verb, unit in steps
    ]


def make_storm(seed: int, kept: Sequence[int] | None = None, *, make_node: MakeNode = Node) -> Storm:
    """Draw a world and a schedule, of which only some deeds are ``kept``."""
    dice = Dice("storm", seed)
    names = tuple(NodeName(f"n{number}") for number in range(1, dice.pick((2, 3, 3, 3, 4, 5)) + 1))
    world = World(seed, names, draw_specs(dice, names), make_node=make_node)
    units = tuple(next(iter(world.machines.values())).specs)
    upheld = {name for spec in world.specs.values() for name in spec.upholds}
    growth = dice.fork("growth").pick((1 << 10, 1 << 12, 1 << 20))
    for machine in world.machines.values():
        machine.behaviours.update({unit: draw_behaviour(dice) for unit in units})
        for unit in units:
            draw_resistance(dice.fork("resistance", machine.name, unit), machine.behaviours[unit])
            if unit not in upheld and dice.fork("brief", unit).chance(0.1):  # else it never ends
                machine.behaviours[unit].is_brief, machine.behaviours[unit].linger_usec = True, 0
        machine.enabled = [unit for unit in units if dice.chance(0.3)]
        machine.news_usec = dice.pick((2, 2, 2, 2, 20, 200)) * USEC_PER_MSEC
        machine.growth_bytes_min = growth
    draw_devices(dice, world)
    draw_readings(dice.fork("reading"), world)
    draw_leases(dice.fork("lease"), world)
    if dice.chance(0.5):
        for machine in world.machines.values():
            machine.drift(world.clock, dice.between(-DRIFT_PPM_MAX, DRIFT_PPM_MAX))
    world.network.delay_usec = dice.pick((1, 1, 5, 30)) * USEC_PER_MSEC
    deeds = [
        Deed(
            after_usec=dice.pick((1, 10, 50, 300, 1000, 3000)) * dice.between(200, 1500),
            name=dice.pick(_BAG),
            node=dice.pick(names),
            unit=dice.pick(units),
            other=dice.pick(names),
            amount=dice.below(1000),
        )
        for _ in range(dice.between(10, 45))
    ]
    overlap = dice.fork("overlap")
    place = overlap.below(4)  # early: later on there is seldom peace
    deeds[place:place] = draw_overlap(overlap, world)
    rest_usec = dice.pick((SHORT_REST_USEC, SHORT_REST_USEC, SHORT_REST_USEC, LONG_REST_USEC))
    room = dice.fork("memory")
    is_scarce = any(spec.uses for spec in world.specs.values())
    memory = {name: room.between(2, 6) for name in names} if is_scarce else {}
    return Storm(world, with_meddling(dice, deeds), rest_usec, kept, memory)


def play(storm: Storm) -> World:
    """Run a schedule to its end; AssertionError names what does not hold, and the seed."""
    world = storm.world
    try:
        world.form()
        for name, amount in storm.memory.items():
            world.wait(world.synodctl(name, SayAttribute(node=name, name="memory", value=str(amount))))
        first = next(iter(world.machines))
        world.wait(world.synodctl(first, SayTicket(ticket=TICKET, verb=TicketVerb.GRANT)))
        for wait, deed in choose(storm.deeds, storm.kept):
            world.run(wait)
            do(world, deed)
        calm(world)
        converge(world, rest_usec=storm.rest_usec)
        agree(world)
    except (ViolationError, StuckError, AssertionError) as error:
        when = world.clock.now / USEC_PER_SEC
        again = name_storm("synod.sim", world.seed, storm.kept)
        error.add_note(f"at {when:.6f} s; play it again: {again}")
        raise
    return world
