# SPDX-License-Identifier: LGPL-2.1-or-later
"""A lease is proof for data only where something resets the machine in time (docs/safety.md, 3.5).

The world's checkers fail if a mount is ever in use on a node without its grant.
"""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.effects import QUERY_DEVICE, SWITCH_POWER
from synod.engine.protocol.events import DevicesLoaded, DiskSeen, DisksSeen, FenceReported
from synod.engine.protocol.requests import ConfirmOff, StopUnits
from synod.engine.status.cluster import list_bounds, list_units, status
from synod.model.commands import PHYSICAL, SBD_DISK, VIRTUAL, NodeState
from synod.model.disks import Disk
from synod.model.locks import LockRequest
from synod.model.snapshot import decode_state, encode_state
from synod.sim.machine.agent import Agent
from tests.scenarios.helpers import (
    SEC,
    becomes,
    cluster,
    node_of,
    row,
    spec,
    state,
    state_of,
    synodctl,
    systemctl,
    u,
    where,
)

B = NodeName("b")
MOUNT = "data.mount"


def guests(kind: str = VIRTUAL) -> CheckedWorld:
    """Return a cluster in which b runs a mount, a database on it, and a web server without data."""
    world = cluster(
        spec(MOUNT, prefer="b:10"),
        spec("db", requires=MOUNT, after=MOUNT, colocate_with=MOUNT),
        spec("web", prefer="b:10"),
    )
    for machine in world.machines.values():
        machine.set_kind(kind)
    for unit in "db", "web":
        assert systemctl(world, "a", "start", unit).status == 0
    world.run(3 * SEC)
    assert [where(world, unit) for unit in (MOUNT, "db", "web")] == ["b"] * 3
    return world


def give_devices(world: CheckedWorld, behaviour: str) -> None:
    for name in "ac":
        world[name].devices[B] = behaviour
        world[name].agent.step(DevicesLoaded(targets=(B,)))
    world.run(SEC)


def others_have(world: CheckedWorld, unit: str) -> bool:
    return any(world[name].services.is_in_use(u(unit)) for name in "ac")


@pytest.mark.parametrize("device", ["", "fails", "hangs"])
def test_the_data_waits_for_a_paused_guest_and_the_rest_fails_over(device: str) -> None:
    world = guests()
    if device:
        give_devices(world, device)
    world["b"].hang_kernel(90 * SEC, is_pause=True)
    becomes(world, lambda: others_have(world, "web"), "web has moved", 10 * SEC)
    world.run(75 * SEC)
    assert not others_have(world, MOUNT)
    assert not others_have(world, "db")
    assert state_of(world, "b") is NodeState.LOST
    (alarm,) = (one.text for _, one in state(world).alarms)
    assert "data.mount" in alarm
    assert "synodctl confirm-off b" in alarm
    assert decode_state(encode_state(state(world))).nodes[B].is_virtual

    world.run(45 * SEC)
    assert (state_of(world, "b"), len(where(world, "db"))) == (NodeState.ONLINE, 1)
    assert not state(world).alarms


