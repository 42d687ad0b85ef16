# SPDX-License-Identifier: LGPL-2.1-or-later
"""Units that ran before they were annotated, copies that nobody granted, annotations that differ."""

from dataclasses import replace

import pytest

from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.events import DevicesLoaded, SpecsLoaded
from synod.engine.protocol.requests import Adopt, Drain, StartUnits, StopUnits
from synod.model.commands import Desired, NodeState
from synod.model.spec import UnitSpec
from synod.sim.machine.unit_files import GRANT, LEASE
from synod.sim.world import World
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    on,
    row,
    said,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

A, B, C = map(NodeName, "abc")


def annotate(world: World, one: UnitSpec, nodes: str = "abc") -> None:
    """Write an annotation and run daemon-reload, on one node after the other."""
    for name in nodes:
        world[name].reload({**world[name].specs, one.unit: one})
        world.run(SEC)


def start_plain(world: World, nodes: str, name: str = "db") -> None:
    """Start a unit that is not annotated."""
    for node in nodes:
        world[node].files.plain[u(name)] = None
        assert systemctl(world, node, "start", name).status == 0
    assert where(world, name) == nodes


def runs(world: World, name: str, nodes: str = "abc") -> int:
    """Return how often a unit was started on these nodes."""
    return sum(world[node].services.runs(u(name)) for node in nodes)


def alarms(world: World, name: str) -> list[str]:
    leader = world.leader()
    assert leader is not None
    assert leader.agent is not None
    return [alarm.text for _, alarm in leader.agent.node.state.alarms if alarm.unit == u(name)]


# What ran before


def test_what_runs_when_it_is_annotated_is_granted_in_place() -> None:
    world = cluster()
    start_plain(world, "b")
    annotate(world, spec("db"))
    assert (where(world, "db"), runs(world, "db")) == ("b", 1)
    assert [grant.node for grant in row(world, "db").grants.values()] == [B]
    assert row(world, "db").desired is Desired.STARTED
    assert world["b"].exists(GRANT + u("db"))
    # From here on it is a unit like any other.
    assert synodctl(world, "a", Drain(node=B, is_drained=True)).status == 0
    becomes(world, lambda: where(world, "db") in ("a", "c"), "it has moved")


def test_what_runs_when_the_cluster_is_founded_is_granted_in_place() -> None:
    world = World(0, "abc", [])
    for machine in world.machines.values():
        machine.power_on()
    world.run(SEC)
    for name in ("db", "web"):
        start_plain(world, "a", name)
    for machine in world.machines.values():
        machine.files.load({u("db"): spec("db"), u("web"): spec("web", requires="db", after="db")})
    world.form()
    becomes(world, lambda: len(row(world, "web").grants) == 1, "web is granted")
    assert (where(world, "db"), where(world, "web")) == ("a", "a")
    assert (runs(world, "db"), runs(world, "web")) == (1, 1)
    # The order holds for what was adopted as well.
    assert synodctl(world, "c", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    assert (where(world, "db"), where(world, "web")) == ("", "")


def test_two_that_run_are_granted_where_two_may() -> None:
    world = cluster()
    start_plain(world, "ac")
    annotate(world, spec("db", instances=2))
    assert sorted(grant.node for grant in row(world, "db").grants.values()) == [A, C]
    assert (where(world, "db"), runs(world, "db")) == ("ac", 2)


def test_an_annotation_starts_no_second_copy_until_somebody_asks() -> None:
    world = cluster()
    start_plain(world, "b")
    annotate(world, spec("db", instances=2))
    assert where(world, "db") == "b"
    assert synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: len(where(world, "db")) == 2, "both run")
    assert runs(world, "db", "b") == 1


def test_a_restriction_of_the_annotation_moves_nothing_that_runs() -> None:
    world = cluster()
    start_plain(world, "b")
    annotate(world, on("db", "a"))
    assert (where(world, "db"), runs(world, "db")) == ("b", 1)


def test_more_copies_than_may_run_are_a_conflict() -> None:
    world = cluster()
    start_plain(world, "ab")
    annotate(world, spec("db"))
    assert (where(world, "db"), runs(world, "db")) == ("ab", 2)
    (alarm,) = alarms(world, "db")
    assert alarm.startswith("conflict: db.service runs on a, b, Instances=1: nothing is started or stopped")
    assert "systemctl stop db.service" in alarm
    assert alarm.endswith("on b")  # a came first and was granted: a stop there would be a stop of all
    systemctl(world, "b", "stop", "db")
    world.run(5 * SEC)
    assert (where(world, "db"), runs(world, "db")) == ("a", 2)
    assert len(alarms(world, "db")) == 1


def test_a_copy_that_is_annotated_later_is_no_rogue() -> None:
    world = cluster()
    start_plain(world, "ab")
    annotate(world, spec("db"), "a")
    becomes(world, lambda: len(row(world, "db").grants) == 1, "that of a is granted")
    annotate(world, spec("db"), "bc")
    assert (where(world, "db"), runs(world, "db")) == ("ab", 2)
    assert [text for text in alarms(world, "db") if "conflict" in text]
    # What fails is not placed anew beside the copy that was found: that one takes its place.
    world["a"].services.crash(u("db"))
    becomes(world, lambda: [grant.node for grant in row(world, "db").grants.values()] == [B], "b is granted")
    assert (where(world, "db"), runs(world, "db")) == ("b", 2)


