# SPDX-License-Identifier: LGPL-2.1-or-later
"""Annotations that differ between nodes, change, or are removed while instances run."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.events import DevicesLoaded, SpecsLoaded
from synod.engine.protocol.requests import Adopt, ConfirmOff, Drain, Leave, StartUnits, StopUnits
from synod.engine.status import cluster as status
from synod.model.commands import NodeState
from synod.sim.machine.unit_files import GRANT
from tests.scenarios.cluster.test_rights import W, with_witness
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    leased_on,
    node_of,
    on,
    row,
    said,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)
from tests.scenarios.units.annotations import A, B, C, alarms, annotate, runs

# Drift


def test_a_witness_has_no_say_in_annotations() -> None:
    world = with_witness()
    annotate(world, on("db", "a", "b", instances=2), "ab")
    assert systemctl(world, "a", "start", "db").status == 0
    becomes(world, lambda: where(world, "db") == "ab", "the witness's Instances=1 is no limit")
    assert status.show(node_of(world, "a"), u("db"))["differing"] == []
    assert said(world["w"], MessageId.SPEC_DIFFERS, "db") == []
    assert synodctl(world, "a", Adopt(unit=u("db"), node=W)).status == 12


def test_a_node_that_has_left_has_no_say_in_annotations() -> None:
    world = cluster(spec("db"))
    world.run(3 * SEC)
    assert synodctl(world, "c", Leave()).status == 0
    annotate(world, spec("db", priority=5), "ab")
    assert status.show(node_of(world, "a"), u("db"))["differing"] == []
    assert synodctl(world, "a", Adopt(unit=u("db"), node=C)).status == 12


def test_a_node_with_another_annotation_is_warned_and_gets_no_grant() -> None:
    world = cluster(spec("db"))
    world["c"].reload({u("db"): spec("db", priority=5)})
    world.run(SEC)
    (text,) = said(world["c"], MessageId.SPEC_DIFFERS, "db")
    assert "synodctl adopt db.service --from c" in text
    assert said(world["a"], MessageId.SPEC_DIFFERS, "db") == []
    for name in "ab":
        assert synodctl(world, "c", Drain(node=NodeName(name), is_drained=True)).status == 0
    assert systemctl(world, "c", "start", "db").status == 1
    assert synodctl(world, "a", Adopt(unit=u("db"), node=C)).status == 0
    assert len(said(world["a"], MessageId.SPEC_DIFFERS, "db")) == 1
    assert systemctl(world, "c", "start", "db").status == 0
    assert where(world, "db") == "c"


def test_while_nodes_disagree_the_stricter_number_counts() -> None:
    world = cluster(spec("db", instances=3))
    world["c"].reload({u("db"): spec("db", instances=1)})
    world.run(SEC)
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    world.run(3 * SEC)
    assert len(where(world, "db")) == 1
    world["c"].reload({u("db"): spec("db", instances=3)})
    becomes(world, lambda: len(where(world, "db")) == 3, "all three run")


def test_fewer_instances_stop_nothing_and_start_nothing_more() -> None:
    world = cluster(spec("db", instances=2))
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: len(where(world, "db")) == 2, "both run")
    homes = where(world, "db")
    annotate(world, spec("db", instances=1))
    assert (where(world, "db"), runs(world, "db")) == (homes, 2)
    assert any(text.startswith("surplus: db.service runs on") for text in alarms(world, "db"))
    assert synodctl(world, "a", Drain(node=NodeName(homes[0]), is_drained=True)).status == 0
    becomes(world, lambda: where(world, "db") == homes[1], "one is left, and none is started for it")
    assert runs(world, "db") == 2


def test_from_per_node_to_exclusive_stops_nothing() -> None:
    world = cluster(spec("db", instances=None))
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: where(world, "db") == "abc", "all run")
    annotate(world, spec("db"))
    assert (where(world, "db"), runs(world, "db")) == ("abc", 3)
    (alarm,) = alarms(world, "db")
    call = synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=True))
    assert (call.status, call.answer) == (1, alarm)
    for name in "ab":
        systemctl(world, name, "stop", "db")
    becomes(world, lambda: len(row(world, "db").grants) == 1, "the last one is granted")
    assert (where(world, "db"), runs(world, "db")) == ("c", 3)


def test_an_adopted_limit_stops_nothing_that_ran_without_one() -> None:
    world = cluster(spec("db", instances=None))
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: where(world, "db") == "abc", "all run")
    annotate(world, spec("db"), "b")
    assert synodctl(world, "a", Adopt(unit=u("db"), node=B)).status == 0
    world.run(5 * SEC)
    assert (where(world, "db"), runs(world, "db")) == ("abc", 3)
    assert any(text.startswith("surplus: ") for text in alarms(world, "db"))


def test_from_exclusive_to_per_node_and_back_restarts_nothing() -> None:
    world = cluster(spec("db"))
    systemctl(world, "a", "start", "db")
    annotate(world, spec("db", instances=None))
    assert row(world, "db").grants == {}
    becomes(world, lambda: where(world, "db") == "abc", "it is wanted, and it may run everywhere")
    annotate(world, spec("db"))
    assert (where(world, "db"), runs(world, "db")) == ("abc", 3)
    assert any(text.startswith("surplus: ") for text in alarms(world, "db"))


def test_a_provider_is_up_for_others_also_when_its_number_is_not_limited_any_more() -> None:
    """Its grant ends, but the other nodes have readiness that was reported under that grant."""
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"))
    systemctl(world, "a", "start", "db")
    annotate(world, on("db", "a", instances=None))
    assert systemctl(world, "b", "start", "web").status == 0
    assert (where(world, "db"), runs(world, "db"), where(world, "web")) == ("a", 1, "b")


@pytest.mark.parametrize("gap", range(0, 1000, 200))
def test_an_annotation_that_was_taken_back_makes_no_rogue(gap: int) -> None:
    """Its report is committed late, when an instance runs under the next annotation."""
    world = cluster(spec("db", instances=None))
    world.run(3 * SEC)
    home = world.leader()
    assert home is not None
    for node in world.machines:
        world.network.isolate(node.__eq__, tuple(world.machines))
    world.run(gap * MSEC)
    home.reload({u("db"): spec("db")})
    world.run(2 * SEC)
    home.reload({u("db"): spec("db", instances=None)})
    systemctl(world, home.name, "start", "db")
    world.network.heal_all()
    world.run(10 * SEC)
    assert (where(world, "db"), runs(world, "db")) == (home.name, 1)
    assert not said(home, MessageId.ROGUE_COPY)


def test_a_copy_is_not_forgotten_whose_grant_goes_while_its_annotation_is_on_the_way() -> None:
    """For a moment it may run everywhere, and afterwards no node has a grant."""
    world = cluster(spec("db"))
    leader = world.leader()
    assert leader is not None
    home, other = (machine for machine in world.machines.values() if machine is not leader)
    limited, free = (on("db", home.name, instances=number) for number in (1, None))
    annotate(world, limited)
    systemctl(world, home.name, "start", "db")
    annotate(world, free, home.name)
    assert home.agent is not None
    home.agent.step(SpecsLoaded(specs=(limited,), units=()))
    for node in (home, other):
        world.synodctl(leader.name, Adopt(unit=u("db"), node=node.name))
    world.run_until(lambda: home.name in row(world, "db").found, "its copy is found", SEC)
    home.reload({u("db"): limited})
    becomes(world, lambda: row(world, "db").grant_on(home.name) is not None, "it is granted in place")
    assert (where(world, "db"), runs(world, "db")) == (home.name, 1)
    assert not said(home, MessageId.ROGUE_COPY)


# Instances on unreachable nodes


def limit_while_away(world: CheckedWorld, node: str) -> None:
    """Let the number of db be limited by all nodes but one, which is unreachable."""
    for name in world.machines:
        if name != node:
            world[name].reload({u("db"): spec("db")})
    world.run(2 * SEC)
    assert row(world, "db").spec == spec("db")


def test_an_unreported_start_is_not_made_for_the_sake_of_a_limit() -> None:
    """Its grant ends with the limit, and is made again when the limit returns."""
    world = cluster(spec("db", prefer="c:10"))
    world.run(3 * SEC)
    limited, free = (replace(world["c"].specs[u("db")], instances=number) for number in (1, None))
    world.systemctl("a", "start", u("db"))
    world.run_until(lambda: row(world, "db").grant_on(C) is not None, "c has the grant")
    world["c"].stop_agent()
    world.run(SEC)
    order = Order(world)
    annotate(world, free, "ab")
    assert synodctl(world, "a", Adopt(unit=u("db"), node=A)).status == 0
    assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=False)).status == 0
    annotate(world, limited, "ab")
    assert list(row(world, "db").found) == [C]
    world["c"].is_agent_wanted = True
    world["c"].start_agent_later(0)
    world.run(3 * SEC)
    assert not [line for line in order.lines if line.startswith("db activating c")]


def test_a_copy_counts_that_was_started_on_an_unreachable_node() -> None:
    world = cluster(spec("db", instances=None))
    world.run(3 * SEC)
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    systemctl(world, "c", "start", "db")
    world.run(2 * SEC)
    limit_while_away(world, "c")
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status != 0
    assert "db.service runs on c and cannot be granted there: the node is lost" in alarms(world, "db")[0]
    assert (where(world, "db"), list(row(world, "db").found)) == ("c", [C])
    world.network.heal_all()
    # Its lease is over when c learns of the limit: it stops like any other.
    becomes(world, lambda: where(world, "db") in ("a", "b"), "it is started under a grant")


def test_a_copy_is_not_forgotten_for_a_report_that_is_older_than_the_limit() -> None:
    """The report that it is down in the middle of a restart reaches the log long afterwards."""
    world = cluster(spec("db", instances=None))
    systemctl(world, "c", "start", "db")
    world.run(3 * SEC)
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    world.run(2 * SEC)
    systemctl(world, "c", "stop", "db")
    world.run(SEC)
    systemctl(world, "c", "start", "db")
    limit_while_away(world, "c")
    assert (where(world, "db"), list(row(world, "db").found)) == ("c", [C])
    behave(world, "db", stop_usec=2 * SEC)
    world.network.heal_all()
    world.run(10 * SEC)  # the checkers see to it that it counts as long as it runs
    assert C not in row(world, "db").found


def test_a_node_that_is_reachable_again_reports_that_no_copy_runs() -> None:
    world = cluster(spec("db", instances=None))
    world.run(3 * SEC)
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    world.run(3 * SEC)
    limit_while_away(world, "c")
    assert list(row(world, "db").found) == [C]
    world.network.heal_all()
    becomes(world, lambda: not row(world, "db").found, "none is found")
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0


def test_a_start_of_which_nothing_is_known_yet_is_no_copy_that_is_down() -> None:
    """It has passed the gate just before c learns of the limit."""
    world = cluster(spec("db", instances=None))
    world.run(3 * SEC)
    world["c"].news_usec = SEC
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    world.run(3 * SEC)
    limit_while_away(world, "c")
    systemctl(world, "c", "start", "db")
    world.network.heal_all()
    world.run(5 * SEC)  # the checkers count
    assert world["c"].services.runs(u("db")) == 1
    assert (where(world, "db"), list(row(world, "db").found)) == ("", [])


@pytest.mark.parametrize("gap", range(4))
def test_a_node_that_limits_the_number_reports_its_instance_once_it_has_read_it(gap: int) -> None:
    """A start has passed the gate just before the other nodes' limit closed it."""
    world = cluster(spec("db", instances=None))
    world.run(3 * SEC)
    machine = world["c"]
    machine.news_usec = 100 * MSEC
    for name in "ab":
        world[name].reload({u("db"): spec("db")})
    world.run(gap * MSEC)
    world.systemctl("c", "start", u("db"))
    world.run_until(lambda: not machine.exists(GRANT + u("db")), "the gate is closed", SEC)
    machine.reload({u("db"): spec("db")})
    assert machine.agent is not None
    machine.agent.step(SpecsLoaded(specs=(spec("db"),), units=()))
    world.run(3 * SEC)
    assert not said(machine, MessageId.ROGUE_COPY)


