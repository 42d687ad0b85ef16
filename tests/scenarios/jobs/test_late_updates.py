# SPDX-License-Identifier: LGPL-2.1-or-later
"""On a busy machine PID 1 reports late. The agent must not take old updates as new, or confuse two stops."""

from types import SimpleNamespace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.context.view import NodeView
from synod.engine.dependencies.stop_barrier import NO_CLIENT
from synod.engine.jobs.cancel import LINGER_USEC
from synod.engine.jobs.stale_awaits import StaleAwaits
from synod.engine.protocol.requests import Drain, GateRequest, StopUnits
from synod.model.commands import Desired
from synod.model.unit_state import LocalUnit, mirror_of
from synod.sim.machine.unit_files import GRANT
from tests.scenarios.helpers import (
    DB,
    MSEC,
    SEC,
    WEB,
    becomes,
    behave,
    cluster,
    leased_on,
    node_of,
    on,
    premise,
    row,
    said,
    spec,
    synodctl,
    systemctl,
    u,
    voters,
    where,
)


def state(world: CheckedWorld, node: str, name: str) -> str:
    return world[node].services.show(u(name)).active


def holder(world: CheckedWorld, name: str) -> str:
    return next(iter(row(world, name).grants.values())).node


@pytest.mark.parametrize("seed", range(40))
@pytest.mark.parametrize("key", ["requires", "binds_to"])
def test_a_provider_that_has_just_come_up_is_not_up_again_while_it_stops(seed: int, key: str) -> None:
    world = cluster(on("db", "a", failure_limit=0), on("web", "b", **{key: "db"}, after="db"), seed=seed)
    world.run(3 * SEC)
    behave(world, "db", stop_usec=3 * SEC)
    world.systemctl("c", "start", u("web"))
    world["a"].news_usec = 400 * MSEC
    world.run_until(lambda: where(world, "db") == "a", "db is up")
    world.run(30 * MSEC)  # its hold is up as well, and the agent knows of neither
    systemctl(world, "a", "stop", "db")  # the checkers look at the order
    becomes(world, lambda: where(world, "db") + where(world, "web") == "", "both are down")
    assert row(world, "db").desired is Desired.STOPPED


def test_a_start_that_somebody_cancels_is_not_made_again() -> None:
    world = cluster(DB)
    behave(world, "db", start_usec=2 * SEC)
    start = world.systemctl("b", "start", u("db"))
    world.run_until(lambda: any(state(world, node, "db") == "activating" for node in "abc"), "db starts")
    home = holder(world, "db")
    systemctl(world, home, "stop", "db")
    world.wait(start)
    assert start.status != 0
    becomes(world, lambda: not row(world, "db").grants, "the grant is given back")
    world.run(10 * SEC)
    assert state(world, home, "db") == "inactive"
    assert len(said(world[home], MessageId.UNIT_STARTED)) == 1


def test_a_gate_that_asks_after_its_start_has_failed_says_why() -> None:
    world, answers = cluster(on("web", "b", requires="ghost", after="ghost")), list[tuple[int, str]]()
    agent = world["c"].agent
    assert agent is not None
    agent.ask(GateRequest(unit=u("web"), job=""), lambda status, text: answers.append((status, text)))
    world.run(10 * MSEC)
    reason = "no node of the cluster has an annotated unit 'ghost.service'"
    assert reason in said(world["c"], MessageId.UNIT_REFUSED, "web")[0]
    world.run(LINGER_USEC)
    assert [status for status, _ in answers] == [0]
    assert row(world, "web").desired is None


@pytest.mark.parametrize("seed", range(10))
def test_a_stop_on_lease_expiry_is_not_taken_for_a_user_s_stop(seed: int) -> None:
    """The lease is back before PID 1 has told of the stop job."""
    world = cluster(spec("db", failure_limit=0), seed=seed)
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    home, epoch = where(world, "db"), row(world, "db").grants[0].epoch
    world[home].news_usec = SEC
    world.network.isolate(lambda name: name == home, tuple(world.machines))
    world.run_until(lambda: world[home].services.job_of(u("db")) == "stop", "db is to stop")
    world.network.heal_all()
    world.run_until(lambda: state(world, home, "db") == "inactive", "db is down")
    becomes(world, lambda: where(world, "db") == home, "db is back")
    assert row(world, "db").grants[0].epoch == epoch


