# SPDX-License-Identifier: LGPL-2.1-or-later
"""The placement of units: drain, move, leave, join, Instances=, colocation, differing annotations."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.requests import (
    Adopt,
    AttributeRequest,
    ConfirmOff,
    Drain,
    Leave,
    MoveTo,
    Remove,
    RestartUnits,
    StartUnits,
    StopUnits,
)
from synod.engine.status import cluster as status
from synod.model.commands import Desired, NodeState, RequestedRole
from tests.scenarios.helpers import (
    DB,
    MSEC,
    SEC,
    WEB,
    Order,
    becomes,
    behave,
    cluster,
    gate_text,
    node_of,
    on,
    row,
    said,
    spec,
    synodctl,
    systemctl,
    u,
    voters,
    where,
)


def drain(world: CheckedWorld, node: str, *, is_drained: bool = True) -> int | None:
    other = "abc".replace(node, "")[0]
    return synodctl(world, other, Drain(node=NodeName(node), is_drained=is_drained)).status


def test_a_drain_moves_units_in_order() -> None:
    world = cluster(DB, on("web", "c", requires="db", after="db"))
    systemctl(world, "c", "start", "web")
    home = where(world, "db")
    order = Order(world)
    assert drain(world, home) == 0
    becomes(world, lambda: where(world, "db") not in ("", home) and where(world, "web") == "c", "both run")
    assert order.index("web inactive c") < order.index(f"db deactivating {home}")
    assert order.index("db active") < order.index("web activating c")
    assert row(world, "db").desired is Desired.STARTED


def test_a_drained_node_gets_nothing_and_an_undrained_one_does() -> None:
    world = cluster(on("db", "a"))
    drain(world, "a")
    call = systemctl(world, "b", "start", "db")
    assert call.status == 1
    assert any("a: the node is drained" in text for text in gate_text(world["b"], "db"))
    assert drain(world, "a", is_drained=False) == 0
    becomes(world, lambda: where(world, "db") == "a", "db starts once it may")


def test_large_nodes_are_preferred_and_why_says_so() -> None:
    world = cluster(spec("db", prefer="ram>=64:10 ram<16:-5"))
    for node, amount in zip("abc", ("8", "32", "64"), strict=True):
        synodctl(world, "a", AttributeRequest(node=NodeName(node), name="ram", value=amount))
    assert systemctl(world, "a", "start", "db").status == 0
    assert where(world, "db") == "c"
    scores = status.why(node_of(world, "a"), u("db"))
    assert scores is not None
    assert "'Prefer=ram>=64:10'" in str(scores["nodes"])
    assert "'Prefer=ram<16:-5'" in str(scores["nodes"])


def test_a_move() -> None:
    world = cluster(DB, on("web", "c", requires="db", after="db"))
    systemctl(world, "c", "start", "web")
    home = where(world, "db")
    target = "abc".replace(home, "")[0]
    order = Order(world)
    assert synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName(target))).status == 0
    becomes(world, lambda: where(world, "db") == target and where(world, "web") == "c", "both run")
    assert order.index("web inactive c") < order.index(f"db deactivating {home}")
    assert synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName("z"))).status == 12


def test_a_moved_unit_fails_over_like_any_other_unit() -> None:
    """A move applies once, and leaves no constraint behind."""
    world = cluster(DB)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    target, third = "abc".replace(home, "")
    synodctl(world, third, MoveTo(unit=u("db"), node=NodeName(target)))
    becomes(world, lambda: where(world, "db") == target, "db has moved")
    world[target].power_cut()
    becomes(world, lambda: where(world, "db") in (home, third), "db runs elsewhere")
    survivor = where(world, "db")
    world[target].power_on()
    world.run(20 * SEC)
    assert where(world, "db") == survivor


@pytest.mark.parametrize(
    ("unit", "reason"),
    [
        ("db", "'db.service' may not run on 'b': the node is drained"),
        ("web", "'web.service' may not run on 'b': the node is drained"),
    ],
)
def test_nothing_is_stopped_for_a_move_that_cannot_be(unit: str, reason: str) -> None:
    world = cluster(on("db", "a", "b"), on("web", "a", "b", colocate_with="db"))
    assert drain(world, "b") == 0
    for name in ("db", "web"):
        systemctl(world, "a", "start", name)
    world.run(SEC)
    order = Order(world)
    call = synodctl(world, "c", MoveTo(unit=u(unit), node=NodeName("b")))
    assert (call.status, call.answer) == (12, reason)
    world.run(3 * SEC)
    assert not order.lines


def test_only_a_single_instance_can_be_moved() -> None:
    world = cluster(on("db", "a", "b", "c", instances=2))
    systemctl(world, "a", "start", "db")
    call = synodctl(world, "c", MoveTo(unit=u("db"), node=NodeName("b")))
    assert (call.status, "drain a node instead" in call.answer) == (12, True)


def test_a_start_typed_while_a_move_is_under_way() -> None:
    world = cluster(DB)
    behave(world, "db", stop_usec=800 * MSEC)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    target = "abc".replace(home, "")[0]
    synodctl(world, "a", MoveTo(unit=u("db"), node=NodeName(target)))
    world.run(100 * MSEC)
    start = world.systemctl(home, "start", u("db"))
    becomes(world, lambda: where(world, "db") == target, "db has moved")
    assert start.status is not None


def test_leave_stops_the_units_and_others_take_over() -> None:
    world = cluster(DB)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    assert synodctl(world, home, Leave()).status == 0
    becomes(world, lambda: where(world, "db") not in ("", home), "db runs elsewhere")
    rest = "abc".replace(home, "")
    assert synodctl(world, rest[0], Remove(node=NodeName(home))).status == 0
    leader = world.leader()
    assert leader is not None
    assert leader.agent is not None
    assert NodeName(home) not in leader.agent.node.state.nodes


def test_the_leader_leaves() -> None:
    world = cluster(DB)
    systemctl(world, "a", "start", "db")
    leader = world.leader()
    assert leader is not None
    assert synodctl(world, leader.name, Leave()).status == 0
    world.run_until(lambda: world.leader() not in (None, leader), "somebody else leads")
    assert systemctl(world, "abc".replace(leader.name, "")[0], "stop", "db").status == 0


def test_remove_is_refused_while_a_node_is_in() -> None:
    world = cluster()
    call = synodctl(world, "a", Remove(node=NodeName("b")))
    assert call.status == 12
    assert "synodctl leave" in call.answer


def test_a_node_joins_later_and_is_used() -> None:
    world = CheckedWorld(0, "abcd", [DB, on("web", "d")])
    world.form("bc")
    call = systemctl(world, "a", "start", "web")
    assert call.status == 1
    assert world.join("d", "b").status == 0
    becomes(world, lambda: where(world, "web") == "d" or row(world, "web").desired is None, "d is in")
    assert systemctl(world, "a", "start", "web").status == 0
    assert where(world, "web") == "d"


def test_a_name_that_is_taken_and_a_token_that_was_used() -> None:
    world = CheckedWorld(0, "abc", [DB])
    world.form("bc")
    assert world.join("b", "a").status == 12


def test_a_node_that_left_joins_again() -> None:
    world = cluster(on("db", "c"))
    assert synodctl(world, "c", Leave()).status == 0
    world.run(SEC)
    assert synodctl(world, "a", Remove(node=NodeName("c"))).status == 0
    assert world.join("c", "a").status == 0
    world.run_until(lambda: world.is_settled(NodeName("c")), "c is back")
    world.run(SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    assert where(world, "db") == "c"


def test_a_name_is_free_once_the_log_has_let_go_of_it() -> None:
    """Its disk is new, and the leader must not take it for that of the voter of the same name."""
    world = cluster(on("db", "c"))
    becomes(world, lambda: voters(world) == ("a", "b", "c"), "all vote")
    world["c"].stop_agent()
    world.run(SEC)
    assert synodctl(world, "a", ConfirmOff(node=NodeName("c"))).status == 0
    assert synodctl(world, "a", Remove(node=NodeName("c"))).status == 0
    world["c"].left()
    assert world.join("c", "a").status == 0
    world.run_until(lambda: world.is_settled(NodeName("c")), "c is back")


def test_a_witness_runs_nothing() -> None:
    world = CheckedWorld(0, "abc", [on("db", "c")])
    world.form("b")
    world.join("c", "a", RequestedRole.WITNESS)
    world.run_until(lambda: world.is_settled(NodeName("c")), "c is in")
    world.run(SEC)
    assert systemctl(world, "a", "start", "db").status == 1
    assert any("a witness runs no units" in text for text in gate_text(world["a"], "db"))


def test_two_instances() -> None:
    world = cluster(spec("db", instances=2), on("web", "a", requires="db", after="db"))
    assert systemctl(world, "a", "start", "web").status == 0
    becomes(world, lambda: len(where(world, "db")) == 2, "two copies run")
    order = Order(world)
    first = where(world, "db")[0]
    world[first].services.crash(u("db"))
    world.run(3 * SEC)
    assert "web inactive a" not in order.lines


def test_the_dependent_stays_while_another_instance_carries_it() -> None:
    world = cluster(spec("db", instances=2), on("web", "a", requires="db", after="db"))
    systemctl(world, "a", "start", "web")
    becomes(world, lambda: len(where(world, "db")) == 2, "two copies run")
    order = Order(world)
    drain(world, where(world, "db")[1])
    becomes(world, lambda: len(where(world, "db")) == 2, "two copies run again")
    assert "web deactivating a" not in order.lines
    assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    assert where(world, "db") == ""
    assert where(world, "web") == ""


def test_instances_on_every_node() -> None:
    world = cluster(spec("db", instances=None), on("web", "b", requires="db", after="db"))
    assert systemctl(world, "a", "start", "web").status == 0
    becomes(world, lambda: where(world, "db") == "abc", "db runs everywhere")
    assert systemctl(world, "c", "stop", "db").status == 0
    world.run(2 * SEC)
    assert where(world, "db") == "ab"
    assert where(world, "web") == "b"
    assert systemctl(world, "c", "start", "db").status == 0
    assert where(world, "db") == "abc"
    assert synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("", ""), "all is down")


def test_colocation_and_separation() -> None:
    world = cluster(
        spec("address"),
        spec("web", colocate_with="address", requires="address", after="address"),
        spec("spare", separate_from="web"),
    )
    systemctl(world, "a", "start", "web")
    systemctl(world, "a", "start", "spare")
    assert where(world, "web") == where(world, "address")
    assert where(world, "spare") not in ("", where(world, "web"))


def test_a_unit_is_placed_when_the_unit_with_an_anti_affinity_to_it_has_gone() -> None:
    world = cluster(on("db", "a"), on("web", "a", separate_from="db"))
    assert systemctl(world, "b", "start", "web").status == 0
    call = systemctl(world, "b", "start", "db")
    assert call.status == 1
    (text,) = gate_text(world["b"], "db")
    assert "a: web.service is placed there and has SeparateFrom=db.service" in text
    assert systemctl(world, "a", "stop", "web").status == 0
    becomes(world, lambda: where(world, "db") == "a", "db takes its place")


def test_a_partner_that_is_not_placed_is_the_reason() -> None:
    world = cluster(spec("address"), spec("web", colocate_with="address"))
    call = systemctl(world, "a", "start", "web")
    assert call.status == 1
    (text,) = gate_text(world["a"], "web")
    assert "a: ColocateWith=address.service, which is not placed there" in text


def test_differing_annotations_get_no_grant_until_one_is_adopted() -> None:
    world = cluster(DB)
    world["b"].reload({u("db"): spec("db", instances=2)})
    world["c"].reload({u("db"): spec("db", instances=3)})
    world.run(SEC)
    drain(world, "a")
    call = systemctl(world, "b", "start", "db")
    assert call.status == 1
    assert any("node's annotation differs from the adopted one" in t for t in gate_text(world["b"], "db"))
    assert synodctl(world, "a", Adopt(unit=u("db"), node=NodeName("b"))).status == 0
    assert systemctl(world, "b", "start", "db").status == 0
    assert where(world, "db") == "b"


def test_annotations_that_differ_from_the_start() -> None:
    world = CheckedWorld(0, "abc", [])
    for place, name in enumerate("abc"):
        world[name].files.load({u("db"): spec("db", instances=place + 1)})
    world.form()
    world.run(SEC)
    call = systemctl(world, "c", "start", "db")
    # The founder has reported first, so its annotation is adopted, and only it may run the unit.
    assert row(world, "db").spec == spec("db", instances=1)
    assert (call.status, where(world, "db")) == (0, "a")


def test_a_new_annotation_is_adopted_when_all_nodes_have_it() -> None:
    world = cluster(DB)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    order = Order(world)
    for name in "abc":
        world[name].reload({u("db"): spec("db", instances=2)})
    becomes(world, lambda: len(where(world, "db")) == 2, "the second copy starts")
    assert f"db deactivating {home}" not in order.lines


def test_commands_of_synodctl() -> None:
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"))
    assert synodctl(world, "c", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    assert (where(world, "db"), where(world, "web")) == ("a", "b")
    order = Order(world)
    assert synodctl(world, "c", RestartUnits(unit=u("db"))).status == 0
    becomes(world, lambda: where(world, "web") == "b", "web is back")
    assert order.index("web inactive b") < order.index("db deactivating a")
    assert synodctl(world, "b", StopUnits(unit=u("db"), is_waiting=True)).status == 0
    assert (where(world, "db"), where(world, "web")) == ("", "")
    assert synodctl(world, "b", StartUnits(unit=u("ghost"), is_waiting=True)).status == 5


def test_a_start_that_is_not_waited_for() -> None:
    world = cluster(DB, WEB)
    behave(world, "db", start_usec=2 * SEC)
    call = synodctl(world, "c", StartUnits(unit=u("web"), is_waiting=False))
    assert call.status == 0
    assert where(world, "web") == ""
    becomes(world, lambda: where(world, "web") != "", "web is up")


def test_a_unit_that_is_masked_moves_and_is_not_taken_for_one_that_ended() -> None:
    world = cluster(on("db", "a", "b"))
    systemctl(world, "c", "start", "db")
    home = where(world, "db")
    agent = world[home].agent
    assert agent is not None
    world[home].mask(u("db"))
    systemctl(world, home, "stop", "db")
    world.run(500 * MSEC)  # the agent has not read the annotations yet
    assert row(world, "db").grant_on(NodeName(home)) is not None
    agent.load_specs()
    becomes(world, lambda: where(world, "db") == "ab".replace(home, ""), "db has moved")
    assert row(world, "db").desired is Desired.STARTED
    assert not row(world, "db").fail_counts


def test_a_rogue_copy_is_alarmed_and_stopped() -> None:
    world = cluster(DB)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    other = "abc".replace(home, "")[0]
    # Somebody forces the files that gate the start: the checkers must ignore that.
    world.observers = ()
    world[other].run[f"grant/{u('db')}"] = 1
    world[other].services.run("start", u("db"), lambda _: None)
    becomes(world, lambda: where(world, "db") == home, "the rogue is stopped")
    assert said(world[other], MessageId.ROGUE_COPY, "db")


def test_the_hold_of_a_rogue_copy_waits_for_no_node() -> None:
    world = cluster(on("db", "a", "b"), on("web", "c", requires="db", after="db"))
    systemctl(world, "a", "start", "web")
    home = where(world, "db")
    other = "ab".replace(home, "")
    world.run(3 * SEC)
    world.observers = ()
    world["c"].power_cut()
    world[other].run[f"grant/{u('db')}"] = 1
    world[other].services.run("start", u("db"), lambda _: None)
    world.run(SEC)
    assert world[other].services.runs(u("db")) == 1
    assert not world[other].services.is_populated(u("db"))


def test_a_node_s_state_is_shown() -> None:
    world = cluster()
    leader = world.leader()
    assert leader is not None
    assert leader.agent is not None
    assert {node.state for node in leader.agent.node.state.nodes.values()} == {NodeState.ONLINE}


def test_a_removed_node_is_no_peer_of_an_agent_that_replays_the_log() -> None:
    """The log's beginning still has it: it is dropped once the log has been read to its end."""
    world = cluster()
    assert synodctl(world, "c", Leave()).status == 0
    world.run(SEC)
    assert synodctl(world, "a", Remove(node=NodeName("c"))).status == 0
    world["a"].kill_agent()
    becomes(world, lambda: world.is_settled(NodeName("a")), "a has a new agent")
    agent = world["a"].agent
    assert agent is not None
    assert [member.name for member in agent._gossip_service.core.members] == ["b"]


