# SPDX-License-Identifier: LGPL-2.1-or-later
"""A failed unit is restarted on its node, and then on other nodes. test_retries.py has the pauses."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import AttributeRequest, MoveTo, StartUnits
from synod.engine.status import cluster as status
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    gate_text,
    leased_on,
    on,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)


def running(*specs: UnitSpec) -> CheckedWorld:
    """A cluster with three voters in which db runs."""
    world = cluster(*specs)
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "db").status == 0
    world.run(SEC)
    return world


def crash(world: CheckedWorld, name: str = "db") -> None:
    world[where(world, name)].services.crash(u(name))


def test_a_crash_is_recovered_in_place() -> None:
    world = running(spec("db"))
    home = where(world, "db")
    crash(world)
    becomes(world, lambda: where(world, "db") == home, "db is back")
    assert [(node, fail_count.count) for node, fail_count in row(world, "db").fail_counts.items()] == [
        (home, 1)
    ]


def test_the_third_failure_sends_it_elsewhere() -> None:
    world = running(spec("db"))
    home = where(world, "db")
    for _ in range(2):
        crash(world)
        becomes(world, lambda: where(world, "db") == home, "db is back")
    crash(world)
    becomes(world, lambda: where(world, "db") not in ("", home), "db runs elsewhere")


def test_a_recovery_that_fails_goes_on_elsewhere() -> None:
    world = running(spec("db", failure_limit=2))
    home = where(world, "db")
    behave(world, "db", home, failures=100)
    crash(world)
    becomes(world, lambda: where(world, "db") not in ("", home), "db runs elsewhere")
    assert row(world, "db").fail_counts[NodeName(home)].count == 2


def test_a_unit_that_fails_everywhere_is_tried_at_once_after_a_start_request() -> None:
    world = running(on("db", "a", "b", failure_limit=2))
    behave(world, "db", failures=100)
    crash(world)
    world.run(20 * SEC)
    assert where(world, "db") == ""
    behave(world, "db", failures=0)
    assert systemctl(world, "c", "start", "db").status == 0
    assert len(where(world, "db")) == 1
    assert row(world, "db").fail_counts == {}


def test_a_start_that_waits_while_everything_fails_gets_the_reason() -> None:
    world = running(on("db", "a", "b", failure_limit=1), on("web", "c", requires="db", after="db"))
    behave(world, "db", failures=100, start_usec=SEC)
    crash(world)
    world.run(200 * MSEC)
    call = world.wait(world.systemctl("c", "start", u("web")))
    assert call.status == 1
    # Whichever waiter is answered first ends the start, and with it the other one.
    about = ("synod-gate@web.service.service", "synod-await@db.service.service")
    (text, *_) = [text for _, text, unit, _ in world["c"].journal if unit in about]
    assert text.endswith(
        "db.service failed on a, b: result 'exit-code'; no other node may run it (c: not in Nodes=a b); "
        "the cluster keeps trying"
    )


def test_a_start_waits_for_a_recovery_that_succeeds() -> None:
    world = running(spec("db"), on("web", "c", requires="db", after="db"))
    behave(world, "db", start_usec=SEC)
    crash(world)
    world.run(200 * MSEC)
    assert world.wait(world.systemctl("c", "start", u("web"))).status == 0
    assert where(world, "web") == "c"


@pytest.mark.parametrize("nodes", ["a", "ab", "abc"])
def test_a_start_that_fails_is_tried_once_on_each_node(nodes: str) -> None:
    world = cluster(on("db", *nodes))
    world.run(3 * SEC)
    behave(world, "db", failures=100)
    order = Order(world)
    call = systemctl(world, "c", "start", "db")
    assert call.status == 1
    assert call.ended - call.begun < SEC
    assert sorted(line[-1] for line in order.lines if line.startswith("db activating")) == list(nodes)


@pytest.mark.parametrize(("caller", "status"), [("a", 1), ("b", 0), ("c", 0)])
def test_a_first_start_that_fails_succeeds_on_the_next_node(caller: str, status: int) -> None:
    world = cluster(spec("db", prefer="a:100 b:50"))
    world.run(3 * SEC)
    behave(world, "db", "a", failures=100)
    assert systemctl(world, caller, "start", "db").status == status
    becomes(world, lambda: where(world, "db") == "b", "db runs on b")


def test_a_first_start_that_fails_slowly_is_tried_once_on_each_node() -> None:
    world = cluster(on("db", "a", "b", failure_expire_usec=2 * SEC))
    world.run(3 * SEC)
    for node in "ab":
        behave(world, "db", node, failures=100, start_usec=5 * SEC)
    order = Order(world)
    assert systemctl(world, "c", "start", "db").status == 1
    assert sum(line.startswith("db activating") for line in order.lines) == 2


@pytest.mark.parametrize("partners", ["disk", "disk address"])
@pytest.mark.parametrize("broken", ["a", "ab"])
def test_a_failed_first_start_takes_its_group_to_the_next_node(partners: str, broken: str) -> None:
    db = on("db", "a", "b", requires=partners, after=partners, colocate_with=partners)
    world = cluster(db, *(spec(name, prefer="a:100") for name in partners.split()))
    world.run(3 * SEC)
    for node in broken:
        behave(world, "db", node, failures=100)
    assert systemctl(world, "c", "start", "db").status == (0 if broken == "a" else 1)
    assert (where(world, "disk"), where(world, "db")) == ("b", "b" if broken == "a" else "")


@pytest.mark.parametrize("keys", [{}, {"failure_limit": 0}, {"is_managed": False}])
def test_a_oneshot_or_a_unit_without_recovery_gets_a_single_attempt(keys: dict[str, object]) -> None:
    world = cluster(spec("db", prefer="a:100", **keys))
    world.run(3 * SEC)
    behave(world, "db", "a", failures=1, is_brief=not keys)
    order = Order(world)
    assert systemctl(world, "c", "start", "db").status == 1
    world.run(3 * SEC)
    assert [line for line in order.lines if line.startswith("db activating")] == ["db activating a"]


def test_a_unit_with_one_node_left_does_not_wait_for_an_absent_node() -> None:
    world = running(on("db", "a", "b", failure_limit=1, failure_expire_usec=60 * SEC))
    home = where(world, "db")
    other = "ab".replace(home, "")
    world[other].power_cut()
    world.run(5 * SEC)
    crash(world)
    becomes(world, lambda: where(world, "db") == home, "db is tried again", 2 * SEC)


def test_a_new_leader_goes_on_counting_down() -> None:
    world = running(on("db", "c", failure_limit=1, failure_expire_usec=20 * SEC), on("x", "a", "b"))
    world["c"].services.crash(u("db"))
    world.run(SEC)
    assert list(row(world, "db").fail_counts) == ["c"]
    leader = world.leader()
    assert leader is not None
    leader.kill_agent()
    world.run_until(lambda: world.leader() not in (None, leader), "somebody else leads")
    forgotten = lambda: world.leader() is not None and row(world, "db").fail_counts == {}  # noqa: E731
    world.run_until(forgotten, "it is forgotten", 30 * SEC)
    assert where(world, "db") == "c"


def test_the_group_goes_along() -> None:
    world = running(
        spec("db"),
        spec("web", colocate_with="db", requires="db", after="db", failure_limit=1),
    )
    systemctl(world, "a", "start", "web")
    home = where(world, "db")
    order = Order(world)
    crash(world, "web")
    becomes(world, lambda: where(world, "web") not in ("", home), "web runs elsewhere")
    assert where(world, "db") == where(world, "web")
    assert order.index("db deactivating") < order.index("db active") < order.index("web activating")


def test_a_move_also_moves_the_colocated_unit() -> None:
    world = running(spec("db"), spec("web", colocate_with="db"))
    systemctl(world, "a", "start", "web")
    home = where(world, "db")
    target = "abc".replace(home, "")[0]
    synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName(target)))
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == (target, target), "both have moved")


def test_room_is_made_for_the_more_important() -> None:
    world = cluster(on("batch", "a", "b"), on("db", "a", priority=10, separate_from="batch"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "batch")
    assert where(world, "batch") == "a"
    order = Order(world)
    assert systemctl(world, "c", "start", "db").status == 0
    becomes(world, lambda: (where(world, "db"), where(world, "batch")) == ("a", "b"), "both run")
    assert order.index("batch inactive a") < order.index("db activating a")


def test_no_room_is_made_by_who_has_to_be_there_as_well() -> None:
    world = cluster(
        spec("batch"),
        spec("db", requires="batch", priority=10, colocate_with="batch", separate_from="batch"),
    )
    world.run(3 * SEC)
    systemctl(world, "c", "start", "batch")
    home, order = where(world, "batch"), Order(world)
    assert systemctl(world, "c", "start", "db").status == 1
    world.run(5 * SEC)
    assert where(world, "batch") == home
    assert not [line for line in order.lines if line.startswith("batch")]


def test_attributes_decide_where_a_unit_may_run() -> None:
    condition = spec("db", where="disk=fast")
    world = cluster(condition)
    call = systemctl(world, "a", "start", "db")
    assert call.status == 1
    (text,) = gate_text(world["a"], "db")
    assert "a: Where=disk=fast, and the node has no such attribute" in text
    request = AttributeRequest(node=NodeName("b"), name="disk", value="fast")
    assert synodctl(world, "c", request).status == 0
    becomes(world, lambda: where(world, "db") == "b", "db is placed where it may run")
    assert synodctl(world, "c", AttributeRequest(node=NodeName("b"), name="disk", value="")).status == 0
    world.run(2 * SEC)
    assert where(world, "db") == "b"
    assert synodctl(world, "c", AttributeRequest(node=NodeName("b"), name="name", value="x")).status == 12


def test_instances_on_every_node_but_those_to_avoid() -> None:
    world = cluster(spec("db", instances=None, avoid_nodes="b"))
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: where(world, "db") == "ac", "db runs where it may")
    assert systemctl(world, "b", "start", "db").status == 1
    assert any("db.service may not run here: AvoidNodes= names it" in t for t in gate_text(world["b"], "db"))


def test_why() -> None:
    world = running(spec("db", nodes="a b", prefer="b:10"))
    agent = world["c"].agent
    assert agent is not None
    assert status.why(agent.node, u("db")) == {
        "unit": "db.service",
        "text": "db.service runs on b",
        "nodes": {
            "a": {"score": 0, "reasons": [], "blocked": "", "placed": False},
            "b": {
                "score": 11,
                "reasons": [
                    {"points": 10, "text": "Prefer=b:10"},
                    {"points": 1, "text": "Stickiness=1, it runs there"},
                ],
                "blocked": "",
                "placed": True,
            },
            "c": {
                "score": -1000000,
                "reasons": [{"points": -1000000, "text": "not in Nodes=a b"}],
                "blocked": "not in Nodes=a b",
                "placed": False,
            },
        },
    }
    assert status.why(agent.node, u("ghost")) is None


def test_show_lists_fail_counts_and_constraints_as_text() -> None:
    world = running(spec("db", prefer="b:10", where="name!=c"))
    crash(world)
    becomes(world, lambda: where(world, "db") == "b", "db is back")
    agent = world["c"].agent
    assert agent is not None
    shown = status.show(agent.node, u("db"))
    assert shown is not None
    assert shown["failures"] == {"b": 1}
    assert isinstance(shown["spec"], dict)
    assert (shown["spec"]["prefer"], shown["spec"]["where"]) == (["b:10"], ["name!=c"])


def test_a_new_agent_stops_an_instance_that_blocks_a_conflicting_unit() -> None:
    """The stop request was committed while no agent was running."""
    world = cluster(on("db", "b", instances=None), on("web", "a", conflicts="db"))
    world.run(3 * SEC)
    assert systemctl(world, "b", "start", "db").status == 0
    world["b"].kill_agent()
    assert systemctl(world, "a", "start", "web").status == 0
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("", "a"), "db makes room")


def test_a_start_that_waits_for_a_new_agent_does_not_slip_past_a_conflicting_unit() -> None:
    """The gate was open when the agent died, and an entry committed since then requires it to be closed."""
    world = cluster(on("db", "b", instances=None), on("web", "a", conflicts="db"))
    world.run(3 * SEC)
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world["b"].kill_agent()
    world.run(3 * SEC)
    world.systemctl("b", "start", u("db"))
    assert systemctl(world, "a", "start", "web").status == 0
    order = Order(world)
    world.network.heal_all()
    world.run(10 * SEC)
    assert where(world, "web") == "a"
    assert not [line for line in order.lines if line.startswith("db ")]


def test_a_start_that_waits_for_a_new_agent_does_not_trust_an_outdated_state() -> None:
    """The gate was open when the agent died, and the state of the other instance is now unknown."""
    db = on("db", "a", "b", instances=None, failure_limit=0)
    web = on("web", "a", instances=None, requires="db", after="db")
    world = cluster(db, web)
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    assert systemctl(world, "a", "start", "web").status == 0
    world["b"].stop_agent()
    world.run(1 * SEC)
    world["a"].kill_agent()
    for node in "ab":
        world[node].services.crash(u("db"))
    world.systemctl("a", "restart", u("web"))
    order = Order(world)
    world.run(10 * SEC)
    assert "web inactive a" in order.lines
    assert "web activating a" not in order.lines


def test_a_crash_hides_from_nobody_that_the_lease_stopped_the_unit() -> None:
    """The next agent is asked for the stop of the one before it, and judges when the unit is down."""
    world = cluster(leased_on("db", "a"))
    world.run(3 * SEC)  # until there are three voters
    assert systemctl(world, "a", "start", "db").status == 0
    home = world["a"]
    world.network.isolate(lambda name: name == "a", tuple(world.machines))
    world.run_until(lambda: home.services.job_of(u("db")) == "stop", "the lease is lost")
    home.kill_agent()
    world.run_until(lambda: home.agent is not None, "the agent is back")
    world.run(100 * MSEC)
    home.services.crash(u("db"))
    world.run(100 * MSEC)
    world.network.heal_all()
    becomes(world, lambda: where(world, "db") == "a", "the unit is up again")


def stop_takes_a_start_along() -> CheckedWorld:
    """Return a cluster in which PID 1 canceled a start with the mirror, and reported that late."""
    world = cluster(on("db", "a", failure_limit=0), on("web", "b", requires="db", after="db"))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    home, other = world["a"], world["b"]
    home.kill_agent()
    late = on("late", "b", requires="db", after="db")
    other.reload({**other.specs, late.unit: late})
    world.run(10 * MSEC)
    world.systemctl("b", "start", late.unit)
    world.run_until(lambda: home.agent is not None, "the agent is back")
    assert systemctl(world, "a", "stop", "db").status == 0
    return world


def test_a_start_that_a_propagated_stop_cancels_is_still_wanted() -> None:
    world = stop_takes_a_start_along()
    assert systemctl(world, "a", "start", "db").status == 0
    becomes(world, lambda: where(world, "late") == "b", "the unit is up")


def test_a_later_start_can_be_canceled() -> None:
    """A job that the provider's stop canceled has no bearing on later commands."""
    world = stop_takes_a_start_along()
    world.run(3 * SEC)
    behave(world, "db", start_usec=3 * SEC)
    world.systemctl("b", "start", "late.service")
    world.run(500 * MSEC)
    world.systemctl("b", "stop", "late.service")
    world.run(10 * SEC)
    assert where(world, "late") == ""


def test_a_unit_stopped_with_a_lost_provider_is_still_wanted_by_the_next_agent() -> None:
    """When that agent examines the stop, the provider is up again, and nothing else shows the cause."""
    world = cluster(on("db", "a"), on("web", "b", binds_to="db"))
    world.run(3 * SEC)
    for name, node in (("db", "a"), ("web", "b")):
        assert systemctl(world, node, "start", name).status == 0
    world["a"].services.crash(u("db"))
    world.run_until(lambda: world["b"].services.job_of(u("web")) == "stop", "web is to follow db")
    world["b"].kill_agent()
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", "b"), "both are up again")


def test_a_start_that_is_canceled_while_queued_does_not_satisfy_its_dependents() -> None:
    db = on("db", "a", requires="cache", after="cache")
    world = cluster(spec("cache", instances=None), db, on("web", "c", requires="db", after="db"))
    world.run(3 * SEC)
    behave(world, "cache", "a", start_usec=3 * SEC)
    call = world.systemctl("c", "start", u("web"))
    world.run(SEC)
    assert world["a"].services.show(u("db")).job == "start"
    systemctl(world, "a", "stop", "db")
    world.run(5 * SEC)
    assert (call.status, where(world, "db"), where(world, "web")) == (1, "", "")
