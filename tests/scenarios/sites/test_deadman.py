# SPDX-License-Identifier: LGPL-2.1-or-later
"""The units of a shared ticket are down before it expires, and before the log says that it is unused."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.engine.protocol.requests import Leave, PauseAll
from synod.engine.sites.ticket_timing import takeover_usec
from synod.model.commands import MirrorTicket
from synod.model.spec import UnitSpec
from synod.model.tickets import blockers, is_unused
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    node_of,
    on,
    row,
    state,
    synodctl,
    systemctl,
    u,
    where,
    with_devices,
)

EXPIRY = 10 * SEC
DB = on("db", "b", "c", prefer="b:10", tickets=("t",))
WEB = on("web", "c", requires="db", after="db", tickets=("t",))
PER_NODE = on("db", "b", instances=None, tickets=("t",))
OTHER = on("other", "b")
both_kinds = pytest.mark.parametrize("db", [DB, PER_NODE], ids=["exclusive", "per-node"])


class Holder(CheckedWorld):
    """A cluster with running units, for which the test acts as the ticket registry."""

    def __init__(self, *specs: UnitSpec, nodes: str = "abc", expiry: int = EXPIRY) -> None:
        super().__init__(0, nodes, specs)
        self.expiry, self.tenure, self.is_renewing, self.renewed_at = expiry, 1, True, 0
        self.form()
        self.run(5 * SEC)
        self.mirror(is_granted=True)
        self._renew()
        for one in specs:
            assert systemctl(self, one.nodes[0], "start", one.unit.removesuffix(".service")).status == 0
        self.run(SEC)
        self.order = Order(self)

    def mirror(self, *, is_granted: bool) -> None:
        entry = MirrorTicket(ticket="t", tenure=self.tenure, expiry_usec=self.expiry, is_granted=is_granted)
        leader = self.leader()
        assert leader is not None
        node_of(self, leader.name)._components.proposals.put(entry, lambda _: None)
        self.run_until(lambda: "t" in (known := state(self).tickets) and known["t"].mirrors(entry), "commit")

    def _renew(self) -> None:
        self.clock.after(SEC, self._renew)
        if self.is_renewing and (leader := self.leader()) is not None:
            self.renewed_at, until = self.clock.now, Usec(leader.clock.now + self.expiry)
            node_of(self, leader.name)._components.tenures.confirm("t", self.tenure, until)

    def has_process(self) -> bool:
        return any(one.is_on and not one.services.show(u("db")).is_still for one in self.machines.values())

    def expire(self) -> None:
        """Renew no more, and check that db is down when another site could get the ticket."""
        assert self.has_process()
        self.is_renewing = False
        self.run(self.renewed_at + takeover_usec(self.expiry) - self.clock.now)
        assert not self.has_process()

    def release(self, usec: int) -> None:
        """Revoke the ticket, and check that db is down when the log says so."""
        self.mirror(is_granted=False)
        self.run_until(lambda: is_unused("t", state(self).tickets, state(self).rows), "unused", usec)
        assert not self.has_process()

    def resets(self) -> str:
        self.run(EXPIRY + SEC)
        return "".join(name for name, one in self.machines.items() if one.boots > 1)


CIRCUMSTANCES: dict[str, Callable[[CheckedWorld], object]] = {
    "plain": lambda _: None,
    "fence device": lambda world: with_devices(world, "b", "works", "a"),
    "pause": lambda world: synodctl(world, "a", PauseAll(is_paused=True)),
    "slow stop": lambda world: behave(world, "db", stop_usec=90 * SEC),
    "crash in the stop": lambda world: (
        behave(world, "db", stop_usec=SEC),
        world.clock.after(7500 * MSEC, world["b"].kill_agent),
    ),
}


@both_kinds
@pytest.mark.parametrize("circumstance", CIRCUMSTANCES)
def test_only_the_units_of_the_ticket_stop_until_it_is_renewed(db: UnitSpec, circumstance: str) -> None:
    world = Holder(db, OTHER)
    CIRCUMSTANCES[circumstance](world)
    world.expire()
    assert (world.resets(), where(world, "db")) == ("", "")
    assert not [line for line in world.order.lines if line.startswith("other")]
    world.is_renewing = True
    becomes(world, lambda: where(world, "db") == "b", "db runs again", 3 * SEC)
    assert not row(world, "db").fail_counts


@both_kinds
def test_dependents_stop_first(db: UnitSpec) -> None:
    world = Holder(db, WEB)
    behave(world, "web", stop_usec=SEC)
    world.expire()
    assert world.order.index("web inactive") < world.order.index("db deactivating")
    world.is_renewing = True
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("b", "c"), "both run again")


HEIRS = (
    on("app", "b", requires="db", after="db"),
    on("web", "c", requires="app", after="app"),
)


def test_a_dependent_without_the_ticket_is_down_when_it_expires() -> None:
    world = Holder(replace(DB, failure_limit=0), *HEIRS, OTHER)
    world["b"].services.crash(u("db"))  # so that no stop of db reaches its dependents
    world.run(SEC)
    assert where(world, "web") == "c"
    world.is_renewing = False
    world.run(world.renewed_at + takeover_usec(EXPIRY) - world.clock.now)
    assert [where(world, name) for name in ("app", "web", "other")] == ["", "", "b"]
    assert world.resets() == ""


@pytest.mark.parametrize("expiry", [EXPIRY, 0], ids=["expiring", "manual"])
@pytest.mark.parametrize("is_provider_down", [False, True])
def test_a_dependent_without_the_ticket_follows_it(expiry: int, *, is_provider_down: bool) -> None:
    world = Holder(replace(DB, failure_limit=0), *HEIRS, expiry=expiry)
    if is_provider_down:
        world["b"].services.crash(u("db"))
        world.run(SEC)
    assert where(world, "web") == "c"
    world.release(3 * SEC)
    assert (where(world, "app"), where(world, "web")) == ("", "")
    assert world.order.index("web inactive") < world.order.index("app deactivating")
    world.tenure += 1
    world.mirror(is_granted=True)
    if is_provider_down:
        systemctl(world, "b", "start", "db")
    becomes(world, lambda: where(world, "web") == "c", "it runs again")
    assert world.resets() == ""


@both_kinds
@pytest.mark.parametrize("fault", ["frozen", "dead", "stop hangs", "stop fails"])
def test_the_watchdog_resets_a_node_even_in_a_pause(db: UnitSpec, fault: str) -> None:
    world = Holder(db)
    synodctl(world, "a", PauseAll(is_paused=True))
    for machine in world.machines.values():
        assert machine.agent is not None
        if fault == "frozen":
            machine.agent.freeze()
        elif fault == "dead":
            machine.is_agent_wanted = False
            machine.kill_agent()
    behave(world, "db", has_stop_command=True, is_unclean=True, stop_usec=EXPIRY if "hangs" in fault else 1)
    world.expire()
    assert world.resets() == "b"


@both_kinds
def test_a_new_agent_without_a_quorum_keeps_the_deadline(db: UnitSpec) -> None:
    world = Holder(db, OTHER)
    synodctl(world, "a", PauseAll(is_paused=True))
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world["b"].kill_agent()
    world.expire()
    assert (world.resets(), where(world, "other")) == ("", "b")


@both_kinds
def test_restarts_of_agents_and_the_loss_of_the_leader_stop_nothing(db: UnitSpec) -> None:
    world = Holder(db)
    for fault in (world["a"].reset, world["b"].kill_agent, lambda: world["b"].stop_agent(is_restart=True)):
        fault()
        world.run(EXPIRY)
    assert not [line for line in world.order.lines if line.startswith("db")]
    assert (where(world, "db"), world["b"].boots) == ("b", 1)


@both_kinds
def test_a_stopping_agent_waits_for_the_units_of_the_ticket(db: UnitSpec) -> None:
    world = Holder(db, OTHER)
    behave(world, "db", "b", has_stop_command=True, stop_usec=25 * SEC)
    world["b"].stop_agent()
    world.run_until(lambda: world["b"].agent is None, "the agent exits", 27 * SEC)
    assert (world.resets(), where(world, "other"), where(world, "db")) == ("", "b", "c" if db is DB else "")
    assert "b" not in blockers("t", state(world).tickets, state(world).rows)
    world["b"].start_agent()
    becomes(world, lambda: where(world, "db") == ("c" if db is DB else "b"), "db runs")


@both_kinds
@pytest.mark.parametrize("departure", ["shutdown", "leave"])
def test_a_departed_node_delays_no_release(db: UnitSpec, departure: str) -> None:
    world = Holder(db)
    behave(world, "db", "b", has_stop_command=True, stop_usec=12 * SEC)
    if departure == "leave":
        assert synodctl(world, "b", Leave()).status == 0
    else:
        world["b"].shut_down(is_reboot=False)
        world.run_until(lambda: not world["b"].is_on, "b is off")
    world.release(SEC)
    assert not world.resets()


@both_kinds
def test_a_shutdown_does_not_suspend_the_deadline(db: UnitSpec) -> None:
    world = Holder(db)
    behave(world, "db", has_stop_command=True, stop_usec=90 * SEC)
    world["b"].shut_down(is_reboot=False)
    world.expire()


@both_kinds
@pytest.mark.parametrize("expiry", [0, EXPIRY])
def test_a_release_waits_for_a_slow_stop_and_overrides_a_pause(db: UnitSpec, expiry: int) -> None:
    world = Holder(db, expiry=expiry)
    assert world["b"].ticket_watchdog.is_armed is bool(expiry)
    synodctl(world, "a", PauseAll(is_paused=True))
    behave(world, "db", has_stop_command=True, stop_usec=12 * SEC)
    world.release(12_300 * MSEC)
    assert not world.resets()
    world.tenure = 3
    world.mirror(is_granted=True)
    becomes(world, lambda: where(world, "db") == "b", "db runs again")


@both_kinds
def test_a_release_waits_for_the_lease_of_a_node_that_is_cut_off(db: UnitSpec) -> None:
    world = Holder(db, expiry=20 * SEC)
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.release((8 if db is DB else 30) * SEC)


@pytest.mark.parametrize("instances", [1, None])
def test_a_child_holds_a_ticket_lease(instances: int | None) -> None:
    world = Holder(on("db", "g", "h", instances=instances, tickets=("t",)), nodes="abcdefgh")
    assert state(world).is_child(NodeName("g"))
    world["a"].power_cut()
    world.run(EXPIRY)
    assert not world.order.lines
    world.expire()
    assert not world.resets()


@both_kinds
def test_a_ticket_is_added_to_a_running_unit_and_removed(db: UnitSpec) -> None:
    plain = replace(db, tickets=())
    world = Holder(plain)
    for one in (db, plain, db):
        for machine in world.machines.values():
            machine.reload({one.unit: one})
        world.run(2 * SEC)
        assert (world.order.lines, world["b"].ticket_watchdog.is_armed) == ([], one is db)
    world.expire()


def test_no_unit_of_the_ticket_runs_without_the_watchdog() -> None:
    world = Holder(PER_NODE)
    world["b"].set_watchdog_running(is_running=False)
    becomes(world, lambda: not world.has_process(), "db stops", EXPIRY)


@pytest.mark.parametrize("is_planned", [False, True])
def test_loss_policy_fence_resets_only_at_an_expiry(is_planned: bool) -> None:
    world = Holder(replace(DB, fences_without_ticket=True))
    if is_planned:
        world.release(SEC)
    else:
        world.expire()
    assert world.resets() == ("" if is_planned else "b")


@pytest.mark.parametrize("expiry", [0, EXPIRY])
def test_loss_policy_freeze_needs_a_manual_ticket(expiry: int) -> None:
    world = Holder(replace(DB, stops_without_ticket=False), expiry=expiry)
    world.mirror(is_granted=False)
    becomes(world, lambda: is_unused("t", state(world).tickets, state(world).rows), "unused", SEC)
    assert where(world, "db") == ("" if expiry else "b")


@both_kinds
def test_a_node_declines_the_ticket_until_its_watchdog_runs_again(db: UnitSpec) -> None:
    world = Holder(db, OTHER)
    for span, place in (2 * SEC, "b"), (EXPIRY, "c" if db is DB else ""):
        assert not world.order.lines
        world["b"].set_watchdog_running(is_running=False)
        world.run(span)
        assert (where(world, "db"), where(world, "other")) == (place, "b")
        world["b"].set_watchdog_running(is_running=True)
        world.run(SEC)
    world["c"].stop_agent()
    becomes(world, lambda: where(world, "db") == "b", "db returns")
    assert not world.resets()


def test_a_deadline_that_the_watchdog_has_missed_is_removed() -> None:
    world = Holder(replace(DB, fences_without_ticket=True))
    world["b"].set_watchdog_running(is_running=False)
    world.run(8 * SEC)
    assert world["b"].ticket_watchdog.is_armed
    world.run(3 * SEC)
    assert not world["b"].ticket_watchdog.is_armed
    world.release(SEC)
