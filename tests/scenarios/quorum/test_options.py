# SPDX-License-Identifier: LGPL-2.1-or-later
"""The equivalents of synod-corosync(7). The name of each test begins with corosync's option."""

import re
from itertools import combinations

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.requests import AttributeRequest, Drain, Leave, PauseAll, PowerOffAll, RoleRequest
from synod.model.commands import NodeState, RequestedRole
from tests.paths import ROOT
from tests.scenarios.helpers import DB, SEC, becomes, behave, said, spec, state, synodctl, systemctl, where
from tests.scenarios.quorum.clusters import formed, quorate, set_property, split, voters


def lose(world: CheckedWorld, names: str) -> None:
    """Cut the power of one node after the other, and let the leader change the voters after each."""
    for name in names:
        world[name].power_cut()
        world.run(5 * SEC)


def boot(world: CheckedWorld, names: str) -> None:
    for name in names:
        world[name].power_on()
    world.run(5 * SEC)


def set_role(world: CheckedWorld, names: str, role: str) -> None:
    for name in names:
        assert synodctl(world, "a", RoleRequest(node=NodeName(name), role=RequestedRole(role))).status == 0


def winner(world: CheckedWorld, *sides: str) -> str:
    split(world, sides)
    world.run(6 * SEC)
    return quorate(world)


def test_each_equivalent_on_the_page_has_a_test() -> None:
    text = (ROOT / "man/synod-corosync.7.rst").read_text()
    page = text.partition("\nVOTEQUORUM\n")[2].partition("\nLIBRARIES\n")[0]
    entries = re.findall(r"^([a-z][\w: ]+).*\n    (?!None)", page, re.MULTILINE)
    assert len(entries) > 10
    for entry in entries:
        assert any(name.startswith(f"test_{entry.replace(': ', '_')}_") for name in globals()), entry


def test_expected_votes_follow_the_members() -> None:
    assert [len(voters(formed("abcdef"[:count]))) for count in range(1, 7)] == [1, 2, 3, 3, 5, 5]


def test_quorum_votes_are_one_or_none() -> None:
    world = formed("abcd")
    set_role(world, "b", "satellite")
    assert voters(world) == "acd"
    assert winner(world, "ab") == "cd"


@pytest.mark.parametrize(("lost", "left"), ["ab", "ba"])
def test_two_node_lets_either_node_continue(lost: str, left: str) -> None:
    world = formed("ab", has_devices=True)
    lose(world, lost)
    assert quorate(world) == left


def test_two_node_gives_both_a_vote_even_if_only_one_has_the_role_voter() -> None:
    assert voters(formed("ab", has_devices=True, b="voter")) == "ab"


def test_wait_for_all_holds_for_a_pair_except_for_its_last_survivor() -> None:
    world = formed("ab", has_devices=True)
    lose(world, "ab")
    boot(world, "a")
    world.run(20 * SEC)
    assert quorate(world) == ""
    lose(world, "a")
    boot(world, "b")
    assert quorate(world) == "b"


def test_wait_for_all_of_a_larger_cluster_is_a_pause() -> None:
    world = formed("abc", spec("db", prefer="c:10"), has_devices=True)
    assert systemctl(world, "a", "start", "db").status == 0
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    lose(world, "abc")
    boot(world, "ab")
    world.run(10 * SEC)
    assert (quorate(world), where(world, "db")) == ("ab", "")
    boot(world, "c")
    world.run(5 * SEC)
    assert synodctl(world, "a", PauseAll(is_paused=False)).status == 0
    becomes(world, lambda: where(world, "db") == "c", "db runs")


@pytest.mark.parametrize(("nodes", "lost"), [("abcde", "abc"), ("abcde", "edc"), ("abcdefg", "abcde")])
def test_last_man_standing_goes_down_to_two_nodes_and_back(nodes: str, lost: str) -> None:
    world = formed(nodes, DB)
    assert systemctl(world, "a", "start", "db").status == 0
    lose(world, lost)
    left = set(nodes) - set(lost)
    becomes(world, lambda: where(world, "db") in left, "db runs")
    assert (set(quorate(world)), len(voters(world))) == (left, 3)
    boot(world, lost)
    becomes(world, lambda: (quorate(world), len(voters(world))) == (nodes, 5), "five nodes vote again")


def test_last_man_standing_with_fence_devices_goes_down_to_one_node_and_back() -> None:
    world = formed("abcd", DB, has_devices=True)
    set_property(world, "VotersMin", "1")
    assert systemctl(world, "a", "start", "db").status == 0
    lose(world, "abc")
    becomes(world, lambda: where(world, "db") == voters(world) == "d", "d continues alone")
    for name, expected in ("a", "ad"), ("b", "abd"):
        boot(world, name)
        assert voters(world) == expected


def test_last_man_standing_keeps_a_voter_in_each_zone() -> None:
    world = formed("abcde")
    for name, zone in zip("abcde", "11223", strict=True):
        synodctl(world, "a", AttributeRequest(node=NodeName(name), name="zone", value=zone))
    lose(world, "c")
    assert voters(world) == "ade"


def test_last_man_standing_can_be_turned_off_at_any_time() -> None:
    world = formed("abcde")
    set_property(world, "VotersMin", "9")
    lose(world, "de")
    assert voters(world) == "abcde"
    set_property(world, "VotersMin", "")
    becomes(world, lambda: voters(world) == "abc", "three nodes vote")