def test_a_gate_closes_over_a_start_of_which_nothing_is_known_yet() -> None:
    world = cluster(on("db", "a", failure_limit=0), on("web", "b", binds_to="db", after="db"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    behave(world, "web", start_usec=2 * SEC)
    world["b"].news_usec = 2 * SEC
    world.systemctl("c", "start", u("web"))
    world.run_until(lambda: GRANT + u("web") in world["b"].run, "the gate of web opens")
    world["a"].services.crash(u("db"))
    world.run(50 * MSEC)
    agent = world["b"].agent
    assert agent is not None
    assert agent.node.view.observed(u("web")).is_gone
    assert GRANT + u("web") not in world["b"].run


@pytest.mark.parametrize("delay", [5, 300, 900])
def test_a_stop_that_an_earlier_agent_began_is_not_a_user_s_stop(delay: int) -> None:
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "web")
    behave(world, "web", stop_usec=SEC)
    stop = world.systemctl("a", "stop", u("db"))
    world.run_until(lambda: world["b"].services.job_of(u("web")) == "stop", "web is to stop")
    world.run(delay * MSEC)
    world["b"].kill_agent()
    world.wait(stop)
    world.run(2 * SEC)
    assert row(world, "web").desired is Desired.STARTED
    assert row(world, "web").failure is None
    assert not row(world, "web").fail_counts
    systemctl(world, "c", "start", "db")
    becomes(world, lambda: where(world, "web") == "b", "web is back with db")


@pytest.mark.parametrize("seed", range(10))
def test_a_start_that_passed_the_gate_just_before_it_was_closed_is_not_overlooked(seed: int) -> None:
    """A unit fails; before that is known, somebody starts it through the gate that is still open."""
    world = cluster(on("db", "a", failure_limit=0), seed=seed)
    world.run(3 * SEC)
    behave(world, "db", failures=1)
    world["a"].news_usec = 400 * MSEC
    world.systemctl("b", "start", u("db"))
    world.run_until(lambda: state(world, "a", "db") == "failed", "db fails")
    world.run(30 * MSEC)
    world.systemctl("a", "start", u("db"))
    world.run(5 * SEC)  # the checkers look at the grant
    assert where(world, "db") == "a"


def test_a_gate_that_waits_says_why_the_await_beside_it_was_refused() -> None:
    """A unit that is new to the log is waited for, and its unknown provider is not."""
    world = cluster()
    world["c"].reload({u("new"): on("new", "b", binds_to="ghost", after="ghost")})
    world.run_until(lambda: u("new") in world["c"].agent.node.state.rows, "it is reported", 5 * SEC)  # type: ignore[union-attr]
    assert systemctl(world, "c", "start", "new").status != 0
    reason = "no node of the cluster has an annotated unit 'ghost.service'"
    assert any(reason in text for text in said(world["c"], MessageId.UNIT_REFUSED, "new"))


@pytest.mark.parametrize("verb", ["stop", "restart"])
def test_a_provider_cut_off_from_the_log_waits_for_unknown_dependents(verb: str) -> None:
    """Until its lease runs out, and with it the word that nobody takes over."""
    world = cluster(leased_on("db", "b"), leased_on("web", "c", requires="db", after="db"))
    becomes(world, lambda: voters(world) == ("a", "b", "c"), "all vote")
    assert systemctl(world, "b", "start", "db").status == 0
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    assert systemctl(world, "c", "start", "web").status == 0
    world.systemctl("b", verb, u("db"))
    world.run_until(lambda: world["b"].services.show(u("db")).active != "active", "db goes down", 10 * SEC)
    assert said(world["b"], MessageId.LEASE_LOST)


def test_a_late_update_about_an_earlier_start_does_not_cancel_the_next_start() -> None:
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"))
    world.run(3 * SEC)
    behave(world, "db", start_usec=3 * SEC)
    world["b"].news_usec = 400 * MSEC
    world.systemctl("b", "start", u("web"))
    world.run(50 * MSEC)
    systemctl(world, "b", "stop", "web")
    start = world.systemctl("b", "start", u("web"))
    assert world.wait(start, 20 * SEC).status == 0
    becomes(world, lambda: where(world, "web") == "b", "the later command wins")


def refused_provider(seed: int = 0) -> CheckedWorld:
    """Return a cluster in which the await for db has just failed, before the gate of web was heard."""
    world = cluster(on("db", "a"), on("web", "b", binds_to="db", after="db"), seed=seed)
    world.run(3 * SEC)
    synodctl(world, "c", Drain(node=NodeName("a"), is_drained=True))
    world["b"].news_usec = 600 * MSEC
    assert systemctl(world, "b", "start", "web").status == 1
    premise(not row(world, "web").is_wanted, "the question of the gate is on its way")
    behave(world, "db", start_usec=3 * SEC)
    synodctl(world, "c", Drain(node=NodeName("a"), is_drained=False))
    return world


@pytest.mark.parametrize("seed", range(6))
def test_a_start_that_fails_with_its_await_does_not_count_as_canceled(seed: int) -> None:
    """The unit stays wanted, as it does when the gate's request arrives first."""
    world = refused_provider(seed)
    world.run(3 * SEC)
    assert row(world, "web").is_wanted


def test_the_start_after_a_failed_await_can_be_canceled() -> None:
    world = refused_provider()
    world["b"].news_usec = 2 * MSEC
    world.run(700 * MSEC)
    synodctl(world, "c", StopUnits(unit=u("web"), is_waiting=True))
    world.systemctl("b", "start", u("web"))
    world.run(50 * MSEC)
    systemctl(world, "b", "stop", "web")
    world.run(5 * SEC)
    assert where(world, "web") == ""


@pytest.mark.parametrize("seed", range(10))
def test_a_unit_found_up_with_a_revoked_grant_is_not_published_as_ready(seed: int) -> None:
    """The agent learns at one time that the unit is up and that its grant was taken back."""
    world = cluster(on("db", "a", "b", prefer="a:9"), on("web", "c", requires="db", after="db"), seed=seed)
    world.run(3 * SEC)
    world["a"].news_usec = 400 * MSEC
    world.systemctl("b", "start", u("web"))
    world.run_until(lambda: where(world, "db") == "a", "db is up")
    synodctl(world, "b", Drain(node=NodeName("a"), is_drained=True))
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("b", "c"), "both are up")
    assert world["c"].services.runs(u("web")) == 1