def test_a_stop_of_all_stops_those_that_were_found_as_well() -> None:
    world = cluster()
    start_plain(world, "ab")
    annotate(world, spec("db"))
    assert synodctl(world, "c", StopUnits(unit=u("db"), is_waiting=False)).status == 0
    becomes(world, lambda: where(world, "db") == "", "both are stopped")
    assert synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    assert len(where(world, "db")) == 1


def test_a_lost_node_with_a_copy_that_was_found_is_waited_for() -> None:
    world = cluster()
    start_plain(world, "ab")
    annotate(world, spec("db"))
    victim = next(name for name in "ab" if world.leader() is not world[name])
    world[victim].power_cut()
    other = "b" if victim == "a" else "a"
    becomes(world, lambda: len(row(world, "db").grants) == 1, "the other one is granted after the proof")
    assert where(world, "db") == other
    assert runs(world, "db", other) == 1


def test_agents_that_are_killed_do_not_make_a_found_copy_a_rogue() -> None:
    world = cluster()
    start_plain(world, "ab")
    annotate(world, spec("db"))
    for name in "abc":
        world[name].kill_agent()
        world[name].start_agent()
    world.run(10 * SEC)
    assert (where(world, "db"), runs(world, "db")) == ("ab", 2)


# Rogue copies


def forge(world: World, node: str, name: str) -> None:
    """Start a unit past its gate, by files that nobody granted."""
    machine = world[node]
    machine.is_forged = True
    machine.run[GRANT + u(name)] = machine.run[LEASE] = 1
    systemctl(world, node, "start", name)


def test_a_forged_grant_is_alarmed_and_its_copy_stopped() -> None:
    world = cluster(spec("db", instances=1))
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    other = "abc".replace(home, "")[0]
    forge(world, other, "db")
    becomes(world, lambda: where(world, "db") == home, "the rogue copy is stopped")
    (alarm,) = alarms(world, "db")
    assert alarm == f"'db.service' runs on {other} without a grant, and {home} holds it: it is stopped."
    assert said(world[other], MessageId.ROGUE_COPY, "db") == [alarm]
    assert row(world, "db").desired is Desired.STARTED


def test_a_rogue_copy_that_nobody_else_holds() -> None:
    world = cluster(spec("db"))
    forge(world, "b", "db")
    becomes(world, lambda: where(world, "db") == "", "the rogue copy is stopped")
    assert alarms(world, "db") == [
        "'db.service' runs on b without a grant, and nobody holds it: it is stopped."
    ]


def test_a_rogue_copy_that_is_only_alarmed() -> None:
    world = cluster(spec("db", stops_rogue_copies=False))
    forge(world, "b", "db")
    world.run(5 * SEC)
    assert where(world, "db") == "b"
    (alarm,) = alarms(world, "db")
    assert "RogueCopy=alarm" in alarm


# Drift


def test_a_node_with_another_annotation_is_told_and_gets_nothing() -> None:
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
    assert any(text.startswith("conflict: db.service runs on") for text in alarms(world, "db"))
    assert synodctl(world, "a", Drain(node=NodeName(homes[0]), is_drained=True)).status == 0
    becomes(world, lambda: where(world, "db") == homes[1], "one is left, and none is started for it")
    assert runs(world, "db") == 2


def test_from_everywhere_to_one_copy_stops_nothing() -> None:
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
    assert any(text.startswith("conflict: ") for text in alarms(world, "db"))


def test_from_one_copy_to_everywhere_and_back_restarts_nothing() -> None:
    world = cluster(spec("db"))
    systemctl(world, "a", "start", "db")
    annotate(world, spec("db", instances=None))
    assert row(world, "db").grants == {}
    becomes(world, lambda: where(world, "db") == "abc", "it is wanted, and it may run everywhere")
    annotate(world, spec("db"))
    assert (where(world, "db"), runs(world, "db")) == ("abc", 3)
    assert any(text.startswith("conflict: ") for text in alarms(world, "db"))


def test_a_provider_is_up_for_others_also_when_its_number_is_not_limited_any_more() -> None:
    """Seed 65227: its grant was gone, and they held on to the word of that grant."""
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"))
    systemctl(world, "a", "start", "db")
    annotate(world, on("db", "a", instances=None))
    assert systemctl(world, "b", "start", "web").status == 0
    assert (where(world, "db"), runs(world, "db"), where(world, "web")) == ("a", 1, "b")


@pytest.mark.parametrize("gap", range(0, 1000, 200))
def test_an_annotation_that_was_taken_back_makes_no_rogue(gap: int) -> None:
    """The log hears of it late, when a copy runs under the next one."""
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
    """Seed 63541: for a moment it might run everywhere, and nobody had a grant afterwards."""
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