@pytest.mark.parametrize("restarted", ["nothing", "PID 1", "the agent"])
def test_the_end_of_a_lease_proves_nothing_of_a_unit_that_needed_none(restarted: str) -> None:
    """It is limited after its node was fenced; the node stops it before it comes back."""
    world = cluster(spec("db", instances=None), leased_on("web", "c"))
    world.run(3 * SEC)
    for node, name in (("a", "web"), ("c", "db")):
        assert systemctl(world, node, "start", name).status == 0
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    assert world["a"].agent is not None
    nodes = world["a"].agent.node.state.nodes
    becomes(world, lambda: nodes[C].state is NodeState.FENCED, "c is fenced")
    limit_while_away(world, "c")
    assert (where(world, "db"), list(row(world, "db").found)) == ("c", [C])
    world.synodctl("a", StartUnits(unit=u("db"), is_waiting=False))
    world.run(3 * SEC)
    assert where(world, "db") == "c"
    asked: list[str] = []
    world.say = lambda line: asked.append(line) if "c -> RunJob" in line else None
    behave(world, "db", "c", stop_usec=2 * SEC)
    before = len(world.log.committed)
    world.network.heal_all()
    if restarted == "the agent":
        world["c"].kill_agent()
    if restarted == "PID 1":
        world.run_until(lambda: bool(asked), "db is to stop")
        world["c"].reexecute(400 * MSEC)
        world.run(350 * MSEC)
        assert len(asked) <= 3
    becomes(world, lambda: nodes[C].state is NodeState.ONLINE, "c is back")
    becomes(world, lambda: where(world, "db") in ("a", "b"), "db is started under a grant")
    assert len(world.log.committed) - before < 20, "the log is not filled with requests to be let in"


