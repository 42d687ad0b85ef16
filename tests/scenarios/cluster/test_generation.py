# SPDX-License-Identifier: LGPL-2.1-or-later
"""The engine continues from the state of a new generation, and returns to the state of a backup."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import Index, Term
from synod.engine.protocol.requests import AttributeRequest, Commit, Drain, StopUnits, TicketRequest
from synod.engine.status.cluster import list_nodes
from synod.log.protocol.entries import Durable, HardState
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot
from synod.log.protocol.stored import Stored
from synod.model.commands import TicketVerb
from synod.model.generation import begin_generation, restoring
from synod.model.snapshot import decode_state, encode_state
from synod.model.state import ClusterState
from tests.model.state.helpers import A, B
from tests.scenarios.helpers import SEC, becomes, cluster, node_of, row, spec, synodctl, systemctl, u, where


def running() -> CheckedWorld:
    world = cluster(spec("db", prefer="a:10"), spec("web", prefer="b:10", wants="idle"), spec("idle"))
    world.run(3 * SEC)
    for name in ("db", "web"):
        assert systemctl(world, "a", "start", name).status == 0
    synodctl(world, "a", StopUnits(unit=u("idle"), is_waiting=True))
    synodctl(world, "a", AttributeRequest(node=B, name="rack", value="7"))
    return world


def copy_state(world: CheckedWorld) -> ClusterState:
    return decode_state(encode_state(node_of(world, "a").state))


def recover(world: CheckedWorld) -> Index:
    """Replace the log of node a, as its agent would. The checkers need indices without a gap."""
    node, state, index = node_of(world, "a"), world.grants.state, Index(len(world.log.committed))
    begin_generation(state, state.nodes[A], index, running=node.view.boot if node.may_run_exclusive else "")
    snapshot = Snapshot(
        index=index,
        term=Term(100),
        configuration=Configuration.of(voters=(A,)),
        requests=(),
        state=encode_state(state),
    )
    world["a"].kill_agent()
    world["a"].disk.stored = Stored(Durable(hard_state=HardState(term=snapshot.term), snapshot=snapshot))
    becomes(world, lambda: where(world, "db") == where(world, "web") == "a", "the units run on a")
    return index


@pytest.mark.parametrize("has_rebooted", [False, True])
def test_all_units_start_with_new_epochs_and_a_former_member_joins(*, has_rebooted: bool) -> None:
    world = running()
    for name in "abc" if has_rebooted else "bc":
        world[name].power_cut()
    if has_rebooted:
        world["a"].power_on()
    world.run(20 * SEC)
    index = recover(world)
    assert min(row(world, name).grants[0].epoch for name in ("db", "web")) > index
    assert not where(world, "idle")
    world["b"].disk.wipe()
    world["b"].is_member = False
    world["b"].power_on()
    world.run(3 * SEC)
    assert world.join("b", "a").status == 0
    becomes(world, lambda: world.is_settled(B), "b is a member")
    assert node_of(world, "b").state.nodes[B].attributes == {"rack": "7"}


def test_it_is_unknown_whether_a_former_member_is_off() -> None:
    """With False, synod-kubernetes.service would remove the taint of a machine that is still off."""
    world = running()
    for name in "bc":
        world[name].power_cut()
    world.run(20 * SEC)
    recover(world)
    assert [one["proved_off"] for one in list_nodes(node_of(world, "a"))] == [False, None, None]


def test_a_unit_that_runs_without_a_quorum_keeps_its_grant() -> None:
    world = running()
    for name in "bc":
        world[name].shut_down(is_reboot=False)
        world.run(20 * SEC)
    assert where(world, "db") == "a"
    before = node_of(world, "a").state.rows[u("db")].grants[0]
    recover(world)
    world.run(5 * SEC)
    assert [(one.node, one.epoch) for one in row(world, "db").grants.values()] == [("a", before.epoch)]


@pytest.mark.parametrize("instances", [1, None])
def test_a_ticket_must_be_granted_again(instances: int | None) -> None:
    world = cluster(spec("db"), spec("web"), spec("site", tickets=("north",), instances=instances))
    world.run(3 * SEC)
    grant = TicketRequest(ticket="north", verb=TicketVerb.GRANT)
    synodctl(world, "a", grant)
    for name in ("site", "db", "web"):
        assert systemctl(world, "a", "start", name).status == 0
    world.run(3 * SEC)  # until the log lists the instances as active
    for name in "bc":
        world[name].power_cut()
    world.run(20 * SEC)
    recover(world)
    world.run(5 * SEC)
    assert not where(world, "site")
    synodctl(world, "a", grant)
    becomes(world, lambda: where(world, "site") == "a", "site runs again")


def test_a_restore_starts_no_unit_that_the_backup_stops() -> None:
    world = running()
    backup, db, idle = copy_state(world), row(world, "db").grants[0], row(world, "idle")
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True))
    synodctl(world, "a", Drain(node=B, is_drained=True))
    synodctl(world, "a", AttributeRequest(node=B, name="room", value="1"))
    for command in restoring(copy_state(world), backup):
        assert synodctl(world, "a", Commit(command=command)).status == 0
        assert not idle.is_wanted
    becomes(world, lambda: where(world, "web") == "b", "web runs again")
    assert row(world, "db").grants == {0: db}
    assert copy_state(world).nodes[B].attributes == {"rack": "7"}
    assert restoring(copy_state(world), backup) == []