@pytest.mark.parametrize(("away", "restart", "then"), [(1, 300 * MSEC, "active"), (40, None, "failed")])
def test_a_node_s_observations_reach_the_log_in_order(away: int, restart: int | None, then: str) -> None:
    """An observation that is delayed must not overwrite a later one.

    After half a minute a proposal is given up; what it said is told anew.
    """
    world = cluster(spec("db", instances=None, failure_limit=0))
    world.run(3 * SEC)
    leader = world.leader()
    node = next(machine for machine in world.machines.values() if machine is not leader)
    systemctl(world, node.name, "start", "db")
    behave(world, "db", restart_usec=restart, start_usec=300 * MSEC)
    world.network.isolate(node.name.__eq__, tuple(world.machines))
    node.services.crash(u("db"))
    world.run(away * SEC)
    world.network.heal_all()
    world.run(4 * SEC)
    assert row(world, "db").observed[node.name] == state(world, node.name, "db") == then


@pytest.mark.parametrize("seed", range(10))
def test_a_unit_found_up_after_a_stop_request_is_not_published_as_ready(seed: int) -> None:
    world = cluster(on("db", "a"), on("web", "c", binds_to="db", after="db"), seed=seed)
    world.run(3 * SEC)
    world["a"].news_usec = 400 * MSEC
    lines: list[str] = []
    world.say = lines.append
    world.systemctl("b", "start", u("web"))
    world.run_until(lambda: where(world, "db") == "a", "db is up")
    assert synodctl(world, "b", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    assert not [line for line in lines if "WriteUp(unit='db" in line]


def stopped_provider(start_usec: int) -> CheckedWorld:
    """Somebody has stopped db; then web moves, which wants it, and may be up before the await has asked."""
    world = cluster(
        on("db", "a"),
        on("web", "b", "c", wants="db", prefer="b:9"),
        on("user", "c", instances=None, requires="db", after="db"),
    )
    world.run(3 * SEC)
    behave(world, "web", start_usec=start_usec)
    assert systemctl(world, "b", "start", "web").status == 0
    becomes(world, lambda: where(world, "db") == "a", "db is up")
    assert systemctl(world, "a", "stop", "db").status == 0
    synodctl(world, "b", Drain(node=NodeName("b"), is_drained=True))
    becomes(world, lambda: where(world, "web") == "c", "web has moved")
    return world


def test_an_await_that_asks_after_a_move_is_over_does_not_start_what_was_stopped() -> None:
    world = stopped_provider(0)
    assert (row(world, "db").desired, where(world, "db")) == (Desired.STOPPED, "")


@pytest.mark.parametrize("start_usec", [0, 50 * MSEC])
def test_the_next_await_after_a_move_is_a_request_again(start_usec: int) -> None:
    world = stopped_provider(start_usec)
    assert systemctl(world, "c", "start", "user").status == 0
    assert (where(world, "db"), where(world, "user")) == ("a", "c")


def test_one_await_is_stale_though_the_job_of_its_mirror_shows_late() -> None:
    view = NodeView(me=NodeName("a"), boot="1", agent=1, is_booting=False)
    view.specs = {WEB.unit: spec("web", wants="db")}
    stale_awaits = StaleAwaits(view, SimpleNamespace(has_file=lambda _: False, awaited={}))  # type: ignore[arg-type]
    stale_awaits.start_ended(WEB.unit)
    stale_awaits.reconcile(DB.unit)
    view.set_observed(LocalUnit(unit=mirror_of(DB.unit), job="start"))
    view.jobs.refreshed(1)
    stale_awaits.reconcile(DB.unit)
    assert [stale_awaits.take(DB.unit), stale_awaits.take(DB.unit)] == [True, False]


def test_two_barriers_of_units_without_a_hold_may_end_with_one_update() -> None:
    """The end of the first barrier rechecks the second, which is also next in the list."""
    world = cluster(on("db", "a"), on("disk", "a"), on("web", "a", requires="db disk", after="db disk"))
    systemctl(world, "a", "start", "web")
    behave(world, "web", linger_usec=3 * SEC)
    barriers = node_of(world, "a")._components.barriers
    for name in ("db", "disk"):
        barriers.raise_(u(name), NO_CLIENT)
    world.run(5 * SEC)
    assert not any(barriers.is_served(u(name)) for name in ("db", "disk"))