def test_a_start_that_finds_no_room_has_another_unit_moved_or_says_why() -> None:
    sizes = {"one": 3, "two": 3, "big": 6, "huge": 7}
    world = cluster(*(spec(name, uses=f"memory:{size}") for name, size in sizes.items()), nodes="ab")
    for node, amount in ("a", "6"), ("b", "8"):
        request = AttributeRequest(node=NodeName(node), name="memory", value=amount)
        assert synodctl(world, "a", request).status == 0
    for name in ("one", "two"):
        assert systemctl(world, "a", "start", name).status == 0
    assert where(world, "one") + where(world, "two") == "ab"
    assert systemctl(world, "b", "start", "big").status == 0
    becomes(world, lambda: "".join(where(world, name) for name in ("one", "two", "big")) == "bba", "all run")
    assert systemctl(world, "b", "start", "huge").status == 1
    text = " ".join(gate_text(world["b"], "huge"))
    assert "a: Uses=memory:7, and the node has 0 of 6 left" in text
    assert "b: Uses=memory:7, and the node has 2 of 8 left" in text
    assert systemctl(world, "b", "stop", "one").status == 0
    assert systemctl(world, "b", "stop", "two").status == 0
    becomes(world, lambda: where(world, "huge") == "b", "it starts when there is room")
