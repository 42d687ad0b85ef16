# SPDX-License-Identifier: LGPL-2.1-or-later
"""The defects that the judge reports, and the outages that it accepts."""

from contextlib import nullcontext

import pytest

from mutants.liveness import (
    fences_no_lost_node,
    gives_up_after_the_last_node,
    refuses_every_node,
    starts_no_provider,
    starts_stopped_providers,
    takes_a_clean_exit_for_the_end,
)
from simtest.convergence import converge, outlast, repair_all
from simtest.core.tally import Tally
from simtest.core.violation import ViolationError
from simtest.faults import Fault, do
from simtest.obstacles import ENGINE, prevent_starts, stop_local_dependency
from simtest.world import CheckedWorld
from synod.api.problems import Problem
from synod.base.health import Health
from synod.base.ids import NodeName
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.transaction import Transaction
from synod.sim.machine.unit_files import UnitFile
from tests.scenarios.helpers import (
    DB,
    SEC,
    WEB,
    behave,
    cluster,
    on,
    spec,
    synodctl,
    systemctl,
    u,
    where,
    with_devices,
)

pytestmark = pytest.mark.usefixtures("no_traces")

Patch = pytest.MonkeyPatch
START_WEB = StartUnits(unit=WEB.unit, is_waiting=False)
STOP_DB = StopUnits(unit=DB.unit, is_waiting=False)


def started() -> CheckedWorld:
    world = cluster(DB, WEB)
    behave(world, "web")
    assert synodctl(world, "a", START_WEB).status == 0
    world.run(3 * SEC)
    return world


def test_a_unit_and_its_provider_have_to_run() -> None:
    world = started()
    converge(world, rest_usec=SEC)
    assert world.tally == Tally(wanted=2, must_run=2)


def test_a_unit_cannot_run_while_its_provider_is_stopped() -> None:
    world = started()
    assert synodctl(world, "b", STOP_DB).status == 0
    converge(world, rest_usec=SEC)
    assert (where(world, "web"), world.tally) == ("", Tally(wanted=1, cannot_run=1))


def test_a_command_without_an_answer_decides_nothing() -> None:
    world = started()
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    stop = world.synodctl("c", STOP_DB)
    world["c"].kill_agent()
    world.network.heal_all()
    converge(world, rest_usec=SEC)
    assert (stop.status, world.tally) == (None, Tally(wanted=2, must_run=1))


def test_a_provider_that_wants_a_per_node_unit_may_start_all_its_instances() -> None:
    world = cluster(spec("db", wants="web"), spec("web", instances=None, requires="db", after="db"))
    assert systemctl(world, "c", "start", "web").status == 0
    converge(world, rest_usec=SEC)
    assert where(world, "web") == "abc"


def test_a_planner_that_refuses_every_node_is_caught(monkeypatch: Patch) -> None:
    refuses_every_node(monkeypatch)
    with pytest.raises(ViolationError, match=r"L1 down: db\.service"):
        converge(started(), rest_usec=SEC)


def test_a_start_that_leaves_out_a_provider_is_caught(monkeypatch: Patch) -> None:
    starts_no_provider(monkeypatch)
    world = cluster(DB, spec("web", wants="db"))
    assert synodctl(world, "a", START_WEB).status == 0
    with pytest.raises(ViolationError, match=r"L1 down: db\.service"):
        converge(world, rest_usec=SEC)


def test_a_stop_without_effect_is_caught(monkeypatch: Patch) -> None:
    world = started()
    monkeypatch.setattr(Transaction, "request_stop", lambda *_, **__: None)
    assert synodctl(world, "b", STOP_DB).status == 0
    with pytest.raises(ViolationError, match=r"L2 stopped: db\.service"):
        converge(world, rest_usec=SEC)


def test_an_outage_that_one_node_does_not_report_is_caught(monkeypatch: Patch) -> None:
    world = started()
    prevent_starts(world, world["a"], WEB.unit, 2)
    outlast(world, 0)
    assert world.tally == Tally(wanted=2, must_run=1, cannot_run=1)
    truth = world.problems
    monkeypatch.setattr(world, "problems", lambda name: [] if name == "c" else truth(name))
    with pytest.raises(ViolationError, match=r"L3 health: c reports 'OK' although web\.service"):
        outlast(world, 0)


