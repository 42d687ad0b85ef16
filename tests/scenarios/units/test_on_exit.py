# SPDX-License-Identifier: LGPL-2.1-or-later
"""OnFailure= and OnSuccess= of a unit that keeps its grant: each exit triggers the key for its result."""

from typing import Any

import pytest

from simtest.world import CheckedWorld
from synod.engine.status import cluster as status
from synod.engine.units import on_exit
from synod.model.commands import UnitExited
from tests.scenarios.helpers import MSEC, SEC, behave, cluster, node_of, on, systemctl, u, where

CAUSES = pytest.mark.parametrize(("node", "verb", "name"), [("a", "restart", "web"), ("b", "stop", "db")])


def watched(
    instances: int | None = 1, *, is_unclean: bool = False, stop_usec: int = 2 * SEC
) -> CheckedWorld:
    """Return a cluster in which web on a requires db on b, and two commands on c follow its ends."""
    keys = {"on_failure": "alarm", "on_success": "cheer", "requires": "db", "after": "db"}
    web = on("web", "a", instances=instances, **keys)
    world = cluster(on("db", "b"), web, on("alarm", "c"), on("cheer", "c"), on("front", "c", requires="web"))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "web")
    world.run(SEC)
    behave(world, "web", is_unclean=is_unclean, stop_usec=stop_usec)
    for name in ("alarm", "cheer"):
        behave(world, name, is_brief=True)
    return world


def runs(world: CheckedWorld) -> tuple[int, int]:
    """Return how often OnFailure= and OnSuccess= have run."""
    return world["c"].services.runs(u("alarm")), world["c"].services.runs(u("cheer"))


@CAUSES
@pytest.mark.parametrize("is_unclean", [False, True])
@pytest.mark.parametrize("instances", [1, None])
def test_they_follow_it(instances: int | None, is_unclean: bool, node: str, verb: str, name: str) -> None:
    world = watched(instances, is_unclean=is_unclean)
    world.systemctl(node, verb, u(name))
    world.run(1500 * MSEC)
    assert runs(world) == (0, 0), "it is still stopping"
    world.run(3 * SEC)
    assert runs(world) == (is_unclean, not is_unclean)


@pytest.mark.parametrize("instances", [1, None])
@pytest.mark.parametrize("start_usec", [1, 10 * SEC])
def test_each_restart_counts_though_it_is_never_seen_down(start_usec: int, instances: int | None) -> None:
    world = watched(instances, stop_usec=1)
    behave(world, "web", start_usec=start_usec)
    for is_unclean, expected in (True, (1, 0)), (False, (1, 1)), (True, (2, 1)):
        behave(world, "web", is_unclean=is_unclean)
        restart = world.systemctl("a", "restart", u("web"))
        world.run(2 * SEC)
        assert runs(world) == expected
        world.wait(restart)
        world.run(SEC)


def test_the_log_gets_one_entry_for_one_end(monkeypatch: pytest.MonkeyPatch) -> None:
    world, reports = watched(stop_usec=MSEC), list[UnitExited]()

    def note(**fields: Any) -> UnitExited:
        reports.append(UnitExited(**fields))
        return reports[-1]

    monkeypatch.setattr(on_exit, "UnitExited", note)
    behave(world, "web", start_usec=MSEC)
    systemctl(world, "a", "restart", "web")
    world.run(SEC)
    assert len(reports) == 1


def test_a_restart_that_is_cancelled_in_time_is_no_end() -> None:
    world = watched()
    systemctl(world, "c", "start", "front")
    behave(world, "front", stop_usec=SEC)
    world.systemctl("a", "restart", u("web"))
    world.run(300 * MSEC)
    systemctl(world, "a", "cancel", "web")
    world.run(5 * SEC)
    world["a"].kill_agent()
    world.run(5 * SEC)
    assert (world["a"].services.runs(u("web")), runs(world)) == (1, (0, 0))


def test_a_restart_that_becomes_a_stop_is_one_end() -> None:
    world = watched()
    behave(world, "web", linger_usec=SEC)  # its grant is given back long after its end
    world.systemctl("a", "restart", u("web"))
    world.run(500 * MSEC)
    systemctl(world, "a", "stop", "web")
    world.run(3 * SEC)
    assert (where(world, "web"), runs(world)) == ("", (0, 1))


@CAUSES
@pytest.mark.parametrize("stop_usec", [600 * MSEC, 4 * SEC])
def test_the_next_agent_reports_the_exit_once(stop_usec: int, node: str, verb: str, name: str) -> None:
    """The end comes while there is none, or after it has begun."""
    world = watched(stop_usec=stop_usec)
    world.systemctl(node, verb, u(name))
    world.run(550 * MSEC)
    for _ in range(2):
        world["a"].kill_agent()
        world.run(6 * SEC)
        assert runs(world) == (0, 1)


def test_the_next_agent_reads_the_unit_first() -> None:
    world = watched(stop_usec=6 * SEC)
    world.systemctl("a", "restart", u("web"))
    world.run(500 * MSEC)
    world["a"].files.reading_usec = 3 * SEC  # it knows the log before its units
    world["a"].kill_agent()
    world.run(5 * SEC)
    assert runs(world) == (0, 0)


def test_an_end_that_the_log_has_not_got_outlives_the_agent() -> None:
    """Its streams are gone by then: a proposal in transit may arrive, and count twice."""
    world = watched(stop_usec=1300 * MSEC)
    world.systemctl("a", "restart", u("web"))
    world.run(200 * MSEC)
    world.network.isolate(lambda name: name == "a", tuple(world.machines))
    world.run(1200 * MSEC)
    world["a"].kill_agent()
    world.network.heal_all()
    world.run(6 * SEC)
    assert runs(world) == (0, 1)


@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        ("is_brief", "finished successfully on b"),
        ("is_skipped", "ended on b: its start was skipped or canceled"),
    ],
)
def test_an_end_without_a_failure_does_not_read_like_a_fault(setting: str, reason: str) -> None:
    world = cluster(on("report", "b"))
    behave(world, "report", **{"is_brief": True, setting: True})
    systemctl(world, "a", "start", "report")
    world.run(SEC)
    found = status.why(node_of(world, "a"), u("report"))
    assert found is not None
    assert found["text"] == f"report.service {reason}"
