# SPDX-License-Identifier: LGPL-2.1-or-later
"""The numbers of ``synodctl quorum``, compared with the losses that the cluster really survives."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import PauseAll
from synod.engine.status.quorum import describe_quorum
from tests.log.etcd.cluster import Service
from tests.scenarios.helpers import SEC, node_of, synodctl
from tests.scenarios.quorum.clusters import formed, quorate, set_property, split, voters

ROLES = {"w": "witness", "x": "satellite", "y": "satellite", "z": "satellite"}
NUMBERS = ("quorate", "votes", "expected_votes", "quorum", "losses_at_once", "losses_one_at_a_time")


def numbers(world: CheckedWorld, node: str) -> tuple[object, ...]:
    return tuple(map(describe_quorum(node_of(world, node)).get, NUMBERS))


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize(
    ("nodes", "has_devices", "setting", "at_once", "in_turn"),
    [
        ("a", False, "VotersMin=", 0, 0),
        ("ab", False, "VotersMin=", 0, 0),
        ("ab", True, "VotersMin=", 1, 1),
        ("abc", True, "VotersMin=", 1, 1),
        ("abc", True, "VotersMin=1", 1, 2),
        ("abcd", False, "VotersMin=1", 1, 2),
        ("abcx", False, "VotersMin=", 1, 1),
        ("abcdw", False, "VotersMin=", 2, 3),
        ("abw", True, "VotersMin=1", 1, 1),
        ("abcxyz", True, "VotersMin=1", 1, 2),
        ("abxyz", True, "VotersMin=", 1, 1),
        ("abcde", False, "VotersMin=5", 2, 2),
        ("abcdef", False, "VotersMin=", 2, 4),
        ("abcd", False, "VoterReplaceSec=infinity", 1, 1),
    ],
)
def test_exactly_the_reported_losses_are_survived(
    nodes: str, has_devices: bool, setting: str, at_once: int, in_turn: int
) -> None:
    for count, interval in (at_once, 0), (at_once + 1, 0), (in_turn + 1, 6 * SEC):
        world = formed(nodes, has_devices=has_devices, **ROLES)
        set_property(world, *setting.split("="))
        world.run(SEC)
        assert {numbers(world, name)[-2:] for name in nodes} == {(at_once, in_turn)}
        first = voters(world)
        for done in range(count):
            if interval:
                assert numbers(world, world.leader().name)[-1] == in_turn - done
            (world.leader() if interval else world[first[done]]).power_cut()
            world.run(interval)
        world.run(6 * SEC)
        assert bool(quorate(world)) == (count == at_once)


def test_a_satellite_and_a_node_without_a_quorum_report_what_they_reach() -> None:
    world = formed("abcxyz", **ROLES)
    assert numbers(world, "x") == (True, 3, 3, 2, 1, 1)
    split(world, ["c", "z"])
    world.run(5 * SEC)
    assert numbers(world, "x") == numbers(world, "a") == (True, 2, 3, 2, 0, 0)
    assert describe_quorum(node_of(world, "x"))["missing"] == ["c"]
    assert numbers(world, "c") == (False, 1, 3, 2, None, None)
    assert numbers(world, "z") == (False, 0, 3, 2, None, None)


@pytest.mark.parametrize(("nodes", "losses"), [("ab", 0), ("abcde", 2)])
def test_a_paused_cluster_counts_on_no_device_and_no_new_voter(nodes: str, losses: int) -> None:
    world = formed(nodes, has_devices=True)
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    assert numbers(world, "a")[-2:] == (losses, losses)


def test_with_etcd_no_node_votes() -> None:
    service = Service(0)
    world = CheckedWorld(0, "abc", make_node=service.make_node)
    service.serve(world)
    world.form()
    assert numbers(world, "b") == (True, None, None, None, None, None)
    assert describe_quorum(node_of(world, "b"))["log"] == "etcd"