def test_a_node_starts_nothing_before_the_others_know_its_limit() -> None:
    """The limit is lowered between the grant and the start."""
    world = cluster(spec("db", instances=2))
    world.run(3 * SEC)
    world.synodctl("a", StartUnits(unit=u("db"), is_waiting=False))
    world.run_until(lambda: len(row(world, "db").grants) == 2, "both are granted")
    machine = world[row(world, "db").grants[1].node]
    assert machine.agent is not None
    assert not machine.agent.node.view.open_gates, "the entry has not reached this node yet"
    machine.reload({u("db"): spec("db")})
    machine.agent.step(SpecsLoaded(specs=(spec("db"),), units=()))
    world.run(5 * SEC)
    assert runs(world, "db") == 1


# Annotations that are taken away


def test_a_copy_that_is_not_annotated_any_more_counts_where_the_number_is_limited_now() -> None:
    world = cluster(spec("db", instances=None))
    assert systemctl(world, "c", "start", "db").status == 0
    world["c"].reload({})
    world.run(SEC)
    annotate(world, spec("db", instances=1), "ab")
    world.systemctl("b", "start", u("db"))
    world.run(3 * SEC)
    assert where(world, "db") == "c"
    assert "it is not annotated there" in alarms(world, "db")[-1]
    assert systemctl(world, "c", "stop", "db").status == 0
    becomes(world, lambda: where(world, "db") in ("a", "b"), "it runs where it is annotated")


