# SPDX-License-Identifier: LGPL-2.1-or-later
"""A fuzz run of sites: draws sites, tickets, units and faults from a seed, and plays them."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from simtest.core.schedules import choose, name_fuzz_run
from simtest.fuzz import draw_devices, draw_hardware_watchdogs, draw_leases, draw_readings
from simtest.sites.convergence import converge
from simtest.sites.faults import SiteFault, Target, do
from simtest.sites.world import ARBITRATOR, SiteWorld, require
from simtest.world import CheckedWorld
from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.node import Node
from synod.engine.protocol.requests import StartUnits
from synod.model.sites.operations import CreateTicket, GrantTicket
from synod.model.sites.registry import Settings
from synod.model.spec import UnitSpec
from synod.sim.clock import Rng
from synod.sim.machine.machine import MakeNode
from synod.sim.machine.unit_files import Behaviour

_WEIGHTS: Final = {
    "lose site": 4,
    "lose arbitrator": 2,
    "isolate site": 6,
    "cut sites": 3,
    "cut one way": 2,
    "degrade links": 2,
    "freeze site": 4,
    "restart agents": 2,
    "pause": 3,
    "resume": 2,
    "move ticket": 4,
    "revoke": 2,
    "grant": 4,
    "standby": 2,
    "activate": 3,
    "leader": 4,
    "holder": 2,
    "cutoff": 3,
    "freeze": 3,
    "kill": 3,
    "all kill": 2,
    "all crashloop": 1,
    "agent": 2,
    "all agent": 1,
    "reboot": 2,
    "poweroff": 1,
    "move": 1,
    "restartd": 1,
    "reexec": 1,
    "device": 1,
    "fault rates": 1,
}
_OPENINGS: Final = ("move ticket", "move ticket", "isolate site", "isolate site", "lose site", "freeze site")
_WEIGHTED_NAMES: Final = tuple(name for name, weight in _WEIGHTS.items() for _ in range(weight))


@dataclass(frozen=True, slots=True)
class FuzzRun:
    """Sites, their tickets, and a schedule of faults."""

    world: SiteWorld
    tickets: dict[str, Settings]
    faults: list[SiteFault]
    kept: Sequence[int] | None
    """The numbers of the faults to inject; None means all."""

    def introduce(self) -> Iterator[str]:
        """Yield the tickets, the annotations, and the properties of each machine."""
        yield str(self.tickets)
        yield from map(str, self.world["north"].specs.values())
        for name, cluster in self.world.sites.items():
            for machine in cluster.machines.values():
                yield f"{name} {machine.name} {machine.devices} {machine.behaviours}"

    def summarise(self) -> str:
        """Return a short summary of the run."""
        return f"{self.world.clock.now / USEC_PER_SEC:.3f} s, tenures {self.world.tickets.holders}"


def _draw_specs(rng: Rng, tickets: list[str]) -> list[UnitSpec]:
    db = UnitName("db.service")
    needed = (db,) if rng.chance(0.5) else ()
    return [
        UnitSpec(
            unit=db,
            tickets=(tickets[0],),
            instances=rng.pick((1, 1, None)),
            fences_without_ticket=rng.chance(0.15),
        ),
        UnitSpec(
            unit=UnitName("web.service"),
            tickets=(tickets[0 if needed else -1],),
            requires=needed,
            after=needed,
            instances=rng.pick((1, None)),
        ),
        UnitSpec(
            unit=UnitName("replica.service"),
            absent_tickets=(tickets[0],),
            instances=rng.pick((1, None)),
            before=(db,) if rng.chance(0.5) else (),
        ),
    ]


def _draw_machines(rng: Rng, cluster: CheckedWorld) -> None:
    draw_devices(rng.fork("devices"), cluster)
    draw_leases(rng.fork("lease"), cluster)
    draw_readings(rng.fork("reading"), cluster)
    draw_hardware_watchdogs(rng.fork("hardware watchdog"), cluster)
    growth = rng.pick((1 << 12, 1 << 20))
    for machine in cluster.machines.values():
        machine.growth_bytes_min = growth
        machine.units_max = rng.fork("budget", machine.name).pick((1, 2, machine.units_max))
        machine.turn_usec = rng.fork("turn", machine.name).pick((0, 1, 5)) * USEC_PER_MSEC
        for unit in cluster.specs:
            machine.behaviours[unit] = Behaviour(
                start_usec=rng.pick((20, 20, 1500)) * USEC_PER_MSEC,
                stop_usec=rng.pick((20, 20, 20, 700, 4000, 15_000)) * USEC_PER_MSEC,
                linger_usec=rng.pick((0, 0, 0, 0, 3000)) * USEC_PER_MSEC,
            )


def _draw_outage(rng: Rng) -> list[tuple[int, str]]:
    """Draw a few faults and their repair, each with the milliseconds before it.

    Independent faults would leave the units down for most of a run. The repair often comes between the stop
    of the units and the takeover, or soon after the takeover.
    """
    names = [rng.pick(_OPENINGS), *(rng.pick(_WEIGHTED_NAMES) for _ in range(rng.between(1, 3)))]
    if rng.chance(0.3):
        names.reverse()
    faults = [(rng.pick((30, 150, 700, 2500)), name) for name in names[1:]]
    return [(rng.pick((1000, 5000)), names[0]), *faults, (rng.pick((1500, 7000, 7000, 12_000)), "repair")]


def make_fuzz_run(seed: int, kept: Sequence[int] | None = None, *, make_node: MakeNode = Node) -> FuzzRun:
    """Draw sites and a schedule; ``kept`` selects the faults to inject by number."""
    rng = Rng("fuzz of sites", seed)
    layout = {"north": rng.pick(("a", "a", "ab", "abc", "abc")), "south": rng.pick(("d", "d", "d", "def"))}
    layout |= {"east": "g", ARBITRATOR: "z"} if rng.chance(0.1) else {ARBITRATOR: "z"}
    tickets = {
        name: Settings(is_manual=True)
        if rng.chance(0.2)
        else Settings(
            expiry_usec=rng.pick((10, 10, 10, 15)) * USEC_PER_SEC,
            acquire_after_usec=rng.pick((0, 0, 0, 2)) * USEC_PER_SEC,
        )
        for name in ["gold", "silver"][: rng.pick((1, 1, 2))]
    }
    specs = _draw_specs(rng.fork("units"), list(tickets))
    world = SiteWorld(seed, layout, specs, make_node=make_node)
    for name, cluster in world.sites.items():
        _draw_machines(rng.fork("site", name), cluster)
    faults = [
        SiteFault(
            after_usec=msec * rng.between(700, 1300),
            name=name,
            ticket=rng.pick(list(tickets)),
            target=rng.pick([Target.HOLDER, Target.HOLDER, *Target]),
            unit=rng.pick(specs).unit,
            amount=rng.below(1000),
        )
        for _ in range(rng.between(3, 5))
        for msec, name in _draw_outage(rng)
    ]
    for name in [name for name, settings in tickets.items() if settings.is_manual]:
        forcing = rng.fork("force", name)
        takeover = replace(faults[0], name="force takeover", ticket=name, amount=forcing.below(1000))
        faults.insert(forcing.below(len(faults)), takeover)
    return FuzzRun(world, tickets, faults, kept)


def play(fuzz_run: FuzzRun) -> SiteWorld:
    """Run a schedule to its end. A violation raises AssertionError, with a note on how to replay it."""
    world = fuzz_run.world
    try:
        world.form()
        machines = [machine for cluster in world.sites.values() for machine in cluster.machines.values()]
        world.run(max(machine.files.reading_usec for machine in machines))
        for name, settings in fuzz_run.tickets.items():
            require(world.ask("north", CreateTicket(ticket=name, settings=settings)))
            require(world.ask("north", GrantTicket(ticket=name)))
        for name, cluster in world.sites.items():
            for unit in cluster.specs:
                require(world.synodctl(name, StartUnits(unit=unit, is_waiting=False)))
        converge(world, rest_usec=0)
        for wait, fault in choose(fuzz_run.faults, fuzz_run.kept):
            world.run(wait)
            do(world, fault)
        converge(world)
    except AssertionError as error:
        again = name_fuzz_run("simtest.sites", world.seed, fuzz_run.kept)
        error.add_note(f"at {world.clock.now / USEC_PER_SEC:.6f} s; play it again: {again}")
        raise
    return world
