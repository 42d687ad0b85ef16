# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodctl start --wait with Instances=all waits for every node, and reports instances that do not start."""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import StartUnits
from tests.scenarios.helpers import SEC, behave, cluster, on, synodctl, systemctl, u, where


def start(world: CheckedWorld) -> Call:
    return synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=True))


@pytest.mark.parametrize(
    ("node", "behaviour", "answer"),
    [
        (
            "b",
            {"failures": 99},
            (ExitStatus.FAILURE, "db.service has failed on b: result 'exit-code'; see the journal there"),
        ),
        (
            "b",
            {"is_skipped": True},
            (
                ExitStatus.FAILURE,
                "db.service was skipped on b because of an unmet condition; see the journal there",
            ),
        ),
        (
            "b",
            {"is_skipped": True, "is_brief": True},
            (ExitStatus.SUCCESS, "db.service was skipped because of an unmet condition on b"),
        ),
        (None, {"is_brief": True}, (ExitStatus.SUCCESS, "db.service has completed on a, b")),
    ],
)
def test_an_instance_that_does_not_come_up_is_reported(
    node: str | None, behaviour: dict[str, int], answer: tuple[int, str]
) -> None:
    world = cluster(on("db", "a", "b", instances=None))
    world.run(3 * SEC)
    behave(world, "db", node, **behaviour)
    for _ in range(2):  # the second time no state changes
        call = start(world)
        assert ((call.status, call.answer), call.ended - call.begun < 3 * SEC) == (answer, True)


def test_an_end_that_no_agent_saw_is_unknown() -> None:
    world = cluster(on("db", "a", "b", instances=None))
    world.run(3 * SEC)
    behave(world, "db", is_brief=True, start_usec=SEC)
    call = world.synodctl("c", StartUnits(unit=u("db"), is_waiting=True))
    world.run(SEC * 99 // 100)
    world["b"].kill_agent()
    unknown = "db.service is inactive on b; check in the journal there whether it ran"
    assert (world.wait(call).status, call.answer) == (ExitStatus.OUTCOME_UNKNOWN, unknown)


@pytest.mark.parametrize("slow", ["db", "cache", "other"])
@pytest.mark.parametrize("seed", range(2))
def test_the_end_of_the_run_before_is_not_taken_for_it(slow: str, seed: int) -> None:
    db = on("db", "a", "b", instances=None, wants="cache", after="cache")
    world = cluster(db, on("cache", "c"), on("other", "c", conflicts="db"), seed=seed)
    world.run(3 * SEC)
    assert start(world).status == 0
    world.run(SEC)
    if slow == "other":
        behave(world, slow, stop_usec=4 * SEC)
        assert systemctl(world, "c", "start", slow).status == 0
    else:
        behave(world, slow, start_usec=4 * SEC)
        assert systemctl(world, "c", "stop", "cache").status == 0
        world["b"].services.crash(u("db"))
    assert (start(world).status, where(world, "db")) == (0, "ab")


@pytest.mark.parametrize("behaviour", ["is_brief", "is_skipped"])
@pytest.mark.parametrize("instances", [1, None])
def test_a_unit_that_only_wants_it_starts_when_all_have_ended(behaviour: str, instances: int | None) -> None:
    web = on("web", "c", wants="db", after="db", instances=instances)
    world = cluster(on("db", "a", "b", instances=None), web)
    world.run(3 * SEC)
    behave(world, "db", **{behaviour: True})
    behave(world, "db", "b", start_usec=4 * SEC)
    call, least = systemctl(world, "c", "start", "web"), 4 * SEC if behaviour == "is_brief" else 0
    assert (call.status, where(world, "web"), least < call.ended - call.begun < 7 * SEC) == (0, "c", True)


def test_an_instance_that_waits_for_its_conflicting_unit_has_not_ended() -> None:
    """When its node reports the conflicting unit, it also reports the instance as down again."""
    world = cluster(on("db", "a", instances=None), on("other", "a", conflicts="db"))
    assert start(world).status == 0
    assert systemctl(world, "a", "start", "other").status == 0
    world.run(SEC)
    behave(world, "other", stop_usec=4 * SEC)
    assert (start(world).status, where(world, "db")) == (0, "a")
