# SPDX-License-Identifier: LGPL-2.1-or-later
"""A start that the cluster makes by itself starts the unit's providers, unless they were stopped by hand."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Drain, MoveTo, StartUnits, StopUnits, TicketRequest
from synod.model.commands import TicketVerb
from synod.model.spec import Reaction, UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    on,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

WEB = spec("web", prefer="a:100 b:10", tickets=("t",), requires="base", after="base")
COLOCATED: dict[str, object] = {"requires": "base vip", "after": "base vip", "colocate_with": "vip"}


def ticket(world: CheckedWorld, verb: TicketVerb) -> None:
    assert synodctl(world, "c", TicketRequest(ticket="t", verb=verb)).status == 0
    world.run(SEC)


def annotate(world: CheckedWorld, new: UnitSpec) -> None:
    world.specs[new.unit] = new
    for machine in world.machines.values():
        machine.reload(world.specs)
    world.run(2 * SEC)


def add_to_web(world: CheckedWorld, **keys: object) -> None:
    keys = {"requires": "base", "after": "base"} | keys
    annotate(world, spec("web", prefer="a:100 b:10", tickets=("t",), **keys))


def running(*others: UnitSpec) -> CheckedWorld:
    """Return a cluster in which web runs on a, and its only provider on c."""
    world = cluster(WEB, on("base", "c"), *others)
    world.run(3 * SEC)
    ticket(world, TicketVerb.GRANT)
    assert systemctl(world, "a", "start", "web").status == 0
    world.run(SEC)
    return world


def stop(world: CheckedWorld, name: str) -> None:
    assert synodctl(world, "c", StopUnits(unit=u(name), is_waiting=True)).status == 0
    world.run(SEC)


def succeeds(world: CheckedWorld, request: Drain | MoveTo) -> None:
    call = synodctl(world, "c", request)
    assert call.status == 0, call.answer


TAKEOVERS: dict[str, tuple[Callable[[CheckedWorld], object], str]] = {
    "power loss": (lambda w: w["a"].power_cut(), "b"),
    "shutdown": (lambda w: w["a"].shut_down(is_reboot=False), "b"),
    "drain": (lambda w: succeeds(w, Drain(node=NodeName("a"), is_drained=True, is_waiting=True)), "b"),
    "move": (lambda w: succeeds(w, MoveTo(unit=u("web"), node=NodeName("b"), is_waiting=True)), "b"),
    "crash": (lambda w: w["a"].services.crash(u("web")), "a"),
    "ticket": (lambda w: (ticket(w, TicketVerb.REVOKE), ticket(w, TicketVerb.GRANT)), "a"),
    "return of a provider": (lambda w: (stop(w, "base"), systemctl(w, "c", "start", "base")), "a"),
}
"""Each cause of a new start, and the node on which web then runs."""
each_takeover = pytest.mark.parametrize("takeover", TAKEOVERS)


def take_over(world: CheckedWorld, takeover: str) -> str:
    cause, home = TAKEOVERS[takeover]
    cause(world)
    becomes(world, lambda: where(world, "web") == home, "web runs again")
    return home


@each_takeover
@pytest.mark.parametrize("instances", [1, None])
def test_a_colocated_requirement_that_was_added_later(takeover: str, instances: int | None) -> None:
    world = running(spec("vip", instances=instances))
    order = Order(world)
    add_to_web(world, **COLOCATED)
    world.run(3 * SEC)
    assert not [line for line in order.lines if line.startswith(("web", "vip"))], "a file starts nothing"
    home = take_over(world, takeover)
    assert home in where(world, "vip")
    assert sum(line.startswith("web activating") for line in order.lines) == 1


@pytest.mark.parametrize("key", ["requires", "binds_to", "wants", "requires_any"])
def test_each_key_that_pulls_in_does_so_through_a_chain(key: str) -> None:
    world = running(on("db", "c", requires="disk", after="disk"), on("disk", "b"))
    add_to_web(world, **{key: "db"})
    take_over(world, "move")
    becomes(world, lambda: (where(world, "db"), where(world, "disk")) == ("c", "b"), "the providers run")


def test_a_unit_that_runs_on_is_not_disturbed_by_the_start_of_its_new_requirement() -> None:
    world = running(spec("vip"), spec("mail", prefer="b:100"))
    assert systemctl(world, "b", "start", "mail").status == 0
    annotate(world, spec("mail", prefer="b:100", requires="vip", after="vip"))
    add_to_web(world, **COLOCATED)
    take_over(world, "crash")
    assert (where(world, "mail"), world["b"].services.runs(u("mail"))) == ("b", 1)


def test_a_move_that_starts_first_starts_the_new_requirement() -> None:
    world = running(spec("vip"))
    add_to_web(world, requires="vip", after="vip", starts_first=True)
    world.synodctl("c", Drain(node=NodeName("a"), is_drained=True))
    becomes(world, lambda: where(world, "web") == "b", "web has moved")


def test_a_per_node_provider_that_was_started_on_one_node_only() -> None:
    world = running(spec("vip", instances=None))
    assert systemctl(world, "a", "start", "vip").status == 0
    add_to_web(world, **COLOCATED)
    take_over(world, "crash")
    assert where(world, "vip") == "a", "the instance that it has is enough"
    take_over(world, "power loss")


def test_a_provider_that_was_stopped_as_unneeded() -> None:
    world = running(spec("vip", stops_when_unneeded=True))
    assert systemctl(world, "a", "start", "vip").status == 0
    becomes(world, lambda: where(world, "vip") == "", "vip is stopped")
    add_to_web(world, **COLOCATED)
    take_over(world, "power loss")


@pytest.mark.parametrize("was_stopped", [False, True])
def test_a_canceled_start_of_a_provider_changes_nothing(*, was_stopped: bool) -> None:
    world = running(on("vip", "b", requires="slow", after="slow"), on("slow", "c"))
    behave(world, "slow", start_usec=2 * SEC)
    if was_stopped:
        stop(world, "vip")
    world.systemctl("b", "start", u("vip"))
    world.run(500 * MSEC)
    systemctl(world, "b", "cancel", "vip")
    world.run(3 * SEC)
    add_to_web(world, wants="vip")
    assert where(world, "vip") == ""
    take_over(world, "crash")
    world.run(3 * SEC)
    assert where(world, "vip") == ("" if was_stopped else "b")


@pytest.mark.parametrize("how", ["synodctl", "systemctl", "systemctl, per-node", "a conflict"])
def test_a_provider_that_an_administrator_has_stopped_stays_down(how: str) -> None:
    db = on("db", "b", instances=None if "per-node" in how else 1)
    world = running(db, spec("vip"), on("backup", "c", conflicts="db"))
    assert systemctl(world, "b", "start", "db").status == 0
    world.run(SEC)
    if how == "synodctl":
        stop(world, "db")
    else:
        systemctl(world, *(("c", "start", "backup") if how == "a conflict" else ("b", "stop", "db")))
    add_to_web(world, requires="db vip", after="db vip")
    world["a"].services.crash(u("web"))
    world.run(10 * SEC)
    assert [where(world, name) for name in ("web", "db", "vip")] == ["", "", ""]
    assert systemctl(world, "b", "start", "db").status == 0
    becomes(world, lambda: where(world, "web") == "a", "web starts, with its other provider")


@pytest.mark.parametrize("why", ["Manage=no", "OnUnitFailure=ignore", "Conflicts="])
def test_a_provider_that_is_not_the_clusters_to_start_stays_down(why: str) -> None:
    db = replace(on("db", "b"), is_managed=why != "Manage=no", when_failed=Reaction.IGNORE)
    world = running(db, on("backup", "c", conflicts="db"))
    if why != "Manage=no":
        assert systemctl(world, "b", "start", "backup" if why == "Conflicts=" else "db").status == 0
        world["b"].services.crash(u("db"))
    add_to_web(world, requires="db", after="db")
    world["a"].services.crash(u("web"))
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "backup")) == ("", "c" if why == "Conflicts=" else "")


@each_takeover
@pytest.mark.parametrize("instances", [1, None])
def test_a_oneshot_provider_that_has_failed_earlier(takeover: str, instances: int | None) -> None:
    world = running(on("tables", "c", instances=instances))
    behave(world, "tables", is_brief=True)
    add_to_web(world, requires="base tables", after="base tables")
    assert systemctl(world, "a", "restart", "web").status == 0
    behave(world, "tables", failures=1)
    assert systemctl(world, "c", "start", "tables").status != 0
    world.run(5 * SEC)
    runs = world["c"].services.runs(u("tables"))
    assert (runs, where(world, "web")) == (2, "a"), "nothing waits for it, so it is not repeated"
    take_over(world, takeover)
    assert world["c"].services.runs(u("tables")) == runs + 1


@pytest.mark.parametrize("instances", [1, None])
def test_a_oneshot_provider_that_keeps_failing_is_tried_with_growing_pauses(instances: int | None) -> None:
    world = running(on("tables", "c", instances=instances))
    behave(world, "tables", is_brief=True, failures=1000)
    add_to_web(world, requires="tables", after="tables")
    world["a"].services.crash(u("web"))
    world.run(20 * SEC)
    assert world["c"].services.runs(u("tables")) == 5, "at once, and after pauses of 1, 2, 4 and 8 s"
    behave(world, "tables", failures=0)
    becomes(world, lambda: where(world, "web") == "a", "web runs")


def test_the_pauses_also_grow_if_each_attempt_gets_the_follower_a_node() -> None:
    """Without After=, web is granted a node during each attempt, which used to end its wait."""
    world = cluster(on("tables", "a", instances=None), spec("web", wants="tables", colocate_with="tables"))
    behave(world, "tables", is_brief=True, start_usec=SEC, failures=1000)
    systemctl(world, "a", "start", "web")
    world.run(120 * SEC)
    runs = world["a"].services.runs(u("tables"))
    assert runs == 7, "at once, and after pauses of 1, 2, 4, 8, 16 and 32 s"
    assert 1 < world["a"].services.runs(u("web")) <= runs
    behave(world, "tables", failures=0)
    world.run(60 * SEC)
    assert where(world, "web") == "a"


def test_a_colocated_oneshot_that_fails_on_one_node_is_tried_on_another() -> None:
    world = running(spec("vip"))
    behave(world, "vip", is_brief=True)
    behave(world, "vip", "a", failures=1000)
    add_to_web(world, **COLOCATED)
    world["a"].services.crash(u("web"))
    becomes(world, lambda: where(world, "web") == "b", "web runs where its command works")


def test_the_failed_provider_of_a_timers_batch_unit_waits_for_the_next_run() -> None:
    world = cluster(spec("job.timer"), spec("job", requires="tables", after="tables"), on("tables", "c"))
    behave(world, "tables", is_brief=True, failures=1)
    assert systemctl(world, "a", "start", "job").status != 0
    world.run(10 * SEC)
    assert world["c"].services.runs(u("tables")) == 1


@pytest.mark.parametrize(
    ("keys", "runs"), [({"wants": "vip"}, 1), ({"wants": "vip", "colocate_with": "vip"}, 2)]
)
def test_a_finished_batch_unit_in_wants_is_repeated_only_if_it_is_colocated(
    keys: dict[str, str], runs: int
) -> None:
    world = running(spec("vip"))
    behave(world, "vip", is_brief=True)
    stop(world, "web")
    add_to_web(world, **keys)
    order = Order(world)
    assert systemctl(world, "a", "start", "web").status == 0
    take_over(world, "power loss")
    assert sum(line.startswith("vip activating") for line in order.lines) == runs


def test_a_required_oneshot_runs_at_the_grant_of_a_ticket_and_not_at_its_revocation() -> None:
    world = running(on("tables", "c"))
    behave(world, "tables", is_brief=True)
    add_to_web(world, requires="tables", after="tables")
    assert systemctl(world, "a", "restart", "web").status == 0
    ticket(world, TicketVerb.REVOKE)
    assert world["c"].services.runs(u("tables")) == 1
    ticket(world, TicketVerb.GRANT)
    assert (world["c"].services.runs(u("tables")), where(world, "web")) == (2, "a")


@pytest.mark.parametrize("cause", ["boot", "crash"])
def test_an_instance_without_a_desired_state_starts_its_provider(cause: str) -> None:
    world = cluster(on("agent", "b", instances=None), on("db", "c"))
    world.run(3 * SEC)
    assert systemctl(world, "b", "start", "agent").status == 0
    annotate(world, on("agent", "b", instances=None, requires="db", after="db"))
    world["b"].enabled.append(u("agent"))
    world["b"].shut_down(is_reboot=True) if cause == "boot" else world["b"].services.crash(u("agent"))
    becomes(world, lambda: (where(world, "agent"), where(world, "db")) == ("b", "c"), "both run")


def test_an_unclean_stop_of_a_per_node_provider_is_not_repeated_as_a_failed_run() -> None:
    """The state "failed" of its instances looks like that of a batch unit that the follower waits for."""
    web = spec("web", colocate_with="vip", requires_any="vip base")
    world = cluster(on("vip", "a", "b", instances=None), on("base", "c"), web)
    behave(world, "vip", is_unclean=True)
    world.run(3 * SEC)
    for name in ("vip", "web"):
        assert synodctl(world, "c", StartUnits(unit=u(name), is_waiting=True)).status == 0
    for node in "ab":
        systemctl(world, node, "stop", "vip")
    world.run(60 * SEC)
    assert [world[node].services.runs(u("vip")) for node in "ab"] == [1, 1]
    assert (where(world, "vip"), where(world, "web")) == ("", "")