# Copies that nobody can hear of


def limit_while_away(world: World, node: str) -> None:
    """Let the number of db be limited by all nodes but one, which cannot be heard."""
    for name in world.machines:
        if name != node:
            world[name].reload({u("db"): spec("db")})
    world.run(2 * SEC)
    assert row(world, "db").spec == spec("db")


def test_a_start_that_nobody_has_heard_of_is_not_made_for_the_sake_of_a_limit() -> None:
    """Seed 21616: its grant was lost with the limit, and made again when that came back."""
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


def test_a_copy_counts_that_was_started_where_nobody_hears_of_it() -> None:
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
    # Its lease is over when c hears of the number: it stops like any other.
    becomes(world, lambda: where(world, "db") in ("a", "b"), "it is started under a grant")


def test_a_copy_is_not_forgotten_for_a_report_that_is_older_than_the_limit() -> None:
    """Seed 34888: that it was down in the middle of a restart got into the log long afterwards."""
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


def test_a_node_that_is_heard_again_says_that_no_copy_runs() -> None:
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
    """It has passed the gate just before c hears of the number."""
    world = cluster(spec("db", instances=None))
    world.run(3 * SEC)
    world["c"].news_usec = SEC
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    world.run(3 * SEC)
    limit_while_away(world, "c")
    systemctl(world, "c", "start", "db")
    world.network.heal_all()
    world.run(5 * SEC)  # the checkers count
    assert (where(world, "db"), list(row(world, "db").found)) in [("c", [C]), ("", [])]


@pytest.mark.parametrize("gap", range(4))
def test_a_node_that_limits_the_number_says_what_runs_once_it_has_looked(gap: int) -> None:
    """A start has passed the gate just before it was closed by the word of the others."""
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


@pytest.mark.parametrize("what_is_new", ["nothing", "PID 1", "the agent"])
def test_the_end_of_a_lease_proves_nothing_of_a_unit_that_needed_none(what_is_new: str) -> None:
    """It is limited after its node was fenced; the node stops it before it comes back."""
    world = cluster(spec("db", instances=None), on("web", "c"))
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
    if what_is_new == "the agent":
        world["c"].kill_agent()
    if what_is_new == "PID 1":
        world.run_until(lambda: bool(asked), "db is to stop")
        world["c"].reexecute(400 * MSEC)
        world.run(350 * MSEC)
        assert len(asked) <= 3
    becomes(world, lambda: nodes[C].state is NodeState.ONLINE, "c is back")
    becomes(world, lambda: where(world, "db") in ("a", "b"), "db is started under a grant")
    assert len(world.log.committed) - before < 20, "the log is not filled with requests to be let in"


@pytest.mark.parametrize("gap", [1, 2, 3])
def test_a_node_starts_nothing_before_the_others_know_its_limit(gap: int) -> None:
    """Seed 52838: it was lowered between the grant and the start."""
    world = cluster(spec("db", instances=2))
    world.run(3 * SEC)
    world.synodctl("a", StartUnits(unit=u("db"), is_waiting=False))
    world.run_until(lambda: len(row(world, "db").grants) == 2, "both are granted")
    world.run(gap * MSEC)
    machine = world[row(world, "db").grants[1].node]
    machine.reload({u("db"): spec("db")})
    assert machine.agent is not None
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
    """A new agent on its node has no reason to look at it before the number is limited again."""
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


def test_an_end_is_told_also_when_the_annotation_is_gone() -> None:
    world = cluster(on("db", "c", instances=None), on("web", "b", binds_to="db", after="db"))
    assert systemctl(world, "c", "start", "db").status == 0
    assert systemctl(world, "b", "start", "web").status == 0
    specs = world["c"].specs
    world["c"].reload({name: one for name, one in specs.items() if name != u("db")})
    world.run(3 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("c", "b"), "an annotation stops nothing"
    world["c"].services.crash(u("db"))
    becomes(world, lambda: where(world, "web") == "", "what is bound to it is down")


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


def test_a_copy_that_ran_on_without_a_fuse_is_granted_when_it_is_heard_of() -> None:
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
    """Seed 15247: with its voice went the limit, and copies were started beside the one that it had."""
    one = spec("db", prefer="c:10")
    world = cluster(one)
    world.run(3 * SEC)
    behave(world, "db", stop_usec=8 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    annotate(world, replace(one, instances=instances), "ab")
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    becomes(world, lambda: row(world, "db").spec != one, "the new annotation counts")
    assert not world["c"].services.show(u("db")).is_populated or not world["c"].is_on


def half_rolled_out() -> World:
    """Return a cluster in which c runs the one db, of which a and b allow any number by now."""
    one = spec("db", prefer="c:10")
    world = cluster(one)
    behave(world, "db", stop_usec=8 * SEC)
    systemctl(world, "c", "start", "db")
    annotate(world, replace(one, instances=None), "ab")
    return world


def test_a_holder_whose_agent_is_stopped_keeps_its_limit() -> None:
    """Seed 53561: with its voice went the limit, and a second copy was started."""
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
