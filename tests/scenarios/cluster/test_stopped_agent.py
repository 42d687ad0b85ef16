# SPDX-License-Identifier: LGPL-2.1-or-later
"""A machine goes off while its agent is stopped (docs/safety.md, 3.16 and 4.18)."""

from typing import Any

import pytest

from simtest.world import CheckedWorld
from synod.api.problems import list_problems
from synod.engine.protocol.requests import ConfirmOff, PauseAll
from synod.engine.status.cluster import status
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    cluster,
    node_of,
    spec,
    synodctl,
    systemctl,
    u,
    where,
    with_devices,
)


def db_on_b(device: str = "", nodes: str = "abc", seed: int = 0) -> CheckedWorld:
    web = spec("web", nodes="a", binds_to="db", after="db")
    world = cluster(spec("db", prefer="b:100"), web, nodes=nodes, seed=seed)
    world.run(3 * SEC)
    for target in nodes if device else ():
        with_devices(world, target, device, *nodes.replace(target, ""))
    assert systemctl(world, "a", "start", "web").status == 0
    assert where(world, "db") == "b"
    return world


def stop_agent(world: CheckedWorld) -> None:
    world["b"].stop_agent()
    world.run_until(lambda: world["b"].agent is None, "the agent has stopped")


def has_moved(world: CheckedWorld) -> bool:
    return where(world, "db") in ("a", "c") and where(world, "web") == "a"


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("reading", [0, 4 * SEC])
@pytest.mark.parametrize(
    ("device", "nodes"), [("", "abc"), ("fails", "abc"), ("works", "ab"), ("", "abcdefg")]
)
def test_a_shutdown_is_prompt_and_in_order(device: str, nodes: str, reading: int, seed: int) -> None:
    world = db_on_b(device, nodes, seed)
    stop_agent(world)
    world.run(30 * SEC)
    world["b"].files.reading_usec, order = reading, Order(world)
    world["b"].shut_down(is_reboot=False)
    world.run_until(lambda: not world["b"].is_on, "b is off", 10 * SEC)
    becomes(
        world, lambda: where(world, "db") not in ("", "b") and where(world, "web") == "a", "db has moved"
    )
    assert order.index("web inactive a") < order.index("db deactivating b")


def test_a_shutdown_without_a_quorum_is_prompt_too() -> None:
    world = db_on_b()
    stop_agent(world)
    world["a"].power_cut()
    world["c"].power_cut()
    world["b"].shut_down(is_reboot=False)
    world.run_until(lambda: not world["b"].is_on, "b is off", 30 * SEC)


@pytest.mark.parametrize("nodes", ["abc", "ab"])
def test_a_device_that_reports_off_is_a_proof(nodes: str) -> None:
    world = db_on_b("works", nodes)
    stop_agent(world)
    world.run(60 * SEC)
    world["b"].power_cut()
    becomes(world, lambda: has_moved(world), "db has moved", 10 * SEC)
    world.run(10 * SEC)
    assert not world["b"].is_on, "a query must not switch a machine on"


@pytest.mark.parametrize("delay", [0, 50 * MSEC, 150 * MSEC, 400 * MSEC])
def test_a_power_loss_during_a_restart_of_the_agent(delay: int) -> None:
    world = db_on_b("works")
    world["b"].stop_agent(is_restart=True)
    world.run(delay)
    world["b"].power_cut()
    becomes(world, lambda: has_moved(world), "db has moved")


def test_another_node_is_asked_if_a_device_does_not_answer() -> None:
    world = db_on_b("works")
    world["a"].devices[world["b"].name] = "hangs"
    stop_agent(world)
    world["b"].power_cut()
    becomes(world, lambda: has_moved(world), "db has moved", 60 * SEC)


@pytest.mark.parametrize("device", ["", "works", "fails", "hangs"])
def test_a_live_node_keeps_its_units(device: str) -> None:
    world = db_on_b(device)
    stop_agent(world)
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(120 * SEC)
    assert (world["b"].is_on, world["b"].boots, where(world, "db")) == (True, 1, "b")
    assert (world["b"].services.runs(u("db")), world["a"].services.runs(u("web"))) == (1, 1)


def test_a_paused_cluster_waits_for_its_end() -> None:
    world = db_on_b("works")
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    stop_agent(world)
    world["b"].power_cut()
    world.run(30 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "a")
    assert synodctl(world, "a", PauseAll(is_paused=False)).status == 0
    becomes(world, lambda: has_moved(world), "db has moved")


@pytest.mark.parametrize("device", ["", "fails"])
def test_without_a_proof_the_health_names_the_way_out(device: str) -> None:
    world = db_on_b(device)
    stop_agent(world)
    world["b"].power_cut()
    world.run(25 * SEC)
    for name in "ac":
        reply: Any = status(node_of(world, name)) | {"watchdog": "armed"}
        worst = list_problems(reply)[0].line
        assert worst.startswith("Critical: db.service")
        assert worst.endswith("if b is powered off, run: synodctl confirm-off b --yes")
    assert synodctl(world, "a", ConfirmOff(node=world["b"].name)).status == 0
    becomes(world, lambda: has_moved(world), "db has moved")
