# SPDX-License-Identifier: LGPL-2.1-or-later
"""Combinations of two dependency keys. The conformance matrix tests only one key at a time.

The expected outcomes are those of systemd 257 on a single node.
"""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StopUnits
from synod.model.commands import Desired
from tests.scenarios.helpers import SEC, behave, cluster, on, row, synodctl, systemctl, u, where


def chain(key: str, instances: int | None) -> CheckedWorld:
    """Return a cluster in which app is part of web, which depends on db by ``key``."""
    web = on("web", "b", after="db", instances=instances, **{key: "db"})
    world = cluster(on("db", "a", failure_limit=0), web, on("app", "c", part_of="web"))
    world.run(3 * SEC)
    return world


def prepare(world: CheckedWorld, verbs: str) -> None:
    """Start db and app, and run commands for web in between."""
    systemctl(world, "a", "start", "db")
    for verb in verbs.split():
        systemctl(world, "b", verb, "web")
        world.run(SEC)
    systemctl(world, "c", "start", "app")
    world.run(SEC)


@pytest.mark.parametrize("key", ["binds_to", "stop_propagated_from"])
@pytest.mark.parametrize(("verbs", "place"), [("", "c"), ("start stop", "c"), ("start", "")])
@pytest.mark.parametrize("instances", [1, None])
def test_a_crash_propagates_only_through_running_units(
    instances: int, key: str, verbs: str, place: str
) -> None:
    world = chain(key, instances)
    prepare(world, verbs)
    world["a"].services.crash(u("db"))
    world.run(3 * SEC)
    assert (where(world, "app"), world["c"].services.runs(u("app"))) == (place, 1)


@pytest.mark.parametrize("instances", [1, None])
def test_a_start_that_fails_with_its_provider_stops_no_part(instances: int | None) -> None:
    world = chain("binds_to", instances)
    systemctl(world, "c", "start", "app")
    behave(world, "db", failures=1)
    assert systemctl(world, "b", "start", "web").status == 1
    world.run(3 * SEC)
    assert (where(world, "app"), world["c"].services.runs(u("app"))) == ("c", 1)


def test_a_part_of_an_instance_stays_down_if_the_agent_dies_right_after_the_stop() -> None:
    world = cluster(on("web", "b", instances=None), on("app", "c", part_of="web", after="web"))
    for node, name in ("b", "web"), ("c", "app"):
        systemctl(world, node, "start", name)
    world.run(SEC)
    systemctl(world, "b", "stop", "web")
    world["b"].kill_agent()
    world.run(5 * SEC)
    assert where(world, "app") == ""


def test_a_part_of_an_instance_stays_down_if_its_own_stop_is_logged_first() -> None:
    world = chain("binds_to", None)
    for node, name in ("b", "web"), ("c", "app"):
        systemctl(world, node, "start", name)
    world.run(SEC)
    behave(world, "db", linger_usec=SEC)  # its grant is given back when nothing is left of it
    world["a"].services.crash(u("db"))
    world.run(4 * SEC)
    assert (where(world, "app"), world["c"].services.runs(u("app"))) == ("", 1)


def test_a_unit_starts_although_a_wanted_unit_that_propagates_stops_fails() -> None:
    world = cluster(on("db", "a"), on("web", "b", wants="db", after="db", stop_propagated_from="db"))
    world.run(3 * SEC)
    behave(world, "db", failures=1)
    assert systemctl(world, "b", "start", "web").status == 0
    world.run(3 * SEC)
    assert where(world, "web") == "b"


@pytest.mark.parametrize("key", ["requires", "binds_to", "part_of"])
@pytest.mark.parametrize(("verbs", "place"), [("", "c"), ("start stop", "c"), ("start", "")])
@pytest.mark.parametrize("instances", [1, None])
def test_a_stop_propagates_only_through_running_units(
    instances: int, key: str, verbs: str, place: str
) -> None:
    """PID 1 drops the job of a unit that is down, and with it what only that job has pulled in."""
    world = chain(key, instances)
    prepare(world, verbs)
    for _ in range(2):  # the second stop finds all units down, and must keep them stopped
        synodctl(world, "b", StopUnits(unit=u("db"), is_waiting=True))
        world.run(3 * SEC)
        assert (where(world, "app"), world["c"].services.runs(u("app"))) == (place, 1)
    systemctl(world, "a", "start", "db")
    world.run(3 * SEC)
    assert where(world, "app") == "c"


@pytest.mark.parametrize(("verbs", "reloads"), [("", 0), ("start", 1)])
def test_a_reload_propagates_only_through_running_units(verbs: str, reloads: int) -> None:
    web, app = on("web", "b", reload_propagated_from="db"), on("app", "c", reload_propagated_from="web")
    world = cluster(on("db", "a"), web, app)
    prepare(world, verbs)
    assert systemctl(world, "a", "reload", "db").status == 0
    world.run(SEC)
    assert world["c"].services.reloads(u("app")) == reloads


@pytest.mark.parametrize(("node", "desired"), [("a", Desired.STOPPED), ("b", Desired.STARTED)])
def test_a_stop_of_a_completed_oneshot_is_a_request(node: str, desired: Desired) -> None:
    world = cluster(on("db", "a"))
    behave(world, "db", is_brief=True)
    systemctl(world, "a", "start", "db")
    world.run(SEC)
    assert not row(world, "db").grants
    systemctl(world, node, "stop", "db")
    world.run(3 * SEC)
    assert row(world, "db").desired is desired


@pytest.mark.parametrize(("node", "place"), [("a", ""), ("b", "c")])
def test_a_stop_of_a_failed_unit_keeps_its_parts_down(node: str, place: str) -> None:
    """Regression: the part was stopped and started again at once."""
    world = cluster(on("db", "a", failure_limit=0), on("app", "c", part_of="db"))
    prepare(world, "")
    world["a"].services.crash(u("db"))
    world.run(SEC)
    systemctl(world, node, "stop", "db")
    world.run(3 * SEC)
    assert (where(world, "app"), world["c"].services.runs(u("app"))) == (place, 1)
