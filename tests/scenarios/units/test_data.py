# SPDX-License-Identifier: LGPL-2.1-or-later
"""A service stays on the node on whose own disk it keeps data (docs/safety.md, 2.9)."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.events import DataSeen
from synod.engine.protocol.requests import ConfirmOff, Drain, MoveTo
from synod.engine.status.units import describe_unit
from synod.model.commands import NodeState
from synod.model.data import shared_path
from synod.model.data_reports import Data
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    SEC,
    becomes,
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

DB = u("db")
B, C = NodeName("b"), NodeName("c")
LOCAL = Data(unit=DB, local="/var/lib/db", is_certain=True)
ON_B = spec("db", prefer="b:10")


def formed(*specs: UnitSpec, found: Data = LOCAL) -> CheckedWorld:
    world = CheckedWorld(0, "abc", specs or (ON_B,))
    for machine in world.machines.values():
        machine.data[DB] = found
    world.form()
    world.run(3 * SEC)
    return world


def running(*specs: UnitSpec, found: Data = LOCAL) -> CheckedWorld:
    world = formed(*specs, found=found)
    assert systemctl(world, "a", "start", "db").status == 0
    assert "b" in where(world, "db")
    return world


def lose_b(world: CheckedWorld) -> None:
    world["b"].power_cut()
    world.run_until(
        lambda: world.leader() and state_of(world, "b") is not NodeState.ONLINE, "lost", 60 * SEC
    )
    world.run(20 * SEC)


def described(world: CheckedWorld) -> tuple[str, str]:
    node = node_of(world, "a")
    info = describe_unit(node, node.state.rows[DB])
    return info["health"], info["reason"]


def test_a_unit_waits_for_the_node_that_has_its_data() -> None:
    world = running()
    health, reason = described(world)
    assert health == "warning"
    assert "could not fail over from b: it stays with its data in /var/lib/db on b" in reason
    assert "to accept that, set Nodes=b;" in reason
    lose_b(world)
    assert where(world, "db") == ""
    health, reason = described(world)
    assert health == "critical"
    assert all(text in reason for text in ("/var/lib/db on b", "StayWithData=no", "move --force db.service"))
    world["b"].power_on()
    becomes(world, lambda: where(world, "db") == "b", "db runs on b again")


def test_it_is_no_problem_that_a_unit_stays_on_its_only_node() -> None:
    health, reason = described(running(spec("db", nodes="b")))
    assert (health, reason) == ("ok", "db.service runs on b; it stays with its data in /var/lib/db on b")


def test_the_log_has_the_evidence_before_the_first_process_runs() -> None:
    world = formed()
    world.systemctl("a", "start", DB)
    world.run_until(lambda: world["b"].services.is_populated(DB), "db has a process", 10 * SEC)
    assert node_of(world, "b").state.rows[DB].data == {B: LOCAL}


@pytest.mark.parametrize(
    ("annotation", "found"),
    [
        (replace(ON_B, stays_with_data=False), LOCAL),
        (ON_B, Data(unit=DB)),
        (ON_B, Data(unit=DB, local="/var/lib/db", remote="/srv/db")),
    ],
    ids=["disposable", "no data", "on a mount"],
)
def test_other_units_fail_over(annotation: UnitSpec, found: Data) -> None:
    world = running(annotation, found=found)
    assert described(world)[0] == "ok"
    lose_b(world)
    assert where(world, "db") in ("a", "c")


def test_a_directory_on_a_network_file_system_is_recorded_and_binds_nothing() -> None:
    world = running(found=Data(unit=DB, remote="/srv/nfs/db", shared="/srv/nfs/db"))
    assert shared_path(row(world, "db")) == "/srv/nfs/db"
    assert synodctl(world, "a", MoveTo(unit=DB, node=C, is_waiting=True)).status == 0


def test_a_raw_device_waits_for_a_real_proof_and_no_reservation_is_advised() -> None:
    world = running(found=Data(unit=DB, shared="/dev/sdb"))
    world["b"].set_virtual()
    world.run(SEC)
    reason = str(described(world))
    assert ("writes to /dev/sdb" in reason, "reservations" in reason) == (True, False)
    lose_b(world)
    assert where(world, "db") == ""


def test_neither_a_move_nor_a_drain_takes_it_away() -> None:
    world = running(ON_B, spec("web", colocate_with="db"))
    assert systemctl(world, "a", "start", "web").status == 0
    for request in (MoveTo(unit=DB, node=C), MoveTo(unit=DB), MoveTo(unit=u("web"), node=C)):
        call = synodctl(world, "a", request)
        assert call.status != 0
        assert "'db.service' stays with its data in /var/lib/db on b" in call.answer
    assert synodctl(world, "a", Drain(node=B, is_drained=True)).status == 0
    becomes(world, lambda: where(world, "db") == "", "db has stopped")
    world.run(10 * SEC)
    assert where(world, "db") == ""
    assert synodctl(world, "a", Drain(node=B, is_drained=False)).status == 0
    becomes(world, lambda: where(world, "db") == where(world, "web") == "b", "both are back")


def test_a_unit_that_it_follows_is_placed_on_its_node() -> None:
    world = running(spec("db", prefer="b:10", requires="ip", after="ip", colocate_with="ip"), spec("ip"))
    lose_b(world)
    world["b"].power_on()
    becomes(world, lambda: where(world, "db") == where(world, "ip") == "b", "both are back", 60 * SEC)


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_forced_move_binds_it_to_the_target(is_lost: bool) -> None:
    world = running()
    if is_lost:
        lose_b(world)
        assert synodctl(world, "a", ConfirmOff(node=B)).status == 0
    world.data.holders[DB] = [C]
    assert synodctl(world, "a", MoveTo(unit=DB, node=C, is_waiting=True, is_forced=True)).status == 0
    assert where(world, "db") == "c"
    assert "/var/lib/db on c" in synodctl(world, "a", MoveTo(unit=DB, node=NodeName("a"))).answer


def test_each_of_several_instances_stays() -> None:
    world = running(spec("db", prefer="a:10 b:10", instances=2))
    becomes(world, lambda: where(world, "db") == "ab", "both run")
    lose_b(world)
    assert where(world, "db") == "a"


def test_nothing_starts_while_the_directory_cannot_be_read() -> None:
    fault = "/var/lib/db cannot be read (Input/output error)"
    world = formed(found=Data(unit=DB, local="/var/lib/db", fault=fault))
    call = systemctl(world, "a", "start", "db")
    assert call.status != 0
    world.run(10 * SEC)
    assert where(world, "db") == ""
    assert f"failed on b: {fault}" in described(world)[1]
    world["b"].data[DB] = LOCAL
    becomes(world, lambda: where(world, "db") == "b", "db runs", 90 * SEC)


def test_evidence_that_comes_after_the_takeover_raises_an_alarm() -> None:
    world = running(found=Data(unit=DB))
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    agent = world["b"].agent
    assert agent is not None
    world.run(3 * SEC)
    agent.bus.hear(DataSeen(data=LOCAL, look=0))
    world.run_until(lambda: where(world, "db") in ("a", "c"), "db is taken over", 60 * SEC)
    world.network.heal_all()
    alarms = lambda: " ".join(alarm.text for _, alarm in state(world).alarms)  # noqa: E731
    becomes(world, lambda: "its data in /var/lib/db on b" in alarms(), "the alarm", 60 * SEC)