def test_a_provider_stops_after_the_lease_of_a_paused_dependent() -> None:
    world = cluster(spec("db", prefer="a:10"), spec("web", requires="db", after="db", prefer="b:10"))
    world["b"].set_virtual()
    assert systemctl(world, "a", "start", "web").status == 0
    world.run(3 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("a", "b")
    world["b"].hang_kernel(30 * SEC, is_pause=True)
    world.synodctl("a", StopUnits(unit=u("db"), is_waiting=False))
    world.run(2 * SEC)
    assert where(world, "db") == "a"
    becomes(world, lambda: where(world, "db") == "", "db has stopped", 15 * SEC)
    becomes(world, lambda: where(world, "web") == "", "web has stopped", 60 * SEC)


def test_a_guest_that_is_cut_off_returns_as_the_same_incarnation() -> None:
    world = guests()
    boot = world["b"].boot
    world.network.isolate(lambda name: name == B, tuple(world.machines))
    world.run(30 * SEC)
    assert (others_have(world, "web"), others_have(world, MOUNT)) == (True, False)
    world.network.heal_all()
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs")
    assert (state(world).nodes[B].boot, len(where(world, "web"))) == (boot, 1)


@pytest.mark.parametrize(("storage", "does_move"), [("", True), ("server:/export", False)])
def test_a_mount_or_a_part_waits_only_if_it_writes_to_storage(storage: str, *, does_move: bool) -> None:
    world = guests()
    own = DiskSeen(disk=Disk(unit=u(MOUNT), storage=storage))
    part = DiskSeen(disk=Disk(unit=u("part.mount"), storage=storage), part_of=u("web"))
    world["b"].agent.step(DisksSeen(disks=(own, part)))
    world.run(SEC // 4)
    world["b"].power_cut()
    world.run(30 * SEC)
    assert (others_have(world, MOUNT), others_have(world, "web")) == (does_move, does_move)


@pytest.mark.parametrize(("kind", "timeout"), [("", 0), (PHYSICAL, SEC)])
def test_a_container_or_a_machine_that_is_reset_fails_over_by_its_lease(kind: str, timeout: int) -> None:
    world = guests(kind)
    for machine in world.machines.values():
        machine.set_hardware_watchdog(timeout)
    world.run(SEC)
    assert all(one["movable"] for one in list_bounds(node_of(world, "a")))
    world["b"].power_cut()
    becomes(world, lambda: others_have(world, "db"), "db has moved", 10 * SEC + 2 * timeout)


def test_the_data_waits_for_a_hung_kernel_that_nothing_resets() -> None:
    world = guests(PHYSICAL)
    world["b"].hang_kernel(60 * SEC, is_pause=True)
    world.run(50 * SEC)
    assert (others_have(world, "web"), others_have(world, MOUNT)) == (True, False)
    (alarm,) = (one.text for _, one in state(world).alarms)
    assert "no hardware watchdog" in alarm
    world.run(60 * SEC)
    assert len(where(world, "db")) == 1


def test_bounds_and_status_name_the_step_for_a_physical_machine() -> None:
    world = guests(PHYSICAL)
    world["b"].locks.ask(LockRequest(id=0, name="gfs2", path="/sys/x"))
    world.run(2 * SEC)
    node = node_of(world, "a")
    texts = [one["why_never"] for one in list_bounds(node) if one["unit"] == u("db")]
    texts += [one["reason"] for one in list_units(node) if one["unit"] == MOUNT]
    texts += [text for text in status(node)["warnings"] if "gfs2" in text]
    assert ["RuntimeWatchdogSec=" in text and "virtual" not in text for text in texts] == [True] * 3


def test_sbd_frees_the_data_of_a_physical_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    def fence(agent: Agent, order: int, target: NodeName, action: str) -> None:
        if not action:
            world[target].power_cut()
        done = FenceReported(order=order, is_confirmed=not action, text="", silence_usec=SEC, disk=SBD_DISK)
        world.clock.after(SEC, lambda: agent.step(done))

    world = guests(PHYSICAL)
    monkeypatch.setattr(Agent, "_fence", fence)
    for name, machine in world.machines.items():
        others = tuple(other for other in world.machines if other != name)
        machine.agent.step(DevicesLoaded(targets=others, disks=tuple((one, SBD_DISK) for one in others)))
    world.run(SEC)
    assert all(one["movable"] for one in list_bounds(node_of(world, "a")))
    world["b"].power_cut()
    becomes(world, lambda: others_have(world, "db"), "db has moved", 30 * SEC)


@pytest.mark.parametrize("proof", ["device", "confirm-off", "boot"])
def test_a_real_proof_frees_the_data(proof: str) -> None:
    world = guests()
    world["b"].power_cut()
    world.run(30 * SEC)
    assert where(world, "db") == ""
    if proof == "device":
        give_devices(world, "works")
    elif proof == "boot":
        world["b"].power_on()
    else:
        assert synodctl(world, "a", ConfirmOff(node=B)).status == 0
    becomes(world, lambda: where(world, "db") != "", "db runs", 10 * SEC)


@pytest.mark.parametrize("has_switch", [False, True])
def test_sbd_is_no_proof_for_the_data(monkeypatch: pytest.MonkeyPatch, *, has_switch: bool) -> None:
    actions, switch = [], Agent._fence

    def fence(agent: Agent, order: int, target: NodeName, action: str) -> None:
        actions.append(action)
        if action == QUERY_DEVICE or (action == SWITCH_POWER and has_switch):
            return switch(agent, order, target, action)
        done = FenceReported(order=order, is_confirmed=not action, text="", silence_usec=SEC, disk=SBD_DISK)
        return world.clock.after(SEC, lambda: agent.step(done))

    world = guests()
    give_devices(world, "works")
    monkeypatch.setattr(Agent, "_fence", fence)
    world["b"].hang_kernel(90 * SEC, is_pause=True)
    world.run(40 * SEC)
    assert (others_have(world, "web"), others_have(world, MOUNT)) == (True, has_switch)
    assert actions.count("") == 1
    assert (row(world, MOUNT).grant_on(B) is None) == has_switch


def test_the_lock_of_a_cluster_file_system_waits_and_another_does_not() -> None:
    world = cluster()
    world["b"].set_virtual()
    world.run(3 * SEC)
    requests = LockRequest(id=0, name="gfs2", path="/sys/x"), LockRequest(id=0, name="plain")
    for node in "ba":
        for request in requests:
            world[node].locks.ask(request)
        world.run(2 * SEC)

    def holders() -> dict[str, str]:
        claims = state(world).applications.locks.claims
        return {claim.request.name: claim.node for claim in claims if claim.token}

    assert holders() == {"gfs2": "b", "plain": "b"}
    assert ["the users of gfs2 wait" in text for text in status(node_of(world, "a"))["warnings"]] == [True]
    world["b"].power_cut()
    world.run(60 * SEC)
    assert "confirm-off b" in status(node_of(world, "a"))["outages"][0]
    assert holders() == {"gfs2": "b", "plain": "a"}
    assert synodctl(world, "a", ConfirmOff(node=B)).status == 0
    world.run(SEC)
    assert holders() == {"gfs2": "a", "plain": "a"}


@pytest.mark.parametrize("device", ["none", "auxiliary", "sbd", "switch"])
def test_bounds_and_status_tell_beforehand_whether_the_data_fails_over(device: str) -> None:
    world = guests()
    for name, machine in world.machines.items():
        others = tuple(other for other in world.machines if other != name)
        loaded = {
            "none": DevicesLoaded(targets=()),
            "auxiliary": DevicesLoaded(targets=(), auxiliary=others),
            "sbd": DevicesLoaded(targets=others, disks=tuple((other, SBD_DISK) for other in others)),
            "switch": DevicesLoaded(targets=others),
        }
        machine.agent.step(loaded[device])
    world.run(SEC)
    bounds = {one["unit"]: one for one in list_bounds(node_of(world, "a"))}
    units = {one["unit"]: one for one in list_units(node_of(world, "a"))}
    is_automatic = device == "switch"
    assert [bounds[u(name)]["movable"] for name in (MOUNT, "db", "web")] == [
        is_automatic,
        is_automatic,
        True,
    ]
    assert (units[MOUNT]["health"], units[u("web")]["health"]) == ("ok" if is_automatic else "warning", "ok")
    if is_automatic:
        assert bounds[MOUNT]["lease_usec"] > bounds[u("web")]["lease_usec"]
        assert "fence device" in bounds[u("db")]["data"]
    else:
        assert "add a fence device" in bounds[u("db")]["why_never"]
        assert "add a fence device" in units[MOUNT]["reason"]
