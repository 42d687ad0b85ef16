# SPDX-License-Identifier: LGPL-2.1-or-later
"""A template instance whose row is removed can start again, also by a request that meets the removal."""

import gc
from collections.abc import Iterator

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.jobs.prefetch import Prefetch
from synod.engine.protocol.requests import Commit, StartUnits, StopUnits
from synod.model.commands import DrainNode, ReportUnnamed
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    cluster,
    node_of,
    spec,
    state,
    synodctl,
    systemctl,
    u,
    where,
)

JOB = u("job@1")
KINDS = pytest.mark.parametrize(
    "job",
    [spec("job@1", nodes="c"), spec("job@1", nodes="c", instances=None)],
    ids=["exclusive", "per-node"],
)


def report(node: str) -> Commit:
    return Commit(command=ReportUnnamed(node=node, unnamed=(JOB,)))


def remains(value: object, place: str, seen: set[int]) -> Iterator[str]:
    """Yield the fields of an engine that hold the instance's name, except two caches of one result."""
    if isinstance(value, str):
        yield from [place] if JOB in value else []
    elif id(value) not in seen and not callable(value) and not isinstance(value, Prefetch | StartCheck):
        seen.add(id(value))
        for one in gc.get_referents(value) + (list(value) if isinstance(value, dict) else []):
            is_ours = type(value).__module__.startswith("synod")
            yield from remains(one, type(value).__name__ if is_ours else place, seen)


def stopped(job: UnitSpec) -> CheckedWorld:
    """Return a cluster in which the instance has run, and only the report of b is missing."""
    world = cluster(job)
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=JOB, is_waiting=True)).status == 0
    assert synodctl(world, "a", StopUnits(unit=JOB, is_waiting=True)).status == 0
    world.run(20 * SEC)
    for node in "ac":
        assert synodctl(world, node, report(node)).status == 0
    return world


@KINDS
@pytest.mark.sweep(keep=2)
def test_a_forgotten_instance_leaves_nothing_and_starts_again(job: UnitSpec) -> None:
    world = stopped(job)
    assert synodctl(world, "b", report("b")).status == 0
    world.run(100 * MSEC)
    for machine in world.machines.values():
        machine.reload({})
    world.run(5 * SEC)
    assert JOB not in state(world).rows
    assert [path for machine in world.machines.values() for path in machine.run if JOB in path] == []
    assert [place for node in "abc" for place in remains(node_of(world, node), "Node", set())] == []
    for machine in world.machines.values():
        machine.reload({JOB: job})
    world.run(SEC)
    assert where(world, "job@1") == ""
    assert synodctl(world, "a", StartUnits(unit=JOB, is_waiting=True)).status == 0
    assert where(world, "job@1") == "c"


def test_a_forgotten_provider_leaves_nothing() -> None:
    web = spec("web@1", nodes="b", requires="job@1", after="job@1")
    world = cluster(spec("job@1", nodes="c"), web)
    world.run(3 * SEC)
    assert systemctl(world, "b", "start", "web@1").status == 0
    world["c"].reload(dict(world["c"].specs))  # the host tells when the instance has begun
    world.run(SEC)
    assert systemctl(world, "b", "stop", "web@1").status == 0
    assert systemctl(world, "c", "stop", "job@1").status == 0
    world.run(20 * SEC)
    for unit in (web.unit, JOB):
        for node in "abc":
            command = ReportUnnamed(node=node, unnamed=(unit,))
            assert synodctl(world, node, Commit(command=command)).status == 0
    for machine in world.machines.values():
        machine.reload({})
    world.run(20 * SEC)
    assert not state(world).rows
    assert [place for node in "abc" for place in remains(node_of(world, node), "Node", set())] == []


@KINDS
def test_a_start_that_meets_the_removal_succeeds(job: UnitSpec) -> None:
    world = stopped(job)
    world.synodctl("b", report("b"))
    call = world.synodctl("b", StartUnits(unit=JOB, is_waiting=True))
    world.run_until(lambda: JOB not in node_of(world, "b").state.rows, "the removal comes first", SEC)
    world["b"].reload({JOB: job})  # its host keeps the annotation; those of a and c have yet to drop it
    assert world.wait(call).status == 0
    becomes(world, lambda: where(world, "job@1") == "c", "the instance runs")


@KINDS
def test_a_removed_instance_is_not_reported_before_the_host_has_read_again(job: UnitSpec) -> None:
    """A new agent reads the instance when it replays its row, and may register before it has dropped it."""
    world = stopped(job)
    assert synodctl(world, "b", report("b")).status == 0
    assert synodctl(world, "b", Commit(command=DrainNode(node=NodeName("b"), is_drained=True))).status == 0
    world.run(SEC)
    assert JOB not in state(world).rows
