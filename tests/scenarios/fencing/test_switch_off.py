# SPDX-License-Identifier: LGPL-2.1-or-later
"""When a fence device may switch a node off (docs/safety.md, 3.18), and the lease as the last level."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import PauseAll, StopUnits
from synod.model.rows import DEFAULT_LEASE_USEC
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    demand_devices,
    on,
    spec,
    systemctl,
    u,
    voters,
    where,
)


class Rack:
    """Machines with the default lease that can fence each other, with db running on b."""

    def __init__(self, names: str = "abc", db: UnitSpec | None = None, **settings: object) -> None:
        """``settings`` are attributes of every machine."""
        self.world = world = CheckedWorld(0, names, [db or spec("db", prefer="b:10")])
        self.switched: list[str] = []
        """The machines that a device has switched off. They stay off."""
        for machine in world.machines.values():
            machine.leases, machine.switch_off = (DEFAULT_LEASE_USEC,), self._switch_off
            for name, value in settings.items():
                setattr(machine, name, value)
        self.set_devices("works")
        world.form()
        becomes(world, lambda: len(voters(world)) == len(names), "all nodes vote")
        assert systemctl(world, "a", "start", "db").status == 0
        world.run(2 * SEC)
        assert where(world, "db") == "b"

    def _switch_off(self, name: NodeName, _: str) -> None:
        self.switched.append(name)
        self.world[name].power_cut()

    def set_devices(self, behaviour: str, owners: str = "abc") -> None:
        for name, machine in self.world.machines.items():
            if name in owners:
                machine.devices.update({one: behaviour for one in self.world.machines if one != name})

    def isolate(self, name: str) -> None:
        self.world.network.isolate(lambda other: other == name, tuple(self.world.machines))

    def black_out(self, *, missing: str) -> None:
        """Cut all power, and boot all machines but one."""
        for machine in self.world.machines.values():
            machine.power_cut()
        self.world.run(SEC)
        for name, machine in self.world.machines.items():
            if name != missing:
                machine.power_on()

    def boot_slowly(self, name: str, usec: int) -> None:
        machine = self.world[name]
        machine.power_on()
        machine.is_agent_wanted = False
        self.world.run(usec)
        machine.is_agent_wanted = True
        machine.start_agent_later(0)

    def await_takeover(self, usec: int) -> None:
        self.world.run_until(lambda: where(self.world, "db") in ("a", "c"), "db runs elsewhere", usec)


@pytest.mark.parametrize("behaviour", ["fails", "hangs", "unreachable"])
def test_a_node_that_loses_power_with_its_device_is_taken_over(behaviour: str) -> None:
    rack = Rack()
    rack.set_devices(behaviour)
    rack.world["b"].power_cut()
    rack.await_takeover(15 * SEC)


def test_a_device_that_works_comes_before_the_lease() -> None:
    rack = Rack(fence_usec=100 * MSEC)
    rack.isolate("b")
    rack.await_takeover(4 * SEC)
    assert rack.switched == ["b"]


def test_the_lease_is_no_proof_where_the_device_is_demanded() -> None:
    rack = Rack()
    demand_devices(rack.world)
    rack.world.run(2 * SEC)
    rack.set_devices("fails")
    rack.isolate("b")
    rack.world.run(60 * SEC)
    assert where(rack.world, "db") == "b"


@pytest.mark.parametrize("owner", "ac")
def test_a_device_that_hangs_delays_no_other(owner: str) -> None:
    rack = Rack(fence_usec=100 * MSEC)
    rack.set_devices("hangs", owner)
    rack.isolate("b")
    rack.await_takeover(5 * SEC)
    assert rack.switched == ["b"]


@pytest.mark.parametrize(
    ("names", "event", "switched"),
    [
        ("abc", "nothing", ["b"]),
        ("abc", "pause", []),
        ("abc", "return", []),
        ("ab", "nothing", ["a"]),
        ("ab", "return", []),
    ],
)
def test_a_pause_or_a_return_ends_a_request_before_its_next_level(
    names: str, event: str, switched: list[str]
) -> None:
    rack = Rack(names, fence_usec=100 * MSEC)
    demand_devices(rack.world)
    rack.world.run(2 * SEC)
    rack.set_devices("falls-back")
    rack.isolate("b")
    rack.world.run(5 * SEC)  # the first level is at work
    if event == "pause":
        rack.world.synodctl("a", PauseAll(is_paused=True))
    elif event == "return":
        rack.world.network.heal_all()
    rack.world.run(5 * SEC)
    assert rack.switched == switched


@pytest.mark.parametrize("seconds", [1, 3, 4, 7, 10, 19, 22, 30])
@pytest.mark.parametrize(("names", "is_demanded"), [("ab", False), ("abc", False), ("abc", True)])
def test_an_outage_that_includes_the_devices_switches_nothing_off(
    names: str, is_demanded: bool, seconds: int
) -> None:
    rack = Rack(names, fence_usec=10 * MSEC)
    if is_demanded:
        demand_devices(rack.world)
    rack.world.network.dial_usec = SEC
    rack.set_devices("unreachable")
    rack.isolate("b")
    rack.world.run(seconds * SEC)
    rack.set_devices("works")
    rack.world.network.heal_all()
    rack.world.run(40 * SEC)
    assert (rack.switched, len(where(rack.world, "db"))) == ([], 1)


def test_a_node_is_not_fenced_for_a_unit_that_no_other_node_may_run() -> None:
    rack = Rack(db=on("db", "b"))
    demand_devices(rack.world)
    rack.world.run(2 * SEC)
    rack.isolate("b")
    rack.world.run(60 * SEC)
    assert (rack.switched, where(rack.world, "db")) == ([], "b")
    rack.world.synodctl("a", StopUnits(unit=u("db"), is_waiting=False))
    becomes(rack.world, lambda: where(rack.world, "db") == "", "the stop takes effect")


@pytest.mark.parametrize("is_demanded", [False, True])
def test_a_slow_boot_after_a_blackout_is_not_switched_off(is_demanded: bool) -> None:
    rack = Rack()
    if is_demanded:
        demand_devices(rack.world)
        rack.world.run(2 * SEC)
    rack.black_out(missing="b")
    rack.boot_slowly("b", 120 * SEC)
    assert bool(where(rack.world, "db")) is not is_demanded
    becomes(rack.world, lambda: len(where(rack.world, "db")) == 1, "db runs")
    assert rack.switched == []


def test_neither_is_it_by_agents_that_have_started_after_their_boots() -> None:
    rack = Rack()
    rack.black_out(missing="b")
    for name in "ac":
        rack.world[name].is_agent_wanted = False
    rack.world.run(5 * SEC)
    for name in "ac":
        rack.world[name].is_agent_wanted = True
        rack.world[name].start_agent_later(0)
    rack.boot_slowly("b", 120 * SEC)
    assert rack.switched == []


@pytest.mark.parametrize(("has_power", "seconds"), [(False, 25), (True, 200)])
def test_a_node_that_does_not_return_from_a_blackout_is_fenced(has_power: bool, seconds: int) -> None:
    rack = Rack()
    demand_devices(rack.world)
    rack.world.run(2 * SEC)
    rack.black_out(missing="b")
    if has_power:
        rack.world["b"].power_on()
        rack.world["b"].is_agent_wanted = False
    rack.await_takeover(seconds * SEC)


@pytest.mark.parametrize("protected", ["", "a", "b"])
def test_of_two_nodes_with_slow_devices_the_one_with_the_units_survives(protected: str) -> None:
    rack = Rack("ab", fence_usec=6 * SEC, fence_delays={protected: 15 * SEC} if protected else {})
    rack.isolate("b")
    rack.world.run(60 * SEC)
    assert (rack.switched, where(rack.world, "db")) == (["a"], "b")


@pytest.mark.parametrize("delays", [{"a": SEC}, {"b": 2 * SEC}, {"a": 3 * SEC, "b": 3 * SEC}])
def test_a_delay_that_is_shorter_than_the_devices_still_leaves_a_survivor(delays: dict) -> None:
    rack = Rack("ab", fence_usec=6 * SEC, fence_delays=delays)
    rack.isolate("b")
    rack.world.run(60 * SEC)
    assert (rack.switched, where(rack.world, "db")) == (["a"], "b")


@pytest.mark.parametrize(("delay", "limit", "seconds"), [(0, 20, 20), (0, 4, 4), (8, 4, 8), (8, 20, 20)])
def test_the_head_start_is_the_longer_of_delay_and_time_limit(delay: int, limit: int, seconds: int) -> None:
    rack = Rack("ab", fence_usec=100 * MSEC, fence_delays={"b": delay * SEC}, fence_timeout_usec=limit * SEC)
    rack.set_devices("hangs", "b")
    rack.isolate("b")
    rack.world.run(seconds * SEC)
    assert rack.switched == []
    rack.await_takeover(5 * SEC)


@pytest.mark.parametrize("boot_sec", [5, 8])
@pytest.mark.parametrize("victim", "ab")
def test_a_node_that_boots_faster_than_its_device_switches_is_not_rebooted_for_ever(
    victim: str, boot_sec: int
) -> None:
    rack = Rack("ab", fence_usec=6 * SEC)

    def reboot(name: NodeName, _: str = "") -> None:
        rack.switched.append(name)
        rack.world[name].power_cut()
        rack.world[name].power_on_later(boot_sec * SEC)

    for machine in rack.world.machines.values():
        machine.switch_off = reboot
    rack.world[victim].power_cut()
    rack.world[victim].power_on_later(boot_sec * SEC)
    rack.world.run(60 * SEC)
    assert (rack.switched, len(where(rack.world, "db"))) == ([victim], 1)


def test_a_partner_that_has_no_power_gets_no_head_start() -> None:
    rack = Rack("ab", fence_usec=100 * MSEC)
    rack.world["b"].power_cut()
    rack.await_takeover(5 * SEC)


def test_the_head_start_follows_the_wait_for_a_node_that_answers_probes() -> None:
    rack = Rack("ab", fence_usec=3 * SEC, fence_timeout_usec=5 * SEC)
    rack.world.network.reset_chance = 1.0
    rack.world.network.dial_usec = 3600 * SEC
    rack.world.run(60 * SEC)
    assert (rack.switched, where(rack.world, "db")) == (["a"], "b")


def test_a_node_whose_watchdog_does_not_run_relies_on_its_device() -> None:
    rack = Rack(db=on("db", "b"))
    rack.world["b"].set_watchdog_running(is_running=False)
    rack.world.run(SEC)
    rack.world["b"].services.crash(u("db"))
    rack.world.run(10 * SEC)
    assert where(rack.world, "db") == "b"