def test_last_man_standing_does_not_act_during_a_slow_poweroff() -> None:
    world = formed("abcde", spec("db", instances=5))
    behave(world, "db", stop_usec=8 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    assert synodctl(world, "a", PowerOffAll()).status == 0
    world.run(6 * SEC)
    assert voters(world) == "abcde"


def test_last_man_standing_does_not_act_while_the_cluster_is_paused() -> None:
    world = formed("abcde")
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    lose(world, "de")
    assert voters(world) == "abcde"


@pytest.mark.parametrize(("minimum", "left"), [("3", "de"), ("1", "e")])
def test_last_man_standing_also_follows_clean_shutdowns(minimum: str, left: str) -> None:
    world = formed("abcde", DB, has_devices=True)
    set_property(world, "VotersMin", minimum)
    assert systemctl(world, "a", "start", "db").status == 0
    for name in "abcde".removesuffix(left):
        world[name].shut_down(is_reboot=False)
        world.run(5 * SEC)
    assert quorate(world) == left
    assert where(world, "db") in tuple(left)


def test_last_man_standing_window_is_the_time_for_a_replacement() -> None:
    world = formed("abcde")
    set_property(world, "VoterReplaceSec", "6s")
    lose(world, "e")
    assert voters(world) == "abcde"
    becomes(world, lambda: voters(world) == "abc", "three nodes vote", 3 * SEC)
    assert said(world["a"], MessageId.VOTERS_REDUCED) == [
        "Reduced the voters to 'a', 'b', 'c' after an absence of 'e' for VoterReplaceSec=6s."
    ]


EVEN = [("abcd", ""), ("abcdef", ""), ("abcde", "e"), ("abcdef", "ef"), ("abc", "c")]
HALVES = [
    (nodes, lost, "a" + "".join(others))
    for nodes, lost in EVEN
    for others in combinations(nodes.removesuffix(lost)[1:], (len(nodes) - len(lost)) // 2 - 1)
]


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("role", ["automatic", "voter"])
@pytest.mark.parametrize(("nodes", "lost", "half"), HALVES)
def test_auto_tie_breaker_leaves_one_winner(nodes: str, lost: str, half: str, role: str) -> None:
    world = formed(nodes, **dict.fromkeys(nodes[1:], role))
    if nodes == "abc":
        set_property(world, "VotersMin", "1")
    lose(world, lost)
    assert winner(world, half) in (half, "".join(name for name in nodes if name not in half + lost))


@pytest.mark.parametrize(
    ("nodes", "lost", "half"),
    [("abcd", "", "cd"), ("abcdef", "", "def"), ("abcde", "b", "de")],
)
def test_auto_tie_breaker_node_is_the_role_voter(nodes: str, lost: str, half: str) -> None:
    world = formed(nodes)
    lose(world, lost)
    set_role(world, half, "voter")
    assert winner(world, half) == half


@pytest.mark.parametrize("home", "ab")
def test_auto_tie_breaker_node_of_a_pair_is_the_node_with_more_units(home: str) -> None:
    world = formed("ab", spec("db", prefer=f"{home}:10"), has_devices=True)
    assert systemctl(world, "a", "start", "db").status == 0
    assert winner(world, "a") == home


def test_allow_downscale_follows_shutdowns_and_leaves() -> None:
    world = formed("abcde")
    world["e"].shut_down(is_reboot=False)
    becomes(world, lambda: voters(world) == "abc", "three nodes vote")
    boot(world, "e")
    assert voters(world) == "abcde"
    set_property(world, "VoterReplaceSec", "infinity")
    assert synodctl(world, "e", Leave()).status == 0
    becomes(world, lambda: voters(world) == "abc", "three nodes vote")


def test_expected_votes_tracking_gives_former_voters_no_quorum() -> None:
    world = formed("abcde")
    lose(world, "edcba")
    boot(world, "cde")
    assert quorate(world) == ""
    boot(world, "b")
    assert quorate(world) == "bcde"


@pytest.mark.parametrize("lost", "abw")
def test_model_net_is_a_witness(lost: str) -> None:
    world = formed("abw", w="witness")
    lose(world, lost)
    assert quorate(world) == "abw".replace(lost, "")


@pytest.mark.parametrize("half", ["abw", "cdw"])
def test_algorithm_ffsplit_chooses_the_half_with_the_witness(half: str) -> None:
    assert winner(formed("abcdw", w="witness"), half) == half


@pytest.mark.parametrize("half", ["aw", "bw"])
def test_algorithm_ffsplit_also_decides_between_two_nodes_with_fence_devices(half: str) -> None:
    assert winner(formed("abw", has_devices=True, w="witness"), half) == half


def test_algorithm_lms_leaves_one_node_and_the_witness() -> None:
    world = formed("abcdw", DB, w="witness")
    lose(world, "abc")
    assert systemctl(world, "d", "start", "db").status == 0


def test_tie_breaker_is_not_needed_if_both_halves_reach_the_witness() -> None:
    world = formed("abcdw", DB, has_devices=True, w="witness")
    assert systemctl(world, "a", "start", "db").status == 0
    world.network.isolate("ab".__contains__, tuple(map(NodeName, "abcd")))
    world.run(15 * SEC)
    assert {row.state for row in state(world).nodes.values()} == {NodeState.ONLINE}
    assert {machine.boots for machine in world.machines.values()} == {1}
    assert systemctl(world, "c", "restart", "db").status == 0
    assert (quorate(world), world.leader().name) == ("abcdw", "w")


def test_heuristics_that_only_place_units_are_a_drain() -> None:
    world = formed("abw", spec("db", prefer="a:10"), w="witness")
    assert systemctl(world, "a", "start", "db").status == 0
    assert where(world, "db") == "a"
    assert synodctl(world, "a", Drain(node=NodeName("a"), is_drained=True)).status == 0
    becomes(world, lambda: where(world, "db") == "b", "db moves")