@pytest.mark.parametrize("is_new", [False, True])
def test_a_copy_that_is_not_annotated_any_more_outlasts_a_time_without_a_limit(is_new: bool) -> None:
    """A new agent on its node has no reason to read it before the number is limited again."""
    world = cluster(spec("db", prefer="c:100"))
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    world["c"].reload({})
    for one in on("db", "c", instances=None), spec("db"):
        world.run(3 * SEC)
        annotate(world, one, "ab")
        if is_new:
            world["c"].kill_agent()
    world.run(10 * SEC)
    assert where(world, "db") == "c"
    assert "it is not annotated there" in alarms(world, "db")[-1]


def test_an_exit_is_reported_also_when_the_annotation_is_gone() -> None:
    world = cluster(on("db", "c", instances=None), on("web", "b", binds_to="db", after="db"))
    assert systemctl(world, "c", "start", "db").status == 0
    assert systemctl(world, "b", "start", "web").status == 0
    specs = world["c"].specs
    world["c"].reload({name: one for name, one in specs.items() if name != u("db")})
    world.run(3 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("c", "b"), "an annotation stops nothing"
    world["c"].services.crash(u("db"))
    becomes(world, lambda: where(world, "web") == "", "the bound unit is down")


def test_of_more_copies_than_may_run_one_that_fails_does_not_come_back() -> None:
    world = cluster(on("db", instances=2))
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: len(where(world, "db")) == 2, "both run")
    first, second = where(world, "db")
    annotate(world, spec("db", instances=1))
    assert where(world, "db") == first + second, "an annotation stops nothing"
    behave(world, "db", restart_usec=SEC)
    world[first].services.crash(u("db"))
    world.run_until(lambda: where(world, "db") == second, "one is left", 5 * SEC)
    world.run(5 * SEC)
    assert where(world, "db") == second


