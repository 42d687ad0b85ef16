# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodctl pause: the cluster takes no action by itself, and catches up after the pause."""

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import (
    ConfirmOff,
    Drain,
    Leave,
    MoveTo,
    PauseAll,
    StartUnits,
    StopUnits,
    TicketRequest,
)
from synod.engine.status import cluster as status
from synod.model.commands import TicketVerb
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    SEC,
    becomes,
    cluster,
    node_of,
    on,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

WEB = spec("web", requires="db", after="db")


def paused(*specs: UnitSpec, start: str = "db") -> tuple[CheckedWorld, str]:
    """A paused cluster in which a unit runs, and where db runs."""
    world = cluster(*specs)
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", start).status == 0
    world.run(SEC)
    assert synodctl(world, "b", PauseAll(is_paused=True)).status == 0
    return world, where(world, "db")


def resume(world: CheckedWorld) -> None:
    leader = world.leader()
    assert leader is not None
    assert synodctl(world, leader.name, PauseAll(is_paused=False)).status == 0


def reason(world: CheckedWorld) -> str:
    leader = world.leader()
    assert leader is not None
    found = status.why(node_of(world, leader.name), u("db"))
    assert found is not None
    return str(found["text"])


def test_a_failed_unit_is_recovered_afterwards() -> None:
    world, home = paused(spec("db"), WEB, start="web")
    assert "the cluster is paused and does not move, stop or recover it" in reason(world)
    world[home].services.crash(u("db"))
    world.run(20 * SEC)
    assert where(world, "db") == ""
    assert "it stays down until you start it or run: synodctl resume" in reason(world)
    resume(world)
    becomes(world, lambda: len(where(world, "db")) == len(where(world, "web")) == 1, "both run")


def test_a_lost_node_is_replaced_afterwards_once_it_is_confirmed_off() -> None:
    world, home = paused(spec("db"))
    world[home].power_cut()
    world.run(30 * SEC)
    assert where(world, "db") == ""
    resume(world)
    world.run(10 * SEC)
    assert f"synodctl confirm-off {home} --yes" in reason(world)
    assert synodctl(world, "abc".replace(home, "")[0], ConfirmOff(node=NodeName(home))).status == 0
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs elsewhere")


def test_nobody_is_fenced_while_it_lasts() -> None:
    world = cluster(spec("db"))
    for machine in world.machines.values():
        machine.devices.update((name, "works") for name in world.machines if name != machine.name)
        machine.kill_agent()  # which tells of its devices when it is back
    world.run(10 * SEC)
    systemctl(world, "c", "start", "db")
    home = where(world, "db")
    synodctl(world, "b", PauseAll(is_paused=True))
    boot = world[home].boot
    world.network.isolate(lambda name: name == home, tuple(world.machines))
    world.run(20 * SEC)
    assert (world[home].boot, world[home].is_on, where(world, "db")) == (boot, True, home)
    resume(world)
    becomes(world, lambda: where(world, "db") not in ("", home), "db runs elsewhere")


def test_a_drain_takes_effect_afterwards() -> None:
    world, home = paused(spec("db"))
    synodctl(world, "a", Drain(node=NodeName(home), is_drained=True))
    world.run(10 * SEC)
    assert where(world, "db") == home
    resume(world)
    becomes(world, lambda: where(world, "db") not in ("", home), "db has left")


def test_a_ticket_is_revoked_afterwards() -> None:
    db = [spec("db", tickets=("north",)), spec("all", tickets=("north",), instances=None)]
    world = cluster(*db)
    world.run(3 * SEC)
    synodctl(world, "a", TicketRequest(ticket="north", verb=TicketVerb.GRANT))
    for unit in "db", "all":
        synodctl(world, "a", StartUnits(unit=u(unit), is_waiting=True))
    synodctl(world, "a", PauseAll(is_paused=True))
    synodctl(world, "a", TicketRequest(ticket="north", verb=TicketVerb.REVOKE))
    world.run(10 * SEC)
    assert (len(where(world, "db")), where(world, "all")) == (1, "abc")
    resume(world)
    becomes(world, lambda: where(world, "db") + where(world, "all") == "", "both are down")


def test_administrators_requests_take_effect() -> None:
    world, home = paused(spec("db"), on("web", "a", "b", "c"))
    assert systemctl(world, home, "restart", "db").status == 0
    assert systemctl(world, home, "stop", "db").status == 0
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    assert systemctl(world, "b", "start", "db").status == 0
    home = where(world, "db")
    target = "abc".replace(home, "")[0]
    synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName(target)))
    becomes(world, lambda: where(world, "db") == target, "db has moved")
    synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True))
    resume(world)
    world.run(5 * SEC)
    assert (where(world, "db"), len(where(world, "web"))) == ("", 1)


def test_a_unit_with_manage_no_stays_down_afterwards() -> None:
    world, home = paused(spec("db", is_managed=False))
    world[home].services.crash(u("db"))
    world.run(5 * SEC)
    resume(world)
    world.run(10 * SEC)
    assert where(world, "db") == ""
    assert row(world, "db").failure is not None


def test_a_node_cannot_leave_with_a_unit_that_no_node_takes_over() -> None:
    world, home = paused(spec("db", is_managed=False))
    assert "db.service before 'synodctl resume'" in synodctl(world, home, Leave()).answer
    resume(world)
    world.run(5 * SEC)
    assert "db.service with Manage=no" in synodctl(world, home, Leave()).answer
    assert where(world, "db") == home
    target = "abc".replace(home, "")[0]
    synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName(target)))
    becomes(world, lambda: where(world, "db") == target, "db has moved")
    assert synodctl(world, home, Leave()).status == 0


def test_status_shows_the_pause() -> None:
    world, _ = paused(spec("db"))
    assert status.status(node_of(world, "a"))["paused"] is True
    resume(world)
    world.run(SEC)
    assert status.status(node_of(world, "a"))["paused"] is False


def test_a_unit_that_conflicts_with_a_returning_unit_does_not_start_at_boot() -> None:
    """Afterwards the log would want the one, and nobody would stop the other."""
    world, home = paused(on("db", "a"), on("web", "b", conflicts="db", instances=None))
    world["b"].enabled = [u("web")]
    for machine in world.machines.values():
        machine.power_cut()
    world.run(1 * SEC)
    for machine in world.machines.values():
        machine.power_on()
    world.run(10 * SEC)
    assert where(world, "db") + where(world, "web") == ""
    resume(world)
    becomes(world, lambda: where(world, "db") == home, "db is back")
    assert where(world, "web") == ""
