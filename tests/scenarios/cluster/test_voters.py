# SPDX-License-Identifier: LGPL-2.1-or-later
"""The replacement of absent voters, and ``synodctl set-role``."""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.requests import (
    AttributeRequest,
    Commit,
    Leave,
    PauseAll,
    PropertyRequest,
    RoleRequest,
)
from synod.engine.status.cluster import list_nodes
from synod.model.commands import NodeState, RequestedRole, SetRole
from synod.model.generation import restoring
from synod.model.snapshot import decode_state, encode_state
from tests.scenarios import helpers
from tests.scenarios.helpers import SEC, Order, becomes, node_of, on, said, state, synodctl, systemctl


def voters(world: CheckedWorld) -> str:
    return "".join(helpers.voters(world))


def replace_after(world: CheckedWorld, span: str) -> None:
    assert synodctl(world, "a", PropertyRequest(name="VoterReplaceSec", value=span)).status == 0


def formed(nodes: str, span: str = "5s", **roles: str) -> CheckedWorld:
    """Return a cluster that a leads, and whose first nodes vote."""
    world = CheckedWorld(0, nodes, [on("db", "b")])
    world.form([])
    for name in nodes[1:]:
        assert world.join(name, "a", RequestedRole(roles.get(name, "automatic"))).status == 0
        world.run(SEC)
    world.run(3 * SEC)
    replace_after(world, span)
    return world


def lose(world: CheckedWorld, names: str) -> None:
    for name in names:
        world[name].power_cut()
    world.run_until(lambda: NodeState.ONLINE not in [helpers.state_of(world, n) for n in names], "lost")


def changes_until(world: CheckedWorld, last: str) -> list[str]:
    seen = [voters(world)]
    while seen[-1] != last:
        assert len(seen) < 10, seen
        world.run_until(lambda: voters(world) not in ("", seen[-1]), f"a change after {seen}")
        seen.append(voters(world))
    return seen


def request(node: str, role: str) -> RoleRequest:
    return RoleRequest(node=NodeName(node), role=RequestedRole(role))


def set_role(world: CheckedWorld, node: str, role: str, by: str = "a") -> Call:
    return synodctl(world, by, request(node, role))


def refusal(world: CheckedWorld, node: str, role: str, by: str = "a") -> str:
    before = state(world).nodes[NodeName(node)].voting_role
    call = set_role(world, node, role, by)
    assert call.status == ExitStatus.REFUSED, call.answer
    assert state(world).nodes[NodeName(node)].voting_role is before
    return call.answer


def listed(world: CheckedWorld, node: str) -> dict:
    return next(row for row in list_nodes(node_of(world, world.leader().name)) if row["name"] == node)


def test_a_lost_voter_is_replaced_after_the_time_and_returns_as_a_learner() -> None:
    world = formed("abcd", "20s")
    for role in "voter", "satellite", "automatic":  # a former voter is named in the journal too
        assert set_role(world, "d", role).status == 0
    lose(world, "c")
    world.run(19 * SEC)
    assert voters(world) == "abc"
    becomes(world, lambda: voters(world) == "abd", "d votes", 2 * SEC)
    assert said(world["a"], MessageId.VOTER_REPLACED) == [
        "Replaced the voter 'c' with 'd' after an absence of VoterReplaceSec=20s."
    ]
    world["c"].power_on()
    becomes(world, lambda: listed(world, "c")["state"] == "online", "c is back")
    assert listed(world, "c")["role"] == "learner"


def test_the_time_starts_again_when_the_voter_has_returned() -> None:
    world = formed("abcd", "20s")
    for _ in range(2):
        lose(world, "c")
        world.run(12 * SEC)
        world["c"].power_on()
        becomes(world, lambda: listed(world, "c")["state"] == "online", "c is back")
    assert voters(world) == "abc"


def test_a_leader_that_was_shut_down_and_stays_off_is_replaced() -> None:
    world = formed("abcdef")
    world["a"].shut_down(is_reboot=False)
    becomes(world, lambda: voters(world) == "bcdef", "f votes")
    world["a"].power_on()
    becomes(world, lambda: world.is_settled(NodeName("a")) and listed(world, "a")["parent"], "a is a child")
    assert voters(world) == "".join(state(world).mesh) == "bcdef"


