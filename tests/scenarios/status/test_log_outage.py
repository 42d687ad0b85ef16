# SPDX-License-Identifier: LGPL-2.1-or-later
"""A log that takes no write is critical on every node, and stops no unit if the leases can be renewed."""

import pytest

from simtest.world import CheckedWorld
from synod.api.problems import list_problems
from synod.base.exits import ExitStatus
from synod.base.health import Health
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.requests import Drain
from synod.engine.status.cluster import list_units, status, why
from tests.log.etcd.model import NO_SPACE, NO_USER
from tests.scenarios.helpers import SEC, becomes, cluster, node_of, on, said, synodctl, systemctl, u, where
from tests.scenarios.tiers.test_etcd import MESH, NAMES, Site

DRAIN = Drain(node=NodeName("a"), is_drained=False)


def critical(world: CheckedWorld, name: str) -> str:
    problems = list_problems({**status(node_of(world, name)), "watchdog": "armed"})
    return "\n".join(one.text for one in problems if one.health is Health.CRITICAL)


def assert_reported(world: CheckedWorld, name: str, words: str) -> None:
    node = node_of(world, name)
    assert words in critical(world, name)
    assert words in why(node, u("db"))["text"]
    elsewhere = [one for row in list_units(node) for one in row["instances"] if one["node"] != name]
    assert {one["state"] for one in elsewhere} <= {"unknown"}
    refused = synodctl(world, name, DRAIN)
    assert (refused.status, words in refused.answer) == (ExitStatus.NOT_QUORATE, True)


def test_units_outlast_a_full_etcd_and_every_node_gives_its_words() -> None:
    site = Site()
    world, site.service.etcd.is_full = site.world, True
    world.run(40 * SEC)
    for name in NAMES:
        assert_reported(world, name, NO_SPACE)
        assert len(said(world[name], MessageId.ETCD_REFUSED)) == (name in MESH)
    assert NO_SPACE in said(world["a"], MessageId.ETCD_REFUSED)[0]
    site.service.etcd.is_full = False
    world.run(15 * SEC)
    site.assert_undisturbed()
    assert not any(critical(world, name) or node_of(world, name).log_obstacle for name in NAMES)


@pytest.mark.parametrize("end", ["restart", "kill", "power", "power at once"])
def test_units_outlast_the_leader_of_a_full_etcd(end: str) -> None:
    site = Site()
    world = site.world
    leader = node_of(world, "a").log_core.leader
    assert systemctl(world, "a", "start", "spare").status == 0
    assert where(world, "spare") == leader
    site.service.etcd.is_full = True
    world.run(0 if end == "power at once" else 5 * SEC)
    if end == "restart":
        world[leader].stop_agent(world[leader].start_agent, is_restart=True)
    elif end == "kill":
        world[leader].kill_agent()
    else:
        world[leader].power_cut()
    world.run(40 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("h", "g")
    assert_reported(world, MESH.replace(leader, "")[0], NO_SPACE)
    site.service.etcd.is_full = False
    world.run(20 * SEC)
    site.assert_undisturbed()
    node = "f" if "power" in end else leader
    assert (where(world, "spare"), world[node].services.runs(u("spare"))) == (node, 1)


def test_an_etcd_that_refuses_every_request_is_quoted_once() -> None:
    site = Site()
    world, site.service.etcd.wants_user = site.world, True
    world.run(30 * SEC)
    for name in MESH:
        assert_reported(world, name, NO_USER)
        assert [NO_USER in text for text in said(world[name], MessageId.ETCD_REFUSED)] == [True]
    site.service.etcd.wants_user = False
    becomes(world, lambda: where(world, "db") and where(world, "web"), "both run again", 60 * SEC)


def test_a_log_without_a_leader_is_critical_although_etcd_answers() -> None:
    site = Site()
    for name in NAMES.replace("h", ""):
        site.world[name].power_cut()
    site.world.run(30 * SEC)
    assert_reported(site.world, "h", "the log takes no write")


def test_disks_that_hang_under_the_embedded_log_are_critical() -> None:
    world = cluster(on("db", "b"))
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    world.run(SEC)
    usual = world["a"].disk.delay_usec
    for name in "abc":
        world[name].disk.delay_usec = 200 * SEC
    world.synodctl("a", DRAIN)
    world.run(15 * SEC)
    for name in "abc":
        assert_reported(world, name, "the log takes no write")
        world[name].disk.delay_usec = usual
    becomes(world, lambda: not any(critical(world, name) for name in "abc"), "all is well", 230 * SEC)
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("b", 1)


def test_disks_that_refuse_writes_under_the_embedded_log_are_quoted() -> None:
    world = cluster(on("db", "b"))
    world.run(3 * SEC)
    for name in "abc":
        world[name].disk.is_broken = True
    world.synodctl("a", DRAIN)
    world.run(3 * SEC)
    for name in "abc":
        assert_reported(world, name, "Input/output error")
