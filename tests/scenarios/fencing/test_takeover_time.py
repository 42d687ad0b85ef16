# SPDX-License-Identifier: LGPL-2.1-or-later
"""The times of ``synodctl bounds`` follow from the settings, and no simulated failover exceeds them."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.usec import Usec
from synod.engine.fencing.failure_detector import MISSED_USEC, RESET_USEC
from synod.engine.fencing.fence import REPLY_USEC
from synod.engine.fencing.lease import LeaseTiming
from synod.engine.fencing.takeover_time import (
    COMMIT_USEC,
    HEARTBEAT_TIMEOUT_USEC,
    IDLE_HEARTBEAT_TIMEOUT_USEC,
    SHORT_HEARTBEAT_TIMEOUT_USEC,
    Bound,
    bounds,
)
from synod.engine.protocol.events import DevicesLoaded
from synod.log.protocol.timing import Timing
from synod.model.commands import InitCluster, NodeState, ReportDevices, ReportSpecs, SetNode, SpecReport
from synod.model.placement import Share
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.net.settings import CALM_HEARTBEAT_USEC, StreamSettings
from tests.scenarios.helpers import SEC, cluster, on, spec, systemctl, u

A, B, C = map(NodeName, "abc")
ONE = UnitName("one.service")
TIMING, LEASE = Timing(), LeaseTiming()


def state_of(*specs: UnitSpec) -> ClusterState:
    """Return a state with three nodes that have these units."""
    state = ClusterState()
    commands = [
        InitCluster(cluster="c", cluster_id="i", node=A, address="10.0.0.1", port=1, fingerprint="f")
    ]
    for index, command in enumerate(commands, 1):
        state.apply(command, index)
    for index, name in enumerate((A, B, C), 2):
        if name != A:
            state.nodes[name] = type(state.nodes[A])(name=name, address="10.0.0.2", port=1, fingerprint="g")
        state.apply(SetNode(node=name, state=NodeState.ONLINE, boot="b", has_watchdog=True), index)
        reports = tuple(SpecReport(unit=one.unit, spec=one) for one in specs)
        state.apply(ReportSpecs(node=name, reports=reports), index)
    return state


def bound_of(state: ClusterState, *voters: NodeName) -> Bound:
    (bound,) = bounds(state, TIMING, LEASE, voters)
    return bound


def test_the_time_to_miss_a_stream_is_that_of_the_streams() -> None:
    settings = StreamSettings()
    assert CALM_HEARTBEAT_USEC + settings.stall_usec + settings.check_usec == HEARTBEAT_TIMEOUT_USEC
    short = settings.heartbeat_usec + settings.stall_usec + settings.check_usec
    assert short == SHORT_HEARTBEAT_TIMEOUT_USEC
    assert short - settings.heartbeat_usec + settings.idle_heartbeat_usec == IDLE_HEARTBEAT_TIMEOUT_USEC
    assert CALM_HEARTBEAT_USEC + settings.check_usec == MISSED_USEC


def test_the_lease_and_the_leader_s_election() -> None:
    state = state_of(UnitSpec(unit=ONE), UnitSpec(unit=UnitName("all.service"), instances=None))
    bound = bound_of(state, A, B, C)
    assert bound.unit == ONE
    assert bound.worst is not None
    assert bound.worst_of_leader is not None
    assert bound.worst == LEASE.takeover + 2 * HEARTBEAT_TIMEOUT_USEC + COMMIT_USEC
    assert bound.worst_of_leader == bound.worst  # it is elected while the lease runs out


def test_a_short_lease_waits_for_the_election() -> None:
    short, state = LeaseTiming(lease=Usec(SEC // 2)), state_of(UnitSpec(unit=ONE))
    for node in state.nodes.values():
        node.lease_usec = short.lease
    (bound,) = bounds(state, TIMING, short, (A, B, C))
    assert bound.worst_of_leader == 2 * TIMING.election_max + COMMIT_USEC


def test_leases_may_count_from_the_end_of_an_election_of_etcds_whoever_led_the_nodes() -> None:
    (bound,) = bounds(state_of(UnitSpec(unit=ONE)), TIMING, LEASE, (), Usec(2 * SEC))
    assert bound.worst == bound.worst_of_leader == 9_650_000


def test_a_unit_that_can_run_nowhere_else_has_no_bound() -> None:
    state = state_of(UnitSpec(unit=ONE, nodes=(A, B), avoid_nodes=(B,)))
    assert bound_of(state, A, B, C) == Bound(
        unit=ONE, worst=None, worst_of_leader=None, slowest=None, why_never="no other node may run it"
    )


def test_an_unmanaged_unit_has_no_bound() -> None:
    bound = bound_of(state_of(UnitSpec(unit=ONE, is_managed=False)), A, B, C)
    assert (bound.worst, bound.why_never) == (None, "with Manage=no it stays down until it is started again")


def test_a_unit_without_its_ticket_has_no_bound() -> None:
    bound = bound_of(state_of(UnitSpec(unit=ONE, tickets=("north",))), A, B, C)
    assert bound.worst is None
    assert "synodctl ticket grant north" in bound.why_never


def test_each_fence_device_may_have_to_be_waited_for() -> None:
    state = state_of(UnitSpec(unit=ONE))
    state.apply(ReportDevices(node=A, targets=(B,)), 10)
    state.apply(ReportDevices(node=C, targets=(B,), timeout_usec=90 * SEC), 11)
    state.nodes[B].has_watchdog = False
    bound = bound_of(state, A, B, C)
    assert bound.slowest == B
    assert bound.worst is not None
    assert 0 < bound.worst - 2 * (20 + 90) * SEC - 4 * REPLY_USEC - 2 * RESET_USEC < 2 * SEC
    # While the node has a watchdog, the lease gives the earlier proof.
    state.nodes[B].has_watchdog = True
    assert bound_of(state, A, B, C).worst == LEASE.takeover + 2 * SHORT_HEARTBEAT_TIMEOUT_USEC + COMMIT_USEC


def test_without_a_majority_nothing_is_taken_over() -> None:
    state = state_of(UnitSpec(unit=ONE, nodes=(A, B)))
    bound = bound_of(state, A)
    assert bound.worst is not None
    assert bound.worst_of_leader is None
    assert bound.why_never == "if a fails, the cluster loses its quorum; add a node or a witness"
    assert bound_of(state, A, B, C).worst_of_leader is not None


def failover(world: CheckedWorld, victim: str, name: str) -> int:
    """Cut a node's power; return after how long the unit's first process lives elsewhere."""
    begun = world.clock.now
    world[victim].power_cut()
    others = [machine for machine in world.machines.values() if machine.name != victim]
    world.run_until(
        lambda: any(machine.services.runs(u(name)) for machine in others), "it runs elsewhere", 30 * SEC
    )
    return world.clock.now - begun


@pytest.mark.parametrize("seed", range(12))
def test_the_bound_holds_when_leadership_moves_for_a_node_that_cannot_receive(seed: int) -> None:
    """As the others see it: the node speaks on, and its streams fall silent one by one."""
    world = cluster(on("db", "b", "c"), seed=f"deaf {seed}")
    systemctl(world, "b", "start", "db")
    world.run(3 * SEC)
    leader = world.leader()
    assert leader is not None
    assert leader.agent is not None
    assert (leader.name, world.active(u("db"))) == (A, [B])
    most, begun = bound_of(leader.agent.node.state, A, B, C).worst, world.clock.now
    assert most is not None
    for name, silent_after in ((A, HEARTBEAT_TIMEOUT_USEC - 150_000), (C, HEARTBEAT_TIMEOUT_USEC)):
        world.clock.after(silent_after, lambda name=name: world.network.cut(B, name))
    world.run_until(lambda: world.active(u("db")) == [C], "it runs elsewhere", 30 * SEC)
    assert world.clock.now - begun <= most


@pytest.mark.parametrize("is_leading", [False, True])
@pytest.mark.parametrize("has_device", [False, True])
def test_no_simulated_failover_exceeds_its_bound(*, is_leading: bool, has_device: bool) -> None:
    for seed in range(12):
        world = cluster(on("db", "b", "c"), seed=f"bounds {seed}")
        world.run(3 * SEC)
        if has_device:
            for name in "ac":
                world[name].devices[B] = "works"
                agent = world[name].agent
                assert agent is not None
                agent.step(DevicesLoaded(targets=(B,)))
            world.run(2 * SEC)
        systemctl(world, "b", "start", "db")
        for _ in range(40):
            leader = world.leader()
            if leader is not None and (leader.name == "b") is is_leading:
                break
            if leader is not None:
                leader.kill_agent()
                leader.start_agent_later(SEC)
            world.run(4 * SEC)
        leader = world.leader()
        assert leader is not None
        assert (leader.name == "b") is is_leading
        assert world.active(u("db")) == ["b"]
        world.run(Usec(seed * 137_000))
        node = world["c"].agent
        assert node is not None
        (bound,) = bounds(node.node.state, TIMING, LEASE, node.node.log_core.voters)
        most = bound.worst_of_leader if is_leading else bound.worst
        assert most is not None
        took = failover(world, "b", "db")
        assert took <= most, f"seed {seed}: {took} us, more than {most}"


def test_a_pair_that_is_colocated_fails_over_within_one_bound() -> None:
    world = cluster(spec("db", nodes="b c"), spec("web", requires="db", after="db", colocate_with="db"))
    world.run(3 * SEC)  # until all three vote
    systemctl(world, "a", "start", "web")
    (home,) = world.active(u("db"))
    other = "c" if home == "b" else "b"
    (first, second) = bounds(
        world[other].agent.node.state,  # type: ignore[union-attr]
        TIMING,
        LEASE,
        (A, B, C),
    )
    assert first.worst_of_leader is not None
    assert second.worst_of_leader is not None
    assert failover(world, home, "web") <= second.worst_of_leader + 200_000  # db's own start comes first


def needs(name: str) -> str:
    return f"it needs {name}.service, which is not available if a fails"


APART = "no other node may run it together with db.service"


@pytest.mark.parametrize(
    ("specs", "reason"),
    [
        ((on("db", "a"), spec("web", colocate_with="db")), APART),
        ((on("db", "a", "b"), on("web", "b", "c", colocate_with="db")), APART),
        ((on("disk", "a"), spec("db", colocate_with="disk"), spec("web", colocate_with="db")), APART),
        ((on("db", "a", "b"), spec("web", colocate_with="db")), ""),
        ((spec("db", is_managed=False), spec("web", colocate_with="db")), needs("db")),
        ((on("db", "a"), spec("web", requires="db")), needs("db")),
        ((on("db", "a"), spec("x", binds_to="db"), spec("web", requires="x")), needs("x")),
        ((on("db", "a"), on("web", "b", "c", requires="db")), ""),
        ((on("db", "a"), spec("web", wants="db")), ""),
        ((on("db", "a"), on("x", "b"), spec("web", requires_any="db x")), ""),
        ((on("db", "a"), spec("x", requires="db"), spec("web", requires_any="db x")), needs("db")),
        (
            (spec("db", instances=None), spec("web", requires="db", shares=(Share(unit=u("db"), count=3),))),
            needs("db"),
        ),
    ],
)
def test_a_bound_follows_colocation_and_requirements(specs: tuple[UnitSpec, ...], reason: str) -> None:
    (web,) = (one for one in bounds(state_of(*specs), TIMING, LEASE, (A, B, C)) if one.unit == u("web"))
    assert (web.why_never, web.worst is None) == (reason, bool(reason))