def test_two_lost_voters_are_replaced_one_by_one_from_different_zones() -> None:
    world = formed("abcdefgh")
    for name, zone in zip("abcdefgh", "11223334", strict=True):
        synodctl(world, "a", AttributeRequest(node=NodeName(name), name="zone", value=zone))
    lose(world, "de")
    assert [len(step) for step in changes_until(world, "abcfh")] == [5, 4, 5, 4, 5]


@pytest.mark.parametrize(("nodes", "lost", "last"), [("abcd", "c", "abc"), ("abcdef", "de", "abcde")])
@pytest.mark.parametrize("moment", ["demotion", "promotion"])
def test_a_replacement_that_dies_does_not_end_the_quorum(
    nodes: str, lost: str, last: str, moment: str
) -> None:
    world = formed(nodes)
    assert synodctl(world, "a", PropertyRequest(name="VotersMin", value="5")).status == 0
    lose(world, lost)
    world.run_until(lambda: voters(world) != last, "the first change")
    if moment == "promotion":
        world.run_until(lambda: nodes[-1] in voters(world), "the promotion")
    lose(world, nodes[-1])
    assert systemctl(world, "b", "start", "db").status == 0
    for name in lost:
        world[name].power_on()
    becomes(world, lambda: voters(world) == last, "the first voters vote again")


def test_neither_a_satellite_nor_an_absent_node_replaces_a_voter() -> None:
    world = formed("abcdef", e="satellite")
    assert set_role(world, "f", "satellite").status == 0
    lose(world, "cd")
    world.run(10 * SEC)
    assert voters(world) == "abc"
    world["d"].power_on()
    assert changes_until(world, "abd") == ["abc", "ab", "abd"]


def test_no_voter_is_replaced_with_infinity_or_during_a_pause() -> None:
    world = formed("abcd")
    replace_after(world, "infinity")
    lose(world, "c")
    world.run(10 * SEC)
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    replace_after(world, "5s")
    world.run(10 * SEC)
    assert synodctl(world, "a", PauseAll(is_paused=False)).status == 0
    world.run(4 * SEC)
    assert changes_until(world, "abd") == ["abc", "ab", "abd"]


@pytest.mark.parametrize("roles", [{"d": "witness"}, {"c": "voter"}])
def test_a_vote_returns_from_a_witness_and_to_the_role_voter(roles: dict[str, str]) -> None:
    world = formed("abcd", **roles)
    lose(world, "c")
    assert changes_until(world, "abd") == ["abc", "ab", "abd"]
    world["c"].power_on()
    assert changes_until(world, "abc") == ["abd", "abcd", "abc"]


@pytest.mark.parametrize("by", "abg")
def test_set_role_moves_votes_and_touches_no_unit(by: str) -> None:
    world = formed("abcdefg")
    assert systemctl(world, "b", "start", "db").status == 0
    world.run(SEC)
    order = Order(world)
    assert set_role(world, "g", "voter", by).answer == "The voters are a, b, c, d, g."
    assert set_role(world, "b", "satellite", by).answer == (
        "The voters are a, c, d, e, g. 'b' keeps its keys and its right to administer the cluster."
    )
    assert (listed(world, "b")["role"], listed(world, "b")["joined_as"]) == ("satellite", "automatic")
    assert set_role(world, "a", "satellite", by).status == 0
    assert set_role(world, "b", "automatic", by).answer == "The voters are c, d, e, f, g."
    world.run(10 * SEC)
    assert listed(world, "b")["role"] == "learner"
    assert listed(world, "b")["parent"] in tuple("cdefg")
    assert order.lines == []
    assert not any(said(machine, MessageId.NODE_LOST) for machine in world.machines.values())


def test_set_role_replaces_a_lost_voter_at_once() -> None:
    world = formed("abcd", "infinity")
    lose(world, "b")
    assert set_role(world, "d", "voter").answer == "The voters are a, c, d."


def test_there_are_at_most_nine_voters_even_during_a_change() -> None:
    world = formed("abcdefghijk", **dict.fromkeys("bcdefghijk", "voter"))
    assert "at most 9" in refusal(world, "a", "voter")
    world.synodctl("a", request("j", "automatic"))
    assert changes_until(world, "bcdefghik") == ["bcdefghij", "bcdefghi", "bcdefghik"]


