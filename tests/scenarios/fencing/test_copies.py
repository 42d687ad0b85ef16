# SPDX-License-Identifier: LGPL-2.1-or-later
"""A new boot id is no proof that the previous incarnation has ended (docs/safety.md, 2.3).

The checkers fail a run in which a grant of an original ends while the original runs the unit.
"""

from contextlib import nullcontext

import pytest

from simtest.checks.base import is_active
from simtest.core.violation import ViolationError
from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.events import CopyRefused
from synod.engine.protocol.requests import ConfirmOff
from synod.engine.status import cluster as status
from synod.model.commands import NodeState
from synod.model.rows import LEASE_USEC
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from tests.scenarios.helpers import (
    SEC,
    becomes,
    behave,
    cluster,
    leased_on,
    node_of,
    on,
    said,
    spec,
    state,
    state_of,
    synodctl,
    systemctl,
    u,
    where,
    with_devices,
)


def running(holder: str = "b") -> CheckedWorld:
    world = cluster(leased_on("db", holder))
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "db").status == 0
    return world


def was_fenced(world: CheckedWorld) -> bool:
    return any(said(machine, MessageId.NODE_FENCED) for machine in world.machines.values())


@pytest.mark.parametrize("holder", ["a", "b"], ids=["leader", "follower"])
def test_a_copy_gets_the_grant_only_after_the_lease(holder: str) -> None:
    world = running(holder)
    behave(world, "db", stop_usec=60 * SEC)
    original, begun = world.clone(holder), world.clock.now
    world.run_until(lambda: where(world, "db") == holder, "db runs on the copy")
    assert world.clock.now - begun > LEASE_USEC
    assert not is_active(original, u("db"))


def test_the_checker_catches_a_log_that_takes_a_boot_id_for_proof(monkeypatch: pytest.MonkeyPatch) -> None:
    world = running()
    monkeypatch.setattr(ClusterState, "awaits_proof", lambda *_: False)
    world.clone("b")
    with pytest.raises(ViolationError, match="runs on the original of b"):
        world.run(10 * SEC)


def test_an_original_without_a_watchdog_is_fenced_although_its_copy_is_connected() -> None:
    world = running()
    with_devices(world, "b", "fails", "a", "c")
    original = world.clone("b")
    world.run(30 * SEC)
    assert is_active(original, u("db"))
    assert where(world, "db") == ""
    world["a"].devices[NodeName("b")] = "works"
    becomes(world, lambda: where(world, "db") == "b", "db runs on the copy")
    assert world["b"].boots == 2


def test_an_unattended_original_needs_an_administrator_s_confirmation() -> None:
    world = running()
    world["b"].stop_agent()
    world.run(2 * SEC)
    original = world.clone("b")
    world.run(30 * SEC)
    assert where(world, "db") == ""
    assert "synodctl confirm-off b" in str(status.status(node_of(world, "c"))["warnings"])
    original.power_cut()
    assert synodctl(world, "c", ConfirmOff(node=NodeName("b"))).status == 0
    becomes(world, lambda: where(world, "db") == "b", "db runs on the copy")


@pytest.mark.parametrize(
    "held", [spec("data.mount", prefer="b:10"), on("db", "b")], ids=["a guest's mount", "an anchor"]
)
def test_a_copy_asks_for_a_confirmation_if_a_grant_outlives_the_lease(held: UnitSpec) -> None:
    name = held.unit.removesuffix(".service")
    world = cluster(held, leased_on("web", "b"))
    if name != "db":
        world["b"].set_virtual()
    world.run(3 * SEC)
    for unit in name, "web":
        assert systemctl(world, "c", "start", unit).status == 0
    world.run(SEC)
    original = world.clone("b")
    world.run(60 * SEC)
    assert (state_of(world, "b"), where(world, name)) == (NodeState.LOST, "")
    (alarm,) = (one.text for _, one in state(world).alarms)
    assert held.unit in alarm
    assert "synodctl confirm-off b" in str(status.status(node_of(world, "c"))["warnings"])
    original.power_cut()
    assert synodctl(world, "c", ConfirmOff(node=NodeName("b"))).status == 0
    becomes(world, lambda: len(where(world, name)) == 1, "the unit runs")
    becomes(world, lambda: where(world, "web") == "b", "the copy runs units")


@pytest.mark.parametrize("has_devices", [False, True])
@pytest.mark.parametrize("holder", ["a", "b", "c"])
def test_after_a_blackout_the_units_return_and_no_device_is_used(holder: str, *, has_devices: bool) -> None:
    world = running(holder)
    if has_devices:
        with_devices(world, holder, "works", *(name for name in "abc" if name != holder))
    for machine in world.machines.values():
        machine.power_cut()
    for machine in world.machines.values():
        machine.power_on()
    becomes(world, lambda: where(world, "db") == holder, "db is back")
    assert [machine.boots for machine in world.machines.values()] == [2, 2, 2]


@pytest.mark.parametrize("has_quorum", [True, False])
def test_a_clean_shutdown_is_proof_even_if_the_log_has_missed_it(*, has_quorum: bool) -> None:
    world = running()
    for name in "" if has_quorum else "ac":
        world[name].power_cut()
    world["b"].shut_down(is_reboot=False)
    world.run_until(lambda: not world["b"].is_on, "b is off")
    assert world["b"].ended == "b-boot1"
    assert bool(world.grants.state.rows[u("db")].grants) is not has_quorum
    for name in "b" if has_quorum else "abc":
        world[name].power_on()
    becomes(world, lambda: where(world, "db") == "b", "db is back")
    assert not was_fenced(world)


def test_a_node_without_grants_returns_from_a_crash_at_once() -> None:
    world = running()
    world["c"].power_cut()
    world["c"].power_on()
    world.run(2 * SEC)
    assert (state(world).nodes[NodeName("c")].boot, state_of(world, "c")) == ("c-boot2", NodeState.ONLINE)


def test_a_refused_copy_raises_a_single_alarm_with_both_addresses() -> None:
    world = running()
    for _ in range(3):
        assert world["c"].agent is not None
        world["c"].agent.step(CopyRefused(node=NodeName("b"), address="192.0.2.9"))
    world.run(SEC)
    ((_, alarm),) = state(world).alarms
    assert "the member at b, and a copy at 192.0.2.9" in alarm.text


@pytest.mark.parametrize("is_running", [False, True])
def test_the_checker_takes_a_forgotten_unit_to_have_no_grant(*, is_running: bool) -> None:
    world = running()
    original = world.clone("b")
    if not is_running:
        original.services.crash(u("db"))
    del world.grants.state.rows[u("db")]
    with pytest.raises(ViolationError, match="without a grant") if is_running else nullcontext():
        world.originals.stepped(original, ())