def test_a_false_alarm_on_a_single_node_is_caught(monkeypatch: Patch) -> None:
    world = started()
    monkeypatch.setattr(world, "problems", lambda name: [Problem(Health.CRITICAL, "x")] * (name == "c"))
    with pytest.raises(ViolationError, match=r"L3 health: c .* all wanted units run"):
        converge(world, rest_usec=SEC)


def test_a_recovery_that_starts_a_stopped_provider_is_caught(monkeypatch: Patch) -> None:
    """Only the job of Restart= may do that."""
    starts_stopped_providers(monkeypatch)
    world = cluster(DB, spec("web", wants="db"))
    for request in (START_WEB, STOP_DB):
        assert synodctl(world, "a", request).status == 0
        world.run(3 * SEC)
    world[where(world, "web")].services.crash(WEB.unit)
    with pytest.raises(ViolationError, match=r"L2 stopped: db\.service"):
        converge(world, rest_usec=SEC)


@pytest.mark.parametrize("case", ["alone", "after a fault", "with devices"])
def test_a_power_loss_in_a_shutdown_is_excused_only_if_no_proof_is_certain(
    monkeypatch: Patch, case: str
) -> None:
    world = started()
    world.history.rest()
    home = NodeName(where(world, "db"))
    behave(world, "db", stop_usec=5 * SEC)
    if case != "alone":
        do(world, Fault(0, "reload", home, DB.unit, home, 0))
    if case == "with devices":
        with_devices(world, home, "works", *"abc".replace(home, ""))
    fences_no_lost_node(monkeypatch)
    for name in ("reboot", "power"):
        do(world, Fault(0, name, home, DB.unit, home, 999))
        world.run(SEC)
    with nullcontext() if case == "after a fault" else pytest.raises(ViolationError, match="L1 down"):
        outlast(world, 0)


def test_a_second_instance_that_is_not_recovered_is_caught(monkeypatch: Patch) -> None:
    takes_a_clean_exit_for_the_end(monkeypatch)
    world = cluster(spec("web", instances=2))
    assert synodctl(world, "a", START_WEB).status == 0
    converge(world, rest_usec=SEC)
    world[where(world, "web")[0]].services.finish(WEB.unit)
    world.history.rest()
    with pytest.raises(ViolationError, match=r"L1 down: web\.service has 1 of 2"):
        converge(world, rest_usec=SEC)


@pytest.mark.parametrize(("seconds", "is_mutated"), [(10, True), (70, False)])
def test_only_the_first_pause_before_a_group_moves_is_limited_like_any_other(
    monkeypatch: Patch, seconds: int, *, is_mutated: bool
) -> None:
    world = cluster(spec("db", prefer="b:10"), on("web", "b", colocate_with="db"))
    for unit in (DB, WEB):
        assert synodctl(world, "a", StartUnits(unit=unit.unit, is_waiting=True)).status == 0
    converge(world, rest_usec=SEC)
    if is_mutated:
        gives_up_after_the_last_node(monkeypatch)
    behave(world, "db", "b", failures=1000)
    world["b"].services.crash(DB.unit)
    world.run(seconds * SEC)
    repair_all(world)
    with pytest.raises(ViolationError, match=r"L1 down: web\.service") if is_mutated else nullcontext():
        converge(world, rest_usec=SEC)
    assert where(world, "web") == ""


@pytest.mark.parametrize("nodes", ["b", "bc"])
def test_a_local_stop_behind_a_failed_stop_excuses_only_its_own_node(monkeypatch: Patch, nodes: str) -> None:
    role = on("role", "b", binds_to="db", after="db")
    world = cluster(on("db", "b"), role, on("web", *nodes, prefer="b:10"))
    machine = world["b"]
    machine.files.plain[ENGINE] = None
    machine.files.local += [
        UnitFile(unit=one.unit, requires=(ENGINE,), after=(ENGINE,)) for one in (DB, WEB)
    ]
    machine.files.load(machine.specs)
    behave(world, "role", needs_teardown=True)
    for name in ("role", "web"):
        assert synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True)).status == 0
    converge(world, rest_usec=SEC)
    if nodes == "bc":
        refuses_every_node(monkeypatch)
    machine.services.crash(role.unit)
    world.run(SEC)
    stop_local_dependency(world, machine, DB.unit, 0)
    with pytest.raises(ViolationError, match=r"L1 down: web\.service") if nodes == "bc" else nullcontext():
        outlast(world, 0)
    assert where(world, "web") == ""
