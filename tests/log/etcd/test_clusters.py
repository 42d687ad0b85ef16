# SPDX-License-Identifier: LGPL-2.1-or-later
"""Simulated clusters with their log in etcd keep their guarantees when nodes or etcd fail."""

import pytest

from simtest.core.violation import ViolationError
from simtest.fuzz import play
from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.fencing.takeover_time import COMMIT_USEC, HEARTBEAT_TIMEOUT_USEC
from synod.engine.status.cluster import list_bounds
from synod.log.etcd.timing import VACANCY_USEC
from synod.model.spec import UnitSpec
from tests.log.etcd.cluster import Service, make_etcd_fuzz_run

pytestmark = pytest.mark.usefixtures("no_traces")

DB = UnitName("db.service")
WEB = UnitName("web.service")


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("seed", range(40))
def test_no_schedule_breaks_an_invariant_and_all_comes_to_rest(seed: int) -> None:
    fuzz_run, _ = make_etcd_fuzz_run(seed)
    play(fuzz_run)


@pytest.fixture
def served() -> tuple[CheckedWorld, Service]:
    """Three nodes, and web on one that does not lead."""
    return serve("served", is_web_on_leader=False)


def serve(seed: str, *, is_web_on_leader: bool) -> tuple[CheckedWorld, Service]:
    service = Service(seed)
    service.runs_on_nodes = False
    world = CheckedWorld(seed, "abc", [UnitSpec(unit=WEB)], make_node=service.make_node)
    service.serve(world)
    world.form()
    world.wait(world.systemctl("a", "start", WEB))
    for _ in range(40):
        if (world.active(WEB) == [leader(world)]) is is_web_on_leader:
            return world, service
        world[leader(world)].kill_agent()
        world.run(USEC_PER_SEC)
    raise AssertionError("leadership does not move to the requested node")


def leader(world: CheckedWorld) -> str:
    world.run_until(lambda: world.leader() is not None, "a leader")
    found = world.leader()
    assert found is not None
    return found.name


def test_losing_both_leaders_at_once_restarts_nothing(served: tuple[CheckedWorld, Service]) -> None:
    world, service = served
    (home,) = world.active(WEB)
    service.cut = dict.fromkeys(world.machines, world.clock.now + 2700 * USEC_PER_MSEC)
    world[leader(world)].power_cut()
    world.run(10 * USEC_PER_SEC)
    assert world.active(WEB) == [home]
    assert world[home].services.runs(WEB) == 1


def test_a_node_whose_state_differs_gives_up(served: tuple[CheckedWorld, Service]) -> None:
    world, _ = served
    wrong = leader(world)
    agent = world[wrong].agent
    assert agent is not None
    agent.node.state.properties["Strategy"] = "minimal"
    world.systemctl(world.active(WEB)[0], "stop", WEB)
    with pytest.raises(ViolationError, match=f"I5 replica: on {wrong}: .* differs from that of ., .$"):
        world.run(3 * USEC_PER_SEC)


def test_a_leader_that_only_etcd_hears_leaves_the_others_alone(served: tuple[CheckedWorld, Service]) -> None:
    world, _ = served
    (home,), victim = world.active(WEB), leader(world)
    world.network.isolate(lambda name: name == victim, tuple(world.machines))
    before = len(world.log.committed)
    world.run(15 * USEC_PER_SEC)
    assert len(world.log.committed) - before < 20  # nobody argues about who is there
    assert leader(world) != victim
    assert world[home].services.runs(WEB) == 1


def test_a_leader_that_is_lost_is_replaced_before_etcd_notices(served: tuple[CheckedWorld, Service]) -> None:
    world, _ = served
    victim = leader(world)
    world[victim].power_cut()
    world.run(1800 * USEC_PER_MSEC)
    assert leader(world) != victim


@pytest.mark.sweep
@pytest.mark.parametrize("election", range(1000, 2001, 50))
def test_an_election_of_etcds_costs_the_cluster_one_of_its_own_at_most(
    served: tuple[CheckedWorld, Service], election: int
) -> None:
    """A request made meanwhile gets no reply, even after a new leader is elected."""
    world, service = served
    terms = {service.term}
    service.cut = dict.fromkeys(world.machines, world.clock.now + election * USEC_PER_MSEC)
    for _ in range(10_000):
        world.run(USEC_PER_MSEC)
        terms.add(service.term)
    assert len(terms) <= 2


def test_the_bound_holds_when_a_last_write_appears_after_etcds_election() -> None:
    world, service = serve("last word", is_web_on_leader=True)
    world.run(USEC_PER_SEC)  # so that the next word is a renewal, and no report of the start
    (home,) = world.active(WEB)
    (bound,) = list_bounds(world[home].agent.node)
    others = [name for name in world.machines if name != home]
    service.cut = dict.fromkeys(others, world.clock.now + VACANCY_USEC)
    world.run(100 * USEC_PER_MSEC)  # their watches end
    revision = service.etcd.revision
    world.run_until(lambda: service.etcd.revision > revision, "a word of the leader")
    since = world.clock.now
    service.cut = dict.fromkeys(others, since + VACANCY_USEC)
    world[home].power_cut()
    world.run_until(lambda: bool(world.active(WEB)), "web elsewhere")
    margin = bound["lease_of_leader_usec"] - (world.clock.now - since)
    assert 0 <= margin < 2 * HEARTBEAT_TIMEOUT_USEC + COMMIT_USEC


def test_an_agent_that_starts_without_etcd_knows_who_depends_on_its_units() -> None:
    service = Service("without")
    service.runs_on_nodes = False
    db = UnitSpec(unit=DB, nodes=(NodeName("a"),))
    web = UnitSpec(unit=WEB, requires=(DB,), after=(DB,), nodes=(NodeName("b"),))
    world = CheckedWorld("without", "abc", [db, web], make_node=service.make_node)
    service.serve(world)
    world.form()
    world.wait(world.systemctl("c", "start", WEB))
    service.cut = dict.fromkeys(world.machines, world.clock.now + 60 * USEC_PER_SEC)
    world["a"].kill_agent()
    world.run(USEC_PER_SEC)
    world.wait(world.systemctl("a", "stop", DB))  # the world's checkers see to it that web stops first
    assert world.active(WEB) == []