def test_set_role_gives_no_rights() -> None:
    world = formed("absw", s="satellite", w="witness")
    assert "joined with the role satellite" in refusal(world, "s", "voter")
    assert "joined with the role witness" in refusal(world, "w", "automatic")
    assert "may not administer" in refusal(world, "b", "voter", by="s")
    assert set_role(world, "s", "satellite").status == 0
    assert set_role(world, "x", "voter").status == ExitStatus.NO_SUCH_UNIT


def test_set_role_does_not_count_on_an_absent_node() -> None:
    world = formed("abcd")
    lose(world, "d")
    assert "only an online node" in refusal(world, "d", "voter")
    assert refusal(world, "b", "satellite").endswith("can replace 'b'; first bring back or remove: d")
    lose(world, "c")
    assert "would have no quorum" in refusal(world, "b", "satellite")


def test_the_leader_keeps_the_quorum_whatever_roles_are_committed() -> None:
    world = formed("abc", "infinity", c="voter")
    lose(world, "c")
    synodctl(world, "a", Commit(command=SetRole(node=NodeName("b"), role=RequestedRole.SATELLITE)))
    world.run(3 * SEC)
    assert voters(world) == "abc"


def test_set_role_reports_a_role_that_has_not_taken_effect() -> None:
    world = formed("abcd", "infinity")
    world["d"].power_cut()
    assert set_role(world, "d", "voter").status == ExitStatus.TIMEOUT
    assert voters(world) == "abc"


def test_the_last_voter_keeps_its_vote_until_it_leaves() -> None:
    world = formed("ab")
    assert set_role(world, "a", "satellite").answer.startswith("The only voter is b: if it fails")
    assert "no online node can replace 'b'" in refusal(world, "b", "satellite")
    assert synodctl(world, "b", Leave()).status == 0
    becomes(world, lambda: voters(world) == "a", "a votes")


def test_a_restore_brings_back_the_roles() -> None:
    world = formed("abcd")
    set_role(world, "b", "satellite")
    backup = decode_state(encode_state(state(world)))
    set_role(world, "b", "voter")
    set_role(world, "c", "satellite")
    for command in restoring(state(world), backup):
        assert synodctl(world, "a", Commit(command=command)).status == 0
        world.run(2 * SEC)
        assert len(voters(world)) == 3
    assert voters(world) == "acd"


def set_zones(world: CheckedWorld, zones: str) -> None:
    for name, zone in zip(world.machines, zones, strict=True):
        assert synodctl(world, "a", AttributeRequest(node=name, name="zone", value=zone)).status == 0
    world.run(10 * SEC)


@pytest.mark.parametrize("zones", ["111222333", "1123"])
@pytest.mark.parametrize("lost", "123")
def test_the_quorum_survives_a_zone_although_the_zones_were_set_last(zones: str, lost: str) -> None:
    names = "abcdefghi"[: len(zones)]
    world = formed(names, "5min")
    set_zones(world, zones)
    for name, zone in zip(names, zones, strict=True):
        if zone == lost:
            world[name].power_cut()
    world.run(10 * SEC)
    survivor = next(name for name in names if world[name].is_on)
    assert synodctl(world, survivor, PauseAll(is_paused=True)).status == 0


def test_no_vote_moves_for_a_spread_that_protects_nothing() -> None:
    world = formed("abcdefg", "5min")
    set_zones(world, "1111222")
    assert voters(world) == "abcde"


@pytest.mark.parametrize("seconds", [0, 10])
@pytest.mark.parametrize(("nodes", "down"), [("abcdefghi", "acd"), ("abcd", "ac"), ("ab", "a")])
def test_voters_that_shut_down_pass_their_votes_on(nodes: str, down: str, seconds: int) -> None:
    world = formed(nodes, "5min")
    for name in down:
        world[name].shut_down(is_reboot=False)
        world.run(seconds * SEC)
    world.run(20 * SEC)
    assert not any(world[name].is_on for name in down)
    assert systemctl(world, "b", "start", "db").status == 0
    assert helpers.where(world, "db") == "b"
