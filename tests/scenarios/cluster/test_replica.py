# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node whose state differs from that of the majority gives up, and no other node does.

The simulator has no degraded mode, and reports the error that ends such an agent as a violation of I5.
"""

import hashlib
from collections import Counter

import pytest

from simtest.core.violation import ViolationError
from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.engine.cluster.log_adapter import ROWS_MAX
from synod.engine.cluster.replica import BUSY_ENTRIES, IDLE_USEC, REPORT_USEC, SLICE_USEC, Replica
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Report
from synod.engine.protocol.messages import StateChecksum
from synod.engine.protocol.requests import AttributeRequest
from synod.engine.status import cluster as status
from synod.model import snapshot
from synod.model.commands import RequestedRole
from synod.model.job_notes import JobNote, NoteJobs
from synod.model.rows import NodeRow, Row
from tests.scenarios.helpers import DB, SEC, cluster, node_of, said, synodctl, u


def damage(world: CheckedWorld, name: str) -> None:
    """Change a node's state as no entry does, in another way on each node."""
    node_of(world, name).state.rows[u("db")].homes[7] = NodeName(name)


def append(world: CheckedWorld, name: str = "a") -> None:
    assert synodctl(world, name, AttributeRequest(node=NodeName(name), name="n", value="1")).status == 0


def settled(nodes: str = "abc") -> CheckedWorld:
    world = cluster(DB, nodes=nodes)
    world.run(3 * SEC)
    return world


def leader(world: CheckedWorld) -> str:
    machine = world.leader()
    assert machine is not None
    return machine.name


@pytest.mark.parametrize("is_leader", [True, False])
def test_the_node_that_differs_gives_up_even_if_it_leads(is_leader: bool) -> None:
    world = settled()
    wrong = next(name for name in "abc" if (name == leader(world)) is is_leader)
    others = [name for name in "abc" if name != wrong]
    damage(world, wrong)
    append(world)
    with pytest.raises(ViolationError, match=f"on {wrong}: .* differs from that of {', '.join(others)}$"):
        world.run(2 * SEC)
    world[wrong].power_cut()
    world.run(10 * SEC)
    append(world, others[0])
    world.run(2 * SEC)


def test_the_node_that_differs_sends_its_checksum_before_it_gives_up() -> None:
    world = settled()
    wrong = next(name for name in "abc" if name != leader(world))
    damage(world, wrong)
    append(world)
    world.run(SEC // 2)
    node_of(world, wrong).replica.state_changed()  # so that its checksum is the last
    with pytest.raises(ViolationError):
        world.run(2 * SEC)
    world[wrong].kill_agent()
    assert said(world[leader(world)], MessageId.STATE_DIFFERS)


def test_of_two_nodes_the_follower_gives_up() -> None:
    world = settled("ab")
    assert leader(world) == "a"
    damage(world, "a")
    append(world)
    with pytest.raises(ViolationError, match=r"on b: .* differs from that of a$"):
        world.run(2 * SEC)


def test_without_a_majority_all_nodes_report_the_difference_once() -> None:
    world = settled()
    damage(world, "a")
    damage(world, "b")
    for _ in range(2):
        append(world)
        world.run(2 * SEC)
    for name in "abc":
        assert len(said(world[name], MessageId.STATE_DIFFERS)) == 2
    assert "the cluster state on 'b' differs" in str(status.status(node_of(world, "c"))["warnings"])
    for name in "ab":
        del node_of(world, name).state.rows[u("db")].homes[7]
    append(world)
    world.run(2 * SEC)
    assert status.status(node_of(world, "c"))["warnings"] == []


def test_satellites_cannot_outvote_a_node() -> None:
    world = CheckedWorld(0, "abc", [DB])
    world.form([])
    for name in "bc":
        world.join(name, "a", RequestedRole.SATELLITE)
    world.run(3 * SEC)
    damage(world, "a")
    append(world)
    for _ in "bc":
        with pytest.raises(ViolationError, match=r"on [bc]: .* differs from that of a$") as caught:
            world.run(2 * SEC)
        world[str(caught.value).split()[3][0]].power_cut()
    world.run(2 * SEC)


def test_a_log_that_is_never_idle_is_compared_too() -> None:
    world = settled()
    damage(world, "c")
    world.floods.is_excused = True

    def keep_busy() -> None:
        for _ in range(BUSY_ENTRIES):
            append(world)

    with pytest.raises(ViolationError, match=f"on c: this node's cluster state at entry {BUSY_ENTRIES} "):
        keep_busy()


def test_a_large_state_is_encoded_in_several_steps() -> None:
    view = NodeView(me=NodeName("a"), boot="b", agent=1, is_booting=False)
    view.share_peers({NodeName("b"): None}, {})
    view.state.rows.update((u(f"u{n}"), Row(unit=u(f"u{n}"))) for n in range(ROWS_MAX + 1))
    replica = Replica(view, lambda: None)
    replica.state_changed()
    for sent in (0, 1, 0):  # two slices, and the comparison
        assert view.timers.deadline == view.now + (SLICE_USEC if view.now else IDLE_USEC)
        view.set_time(view.timers.deadline)
        view.timers.fire(view.now)
        assert len(view.outbox.take()) == sent
    assert view.timers.deadline is None


def test_a_busy_log_spreads_the_encoding_over_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    """The checksum is still that of the whole state, which the earlier release computes in one step."""
    view = NodeView(me=NodeName("a"), boot="b", agent=1, is_booting=False)
    view.share_peers({NodeName("b"): None}, {})
    view.set_registered(is_registered=True)
    state, replica = view.state, Replica(view, lambda: None)
    state.rows.update((u(f"u{n}"), Row(unit=u(f"u{n}"))) for n in range(4 * ROWS_MAX))
    state.nodes[view.me] = NodeRow(name=view.me, address="a", port=1, fingerprint="f")
    encode, counts = snapshot._row_out, Counter[int]()
    monkeypatch.setattr(snapshot, "_row_out", lambda *given: counts.update([index]) or encode(*given))
    for index in range(1, 2 * BUSY_ENTRIES + 1):
        command = NoteJobs(node=view.me, unit=u("u0"), note=JobNote(timeout_usec=index))
        replica.state_changed((command, state.apply(command, index)))
        if index == BUSY_ENTRIES:
            state.rows[u("u1")].homes[7] = view.me  # as no entry does
    assert max(counts.values()) <= ROWS_MAX + 10
    digest = hashlib.sha256(snapshot.encode_state(state)).digest()
    assert view.outbox.take()[-1].message == StateChecksum(index=state.applied, digest=digest)


def test_a_peer_whose_checksum_keeps_changing_is_logged_once_in_an_interval() -> None:
    view = NodeView(me=NodeName("a"), boot="b", agent=1, is_booting=False)
    replica = Replica(view, lambda: None)
    replica._encode()
    early = REPORT_USEC - 1
    for now, peer, lines in ((0, "b", 1), (early, "b", 0), (early, "c", 1), (REPORT_USEC, "b", 1)):
        view.now = Usec(now)
        for _ in range(3):
            replica.receive(NodeName(peer), replica._checksums[view.me])
            replica.receive(NodeName(peer), StateChecksum(index=0, digest=b"other"))
        assert sum(isinstance(effect, Report) for effect in view.outbox.take()) == lines
    assert len(replica.warnings) == 2