def test_a_copy_that_ran_on_without_a_watchdog_is_granted_when_it_is_reported() -> None:
    """It was granted, and the limit taken away and brought back, while its node was cut off for long."""
    world = cluster(on("db", "c"))
    world.run(3 * SEC)
    for name in "ab":
        world[name].devices[C] = "fails"
        agent = world[name].agent
        assert agent is not None
        agent.step(DevicesLoaded(targets=(C,)))
    world.run(2 * SEC)
    limited, free = (replace(world["c"].specs[u("db")], instances=number) for number in (1, None))
    world.systemctl("a", "start", u("db"))
    world.run_until(lambda: row(world, "db").grant_on(C) is not None, "c has the grant")
    world.run(5 * MSEC)
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    world.run(40 * SEC)
    annotate(world, free, "ab")
    annotate(world, limited, "ab")
    world.network.heal_all()
    becomes(world, lambda: row(world, "db").grant_on(C) is not None, "it is granted in place")
    assert where(world, "db") == "c"


@pytest.mark.parametrize("instances", [2, None])
def test_a_lost_holder_keeps_its_limit_until_it_is_proved_to_be_off(instances: int | None) -> None:
    """If the limit ended with the node's annotation, other copies would start beside its own."""
    one = spec("db", prefer="c:10")
    world = cluster(one)
    world.run(3 * SEC)
    behave(world, "db", stop_usec=8 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    annotate(world, replace(one, instances=instances), "ab")
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    becomes(world, lambda: row(world, "db").spec != one, "the new annotation counts")
    assert not world["c"].services.show(u("db")).is_populated or not world["c"].is_on


def half_rolled_out() -> CheckedWorld:
    """Return a cluster in which c runs the one db, of which a and b allow any number by now."""
    one = spec("db", prefer="c:10")
    world = cluster(one)
    behave(world, "db", stop_usec=8 * SEC)
    systemctl(world, "c", "start", "db")
    annotate(world, replace(one, instances=None), "ab")
    return world


def test_a_holder_whose_agent_is_stopped_keeps_its_limit() -> None:
    """If the limit ended with the node's annotation, a second copy would start."""
    world = half_rolled_out()
    world["c"].stop_agent()
    world.run(10 * SEC)
    assert where(world, "db") == "c"


def test_a_holder_that_goes_down_keeps_its_limit_until_its_copy_is_gone() -> None:
    world = half_rolled_out()
    world["c"].shut_down(is_reboot=False)
    world.run_until(lambda: where(world, "db") not in ("", "c"), "db runs elsewhere")
    assert not world["c"].is_on or not world["c"].services.show(u("db")).is_populated
    becomes(world, lambda: where(world, "db") == "ab", "the new annotation counts")


def test_no_instance_is_granted_while_a_lost_node_may_run_one_without_a_grant() -> None:
    """The holder refuses a grant during a conflict, so each grant was released and made again."""
    per_node = spec("db", instances=None)
    world = cluster(per_node)
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    assert systemctl(world, "a", "stop", "db").status == 0
    world["c"].power_cut()
    world.run(10 * SEC)
    annotate(world, replace(per_node, instances=3), "ab")
    world.run(5 * SEC)
    assert where(world, "db") == "b"
    assert not said(world["a"], MessageId.UNIT_STOPPED, "db")
    assert synodctl(world, "a", ConfirmOff(node=C)).status == 0
    assert synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=False)).status == 0
    becomes(world, lambda: where(world, "db") == "ab", "the conflict is over, and a gets its grant")


def test_an_instance_that_came_up_without_its_annotation_is_reported_when_that_returns() -> None:
    db = spec("db", instances=None)
    world = cluster(db)
    world.synodctl("a", StartUnits(unit=db.unit, is_waiting=False))
    world.run_until(lambda: world["c"].services.show(db.unit).active == "activating", "db starts")
    world["c"].reload({})
    world.run(SEC)
    # A new start request makes the log forget the instances that it lists as down.
    assert synodctl(world, "a", StartUnits(unit=db.unit, is_waiting=True)).status == 0
    world.run(SEC)
    assert where(world, "db") == "abc"
    assert C not in row(world, "db").observed
    annotate(world, db, "c")
    assert row(world, "db").observed.get(C) == "active"
